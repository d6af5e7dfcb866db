"""`edgora bench`: its verbs that measure the platform itself, and the list of all the others.

The "spine" is a task's whole path through the platform. `causes` is a profile: CPU time, split by purpose.
A result's `checks` is CPU time in units of one signature check, which makes it independent of the CPU's speed.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer
from msgspec.structs import astuple
from rich.table import Table

from edgora.cli.measure.agreement import bench_agreement
from edgora.cli.measure.bench_calls import bench_calls
from edgora.cli.measure.bench_distance import bench_distance
from edgora.cli.measure.bench_history import bench_history, bench_journal, bench_retention
from edgora.cli.measure.bench_work import bench_models, bench_programs
from edgora.cli.measure.gas import gas
from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.cli.research.papers import bench_allocator, bench_env, bench_solvers, reproduce

if TYPE_CHECKING:
    from edgora.lab.benchmarks.load import LoadOptions


bench_app = typer.Typer(help="Measure speed and quality.", no_args_is_help=True)

_CAUSES_HELP = "Also profile where the CPU time goes, in a separate run (needs py-spy)."


class Rival(StrEnum):
    """The systems that the ledger can be compared with."""

    ETCD = "etcd"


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
    from edgora.lab.benchmarks.load import LoadOptions

    if quick:
        return _bench_load(clients or 2, seconds=3.0, options=LoadOptions(history, causes, overload, allocators=False))
    if clients is not None:
        return _bench_load(clients, seconds, LoadOptions(history, causes, overload))
    from edgora.lab.benchmarks.spine import bench_spine as measure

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
    from edgora.lab.benchmarks.load import bench_load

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


@bench_app.command("virtual")
@cli_command(needs_extra="solve")
def bench_virtual(
    large: Annotated[
        bool, typer.Option("--large", help="Also run 1,000 phones and 64 servers for ten virtual minutes.")
    ] = False,
) -> CommandResult:
    """Measure the speed and memory of runs in virtual time, and what policies cost in a large city."""
    from edgora.lab.benchmarks.virtual import bench_deciders
    from edgora.lab.benchmarks.virtual import bench_virtual as measure

    results = []
    for case in ("sparse", "busy", *["large"] * large, "ideal", "walking"):
        with progress.status(f"running the case {case}"):
            results.append(measure(case))
    with progress.status("comparing policies"):
        results += bench_deciders()
    columns = "case | servers | phones | virtual s | tasks | missed | processor s | tasks/s | peak MiB | share"
    rows = [(*astuple(row)[:-1], "" if row.share is None else f"{row.share:.1%}") for row in results]
    return CommandResult(results, build_table("virtual time", columns, rows))


@bench_app.command("ledger")
@cli_command(needs_extra="lab")
def bench_ledger(
    connections: Annotated[
        int, typer.Option(help="Number of connections. Each sends its next request as soon as it gets a response.")
    ] = 200,
    seconds: Annotated[float, typer.Option(help="Duration of each run, in seconds.")] = 5.0,
    runs: Annotated[int, typer.Option(help="Number of runs of each kind; the medians are reported.")] = 3,
    against: Annotated[Rival | None, typer.Option(help="Also measure a three-node cluster of this system.")] = None,
    causes: Annotated[bool, typer.Option("--causes", help=_CAUSES_HELP)] = False,
    quick: Annotated[bool, typer.Option("--quick", help="Do one run of one second with 40 connections.")] = False,
) -> CommandResult:
    """Measure the ledger's throughput and CPU time per transaction.

    Four nodes order small signed transactions. These all come from one address, so the nodes' rate limits are lifted;
    everything else is as `edgora up` has it.
    """
    from edgora.lab.benchmarks.ledger import bench_ledger as measure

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


@bench_app.command("queue")
@cli_command(needs_extra="lab")
def bench_queue() -> CommandResult:
    """Measure the processor time of a block while 50, 500 and 5,000 tasks wait."""
    from edgora.lab.benchmarks.waiting_tasks import bench_queue as measure

    result = measure()
    rows = [(f"{row.waiting:,}", *(f"{ms:.1f} ms" for ms in astuple(row)[1:])) for row in result.rows]
    head = "waiting tasks | empty block | with a result | with a changed advert"
    return CommandResult(result, build_table(f"{result.servers} servers", head, rows))


@bench_app.command("recovery")
@cli_command(needs_extra="lab")
def bench_recovery(
    kills: Annotated[int, typer.Option(help="Number of times to kill the primary.")] = 20,
    log_mib: Annotated[int, typer.Option(help="MiB of blocks that a node holds when it restarts.")] = 1024,
    missed: Annotated[int, typer.Option(help="Number of transactions that a node misses while it is down.")] = 10_000,
    against: Annotated[
        Rival | None, typer.Option(help="Also kill the leader of a three-node cluster of this system.")
    ] = None,
) -> CommandResult:
    """Measure the ledger's failover time and a node's restart time.

    The failover time is how long no block commits after the primary is killed. The nodes' rate limits are lifted, as
    in `edgora bench ledger`.
    """
    from edgora.lab.benchmarks.recovery import bench_recovery as measure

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
    from edgora.lab.benchmarks.growth import GrowthOptions
    from edgora.lab.benchmarks.growth import bench_growth as measure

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
    bench_app.command("programs")(bench_programs)
    bench_app.command("calls")(bench_calls)
    bench_app.command("distance")(bench_distance)
    bench_app.command("models")(bench_models)
    bench_app.command("history")(bench_history)
    bench_app.command("retention")(bench_retention)
    bench_app.command("journal")(bench_journal)
    bench_app.command("allocator")(bench_allocator)
    bench_app.command("solvers")(bench_solvers)
    bench_app.command("env")(bench_env)
    bench_app.command("agreement")(bench_agreement)
    app.command()(reproduce)
    app.add_typer(bench_app, name="bench")
