"""Pickles a value for the sandbox, with the user's own functions and classes as source.

Of the user's modules, only what is read goes along, and their top-level code does not run again. So a script may import
numpy and open a client, as long as the function does not use them. Libraries are imported by the guest.

Equal values give equal bytes in every process, which is how a restarted program finds its tasks in the journal.
"""

import abc
import copyreg
import functools
import io
import logging
import os
import pickle
import random
import re
import sys
from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import nullcontext, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field, is_dataclass
from datetime import date
from enum import Enum
from importlib import import_module
from importlib.util import resolve_name
from operator import attrgetter, getitem
from pathlib import PurePath
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType, SimpleNamespace, UnionType
from typing import Any

from edgora.client.files.local import InMemory
from edgora.client.files.values import LARGE_BYTES, pieces_of
from edgora.client.functions.array_uses import array_among, is_writable_map, overlaps_earlier
from edgora.client.functions.classes import (
    annotations_of,
    is_data_class,
    optional_methods,
    portable_annotations,
    reduce_class,
    registrations,
)
from edgora.client.functions.generators import was_sent
from edgora.client.functions.guest import calls, classes, diagnostics, pickles, states
from edgora.client.functions.guest.instances import fields_of
from edgora.client.functions.handed import Handed, is_of_sklearn
from edgora.client.functions.imports import (
    Import,
    Mentions,
    NeedsNative,
    Uses,
    check_import,
    check_name,
    not_installed,
    origin_of,
)
from edgora.client.functions.locales import locale_differences
from edgora.client.functions.opaque import Opaque, part_of
from edgora.client.functions.packages import Packages
from edgora.client.functions.reducers import (
    Call,
    by_name,
    needs_taking_apart,
    reduce_instance,
    reduce_known,
    reduce_windows_function,
)
from edgora.client.functions.science.sending import (
    changed_numpy_settings,
    is_generator,
    library_settings,
    plot_settings,
    reduce_native,
)
from edgora.client.functions.settings import (
    assigned_settings,
    known_settings,
    logging_settings,
    unsent_settings,
    warning_settings,
)
from edgora.client.functions.sharing import SentObjects
from edgora.client.functions.sources import Definition, Source, definition_of, without_salted_hash
from edgora.client.programs.caller_settings import zone_identity
from edgora.client.programs.findings import Difference
from edgora.client.raising import contextmanager
from edgora.foundation.systems import IS_WINDOWS
from edgora.wire.errors import Refused

PROTOCOL = 5
UNSENDABLE_FIX = "make it inside the function, or pass plain data"
_withheld = ContextVar[Collection[int]]("withheld", default=())
_CACHED = type(functools.cache(print))
_SIMPLE = (type(None), int, float, str, bytes, FunctionType)
"""Global variables that go with their function. Others follow later: they might lead to a class that is half made."""
_IMPORTED = "_edgora"
"""A variable that nobody reads. A module is sent under this name so that the guest has it in `sys.modules`."""
_READ_ANNOTATIONS = ("annotation", "return_annotation", "__annotations__", "get_type_hints", "get_annotations")
_CALL_NOTHING = frozenset(("builtins", "abc", "typing", "enum"))
"""A base class from any other library may call methods that the user's code never names."""
_WRITE_IN_PLACE = ("__setitem__", "fill", "put", "shuffle", "sort", "copyto")
_INSIDE = "do that inside the function"
_WORD = re.compile(r"\w+")
_QUERY_VARIABLE = re.compile(r"(?<!\w)@(\w+)")
_SQL_TABLE = re.compile(r"\b(?:from|join)\s+(\w+)", re.IGNORECASE)
_FORMULA_CALL = re.compile(r"(?<![\w.])(\w+)\(")
_IMMUTABLE_TYPE = 1 << 8
"""In `__flags__` of a class that is written in C."""
_Settings = Callable[[], Iterator[tuple[str, Call]]]


class _Home:
    """The global variables of one of the user's modules."""

    def __init__(self, variables: dict[str, Any]) -> None:
        self.variables = variables
        self.name: str = variables.get("__name__") or "__main__"


