"""Records how a function uses the files in its outputs, so that its caller never saves one over data that it would keep.

A file that the caller has and did not send is here as a stand-in. Python's audit events show what Python code does with
it. What a C library has done shows in the stand-in's times and content. `client.files.outputs` reads the report.
"""

# ruff: noqa: PTH100, PTH103, PTH107, PTH112, PTH114, PTH118, PTH120, PTH123 - pathlib takes long to import

import gc
import io
import os
import sys
from collections.abc import Iterator
from typing import Any

from edgora.client.functions.guest.calls import choices, library, to_json

REPORT = ".edgora/report"
_IS_NATIVE = sys.platform != "wasi"
_COPIES, _LISTINGS = ("shutil.move", "shutil.copyfile"), ("os.listdir", "os.scandir")
_EVENTS = frozenset(("open", "sqlite3.connect", "os.truncate", "os.remove", "os.rename", "os.link", *_COPIES))
_INCIDENTAL = frozenset(("isdir", "is_dir", "samefile", "_stat", "resolve"))
"""Functions of the standard library that look at a path, but not to learn whether a file is there."""
_EXISTENCE = frozenset(("exists", "isfile", "is_file", "lstat", "is_symlink"))
_stat = os.stat


def _place(path: Any) -> str:
    """Return a path as seen from the task's root, which a native task also reaches through a descriptor."""
    absolute = os.path.abspath(os.fsdecode(path))
    if absolute.startswith("/proc/self/fd/"):
        return absolute.removeprefix("/proc/self/fd/").partition("/")[2]
    return absolute.removeprefix(choices["root"]).lstrip("/")


def _is_below(name: str, places: set[str]) -> bool:
    while name and name not in places:
        name = name.rpartition("/")[0]
    return name in places


def _walk(top: str) -> Iterator[tuple[str, str]]:
    """Yield each path from `top` on, with its kind: "file", "folder" or "link"."""
    path = choices["root"] + top
    if not os.path.lexists(path):
        return
    found = [(top, "link" if os.path.islink(path) else "folder" if os.path.isdir(path) else "file")]
    for name, kind in found:
        yield name, kind
        for entry in os.scandir(choices["root"] + name) if kind == "folder" else ():
            if name or entry.name not in choices["ours"]:
                inner = "link" if entry.is_symlink() else "folder" if entry.is_dir() else "file"
                found.append((os.path.join(name, entry.name), inner))


def _version(name: str) -> tuple[int, int, int] | None:
    try:
        found = _stat(choices["root"] + name)
    except OSError:
        return None
    return found.st_ino, found.st_mtime_ns, found.st_atime_ns


