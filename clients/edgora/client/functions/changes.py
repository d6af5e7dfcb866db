"""Notices that a variable, a setting or a file has changed at home since it was sent, within a small share of the caller's time."""

import heapq
import os
import pickle
import threading
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from time import perf_counter
from types import FunctionType, MethodType, ModuleType
from typing import Any

from edgora.client.files import LocalFile
from edgora.client.functions.capture import PROTOCOL, Capture
from edgora.client.functions.guest import states
from edgora.client.functions.guest.lasting import Noted
from edgora.client.functions.reducers import needs_taking_apart, reduce_instance, reduce_known
from edgora.crypto.files import checksum

__all__ = ["ChangeWatch", "WatchedValue"]

_TIME_SHARE, _PER_POLL_S = 0.01, 30e-6
"""The budget for comparisons grows by this share of the time that passes, and by so much with each poll."""
_RESERVE_S = 0.01
"""The budget at the start, and the most that a cheap comparison saves up."""
_READ_BYTES_PER_S = 5e8


class ChangeWatch:
    """Variables and files as they were when they were added. Threads may share it once all are added.

    Each gets an equal part of the budget. So a small one is compared at every poll, and a large one now and then.
    """

    def __init__(self) -> None:
        self._checks: list[tuple[str, Callable[[], bool]]] = []
        self._queue: list[tuple[float, int]] = []
        """A heap of the budget in seconds at which each check is due, with its place in `_checks`."""
        self._latest: set[int] = set()
        """The checks that the latest poll has made."""
        self._began_s, self._polls = perf_counter(), 0
        self._lock = threading.Lock()

    def add_variables(self, captured: Capture) -> None:
        """Watch all that went with a function. Call this before the user's code runs again."""
        for label, read in captured.variables():
            began_s = perf_counter()
            variable = WatchedValue(read)
            self._add(label, variable.has_changed, perf_counter() - began_s)

    def add_settings(self, captured: Capture) -> None:
        for label, read in captured.settings():
            began_s = perf_counter()
            settings = Noted(label, read, ())
            self._add(label, settings.has_changed, perf_counter() - began_s)

    def add_files(self, files: Iterable[LocalFile]) -> None:
        for file in files:
            self._add(f"the content of {file.label}", file.has_changed, file.size / _READ_BYTES_PER_S)

    def add_paths(self, paths: Iterable[Path]) -> None:
        for path in paths:
            self._add(f"the place of {path}", partial(_leads_elsewhere, path, os.path.realpath(path)), 0)
            # SQLite itself must read an open database, or the user's connections would lose their locks.
            self.add_files([LocalFile.open(path, databases="open").current()])

    def _add(self, label: str, has_changed: Callable[[], bool], cost_s: float) -> None:
        heapq.heappush(self._queue, (cost_s, len(self._checks)))
        self._checks.append((label, has_changed))

    def poll(self) -> str | None:
        """Return the label of something that has changed, such as "the variable x", among what is due."""
        with self._lock:
            self._polls += 1
            earned_s = _TIME_SHARE * (perf_counter() - self._began_s) + _PER_POLL_S * self._polls
            due, changed = [], None
            while self._queue and self._queue[0][0] <= earned_s + _RESERVE_S:
                due.append(heapq.heappop(self._queue))
            self._latest = {place for _, place in due}
            for due_s, place in due:
                (label, has_changed), began_s = self._checks[place], perf_counter()
                if changed is None and has_changed():
                    changed = label
                charge_s = (perf_counter() - began_s) * len(self._checks)
                heapq.heappush(self._queue, (max(due_s, earned_s) + charge_s, place))
            return changed

    def catch_up(self) -> str | None:
        """Like `poll`, for all that the latest poll has left out, however long that takes."""
        with self._lock:
            skipped = (check for place, check in enumerate(self._checks) if place not in self._latest)
            return next((label for label, has_changed in skipped if has_changed()), None)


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
