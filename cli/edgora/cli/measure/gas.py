"""`edgora gas`: what the contract's functions cost on a chain."""

import asyncio
import math
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.options import Json
from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.gas.rows import MEANINGS
from edgora.wire.errors import Refused
from edgora.wire.urls import shown_url, with_scheme


@cli_command(needs_extra="lab")
def gas(
    compare: Annotated[
        bool, typer.Option("--compare", help="Compare the gas of a paid task with that of a trade in other systems.")
    ] = False,
    profile: Annotated[bool, typer.Option("--profile", help="Break down each function's gas by cause.")] = False,
    least_task: Annotated[
        bool,
        typer.Option(
            "--least-task", help="Show the least that a task must offer at various gas prices. Measures nothing."
        ),
    ] = False,
    rpc: Annotated[
        str,
        typer.Option(
            "--rpc",
            metavar="URL",
            help="Measure on this development chain, and set it back afterwards. Default: a new anvil.",
        ),
    ] = "",
    save: Annotated[
        bool, typer.Option("--save", help="In a checkout: keep the figures, as `before` of later runs.")
    ] = False,
    node: Annotated[
        str | None,
        typer.Option("--node", metavar="URL", help="Show what this node's platform has spent on paying its batches."),
    ] = None,
    calls: Annotated[
        Path | None, typer.Option("--calls", metavar="FILE", help="Also measure the calls in this TOML file.")
    ] = None,
    sweep: Annotated[
        list[str] | None,
        typer.Option(
            "--sweep",
            metavar="KEY=A,B,..",
            help="Measure batches with these numbers of tasks, users or validators. Repeat to try all combinations.",
        ),
    ] = None,
    out: Annotated[
        Path | None, typer.Option("--out", metavar="DIR", help="Folder for a sweep's gas.csv and its plot.")
    ] = None,
    check: Annotated[
        Path | None,
        typer.Option("--check", metavar="FILE", help="Measure the rows of this gas.csv, and fail if one has grown."),
    ] = None,
    tolerance: Annotated[
        float, typer.Option("--tolerance", metavar="PERCENT", help="How much a row may grow under --check.")
    ] = 0,
    as_json: Json = False,
) -> CommandResult:
    """Measure the contract's gas on a temporary chain.

    In a checkout, this first compiles the Solidity that has changed, and shows each figure before and after.
    Functions that no row measures are named below the table.
    """
    if (sweep or check) and (compare or profile or least_task or save or calls or node is not None):
        fix = "combine them only with --out, --tolerance and --rpc"
        raise Refused("--sweep and --check make a table of their own", field="--sweep" if sweep else "--check", fix=fix)
    if out and not (sweep or check):
        raise Refused("--out takes the files of a sweep", field="--out", fix="add --sweep tasks=1,8,64")
    if tolerance and not (check and 0 < tolerance < math.inf):
        raise Refused("--tolerance is a percentage for --check", field="--tolerance", fix="give both, and 0 or more")
    if calls and (compare or least_task or save or node is not None):
        detail = "--calls adds rows only to the plain table and to --profile, and they are not saved"
        raise Refused(detail, field="--calls", fix="leave out --compare, --least-task, --save and --node")
    if node is not None:
        from edgora.cli.measure.gas_spent import gas_spent

        if compare or profile or least_task or rpc or save:
            raise Refused("--node reads receipts, and measures nothing", field="--node", fix="give it alone")
        return gas_spent(node)
    from edgora.contracts import gas_table
    from edgora.contracts.build import rebuild
    from edgora.contracts.sources import ARTIFACTS, ROOT, SOURCES, stale_contracts
    from edgora.gas.call_file import read_calls
    from edgora.gas.measure import gas_json, measure_gas, measure_on_fresh_anvil
    from edgora.gas.own_calls import measure_calls

    if [compare, profile, least_task].count(True) > 1:
        raise Refused(
            "--compare, --profile and --least-task are tables of their own",
            field="--least-task" if least_task else "--profile",
            fix="ask for one at a time",
        )
    if save and (rpc or compare or profile or least_task or not (ROOT / SOURCES["Settlement"]).exists()):
        raise Refused("--save keeps only the plain table of anvil", field="--save", fix="give it alone, in a checkout")
    if least_task and rpc:
        raise Refused("--least-task measures nothing, so it has no use for --rpc", field="--rpc", fix="leave it out")
    if least_task:
        return _break_even_result()
    if stale := stale_contracts():
        progress.out(f"compiling what has changed: {', '.join(stale)}", highlight=False)
        rebuild(stale)
    url = with_scheme(rpc) if rpc else ""
    if sweep or check:
        from edgora.cli.measure.gas_sweep import gas_sweep

        return gas_sweep(sweep, out, check, tolerance, url)
    own = read_calls(calls) if calls else None
    signatures = {name: call.signature for name, call in own.rows.items()} if own else {}
    gas_by_cause: dict[str, dict[str, int]] | None = {} if profile else None  # the measurement fills it in
    with progress.status(f"measuring on {shown_url(url) if url else 'anvil'}"):
        own_gas = measure_calls(own, url, gas_by_cause) if own else {}  # first, because one of them may be refused
        gas_used = asyncio.run(measure_gas(url, gas_by_cause)) if url else measure_on_fresh_anvil(gas_by_cause)
        if compare:
            return _comparison_result(gas_used, url)
    notes = _unmeasured_lines(signatures.values())
    if as_json:  # the document has only figures
        progress.out("\n".join(notes), highlight=False)
    if gas_by_cause is not None:
        return _profile_result(gas_by_cause, notes)
    before = gas_table()
    if save:
        (ARTIFACTS.parent / "gas.json").write_text(gas_json(gas_used), "utf-8")
    notes.append("to set these beside the BaaS paper's figures and other markets': `edgora gas --compare`")
    table, meanings = gas_used | own_gas, {**MEANINGS, **signatures}
    if stale or gas_used != before:
        return CommandResult(table, *_difference_lines(before, table, meanings), *notes)
    rows = [(name, f"{value:,}", meanings.get(name, "")) for name, value in table.items()]
    return CommandResult(table, build_table("gas", "what | gas | what it does", rows), *notes)


