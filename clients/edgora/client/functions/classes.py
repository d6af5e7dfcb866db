"""Takes a class of the user's apart, so that `guest.classes` can make it again in another version of Python.

What the standard library generated for a dataclass, an enum or a named tuple has no source. It is left out, and the
guest's library generates it anew.
"""

import abc
import dataclasses
import functools
import inspect
import sys
import typing
from annotationlib import Format, get_annotations
from collections.abc import Collection
from contextlib import suppress
from enum import Enum, Flag
from types import FunctionType, GetSetDescriptorType, MemberDescriptorType
from typing import Any

from edgora.client.functions.guest import classes as guest
from edgora.client.functions.guest.instances import content_of

_BOOKKEEPING = frozenset(
    (
        *("__module__", "__slots__", "__slotnames__", "__firstlineno__", "__static_attributes__", "_abc_impl"),
        *("__orig_bases__", "__parameters__", "__type_params__", "__protocol_attrs__", "__annotations__"),
        *("__dataclass_fields__", "__dataclass_params__", "__non_callable_proto_members__"),
        *("__annotate__", "__annotate_func__", "__annotations_cache__", "__classdictcell__"),
    )
)
_OF_NAMED_TUPLES = frozenset(("__new__", "_make", "_replace", "_asdict", "_fields", "_field_defaults"))
_DATACLASS_OPTIONS = ("init", "repr", "eq", "order", "unsafe_hash", "frozen")
_FIELD_SETTINGS = ("default", "default_factory", "init", "repr", "hash", "compare", "kw_only")


def is_data_class(kind: type) -> bool:
    """Whether an instance is no more than its fields, so that it may come back even if its class is a library's."""
    return dataclasses.is_dataclass(kind) or issubclass(kind, Enum) or _is_named_tuple(kind)


def _is_named_tuple(kind: type) -> bool:
    return tuple in kind.__bases__ and "_field_defaults" in vars(kind)


def annotations_of(target: Any) -> dict[str, Any]:
    """Return the annotations of a function or class. They are evaluated only now, and may name what is not there."""
    try:
        return get_annotations(target)
    except Exception:  # whatever an expression raises that has never run
        texts = get_annotations(target, format=Format.STRING)
    with suppress(Exception):
        hints = get_annotations(target, format=Format.FORWARDREF)
        return {name: texts[name] if "ForwardRef(" in repr(hint) else hint for name, hint in hints.items()}
    return texts


def portable_annotations(annotations: dict[str, Any]) -> dict[str, Any]:
    """Keep built-in types, and turn others into text: to mention numpy in an annotation is not to need it."""
    return {
        name: hint if isinstance(hint, str) or hint in (None, int, float, str, bytes, bool) else _hint_text(hint)
        for name, hint in annotations.items()
    }


def _hint_text(hint: object) -> str:
    if isinstance(hint, typing.ForwardRef):
        return hint.__forward_arg__
    return hint.__qualname__ if isinstance(hint, type) else str(hint)


def optional_methods(kind: type) -> list[str]:
    """Return the methods that only run if some code names them."""
    kinds = FunctionType, classmethod, staticmethod, property, functools.cached_property
    methods = (name for name, held in vars(kind).items() if isinstance(held, kinds) and not _is_generated(name, held))
    return [name for name in methods if not name.endswith("_")]


def registrations() -> list[tuple[type, type]]:
    """Return each abstract base class with each class that was registered with it."""
    return _registrations(abc.get_cache_token())


@functools.lru_cache(maxsize=1)
def _registrations(_token: object) -> list[tuple[type, type]]:
    kinds: list[type] = [object]
    for kind in kinds:
        subclasses: list[type] = type.__subclasses__(kind)
        kinds += (each for each in subclasses if each.__base__ is kind)
    registry = sys.modules["_abc"]._get_dump  # noqa: SLF001 - nothing public lists them
    bases = (kind for kind in kinds if isinstance(kind, abc.ABCMeta) and "_abc_impl" in vars(kind))
    pairs = [(base, kind) for base in bases for held in registry(base)[0] if (kind := held()) is not None]
    return sorted(pairs, key=lambda pair: list(map(type.__repr__, pair)))


