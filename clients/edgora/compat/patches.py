"""Adds old names and old arguments to a module that has loaded.

A place is written `module:name` or `module:Class.member`, with today's names of module and class. The decorators are
for the files in `shims`. A shim for an old module name acts under that name only, so today's code never runs it.

A patch whose place is gone warns and is skipped: a stale old name must not stop today's code. `tests/released` fails.
"""

import functools
import importlib
import sys
import warnings
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib.machinery import PathFinder
from types import FunctionType, ModuleType
from typing import Any, TypeVar

from edgora.compat import arguments, pickles, withdrawn
from edgora.compat.keywords import KEYWORDS, KEYWORDS_OF_MOVED_MODULES, ORDERS
from edgora.compat.modules import PARENTS, TAKEN_BY_ROOMS, today
from edgora.compat.names import NAMES

__all__ = ["adds", "after", "apply", "as_released", "computes", "converts", "replaces", "subclass_struct"]

F = TypeVar("F", bound=Callable[..., Any])

_SHIM_FILES = {
    **{name: name for name in ("adapters", "cli", "compute", "deploy", "ledger", "market", "node", "ports")},
    **{name: name for name in ("lab", "ue", "wire")},
    "allocator": "allocator learners",
}
"""The files in `shims` for each package below `edgora`."""

_shims: defaultdict[str, list[Callable[[ModuleType], None]]] = defaultdict(list)


# ---- for shims


def after(module: str) -> Callable[[F], F]:
    """Call the decorated function with this module, once it has loaded."""

    def register(patch: F) -> F:
        _shims[module].append(patch)
        return patch

    return register


def _at(place: str, patch: Callable[[Any, str, Callable[..., Any]], None]) -> Callable[[F], F]:
    module_name, _, path = place.partition(":")

    def register(function: F) -> F:
        after(module_name)(lambda module: patch(*_owner_and_name(module, path), function))
        return function

    return register


def adds(place: str) -> Callable[[F], F]:
    """Make the decorated function a method of a class, or a function of a module."""

    def patch(owner: Any, name: str, function: Callable[..., Any]) -> None:
        if isinstance(owner, ModuleType):  # pickle finds a function by these
            function.__module__, function.__qualname__ = owner.__name__, name
            function.__name__ = name
        _set(owner, name, function)

    return _at(place, patch)


def computes(place: str) -> Callable[[F], F]:
    """Make the decorated function a property of a class, or compute a module's constant with it at the first use."""

    def patch(owner: Any, name: str, function: Callable[..., Any]) -> None:
        if isinstance(owner, ModuleType):
            _set_lazily(owner, name, function)
        else:
            _set(owner, name, property(function))

    return _at(place, patch)


def converts(place: str) -> Callable[[F], F]:
    """Send the calls that fit the decorated function to it. No call may fit today's signature as well."""
    return _at(place, lambda owner, name, old: _wrap(owner, name, arguments.accepts_former_call(old)))


def replaces(place: str) -> Callable[[F], F]:
    """Send all calls to the decorated function. Its first argument is the function that it replaces."""
    return _at(place, lambda owner, name, new: _wrap(owner, name, arguments.passes_through(new)))


def subclass_struct(module: ModuleType, name: str, metaclass: Any = None, **fields: tuple[type, object]) -> Any:
    """Replace a frozen, keyword-only struct with a subclass that has a metaclass, or more fields: (type, default).

    Neither can be added to a struct that exists. Nothing else in the module may hold on to the replaced class.
    """
    base = getattr(module, name)
    namespace = {field: default for field, (_, default) in fields.items()}
    namespace["__annotations__"] = {field: kind for field, (kind, _) in fields.items()}
    namespace |= {"__module__": base.__module__, "__doc__": base.__doc__}
    vars(module)[name] = (metaclass or type(base))(name, (base,), namespace, frozen=True, kw_only=True)
    return vars(module)[name]


# ---- for the hook


