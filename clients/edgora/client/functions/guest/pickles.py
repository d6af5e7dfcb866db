"""Pickles a result that has no form as data, and unpickles it for a later call. The caller holds it as an `Opaque`."""

import io
import pickle
from types import BuiltinFunctionType, FunctionType
from typing import Any

from edgora.client.functions.guest.calls import GUEST, PLAIN, part

_BUILT_IN = PLAIN | {int, bytes, list, tuple, dict, set}


class _Pickler(pickle.Pickler):
    """Leaves out what has no name to import: the caller's classes and functions, and the stand-ins for numpy."""

    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file, 5)
        self.own: dict[int, tuple[int, object]] = {}
        self.modules: set[str] = set()

    def persistent_id(self, value: Any) -> int | None:
        kind = type(value)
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
    pickler = _Pickler(file := io.BytesIO())
    pickler.dump(value)
    own = [values.within(None, each, depth + 1) for _, each in pickler.own.values()]
    name = f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins.")
    return {"opaque": [name, own, sorted(pickler.modules), values.blob(file.getvalue())]}


def unpickled(data: bytes, own: tuple[Any, ...]) -> Any:
    """Files from `Opaque.save` name this function, so it must stay where it is."""

    class Unpickler(pickle.Unpickler):
        def persistent_load(self, place: Any) -> Any:
            return own[place]

    return Unpickler(io.BytesIO(data)).load()
