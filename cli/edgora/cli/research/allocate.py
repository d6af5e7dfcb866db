"""Commands for allocation problems: generate an instance, solve it, and score a solution.

Each command works on any problem in the registry, and uses JSON files. On Ctrl-C, `solve` writes the best solution so
far and exits with 0.

Exit codes: 0 ok, 1 the solution is invalid (score) or the solver failed (solve), 2 bad usage or a refused file.
"""

import math
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import Annotated

import msgspec
import typer

from edgora.allocator import papers
from edgora.cli.options import parse_pairs
from edgora.cli.output import CommandResult, cli_command, progress
from edgora.reading.user_files import read_file
from edgora.wire.errors import Refused

_PROGRESS_INTERVAL_S = 0.5

PAPER_NAMES = ", ".join(papers.names())
ProblemName = Annotated[str, typer.Argument(metavar="PROBLEM", help=f"One of {PAPER_NAMES}.")]
Settings = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="KEY=VALUE",
        help="Change a setting; may be repeated. VALUE is parsed as JSON if possible, otherwise as text.",
    ),
]
Seed = Annotated[int, typer.Option("--seed", min=0, metavar="N", help="Seed of all that is random.")]
InstanceFile = Annotated[Path, typer.Option("--instance", metavar="FILE", help="Instance, as `edgora draw` writes it.")]
TraceFiles = Annotated[
    list[Path] | None,
    typer.Option(
        "--data",
        metavar="FILE",
        help="Use this public trace, in its published format, instead of random values (docs/experiments.md); may "
        "be repeated.",
    ),
]
OutFile = Annotated[Path, typer.Option("--out", metavar="FILE", help="File to write.")]


def app_commands(app: typer.Typer) -> None:
    """Register draw, solve and score."""
    for command in (draw, solve, score):
        app.command()(command)


@cli_command(needs_extra="solve")
def draw(
    problem: ProblemName, out: OutFile, seed: Seed = 0, settings: Settings = None, data: TraceFiles = None
) -> CommandResult:
    """Generate a random instance of a problem.

    Writes JSON, or a table for spreadsheets if the name of --out ends in .csv.
    """
    from edgora.allocator import registry
    from edgora.allocator.formats import files
    from edgora.allocator.formats.traces import read_trace
    from edgora.allocator.neighbourhoods import positions_from_traces

    files.check_writable(out, "--out")
    definition = registry.problem(problem)
    overrides = settings_of(settings)
    places = positions_from_traces([read_trace(file) for file in data]) if data else None
    document = definition.dump_instance(registry.draw(definition, seed, overrides, places))
    if out.suffix.lower() == ".csv":
        from edgora.allocator.formats.spreadsheets import to_csv

        document = to_csv(msgspec.json.decode(document)).encode()
    files.write_atomically(out, document)
    summary = {"problem": problem, "seed": seed, "settings": overrides, "out": str(out)}
    if places:
        summary |= {"data": places.sources}
    read = [f"read {source.rows:,} {source.kind} from {source.file}" for source in (places.sources if places else ())]
    return CommandResult(summary, *read, f"{problem} instance of seed {seed} written to {out}")


@cli_command(needs_extra="solve")
def solve(
    problem: ProblemName,
    instance: InstanceFile,
    out: OutFile,
    solver: Annotated[
        str, typer.Option("--solver", metavar="NAME", help="One of the problem's solvers, or module:object.")
    ],
    seed: Seed = 0,
    time_limit: Annotated[
        float | None,
        typer.Option(
            "--time-limit", metavar="S", help="Time limit in wall-clock seconds, counted after the instance is read."
        ),
    ] = None,
    settings: Settings = None,
    trace: Annotated[
        Path | None,
        typer.Option(
            "--trace", metavar="FILE.npz", help="Write every time slot to this file, if the problem has time slots."
        ),
    ] = None,
) -> CommandResult:
    """Solve an instance. Ctrl-C writes the best solution so far."""
    from edgora.allocator import registry
    from edgora.allocator.formats import files
    from edgora.allocator.solvers import STOPPED_BY

    papers.add_cwd_to_path()
    definition = registry.problem(problem)
    if time_limit is not None and not (math.isfinite(time_limit) and time_limit > 0.0):
        raise Refused(f"--time-limit is {time_limit}: must be above 0 seconds", field="--time-limit")
    options, overrides = registry.split_instance_options(settings_of(settings))
    if trace is not None:
        overrides["trace"] = str(trace)
    policy = registry.policy(problem, solver, seed=seed, settings=overrides)  # a wrong name fails before a file is read
    parsed = registry.read_instance(definition, _read_file(instance, "--instance"), options)
    with (
        interruptible(stoppable=policy.stoppable) as stop,
        files.atomic_file(files.check_writable(out, "--out")) as file,
    ):
        solution = registry.solve(
            problem,
            solver,
            parsed,
            seed=seed,
            time_limit_s=time_limit,
            settings=overrides,
            stopped=stop.is_set,
            report=_progress_reporter(),
        )
        file.write(definition.dump_solution(solution))
    # The summary leaves out the lists, which are only in the file.
    summary = {key: value for key, value in msgspec.to_builtins(solution).items() if not isinstance(value, list)}
    papers.require_fields(f"the solution of {problem}", ("objective", "bound", "wall_s"), summary)
    objective = "breaks a constraint" if summary["objective"] is None else f"objective {summary['objective']:.12g}"
    if "goal" in summary:
        objective += " (maximised)" if summary["goal"] == "max" else " (minimised)"
    bound = "" if summary["bound"] is None else f", bound {summary['bound']:.12g}"
    gap = "" if summary.get("gap") is None else f", gap {100.0 * summary['gap']:.4g} %"
    how = STOPPED_BY.get(summary.get("status") or (summary.get("info") or {}).get("status", ""))
    stopped = f"; it {how}, so this is its best plan so far" if how else ""
    line = f"{solver}: {objective}{bound}{gap}, {summary['wall_s']:.2f} s{stopped}; written to {out}"
    return CommandResult({**summary, "out": str(out)}, line)


