"""hashpuzzle: the first nonce with which a header's SHA-256 begins with enough zero bits."""

import hashlib
import struct
from collections.abc import Mapping
from typing import Final

from edgora.kernels import Manifest
from edgora.kernels.checking import STEP_BUDGET, U64_MASK, Values, int_arg, sample_indices
from edgora.kernels.formats import Input, seeded_bytes

__all__ = ["check", "demo_input", "read_input"]

_PUZZLE_OUTPUT: Final = struct.Struct("<IQQ32s")


def read_input(manifest: Manifest, file: bytes, options: Mapping[str, int]) -> Input:
    bits = options.get("bits", 12)
    expected_tries = 2 ** max(0, min(bits, 37))  # `bits` is not validated yet; max_tries is at most 8 * 2**37
    # Allow eight times the expected tries. That leaves e^-8 of the puzzles unsolved, or one in 3,000.
    tries = 8 * expected_tries
    return manifest.pack({"max_tries": tries, **options}), file


def demo_input(manifest: Manifest, seed: int) -> Input:
    return read_input(manifest, seeded_bytes("header", seed, 80), {"bits": 4})


def check(values: Values, data: bytes, output: bytes) -> bool:
    bits, start, max_tries = (int_arg(values, name) for name in ("bits", "start", "max_tries"))
    if len(output) != _PUZZLE_OUTPUT.size:
        return False
    found, tries, nonce, digest = _PUZZLE_OUTPUT.unpack(output)
    if not 1 <= tries <= max_tries or nonce != (start + tries - 1) & U64_MASK:
        return False
    header_hash = hashlib.sha256(data)

    def try_nonce(number: int) -> tuple[bool, bytes]:
        """Return whether the nonce's hash begins with `bits` zero bits, and that hash."""
        attempt = header_hash.copy()
        attempt.update(number.to_bytes(8, "big"))
        octets = attempt.digest()
        return int.from_bytes(octets[:8], "big") < 1 << (64 - bits), octets

    solved, octets = try_nonce(nonce)
    gave_up_early = not solved and tries != max_tries
    if found != int(solved) or octets != digest or gave_up_early:
        return False
    # The result is wrong if an earlier nonce solves the puzzle. Check all earlier nonces, or a sample of them.
    earlier = sample_indices(output, tries - 1, STEP_BUDGET // 10)
    return not any(try_nonce((start + i) & U64_MASK)[0] for i in earlier)
