"""`edgora bench spine --clients N`: the platform's throughput, latency and CPU time per task under a steady load.

The "spine" is a task's whole path through the platform. Here a task is a Sobel filter on a small picture. Each client
has its own key, and submits its next task as soon as it has the previous result.

CPU time is reported by part of the platform: consensus, api, sandbox, allocators, and the clients in this process.
"""

import asyncio
import io
import statistics
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Annotated, NamedTuple

import msgspec
from PIL import Image
from rich.console import Console

from edgora.client import AsyncClient
from edgora.client.account.orders import Order
from edgora.client.kernels import order_for_kernel
from edgora.client.keys.wallet import Wallet
from edgora.deploy.launch.nodes import NodeProcesses, node_processes
from edgora.deploy.reports.ledger_events import TimedEvent, of_kind, read_events
from edgora.deploy.reports.run import percentile
from edgora.deploy.scenario import load
from edgora.lab.benchmarks.profile import find_py_spy, profile_processes
from edgora.lab.machine import Machine, measure_check_us
from edgora.lab.wallets import new_wallets
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.market.events import BatchFrozen, TaskSettled

_PICTURE_SIDE = 48
"""The width and height of the picture, in pixels."""
_DEPOSIT_WEI = 10**15
_PATIENCE_MS = 60_000
"""The client timeout in the overload run."""
_TURNS = 3
"""How often an old platform (one that has run many tasks) and a new one are measured alternately."""
_WARM_UP_S = 15.0
"""The warm-up before each turn. After an idle period, the old platform first prunes thousands of ended tasks."""
_SAMPLE_S = 0.5
"""The interval at which the machine's speed is sampled under load."""
_SAMPLE_CHECKS = 20
"""Signature checks per sample. Sampling takes about 0.2 % of the time."""


class OverloadResult(msgspec.Struct, kw_only=True):
    """The result of submitting tasks on a fixed schedule, at three times the steady throughput."""

    tasks_per_s: Annotated[float, "sent a second"]
    delivered_per_s: Annotated[float, "delivered a second"]
    share: Annotated[float, "the same, over the rate without overload"]
    given_up: Annotated[int, "given up by their clients"]
    """Tasks that their clients gave up, after a timeout of one minute or a permanent refusal."""
    p99_ms: float | None
    memory_mib: Annotated[tuple[int, int], "largest process before and after, MiB"]
    """The largest resident memory of any node process, before and after the overload."""


class SteadyResult(msgspec.Struct, kw_only=True):
    """The result of a closed loop, in which each client submits one task after another."""

    seconds: float
    delivered: Annotated[int, "delivered"]
    """The number of results that clients received, verified and opened."""
    failed: Annotated[int, "failed"]
    delivered_per_s: Annotated[float, "results a second"]
    settled_per_s: Annotated[float, "settled a second"]
    """Tasks per second that were finished and later paid; see `paid_per_s`."""
    p50_ms: Annotated[float, "picture to opened result, median ms"]
    p99_ms: Annotated[float, "the same, 99th percentile"]
    cpu_ms: Annotated[dict[str, float], "{}, processor ms"]
    """CPU milliseconds per delivered task, by part. `client` is this process."""
    checks: Annotated[float, "the nodes' processor time, in signature checks"]
    """The nodes' CPU time per task, divided by that of one signature check in the same run, to cancel CPU speed."""


class OldVsNew(msgspec.Struct, kw_only=True):
    """A comparison of an old platform, which has already run many tasks, with a new one.

    The two get the same load alternately, so that noise on the machine affects both.
    """

    tasks: Annotated[int, "earlier tasks"]
    """The number of tasks that the old platform had run before."""
    rate: Annotated[float, "rate"]
    """The old platform's throughput divided by the new one's, as the median over the turns."""
    cost: Annotated[float, "the nodes' processor time a task"]
    """The same ratio for the nodes' CPU time per task."""
    old: list[SteadyResult]
    """The old platform's result in each turn."""
    new: list[SteadyResult]
    """The new platform's result in each turn."""


class LoadResult(SteadyResult, kw_only=True):
    machine: Machine
    clients: int
    aged: OldVsNew | None
    causes: dict[str, dict[str, float]] | None
    """The nodes' CPU milliseconds per task, by cause (such as hashing) and part, from a separate profiling run."""
    overload: OverloadResult | None


class LoadOptions(NamedTuple):
    """Options for measurements in addition to the steady load."""

    earlier_tasks: int = 0
    """The number of tasks to run before measuring. Above 0, the platform is also compared with a new one."""
    causes: bool = False
    """Whether to add a profile of the CPU time by cause."""
    overload: bool = False
    """Whether to add a run at three times the steady throughput."""
    allocators: bool = True
    """Whether to start allocators. Without them, every round uses the nodes' own greedy plan."""


def bench_load(clients: int, seconds: float, progress: Console, options: LoadOptions) -> LoadResult:
    """Run the benchmark.

    Raises Refused if `clients` or `seconds` is not positive, or if py-spy is needed but missing.
    """
    for name, value in (("clients", clients), ("seconds", seconds)):
        if value <= 0:
            raise Refused(f"{name} is {value}; it must be above 0", field=name)
    if options.causes:
        find_py_spy()  # fail now if py-spy is missing, not after the measurement
    return asyncio.run(_measure(clients, seconds, progress, options))


