"""`edgora bench history`, `retention` and `journal`: whether nodes and clients slow down or grow with age."""

from collections.abc import Sequence
from typing import Annotated

import typer
from msgspec import Struct

from edgora.cli.measure.tables import table, turned_table
from edgora.cli.output import CommandResult, cli_command, progress


@cli_command(needs_extra="lab")
def bench_history(
    tasks: Annotated[int, typer.Option(help="Number of tasks to complete before the last measurement.")] = 100_000,
) -> CommandResult:
    """Measure how the costs of a node's ledger and archive grow with history."""
    from edgora.lab.benchmarks.history import bench_history as measure

    result = measure(tasks, progress)
    head = ["one node after", *(f"{costs.tasks:,} tasks" for costs in result.costs)]
    return CommandResult(result, turned_table(result.costs, head))


@cli_command(needs_extra="lab")
def bench_retention(
    seconds: Annotated[int, typer.Option(min=0, help="Real time for which a platform with fast adverts idles.")] = 300,
    days: Annotated[int, typer.Option(min=0, help="Ledger time for which one node's stores idle.")] = 30,
    tasks: Annotated[int, typer.Option(min=0, help="Tasks that these stores take afterwards.")] = 100_000,
    history_mib: Annotated[int, typer.Option(min=1, help="Their `limits.history_bytes`, in MiB.")] = 256,
) -> CommandResult:
    """Show with fast clocks that an idle platform does not grow, and that a busy one keeps its limit."""
    from edgora.lab.benchmarks.retention import bench_retention as measure

    result = measure(seconds, days, tasks, history_mib * 2**20, progress)
    parts: dict[str, Sequence[Struct]] = {
        "an idle platform": result.platform,
        "an idle ledger": result.idle,
        "a busy ledger": result.busy,
    }
    return CommandResult(result, *(table(rows, title=title) for title, rows in parts.items() if rows))


@cli_command(needs_extra="lab")
def bench_journal(
    tasks: Annotated[int, typer.Option(min=1, help="Ended tasks in the long journal.")] = 100_000,
    rounds: Annotated[int, typer.Option(min=1, help="Starts with each journal; the medians are reported.")] = 30,
) -> CommandResult:
    """Measure a client's start and a call with a long journal and with an empty one. It needs the runtime `python`."""
    from edgora.lab.benchmarks.work.journal import bench_journal as measure

    result = measure(tasks, rounds, progress)
    costs = table(result.costs, title="the client's processor time, ms")
    return CommandResult(result, costs, f"migrated in {result.migration_s} s to {result.disk_mib} MiB")
