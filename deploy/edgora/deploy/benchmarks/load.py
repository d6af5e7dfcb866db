"""`edgora bench spine --clients N`: how fast the platform answers under a steady load, and what a task costs.

Each client has a key of its own, and sends its next small picture as soon as it has the last result.
"""

import asyncio
import io
import os
import statistics
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import NamedTuple

import msgspec
from msgspec.structs import replace
from PIL import Image
from rich.console import Console

from edgora.client import AsyncClient
from edgora.client.kernels import order_for_kernel
from edgora.client.orders import Order
from edgora.client.wallet import Wallet
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.deploy.benchmarks.machine import Machine, check_us
from edgora.deploy.benchmarks.nodes import NodeProcesses, node_processes
from edgora.deploy.benchmarks.profile import sampled, spy_program
from edgora.deploy.reports.ledger_events import TimedEvent, of_kind, read_events
from edgora.deploy.reports.run import percentile
from edgora.deploy.scenario import load
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.market_events import BatchFrozen, TaskSettled

__all__ = ["LoadResult", "Overload", "Wanted", "bench_load", "paid_per_s", "picture"]

_SIDE = 48
_SLOTS = 16
"""Tasks that each server takes side by side: so many that these small ones do not wait for a place."""
_DEPOSIT = 10**15
_PATIENCE_MS = 60_000
"""Of a client under overload."""
_TURNS = 3
"""How often an old platform and a new one are measured, one after the other."""
_AWAKE_S = 15.0
"""How long each of them works before it is measured. After a rest the old one first forgets thousands of ended tasks."""
_LOOK_S, _LOOK_CHECKS = 0.5, 20
"""How often the machine's speed is measured under load, and by how many checks: that takes a fifth of a percent."""


class Overload(msgspec.Struct, kw_only=True):
    """Three times as many tasks as were delivered before, at fixed times."""

    tasks_per_s: float
    delivered_per_s: float
    share: float
    """Of the rate without overload; goal: 0.8."""
    given_up: int
    """Tasks that their clients gave up, after a minute or a refusal for good."""
    p99_ms: float | None
    memory_mib: tuple[int, int]
    """Of the largest process of a node, before and after."""


class Steady(msgspec.Struct, kw_only=True):
    """What clients got who sent one task after the other."""

    seconds: float
    delivered: int
    """Results that came back, checked and opened."""
    failed: int
    delivered_per_s: float
    settled_per_s: float
    """Tasks that were finished within a second and paid later: see `paid_per_s`."""
    p50_ms: float
    p99_ms: float
    """From the picture to the opened result."""
    cpu_ms: dict[str, float]
    """Processor time of a delivered task, by part; `client` is that of this process."""
    checks: float
    """The nodes' time for a task, in checks of a signed transaction at the same time: the same on a slow machine."""


class Aged(msgspec.Struct, kw_only=True):
    """A platform with a history beside a new one. Both get the same load in turns, so the machine's changes meet both."""

    tasks: int
    """Of the history."""
    rate: float
    """Its tasks a second, divided by those of the new one: the median of the turns. Goal: 0.9."""
    cost: float
    """The same for the nodes' processor time of a task. Goal: 1.1."""
    old: list[Steady]
    new: list[Steady]
    """By turn."""


class LoadResult(Steady, kw_only=True):
    machine: Machine
    clients: int
    aged: Aged | None
    causes: dict[str, dict[str, float]] | None
    """The nodes' time by cause and part; from a run of its own."""
    overload: Overload | None


class Wanted(NamedTuple):
    """What to measure beside the steady load."""

    history: int = 0
    """So many tasks are delivered before anything is measured."""
    causes: bool = False
    overload: bool = False
    allocators: bool = True


def bench_load(clients: int, seconds: float, progress: Console, wanted: Wanted) -> LoadResult:
    """Raises Refused for no clients or no time, or if py-spy is needed and missing."""
    for name, value in (("clients", clients), ("seconds", seconds)):
        if value <= 0:
            raise Refused(f"{name} is {value}; it must be above 0", field=name)
    if wanted.causes:
        spy_program()
    return asyncio.run(_measure(clients, seconds, progress, wanted))


