"""What comes back: values with their types, exceptions and printed text, and nothing that a server makes up."""

import array
import contextlib
import json
import pickle
import random
import re
import statistics
import sys
import traceback
from collections import Counter, OrderedDict, defaultdict, deque
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from http import HTTPStatus
from pathlib import Path, PurePosixPath
from types import SimpleNamespace
from uuid import UUID

import numpy as np
import pytest

from edgora import Refused, RemoteError
from edgora.client.functions.calls import Function
from unit.client.functions import specimens
from unit.client.functions.native import call, outcomes, run

VALUES = [
    *(None, True, 0, -(2**63), 2**64, -0.0, float("inf"), float("nan"), 0.1, 1 - 2j, "", 'é\ud800\0"[\\', b"\0\xff"),
    *((), (1, [2, (3,)]), {1, 2}, frozenset([(1, 2)]), {(1, 2): {b"k": None}, 3: 4}, {"tuple": [1]}, [1, 2**70]),
    *(bytearray(b"ab"), range(1, 10**20, 3), slice(1, None), array.array("d", [1.5]), deque([1], 5), Counter("aab")),
    *(OrderedDict(b=1, a=2), defaultdict(list, a=[1]), Decimal("1.10"), Fraction(1, 3), UUID(int=5), Path("a/b")),
    *(date(2024, 2, 29), time(1, 2, fold=1), datetime(2024, 1, 2, 3, tzinfo=UTC), timedelta(-1, 2, 3), HTTPStatus.OK),
    *(PurePosixPath("/a"), SimpleNamespace(a=(1,)), specimens.Point(1), specimens.Pair(1), specimens.Mode(6)),
    *(specimens.Tour([specimens.Point(2)]), specimens.Stack([1]), ValueError("as a value", 2), [True, 1, 1.0]),
]


def identity(value):
    return value


def nested(depth):
    value = {}
    for _ in range(depth - 1):
        value = {0: value}
    return value


def test_values_keep_their_types() -> None:
    back = [outcome.unwrap() for outcome in outcomes(identity, [(value,) for value in VALUES])]
    assert [(type(value), repr(value)) for value in back] == [(type(value), repr(value)) for value in VALUES]
    assert call(lambda: (7**30_000, nested(199))) == (7**30_000, nested(199))


def test_numpy_arrays_are_buffers_there_and_arrays_again_here() -> None:
    grid = np.arange(6.0).reshape(2, 3)
    arrays = [grid, grid.T, grid.astype(">i4"), grid > 2, grid * 1j, np.zeros((0, 3)), np.array(5), np.array(["ab"])]
    for sent, back in zip(arrays, call(identity, arrays), strict=True):
        np.testing.assert_array_equal(back, sent.astype(sent.dtype.newbyteorder("<")), strict=True)

    def use(a, scale):
        a[1, 2] *= scale
        return a.shape, len(a), sum(a.data), [sum(row) for row in a], a[0][1:].tolist(), a[::-1][0], type(scale) is int

    *numbers, row, is_plain = call(use, grid, np.int64(2))
    assert (numbers, row.tolist(), is_plain) == ([(2, 3), 2, 20.0, [3.0, 17.0], [1.0, 2.0]], [3.0, 4.0, 10.0], False)
    with pytest.raises(TypeError, match="no numpy"):
        call(lambda a: a.mean(), grid)


def test_an_exception_has_its_class_its_fields_and_the_users_lines() -> None:
    with pytest.raises(specimens.Overdrawn, match="Ann lacks 5") as raised:
        call(specimens.withdraw, 5)
    with pytest.raises(specimens.Overdrawn) as at_home:
        specimens.withdraw(5)
    assert raised.value.amount == 5
    remote, frame = str(raised.value.__cause__), traceback.extract_tb(at_home.tb)[-1]
    assert f'File "{frame.filename}", line {frame.lineno}, in withdraw\n    {frame.line}\n' in remote
    assert "KeyError: 'savings'" in remote
    assert remote.count("File ") == 2


def test_each_call_fails_by_itself_and_with_its_own_type() -> None:
    def local_error():
        class Odd(KeyError):
            pass

        raise Odd("x", object)

    def group():
        raise ExceptionGroup("two", [ValueError(1), OSError(2, "no")])

    failing = [
        (lambda: 1 / 0, ZeroDivisionError, "division"),
        (lambda: open("absent.csv"), FileNotFoundError, "absent.csv"),  # noqa: SIM115 - it fails
        (lambda: str(b"\xff", "utf-8"), UnicodeDecodeError, "0xff"),
        (lambda: json.loads("{"), json.JSONDecodeError, "line 1"),
        (lambda: statistics.mean([]), statistics.StatisticsError, "one data point"),
        (lambda: re.compile("("), re.error, "unterminated"),
        (lambda: compile("(", "text", "exec"), SyntaxError, "never closed"),
        (lambda: sys.exit(3), RemoteError, "3"),
        (local_error, KeyError, "object"),
        (group, ExceptionGroup, "2 sub-exceptions"),
        (lambda: (b"lost", nested(300), lambda: 0), ValueError, "nested more than 200"),
        (lambda: (n for n in ()), TypeError, "generator, which cannot come back: return list"),
    ]
    *failed, last = outcomes(lambda case: case(), [(case,) for case, _, _ in failing] + [(lambda: b"kept",)])
    for outcome, (_, kind, words) in zip(failed, failing, strict=True):
        assert isinstance(outcome.error, kind)
        assert words in str(outcome.error)
    assert [type(outcome.error).__name__ for outcome in failed[7:9]] == ["SystemExit", "Odd"]
    assert last.value == b"kept"


