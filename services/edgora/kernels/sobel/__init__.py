"""sobel: the edges of a picture, in gray."""

import math
import struct
from collections.abc import Sequence
from functools import lru_cache

from edgora.kernels.checking import Values, int_arg
from edgora.kernels.pictures import rows_match

__all__ = ["check"]


def check(values: Values, data: bytes, output: bytes) -> bool:
    width, height, channels = (int_arg(values, name) for name in ("width", "height", "channels"))
    header = struct.pack("<III", width, height, 1)  # the result is gray
    if not output.startswith(header) or len(output) != len(header) + width * height:
        return False

    @lru_cache(maxsize=3)
    def luma(y: int) -> Sequence[int]:
        """Return row y in gray, padded by repeating its first and last pixel."""
        line: Sequence[int] = data[channels * width * y : channels * width * (y + 1)]
        if channels == 3:  # the BT.601 weights, in 256ths
            line = [(77 * r + 150 * g + 29 * b) >> 8 for r, g, b in zip(line[::3], line[1::3], line[2::3], strict=True)]
        return [line[0], *line, line[-1]]

    def gradients(y: int) -> bytes:
        above, middle, below = luma(max(y - 1, 0)), luma(y), luma(min(y + 1, height - 1))
        # Sobel's filters are separable: combine the rows first, then the columns.
        smooth = [a + 2 * b + c for a, b, c in zip(above, middle, below, strict=True)]
        vertical = [c - a for a, c in zip(above, below, strict=True)]
        # Each window (p, q, a, b, c) gives one pixel's gradient: gx = q - p, gy = a + 2 b + c.
        windows = zip(smooth, smooth[2:], vertical, vertical[1:], vertical[2:], strict=False)
        return bytes([min(255, math.isqrt((q - p) ** 2 + (a + 2 * b + c) ** 2)) for p, q, a, b, c in windows])

    return rows_match(output, row_octets=width, expected_row=gradients, row_steps=width)
