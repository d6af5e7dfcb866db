"""Takes an instance of the caller's class apart and makes it again, without running any of the class's own code.

Pickle would pass a value through `__new__`, `__init__` or `__setitem__` a second time, and these may change it.
"""

import builtins
from collections import OrderedDict, defaultdict, deque
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from types import BuiltinFunctionType, MemberDescriptorType
from typing import Any

_TIMES: tuple[Any, ...] = (datetime, date, time, timedelta)
MUTABLE: dict[type, Any] = {
    OrderedDict: lambda value: OrderedDict(OrderedDict.items(value)),
    defaultdict: lambda value: defaultdict(value.default_factory, dict.items(value)),
    deque: lambda value: deque(deque.__iter__(value), value.maxlen),
    dict: lambda value: dict(dict.items(value)),
    list: list.copy,
    set: set,
    bytearray: bytearray,
}
_CONTENTS: dict[type, Any] = {
    **MUTABLE,
    **{base: lambda value, base=base: base(*base.__reduce_ex__(value, 4)[1]) for base in _TIMES},
    int: int.__int__,
    float: float.__float__,
    complex: complex.__complex__,
    str: str.__str__,
    bytes: bytes.__bytes__,
    tuple: lambda value: tuple(tuple.__iter__(value)),
    frozenset: frozenset,
    Decimal: Decimal,
}


def base_of(kind: type) -> Any:
    """Return the built-in type that holds the content of a class's instances, or None."""
    return next((base for base in kind.__mro__ if base in _CONTENTS), None)


def is_plain(kind: type) -> bool:
    """Whether a class's instances are no more than their fields, in every version of Python."""
    return not any(
        isinstance(vars(base).get("__new__"), BuiltinFunctionType) or base.__module__.startswith("pathlib")
        for base in kind.__mro__[:-1]
    )


def is_changeable(kind: Any) -> bool:
    """Whether an instance can be filled after others refer to it. A hash of its fields would be taken too early."""
    return base_of(kind) in {None, *MUTABLE} and kind.__hash__ in {None, object.__hash__}


def content_of(value: object) -> Any:
    base = base_of(type(value))
    return None if base is None else _CONTENTS[base](value)


def fields_of(value: object) -> dict[str, Any]:
    found = {}
    with suppress(AttributeError):
        found.update(object.__getattribute__(value, "__dict__"))
    for kind in type(value).__mro__:
        for name, slot in vars(kind).items() if "__slots__" in vars(kind) else ():
            if isinstance(slot, MemberDescriptorType):
                with suppress(AttributeError):  # a slot may be empty
                    found[name] = slot.__get__(value)
    return found


def is_own_namespace(value: object) -> bool:
    """Whether a dict has `self.__dict__ = self`."""
    return isinstance(value, dict) and bool(type(value).__dictoffset__) and vars(value) is value


def allocate(kind: type, content: Any = None) -> Any:
    """A mutable content is left to `restore`, since it may lead back to the instance."""
    base = base_of(kind)
    if base is None or base in MUTABLE:
        return (base or object).__new__(kind)
    return base.__new__(kind, *(content.__reduce_ex__(4)[1] if base in _TIMES else (content,)))


def built_in_base(kind: Any) -> Any:
    return next(base for base in kind.__mro__ if vars(builtins).get(base.__name__) is base)


def can_allocate(kind: Any) -> bool:
    """Whether `exception` can make one of this class. It cannot if compiled code keeps the fields."""
    with suppress(TypeError):
        return issubclass(kind, BaseExceptionGroup) or built_in_base(kind).__new__(kind) is not None
    return False


def exception(kind: type, built_in: Any, given: Any) -> Any:
    error = built_in.__new__(kind, *given)
    try:
        built_in.__init__(error, *given)
    except TypeError:  # a subclass may take other arguments than its base
        object.__setattr__(error, "args", tuple(given))
    return error


def restore(instance: Any, state: Any) -> Any:
    """`state` has the content and the fields. None for the fields stands for `is_own_namespace`."""
    content, fields = state
    base = base_of(type(instance))
    if base is OrderedDict:
        for key, value in content.items():
            OrderedDict.__setitem__(instance, key, value)
    elif base is defaultdict:
        base.__init__(instance, content.default_factory, content)
    elif base is deque:
        base.__init__(instance, content, content.maxlen)
    elif base in MUTABLE:
        base.__init__(instance, content)
    if fields is None:
        object.__setattr__(instance, "__dict__", instance)
    for name, value in (fields or {}).items():
        slot = next((vars(kind)[name] for kind in type(instance).__mro__ if name in vars(kind)), None)
        if isinstance(slot, MemberDescriptorType):
            slot.__set__(instance, value)
        else:
            object.__getattribute__(instance, "__dict__")[name] = value
    return instance


def restore_picture(image: Any, state: Any) -> None:
    fields, (mode, palette) = state
    image.__setstate__(fields)
    image.putpalette(palette, mode)
