"""Measure the CPU cost of each operation of a server, as input for the simulation of `edgora bench growth`.

`protocol_sim.performance.processors.CpuCosts` describes the operations. Their costs, in microseconds, are found in two
steps:

1. `measure_cpu_costs` times the operations that can run in isolation in this process: signing, verifying, sending a
   message, a replica step, and executing a transaction.
2. `fit_cpu_costs` derives the rest from live runs of four servers. It attributes the CPU time that step 1 does not
   explain to blocks and tasks.
"""

import asyncio
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import asdict, replace

from edgora.adapters.links.memory_links import MemoryNetwork
from edgora.adapters.links.tls_links import tls_links
from edgora.adapters.links.transport import Identity, Links
from edgora.adapters.net.loopback import free_port
from edgora.adapters.system_clock import SystemClock
from edgora.crypto.sign import SigningKey, recover
from edgora.deploy.setup.run_folder import Endpoint, generate_setup
from edgora.foundation.fsync import sync
from edgora.lab.benchmarks.growth_live import LoadMetrics, uniform_scenario
from edgora.lab.benchmarks.history import LedgerWriter
from edgora.lab.protocol_sim.performance.processors import CpuCosts
from edgora.lab.protocol_sim.performance.simulator import PerformanceSettings, PerformanceSimulation
from edgora.ledger.effects import Effects, Input, Recv
from edgora.node.host.supply import SLOTS
from edgora.wire.consortium.genesis import LinkEndpoint
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.pbft import TrafficClass

_SIGNATURES = 500
"""How many signatures are timed."""
_MESSAGES = 2_000
"""How many messages are timed."""
_MESSAGE_BYTES = 220
"""The size of a timed message in bytes, about that of a vote."""
_TASKS = 150
"""How many tasks are opened to time transactions. The first quarter is warm-up."""
_SYNCS = 20
"""How many disk syncs are timed."""
_MAX_IN_FLIGHT = 2
"""The most timed messages in flight at once. It is small because real votes arrive a few at a time."""
_WARM_UP_MS = 300
"""Virtual milliseconds that a simulation runs before anything is counted. `_step_us` also measures for this long."""
_DELIVERED_TASKS = 24
"""A simulated load runs until this many tasks are delivered."""
_MAX_RUN_MS = 60_000
"""The limit on that run, in virtual milliseconds. A busy machine measures high CPU costs, which slow the run."""
_ITERATIONS = 2
"""How often `fit_cpu_costs` simulates the loads and solves for the unknown CPU costs."""
_TASK_WEIGHTS = {"request": 1.0, "run": 1.0, "phone": 1.0, "ask": 0.25}
"""The relative CPU cost of a task's operations, taken from a profile of the platform (benchmarks.md).

They are: answering a phone (a UE), running the task, the phone's own work, and answering another server.
"""


def simulation_settings(servers: int, phones: int, cpu_costs: CpuCosts) -> PerformanceSettings:
    """Return the simulation settings that match the consortium of `growth_live`."""
    market = uniform_scenario(servers).market_params()
    return PerformanceSettings(servers=servers, phones=phones, cpu_costs=cpu_costs, slots=SLOTS, market=market)


class MeasuredCosts(NamedTuple):
    cpu_costs: CpuCosts
    tls_us: int
    """The CPU microseconds of one message over TLS, as between hosts. `cpu_costs.message` is for in-memory links."""


def measure_cpu_costs() -> MeasuredCosts:
    """Measure the CPU costs of the operations that can run in isolation.

    All costs but those of signatures (`check`, `sign`) start as guesses, because `_step_us` needs costs to simulate.
    Those for `block`, `request`, `ask`, `run` and `phone` remain until `fit_cpu_costs` replaces them.
    """
    key = SigningKey.derived("growth")
    digests = [keccak(b"%d" % i) for i in range(_SIGNATURES)]
    signatures = list(map(key.sign, digests))
    guess = CpuCosts(
        message=60,
        step=25,
        check=_cpu_us_each(lambda: list(map(recover, digests, signatures, strict=True)), _SIGNATURES),
        sign=_cpu_us_each(lambda: list(map(key.sign, digests)), _SIGNATURES),
        execute=150,
        follow=60,
        block=1_000,
        request=2_500,
        ask=600,
        run=2_500,
        phone=2_500,
    )
    execute_us, follow_us = _transaction_us()
    memory_us, tls_us = asyncio.run(_memory_and_tls_us())
    cpu_costs = replace(guess, execute=execute_us, follow=follow_us, step=_step_us(guess), message=memory_us)
    return MeasuredCosts(cpu_costs, tls_us)


