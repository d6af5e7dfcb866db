"""`edgora experiment`: run a sweep over settings and seeds, and produce a table and a plot.

Each piece (one combination of settings with one seed) is saved as soon as it is finished.

Exit codes: 0 ok (also when stopped by Ctrl-C), 1 some pieces failed, 2 bad usage or input.
"""

import asyncio
import logging
import math
import shlex
import time
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer
from rich.status import Status

from edgora.allocator import papers
from edgora.cli.options import LOCAL_BOARD_URL, GenesisId, Workers, parse_pairs
from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.cli.research.allocate import PAPER_NAMES, Settings, TraceFiles, parse_value, settings_of
from edgora.cli.research.learning import seed_range
from edgora.cli.research.papers import limit_to_one_thread
from edgora.cli.waiting import retry_until_available
from edgora.foundation.wording import format_ms
from edgora.wire.errors import Refused
from edgora.wire.urls import shown_url

if TYPE_CHECKING:
    from edgora.allocator.experiment import SweepProgress
    from edgora.allocator.experiment.pieces import SweepResult, Work
    from edgora.allocator.experiment.sweeps import Finished
    from edgora.allocator.formats.traces import Trace


_LOG_INTERVAL_S = 30.0
"""The minimum time between two progress lines when stderr is not a terminal."""
_MAX_PRINTED_FAILURES = 10
_PRINTED_FIGURES = 4
"""So many fit into 80 columns. The files have all."""
_ORDERED_FIGURES = 2


def app_commands(app: typer.Typer) -> None:
    app.command()(experiment)


