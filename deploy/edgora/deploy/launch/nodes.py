"""Run nodes as processes for benchmarks, chaos runs and tests: start, kill and restart them, and read their CPU time."""

import asyncio
import tempfile
import time
from asyncio.subprocess import PIPE
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, nullcontext, suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path

import httpx2
import msgspec
import psutil
from rich.console import Console

from edgora.adapters.background import BackgroundTasks
from edgora.adapters.child_group import default_group
from edgora.adapters.disk.sqlite_store import SqliteReader
from edgora.adapters.net.loopback import free_port
from edgora.deploy.launch.fork_server import ForkServer, start_fork_server
from edgora.deploy.launch.link_relays import LinkRelays
from edgora.deploy.launch.processes import Services, ensure_local_setup, start_services
from edgora.deploy.launch.readiness import wait_live
from edgora.deploy.launch.supervise import Process, keep_running, start_children, stop_children
from edgora.deploy.scenario import Scenario
from edgora.deploy.setup.run_folder import Setup
from edgora.foundation.decoding import prepared
from edgora.foundation.timeouts import shielded
from edgora.outbound.clients import async_http_client
from edgora.wire import rest
from edgora.wire.errors import Unavailable

_CATCH_UP_TIMEOUT_S = 300.0
"""How long a restarted node may take to catch up."""
_POLL_S = 0.05
"""The interval at which the nodes' status is polled."""


class NodeProcesses:
    """The node and allocator processes of one platform, which keep their data in `folder`.

    `start` takes names such as "node 0". The other methods identify a node by its number.
    """

    def __init__(
        self,
        setup: Setup,
        folder: Path,
        services: Services,
        settings: Mapping[str, str],
        *,
        logs: bool = False,
        forks: ForkServer | None = None,
    ) -> None:
        """With `logs`, each process's stderr goes to a file in `folder` instead of this process's stderr."""
        self.genesis = setup.genesis
        self.urls = {i: endpoint.public_url for i, endpoint in enumerate(setup.endpoints)}
        self.positions_m = {
            i: (server.x_m, server.y_m) for i, server in enumerate(map(setup.scenario.server, self.urls))
        }
        """The position of each server, in metres."""
        self.chain_url = services.chain_url
        self.allocator_url = services.allocator_url
        self._folder = folder
        self._services = services
        self._settings = settings
        self._running: dict[str, Process] = {}
        """The running processes by name, such as "node0.api"."""
        self._logs = logs
        self._forks = forks
        self._log_writers = BackgroundTasks()
        self._http = async_http_client(timeout=5)

    async def start(self, *parts: str) -> None:
        """Start nodes and allocators by their keys in `Services.child_factories`, such as "node 0" or "allocator 1"."""
        children = [
            replace(child, environment={**child.environment, **self._settings})
            for part in parts
            for child in self._services.child_factories[part]()
        ]
        errors = PIPE if self._logs else None
        for child, process in zip(
            children, await start_children(children, errors=errors, forks=self._forks), strict=True
        ):
            self._running[child.name] = process
            if process.stderr is not None:
                self._log_writers.start(_append_to_log(process.stderr, self._folder / f"{child.name}.log"))

    def halves(self, index: int) -> Mapping[str, Process]:
        """Return a node's consensus and API processes by name, or an empty mapping if the node was killed."""
        names = [f"node{index}.{half}" for half in ("consensus", "api")]
        return {name: self._running[name] for name in names if name in self._running}

    async def kill(self, index: int) -> None:
        """Kill both processes of a node to simulate a crash."""
        halves = self.halves(index)
        for name, process in halves.items():
            del self._running[name]
            with suppress(ProcessLookupError):  # the process has already exited
                process.kill()
        for process in halves.values():
            await process.wait()

    async def stop(self) -> None:
        await self._http.aclose()
        await stop_children(list(self._running.values()))
        await self._log_writers.stop()

    def open_store(self, index: int) -> SqliteReader:
        """Open a node's block store for reading."""
        return SqliteReader(self._folder / f"node{index}" / "consensus" / "blocks.sqlite", self.genesis.id)

    @cached_property
    def store(self) -> SqliteReader:
        """The block store of node 0."""
        return self.open_store(0)

    def pids(self) -> Mapping[str, Sequence[int]]:
        """Return the process ids, grouped by kind: consensus, api, sandbox, allocators."""
        by_kind = defaultdict[str, list[int]](list)
        for name, process in self._running.items():
            kind = name.partition(".")[2] or "allocators"  # "node0.api" gives "api"; "allocator0" has no dot
            by_kind[kind].append(process.pid)
            if kind == "api":  # the sandboxes that run tasks are its child processes
                by_kind["sandbox"] += [child.pid for child in psutil.Process(process.pid).children(recursive=True)]
        return by_kind

    def cpu_ms(self) -> Mapping[str, float]:
        """Return the CPU milliseconds used so far, by kind of process (see `pids`)."""
        return {kind: sum(map(process_cpu_ms, pids)) for kind, pids in self.pids().items()}

    def memory_mib(self) -> int:
        """Return the largest resident memory of any node process."""
        pids = [pid for kind, pids in self.pids().items() if kind != "allocators" for pid in pids]
        return max(int(psutil.Process(pid).memory_info().rss) for pid in pids) // 2**20

    async def primary(self) -> int:
        """Wait until a node reports an active view, and return the number of that view's primary."""
        while True:
            for status in await self.statuses():
                if status.view_active:
                    return status.primary
            await asyncio.sleep(_POLL_S)

    async def restart(self, index: int) -> float:
        """Restart a killed node and return the seconds that it takes to catch up.

        The node has caught up when its API serves every block that the others had committed at the restart.
        """
        height = max((status.committed_height for status in await self.statuses()), default=0)
        began = time.monotonic()
        await self.start(f"node {index}")
        while not any(s.server == index and s.follower_height >= height for s in await self.statuses()):
            if time.monotonic() - began > _CATCH_UP_TIMEOUT_S:
                raise Unavailable(f"node {index} has not come back after {_CATCH_UP_TIMEOUT_S:.0f} s")
            await asyncio.sleep(_POLL_S)
        return round(time.monotonic() - began, 2)

    async def statuses(self) -> Sequence[rest.Status]:
        """Return the status of every node that answers."""
        statuses = []
        for url in self.urls.values():
            try:
                reply = await self._http.get(f"{url}/v1/status")
            except httpx2.HTTPError:
                continue
            if reply.is_success:
                statuses.append(msgspec.json.decode(reply.content, type=prepared(rest.Status)))
        return statuses


