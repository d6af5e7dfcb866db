"""Builds values from a server's answer, which is JSON and may be hostile.

Nothing in an answer is imported, unpickled or called by its name. It chooses among the types listed here and the
classes and functions that the caller sent as source. A constructor gets only fields whose exact types were checked.
An instance is allocated and given its fields: of the caller's code only what finds a key or a flag runs, such as
`__hash__` and `__eq__`. Any other value stays a pickle inside an `Opaque`, unless the caller has chosen `unpickle`.
"""

import argparse
import array
import gc
import ipaddress
import json
import random
import re
import struct
import sys
import threading
from collections import ChainMap, Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag
from fractions import Fraction
from itertools import accumulate
from pathlib import Path, PurePosixPath
from types import FunctionType, MappingProxyType, MemberDescriptorType, MethodType, NoneType, SimpleNamespace
from typing import Any, NamedTuple, cast

from edgora.client.functions.forms import (
    Allowance,
    Missing,
    exactly,
    is_library_type,
    list_of,
    malformed,
    named_tuple,
    of,
    require,
)
from edgora.client.functions.guest import instances
from edgora.client.functions.guest.objects import harmless
from edgora.client.functions.guest.science import LIBRARIES
from edgora.client.functions.guest.values import MAX_DEPTH
from edgora.client.functions.handed import Handed, is_of_sklearn, parts_of
from edgora.client.functions.opaque import Opaque, part_of
from edgora.client.functions.science.estimators import check_estimator
from edgora.client.functions.science.values import build, is_shareable, is_zone
from edgora.client.functions.sharing import SentObjects
from edgora.wire.errors import EdgoraError, Refused

__all__ = ["RemoteError", "Sent", "decode", "malformed"]

_MAX_JSON_DEPTH = 3 * MAX_DEPTH + 8
"""A level of a value takes up to three of JSON."""
_NOT_BRACKETS = bytes(set(range(256)) - set(b"[]{}"))
_STEPS = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
_STEPS_PER_PART = 16
_INERT = frozenset((NoneType, bool, int, float, str, bytes, list))
_MAX_COLUMN = 2**24
_PLAIN_KEYS = frozenset((NoneType, bool, int, float, str, bytes))
_DTYPE = re.compile(r"[<|](?:[biufcSU]\d{1,6}|[mM]8(?:\[\d{0,6}[a-zA-Z]{1,2}\])?)")
_STEPS_PER_PATTERN_LETTER, _STEPS_PER_WIDE_RANGE = 1000, 200_000
_WIDE_RANGE = re.compile(r"-(\\[uUN]|[^\0-\xff])")
_CHANGEABLE = {kind.__name__: kind for kind in (*instances.MUTABLE, Counter)}
_HARMLESS = harmless()
_HOLDERS = frozenset(("tuple", "set", "frozenset", "method", "opaque part", "builtins.slice", "collections.ChainMap"))
"""These keep their fields as they are. All others copy from them."""
_EXCEPTION_MODULES = frozenset(
    (
        *("builtins", "binascii", "configparser", "_csv", "dataclasses", "decimal", "graphlib", "gzip", "io"),
        *("ipaddress", "json", "_pickle", "queue", "_queue", "re", "statistics", "struct", "tarfile", "tomllib"),
        *("xml", "zipfile", "zlib", "sqlite3", "_lzma", "shutil", "calendar", "email", "zoneinfo", "plistlib"),
        *("argparse", "asyncio", "concurrent", "copy", "getopt", "locale", "threading", "tokenize", "wave"),
    )
)
"""The standard modules whose exceptions keep their class, if the caller has imported them."""
_MAX_STAND_INS = 1024
_MAX_TUPLE_CLASSES, _MAX_FIELDS = 64, 1024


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
    handed: Handed = Handed()
    unpickle: bool = False
    """Whether the caller trusts the servers with its machine."""
    is_watched: bool = False
    """Whether the answer is dropped if a sent object has changed, as under `offload`."""


