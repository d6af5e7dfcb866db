"""blur: a box blur of a picture."""

import struct
from itertools import accumulate

from edgora.kernels.checking import Values, int_arg
from edgora.kernels.pictures import rows_match

__all__ = ["check"]


def check(values: Values, data: bytes, output: bytes) -> bool:
    width, height, channels, radius = (int_arg(values, name) for name in ("width", "height", "channels", "radius"))
    header = struct.pack("<III", width, height, channels)
    if not output.startswith(header) or len(output) != len(header) + len(data):
        return False
    row_octets = width * channels
    side = 2 * radius + 1
    area = side**2

    def blurred_row(y: int) -> bytes:
        starts = [row_octets * min(max(y + dy, 0), height - 1) for dy in range(-radius, radius + 1)]
        columns = [sum(column) for column in zip(*(data[start : start + row_octets] for start in starts), strict=True)]
        row = bytearray(row_octets)
        for channel in range(channels):
            line = columns[channel::channels]
            prefix_sums = list(accumulate([line[0]] * radius + line + [line[-1]] * radius, initial=0))
            windows = zip(prefix_sums, prefix_sums[side:], strict=False)
            row[channel::channels] = bytes([(end - start + area // 2) // area for start, end in windows])  # rounded
        return bytes(row)

    return rows_match(output, row_octets, blurred_row, row_steps=row_octets * (1 + radius // 4))
