"""Text files as Windows, macOS, editors and old programs save them."""

import codecs

import pytest

from edgora.wire.errors import Refused
from edgora.wire.text import decode_text, parse_toml

TEXT = "name = 'Zoë'  # Ångström\nseed = 3\n"


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode(),
        codecs.BOM_UTF8 + TEXT.encode(),
        TEXT.encode("utf-16"),
        TEXT.encode("utf-16-le"),
        codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
        TEXT.encode("utf-32"),
        TEXT.encode("cp1252"),
        TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
        TEXT.replace("\n", "\r").encode(),
        TEXT.encode() + b"\x1a",
    ],
    ids=["utf-8", "mark", "utf-16", "no mark", "big endian", "utf-32", "code page", "crlf", "cr", "ctrl-z"],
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


def test_what_is_no_text_is_refused_by_line() -> None:
    with pytest.raises(Refused, match="line 2: byte 0x81"):
        decode_text(b"ab\nc\x81\xff", "x")