async def _measure(clients: int, seconds: float, progress: Console, options: LoadOptions) -> LoadResult:
    machine = Machine.measure()
    order = order_for_kernel("sobel", sample_picture(), {})
    async with _platform(clients, order, progress, options) as (nodes, ues):
        aged = None
        if options.earlier_tasks:
            await _run_tasks(ues, order, options.earlier_tasks, progress)
            async with _platform(clients, order, progress, options) as (new_nodes, new_ues):
                turns = []
                for turn in range(_TURNS):
                    progress.print(f"bench spine: old and new platform, turn {turn + 1} of {_TURNS}", highlight=False)
                    await _run_closed_loop(ues, order, time.monotonic() + _WARM_UP_S)
                    old = await _measure_steady(nodes, ues, order, seconds / _TURNS)
                    await _run_closed_loop(new_ues, order, time.monotonic() + _WARM_UP_S)
                    new = await _measure_steady(new_nodes, new_ues, order, seconds / _TURNS)
                    turns.append((old, new))
            aged = _compare_aged(options.earlier_tasks, turns)
        progress.print(f"bench spine: measuring for {seconds:g} s", highlight=False)
        steady = await _measure_steady(nodes, ues, order, seconds)
        causes = overload = None
        if options.causes:
            progress.print("bench spine: once more, to see where the time goes", highlight=False)
            async with profile_processes({part: pids for part, pids in nodes.pids().items() if pids}) as profile:
                await _run_closed_loop(ues, order, time.monotonic() + seconds)
            causes = profile.split_by_cause(steady.cpu_ms)
        if options.overload:
            progress.print("bench spine: three times as many tasks", highlight=False)
            overload = await _measure_overload(nodes, ues, order, steady.delivered_per_s, seconds)
    return LoadResult(
        machine=machine, clients=clients, aged=aged, causes=causes, overload=overload, **msgspec.structs.asdict(steady)
    )


@asynccontextmanager
async def _platform(
    clients: int, order: Order, progress: Console, options: LoadOptions
) -> AsyncIterator[tuple[NodeProcesses, Sequence[AsyncClient]]]:
    """Start the platform of `edgora up` and funded clients, and warm them up with as many tasks as there are clients."""
    scenario = load(None, ["name=bench"])
    async with node_processes(scenario, progress, allocators=options.allocators) as nodes, AsyncExitStack() as stack:
        ues = spread_clients(list(nodes.urls.values()), new_wallets(clients))
        for ue in ues:
            stack.push_async_callback(ue.aclose)
        progress.print(f"bench spine: {clients} clients make their deposits and warm up", highlight=False)
        await asyncio.gather(*(ue.fund(_DEPOSIT_WEI) for ue in ues))
        await _run_tasks(ues, order, len(ues), progress)
        yield nodes, ues


def spread_clients(urls: Sequence[str], wallets: Sequence[Wallet]) -> list[AsyncClient]:
    """Return a client for each wallet. Their URLs are rotated, so that they are spread evenly over the servers."""
    count = len(urls)
    return [AsyncClient([*urls[i % count :], *urls[: i % count]], wallet) for i, wallet in enumerate(wallets)]


def _compare_aged(tasks: int, turns: Sequence[tuple[SteadyResult, SteadyResult]]) -> OldVsNew:
    def nodes_cpu_ms(steady: SteadyResult) -> float:
        return sum(ms for part, ms in steady.cpu_ms.items() if part != "client")

    return OldVsNew(
        tasks=tasks,
        rate=round(statistics.median(old.delivered_per_s / new.delivered_per_s for old, new in turns), 2),
        cost=round(statistics.median(nodes_cpu_ms(old) / nodes_cpu_ms(new) for old, new in turns), 2),
        old=[old for old, _ in turns],
        new=[new for _, new in turns],
    )