def test_printed_text_belongs_to_its_call(capsys, monkeypatch) -> None:
    def talk(n):
        if n:
            print("é", n, "\x1b[2J")
            print("warning", file=sys.stderr)
        return 1 // (n - 2)

    silent, first, second = outcomes(talk, [(0,), (1,), (2,)])
    assert (silent.stdout, first.stdout, first.stderr) == ("", "é 1 \x1b[2J\n", "warning\n")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    with pytest.raises(ZeroDivisionError):
        second.unwrap()
    assert capsys.readouterr() == ("é 2 \ufffd[2J\n", "warning\n")


class Guarded:
    calls = 0

    def __init__(self, *_):
        Guarded.calls += 1

    __setstate__ = __setattr__ = __init__


def answer(value: str, data: bytes = b"") -> bytes:
    document = f"[[{value}],[],[]]".encode()
    return data + document + len(data).to_bytes(4) + len(document).to_bytes(4)


@pytest.fixture(scope="module")
def batch():
    function = Function(lambda: Guarded)
    return function.batch([function.encode(())])


def test_an_instance_is_built_without_running_its_code(batch) -> None:
    (key,) = batch.sent.classes
    (outcome,) = batch.read(answer(json.dumps({"instance": [key, None, {"dict": [["a"], [1]]}]})))
    assert (type(outcome.value), vars(outcome.value), Guarded.calls) == (Guarded, {"a": 1}, 0)


@pytest.mark.parametrize(
    ("module", "name"), [("os", "system"), ("builtins", "eval"), ("this", "s"), ("builtins", "KeyboardInterrupt")]
)
def test_a_name_in_an_answer_is_neither_imported_nor_called(batch, module, name) -> None:
    (outcome,) = batch.read(answer(json.dumps({"exception": [[[None, module, name]], ["1"], [], [], []]})))
    assert isinstance(outcome.value, RemoteError)
    assert "this" not in sys.modules


def test_a_server_cannot_make_a_missing_key_call_a_function(batch) -> None:
    (key,) = batch.sent.classes
    (outcome,) = batch.read(answer(json.dumps({"collections.defaultdict": [{"class": key}, {"dict": [[], []]}]})))
    assert outcome.value.default_factory is None


HOSTILE = {
    "nothing": b"",
    "a pickle": pickle.dumps(print),
    "two values": answer("1,2"),
    "an unknown type": answer('{"os.system":["true"]}'),
    "a class that was not sent": answer('{"instance":[99,null,{"dict":[[],[]]}]}'),
    "deep": answer("[" * 100_000 + "]" * 100_000),
    "deep behind a string": answer('["\\\\",' + "[" * 700 + "]" * 701),
    "bytes that are not there": answer('[{"bytes":2},{"bytes":2}]', b"abc"),
    "bytes twice": answer('[{"bytes":3},{"bytes":-3},{"bytes":3}]', b"abc"),
    "a terabyte of zeros": answer('{"builtins.bytearray":[1000000000000]}'),
    "a range as a list": answer('{"collections.deque":[{"builtins.range":[0,1000000000000,1]},null]}'),
    "an array of pointers": answer('{"ndarray":["|O",[1],{"bytes":8}]}', bytes(8)),
    "equal hashes": answer(json.dumps({"set": [n * (2**61 - 1) for n in range(20_000)]})),
    "a slow fraction": answer(json.dumps({"fractions.Fraction": [{"int": digit * 1_000_000} for digit in "7b"]})),
    "a function that was not sent": answer('{"function":"os:system"}'),
    "a built-in that is not listed": answer('{"named":"eval"}'),
    "a copy for a few bytes": answer('[{"shared":[0,{"new":[0,"list"]},[1]]},{"tuple":{"again":0}}]'),
    "a zone outside the database": answer('{"zoneinfo.ZoneInfo":["../../zone"]}'),
    "a slow pattern": answer(json.dumps({"re.Pattern": ["[ -\uffff]" * 200, 2]})),
    "a function with an argument": answer('{"method":[{"function":"0"},"chosen"]}'),
    "a long pattern": answer(json.dumps({"re.Pattern": ["a" * 100_000, 0]})),
    "a million digits": answer("9" * 1_000_000),
}


@pytest.mark.parametrize("name", HOSTILE)
def test_a_hostile_answer_is_refused(batch, name) -> None:
    with pytest.raises(Refused, match="not a function's result"):
        batch.read(HOSTILE[name])


def test_a_damaged_answer_is_read_or_refused() -> None:
    function = Function(lambda value: print(1) or 1 // bool(value) * [value])
    batch = function.batch([function.encode((value,)) for value in VALUES])
    whole, draw = run(batch.program), random.Random(1)
    for _ in range(500):
        damaged = bytearray(whole)
        damaged[draw.randrange(len(whole))] = draw.choice(b'0129[]{}",-a')
        with contextlib.suppress(Refused):
            assert len(batch.read(bytes(damaged))) <= len(VALUES)
