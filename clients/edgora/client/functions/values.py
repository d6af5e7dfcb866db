"""Builds values from a server's answer, which is JSON and may be hostile.

Nothing in an answer is imported, unpickled or called by its name. It chooses among the types listed here and the
classes that the caller sent. An instance is allocated and given its fields: no `__init__` or `__setstate__` runs.
"""

import array
import builtins
import json
import re
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from fractions import Fraction
from itertools import accumulate
from pathlib import Path, PurePosixPath
from types import MemberDescriptorType, SimpleNamespace
from typing import Any

from edgora.client.functions.guest.values import MAX_DEPTH
from edgora.wire.errors import EdgoraError, Refused

__all__ = ["RemoteError", "decode", "malformed"]

_MAX_JSON_DEPTH = 3 * MAX_DEPTH + 8
"""A level of a value takes up to three of JSON."""
_NOT_BRACKETS = bytes(set(range(256)) - set(b"[]{}"))
_STEPS = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
_SPARE_STEPS, _STEPS_PER_BYTE = 20_000_000, 16
"""The work that may go into what is not linear: keys with equal hashes, and reducing fractions."""
_DTYPE = re.compile(r"[<|](?:[biufcSU]\d{1,6}|[mM]8(?:\[\d{0,6}[a-zA-Z]{1,2}\])?)")
_FACTORIES = {kind.__name__: kind for kind in (int, float, str, bool, list, tuple, dict, set, Counter, deque)}
_MUTABLE: tuple[Any, ...] = (OrderedDict, list, dict, set)
_CONTENTS: tuple[Any, ...] = (int, float, str, bytes, tuple, frozenset, *_MUTABLE)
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


def malformed(why: object) -> Refused:
    detail = f"the server's answer is not a function's result: {str(why)[:200]}"
    return Refused(detail, field="result", fix="with verify=True, several servers must agree on it")


def decode(document: bytes, data: bytes, classes: Mapping[int, type], packages: Collection[str]) -> Any:
    """Return the value of a JSON document whose binary parts are in `data`. Raises Refused.

    packages: The top-level modules that the caller sent. Their exceptions keep their class.
    """
    if not document.isascii():  # json would guess at UTF-16, in which the brackets below are not the ones that it sees
        raise malformed("it is not ASCII")
    unescaped = document.replace(b"\\\\", b"").replace(b'\\"', b"")
    brackets = b"".join(unescaped.split(b'"')[::2]).translate(_STEPS, _NOT_BRACKETS)
    if max(accumulate(memoryview(brackets).cast("b")), default=0) > _MAX_JSON_DEPTH:
        raise malformed(f"it is nested more than {MAX_DEPTH} deep")
    reader = _Reader(data, classes, packages, _SPARE_STEPS + _STEPS_PER_BYTE * len(document))
    try:
        return json.loads(document.decode(), object_pairs_hook=reader.build)
    except Refused:
        raise
    except Exception as error:  # whatever a constructor makes of wrong fields
        raise malformed(f"{type(error).__name__}: {error}") from None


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


_FROM_FIELDS: Mapping[str, Callable[..., Any]] = {
    "builtins.bytearray": lambda data: bytearray(_of(bytes, data)),
    "builtins.complex": lambda real, imaginary: complex(_of(float, real), _of(float, imaginary)),
    "builtins.memoryview": _memoryview,
    "builtins.slice": slice,
    "array.array": lambda code, items: array.array(code, _of(list, items)),
    "collections.Counter": lambda items: Counter(_of(dict, items)),
    "collections.OrderedDict": lambda items: OrderedDict(_of(dict, items)),
    "collections.defaultdict": lambda factory, items: defaultdict(_FACTORIES.get(factory), _of(dict, items)),
    "collections.deque": lambda items, most: deque(_of(list, items), most),
    "datetime.date": date.fromisoformat,
    "datetime.datetime": lambda text, fold: datetime.fromisoformat(text).replace(fold=fold),
    "datetime.time": lambda text, fold: time.fromisoformat(text).replace(fold=fold),
    "datetime.timedelta": timedelta,
    "decimal.Decimal": lambda text: Decimal(_of(str, text)),
    "pathlib.PosixPath": lambda text: Path(_of(str, text)),
    "pathlib.PurePosixPath": lambda text: PurePosixPath(_of(str, text)),
    "types.SimpleNamespace": lambda fields: _with_fields(SimpleNamespace(), fields),
    "uuid.UUID": _uuid,
    "ndarray": _ndarray,
}


class _Reader:
    """Builds each JSON object's value, from the inside out."""

    def __init__(self, data: bytes, classes: Mapping[int, type], packages: Collection[str], steps: int) -> None:
        self._data, self._position = data, 0
        self._classes, self._packages, self._steps = classes, packages, steps

    def build(self, pairs: list[tuple[str, Any]]) -> Any:
        ((tag, fields),) = pairs
        if tag == "int":
            return int(_of(str, fields), 16)
        if tag == "class":
            return self._classes[_of(int, fields)]
        if tag == "bytes":  # each part is used once, so the value is no larger than the answer
            start, self._position = self._position, self._position + _of(int, fields)
            if not start <= self._position <= len(self._data):
                raise ValueError("bytes beyond its end")
            return self._data[start : self._position]
        _of(list, fields)
        match tag:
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
                return self._instance(*fields)
            case "member":
                return self._member(*fields)
            case "exception":
                return self._exception(*(_of(list, field) for field in fields))
            case "fractions.Fraction" | "builtins.range":  # both divide, in quadratic time
                self._spend((max(_of(int, field).bit_length() for field in fields) // 256) ** 2)
                return (range if tag == "builtins.range" else Fraction)(*fields)
        return _FROM_FIELDS[tag](*fields)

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

    def _instance(self, key: int, content: Any, fields: dict[str, Any]) -> Any:
        kind = self._classes[key]
        if issubclass(kind, Enum | type | BaseException):
            raise TypeError(f"{kind.__name__} has no plain instances")
        base: Any = next((base for base in _CONTENTS if issubclass(kind, base)), None)
        if base is None:
            return _with_fields(object.__new__(kind), fields)
        instance = base.__new__(kind, _of(dict if base is OrderedDict else base, content))
        if base in _MUTABLE:
            base.__init__(instance, content)
        return _with_fields(instance, fields)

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
        error = built_in.__new__(kind, *given)
        try:
            built_in.__init__(error, *given)
        except TypeError:  # a subclass may take other arguments than its base
            error.args = tuple(given)
        for note in notes:
            error.add_note(note)
        return _with_fields(error, dict(zip(map(str.__str__, names), held, strict=True)))

    def _exception_class(self, key: int | None, module: str, name: str) -> type[Exception] | None:
        kind: object = None
        if key is not None:
            kind = self._classes[key]
        elif (top := module.partition(".")[0]) in _EXCEPTION_MODULES or top in self._packages:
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


def _with_fields(instance: Any, fields: dict[str, Any]) -> Any:
    """Store fields past any property or `__setattr__`."""
    for name, value in _of(dict, fields).items():
        if _of(str, name).endswith("__"):
            raise ValueError(f"the field {name}")
        slot = getattr(type(instance), name, None)
        if isinstance(slot, MemberDescriptorType):
            slot.__set__(instance, value)
        else:
            vars(instance)[name] = value
    return instance
