"""A UE's own processor: the same sandbox as on servers, slowed down to the UE's speed.

A device runs one task at a time. All UEs of a process share the sandbox, so each kernel is compiled once.
"""

import time
from typing import NamedTuple

from edgora.adapters.workers.pool_runner import PoolRunner
from edgora.client.kernels import order_for_input
from edgora.compute.limits import MAX_WALL_MS, Limits
from edgora.compute.sandbox import Sandbox
from edgora.kernels import load
from edgora.ports.runner import Job
from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import ResultCode
from edgora.wire.units import Fuel, Millis, Octets


class LocalRun(NamedTuple):
    output: bytes
    fuel_used: int
    ms: float
    """The time from the call to the result, including the wait for earlier tasks."""


class Device:
    """The processor of one UE."""

    def __init__(self, sandbox: Sandbox) -> None:
        self._runner = PoolRunner(sandbox, 1)

    async def run(self, kernel: str, plaintext: bytes, speed: int) -> LocalRun:
        """Run a bundled kernel on `plaintext`, its packed input, at `speed` fuel/s. Raises Unavailable on failure."""
        start = time.monotonic()
        order = order_for_input(kernel, plaintext)  # nothing is ordered: only its limits are used
        module = load(kernel)
        limits = Limits(Fuel(order.fuel_limit), order.memory_pages, Octets(order.output_octets), Millis(MAX_WALL_MS))
        outcome = await self._runner.run(Job(module.digest, module.wasm, plaintext, limits, speed))
        if outcome.code is not ResultCode.OK:
            raise Unavailable(f"the device's own part ended {outcome.code.name}: {outcome.reason}", field="local")
        return LocalRun(outcome.output, int(outcome.fuel_used), 1000.0 * (time.monotonic() - start))

    async def close(self) -> None:
        await self._runner.close()
