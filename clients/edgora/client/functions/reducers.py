"""Says how to make an object again where pickle cannot, or would make another. Each answer is as from `__reduce__`."""

import copyreg
import functools
import gc
import itertools
import operator
import os
import random
import struct
import sys
import threading
import types
import typing
import weakref
from collections.abc import Callable, Mapping
from enum import Enum
from pathlib import Path, PurePath, PurePosixPath
from pickle import PickleBuffer
from typing import Any, NamedTuple

from edgora.client.files.values import LARGE_BYTES
from edgora.client.functions.guest import calls, classes, instances
from edgora.client.functions.imports import NeedsNative
from edgora.foundation.systems import portable_path

_OF_THE_PROCESS = ((os, "environ"), (sys, "stdin"), (sys, "stdout"), (sys, "stderr"))
"""These mean the task's own. A copy of the environment would give the user's secrets away."""
_PICKLE_HOOKS = frozenset(
    ("__reduce__", "__reduce_ex__", "__getstate__", "__setstate__", "__getnewargs__", "__getnewargs_ex__")
)
_MEDDLERS = frozenset(("__new__", "__getattr__", "__getattribute__", "__setattr__", "__iter__"))


class Call(NamedTuple):
    """Is sent in the place of what `function(*arguments)` returns in the guest."""

    function: Any
    arguments: tuple[Any, ...]


def _lock(lock: Any) -> Any:
    if lock.locked():
        raise TypeError("a lock is held")
    return classes.lock, (type(lock).__name__ == "RLock",)


def _type_variable(value: Any) -> Any:
    kind: Any = type(value)
    make = functools.partial(kind, covariant=value.__covariant__, contravariant=value.__contravariant__)
    return by_name(value, "typing") or (make, (value.__name__,))


def _count(count: Any) -> Any:
    """Python 3.14 pickles no iterator of itertools. A count holds its number as an object only if it is no small integer."""
    *number, step = (each for each in gc.get_referents(count) if each is not itertools.count)
    return itertools.count, (*number, step) if number else (int(repr(count).removeprefix("count(")[:-1]),)


def _repeat(repeat: Any) -> Any:
    element, times = gc.get_referents(repeat)[-1], operator.length_hint(repeat, -1)
    return itertools.repeat, (element,) if times < 0 else (element, times)


_BY_TYPE: Mapping[Any, Callable[[Any], Any]] = {
    Call: tuple,
    itertools.count: _count,
    itertools.repeat: _repeat,
    classmethod: lambda value: (classmethod, (value.__func__,)),
    staticmethod: lambda value: (staticmethod, (value.__func__,)),
    property: lambda value: (property, (value.fget, value.fset, value.fdel, value.__doc__)),
    functools.cached_property: lambda value: (classes.cached_property, (value.func, value.attrname)),
    functools.partialmethod: lambda value: (
        functools.partial(functools.partialmethod, **value.keywords),
        (value.func, *value.args),
    ),
    types.MappingProxyType: lambda view: (classes.read_only, tuple(gc.get_referents(view))),
    type({}.items()): lambda view: (dict.items, tuple(gc.get_referents(view))),
    typing.TypeVar: _type_variable,
    typing.ParamSpec: _type_variable,
    typing.ForwardRef: lambda value: (typing.ForwardRef, (value.__forward_arg__,)),
    typing.NewType: lambda value: (typing.NewType, (value.__name__, value.__supertype__), vars(value)),
    struct.Struct: lambda value: (struct.Struct, (value.format,)),
    random.SystemRandom: lambda _: (random.SystemRandom, ()),
    weakref.WeakKeyDictionary: lambda value: (type(value), (), None, None, iter(list(value.items()))),
    weakref.WeakValueDictionary: lambda value: (type(value), (), None, None, iter(list(value.items()))),
    threading.Condition: lambda value: (classes.condition, (vars(value)["_lock"],)),
    type(threading.Lock()): _lock,
    type(threading.RLock()): _lock,
}


