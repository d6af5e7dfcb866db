"""What the file formats of several bundled kernels share: JSON files, options, and seeded example data."""

import hashlib
import struct
from collections.abc import Mapping
from decimal import Decimal
from typing import Any, TypeVar

import msgspec

from edgora.kernels import Manifest
from edgora.wire import text
from edgora.wire.encoding.exact_json import MAX_EXACT

__all__ = ["Input", "fields_from_json", "fields_to_json", "options_input", "parse_json", "seeded_bytes", "to_json"]

_T = TypeVar("_T")


Input = tuple[bytes, bytes]
"""A kernel's packed arguments and its data."""


def options_input(manifest: Manifest, _file: bytes, options: Mapping[str, int]) -> Input:
    return manifest.pack(options), b""


def parse_json(file: bytes, kind: type[_T]) -> _T:
    return text.parse_json(file, kind, "the file", "FILE")


def seeded_bytes(label: str, seed: int, octets: int) -> bytes:
    """Return `octets` pseudorandom bytes, determined by `label` and `seed`."""
    return hashlib.shake_256(f"{label} {seed}".encode()).digest(octets)


def to_json(document: Mapping[str, object]) -> bytes:
    return msgspec.json.format(msgspec.json.encode(document), indent=2) + b"\n"


def fields_to_json(formats: Mapping[str, str], output: bytes, flag: str | None = None) -> bytes:
    """Convert an output of fixed fields, given in order with their `struct` formats. The field `flag` is a boolean."""
    fields: dict[str, object] = {}
    for name, value in zip(formats, struct.unpack("<" + "".join(formats.values()), output), strict=True):
        if isinstance(value, bytes):
            fields[name] = value.hex()
        else:
            fields[name] = bool(value) if name == flag else value
            if value > MAX_EXACT:  # JavaScript rounds the number, which released programs read
                fields[f"{name}_text"] = str(value)
    return to_json(fields)


def fields_from_json(formats: Mapping[str, str], file: bytes) -> bytes:
    """Undo `fields_to_json`."""
    document = parse_json(file, dict[str, Any])
    output = b""
    for name, struct_format in formats.items():
        value = bytes.fromhex(document[name]) if struct_format == "32s" else _exact_integer(document, name)
        output += struct.pack(f"<{struct_format}", value)
    return output


def _exact_integer(document: Mapping[str, Any], name: str) -> int:
    """Return a field's text if its number is that, or what JavaScript makes of it. Raises ValueError if they differ."""
    number = int(document[name])
    exact = int(document.get(f"{name}_text", number))
    if number != exact and not (0 <= exact < 2**64 and number in {float(exact), Decimal(repr(float(exact)))}):
        raise ValueError(f"{name} and {name}_text differ")
    return exact
