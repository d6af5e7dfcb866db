"""Verify a bundled kernel's result by recomputing it in plain Python, without WASM.

The checks share no code with the kernels, so a bug in a kernel is not repeated in its check. A check takes a few
seconds at most. Large results are checked by random sampling, seeded with the result's own hash, so a forger cannot
know the samples in advance.
"""

import hashlib
import math
import random
import struct
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from itertools import accumulate
from typing import Final

from edgora.wire.errors import NotFound, Refused
from edgora.wire.hashing import keccak, merkle_leaf
from edgora.wire.inputs import TaskInput
from edgora.wire.kernels import Value, load, names

__all__ = ["verify_output"]

_STEP_BUDGET: Final = 2_000_000
"""The budget of elementary steps for one check, about one second."""

_HEADER_OCTETS: Final = 12
"""The bytes before a picture's samples: width, height and channels, each a u32."""

_PUZZLE_OUTPUT: Final = struct.Struct("<IQQ32s")
_U64_MASK: Final = 2**64 - 1
_LCG_MULTIPLIER = 6_364_136_223_846_793_005
"""The multiplier of the linear congruential generator in spin and cachemiss."""
_LCG_INCREMENT = 1_442_695_040_888_963_407
"""The increment of that generator."""


def verify_output(kernel: str, plaintext: bytes, output: bytes) -> bool:
    """Return whether `output` is the kernel's correct result for the packed input `plaintext`.

    Raises NotFound if the kernel is not a bundled one, and Refused if the call is too long to recompute here.
    """
    if kernel not in _CHECKS:
        raise NotFound(f"no kernel {kernel!r}; there are {', '.join(names())}", field="kernel")
    task = TaskInput.unpack(plaintext)
    return _CHECKS[kernel](load(kernel).manifest.unpack(task.args), task.data, output)


_Values = Mapping[str, Value]


def _int_arg(values: _Values, name: str) -> int:
    value = values[name]
    assert isinstance(value, int)
    return value


def _bytes_arg(values: _Values, name: str) -> bytes:
    value = values[name]
    assert isinstance(value, bytes)
    return value


# ---- pictures --------------------------------------------------------------------------------------------------------


def _sample_indices(output: bytes, count: int, limit: int) -> Sequence[int]:
    """Return all indices below `count`, or `limit` random ones if there are more. The output's hash is the seed."""
    return range(count) if count <= limit else _rng_for(output).choices(range(count), k=limit)


def _rng_for(output: bytes) -> random.Random:
    return random.Random(keccak(output))  # noqa: S311 - a forger cannot choose the output's hash


