"""cachemiss: a synthetic load of random reads from memory."""

import struct
from typing import Final

from edgora.kernels import Manifest
from edgora.kernels.checking import LCG_INCREMENT, LCG_MULTIPLIER, U64_MASK, Values, int_arg, require_bounded
from edgora.kernels.formats import Input, fields_from_json, fields_to_json, options_input

__all__ = ["SUFFIX", "check", "demo_input", "from_file", "read_input", "to_file"]

SUFFIX = ".json"
_OUTPUT_FIELDS: Final = {"value": "Q"}
read_input = options_input


def demo_input(manifest: Manifest, seed: int) -> Input:
    return manifest.pack({"pages": 64, "steps": 200_000, "seed": seed % 2**64}), b""


def to_file(output: bytes) -> bytes:
    return fields_to_json(_OUTPUT_FIELDS, output)


def from_file(file: bytes) -> bytes:
    return fields_from_json(_OUTPUT_FIELDS, file)


def check(values: Values, _data: bytes, output: bytes) -> bool:
    x = int_arg(values, "seed")
    lines = int_arg(values, "pages") << 10  # a page has 1024 cache lines of 64 bytes
    for _ in range(require_bounded("steps", int_arg(values, "steps"))):
        line = (x >> 32) * lines >> 32  # the upper half of x, scaled to the number of lines
        # The kernel loads the line, which it has filled with its own byte offset, 64 * line.
        x = ((x + 64 * line) * LCG_MULTIPLIER + LCG_INCREMENT) & U64_MASK
    return output == struct.pack("<Q", x)
