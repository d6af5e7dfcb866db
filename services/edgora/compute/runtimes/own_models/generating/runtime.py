"""Runs one call of a generating model. However it ends, it has the fuel, the trace and the text of its last step.

OK           the model has ended, or has made as many tokens as it may
TRAP         the call is malformed, or the model refuses it
OUT_OF_FUEL  the most tokens would take more than the limit, so it does not begin. MEMORY: the same
OUTPUT       the text is longer than the offer allows
SLOW         it used its processor time, or reached an auditor's `stop_fuel`. CANCELLED: it was asked to stop
UNAVAILABLE  the process ran out of memory or died
"""

import time
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from edgora.compute.limits import Limits, Progress, Readable, RunResult
from edgora.compute.resident import Answerer, Resident
from edgora.compute.runtimes.own_models.messages import Answer, GenerationRequest
from edgora.compute.runtimes.own_models.runtime import ClassRuntime
from edgora.compute.stop import Stop, Stopped
from edgora.wire.market.transactions import MAX_RUN_MS, STOPPED_CODES, ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.runtimes import PAGE
from edgora.wire.units import Fuel, Millis, ModuleDigest

_LAST_STEP_MS: Final = 3_000
"""A halted worker may use this much processor time to end its step. Then it is killed, and must load the model anew."""


class GeneratingRuntime(ClassRuntime):
    def run(
        self,
        digest: ModuleDigest,
        wasm: bytes | None,  # noqa: ARG002 - it takes no module
        plaintext: bytes,
        files: Sequence[Readable],  # noqa: ARG002 - nor a file
        limits: Limits,
        stop: Stop,
        progress: Progress,
    ) -> RunResult:
        result = self._stream(digest, Resident(lambda _: None), plaintext, limits, stop, progress)
        return replace(result, output=b"") if result.code in STOPPED_CODES else result

    def open_resident(self, handle: Resident, digest: ModuleDigest, *_: object, **__: object) -> Answerer:
        """No result depends on an earlier call, so each is a first one."""
        return partial(self._stream, digest, handle)

    def _stream(
        self, digest: ModuleDigest, handle: Resident, plaintext: bytes, limits: Limits, stop: Stop, progress: Progress
    ) -> RunResult:
        """Run a call of a channel. Its output begins with what `handle.on_piece` has got."""
        end_s, most_cpu_ms = time.monotonic() + limits.wall_ms / 1000, limits.cpu_ms or MAX_RUN_MS
        last, output = Answer("step"), bytearray()
        halted_ms: int | None = None

        def on_step(step: Answer, piece: bytes) -> None:
            nonlocal last
            last = step
            if piece:
                output.extend(piece)
                handle.on_piece(piece)

        def goes_on(cpu_ms: int) -> bool:
            nonlocal halted_ms
            progress.advance(last.fuel, cpu_ms)
            if stop.asked and last.fuel and halted_ms is None:
                halted_ms = cpu_ms
                worker.halt()
            is_overdue = halted_ms is not None and cpu_ms > halted_ms + _LAST_STEP_MS
            is_within = last.fuel <= limits.fuel and len(output) <= limits.output_octets
            return is_within and not is_overdue and cpu_ms < most_cpu_ms and time.monotonic() < end_s

        memory_bytes = limits.memory_pages * PAGE
        request = GenerationRequest(limits.fuel, memory_bytes, limits.output_octets, limits.stop_fuel, handle.user)
        model = self.prepare(digest, None, stop)
        with model.pool.lend(stop, end_s, handle.user) as worker:
            progress.stage = "running"
            # Even a call that is refused must be read, or an offer of no memory would end the worker.
            allowed_bytes = max(memory_bytes, 2**26) + 4 * len(plaintext)
            answer, rest, cpu_ms = worker.run(request, plaintext, allowed_bytes, most_cpu_ms, goes_on, on_step)
        if answer is None or answer.end == "halted":
            code, log = _stopped(limits, stop, last.fuel, cpu_ms)
        else:
            code, log = _ended(limits, answer)
        if code in {ResultCode.WALL, ResultCode.UNAVAILABLE}:
            return RunResult(code, reason=log.reason, cpu_ms=Millis(cpu_ms))
        whole, fuel = bytes(output + rest), Fuel(last.fuel)
        return RunResult(code, whole, fuel, reason=log.reason, log=log, trace=last.trace, cpu_ms=Millis(cpu_ms))


def _stopped(limits: Limits, stop: Stop, fuel: int, cpu_ms: int) -> tuple[ResultCode, RunLog]:
    if stop.asked:
        if not stop.wants_result:
            raise Stopped
        return ResultCode.CANCELLED, RunLog("cancelled", cpu_ms=cpu_ms)
    bounds = (fuel, limits.stop_fuel), (cpu_ms, limits.cpu_ms)
    if fuel and any(most is not None and used >= most for used, most in bounds):
        return ResultCode.SLOW, RunLog(f"not done after {cpu_ms} ms of processor time", cpu_ms=cpu_ms)
    return ResultCode.WALL, RunLog(f"not done after {limits.wall_ms} ms")


def _ended(limits: Limits, answer: Answer) -> tuple[ResultCode, RunLog]:
    memory = f"out of memory: the limit is {limits.memory_pages * PAGE:,} bytes"
    match answer.end:
        case "done":
            return ResultCode.OK, RunLog(f"{answer.reused_tokens} tokens were cached" if answer.reused_tokens else "")
        case "failed":
            return ResultCode.TRAP, RunLog("exit status 1", 1, answer.failure.encode())
        case "above fuel":
            return ResultCode.OUT_OF_FUEL, RunLog(f"it can take {answer.fuel:,} fuel; the limit is {limits.fuel:,}")
        case "above memory":
            return ResultCode.MEMORY, RunLog(memory, memory_wanted=answer.size)
        case "too long":
            reason = f"the output is longer than the limit of {limits.output_octets:,} bytes"
            return ResultCode.OUTPUT, RunLog(reason, output_wanted=limits.output_octets + 1)
        case _:
            return ResultCode.UNAVAILABLE, RunLog(memory)
