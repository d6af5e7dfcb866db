"""`edgora bench programs`: real programs and a large file on a platform as it comes, with no limit given.

Three C programs run natively, in the sandbox alone, and twice from end to end. Then `file_rate` sends a file. Last,
small tasks are timed on the idle platform, and again while two long runs and an upload are under way. Every output is
compared with the native one.
"""

import argparse
import asyncio
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Annotated, NamedTuple

import msgspec
from rich.console import Console

from edgora.client import AsyncClient, Wallet
from edgora.client.kernels import order_for_kernel
from edgora.client.network.steps import Tell
from edgora.client.programs.program import Program
from edgora.compute.limits import MAX_WALL_MS, Limits
from edgora.compute.sandbox import Sandbox
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.reports.run import percentile
from edgora.deploy.scenario import load
from edgora.foundation.stopping import cancel_and_wait
from edgora.lab.benchmarks.load import sample_picture
from edgora.lab.benchmarks.work.c_programs import Compiled, compile_c
from edgora.lab.benchmarks.work.file_rate import FileRate, FileUser, measure_file, write_random_file
from edgora.lab.machine import Machine
from edgora.lab.wallets import new_wallets
from edgora.wire import rest
from edgora.wire.errors import Broken
from edgora.wire.tasks.inputs import ProgramOutput
from edgora.wire.tasks.runtimes import RUNTIMES, WASI
from edgora.wire.units import Fuel, Millis, Octets

_DEPOSIT_WEI = 10**18
_CALIBRATION_S = 0.2
"""A native run of this length is long enough to scale a program's work from."""
_LONG_S = 200
"""The time in the sandbox of each long run. They are cancelled when the upload has ended."""
_LONG_RUNS = 2
_IDLE_TASKS = 40
_WARM_UP_TASKS = 3
_WARM_UP_FUEL = Fuel(10**9)
"""Enough to start a worker process, as a server has one ready."""
_POLL_S = 0.1


class ProgramTimes(msgspec.Struct, kw_only=True):
    """The seconds that one program takes."""

    program: Annotated[str, "seconds"]
    fuel: Annotated[int, "fuel"]
    native_s: Annotated[float, "native"]
    sandbox_s: Annotated[float, "sandbox alone"]
    """In the sandbox alone, compiled already."""
    first_s: Annotated[float, "first run"]
    """From `run` to the result, for a module that neither the client nor any server knows."""
    attempts: Annotated[int, "attempts of the first run"]
    """How many attempts that first run took to find its limits."""
    again_s: Annotated[float, "second run"]
    """The same once more, when its needs are known."""
    quoted_s: Annotated[float | None, "quote of the second run, s"]
    """What `plan` expected of that second run."""


class Latency(msgspec.Struct, kw_only=True):
    """Small tasks, one after another, each from the picture to the opened result."""

    tasks: int
    p50_ms: float
    p99_ms: float


class ProgramsResult(msgspec.Struct, kw_only=True):
    machine: Machine
    programs: list[ProgramTimes]
    file: FileRate
    small_idle: Latency
    small_busy: Latency
    """While two long runs and an upload of the file were under way."""
    busy_upload_s: float


class _Measured(NamedTuple):
    """A program that has run without a platform."""

    compiled: Compiled
    work: int
    """Its argument, to which its time is about proportional."""
    stdin: bytes
    output: bytes
    fuel: int
    native_s: float
    sandbox_s: float

    def program(self) -> Program:
        return Program(self.compiled.module, self.stdin, args=[self.work])

    def check(self, output: bytes, where: str) -> None:
        if output != self.output:
            raise Broken(f"{self.compiled.module.name} has another output {where} than natively")


def bench_programs(seconds: float, file_bytes: int, progress: Console) -> ProgramsResult:
    """`seconds` is the native time of each program."""
    machine = Machine.measure()
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as name:
        folder = Path(name)
        progress.print("compiling the programs; the first time on a machine, that takes a minute")
        text = Path(argparse.__file__).read_bytes()  # 100 kB of real source code
        compiled = {name: compile_c(name, folder) for name in ("raytracer", "compressor", "sieve", "checksum")}
        checksum = compiled.pop("checksum")
        progress.print("running them natively and in the sandbox")
        measured = [_measure_alone(c, text if name == "compressor" else b"", seconds) for name, c in compiled.items()]
        write_random_file(folder / "data.bin", file_bytes)
        return asyncio.run(_on_platform(machine, measured, checksum, folder / "data.bin", progress))


def _measure_alone(compiled: Compiled, stdin: bytes, seconds: float) -> _Measured:
    work = 1
    while (took_s := compiled.run_natively(work, stdin=stdin)[1]) < min(seconds, _CALIBRATION_S):
        work *= 2
    for _ in range(2):  # twice, because the sieve slows down as it outgrows the caches
        work = max(1, round(work * seconds / took_s))
        output, took_s = compiled.run_natively(work, stdin=stdin)
        if abs(took_s / seconds - 1) < 0.1:
            break
    program, sandbox, most = Program(compiled.module, stdin, args=[work]), Sandbox(), RUNTIMES[WASI]
    limits = Limits(Fuel(most.fuel), most.memory_pages, Octets(most.output_bytes), Millis(MAX_WALL_MS))
    digest = sandbox.prepare(program.module, WASI)
    sandbox.run(None, program.plaintext(), replace(limits, fuel=_WARM_UP_FUEL), digest=digest, runtime=WASI)
    began = time.perf_counter()
    run = sandbox.run(None, program.plaintext(), limits, digest=digest, runtime=WASI)
    measured = _Measured(compiled, work, stdin, output, run.fuel_used, took_s, time.perf_counter() - began)
    measured.check(ProgramOutput.unpack(run.output).stdout if run.output else b"", "in the sandbox")
    return measured


