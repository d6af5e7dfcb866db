"""The port that runs tasks, in a fixed number of slots that each run at the machine's full speed.

Computing is measured in fuel. A job may be throttled to a speed in fuel/s, because its user has only a share of the
server. Such a job keeps its slot until fuel / speed seconds have passed. Cancelling the asyncio task that awaits a job
abandons the job; `job.stop.cancel()` ends it with a result.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from edgora.compute.limits import Limits, Progress, Readable, RunResult
from edgora.compute.meter import SlotSpeed
from edgora.compute.resident import Resident
from edgora.compute.stop import Stop
from edgora.wire.tasks.module import ModuleInfo
from edgora.wire.tasks.runtimes import CLASSIC
from edgora.wire.units import ModuleDigest


@dataclass(frozen=True, slots=True)
class Job:
    """One run of a module on a decrypted input."""

    digest: ModuleDigest
    wasm: bytes | None = field(repr=False)
    """None if the runner knows the module already."""
    plaintext: bytes = field(repr=False)
    """The decrypted input: a packed TaskInput or ProgramInput (`wire.tasks.inputs`)."""
    limits: Limits
    speed: SlotSpeed | None
    """The speed in fuel/s to which the run is throttled; None runs it at full speed."""
    runtime: str = CLASSIC
    files: Sequence[Readable] = field(default=(), repr=False)
    """The plaintext of each of the offer's files."""
    progress: Progress = field(default_factory=Progress, compare=False)
    stop: Stop = field(default_factory=Stop, repr=False, compare=False)
    """After `stop.cancel()`, `run` soon returns CANCELLED with the fuel reached, unless the run had ended."""
    resident: Resident | None = field(default=None, repr=False, compare=False)


class Runner(Protocol):
    @property
    def slots(self) -> int:
        """The number of jobs that can run concurrently. Further jobs wait, as do those for whose memory there is no room."""
        ...

    async def run(self, job: Job) -> RunResult:
        """Run a job and return its result. The result of a throttled job is delayed to match the job's speed.

        A failed run also returns a RunResult. Raises `wire.errors.Unavailable` only if the runner is closed before the
        run ends.
        """
        ...

    async def check(self, wasm: bytes, runtime: str = CLASSIC) -> ModuleInfo:
        """Validate a module and return its description. Raises `wire.tasks.module.BadModule` if it may not be offered."""
        ...

    async def prepare(self, wasm: bytes, runtime: str = CLASSIC) -> ModuleInfo:
        """Validate and compile a module without occupying a slot.

        Raises `wire.tasks.module.BadModule` or `wire.errors.Unavailable`.
        """
        ...

    def knows(self, digest: ModuleDigest, runtime: str = CLASSIC) -> bool:
        """Whether the runner already has this module, so that `Job.wasm` may be None."""
        ...

    async def close(self) -> None:
        """Stop all running jobs and refuse new ones. Returns once all threads of the runner have ended."""
        ...
