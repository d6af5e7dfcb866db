"""Lets an argument refer to an object that went with the function, so that the two are one object in the guest too."""

import gc
import zlib
from collections.abc import Iterable
from contextlib import suppress
from operator import is_
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import Any

__all__ = ["SentObjects"]

_VALUES = frozenset((str, bytes, tuple, frozenset))
"""Whether two equal ones are the same object differs from process to process, and the bytes of a call must not."""
_NAMED = (type, ModuleType, FunctionType, BuiltinFunctionType)


class SentObjects:
    """The objects in one stream. `memo` has each with its number, which the guest's unpickler gives it too.

    may_change: Whether the caller's code runs before the last argument is sent.
    """

    def __init__(self, memo: Iterable[tuple[int, object]], *, may_change: bool) -> None:
        data = [(number, each) for number, each in memo if not issubclass(type(each), _NAMED)]
        self.by_number = {number: each for number, each in data if type(each) not in _VALUES}
        self._numbers = {id(each): number for number, each in self.by_number.items()}
        self._states = {id(each): _state(each) for _, each in data if may_change and type(each) not in {str, bytes}}

    def number_of(self, value: object, unchanged: set[int]) -> int | None:
        """Return None if the guest has no such object, or an outdated one. `unchanged` collects the ids that were checked."""
        if id(value) not in self._numbers:
            return None
        pending, seen = [value], set[int]()
        while pending:
            each = pending.pop()
            if id(each) in self._states and id(each) not in seen and id(each) not in unchanged:
                seen.add(id(each))
                (before, old_sum), (parts, checksum) = self._states[id(each)], _state(each)
                if (len(before), old_sum) != (len(parts), checksum) or not all(map(is_, before, parts)):
                    return None
                pending += parts
        unchanged |= seen
        return self._numbers[id(value)]


def _state(value: Any) -> tuple[list[object], int]:
    """Return what an object refers to, and a checksum of its own bytes."""
    if type(value) is dict:
        return [*value, *value.values()], 0
    parts, checksum = list[object](), 0
    if type(value) not in {list, tuple}:
        with suppress(AttributeError):  # pickle may have sent a copy of this dict
            parts += object.__getattribute__(value, "__dict__").values()
        with suppress(TypeError, ValueError):
            checksum = zlib.crc32(memoryview(value).tobytes())
    return parts + gc.get_referents(value), checksum  # last: asking for `__dict__` changes them
