"""Runs a task of an environment for the time that its user has signed, and files that time whatever it used."""

import hashlib
from dataclasses import replace

from msgspec import structs

from edgora.compute.limits import RunResult
from edgora.node.limits.threads import to_thread_if_large
from edgora.ports.runner import Job, Runner
from edgora.wire.market.transactions import PAID_CODES, SEALED_CODES, ResultCode
from edgora.wire.tasks.packs import START_FUEL, PackOutput, is_pack
from edgora.wire.tasks.runtimes import RUNTIMES, WASI
from edgora.wire.units import Fuel

__all__ = ["run_for_signed_time"]


async def run_for_signed_time(runner: Runner, job: Job, filed: ResultCode | None = None) -> RunResult:
    """`filed` is the executor's code, if this server verifies its run.

    Equal runs differ in their time. So a verifier has half as much more to reach a result, and confirms that the time
    ran out if it needs two thirds of it.
    """
    signed = fuel = int(job.limits.fuel)
    if filed is not None:
        fuel = max(1, signed * 2 // 3) if filed is ResultCode.OUT_OF_FUEL else min(signed * 3 // 2, RUNTIMES[WASI].fuel)
    result = await runner.run(replace(job, limits=replace(job.limits, fuel=Fuel(fuel), cpu_ms=None), speed=None))
    if result.code not in SEALED_CODES or not (result.fuel_used or result.code in PAID_CODES):
        return result
    output = result.output
    if output and is_pack(job.plaintext):  # no time may be part of what servers compare
        output = PackOutput(
            tuple(structs.replace(run, fuel=START_FUEL) for run in PackOutput.unpack(output).runs)
        ).pack()
    # Native memory does not repeat. A verifier proves its run by the output, which is kept from it until the verdict.
    trace = await to_thread_if_large(len(output), hashlib.sha256, output)
    return replace(result, output=output, fuel_used=Fuel(signed), trace=trace.digest())
