"""A platform of real processes for blocking tests."""

import asyncio
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import httpx2
from rich.console import Console

from edgora.adapters.chain.anvil_chain import find_anvil, install_anvil
from edgora.client import Wallet
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.launch.play_gateway import play_gateway
from edgora.deploy.launch.supervise import lie_file
from edgora.deploy.scenario import load
from edgora.deploy.setup.runtimes import install_offered
from edgora.node.lies import LieFile
from edgora.outbound.clients import async_http_client
from edgora.ports.faults import Lie
from edgora.testing.keys import check_keys
from edgora.testing.platform import Platform
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Refused, Unavailable

_KEYS = "market.*", "consensus.*", "consortium.*", "work.*", "servers", "servers.*", "paced", "policy", "seed"
_ALLOCATOR_START_S = 300
"""At its first start on a machine, it compiles its solvers."""
_LOG_LINES = 20


class ProcessPlatform(Platform):
    """Nodes as processes on free ports, with real consensus, and the contract on anvil."""

    folder: Path
    """The temporary folder with the logs, and the nodes' homes `node0`, `node1` and so on."""

    def __init__(self, *keys: str, allocators: bool = False) -> None:
        """`keys` change the scenario, as `--set` does. With `allocators`, each node has one, and else plans greedily."""
        self._scenario = load(None, ["faults.allowed=true", *check_keys(keys, _KEYS, "a test's platform of processes")])
        if self._scenario.policy and not allocators:
            detail = f"policy {self._scenario.policy} needs an allocator"
            raise Refused(detail, field="allocators", fix="give allocators=True")
        self._has_allocators, self._progress = allocators, Console(stderr=True)
        super().__init__(asyncio.new_event_loop())

    def _install(self) -> None:
        if find_anvil() is None:
            install_anvil(self._progress.print)
        install_offered(self._progress)

    @asynccontextmanager
    async def _running(self) -> AsyncIterator[None]:
        with tempfile.TemporaryDirectory(prefix="edgora-") as name:  # pytest's paths are too long for sockets
            self.folder = Path(name)
            nodes = node_processes(
                self._scenario, self._progress, allocators=self._has_allocators, folder=self.folder, accept_jobs=True
            )
            try:
                async with nodes as self._nodes:
                    if self._has_allocators:
                        await self._wait_for_allocator()
                    yield
            except Unavailable as error:
                error.add_note(self.logs())
                raise

    async def _wait_for_allocator(self) -> None:
        async with async_http_client() as http:
            for _ in range(_ALLOCATOR_START_S * 5):
                with suppress(httpx2.TransportError):
                    if (await http.get(f"{self.allocator_url}/readyz")).is_success:
                        return
                await asyncio.sleep(0.2)
        raise Unavailable(f"the allocator was not ready within {_ALLOCATOR_START_S} s")

    @property
    def urls(self) -> list[str]:
        return list(self._nodes.urls.values())

    @property
    def genesis(self) -> Genesis:
        return self._nodes.genesis

    @property
    def chain_url(self) -> str:
        """The chain's JSON-RPC URL."""
        return self._nodes.chain_url

    @property
    def allocator_url(self) -> str:
        """The URL of the first node's allocator."""
        if self._nodes.allocator_url is None:
            raise Refused("this platform has no allocator", field="allocators", fix="give allocators=True")
        return self._nodes.allocator_url

    def logs(self) -> str:
        """Return the last lines of each process's log."""
        return "\n".join(
            f"{path.stem}: {line}"
            for path in sorted(self.folder.glob("*.log"))
            for line in path.read_text("utf-8", "replace").splitlines()[-_LOG_LINES:]
        )

    def wallet(self) -> Wallet:
        return Wallet.generate()

    async def _stop_node(self, node: int) -> None:
        await self._nodes.kill(node)

    async def _start_node(self, node: int) -> None:
        if not self._nodes.halves(node):
            await self._nodes.restart(node)

    def _set_lie(self, node: int, lie: Lie | None) -> None:
        LieFile(lie_file(self.folder / f"node{node}")).choose(lie)

    def _start_gateway(self) -> str:
        return self._exits.enter_context(
            self.entered(play_gateway(0, self.urls, self.genesis.id, self._progress.print))
        )
