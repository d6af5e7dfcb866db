"""A file or folder on the user's disk, as one sequence of bytes. Nothing is read before a chunk is asked for."""

import os
import stat
import time
from bisect import bisect_right
from collections.abc import Iterator, Mapping
from hashlib import sha256
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple, Self

from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.tasks.files import CHUNK_BYTES, MAX_CHUNKS
from edgora.wire.tasks.inputs import MAX_PATHS

__all__ = ["Entry", "LocalFile"]

_MAX_BYTES = MAX_CHUNKS * CHUNK_BYTES
_FINE_TICK_S, _COARSE_TICK_S = 0.05, 2.0
"""How far apart two writes must be to get different times: a few kernel ticks, or on FAT two seconds."""


class Entry(NamedTuple):
    """Where one file lies in a `LocalFile`."""

    path: str
    """Relative, with "/" between names. Empty if the `LocalFile` is just this file."""
    offset: int
    size: int


class _Version(NamedTuple):
    """What changes when a file does. No program can set the change time back."""

    size: int
    modified_ns: int
    changed_ns: int
    inode: int

    @classmethod
    def of(cls, status: os.stat_result) -> Self:
        return cls(status.st_size, status.st_mtime_ns, status.st_ctime_ns, status.st_ino)


class _OnDisk(NamedTuple):
    path: Path
    version: _Version


class LocalFile:
    """What is uploaded as one file. Links are followed, and a folder's files are joined in the order of their names."""

    def __init__(self, sources: Mapping[str, str | os.PathLike[str] | bytes], *, public: bool = False) -> None:
        """Raises Refused, naming the path, for what is missing, unreadable, too large, or neither file nor folder."""
        self.public = public
        self._parts: list[_OnDisk | bytes] = []
        names, sizes, empty_folders = [], [], []
        for top, source in sources.items():
            found = [(top, source)] if isinstance(source, bytes) else _walk(top, Path(source), ())
            for name, part in found:
                if part is None:
                    empty_folders.append(name)
                else:
                    self._parts.append(part)
                    names.append(name)
                    sizes.append(len(part) if isinstance(part, bytes) else part.version.size)
                if len(names) + len(empty_folders) > MAX_PATHS:
                    detail = f"{_label(top, source)} brings the number of files above {MAX_PATHS:,}"
                    raise TooLarge(detail, field="file", fix="name a smaller folder")
        *self._offsets, self.size = accumulate(sizes, initial=0)
        self.label = _label(*next(iter(sources.items()))) if len(sources) == 1 else f"{len(names):,} files"
        if self.size > _MAX_BYTES:
            detail = f"{self.label} has {self.size:,} bytes; at most {_MAX_BYTES:,} are allowed"
            raise TooLarge(detail, field="file", fix="split the work into several tasks")
        self.entries = tuple(map(Entry, names, self._offsets, sizes))
        self.empty_folders = tuple(name for name in empty_folders if name)
        identities = [
            sha256(part).digest() if isinstance(part, bytes) else (os.fsencode(part.path), repr(part.version))
            for part in self._parts
        ]
        self.fingerprint = sha256(encode(("fingerprint", public, names, self.empty_folders, identities))).digest()
        """Equal fingerprints mean equal names and content."""

    @classmethod
    def open(cls, path: str | os.PathLike[str], public: bool = False) -> Self:
        return cls({"": path}, public=public)

    @classmethod
    def of_bytes(cls, data: bytes, public: bool = False) -> Self:
        return cls({"": data}, public=public)

    @classmethod
    def pack(cls, sources: Mapping[str, str | os.PathLike[str] | bytes], public: bool = False) -> Self:
        """Join files, folders and bytes, each under its name."""
        return cls(sources, public=public)

    def has_changed(self) -> bool:
        """Whether one of its files has changed or gone since it was listed."""
        try:
            return any(_Version.of(p.path.stat()) != p.version for p in self._parts if isinstance(p, _OnDisk))
        except OSError:
            return True

    def wait_until_settled(self) -> None:
        """Wait until another write would change the fingerprint. One within the clock's tick would go unnoticed."""
        newest_ns = max((part.version.changed_ns for part in self._parts if isinstance(part, _OnDisk)), default=0)
        tick_s = _FINE_TICK_S if newest_ns % 10_000_000 else _COARSE_TICK_S
        time.sleep(min(tick_s, max(0.0, newest_ns / 1e9 + tick_s - time.time())))

    def read_chunk(self, index: int) -> bytes:
        """Return a chunk's plaintext. Raises Refused if a file cannot be read, or has changed since it was listed."""
        position = index * CHUNK_BYTES
        end = min(position + CHUNK_BYTES, self.size)
        pieces = []
        while position < end:
            number = bisect_right(self._offsets, position) - 1  # the last of equal offsets, so never an empty file
            entry, part = self.entries[number], self._parts[number]
            start = position - entry.offset
            count = min(entry.size - start, end - position)
            pieces.append(part[start : start + count] if isinstance(part, bytes) else _read(part, start, count))
            position += count
        return b"".join(pieces)

    def __repr__(self) -> str:
        return f"LocalFile({self.label}, {self.size} bytes)"


def changed_error(label: object) -> Refused:
    return Refused(f"{label} changed while it was being sent", field="file", fix="submit again once it is written")


def _label(name: str, source: str | os.PathLike[str] | bytes) -> str:
    return (name or "the data") if isinstance(source, bytes) else os.fspath(source)


def _unreadable(path: Path, reason: str | None) -> Refused:
    shown = os.fsencode(path).decode(errors="backslashreplace")
    return Refused(f"{shown} cannot be sent: {reason}", field="file")


def _walk(name: str, path: Path, above: tuple[tuple[int, int], ...]) -> Iterator[tuple[str, _OnDisk | None]]:
    """Yield each file with its name, and None for an empty folder. `above` identifies the folders on the way here."""
    try:
        name.encode()
        status = path.stat()
        children = sorted(child.name for child in path.iterdir()) if stat.S_ISDIR(status.st_mode) else None
    except UnicodeEncodeError:
        raise _unreadable(path, "its name is not UTF-8") from None
    except OSError as error:
        is_dangling = isinstance(error, FileNotFoundError) and path.is_symlink()
        raise _unreadable(path, "it is a link to nothing" if is_dangling else error.strerror) from None
    except ValueError:
        raise _unreadable(path, "its name has a NUL byte") from None
    if children is None:
        if not stat.S_ISREG(status.st_mode):
            raise _unreadable(path, "it is a pipe, socket or device; save its content to a file")
        if not os.access(path, os.R_OK):
            raise _unreadable(path, "Permission denied")
        yield name, _OnDisk(path.absolute(), _Version.of(status))
        return
    identity = (status.st_dev, status.st_ino)
    if identity in above:
        raise _unreadable(path, "it is a link to a folder that contains it")
    if not children:
        yield name, None
    for child in children:
        yield from _walk(f"{name}/{child}" if name else child, path / child, (*above, identity))


def _read(file: _OnDisk, start: int, count: int) -> bytes:
    try:
        with file.path.open("rb") as opened:
            opened.seek(start)
            data = opened.read(count)
            version = _Version.of(os.fstat(opened.fileno()))  # after the read, so that it covers what was read
    except OSError as error:
        raise _unreadable(file.path, error.strerror) from None
    if version != file.version or len(data) != count:
        raise changed_error(file.path)
    return data