def decode(document: bytes, data: bytes | memoryview, sent: Sent) -> Any:
    """Return the value of a JSON document whose binary parts are in `data`. Raises Refused."""
    if not document.isascii():  # json would guess at UTF-16, in which the brackets below are not the ones that it sees
        raise malformed("it is not ASCII")
    unescaped = document.replace(b"\\\\", b"").replace(b'\\"', b"")
    brackets = b"".join(unescaped.split(b'"')[::2]).translate(_STEPS, _NOT_BRACKETS)
    if max(accumulate(memoryview(brackets).cast("b")), default=0) > _MAX_JSON_DEPTH:
        raise malformed(f"it is nested more than {MAX_DEPTH} deep")
    allowance = Allowance(len(document) + len(data))
    reader = _Reader(data, sent, allowance)
    try:
        value = json.loads(document.decode(), object_pairs_hook=reader.build)
        if sent.unpickle:
            return value
        reader.require_handed(reader.estimators, "an estimator")  # only now, when nothing in them can change any more
        for estimator in reader.estimators if sent.is_native else ():
            check_estimator(estimator, sent.handed.texts, allowance)
    except Refused:
        raise
    except Exception as error:  # whatever a constructor makes of wrong fields
        texts = (each for each in error.args if type(each) is str)  # the text of shared objects may be without end
        raise malformed(f"{type(error).__name__}: {next(texts, '')}") from None
    return value


def _all_of(items: list[Any], *kinds: type) -> list[Any]:
    require(list_of(exactly(*kinds))(items), f"a list of {kinds[0].__name__} is expected")
    return items


def _memoryview(format: str, shape: list[int], data: bytes) -> Any:
    view: Any = memoryview(of(bytes, data))
    return view.cast(of(str, format), _all_of(shape, int)) if data else view


def _ndarray(dtype: str, shape: list[int] | None, data: bytes) -> Any:
    numpy = sys.modules.get("numpy")
    if numpy is None or not _DTYPE.fullmatch(of(str, dtype)):
        raise TypeError("an array that was never sent")
    array = numpy.frombuffer(bytearray(of(bytes, data)), dtype)
    if shape is None:
        require(array.dtype.kind in "biufcmM", "a scalar that is no number or time")
        return array.reshape(())[()]
    return array.reshape(_all_of(shape, int))


def _uuid(digits: str) -> Any:
    from uuid import UUID

    return UUID(of(str, digits))


def _zone_info(key: str) -> Any:
    from zoneinfo import ZoneInfo

    return ZoneInfo(of(str, key))


def _in_zone(moment: datetime | time, fold: int, zone: Any) -> datetime | time:
    require(is_zone(zone), "no time zone")
    return moment.replace(fold=of(int, fold), tzinfo=zone or moment.tzinfo)


def _method(function: FunctionType, owner: object) -> MethodType:
    if not any(held is of(FunctionType, function) for kind in type(owner).__mro__ for held in vars(kind).values()):
        raise TypeError("a function is bound to an object that does not have it")
    return MethodType(function, owner)


def _generator(state: tuple[Any, ...]) -> random.Random:
    generator = random.Random()  # noqa: S311 - the caller's own
    version, words, gauss = of(tuple, state)
    require(of(int, version) == generator.VERSION and type(gauss) in {float, NoneType}, "no generator's state")
    generator.setstate((version, tuple(_all_of(list(of(tuple, words)), int)), gauss))
    return generator


