"""Notices when a call has changed what went with its function, so that the next call gets a new copy.

To load a large table anew for each small call would cost far more than the calls. So calls share one copy for as long
as they leave it as it is.
"""

import gc
import pickle
import zlib
from operator import is_
from types import BuiltinFunctionType, CellType, FunctionType, MappingProxyType, MethodType, ModuleType
from typing import Any

from edgora.client.functions.guest.calls import compiled, kept_data, made, parts

_CONSTANTS = frozenset((type(None), bool, int, float, complex, str, bytes))
_CODE = (type, FunctionType, ModuleType)
_STATELESS = frozenset(("_lru_cache_wrapper", "lock", "RLock", "Struct", "SystemRandom", "TypeVar", "TextIOWrapper"))
"""Names of types that pickle refuses, and through which no call changes the result of another."""
_SMALL_BYTES = 8192


class _Checksum(pickle.Pickler):
    """Sums up the pickle of some data, without keeping it."""

    def __init__(self, data: list[Any]) -> None:
        super().__init__(self, 5)
        self.size = self.crc = 0
        self.dump(data)
        self.clear_memo()

    def write(self, data: Any) -> None:
        view = pickle.PickleBuffer(data).raw()
        self.size, self.crc = self.size + len(view), zlib.crc32(view, self.crc)

    def reducer_override(self, value: Any) -> Any:
        if value is not slice and (isinstance(value, _CODE) or type(value).__name__ in _STATELESS):
            return slice, (id(value),)
        if type(value) in {MethodType, MappingProxyType}:
            return slice, (gc.get_referents(value),)
        return (slice, (value.__self__,)) if type(value) is BuiltinFunctionType else NotImplemented


def checksum(data: list[Any]) -> tuple[int, object]:
    """Return the size and a checksum of the data. If it cannot be read, the checksum equals no other."""
    if not data:
        return 0, 0
    try:
        found = _Checksum(data)
    except Exception:
        return 0, object()
    return found.size, found.crc


def changeable(values: list[Any]) -> list[Any]:
    return [value for value in values if type(value) not in _CONSTANTS and not isinstance(value, _CODE)]


class State:
    """The function's object, and the variables of the caller's modules, closures and classes, as they were loaded."""

    def __init__(self, loaded: list[Any]) -> None:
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
        self._data = changeable(values)
        self._sum = checksum(self._data)
        self._held = gc.get_referents(*self._holders)
        rebinds = any(word in source[0] for source in compiled for word in ("global", "nonlocal"))
        may_change = rebinds or self._data or any(isinstance(each, type) for each in made.values())
        self.is_compared_always = bool(may_change or "science" in parts) and self._sum[0] <= _SMALL_BYTES
        """Whether to compare it after each call. That costs too much if it is large, or in the sandbox if it is constant."""

    def has_changed(self) -> bool:
        held = gc.get_referents(*self._holders)
        return len(held) != len(self._held) or not all(map(is_, held, self._held)) or checksum(self._data) != self._sum


def _is_class_variable(name: str, value: object) -> bool:
    is_pythons = name == "_abc_impl" or name[0] == name[-1] == "_"
    return not (is_pythons or hasattr(type(value), "__get__"))