async def _measure(clients: int, seconds: float, progress: Console, wanted: Wanted) -> LoadResult:
    machine, order = Machine.now(), order_for_kernel("sobel", picture(), {})
    async with _platform(clients, order, progress, wanted) as (nodes, ues):
        aged = None
        if wanted.history:
            await _history(ues, order, wanted.history, progress)
            async with _platform(clients, order, progress, wanted) as (new_nodes, new_ues):
                turns = []
                for turn in range(_TURNS):
                    progress.print(f"bench spine: old and new platform, turn {turn + 1} of {_TURNS}", highlight=False)
                    await _until(ues, order, time.monotonic() + _AWAKE_S)
                    old = await _steady(nodes, ues, order, seconds / _TURNS)
                    await _until(new_ues, order, time.monotonic() + _AWAKE_S)
                    turns.append((old, await _steady(new_nodes, new_ues, order, seconds / _TURNS)))
            aged = _aged(wanted.history, turns)
        progress.print(f"bench spine: measuring for {seconds:g} s", highlight=False)
        steady = await _steady(nodes, ues, order, seconds)
        causes = overload = None
        if wanted.causes:
            progress.print("bench spine: once more, to see where the time goes", highlight=False)
            async with sampled({part: pids for part, pids in nodes.pids().items() if pids}) as seen:
                await _until(ues, order, time.monotonic() + seconds)
            causes = seen.split(steady.cpu_ms)
        if wanted.overload:
            progress.print("bench spine: three times as many tasks", highlight=False)
            overload = await _overload(nodes, ues, order, steady.delivered_per_s, seconds)
    return LoadResult(
        machine=machine, clients=clients, aged=aged, causes=causes, overload=overload, **msgspec.structs.asdict(steady)
    )


@asynccontextmanager
async def _platform(
    clients: int, order: Order, progress: Console, wanted: Wanted
) -> AsyncIterator[tuple[NodeProcesses, Sequence[AsyncClient]]]:
    """A new platform, and clients that have had a task each."""
    scenario = load(None, ["name=bench", "market.batch_ms=3000"])
    servers = (replace(scenario.server(i), slots=_SLOTS) for i in range(scenario.consortium.nodes))
    scenario = replace(scenario, servers=tuple(servers))
    async with node_processes(scenario, progress, allocators=wanted.allocators) as nodes, AsyncExitStack() as stack:
        urls, sealing = list(nodes.urls.values()), SealingKey.generate()
        ues = [
            AsyncClient([*urls[i % len(urls) :], *urls[: i % len(urls)]], Wallet(SigningKey(os.urandom(32)), sealing))
            for i in range(clients)
        ]
        for ue in ues:
            stack.push_async_callback(ue.aclose)
        progress.print(f"bench spine: {clients} clients make their deposits and warm up", highlight=False)
        await asyncio.gather(*(ue.fund(_DEPOSIT) for ue in ues))
        await _history(ues, order, len(ues), progress)
        yield nodes, ues


def _aged(tasks: int, turns: Sequence[tuple[Steady, Steady]]) -> Aged:
    def cost(steady: Steady) -> float:
        return sum(ms for part, ms in steady.cpu_ms.items() if part != "client")

    return Aged(
        tasks=tasks,
        rate=round(statistics.median(old.delivered_per_s / new.delivered_per_s for old, new in turns), 2),
        cost=round(statistics.median(cost(old) / cost(new) for old, new in turns), 2),
        old=[old for old, _ in turns],
        new=[new for _, new in turns],
    )