_FROM_FIELDS: Mapping[str, Callable[..., Any]] = {
    "builtins.bytearray": lambda data: bytearray(of(bytes, data)),
    "builtins.complex": lambda real, imaginary: complex(of(float, real), of(float, imaginary)),
    "builtins.memoryview": _memoryview,
    "builtins.slice": slice,
    "array.array": lambda code, items: array.array(of(str, code), _all_of(items, int, float, str)),
    "collections.Counter": lambda items: Counter(of(dict, items)),
    "collections.OrderedDict": lambda items: OrderedDict(of(dict, items)),
    "collections.deque": lambda items, most: deque(of(list, items), None if most is None else of(int, most)),
    "datetime.date": lambda text: date.fromisoformat(of(str, text)),
    "datetime.datetime": lambda text, *rest: _in_zone(datetime.fromisoformat(of(str, text)), *rest),
    "datetime.time": lambda text, *rest: _in_zone(time.fromisoformat(of(str, text)), *rest),
    "datetime.timedelta": lambda *parts: timedelta(*_all_of(list(parts), int)),
    "decimal.Decimal": lambda text: Decimal(of(str, text)),
    "pathlib.PosixPath": lambda text: Path(of(str, text)),
    "pathlib.PurePosixPath": lambda text: PurePosixPath(of(str, text)),
    "types.SimpleNamespace": lambda fields: _with_fields(SimpleNamespace(), fields),
    "builtins.dict_keys": lambda items: of(dict, items).keys(),
    "builtins.dict_values": lambda items: dict(enumerate(of(list, items))).values(),
    "builtins.dict_items": lambda items: of(dict, items).items(),
    "builtins.mappingproxy": lambda items: MappingProxyType(of(dict, items)),
    "argparse.Namespace": lambda fields: _with_fields(argparse.Namespace(), fields),
    "collections.ChainMap": ChainMap,
    "datetime.timezone": lambda offset, *name: timezone(of(timedelta, offset), *map(str.__str__, name)),
    "zoneinfo.ZoneInfo": _zone_info,
    "random.Random": _generator,
    "_struct.Struct": lambda layout: struct.Struct(of(str, layout)),
    "_thread.lock": threading.Lock,
    "_thread.RLock": threading.RLock,
    **{f"ipaddress.IPv{n}Address": lambda text: ipaddress.ip_address(of(str, text)) for n in "46"},
    **{f"ipaddress.IPv{n}Network": lambda text: ipaddress.ip_network(of(str, text)) for n in "46"},
    "method": _method,
    "missing": lambda why: Missing(of(str, why)),
    "uuid.UUID": _uuid,
    "ndarray": _ndarray,
}