def apply(module: ModuleType) -> None:
    """Give a module its old names and arguments."""
    place = module.__name__
    if place in TAKEN_BY_ROOMS:
        vars(module)["__getattr__"] = functools.partial(_name_of_former_module, module)
    if place in PARENTS and not isinstance(module, _View):
        _lazy_names(module)
    for file in _SHIM_FILES.get(place.split(".")[1], "").split():
        importlib.import_module(f"edgora.compat.shims.{file}")
    pickles.accept_shorter_states(module)
    for path, new_names in KEYWORDS.get(place, {}).items():
        with _skipped_if_stale(place):
            _wrap(*_owner_and_name(module, path), arguments.accepts_former_keywords(**new_names))
    for path, order in ORDERS.get(place, {}).items():
        with _skipped_if_stale(place):
            _wrap(*_owner_and_name(module, path), arguments.accepts_former_order(order))
    for patch in _shims.get(place, ()):
        with _skipped_if_stale(place):
            patch(module)
    for old, new in NAMES.get(place, {}).items():
        with _skipped_if_stale(place):
            owner, name = _owner_and_name(module, old)
            if owner is module:
                _alias_in_module(module, name, new)
            else:
                _alias_in_class(owner, name, new)
    for path in withdrawn.paths(place):
        with _skipped_if_stale(place):
            owner, name = _owner_and_name(module, path)
            if owner is module:
                _lazy_names(module)
            elif not hasattr(owner, name):
                setattr(owner, name, withdrawn.Member(place, path))


def as_released(module: ModuleType, old_name: str) -> ModuleType:
    """Return what `import OLD_NAME` gives: the module itself, unless something in it differs under that name."""
    view = _View(module, old_name)
    for name, value in list(vars(module).items()):
        if (wrapper := _with_former_keywords(value, old_name)) is not value:
            vars(view)[name] = wrapper
    apply(view)
    return module if vars(view).keys() == vars(_View(module, old_name)).keys() else view


class _View(ModuleType):
    """A module under its old name. It has a few names of its own, and reads and writes all others in the module."""

    __slots__ = ("_module",)

    def __init__(self, module: ModuleType, old_name: str) -> None:
        super().__init__(old_name, module.__doc__)
        super().__setattr__("_module", module)
        vars(self).update(__spec__=module.__spec__, __file__=module.__file__)

    def __getattr__(self, name: str) -> Any:
        try:
            return getattr(self._module, name)
        except AttributeError:
            raise withdrawn.no_attribute(self.__name__, name) from None

    def __setattr__(self, name: str, value: object) -> None:
        """Write through, so that a program that replaces a function or a limit changes what the module does."""
        is_wrapper = getattr(value, "__module__", None) == self.__name__ and hasattr(value, "released")
        setattr(self._module, name, vars(value)["__wrapped__"] if is_wrapper else value)  # a patch is undone
        if name in vars(self):
            vars(self)[name] = value

    def __delattr__(self, name: str) -> None:
        delattr(self._module, name)
        vars(self).pop(name, None)

    def __dir__(self) -> list[str]:
        return sorted({*vars(self), *dir(self._module)})