@cli_command(needs_extra="solve")
def score(
    problem: ProblemName,
    instance: InstanceFile,
    solution: Annotated[
        Path, typer.Option("--solution", metavar="FILE", help="Solution, as `edgora solve` writes it.")
    ],
    settings: Settings = None,
) -> CommandResult:
    """Check a solution against its instance.

    Recomputes the objective, the slack of every constraint, and every claim that the solution makes. Exits with 1 if a
    check fails.
    """
    from edgora.allocator import registry

    definition = registry.problem(problem)
    options, others = registry.split_instance_options(settings_of(settings))
    if others:
        raise Refused(f"{min(others)} has no part in a score", field=min(others), fix="set only instance.NAME")
    parsed = registry.read_instance(definition, _read_file(instance, "--instance"), options)
    report = definition.score(parsed, definition.load_solution(_read_file(solution, "--solution"), parsed))
    needed = ("solver", "objective", "slack", "problems", "holds")
    papers.require_fields(f"the {type(report).__name__} from {problem}'s score()", needed, dir(report))
    verdict = "not feasible" if report.objective is None else f"feasible, objective {report.objective:.12g}"
    lines = [f"{report.solver}: {verdict}"]
    for constraint, slacks in report.slack.items():
        used = [slack for slack in slacks if slack is not None]
        lines.append(f"  least slack of {constraint}: {min(used):.6g}" if used else f"  no {constraint} is used")
    return CommandResult(report, *lines, *(f"  {sentence}" for sentence in report.problems), success=report.holds)


def settings_of(pairs: list[str] | None) -> dict[str, object]:
    """Parse the `--set key=value` pairs, converting each value with `parse_value`."""
    return {key: parse_value(text) for key, text in parse_pairs(pairs, "set", field="--set").items()}


def parse_value(text: str) -> object:
    """Parse a setting's value as JSON. If it is not JSON, return the text unchanged."""
    try:
        return msgspec.json.decode(text)
    except msgspec.DecodeError, RecursionError, UnicodeError:
        return text


def _read_file(path: Path, option: str) -> bytes:
    from edgora.allocator.formats.files import MAX_FILE_BYTES

    return read_file(path, MAX_FILE_BYTES, option)


@contextmanager
def interruptible(*, stoppable: bool) -> Iterator[threading.Event]:
    """Yield an event that the first Ctrl-C sets. A second Ctrl-C raises KeyboardInterrupt.

    If `stoppable` is false, the solver never checks the event, so the first Ctrl-C raises as well.
    """
    stop = threading.Event()

    def interrupt(_signal: int, _frame: FrameType | None) -> None:
        if stop.is_set() or not stoppable:
            raise KeyboardInterrupt
        stop.set()

    previous_handler = signal.signal(signal.SIGINT, interrupt)
    try:
        yield stop
    finally:
        signal.signal(signal.SIGINT, previous_handler)


def progress_limiter() -> Callable[..., bool]:
    """Return a rate limiter for progress lines.

    The limiter returns True at most every half second, or immediately with `at_once`. It always returns False if stderr
    is not a terminal.
    """
    last_printed = -math.inf

    def is_due(*, at_once: bool = False) -> bool:
        nonlocal last_printed
        if not progress.is_terminal:
            return False
        if not at_once and time.monotonic() - last_printed < _PROGRESS_INTERVAL_S:
            return False
        last_printed = time.monotonic()
        return True

    return is_due


def _progress_reporter() -> Callable[[float, float | None], None]:
    is_due = progress_limiter()
    started = time.monotonic()

    def report(objective: float, bound: float | None) -> None:
        if is_due():
            bound_text = "" if bound is None else f"  bound {bound:,.9g}"
            progress.print(f"{time.monotonic() - started:6.1f} s  objective {objective:,.9g}{bound_text}")

    return report
