"""`edgora bench distance`: whether a user's tasks and channels go to the near server, in Python and in JavaScript.

Each client is a process of its own, as a user's is, and knows of earlier ones only by its home folder.
"""

import asyncio
import os
import shutil
import sys
import tempfile
import time
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Annotated, NamedTuple

import msgspec
from rich.console import Console

import edgora
from edgora.compute.runtimes.classic.engine import assemble
from edgora.foundation.decoding import prepared
from edgora.lab.benchmarks.work.distant_platform import UserLinks, distant_platform
from edgora.wire.errors import Broken

_NEAR, _NEXT = 2, 1
"""Where the user is, and moves to. Neither is server 0, which leads, has the faucet, and wins ties."""
_NEAR_FIRST, _NEAR_LAST = (2, 3, 0, 1), (3, 0, 1, 2)
_PAUSE_S = 0.2
_IDLE_PROGRAM = '(module (memory (export "memory") 1) (func (export "_start")))'


class DistanceSizes(NamedTuple):
    starts: int = 5
    calls: int = 15
    file_bytes: int = 3_000_000
    stay_s: float = 10
    """How long the user works before it moves."""
    patience_s: float = 60
    """How long after a move the user may still be followed."""


class Clients(NamedTuple):
    """Where the clients' code comes from. The servers always run this installation's."""

    environment: Mapping[str, str] = {}
    javascript: Path = Path(edgora.__file__).with_name("js")


class Figure(msgspec.Struct):
    value: float | None
    """None if a user who moved was not followed."""
    near_share: float
    """The share of the measured tasks or calls that went to the near server."""
    ratio: float | None = None
    """For a first task, the time over that with only the near URL."""

    def __str__(self) -> str:
        if self.value is None:
            return "not followed"
        ratio = "" if self.ratio is None else f" ({self.ratio:.2f} times)"
        return f"{self.value:,g}{ratio}" + ("" if self.near_share == 1 else f", {1 - self.near_share:.0%} far")


class DistanceRow(msgspec.Struct):
    name: str
    what: Annotated[str, "near one of four servers"]
    python: Annotated[Figure, "Python"]
    javascript: Annotated[Figure | None, "JavaScript"]
    """None if Node is not installed."""


class _Call(msgspec.Struct):
    ms: float
    server: int | None


_ROWS = {
    "near only": "a first task with only the near URL, median ms",
    "near first": "with four URLs, the near one first",
    "near last": "with four URLs, the near one last",
    "channel": "a channel's call with the near URL last, median ms",
    "file": "the same with a file that a far server has, and the near URL first",
    "tasks follow": "seconds until tasks follow a user who moves",
    "channel follows": "seconds until a channel follows",
}


def bench_distance(sizes: DistanceSizes, progress: Console) -> list[DistanceRow]:
    async def measure() -> list[DistanceRow]:
        async with distant_platform(progress) as links:
            return await measure_clients(links, sizes, Clients(), progress)

    return asyncio.run(measure())


async def measure_clients(
    links: UserLinks, sizes: DistanceSizes, clients: Clients, progress: Console
) -> list[DistanceRow]:
    here = Path(__file__)
    programs = {"Python": [sys.executable, "-P", str(here.with_name("distant_user.py"))]}
    if node := shutil.which("node"):
        script = str(here.with_name("distant_user.mjs"))
        programs["JavaScript"] = [node, script, str(clients.javascript)]
    found = {}
    for language, program in programs.items():
        progress.print(f"a user of {language}")
        with tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder:
            user = _User(links, sizes, program, clients.environment, Path(folder), has_command=language == "Python")
            found[language] = await user.measure()
    return [
        DistanceRow(name, what, found["Python"][name], found.get("JavaScript", {}).get(name))
        for name, what in _ROWS.items()
    ]


