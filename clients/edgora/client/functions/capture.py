"""Pickles a value for the sandbox, with the user's own functions and classes as source.

Of the user's modules, only what is read goes along, and their top-level code does not run again. So a script may import
numpy and open a client, as long as the function does not use them. Libraries are imported by the guest.

Equal values give equal bytes in every process, which is how a restarted program finds its tasks in the journal.
"""

import functools
import io
import os
import pickle
import sys
import typing
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field, is_dataclass
from datetime import date
from enum import Enum
from importlib import import_module
from importlib.util import resolve_name
from pathlib import Path, PurePath, PurePosixPath
from types import BuiltinFunctionType, FunctionType, MappingProxyType, MethodType, ModuleType
from typing import Any

from edgora.client.functions.classes import is_data_class, portable_annotations, reduce_class
from edgora.client.functions.guest import arrays, calls, classes
from edgora.client.functions.imports import Import, Uses, check_import, check_name, not_installed, origin_of
from edgora.client.functions.packages import Packages
from edgora.client.functions.sources import Source, definition_of
from edgora.wire.errors import Refused

__all__ = ["PROTOCOL", "Capture"]

PROTOCOL = 5
_CACHED = type(functools.cache(print))
_SIMPLE = (type(None), int, float, str, bytes, FunctionType)
"""Global variables that go with their function. Others follow later: they might lead to a class that is half made."""
_IMPORTED = "_edgora"
"""A variable that nobody reads. A module is sent under this name so that the guest has it in `sys.modules`."""
_OF_THE_PROCESS = ((os, "environ"), (sys, "stdin"), (sys, "stdout"), (sys, "stderr"))
"""These mean the task's own. A copy of the environment would give the user's secrets away."""


class _Home:
    """The global variables of one of the user's modules."""

    def __init__(self, variables: dict[str, Any]) -> None:
        self.variables = variables
        self.name: str = variables.get("__name__") or "__main__"


@dataclass
class _Sent:
    """What a guest has once it has loaded a capture and those before it."""

    keys: dict[int, tuple[int, object]] = field(default_factory=dict)
    """Each numbered object by its id. It is kept, so that no other gets that id."""
    homes: dict[int, _Home] = field(default_factory=dict)
    variables: set[tuple[int, str]] = field(default_factory=set)
    modules: dict[str, ModuleType] = field(default_factory=dict)
    """The user's modules that the code holds as objects. Of each it gets the `attributes` that it names anywhere."""
    attributes: set[str] = field(default_factory=set)
    origins: dict[str, str] = field(default_factory=dict)

    def copy(self) -> "_Sent":
        return _Sent(*(each.copy() for each in vars(self).values()))


