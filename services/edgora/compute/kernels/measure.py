"""How fast this machine runs the shipped kernels, and how tight their fuel bounds are."""

import random
import time
from typing import Final

from edgora.compute.limits import MAX_FUEL, MAX_MEMORY_PAGES, MAX_OUTPUT, Limits
from edgora.compute.runtimes.classic.engine import ENGINE, compile_module
from edgora.compute.sandbox import Sandbox
from edgora.kernels import Value, load
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.units import Fuel, Millis, Octets

_NFT_ARGUMENTS: Final[dict[str, Value]] = {
    "root": bytes(32),
    "token": bytes(32),
    "owner": bytes(20),
    "index": 0,
    "count": 1 << 20,
    "levels": 20,
}
_BENCHMARKS: Final[tuple[tuple[str, dict[str, Value], int], ...]] = (
    ("sobel", {"width": 1920, "height": 1080, "channels": 3}, 1920 * 1080 * 3),
    ("blur", {"width": 1920, "height": 1080, "channels": 3, "radius": 8}, 1920 * 1080 * 3),
    ("matmul", {"m": 512, "k": 512, "n": 512}, 2 * 8 * 512 * 512),
    ("hashpuzzle", {"bits": 64, "start": 0, "max_tries": 50_000}, 80),
    ("nftcheck", _NFT_ARGUMENTS, 20 * 32 + 4_000_000),
    ("spin", {"rounds": 50_000_000, "seed": 1}, 0),
    ("cachemiss", {"pages": 960, "steps": 2_000_000, "seed": 1}, 0),
)
"""(kernel, arguments, size of the input data in bytes)."""


def table() -> str:
    """Return one row per kernel: fuel used, fuel bound, wall time (best of three runs), fuel/s and compile time."""
    sandbox = Sandbox()
    limits = Limits(Fuel(MAX_FUEL), MAX_MEMORY_PAGES, Octets(MAX_OUTPUT), wall_ms=Millis(120_000))
    lines = [ENGINE, f"{'kernel':<12}{'fuel':>16}{'bound':>16}{'ms':>9}{'fuel/s':>10}{'compile ms':>12}"]
    for name, arguments, input_octets in _BENCHMARKS:
        kernel = load(name)
        data = random.Random(1).randbytes(input_octets)  # noqa: S311 - filler, not a secret
        plaintext = TaskInput(kernel.manifest.pack(arguments), data).pack()
        start = time.perf_counter()
        compile_module(kernel.wasm)
        compile_s = time.perf_counter() - start
        sandbox.prepare(kernel.wasm)
        wall_times = []
        fuel = 0
        for _ in range(3):
            start = time.perf_counter()
            fuel = sandbox.run(kernel.wasm, plaintext, limits, digest=kernel.digest).fuel_used
            wall_times.append(time.perf_counter() - start)
        wall_s = min(wall_times)
        fuel_bound = kernel.manifest.fuel_limit(input_octets, arguments)
        lines.append(
            f"{name:<12}{fuel:>16,}{fuel_bound:>16,}{1e3 * wall_s:>9.1f}{fuel / wall_s:>10.1e}{1e3 * compile_s:>12.1f}"
        )
    return "\n".join(lines) + "\n"
