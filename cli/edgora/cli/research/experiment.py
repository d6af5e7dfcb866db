"""`edgora experiment`: run a sweep over settings and seeds, and produce a table and a plot.

Each piece (one combination of settings with one seed) is saved as soon as it is finished.

Exit codes: 0 ok (also when stopped by Ctrl-C), 1 some pieces failed, 2 bad usage or input.
"""

import math
import shlex
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer
from rich.status import Status
from rich.table import Table

from edgora import __version__
from edgora.allocator import papers
from edgora.cli.options import Workers, parse_pairs
from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.cli.research.allocate import PAPER_NAMES, Settings, TraceFiles, parse_value, settings_of
from edgora.cli.research.learning import seed_range
from edgora.cli.research.papers import limit_to_one_thread
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.allocator.experiment import SweepGrid, SweepProgress, Work
    from edgora.allocator.experiment.results import FigureMean
    from edgora.allocator.formats.traces import Trace
    from edgora.allocator.learn import Statistic

__all__ = ["app_commands"]

_LOG_INTERVAL_S = 30.0
"""The minimum time between two progress lines when stderr is not a terminal."""
_MAX_PRINTED_FAILURES = 10


def app_commands(app: typer.Typer) -> None:
    app.command()(experiment)


@cli_command(needs_extra="solve")
def experiment(
    name: Annotated[
        str,
        typer.Argument(
            metavar="NAME",
            help=f"A problem ({PAPER_NAMES}), or a scenario for a whole platform: demo, a file, or one that comes with Edgora, "
            "as tcr.toml.",
        ),
    ],
    out: Annotated[
        Path, typer.Option("--out", metavar="DIR", help="Folder for the individual results, the table and the plot.")
    ],
    seeds: Annotated[str, typer.Option("--seeds", metavar="A..B", help="Range of seeds, inclusive.")],
    settings: Settings = None,
    sweep: Annotated[
        list[str] | None,
        typer.Option(
            "--sweep",
            metavar="KEY=A,B,..",
            help="Values to try, separated by commas or as a JSON list. Repeat to try all combinations.",
        ),
    ] = None,
    show: Annotated[
        list[str] | None, typer.Option("--show", metavar="FIGURE", help="Metric to show and plot; may be repeated.")
    ] = None,
    data: TraceFiles = None,
    on: Workers = "here",
) -> CommandResult:
    """Run a problem or a platform for every combination of settings and seeds.

    After Ctrl-C, run the same command again to resume.
    """
    limit_to_one_thread()  # before the imports: numeric libraries read their thread count once
    from edgora.adapters.workers.selection import open_workers
    from edgora.allocator.experiment import Results, SweepGrid, run_pieces
    from edgora.allocator.experiment.pieces import git_commit
    from edgora.allocator.experiment.results import require_pyarrow
    from edgora.allocator.formats.traces import read_trace
    from edgora.allocator.reproduce.item import describe_machine

    papers.add_cwd_to_path()
    require_pyarrow()
    traces = [read_trace(file) for file in data or []]
    fixed = settings_of(settings)
    is_scenario = name not in papers.names()
    if traces and is_scenario:
        fixed |= {"fleet.arrivals": _arrivals_file(traces)}
    grid = SweepGrid(fixed, _parse_sweep(sweep), seed_range(seeds))
    work = _select_work(name, grid, out, traces)
    with open_workers(on) as pool, progress.status(f"0 of {len(grid):,} pieces") as status:
        outcome = run_pieces(work, grid, out, _progress_reporter(status), pool)
    results = Results(grid, outcome.pieces)
    metadata = {
        "name": name,
        "command": _command_line(name, out, seeds, settings, sweep, show, data, on),
        "data": [trace.source for trace in traces],
        "set": grid.fixed,
        "sweep": grid.swept,
        "seeds": (grid.seeds[0], grid.seeds[-1]),
        "version": __version__,
        "commit": git_commit(),
        "machine": describe_machine(),
        "pieces": len(outcome.pieces),
        "of": len(grid),
    }
    files = [results.write(out, metadata)]
    metrics = show or [figure for figure in work.default_figures if figure in results.numeric_figures()]
    lines = results.lines(metrics)  # one mean for each metric (a "figure") and combination of settings
    files += results.save_plot(out, name, lines)
    reused = len(outcome.pieces) - outcome.added_count
    summary = f"{len(outcome.pieces)} of {len(grid)} pieces" + (f", {reused} of them from earlier" if reused else "")
    if not outcome.finished:
        summary += "; the same command goes on from here"
    failed = [{"settings": point, "seed": seed, "why": why} for point, seed, why in outcome.failed]
    printed = outcome.failed[:_MAX_PRINTED_FAILURES]
    problems = [f"failed: {_as_json(point)} seed={seed}: {why}" for point, seed, why in printed]
    if len(failed) > len(problems):
        problems.append(f"and {len(failed) - len(problems)} more")
    document = {
        **metadata,
        "finished": outcome.finished,
        "failed": failed,
        "lines": lines,
        "out": str(out),
        "files": files,
    }
    return CommandResult(
        document,
        summary,
        *_result_tables(name, lines),
        *problems,
        f"{', '.join(files)} written to {out}",
        success=not failed,
    )


