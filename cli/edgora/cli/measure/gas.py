"""`edgora gas`: what the contract's functions cost on a chain."""

from collections.abc import Mapping
from typing import Annotated

import typer

from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.wire.errors import Refused

__all__ = ["gas"]


@cli_command(needs_extra="lab")
def gas(
    compare: Annotated[
        bool, typer.Option("--compare", help="Compare the gas of a paid task with that of a trade in other systems.")
    ] = False,
    profile: Annotated[bool, typer.Option("--profile", help="Break down each function's gas by cause.")] = False,
    least_task: Annotated[
        bool,
        typer.Option(
            "--least-task", help="Show the minimum payment for a task at various gas prices. Measures nothing."
        ),
    ] = False,
) -> CommandResult:
    """Measure the gas cost of each contract function on a temporary chain."""
    from edgora.gas.measure import measure_on_fresh_anvil

    if [compare, profile, least_task].count(True) > 1:
        raise Refused(
            "--compare, --profile and --least-task are tables of their own",
            field="--least-task" if least_task else "--profile",
            fix="ask for one at a time",
        )
    if least_task:
        return _break_even_result()
    gas_by_cause: dict[str, dict[str, int]] | None = {} if profile else None  # the measurement fills it in
    with progress.status("measuring on anvil"):
        gas_used = measure_on_fresh_anvil(gas_by_cause)
        if compare:
            return _comparison_result(gas_used)
    if gas_by_cause is not None:
        return _profile_result(gas_by_cause)
    return CommandResult(
        gas_used, build_table("gas", "what | gas", [(name, f"{value:,}") for name, value in gas_used.items()])
    )


def _comparison_result(gas_used: Mapping[str, int]) -> CommandResult:
    from edgora.gas.compare import compare_trades
    from edgora.gas.paper_trading import measure_paper_trading

    trades = compare_trades(gas_used, measure_paper_trading())
    rows = [(trade.system, trade.way, f"{trade.gas:,}", trade.source) for trade in trades]
    return CommandResult(
        [trade._asdict() for trade in trades], build_table("gas of one trade", "system | trade | gas | source", rows)
    )


def _break_even_result() -> CommandResult:
    from edgora.gas.break_even import COIN_PRICES_USD, break_even_rows

    minimums = list(break_even_rows())
    columns = (
        "gas costs",
        "a task pays at least",
        *(f"coin at ${coin:,}" for coin in COIN_PRICES_USD),
        "and for gas, alone",
    )
    rows = [
        (
            f"{row.gas_gwei:g} gwei",
            f"{row.pays_gwei:,} gwei",
            *(f"${dollars:.6f}".rstrip("0") for dollars in row.dollars),
            f"{row.alone_gwei:,} gwei",
        )
        for row in minimums
    ]
    return CommandResult([row._asdict() for row in minimums], build_table("least task", columns, rows))


def _profile_result(profile: Mapping[str, Mapping[str, int]]) -> CommandResult:
    from edgora.gas.profile import CAUSES

    rows = [
        (name, *(f"{spent.get(cause, 0):,}" for cause in CAUSES), f"{sum(spent.values()):,}")
        for name, spent in profile.items()
    ]
    return CommandResult(profile, build_table("gas by cause", ("what", *CAUSES, "sum"), rows))
