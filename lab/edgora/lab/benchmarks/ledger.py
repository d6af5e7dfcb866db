"""`edgora bench ledger`: the throughput and latency of four nodes that order small signed transactions.

The transactions are no-ops, so only the ledger is measured: HTTP, signatures, consensus, disk and receipts.
"""

import asyncio
from contextlib import AsyncExitStack

import msgspec
from rich.console import Console

from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import load
from edgora.lab.benchmarks.etcd import EtcdPuts, etcd_cluster
from edgora.lab.benchmarks.profile import find_py_spy, profile_processes
from edgora.lab.benchmarks.rates import WriteLoad, WriteRates, measure_rates, run_closed_loop
from edgora.lab.benchmarks.transactions import NO_RATE_LIMITS, FundedSenders, NoopTransactions
from edgora.lab.machine import Machine
from edgora.wire.errors import Refused

_WRITE_OCTETS = 150
"""The size of one transaction or etcd put, in bytes."""
_TXS_PER_POST = 64
"""Transactions per POST in the batched runs."""
_CONNECTION_DIVISOR = 4
"""Batched runs divide the number of connections by this, because a node's pool holds 10,000 transactions."""


class LedgerResult(msgspec.Struct, kw_only=True):
    machine: Machine
    seconds: float
    runs: int
    rates: list[WriteRates]
    causes: dict[str, dict[str, float]] | None
    """CPU milliseconds per unbatched transaction, by cause and node half (consensus, API), from a profiling run."""


def bench_ledger(
    connections: int, seconds: float, runs: int, progress: Console, *, against_etcd: bool = False, causes: bool = False
) -> LedgerResult:
    """Run the benchmark and report the medians of `runs` runs. `causes` adds a CPU profile.

    Raises Refused if `connections`, `seconds` or `runs` is not positive, or if etcd or py-spy is needed but missing.
    """
    for name, value in (("connections", connections), ("seconds", seconds), ("runs", runs)):
        if value <= 0:
            raise Refused(f"{name} is {value}; it must be above 0", field=name)
    if causes:
        find_py_spy()  # fail now if py-spy is missing, not after the measurement
    return asyncio.run(_measure(connections, seconds, runs, progress, against_etcd=against_etcd, causes=causes))


async def _measure(
    connections: int, seconds: float, runs: int, progress: Console, *, against_etcd: bool, causes: bool
) -> LedgerResult:
    machine = Machine.measure()
    async with AsyncExitStack() as stack:
        baselines: list[WriteLoad] = []
        if against_etcd:
            baselines.append(EtcdPuts(await stack.enter_async_context(etcd_cluster()), connections, _WRITE_OCTETS))
        nodes = await stack.enter_async_context(
            node_processes(load(None, ["name=bench"]), progress, NO_RATE_LIMITS, allocators=False)
        )
        progress.print("the senders make their deposits", highlight=False)
        senders = await FundedSenders.with_deposits(list(nodes.urls.values()), connections)
        batch_connections = -(-connections // _CONNECTION_DIVISOR)  # rounded up
        unbatched = NoopTransactions(nodes, senders, connections, octets=_WRITE_OCTETS)
        batched = NoopTransactions(
            nodes,
            senders,
            batch_connections,
            octets=_WRITE_OCTETS,
            txs_per_post=_TXS_PER_POST,
            lanes=8,  # per connection; a lane is a numbered sequence of one sender's transactions
        )
        rates = await measure_rates([unbatched, batched, *baselines], machine, seconds, runs, progress)
        by_cause = None
        if causes:
            progress.print("once more, to see where the time goes", highlight=False)
            halves = {part: pids for part, pids in nodes.pids().items() if part in {"consensus", "api"}}
            unbatched_rates = rates[0]
            async with profile_processes(halves) as profile:
                await run_closed_loop(unbatched, seconds, unbatched_rates.per_s)
            by_cause = profile.split_by_cause(unbatched_rates.cpu_ms)
    return LedgerResult(machine=machine, seconds=seconds, runs=runs, rates=rates, causes=by_cause)
