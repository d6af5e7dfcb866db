"""`edgora bench recovery`: how long commits stop when the primary is killed, and how fast a node restarts.

Requests go to the surviving nodes at a fixed rate. The "gap" is the longest time between two replies. For comparison,
the same can be done with etcd's leader.
"""

import asyncio
import statistics
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from itertools import pairwise
from typing import Annotated

import msgspec
from rich.console import Console

from edgora.deploy.launch.nodes import NodeProcesses, node_processes
from edgora.deploy.scenario import load
from edgora.lab.benchmarks.etcd import EtcdCluster, EtcdPuts, etcd_cluster
from edgora.lab.benchmarks.load_generator import generate_load
from edgora.lab.benchmarks.rates import WriteLoad
from edgora.lab.benchmarks.transactions import NO_RATE_LIMITS, FundedSenders, NoopTransactions
from edgora.lab.machine import Machine
from edgora.wire.errors import Refused

_SMALL_OCTETS = 150
"""The size in bytes of an ordinary transaction or etcd put."""
_REQUESTS_PER_S = 50.0
"""The request rate. It gives the gaps a resolution of 20 ms."""
_CONNECTIONS = 200
"""Many are needed, because etcd lets a request hang for seconds if it was on its way to the killed leader."""
_KILL_AT_S = 0.5
"""The primary is killed this many seconds after the load starts."""
_LOAD_S = 5.5
"""The duration of the load around each kill."""
_LARGE_OCTETS = 15_000
"""The size in bytes of the transactions that fill the log."""
_LARGE_PER_POST = 16
"""Large transactions per POST."""
_SMALL_PER_POST = 64
"""Small transactions per POST while a node is down."""
_MAX_PRESIGNED = 8
"""The most POSTs per connection that are signed in advance."""
_SEND_TIMEOUT_S = 600.0
"""The time limit for sending the POSTs that were signed in advance."""


class CommitGaps(msgspec.Struct, kw_only=True):
    """The gaps of one service (`what`: "edgora" or "etcd"), over all its kills."""

    what: Annotated[str, "pause after the leader is killed"]
    kills: int
    median_ms: Annotated[float, "median ms"]
    longest_ms: Annotated[float, "longest"]


class RecoveryResult(msgspec.Struct, kw_only=True):
    machine: Machine
    gaps: list[CommitGaps]
    ratio: Annotated[float | None, "the ledger's median pause over etcd's"]
    start_s: Annotated[float | None, "a node's start, s"]
    """Seconds until a restarted node serves all of its `log_mib` MiB of blocks."""
    log_mib: Annotated[int, "its blocks, MiB"]
    """The MiB of transactions that were written before `start_s` was measured."""
    caught_up_s: Annotated[float | None, "a node's start after missed transactions, s"]
    """Seconds until a restarted node has the transactions that it missed."""
    missed: Annotated[int, "their number"]
    """The number of transactions that were ordered while that node was down."""


def bench_recovery(
    kills: int, log_mib: int, missed: int, progress: Console, *, against_etcd: bool = False
) -> RecoveryResult:
    """Run the benchmark. Raises Refused for a negative number, or if etcd is needed but missing."""
    for name, value in (("kills", kills), ("log_mib", log_mib), ("missed", missed)):
        if value < 0:
            raise Refused(f"{name} is {value}; it must not be below 0", field=name)
    return asyncio.run(_measure(kills, log_mib, missed, progress, against_etcd=against_etcd))