@dataclass
class _Sent:
    """What a guest has once it has loaded a capture and those before it."""

    keys: dict[int, tuple[int, object]] = field(default_factory=dict)
    """Each numbered object by its id. It is kept, so that no other gets that id."""
    homes: dict[int, _Home] = field(default_factory=dict)
    variables: set[tuple[int, str]] = field(default_factory=set)
    modules: dict[str, ModuleType] = field(default_factory=dict)
    """The user's modules that the code holds as objects. Of each it gets the attributes that it names anywhere."""
    aliases: set[tuple[str, str]] = field(default_factory=set)
    """Each of these modules with each word by which the code names it."""
    mentions: Mentions = field(default_factory=Mentions)
    libraries: set[str] = field(default_factory=set)
    """Their top-level modules, also those of the standard library."""
    definitions: list[tuple[Any, _Home]] = field(default_factory=list)
    """The functions and classes that went as source."""
    extras: set[object] = field(default_factory=set)
    """A name for each setting, registration and the like that has followed them."""
    left_out: dict[str, Refused] = field(default_factory=dict)
    """The names of the methods that stayed at home, and why."""
    sets: dict[int, frozenset[object]] = field(default_factory=dict)
    """The members of each sorted set, by its id."""
    streams: list[SentObjects] = field(default_factory=list)
    origins: dict[str, str] = field(default_factory=dict)
    arrays: dict[int, tuple[Any, ...]] = field(default_factory=dict)
    """The first and the latest array that was sent of each piece of memory."""
    loggers: set[str] = field(default_factory=set)
    """The names of those among the values."""

    def copy(self) -> "_Sent":
        return _Sent(*(each.copy() for each in vars(self).values()))


@contextmanager
def sent_as_none(ids: Collection[int]) -> Iterator[None]:
    """A function that is captured meanwhile has None in the place of these objects. Arguments keep them."""
    token = _withheld.set(ids)
    try:
        yield
    finally:
        _withheld.reset(token)


def capture(
    value: object,
    label: str,
    earlier: "Capture | Packages",
    *,
    is_item: bool = False,
    named: Mentions | None = None,
    data: tuple[object, ...] = (),
    apart: Sequence[object] = (),
) -> "Capture":
    """Raises Refused, naming `label` or a global variable, for what cannot be sent or cannot run.

    earlier: A capture that the guest has loaded before, to which this one refers; or else the packages that the user named.
    is_item: Whether the guest forgets this one's objects when it loads the next item.
    named: What code that follows later mentions.
    data: Objects that only go along so that later captures can refer to them.
    apart: Parts of the value that are pickled before it. A large one then has the same bytes, whatever comes with it.
    """
    apart = [*data, *apart]
    try:
        made = Capture(earlier, is_item=is_item).dump_all(value, label, data, apart)
        if len(apart) > 1 and (order := made.large_first(len(apart))) != sorted(order):
            made = Capture(earlier, is_item=is_item).dump_all(value, label, data, [apart[at] for at in order])
    except Refused as error:
        refusal = error
    else:
        return made
    named = Mentions() if named is None else named.copy()
    while True:  # the cause may be a method that is never called: send only those that the code names
        sparing = Capture(earlier, is_item=is_item, spares=(named, refusal)).dump_all(value, label, data, apart)
        named.add(sparing.mentions)
        if not any(map(named.may_reach, sparing.spared)):
            return sparing


