"""Lets an argument refer to an object that went with the function, so that the two are one object in the guest too."""

import gc
import pickle
from collections.abc import Collection
from contextlib import suppress
from functools import cached_property
from operator import is_, methodcaller
from types import BuiltinFunctionType, FunctionType, ModuleType, SimpleNamespace
from typing import Any

from edgora.crypto.files import checksum

_VALUES = frozenset((str, bytes, tuple, frozenset))
"""Whether two equal ones are the same object differs from process to process, and the bytes of a call must not."""
_NAMED = (type, ModuleType, FunctionType, BuiltinFunctionType)


def _checksums(value: object) -> tuple[bytes, ...]:
    """Its arrays are read where they lie, because this is asked for each call of a loop."""
    written: list[Any] = []
    pickle.dump(value, SimpleNamespace(write=written.append), 5)
    views = (pickle.PickleBuffer(each).raw() for each in written)
    return tuple(checksum(view[at : at + 2**30]) for view in views for at in range(0, len(view), 2**30))


_OWN_BYTES: dict[str, Any] = {
    "ndarray": lambda array: array.tobytes() if array.dtype.hasobject else _checksums(array),
    **dict.fromkeys(("memmap", "array", "matrix", "recarray", "Image"), methodcaller("tobytes")),
    **dict.fromkeys(("BytesIO", "StringIO"), lambda file: (file.tell(), file.getvalue())),
    **dict.fromkeys(("count", "repeat", "bytearray"), repr),
    **dict.fromkeys(("DataFrame", "Series", "MaskedArray", "Generator", "RandomState", "Tensor"), _checksums),
    "Random": methodcaller("getstate"),
}
"""By the name of a type, how to read the state that the garbage collector does not see."""


class SentObjects:
    """The objects in one stream. `memo` has each with its number, which the guest's unpickler gives it too."""

    def __init__(self, memo: Collection[tuple[int, object]], sorted_sets: Collection[object]) -> None:
        self._memo, self._sorted_sets = memo, sorted_sets
        self._states: dict[int, tuple[list[object], int]] = {}

    @cached_property
    def by_number(self) -> dict[int, object]:
        return {n: each for n, each in self._memo if type(each) not in _VALUES and not issubclass(type(each), _NAMED)}

    @cached_property
    def _numbers(self) -> dict[int, int]:
        return {id(each): number for number, each in self.by_number.items()}

    def watch(self) -> None:
        """Note how the objects are now, because the caller's code runs before the last argument is sent."""
        holders = (each for _, each in self._memo if type(each) in {tuple, frozenset})
        self._states = {id(each): _state(each) for each in (*self.by_number.values(), *holders, *self._sorted_sets)}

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
                if (len(before), old_sum) != (len(parts), checksum) or not all(map(is_, before, parts, strict=True)):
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
        if (reader := _OWN_BYTES.get(type(value).__name__)) is not None:
            with suppress(AttributeError, TypeError, ValueError, pickle.PicklingError):  # a namesake
                checksum = hash(reader(value))
    return parts + gc.get_referents(value), checksum  # last: asking for `__dict__` changes them