def _unmeasured_lines(own: Collection[str]) -> list[str]:
    from edgora.gas.functions import unmeasured

    kinds = zip(("not measured", "not measured, and only reading"), unmeasured(own), strict=True)
    lines = [f"{kind}: {', '.join(signatures)}" for kind, signatures in kinds if signatures]
    return [*lines, "to measure one, give its call in a file: `edgora gas --calls FILE`"] if lines else []


def _difference_lines(before: Mapping[str, int], after: Mapping[str, int], meanings: Mapping[str, str]) -> list[str]:
    """Return a line for each row. In a table of 80 columns, names and figures would be broken."""
    line = "{:<32} {:>9} {:>9} {:>10}  {}".format
    lines = [line("what", "before", "after", "difference", "what it does")]
    for name, used in after.items():
        old, change = (f"{before[name]:,}", f"{used - before[name]:+,}") if name in before else ("", "new")
        lines.append(line(name, old, f"{used:,}", "0" if change == "+0" else change, meanings.get(name, "")))
    return [*lines, "before: on anvil, at the last `edgora gas --save`"]


def _comparison_result(gas_used: Mapping[str, int], url: str) -> CommandResult:
    from edgora.gas.compare import PAPER_USERS, compare_five_users, compare_trades, paper_ether, paper_usd
    from edgora.gas.limits import PAPER_FUNCTIONS
    from edgora.gas.paper_trading import measure_paper_trading

    plain = measure_paper_trading(url)
    trades = compare_trades(gas_used, plain)
    rows = [(trade.system, trade.way, f"{trade.gas:,}", trade.source) for trade in trades]
    functions = [
        (name, f"{PAPER_FUNCTIONS[name]:,}", f"{measured:,}", ours, f"{gas_used[ours]:,}")
        for name, measured, ours in zip(PAPER_FUNCTIONS, plain, ("open", "settle_1_lock"), strict=True)
    ]
    five_users = [
        (way, f"{gas:,}", f"{paper_ether(gas):.4f}", f"{paper_usd(gas):.4f}", f"{paper_usd(gas) / PAPER_USERS:.4f}")
        for way, gas in compare_five_users(gas_used, plain).items()
    ]
    return CommandResult(
        [trade._asdict() for trade in trades],
        build_table("gas of one trade", "system | trade | gas | source", rows),
        build_table("the BaaS paper's functions", "function | in the paper | written plainly | ours | gas", functions),
        build_table("five users, one task each", "how they pay | gas | ether | USD | USD a user", five_users),
        "at the paper's prices: 20 gwei for a unit of gas, and 195 USD for an ether",
    )


def _break_even_result() -> CommandResult:
    from edgora.gas.break_even import COIN_PRICES_USD, break_even_rows

    minimums = list(break_even_rows())
    columns = (
        "gas costs",
        "a task offers at least",
        *(f"coin at ${coin:,}" for coin in COIN_PRICES_USD),
        "gas alone, at most",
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


def _profile_result(profile: Mapping[str, Mapping[str, int]], notes: Sequence[str]) -> CommandResult:
    from edgora.gas.profile import CAUSES

    rows = [
        (name, *(f"{spent.get(cause, 0):,}" for cause in CAUSES), f"{sum(spent.values()):,}")
        for name, spent in profile.items()
    ]
    return CommandResult(profile, build_table("gas by cause", ("what", *CAUSES, "sum"), rows), *notes)
