"""cachemiss: a synthetic load of random reads from memory."""

import struct

from edgora.kernels.checking import LCG_INCREMENT, LCG_MULTIPLIER, U64_MASK, Values, int_arg, require_bounded

__all__ = ["check"]


def check(values: Values, _data: bytes, output: bytes) -> bool:
    x = int_arg(values, "seed")
    lines = int_arg(values, "pages") << 10  # a page has 1024 cache lines of 64 bytes
    for _ in range(require_bounded("steps", int_arg(values, "steps"))):
        line = (x >> 32) * lines >> 32  # the upper half of x, scaled to the number of lines
        # The kernel loads the line, which it has filled with its own byte offset, 64 * line.
        x = ((x + 64 * line) * LCG_MULTIPLIER + LCG_INCREMENT) & U64_MASK
    return output == struct.pack("<Q", x)
