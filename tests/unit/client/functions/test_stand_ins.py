"""In the sandbox, the stand-in for a value of numpy gives what numpy gives, or raises."""

import itertools
import json
import math
import operator

import numpy as np
import pytest

from edgora.client.functions.guest import rare_scalars  # noqa: F401 - a guest loads it on demand
from edgora.client.functions.guest.arrays import array
from edgora.client.functions.guest.scalars import FORMATS, Scalar
from unit.client.functions.native import call

pytestmark = pytest.mark.filterwarnings("ignore")
PLAIN = [True, 0, 2, -3, 200, 2**63, 0.1, 0.5, -0.0, 1e300, math.inf, math.nan]
BINARY = "add sub mul truediv floordiv mod pow and_ or_ xor lshift rshift lt eq ge"


def values():
    for code in FORMATS:
        if code[1] in "iu":
            yield from np.array([0, 3, np.iinfo(code).min, np.iinfo(code).max], code)
        else:
            yield from np.unique(np.array([0, 0.1, -4, 2.675, 1e16, math.inf, math.nan]).astype(code))


def seen(function, *operands):
    try:
        value = function(*operands)
    except (TypeError, ValueError, OverflowError) as error:
        return "unknown" if "without numpy" in str(error) else "an error"
    if isinstance(value, Scalar):
        value = np.frombuffer(value.tobytes(), value.code)[0]
    return type(value).__name__, repr(value)


def compare(function, cases):
    unknown = 0
    for operands in cases:
        there = seen(
            function, *(array(x.dtype.str, None, x.tobytes()) if isinstance(x, np.generic) else x for x in operands)
        )
        unknown += there == "unknown"
        assert there in {"unknown", seen(function, *operands)}, operands
    return unknown / len(cases)


@pytest.mark.slow
@pytest.mark.parametrize("name", BINARY.split())
def test_operators(name):
    pairs = itertools.product([*values(), *PLAIN], repeat=2)
    assert compare(getattr(operator, name), [p for p in pairs if any(isinstance(x, np.generic) for x in p)]) < 0.5


def test_functions_of_one_number():
    def to_cents(x):
        return round(x, 2)

    always = (
        *(abs, bool, int, float, math.floor, math.sqrt, json.dumps, operator.invert, operator.index, "{:.2f}".format),
        *(lambda x: sum([x, x, x]), lambda x: isinstance(x, int | float), lambda x: x in {0, 3}),
    )
    for value in values():
        is_short, is_bool = isinstance(value, np.float16 | np.float32), isinstance(value, np.bool_)
        refused = dict.fromkeys(always, False) | dict.fromkeys((str, repr, "{}".format), is_short)
        refused |= {round: is_bool, operator.neg: is_bool, to_cents: is_short or is_bool or not np.isfinite(value)}
        for function, is_refused in refused.items():
            assert compare(function, [(value,)]) == is_refused, (function, value)


def test_the_elements_of_an_array_are_numpys_there_and_back():
    def summary(failed, variance, readings, pixels):
        return sum(~flag for flag in failed), variance**0.5, readings[0] > 0.1, sum(pixels), str(pixels.dtype)

    arguments = np.array([True, False, False]), np.float64(-4), np.array([0.1], "f4"), np.array([200, 100], "u1")
    assert repr(call(summary, *arguments)) == repr(summary(*arguments))
    with np.errstate(invalid="raise"), pytest.raises(TypeError, match="seterr"):
        call(summary, *arguments)


@pytest.mark.slow
def test_complex_numbers_and_times():
    rare = [
        *np.array([0, 2, 0.1 - 0.7j, -3j, 1e300 + 1j, complex("nan")]),
        np.complex64(0.1 + 2j),
        *(np.datetime64(day, unit) for day in ("2024-02-29T10:11:12.5", "1969-01-05") for unit in (*"YMWDhms", "us")),
        *(np.timedelta64(count, unit) for count in (0, -3) for unit in "Ds"),
    ]
    others = [*rare, *PLAIN, 1j, np.float64(0.3), np.int64(2), np.float32(0.1), None]
    pairs = [
        *itertools.product(rare, others),
        *itertools.product(others, rare),
        (np.float64(0.3), 1j),
        (1j, np.int64(2)),
    ]
    for name in BINARY.split():
        compare(getattr(operator, name), pairs)
    for function in (operator.add, operator.sub, operator.eq):
        assert compare(function, list(itertools.product(rare[:4], repeat=2))) == 0
    for function in (
        *(abs, bool, str, repr, operator.neg, "{}".format, "{:>30}".format),
        *(lambda x: x.item(), lambda x: x.imag, lambda x: isinstance(x, complex)),
    ):
        compare(function, [(value,) for value in rare])


def test_released_programs_with_such_values_still_run_in_the_sandbox():
    def summary(c, x, first, last, word):
        z = 0
        for _ in range(9):
            z = z**2 + c
        return z, abs(z) < 2, (x + 1j * x).imag, last - first, max(first, last), f"{first}", first.item(), word.decode()

    arguments = (
        np.complex128(0.1 + 0.5j),
        np.float64(2),
        *np.array(["2024-02-01", "2024-03-01"], "M8[D]"),
        np.bytes_("a"),
    )
    assert repr(call(summary, *arguments)) == repr(summary(*arguments))