def _result_tables(name: str, lines: "Sequence[FigureMean]") -> list[Table]:
    """Return a list with the results table, or an empty list if there are no results.

    The table has a row per combination of settings and a column per metric. Each cell shows the mean and the half-width
    of its 95 % confidence interval.
    """
    if not lines:
        return []
    rows: dict[str, list[FigureMean]] = {}
    for line in lines:
        rows.setdefault(_as_json(line.settings), []).append(line)
    metrics = list(dict.fromkeys(line.figure for line in lines))
    columns = [*lines[0].settings, *metrics, "seeds"]
    cells = []
    for row in rows.values():
        intervals = {line.figure: _format_interval(line.value) for line in row}
        seed_counts = " or ".join(sorted({str(line.seeds) for line in row}, key=int))
        cells.append([*row[0].settings.values(), *(intervals.get(figure, "-") for figure in metrics), seed_counts])
    return [build_table(name, columns, cells)]


def _format_interval(value: "Statistic") -> str:
    return f"{value.mean:.5g}" + ("" if value.high is None else f" ± {value.high - value.mean:.2g}")


def _arrivals_file(traces: "Sequence[Trace]") -> str:
    """Return the file name of the trace. Raises Refused unless there is just one trace and it holds arrivals."""
    for source, _ in traces:
        if source.kind != "arrivals" or len(traces) > 1:
            detail = f"{source.file} has {source.kind}: a scenario takes one file with arrivals"
            raise Refused(detail, field="--data", fix="give places to a problem, as edgora experiment tcr --data FILE")
    return traces[0].source.file


def _select_work(name: str, grid: "SweepGrid", out: Path, traces: "Sequence[Trace]") -> "Work":
    """Return the work that `name` stands for.

    A problem's name means solving that problem, or training a learner if the setting `algo` names one. Any other name
    is a scenario.
    """
    if name in papers.names():
        from edgora.allocator.experiment import ProblemWork, TrainingWork
        from edgora.allocator.neighbourhoods import positions_from_traces

        if "algo" not in {*grid.fixed, *grid.swept}:
            return ProblemWork(name, positions_from_traces(traces) if traces else None)
        if traces:
            raise Refused("learners learn from drawn slots", field="--data", fix="leave --data out")
        return TrainingWork(name, out)
    from edgora.deploy.experiments.sweep import ScenarioWork

    try:
        return ScenarioWork(name)
    except Refused as refused:
        if not Path(name).exists() and refused.field == "scenario":
            fix = f"name one of {PAPER_NAMES}, or demo, or a scenario's file"
            raise Refused(f"{name} is neither a problem nor a scenario", field="NAME", fix=fix) from None
        raise


def _parse_sweep(options: list[str] | None) -> dict[str, list[object]]:
    swept: dict[str, list[object]] = {}
    for name, text in parse_pairs(options, "sweep", field="--sweep").items():
        value = parse_value(text)
        swept[name] = value if isinstance(value, list) else [parse_value(part) for part in text.split(",") if part]
    return swept


def _command_line(
    name: str,
    out: Path,
    seeds: str,
    settings: list[str] | None,
    sweep: list[str] | None,
    show: list[str] | None,
    data: list[Path] | None,
    on: str,
) -> str:
    """Return the shell command that repeats this experiment."""
    repeated = (
        ("--set", settings),
        ("--sweep", sweep),
        ("--show", show),
        ("--data", [str(file) for file in data or []]),
        ("--on", [on] if on != "here" else None),
    )
    arguments: list[str] = []
    for option, values in repeated:
        for value in values or []:
            arguments += [option, value]
    return shlex.join(["edgora", "experiment", name, *arguments, "--seeds", seeds, "--out", str(out)])


def _as_json(settings: object) -> str:
    return msgspec.json.encode(settings).decode()


def _progress_reporter(status: Status) -> "Callable[[SweepProgress], None]":
    """Return a progress callback that updates the status line or, without a terminal, prints a line periodically."""
    last_printed = -math.inf

    def report(update: "SweepProgress") -> None:
        nonlocal last_printed
        line = f"{update.done:,} of {update.total:,} pieces, {_format_duration(update.left_s)} left"
        status.update(line)
        if not progress.is_terminal and time.monotonic() - last_printed >= _LOG_INTERVAL_S:
            last_printed = time.monotonic()
            progress.print(line, highlight=False)

    return report


def _format_duration(seconds: float) -> str:
    minutes, remainder_s = divmod(round(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    if hours:
        return f"{hours} h {minutes} min"
    return f"{minutes} min {remainder_s} s" if minutes else f"{remainder_s} s"
