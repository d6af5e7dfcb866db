"""Builds values from a server's answer, which is JSON and may be hostile.

Nothing in an answer is imported, unpickled or called by its name. It chooses among the types listed here and the
classes and functions that the caller sent as source. An instance is allocated and given its fields: no `__init__` or `__setstate__` runs.
"""

import argparse
import array
import builtins
import ipaddress
import json
import random
import re
import struct
import sys
import threading
from collections import ChainMap, Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag
from fractions import Fraction
from itertools import accumulate
from pathlib import Path, PurePosixPath
from types import FunctionType, MappingProxyType, MethodType, NoneType, SimpleNamespace
from typing import Any, NamedTuple

from edgora.client.functions.guest import instances
from edgora.client.functions.guest.objects import harmless
from edgora.client.functions.guest.values import MAX_DEPTH
from edgora.client.functions.science.estimators import check_estimator
from edgora.client.functions.science.values import BUILDERS
from edgora.client.functions.sharing import SentObjects
from edgora.wire.errors import EdgoraError, Refused

__all__ = ["RemoteError", "Sent", "decode", "malformed"]

_MAX_JSON_DEPTH = 3 * MAX_DEPTH + 8
"""A level of a value takes up to three of JSON."""
_NOT_BRACKETS = bytes(set(range(256)) - set(b"[]{}"))
_STEPS = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
_SPARE_STEPS, _STEPS_PER_BYTE = 20_000_000, 16
"""The work that may go into what is not linear: keys with equal hashes, and reducing fractions."""
_DTYPE = re.compile(r"[<|](?:[biufcSU]\d{1,6}|[mM]8(?:\[\d{0,6}[a-zA-Z]{1,2}\])?)")
_STEPS_PER_PATTERN_LETTER, _STEPS_PER_WIDE_RANGE = 1000, 200_000
_WIDE_RANGE = re.compile(r"-(\\[uUN]|[^\0-\xff])")
_CHANGEABLE = {kind.__name__: kind for kind in (*instances.MUTABLE, Counter)}
_HARMLESS = harmless()
_HOLDERS = frozenset(("tuple", "set", "frozenset", "method", "builtins.slice", "collections.ChainMap"))
"""These keep their fields as they are. All others copy from them."""
_EXCEPTION_MODULES = frozenset(
    (
        *("builtins", "binascii", "configparser", "_csv", "dataclasses", "decimal", "graphlib", "gzip", "io"),
        *("ipaddress", "json", "_pickle", "queue", "_queue", "re", "statistics", "struct", "tarfile", "tomllib"),
        *("xml", "zipfile", "zlib"),
    )
)
"""The standard modules whose exceptions keep their class, if the caller has imported them."""
_MAX_STAND_INS = 1024


class RemoteError(EdgoraError):
    """A function raised an exception whose class the caller does not have, or one that would end the caller.

    The exception is of a subclass with the original's name. It also derives from the nearest base that is known here.
    """

    code = "remote_error"
    detail, field, fix = "", None, None


class Sent(NamedTuple):
    """What an answer may refer to."""

    classes: Mapping[int, type]
    functions: Mapping[str, FunctionType]
    streams: Sequence[SentObjects]
    factories: Collection[str]
    """The names of what the caller's own code or data gives to `defaultdict`."""
    packages: Collection[str]
    """Their top-level modules. Their exceptions keep their class."""
    is_native: bool = False
    """Whether it may have the values of `science`."""


def malformed(why: object) -> Refused:
    detail = f"the server's answer is not a function's result: {str(why)[:200]}"
    return Refused(detail, field="result", fix="with verify=True, several servers must agree on it")


def decode(document: bytes, data: bytes | memoryview, sent: Sent) -> Any:
    """Return the value of a JSON document whose binary parts are in `data`. Raises Refused."""
    if not document.isascii():  # json would guess at UTF-16, in which the brackets below are not the ones that it sees
        raise malformed("it is not ASCII")
    unescaped = document.replace(b"\\\\", b"").replace(b'\\"', b"")
    brackets = b"".join(unescaped.split(b'"')[::2]).translate(_STEPS, _NOT_BRACKETS)
    if max(accumulate(memoryview(brackets).cast("b")), default=0) > _MAX_JSON_DEPTH:
        raise malformed(f"it is nested more than {MAX_DEPTH} deep")
    reader = _Reader(data, sent, _SPARE_STEPS + _STEPS_PER_BYTE * len(document))
    try:
        value = json.loads(document.decode(), object_pairs_hook=reader.build)
        for instance in reader.instances:  # only now, when nothing in them can change any more
            check_estimator(instance)
    except Refused:
        raise
    except Exception as error:  # whatever a constructor makes of wrong fields
        texts = (each for each in error.args if type(each) is str)  # the text of shared objects may be without end
        raise malformed(f"{type(error).__name__}: {next(texts, '')}") from None
    return value


