"""Notices that a variable, a setting or a file has changed at home since it was sent."""

import os
import pickle
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from types import FunctionType, MethodType, ModuleType
from typing import Any

from edgora.client.files import LocalFile
from edgora.client.functions.capture import PROTOCOL, Capture
from edgora.client.functions.guest import states
from edgora.client.functions.guest.lasting import Noted
from edgora.client.functions.reducers import needs_taking_apart, reduce_instance, reduce_known
from edgora.crypto.files import checksum


class ChangeWatch:
    """Variables and files as they were when they were added."""

    def __init__(self) -> None:
        self._checks: list[tuple[str, Callable[[], bool]]] = []

    def add_variables(self, captured: Capture) -> None:
        """Watch all that went with a function. Call this before the user's code runs again."""
        self._checks += [(label, WatchedValue(read).has_changed) for label, read in captured.variables()]

    def add_settings(self, captured: Capture) -> None:
        self._checks += [(label, Noted(label, read, ()).has_changed) for label, read in captured.settings()]

    def add_files(self, files: Iterable[LocalFile]) -> None:
        self._checks += [(f"the content of {file.label}", file.has_changed) for file in files]

    def add_paths(self, paths: Iterable[Path]) -> None:
        for path in paths:
            self._checks.append((f"the place of {path}", partial(_leads_elsewhere, path, os.path.realpath(path))))
            # SQLite itself must read an open database, or the user's connections would lose their locks.
            self.add_files([LocalFile.open(path, databases="open").current()])

    def change(self) -> str | None:
        """Return the label of something that has changed, such as "the variable x". This reads all of it."""
        return next((label for label, has_changed in self._checks if has_changed()), None)


class WatchedValue:
    """One variable, with a digest of its first value."""

    def __init__(self, read: Callable[[], object]) -> None:
        self._read, self._first = read, read()
        self._is_constant = not states.changeable([self._first])
        self._digest = _digest(self._first)

    def has_changed(self) -> bool:
        value = self._read()
        if self._is_constant and value is self._first:
            return False
        if (digest := _digest(value)) == self._digest:
            return False
        return value is not self._first or digest == _digest(value)  # some objects never pickle alike twice


def _leads_elsewhere(path: Path, first: str) -> bool:
    """As after `os.chdir`, or when a link has got another target."""
    try:
        return os.path.realpath(path) != first
    except OSError:  # the working directory is gone
        return True


def _digest(value: object) -> object:
    sums = _Checksums()
    try:
        _ContentPickler(sums, PROTOCOL).dump(value)
    except Exception:  # a class may refuse pickle with any exception
        return id(value)
    return sums


class _Checksums(list[bytes]):
    """A file that keeps only checksums of what is written to it."""

    def write(self, data: Any) -> None:
        view = pickle.PickleBuffer(data).raw()
        self.extend(checksum(view[at : at + 2**30]) for at in range(0, len(view), 2**30))


class _ContentPickler(pickle.Pickler):
    """Pickles data as a capture does, but code by its identity. Nobody loads the result."""

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if value is slice:
            return NotImplemented
        if issubclass(kind, type | FunctionType | ModuleType) or kind.__name__ in states.STATELESS:
            return slice, (id(value),)
        if kind is MethodType:
            return slice, (value.__func__, value.__self__)
        if issubclass(kind, dict | list) and needs_taking_apart(kind):
            return reduce_instance(value)
        return reduce_known(value, has_numpy=True) or NotImplemented
