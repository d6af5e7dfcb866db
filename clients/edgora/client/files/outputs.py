"""A function's `outputs` on the user's disk: what was there when it was sent, and whether a task's files may be saved.

A file is replaced only if the function has seen its content, or would have discarded that at home too. Otherwise nothing
of the task is saved. Names are paths inside the task (see `places`).
"""

import os
import threading
import time
from collections import OrderedDict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import Annotated, Literal, NamedTuple

import msgspec

from edgora.client.files import databases
from edgora.client.files.local import LocalFile, Version, wait_for_next_tick
from edgora.client.files.saving import checked_path, has_content, is_start_of, is_unsafe, replace_file, update_file
from edgora.wire.errors import Refused
from edgora.wire.tasks.imports import PACKAGES
from edgora.wire.tasks.inputs import MAX_PATH_BYTES, MAX_PATHS, TEMP_FOLDER

OURS = (".edgora", PACKAGES, TEMP_FOLDER)
"""The folders at a task's root that are not the user's."""
_MARK = b"\xff" + sha256(b"a stand-in").hexdigest()[:16].encode() + b": name this file in files=\n"
STAND_IN = _MARK * (4096 // len(_MARK))
"""What a task finds in an output that was not sent. No library parses it, and a partial write leaves some of it."""
_MAX_STAND_INS = 2_000
"""Every task makes them, and a native one counts 8 kB of memory for each."""
_REMEMBERED_SAVES = 4_096
_saving = threading.Lock()
_saved = OrderedDict[Path, Version | None]()
"""The files that calls of this process have saved last."""


_Name = Annotated[str, msgspec.Meta(max_length=MAX_PATH_BYTES)]
_FEW = msgspec.Meta(max_length=MAX_PATHS)
_MAX_DEPTH = 128


class Report(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a function has done to its outputs, by its server's word (`functions.guest.outputs`)."""

    first_uses: dict[_Name, Literal["replaced", "missed", "read", "lacked"]] = {}
    """Whether it began by discarding a file, by looking for it in vain, by reading it, or by reading a stand-in."""
    removed: Annotated[frozenset[_Name], _FEW] = frozenset()
    """What it has deleted or moved away. It may have written a new file there."""
    moved: frozenset[_Name] = frozenset()
    """The files that it has moved into place."""
    folders: Annotated[tuple[_Name, ...], _FEW] = ()
    links: tuple[_Name, ...] = ()
    has_listed: bool = False
    """Whether it has asked which files a folder of the outputs has."""


class Unfinished(Refused):
    """A written file is not saved: it is no output, or its call has raised and may have left it half rewritten."""


class _Earlier(NamedTuple):
    """A file as it was when the function was sent."""

    state: object
    is_sent: bool


class Outputs:
    """The outputs of one function, as they are now. `paths` and `sent` give the user's path for a name."""

    def __init__(self, paths: Mapping[str, Path], sent: Mapping[str, Path]) -> None:
        self._paths, self._sent = paths, sent
        self._earlier: dict[str, _Earlier] = {}
        self.stand_ins: list[str] = []
        self.empty_files: list[str] = []
        """These need no stand-in: a task can have their whole content."""
        self.folders: list[str] = []
        self._note_sent_files()
        self._note_unsent_files()
        self._began_ns = time.time_ns()
        self.identity = hash((*self._earlier.items(), *self.folders))
        """Equal for outputs that were in the same state."""

    def _note_sent_files(self) -> None:
        for top in sorted({*self._paths, *self._sent}):
            if enclosing(top, self._sent) is not None and (folder := self._path(top)) and folder.exists():
                for entry in LocalFile.open(folder).entries:
                    if not databases.is_journal(path := folder / entry.path):
                        self._earlier[f"{top}/{entry.path}".strip("/")] = _Earlier(_content_of(path), is_sent=True)

    def _note_unsent_files(self) -> None:
        newest_ns = 0
        for name, path in islice(self._unsent(), _MAX_STAND_INS + len(self._paths)):
            if path.is_dir():
                self.folders.append(name)
            elif path.is_file() and (version := _version(path)) and not databases.is_journal(path):
                (self.stand_ins if version.size else self.empty_files).append(name)
                self._earlier[name] = _Earlier(_times_of(path), is_sent=False)
                newest_ns = max(newest_ns, version.changed_ns)
        wait_for_next_tick(newest_ns)

    def _unsent(self) -> Iterator[tuple[str, Path]]:
        """Yield what is in the outputs and not among the files, level by level. Hidden names are not given away."""
        found = list(self._paths.items())
        for name, path in found:
            if enclosing(name, self._sent) is None:
                yield name, path
                with suppress(OSError), os.scandir(path) as entries:
                    for child in sorted(each.name for each in entries if not each.is_symlink()):
                        inner = f"{name}/{child}".lstrip("/")
                        is_plain = child.isprintable() and not child.startswith(".") and not is_unsafe(child)
                        if is_plain and inner not in OURS and inner not in self._paths:
                            found.append((inner, path / child))

    def _path(self, name: str) -> Path | None:
        """Return where a name lies at home, or None if that is outside the outputs."""
        top = enclosing(name, self._paths) if name.count("/") < _MAX_DEPTH else None
        if top is None or (name != top and any(map(is_unsafe, name.split("/")))):
            return None
        return self._paths[top] / name.removeprefix(top).lstrip("/")

    def _checked(self, name: str, *, is_folder: bool = False) -> tuple[Path, bool]:
        """Return the path of a name inside the outputs, and whether it leads into something hidden that exists."""
        top = enclosing(name, self._paths) or ""
        root, rest = self._paths[top], name[len(top) + bool(top) :]
        if name == top:
            return checked_path(root.parent, root.name, allows_hidden=True, is_folder=is_folder), False
        path = checked_path(root, rest, allows_hidden=True, is_folder=is_folder)
        inside = (path, *path.parents)[: rest.count("/") + 1]
        return path, any(each.name.startswith(".") and each.exists() for each in inside)

    def save(
        self, written: Mapping[str, bytes], report: Report, unasked: Mapping[str, bytes], user: str, *, has_raised: bool
    ) -> list[tuple[str, str]]:
        """Make a task's changes, and return those that cannot be made, each with a fix. Raises Refused.

        `unasked` are its files outside the outputs, as they are shown.
        """
        try:
            with _saving:
                return self._save(databases.merge_journals(written), report, unasked, user, has_raised=has_raised)
        except (OSError, databases.Error) as error:
            fix = "check the rights and the disk's space, and end open transactions"
            raise Refused(f"the files of {user} cannot be saved: {error}", field="outputs", fix=fix) from None

    def _save(
        self, written: Mapping[str, bytes], report: Report, unasked: Mapping[str, bytes], user: str, *, has_raised: bool
    ) -> list[tuple[str, str]]:
        targets, hidden = dict[str, Path](), dict[str, bytes]()
        for name, content in written.items():
            if enclosing(name.rpartition("/")[0], written) is not None:
                raise _not_saved(f"the result has a file where the folder of {name!r:.200} should be", None)
            path, is_hidden = self._checked(name)
            if not is_hidden:
                targets[name] = path
            elif report.first_uses.get(name) == "read" or not has_content(path, content):
                hidden[_shown(path)] = content
        self._require_content(written, targets, report, user)
        removed = [name for name in sorted(report.removed - written.keys(), reverse=True) if self._path(name)]
        deleted = {name: gone for name in removed if (gone := self._removable(name))}
        self._require_unchanged({**targets, **deleted}, written, report, user)
        if has_raised or unasked or hidden:
            rewritten = self._rewritten({**targets, **deleted}, written)
            self._require_no_move(rewritten, report, [*unasked, *hidden], user)
            self._require_finished(rewritten if has_raised else {}, written, user)
        folders = [self._checked(name, is_folder=True) for name in report.folders if self._path(name)]

        # A database may be locked, so it goes first: then that refusal too leaves all files as they were.
        for name in sorted(targets, key=lambda name: not written[name].startswith(databases.MAGIC)):
            is_same_file = name in self._earlier and name not in report.removed and name not in report.moved
            _write(targets[name], written[name], in_place=is_same_file and targets[name].exists())
        for path in deleted.values():
            path.unlink(missing_ok=True)
        for name in removed:
            with suppress(OSError, Refused):  # only an empty folder goes
                path, is_hidden = self._checked(name, is_folder=True)
                if not is_hidden:
                    path.rmdir()
        for path in (path for path, is_hidden in folders if not is_hidden):
            path.mkdir(parents=True, exist_ok=True)

        if hidden:
            detail = f"{user} wrote {some(list(hidden))}, and something hidden is in the way; its other files are saved"
            raise Refused(detail, field="outputs", fix="name the hidden file or folder itself in outputs=")
        kept = [_shown(each) for each in map(self._path, removed) if each and each.is_file()]
        unsaved = [
            ("removed {}, which stays here", kept, "to have a file removed, name it in files= too"),
            ("made the link {}, which stays on the server", list(report.links), "write a copy instead"),
        ]
        return [(text.format(some(names)), fix) for text, names, fix in unsaved if names]

    def _removable(self, name: str) -> Path | None:
        """Return the path of a file that a task may delete: one that it was sent, and could have replaced."""
        if name in self._earlier and self._earlier[name].is_sent:
            with suppress(Refused):
                path, is_hidden = self._checked(name)
                return None if is_hidden or not path.exists() or databases.has_journal(path) else path
        return None

    def _require_content(
        self, written: Mapping[str, bytes], targets: Mapping[str, Path], report: Report, user: str
    ) -> None:
        """Raise Refused if the function may have needed the content of a file that was not sent."""
        lacking = []
        for name in sorted({*targets, *report.first_uses}):
            if (path := self._path(name)) is None:
                continue
            use = report.first_uses.get(name)
            if use == "lacked" or _MARK in written.get(name, b""):
                lacking.append(_shown(path))
            elif (use != "replaced" or (report.has_listed and name not in self._earlier)) and self._was_unsent(
                name, path
            ):
                # A task that did not find its stand-in is from an interrupted run, which may have saved its files.
                is_replayed = name in self._earlier and (name not in written or has_content(path, written[name]))
                lacking += [] if is_replayed else [_shown(path)]
        if lacking:
            fix = f"give files={lacking[:3]!r} as well, or first remove what is to be replaced"
            raise _not_saved(f"{user} reads or updates {some(lacking)}, whose content was not sent", fix)

    def _was_unsent(self, name: str, path: Path) -> bool:
        """Whether a file had content when the function was sent, and that content stayed here."""
        if name in self._earlier:
            return not self._earlier[name].is_sent and name not in self.empty_files
        version = _version(path)
        return version is not None and version.size > 0 and version.changed_ns < self._began_ns and path.is_file()

    def _has_changed(self, name: str, path: Path) -> bool:
        if (earlier := self._earlier.get(name)) is None:
            return (version := _version(path)) is not None and (
                version.changed_ns >= self._began_ns or len(self._earlier) + len(self.folders) < _MAX_STAND_INS
            )
        return earlier.state != (_content_of(path) if earlier.is_sent else _times_of(path))

    def _require_unchanged(
        self, paths: Mapping[str, Path], written: Mapping[str, bytes], report: Report, user: str
    ) -> None:
        """Raise Refused if saving would undo a change. A call may replace another's file, as it would at home."""
        for name, path in paths.items():
            if Path(f"{path}.wal").exists() and f"{name}.wal" not in paths:
                raise _not_saved(f"{_shown(path)!r} has a journal beside it", "close the database before the call")
            if not self._has_changed(name, path):
                continue
            is_replaced = report.first_uses.get(name) == "replaced" and name in written
            if is_replaced and (not path.exists() or has_content(path, written[name])):
                continue
            if path not in _saved or _saved[path] != _version(path):
                fix = "call it again, and leave the file alone meanwhile"
                raise _not_saved(f"{_shown(path)!r} has changed here since {user} was sent", fix)
            if not is_replaced:
                fix = "give each call a file of its own, or make one call after the other with the file in files="
                raise _not_saved(f"{user} updates {_shown(path)!r}, which another call has written meanwhile", fix)

    def _rewritten(self, paths: Mapping[str, Path], written: Mapping[str, bytes]) -> dict[str, Path]:
        """Return those of the earlier files that would lose some of their content."""
        return {
            name: path
            for name, path in paths.items()
            if name in self._earlier and path.exists()
            if databases.has_journal(path) or not is_start_of(path, written.get(name, b""))
        }

    def _require_no_move(
        self, rewritten: Mapping[str, Path], report: Report, unsaved: Sequence[str], user: str
    ) -> None:
        """Raise Refused if a file's old content may live on only in one that is not saved, as after a log's rotation."""
        for name, path in rewritten.items():
            if unsaved and self._earlier[name].is_sent and report.first_uses.get(name) != "replaced":
                detail = f"{user} may have moved {_shown(path)!r} to {some(unsaved)}, which would not be saved"
                raise _not_saved(detail, "name that in outputs= too")

    def _require_finished(self, rewritten: Mapping[str, Path], written: Mapping[str, bytes], user: str) -> None:
        """Raise Unfinished, since the exception may be one that only a server gives. A database is never half written."""
        for name, path in rewritten.items():
            content = written.get(name, b"")
            if not content or (self._earlier[name].is_sent and not content.startswith(databases.MAGIC)):
                detail = f"{user} has raised an exception, and may have left {_shown(path)!r} half written"
                raise Unfinished(
                    f"{detail}; none of its files is saved", field="outputs", fix="mend that, and call it again"
                )


def _write(path: Path, content: bytes, *, in_place: bool) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    is_database = content.startswith(databases.MAGIC)
    if is_database and (databases.has_journal(path) or (in_place and databases.is_in_wal_mode(path))):
        databases.restore(path, content)
    elif in_place:
        update_file(path, content)
    else:
        replace_file(path, content)
    _saved[path] = _version(path)
    _saved.move_to_end(path)
    if len(_saved) > _REMEMBERED_SAVES:
        _saved.popitem(last=False)


def _version(path: Path) -> Version | None:
    try:
        return Version.of(path.stat())
    except OSError:
        return None


def _times_of(path: Path) -> object:
    return _version(path), _version(Path(f"{path}-wal"))


def _content_of(path: Path) -> bytes | None:
    return LocalFile.open(path, databases="all").checksum if path.exists() else None


def _not_saved(reason: str, fix: str | None) -> Refused:
    return Refused(f"{reason}; none of its files is saved", field="outputs", fix=fix)


def _shown(path: Path) -> str:
    with suppress(ValueError, OSError):
        return str(path.relative_to(Path.cwd()))
    return str(path)


def enclosing(name: str, places: Mapping[str, object]) -> str | None:
    """Return the innermost of `places` that is this name, or a folder above it."""
    while name and name not in places:
        name = name.rpartition("/")[0]
    return name if name in places else None


def some(names: Sequence[str]) -> str:
    """Return the first few names, for a message."""
    return ", ".join(f"{name!r:.200}" for name in names[:3]) + (f" and {len(names) - 3} more" if names[3:] else "")
