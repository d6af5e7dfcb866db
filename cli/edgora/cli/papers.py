"""Commands that reproduce the papers' figures and benchmark the allocators: `reproduce`, `bench allocator|env`."""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer
from rich.table import Table

from edgora.cli.allocate import PAPERS
from edgora.cli.options import On
from edgora.cli.output import Answer, grid, progress, verb
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.allocator.reproduce.item import Setting

__all__ = ["bench_allocator", "bench_env", "one_thread", "reproduce"]


@verb("lab")
def reproduce(
    item: Annotated[
        str, typer.Argument(metavar="ITEM", help=f"PAPER.ITEM, as mta.fig2; PAPER, one of {PAPERS}; or all.")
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
    on: On = "here",
) -> Answer:
    """Reproduce a table or figure of a paper.

    Writes the data and the plot, compares the results with the published numbers, and says which claims hold.
    """
    one_thread()
    from edgora.adapters.workers import workers
    from edgora.allocator.reproduce.item import Setting, items, reproduce_all

    chosen = items(item)
    if live:
        if on != "here":
            raise Refused(f"--on is {on}, and --live runs on this machine", field="on", fix="leave out --on or --live")
        return _live(chosen, out, Setting(quick))
    with workers(on) as found:
        made = reproduce_all(chosen, out, Setting(quick), _note, found)
    said: list[str | Table] = []
    for document in made:
        said += ["", f"{document.item}: {document.title} ({document.cpu_s:g} s CPU)", document.how, document.paragraph]
        if document.printed:
            figures = [(p.what, p.paper, p.ours) for p in document.printed]
            said.append(grid("printed figures", " | the paper | here", figures))
    return Answer({"items": made, "out": str(out)}, *said, f"written to {out}")


def _live(items: list[str], out: Path, setting: "Setting") -> Answer:
    from edgora.allocator.reproduce.live import shown
    from edgora.deploy.live_figures import measure

    found = []
    for name in items:
        progress.print(f"{name} ...")
        found.append(measure(name, out, setting, lambda line: progress.print(f"  {line}", highlight=False)))
    said: list[str | Table] = []
    for live in found:
        said.append(f"{live.item}: {live.summary()}")
        rows = [(row.at, *("-" if v is None else shown(v.mean) for v in row.values)) for row in live.rows]
        said += [grid(live.item, [live.across, *live.columns], rows), live.differs, *live.problems] if rows else []
    return Answer({"items": found, "out": str(out)}, *said, f"written to {out}")


@verb("lab")
def bench_allocator(
    only: Annotated[
        list[str] | None, typer.Option("--only", metavar="PROBLEM", help=f"One of {PAPERS}; repeat for more.")
    ] = None,
    growth: Annotated[
        bool, typer.Option("--growth/--no-growth", help="Also measure how each solver's time grows with problem size.")
    ] = True,
    out: Annotated[
        Path | None, typer.Option("--out", metavar="DIR", help="Folder for growth.csv, growth.png and growth.svg.")
    ] = None,
) -> Answer:
    """Measure the allocators against their goals.

    Also measures how solver time grows with problem size. Times are CPU seconds on one thread.
    """
    one_thread()
    from edgora.allocator import papers
    from edgora.allocator.goals import run_goals
    from edgora.allocator.growth import draw_growth, measure_growth

    found = run_goals(only or papers.offering("goals"), _note)
    curves = measure_growth(only or papers.offering("growth"), _note) if growth else []
    files = draw_growth(curves, out) if out is not None and curves else []
    document = {
        "machine": found.machine,
        "cpu_s": found.cpu_s,
        "reached": found.reached,
        "figures": [{**msgspec.to_builtins(figure), "holds": figure.holds} for figure in found.figures],
        "growth": curves,
        "files": files,
    }
    goals = grid(
        f"{found.reached} of {len(found.figures)} goals reached on {found.machine}",
        "goal | what | measured | goal | ",
        [
            (
                f"{f.problem} {f.goal}",
                f.what,
                f"{f.value:.5g} {f.unit}",
                f"{f.sense} {f.limit:g} {f.unit}",
                "" if f.holds else "falls short",
            )
            for f in found.figures
        ],
    )
    if not curves:
        return Answer(document, goals)
    sizes = grid(
        "CPU seconds by users x servers; growth exponent",
        "problem | solver | seconds | exponent | ended",
        [
            (
                c.problem,
                c.solver,
                ", ".join(f"{p.users}x{p.servers}: {p.cpu_s:.3g}" for p in c.points),
                "-" if c.exponent is None else f"{c.exponent:g}",
                c.ended,
            )
            for c in curves
        ],
    )
    return Answer(document, goals, sizes)


@verb("learn")
def bench_env() -> Answer:
    """Measure the speed of the learning environments.

    Reports time slots per CPU second on one thread, for vectorised environments, including observations.
    """
    one_thread()
    from edgora.allocator.learn.bench import measure_environments

    found = list(measure_environments(_note))
    speeds = grid(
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
            for speed in found
        ],
    )
    return Answer({"environments": found}, speeds)


def _note(line: str) -> None:
    progress.print(line, highlight=False)


def one_thread() -> None:
    """Default the numeric libraries to one thread. Call this before importing them: they read the variables once."""
    for name in ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "RAYON_NUM_THREADS"):
        os.environ.setdefault(name, "1")
