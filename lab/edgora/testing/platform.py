"""What a test can do with a platform, in virtual time or of processes."""

import asyncio
import os
import tempfile
from abc import abstractmethod
from collections.abc import Callable, Iterator
from functools import cached_property
from pathlib import Path

from edgora.client import Client
from edgora.client.raising import contextmanager
from edgora.node.lies import parse_lie
from edgora.ports.faults import Lie
from edgora.testing.hosted import Hosted
from edgora.wire.errors import Refused

DEPOSIT_WEI = 10**18


class Platform(Hosted):
    """A platform for tests, with play money. It runs inside its `with` block, and leaves no process or ledger behind."""

    @abstractmethod
    async def _stop_node(self, node: int) -> None: ...

    @abstractmethod
    async def _start_node(self, node: int) -> None: ...

    @abstractmethod
    def _set_lie(self, node: int, lie: Lie | None) -> None: ...

    @abstractmethod
    def _start_gateway(self) -> str: ...

    @cached_property
    def edge(self) -> Client:
        """A client with a deposit of one ether. The platform closes it."""
        client = self._exits.enter_context(self.client())
        client.fund(DEPOSIT_WEI)
        return client

    @cached_property
    def gateway_url(self) -> str:
        """The URL of a gateway, which starts at the first use of this. It has a real port, also in virtual time."""
        return self._start_gateway()

    @contextmanager
    def as_default(self) -> Iterator[Path]:
        """In this `with` block, `Client()` and the command line use this platform and a temporary home. Yields that home."""
        with tempfile.TemporaryDirectory(prefix="edgora-home-") as home:
            variables = {"EDGORA_HOME": home, "EDGORA_NODE": " ".join(self.urls)}
            before = {name: os.environ[name] for name in variables if name in os.environ}
            os.environ.update(variables)
            try:
                yield Path(home)
            finally:
                for name in variables:
                    os.environ.pop(name, None)
                os.environ.update(before)

    def stop_node(self, node: int) -> None:
        """End a node as a crash would. It keeps its data."""
        self.run(self._stop_node(self._known(node)))

    def start_node(self, node: int) -> None:
        """Start a node again if it is stopped, and wait until it answers."""
        self.run(self._start_node(self._known(node)))

    def lie(self, node: int, lie: str = "false_result") -> None:
        """Make a node cheat from now on. `lie` is one of those of `edgora node lie`, and "none" ends it."""
        self._set_lie(self._known(node), parse_lie(lie))

    def _known(self, node: int) -> int:
        if type(node) is not int or node not in range(len(self.urls)):
            raise Refused(f"there is no node {node!r}", field="node", fix=f"give 0 to {len(self.urls) - 1}")
        return node

    def sleep(self, seconds: float) -> None:
        """Let time pass on the platform's clock."""
        self.run(asyncio.sleep(seconds))

    def until[T](self, find: Callable[[], T], seconds: float = 600) -> T:
        """Return the first true value of `find`, which may make requests. Fails after `seconds` on the platform's clock."""
        end_s = self.loop.time() + seconds
        while not (found := find()):
            if self.loop.time() >= end_s:
                raise AssertionError(f"it has not happened in {seconds} seconds of the platform's clock")
            self.sleep(0.1)
        return found
