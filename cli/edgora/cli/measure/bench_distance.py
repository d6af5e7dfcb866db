"""`edgora bench distance`: a user who is near one of four distant servers."""

from typing import Annotated

import typer

from edgora.cli.measure.tables import table
from edgora.cli.output import CommandResult, cli_command, progress


@cli_command(needs_extra="dev")
def bench_distance(
    quick: Annotated[bool, typer.Option("--quick", help="One start, two calls, and no wait after a move.")] = False,
) -> CommandResult:
    """Measure whether tasks and channels find the near server, over delayed links. It needs the runtime `python`."""
    from edgora.lab.benchmarks.work.distance import DistanceSizes
    from edgora.lab.benchmarks.work.distance import bench_distance as measure

    small = DistanceSizes(starts=1, calls=2, file_bytes=300_000, stay_s=0, patience_s=0)
    rows = measure(small if quick else DistanceSizes(), progress)
    title = "5 ms from one server, and 105 to 155 ms from three"
    return CommandResult({"distance": rows}, table(rows, title=title))