async def _append_to_log(stream: asyncio.StreamReader, path: Path) -> None:
    """Append a child process's output to a log file.

    The output comes through a pipe, so logging still works when the child itself can no longer write files.
    """
    with path.open("ab", buffering=0) as file:
        while data := await stream.read(2**16):
            file.write(data)


def process_cpu_ms(pid: int) -> float:
    """Return the CPU milliseconds of a process and its exited children, or 0 if the process is gone."""
    try:
        times = psutil.Process(pid).cpu_times()
    except psutil.Error:
        return 0.0
    # Some systems do not report the children's times.
    children_s = getattr(times, "children_user", 0.0) + getattr(times, "children_system", 0.0)
    return float(1000 * (times.user + times.system + children_s))


@asynccontextmanager
async def node_processes(
    scenario: Scenario,
    progress: Console,
    settings: Mapping[str, str] | None = None,
    *,
    allocators: bool = True,
    folder: Path | None = None,
    relays: LinkRelays | None = None,
    accept_jobs: bool = False,
) -> AsyncIterator[NodeProcesses]:
    """Start the scenario's platform on free ports, and yield it once every server is live.

    `settings` holds environment variables that override the defaults of the started processes.

    With `allocators=False` no allocator is started, and every round uses the nodes' own greedy plan. With
    `accept_jobs`, the first one also solves and trains by REST.

    `folder` keeps the ledgers and logs. With None, the ledgers go to a temporary folder and the logs to stderr.

    `relays` carries the connections between nodes; None connects them directly.
    """
    directory = tempfile.TemporaryDirectory(prefix="edgora-bench-") if folder is None else nullcontext(str(folder))
    with directory as name, ExitStack() as stack:
        logs = folder is not None
        folder = Path(name)
        forks = start_fork_server(default_group(), stack)
        free_ports = msgspec.structs.replace(scenario.ports, api=0)  # 0 asks for free ports
        setup = ensure_local_setup(msgspec.structs.replace(scenario, ports=free_ports), folder)
        start = asyncio.to_thread(
            start_services,
            setup,
            folder,
            stack,
            chain_port=free_port(),
            reroute=relays.reroute if relays else None,
            with_allocators=allocators,
            accept_jobs=accept_jobs,
        )
        starting = asyncio.create_task(start)
        try:
            services = await shielded(starting)
        finally:  # a thread cannot be cancelled, and what it starts has to be on the stack before that closes
            await asyncio.wait([starting])
        nodes = NodeProcesses(
            setup, folder, services, {"EDGORA_LOG_LEVEL": "WARNING", **(settings or {})}, logs=logs, forks=forks
        )
        chain = services.backing.get("the chain")
        restarts = BackgroundTasks()
        if chain is not None:
            restarts.start(keep_running("the chain", chain.run, progress.print))
        async with relays or nullcontext():
            try:
                parts = [part for part in services.child_factories if allocators or part.startswith("node")]
                await nodes.start(*parts)
                await wait_live(list(nodes.urls.values()))
                yield nodes
            finally:
                await restarts.stop()
                await nodes.stop()
