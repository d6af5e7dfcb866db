"""Turns a result into JSON's types. Whatever JSON lacks is an object with one key, which names the type."""

import sys
from contextlib import suppress
from typing import Any

from edgora.client.functions.guest.calls import PLAIN, blobs, choices, indexes, made, part

MAX_DEPTH = 200
"""The deepest nesting of a result. JSON takes up to three levels for each, and Python recurses 1,000 deep."""
_keys: dict[int, int] = indexes["keys"]


class TooDeep(ValueError):
    """The whole result is then pickled, and not only its deepest part."""


def each(container: Any, depth: int) -> list[Any]:
    values = list(container)
    kinds = set(map(type, values))
    if kinds <= PLAIN or (kinds == {int} and min(values) > -(2**63) and max(values) < 2**63):
        return values
    return [encode(value, depth + 1) for value in values]


def each_or_missing(container: Any, depth: int) -> list[Any]:
    """Like `each`, but a value that cannot come back leaves a `Missing` in its place, if any other can."""
    values, meetings = list(container), Meetings.current
    is_long = len(values) > 16  # a record's few fields are quicker to encode than to survey
    if meetings is None or meetings.is_strict or (is_long and (PLAIN | {int}).issuperset(map(type, values))):
        return each(values, depth)
    encoded, errors = [], []
    for value in values:
        if (kind := type(value)) in PLAIN or (kind is int and value.bit_length() < 64):
            encoded.append(value)
            continue
        try:
            encoded.append(encode(value, depth + 1))
        except TypeError as error:
            encoded.append({"missing": [str(error)]})
            errors.append(str(error))
    if errors:
        if len(errors) == len(values):
            raise TypeError(errors[0])
        Meetings.changes += len(errors)
    return encoded


def strictly(container: Any, depth: int) -> list[Any]:
    """Like `each`, for keys and labels, in which no part may be missing or opaque."""
    values = list(container)
    if PLAIN.issuperset(map(type, values)):  # assigning to a class makes Python forget its cached lookups
        return values
    was_strict, Meetings.is_strict = Meetings.is_strict, True
    try:
        return each(values, depth)
    finally:
        Meetings.is_strict = was_strict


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
    is_strict = False
    changes = 0
    """How many parts of all results have become opaque, or are missing or stand-ins."""

    def __init__(self, numbers: dict[int, int], *, is_first: bool = False) -> None:
        self.met: dict[int, object] = {}
        self.numbers = numbers
        """Of those that occur more than once."""
        self.dropped: list[object] = []
        """Those inside a part that is left out. They are kept, so that no other gets one of their ids."""
        self.pickled: set[int] = set()
        self.owners: dict[int, tuple[int, object]] | None = {} if is_first else None
        """In the first pass: each object inside an opaque part, after that part's place in `links`."""
        self.links: list[tuple[object, set[int]]] = []
        """Each opaque part, with the earlier ones that have some of its objects."""
        self.groups: dict[int, tuple[tuple[object, ...], int]] = {}
        """In the second pass: for an opaque part, all that share its pickle, and its place among them."""


def within(meetings: Meetings | None, value: object, depth: int) -> Any:
    """Without `meetings`, an object is encoded anew wherever it occurs."""
    outer, Meetings.current = Meetings.current, meetings
    limit = sys.getrecursionlimit()
    sys.setrecursionlimit(max(limit, 16 * MAX_DEPTH))
    try:
        return encode(value, depth)
    finally:
        sys.setrecursionlimit(limit)
        Meetings.current = outer


def whole(value: object) -> Any:
    """Encode a result. That takes a second pass if it has an object twice."""
    mark, first, changes = len(blobs), Meetings({}, is_first=True), Meetings.changes
    encoded = within(first, value, 0)
    if "unpickle" in choices and changes != Meetings.changes:  # in one pickle, its parts stay exact and share objects
        end = len(blobs)
        with suppress(Exception):
            encoded = part("pickles").encode(value, 0)
            del blobs[mark:end]
            Meetings.changes = changes
            return encoded
    second = Meetings(first.numbers)
    if any(linked for _, linked in first.links):
        part("pickles").group_parts(first, second)
    elif not first.numbers:
        return encoded
    del blobs[mark:]
    return within(second, value, 0)


def shared(value: object, kind: str | int, depth: int, encoder: Any) -> Any:
    """Encode an object so that it comes back as one wherever it occurs. `kind` is a type's name or a class's number."""
    if (meetings := Meetings.current) is not None:
        if (address := id(value)) in meetings.met:  # each `id` calls the watcher's audit hook
            return {"again": meetings.numbers.setdefault(address, len(meetings.numbers))}
        meetings.met[address] = value
        if (number := meetings.numbers.get(address)) is not None:
            return {"shared": [number, {"new": [number, kind]}, encoder(value, depth + 1)]}
    return encoder(value, depth)


_CONTAINERS: dict[type, Any] = {
    list: each_or_missing,
    set: lambda value, depth: {"set": strictly(value, depth)},
    dict: lambda value, depth: {"dict": [strictly(value, depth), each_or_missing(value.values(), depth)]},
}


def encode(value: Any, depth: int) -> Any:
    kind = type(value)
    if kind in PLAIN:
        return value
    if kind is int:
        return value if value.bit_length() < 64 else {"int": hex(value)}
    meetings = Meetings.current
    marks = len(blobs), len(meetings.met) if meetings else 0
    if meetings and Meetings.is_strict and id(value) in meetings.pickled:
        raise TypeError(f"the result has a {kind.__name__} among its keys or labels, which cannot come back")
    try:
        return _as_data(value, kind, depth)
    except (TypeError, ValueError, AttributeError) as error:
        _forget_since(*marks)
        if Meetings.is_strict or (depth and isinstance(error, TooDeep)):  # what holds it is pickled instead
            raise
        try:
            encoded = shared(value, "opaque", depth, part("pickles").encode)
        except MemoryError:
            raise
        except Exception:  # a class may refuse pickle with any exception
            _forget_since(*marks)
            raise error from None
    Meetings.changes += 1
    if meetings:
        meetings.pickled.add(id(value))
    return encoded


def _forget_since(blob_count: int, met_count: int) -> None:
    del blobs[blob_count:]
    while (meetings := Meetings.current) and len(meetings.met) > met_count:
        meetings.dropped.append(meetings.met.popitem())


def _as_data(value: Any, kind: type, depth: int) -> Any:
    if depth >= MAX_DEPTH:
        raise TooDeep(f"the result is nested more than {MAX_DEPTH} deep")
    if kind in _CONTAINERS:
        return shared(value, kind.__name__, depth, _CONTAINERS[kind])
    if kind in {tuple, frozenset}:
        return {kind.__name__: (each_or_missing if kind is tuple else strictly)(value, depth)}
    if kind is bytes:
        return blob(value)
    return part("objects").encode(value, depth)
