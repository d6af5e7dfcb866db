"""`edgora gas` and `edgora bench`: the measurements for docs/benchmarks.md.

The "spine" is a task's whole path through the platform. `causes` is a profile: CPU time or gas, split by purpose.
A result's `checks` is CPU time in units of one signature check, which makes it independent of the CPU's speed.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from importlib.util import find_spec
from typing import TYPE_CHECKING, Annotated, Literal

import typer
from msgspec import Struct
from msgspec.structs import astuple
from rich.table import Table

from edgora.cli.measure.agreement import bench_agreement
from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.cli.research.papers import bench_allocator, bench_env, reproduce
from edgora.wire.errors import Refused
from edgora.wire.extras import install_command

if TYPE_CHECKING:
    from edgora.deploy.benchmarks.load import LoadOptions

__all__ = ["app_commands"]

bench_app = typer.Typer(help="Measure speed and quality.", no_args_is_help=True)

_CAUSES_HELP = "Also profile where the CPU time goes, in a separate run (needs py-spy)."


class Rival(StrEnum):
    """The systems that the ledger can be compared with."""

    ETCD = "etcd"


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


@bench_app.command("spine")
@cli_command(needs_extra="lab")
def bench_spine(
    tasks: Annotated[int, typer.Option(help="Number of tasks in each mode.")] = 40,
    mode: Annotated[
        list[str] | None, typer.Option(help="embedded or processes; may be repeated. Default: both.")
    ] = None,
    clients: Annotated[
        int | None,
        typer.Option(help="Measure a steady load instead, from this many clients that each send one task at a time."),
    ] = None,
    seconds: Annotated[float, typer.Option(help="With --clients: seconds to measure.")] = 30.0,
    history: Annotated[
        int,
        typer.Option(
            help="With --clients: complete this many tasks first, then compare the platform with a fresh one."
        ),
    ] = 0,
    causes: Annotated[bool, typer.Option("--causes", help=f"{_CAUSES_HELP} Needs --clients.")] = False,
    overload: Annotated[
        bool,
        typer.Option(
            "--overload", help="With --clients: afterwards, send tasks at three times the measured throughput."
        ),
    ] = False,
    quick: Annotated[
        bool, typer.Option("--quick", help="Run two clients for three seconds, without allocators.")
    ] = False,
) -> CommandResult:
    """Measure task throughput and the latency of each stage.

    The platform is that of `edgora up`, with no setting changed. Also compares the latency with calling the same kernels directly.
    """
    from edgora.deploy.benchmarks.load import LoadOptions

    if quick:
        return _bench_load(clients or 2, seconds=3.0, options=LoadOptions(history, causes, overload, allocators=False))
    if clients is not None:
        return _bench_load(clients, seconds, LoadOptions(history, causes, overload))
    from edgora.deploy.benchmarks.spine import bench_spine as measure

    result = measure(tasks, mode or ["embedded", "processes"], progress)
    stages = [
        build_table(
            f"{run.mode}: {run.tasks_per_s:.2f} tasks/s",
            "stage | tasks | p50 ms | p99 ms | from .. to",
            [(stage.stage, stage.tasks, stage.p50, stage.p99, stage.what) for stage in run.latency_ms],
        )
        for run in result.modes
    ]
    direct = [(call.kernel, call.direct_ms, call.platform_ms, call.ratio) for call in result.direct]
    columns = "kernel | direct ms | through the platform ms | times"
    return CommandResult(result, *stages, build_table("the same kernels called directly", columns, direct))


def _bench_load(clients: int, seconds: float, options: "LoadOptions") -> CommandResult:
    from edgora.deploy.benchmarks.load import bench_load

    result = bench_load(clients, seconds, progress, options)
    nodes_cpu_ms = sum(ms for part, ms in result.cpu_ms.items() if part != "client")
    rows = [  # what, measured, goal
        ("delivered a second", f"{result.delivered_per_s:.2f}", ""),
        ("settled a second", f"{result.settled_per_s:.2f}", "60 with 64 clients"),
        ("failed", f"{result.failed} of {result.delivered + result.failed}", "0"),
        ("picture to opened result, median", f"{result.p50_ms:,.0f} ms", "75 ms with 1 client"),
        ("the same, 99th percentile", f"{result.p99_ms:,.0f} ms", "300 ms with 1 client"),
        ("processor time a task, all nodes", f"{nodes_cpu_ms:,.1f} ms", "15 ms"),
        ("the same in checks of a signature", f"{result.checks:,.0f}", ""),
        *((f"of it {part}", f"{ms:,.1f} ms", "") for part, ms in result.cpu_ms.items() if part != "client"),
        ("processor time a task, client", f"{result.cpu_ms['client']:,.1f} ms", "4 ms"),
    ]
    if result.aged is not None:
        aged = result.aged
        rows += [
            (f"after {aged.tasks:,} tasks: rate, beside a new platform", f"{aged.rate:.2f}", "0.9"),
            ("the nodes' processor time a task, beside it", f"{aged.cost:.2f}", "1.1"),
        ]
    if result.overload is not None:
        overload = result.overload
        rows += [
            (f"delivered of {overload.tasks_per_s:.1f} tasks a second", f"{overload.delivered_per_s:.2f}", ""),
            ("the same, of the rate before", f"{overload.share:.2f}", "0.8"),
            ("given up by their clients", str(overload.given_up), ""),
            ("memory of the largest process", "{} MiB, then {} MiB".format(*overload.memory_mib), ""),
        ]
    measured = build_table(f"{result.clients} clients for {result.seconds:.0f} s", "what | measured | goal", rows)
    return CommandResult(result, measured, *_cause_tables(result.causes))


def _cause_tables(causes: Mapping[str, Mapping[str, float]] | None) -> Iterable[Table]:
    if causes is None:
        return []
    parts = sorted({part for split in causes.values() for part in split})
    rows = [(cause, *(split.get(part, 0.0) for part in parts)) for cause, split in causes.items()]
    return [build_table("processor ms each, by cause", ["cause", *parts], rows)]


@bench_app.command("programs")
@cli_command(needs_extra="lab,zig")
def bench_programs(
    seconds: Annotated[float, typer.Option(min=0.01, max=60, help="Native time of each program, in seconds.")] = 3.0,
    megabytes: Annotated[int, typer.Option(min=1, max=2_000, help="Size of the file.")] = 1_000,
    quick: Annotated[bool, typer.Option("--quick", help="Programs of 0.1 s and a file of 10 MB.")] = False,
) -> CommandResult:
    """Measure real programs and a large file on a platform with default settings.

    Compiles a ray tracer, a compressor and a sieve from C, and runs each natively, in the sandbox and from end to end.
    Then times an upload, and small tasks beside two long ones and another upload.
    """
    from edgora.deploy.benchmarks.work.programs import bench_programs as measure

    result = measure(0.1 if quick else seconds, 10**6 * (10 if quick else megabytes), progress)
    programs = [
        (
            times.program,
            f"{times.fuel / 1e9:,.1f}",
            f"{times.native_s:.2f}",
            f"{times.sandbox_s:.2f}",
            f"{times.first_s:.2f}",
            times.attempts,
            f"{times.again_s:.2f}",
            "" if times.quoted_s is None else f"{times.quoted_s:.2f}",
        )
        for times in result.programs
    ]
    file, idle, busy = result.file, result.small_idle, result.small_busy
    hashed_s = file.sha256sum_s
    file_rows = [  # what, measured, goal
        ("upload", f"{file.upload_s:.2f} s, {file.bytes / 1e6 / file.upload_s:,.0f} MB/s", ""),
        ("sha256sum", "not installed" if hashed_s is None else f"{hashed_s:.2f} s", ""),
        ("upload, in times sha256sum", f"{file.upload_s / hashed_s:.1f}" if hashed_s else "", "3"),
        *((f"its processor time, {part}", f"{s:.2f} s", "") for part, s in file.upload_cpu_s.items()),
        ("upload and run", f"{file.first_s:.2f} s", ""),
        ("the same run again", f"{file.again_s:.2f} s, {file.again_uploaded:,} bytes sent", "0 bytes"),
        *((f"more memory, {part}", f"{mb:,.0f} MB", "150 MB") for part, mb in file.memory_growth_mb.items()),
    ]
    small_rows = [
        ("idle", idle.tasks, idle.p50_ms, idle.p99_ms, "p50 75"),
        (
            f"two long runs, and an upload of {result.busy_upload_s:.1f} s",
            busy.tasks,
            busy.p50_ms,
            busy.p99_ms,
            "p99 500",
        ),
    ]
    columns = "program | Gfuel | native | sandbox | first run | its attempts | second run | its quote"
    return CommandResult(
        result,
        build_table("programs, in seconds", columns, programs),
        build_table(f"a file of {file.bytes / 1e6:,.0f} MB", "what | measured | goal", file_rows),
        build_table("small tasks", "platform | tasks | p50 ms | p99 ms | goal", small_rows),
    )


@bench_app.command("calls")
@cli_command(needs_extra="dev")
def bench_calls(
    calls: Annotated[int, typer.Option(min=1, help="Number of trivial calls, one after another.")] = 50,
    items: Annotated[int, typer.Option(min=1, help="Number of trivial items in the first map.")] = 20_000,
    seconds: Annotated[float, typer.Option(min=0.01, max=60, help="CPython's time for the long call.")] = 3.0,
    long_items: Annotated[int, typer.Option(min=1, help="Number of items in the second map.")] = 64,
    item_seconds: Annotated[float, typer.Option(min=0.01, max=60, help="Time of each of those, in the sandbox.")] = 1.0,
    quick: Annotated[bool, typer.Option("--quick", help="5 calls, 500 items, 0.1 s, and 4 items of 0.1 s.")] = False,
    part: Annotated[
        Literal["all", "plain", "packages"], typer.Option(help="Plain Python, or numpy and sympy.")
    ] = "all",
) -> CommandResult:
    """Measure Python calls, maps and channels on a platform with default settings, beside Dask and joblib."""
    from edgora.deploy.benchmarks.work.calls import Sizes
    from edgora.deploy.benchmarks.work.calls import bench_calls as measure
    from edgora.deploy.benchmarks.work.packages import bench_packages
    from edgora.wire.errors import NoRuntime

    sizes = Sizes(5, 500, 0.1, 4, 0.1) if quick else Sizes(calls, items, seconds, long_items, item_seconds)
    packages = []
    try:
        if part != "plain":
            packages = bench_packages(sizes.calls, *sizes[2:], 5 if quick else 100, progress)
    except NoRuntime as error:
        if part == "packages":
            raise
        progress.print(f"the rows with packages are left out: {error.detail}")
    cells = [
        (
            row.what,
            row.edgora_s,
            row.joblib_s,
            row.dask_s,
            *((row.goal_s, "yes" if row.edgora_s <= row.goal_s else "NO") if row.goal_s else ("", "")),
        )
        for row in packages
    ]
    tables = [build_table("with packages, median seconds", "what | Edgora | joblib | Dask | goal | holds", cells)]
    if part == "packages":
        return CommandResult({"packages": packages}, *tables)
    result = measure(sizes, progress)
    result.packages = packages
    rows = [(r.what, f"{r.edgora:,g}", f"{r.dask:,g}", r.goal, "yes" if r.holds else "NO") for r in result.rows]
    channels = [
        (
            r.what,
            *("" if x is None else f"{x:,g}" for x in (r.channel, r.plain, r.dask, r.ray)),
            r.bound,
            "yes" if r.holds else "NO",
        )
        for r in result.channels
    ]
    parts = list(result.rows[0].cpu_s)
    causes = [(row.name, row.tasks, *(f"{row.cpu_s.get(part, 0):.2f}" for part in parts)) for row in result.rows]
    return CommandResult(
        result,
        build_table("calls", "what | Edgora | Dask | goal | holds", rows),
        build_table("channels", "what | channel | plain calls | Dask | Ray | bound | holds", channels),
        build_table("Edgora's processor time, in seconds", ["row", "tasks", *parts], causes),
        *tables[: bool(packages)],
    )


@bench_app.command("virtual")
@cli_command(needs_extra="solve")
def bench_virtual(
    large: Annotated[
        bool, typer.Option("--large", help="Also run 1,000 phones and 64 servers for ten virtual minutes.")
    ] = False,
) -> CommandResult:
    """Measure the speed and memory of runs in virtual time."""
    from edgora.deploy.benchmarks.virtual import bench_virtual as measure

    results = []
    for case in ("sparse", "busy", "large", "ideal") if large else ("sparse", "busy", "ideal"):
        with progress.status(f"running the case {case}"):
            results.append(measure(case))
    columns = "case | servers | phones | virtual s | tasks | missed | processor s | tasks/s | peak MiB"
    return CommandResult(results, build_table("virtual time", columns, map(astuple, results)))


@bench_app.command("models")
@cli_command(needs_extra="dev")
def bench_models(
    calls: Annotated[int, typer.Option(min=1, help="Number of calls in each row, one after another.")] = 21,
    sentences: Annotated[int, typer.Option(min=4, help="Number of sentences to embed at once.")] = 2_000,
    quick: Annotated[bool, typer.Option("--quick", help="3 calls and 200 sentences.")] = False,
    only: Annotated[
        Literal["onnx", "generating"] | None, typer.Option(help="Only MiniLM and ResNet-50, or only chat and speech.")
    ] = None,
) -> CommandResult:
    """Measure MiniLM, ResNet-50, chat and speech from a client, each beside its library alone."""
    from edgora.deploy.benchmarks.machine import Machine
    from edgora.deploy.benchmarks.work.generation import bench_generation
    from edgora.deploy.benchmarks.work.models import LINKS
    from edgora.deploy.benchmarks.work.models import bench_models as measure

    machine, generating, tables = Machine.measure(), [], []
    if only is None and find_spec("torch") is None:
        progress.print(f"chat and speech are left out: they need `{install_command('chat')}`", soft_wrap=True)
    elif only != "onnx":
        generating = bench_generation(3 if quick else calls, progress)
        cells = [(r.model, r.what, r.alone, r.edgora, r.goal, "yes" if r.holds else "NO") for r in generating]
        tables.append(build_table("chat and speech", "model | what | onnxruntime-genai | Edgora | goal | holds", cells))
    if only == "generating":
        return CommandResult({"machine": machine, "generating": generating}, *tables)
    result = measure(*((3, 200) if quick else (calls, sentences)), progress)
    result.generating = generating
    bulk, parts = result.bulk, list(result.bulk.cpu_ms)
    names = [f"{row.model}, {row.runtime}" for row in result.rows]
    figures = [(row.alone_ms, row.ms, row.goal_ms, row.holds, row.cpu_ms) for row in result.rows]
    figures.append((1000 * bulk.alone_s, 1000 * bulk.seconds, 1000 * bulk.goal_s, bulk.holds, bulk.cpu_ms))
    rows = list(zip([*names, f"embed of {bulk.sentences:,} sentences, {bulk.cores} cores"], figures, strict=True))
    times = [(name, *(f"{ms:,.0f}" for ms in row[:3]), "yes" if row[3] else "NO") for name, row in rows]
    causes = [(name, *(f"{row[4].get(part, 0):,.0f}" for part in parts)) for name, row in rows]
    channels = [
        (name, row.alone_ms, row.channel_ms, {True: "yes", False: "NO", None: ""}[row.channel_holds])
        for name, row in zip(names, result.rows, strict=True)
    ]
    links = [f"{link.mbit:g} Mbit/s, {link.round_trip_ms} ms" for link in LINKS]
    gains = [
        (name, row.requests, f"{row.sent_bytes:,}", *row.pays_from.values())
        for name, row in zip(names, result.rows, strict=True)
    ]
    return CommandResult(
        result,
        build_table("models, in ms", "what | onnxruntime | Edgora | goal | holds", times),
        build_table("in a channel, in ms", "what | onnxruntime | Edgora | within 1.1 times + 10 ms", channels),
        build_table("processor time, in ms", ["what", *parts], causes),
        build_table(
            "offloading pays for a device that is so many times slower", ["what", "requests", "bytes", *links], gains
        ),
        *tables,
    )


@bench_app.command("history")
@cli_command(needs_extra="lab")
def bench_history(
    tasks: Annotated[int, typer.Option(help="Number of tasks to complete before the last measurement.")] = 100_000,
) -> CommandResult:
    """Measure how the costs of a node's ledger and archive grow with history."""
    from edgora.deploy.benchmarks.history import bench_history as measure

    result = measure(tasks, progress)
    labels = {
        "execute_ms": "to execute a task, processor ms",
        "store_ms": "to store it",
        "follow_ms": "to follow it in the API process",
        "snapshot_ms": "to store a snapshot of the state",
        "find_ms": "to find an old task",
        "list_ms": "to list the newest 50",
        "start_ms": "to follow again after a restart",
        "memory_mib": "memory of both processes, MiB",
        "disk_mib": "disk, MiB",
    }
    rows = [(label, *(getattr(costs, name) for costs in result.costs)) for name, label in labels.items()]
    return CommandResult(
        result, build_table("one node", ["after", *(f"{costs.tasks:,} tasks" for costs in result.costs)], rows)
    )