async def _on_platform(
    machine: Machine, measured: Sequence[_Measured], checksum: Compiled, file: Path, progress: Console
) -> ProgramsResult:
    progress.print("starting a platform")
    async with node_processes(load(None, []), progress) as nodes, AsyncExitStack() as stack:
        urls, wallets = list(nodes.urls.values()), new_wallets(4 + _LONG_RUNS)
        clients = [await stack.enter_async_context(AsyncClient(urls, wallet)) for wallet in wallets]
        await asyncio.gather(*(client.fund(_DEPOSIT_WEI) for client in clients))
        progress.print("small tasks on the idle platform")
        await _time_small_tasks(clients[0], lambda count: count < _WARM_UP_TASKS)
        idle = await _time_small_tasks(clients[0], lambda count: count < _IDLE_TASKS)
        programs = []
        for one in measured:
            progress.print(f"{one.compiled.module.stem} from end to end")
            programs.append(await _end_to_end(clients[1], one))
        progress.print(f"a file of {file.stat().st_size:,} bytes")  # noqa: ASYNC240 - nothing else runs meanwhile
        rate = await measure_file(nodes, wallets[2], checksum, file)
        progress.print("small tasks beside two long runs and an upload")
        # Another account has its own keys, so it uploads the file again.
        async with FileUser.start(urls, wallets[3]) as user:
            for wallet in wallets[4:]:
                await stack.enter_async_context(_long_run(urls, wallet, measured[0]))
            # Without `seconds`, a task with a large file counts as long, and would wait for the long runs' end.
            upload = asyncio.ensure_future(user.run(checksum.module, file, args=(), seconds=1))
            busy = await _time_small_tasks(clients[0], lambda count: not (count and upload.done()))
            upload_s = round((await upload).upload_s, 2)
    return ProgramsResult(
        machine=machine, programs=programs, file=rate, small_idle=idle, small_busy=busy, busy_upload_s=upload_s
    )


async def _end_to_end(client: AsyncClient, measured: _Measured) -> ProgramTimes:
    first = (await client.run(measured.program())).check()
    quoted_ms = (await client.plan(measured.program())).expected_ms
    again = (await client.run(measured.program())).check()
    for result in (first, again):
        measured.check(result.stdout, "on the platform")
    return ProgramTimes(
        program=measured.compiled.module.stem,
        fuel=measured.fuel,
        native_s=round(measured.native_s, 2),
        sandbox_s=round(measured.sandbox_s, 2),
        first_s=round(first.seconds, 2),
        attempts=first.attempts,
        again_s=round(again.seconds, 2),
        quoted_s=None if quoted_ms is None else round(quoted_ms / 1000, 2),
    )


async def _time_small_tasks(client: AsyncClient, goes_on: Callable[[int], bool]) -> Latency:
    """`goes_on` gets the number of tasks so far."""
    picture, times_ms = sample_picture(), list[float]()
    while goes_on(len(times_ms)):
        began = time.perf_counter()
        await client.compute(order_for_kernel("sobel", picture, {}))
        times_ms.append(1000 * (time.perf_counter() - began))
    return Latency(tasks=len(times_ms), p50_ms=percentile(times_ms, 0.5), p99_ms=percentile(times_ms, 0.99))


@asynccontextmanager
async def _long_run(urls: Sequence[str], wallet: Wallet, measured: _Measured) -> AsyncIterator[None]:
    """Have a server compute while the block lasts. Raises Broken if the run ends before the block does."""
    tasks = []

    def note_task(tell: Tell) -> None:
        if tell.stage == "task":
            tasks.append(tell.sentence)

    factor = _LONG_S / measured.sandbox_s
    fuel = min(round(2 * factor * measured.fuel), RUNTIMES[WASI].fuel)
    program = Program(measured.compiled.module, args=[round(factor * measured.work)], fuel_limit=fuel)
    async with AsyncClient(urls, wallet, on_progress=note_task) as client:
        run = asyncio.ensure_future(client.run(program))

        async def is_computing() -> bool:
            if run.done():
                raise Broken(f"a long run ended too soon: {run.result().reason or 'the upload took longer'}")
            if not tasks:
                return False
            found = await client.get(f"/v1/tasks/{tasks[-1]}/progress", rest.TaskProgress)
            return found.run_ms > 1_000  # by then it has left the short attempts behind

        try:
            while not await is_computing():  # noqa: ASYNC110 - another process
                await asyncio.sleep(_POLL_S)
            yield
            await is_computing()
        finally:
            await cancel_and_wait(run)