async def _steady(nodes: NodeProcesses, ues: Sequence[AsyncClient], order: Order, seconds: float) -> Steady:
    """Raises Refused if no task was delivered."""
    first_ms, start = time.time_ns() // 1_000_000, time.monotonic()
    before, own = nodes.cpu_ms(), time.process_time()
    checks: list[float] = []
    looking = asyncio.create_task(_look(checks))
    took = await _until(ues, order, start + seconds)
    looking.cancel()
    elapsed, own = time.monotonic() - start, time.process_time() - own
    spent = {part: ms - before.get(part, 0.0) for part, ms in nodes.cpu_ms().items()}
    good = [ms for ms in took if ms is not None]
    if not good:
        raise Refused(f"no task was delivered within {seconds:g} s", field="seconds", fix="measure for longer")
    return Steady(
        seconds=round(elapsed, 1),
        delivered=len(good),
        failed=len(took) - len(good),
        delivered_per_s=round(len(good) / elapsed, 2),
        settled_per_s=round(paid_per_s(read_events(nodes.store), first_ms, time.time_ns() // 1_000_000), 2),
        p50_ms=percentile(good, 0.5),
        p99_ms=percentile(good, 0.99),
        cpu_ms={part: round(ms / len(good), 1) for part, ms in sorted({**spent, "client": 1000 * own}.items())},
        checks=round(1000 * sum(spent.values()) / len(good) / statistics.median(checks), 1),
    )


async def _look(found: list[float]) -> None:
    """How long a check of a signature takes, again and again."""
    while True:
        found.append(check_us(_LOOK_CHECKS))
        await asyncio.sleep(_LOOK_S)


def paid_per_s(events: Iterable[TimedEvent], first_ms: int, last_ms: int) -> float:
    """How many tasks a second are paid while this lasts.

    They are paid in batches, some seconds after they were finished, and each batch takes all that wait. So the tasks of
    a batch were finished since the one before was frozen. We count those of the batches that are frozen and paid within
    this time. If there are too few, we count whatever is paid.
    """
    events = [timed for timed in events if first_ms <= timed.time_ms < last_ms]
    paid = Counter(settled.batch_id for _, settled in of_kind(events, TaskSettled))
    frozen = [(at, paid[batch.batch_id]) for at, batch in of_kind(events, BatchFrozen) if batch.batch_id in paid]
    if len(frozen) < 2:
        return 1000 * paid.total() / (last_ms - first_ms)
    return 1000 * sum(tasks for _, tasks in frozen[1:]) / (frozen[-1][0] - frozen[0][0])


async def _history(ues: Sequence[AsyncClient], order: Order, count: int, progress: Console) -> None:
    """Have so many tasks done."""
    numbers = iter(range(count))

    async def some(ue: AsyncClient) -> None:
        for number in numbers:
            await ue.compute(order)
            if number and number % 1_000 == 0:
                progress.print(f"bench spine: {number:,} of {count:,} earlier tasks", highlight=False)

    await asyncio.gather(*map(some, ues))


async def _until(ues: Sequence[AsyncClient], order: Order, end: float) -> Sequence[float | None]:
    """Milliseconds of each task; None for one that failed."""
    return [ms for each in await asyncio.gather(*(_repeat(ue, order, end) for ue in ues)) for ms in each]


async def _overload(
    nodes: NodeProcesses, ues: Sequence[AsyncClient], order: Order, best_per_s: float, seconds: float
) -> Overload:
    """Tasks fall due at three times the best rate, whatever becomes of those before them."""
    memory, start, per_s = nodes.memory_mib(), time.monotonic(), 3 * best_per_s
    done: list[tuple[float, float]] = []

    async def one(ue: AsyncClient, due: float) -> None:
        with suppress(EdgoraError):
            await ue.compute(order, patience_ms=_PATIENCE_MS)
            done.append((time.monotonic() - start, 1000 * (time.monotonic() - due)))

    async with asyncio.TaskGroup() as tasks:
        for number in range(count := int(per_s * seconds)):
            due = start + number / per_s
            await asyncio.sleep(due - time.monotonic())
            tasks.create_task(one(ues[number % len(ues)], due))
    delivered_per_s = sum(at <= seconds for at, _ in done) / seconds
    return Overload(
        tasks_per_s=round(per_s, 2),
        delivered_per_s=round(delivered_per_s, 2),
        share=round(delivered_per_s / best_per_s, 2),
        given_up=count - len(done),
        p99_ms=percentile([ms for _, ms in done], 0.99) if done else None,
        memory_mib=(memory, nodes.memory_mib()),
    )


async def _repeat(ue: AsyncClient, order: Order, end: float) -> Sequence[float | None]:
    """Milliseconds of each task until then; None for one that failed."""
    took: list[float | None] = []
    while (start := time.monotonic()) < end:
        try:
            await ue.compute(order)
        except EdgoraError:
            took.append(None)
        else:
            took.append(1000 * (time.monotonic() - start))
    return took


def picture() -> bytes:
    """A small one, as a PNG file."""
    file = io.BytesIO()
    Image.radial_gradient("L").resize((_SIDE, _SIDE)).save(file, "PNG")
    return file.getvalue()