@bench_app.command("retention")
@cli_command(needs_extra="lab")
def bench_retention(
    seconds: Annotated[int, typer.Option(min=0, help="Real time for which a platform with fast adverts idles.")] = 300,
    days: Annotated[int, typer.Option(min=0, help="Ledger time for which one node's stores idle.")] = 30,
    tasks: Annotated[int, typer.Option(min=0, help="Tasks that these stores take afterwards.")] = 100_000,
    history_mib: Annotated[int, typer.Option(min=1, help="Their `limits.history_bytes`, in MiB.")] = 256,
) -> CommandResult:
    """Show with fast clocks that an idle platform does not grow, and that a busy one keeps its limit."""
    from edgora.deploy.benchmarks.retention import bench_retention as measure

    result = measure(seconds, days, tasks, history_mib * 2**20, progress)
    parts: dict[str, Sequence[Struct]] = {
        "an idle platform": result.platform,
        "an idle ledger": result.idle,
        "a busy ledger": result.busy,
    }
    tables = [
        build_table(title, [name.replace("_", " ") for name in rows[0].__struct_fields__], map(astuple, rows))
        for title, rows in parts.items()
        if rows
    ]
    return CommandResult(result, *tables)


@bench_app.command("journal")
@cli_command(needs_extra="lab")
def bench_journal(
    tasks: Annotated[int, typer.Option(min=1, help="Ended tasks in the long journal.")] = 100_000,
    rounds: Annotated[int, typer.Option(min=1, help="Starts with each journal; the medians are reported.")] = 30,
) -> CommandResult:
    """Measure a client's start and a call with a long journal and with an empty one. It needs the runtime `python`."""
    from edgora.deploy.benchmarks.work.journal import bench_journal as measure

    result = measure(tasks, rounds, progress)
    head = "ended tasks | start | first call | next call"
    table = build_table("the client's processor time, ms", head, map(astuple, result.costs))
    return CommandResult(result, table, f"migrated in {result.migration_s} s to {result.disk_mib} MiB")