def _rows_match(output: bytes, row_octets: int, expected_row: Callable[[int], bytes], row_steps: int) -> bool:
    """Compare a picture with the expected rows: all rows if the budget allows, else a random sample.

    `expected_row(y)` computes the expected row y, which has `row_octets` bytes and takes `row_steps` steps.
    """
    pixels = output[_HEADER_OCTETS:]
    rows = _sample_indices(output, len(pixels) // row_octets, max(1, _STEP_BUDGET // row_steps))
    return all(pixels[y * row_octets : (y + 1) * row_octets] == expected_row(y) for y in rows)


def _check_sobel(values: _Values, data: bytes, output: bytes) -> bool:
    width, height, channels = (_int_arg(values, name) for name in ("width", "height", "channels"))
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

    return _rows_match(output, row_octets=width, expected_row=gradients, row_steps=width)


def _check_blur(values: _Values, data: bytes, output: bytes) -> bool:
    width, height, channels, radius = (_int_arg(values, name) for name in ("width", "height", "channels", "radius"))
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

    return _rows_match(output, row_octets, blurred_row, row_steps=row_octets * (1 + radius // 4))


# ---- numbers ---------------------------------------------------------------------------------------------------------


def _check_matmul(values: _Values, data: bytes, output: bytes) -> bool:
    m, k, n = (_int_arg(values, name) for name in ("m", "k", "n"))
    # The data holds A (m x k) and then B (k x n) as doubles. The output holds m and n, and then C.
    if output[:8] != struct.pack("<II", m, n) or len(output) != 8 + 8 * m * n:
        return False
    numbers = struct.unpack(f"<{k * (m + n)}d", data)
    a = [numbers[i : i + k] for i in range(0, m * k, k)]
    b = [numbers[i : i + n] for i in range(m * k, len(numbers), n)]
    flat = struct.unpack(f"<{m * n}d", output[8:])
    c = [flat[i : i + n] for i in range(0, m * n, n)]
    return _is_exact_product(a, b, c) if m * k * n <= _STEP_BUDGET else _passes_freivalds(a, b, c, _rng_for(output))


_Rows = list[tuple[float, ...]]


def _is_exact_product(a: _Rows, b: _Rows, c: _Rows) -> bool:
    """Check C = A B exactly. That works because this sum adds in the same order as the kernel."""
    columns = list(zip(*b, strict=True))
    for row, result_row in zip(a, c, strict=True):
        for column, value in zip(columns, result_row, strict=True):
            total = 0.0
            for x, y in zip(row, column, strict=True):
                total += x * y
            if total != value:
                return False
    return True


def _passes_freivalds(a: _Rows, b: _Rows, c: _Rows, rng: random.Random) -> bool:
    """Apply Freivalds' check: A (B x) = C x within rounding, for a random vector x seeded by the output's hash.

    The error of a sum of k products is at most k * 2^-53 times the sum of their magnitudes. Four times that is allowed.
    """
    x = [rng.uniform(1.0, 2.0) for _ in b[0]]

    def times(rows: _Rows, vector: list[float]) -> list[float]:
        return [math.fsum(map(float.__mul__, row, vector)) for row in rows]

    def absolute(rows: _Rows) -> _Rows:
        return [tuple(map(abs, row)) for row in rows]

    bx = times(b, x)
    magnitudes = times(absolute(a), times(absolute(b), x))
    entries = zip(times(a, bx), times(c, x), magnitudes, strict=True)
    return all(abs(expected - actual) <= len(b) * 2.0**-51 * magnitude for expected, actual, magnitude in entries)


def _check_hashpuzzle(values: _Values, data: bytes, output: bytes) -> bool:
    bits, start, max_tries = (_int_arg(values, name) for name in ("bits", "start", "max_tries"))
    if len(output) != _PUZZLE_OUTPUT.size:
        return False
    found, tries, nonce, digest = _PUZZLE_OUTPUT.unpack(output)
    if not 1 <= tries <= max_tries or nonce != (start + tries - 1) & _U64_MASK:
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
    earlier = _sample_indices(output, tries - 1, _STEP_BUDGET // 10)
    return not any(try_nonce((start + i) & _U64_MASK)[0] for i in earlier)


def _check_nftcheck(values: _Values, data: bytes, output: bytes) -> bool:
    """Walk the Merkle path in `data` from the token's leaf to the root. The token's metadata follows the path."""
    levels, index, count = (_int_arg(values, name) for name in ("levels", "index", "count"))
    path = [data[i : i + 32] for i in range(0, 32 * levels, 32)]
    metadata_hash = keccak(data[32 * levels :])
    leaf = merkle_leaf(_bytes_arg(values, "token") + _bytes_arg(values, "owner") + metadata_hash)
    node = bytes(leaf)
    well_formed = index < count
    while well_formed and count > 1:
        is_right_child = index % 2 == 1
        if is_right_child or index + 1 < count:  # the last node of a level may have no sibling
            if not path:
                well_formed = False
                break
            sibling = path.pop(0)
            children = sibling + node if is_right_child else node + sibling
            node = keccak(b"\x01" + children)  # the prefix marks an inner node
        index, count = index // 2, (count + 1) // 2
    valid = well_formed and not path and node == _bytes_arg(values, "root")
    return output == bytes((valid,)) + metadata_hash + leaf + node


# ---- synthetic loads -------------------------------------------------------------------------------------------------


def _require_bounded(name: str, steps: int) -> int:
    """Return `steps`, the value of the argument `name`. Raises Refused if that many would take too long."""
    if steps > 5 * _STEP_BUDGET:
        raise Refused(f"{steps} {name} are too many to recompute here; the limit is {5 * _STEP_BUDGET}", field=name)
    return steps


def _check_spin(values: _Values, _data: bytes, output: bytes) -> bool:
    x = _int_arg(values, "seed")
    for _ in range(_require_bounded("rounds", _int_arg(values, "rounds"))):
        x = (x * _LCG_MULTIPLIER + _LCG_INCREMENT) & _U64_MASK
        x ^= x >> 33
    return output == struct.pack("<Q", x)


def _check_cachemiss(values: _Values, _data: bytes, output: bytes) -> bool:
    x = _int_arg(values, "seed")
    lines = _int_arg(values, "pages") << 10  # a page has 1024 cache lines of 64 bytes
    for _ in range(_require_bounded("steps", _int_arg(values, "steps"))):
        line = (x >> 32) * lines >> 32  # the upper half of x, scaled to the number of lines
        # The kernel loads the line, which it has filled with its own byte offset, 64 * line.
        x = ((x + 64 * line) * _LCG_MULTIPLIER + _LCG_INCREMENT) & _U64_MASK
    return output == struct.pack("<Q", x)


_CHECKS: Final[dict[str, Callable[[_Values, bytes, bytes], bool]]] = {
    "sobel": _check_sobel,
    "blur": _check_blur,
    "matmul": _check_matmul,
    "hashpuzzle": _check_hashpuzzle,
    "nftcheck": _check_nftcheck,
    "spin": _check_spin,
    "cachemiss": _check_cachemiss,
}
