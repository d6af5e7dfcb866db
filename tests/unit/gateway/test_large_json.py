"""Large JSON gives what a parser gives, and a wrong body is refused in a fraction of a parser's memory."""

import json
import locale
import math
import shutil
import struct
import subprocess
import tracemalloc

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Raw

from edgora.client.model_tools import TensorInfo
from edgora.gateway.tensors import from_json
from edgora.kernels import load, matmul, nftcheck
from edgora.reading.text import parse_json
from edgora.wire.encoding.large_json import LARGE_BYTES, PIECE_BYTES, members
from edgora.wire.errors import Refused


def read(array: bytes, dtype: str):
    return as_tensors(dtype)(b'{"x": %b}' % array)[0]


def as_tensors(dtype, shape=None):
    def convert(body):
        given = members(parse_json(body, Raw, "'x'", "body"))
        return [from_json(name, data, dtype, wanted_by=TensorInfo(name, dtype, shape)) for name, data in given.items()]

    return convert


@settings(max_examples=30)
@given(
    st.lists(st.integers(1, 6), min_size=0, max_size=3),
    st.sampled_from([("float32", [1, -2.5e-3, "NaN"]), ("int64", [0, -(2**62)]), ("bool", [True, False])])
    | st.tuples(st.just("str"), st.lists(st.text('[]{},:"\\ é😀'), min_size=1)),
    st.sampled_from([None, 1]),
    st.randoms(),
)
def test_a_long_array_is_what_a_parser_makes_of_it(axes, kind, indent, random):
    dtype, values = kind
    axes.insert(random.randint(0, len(axes)), 33)
    nested = np.array([values[n % len(values)] for n in range(math.prod(axes))], object).reshape(axes).tolist()
    array = read(json.dumps(nested, indent=indent, ensure_ascii=bool(indent)).encode(), dtype)
    np.testing.assert_array_equal(array, from_json("x", nested, dtype), strict=True)


def test_values_keep_their_order_over_many_pieces():
    numbers = np.arange(90_000).reshape(300, 100, 3)
    assert (read(json.dumps(numbers.tolist()).encode(), "int32") == numbers).all()
    texts = [[f"[{n},", "]"] for n in range(20_000)]
    assert read(json.dumps(texts).encode(), "str").tolist() == texts
    assert read(json.dumps([[]] * 40).encode(), "float32").shape == (40, 0)


def test_large_rows_and_integers_of_64_bits_are_read():
    numbers = np.arange(18_000).reshape(2, 9_000)
    assert (read(json.dumps(numbers.tolist()).encode(), "int32") == numbers).all()
    numbers = [*range(9_000), 2**64 - 1, *range(9_000)]
    assert read(json.dumps(numbers).encode(), "uint64").tolist() == numbers
    assert read(b"[%b%d,0.1]" % (b"0.5," * 9_000, 2**70), "float64").tolist() == [0.5] * 9_000 + [2.0**70, 0.1]


@pytest.mark.parametrize("number", [b"1e999", b"1e" + b"9" * 30, b"9" * 5_000], ids=len)
@pytest.mark.parametrize("first", [1, 2**64])
def test_an_endless_number_is_refused(first, number):
    with pytest.raises(Refused, match="'x'"):
        read(b"[%d,%b%b]" % (first, b"1," * 20_000, number), "float64")


def test_one_of_many_texts_may_be_far_longer():
    texts = ["a"] * 3_000 + ["b, " * 50_000, "c"]
    assert read(json.dumps(texts).encode(), "str").tolist() == texts


@given(st.lists(st.text('[]{},"\\ é'), max_size=6), st.integers(PIECE_BYTES - 30, PIECE_BYTES))
def test_a_piece_may_end_anywhere(texts, padding):
    texts = ["a" * padding, *texts, "b" * 4 * PIECE_BYTES]
    assert read(json.dumps(texts).encode(), "str").tolist() == texts


ROWS = b"[1]," * 10_000


@pytest.mark.parametrize(
    "end",
    [b"[1,2]]", b"[]]", b"1]", b"[[1]]]", b"[]1]", b"[1],]", b"[1 2]]", b"[null]]", b'["1"]]', b"[1e39]]", b"[1]]]"],
)
def test_a_wrong_end_of_a_long_array_is_refused(end):
    with pytest.raises(Refused, match="'x'"):
        read(b"[" + ROWS + end, "float32")


def as_file(kernel):
    return lambda body: kernel.read_input(load(kernel.__name__.rpartition(".")[2]).manifest, body, {})