@bench_app.command("ledger")
@cli_command(needs_extra="lab")
def bench_ledger(
    connections: Annotated[
        int, typer.Option(help="Number of connections. Each sends its next request as soon as it gets a response.")
    ] = 200,
    seconds: Annotated[float, typer.Option(help="Duration of each run, in seconds.")] = 5.0,
    runs: Annotated[int, typer.Option(help="Number of runs of each kind; the medians are reported.")] = 3,
    against: Annotated[Rival | None, typer.Option(help="Also measure a three-member cluster of this system.")] = None,
    causes: Annotated[bool, typer.Option("--causes", help=_CAUSES_HELP)] = False,
    quick: Annotated[bool, typer.Option("--quick", help="Do one run of one second with 40 connections.")] = False,
) -> CommandResult:
    """Measure the ledger's throughput and CPU time per transaction.

    Four nodes order small signed transactions. These all come from one address, so the nodes' rate limits are lifted;
    everything else is as `edgora up` has it.
    """
    from edgora.deploy.benchmarks.ledger import bench_ledger as measure

    if quick:
        connections = 40
        seconds = 1.0
        runs = 1
    result = measure(connections, seconds, runs, progress, against_etcd=against is not None, causes=causes)
    # The `half_` latencies are measured at half of the throughput `per_s`.
    rates = [
        (
            rate.what,
            f"{rate.per_s:,.0f}",
            _format_goal(rate.goal_per_s),
            rate.half_p50_ms,
            rate.half_p99_ms,
            _format_goal(rate.goal_p99_ms),
        )
        for rate in result.rates
    ]
    parts = list(dict.fromkeys(part for rate in result.rates for part in rate.cpu_ms))
    costs = [(rate.what, *(rate.cpu_ms.get(part, "") for part in parts), rate.checks) for rate in result.rates]
    return CommandResult(
        result,
        build_table(
            f"{result.runs} runs of {result.seconds:g} s",
            "what | a second | goal | at half of it, median ms | 99th percentile | goal ",
            rates,
        ),
        build_table("processor ms each", ["what", *parts, "as checks of a signature"], costs),
        *_cause_tables(result.causes),
    )


