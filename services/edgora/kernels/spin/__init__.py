"""spin: a synthetic load of pure arithmetic."""

import struct

from edgora.kernels.checking import LCG_INCREMENT, LCG_MULTIPLIER, U64_MASK, Values, int_arg, require_bounded

__all__ = ["check"]


def check(values: Values, _data: bytes, output: bytes) -> bool:
    x = int_arg(values, "seed")
    for _ in range(require_bounded("rounds", int_arg(values, "rounds"))):
        x = (x * LCG_MULTIPLIER + LCG_INCREMENT) & U64_MASK
        x ^= x >> 33
    return output == struct.pack("<Q", x)
