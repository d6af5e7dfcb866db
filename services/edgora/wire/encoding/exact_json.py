"""JSON that JavaScript reads exactly. Its numbers are doubles, so a larger integer is written as a decimal string."""

import re
from typing import Final

import msgspec

MAX_EXACT: Final = 2**53 - 1
"""JavaScript's `Number.MAX_SAFE_INTEGER`."""

_LONG_INTEGER: Final = re.compile(rb"[\[:,]-?\d{16}")
_STRING_OR_INTEGER: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"|(?<=[\[:,])(-?\d{16,})(?=[\]},])')


def exact_json(document: object) -> bytes:
    """Encode an object or a list, with each integer beyond `MAX_EXACT` as a decimal string."""
    data = msgspec.json.encode(document)
    return _STRING_OR_INTEGER.sub(_quoted, data) if _LONG_INTEGER.search(data) else data


def _quoted(token: re.Match[bytes]) -> bytes:
    return b'"%b"' % token[1] if token[1] and abs(int(token[1])) > MAX_EXACT else token[0]
