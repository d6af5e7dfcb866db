"""Live consortia for `edgora bench growth`, which measure the platform with a given number of servers and phones.

All nodes run in this process over in-memory links, so that one machine can hold many. As separate processes, each node
would need ten times the memory and half a minute of CPU time to start. No allocators run, so the nodes' own greedy
plan assigns the tasks. Every task is a Sobel filter on one sample picture. The ledgers are kept in /dev/shm if
possible, because one node that waits for the disk would block all nodes in the process.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace as replace_field
from pathlib import Path
from shutil import disk_usage
from tempfile import TemporaryDirectory
from typing import Annotated

import msgspec
from msgspec.structs import replace

from edgora.adapters.chain.contract_abi import interface
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.chain.transactions import signed_transaction
from edgora.adapters.links.memory_links import MemoryNetwork
from edgora.adapters.links.transport import Identity, LinkLimits, Links
from edgora.client import AsyncClient
from edgora.client.kernels import order_for_kernel
from edgora.deploy.launch.embedded import Cluster
from edgora.deploy.reports.run import percentile
from edgora.deploy.scenario import Scenario, load
from edgora.lab.benchmarks.load import sample_picture, spread_clients
from edgora.lab.wallets import new_wallets
from edgora.node.host.gc_tuning import short_gc_pauses
from edgora.ports.clock import Clock
from edgora.wire.errors import EdgoraError, Unavailable
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.ledger.pbft import TrafficClass

_DEPOSIT_WEI = 10**15
_DEPOSIT_TRIES = 3
"""The most times that a phone's deposit is sent."""
_DEPOSIT_TIMEOUT_S = 60
"""How long each try waits for the deposits to reach the ledger."""
_PATIENCE_MS = 120_000
"""The time from a task's offer to its deadline, and the phone's timeout."""
_RAM_DISK = Path("/dev/shm")  # noqa: S108 - only a private subfolder is used
_LOG_OCTETS = 256 * 2**20
"""The free bytes that `_RAM_DISK` needs for each server's log."""


class LoadMetrics(msgspec.Struct, kw_only=True):
    """The result of one load run, live or simulated."""

    servers: Annotated[int, "servers"]
    phones: Annotated[int, "phones"]
    seconds: float
    delivered: int
    failed: int = 0
    delivered_per_s: Annotated[float, "tasks a second"]
    p50_ms: Annotated[float | None, "median ms"]
    """The median latency from submitting the picture to opening the result."""
    blocks: int
    block_ms: Annotated[float, "block ms"]
    """The mean time between blocks."""
    messages: Annotated[float, "messages a block"]
    """Messages between servers per block, excluding transaction gossip."""
    kib: Annotated[float, "KiB a block"]
    """KiB sent between servers per block, including gossip."""
    cpu_ms: Annotated[float | None, "processor ms a task"]
    """CPU milliseconds per delivered task, summed over all servers and phones."""
    views: int
    """The number of view changes, each of which replaces the primary."""


class _CountingNetwork(MemoryNetwork):
    """An in-memory network that counts the messages and bytes between validators."""

    def __init__(self) -> None:
        super().__init__()
        self.messages = self.octets = 0

    def links(self, identity: Identity, clock: Clock, limits: LinkLimits | None = None) -> Links:
        links = super().links(identity, clock, limits)
        send = links.send

        def counting_send(peer: int, traffic: TrafficClass, data: bytes) -> None:
            if traffic is not TrafficClass.GOSSIP:
                self.messages += 1
            self.octets += len(data)
            send(peer, traffic, data)

        links.send = counting_send  # type: ignore[method-assign]
        return links


def uniform_scenario(servers: int) -> Scenario:
    """Return a scenario with `servers` identical servers."""
    # How long after the deadline a result may be filed. The market requires 10 s times (f + 1); f validators may fail.
    file_ms = max(20_000, 10_000 * (max_faulty(servers) + 1))
    scenario = load(None, ["name=bench", f"market.file_ms={file_ms}", f"consortium.nodes={servers}"])
    server = replace(scenario.server(0), policy="greedy")
    return replace(scenario, servers=(server,) * servers)


