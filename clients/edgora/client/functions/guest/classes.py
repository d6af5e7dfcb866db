"""Rebuilds the caller's classes, and what the standard library's decorators made of its functions.

A class is made empty and filled afterwards, because its attributes may refer to it.
"""

import collections
import dataclasses
import functools
import types
import typing
from typing import Any

from edgora.client.functions.guest.calls import choices, library, made, when_loaded

_filled: set[type] = set()
_callers: list[type] = []
_ranks: dict[type, dict[type, int]] = {}


def _register(key: int, home: types.ModuleType, qualname: str, kind: Any) -> Any:
    kind.__module__, kind.__qualname__ = home.__name__, qualname
    if "." not in qualname:  # `__eq__` may name its class while a set is loaded, before the other global variables
        vars(home).setdefault(qualname, kind)
    return made.setdefault(key, kind)


class LeftOut:
    """Stands for a method that no code names, in a class that cannot be sent whole."""

    def __init__(self, name: str) -> None:
        self.name = name

    def __get__(self, instance: object, owner: object = None) -> Any:
        return self if instance is None else self()

    def __call__(self, *_args: object, **_kwargs: object) -> Any:
        raise RuntimeError(f"{self.name} was not sent, because no code names it: write .{self.name} in the function")


def guard_module(home: types.ModuleType, names: list[str]) -> None:
    """Keep `getattr` with a default from saying that the caller's module lacks one of these."""

    def missing(name: str) -> Any:
        if name in names:
            LeftOut(name)()
        raise AttributeError(f"module {home.__name__!r} has no attribute {name!r}")

    vars(home).setdefault("__getattr__", missing)


def empty(key: int, home: types.ModuleType, qualname: str, *parts: Any) -> Any:
    given, meta, body, options = parts
    name, bases = qualname.rpartition(".")[2], types.resolve_bases(given)
    # The caller's metaclass has run at home, and what it made comes as attributes.
    maker = next(each for each in meta.__mro__ if issubclass(each, type) and each not in _callers)
    namespace = maker.__prepare__(name, bases)
    for attribute, value in (body if bases is given else {**body, "__orig_bases__": given}).items():
        namespace[attribute] = value
    kind = maker.__new__(meta, name, bases, namespace, **options)
    maker.__init__(kind, name, bases, namespace)
    _callers.append(kind)
    return _register(key, home, qualname, kind)


def named_tuple(key: int, home: types.ModuleType, qualname: str, fields: Any, defaults: Any) -> Any:
    make: Any = collections.namedtuple  # noqa: PYI024 - its fields are known only now
    return _register(key, home, qualname, make(qualname.rpartition(".")[2], fields, defaults=defaults, rename=True))


def typed_dict(key: int, home: types.ModuleType, qualname: str, *parts: Any) -> Any:
    fields, total, optional = parts
    make: Any = typing.TypedDict
    kind = make(qualname.rpartition(".")[2], fields, total=total)
    kind.__optional_keys__, kind.__required_keys__ = frozenset(optional), frozenset(fields).difference(optional)
    return _register(key, home, qualname, kind)


def imported(key: int, home: str, qualname: str) -> Any:
    return made.setdefault(key, functools.reduce(getattr, qualname.split("."), library(home)))


def fill(kind: Any, state: Any) -> None:
    if kind in _filled:  # pickle repeats the state of an object that its own arguments lead back to
        return
    _filled.add(kind)
    attributes, members, dataclass = state
    for name, value in attributes.items():
        if name == "__init_subclass__":  # it has run at the caller, and must not run again for the caller's classes
            when_loaded.append((kind, name, value))
        else:
            type.__setattr__(kind, name, value)
    for name, held in members.items():
        vars(kind[name]).update(held)
    if dataclass is not None:
        _generate_methods(kind, *dataclass)
    if attributes.get("_is_protocol") and "__protocol_attrs__" in vars(kind):  # these were listed while it was empty
        kind.__protocol_attrs__ = vars(typing)["_get_protocol_attrs"](kind)
        if getattr(kind, "_is_runtime_protocol", False):
            typing.runtime_checkable(kind)


def annotate(target: Any, hints: dict[str, Any]) -> None:
    """Put types in the place of the texts that stood for them."""
    target.__annotations__.update({name: hints[name] for name in target.__annotations__ if name in hints})
    for name, field in vars(target).get("__dataclass_fields__", {}).items():
        field.type = hints.get(name, field.type)


def order_subclasses(kind: type, subclasses: list[type]) -> None:
    """They were made here in the order in which they were needed."""
    _ranks[kind] = {each: rank for rank, each in enumerate(subclasses)}
    type.__setattr__(kind, "__subclasses__", classmethod(_subclasses))


def _subclasses(kind: Any) -> list[type]:
    ranks = _ranks.get(kind, {})
    return sorted(type.__subclasses__(kind), key=lambda each: ranks.get(each, len(ranks)))


def condition(held: Any) -> Any:
    return library("threading").Condition(held)


def lock(is_reentrant: bool) -> Any:
    return library("_thread").RLock() if is_reentrant else library("_thread").allocate_lock()


def _generate_methods(kind: Any, options: dict[str, bool], fields: Any) -> None:
    """Make a dataclass. `fields` has the inherited ones too, because a base may not be filled yet."""
    before, own_annotations, annotations = dict(vars(kind)), kind.__annotations__, {}
    for name, role, annotation, settings in fields:
        roles = {"_FIELD_CLASSVAR": typing.ClassVar, "_FIELD_INITVAR": dataclasses.InitVar}
        annotations[name] = roles.get(role, annotation)
        if "__slots__" in before and not settings["init"] and "default" in settings:  # a slot hides the default
            settings["default_factory"] = lambda default=settings.pop("default"): default  # noqa: B008 - bound now
        setattr(kind, name, dataclasses.field(**settings))
    kind.__annotations__ = annotations
    dataclasses.dataclass(kind, **options)
    kind.__annotations__ = own_annotations
    for name in annotations:
        if name in before:
            setattr(kind, name, before[name])
        elif name in vars(kind):
            delattr(kind, name)


def cached(function: Any, settings: dict[str, Any]) -> Any:
    """Under `offload`, `effects` makes it, to watch its results."""
    return choices["cached"](function, settings) if "cached" in choices else functools.lru_cache(**settings)(function)


def cached_property(function: Any, name: str) -> Any:
    descriptor = functools.cached_property(function)
    descriptor.attrname = name
    return descriptor


def dispatcher(registry: dict[type, Any]) -> Any:
    function = functools.singledispatch(registry[object])
    for kind, implementation in registry.items():
        function.register(kind, implementation)
    return function


def bound(function: Any, owner: object) -> Any:
    return types.MethodType(function, owner)


def read_only(mapping: dict[Any, Any]) -> Any:
    return types.MappingProxyType(mapping)


def refill(target: Any, content: Any) -> None:
    """Give a library's mapping, list or set the caller's content. Its other modules may hold it under their own names."""
    if type(content) is list:
        target[:] = content
    elif type(content) is set:
        target.clear()
        target.update(content)
    else:
        for key in [key for key in target if key not in content]:
            del target[key]
        for key, value in content.items():
            if type(value) in {dict, list, set} and type(target.get(key)) is type(value):
                refill(target[key], value.copy())
            else:
                target[key] = value
