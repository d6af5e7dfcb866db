"""Text as people save and type it. A library finds the encoding of a file, and only this module asks it.

Editors on Windows write UTF-8 with a byte order mark (BOM), UTF-16 or a code page. macOS and Linux write plain UTF-8.
The local locale is ignored, because the file may come from another machine.
"""

import math
import re
import tomllib
from typing import Any, Final

import msgspec

from edgora.foundation.decoding import prepared
from edgora.wire.encoding.large_json import MAX_DEPTH, check_json_depth, too_deep
from edgora.wire.errors import Refused

_ENCODINGS: Final = ("ascii", "utf_8", "utf_16", "utf_32", "cp1252")
_PIECE: Final = 2**16
_END_MARKS: Final = "\0\x1a"
"""0x1a is the end-of-file mark of DOS."""
_CURLY_QUOTES: Final = re.compile("[\u2018\u2019\u201c\u201d\u00ab\u00bb]")
_LONG_DOTTED_KEY: Final = re.compile(rf"^[^=#.\n]*+(?:\.[^=#.\n]++){{{MAX_DEPTH}}}", re.MULTILINE)
_NOT_JSON: Final = {
    b"NaN": "NaN",
    b"Infinity": "Infinity",
    b"```": "``` around it",
    **dict.fromkeys((b"//", b"/*", b"#"), "comments"),
    b"'": "single quotes",
}


def find_encoding(data: bytes, what: str, field: str = "$", others: tuple[str, ...] = ()) -> str:
    """Return the first of our encodings, or of the `others`, in which all of `data` is valid. Raises Refused."""
    from charset_normalizer import from_bytes

    # The library gets no sample to judge by, because it finds `€5` in UTF-8 less likely than its bytes in another encoding.
    match = from_bytes(
        data, cp_isolation=[*_ENCODINGS, *others], steps=1, chunk_size=1, threshold=math.inf, preemptive_behaviour=False
    ).best()
    if match is None:
        raise Refused(f"{what} is not text in UTF-8, UTF-16 or Windows-1252", field=field, fix="save it as UTF-8")
    return match.encoding


def decode_text(data: bytes, what: str, field: str = "$") -> str:
    """Decode UTF-8, UTF-16, UTF-32 or Windows-1252, and convert all line endings to line feeds.

    Raises Refused. In the error, `what` names the file and `field` names the argument that supplied it.
    """
    return as_utf8(data, what, field).decode()


def as_utf8(data: bytes, what: str, field: str = "$") -> bytes:
    """Like `decode_text`, but return UTF-8. With one emoji in it, a `str` would be four times as large."""
    if (encoding := find_encoding(data, what, field)) not in {"ascii", "utf_8"}:
        text = data.decode(encoding)  # `encode` reserves four bytes for each character
        data = b"".join(text[start : start + _PIECE].encode() for start in range(0, len(text), _PIECE))
        del text
    return plain_utf8(data, what, field).replace(b"\r\n", b"\n").replace(b"\r", b"\n")


def plain_utf8(data: bytes, what: str, field: str) -> bytes:
    """Return UTF-8 without the marks at its beginning and end. Raises Refused for zero bytes, which no text has."""
    data = data.removeprefix("\ufeff".encode()).rstrip(_END_MARKS.encode())
    if b"\0" in data:
        detail = f"{what} is not text, or is UTF-16 without a byte order mark: it has zero bytes"
        raise Refused(detail, field=field, fix="save it as UTF-8")
    return data


def parse_toml(data: bytes, what: str, field: str = "$") -> dict[str, Any]:
    """Parse a TOML file. Raises Refused, naming the line."""
    text = decode_text(data, what, field)
    if _LONG_DOTTED_KEY.search(text):
        raise too_deep(what, field)
    try:
        tables = tomllib.loads(text)
    except RecursionError:
        raise too_deep(what, field) from None
    except tomllib.TOMLDecodeError as error:
        match = re.search(r"line (\d+)", str(error))
        line = text.split("\n")[int(match[1]) - 1] if match else ""
        fix = None
        if _CURLY_QUOTES.search(line):
            fix = 'use straight quotes: "'
        elif "\u00a0" in line:
            fix = "the line has a no-break space, as web pages do: type it again"
        elif re.search(r"=\s*-?\d+,\d+", line):
            fix = "write decimals with a point"
        raise Refused(f"{what}: {error}: {line.strip()[:80]}", field=field, fix=fix) from None
    except ValueError as error:  # an integer of thousands of digits
        raise Refused(f"{what}: {str(error).partition(';')[0]}", field=field) from None
    level: list[Any] = [tables]
    for _ in range(MAX_DEPTH):
        nested = (value for value in level if isinstance(value, dict | list))
        level = [inner for value in nested for inner in (value.values() if isinstance(value, dict) else value)]
    if level:
        raise too_deep(what, field)
    return tables


def parse_json[T](data: bytes, kind: type[T], what: str, field: str, expected: str = "the JSON that is needed") -> T:
    """Parse a JSON file as `kind`. Raises Refused, naming the line; it says that `what` is not `expected`."""
    data = as_utf8(data, what, field)
    if not data or data.isspace():
        raise Refused(f"{what} is empty", field=field, fix="is it the right file?")
    check_json_depth(data, what, field)
    try:
        return msgspec.json.decode(data, type=prepared(kind))
    except msgspec.DecodeError as error:
        is_curly = not isinstance(error, msgspec.ValidationError) and _CURLY_QUOTES.search(data.decode())
        fix = 'use straight quotes: "' if is_curly else None
        raise Refused(f"{what} is not {expected}: {with_line_number(data, str(error))}", field=field, fix=fix) from None


def with_line_number(text: str | bytes, error: str) -> str:
    """Return a decoder's error message, with any byte offset replaced by the line number in `text`."""
    match = re.search(r"\s*\(byte (\d+)\)", error)
    if match is None:
        return error
    data, offset = text.encode() if isinstance(text, str) else text, int(match[1])
    line = data.count(b"\n", 0, offset) + 1
    found = data[max(0, offset - 1) : offset + 10]
    cause = next((f"; JSON has no {name}" for start, name in _NOT_JSON.items() if start in found), "")
    return f"line {line}: {error.replace(match[0], '')}{cause}"