@bench_app.command("recovery")
@cli_command(needs_extra="lab")
def bench_recovery(
    kills: Annotated[int, typer.Option(help="Number of times to kill the primary.")] = 20,
    log_mib: Annotated[int, typer.Option(help="MiB of blocks that a node holds when it restarts.")] = 1024,
    missed: Annotated[int, typer.Option(help="Number of transactions that a node misses while it is down.")] = 10_000,
    against: Annotated[
        Rival | None, typer.Option(help="Also kill the leader of a three-member cluster of this system.")
    ] = None,
) -> CommandResult:
    """Measure the ledger's failover time and a node's restart time.

    The failover time is how long no block commits after the primary is killed. The nodes' rate limits are lifted, as
    in `edgora bench ledger`.
    """
    from edgora.deploy.benchmarks.recovery import bench_recovery as measure

    result = measure(kills, log_mib, missed, progress, against_etcd=against is not None)
    # Each row holds: what, measured, goal.
    rows = [(f"{gap.what}: no commit, median", f"{gap.median_ms:,.0f} ms", "") for gap in result.gaps]
    if result.ratio is not None:
        rows.append(("the first to the second", f"{result.ratio:.2f}", "1.5"))
    if result.start_s is not None:
        rows.append((f"start with {result.log_mib:,} MiB of blocks", f"{result.start_s:.1f} s", "15 s"))
    if result.caught_up_s is not None:
        rows.append((f"start after {result.missed:,} missed transactions", f"{result.caught_up_s:.1f} s", "10 s"))
    return CommandResult(result, build_table(f"{kills} kills", "what | measured | goal", rows))