@cli_command(needs_extra="solve")
def experiment(
    name: Annotated[
        str,
        typer.Argument(
            metavar="NAME",
            help=f"A problem ({PAPER_NAMES}), or a scenario for a whole platform: demo, a file, or one that comes with Edgora, "
            "as rush or tcr.toml.",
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
            help="Values to try, separated by commas or as a JSON list. Repeat to try all combinations. Several keys, "
            "as in a,b=1,2 or a,b=[[1,10],[2,20]], change in step.",
        ),
    ] = None,
    show: Annotated[
        list[str] | None, typer.Option("--show", metavar="FIGURE", help="Metric to show and plot; may be repeated.")
    ] = None,
    data: TraceFiles = None,
    on: Workers = "here",
    clock: Annotated[
        str | None,
        typer.Option(
            "--time",
            metavar="ideal|virtual|real|all",
            help="Run a scenario without a market, with it in virtual time, or live, which is the default. Several, "
            "separated by commas, are printed side by side.",
        ),
    ] = None,
    tasks: Annotated[bool, typer.Option("--tasks", help="Write a row for each task of a scenario, too.")] = False,
    rounds: Annotated[
        bool, typer.Option("--rounds", help="Write each run's rounds too, as a file that solve and train read.")
    ] = False,
    resume: Annotated[
        bool,
        typer.Option("--resume", help="Reuse pieces of your own policy or a running platform too, if it is unchanged."),
    ] = False,
    node: Annotated[
        list[str] | None,
        typer.Option(
            "--node", metavar="URL", help="Measure the running platform of this node, instead of starting one."
        ),
    ] = None,
    board: Annotated[
        str, typer.Option("--board", metavar="URL", help="That platform's web page, which injects chaos.faults.")
    ] = LOCAL_BOARD_URL,
    key: Annotated[
        Path | None, typer.Option("--key", help="A key file that pays on that platform. Default: play money.")
    ] = None,
    limit: Annotated[
        str | None, typer.Option("--limit", metavar="AMOUNT", help="The most that --key spends, as 0.01ether.")
    ] = None,
    genesis_id: GenesisId = None,
) -> CommandResult:
    """Run a problem or a platform for every combination of settings and seeds.

    After Ctrl-C, run the same command again to go on.
    """
    limit_to_one_thread()  # before the imports: numeric libraries read their thread count once
    from edgora.adapters.workers.selection import open_workers
    from edgora.allocator.experiment import SweepGrid
    from edgora.allocator.experiment.results import require_pyarrow
    from edgora.allocator.experiment.sweeps import Experiment
    from edgora.allocator.formats.traces import read_trace
    from edgora.allocator.neighbourhoods import positions_from_traces

    papers.add_cwd_to_path()
    require_pyarrow()
    traces = [read_trace(file) for file in data or []]
    fixed = settings_of(settings)
    is_scenario = clock is not None or bool(node) or name not in papers.names()
    if traces and is_scenario:
        fixed |= {"fleet.arrivals": _arrivals_file(traces)}
    grid = SweepGrid(fixed, _parse_sweep(sweep), seed_range(seeds))
    places = positions_from_traces(traces) if traces and not is_scenario else None
    work = None
    if node:
        if clock not in {None, "real"} or on != "here":
            detail = "a running platform is measured in real time, by one run after the other"
            raise Refused(detail, field="--node", fix="leave out --time and --on")
        if rounds:
            detail = "a running platform keeps its rounds itself"
            raise Refused(detail, field="--rounds", fix="fetch them from a node's /v1/allocations/N")
        work = _running_work(name, {*grid.fixed, *grid.swept}, node, genesis_id, board, key, limit)
    elif key or limit or genesis_id or board != LOCAL_BOARD_URL:
        detail = "--key, --limit, --genesis-id and --board are for a running platform"
        raise Refused(detail, field="--node", fix="name one of its nodes with --node")
    planned = Experiment(name, grid, out, places, clock, tasks=tasks, rounds=rounds, work=work)
    grid = planned.grid
    options = {
        "--time": [clock] if clock else None,
        "--node": [shown_url(url) for url in node or []],
        "--board": [shown_url(board)] if board != LOCAL_BOARD_URL else None,
        "--set": settings,
        "--sweep": sweep,
        "--show": show,
        "--data": [str(file) for file in data or []],
        "--on": [on] if on != "here" else None,
    }
    words = [word for option, values in options.items() for value in values or [] for word in (option, value)]
    words += [
        *("--tasks",) * tasks,
        *("--rounds",) * rounds,
        *("--resume",) * resume,
        "--seeds",
        seeds,
        "--out",
        str(out),
    ]
    about = {"command": shlex.join(["edgora", "experiment", name, *words]), "data": [trace.source for trace in traces]}
    with open_workers(on) as pool, progress.status(f"0 of {len(grid):,} pieces") as status:
        finished = planned.run(about, show or (), pool, _progress_reporter(status), resume=resume)
    outcome, results, shown, metadata, files = finished
    reused = len(outcome.pieces) - outcome.added_count
    summary = f"{len(outcome.pieces)} of {len(grid)} pieces" + (f", {reused} of them from earlier" if reused else "")
    if not outcome.finished:
        summary += "; the same command with --resume goes on from here"
    orders = {figure: order for figure in shown if (order := results.order(figure))}
    document = {
        **metadata,
        "finished": outcome.finished,
        "failed": [{"settings": point, "seed": seed, "why": why} for point, seed, why in outcome.failed],
        "lines": results.lines(shown),
        "differences": results.differences(shown),
        "order": orders,
        "out": str(out),
        "files": files,
    }
    order_lines = [f"by {figure}: {order}" for figure, order in orders.items()][: len(show or ()) or _ORDERED_FIGURES]
    if any(" ~ " in line for line in order_lines):
        order_lines.append("(~: the paired 95 % interval of the difference includes 0)")
    tables = results.tables(name, show or shown[:_PRINTED_FIGURES])
    return CommandResult(
        document,
        summary,
        *(build_table(table.caption, table.headings, table.rows) for table in tables),
        *order_lines,
        *results.remarks(),
        *_undecided_rounds(finished),
        *_mostly_missed(outcome, grid.swept),
        *_failures(outcome),
        f"{', '.join(files)} written to {out}",
        success=not outcome.failed,
    )


