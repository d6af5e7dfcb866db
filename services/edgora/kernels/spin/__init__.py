"""spin: a synthetic load of pure arithmetic."""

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
    return manifest.pack({"rounds": 500_000, "seed": seed % 2**64}), b""


def to_file(output: bytes) -> bytes:
    return fields_to_json(_OUTPUT_FIELDS, output)


def from_file(file: bytes) -> bytes:
    return fields_from_json(_OUTPUT_FIELDS, file)


def check(values: Values, _data: bytes, output: bytes) -> bool:
    x = int_arg(values, "seed")
    for _ in range(require_bounded("rounds", int_arg(values, "rounds"))):
        x = (x * LCG_MULTIPLIER + LCG_INCREMENT) & U64_MASK
        x ^= x >> 33
    return output == struct.pack("<Q", x)
