"""Answers the calls of an offloaded function, and reports all that a call has done besides returning its result.

It adds to the findings of `watch`. `client.offload.reports` reads them.
"""

# ruff: noqa: PTH113, PTH123 - pathlib takes long to import

import io
import os
import sys
import zlib
from functools import lru_cache, partial, wraps
from types import FunctionType, ModuleType
from typing import Any

from edgora.client.functions.guest.calls import (
    GUEST,
    Answer,
    answer,
    choices,
    library,
    load_function,
    loaded,
    made,
    output_of,
    part,
    parts,
    set_clock,
    watchers,
)

_Finding = tuple[str, str, int]


class Files:
    """Finds what a call has written without an audit event, as C code does."""

    def __init__(self) -> None:
        self._databases: dict[str, int] = {}
        self._listing = _listing()
        if "science" not in parts:  # the sandbox's files have no times
            sys.addaudithook(self._hear)

    def _hear(self, event: str, given: tuple[Any, ...]) -> None:
        if event == "sqlite3.connect":
            path = os.fsdecode(given[0]).removeprefix("file:").partition("?")[0]
            if path not in self._databases and os.path.isfile(path):
                self._databases[path] = _database_sum(path)

    def findings(self) -> list[_Finding]:
        changed = [path for path, before in self._databases.items() if _database_sum(path) != before]
        changed += [path for path, *_ in sorted(_listing() ^ self._listing)[:1]]
        return [("wrote", path, 0) for path in changed]


def _database_sum(path: str) -> int:
    crc = 0
    for name in filter(os.path.isfile, (path, f"{path}-wal")):
        with open(name, "rb") as file:
            while piece := file.read(2**20):
                crc = zlib.crc32(piece, crc)
    return crc


def _listing() -> set[tuple[str, int, int]]:
    """Return the files of a native task, which show what C code has written."""
    folders, files = [""] if "science" in parts else [], set()
    for folder in folders:
        for entry in os.scandir(choices["root"] + folder):
            if not entry.is_dir():
                files.add((folder + entry.name, entry.stat().st_size, entry.stat().st_mtime_ns))
            elif folder + entry.name != choices["offload"]["packages"]:
                folders.append(f"{folder}{entry.name}/")
    return files


class Caller:
    """Loads and calls the function."""

    def __init__(self) -> None:
        self._states, self._lasting, self._files = part("states"), part("lasting"), Files()
        self._own: set[type] = set()
        self._caches: list[Any] = []
        self._arguments: list[Any] = []
        self._settings: dict[str, object] = {}
        self._shared: list[_Finding] = []
        self._sharing = self._lasting.Sharing(self._own)
        self._filled: list[_Finding] = []
        self._spoilt: list[_Finding] = []
        """What has made this pack differ from home. Both are reported with every later answer too."""
        choices["cached"] = self._cached
        load_function()
        if choices["offload"]["no_grad"] and not isinstance(loaded[0], BaseException):
            library("torch").set_grad_enabled(False)
        self._note_variables()

    def _cached(self, function: Any, settings: dict[str, Any]) -> Any:
        @wraps(function)
        def noting(*args: Any, **kwargs: Any) -> Any:
            cache.note(value := function(*args, **kwargs))  # at once, since this very call may go on to change it
            return value

        cached = lru_cache(**settings)(noting)
        self._caches.append(cache := self._lasting.Cache(cached, self._own))
        return cached

    def _note_variables(self) -> None:
        self._own.update(each for each in made.values() if isinstance(each, type))
        holders = [each for each in made.values() if isinstance(each, type | FunctionType | ModuleType)]
        found: list[tuple[str, Any]] = [(self._states.FIXED, lambda: loaded[0])]
        for each in holders:
            if type(each) is ModuleType:
                found += [(f"the variable {name}", partial(vars(each).get, name)) for name in _names(each)]
            else:
                found += self._states.variables_of(each)
        found.append(("a new variable", lambda: sum(len(_names(each)) for each in holders)))
        self._variables = [self._noted(*each) for each in self._lasting.with_attributes(found, self._own)]

    def _noted(self, label: str, read: Any) -> Any:
        return self._lasting.Noted(label, read, self._own)

    def _call(self, /, *args: Any, **kwargs: Any) -> Any:
        if min(made, default=0) < 0:  # an argument has brought code, with variables of its own
            self._note_variables()
        if given := self._states.changeable([*args, *kwargs.values()]):
            self._arguments = [self._noted("its arguments", lambda: given)]
        self._settings = _settings()
        value = loaded[0](*args, **kwargs)
        if name := self._sharing.shared_type(value, given, self._lasting_values):
            self._shared = [("shared", name, 0)]
        return value

    def _lasting_values(self) -> list[Any]:
        return [*(each.read() for each in self._variables), *(held for each in self._caches for held in each.results())]

    def answer(self, item: bytes) -> Answer:
        inexact, self._arguments, self._shared = _inexact_parts(), [], []
        text, data, status, printed, found, size = answer(self._call if callable(loaded[0]) else loaded[0], item)
        found = self._spoilt or [*found, *self._files.findings(), *self._changes()]
        self._spoilt = [each for each in found if each[0] in {"wrote", "made", "left", "changed", "changed cache"}]
        found = [*found, *self._shared]
        if status is None and inexact != _inexact_parts():
            found = [*found, ("inexact", "", 0)]
        return text, data, status, printed, found, size

    def _changes(self) -> list[_Finding]:
        found = [("changed cache", each.label, 0) for each in self._caches if each.has_changed()]
        now = _settings()
        found += [("changed", label, 0) for label, before in self._settings.items() if now[label] != before]
        for place, variable in enumerate(self._variables):
            if variable.is_filled:
                self._variables[place] = filled = self._noted(variable.label, variable.read)
                self._filled.append(("filled", filled.label, filled.crc))
            elif variable.has_changed():
                found.append(("changed", variable.label, 0))
        return found + self._filled + [("changed", each.label, 0) for each in self._arguments if each.has_changed()]


def _settings() -> dict[str, object]:
    """Return those of Python's settings that decide about numbers and logs. At home, a change would outlast its call."""
    found: dict[str, object] = {"the limit on the digits of an int": sys.get_int_max_str_digits()}
    if "decimal" in sys.modules:
        context = sys.modules["decimal"].getcontext()
        found["the decimal context"] = context.prec, context.rounding, context.Emin, context.Emax, dict(context.traps)
    if GUEST + "diagnostics" in sys.modules:
        found["the configuration of logging"] = part("diagnostics").levels()
    return found


def _names(holder: object) -> list[str]:
    return [name for name in vars(holder) if not name.endswith("__") and name != "_edgora"]


def _inexact_parts() -> int:
    return int(part("values").Meetings.changes) if GUEST + "values" in sys.modules else 0


def serve() -> None:
    """Calls and answers have the form of the plain ones in `channel`."""
    caller = Caller()
    vars(sys).update(stdin=sys.stdin if watchers else io.StringIO(), __stdout__=sys.stdout)
    while True:
        given = b"".join(iter(lambda: os.read(0, 2**18), b""))
        set_clock(int.from_bytes(given[1:7]))
        output, status = output_of([caller.answer(given[7:])])
        if status:
            os._exit(status)
        os.write(1, b"\0" + len(output).to_bytes(4) + output)