class LiveConsortium:
    """A live consortium and its phones."""

    def __init__(self, cluster: Cluster, network: _CountingNetwork, phones: Sequence[AsyncClient]) -> None:
        self._cluster = cluster
        self._network = network
        self._phones = phones
        self._order = replace_field(order_for_kernel("sobel", sample_picture(), {}), patience_ms=_PATIENCE_MS)

    async def measure_idle_us(self, seconds: float) -> int:
        """Return the CPU microseconds per second that one server uses without any load."""
        began = time.process_time()
        await asyncio.sleep(seconds)
        return round(1e6 * (time.process_time() - began) / seconds / len(self._cluster.nodes))

    async def measure_steady(self, phones: int, seconds: float) -> LoadMetrics:
        """Measure a closed loop: each of `phones` phones submits its next picture as soon as it has a result.

        After a warm-up, the measurement lasts `seconds`. On a slow machine it goes on until at least one task has
        ended.
        """
        latencies: list[float | None] = []
        running = True
        warmed_up, task_ended = asyncio.Event(), asyncio.Event()

        async def repeat(phone: AsyncClient) -> None:
            while running:
                latencies.append(await self._time_task(phone))
                task_ended.set()
                if len(latencies) >= 2 * phones:  # by now the phones no longer send in lockstep
                    warmed_up.set()

        loops = [asyncio.create_task(repeat(phone)) for phone in self._phones[:phones]]
        await warmed_up.wait()
        latencies.clear()
        task_ended.clear()
        result = await self._measure(phones, latencies, asyncio.gather(asyncio.sleep(seconds), task_ended.wait()))
        running = False
        await asyncio.gather(*loops)
        return result

    async def measure_crowd(self, phones: int, timeout_s: float) -> LoadMetrics:
        """Measure `phones` phones that each submit one task at the same time. A task fails after `timeout_s`."""
        latencies = list[float | None]()

        async def run_phone(phone: AsyncClient) -> None:
            try:
                async with asyncio.timeout(timeout_s):
                    latencies.append(await self._time_task(phone))
            except TimeoutError:
                latencies.append(None)

        return await self._measure(phones, latencies, asyncio.gather(*map(run_phone, self._phones[:phones])))

    async def _time_task(self, phone: AsyncClient) -> float | None:
        """Run one task. Return its latency in milliseconds, or None if it failed."""
        began = time.monotonic()
        try:
            await phone.compute(self._order, patience_ms=_PATIENCE_MS)
        except EdgoraError:
            return None
        return 1000 * (time.monotonic() - began)

    async def _measure(self, phones: int, latencies: Sequence[float | None], period: Awaitable[object]) -> LoadMetrics:
        """Measure the platform until `period` completes. Meanwhile the caller appends task latencies to `latencies`."""
        network = self._network
        node = self._cluster.nodes[0]
        messages_before, octets_before = network.messages, network.octets
        first_height = node.consensus.store.height()
        first_view = (await node.consensus.consensus.status()).view
        cpu_before_s = time.process_time()
        began = time.monotonic()
        await period
        seconds = time.monotonic() - began
        cpu_s = time.process_time() - cpu_before_s
        blocks = max(1, node.consensus.store.height() - first_height)
        delivered = [ms for ms in latencies if ms is not None]
        return LoadMetrics(
            servers=len(self._cluster.nodes),
            phones=phones,
            seconds=round(seconds, 1),
            delivered=len(delivered),
            failed=len(latencies) - len(delivered),
            delivered_per_s=round(len(delivered) / seconds, 2),
            p50_ms=percentile(delivered, 0.5) if delivered else None,
            blocks=blocks,
            block_ms=round(1000 * seconds / blocks, 1),
            messages=round((network.messages - messages_before) / blocks, 1),
            kib=round((network.octets - octets_before) / blocks / 1024, 1),
            cpu_ms=round(1000 * cpu_s / len(delivered), 1) if delivered else None,
            views=(await node.consensus.consensus.status()).view - first_view,
        )


def _ledger_folder(servers: int) -> TemporaryDirectory[str]:
    """Create a temporary folder, in /dev/shm if that has enough space for the logs."""
    in_memory = (
        _RAM_DISK.is_dir() and os.access(_RAM_DISK, os.W_OK) and disk_usage(_RAM_DISK).free > servers * _LOG_OCTETS
    )
    return TemporaryDirectory(prefix="edgora-growth-", dir=_RAM_DISK if in_memory else None)


async def _fund(cluster: Cluster, phones: Sequence[bytes]) -> None:
    """Make a deposit for each phone's address and wait until all nodes see it. Raises Unavailable on timeout."""
    followers = [node.api.follower for node in cluster.nodes]
    for _ in range(_DEPOSIT_TRIES):
        if missing := [phone for phone in phones if not followers[0].market.knows(phone)]:
            await _deposit(cluster, missing)
        with suppress(TimeoutError):
            async with asyncio.timeout(_DEPOSIT_TIMEOUT_S):
                for follower in followers:
                    while not all(map(follower.market.knows, phones)):
                        await follower.wait_for_block()
                return
    raise Unavailable(
        f"not all of {len(phones):,} deposits came within {_DEPOSIT_TRIES} x {_DEPOSIT_TIMEOUT_S} s", fix="run it again"
    )


async def _deposit(cluster: Cluster, phones: Sequence[bytes]) -> None:
    """Send a deposit for each phone.

    Over RPC the transactions are built here. The usual chain client makes ten RPC calls per transaction, which is too
    slow for a thousand phones.
    """
    chain = cluster.chain
    payer = cluster.setup.deployer
    if chain.url is None:  # the chain runs in this process
        await asyncio.gather(*(chain.chain.deposit_for(payer, phone, _DEPOSIT_WEI) for phone in phones))
        return
    market = cluster.setup.genesis.market_address
    remote = RpcChain(chain.url, market)
    calls = [interface().call("depositFor", phone) for phone in phones]
    # The first transaction's fields serve for all of them, except for the nonce and the data.
    fields = await remote.build_tx(payer.address, market, calls[0], _DEPOSIT_WEI)
    for index, call in enumerate(calls):
        await remote.broadcast(signed_transaction(payer, {**fields, "nonce": fields["nonce"] + index, "data": call}))
    await remote.close()


@asynccontextmanager
async def live_consortium(servers: int, phones: int) -> AsyncIterator[LiveConsortium]:
    """Start `servers` identical servers, and `phones` connected phones with a deposit each."""
    network = _CountingNetwork()
    scenario = uniform_scenario(servers)
    with short_gc_pauses(), _ledger_folder(servers) as folder:
        async with Cluster(scenario, Path(folder), network=network, allocators=False) as cluster:
            wallets = new_wallets(phones)
            await _fund(cluster, [wallet.address for wallet in wallets])
            clients = spread_clients(list(cluster.urls.values()), wallets)
            try:
                for client in clients:  # keep the connection setup out of the task latencies
                    await client.connect()
                yield LiveConsortium(cluster, network, clients)
            finally:
                await asyncio.gather(*(client.aclose() for client in clients))