def _name_of_former_module(room: ModuleType, name: str) -> object:
    """Serve as the `__getattr__` of a package that took the name of a module."""
    # `from room import submodule` asks for the attribute first, and tools probe for special names.
    is_special = name.startswith("__") and name != "__all__"
    if is_special or PathFinder.find_spec(f"{room.__name__}.{name}", room.__path__):
        raise AttributeError(f"module {room.__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(TAKEN_BY_ROOMS[room.__name__]), name)


@contextmanager
def _skipped_if_stale(place: str) -> Iterator[None]:
    try:
        yield
    except AttributeError as error:
        warnings.warn(f"edgora.compat is out of date for {place}: {error}", RuntimeWarning, stacklevel=1)


def _follow(start: Any, path: str) -> Any:
    return functools.reduce(getattr, path.split("."), start) if path else start


def _owner_and_name(module: ModuleType, path: str) -> tuple[Any, str]:
    owner, _, name = path.rpartition(".")
    return _follow(module, owner), name


def _declared(owner: Any, name: str) -> Any:
    """Return an attribute as it was declared: a class method, for example, not yet bound to its class."""
    for base in getattr(owner, "__mro__", ()):
        if name in vars(base):
            return vars(base)[name]
    return getattr(owner, name)


def _set(owner: Any, name: str, value: object) -> None:
    if isinstance(owner, ModuleType):
        vars(owner)[name] = value
        _export(owner, name)
    else:
        setattr(owner, name, value)


def _export(module: ModuleType, name: str) -> None:
    """`from module import *` gave this name."""
    exported = getattr(module, "__all__", None)
    if exported is not None and name not in exported:
        vars(module)["__all__"] = [*exported, name]


def _wrap(owner: Any, name: str, decorator: Callable[[Any], Any]) -> None:
    declared = _declared(owner, name)
    if isinstance(declared, classmethod | staticmethod):
        _set(owner, name, type(declared)(decorator(declared.__func__)))
    else:
        _set(owner, name, decorator(declared))


class _LazyNames(dict[str, Callable[[], object]]):
    """A module's `__getattr__`. It computes each of these names at its first use, and imports a moved submodule."""

    def __init__(self, module: ModuleType) -> None:
        self._module = module
        self._previous = vars(module).get("__getattr__")

    def __call__(self, name: str) -> object:
        if name in self:
            return vars(self._module).setdefault(name, self[name]())
        place = self._module.__name__
        if place in PARENTS and today(f"{place}.{name}"):
            return importlib.import_module(f"{place}.{name}")
        if self._previous is not None:
            return self._previous(name)
        raise withdrawn.no_attribute(place, name)


def _lazy_names(module: ModuleType) -> _LazyNames:
    if not isinstance(names := vars(module).get("__getattr__"), _LazyNames):
        names = vars(module)["__getattr__"] = _LazyNames(module)
    return names


def _set_lazily(module: ModuleType, name: str, compute: Callable[[], object]) -> None:
    """Only for what cannot be set at once: Python reads the attributes of a module with `__getattr__` more slowly."""
    _lazy_names(module)[name] = compute
    _export(module, name)


def _alias_in_module(module: ModuleType, name: str, new: str) -> None:
    home, _, path = new.rpartition(":")
    if not home:
        _set(module, name, _follow(module, path))
        return

    def fetch() -> object:
        return _with_former_keywords(_follow(importlib.import_module(home), path), module.__name__)

    spec = getattr(sys.modules.get(home), "__spec__", None)
    if spec is None or getattr(spec, "_initializing", False):
        _set_lazily(module, name, fetch)
    else:
        _set(module, name, fetch())


def _alias_in_class(cls: Any, name: str, new: str) -> None:
    if new in getattr(cls, "__members__", ()):  # of an enum
        type.__setattr__(cls, name, cls[new])
        cls._member_map_[name] = cls[new]
    elif hasattr(cls, new):
        setattr(cls, name, _declared(cls, new))
    else:  # an attribute that only instances have
        setattr(cls, name, property(lambda self: getattr(self, new), lambda self, value: setattr(self, new, value)))


def _with_former_keywords(value: object, module_name: str) -> object:
    new_names = KEYWORDS_OF_MOVED_MODULES.get(module_name.split(".")[1])
    if new_names is None or not isinstance(value, FunctionType):
        return value
    code = value.__code__
    parameters = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
    taken = tuple((old, new) for old, new in new_names.items() if new in parameters)
    return _wrapper(value, taken, module_name) if taken else value


@functools.cache
def _wrapper(function: FunctionType, new_names: tuple[tuple[str, str], ...], module_name: str) -> object:
    """One wrapper for all names of a function in a module, so that pickle finds it there."""
    wrapper = arguments.accepts_former_keywords(**dict(new_names))(function)
    wrapper.__module__ = module_name
    return wrapper
