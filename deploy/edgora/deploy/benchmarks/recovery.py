"""`edgora bench recovery`: how long no transaction commits when the primary is killed, and how fast nodes come back.

Requests go to the other nodes and fall due all the time, so the longest time between two answers is the gap. The same is
done with etcd's leader.
"""

import asyncio
import statistics
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from itertools import pairwise

import msgspec
from rich.console import Console

from edgora.deploy.benchmarks.etcd import Etcd, Puts, etcd_members
from edgora.deploy.benchmarks.load_generator import drive
from edgora.deploy.benchmarks.machine import Machine
from edgora.deploy.benchmarks.nodes import NodeProcesses, node_processes
from edgora.deploy.benchmarks.rates import Writes
from edgora.deploy.benchmarks.transactions import UNLIMITED, Senders, Transactions
from edgora.deploy.scenario import load
from edgora.wire.errors import Refused

__all__ = ["Gaps", "RecoveryResult", "bench_recovery"]

_OCTETS = 150
_PER_S = 50.0
"""Requests that fall due a second: gaps are exact to 20 ms."""
_CONNECTIONS = 200
"""Many, because etcd lets a request hang for seconds that was on its way to the killed leader."""
_KILL_S, _END_S = 0.5, 5.5
_LARGE, _LARGE_EACH = 15_000, 16
"""Octets of a transaction that fills the log, and how many go into a POST."""
_MANY = 64
_PORTION, _PORTION_S = 8, 600.0
"""So many POSTs a connection are signed at a time, and how long they may take."""


class Gaps(msgspec.Struct, kw_only=True):
    what: str
    kills: int
    median_ms: float
    longest_ms: float


class RecoveryResult(msgspec.Struct, kw_only=True):
    machine: Machine
    gaps: list[Gaps]
    ratio: float | None
    """Median gap of the ledger to that of etcd; goal: 1.5 at most."""
    start_s: float | None
    log_mib: int
    """A killed node with so many MiB of blocks, from its start until it answers with all of them; goal for 1 GiB: 15 s."""
    caught_up_s: float | None
    missed: int
    """A killed node that missed so many transactions, until it has them; goal for 10,000: 10 s."""


def bench_recovery(
    kills: int, log_mib: int, missed: int, progress: Console, *, against_etcd: bool = False
) -> RecoveryResult:
    """Raises Refused for a number below 0, or if etcd is missing."""
    for name, value in (("kills", kills), ("log_mib", log_mib), ("missed", missed)):
        if value < 0:
            raise Refused(f"{name} is {value}; it must not be below 0", field=name)
    return asyncio.run(_measure(kills, log_mib, missed, progress, against_etcd=against_etcd))


async def _measure(kills: int, log_mib: int, missed: int, progress: Console, *, against_etcd: bool) -> RecoveryResult:
    machine, caught_up_s, start_s = Machine.now(), None, None
    async with AsyncExitStack() as stack:
        etcd = await stack.enter_async_context(etcd_members()) if against_etcd else None
        nodes = await stack.enter_async_context(
            node_processes(load(None, ["name=bench"]), progress, UNLIMITED, allocators=False)
        )
        progress.print("the senders make their deposits", highlight=False)
        senders = await Senders.with_deposits(list(nodes.urls.values()), _CONNECTIONS)
        gaps = await _gaps(nodes, senders, etcd, kills, progress)
        if missed:
            progress.print(f"a node misses {missed:,} transactions", highlight=False)
            small = Transactions(nodes, senders, _CONNECTIONS // 4, octets=_OCTETS, each_post=_MANY, lanes=8)
            caught_up_s = await _return(nodes, small, missed)
        if log_mib:
            progress.print(f"the log grows to {log_mib:,} MiB", highlight=False)
            large = Transactions(nodes, senders, _CONNECTIONS // 4, octets=_LARGE, each_post=_LARGE_EACH, lanes=4)
            await _order(large, log_mib * 2**20 // _LARGE, large.urls)
            start_s = await _return(nodes, large, 0)
    medians = [gap.median_ms for gap in gaps]
    return RecoveryResult(
        machine=machine,
        gaps=gaps,
        ratio=round(medians[0] / medians[1], 2) if len(medians) > 1 else None,
        start_s=start_s,
        log_mib=log_mib,
        caught_up_s=caught_up_s,
        missed=missed,
    )


# ---- the gap


async def _gaps(nodes: NodeProcesses, senders: Senders, etcd: Etcd | None, kills: int, progress: Console) -> list[Gaps]:
    """In turns: the primary, etcd's leader, the primary …"""
    if not kills:
        return []
    found: dict[str, list[float]] = {}
    transactions = Transactions(nodes, senders, _CONNECTIONS, octets=_OCTETS)
    puts = None if etcd is None else Puts(etcd, _CONNECTIONS, _OCTETS)
    for number in range(kills):
        progress.print(f"kill {number + 1} of {kills}", highlight=False)
        primary = await nodes.primary()
        gap = await _gap(transactions, primary, nodes.kill)
        found.setdefault("edgora", []).append(gap)
        await nodes.start_again(primary)
        if etcd is not None and puts is not None:
            leader = await etcd.leader()
            gap = await _gap(puts, leader, etcd.kill)
            found.setdefault("etcd", []).append(gap)
            etcd.start(leader)
            await etcd.ready()
    return [
        Gaps(what=what, kills=kills, median_ms=round(statistics.median(each)), longest_ms=round(max(each)))
        for what, each in found.items()
    ]


async def _gap(subject: Writes, leader: int, kill: Callable[[int], Awaitable[None]]) -> float:
    """Milliseconds without an answer to anybody, around the leader's end."""
    others = [url for i, url in enumerate(subject.urls) if i != leader]
    requests = subject.requests(2 + int(2 * _PER_S * _END_S / subject.connections))
    driving = asyncio.create_task(drive(others, requests, subject.expected, _END_S, _PER_S))
    await asyncio.sleep(_KILL_S)
    await kill(leader)
    driven = await driving
    subject.answered(driven.used)
    # Nothing falls due after the end, so what is answered later tells of no gap.
    answered = sorted(min(at, _END_S) for at, _ in driven.answers)
    return 1000 * max(after - before for before, after in pairwise(answered))


# ---- coming back


async def _return(nodes: NodeProcesses, subject: Transactions, missed: int) -> float:
    """Kill a node that is not the primary, order so many transactions, and start it again. Returns as `start_again`."""
    backup = (await nodes.primary() + 1) % len(nodes.urls)
    await nodes.kill(backup)
    await _order(subject, missed, [url for i, url in nodes.urls.items() if i != backup])
    return await nodes.start_again(backup)


async def _order(subject: Transactions, count: int, urls: Sequence[str]) -> None:
    """Have at least so many transactions ordered."""
    while count > 0:
        needed = -(-count // subject.expected.times // subject.connections)
        driven = await drive(urls, subject.requests(min(needed, _PORTION)), subject.expected, _PORTION_S)
        subject.answered(driven.used)
        count -= len(driven.answers) * subject.expected.times