class Capture(pickle.Pickler):
    """Makes one stream for `guest.calls.Loader.whole`. `spares` has the names of the only methods to send, and why."""

    def __init__(
        self, earlier: "Capture | Packages", *, is_item: bool, spares: tuple[Mentions, Refused] | None = None
    ) -> None:
        self._written: list[Any] = []
        """Pickle hands over a large buffer itself, so nothing is copied before `take`."""
        self._records: list[list[Any]] = []
        super().__init__(SimpleNamespace(write=self._written.append), PROTOCOL)
        self.packages: Packages = (earlier.packages if isinstance(earlier, Capture) else earlier).copy()
        self.handed: Handed = earlier.handed if isinstance(earlier, Capture) else Handed()
        self.classes: dict[int, type] = {}
        """The classes that may come back, by their numbers."""
        self.functions: dict[str, FunctionType] = {}
        """The same for functions, by what the guest calls them."""
        self.sources: list[Source] = []
        self.caches: list[object] = []
        """The user's functions with `functools.cache`, which arrive empty."""
        self.identities: list[int] = []
        """The ids of the instances that equal only themselves."""
        self.has_arrays = False
        """Whether it has a value of numpy for which the sandbox would get a stand-in."""
        self.has_diagnostics = False
        """Whether it has a setting that needs `guest.diagnostics`."""
        self.spared: set[str] = set()
        self.texts: set[str] = set()
        """The texts in variables, which may be the names of loggers."""
        self.differences: list[Difference] = []
        """What is known to differ on a server, and cannot be watched there."""
        self.used_up: list[tuple[str, object]] = []
        """The random generators and iterators, each with the label of what holds it."""
        self._sent: _Sent = earlier._sent.copy() if isinstance(earlier, Capture) else _Sent()  # noqa: SLF001 - of this class
        self.mentions, self.libraries, self.streams = self._sent.mentions, self._sent.libraries, self._sent.streams
        self._earlier_keys, self._is_item, self._spares = len(self._sent.keys), is_item, spares
        self._pending: deque[tuple[object, str, object]] = deque()
        self._frozen: dict[int, tuple[object, tuple[object, ...]]] = {}
        self._sorted_sets: dict[int, object] = {}
        self._changed_sets: dict[int, object] = {}
        self._unchanged: set[int] = set()
        self._is_taken_apart: dict[type, bool] = {}
        self._withheld = () if self.streams else _withheld.get()
        self._user = ""
        self._value: object = None
        self._has_new_logger = False
        self._copied_arrays: list[object] = []
        """Memory maps, and arrays that share memory. A write to a copy would not show where it does at home."""

    def take(self, *, is_inline: bool = False, may_borrow: bool = False) -> list[bytes | InMemory]:
        """Return the stream, with its large values apart unless it `is_inline`. Call this once, before they change."""
        records, self._records = self._records, []
        written = [pickle.PickleBuffer(each).raw() for record in records for each in record]
        if is_inline or sum(map(len, written)) < LARGE_BYTES:
            return [b"".join(written)]
        return list(pieces_of(records, may_borrow=may_borrow))

    def large_first(self, count: int) -> list[int]:
        """Return an order for the first records. Pickle numbers its objects, so their bytes depend on all earlier ones."""
        frames = ([len(e) for e in record if type(e) is bytes and len(e) < LARGE_BYTES] for record in self._records)
        sizes = [sum(each) // LARGE_BYTES for each in frames]
        return sorted(range(count), key=lambda at: -sizes[at])

    def dump_all(
        self, value: object, label: str, data: tuple[object, ...] = (), separate_values: Sequence[object] = ()
    ) -> "Capture":
        if not self.streams:  # the function itself, which the guest only calls
            self._value = value
            self.handed.note_variable("", value.func if isinstance(value, functools.partial) else value)
        for each in separate_values:
            self._dump((each,), f"an argument of {label}" if data else label)
        self._dump_with_variables((value,), label)
        if data:
            self._dump_with_variables((calls.same, _IMPORTED, Call(calls.keep, data)), f"an argument of {label}")
        while self.sources or self._has_new_logger or not self._is_item:
            extras = {name: extra for name, extra in self._extras() if name not in self._sent.extras}
            self._sent.extras.update(extras)
            for name, extra in extras.items():
                self.has_diagnostics |= extra.function in (diagnostics.set_logging, diagnostics.set_filters)
                if extra.function is classes.refill and not self._can_send(extra, may_add_packages=True):
                    self.differences.append(Difference(f"does not get your change to {name}", _INSIDE))
                elif isinstance(name, str) or self._can_send(extra):  # a setting must go
                    self._dump_with_variables((calls.same, _IMPORTED, extra), name if isinstance(name, str) else label)
            if not extras:
                self._check()
                break
        if self.has_arrays and any(changed := changed_numpy_settings()):
            self._dump_with_variables((calls.same, _IMPORTED, Call(calls.set_numpy, changed)), "the settings of numpy")
        for kind, name, values in self._unchangeable():
            forbidding = Call(states.forbid_changes, (kind, name, self._is_item, *values))
            self._dump_with_variables((calls.same, _IMPORTED, forbidding), label)
        self._dump(None, label)
        return self

    def keep_objects(self) -> SentObjects:
        """Let later captures and results refer to the objects of this one."""
        self.streams.append(SentObjects(self.memo.copy().values(), self._sorted_sets.values()))
        self.clear_memo()
        return self.streams[-1]

    def variables(self) -> Iterator[tuple[str, Callable[[], object]]]:
        """Yield a label for each variable that went with the function, and what reads its present value at home."""
        homes = {id(home): home for home in self._sent.homes.values()}
        for key, name in sorted(self._sent.variables):
            yield f"the variable {name}", functools.partial(homes[key].variables.get, name)
        for definition, _ in self._sent.definitions:
            yield from states.variables_of(definition)
        if states.changeable([self._value]):
            yield states.FIXED, lambda: self._value

    def settings(self) -> Iterator[tuple[str, Callable[[], object]]]:
        """Like `variables`, for the settings of Python and of libraries, in groups."""
        for label, read in self._settings(lambda _: None).items():
            yield label, functools.partial(_values_of, read)
        yield (
            "the time zone or the locale",
            lambda: (zone_identity(), *locale_differences(self.mentions, self.libraries)),
        )

    def _settings(self, differ: Callable[[Difference], object]) -> dict[str, _Settings]:
        """Return what reads each group of the settings that go along, by the group's label."""
        packages, libraries, scripts = self.packages.modules, self.libraries | self.packages.modules, self._scripts()

        def of_libraries() -> Iterator[tuple[str, Call]]:
            yield from library_settings(packages)
            yield from plot_settings(packages, self.mentions, differ)
            for variables in scripts:
                yield from assigned_settings(variables, libraries, differ)

        groups: dict[str, _Settings] = {
            "a setting of Python": functools.partial(known_settings, libraries),
            "a library's setting": of_libraries,
        }
        if packages or "logging" in libraries:
            names = {*self._sent.loggers, *self.mentions.texts, *self.texts}
            groups["the configuration of logging"] = functools.partial(logging_settings, libraries, names)
        if packages or "warnings" in libraries:
            groups["a filter of warnings"] = functools.partial(warning_settings, libraries, scripts)
        return groups

    def _scripts(self) -> tuple[dict[str, Any], ...]:
        return vars(sys.modules["__main__"]), *(home.variables for home in self._sent.homes.values())

    def _dump_with_variables(self, value: object, label: str) -> None:
        self._dump(value, label)
        while self._pending or self._add_attributes():
            variable = self._pending.popleft()
            self._dump(variable, label if variable[1] == _IMPORTED else f"the variable {variable[1]} of {label}")

    def _can_send(self, value: object, *, may_add_packages: bool = False) -> bool:
        trial = Capture(self, is_item=False, spares=self._spares)
        try:
            trial._dump_with_variables(value, "")
        except Refused as refusal:
            return may_add_packages and isinstance(refusal, NeedsNative)
        return may_add_packages or trial.packages.modules == self.packages.modules

    def _check(self) -> None:
        for name, refusal in self._sent.left_out.items():
            if name not in self.spared and self.mentions.may_reach(name):
                raise refusal
        self.differences += locale_differences(self.mentions, self.libraries)
        standard = self.libraries | ({"codecs"} if self.mentions.has_call("encode", "decode", "open") else set())
        setters = (unsent_settings(each, self.packages.modules, standard) for each in self._scripts())
        for setter in sorted(set().union(*setters)):
            if not self.mentions.has_call(setter.rpartition(".")[2]):
                self.differences.append(Difference(f"does not get what your script has set with {setter}", _INSIDE))

    def generators(self) -> list[tuple[str, object]]:
        """Return those of `used_up` whose state matters."""
        is_reset = self.mentions.has_call("seed", "setstate")
        return [(label, each) for label, each in self.used_up if not (is_reset and isinstance(each, random.Random))]

    def has_structs(self) -> bool:
        """Whether the code can lay out C types, which have other sizes in the sandbox."""
        return self.mentions.has_call("cast") or not self.libraries.isdisjoint(("struct", "_struct"))

    def may_draw(self) -> bool:
        """Whether the code can reach `random`. Seeding that costs as much as a small call."""
        can_import = self.mentions.has_name("__import__", "eval", "exec")
        return bool(self.packages.modules or can_import or self.libraries & {"random", "statistics", "importlib"})

    def _unchangeable(self) -> Iterator[tuple[str, str, Sequence[object]]]:
        """Yield the values that a call must leave as they are, after the finding that it gets otherwise."""
        for _, value in self.generators():
            if was_sent(value):
                yield "drew", type(value).__name__, [value]
        if self._copied_arrays and (self.mentions.written or self.mentions.has_call(*_WRITE_IN_PLACE)):
            yield "copy", "", list({id(each): each for each in self._copied_arrays}.values())

    def _extras(self) -> Iterator[tuple[object, Call]]:
        """Yield what the code can see though it does not name it. A setting has a text as its name."""
        sent, libraries = self._sent, self.libraries | self.packages.modules
        for read in self._settings(self.differences.append).values():
            for name, call in read():
                # An argument may bring a logger that an earlier configuration has left out.
                yield f"{name} {sorted(sent.loggers)}" if call.function is diagnostics.set_logging else name, call
        # A formula may name any imported module.
        for home in sent.homes.values() if libraries & {"patsy", "formulaic"} else ():
            for name, held in list(home.variables.items()):
                if isinstance(held, ModuleType) and held.__name__.partition(".")[0] in {*libraries, "math"}:
                    yield (id(home), name), Call(setattr, (home, name, held))
        kinds = {id(kind): kind for kind, _ in sent.definitions if isinstance(kind, type)}
        for base, kind in registrations() if kinds else ():
            if (id(base) in kinds or not self._is_own(base.__module__)) and (
                id(kind) in kinds or (id(base) in kinds and not self._is_own(kind.__module__))
            ):
                yield (id(base), id(kind)), Call(abc.ABCMeta.register, (base, kind))
        for kind in kinds.values() if "__subclasses__" in self.mentions.attributes else ():
            subclasses = Call(classes.order_subclasses, (kind, type.__subclasses__(kind)))
            yield f"a subclass of {kind.__module__}.{kind.__qualname__}", subclasses
        reads_hints = self.mentions.has_name(*_READ_ANNOTATIONS)
        reads_fields = self.packages.modules or "type" in self.mentions.attributes
        for target, home in sent.definitions:
            if reads_hints or (reads_fields and isinstance(target, type)):
                yield from self._annotations(target, home)
        for name, module in sent.modules.items() if self.mentions.has_name("getattr", "hasattr") else ():
            public = sorted(variable for variable in vars(module) if not variable.startswith("_"))
            yield f"the module {name}", Call(classes.guard_module, (module, public))

    def _annotations(self, target: Any, home: _Home) -> Iterator[tuple[object, Call]]:
        hints = {name: each.type for name, each in vars(target).get("__dataclass_fields__", {}).items()}
        hints |= annotations_of(target)
        for name, portable in portable_annotations(hints).items():
            if portable is not hints[name]:
                yield (id(target), name), Call(classes.annotate, (target, {name: hints[name]}))
            for word in _WORD.findall(portable) if isinstance(portable, str) else ():
                is_type = callable(home.variables.get(word)) or isinstance(
                    home.variables.get(word), ModuleType | UnionType
                )
                if is_type and (id(home), word) not in self._sent.variables:  # for `typing.get_type_hints`
                    yield (id(home), word), Call(setattr, (home, word, home.variables[word]))

    def _dump(self, value: object, label: str) -> None:
        self._user = label
        try:
            self.dump(value)
        except (pickle.PicklingError, TypeError, AttributeError, ValueError, RuntimeError) as error:
            raise Refused(f"{label} cannot be sent: {error}", field="function", fix=UNSENDABLE_FIX) from None
        self._records.append(self._written.copy())
        self._written.clear()

    def _key(self, value: object) -> int:
        key = ~len(self._sent.keys) if self._is_item else len(self._sent.keys)
        return self._sent.keys.setdefault(id(value), (key, value))[0]

    def persistent_id(self, value: Any) -> Any:
        """Refer to an object that was sent before, or sort a set. Pickle has no other hook for these."""
        if self._withheld and id(value) in self._withheld:
            return None, None
        if type(value) in _SIMPLE:
            return None
        for stream, objects in enumerate(self.streams):
            if (number := objects.number_of(value, self._unchanged)) is not None:
                return stream, number
        if type(value) not in {set, frozenset} or not any(map(_is_hashed_by_chance, value)):
            return None
        if isinstance(value, frozenset):
            if id(value) not in self._frozen:  # pickle sends the same tuple only once
                self._frozen[id(value)] = value, tuple(sorted(value, key=repr))
            return None, self._frozen[id(value)][1]
        if id(value) in self._sorted_sets:
            return self._key(value), ()
        if self._sent.sets.setdefault(id(value), frozenset(value)) != value:  # it has changed since it was sent
            value = self._changed_sets.setdefault(id(value), set(value))
        is_new = id(value) not in self._sent.keys
        self._sorted_sets[id(value)] = value
        return self._key(value), sorted(value, key=repr) if is_new else ()

    def reducer_override(self, value: Any) -> Any:
        if id(value) in self._sent.keys and 0 <= (key := self._key(value)) < self._earlier_keys:
            return calls.known, (key,)
        if value is os.environ:
            return getattr, (os, "environ")
        is_code = IS_WINDOWS and isinstance(value, type | FunctionType | BuiltinFunctionType)
        if is_code and (reduced := reduce_windows_function(value)):
            return reduced
        if isinstance(value, type):
            return self._class(value)
        if isinstance(value, FunctionType):
            return self._function(value)
        if isinstance(value, ModuleType):
            if self._is_own(value.__name__):
                self._sent.modules[value.__name__] = value
                return calls.same, (self._home(vars(value)),)
            self._need(value.__name__)
            if getattr(array_api := sys.modules.get("scipy._lib._array_api"), "np_compat", None) is value:
                return getattr, (array_api, "np_compat")  # its own name differs between versions of scipy
            is_os_path = IS_WINDOWS and value is os.path and ("ntpath", "ntpath") not in self._sent.aliases
            return calls.library, ("posixpath" if is_os_path else value.__name__,)
        return self._instance(value)

    def _instance(self, value: Any) -> Any:
        kind: Any = type(value)
        if kind is Opaque:
            maker, fields = value.__reduce__()
            if maker is part_of:  # pickle sends the group once, so its parts share their data in the guest too
                return getitem, fields[1:]
            _, data, own, modules = fields
            for module in modules:
                self._need(module)
            return pickles.unpickled, (data, own)
        if kind is _Home:
            path = {"__path__": ()} if "__path__" in value.variables else {}
            attributes = {"__package__": value.variables.get("__package__"), **path}
            is_listed = getattr(sys.modules.get(value.name), "__dict__", value.variables) is value.variables
            return calls.module, (self._key(value), value.name, attributes, is_listed)
        if (others := overlaps_earlier(value, self._sent.arrays)) or is_writable_map(value):
            self._copied_arrays += value, *others
        if kind.__name__ == "MemorizedFunc" and kind.__module__ == "joblib.memory":  # its cache stays at home
            return calls.same, (value.func,)
        if isinstance(value, logging.Logger):
            self._has_new_logger |= value.name not in self._sent.loggers
            self._sent.loggers.add(value.name)
        if (reduced := reduce_known(value, has_numpy=self.packages.is_native)) is not None:
            self.has_arrays |= reduced[0] is calls.array
            if kind.__module__ == "itertools":
                self.used_up.append((self._user, value))
            return reduced
        if self.packages.is_native:
            if is_of_sklearn(value):
                self.handed.note_estimator(value)
            if (reduced := reduce_native(value)) is not None:
                return reduced
            if kind is not MethodType and callable(value) and self._is_importable(value):  # a compiled function
                return attrgetter(value.__qualname__), (sys.modules[value.__module__],)
            if is_generator(value):
                self.used_up.append((self._user, value))
        if kind.__eq__ is object.__eq__ and (kind is object or self._is_own(kind.__module__)):
            self.identities.append(id(value))
        if issubclass(kind, defaultdict):
            self.mentions.factories.add(getattr(value.default_factory, "__name__", ""))
        if issubclass(kind, random.Random | Iterator) and not issubclass(kind, io.IOBase):
            self.used_up.append((self._user, value))
        if kind is _CACHED and not self._is_importable(value):
            self.caches.append(value)
            return classes.cached, (value.__wrapped__, value.cache_parameters())
        if kind in {MethodType, BuiltinFunctionType}:
            return self._method(value)
        if self._is_own(kind.__module__):
            return self._own_instance(value)
        self._need(kind.__module__, kind.__name__)
        if kind is object:  # a library may take it for "no value"
            return next(filter(None, (by_name(value, module) for module in self._library_modules())), NotImplemented)
        is_marker = kind.__new__ is object.__new__ and not fields_of(value)
        return (is_marker and by_name(value, kind.__module__)) or self._as_it_reduces(value)

    def _library_modules(self) -> list[str]:
        libraries = (self.libraries | self.packages.modules) - {"sys"}
        return sorted(name for name in list(sys.modules) if name.partition(".")[0] in libraries)

    def _own_instance(self, value: Any) -> Any:
        kind = type(value)
        if kind not in self._is_taken_apart:
            self._is_taken_apart[kind] = needs_taking_apart(kind)
        if self._is_taken_apart[kind]:
            return reduce_instance(value)
        return self._as_it_reduces(value)

    def _as_it_reduces(self, value: Any) -> Any:
        kind: Any = type(value)
        if kind.__reduce__ is object.__reduce__ or kind in copyreg.dispatch_table:
            return NotImplemented
        reduced = value.__reduce_ex__(PROTOCOL)
        is_own_name = isinstance(reduced, str) and self._is_own(getattr(value, "__module__", None) or "builtins")
        return reduce_instance(value) if is_own_name else reduced  # the guest's module has no such name yet

    def _method(self, method: Any) -> Any:
        owner = method.__self__
        if owner is None or isinstance(owner, ModuleType):
            self._need(method.__module__ or "builtins", method.__name__)
            # A run replaces some functions in `os` and `io`, and pickle would fetch them from the modules below those.
            front = {"posix": os, "_io": io}.get(method.__module__)
            is_there = front is not None and getattr(front, method.__name__, None) is method
            return (getattr, (front, method.__name__)) if is_there else NotImplemented
        # `random.randint` is a method of a hidden generator. A copy of that would give each task the same numbers.
        module = type(owner).__module__
        name: str = method.__name__
        self.mentions.attributes.add(name)
        if not self._is_own(module) and getattr(sys.modules.get(module), name, None) is method:
            return getattr, (sys.modules[module], name)
        # The name may be private or a lambda's, or that of an attribute which the guest sets later.
        is_by_name = not self._is_own(method.__module__ or "builtins") and getattr(owner, name, None) == method
        if isinstance(method, MethodType) and not is_by_name:
            return classes.bound, (method.__func__, owner)
        return NotImplemented

    # ---- modules

    def _origin(self, module: str) -> str:
        if module not in self._sent.origins:
            self._sent.origins[module] = origin_of(module)
        return self._sent.origins[module]

    def _is_own(self, module: str) -> bool:
        return module.partition(".")[0] not in self.packages.modules and self._origin(module) in {"own", "missing"}

    def _is_importable(self, value: Any) -> bool:
        """Whether a library has this function or class under its name. If so, that library goes along."""
        module = getattr(value, "__module__", None) or "builtins"
        if module.startswith(calls.GUEST):
            return True
        if self._is_own(module):
            return False
        with suppress(AttributeError, KeyError):
            if functools.reduce(getattr, value.__qualname__.split("."), sys.modules[module]) is value:
                self._need(module, value.__qualname__)
                return True
        return False

    def _need(self, module: str, name: str = "", uses: Uses | None = None) -> None:
        if module == "builtins" or module.startswith(calls.GUEST):
            return
        self.libraries.add(module.partition(".")[0])
        if self._origin(module) != "standard":
            self.packages.add_module(module, self._user)
            self.packages.imported[module] = None
        elif name or module != "threading" or uses:  # a function that holds `threading` is judged by what it reads
            check_name(f"{module}.{name}" if name else module, self._user, uses, is_native=self.packages.is_native)
            self.packages.add_data_of(module, self._user)

    def _home(self, variables: dict[str, Any]) -> _Home:
        return self._sent.homes.setdefault(id(variables), _Home(variables))

    def _is_new_variable(self, home: _Home, name: str) -> bool:
        if (id(home), name) in self._sent.variables:
            return False
        self._sent.variables.add((id(home), name))
        value = home.variables[name]
        self.handed.note_variable(name, value)
        if isinstance(value, ModuleType):
            self._sent.aliases.add((value.__name__, name))
        elif type(value) is str and name != "__file__":
            self.texts.add(value)
        return True

    def _send_later(self, home: _Home, name: str) -> None:
        if self._is_new_variable(home, name):
            self._pending.append((home, name, home.variables[name]))

    def _add_attributes(self) -> bool:
        mentions = self.mentions
        for module in self._sent.modules.values():
            aliases = {alias for name, alias in self._sent.aliases if name == module.__name__}
            named = {attribute for owner, attribute in mentions.members if owner in {*aliases, ""}}
            if not (self._spares and aliases and aliases.isdisjoint(mentions.names)):
                named |= mentions.attributes
            for name in sorted(named.intersection(vars(module))):
                if not name.endswith("__") or name in {"__file__", "__version__", "__doc__"}:
                    self._send_later(self._home(vars(module)), name)
        return bool(self._pending)

    def _import(self, statement: Import, home: _Home, uses: Uses) -> None:
        """Provide for an import inside a function."""
        module = resolve_name(statement.module, home.variables.get("__package__"))
        if self._origin(module) == "missing":
            raise not_installed(module, self._user)
        if self._origin(module) == "standard":
            check_import(statement, uses, self._user, is_native=self.packages.is_native)
            self.libraries.add(module.partition(".")[0])
            self.packages.add_data_of(module, self._user)
            return
        if not self._is_own(module):
            self.packages.add_module(module, self._user, statement.names)
            return
        imported = import_module(module)
        for name in statement.names:
            if not hasattr(imported, name) and hasattr(imported, "__path__"):
                import_module(f"{module}.{name}")
        while module:
            self._sent.aliases.add((module, module.rpartition(".")[2]))
            self._pending.append((home, _IMPORTED, sys.modules[module]))
            module = module.rpartition(".")[0]

    def _follow(self, path: str, home: _Home, uses: Uses) -> None:
        """Check a dotted name that begins at a library, and see to it that the submodules on its way are imported."""
        first, *names = path.split(".")
        module: Any = home.variables.get(first)
        for name in names:
            if not isinstance(module, ModuleType):
                return
            if not self._is_own(module.__name__):
                self._need(module.__name__, name, uses)
            parent, module = module, vars(module).get(name)
            if isinstance(module, ModuleType) and module.__name__ == f"{parent.__name__}.{name}":
                self._pending.append((home, _IMPORTED, module))

    # ---- functions and classes

    def _function(self, function: FunctionType) -> Any:
        if self._is_importable(function):
            return NotImplemented
        if function.__code__.co_qualname == "singledispatch.<locals>.wrapper":
            return classes.dispatcher, (dict(vars(function)["registry"]),)
        module = sys.modules.get(function.__globals__.get("__name__") or "__main__")
        is_librarys = module is not None and vars(module) is function.__globals__ and not self._is_own(module.__name__)
        if is_librarys and (reduced := by_name(function, function.__globals__["__name__"])):
            return reduced
        definition, key = definition_of(function), self._key(function)
        source = without_salted_hash(definition.source)
        self.sources.append(source)
        home: Any = module
        variables = {}
        if not is_librarys:  # or it is the wrapper that a library's decorator made
            home = self._home(function.__globals__)
            outer, self._user = self._user, function.__qualname__
            variables = self._variables(definition, home)
            self._user = outer
            self._sent.definitions.append((function, home))
            self.handed.note_function(function)
            self.functions[f"{function.__module__}:{function.__qualname__}" if self._is_item else str(key)] = function
            self.texts.update(each for each in function.__defaults__ or () if type(each) is str)
        cells, contents = {}, {}
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            cells[name] = self._key(cell)
            with suppress(ValueError):  # a variable that is not yet assigned
                contents[cells[name]] = cell.cell_contents
                self.handed.note_variable(name, cell.cell_contents)
        names = ("__name__", "__qualname__", "__module__", "__doc__", "__defaults__", "__kwdefaults__")
        attributes = {name: getattr(function, name) for name in names} | vars(function)
        attributes["__annotations__"] = portable_annotations(annotations_of(function))
        arguments = key, home, tuple(source), cells
        return calls.function, arguments, (variables, contents, attributes), None, None, calls.fill

    def _variables(self, definition: Definition, home: _Home) -> dict[str, Any]:
        """Provide for all that a function reads, and return the variables that go with it at once."""
        uses, variables, names = definition.uses, {}, definition.variables
        self.mentions.add(uses.mentions)
        self.handed.note_code(uses.mentions)
        if not self.packages.is_native and (array := array_among(home.variables, uses.as_numpy.intersection(names))):
            raise NeedsNative(f"{self._user} uses the array {array} as only numpy can")
        for statement in uses.imports:
            with self.packages.optionally() if statement.is_optional else nullcontext():
                self._import(statement, home, uses)
        for path in uses.paths:
            if path.partition(".")[0] in names:
                self._follow(path, home, uses)
        if "globals" in names or "eval" in names:
            words = {word for text in uses.mentions.evaluated for word in _WORD.findall(text)}
            names += tuple(sorted(word for word in words if not word.startswith("__")))
        if uses.mentions.has_call("query", "eval"):  # pandas looks these up among its caller's variables
            names += tuple(sorted({word for text in uses.mentions.texts for word in _QUERY_VARIABLE.findall(text)}))
        if uses.mentions.has_call("sql", "execute", "query"):  # and DuckDB and polars look up tables
            tables = {word for text in uses.mentions.texts for word in _SQL_TABLE.findall(text)}
            names += tuple(sorted(word for word in tables if hasattr(type(home.variables.get(word)), "columns")))
        for text in sorted(uses.mentions.texts):  # and patsy looks up what a formula calls
            words = set(_FORMULA_CALL.findall(text) if "~" in text else ())
            names += tuple(word for word in sorted(words) if callable(home.variables.get(word)))
        for name in filter(home.variables.__contains__, names):
            value = home.variables[name]
            is_module = isinstance(value, ModuleType)
            if is_module and not self._is_own(value.__name__):
                self._need(value.__name__, "", uses)
            if not is_module and type(value) not in _SIMPLE:
                self._send_later(home, name)
            elif self._is_new_variable(home, name):
                variables[name] = value
        return variables

    def _class(self, kind: type) -> Any:
        module = sys.modules.get(kind.__module__)
        if self._is_own(kind.__module__):
            home = self._home(vars(module) if module else {"__name__": kind.__module__})
            self._sent.definitions.append((kind, home))
        elif self._is_importable(kind):
            if not is_data_class(kind):
                return NotImplemented
            self.classes[self._key(kind)] = kind
            return classes.imported, (self._key(kind), kind.__module__, kind.__qualname__)
        elif (reduced := by_name(kind, kind.__module__) or by_name(kind, "types")) or kind.__flags__ & _IMMUTABLE_TYPE:
            return reduced or NotImplemented
        else:  # a library has made it for the user
            home = self._home({"__name__": kind.__module__})
        self.classes[self._key(kind)] = kind
        return reduce_class(kind, self._key(kind), home, self._spared_methods(kind))

    def _spared_methods(self, kind: type) -> list[str]:
        is_called_back = any(
            not self._is_own(base.__module__) and base.__module__ not in _CALL_NOTHING for base in kind.__mro__
        )
        if self._spares is None or is_called_back:
            return []
        named, refusal = self._spares
        spared = [
            name for name in optional_methods(kind) if not (named.may_reach(name) or self.mentions.may_reach(name))
        ]
        self.spared.update(spared)
        self._sent.left_out |= dict.fromkeys(spared, refusal)
        return spared


def _values_of(read: _Settings) -> list[object]:
    """A setting's value is the last argument of its call, or its keywords. The others say only where it is kept."""
    return [(name, call.arguments[-1:], getattr(call.function, "keywords", None)) for name, call in read()]


def _is_hashed_by_chance(value: object) -> bool:
    """Whether a set of such values has another order in each process, and can be sorted by their text."""
    kinds = str, bytes, tuple, frozenset, Enum, PurePath, date, type(None)
    return isinstance(value, kinds) or is_dataclass(value)
