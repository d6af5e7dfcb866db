"""Runs a task of an environment, whose fuel stands for time."""

import hashlib
from dataclasses import replace

from msgspec import structs

from edgora.compute.limits import RunResult
from edgora.node.limits.threads import to_thread_if_large
from edgora.ports.runner import Job, Runner
from edgora.wire.market.times import spent_fuel
from edgora.wire.market.transactions import PAID_CODES, SEALED_CODES, Offer, ResultCode
from edgora.wire.tasks.environments import FUEL_PER_MS, plausible_fuel
from edgora.wire.tasks.packs import START_FUEL, PackOutput, is_pack
from edgora.wire.tasks.runtimes import RUNTIMES, WASI
from edgora.wire.units import Fuel


def spent_of(offer: Offer, cpu_ms: int, speed: int) -> int:
    """Return what a run's time is worth, in fuel."""
    return cpu_ms * offer.cores * FUEL_PER_MS if offer.runtime_kind.is_paid_by_time else spent_fuel(cpu_ms, speed)


async def verify_by_time(runner: Runner, job: Job, code: ResultCode | None, filed: int) -> RunResult:
    """Repeat a run that its executor has filed with this code and fuel. Filings must be equal, so this one has that fuel too.

    Equal runs differ in their time. So a verifier has half as much more than was signed, and confirms that the time
    ran out if it needs two thirds of it. It is paid no more than the executor, and so gives up far beyond that.
    """
    signed, patience = job.limits.fuel, 4 * plausible_fuel(filed, job.limits.cores)
    fuel = max(1, signed * 2 // 3) if code is ResultCode.OUT_OF_FUEL else min(signed * 3 // 2, patience)
    return await run_by_time(runner, job, min(fuel, RUNTIMES[WASI].fuel), filed)


async def run_by_time(runner: Runner, job: Job, fuel: int, filed: int | None, *, is_compared: bool = True) -> RunResult:
    """Run for at most `fuel`. The result has the fuel `filed`, or with None that of its measured time."""
    result = await runner.run(replace(job, limits=replace(job.limits, fuel=Fuel(fuel), cpu_ms=None), speed=None))
    if result.code not in SEALED_CODES or not (result.fuel_used or result.code in PAID_CODES):
        return result
    output = result.output
    if output and is_pack(job.plaintext):  # no time may be part of what servers compare
        output = PackOutput(
            tuple(structs.replace(run, fuel=START_FUEL) for run in PackOutput.unpack(output).runs)
        ).pack()
    # Native memory does not repeat. A verifier proves its run by the output, which is kept from it until the verdict.
    trace = await to_thread_if_large(len(output), hashlib.sha256, output if is_compared else b"")
    if filed is None:
        measured = max(1, result.cpu_ms) * job.limits.cores * FUEL_PER_MS
        filed = fuel if result.code is ResultCode.OUT_OF_FUEL else min(fuel, measured)
    return replace(result, output=output, fuel_used=Fuel(filed), trace=trace.digest())
