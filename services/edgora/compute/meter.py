"""Measures a server's speed in fuel/s, and computes when a paced run releases its result.

A paced run imitates a slower server: it holds its result back for as long as the run would take at the given speed.

`ordinary_speed` is what a server advertises where runs have a budget of processor time. Where they have none, it must
keep its promise for every module: `calibrate` measures the slowest known ones, a thousand times slower.
"""

import threading
import time
from collections.abc import Callable
from functools import cache
from typing import Final

from edgora.compute import worst_case
from edgora.compute.limits import MAX_FUEL, MAX_MEMORY_PAGES, MAX_WALL_MS, Limits
from edgora.compute.runtimes.classic.engine import compile_module
from edgora.compute.sandbox import Sandbox
from edgora.foundation.systems import usable_cores
from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.units import Fuel, Millis, Octets

SlotSpeed = int
"""The fuel per second of one slot, which runs one task at a time. A server advertises its `speed` in this unit."""

_ADVERTISED_FRACTION: Final = 4, 5
"""Only 4/5 of the measured speed is advertised, because other processes share the machine."""
_CALIBRATION_LOCK: Final = threading.Lock()
_LIMITS: Final = Limits(Fuel(MAX_FUEL), MAX_MEMORY_PAGES, output_octets=Octets(16), wall_ms=Millis(MAX_WALL_MS))


def release_ms(fuel_used: Fuel, speed: SlotSpeed, wall_ms: Millis) -> Millis:
    """Return how long after its start a run paced to `speed` releases its result. The run really took `wall_ms`."""
    if speed <= 0:
        raise ValueError(f"speed is {speed} fuel/s; it must be positive")
    paced_ms = -(-1000 * fuel_used // speed)  # rounded up
    return Millis(max(wall_ms, paced_ms))


def calibrate(
    sandbox: Sandbox,
    slots: int,
    *,
    steps: int = 500_000,
    clock: Callable[[], float] = time.thread_time,
    cores: int | None = None,
) -> SlotSpeed:
    """Return the speed that each of `slots` slots can guarantee here. Raises Unavailable if a test module fails.

    `clock` returns the CPU time of the calling thread, so other load does not affect the measurement. `cores` defaults
    to the number of cores that this process may use. If there are more slots than cores, the slots share the cores.
    `steps` is about how often each module executes its slow instruction in the measured run.
    """
    digests = {wasm: sandbox.prepare(wasm) for wasm in map(worst_case.build_module, worst_case.INSTRUCTION_MIXES)}
    speeds: list[float] = []

    def run(wasm: bytes, rounds: int) -> tuple[int, float]:
        """Run a module, and return its fuel and CPU seconds. The fuel is 0 if the run failed."""
        start = clock()
        result = sandbox.run(wasm, TaskInput(b"", rounds.to_bytes(4, "little")).pack(), _LIMITS, digest=digests[wasm])
        fuel = result.fuel_used if result.code is ResultCode.OK else 0
        return fuel, clock() - start

    def measure() -> None:
        for wasm in digests:
            # Both the short and the long run include the setup cost, so their difference excludes it.
            short_fuel, short_before_s = run(wasm, rounds=1)
            long_fuel, long_s = run(wasm, rounds=steps // 64 + 2)  # a round has 64 steps; + 2 ensures rounds > 1
            _, short_after_s = run(wasm, rounds=1)
            if long_fuel > short_fuel > 0:
                extra_s = long_s - min(short_before_s, short_after_s)
                speeds.append((long_fuel - short_fuel) / max(extra_s, 1e-9))

    thread_count = min(slots, cores or usable_cores())
    threads = [threading.Thread(target=measure) for _ in range(thread_count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if len(speeds) < thread_count * len(digests):
        raise Unavailable("the calibration did not run to its end in every slot")
    total_speed = int(min(speeds)) * thread_count
    numerator, denominator = _ADVERTISED_FRACTION
    return total_speed * numerator // (slots * denominator)


def calibrated_speed(slots: int) -> SlotSpeed:
    """Return this machine's calibrated speed. The first call for each `slots` takes about a second, and is cached."""
    with _CALIBRATION_LOCK:
        return _cached_speed(slots)


@cache
def _cached_speed(slots: int) -> SlotSpeed:
    return calibrate(Sandbox(compiler=compile_module), slots)


def ordinary_speed() -> int:
    """Return the fuel per second of one core on ordinary code. The first call takes a tenth of a second."""
    with _CALIBRATION_LOCK:
        return _cached_ordinary_speed()


@cache
def _cached_ordinary_speed() -> int:
    from edgora.compute.runtimes.wasi.speed import measure_speed

    return measure_speed()
