"""One run of `edgora bench calls --part crowds`: a script that starts `edgora up`, uses it, and prints its figures as JSON.

The Python of another release runs this file too, so it imports only names that every release from 0.10.0 on has.
"""

import asyncio
import json
import os
import runpy
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import msgspec
import psutil
from rich.console import Console

from edgora.client import AsyncClient, Journal, Wallet
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.deploy.scenario import Scenario, load
from edgora.lab.benchmarks.nodes import node_processes
from edgora.wire.errors import Broken

DELAY_MS = 50
_DEPOSIT_WEI = 10**18
_DRAWS_S = 0.4
"""The draws for a turn's last results must not fall into the other release's turn."""
_COMMAND = sys.executable, "-c", "from edgora.cli import main; main()"
_Call = Callable[[int], Awaitable[object]]


class CrowdSizes(NamedTuple):
    lone_calls: int = 50
    concurrent_calls: int = 200
    clients: int = 32
    seconds: float = 10
    channel_calls: int = 5_000
    has_allocators: bool = True
    is_unchecked: bool = False
    """Whether the clients give `verify=False`. Otherwise they have their release's defaults."""


class Apart(Scenario, frozen=True):
    """A scenario with a delay between all servers. `enforce` would add one too, but it also slows the servers down."""

    def delays_ms(self, index: int) -> tuple[int, ...]:
        return tuple(DELAY_MS * (peer != index) for peer in range(self.consortium.nodes))


def _client(sizes: CrowdSizes, *arguments: Any, **options: Any) -> AsyncClient:
    client = AsyncClient(*arguments, **options)
    return client.limited(verify=False) if sizes.is_unchecked else client


def trivial_in(folder: Path) -> Callable[[int], int]:
    """Return a function of a user's script. One of this module would be sent along with the whole package."""
    (folder / "script.py").write_text("def trivial(n):\n    return n + 1\n")
    trivial: Callable[[int], int] = runpy.run_path(str(folder / "script.py"))["trivial"]
    return trivial


@contextmanager
def _platform(folder: Path, *, allocators: bool = True) -> Iterator[list[str]]:
    with started_up(folder, sys.executable, allocators=allocators) as (_, where):
        yield where["nodes"]


