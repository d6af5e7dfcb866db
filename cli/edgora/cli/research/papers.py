"""Commands that reproduce the papers' figures and benchmark the allocators: `reproduce`, `bench allocator|env`."""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer
from rich.table import Table

from edgora.cli.options import Workers
from edgora.cli.output import NOT_ON_WINDOWS, CommandResult, build_table, cli_command, progress
from edgora.cli.research.allocate import PAPER_NAMES
from edgora.foundation.systems import IS_WINDOWS
from edgora.foundation.wording import three_digits
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.allocator.reproduce.item import Setting


LibraryName = Annotated[
    str | None,
    typer.Option(
        "--library",
        metavar="numpy|torch",
        help="What trains the papers' deep learners. Default: torch if it is installed.",
        show_default=False,
    ),
]
Device = Annotated[
    str | None,
    typer.Option("--device", metavar="NAME", help="Where torch trains: cpu (the default), cuda, cuda:1, mps."),
]


@cli_command(needs_extra="lab", on_windows=True)
def reproduce(
    item: Annotated[
        str, typer.Argument(metavar="ITEM", help=f"PAPER.ITEM, as mta.fig2; PAPER, one of {PAPER_NAMES}; or all.")
    ],
    out: Annotated[Path, typer.Option("--out", metavar="DIR", help="Folder for the CSV, PNG, SVG and JSON files.")],
    quick: Annotated[
        bool, typer.Option("--quick", help="Use fewer seeds and points; takes seconds instead of minutes.")
    ] = False,
    live: Annotated[
        bool,
        typer.Option(
            "--live", help="Measure on a running platform instead, and write ITEM.live.json. Takes a few minutes."
        ),
    ] = False,
    on: Workers = "here",
    *,
    library: LibraryName = None,
    device: Device = None,
    seeds: Annotated[
        int | None, typer.Option("--seeds", metavar="N", help="Number of seeds at each point. Default: as published.")
    ] = None,
    length: Annotated[
        float | None,
        typer.Option("--length", metavar="X", help="Train for X times the paper's length. Default: as published."),
    ] = None,
) -> CommandResult:
    """Reproduce a table or figure of a paper.

    Writes the data and the plot, compares the results with the published numbers, and says which claims hold.
    """
    limit_to_one_thread()
    from edgora.adapters.workers.selection import open_workers
    from edgora.allocator.reproduce.item import Setting, items, reproduce_all

    names = items(item)
    if live:
        if IS_WINDOWS:
            raise Refused(NOT_ON_WINDOWS, field="live")
        if on != "here":
            raise Refused(f"--on is {on}, and --live runs on this machine", field="on", fix="leave out --on or --live")
        if length is not None:
            raise Refused(f"--length is {length:g}, and --live trains nothing", field="length", fix="leave it out")
        return _reproduce_live(names, out, Setting(quick=quick, seed_count=seeds))
    setting = Setting(quick=quick, library=library, device=device or "cpu", seed_count=seeds, length=length)
    if (library or device) and on == "here":
        setting.deep_library()  # refuses now, not minutes later at the first item that trains
    with open_workers(on) as pool:
        documents = reproduce_all(names, out, setting, print_progress, pool)
    parts: list[str | Table] = []
    for document in documents:
        parts += ["", f"{document.item}: {document.title} ({document.cpu_s:g} s CPU)", document.how, document.paragraph]
        judged = {
            "claim": document.claim,
            "most likely reading": document.reading,
            "reproduced": document.verdict,
            "other readings": document.survives,
        }
        parts += [f"{name}: {text}" for name, text in judged.items() if text]
        if document.printed:  # the numbers printed in the paper, each next to ours
            figures = [(figure.what, figure.paper, figure.ours) for figure in document.printed]
            parts.append(build_table("printed figures", " | the paper | here", figures))
    return CommandResult({"items": documents, "out": str(out)}, *parts, f"written to {out}")


