"""What each piece of a server's work costs here and now: prices for the simulation of `edgora bench growth`.

Signatures, messages, steps of a replica, and executed transactions are measured alone, in this process. The rest follows from a
live consortium of four: what its blocks and tasks cost beyond that.
"""

import asyncio
import os
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import asdict, replace

from edgora.adapters.links import Identity, Links
from edgora.adapters.loopback import free_port
from edgora.adapters.memory_links import MemoryNetwork
from edgora.adapters.system_clock import SystemClock
from edgora.adapters.tls_links import tls_links
from edgora.crypto.sign import SigningKey, recover
from edgora.deploy.benchmarks.growth_live import SLOTS, Live, consortium
from edgora.deploy.benchmarks.history import Scribe
from edgora.deploy.run_folder import Endpoint, draw_setup
from edgora.ledger.effects import Effects, Input, Recv
from edgora.simulation.processors import Prices
from edgora.simulation.town import Plan, Town
from edgora.wire.genesis import LinkEndpoint
from edgora.wire.hashing import keccak
from edgora.wire.pbft import TrafficClass

__all__ = ["Measured", "live_prices", "measured", "plan", "sync_ms"]

_SIGNATURES, _MESSAGES, _OCTETS, _TASKS, _SYNCS = 500, 2_000, 220, 150, 20
_IN_FLIGHT = 2
"""Votes come a few at a time."""
_WARM_MS, _SEEN, _LONGEST_MS, _ROUNDS = 300, 24, 60_000, 2
"""A simulated load is watched until so many tasks are delivered. On a machine with much else to do that may take long."""
_SHARES = {"request": 1.0, "run": 1.0, "phone": 1.0, "ask": 0.25}
"""How the work for a task is divided, by a profile of the platform (benchmarks.md)."""


def plan(servers: int, phones: int, prices: Prices, **more: Any) -> Plan:
    """To simulate what `growth_live` runs. more: other fields of the plan."""
    market = consortium(servers).market_params()
    return Plan(servers=servers, phones=phones, prices=prices, slots=SLOTS, market=market, **more)


class Measured(NamedTuple):
    prices: Prices
    tls_us: int
    """The price of a message between hosts: they speak TLS."""


def measured() -> Measured:
    """Prices that can be measured alone. The others are guesses, which `live_prices` replaces."""
    key, digests = SigningKey.derived("growth"), [keccak(b"%d" % i) for i in range(_SIGNATURES)]
    signatures = list(map(key.sign, digests))
    guess = Prices(
        message=60,
        step=25,
        check=_us(lambda: list(map(recover, digests, signatures)), _SIGNATURES),
        sign=_us(lambda: list(map(key.sign, digests)), _SIGNATURES),
        execute=150,
        follow=60,
        block=1_000,
        request=2_500,
        ask=600,
        run=2_500,
        phone=2_500,
    )
    execute, follow = _transactions()
    memory, tls = asyncio.run(_messages())
    return Measured(replace(guess, execute=execute, follow=follow, step=_step(guess), message=memory), tls)


