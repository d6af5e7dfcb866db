"""Runs a pack (`wire.tasks.packs`): the same module on one input after another.

A run that ends OK or TRAP is recorded in the pack's output. Any other ending is that of the whole task, with the fuel
of all runs so far. In a shared task (`wire.tasks.shares`), a run that meets its own limit is recorded too,
and a later run that would make the task slow is left out unpaid. So only the first can cost more than its fuel.

A pack can also be stopped between two runs. Each start is charged first, so that no two places at
which it can stop have the same fuel, and `Limits.stop_fuel` leads an auditor to the very same one.
"""

import hashlib
import time
from collections.abc import Callable
from dataclasses import replace

from msgspec import structs

from edgora.compute.limits import Limits, Progress, RunResult
from edgora.compute.run_clock import run_time
from edgora.compute.stop import Stop, Stopped
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import WireError
from edgora.wire.market.times import ordinary_ms
from edgora.wire.market.transactions import PAID_CODES, ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.packs import START_FUEL, PackedRun, PackInput, PackOutput
from edgora.wire.tasks.shares import SHARE_FUEL, SharedInput, ShareInput, ShareOutput, output_of
from edgora.wire.units import Fuel, Millis, Octets

_TAIL_BYTES, _APART_BYTES = 2**14, 2**21
"""So much of standard error is kept apart for one run, and for all runs."""


class RunProgress(Progress):
    """The progress of one run, which it passes on as that of its pack."""

    def __init__(self, pack: Progress, fuel: int, cpu_ms: int) -> None:
        super().__init__()
        self._pack, self._before = pack, (fuel, cpu_ms)

    def advance(self, fuel: int, cpu_ms: int) -> None:
        super().advance(fuel, cpu_ms)
        self._pack.stage = "running"
        self._pack.advance(self._before[0] + fuel, self._before[1] + cpu_ms)