WRONG = {
    "rows of one number": (as_tensors("float32", ("n", 4)), b'{"x":[', b"[1],", b"[1]]}"),
    "a wrong last number": (as_tensors("float64", None), b'{"x":[', b"1,", b"null]}"),
    "a wrong last text": (as_tensors("str", None), b'{"x":[', b'"ab",', b"1]}"),
    "texts before a wrong tensor": (as_tensors("str"), b'{"x":[', b'"ab",', b'"ab"],"y":[1]}'),
    "empty texts before one": (as_tensors("str"), b'{"x":[', b'"",', b'""],"y":[1]}'),
    "texts of a wrong shape": (as_tensors("str", (2,)), b'{"x":[', b'"ab",', b'"ab"]}'),
    "one wide text": (as_file(matmul), '{"b":1,"a":"😀'.encode(), b"a", b'"}'),
    "wide lines and a wrong end": (as_file(matmul), '{"b":"😀",\r\n"a":'.encode(), b"         \r\n", b"]"),
    "objects": (as_tensors("float32", None), b'{"x":[', b"{},", b"{}]}"),
    "a large last row": (as_tensors("float32", None), b'{"x":[' + b"[]," * 3_000 + b"[", b"[],", b"[]]]}"),
    "a long last name": (as_tensors("float32"), b'{"x":[' + b"1," * 70_000 + b'{"', b"a", b'":[[[[[[[[[1]]]]]]]]]}]}'),
    "members": (as_tensors("float32", None), b"{", b'"a":1,', b'"x":1}'),
    "nesting": (as_tensors("float32", None), b'{"x":[' + b"1," * 40, b"[[", b"]}"),
    "rows of matmul": (as_file(matmul), b'{"b":[[1]],"a":[', b"[1],", b"[1]]}"),
    "a long row of matmul": (as_file(matmul), b'{"b":[[1]],"a":[[', b"1,", b"1]]}"),
    "texts without commas": (as_file(matmul), b"", b'""12', b""),
    "a path of nftcheck": (as_file(nftcheck), b'{"path":[', b'"ab",', b'"ab"]}'),
}


@pytest.mark.parametrize("name", WRONG)
def test_a_refusal_takes_less_than_ten_times_the_body(name):
    work, start, repeated, end = WRONG[name]
    body = start + repeated * (LARGE_BYTES * 3 // 2 // len(repeated)) + end
    tracemalloc.start()
    try:
        with pytest.raises(Refused):
            work(body)
        assert len(body) + tracemalloc.get_traced_memory()[1] < 10 * len(body)
    finally:
        tracemalloc.stop()


def test_large_matrices_are_read_like_small_ones():
    a, b = np.arange(600 * 400).reshape(600, 400) / 4, np.ones((400, 1))
    _, data = as_file(matmul)(json.dumps({"a": a.tolist(), "b": b.tolist()}).encode("utf-16"))
    assert data == a.astype("<f8").tobytes() + b.astype("<f8").tobytes()


def test_a_product_that_overflows_says_so():
    output = struct.pack("<II4d", 2, 2, math.inf, -math.inf, math.nan, 1e308)
    assert json.loads(file := matmul.to_file(output))["c"] == [["Infinity", "-Infinity"], ["NaN", 1e308]]
    assert matmul.from_file(file) == output


def test_texts_of_uneven_length_are_read():
    texts = ["a"] * 3_000 + ["b" * 9_000] + ["c"] * 3_000
    assert read(json.dumps(texts).encode(), "str").tolist() == texts
    rows = [["a", "b"]] * 22_000 + [["a", "b" * 90_000]]
    assert read(json.dumps(rows).encode(), "str").tolist() == rows


@pytest.mark.parametrize("text", ['\\",[', '",]', "\\\\"])
def test_an_escape_may_lie_anywhere_in_a_long_array(text):
    for shift in range(12):
        texts = ["a" * shift, *[text] * 9_000]
        assert read(json.dumps(texts).encode(), "str").tolist() == texts


def test_white_space_may_be_long():
    space = b" " * 5 * PIECE_BYTES
    assert read(b"[%b]" % space, "int32").shape == (0,)
    assert read(b"[%b[1]%b,[2]%b]" % (space, space, space), "int32").tolist() == [[1], [2]]


@pytest.mark.skipif(not shutil.which("localedef"), reason="needs glibc to make a locale")
def test_a_locale_with_a_decimal_comma_changes_no_number(tmp_path, monkeypatch):
    (tmp_path / "source").write_text('LC_NUMERIC\ndecimal_point ","\nthousands_sep ""\ngrouping -1\nEND LC_NUMERIC\n')
    subprocess.run(["localedef", "-c", "-i", tmp_path / "source", tmp_path / "comma"], capture_output=True, check=False)
    monkeypatch.setenv("LOCPATH", str(tmp_path))
    numbers, before = [n + 0.25 for n in range(9_000)], locale.setlocale(locale.LC_NUMERIC)
    locale.setlocale(locale.LC_NUMERIC, "comma")
    try:
        assert read(json.dumps(numbers).encode(), "float64").tolist() == numbers
    finally:
        locale.setlocale(locale.LC_NUMERIC, before)