@bench_app.command("growth")
@cli_command(needs_extra="lab")
def bench_growth(
    phones: Annotated[int, typer.Option(help="Number of phones that each send one task at the same moment.")] = 1_000,
    quick: Annotated[
        bool, typer.Option("--quick", help="Use four live servers, 50 phones and only a few simulations.")
    ] = False,
) -> CommandResult:
    """Measure how the platform scales with the number of servers.

    Runs consortia of growing size live, simulates larger ones in virtual time, and reports where each part reaches its
    limit.
    """
    from edgora.deploy.benchmarks.growth import GrowthOptions
    from edgora.deploy.benchmarks.growth import bench_growth as measure

    result = measure(GrowthOptions(phones=min(phones, 50) if quick else phones, quick=quick), progress)
    runs = [*result.steady, result.crowd]
    columns = (
        "servers | phones | tasks/s | simulated | ratio | median ms | simulated | ratio | messages a block | simulated"
        " | processor ms a task | simulated"
    )
    # `rate` and `latency` are ratios: the simulated value divided by the live one.
    comparison = [
        (
            *(run.live.servers, run.live.phones),
            *(run.live.delivered_per_s, run.simulated.delivered_per_s, run.rate or ""),
            *(run.live.p50_ms or "", run.simulated.p50_ms or "", run.latency or ""),
            *(run.live.messages, run.simulated.messages, run.live.cpu_ms or "", run.simulated.cpu_ms or ""),
        )
        for run in runs
    ]
    # `hosts` simulates a single consortium, and `many` splits the servers into several. `scale.one` is the result for
    # one consortium; the other values cover all of them.
    scale_rows = [
        (
            *(scale.consortia, scale.one.servers, f"{scale.phones:,}", f"{scale.delivered_per_s:,.0f}"),
            *(scale.one.p50_ms or "", scale.one.block_ms, scale.one.messages, scale.one.kib, f"{scale.busy:.0%}"),
        )
        for scale in [*result.hosts, *result.many]
    ]
    growth_rows = [
        (part.what, part.against, " ".join(f"{size:,}: {value:,g}" for size, value in part.points), part.exponent or "")
        for part in result.growth
    ]
    crowd = result.crowd.live
    return CommandResult(
        result,
        build_table("live, and the same simulated", columns, comparison),
        f"no more than {result.steady[-1].live.servers} servers live: {result.live_end}",
        f"{crowd.delivered:,} of {crowd.phones:,} phones that came at once were served within {crowd.seconds:g} s",
        build_table(
            "simulated, a host for each server",
            "consortia | servers in each | phones | tasks/s | median ms | block ms | messages a block | KiB | cores in use",
            scale_rows,
        ),
        build_table("growth", "what | against | measured | exponent", growth_rows),
        *(f"{part.what}, by {part.against}: {part.gives_out}" for part in result.growth),
    )


def _format_goal(value: float | None) -> str:
    return "" if value is None else f"{value:,.0f}"


def app_commands(app: typer.Typer) -> None:
    app.command()(gas)
    bench_app.command("allocator")(bench_allocator)
    bench_app.command("env")(bench_env)
    bench_app.command("agreement")(bench_agreement)
    app.command()(reproduce)
    app.add_typer(bench_app, name="bench")
