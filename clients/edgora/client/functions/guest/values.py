"""Turns a result into JSON's types. Whatever JSON lacks is an object with one key, which names the type."""

from typing import Any

from edgora.client.functions.guest.calls import PLAIN, blobs, made, part

MAX_DEPTH = 200
"""The deepest nesting of a result. JSON takes up to three levels for each, and Python recurses 1,000 deep."""
_keys: dict[type, int] = {}


def each(container: Any, depth: int) -> list[Any]:
    values = list(container)
    kinds = set(map(type, values))
    if kinds <= PLAIN or (kinds == {int} and min(values) > -(2**63) and max(values) < 2**63):
        return values
    return [encode(value, depth + 1) for value in values]


def blob(data: Any) -> dict[str, int]:
    blobs.append(bytes(data))
    return {"bytes": len(blobs[-1])}


def key_of(kind: type) -> int | None:
    """Return the caller's number for a class that it sent."""
    if not _keys:
        _keys.update({value: key for key, value in made.items() if isinstance(value, type)})
    return _keys.get(kind)


def encode(value: Any, depth: int) -> Any:
    kind = type(value)
    if kind in PLAIN:
        return value
    if kind is int:
        return value if value.bit_length() < 64 else {"int": hex(value)}
    if depth >= MAX_DEPTH:
        raise ValueError(f"the result contains itself, or is nested more than {MAX_DEPTH} deep")
    if kind is list:
        return each(value, depth)
    if kind in {tuple, set, frozenset}:
        return {kind.__name__: each(value, depth)}
    if kind is dict:
        return {"dict": [each(value, depth), each(value.values(), depth)]}
    if kind is bytes:
        return blob(value)
    return part("objects").encode(value, depth)