def sync_ms() -> int:
    """How long the disk takes to have a few octets, in the median; at least 1."""
    took = []
    with tempfile.TemporaryFile() as file:
        for _ in range(_SYNCS):
            file.write(bytes(512))
            file.flush()
            began = time.monotonic()
            os.fdatasync(file.fileno())
            took.append(1000 * (time.monotonic() - began))
    return max(1, round(sorted(took)[_SYNCS // 2]))


def live_prices(prices: Prices, idle: int, one: Live, many: Live) -> Prices:
    """The prices, completed by those that only a live consortium of four servers shows: of a second, a block and a task.

    idle: processor microseconds of an idle server in a second. one, many: how it did with one phone and with many.

    The simulation says how much of each work such a load is. What the known prices do not explain belongs to blocks and
    tasks. These are two unknown prices, and the two loads give two equations.
    """
    prices = replace(prices, second=idle)
    known = replace(prices, block=0, request=0, ask=0, run=0, phone=0)
    for _ in range(_ROUNDS):
        rows = []
        for live in (one, many):
            town = Town(plan(live.servers, live.phones, prices, shared=True))
            town.start()
            town.watch(_WARM_MS)
            seen = town.watch(_LONGEST_MS, tasks=_SEEN)
            done, tasks = seen.done, max(1, seen.delivered)
            rest = 1000 * (live.cpu_ms or 0) - sum(done.get(work, 0) * us for work, us in asdict(known).items()) / tasks
            shares = sum(done.get(work, 0) * share for work, share in _SHARES.items()) / tasks
            rows.append((done.get("block", 0) / tasks, shares, rest))
        (a, b, x), (c, d, y) = rows  # a * block + b * unit = x, and c * block + d * unit = y
        block = max(0.0, (x * d - y * b) / (a * d - c * b)) if a * d != c * b else 0.0
        unit = max(0.0, (y - c * block) / d) if d else 0.0
        prices = replace(prices, block=round(block), **{work: round(unit * share) for work, share in _SHARES.items()})
    return prices


def _us(act: Callable[[], object], count: int) -> int:
    """Processor microseconds of one of so many things that are done."""
    began = time.process_time()
    act()
    return round(1e6 * (time.process_time() - began) / count)


def _transactions() -> tuple[int, int]:
    """To execute and store a transaction, and to follow it."""
    with tempfile.TemporaryDirectory(prefix="edgora-growth-") as name, closing(Scribe(Path(name))) as scribe:
        while len(scribe.opened) < _TASKS // 4:
            scribe.advance()
        scribe.spent.clear()
        while len(scribe.opened) < _TASKS:
            scribe.advance()
        spent = scribe.spent
        each = 1000 / spent["transactions"]
        return round(each * (spent["execute"] + spent["store"])), round(each * spent["follow"])


class _Timed:
    """Counts the time that a replica takes for a message, unless it also executes a block."""

    def __init__(self, replica: Any) -> None:
        self._replica, self.status = replica, replica.status
        self.spent_ns = self.steps = 0

    def step(self, now_ms: int, event: Input, *, more: bool = False) -> Effects:
        began = time.thread_time_ns()
        effects: Effects = self._replica.step(now_ms, event, more=more)
        if isinstance(event, Recv) and not effects.executed:
            self.spent_ns += time.thread_time_ns() - began
            self.steps += 1
        return effects


def _step(prices: Prices) -> int:
    town = Town(plan(7, 14, prices))
    town.start()
    town.watch(_WARM_MS)
    timed = [_Timed(station.replica) for station in town.stations]
    for station, replica in zip(town.stations, timed, strict=True):
        station.replica = replica  # type: ignore[assignment]
    town.watch(_WARM_MS)
    return round(sum(replica.spent_ns for replica in timed) / sum(replica.steps for replica in timed) / 1000)


class _Ear:
    """Counts what arrives."""

    def __init__(self) -> None:
        self.heard, self.arrived = 0, asyncio.Event()

    async def received(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        del peer, traffic, data
        self.heard += 1
        self.arrived.set()

    async def asked(self, peer: int, request: bytes) -> bytes:
        del peer
        return request


async def _messages() -> tuple[int, int]:
    """To send a message of a vote's size to another server, and to receive it: through memory, and by TLS."""
    count = 4
    setup = draw_setup(consortium(count), [Endpoint("http://127.0.0.1:1", "http://127.0.0.1:1")] * count, 0)
    clock, network = SystemClock(), MemoryNetwork()
    endpoints = [LinkEndpoint("127.0.0.1", free_port()) for _ in range(count)]
    pair = [Identity(setup.genesis, i, setup.nodes[i].signing, setup.nodes[i].link) for i in range(2)]
    return (
        await _message([network.links(identity, clock) for identity in pair]),
        await _message([tls_links(identity, endpoints, clock) for identity in pair]),
    )


async def _message(links: Sequence[Links]) -> int:
    ears, data, sent = [_Ear(), _Ear()], bytes(_OCTETS), 0
    try:
        for number, (link, ear) in enumerate(zip(links, ears, strict=True), 1):
            await link.start(ear, number)
        while not ears[1].heard:  # what is sent before the link is up is lost
            links[0].send(1, TrafficClass.CONSENSUS, data)
            await asyncio.sleep(0.02)
        ears[1].heard, began = 0, time.process_time()
        while sent < _MESSAGES:
            links[0].send(1, TrafficClass.CONSENSUS, data)
            sent += 1
            while sent - ears[1].heard >= _IN_FLIGHT:
                ears[1].arrived.clear()
                await ears[1].arrived.wait()
        return round(1e6 * (time.process_time() - began) / sent)
    finally:
        for link in links:
            await link.stop()