async def _measure(kills: int, log_mib: int, missed: int, progress: Console, *, against_etcd: bool) -> RecoveryResult:
    machine = Machine.measure()
    caught_up_s = start_s = None
    async with AsyncExitStack() as stack:
        etcd = await stack.enter_async_context(etcd_cluster()) if against_etcd else None
        nodes = await stack.enter_async_context(
            # `load` reads a scenario: here the default one, named "bench"
            node_processes(load(None, ["name=bench"]), progress, NO_RATE_LIMITS, allocators=False)
        )
        progress.print("the senders make their deposits", highlight=False)
        senders = await FundedSenders.with_deposits(list(nodes.urls.values()), _CONNECTIONS)
        gaps = await _measure_gaps(nodes, senders, etcd, kills, progress)
        if missed:
            progress.print(f"a node misses {missed:,} transactions", highlight=False)
            small = NoopTransactions(
                nodes, senders, _CONNECTIONS // 4, octets=_SMALL_OCTETS, txs_per_post=_SMALL_PER_POST, lanes=8
            )
            caught_up_s = await _restart_backup(nodes, small, missed)
        if log_mib:
            progress.print(f"the log grows to {log_mib:,} MiB", highlight=False)
            large = NoopTransactions(
                nodes, senders, _CONNECTIONS // 4, octets=_LARGE_OCTETS, txs_per_post=_LARGE_PER_POST, lanes=4
            )
            await _commit_txs(large, log_mib * 2**20 // _LARGE_OCTETS, large.urls)
            start_s = await _restart_backup(nodes, large, missed=0)
    medians = [gap.median_ms for gap in gaps]  # the ledger's, then etcd's if it was measured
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


async def _measure_gaps(
    nodes: NodeProcesses, senders: FundedSenders, etcd: EtcdCluster | None, kills: int, progress: Console
) -> list[CommitGaps]:
    """Kill the primary and etcd's leader alternately, `kills` times each, and summarise the gaps."""
    if not kills:
        return []
    gaps_ms: dict[str, list[float]] = {}
    transactions = NoopTransactions(nodes, senders, _CONNECTIONS, octets=_SMALL_OCTETS)
    puts = None if etcd is None else EtcdPuts(etcd, _CONNECTIONS, _SMALL_OCTETS)
    for number in range(kills):
        progress.print(f"kill {number + 1} of {kills}", highlight=False)
        primary = await nodes.primary()
        gap = await _measure_gap(transactions, primary, nodes.kill)
        gaps_ms.setdefault("edgora", []).append(gap)
        await nodes.restart(primary)
        if etcd is not None and puts is not None:
            leader = await etcd.leader()
            gap = await _measure_gap(puts, leader, etcd.kill)
            gaps_ms.setdefault("etcd", []).append(gap)
            etcd.start(leader)
            await etcd.wait_healthy()
    return [
        CommitGaps(
            what=service, kills=kills, median_ms=round(statistics.median(samples)), longest_ms=round(max(samples))
        )
        for service, samples in gaps_ms.items()
    ]


async def _measure_gap(writes: WriteLoad, leader: int, kill: Callable[[int], Awaitable[None]]) -> float:
    """Kill `leader` under load, and return the longest time between two replies in milliseconds."""
    survivors = [url for i, url in enumerate(writes.urls) if i != leader]
    # Prepare more than twice the even share, because the load ends when any connection runs out of requests.
    requests = writes.build_requests(2 + int(2 * _REQUESTS_PER_S * _LOAD_S / writes.connections))
    load_task = asyncio.create_task(generate_load(survivors, requests, writes.expected, _LOAD_S, _REQUESTS_PER_S))
    await asyncio.sleep(_KILL_AT_S)
    await kill(leader)
    generated = await load_task
    writes.mark_answered(generated.answered_counts)
    # No request is due after _LOAD_S, so a pause between later replies is not a gap.
    reply_times = sorted(min(at, _LOAD_S) for at, _ in generated.replies)
    return 1000 * max(after - before for before, after in pairwise(reply_times))


# ---- restarts


async def _restart_backup(nodes: NodeProcesses, writes: NoopTransactions, missed: int) -> float:
    """Kill a backup (a node that is not the primary), order `missed` transactions, and restart the backup.

    Return the seconds that it takes to catch up.
    """
    backup = (await nodes.primary() + 1) % len(nodes.urls)
    await nodes.kill(backup)
    await _commit_txs(writes, missed, [url for i, url in nodes.urls.items() if i != backup])
    return await nodes.restart(backup)


async def _commit_txs(writes: NoopTransactions, count: int, urls: Sequence[str]) -> None:
    """Send transactions until at least `count` are ordered."""
    while count > 0:
        # POSTs per connection, rounded up
        needed = -(-count // writes.expected.writes_per_post // writes.connections)
        generated = await generate_load(
            urls, writes.build_requests(min(needed, _MAX_PRESIGNED)), writes.expected, _SEND_TIMEOUT_S
        )
        writes.mark_answered(generated.answered_counts)
        count -= len(generated.replies) * writes.expected.writes_per_post