async def _measure_steady(
    nodes: NodeProcesses, ues: Sequence[AsyncClient], order: Order, seconds: float
) -> SteadyResult:
    """Measure a closed loop for `seconds`. Raises Refused if no task was delivered."""
    first_ms = time.time_ns() // 1_000_000  # Unix time, to compare with ledger time
    start = time.monotonic()
    before_ms = nodes.cpu_ms()
    client_before_s = time.process_time()
    check_samples_us: list[float] = []
    sampler = asyncio.create_task(_sample_speed(check_samples_us))
    latencies = await _run_closed_loop(ues, order, start + seconds)
    sampler.cancel()
    elapsed = time.monotonic() - start
    client_cpu_s = time.process_time() - client_before_s
    spent_ms = {part: ms - before_ms.get(part, 0.0) for part, ms in nodes.cpu_ms().items()}
    delivered = [ms for ms in latencies if ms is not None]
    if not delivered:
        raise Refused(f"no task was delivered within {seconds:g} s", field="seconds", fix="measure for longer")
    return SteadyResult(
        seconds=round(elapsed, 1),
        delivered=len(delivered),
        failed=len(latencies) - len(delivered),
        delivered_per_s=round(len(delivered) / elapsed, 2),
        settled_per_s=round(paid_per_s(read_events(nodes.store), first_ms, time.time_ns() // 1_000_000), 2),
        p50_ms=percentile(delivered, 0.5),
        p99_ms=percentile(delivered, 0.99),
        cpu_ms={
            part: round(ms / len(delivered), 1)
            for part, ms in sorted({**spent_ms, "client": 1000 * client_cpu_s}.items())
        },
        checks=round(1000 * sum(spent_ms.values()) / len(delivered) / statistics.median(check_samples_us), 1),
    )


async def _sample_speed(samples: list[float]) -> None:
    """Append the CPU microseconds of a signature check to `samples` at regular intervals, until cancelled."""
    while True:
        samples.append(measure_check_us(_SAMPLE_CHECKS))
        await asyncio.sleep(_SAMPLE_S)


def paid_per_s(events: Iterable[TimedEvent], first_ms: int, last_ms: int) -> float:
    """Return the rate of paid tasks between `first_ms` and `last_ms`.

    Tasks are paid in batches, some seconds after they finish. A batch takes all waiting tasks, so it holds the tasks
    that finished since the previous batch was frozen. The rate is therefore measured from the first to the last batch
    that was both frozen and paid in the interval. With fewer than two such batches, all payments in the interval are
    divided by its length.
    """
    events = [timed for timed in events if first_ms <= timed.time_ms < last_ms]
    paid = Counter(settled.batch_id for _, settled in of_kind(events, TaskSettled))
    frozen = [(at, paid[batch.batch_id]) for at, batch in of_kind(events, BatchFrozen) if batch.batch_id in paid]
    if len(frozen) < 2:
        return 1000 * paid.total() / (last_ms - first_ms)
    (first_frozen_ms, _), (last_frozen_ms, _) = frozen[0], frozen[-1]
    return 1000 * sum(tasks for _, tasks in frozen[1:]) / (last_frozen_ms - first_frozen_ms)


async def _run_tasks(ues: Sequence[AsyncClient], order: Order, count: int, progress: Console) -> None:
    """Run `count` tasks, spread over the clients."""
    numbers = iter(range(count))  # shared: each client takes the next number when it is free

    async def run_client(ue: AsyncClient) -> None:
        for number in numbers:
            await ue.compute(order)
            if number and number % 1_000 == 0:
                progress.print(f"bench spine: {number:,} of {count:,} earlier tasks", highlight=False)

    await asyncio.gather(*map(run_client, ues))


async def _run_closed_loop(ues: Sequence[AsyncClient], order: Order, deadline: float) -> Sequence[float | None]:
    """Run a closed loop on all clients until `deadline`. Return each task's latency in ms, or None if it failed."""
    by_client = await asyncio.gather(*(_repeat_task(ue, order, deadline) for ue in ues))
    return [ms for latencies in by_client for ms in latencies]


async def _measure_overload(
    nodes: NodeProcesses, ues: Sequence[AsyncClient], order: Order, steady_per_s: float, seconds: float
) -> OverloadResult:
    """Submit tasks at three times `steady_per_s`, without waiting for earlier tasks (an open loop)."""
    memory_before = nodes.memory_mib()
    start = time.monotonic()
    per_s = 3 * steady_per_s
    count = int(per_s * seconds)
    deliveries: list[tuple[float, float]] = []  # (seconds after the start, latency in ms)

    async def run_task(ue: AsyncClient, due: float) -> None:
        with suppress(EdgoraError):
            await ue.compute(order, patience_ms=_PATIENCE_MS)
            deliveries.append((time.monotonic() - start, 1000 * (time.monotonic() - due)))

    async with asyncio.TaskGroup() as tasks:
        for number in range(count):
            due = start + number / per_s
            await asyncio.sleep(due - time.monotonic())
            tasks.create_task(run_task(ues[number % len(ues)], due))
    delivered_per_s = sum(at <= seconds for at, _ in deliveries) / seconds
    return OverloadResult(
        tasks_per_s=round(per_s, 2),
        delivered_per_s=round(delivered_per_s, 2),
        share=round(delivered_per_s / steady_per_s, 2),
        given_up=count - len(deliveries),
        p99_ms=percentile([ms for _, ms in deliveries], 0.99) if deliveries else None,
        memory_mib=(memory_before, nodes.memory_mib()),
    )


async def _repeat_task(ue: AsyncClient, order: Order, deadline: float) -> Sequence[float | None]:
    """Run tasks back to back on one client until `deadline`. Return each task's latency in ms, or None if it failed."""
    latencies: list[float | None] = []
    while (start := time.monotonic()) < deadline:
        try:
            await ue.compute(order)
        except EdgoraError:
            latencies.append(None)
        else:
            latencies.append(1000 * (time.monotonic() - start))
    return latencies


def sample_picture() -> bytes:
    """Return a small test picture as a PNG file."""
    file = io.BytesIO()
    Image.radial_gradient("L").resize((_PICTURE_SIDE, _PICTURE_SIDE)).save(file, "PNG")
    return file.getvalue()