class Capture(pickle.Pickler):
    """Makes one stream for `guest.calls.Loader.whole`.

    earlier: A capture that the guest has loaded before. This one refers to what that has sent.
    is_item: Whether the guest forgets this one's objects when it loads the next item.
    """

    def __init__(self, packages: Packages, earlier: "Capture | None" = None, *, is_item: bool = False) -> None:
        self._stream = io.BytesIO()
        super().__init__(self._stream, PROTOCOL)
        self.packages = packages
        self.classes: dict[int, type] = {}
        """The classes that may come back, by their numbers."""
        self.sources: list[Source] = []
        self._sent: _Sent = earlier._sent.copy() if earlier else _Sent()  # noqa: SLF001 - of this class
        self._earlier_keys, self._is_item = len(self._sent.keys), is_item
        self._pending: deque[tuple[object, str, object]] = deque()
        self._frozen: dict[int, tuple[object, tuple[object, ...]]] = {}
        self._user = ""

    def whole(self, value: object, label: str) -> bytes:
        """Raises Refused, naming `label` or a global variable, for what cannot be sent or cannot run."""
        self._dump(value, label)
        while self._pending or self._add_attributes():
            variable = self._pending.popleft()
            self._dump(variable, label if variable[1] == _IMPORTED else f"the variable {variable[1]} of {label}")
        self.dump(None)
        self.clear_memo()
        return self._stream.getvalue()

    def _dump(self, value: object, label: str) -> None:
        self._user = label
        try:
            self.dump(value)
        except (pickle.PicklingError, TypeError, AttributeError, ValueError, RecursionError) as error:
            fix = "make it inside the function, or pass plain data"
            raise Refused(f"{label} cannot be sent: {error}", field="function", fix=fix) from None

    def _key(self, value: object) -> int:
        key = ~len(self._sent.keys) if self._is_item else len(self._sent.keys)
        return self._sent.keys.setdefault(id(value), (key, value))[0]

    def persistent_id(self, value: Any) -> Any:
        """Sort a set. Pickle has no other hook for one."""
        if type(value) not in {set, frozenset} or not any(map(_is_hashed_by_chance, value)):
            return None
        if isinstance(value, frozenset):
            if id(value) not in self._frozen:  # pickle sends the same tuple only once
                self._frozen[id(value)] = value, tuple(sorted(value, key=repr))
            return None, self._frozen[id(value)][1]
        is_new = id(value) not in self._sent.keys
        return self._key(value), sorted(value, key=repr) if is_new else ()

    def reducer_override(self, value: Any) -> Any:
        if id(value) in self._sent.keys and 0 <= (key := self._key(value)) < self._earlier_keys:
            return calls.known, (key,)
        if isinstance(value, type):
            return self._class(value)
        if isinstance(value, FunctionType):
            return self._function(value)
        if isinstance(value, ModuleType):
            if self._is_own(value.__name__):
                self._sent.modules[value.__name__] = value
                return calls.same, (self._home(vars(value)),)
            self._need(value.__name__)
            return calls.library, (value.__name__,)
        return self._instance(value)

    def _instance(self, value: Any) -> Any:
        kind = type(value)
        if kind is _Home:
            path = {"__path__": ()} if "__path__" in value.variables else {}
            attributes = {"__package__": value.variables.get("__package__"), **path}
            return calls.module, (self._key(value), value.name, attributes)
        if kind.__module__.startswith("numpy") and (array := _reduce_array(value)) is not None:
            return array
        if isinstance(value, PurePath) and kind.__module__.startswith("pathlib"):
            return Path if isinstance(value, Path) else PurePosixPath, (value.as_posix(),)
        if kind is _CACHED and not self._is_importable(value):
            return classes.cached, (value.__wrapped__, value.cache_parameters())
        if kind in {classmethod, staticmethod}:
            return kind, (value.__func__,)
        if kind is property:
            return property, (value.fget, value.fset, value.fdel, value.__doc__)
        if kind is functools.cached_property:
            return classes.cached_property, (value.func, value.attrname)
        if kind is MappingProxyType:
            return classes.read_only, (dict(value),)
        if kind is typing.TypeVar:
            return kind, (value.__name__,)
        if kind in {MethodType, BuiltinFunctionType}:
            return self._method(value)
        for module, name in _OF_THE_PROCESS:
            if value is getattr(module, name):
                return getattr, (module, name)
        if not self._is_own(kind.__module__):
            self._need(kind.__module__, kind.__name__)
        return NotImplemented

    def _method(self, method: Any) -> Any:
        owner = method.__self__
        if owner is None or isinstance(owner, ModuleType):
            self._need(method.__module__ or "builtins", method.__name__)
            return NotImplemented
        # `random.randint` is a method of a hidden generator. A copy of that would give each task the same numbers.
        module = type(owner).__module__
        name: str = method.__name__
        if not self._is_own(module) and getattr(sys.modules.get(module), name, None) is method:
            return getattr, (sys.modules[module], name)
        if isinstance(method, MethodType) and getattr(owner, method.__name__, None) != method:  # private, or a lambda
            return classes.bound, (method.__func__, owner)
        return NotImplemented

    # ---- modules

    def _origin(self, module: str) -> str:
        if module not in self._sent.origins:
            self._sent.origins[module] = origin_of(module)
        return self._sent.origins[module]

    def _is_own(self, module: str) -> bool:
        return module.partition(".")[0] not in self.packages.modules and self._origin(module) in {"own", "missing"}

    def _is_importable(self, value: Any) -> bool:
        """Whether a library has this function or class under its name. If so, that library goes along."""
        module = getattr(value, "__module__", None) or "builtins"
        if module.startswith(calls.GUEST):
            return True
        if self._is_own(module):
            return False
        with suppress(AttributeError, KeyError):
            if functools.reduce(getattr, value.__qualname__.split("."), sys.modules[module]) is value:
                self._need(module, value.__qualname__)
                return True
        return False

    def _need(self, module: str, name: str = "", uses: Uses | None = None) -> None:
        if module == "builtins":
            return
        if self._origin(module) != "standard":
            self.packages.add_module(module, self._user)
        elif name or module != "threading" or uses:  # a function that holds `threading` is judged by what it reads
            check_name(f"{module}.{name}" if name else module, self._user, uses)
            self.packages.add_data_of(module, self._user)

    def _home(self, variables: dict[str, Any]) -> _Home:
        return self._sent.homes.setdefault(id(variables), _Home(variables))

    def _send_later(self, home: _Home, name: str) -> None:
        if (id(home), name) not in self._sent.variables:
            self._sent.variables.add((id(home), name))
            self._pending.append((home, name, home.variables[name]))

    def _add_attributes(self) -> bool:
        for module in self._sent.modules.values():
            for name in sorted(self._sent.attributes.intersection(vars(module))):
                if not name.endswith("__") or name in {"__file__", "__version__", "__doc__"}:
                    self._send_later(self._home(vars(module)), name)
        return bool(self._pending)

    def _import(self, statement: Import, home: _Home, uses: Uses) -> None:
        """Provide for an import inside a function."""
        module = resolve_name(statement.module, home.variables.get("__package__"))
        if self._origin(module) == "missing":
            raise not_installed(module, self._user)
        if self._origin(module) == "standard":
            check_import(statement, uses, self._user)
            self.packages.add_data_of(module, self._user)
            return
        if not self._is_own(module):
            self.packages.add_module(module, self._user, statement.names)
            return
        imported = import_module(module)
        for name in statement.names:
            if not hasattr(imported, name) and hasattr(imported, "__path__"):
                import_module(f"{module}.{name}")
        while module:
            self._pending.append((home, _IMPORTED, sys.modules[module]))
            module = module.rpartition(".")[0]

    def _follow(self, path: str, home: _Home, uses: Uses) -> None:
        """Check a dotted name that begins at a library, and see to it that the submodules on its way are imported."""
        first, *names = path.split(".")
        module: Any = home.variables.get(first)
        for name in names:
            if not isinstance(module, ModuleType):
                return
            if not self._is_own(module.__name__):
                self._need(module.__name__, name, uses)
            parent, module = module, vars(module).get(name)
            if isinstance(module, ModuleType) and module.__name__ == f"{parent.__name__}.{name}":
                self._pending.append((home, _IMPORTED, module))

    # ---- functions and classes

    def _function(self, function: FunctionType) -> Any:
        if self._is_importable(function):
            return NotImplemented
        if function.__code__.co_qualname == "singledispatch.<locals>.wrapper":
            return classes.dispatcher, (dict(vars(function)["registry"]),)
        definition, key = definition_of(function), self._key(function)
        self.sources.append(definition.source)
        home: Any = self._home(function.__globals__)
        variables = {}
        if self._is_own(home.name):
            outer, self._user = self._user, function.__qualname__
            self._sent.attributes |= definition.uses.attributes
            for statement in definition.uses.imports:
                with suppress(*((Refused, ImportError) if statement.is_optional else ())):
                    self._import(statement, home, definition.uses)
            for path in definition.uses.paths:
                if path.partition(".")[0] in definition.variables:
                    self._follow(path, home, definition.uses)
            for name in filter(home.variables.__contains__, definition.variables):
                value = home.variables[name]
                is_module = isinstance(value, ModuleType)
                if is_module and not self._is_own(value.__name__):
                    self._need(value.__name__, "", definition.uses)
                if not is_module and type(value) not in _SIMPLE:
                    self._send_later(home, name)
                elif (id(home), name) not in self._sent.variables:
                    self._sent.variables.add((id(home), name))
                    variables[name] = value
            self._user = outer
        else:  # the wrapper that a library's decorator made
            home = sys.modules[home.name]
        cells, contents = {}, {}
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            cells[name] = self._key(cell)
            with suppress(ValueError):  # a variable that is not yet assigned
                contents[cells[name]] = cell.cell_contents
        names = ("__name__", "__qualname__", "__module__", "__doc__", "__defaults__", "__kwdefaults__")
        attributes = {name: getattr(function, name) for name in names} | vars(function)
        attributes["__annotations__"] = portable_annotations(function.__annotations__)
        arguments = key, home, tuple(definition.source), cells
        return calls.function, arguments, (variables, contents, attributes), None, None, calls.fill

    def _class(self, kind: type) -> Any:
        if self._is_own(kind.__module__):
            key = self._key(kind)
            self.classes[key] = kind
            module = sys.modules.get(kind.__module__)
            return reduce_class(kind, key, self._home(vars(module) if module else {"__name__": kind.__module__}))
        if self._is_importable(kind) and is_data_class(kind):
            self.classes[self._key(kind)] = kind
            return classes.imported, (self._key(kind), kind.__module__, kind.__qualname__)
        return NotImplemented


def _is_hashed_by_chance(value: object) -> bool:
    """Whether a set of such values has another order in each process, and can be sorted by their text."""
    kinds = str, bytes, tuple, frozenset, Enum, PurePath, date, type(None)
    return isinstance(value, kinds) or is_dataclass(value)


def _reduce_array(value: Any) -> Any:
    numpy = sys.modules["numpy"]
    if isinstance(value, numpy.generic):
        plain = value.item()
        return None if isinstance(plain, numpy.generic) else (calls.same, (plain,))
    if type(value) not in {numpy.ndarray, numpy.memmap}:
        return None
    if value.dtype.hasobject or value.dtype.names:
        raise TypeError(f"an array of {value.dtype} is not a plain buffer; use .tolist()")
    dtype = value.dtype.newbyteorder("<")
    return arrays.Array, (dtype.str, value.shape, value.astype(dtype, copy=False).tobytes())
