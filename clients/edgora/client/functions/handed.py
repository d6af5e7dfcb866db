"""Which of the caller's functions and classes an answer may put where they would be called.

An estimator calls the functions that it holds, and a key's `__hash__` may call those in its fields. A result can have
such a function honestly only if the caller handed it on as a value. One that the code only calls, such as a helper that
starts a process, never gets there.
"""

import gc
import sys
from collections import ChainMap, deque
from collections.abc import Iterable, Iterator
from enum import Enum
from types import FunctionType, MappingProxyType, MethodType, ModuleType, NoneType
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from edgora.client.functions.forms import array_of, is_library_type
from edgora.client.functions.guest import instances
from edgora.client.functions.imports import Mentions
from edgora.client.functions.opaque import Opaque

OPTIONS = frozenset(
    ("kw_args", "inv_kw_args", "_kwargs", "kernel_params", "metric_params", "effective_metric_params_", "fun_args")
)
"""The fields whose items an estimator passes to its function as keywords."""
_LEAVES = frozenset((NoneType, bool, int, float, bytes))
_HOLDERS = (dict, list, tuple, set, frozenset, deque, slice, ChainMap, MappingProxyType, MethodType)
_VIEWS: tuple[type, ...] = (type({}.keys()), type({}.values()), type({}.items()))
_is_array = array_of("OV")


def is_of_sklearn(value: object) -> bool:
    """Whether its class is of scikit-learn, or derives from one that is."""
    return any(str(base.__module__).startswith("sklearn.") for base in type(value).__mro__)


def parts_of(values: Iterable[object], seen: dict[int, object]) -> Iterator[Any]:
    """Yield these values and all that they hold, but for numbers and what is in `seen`. None of them is asked anything."""
    pending: list[Any] = list(values)
    while pending:
        each = pending.pop()
        kind = type(each)
        if kind in _LEAVES or id(each) in seen:
            continue
        seen[id(each)] = each
        yield each
        if kind is str or issubclass(kind, type | FunctionType | ModuleType | Enum | Opaque):
            continue
        if _is_array(each):
            if each.dtype.hasobject:
                pending += [each[name] for name in each.dtype.names] if each.dtype.names else each.ravel().tolist()
        elif is_library_type(each, "numpy", "MaskedArray", "matrix", "recarray", "void"):
            pending.append(sys.modules["numpy"].asarray(each))
        elif is_library_type(each, "pandas", "object"):  # a frame answers for its columns, and a series for its labels
            pending += (part for part in gc.get_referents(each) if part is not kind)
        else:
            pending += instances.fields_of(each).values()
            if issubclass(kind, (*_HOLDERS, *_VIEWS)):
                pending += (part for part in gc.get_referents(each) if part is not kind)
            if issubclass(kind, dict):  # the collector skips keys that are texts
                pending += dict.keys(each)


class Handed:
    """What all captures of one function have shown of the caller's functions and classes."""

    def __init__(self) -> None:
        self._names: WeakKeyDictionary[Any, set[str]] = WeakKeyDictionary()
        """The variables that hold each. A function without one went as data."""
        self._in_estimators: WeakSet[Any] = WeakSet()
        self._values: set[str] = set()
        self.texts: set[str] = set()
        """The texts and keywords that the caller has written, or has among the options of an estimator."""

    def note_code(self, mentions: Mentions) -> None:
        self._values |= mentions.values
        self.texts |= mentions.texts | mentions.keywords

    def note_variable(self, name: str, value: Any) -> None:
        if type(value) is str:
            self.texts.add(value)
        elif issubclass(type(value), type | FunctionType) and type(value).__hash__ is not None:
            self._names.setdefault(value, set()).add(name)

    def note_function(self, function: FunctionType) -> None:
        names = self._names.setdefault(function, set())
        if function.__qualname__.rpartition(".")[0][-1:] not in {"", ">"}:  # a method
            names.add(function.__name__)

    def note_estimator(self, estimator: object) -> None:
        for name, held in instances.fields_of(estimator).items():
            if name in OPTIONS:
                self.texts.update(part for part in parts_of([held], {}) if type(part) is str)
            elif issubclass(type(held), type | FunctionType | MethodType):
                self._in_estimators.add(held.__func__ if type(held) is MethodType else held)

    def has(self, sent: Any) -> bool:
        """Whether the caller has used a function or class as a value."""
        names = self._names.get(sent)
        if sent in self._in_estimators or not self._values.isdisjoint(names or ()):
            return True
        return names == set() if type(sent) is FunctionType else not self._values.isdisjoint(("type", "__class__"))
