"""Text files as Windows, macOS, editors and old programs save them."""

import codecs
import io
from itertools import product

import pytest

from edgora.reading.text import decode_text, parse_toml
from edgora.reading.user_files import open_text
from edgora.wire.errors import Refused

TEXT = "name = 'Zoë'  # Ångström\nseed = 3\n"


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode(),
        codecs.BOM_UTF8 + TEXT.encode(),
        TEXT.encode("utf-16"),
        codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
        TEXT.encode("utf-32"),
        TEXT.encode("cp1252"),
        TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
        TEXT.replace("\n", "\r").encode(),
        TEXT.encode() + b"\x1a",
    ],
    ids=["utf-8", "mark", "utf-16", "big endian", "utf-32", "code page", "crlf", "cr", "ctrl-z"],
)
def test_every_way_to_save_a_file_gives_the_same_text(data: bytes) -> None:
    assert decode_text(data, "x") == TEXT
    assert parse_toml(data, "x") == {"name": "Zoë", "seed": 3}


@pytest.mark.parametrize(
    ("text", "line", "fix"),
    [
        ("seed = 1\nname = \u201ccity\u201d", "line 2", "straight quotes"),
        ("seed = 1\n\nx_m = 1,5", "line 3", "with a point"),
    ],
)
def test_a_mistake_names_line_and_fix(text: str, line: str, fix: str) -> None:
    with pytest.raises(Refused) as refused:
        parse_toml(text.encode(), "city.toml")
    assert "city.toml" in refused.value.detail
    assert line in refused.value.detail
    assert fix in (refused.value.fix or "")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32", "cp1252"])
def test_no_short_text_is_misread(encoding: str) -> None:
    words = ["", "a", "5", "€", "é", "“q”", "°", "\x01", "# coding: cp1252\n"]
    for text in map("".join, product(words if encoding == "cp1252" else [*words, "北京", "😀", "Ã©"], repeat=2)):
        data = text.encode(encoding)
        assert decode_text(data, "x") == text == open_text(io.BytesIO(data)).readline() + text.partition("\n")[2]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "cp1252"])
@pytest.mark.parametrize("before", [2**15 - 2, 2**16 - 1, 200_000])
def test_a_stream_may_show_its_encoding_late(encoding: str, before: int) -> None:
    text = "a" * before + ("€ Zoë\n" if encoding == "cp1252" else "😀 Zoë\n") * 20_000
    assert "".join(open_text(io.BytesIO(text.encode(encoding)))) == text


@pytest.mark.parametrize(
    ("data", "cause"),
    [(b"ab\nc\x81\xff", "not text in UTF-8"), (TEXT.encode("utf-16-le"), "without a byte order mark")],
)
def test_what_is_no_text_is_refused(data: bytes, cause: str) -> None:
    with pytest.raises(Refused, match=cause):
        decode_text(data, "x")