class _User:
    def __init__(
        self,
        links: UserLinks,
        sizes: DistanceSizes,
        program: Sequence[str],
        environment: Mapping[str, str],
        folder: Path,
        *,
        has_command: bool,
    ) -> None:
        self._links, self._sizes, self._program, self._folder = links, sizes, program, folder
        self._environment = {**os.environ, **environment, "EDGORA_HOME": str(folder / "home")}
        self._has_command, self._log = has_command, folder / "client.log"
        (folder / "data").write_bytes(os.urandom(sizes.file_bytes))
        (folder / "idle.wasm").write_bytes(assemble(_IDLE_PROGRAM))
        (folder / "matrices.json").write_text('{"a": [[2]], "b": [[3]]}')

    async def measure(self) -> dict[str, Figure]:
        self._links.move_to(_NEAR)
        await self._first_task(_NEAR_FIRST)  # from now on the user has a key and a deposit
        figures = await self._first_tasks()
        figures["channel"] = await self._channel_calls("channel", _NEAR_LAST)
        async with self._client("file", _NEAR_LAST[:1]) as client:
            await self._call(client)
        figures["file"] = await self._channel_calls("file", _NEAR_FIRST)
        return figures | {"tasks follow": await self._move("tasks"), "channel follows": await self._move("channel")}

    async def _first_tasks(self) -> dict[str, Figure]:
        orders = {"near only": (_NEAR,), "near first": _NEAR_FIRST, "near last": _NEAR_LAST}
        calls: dict[str, list[_Call]] = {name: [] for name in orders}
        for _ in range(self._sizes.starts):  # in turns, so that a change of the host's speed meets all alike
            for name, servers in orders.items():
                calls[name].append(await self._first_task(servers))
        base_ms = median(call.ms for call in calls["near only"])
        return {name: _summary(calls[name], None if name == "near only" else base_ms) for name in orders}

    async def _first_task(self, servers: Sequence[int]) -> _Call:
        """Time a new process from its first connection to its result."""
        links = self._links
        links.connected_s.clear()
        nodes = [f"--node={links.urls[server]}" for server in servers]
        command = [str(Path(sys.executable).with_name("edgora")), "submit", "--kernel=matmul", "matrices.json"]
        nodes.append(
            f"--genesis-id={links.genesis_id}"
        )  # a returning user has a pin, which loopback URLs do not enforce
        starting = self._process([*command, "--json", *nodes]) if self._has_command else self._client("tasks", servers)
        async with starting as client:
            await self._next_line(client)
            return _Call(1000 * (time.perf_counter() - links.connected_s[0]), links.source)

    async def _channel_calls(self, kind: str, servers: Sequence[int]) -> Figure:
        async with self._client(kind, servers) as client:
            await self._call(client)  # opens the channel
            return _summary([await self._call(client) for _ in range(self._sizes.calls)])

    async def _move(self, kind: str) -> Figure:
        """Return the time from a move to the first answer from the server that is near then."""
        self._links.move_to(_NEAR)
        async with self._client(kind, _NEAR_FIRST) as client:
            await self._call(client)
            began_s = time.perf_counter()
            while time.perf_counter() - began_s < self._sizes.stay_s:
                await self._call(client)
            self._links.move_to(_NEXT)
            moved_s = time.perf_counter()
            while (await self._call(client)).server != _NEXT:
                if time.perf_counter() - moved_s > self._sizes.patience_s:
                    return Figure(None, 0)
            return Figure(round(time.perf_counter() - moved_s, 1), 1)

    async def _call(self, client: Process) -> _Call:
        await asyncio.sleep(_PAUSE_S)
        call = msgspec.json.decode(await self._next_line(client), type=prepared(_Call))
        return call if call.server is not None else _Call(call.ms, self._links.source)

    async def _next_line(self, client: Process) -> bytes:
        if client.stdin is None or client.stdout is None:
            raise Broken("a client has no pipes")
        client.stdin.write(b"\n")
        if not (line := await client.stdout.readline()):
            raise Broken(f"a client has ended without a result: {self._log.read_text()}")
        return line

    def _client(self, kind: str, servers: Sequence[int]) -> AbstractAsyncContextManager[Process]:
        return self._process([*self._program, kind, "data", *(self._links.urls[server] for server in servers)])

    @asynccontextmanager
    async def _process(self, words: Sequence[str]) -> AsyncIterator[Process]:
        with self._log.open("wb") as log:
            client = await asyncio.create_subprocess_exec(
                *words, stdin=PIPE, stdout=PIPE, stderr=log, cwd=self._folder, env=self._environment
            )
        try:
            yield client
            if client.stdin is not None:
                client.stdin.close()  # which tells the client to end
            rest, _ = await client.communicate()
            if client.returncode:
                raise Broken(f"a client has failed: {self._log.read_text()}{rest.decode(errors='replace')}")
        finally:
            with suppress(ProcessLookupError):
                client.kill()
            await client.wait()


def _summary(calls: Sequence[_Call], base_ms: float | None = None) -> Figure:
    ms, near = median(call.ms for call in calls), sum(call.server == _NEAR for call in calls)
    return Figure(round(ms), near / len(calls), None if base_ms is None else round(ms / base_ms, 2))
