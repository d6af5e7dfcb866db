"""Pickles a result that has no form as data, and unpickles it for a later call. The caller holds it as an `Opaque`."""

import io
import pickle
from enum import Enum
from types import BuiltinFunctionType, FunctionType
from typing import Any

from edgora.client.functions.guest.calls import GUEST, PLAIN, part

_BUILT_IN = PLAIN | {int, bytes, list, tuple, dict, set}
_SHORT_TEXT, _SHORT_TUPLE = 256, 8


def _is_worth_sharing(value: Any) -> bool:
    """Parts that have only names and small constants in common stay apart, so that each can travel and load alone."""
    kind = type(value)
    if kind is str or kind is bytes:
        return len(value) > _SHORT_TEXT
    if kind is tuple or kind is frozenset:
        return len(value) > _SHORT_TUPLE
    if kind in _BUILT_IN:
        return bool(value) and kind.__hash__ is None
    return not issubclass(kind, (type, FunctionType, BuiltinFunctionType, Enum)) and kind.__module__ != "numpy.dtypes"


class _Pickler(pickle.Pickler):
    """Leaves out what has no name to import: the caller's classes and functions, and the stand-ins for numpy."""

    def __init__(self, file: io.BytesIO, owners: dict[int, tuple[int, object]] | None) -> None:
        super().__init__(file, 5)
        self.own: dict[int, tuple[int, object]] = {}
        self.modules: set[str] = set()
        self._owners = owners
        self.held: list[object] = []
        self.linked: set[int] = set()
        """The earlier parts with which this one shares objects. If there are any, this pickle is only a trial."""

    def persistent_id(self, value: Any) -> int | None:
        kind = type(value)
        if kind is int or kind is float:
            return None
        if self._owners is not None and _is_worth_sharing(value):
            if id(value) in self._owners:
                self.linked.add(self._owners[id(value)][0])
                return -1
            self.held.append(value)
        if kind in _BUILT_IN:
            return None
        is_named = issubclass(kind, type | FunctionType | BuiltinFunctionType)
        found = part("objects").reference(value) if is_named or kind is object else None
        if (found and "named" not in found) or str(kind.__module__).startswith(GUEST):
            return self.own.setdefault(id(value), (len(self.own), value))[0]
        self.modules.add(str((value if is_named else kind).__module__).partition(".")[0])
        return None


def encode(value: object, depth: int) -> Any:
    """Raises whatever pickle does."""
    values, kind = part("values"), type(value)
    name = f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins.")
    meetings = values.Meetings.current
    if meetings and id(value) in meetings.groups:
        group, place = meetings.groups[id(value)]
        return {"opaque part": [name, values.shared(group, "opaque", depth, encode), place]}
    owners = meetings.owners if meetings and depth else None
    pickler = _Pickler(file := io.BytesIO(), owners)
    pickler.dump(value)
    own = [values.within(None, each, depth + 1) for _, each in pickler.own.values()]
    if owners is not None:
        owners.update({id(each): (len(meetings.links), each) for each in pickler.held})
        meetings.links.append((value, pickler.linked))
    return {"opaque": [name, own, sorted(pickler.modules), values.blob(file.getvalue())]}


def group_parts(first: Any, second: Any) -> None:
    """Have the second pass over a result put those parts into one pickle that shared objects in the first."""
    leaders = list(range(len(first.links)))

    def leader(number: int) -> int:
        while leaders[number] != number:
            leaders[number] = leaders[leaders[number]]
            number = leaders[number]
        return number

    for number, (_, linked) in enumerate(first.links):
        for other in linked:
            leaders[leader(number)] = leader(other)
    members: dict[int, dict[int, object]] = {}
    for number, (value, _) in enumerate(first.links):
        if id(value) in first.met:  # or else its holder was pickled in its place
            members.setdefault(leader(number), {})[id(value)] = value
    for group in (tuple(each.values()) for each in members.values() if len(each) > 1):
        second.numbers[id(group)] = len(second.numbers)
        second.groups.update({id(value): (group, place) for place, value in enumerate(group)})


def unpickled(data: bytes, own: tuple[Any, ...]) -> Any:
    """Files from `Opaque.save` name this function, so it must stay where it is."""

    class Unpickler(pickle.Unpickler):
        def persistent_load(self, place: Any) -> Any:
            return own[place]

    return Unpickler(io.BytesIO(data)).load()
