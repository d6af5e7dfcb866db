"""Rebuilds the caller's classes, and what the standard library's decorators made of its functions.

A class is made empty and filled afterwards, because its attributes may refer to it.
"""

import collections
import dataclasses
import functools
import types
import typing
from typing import Any

from edgora.client.functions.guest.calls import library, made, when_loaded

_filled: set[type] = set()


def _register(key: int, home: types.ModuleType, qualname: str, kind: Any) -> Any:
    kind.__module__, kind.__qualname__ = home.__name__, qualname
    if "." not in qualname:  # `__eq__` may name its class while a set is loaded, before the other global variables
        vars(home).setdefault(qualname, kind)
    return made.setdefault(key, kind)


def empty(key: int, home: types.ModuleType, qualname: str, bases: Any, meta: type, body: dict[str, Any]) -> Any:
    def run_body(namespace: dict[str, Any]) -> None:
        for name, value in body.items():
            namespace[name] = value  # noqa: PERF403 - an enum's namespace notes each assignment

    kind = types.new_class(qualname.rpartition(".")[2], bases, {"metaclass": meta}, run_body)
    return _register(key, home, qualname, kind)


def named_tuple(key: int, home: types.ModuleType, qualname: str, fields: Any, defaults: Any) -> Any:
    make: Any = collections.namedtuple  # noqa: PYI024 - its fields are known only now
    return _register(key, home, qualname, make(qualname.rpartition(".")[2], fields, defaults=defaults, rename=True))


def typed_dict(key: int, home: types.ModuleType, qualname: str, fields: Any) -> Any:
    make: Any = typing.TypedDict
    return _register(key, home, qualname, make(qualname.rpartition(".")[2], fields))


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


def _generate_methods(kind: Any, options: dict[str, bool], fields: Any) -> None:
    """Make a dataclass. `fields` has the inherited ones too, because a base may not be filled yet."""
    before, annotations = dict(vars(kind)), {}
    for name, role, annotation, settings in fields:
        roles = {"_FIELD_CLASSVAR": typing.ClassVar, "_FIELD_INITVAR": dataclasses.InitVar}
        annotations[name] = roles.get(role, annotation)
        if "__slots__" in before and not settings["init"] and "default" in settings:  # a slot hides the default
            settings["default_factory"] = lambda default=settings.pop("default"): default  # noqa: B008 - bound now
        setattr(kind, name, dataclasses.field(**settings))
    kind.__annotations__ = annotations
    dataclasses.dataclass(kind, **options)
    for name in annotations:
        if name in before:
            setattr(kind, name, before[name])
        elif name in vars(kind):
            delattr(kind, name)


def cached(function: Any, settings: dict[str, Any]) -> Any:
    return functools.lru_cache(**settings)(function)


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
