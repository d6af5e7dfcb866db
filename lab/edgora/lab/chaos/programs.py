"""The heavy part of the load: users who run a program of about a second on a private file, and check all of its output.

The output is large enough to travel as a file. Every other run asks for `verify`, so that more servers fetch the file.
A run that fails is repeated. That is no loss, unless it still fails once everything is healed.
"""

import asyncio
import random
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from functools import cache
from itertools import count
from pathlib import Path
from typing import Any

import httpx2
import msgspec

from edgora.client import AsyncClient, Wallet
from edgora.client.network.steps import Tell
from edgora.client.programs.program import Program
from edgora.compute.runtimes.classic.engine import assemble
from edgora.foundation.decoding import prepared
from edgora.outbound.clients import async_http_client
from edgora.wire import rest
from edgora.wire.errors import EdgoraError

_FACTOR = 6364136223846793005
_ROUNDS = 400_000_000
_FUEL_PER_ROUND = 24
_FILE_BYTES = 4 * 2**20 + 1_000
_MARK = b"the plaintext of a private file"
_MARK_EVERY = 1_024
_RUNS_PER_FILE = 2
_DEPOSIT_WEI = 10**17
_PATIENCE_MS = 120_000
_RECOVERY_S = 150.0
"""For how long after healing a failed run is tried again."""
_RETRY_S = 1.0
_POLL_S = 0.05


class ProgramTally(msgspec.Struct, kw_only=True):
    right: int = 0
    """The runs whose output was checked and found right."""
    repeated: dict[str, int] = {}
    """The runs that failed and were tried again, by error."""
    killed_mid_run: int = 0
    """How often a server was killed while it was computing one."""


@cache
def _module() -> bytes:
    return assemble(Path(__file__).with_name("copy.wat").read_text())


def copy_program(file: Path, rounds: int = 0, *, public: bool = False, **options: Any) -> Program:
    """Return a program that prints `copy_output`. `options` are those of `Program`."""
    options.setdefault("public_files" if public else "files", {"data": file})
    return Program(_module(), rounds.to_bytes(8, "little"), **options)


def copy_output(content: bytes, rounds: int = 0) -> bytes:
    return pow(_FACTOR, rounds, 2**64).to_bytes(8, "little") + content


def find_plaintext(homes: Collection[Path], mark: bytes = _MARK) -> Iterator[str]:
    """Yield a loss for each file below these folders that has `mark` in it."""
    for path in (path for home in homes for path in home.rglob("*") if path.is_file()):
        with suppress(FileNotFoundError):  # the node is running
            if mark in path.read_bytes():
                yield f"{path} has plaintext of a private file"


class ProgramLoad:
    def __init__(
        self, urls: Mapping[int, str], users: int, seed: int, folder: Path, report: Callable[[str], None]
    ) -> None:
        """The users' files are written to `folder`."""
        self._urls, self._seed, self._folder, self._report = urls, seed, folder, report
        self.wallets = [Wallet.generate() for _ in range(users)]
        self.tasks: list[str] = []
        """The ids of all accepted tasks."""
        self.tally, self.losses = ProgramTally(), list[str]()
        self._newest_task: dict[int, str] = {}
        self._funded = [asyncio.Event() for _ in range(users)]
        self._healed_at: float | None = None

    async def until_funded(self) -> None:
        for funded in self._funded:
            await funded.wait()

    def healed(self) -> None:
        """Let each user end with the run that is under way."""
        self._healed_at = time.monotonic()

    async def run(self) -> None:
        await asyncio.gather(*map(self._use, range(len(self.wallets))))

    async def _use(self, user: int) -> None:
        def on_progress(tell: Tell) -> None:
            if tell.stage == "task":
                self.tasks.append(tell.sentence)
                self._newest_task[user] = tell.sentence

        rng, path = random.Random(f"chaos programs {self._seed} {user}"), self._folder / f"user{user}.data"
        urls = list(self._urls.values())
        async with AsyncClient(urls, self.wallets[user]) as client:
            await client.fund(_DEPOSIT_WEI)
        self._funded[user].set()
        for number in count():
            content = b"".join(_MARK + rng.randbytes(_MARK_EVERY) for _ in range(_FILE_BYTES // _MARK_EVERY))
            path.write_bytes(content)
            first = (user + number) % len(urls)  # files go to the first node
            async with AsyncClient(urls[first:] + urls[:first], self.wallets[user], on_progress=on_progress) as client:
                for again in range(_RUNS_PER_FILE):
                    await self._run_until_done(client, path, content, _ROUNDS + again, verify=bool(again))
                    if self._healed_at is not None:
                        return

    async def _run_until_done(
        self, client: AsyncClient, path: Path, content: bytes, rounds: int, *, verify: bool
    ) -> None:
        fuel_limit, output_bytes = _FUEL_PER_ROUND * rounds, len(content) + 8
        while True:
            try:
                program = copy_program(path, rounds, verify=verify, fuel_limit=fuel_limit, output_bytes=output_bytes)
                result = (await client.run(program, patience_ms=_PATIENCE_MS)).check()
            except EdgoraError as error:
                self._report(f"a program is run again: {error.detail}")
                self.tally.repeated = dict(Counter(self.tally.repeated) + Counter([error.code]))
                if self._healed_at is not None and time.monotonic() - self._healed_at > _RECOVERY_S:
                    self.losses.append(f"after all faults a program with a file still fails: {error.detail}")
                    return
                await asyncio.sleep(_RETRY_S)
            else:
                if result.stdout == copy_output(content, rounds):
                    self.tally.right += 1
                else:
                    self.losses.append(f"task 0x{result.task.hex()} delivered a wrong output")
                return

    async def until_running(self, nodes: Collection[int]) -> int:
        """Return the first of `nodes` that says that it is computing a program."""
        async with async_http_client(timeout=1) as http:
            while True:
                for task, node in [(task, node) for task in self._newest_task.values() for node in nodes]:
                    with suppress(httpx2.HTTPError):
                        reply = (await http.get(f"{self._urls[node]}/v1/tasks/{task}/progress")).raise_for_status()
                        progress = msgspec.json.decode(reply.content, type=prepared(rest.TaskProgress))
                        if progress.server == node and progress.stage == "running" and progress.fuel:
                            return node
                await asyncio.sleep(_POLL_S)
