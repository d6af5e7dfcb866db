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
from edgora.cli.measure.bench_work import bench_models, bench_programs, bench_solvers
from edgora.cli.measure.gas import gas
from edgora.cli.measure.tables import DETAILS, plain_table, table, turned_table
from edgora.cli.output import CommandResult, cli_command, progress
from edgora.cli.research.papers import bench_allocator, bench_env, reproduce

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
    head = "stage | tasks | p50 ms | p99 ms | from .. to"
    stages = [
        plain_table(head, map(astuple, run.latency_ms), title=f"{run.mode}: {run.tasks_per_s:.2f} tasks/s")
        for run in result.modes
    ]
    return CommandResult(result, *stages, table(result.direct, title="the same kernels called directly"))


def _bench_load(clients: int, seconds: float, options: "LoadOptions") -> CommandResult:
    from edgora.lab.benchmarks.load import bench_load

    result = bench_load(clients, seconds, progress, options)
    details = [turned_table([result], "what | measured", "delivered failed settled_per_s p50_ms p99_ms checks")]
    if result.aged is not None:
        details.append(table([result.aged], title="as multiples of a new platform's"))
    if result.overload is not None:
        details.append(turned_table([result.overload], "under overload | measured"))
    rate = table([result], "delivered_per_s cpu_ms", title=f"{result.clients} clients for {result.seconds:.0f} s")
    return CommandResult(result, rate, DETAILS, *details, *_cause_tables(result.causes))


def _cause_tables(causes: Mapping[str, Mapping[str, float]] | None) -> Iterable[Table]:
    if causes is None:
        return []
    parts = sorted({part for split in causes.values() for part in split})
    rows = [(cause, *(split.get(part, 0.0) for part in parts)) for cause, split in causes.items()]
    return [plain_table(["processor ms each, by cause", *parts], rows)]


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
        deciders = list(bench_deciders())
    city = f"{deciders[0].servers:,} servers, {deciders[0].phones:,} phones"
    shares = [(row.case, row.tasks_per_s, row.share and 100 * row.share) for row in deciders]
    return CommandResult(
        results + deciders,
        table(results, "case servers phones tasks tasks_per_s peak_mib"),
        plain_table([city, "tasks a second", "%"], shares),
        DETAILS,
        table(results + deciders, "case virtual_s missed cpu_s"),
    )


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
    return CommandResult(
        result,
        table(result.rates, "what per_s half_p99_ms", title=f"{result.runs} runs of {result.seconds:g} s"),
        DETAILS,
        table(result.rates, "what half_p50_ms"),
        table(result.rates, "what cpu_ms checks", first="processor ms each"),
        *_cause_tables(result.causes),
    )


@bench_app.command("queue")
@cli_command(needs_extra="lab")
def bench_queue() -> CommandResult:
    """Measure the processor time of a block while 50, 500 and 5,000 tasks wait."""
    from edgora.lab.benchmarks.waiting_tasks import bench_queue as measure

    result = measure()
    return CommandResult(result, table(result.rows, title=f"{result.servers} servers"))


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
    gaps = table(result.gaps, title=f"{kills} kills")
    return CommandResult(result, gaps, DETAILS, turned_table([result], "what | measured"))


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
    runs, scales = [*result.steady, result.crowd], [*result.hosts, *result.many]
    ratios = [(run.live.servers, run.live.phones, run.rate, run.latency) for run in runs]
    growth_rows = [
        (part.what, part.against, " ".join(f"{size:,}: {value:,g}" for size, value in part.points), part.exponent)
        for part in result.growth
    ]
    crowd = result.crowd.live
    return CommandResult(
        result,
        table([run.live for run in runs], title="live"),
        table([run.simulated for run in runs], title="the same, simulated"),
        plain_table("servers | phones | rate | median latency", ratios, title="simulated over live"),
        f"no more than {result.steady[-1].live.servers} servers live: {result.live_end}",
        f"{crowd.delivered:,} of {crowd.phones:,} phones that came at once were served within {crowd.seconds:g} s",
        table(scales, title="simulated, a host for each server"),
        table([scale.one for scale in scales], title="one consortium of each of those"),
        plain_table("what | against | measured | exponent", growth_rows, title="growth"),
        *(f"{part.what}, by {part.against}: {part.gives_out}" for part in result.growth),
    )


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