@contextmanager
def started_up(folder: Path, python: str, *, allocators: bool) -> Iterator[tuple[int, dict[str, Any]]]:
    """Run this Python's `edgora up` on free ports. Yield its process id, and the addresses that it prints."""
    free_ports = [f"--set=ports.{name}=0" for name in ("api", "board", "gateway")]
    words = [python, *_COMMAND[1:], "up", "--json", "--folder", str(folder / "run"), *free_ports]
    words += [] if allocators else ["--no-allocators"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as up:
        try:
            printed = ""
            for line in up.stdout or ():
                printed += line
                if line.startswith("}") or (printed == line and line.endswith("}\n")):
                    break
            if "nodes" not in (document := json.loads(printed or "{}")):
                raise Broken(f"`edgora up` did not start: {printed}")
            yield up.pid, document
        finally:
            up.terminate()


def _cpu_ms() -> dict[str, float]:
    """Return the processor time so far, by kind of process."""
    spent = defaultdict[str, float](float, client=1000 * time.process_time())
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            words = " ".join(process.cmdline())
            seconds = sum(process.cpu_times()[:4])  # user and system, its own and its exited children's
            kinds = {"node.consensus_app": "consensus", "node.app": "api", "edgora.compute": "sandbox"}
            spent[next((kinds[key] for key in kinds if key in words), "others")] += 1000 * seconds
    return spent


async def _ms(call: _Call, number: int) -> float:
    began = time.perf_counter()
    if await call(number) != number + 1:
        raise Broken("a result differs from that of CPython")
    return 1000 * (time.perf_counter() - began)


async def _one_by_one(call: _Call, count: int) -> tuple[float, int]:
    return median([await _ms(call, number) for number in range(count)]), count


async def _all_at_once(call: _Call, count: int) -> tuple[float, int]:
    began = time.perf_counter()
    await asyncio.gather(*(_ms(call, number) for number in range(count)))
    return 1000 * (time.perf_counter() - began), count


async def _rate(callers: Sequence[_Call], seconds: float) -> tuple[float, int]:
    """Each caller waits for an answer before its next call."""

    async def count(call: _Call) -> int:
        done = 0
        while time.perf_counter() < began + seconds:
            await _ms(call, done)
            done += 1
        return done

    began = time.perf_counter()
    calls = sum(await asyncio.gather(*map(count, callers)))
    return calls / (time.perf_counter() - began), calls


async def _measured(work: Awaitable[tuple[float, int]]) -> dict[str, Any]:
    before = _cpu_ms()
    figure, calls = await work
    return {"figure": figure, "cpu_ms": {kind: (ms - before[kind]) / calls for kind, ms in _cpu_ms().items()}}


async def _one_user(urls: list[str], folder: Path, sizes: CrowdSizes) -> dict[str, Any]:
    trivial, rows = trivial_in(folder), {}
    async with _client(sizes, urls, Wallet.generate(), journal=Journal(folder / "journal")) as edge:
        await edge.fund(_DEPOSIT_WEI)
        call = partial(edge.call, trivial)
        await _one_by_one(call, sizes.lone_calls // 5)
        rows["lone"] = await _measured(_one_by_one(call, sizes.lone_calls))
        rows["concurrent"] = await _measured(_all_at_once(call, sizes.concurrent_calls))
        async with edge.channel(trivial) as near:
            await near(0)
            rows["waiting channel"] = await _measured(_rate([near], sizes.seconds / 3))
            rows["busy channel"] = busy = await _measured(_all_at_once(near, sizes.channel_calls))
            busy["figure"] = 1000 * sizes.channel_calls / busy["figure"]
    return rows


@asynccontextmanager
async def _crowd(urls: list[str], folder: Path, sizes: CrowdSizes) -> AsyncIterator[Sequence[_Call]]:
    """Each user has its own key, and is near one of the servers. They share the RSA key, which is slow to make."""
    sealing = SealingKey.generate()
    wallets = [Wallet(SigningKey(os.urandom(32)), sealing) for _ in range(sizes.clients)]
    async with AsyncExitStack() as users:
        edges = [
            await users.enter_async_context(_client(sizes, [*urls[n % len(urls) :], *urls[: n % len(urls)]], wallet))
            for n, wallet in enumerate(wallets)
        ]
        await asyncio.gather(*(edge.fund(_DEPOSIT_WEI // 100) for edge in edges))
        trivial = trivial_in(folder)
        callers = [partial(edge.call, trivial) for edge in edges]
        await asyncio.gather(*(call(0) for call in callers))
        yield callers


async def _many_users(urls: list[str], folder: Path, sizes: CrowdSizes) -> dict[str, Any]:
    async with _crowd(urls, folder, sizes) as callers:
        return {"clients": await _measured(_rate(callers, sizes.seconds))}


async def _in_turns(urls: list[str], folder: Path, sizes: CrowdSizes) -> None:
    """For `paired`: answer each line of the input, which names a load, with its figure."""
    journal = Journal(folder / "journal")
    async with _client(sizes, urls, Wallet.generate(), journal=journal) as edge, _crowd(urls, folder, sizes) as callers:
        await edge.fund(_DEPOSIT_WEI)
        call = partial(edge.call, trivial_in(folder))
        while load := (await asyncio.to_thread(sys.stdin.readline)).strip():
            figure, _ = await (_one_by_one(call, sizes.lone_calls) if load == "lone" else _rate(callers, sizes.seconds))
            await asyncio.sleep(_DRAWS_S)
            sys.stdout.write(f"{figure}\n")
            sys.stdout.flush()


async def _far_apart(folder: Path, sizes: CrowdSizes) -> dict[str, Any]:
    scenario = Apart(**msgspec.structs.asdict(load(None, [])))
    async with (
        node_processes(scenario, Console(stderr=True), allocators=sizes.has_allocators) as nodes,
        _client(sizes, list(nodes.urls.values()), Wallet.generate()) as edge,
    ):
        await edge.fund(_DEPOSIT_WEI)
        call = partial(edge.call, trivial_in(folder))
        await call(0)
        return {"apart": await _measured(_one_by_one(call, sizes.lone_calls // 4))}


def _help_ms() -> float:
    began = time.perf_counter()
    subprocess.run([*_COMMAND, "--help"], stdout=subprocess.DEVNULL, check=True)
    return 1000 * (time.perf_counter() - began)


def _main(sizes: CrowdSizes) -> None:
    rows: dict[str, Any] = {"help": {"figure": median(_help_ms() for _ in range(3)), "cpu_ms": {}}}
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as name:
        with _platform(Path(name), allocators=sizes.has_allocators) as urls:
            rows |= asyncio.run(_one_user(urls, Path(name), sizes))
            rows |= asyncio.run(_many_users(urls, Path(name), sizes))
        rows |= asyncio.run(_far_apart(Path(name), sizes))
    json.dump(rows, sys.stdout)


def _main_in_turns(sizes: CrowdSizes) -> None:
    with (
        tempfile.TemporaryDirectory(prefix="edgora-bench-") as name,
        _platform(Path(name), allocators=sizes.has_allocators) as urls,
    ):
        asyncio.run(_in_turns(urls, Path(name), sizes))


if __name__ == "__main__":
    (_main_in_turns if sys.argv[2:] else _main)(CrowdSizes(*json.loads(sys.argv[1])))