def _reproduce_live(items: list[str], out: Path, setting: "Setting") -> CommandResult:
    from edgora.lab.experiments.live_figures import measure_figure

    results = []
    for name in items:
        progress.print(f"{name} ...")
        results.append(measure_figure(name, out, setting, lambda line: progress.print(f"  {line}", highlight=False)))
    parts: list[str | Table] = []
    for live in results:
        parts.append(f"{live.item}: {live.summary()}")
        rows = [
            (row.at, *("-" if value is None else three_digits(value.mean) for value in row.values)) for row in live.rows
        ]
        if rows:  # `across` names the varied parameter; `differs` says how the live setup differs from the paper's
            parts += [build_table(live.item, [live.across, *live.columns], rows), live.differs, *live.problems]
    return CommandResult({"items": results, "out": str(out)}, *parts, f"written to {out}")


@cli_command(needs_extra="lab")
def bench_allocator(
    only: Annotated[
        list[str] | None, typer.Option("--only", metavar="PROBLEM", help=f"One of {PAPER_NAMES}; repeat for more.")
    ] = None,
    growth: Annotated[
        bool, typer.Option("--growth/--no-growth", help="Also measure how each solver's time grows with problem size.")
    ] = True,
    out: Annotated[
        Path | None, typer.Option("--out", metavar="DIR", help="Folder for growth.csv, growth.png and growth.svg.")
    ] = None,
) -> CommandResult:
    """Measure the allocators against their goals.

    Also measures how solver time grows with problem size. Times are CPU seconds on one thread.
    """
    limit_to_one_thread()
    from edgora.allocator import papers
    from edgora.allocator.goals import run_goals
    from edgora.allocator.goals.growth import draw_growth, measure_growth

    result = run_goals(only or papers.names_offering("goals"), print_progress)
    curves = measure_growth(only or papers.names_offering("growth"), print_progress) if growth else []
    files = draw_growth(curves, out) if out is not None and curves else []
    document = {
        "machine": result.machine,
        "cpu_s": result.cpu_s,
        "reached": result.reached,
        "figures": [{**msgspec.to_builtins(figure), "holds": figure.holds} for figure in result.figures],
        "growth": curves,
        "files": files,
    }
    goals = build_table(
        f"{result.reached} of {len(result.figures)} goals reached on {result.machine}",
        "goal | what | measured | goal | ",
        [
            (
                f"{goal.problem} {goal.goal}",
                goal.what,
                f"{goal.value:.5g} {goal.unit}",
                f"{goal.sense} {goal.limit:g} {goal.unit}",
                "" if goal.holds else "falls short",
            )
            for goal in result.figures
        ],
    )
    if not curves:
        return CommandResult(document, goals)
    growth_table = build_table(
        "CPU seconds by users x servers; growth exponent",
        "problem | solver | seconds | exponent | ended",
        [
            (
                curve.problem,
                curve.solver,
                ", ".join(f"{point.users}x{point.servers}: {point.cpu_s:.3g}" for point in curve.points),
                "-" if curve.exponent is None else f"{curve.exponent:g}",
                curve.ended,
            )
            for curve in curves
        ],
    )
    return CommandResult(document, goals, growth_table)


@cli_command(needs_extra="learn")
def bench_env() -> CommandResult:
    """Measure the speed of the learning environments.

    Reports time slots per CPU second on one thread, for vectorised environments, including observations.
    """
    limit_to_one_thread()
    from edgora.allocator.learn.bench import measure_environments

    results = list(measure_environments(print_progress))
    speeds = build_table(
        "slots per CPU second, one thread",
        "environment | settings | batch | slots/s | goal",
        [
            (
                speed.env,
                ", ".join(f"{key}={value}" for key, value in speed.settings.items()),
                speed.batch,
                f"{speed.slots_per_s:,.0f}",
                "" if speed.goal is None else f">= {speed.goal:,.0f}",
            )
            for speed in results
        ],
    )
    return CommandResult({"environments": results}, speeds)


def print_progress(line: str) -> None:
    progress.print(line, highlight=False)


def limit_to_one_thread() -> None:
    """Default the numeric libraries to one thread. Call this before importing them: they read the variables once."""
    for name in ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "RAYON_NUM_THREADS"):
        os.environ.setdefault(name, "1")
