"""What the file formats of several bundled kernels share: JSON files, options, and seeded example data."""

import hashlib
import struct
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any

import msgspec

from edgora.kernels import Field
from edgora.reading import text
from edgora.wire.encoding.exact_json import MAX_EXACT

_STRUCT_FORMATS = {"u8": "B", "u32": "I", "u64": "Q", "bytes20": "20s", "bytes32": "32s"}


Input = tuple[bytes, bytes]
"""A kernel's packed arguments and its data."""


def parse_json[T](file: bytes, kind: type[T]) -> T:
    return text.parse_json(file, kind, "the file", "FILE")


def as_utf8(file: bytes) -> bytes:
    """Return a user's file in the encoding in which its values can be counted. Raises Refused."""
    return text.as_utf8(file, "the file", "FILE")


def seeded_bytes(label: str, seed: int, octets: int) -> bytes:
    """Return `octets` pseudorandom bytes, determined by `label` and `seed`."""
    return hashlib.shake_256(f"{label} {seed}".encode()).digest(octets)


def _layout(fields: Sequence[Field]) -> struct.Struct:
    return struct.Struct("<" + "".join(_STRUCT_FORMATS[field.type] for field in fields))


def fields_to_json(fields: Sequence[Field], output: bytes) -> bytes:
    """Convert an output of fixed fields to a JSON object."""
    document: dict[str, object] = {}
    for field, value in zip(fields, _layout(fields).unpack(output), strict=True):
        if isinstance(value, bytes):
            document[field.name] = value.hex()
        else:
            document[field.name] = bool(value) if field.flag else value
            if value > MAX_EXACT:  # JavaScript rounds the number
                document[f"{field.name}_text"] = str(value)
    return msgspec.json.format(msgspec.json.encode(document), indent=2) + b"\n"


def fields_from_json(fields: Sequence[Field], file: bytes) -> bytes:
    """Undo `fields_to_json`."""
    document = parse_json(file, dict[str, Any])
    values = [
        bytes.fromhex(document[field.name]) if field.type.startswith("bytes") else _exact_integer(document, field.name)
        for field in fields
    ]
    return _layout(fields).pack(*values)


def _exact_integer(document: Mapping[str, Any], name: str) -> int:
    """Return a field's text if its number is that, or what JavaScript makes of it. Raises ValueError if they differ."""
    number = int(document[name])
    exact = int(document.get(f"{name}_text", number))
    if number != exact and not (0 <= exact < 2**64 and number in {float(exact), Decimal(repr(float(exact)))}):
        raise ValueError(f"{name} and {name}_text differ")
    return exact
