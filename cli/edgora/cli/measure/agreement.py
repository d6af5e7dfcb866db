"""`edgora bench agreement`: how well virtual time predicts the live platform."""

import tempfile
from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.measure.tables import DETAILS, plain_table
from edgora.cli.options import Workers
from edgora.cli.output import CommandResult, cli_command, progress

_STUDIES = ("rush", "commute", "headsets", "papers")


@cli_command(needs_extra="lab")
def bench_agreement(
    scenarios: Annotated[
        list[str] | None, typer.Argument(metavar="[SCENARIO]...", help=f"By default {', '.join(_STUDIES)}.")
    ] = None,
    policies: Annotated[str, typer.Option("--policies", metavar="A,B,..", help="The policies.")] = "exact,random",
    seeds: Annotated[str, typer.Option("--seeds", metavar="A..B", help="Range of seeds, inclusive.")] = "1..2",
    out: Annotated[
        Path | None, typer.Option("--out", metavar="DIR", help="Keep the runs here, and resume from them.")
    ] = None,
    on: Workers = "here",
) -> CommandResult:
    """Compare runs in virtual time with live ones.

    A live run takes about a minute, and needs an idle core. Exits with 1 if utility or median latency differ by
    more than 15 %, missed deadlines by more than 5 points, or two policies change places.
    """
    from edgora.cli.research.papers import limit_to_one_thread

    limit_to_one_thread()  # before the imports: numeric libraries read their thread count once
    from edgora.adapters.workers.selection import open_workers
    from edgora.allocator import papers
    from edgora.cli.research.learning import seed_range
    from edgora.lab.experiments.agreement import measure_agreement

    papers.add_cwd_to_path()
    names = [name.strip() for name in policies.split(",") if name.strip()]
    with tempfile.TemporaryDirectory() as folder, open_workers(on) as pool, progress.status("starting") as status:
        found = measure_agreement(
            scenarios or _STUDIES, names, seed_range(seeds), out or Path(folder), pool, status.update
        )
    rows = [
        (
            f"{row.scenario}, {row.policy}" if len(names) > 1 else row.scenario,
            *(time, 100 * means.missed_share, means.utility, means.latency_p50_ms),
        )
        for row in found.rows
        for time, means in (("virtual", row.virtual), ("real", row.real))
    ]
    undecided = [(row.scenario, row.policy, row.undecided) for row in found.rows]
    verdict = found.problems or ["All agree within the limits, and rank the policies alike."]
    return CommandResult(
        found,
        plain_table("scenario | time | missed deadlines, % | utility, gwei | median ms", rows),
        DETAILS,
        plain_table("scenario | policy | undecided live rounds", undecided),
        *verdict,
        success=not found.problems,
    )