class Watcher:
    """Watches the outputs from now until `finish`."""

    def __init__(self) -> None:
        self._outputs, sent = set(choices["outputs"]), set(choices["sent"])
        self._before = self._listing()
        self._stand_ins = {
            name: _version(name) if _IS_NATIVE else None
            for name, kind in self._before.items()
            if kind == "file" and not _is_below(name, sent)
        }
        self._first_uses: dict[str, str] = {}
        self._unlinked: set[str] = set()
        self._destinations: set[str] = set()
        self._copies: set[str] = set()
        self._is_watching, self._has_listed = True, False
        sys.addaudithook(self._hear)
        for supporters in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
            if _stat in supporters:
                supporters.add(self._watched_stat)
        os.stat = self._watched_stat  # it has no audit event

    def _listing(self) -> dict[str, str]:
        return {name: kind for top in self._outputs for name, kind in _walk(top)}

    def _watched_stat(self, path: Any, **options: Any) -> os.stat_result:
        caller = sys._getframe(1)  # noqa: SLF001 - `inspect` takes long to import
        while caller.f_code.co_filename == "<edgora watch>" and caller.f_back:  # it only passes the call on
            caller = caller.f_back
        callers = {frame.f_code.co_name for frame in (caller, caller.f_back or caller)}
        if not self._is_watching or callers & _INCIDENTAL or not isinstance(path, str | bytes | os.PathLike):
            return _stat(path, **options)
        if (name := _place(path)) in self._stand_ins and not callers & _EXISTENCE:  # its size and times are false
            self._use(name, needs_content=True, keeps_stand_in=True)
        try:
            return _stat(path, **options)
        except FileNotFoundError:
            if name not in self._stand_ins and _is_below(name, self._outputs):
                self._first_uses.setdefault(name, "missed")
            raise

    def _hear(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event in _EVENTS and self._is_watching and isinstance(arguments[0], str | bytes | os.PathLike):
            self._note(event, *arguments)
        elif event in _LISTINGS and self._is_watching and not isinstance(arguments[0], int):
            is_import = "importlib" in sys._getframe(1).f_code.co_filename  # noqa: SLF001 - as above
            self._has_listed |= not is_import and _is_below(_place(arguments[0] or "."), self._outputs)

    def _note(self, event: str, path: Any, second: Any = None, third: Any = None, *_: Any) -> None:
        if event == "sqlite3.connect" and (uri := os.fsdecode(path)).startswith("file:"):
            path = library("urllib.parse").unquote(library("urllib.parse").urlsplit(uri).path)
        name = _place(path)
        if event == "open":
            if not (third & os.O_EXCL and name in self._stand_ins):  # that fails here as it would at home
                self._use(name, needs_content=not third & os.O_TRUNC)
        elif event in _COPIES:  # a copy and a removal are a move too
            target = _place(second)
            is_folder = os.path.isdir(choices["root"] + target)
            self._copies.add(os.path.join(target, name.rpartition("/")[2]) if is_folder else target)
        elif event == "os.remove":
            if second == -1:  # else the path is relative to a descriptor, and the last listing shows the removal
                self._use(name, needs_content=False)
                self._unlinked.add(name)
        elif event in {"os.rename", "os.link"}:
            for moved, _kind in _walk(name):
                self._use(moved, needs_content=True, keeps_stand_in=True)
                self._unlinked.update([moved] if event == "os.rename" else [])
            self._use(target := _place(second), needs_content=event == "os.link", keeps_stand_in=True)
            self._destinations.add(target)
        else:
            self._use(name, needs_content=second != 0)

    def _use(self, name: str, *, needs_content: bool, keeps_stand_in: bool = False) -> None:
        if needs_content and self._first_uses.get(name) == "missed":
            self._first_uses[name] = "read"
        if name in self._first_uses or not _is_below(name, self._outputs):
            return
        if name not in self._stand_ins:
            self._first_uses[name] = "read" if needs_content else "replaced"
        elif earlier := self._unheard_use(name):
            self._first_uses[name] = earlier
        else:
            self._first_uses[name] = "lacked" if needs_content else "replaced"
            if needs_content and not keeps_stand_in:  # the function goes on, so that its paid result is of some use
                os.remove(choices["root"] + name)

    def _unheard_use(self, name: str) -> str | None:
        """Return what has happened to a stand-in without an audit event, if anything."""
        before, now = self._stand_ins[name], _version(name)
        if now is None:
            return "replaced"
        if before is None or now == before:
            return None
        return "lacked" if now[0] == before[0] and now[2] != before[2] else "replaced"

    def finish(self) -> list[str]:
        """Write the report. Return the paths to which the function may have moved files of its outputs."""
        if self._first_uses:
            _flush_open_files()
        self._is_watching = False
        for name in self._stand_ins.keys() - self._first_uses.keys() if _IS_NATIVE else ():
            if use := self._unheard_use(name):
                self._first_uses[name] = use
        moved = [name for top in sorted(self._destinations) for name, kind in _walk(top) if kind == "file"]
        for name in () if _IS_NATIVE else moved:  # the sandbox returns only files that were written
            with open(choices["root"] + name, "r+b") as file:
                file.truncate(file.seek(0, os.SEEK_END))
        after = self._listing()
        new = sorted(after.items() - self._before.items())
        report = {
            "first_uses": dict(sorted(self._first_uses.items())),
            "removed": sorted((self._before.keys() - after.keys()) | (self._unlinked & self._before.keys())),
            "moved": moved,
            "has_listed": self._has_listed,
            "folders": [name for name, kind in new if kind == "folder"],
            "links": [name for name, kind in new if kind == "link"],
        }
        os.makedirs(os.path.dirname(choices["root"] + REPORT), exist_ok=True)
        with open(choices["root"] + REPORT, "wb") as written:
            written.write(to_json(report).encode())
        return [*moved, *sorted(self._copies)] if self._unlinked & self._before.keys() else []


def _flush_open_files() -> None:
    """A task ends without the cleanup with which Python would write what is left in these buffers."""
    for each in gc.get_objects():
        if type(each) in (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom):
            try:
                each.flush()
            except (OSError, ValueError):  # it is closed
                continue
    gc.collect()