def _of(kind: Any, value: Any) -> Any:
    """A constructor must get just the type that it expects: `bytearray(10**12)` and `list(range(10**12))` are short."""
    if type(value) is not kind:
        raise TypeError(f"a {type(value).__name__} stands for a {kind.__name__}")
    return value


def _memoryview(format: str, shape: list[int], data: bytes) -> Any:
    view: Any = memoryview(_of(bytes, data))
    return view.cast(format, _of(list, shape)) if data else view


def _ndarray(dtype: str, shape: list[int], data: bytes) -> Any:
    numpy = sys.modules.get("numpy")
    if numpy is None or not _DTYPE.fullmatch(dtype):
        raise TypeError("an array that was never sent")
    return numpy.frombuffer(bytearray(_of(bytes, data)), dtype).reshape(_of(list, shape))


def _uuid(digits: str) -> Any:
    from uuid import UUID

    return UUID(_of(str, digits))


def _zone_info(key: str) -> Any:
    from zoneinfo import ZoneInfo

    return ZoneInfo(_of(str, key))


def _in_zone(moment: datetime | time, fold: int, zone: Any) -> datetime | time:
    return moment.replace(fold=fold, tzinfo=zone or moment.tzinfo)


def _method(function: FunctionType, owner: object) -> MethodType:
    if not any(held is _of(FunctionType, function) for kind in type(owner).__mro__ for held in vars(kind).values()):
        raise TypeError("a function is bound to an object that does not have it")
    return MethodType(function, owner)


def _generator(state: tuple[Any, ...]) -> random.Random:
    generator = random.Random()  # noqa: S311 - the caller's own
    generator.setstate(state if _of(int, _of(tuple, state)[0]) == generator.VERSION else ())
    return generator


_FROM_FIELDS: Mapping[str, Callable[..., Any]] = {
    "builtins.bytearray": lambda data: bytearray(_of(bytes, data)),
    "builtins.complex": lambda real, imaginary: complex(_of(float, real), _of(float, imaginary)),
    "builtins.memoryview": _memoryview,
    "builtins.slice": slice,
    "array.array": lambda code, items: array.array(code, _of(list, items)),
    "collections.Counter": lambda items: Counter(_of(dict, items)),
    "collections.OrderedDict": lambda items: OrderedDict(_of(dict, items)),
    "collections.deque": lambda items, most: deque(_of(list, items), most),
    "datetime.date": date.fromisoformat,
    "datetime.datetime": lambda text, *rest: _in_zone(datetime.fromisoformat(text), *rest),
    "datetime.time": lambda text, *rest: _in_zone(time.fromisoformat(text), *rest),
    "datetime.timedelta": timedelta,
    "decimal.Decimal": lambda text: Decimal(_of(str, text)),
    "pathlib.PosixPath": lambda text: Path(_of(str, text)),
    "pathlib.PurePosixPath": lambda text: PurePosixPath(_of(str, text)),
    "types.SimpleNamespace": lambda fields: _with_fields(SimpleNamespace(), fields),
    "builtins.dict_keys": lambda items: _of(dict, items).keys(),
    "builtins.dict_values": lambda items: dict(enumerate(_of(list, items))).values(),
    "builtins.dict_items": lambda items: _of(dict, items).items(),
    "builtins.mappingproxy": lambda items: MappingProxyType(_of(dict, items)),
    "argparse.Namespace": lambda fields: _with_fields(argparse.Namespace(), fields),
    "collections.ChainMap": ChainMap,
    "datetime.timezone": timezone,
    "zoneinfo.ZoneInfo": _zone_info,
    "random.Random": _generator,
    "_struct.Struct": lambda layout: struct.Struct(_of(str, layout)),
    "_thread.lock": threading.Lock,
    "_thread.RLock": threading.RLock,
    **{f"ipaddress.IPv{n}Address": lambda text: ipaddress.ip_address(_of(str, text)) for n in "46"},
    **{f"ipaddress.IPv{n}Network": lambda text: ipaddress.ip_network(_of(str, text)) for n in "46"},
    "method": _method,
    "uuid.UUID": _uuid,
    "ndarray": _ndarray,
}