def _running_work(
    name: str,
    keys: Collection[str],
    nodes: list[str],
    genesis_id: str | None,
    board: str,
    key: Path | None,
    limit: str | None,
) -> "Work":
    from edgora.cli.use.ue_client import open_client
    from edgora.client import Budget
    from edgora.client.tools import journal_path
    from edgora.lab.experiments.running import Payer, RunningWork
    from edgora.lab.experiments.running_ledger import RunningLedger
    from edgora.wire.chain.coins import parse_wei

    if (key is None) != (limit is None):
        detail = "your own money is spent only with both --key and --limit"
        raise Refused(detail, field="--limit" if key else "--key", fix="give both, or neither for play money")
    logging.getLogger("edgora.client").setLevel(logging.ERROR)  # each phone would say that busy nodes are silent
    payer = None
    if key is not None and limit is not None:
        budget = Budget(parse_wei(limit, "--limit"))
        with open_client(nodes, key, genesis_id) as client:  # it checks and keeps the pin, as for any other command
            payer, genesis_id = Payer(client.wallet, journal_path(key), budget), f"0x{client.trust.id.hex()}"
    ledger = asyncio.run(retry_until_available(lambda: RunningLedger.found(nodes, genesis_id)))
    return RunningWork(name, keys, ledger, board, payer)


def _undecided_rounds(finished: "Finished") -> list[str]:
    """Return a line on the rounds that each policy decided, and one on what the others mean."""
    rounds, decided = Counter[str](), Counter[str]()
    for piece in finished.outcome.pieces:
        if piece.figures.get("rounds_undecided") is not None and piece.figures["rounds"]:
            policy = str(piece.figures["policy"])
            rounds[policy] += int(piece.figures["rounds"] or 0)
            decided[policy] += int(piece.figures["rounds_decided"] or 0)
    counts = "; ".join(f"{policy} {decided[policy]:,} of {count:,}" for policy, count in rounds.items())
    lines = [f"rounds decided: {counts}"] if rounds else []
    if rounds.total() > decided.total():
        lines.append("Where the answer came late and greedy decided, raise market.proposal_ms, or free the machine.")
    return lines


def _mostly_missed(outcome: "SweepResult", swept: Collection[str]) -> list[str]:
    """Return the first run of each combination of settings that missed most of its tasks, and why."""
    first: dict[str, str] = {}
    for piece in outcome.pieces:
        if why := piece.figures.get("missed_why"):
            point = "".join(f"{name}={piece.settings[name]} " for name in swept)
            first.setdefault(point, f"{point}seed={piece.seed}: {why}")
    lines = list(first.values())[:_MAX_PRINTED_FAILURES]
    return [*lines, "the column missed_why of results.csv has more"] if len(first) > len(lines) else lines


def _failures(outcome: "SweepResult") -> list[str]:
    """Return the first failure of each combination of settings. A broken policy fails alike with every seed."""
    first: dict[str, str] = {}
    for point, seed, why in outcome.failed:
        first.setdefault(_as_json(point), f"failed: {_as_json(point)} seed={seed}: {why}")
    lines = list(first.values())[:_MAX_PRINTED_FAILURES]
    more = len(outcome.failed) - len(lines)
    lines = [line for failure in lines for line in failure.splitlines()]  # the console would join a traceback's lines
    return [*lines, f"and {more} more"] if more else lines


def _arrivals_file(traces: "Sequence[Trace]") -> str:
    """Return the file name of the trace. Raises Refused unless there is just one trace and it holds arrivals."""
    for source, _ in traces:
        if source.kind != "arrivals" or len(traces) > 1:
            detail = f"{source.file} has {source.kind}: a scenario takes one file with arrivals"
            raise Refused(detail, field="--data", fix="give places to a problem, as edgora experiment tcr --data FILE")
    return traces[0].source.file


def _parse_sweep(options: list[str] | None) -> dict[str, list[object]]:
    swept: dict[str, list[object]] = {}
    for name, text in parse_pairs(options, "sweep", field="--sweep").items():
        value = parse_value(text)
        swept[name] = value if isinstance(value, list) else [parse_value(part) for part in text.split(",") if part]
    return swept


def _as_json(settings: object) -> str:
    return msgspec.json.encode(settings).decode()


def _progress_reporter(status: Status) -> "Callable[[SweepProgress], None]":
    """Return a progress callback that updates the status line or, without a terminal, prints a line periodically."""
    last_printed = -math.inf

    def report(update: "SweepProgress") -> None:
        nonlocal last_printed
        line = f"{update.done:,} of {update.total:,} pieces, {format_ms(1000 * round(update.left_s))} left"
        status.update(line)
        if not progress.is_terminal and time.monotonic() - last_printed >= _LOG_INTERVAL_S:
            last_printed = time.monotonic()
            progress.print(line, highlight=False)

    return report