def run_pack(
    run: Callable[[bytes, Limits, Progress], RunResult],
    plaintext: bytes,
    limits: Limits,
    stop: Stop,
    progress: Progress,
) -> RunResult:
    """`run` runs the module, which is compiled already, on one input. Raises what that raises."""
    try:
        pack = SharedInput.unpack(plaintext) if limits.is_shared else PackInput.unpack(plaintext)
    except WireError:
        return RunResult(ResultCode.BAD_INPUT, reason="the plaintext is not a canonical pack")
    runs: list[PackedRun] = []
    shares: list[ShareOutput] = []
    logs: list[RunLog] = []
    apart: list[bytes] = []  # the standard error of each run, if that is no part of the output
    apart_room = _APART_BYTES
    fuel = size = cpu_us = peak_memory = pages = 0
    trace, started_s = hashlib.sha256(), time.monotonic()
    tariff_fuel = 0  # the most with which another server can have been stopped in a native run so far

    def ending(code: ResultCode, log: RunLog, output: bytes = b"") -> RunResult:
        cpu_ms = Millis(cpu_us // 1000)
        log = structs.replace(log, peak_memory=peak_memory, cpu_ms=cpu_ms)
        used = Fuel(min(fuel, limits.fuel))
        most = Fuel(max(used, tariff_fuel)) if tariff_fuel and code in PAID_CODES else None  # else another gets further
        return RunResult(code, output, used, Millis(0), log.reason, pages, log, trace.digest(), cpu_ms, most)

    def too_much_output(wanted: int) -> RunResult:
        reason = f"{wanted:,} bytes of output or more; the limit is {limits.output_octets:,}"
        return ending(ResultCode.OUTPUT, RunLog(reason, output_wanted=wanted))

    for one_input in pack.inputs:
        if fuel and (fuel >= pack.enough_fuel or size >= pack.enough_bytes or fuel == limits.filed_fuel):
            break
        cpu_ms = None if limits.cpu_ms is None else limits.cpu_ms - cpu_us // 1000
        spare_ms = None
        if shares and limits.valued_speed and cpu_ms is not None:
            cpu_ms = spare_ms = min(cpu_ms, ordinary_ms(fuel, limits.valued_speed) - cpu_us // 1000)
            if spare_ms <= 0:
                break
        fuel += SHARE_FUEL if limits.is_shared else START_FUEL
        wall_ms = limits.wall_ms - int(1000 * (time.monotonic() - started_s))
        stop_fuel = None if limits.stop_fuel is None else limits.stop_fuel - fuel
        if fuel >= limits.fuel:
            return ending(ResultCode.OUT_OF_FUEL, RunLog(f"out of fuel: the limit is {limits.fuel:,}"))
        if stop.asked:
            if not stop.wants_result:
                raise Stopped
            return ending(ResultCode.CANCELLED, RunLog("cancelled"))
        if any(left is not None and left <= 0 for left in (stop_fuel, cpu_ms)):
            return ending(ResultCode.SLOW, RunLog(f"stopped at {fuel:,} fuel"))
        if wall_ms <= 0:
            return ending(ResultCode.WALL, RunLog(f"not done after {limits.wall_ms:,} ms"))
        room = Octets(limits.output_octets - size)
        left = Limits(
            Fuel(limits.fuel - fuel),
            limits.memory_pages,
            room,
            Millis(wall_ms),
            cpu_ms,
            stop_fuel,
            limits.cores,
            has_caller_time=limits.has_caller_time,
        )
        if isinstance(one_input, ShareInput):
            assert isinstance(pack, SharedInput)
            given, left = pack.plaintext_of(one_input), _within(left, one_input)
        else:
            given = one_input
        began_s = run_time()
        result = run(given, left, RunProgress(progress, fuel, cpu_us // 1000))
        # A run reports whole milliseconds, which a short one does not reach. A long one is in another process.
        took_us = max(1000 * result.cpu_ms, int(10**6 * (run_time() - began_s)))
        if spare_ms is not None and (result.code is ResultCode.SLOW or took_us > 1000 * spare_ms):
            fuel -= SHARE_FUEL
            break
        cpu_us += took_us
        if result.tariff_fuel is not None:
            tariff_fuel = max(tariff_fuel, fuel + result.tariff_fuel)
        fuel += result.fuel_used
        peak_memory, pages = max(peak_memory, result.log.peak_memory), max(pages, result.memory_pages)
        trace.update(result.trace)
        progress.advance(fuel, cpu_us // 1000)
        if result.code in {ResultCode.BAD_INPUT, ResultCode.BAD_MODULE, ResultCode.UNAVAILABLE}:
            return replace(result, fuel_used=Fuel(0), tariff_fuel=None)
        if isinstance(one_input, ShareInput) and result.code in PAID_CODES:
            shares.append(ShareOutput(result.code, result.fuel_used, result.output, one_input.salt))
            logs.append(result.log)
            size += len(result.output)
            continue
        if result.code is ResultCode.OUTPUT:
            return too_much_output(size + result.log.output_wanted)
        if result.code not in {ResultCode.OK, ResultCode.TRAP}:
            return ending(result.code, result.log)
        if result.log.memory_wanted:  # it may have given up, and would get more as a task by itself
            return ending(ResultCode.MEMORY, result.log)
        is_ok, log = result.code is ResultCode.OK, result.log
        if result.is_log_apart:
            apart.append(log.stderr[max(0, len(log.stderr) - min(_TAIL_BYTES, apart_room)) :])
            log, apart_room = structs.replace(log, stderr=b""), apart_room - len(apart[-1])
        runs.append(PackedRun(is_ok, START_FUEL + result.fuel_used, result.output, log.exit_status, log.stderr))
        size += len(result.output) + len(log.stderr)
        if size > limits.output_octets:
            return too_much_output(size)
    output = output_of(shares) if shares else PackOutput(tuple(runs)).pack()
    log = RunLog(stderr=encode(tuple(logs or apart))) if logs or any(apart) else RunLog()
    return ending(ResultCode.OK, log, output) if len(output) <= limits.output_octets else too_much_output(len(output))


def _within(left: Limits, share: ShareInput) -> Limits:
    return replace(
        left,
        fuel=Fuel(min(left.fuel, share.fuel)),
        memory_pages=min(left.memory_pages, share.memory_pages),
        output_octets=Octets(min(left.output_octets, share.output_bytes)),
    )