class _Reader:
    """Builds each JSON object's value, from the inside out."""

    def __init__(self, data: bytes | memoryview, sent: Sent, steps: int) -> None:
        self._data, self._position = memoryview(data), 0
        self.instances: list[object] = []
        self._sent, self._classes, self._steps = sent, sent.classes, steps
        self._shared: dict[int, Any] = {}
        self._unfilled: dict[int, bool] = {}
        """For each shared object that is being read, whether a part of it refers to it."""
        self._repeated: set[int] = set()
        self._patterns: dict[tuple[str | bytes, int], Any] = {}

    def build(self, pairs: list[tuple[str, Any]]) -> Any:
        ((tag, fields),) = pairs
        if tag == "int":
            return int(_of(str, fields), 16)
        if tag == "class":
            return self._classes[_of(int, fields)]
        if tag in {"function", "named"}:
            return (self._sent.functions if tag == "function" else _HARMLESS)[_of(str, fields)]
        if tag == "again":
            return self._again(fields)
        if tag in {"bytes", "view"}:  # each part is used once, so the value is no larger than the answer
            start, self._position = self._position, self._position + _of(int, fields)
            if not start <= self._position <= len(self._data):
                raise ValueError("bytes beyond its end")
            part = self._data[start : self._position]
            return part if tag == "view" else bytes(part)
        _of(list, fields)
        copied = () if tag in _HOLDERS else fields
        if self._repeated and not self._repeated.isdisjoint(map(id, (fields, *copied))):
            raise ValueError("a shared object as the content of another")  # a few bytes would buy a copy of it
        match tag:
            case "science" if self._sent.is_native:
                return self._noted(BUILDERS[fields[0]](*fields[1:]))
            case "new":
                return self._new(*fields)
            case "shared":
                return self._fill(*fields)
            case "sentinel":
                return _of(object, self._object_at(*fields))
            case "re.Pattern":
                return self._pattern(*fields)
            case "collections.defaultdict":
                return self._default_dict(*fields)
            case "tuple":
                return tuple(fields)
            case "dict":
                keys, values = fields
                return dict(zip(self._hashable(_of(list, keys)), _of(list, values), strict=True))
            case "set":
                return set(self._hashable(fields))
            case "frozenset":
                return frozenset(self._hashable(fields))
            case "instance":
                return self._noted(self._instance(*fields))
            case "member":
                return self._member(*fields)
            case "exception":
                return self._exception(*(_of(list, field) for field in fields))
            case "fractions.Fraction" | "builtins.range":  # both divide, in quadratic time
                self._spend((max(_of(int, field).bit_length() for field in fields) // 256) ** 2)
                return (range if tag == "builtins.range" else Fraction)(*fields)
        return _FROM_FIELDS[tag](*fields)

    def _noted(self, value: object) -> object:
        if self._sent.is_native:
            self.instances.append(value)
        return value

    def _spend(self, steps: int) -> None:
        self._steps -= steps
        if self._steps < 0:
            raise malformed("building it would take far longer than its size warrants")

    def _hashable(self, keys: list[Any]) -> list[Any]:
        """The hashes of numbers are no secret, and keys with equal hashes take quadratic time."""
        if len(keys) > _STEPS_PER_BYTE and len(set(hashes := list(map(hash, keys)))) < len(keys):
            counts = Counter(hashes)
            self._spend(
                sum((counts[each] - 1) * (1 + sys.getsizeof(key) // 64) for each, key in zip(hashes, keys, strict=True))
            )
        return keys

    def _member(self, key: int, name: str | int) -> Any:
        kind: Any = self._classes[key]
        if issubclass(kind, Flag) and type(name) is int:  # several flags together
            return kind(name)
        return kind.__members__[name]

    def _object_at(self, stream: int, number: int) -> object:
        return self._sent.streams[_of(int, stream)].by_number.get(_of(int, number))

    def _pattern(self, text: Any, flags: int) -> Any:
        letters = text.decode("latin-1") if type(text) is bytes else _of(str, text)
        if (text, _of(int, flags)) not in self._patterns:
            self._spend(
                _STEPS_PER_PATTERN_LETTER * len(text) + _STEPS_PER_WIDE_RANGE * len(_WIDE_RANGE.findall(letters))
            )
            self._patterns[text, flags] = re.compile(text, flags & ~re.DEBUG.value)
        return self._patterns[text, flags]

    def _default_dict(self, factory: Any, items: dict[Any, Any]) -> Any:
        """A missing key calls the factory, so a server may not choose just any function."""
        is_callers = (
            type(factory) is FunctionType or type(factory) is type
        ) and factory.__name__ in self._sent.factories
        is_allowed = is_callers or any(factory is each for each in _HARMLESS.values())
        return defaultdict(factory if is_allowed else None, _of(dict, items))

    def _class(self, key: int) -> type:
        kind = self._classes[key]
        if issubclass(kind, Enum | type | BaseException):
            raise TypeError(f"{kind.__name__} has no plain instances")
        return kind

    def _instance(self, key: int, content: Any, fields: dict[str, Any] | None, place: list[int] | None = None) -> Any:
        kind = self._class(key)
        _of(instances.base_of(kind) or NoneType, content)
        _checked(content if fields is None else fields)
        if place is not None:  # it equals only itself, so a copy would not do
            original = self._object_at(*_of(list, place))
            if type(original) is kind and _is_same(instances.fields_of(original), fields, set()):
                return original
        return instances.restore(instances.allocate(kind, content), (content, fields))

    def _new(self, number: int, name: str | int) -> None:
        """Make an empty object, to which its own parts may refer."""
        if name == "science":  # none of these has itself as a part
            self._shared.pop(_of(int, number), None)
            return
        kind = _CHANGEABLE[name] if isinstance(name, str) else self._class(name)
        if not instances.is_changeable(kind):
            raise TypeError(f"a {kind.__name__} cannot be shared")
        self._shared[_of(int, number)] = instances.allocate(kind)
        self._unfilled[number] = False

    def _fill(self, number: int, _: None, value: Any) -> Any:
        if number not in self._shared and self._sent.is_native:
            return self._shared.setdefault(_of(int, number), value)
        empty, is_referred_to = self._shared[number], self._unfilled.pop(number)
        _of(type(empty), value)
        if not is_referred_to:
            self._shared[number] = value
            return value
        fields = None if instances.is_own_namespace(value) else instances.fields_of(value)
        return instances.restore(empty, (instances.content_of(value), fields))

    def _again(self, number: int) -> Any:
        if _of(int, number) in self._unfilled:
            self._unfilled[number] = True
        self._repeated.add(id(self._shared[number]))
        return self._shared[number]

    def _exception(
        self, bases: list[Any], given: list[Any], names: list[str], held: list[Any], notes: list[str]
    ) -> Any:
        found = (self._exception_class(*_of(list, base)) for base in bases)
        index, kind = next(((index, kind) for index, kind in enumerate(found) if kind), (1, Exception))
        if index:
            kind = _stand_in(_of(str, bases[0][1]), _of(str, bases[0][2]), kind)
        built_in: Any = next(base for base in kind.__mro__ if vars(builtins).get(base.__name__) is base)
        if issubclass(kind, BaseExceptionGroup):
            _of(list, given[1])
        if issubclass(kind, SyntaxError) and len(given) > 1:
            _of(tuple, given[1])
        error = instances.exception(kind, built_in, given)
        if notes:
            vars(error)["__notes__"] = [_of(str, note) for note in notes]
        return _with_fields(error, dict(zip(map(str.__str__, names), held, strict=True)))

    def _exception_class(self, key: int | None, module: str, name: str) -> type[Exception] | None:
        kind: object = None
        if key is not None:
            kind = self._classes[key]
        elif (top := module.partition(".")[0]) in _EXCEPTION_MODULES or top in self._sent.packages:
            kind = getattr(sys.modules.get(module), "__dict__", {}).get(name)
            kind = re.error if (module, name) == ("re", "PatternError") else kind  # its name since Python 3.13
        return kind if isinstance(kind, type) and issubclass(kind, Exception) else None


_stand_ins: dict[tuple[str, str, type], type[Exception]] = {}


def _stand_in(module: str, name: str, base: type[Exception]) -> type[Exception]:
    if not all(part.strip("<>").isidentifier() for part in f"{module}.{name}".split(".")):
        raise ValueError("an exception without a name")
    if (module, name, base) not in _stand_ins:
        if len(_stand_ins) >= _MAX_STAND_INS:
            return RemoteError
        bases = (RemoteError,) if base is Exception else (base, RemoteError)
        body = {"__module__": module, "__qualname__": name}
        _stand_ins[module, name, base] = type(name.rpartition(".")[2], bases, body)
    return _stand_ins[module, name, base]


def _checked(fields: dict[str, Any]) -> dict[str, Any]:
    for name in _of(dict, fields):
        if _of(str, name).endswith("__"):
            raise ValueError(f"the field {name}")
    return fields


def _with_fields(instance: Any, fields: dict[str, Any]) -> Any:
    return instances.restore(instance, (None, _checked(fields)))


def _is_same(sent: Any, got: Any, open_ids: set[int]) -> bool:
    """Whether a value has come back unchanged, as far as that shows without running the caller's code."""
    kind = type(sent)
    if sent is got or kind is not type(got) or id(sent) in open_ids:
        return sent is got
    if kind in {float, complex, Decimal, date, datetime, time, timedelta}:  # 2.5 equals 2.50, and 0.0 equals -0.0
        return repr(sent) == repr(got)
    if kind in {set, frozenset}:
        return {int, str, bytes}.issuperset(map(type, (*sent, *got))) and bool(sent == got)
    if kind not in {list, tuple, dict}:
        return kind in {int, str, bytes, Fraction, re.Pattern} and bool(sent == got)
    pairs = zip(sent.items(), got.items(), strict=True) if kind is dict else zip(sent, got, strict=True)
    return len(sent) == len(got) and all(_is_same(*pair, open_ids | {id(sent)}) for pair in pairs)
