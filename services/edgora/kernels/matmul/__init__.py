"""matmul: the product of two matrices of doubles, from a JSON file or drawn from a seed."""

import math
import random
import reprlib
import struct
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from edgora.kernels import Manifest
from edgora.kernels.checking import STEP_BUDGET, Values, int_arg, rng_for
from edgora.kernels.formats import Input, parse_json, seeded_bytes
from edgora.wire.encoding.large_json import few_items, is_array
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.market.transactions import MAX_INPUT

__all__ = ["SUFFIX", "check", "demo_input", "from_file", "read_input", "to_file"]

SUFFIX = ".json"


_MAX_MATRIX_SIDE: Final = 2048
"""The most rows or columns of a matrix."""
_NOT_FINITE: Final = {"inf": "Infinity", "-inf": "-Infinity", "nan": "NaN"}
"""A product can overflow, and JSON has no such numbers. A model's outputs have the same texts."""


class _MatmulFile(msgspec.Struct, forbid_unknown_fields=True):
    a: msgspec.Raw
    b: msgspec.Raw


def read_input(manifest: Manifest, file: bytes, options: Mapping[str, int]) -> Input:
    if not file:
        return _random_matrices(manifest, options)
    if options:
        raise Refused("the sizes follow from the file", field=min(options))
    if (numbers := file.count(b",") + 1) > MAX_INPUT // 8:  # parsed, they would take many times the file's size
        detail = f"the matrices have {numbers:,} numbers, and an input holds at most {MAX_INPUT // 8:,}"
        raise TooLarge(detail, field="FILE", fix="multiply them in blocks")
    product = parse_json(file, _MatmulFile)
    m, k, a = _matrix(product.a, "a")
    rows, n, b = _matrix(product.b, "b")
    if rows != k:
        raise Refused(f"a has {k} columns, b has {rows} rows; they must be as many", field="b")
    return manifest.pack({"m": m, "k": k, "n": n}), a + b


def _matrix(array: msgspec.Raw, name: str) -> tuple[int, int, bytes]:
    """Return the rows, the columns and the packed numbers of a matrix. It is parsed row by row, to bound the memory."""
    wrong_shape = Refused(f"{name} must be a list of equally long rows, 1 to {_MAX_MATRIX_SIDE} each way", field=name)
    rows = []
    for row in few_items(array) or ():
        if not is_array(row) or (text := bytes(row)).count(b",") >= _MAX_MATRIX_SIDE or text.rfind(b"["):
            raise wrong_shape
        try:
            rows.append(_packed(msgspec.json.decode(row), name))
        except msgspec.ValidationError:
            raise Refused(f"{name} holds a number that is not finite", field=name) from None
    columns = len(rows[0]) // 8 if rows else 0
    if len(set(map(len, rows))) > 1 or not columns or len(rows) > _MAX_MATRIX_SIDE:
        raise wrong_shape
    return len(rows), columns, b"".join(rows)


def _packed(values: list[Any], name: str) -> bytes:
    if not set(map(type, values)) <= {int, float}:
        wrong = next(value for value in values if type(value) not in {int, float})
        raise Refused(f"{name} holds {reprlib.repr(wrong)}, which is no number", field=name)
    try:
        return struct.pack(f"<{len(values)}d", *values)
    except struct.error:
        raise Refused(f"{name} holds a number that is not finite", field=name) from None


def _random_matrices(manifest: Manifest, options: Mapping[str, int]) -> Input:
    """Build the input for multiplying a random m x k matrix by a random k x n matrix."""
    sizes = {"m": 64, "k": 64, "n": 64, **options}
    seed = sizes.pop("seed", 0)
    args = manifest.pack(sizes)
    octets = seeded_bytes("matmul", seed, 4 * sizes["k"] * (sizes["m"] + sizes["n"]))
    doubles = [x / 2**31 for (x,) in struct.iter_unpack("<i", octets)]  # four bytes make one number in [-1, 1)
    return args, struct.pack(f"<{len(doubles)}d", *doubles)


def demo_input(manifest: Manifest, seed: int) -> Input:
    """The scenarios are dimensioned for an input of 37 kB that takes 1.25 million fuel."""
    return _random_matrices(manifest, {"m": 96, "k": 24, "n": 96, "seed": seed})


def to_file(output: bytes) -> bytes:
    m, n = struct.unpack_from("<II", output)
    flat = struct.unpack(f"<{m * n}d", output[8:])
    if not math.isfinite(sum(flat)):
        flat = tuple(number if math.isfinite(number) else _NOT_FINITE[repr(number)] for number in flat)
    rows = [flat[i : i + n] for i in range(0, m * n, n)]
    return msgspec.json.encode({"m": m, "n": n, "c": rows}) + b"\n"  # indented, it would be over a third longer


def from_file(file: bytes) -> bytes:
    document = parse_json(file, dict[str, Any])
    flat = [float(number) if number in _NOT_FINITE.values() else number for row in document["c"] for number in row]
    return struct.pack(f"<II{len(flat)}d", document["m"], document["n"], *flat)


def check(values: Values, data: bytes, output: bytes) -> bool:
    m, k, n = (int_arg(values, name) for name in ("m", "k", "n"))
    # The data holds A (m x k) and then B (k x n) as doubles. The output holds m and n, and then C.
    if output[:8] != struct.pack("<II", m, n) or len(output) != 8 + 8 * m * n:
        return False
    numbers = struct.unpack(f"<{k * (m + n)}d", data)
    a = [numbers[i : i + k] for i in range(0, m * k, k)]
    b = [numbers[i : i + n] for i in range(m * k, len(numbers), n)]
    flat = struct.unpack(f"<{m * n}d", output[8:])
    c = [flat[i : i + n] for i in range(0, m * n, n)]
    return _is_exact_product(a, b, c) if m * k * n <= STEP_BUDGET else _passes_freivalds(a, b, c, rng_for(output))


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
        return [math.fsum(map(float.__mul__, row, vector, strict=True)) for row in rows]

    def absolute(rows: _Rows) -> _Rows:
        return [tuple(map(abs, row)) for row in rows]

    bx = times(b, x)
    magnitudes = times(absolute(a), times(absolute(b), x))
    entries = zip(times(a, bx), times(c, x), magnitudes, strict=True)
    return all(abs(expected - actual) <= len(b) * 2.0**-51 * magnitude for expected, actual, magnitude in entries)