def measure_sync_ms() -> int:
    """Return the median latency of a disk sync after a small write, in milliseconds and at least 1."""
    times_ms = []
    with tempfile.TemporaryFile() as file:
        for _ in range(_SYNCS):
            file.write(bytes(512))
            file.flush()
            began = time.monotonic()
            sync(file.fileno(), only_data=True)
            times_ms.append(1000 * (time.monotonic() - began))
    return max(1, round(sorted(times_ms)[_SYNCS // 2]))


def fit_cpu_costs(cpu_costs: CpuCosts, idle_us: int, one_phone: LoadMetrics, many_phones: LoadMetrics) -> CpuCosts:
    """Complete `cpu_costs` with those that only live runs show: an idle second, a block, and a task's operations.

    `idle_us` is the CPU microseconds that an idle server uses per second. `one_phone` and `many_phones` are live runs
    of four servers.

    Each run is simulated to count its operations per task. The live CPU time per task, minus the cost of the operations
    with known costs, leaves a remainder. Two unknowns must explain that remainder: the cost of a block, and a `unit`
    that `_TASK_WEIGHTS` scales into the costs of a task's operations. The two runs give two linear equations for them.
    The counts depend on the costs, so the procedure is repeated with the new costs.
    """
    cpu_costs = replace(cpu_costs, second=idle_us)  # `second` is the cost of an idle second
    known_costs = replace(cpu_costs, block=0, request=0, ask=0, run=0, phone=0)
    for _ in range(_ITERATIONS):
        equations = []
        for live in (one_phone, many_phones):
            simulation = PerformanceSimulation(
                replace(simulation_settings(live.servers, live.phones, cpu_costs), one_core=True)
            )
            simulation.start()
            simulation.measure(_WARM_UP_MS)
            measured = simulation.measure(_MAX_RUN_MS, tasks=_DELIVERED_TASKS)
            counts = measured.operation_counts
            tasks = max(1, measured.delivered)
            known_us = sum(counts.get(kind, 0) * us for kind, us in asdict(known_costs).items()) / tasks
            remainder_us = 1000 * (live.cpu_ms or 0) - known_us  # `cpu_ms` is per task too
            units = sum(counts.get(kind, 0) * weight for kind, weight in _TASK_WEIGHTS.items()) / tasks
            equations.append((counts.get("block", 0) / tasks, units, remainder_us))
        block, unit = _solve_block_and_unit(equations)
        task_costs = {kind: round(unit * weight) for kind, weight in _TASK_WEIGHTS.items()}
        cpu_costs = replace(cpu_costs, block=round(block), **task_costs)
    return cpu_costs


def _solve_block_and_unit(equations: Sequence[tuple[float, float, float]]) -> tuple[float, float]:
    """Solve a * block + b * unit = x and c * block + d * unit = y. A negative or undetermined cost becomes 0."""
    (a, b, x), (c, d, y) = equations
    block = max(0.0, (x * d - y * b) / (a * d - c * b)) if a * d != c * b else 0.0
    unit = max(0.0, (y - c * block) / d) if d else 0.0
    return block, unit


def _cpu_us_each(action: Callable[[], object], count: int) -> int:
    """Run `action`, which performs `count` operations. Return the CPU microseconds per operation."""
    began = time.process_time()
    action()
    return round(1e6 * (time.process_time() - began) / count)


def _transaction_us() -> tuple[int, int]:
    """Return the CPU microseconds per transaction in a node's two halves: consensus (execute, store), API (follow)."""
    with tempfile.TemporaryDirectory(prefix="edgora-growth-") as name, closing(LedgerWriter(Path(name))) as writer:
        while len(writer.offer_ids) < _TASKS // 4:
            writer.write_block()
        writer.reset_totals()
        while len(writer.offer_ids) < _TASKS:
            writer.write_block()
        spent = writer.spent_ms
        scale = 1000 / writer.counts["transactions"]  # from total milliseconds to microseconds per transaction
        return round(scale * (spent["execute"] + spent["store"])), round(scale * spent["follow"])


class _TimedReplica:
    """Wraps a replica and sums the CPU time of its steps on received messages, except steps that execute a block."""

    def __init__(self, replica: Any) -> None:
        self._replica = replica
        self.status = replica.status
        self.spent_ns = self.steps = 0

    def step(self, now_ms: int, event: Input, *, more: bool = False) -> Effects:
        began = time.thread_time_ns()
        effects: Effects = self._replica.step(now_ms, event, more=more)
        if isinstance(event, Recv) and not effects.executed:
            self.spent_ns += time.thread_time_ns() - began
            self.steps += 1
        return effects


def _step_us(cpu_costs: CpuCosts) -> int:
    """Return the mean CPU microseconds that a replica needs per received message, in a simulation of seven servers."""
    simulation = PerformanceSimulation(simulation_settings(servers=7, phones=14, cpu_costs=cpu_costs))
    simulation.start()
    simulation.measure(_WARM_UP_MS)
    timed = [_TimedReplica(host.replica) for host in simulation.timed_hosts]
    for host, replica in zip(simulation.timed_hosts, timed, strict=True):
        host.replica = replica  # type: ignore[assignment]
    simulation.measure(_WARM_UP_MS)
    return round(sum(replica.spent_ns for replica in timed) / sum(replica.steps for replica in timed) / 1000)


class _CountingReceiver:
    """The receiving end of a link. It counts the messages that arrive."""

    def __init__(self) -> None:
        self.count = 0
        self.arrived = asyncio.Event()

    async def received(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        del peer, traffic, data
        self.count += 1
        self.arrived.set()

    async def asked(self, peer: int, request: bytes) -> bytes:
        del peer
        return request

    async def received_from_follower(self, peer: int, data: bytes) -> None:
        del peer, data

    def registration(self, server: int) -> None:
        del server  # nobody may follow

    async def own_documents(self) -> tuple[()]:
        return ()


async def _memory_and_tls_us() -> tuple[int, int]:
    """Return the CPU microseconds to send and receive one vote-sized message: over in-memory links, and over TLS."""
    servers = 4  # the smallest consortium; only two of its servers are linked
    unused_urls = Endpoint("http://127.0.0.1:1", "http://127.0.0.1:1")
    setup = generate_setup(uniform_scenario(servers), [unused_urls] * servers, time_ms=0)
    clock = SystemClock()
    network = MemoryNetwork()
    endpoints = [LinkEndpoint("127.0.0.1", free_port()) for _ in range(servers)]
    pair = [Identity(setup.genesis, i, setup.nodes[i].signing, setup.nodes[i].link) for i in range(2)]
    return (
        await _message_us([network.links(identity, clock) for identity in pair]),
        await _message_us([tls_links(identity, endpoints, clock) for identity in pair]),
    )


async def _message_us(links: Sequence[Links]) -> int:
    """Send messages from the first link to the second. Return the CPU microseconds per message, for both ends."""
    receivers = [_CountingReceiver(), _CountingReceiver()]
    sender, sink = links[0], receivers[1]
    data = bytes(_MESSAGE_BYTES)
    sent = 0
    try:
        for boot_nonce, (link, receiver) in enumerate(zip(links, receivers, strict=True), 1):
            await link.start(receiver, boot_nonce)
        while not sink.count:  # messages sent before the link is up are lost
            sender.send(1, TrafficClass.CONSENSUS, data)
            await asyncio.sleep(0.02)
        sink.count = 0
        began = time.process_time()
        while sent < _MESSAGES:
            sender.send(1, TrafficClass.CONSENSUS, data)
            sent += 1
            while sent - sink.count >= _MAX_IN_FLIGHT:
                sink.arrived.clear()
                await sink.arrived.wait()
        return round(1e6 * (time.process_time() - began) / sent)
    finally:
        for link in links:
            await link.stop()