def reduce_known(value: Any, *, has_numpy: bool = False) -> Any:
    """Return None unless it is such an object of the standard library, of numpy, Pillow or mpmath."""
    kind = type(value)
    if kind in _BY_TYPE:
        return _BY_TYPE[kind](value)
    library = str(kind.__module__).partition(".")[0]
    if library == "numpy" and not has_numpy:
        return _reduce_array(value)
    if library == "PIL" and getattr(value, "mode", None) in {"P", "PA"} and getattr(value, "palette", None):
        return _reduce_picture(value)
    if library == "pathlib" and isinstance(value, PurePath):
        if isinstance(value, Path):
            return Path, (portable_path(value),)
        return kind if kind.__name__ == "PureWindowsPath" else PurePosixPath, (value.as_posix(),)
    if kind.__name__ in {"Future", "Task"} and library in {"concurrent", "_asyncio", "asyncio"}:
        raise TypeError("only the executor waits for a future, as an argument or inside a list, tuple or dict")
    if library == "queue":
        raise TypeError("a queue is for the threads of one process")
    if library == "itertools" and kind.__name__ not in {"count", "repeat"}:
        raise TypeError(f"the servers' Python cannot take up an itertools.{kind.__name__}")
    if library == "mpmath" and kind.__name__ not in {"mpf", "mpc", "matrix"}:  # a context, or a constant such as pi
        return by_name(value, library)
    for module, name in _OF_THE_PROCESS:
        if value is getattr(module, name):
            return getattr, (module, name)
    return None


def by_name(value: object, module: str) -> Any:
    """Return None unless a library's module, or its top package, has this very object as a variable."""
    for owner in filter(None, map(sys.modules.get, (module.partition(".")[0], module))):
        for name, held in list(vars(owner).items()):
            if held is value and name != "_":  # a prompt keeps its last result there
                return getattr, (owner, name)
    return None


def _reduce_picture(image: Any) -> Any:
    """The palette goes apart, because an older Pillow cannot read it in a pickle of 13.1 or later."""
    make, arguments, fields, *_ = image.__reduce_ex__(2)
    palette = image.palette.mode, bytes(image.getpalette(image.palette.mode))
    return make, arguments, ([*fields[:3], None, *fields[4:]], palette), None, None, instances.restore_picture


def _reduce_array(value: Any) -> Any:
    numpy = sys.modules["numpy"]
    if isinstance(value, numpy.generic):
        is_plain_time = value.dtype.kind in "mM" and not isinstance(value.item(), int | None)
        if not (is_plain_time or value.dtype.kind in "biufcSU") or value.dtype.char in "gG":
            raise NeedsNative(f"the sandbox has nothing that behaves as {value!r}")
        return calls.array, ((held := numpy.asarray(value)).dtype.str, None, held.tobytes())
    if type(value) not in {numpy.ndarray, numpy.memmap}:
        return None
    if value.dtype.hasobject or value.dtype.names:
        raise NeedsNative(f"an array of {value.dtype} is not a plain buffer, as its .tolist() would be")
    dtype, order = value.dtype.newbyteorder("<"), "F" if value.flags.fnc else "C"
    plain = value.astype(dtype, copy=False)
    is_lent = plain.nbytes >= LARGE_BYTES and plain.flags.c_contiguous
    data = PickleBuffer(plain.reshape(-1).view("u1")) if is_lent else plain.tobytes()
    return calls.array, (dtype.str, value.shape, data, value.dtype.str, order)


def needs_taking_apart(kind: type) -> bool:
    """Whether pickle would run code of this class that its author has not written for pickle."""
    written = {
        name
        for base in kind.__mro__
        if base.__module__.partition(".")[0] not in sys.stdlib_module_names
        for name in vars(base)
        if not ("_field_defaults" in vars(base) and name in {"__new__", "__getnewargs__"})  # of every named tuple
    }
    if written & _PICKLE_HOOKS or issubclass(kind, Enum) or kind in copyreg.dispatch_table:
        return False
    if issubclass(kind, BaseException) or instances.base_of(kind) not in {None, tuple}:
        return True
    return bool(written & _MEDDLERS) and (issubclass(kind, tuple) or instances.is_plain(kind))


def reduce_instance(value: Any) -> Any:
    kind, content = type(value), instances.content_of(value)
    fields = None if instances.is_own_namespace(value) else instances.fields_of(value)
    made: tuple[Any, ...] = instances.allocate, (kind, None if type(content) in instances.MUTABLE else content)
    if isinstance(value, BaseException):
        built_in = instances.built_in_base(kind)
        made = instances.exception, (kind, built_in, built_in.__reduce__(value)[1])
    return *made, (content, fields), None, None, instances.restore


def reduce_windows_function(function: object) -> Any:
    """Return None unless `os` or `os.path` has it from a module for Windows. A task then takes its own of that name."""
    for module in (os, os.path) if getattr(function, "__module__", None) in {"nt", "ntpath"} else ():
        for name in module.__all__:
            if getattr(module, name, None) is function:
                return getattr, (module, name)
    return None
