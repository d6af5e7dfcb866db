"""Runs the calls of one pack in their order, for its executor and for its auditors alike."""

from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256

from edgora.compute.limits import Limits, RunResult
from edgora.compute.packs import RunProgress
from edgora.compute.resident import Resident
from edgora.compute.stop import Stop
from edgora.ports.runner import Job, Runner
from edgora.wire.encoding.codec import encode
from edgora.wire.market.channels import CallResult, Transcript
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.packs import START_FUEL
from edgora.wire.tasks.runtimes import kind_of
from edgora.wire.units import Fuel, Millis, Octets


class PackRun:
    """`job` is the task's: it has the limits that all calls share."""

    def __init__(
        self,
        runner: Runner,
        job: Job,
        transcript: Transcript,
        on_piece: Callable[[bytes], object],
        *,
        is_resident: bool,
        user: bytes = b"",
        is_measured: bool = False,
    ) -> None:
        self._kind = kind_of(job.runtime)
        self._files_limit = self._kind.is_paid_by_time and not is_measured
        resident = Resident(on_piece, user=user) if is_resident or self._kind.stays_resident else None
        if self._kind.is_paid_by_time:
            job = replace(job, limits=replace(job.limits, cpu_ms=None), speed=None)
        self._runner, self._job, self._transcript, self._resident = runner, job, transcript, resident
        self._trace, self._cpu_ms = sha256(), 0

    async def run_next(self, stop_fuel: int | None = None) -> RunResult:
        """Run the first call that has no answer. `stop_fuel` counts from the start of the pack."""
        job, transcript = self._job, self._transcript
        before = transcript.fuel + START_FUEL
        limits = Limits(
            Fuel(transcript.fuel_left),
            job.limits.memory_pages,
            Octets(transcript.bytes_left),
            job.limits.wall_ms,
            None if job.limits.cpu_ms is None else max(1, job.limits.cpu_ms - self._cpu_ms),
            None if stop_fuel is None else max(1, stop_fuel - before),
            has_caller_time=job.limits.has_caller_time,
        )
        call, progress = transcript.calls[len(transcript.answers)], RunProgress(job.progress, before, self._cpu_ms)
        own = replace(job, plaintext=call, limits=limits, progress=progress, resident=self._resident)
        result = await self._runner.run(own)
        self._cpu_ms += result.cpu_ms
        return result

    @property
    def has_time(self) -> bool:
        """A short call never looks at the clock, so the pack does between them."""
        least_ms = len(self._transcript.answers) // 2  # a run reports whole milliseconds
        return self._job.limits.cpu_ms is None or 2 * max(self._cpu_ms, least_ms) < self._job.limits.cpu_ms

    def record(self, result: RunResult) -> CallResult:
        answer = CallResult(int(result.code), START_FUEL + result.fuel_used, result.output)
        self._transcript.add_answer(answer)
        self._trace.update(result.trace)
        return answer

    async def end(self, received: int, stopped: RunResult | None = None) -> RunResult:
        """Return the task's result. `stopped` is the run of a last call that gets no answer."""
        transcript = self._transcript
        last = stopped or RunResult(ResultCode.OK)
        has_ended = stopped is not None or transcript.has_exited or self._kind.stays_resident
        if self._resident is not None and not has_ended:
            if self._resident.go_on is not None:
                ending = replace(self._job, plaintext=b"", speed=None, stop=Stop(), resident=self._resident)
                last = replace(last, trace=(await self._runner.run(ending)).trace)
            if not last.trace:
                return RunResult(ResultCode.UNAVAILABLE, reason="its program was lost before the pack's end")
        self._trace.update(last.trace)
        begun = len(transcript.answers) + (stopped is not None)
        before = transcript.fuel + START_FUEL * (stopped is not None)
        return replace(
            last,
            output=encode(
                transcript.output(begun, min(received, len(transcript.answers)), last.output if self._resident else b"")
            ),
            fuel_used=self._job.limits.fuel if self._files_limit else Fuel(before + last.fuel_used),
            trace=self._trace.digest(),
            cpu_ms=Millis(self._cpu_ms),
            tariff_fuel=None if last.tariff_fuel is None else Fuel(before + last.tariff_fuel),
        )

    def close(self) -> None:
        if self._resident is not None:
            self._resident.close()
