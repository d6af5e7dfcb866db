"""Notices when a call has changed what went with its function, so that the next call gets a new copy.

To load a large table anew for each small call would cost far more than the calls. So calls share one copy for as long
as they leave it as it is.
"""

import gc
import pickle
import zlib
from functools import partial
from operator import is_
from types import BuiltinFunctionType, CellType, FunctionType, MappingProxyType, MethodType, ModuleType
from typing import Any

from edgora.client.functions.guest.calls import compiled, forbidden_changes, kept_data, made, parts

_CONSTANTS = frozenset((type(None), bool, int, float, complex, str, bytes))
_CODE = (type, FunctionType, ModuleType)
STATELESS = frozenset(("_lru_cache_wrapper", "lock", "RLock", "Struct", "SystemRandom", "TypeVar", "TextIOWrapper"))
"""Names of types that pickle refuses, and through which no call changes the result of another."""
FIXED = "the object or a fixed argument"
"""The label of what a method, a partial or another callable object brings to each call."""
_SMALL_BYTES, _WATCHED_BYTES, _MOST_PARTS = 8192, 1024, 32


class _Checksum(pickle.Pickler):
    """Sums up the pickle of some data, without keeping it."""

    def __init__(self, data: list[Any], most_bytes: int) -> None:
        super().__init__(self, 5)
        self.size = self.crc = 0
        self._most_bytes = most_bytes
        self.dump(data)
        self.clear_memo()

    def write(self, data: Any) -> None:
        view = pickle.PickleBuffer(data).raw()
        if self.size + len(view) > self._most_bytes:
            raise OverflowError
        self.size, self.crc = self.size + len(view), zlib.crc32(view, self.crc)

    def reducer_override(self, value: Any) -> Any:
        if value is not slice and (isinstance(value, _CODE) or type(value).__name__ in STATELESS):
            return slice, (id(value),)
        if type(value) in {MethodType, MappingProxyType}:
            return slice, (gc.get_referents(value),)
        return (slice, (value.__self__,)) if type(value) is BuiltinFunctionType else NotImplemented


def checksum(data: list[Any], most_bytes: int = 2**62) -> tuple[int, object]:
    """Return the size and a checksum of the data. If it is too large or cannot be read, return 0 and one that equals no other."""
    if not data:
        return 0, 0
    try:
        found = _Checksum(data, most_bytes)
    except Exception:
        return 0, object()
    return found.size, found.crc


def _state_of(values: tuple[Any, ...]) -> object:
    return [repr(each) if type(each).__module__ == "itertools" else checksum([each]) for each in values]


def forbid_changes(kind: str, name: str, is_item: bool, *values: Any) -> None:
    """A call that changes one of these values gets this finding, because at home the change would have a consequence."""
    forbidden_changes.append(((kind, name, 1), is_item, values, _state_of(values)))


def made_changes() -> list[Any]:
    now = [(finding, is_item, values, _state_of(values)) for finding, is_item, values, _ in forbidden_changes]
    found = [new[0] for old, new in zip(forbidden_changes, now, strict=True) if old[3] != new[3]]
    forbidden_changes[:] = [each for each in now if not each[1]]
    return found


def changeable(values: list[Any]) -> list[Any]:
    return [value for value in values if type(value) not in _CONSTANTS and not isinstance(value, _CODE)]


class State:
    """The function's object, and the variables of the caller's modules, closures and classes, as they were loaded.

    Its small values are watched: compared after each call.
    """

    def __init__(self, loaded: list[Any], clock: Any) -> None:
        self._holders: list[Any] = []
        values = [*loaded, *kept_data]
        for each in made.values():
            if type(each) is CellType:
                self._holders.append(each)
                values += gc.get_referents(each)
            elif isinstance(each, type):
                self._holders += gc.get_referents(vars(each))
                values += (held for name, held in vars(each).items() if _is_class_variable(name, held))
            elif isinstance(each, _CODE):
                self._holders.append(vars(each))
                values += (held for name, held in vars(each).items() if name not in {"__builtins__", "__path__"})
            if type(each) is FunctionType:
                values += (*(each.__defaults__ or ()), *(each.__kwdefaults__ or {}).values())
        self._watched = self._data = changeable(values)
        began_ns = clock()
        self._watched_sum = self._sum = checksum(self._data)
        self.cost_ns = clock() - began_ns
        """What it takes to compare all of it."""
        if self._sum[0] > _SMALL_BYTES:
            self._watched = _small_parts(self._data)
            self._watched_sum = checksum(self._watched)
        self._held = gc.get_referents(*self._holders)
        rebinds = any(word in source[0] for source in compiled for word in ("global", "nonlocal"))
        has_classes = any(isinstance(each, type) for each in made.values())
        self.may_change = bool(rebinds or self._watched or has_classes or "science" in parts)
        """If not, even to look at its variables would cost more than a small call in the sandbox."""
        self.is_all_watched = self.may_change and self._watched is self._data

    def has_changed(self, *, is_thorough: bool) -> bool:
        held = gc.get_referents(*self._holders)
        data, before = (self._data, self._sum) if is_thorough else (self._watched, self._watched_sum)
        return len(held) != len(self._held) or not all(map(is_, held, self._held)) or checksum(data) != before


def _small_parts(data: list[Any]) -> list[Any]:
    """Return those of the values, and of their nearest parts, that are cheap to compare."""
    values, small, room = data.copy(), [], _WATCHED_BYTES
    for value in values:  # which grows meanwhile
        if size := checksum([value], room)[0]:
            small.append(value)
            room -= size
        elif len(values) + len(inner := _parts_of(value)) <= _MOST_PARTS:
            values += changeable(list(inner))
    return small


def _parts_of(value: Any) -> Any:
    if type(value) is partial:
        return value.func, *value.args, *value.keywords.values()
    if type(value) is MethodType:
        return (value.__self__,)
    fields = getattr(value, "__dict__", None) if type(value) in made.values() else value
    return fields.values() if type(fields) is dict else ()


def variables_of(owner: Any) -> list[tuple[str, Any]]:
    """Return a label and a reader for each variable that a function or a class holds itself."""
    title, fields = owner.__name__, vars(owner)
    found: list[tuple[str, Any]] = [
        (f"the variable {title}.{name}", partial(fields.get, name))
        for name, held in fields.items()
        if _is_class_variable(name, held)
    ]
    if type(owner) is FunctionType:
        for name, cell in zip(owner.__code__.co_freevars, owner.__closure__ or (), strict=True):
            found.append((f"the variable {name}", lambda cell=cell: next(iter(gc.get_referents(cell)), None)))
        if owner.__defaults__ or owner.__kwdefaults__:
            found.append((f"a default of {title}", lambda: (owner.__defaults__, owner.__kwdefaults__)))
    return found


def _is_class_variable(name: str, value: object) -> bool:
    is_pythons = name == "_abc_impl" or name[0] == name[-1] == "_"
    return not (is_pythons or hasattr(type(value), "__get__"))
