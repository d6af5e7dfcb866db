"""Times this server's processor, its disk and its copy of the ledger, with work that no user has chosen."""

import asyncio
from collections import defaultdict

from edgora import kernels
from edgora.compute.limits import Limits
from edgora.node.data.storage import Storage
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member
from edgora.ports.runner import Job, Runner
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.peer import TestedPart, Timing
from edgora.wire.units import Fuel, Millis, Octets

NEVER_MS = 2**32
"""The time of a write that fails."""
_ENDLESS_SPIN = TaskInput(b"\xff" * 16, b"").pack()
_SPIN_LIMITS = Limits(Fuel(10**9), 2, Octets(16), Millis(60_000))
"""A run with much more fuel would get a low priority, and users' requests could then starve it."""
_ENOUGH_CPU_MS = 150
"""A throttled host gets its processor in slices, and the test must outlast one."""
_MOST_SPIN_S = 3.0
_REUSE_S = 2.0
"""Other servers get a result of this age, so that their questions cost little however many they are."""


class SelfTests:
    """The tests that a server runs for itself, and for others that want to compare."""

    def __init__(self, member: Member, runner: Runner, storage: Storage) -> None:
        self._member, self._runner, self._storage = member, runner, storage
        self._block_age_ms = 0
        self._answering = defaultdict[TestedPart, asyncio.Lock](asyncio.Lock)
        self._answers: dict[TestedPart, tuple[float, int | None]] = {}
        """For each part, until when its last result is reused, and that result."""
        self.write_error = ""
        """What the operating system said of the last write that failed."""
        member.follower.listen(self._observe_block)

    def _observe_block(self, applied: AppliedBlock) -> None:
        self._block_age_ms = max(0, self._member.clock.now_ms() - applied.stored.block.header.time_ms)

    async def answer(self, part: TestedPart) -> Timing:
        """Answer another server. Raises Unavailable."""
        now_s = asyncio.get_running_loop().time
        async with self._answering[part]:
            if part not in self._answers or self._answers[part][0] <= now_s():
                measured = await self.measure(part)
                self._answers[part] = now_s() + _REUSE_S, measured
        if (took_ms := self._answers[part][1]) is None:
            raise Unavailable(f"the test of the {part} did not get its turn")
        return Timing(took_ms, self._member.clock.now_ms())

    async def measure(self, part: TestedPart) -> int | None:
        """Return `Timing.took_ms`, or None if the test could not begin."""
        if part == "blocks":
            return self._block_age_ms
        if part == "processor":
            return await self._time_computing()
        try:
            return await self._storage.time_write()
        except OSError as error:
            self.write_error = error.strerror or type(error).__name__
            return NEVER_MS

    async def _time_computing(self) -> int | None:
        loop, wasm = asyncio.get_running_loop(), kernels.load("spin").wasm
        began_s, wall_ms, cpu_ms = loop.time(), 0, 0
        while cpu_ms < _ENOUGH_CPU_MS and loop.time() < began_s + _MOST_SPIN_S:
            job = Job(module_digest(wasm), wasm, _ENDLESS_SPIN, _SPIN_LIMITS, None)
            timer = loop.call_at(began_s + _MOST_SPIN_S, job.stop.cancel)
            try:
                result = await self._runner.run(job)
            finally:
                timer.cancel()
            if not result.cpu_ms:
                break
            # The sandbox's own time leaves out the wait for a slot, which users' tasks may hold.
            wall_ms, cpu_ms = wall_ms + result.wall_ms, cpu_ms + result.cpu_ms
        on_our_clock_ms = round(1000 * (loop.time() - began_s))  # in virtual time, the host's load must not count
        return 1000 * min(wall_ms, on_our_clock_ms) // cpu_ms if cpu_ms else None
