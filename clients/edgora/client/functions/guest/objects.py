"""Results that are instances: of the caller's classes, and of those in the standard library that are plain data."""

from contextlib import suppress
from enum import Enum
from types import MemberDescriptorType
from typing import Any

from edgora.client.functions.guest.calls import GUEST, part
from edgora.client.functions.guest.values import blob, each, key_of


def _zone(value: Any) -> list[Any]:
    return [value.isoformat(), value.fold]


def _memory(view: memoryview) -> list[Any]:
    return [view.format, list(view.shape or ()), view.tobytes()]


_FIELDS: dict[str, Any] = {
    "builtins.bytearray": lambda value: [bytes(value)],
    "builtins.complex": lambda value: [value.real, value.imag],
    "builtins.memoryview": _memory,
    "builtins.range": lambda value: [value.start, value.stop, value.step],
    "builtins.slice": lambda value: [value.start, value.stop, value.step],
    "array.array": lambda value: [value.typecode, value.tolist()],
    "collections.Counter": lambda value: [dict(value)],
    "collections.OrderedDict": lambda value: [dict(value)],
    "collections.defaultdict": lambda value: [getattr(value.default_factory, "__name__", ""), dict(value)],
    "collections.deque": lambda value: [list(value), value.maxlen],
    "datetime.date": lambda value: [value.isoformat()],
    "datetime.datetime": _zone,
    "datetime.time": _zone,
    "datetime.timedelta": lambda value: [value.days, value.seconds, value.microseconds],
    "decimal.Decimal": lambda value: [str(value)],
    "fractions.Fraction": lambda value: [value.numerator, value.denominator],
    "pathlib.PosixPath": lambda value: [str(value)],
    "pathlib.PurePosixPath": lambda value: [str(value)],
    "types.SimpleNamespace": lambda value: [vars(value)],
    "uuid.UUID": lambda value: [value.hex],
}
_BUILT_IN: dict[type, Any] = {
    int: int.__int__,
    float: float.__float__,
    str: str.__str__,
    **{kind: kind for kind in (bytes, tuple, list, dict, set, frozenset)},
}


def attributes(value: object) -> dict[str, Any]:
    found = dict(getattr(value, "__dict__", ()))
    for kind in type(value).__mro__:
        for name, slot in vars(kind).items() if "__slots__" in vars(kind) else ():
            if isinstance(slot, MemberDescriptorType):
                with suppress(AttributeError):  # a slot may be empty
                    found[name] = slot.__get__(value)
    return {name: held for name, held in found.items() if not name.endswith("__")}


def encode(value: Any, depth: int) -> Any:
    kind = type(value)
    key, name = key_of(kind), f"{kind.__module__.partition('.')[0]}.{kind.__qualname__}"
    if isinstance(value, BaseException):
        return part("errors").encode(value, depth)
    if isinstance(value, type) and key_of(value) is not None:
        return {"class": key_of(value)}
    if key is not None and isinstance(value, Enum):
        is_named = value.name in kind.__members__
        return {"member": [key, value.name if is_named else value.value]}
    if kind.__module__ == GUEST + "arrays":
        return {"ndarray": [value.dtype, list(value.shape), blob(value.data)]}
    if key is None and name in _FIELDS:
        return {name: each(_FIELDS[name](value), depth)}
    content = next((plain(value) for base, plain in _BUILT_IN.items() if isinstance(value, base)), None)
    if key is not None:
        return {"instance": [key, *each((content, attributes(value)), depth)]}
    if content is not None:
        return each((content,), depth)[0]
    if "<locals>" in name and hasattr(value, "__dict__"):
        fix = "define its class outside the function"
    else:
        fix = "return list(...) of it" if hasattr(value, "__next__") else "return plain data, such as str(...) of it"
    raise TypeError(f"the result has a {name.removeprefix('builtins.')}, which cannot come back: {fix}")
