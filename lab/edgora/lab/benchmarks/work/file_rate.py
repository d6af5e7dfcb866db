"""How fast a large file is uploaded, beside `sha256sum`, and how much memory that takes in the client and the nodes."""

import asyncio
import multiprocessing
import os
import random
import shutil
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Annotated, NamedTuple, Self

import msgspec
import psutil

from edgora.client import Client, Journal, Wallet
from edgora.client.network.steps import Tell
from edgora.client.programs.program import Program
from edgora.deploy.launch.nodes import NodeProcesses, process_cpu_ms
from edgora.foundation.fsync import sync
from edgora.lab.benchmarks.work.c_programs import Compiled
from edgora.wire.errors import Broken

_SAMPLE_S = 0.05
_BLOCK_BYTES = 2**20


class FileRate(msgspec.Struct, kw_only=True):
    """A program reads a private file by name, twice. The second time, its client is a new one with the same journal."""

    bytes: Annotated[int, "a file's bytes"]
    sha256sum_s: Annotated[float | None, "`sha256sum`, s"]
    """None if that program is not installed."""
    upload_s: Annotated[float, "upload, s"]
    """From `run` until the server has the whole file on its disk. It includes reading and sealing the file."""
    upload_cpu_s: Annotated[dict[str, float], "the upload's processor time, {}, s"]
    """The processor time of that, in the client and in all API processes."""
    first_s: Annotated[float, "upload and run, s"]
    """From `run` to the result."""
    again_s: Annotated[float, "second run, s"]
    again_uploaded: Annotated[int, "bytes that the second run sent"]
    memory_growth_mb: Annotated[dict[str, float], "more memory, {}, MB"]
    """By kind of process: the most that one's resident memory rose during both runs. A sandbox counts from 0."""


class FileRun(NamedTuple):
    stdout: bytes
    seconds: float
    uploaded: int
    upload_s: float
    client_cpu_s: float
    """Until the end of the upload, like `nodes_cpu_s`."""
    nodes_cpu_s: float


def write_random_file(path: Path, size: int) -> None:
    rng = random.Random(size)
    block = rng.randbytes(_BLOCK_BYTES)
    with path.open("wb") as file:
        for start in range(0, size, _BLOCK_BYTES):
            file.write((rng.randbytes(32) + block)[: min(_BLOCK_BYTES, size - start)])
        file.flush()
        sync(file.fileno())  # or the system would write it while the servers write theirs


class FileUser:
    """A client in a process of its own, so that its memory can be measured, and its threads delay no other client."""

    def __init__(self, pool: ProcessPoolExecutor, pid: int, urls: Sequence[str], folder: Path) -> None:
        self._pool, self.pid, self._urls, self._folder = pool, pid, urls, folder

    @classmethod
    @asynccontextmanager
    async def start(cls, urls: Sequence[str], wallet: Wallet) -> AsyncIterator[Self]:
        spawn = multiprocessing.get_context("spawn")
        with tempfile.TemporaryDirectory(prefix="edgora-bench-") as name, ProcessPoolExecutor(1, spawn) as pool:
            wallet.save(Path(name) / "key")
            yield cls(pool, await asyncio.wrap_future(pool.submit(_own_pid)), urls, Path(name))

    async def run(
        self, module: Path, file: Path, args: Sequence[str], node_pids: Sequence[int] = (), seconds: int | None = None
    ) -> FileRun:
        program = partial(Program, module, args=args, files={file.name: file}, seconds=seconds)
        return await asyncio.wrap_future(self._pool.submit(_run, self._urls, self._folder, program, node_pids))


def _own_pid() -> int:
    """Unlike `os.getpid`, this makes the process import the client first."""
    return os.getpid()


def _run(urls: Sequence[str], folder: Path, program: Callable[[], Program], node_pids: Sequence[int]) -> FileRun:
    def clocks() -> tuple[float, float, float]:
        return time.perf_counter(), time.process_time(), sum(map(process_cpu_ms, node_pids)) / 1000

    def note_upload(tell: Tell) -> None:
        if tell.stage == "uploaded":
            marks.append(clocks())

    journal = Journal(folder / "journal")
    try:
        with Client(urls, Wallet.load(folder / "key"), journal=journal, on_progress=note_upload) as client:
            marks = [clocks()]
            result = client.run(program()).check()
    finally:
        journal.close()
    wall_s, client_s, nodes_s = (end - start for start, end in zip(marks[0], marks[-1], strict=True))
    return FileRun(result.stdout, result.seconds, result.uploaded, wall_s, client_s, nodes_s)


async def measure_file(nodes: NodeProcesses, wallet: Wallet, checksum: Compiled, file: Path) -> FileRate:
    """`wallet` must have a deposit."""
    expected, _ = await asyncio.to_thread(checksum.run_natively, file)  # this also brings the file into the page cache
    sha256sum_s = await asyncio.to_thread(_time_sha256sum, file)
    async with FileUser.start(list(nodes.urls.values()), wallet) as user, _watch_memory(nodes, user.pid) as growth:
        first = await user.run(checksum.module, file, [file.name], nodes.pids()["api"])
        again = await user.run(checksum.module, file, [file.name])
    if first.stdout != expected or again.stdout != expected:
        raise Broken("the file has another checksum on the platform than natively")
    return FileRate(
        bytes=first.uploaded,
        sha256sum_s=sha256sum_s,
        upload_s=round(first.upload_s, 2),
        upload_cpu_s={"client": round(first.client_cpu_s, 2), "api": round(first.nodes_cpu_s, 2)},
        first_s=round(first.seconds, 2),
        again_s=round(again.seconds, 2),
        again_uploaded=again.uploaded,
        memory_growth_mb={kind: round(size / 1e6, 1) for kind, size in growth.items()},
    )


def _time_sha256sum(file: Path) -> float | None:
    program = shutil.which("sha256sum")
    if program is None:
        return None
    began = time.perf_counter()
    subprocess.run([program, file], stdout=subprocess.DEVNULL, check=True)
    return round(time.perf_counter() - began, 2)


@asynccontextmanager
async def _watch_memory(nodes: NodeProcesses, client_pid: int) -> AsyncIterator[Counter[str]]:
    """Yield the largest growth of a process so far, in bytes, by kind."""
    growth, at_start = Counter[str](), dict[int, int]()
    pids = {**nodes.pids(), "client": [client_pid]}

    def sample() -> None:
        for kind in ("client", "api", "consensus", "sandbox"):
            for pid in pids[kind]:
                with suppress(psutil.Error):
                    size = psutil.Process(pid).memory_info().rss
                    growth[kind] = max(
                        growth[kind], size - (0 if kind == "sandbox" else at_start.setdefault(pid, size))
                    )

    async def watch() -> None:
        while True:
            for _ in range(10):
                await asyncio.sleep(_SAMPLE_S)
                sample()
            pids.update(nodes.pids())  # finding the sandboxes costs more than a sample

    sample()
    watcher = asyncio.ensure_future(watch())
    try:
        yield growth
    finally:
        watcher.cancel()
