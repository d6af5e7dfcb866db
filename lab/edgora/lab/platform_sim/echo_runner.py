"""What stands in for the sandbox where the work itself does not matter."""

import asyncio

from edgora.compute.limits import RunResult
from edgora.ports.runner import Job
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import RunLog, TaskInput
from edgora.wire.tasks.module import ModuleInfo, inspect
from edgora.wire.tasks.runtimes import CLASSIC, ENVIRONMENT, kind_of
from edgora.wire.units import Fuel, Millis

SPIN_SPEED = 10**9
WASM = bytes.fromhex(
    # (module (memory (export "memory") 1) (func (export "alloc") (param i32) (result i32) i32.const 0)
    #         (func (export "run") (param i32 i32) (result i64) i64.const 0))
    "0061736d01000000010c0260017f017f60027f7f017e03030200010503010001071803066d656d6f72790200"
    "05616c6c6f6300000372756e00010a0b02040041000b040042000b"
)


async def _spin(job: Job) -> RunResult:
    limits, progress = job.limits, job.progress
    progress.stage = "running"
    while not job.stop.asked and progress.fuel != limits.stop_fuel and progress.cpu_ms < (limits.cpu_ms or 0):
        await asyncio.sleep(0.25)
        progress.advance(progress.fuel + SPIN_SPEED // 4, progress.cpu_ms + 250)
    code = ResultCode.CANCELLED if job.stop.asked else ResultCode.SLOW
    return RunResult(code, b"", Fuel(progress.fuel), trace=b"%d" % progress.fuel, cpu_ms=Millis(progress.cpu_ms))


class EchoRunner:
    """A sandbox that gives the data back, reversed. args say how else a run ends: b"trap", b"wall", b"hang".

    What hangs ends when `released` is set. b"spin" computes at SPIN_SPEED until it is stopped or meets a limit, and
    b"queue" never begins.
    """

    slots = 2

    def __init__(self) -> None:
        self.jobs: list[Job] = []
        self.begun, self.released = asyncio.Event(), asyncio.Event()
        self.closed = False
        self.cpu_ms = 0
        """What a run that ends well has taken."""

    async def run(self, job: Job) -> RunResult:
        self.jobs.append(job)
        self.begun.set()
        task = TaskInput.unpack(job.plaintext)
        if task.args == b"hang":
            await self.released.wait()
        if task.args == b"spin":
            return await _spin(job)
        if task.args == b"queue":
            stopped = asyncio.Event()
            job.stop.listen(stopped.set)
            await stopped.wait()
            return RunResult(ResultCode.CANCELLED)
        if task.args == b"wall":
            return RunResult(ResultCode.WALL, b"", Fuel(0), Millis(1), "wall")
        if task.args == b"trap":
            log = RunLog("trap", 3, b"cannot use " + task.data)
            return RunResult(ResultCode.TRAP, b"", Fuel(77), Millis(1), "trap", log=log)
        return RunResult(
            ResultCode.OK, task.data[::-1], Fuel(1_000 + len(task.data)), Millis(1), cpu_ms=Millis(self.cpu_ms)
        )

    async def check(self, wasm: bytes, runtime: str = CLASSIC) -> ModuleInfo:
        return inspect(wasm, runtime)

    async def prepare(self, wasm: bytes, runtime: str = CLASSIC) -> ModuleInfo:
        return inspect(wasm, runtime)

    def knows(self, digest: bytes, runtime: str = CLASSIC) -> bool:
        return kind_of(runtime) is ENVIRONMENT  # which has no module

    async def close(self) -> None:
        self.closed = True
