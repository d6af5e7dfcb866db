"""Turns a result into JSON's types. Whatever JSON lacks is an object with one key, which names the type."""

import sys
from typing import Any

from edgora.client.functions.guest.calls import PLAIN, blobs, indexes, made, part

MAX_DEPTH = 200
"""The deepest nesting of a result. JSON takes up to three levels for each, and Python recurses 1,000 deep."""
_keys: dict[int, int] = indexes["keys"]


def each(container: Any, depth: int) -> list[Any]:
    values = list(container)
    kinds = set(map(type, values))
    if kinds <= PLAIN or (kinds == {int} and min(values) > -(2**63) and max(values) < 2**63):
        return values
    return [encode(value, depth + 1) for value in values]


def blob(data: Any) -> dict[str, int]:
    blobs.append(bytes(data))
    return {"bytes": len(blobs[-1])}


def key_of(value: object) -> int | None:
    """Return the caller's number for a class or a function that it sent before the items."""
    if not _keys:
        _keys.update({id(each): key for key, each in made.items() if key >= 0})
    return _keys.get(id(value))


class Meetings:
    """The changeable objects that one result has had so far, by their ids."""

    current: "Meetings | None" = None

    def __init__(self, numbers: dict[int, int]) -> None:
        self.met: dict[int, object] = {}
        self.numbers = numbers
        """Of those that occur more than once."""


def within(meetings: Meetings | None, value: object, depth: int) -> Any:
    """Without `meetings`, an object is encoded anew wherever it occurs."""
    outer, Meetings.current = Meetings.current, meetings
    limit = sys.getrecursionlimit()
    sys.setrecursionlimit(max(limit, 10 * MAX_DEPTH))
    try:
        return encode(value, depth)
    finally:
        sys.setrecursionlimit(limit)
        Meetings.current = outer


def whole(value: object) -> Any:
    """Encode a result. That takes a second pass if it has an object twice."""
    mark, first = len(blobs), Meetings({})
    encoded = within(first, value, 0)
    if not first.numbers:
        return encoded
    del blobs[mark:]
    return within(Meetings(first.numbers), value, 0)


def shared(value: object, kind: str | int, depth: int, encoder: Any) -> Any:
    """Encode an object so that it comes back as one wherever it occurs. `kind` is a type's name or a class's number."""
    if (meetings := Meetings.current) is not None:
        if id(value) in meetings.met:
            return {"again": meetings.numbers.setdefault(id(value), len(meetings.numbers))}
        meetings.met[id(value)] = value
        if (number := meetings.numbers.get(id(value))) is not None:
            return {"shared": [number, {"new": [number, kind]}, encoder(value, depth + 1)]}
    return encoder(value, depth)


_CONTAINERS: dict[type, Any] = {
    list: each,
    set: lambda value, depth: {"set": each(value, depth)},
    dict: lambda value, depth: {"dict": [each(value, depth), each(value.values(), depth)]},
}


def encode(value: Any, depth: int) -> Any:
    kind = type(value)
    if kind in PLAIN:
        return value
    if kind is int:
        return value if value.bit_length() < 64 else {"int": hex(value)}
    if depth >= MAX_DEPTH:
        raise ValueError(f"the result is nested more than {MAX_DEPTH} deep")
    if kind in _CONTAINERS:
        return shared(value, kind.__name__, depth, _CONTAINERS[kind])
    if kind in {tuple, frozenset}:
        return {kind.__name__: each(value, depth)}
    if kind is bytes:
        return blob(value)
    return part("objects").encode(value, depth)
