"""`edgora bench retention`: whether a platform grows, in runs whose clocks are fast (observing.md).

The processes of `edgora up` idle with the one timer that makes them write, that of adverts, 60 times as fast. A month
does not fit into that, so one node's stores also go through idle days and a load in ledger time (`history`).
"""

import asyncio
import tempfile
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Annotated

import msgspec
import psutil
from rich.console import Console

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.disk.sqlite_store import SqliteReader
from edgora.deploy.launch.nodes import NodeProcesses, node_processes, process_cpu_ms
from edgora.deploy.scenario import load
from edgora.lab.benchmarks.history import LedgerWriter
from edgora.node.host.settings import AdvertSettings
from edgora.outbound.clients import async_http_client

_SAMPLES = 5
_FAST_ADVERT_MS = 10_000
"""The shortest life that an advert may have."""
_FAST_CHECKPOINT = 16
"""Blocks between snapshots, so that a short run sees several."""
_RENEWAL_MS = AdvertSettings().valid_ms // 2
_DAY_MS = 86_400_000


class PlatformSample(msgspec.Struct, kw_only=True):
    """The whole platform after it has idled for `hours` by the adverts' clock."""

    hours: Annotated[float, "hours"]
    height: Annotated[int, "height"]
    stored_blocks: Annotated[int, "stored blocks"]
    """Of node 0."""
    disk_kib: Annotated[int, "disk, KiB"]
    """The whole folder, without logs."""
    log_bytes: Annotated[int, "logs, bytes"]
    chain_blocks: Annotated[int, "chain blocks"]
    chain_writes: Annotated[int, "chain writes"]
    """The samples so far at which the chain's state had been written again."""
    metrics: Annotated[int, "metrics"]
    """The series of node 0."""
    memory_mib: Annotated[int, "memory, MiB"]
    """Of all processes, the chain and Redis among them."""
    cores: Annotated[float, "cores"]
    """The processor time of all processes since the last sample, divided by the real time."""


class LedgerSample(msgspec.Struct, kw_only=True):
    """One node's stores after `days` of ledger time."""

    days: Annotated[float, "days"]
    tasks: Annotated[int, "tasks"]
    height: Annotated[int, "height"]
    stored_blocks: Annotated[int, "stored blocks"]
    disk_kib: Annotated[int, "disk, KiB"]
    memory_mib: Annotated[int, "memory, MiB"]


class RetentionResult(msgspec.Struct, kw_only=True):
    platform: list[PlatformSample]
    idle: list[LedgerSample]
    busy: list[LedgerSample]
    history_bytes: int
    """The limit under which `busy` ran."""


def bench_retention(seconds: int, days: int, tasks: int, history_bytes: int, progress: Console) -> RetentionResult:
    """A part whose size is 0 is left out."""
    result = RetentionResult(platform=[], idle=[], busy=[], history_bytes=history_bytes)
    with tempfile.TemporaryDirectory(prefix="edgora-retention-") as folder:
        if seconds:
            progress.print(f"bench retention: a platform idles for {seconds} s", highlight=False)
            result.platform += asyncio.run(_idle_platform(Path(folder, "platform"), seconds, progress))
        Path(folder, "ledger").mkdir()
        with closing(LedgerWriter(Path(folder, "ledger"), history_bytes)) as writer:
            if days:
                progress.print(f"bench retention: a ledger idles for {days} days", highlight=False)
                result.idle += idle_days(writer, days)
            if tasks:
                progress.print(f"bench retention: it settles {tasks:,} tasks", highlight=False)
                result.busy += load_with_tasks(writer, tasks)
    return result


def idle_days(writer: LedgerWriter, days: int) -> Iterator[LedgerSample]:
    for _ in range(_SAMPLES):
        for _ in range(days * _DAY_MS // _RENEWAL_MS // _SAMPLES):
            writer.idle(_RENEWAL_MS)
        yield _ledger_sample(writer)


def load_with_tasks(writer: LedgerWriter, tasks: int) -> Iterator[LedgerSample]:
    before = writer.settled_tasks
    for sample in range(1, _SAMPLES + 1):
        while writer.settled_tasks < before + tasks * sample // _SAMPLES:
            writer.write_block()
        yield _ledger_sample(writer)


def _ledger_sample(writer: LedgerWriter) -> LedgerSample:
    return LedgerSample(
        days=round((writer.last_header.time_ms - writer.genesis.time_ms) / _DAY_MS, 2),
        tasks=writer.settled_tasks,
        height=writer.last_header.height,
        stored_blocks=_stored_blocks(writer.store),
        disk_kib=_bytes_of(writer.folder, "*") // 1024,
        memory_mib=psutil.Process().memory_info().rss // 2**20,
    )


def _stored_blocks(store: SqliteReader) -> int:
    return len(store.roots(0, store.height()))


def _bytes_of(folder: Path, pattern: str) -> int:
    total = 0
    for file in folder.rglob(pattern):
        with suppress(FileNotFoundError):  # the platform runs meanwhile
            total += file.stat().st_size
    return total


async def _idle_platform(folder: Path, seconds: int, progress: Console) -> list[PlatformSample]:
    scenario = load(None, ["name=bench", f"consensus.checkpoint_every={_FAST_CHECKPOINT}"])
    settings = {"EDGORA_ADVERT__VALID_MS": str(_FAST_ADVERT_MS), "EDGORA_LOG_LEVEL": "INFO"}
    step_s, samples = seconds / _SAMPLES, list[PlatformSample]()
    async with node_processes(scenario, progress, settings, folder=folder) as nodes:
        state_times: set[int] = set()
        for number in range(1, _SAMPLES + 1):
            cpu_before_ms = sum(process_cpu_ms(process.pid) for process in _processes())
            await asyncio.sleep(step_s)
            cpu_ms = sum(process_cpu_ms(process.pid) for process in _processes()) - cpu_before_ms
            state_times.add((folder / "anvil.json").stat().st_mtime_ns)
            log_bytes = _bytes_of(folder, "*.log")
            samples.append(
                PlatformSample(
                    hours=round(number * step_s * 2 * _RENEWAL_MS / _FAST_ADVERT_MS / 3600, 2),
                    height=nodes.store.height(),
                    stored_blocks=_stored_blocks(nodes.store),
                    disk_kib=(_bytes_of(folder, "*") - log_bytes) // 1024,
                    log_bytes=log_bytes,
                    chain_blocks=await _chain_blocks(nodes),
                    chain_writes=len(state_times) - 1,
                    metrics=await _count_series(nodes),
                    memory_mib=sum(process.memory_info().rss for process in _processes()) // 2**20,
                    cores=round(cpu_ms / 1000 / step_s, 3),
                )
            )
    return samples


def _processes() -> list[psutil.Process]:
    children: list[psutil.Process] = psutil.Process().children(recursive=True)
    return children


async def _chain_blocks(nodes: NodeProcesses) -> int:
    chain = RpcChain(nodes.chain_url, nodes.genesis.market_address)
    try:
        return (await chain.latest()).number
    finally:
        await chain.close()


async def _count_series(nodes: NodeProcesses) -> int:
    async with async_http_client(timeout=30) as http:
        reply = await http.get(f"{nodes.urls[0]}/metrics")
    return sum(not line.startswith("#") for line in reply.text.splitlines())
