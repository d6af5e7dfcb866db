"""Decode the text files that users supply. This is the only module that detects their encoding.

Editors on Windows write UTF-8 with a byte order mark (BOM), UTF-16 or a code page. macOS and Linux write plain UTF-8.
The local locale is ignored, because the file may come from another machine.
"""

import codecs
import re
import tomllib
from typing import Any, Final

from edgora.wire.errors import Refused

__all__ = ["decode_text", "parse_toml", "with_line_number"]

_BOMS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # must come before UTF-16 LE, whose BOM is a prefix of this one
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_CURLY_QUOTES: Final = re.compile("[\u2018\u2019\u201c\u201d\u00ab\u00bb]")


def decode_text(data: bytes, what: str, field: str = "$") -> str:
    """Decode UTF-8, UTF-16, UTF-32 or Windows-1252, and convert all line endings to line feeds.

    Raises Refused. In the error, `what` names the file and `field` names the argument that supplied it.
    """
    bom, encoding = next(((mark, name) for mark, name in _BOMS if data.startswith(mark)), (b"", "utf-8"))
    if not bom and data[:1] == b"\0":  # in UTF-16, one of the two bytes of an ASCII character is zero
        encoding = "utf-16-be"
    elif not bom and data[1:2] == b"\0":
        encoding = "utf-16-le"
    try:
        text = data[len(bom) :].decode(encoding)
    except UnicodeDecodeError as error:
        if encoding != "utf-8" or b"\0" in data:
            raise Refused(f"{what} is not text: {error}", field=field, fix="save it as UTF-8") from None
        try:
            text = data[len(bom) :].decode("cp1252")
        except UnicodeDecodeError as cp1252_error:
            line = data.count(b"\n", 0, cp1252_error.start) + 1
            raise Refused(
                f"{what}, line {line}: byte 0x{data[cp1252_error.start]:02x} is neither UTF-8 nor of the code page 1252",
                field=field,
                fix="save it as UTF-8",
            ) from None
    return text.replace("\r\n", "\n").replace("\r", "\n").rstrip("\0\x1a")  # 0x1a is the end-of-file mark of DOS


def parse_toml(data: bytes, what: str, field: str = "$") -> dict[str, Any]:
    """Parse a TOML file. Raises Refused, naming the line."""
    text = decode_text(data, what, field)
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        match = re.search(r"line (\d+)", str(error))
        line = text.split("\n")[int(match[1]) - 1] if match else ""
        fix = None
        if _CURLY_QUOTES.search(line):
            fix = 'use straight quotes: "'
        elif re.search(r"=\s*-?\d+,\d+", line):
            fix = "write decimals with a point"
        raise Refused(f"{what}: {error}: {line.strip()[:80]}", field=field, fix=fix) from None


def with_line_number(text: str, error: str) -> str:
    """Return a decoder's error message, with any byte offset replaced by the line number in `text`."""
    match = re.search(r"\s*\(byte (\d+)\)", error)
    if match is None:
        return error
    line = text.encode()[: int(match[1])].count(b"\n") + 1
    return f"line {line}: {error.replace(match[0], '')}"