class _Reader:
    """Builds each JSON object's value, from the inside out."""

    def __init__(self, data: bytes | memoryview, sent: Sent, allowance: Allowance) -> None:
        self._data, self._position = memoryview(data), 0
        self.estimators: list[object] = []
        self._sent, self._classes, self._allowance = sent, sent.classes, allowance
        self._withheld: set[int] = set()
        self._heights: dict[int, tuple[int, object]] = {}
        self._shared: dict[int, Any] = {}
        self._unfilled: dict[int, bool] = {}
        """For each shared object that is being read, whether a part of it refers to it."""
        self._repeated: set[int] = set()
        self._tuple_classes: set[tuple[str, ...]] = set()
        self._patterns: dict[tuple[str | bytes, int], Any] = {}

    def build(self, pairs: list[tuple[str, Any]]) -> Any:
        ((tag, fields),) = pairs
        if tag == "int":
            return int(of(str, fields), 16)
        if tag == "class":
            return self._own(self._classes[of(int, fields)])
        if tag == "function":
            return self._own(self._sent.functions[of(str, fields)])
        if tag == "named":
            return _HARMLESS[of(str, fields)]
        if tag == "again":
            return self._again(fields)
        if tag in {"bytes", "view"}:  # each part is used once, so the value is no larger than the answer
            start, self._position = self._position, self._position + of(int, fields)
            if not start <= self._position <= len(self._data):
                raise ValueError("bytes beyond its end")
            part = self._data[start : self._position]
            return part if tag == "view" else bytes(part)
        of(list, fields)
        copied = () if tag in _HOLDERS else fields
        if self._repeated and not self._repeated.isdisjoint(map(id, (fields, *copied))):
            raise ValueError("a shared object as the content of another")  # a few bytes would buy a copy of it
        match tag:
            case "science" if self._sent.is_native:
                return self._science(*fields)
            case "opaque":
                return self._opaque(*fields)
            case "opaque part":
                return self._opaque_part(*fields)
            case "new":
                return self._new(*fields)
            case "shared":
                return self._fill(*fields)
            case "sentinel":
                return of(object, self._object_at(*fields))
            case "re.Pattern":
                return self._pattern(*fields)
            case "collections.defaultdict" | "collections.deque" | "builtins.slice":
                value = (self._default_dict if tag == "collections.defaultdict" else _FROM_FIELDS[tag])(*fields)
                self._stack(value, gc.get_referents(value))
                return value
            case "named tuple":
                return self._named_tuple(*fields)
            case "tuple":
                return tuple(fields)
            case "dict":
                keys, values = fields
                return dict(zip(self._hashable(of(list, keys)), of(list, values), strict=True))
            case "set":
                return set(self._hashable(fields))
            case "frozenset":
                return frozenset(self._hashable(fields))
            case "instance":
                return self._noted(self._instance(*fields))
            case "member":
                return self._member(*fields)
            case "exception":
                return self._exception(*(of(list, field) for field in fields))
            case "fractions.Fraction" | "builtins.range":  # both divide, in quadratic time
                self._allowance.spend((max(of(int, field).bit_length() for field in fields) // 256) ** 2)
                return (range if tag == "builtins.range" else Fraction)(*fields)
        return _FROM_FIELDS[tag](*fields)

    def _named_tuple(self, name: str, names: list[str], items: list[Any], extras: dict[str, Any]) -> Any:
        """Return a stand-in for a library's named tuple, which has its fields and none of its methods."""
        if (key := (of(str, name), *_all_of(names, str))) not in self._tuple_classes:
            self._tuple_classes.add(key)
            require(
                len(self._tuple_classes) <= _MAX_TUPLE_CLASSES and len(names) <= _MAX_FIELDS, "too many named tuples"
            )
        public = {key: held for key, held in of(dict, extras).items() if not of(str, key).startswith("_")}
        return named_tuple(of(str, name), tuple(names), tuple(of(list, items)), public)

    def _noted(self, value: Any) -> Any:
        if is_of_sklearn(value):
            self.estimators.append(value)
        if issubclass(type(value), dict) and any("__getattr__" in vars(base) for base in type(value).__mro__):
            # Its keys pass for attributes. numpy takes an address from `__array_interface__`, and calls `__array__`.
            for key, held in dict.items(value):
                is_special = issubclass(type(key), str) and str.startswith(key, "__") and str.endswith(key, "__")
                require(not is_special or type(held) in _INERT, "a key that would pass for a special method")
        return value

    def _opaque(self, name: str, own: list[Any], modules: list[str], data: bytes) -> Any:
        # The next call sends these modules, so a server may name only what this one has had.
        known = self._sent.packages, LIBRARIES if self._sent.is_native else ()
        needed = tuple(each for each in _all_of(modules, str) if any(each in among for among in known))
        value = Opaque(of(str, name), of(bytes, data), tuple(of(list, own)), needed)
        try:
            return value.load(trust=True) if self._sent.unpickle else value
        except Exception:  # it is paid for, and another call may still read it; `load` raises why
            return value

    def _opaque_part(self, name: str, group: Any, place: int) -> Any:
        require(of(int, place) >= 0, "an opaque part without a place")
        if self._sent.unpickle and type(group) is tuple:
            return group[place]
        return part_of(of(str, name), of(Opaque, group), place)

    def _science(self, name: str, *fields: Any) -> Any:
        value = self._noted(build(of(str, name), fields, self._allowance))
        if is_library_type(value, "numpy", "ndarray", "void") and value.dtype.hasobject:
            self._stack(value, fields[-1] if name == "objects" else fields)
        return value

    def _stack(self, value: object, parts: Iterable[object]) -> None:
        """Python frees some types by recursion without a limit, and shared objects can chain them beyond JSON's depth."""
        height = 1 + max((self._heights[id(part)][0] for part in parts if id(part) in self._heights), default=0)
        require(height <= MAX_DEPTH, f"it is nested more than {MAX_DEPTH} deep")
        self._heights[id(value)] = height, value

    def _own(self, sent: Any) -> Any:
        """Return one of the caller's functions or classes, and note whether it must never be called."""
        if type(sent).__hash__ is None or not self._sent.handed.has(sent):
            self._withheld.add(id(sent))
        return sent

    def require_handed(self, holders: Iterable[object], holder: str) -> None:
        """Refuse objects that could call a function or class which the caller never handed on."""
        seen: dict[int, object] = {}
        for part in parts_of(holders, seen) if self._withheld else ():
            if id(part) in self._withheld:
                fix = f"if that is meant, name {part.__name__} in the function without calling it"
                raise malformed(f"{holder} holds {part.__name__}, which your code gave to none", fix)
        self._allowance.spend(_STEPS_PER_PART * len(seen))

    def _hashable(self, keys: list[Any]) -> list[Any]:
        if self._withheld and not _PLAIN_KEYS.issuperset(map(type, keys)):
            self.require_handed(_hashed_by_own_code(keys), "a key")
        self._allowance.spend_on_keys(keys)
        return keys

    def _member(self, key: int, name: str | int) -> Any:
        kind: Any = self._classes[of(int, key)]
        require(issubclass(kind, Enum), "a member of what is no enum")
        if issubclass(kind, Flag) and type(name) is int:  # several flags together
            self._allowance.spend((name.bit_length() // 8) ** 2)
            return kind(name)
        return kind.__members__[of(str, name)]

    def _object_at(self, stream: int, number: int) -> object:
        return self._sent.streams[of(int, stream)].by_number.get(of(int, number))

    def _pattern(self, text: Any, flags: int) -> Any:
        letters = text.decode("latin-1") if type(text) is bytes else of(str, text)
        if (text, of(int, flags)) not in self._patterns:
            self._allowance.spend(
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
        return defaultdict(factory if is_allowed else None, of(dict, items))

    def _class(self, key: int) -> type:
        kind = self._classes[of(int, key)]
        if issubclass(kind, Enum | type | BaseException):
            raise TypeError(f"{kind.__name__} has no plain instances")
        return kind

    def _instance(self, key: int, content: Any, fields: dict[str, Any] | None, place: list[int] | None = None) -> Any:
        kind = self._class(key)
        of(instances.base_of(kind) or NoneType, content)
        _checked(content if fields is None else fields)
        if place is not None:  # it equals only itself, so a copy would not do
            original = self._object_at(*of(list, place))
            if type(original) is kind and (
                self._sent.is_watched or _is_same(instances.fields_of(original), fields, set())
            ):
                return original
        return instances.restore(instances.allocate(kind, content), (content, fields))

    def _new(self, number: int, name: str | int) -> None:
        """Make an empty object, to which its own parts may refer."""
        require(type(name) in {str, int}, "a shared object without a type")
        if name in {"science", "opaque"}:  # none of these has itself as a part
            self._shared.pop(of(int, number), None)
            return
        kind = _CHANGEABLE[name] if isinstance(name, str) else self._class(name)
        if not instances.is_changeable(kind):
            raise TypeError(f"a {kind.__name__} cannot be shared")
        self._shared[of(int, number)] = instances.allocate(kind)
        self._unfilled[number] = False

    def _fill(self, number: int, _: None, value: Any) -> Any:
        if of(int, number) not in self._shared:
            require(
                type(value) is Opaque or is_shareable(value) or self._sent.unpickle, "a value that cannot be shared"
            )  # a tuple could double its size at each level
            return self._shared.setdefault(number, value)
        empty, is_referred_to = self._shared[number], self._unfilled.pop(number)
        of(type(empty), value)
        if not is_referred_to:
            self._shared[number] = value
            return value
        if id(value) in self._heights:
            self._heights[id(empty)] = self._heights[id(value)][0], empty
        fields = None if instances.is_own_namespace(value) else instances.fields_of(value)
        return instances.restore(empty, (instances.content_of(value), fields))

    def _again(self, number: int) -> Any:
        if of(int, number) in self._unfilled:
            self._unfilled[number] = True
        self._repeated.add(id(self._shared[number]))
        return self._shared[number]

    def _exception(
        self,
        bases: list[Any],
        given: list[Any],
        names: list[str],
        held: list[Any],
        notes: list[str],
        text: Sequence[Any] = (),
    ) -> Any:
        """`text` has what the exception prints, and whether it would print something else from these fields."""
        found = (self._exception_class(*of(list, base)) for base in bases)
        index, kind = next(((index, kind) for index, kind in enumerate(found) if kind), (1, Exception))
        differs = bool(text) and of(bool, text[1])
        if differs and not index and _watches_subclasses(kind):
            differs, notes = False, [*notes, f"on the server: {of(str, text[0])}"]
        if is_stand_in := index or differs:
            kind = _stand_in(of(str, bases[0][1]), of(str, bases[0][2]), kind, is_known=not index)
        built_in = instances.built_in_base(kind)
        if issubclass(kind, BaseExceptionGroup):
            of(list, given[1])
        if issubclass(kind, UnicodeError | SyntaxError):
            is_built_in = (type(getattr(built_in, of(str, name), None)) is MemberDescriptorType for name in names)
            require(not any(is_built_in), "a field that only the exception's arguments may set")
        error = instances.exception(kind, built_in, given if _may_interpret(kind, given) else ())
        if not _may_interpret(kind, given):
            object.__setattr__(error, "args", tuple(given))
        if is_stand_in and text:
            vars(error)["__text__"] = of(str, text[0])
        if notes:
            vars(error)["__notes__"] = [of(str, note) for note in notes]
        return _with_fields(error, dict(zip(map(str.__str__, names), held, strict=True)))

    def _exception_class(self, key: int | None, module: str, name: str) -> type[Exception] | None:
        kind: object = None
        _all_of([module, name], str)
        if key is not None:
            kind = self._classes[of(int, key)]
        elif (top := module.partition(".")[0]) in _EXCEPTION_MODULES or top in self._sent.packages:
            kind = getattr(sys.modules.get(module), "__dict__", {}).get(name)
        is_exception = isinstance(kind, type) and issubclass(kind, Exception)
        return cast("type[Exception]", kind) if is_exception and instances.can_allocate(kind) else None


def _hashed_by_own_code(keys: Iterable[Any]) -> Iterator[object]:
    for key in keys:
        kind: Any = type(key)
        if kind is tuple:
            yield from _hashed_by_own_code(key)
        elif not issubclass(kind, type) and kind.__hash__ is not object.__hash__:
            yield key


def _may_interpret(kind: type, given: list[Any]) -> bool:
    """Whether a built-in exception may take these arguments apart. To print itself, it uses them as indexes."""
    if issubclass(kind, UnicodeEncodeError | UnicodeDecodeError | UnicodeTranslateError):
        return all(type(each) in {str, bytes, bytearray} or (type(each) is int and each >= 0) for each in given)
    if issubclass(kind, SyntaxError) and len(given) > 1:
        return type(given[1]) is tuple and all(
            type(each) in {str, NoneType} or (type(each) is int and abs(each) < _MAX_COLUMN) for each in given[1]
        )
    if issubclass(kind, OSError) and len(given) > 2:  # a BlockingIOError asks the third for a number
        return type(given[2]) is int or not hasattr(type(given[2]), "__index__")
    return True


_stand_ins: dict[tuple[str, str, type], type[Exception]] = {}


def _text_of(error: Exception) -> str:
    return str(vars(error)["__text__"]) if "__text__" in vars(error) else Exception.__str__(error)


def _watches_subclasses(kind: type) -> bool:
    """Whether a subclass would run the caller's code, which may refuse it, or register it in the place of the class."""
    hooks = (base for base in kind.__mro__ if "__init_subclass__" in vars(base))
    return any(each.__module__ not in {"builtins", "abc", "typing"} for each in (type(kind), *hooks))


def _reduced(error: Exception) -> tuple[Any, ...]:
    """A stand-in has the name of its base, so pickle could not find it."""
    kind: Any = type(error)
    maker, *rest = kind.__base__.__reduce__(error)
    return kind.__base__ if maker is kind else maker, *rest


def _stand_in(module: str, name: str, base: type[Exception], *, is_known: bool) -> type[Exception]:
    if not (name and f"{module}.{name}".isprintable()):
        raise ValueError("an exception without a name")
    if (module, name, base) not in _stand_ins:
        if len(_stand_ins) >= _MAX_STAND_INS:
            return RemoteError
        bases = (base,) if is_known else (RemoteError,) if base is Exception else (base, RemoteError)
        body = {"__module__": module, "__qualname__": name, "__str__": _text_of, "__repr__": Exception.__repr__}
        if is_known:
            body["__reduce__"] = _reduced
        _stand_ins[module, name, base] = type(name.rpartition(".")[2], bases, body)
    return _stand_ins[module, name, base]


def _checked(fields: dict[str, Any]) -> dict[str, Any]:
    for name in of(dict, fields):
        if of(str, name).endswith("__"):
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
