"""JSON is counted and mended as bytes, before it is parsed."""

import json
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edgora.gateway.fields import mended_json
from edgora.wire.encoding.large_json import MOST_VALUES, check_count
from edgora.wire.errors import TooLarge

TEXTS = st.text('",[{\\ud8\n😀')


@given(st.lists(TEXTS, min_size=1, max_size=6), st.booleans())
def test_a_list_may_have_exactly_the_most_values(texts, is_ascii):
    full = texts + [0] * (MOST_VALUES - len(texts))
    check_count(json.dumps(full, ensure_ascii=is_ascii).encode(), "")
    with pytest.raises(TooLarge):
        check_count(json.dumps([*full, 0], ensure_ascii=is_ascii).encode(), "")


@given(st.lists(st.sampled_from(["\\", "ud83d", "a", "😀", "\ud83d ", " \ude00"])).map("".join))
def test_only_half_an_emoji_is_replaced(text):
    assert json.loads(mended_json(json.dumps(text).encode())) == text.encode(errors="replace").decode()


def test_escapes_may_be_in_capitals_as_java_writes_them():
    assert json.loads(mended_json(rb'"\uD83D\uDE00 \uD83D"')) == "😀 ?"


def test_escapes_take_little_memory():
    body = json.dumps("\\😀\ud83d" * 20_000).encode()
    tracemalloc.start()
    try:
        mended_json(body)
        assert tracemalloc.get_traced_memory()[1] < 4 * len(body)
    finally:
        tracemalloc.stop()