def reduce_class(kind: Any, key: int, home: object, left_out: Collection[str]) -> tuple[Any, ...]:
    """Return the class in the form of `__reduce__`. The methods in `left_out` raise an error there."""
    named, annotations = (key, home, kind.__qualname__), portable_annotations(annotations_of(kind))
    if typing.is_typeddict(kind):
        return guest.typed_dict, (*named, annotations, kind.__total__, sorted(kind.__optional_keys__))
    attributes = {name: value for name, value in vars(kind).items() if not _is_generated(name, value)}
    attributes |= {name: guest.LeftOut(name) for name in left_out} | {"__name__": kind.__name__}
    members = {}
    if _is_named_tuple(kind):
        make: Any = guest.named_tuple
        arguments: tuple[Any, ...] = (kind._fields, kind.__new__.__defaults__)
        attributes = {name: attributes[name] for name in attributes if name not in {*kind._fields, *_OF_NAMED_TUPLES}}
    else:
        body = {"__slots__": vars(kind)["__slots__"]} if "__slots__" in vars(kind) else {}
        if issubclass(kind, Enum):
            body = {name: member._value_ for name, member in kind.__members__.items()}
            attributes = {name: value for name, value in attributes.items() if _is_written_in_enum(name, value, body)}
            for name, member in kind.__members__.items():
                if content_of(member) not in (None, member._value_):
                    raise TypeError(
                        f"{kind.__name__}.{name} is another {type(content_of(member)).__name__} than its value"
                    )
                members[name] = {field: held for field, held in vars(member).items() if not field.endswith("_")}
        options = {"boundary": vars(kind)["_boundary_"]} if issubclass(kind, Flag) else {}
        make, arguments = guest.empty, (vars(kind).get("__orig_bases__", kind.__bases__), type(kind), body, options)
    if annotations:
        attributes["__annotations__"] = annotations
    return make, (*named, *arguments), (attributes, members, _dataclass(kind)), None, None, guest.fill


def _is_generated(name: str, value: object) -> bool:
    if name in _BOOKKEEPING or isinstance(value, MemberDescriptorType | GetSetDescriptorType):
        return True
    function = value.__func__ if isinstance(value, classmethod | staticmethod) else value
    if not isinstance(function, FunctionType):
        return False
    inner = inspect.unwrap(function)
    if isinstance(inner, FunctionType) and inner.__code__.co_qualname.startswith("__create_fn__."):
        return True
    return function.__globals__.get("__name__") in {"typing", "collections", "enum"} or name == "__replace__"


def _is_written_in_enum(name: str, value: object, members: dict[str, Any]) -> bool:
    if name in members or name in {"__new__", "__new_member__", "_new_member_"}:
        return False
    is_reserved = name.startswith("_") and name.endswith("_") and name != "__doc__"
    return not is_reserved or isinstance(value, FunctionType | classmethod | staticmethod | property)


def _dataclass(kind: Any) -> tuple[dict[str, bool], list[Any]] | None:
    if "__dataclass_fields__" not in vars(kind):
        return None
    fields = []
    for name, field in kind.__dataclass_fields__.items():
        settings = {each: getattr(field, each) for each in _FIELD_SETTINGS} | {"metadata": dict(field.metadata)}
        settings = {each: value for each, value in settings.items() if value is not dataclasses.MISSING}
        role = field._field_type.name  # noqa: SLF001 - nothing public tells an InitVar from a ClassVar
        fields.append((name, role, portable_annotations({name: field.type})[name], settings))
    return {option: getattr(kind.__dataclass_params__, option) for option in _DATACLASS_OPTIONS}, fields
