"""A file or folder on the user's disk, as one sequence of bytes. It is read only once its content matters."""

import os
import stat
import sys
import time
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from itertools import accumulate
from pathlib import Path
from typing import Literal, NamedTuple, Self
from weakref import WeakValueDictionary

from edgora.client.files.databases import Snapshot, has_journal, is_in_wal_mode, is_journal
from edgora.crypto.files import checksum
from edgora.foundation.systems import changed_ns
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.tasks.files import CHUNK_BYTES, MAX_CHUNKS, chunk_count
from edgora.wire.tasks.inputs import MAX_PATHS

Databases = Literal["none", "open", "all"]
"""Which SQLite databases travel as a `Snapshot`: none, those with a journal, or also closed ones in WAL mode."""

_MAX_BYTES = MAX_CHUNKS * CHUNK_BYTES
_FINE_TICK_S, _COARSE_TICK_S = 0.05, 2.0
"""How far apart two writes must be to get different times: a few kernel ticks, or on FAT two seconds."""
_WRITE_BACK_NS = 60 * 10**9
"""A write through a memory map changes a file's times only if it is the first since that page went to the disk. Linux
writes a page back after half this time."""
_MAX_REMEMBERED = 2 * MAX_PATHS
_lasting_checksums: dict[bytes, list[bytes]] = {}
"""By `LocalFile.stamp`, for files whose times would show any change."""
_snapshots = WeakValueDictionary[object, Snapshot]()


class Entry(NamedTuple):
    """Where one file lies in a `LocalFile`."""

    path: str
    """Relative, with "/" between names. Empty if the `LocalFile` is just this file."""
    offset: int
    size: int


class Version(NamedTuple):
    """What changes when a file does. Only on Windows can a program set the change time back."""

    size: int
    modified_ns: int
    changed_ns: int
    inode: int

    @classmethod
    def of(cls, status: os.stat_result) -> Self:
        return cls(status.st_size, status.st_mtime_ns, changed_ns(status), status.st_ino)


class _OnDisk(NamedTuple):
    path: Path
    version: Version
    is_on_block_device: bool = False
    snapshot: Snapshot | None = None
    """Keeps `path` alive, if that is the copy of a database."""


class InMemory:
    """Buffers as one sequence of bytes. Each chunk is hashed once, for its name and for its nonce."""

    def __init__(self, buffers: Sequence[memoryview]) -> None:
        self._buffers = buffers
        *self._offsets, self.size = accumulate(map(len, buffers), initial=0)
        self._is_borrowed = any(type(buffer.obj) is not bytes for buffer in buffers)
        self.digests, self._checksums = list[bytes](), list[bytes]()
        for index in range(chunk_count(self.size)):
            self.digests.append(sha256(chunk := self._chunk(index)).digest())
            self._checksums.append(checksum(chunk) if self._is_borrowed else b"")
        self.digest = sha256(b"".join(self.digests)).digest()
        self.path = f".edgora/{self.digest.hex()}"
        """Where a function's task finds it."""

    def __len__(self) -> int:
        return self.size

    def _chunk(self, index: int) -> bytes:
        return _joined(
            index, self._offsets, self.size, lambda at, start, count: self._buffers[at][start : start + count]
        )

    def read(self, start: int, count: int) -> bytes:
        """Raises Refused if its owner has changed it."""
        chunks = {index: self._chunk(index) for index in range(start // CHUNK_BYTES, chunk_count(start + count))}
        if self._is_borrowed and any(checksum(chunk) != self._checksums[index] for index, chunk in chunks.items()):
            raise changed_error("a large value")
        return b"".join(chunks.values())[start % CHUNK_BYTES :][:count]

    def detached(self) -> Self:
        """Copy what its owner could change."""
        self._buffers = [each if type(each.obj) is bytes else memoryview(bytes(each)) for each in self._buffers]
        return self


_Source = str | os.PathLike[str] | bytes | InMemory


def _joined(
    index: int, offsets: Sequence[int], size: int, read: Callable[[int, int, int], bytes | memoryview]
) -> bytes:
    """Return a chunk of parts that begin at these offsets. `read` gets a part's number, a start in it, and a count."""
    position, end, pieces = index * CHUNK_BYTES, min((index + 1) * CHUNK_BYTES, size), []
    while position < end:
        after = bisect_right(offsets, position)  # past equal offsets, so the part before is never empty
        count = min([end, *offsets[after : after + 1]]) - position
        pieces.append(read(after - 1, position - offsets[after - 1], count))
        position += count
    return b"".join(pieces)


class LocalFile:
    """What is uploaded as one file. Links are followed, and a folder's files are joined in the order of their names."""

    def __init__(
        self,
        sources: Mapping[str, _Source],
        *,
        public: bool = False,
        databases: Databases = "none",
        trusts_times: bool = False,
    ) -> None:
        """Raises Refused, naming the path, for what is missing, unreadable, too large, or neither file nor folder.

        trusts_times: Whether the files are an installed package's, which nobody changes through a memory map.
        """
        self.public, self._databases = public, databases
        self._sources = {
            top: each if isinstance(each, bytes | InMemory) else Path(each).absolute() for top, each in sources.items()
        }
        self._checksums: list[bytes] | None = None
        """Those of its chunks, from the first time that its content mattered."""
        self._parts: list[_OnDisk | bytes | InMemory] = []
        names, sizes, empty_folders = [], [], []
        for top, source in sources.items():
            found = [(top, source)] if isinstance(source, bytes | InMemory) else _walk(top, Path(source), (), databases)
            for name, part in found:
                if part is None:
                    empty_folders.append(name)
                else:
                    self._parts.append(part)
                    names.append(name)
                    sizes.append(part.version.size if isinstance(part, _OnDisk) else len(part))
                if len(names) + len(empty_folders) > MAX_PATHS:
                    detail = f"{_label(top, source)} brings the number of files above {MAX_PATHS:,}"
                    raise TooLarge(detail, field="file", fix="name a smaller folder")
        *self._offsets, self.size = accumulate(sizes, initial=0)
        self.label = _label(*next(iter(sources.items()))) if len(sources) == 1 else f"{len(names):,} files"
        if self.size > _MAX_BYTES:
            detail = f"{self.label} has {self.size:,} bytes; at most {_MAX_BYTES:,} are allowed"
            raise TooLarge(detail, field="file", fix="split the work into several tasks")
        self.entries = tuple(map(Entry, names, self._offsets, sizes, strict=True))
        self.empty_folders = tuple(name for name in empty_folders if name)
        identities = list(map(_identity, self._parts))
        self.stamp = sha256(encode(("fingerprint", public, names, self.empty_folders, identities))).digest()
        """A digest of its names, sizes and times. It can miss a change through a memory map, and any in a database."""
        self._on_disk = [part for part in self._parts if isinstance(part, _OnDisk)]
        self.may_change = not trusts_times and any(isinstance(each, Path) for each in self._sources.values())
        """Whether it has the user's own files or folders."""

    @property
    def fingerprint(self) -> bytes:
        """Equal fingerprints mean equal names and content. The first use may read the files, and raise Refused."""
        return sha256(self.stamp + self.checksum).digest() if self.may_change else self.stamp

    @property
    def checksum(self) -> bytes:
        """Like `fingerprint`, but of the content alone."""
        if self._checksums is None:
            self._checksums = _lasting_checksums.get(self.stamp) or self._read_checksums()
        return sha256(b"".join(self._checksums)).digest()

    def times(self) -> Iterator[tuple[str, int]]:
        """Yield the path of each file from the disk, and when it was last changed, in ns. A database's copy has no time."""
        for entry, part in zip(self.entries, self._parts, strict=True):
            if isinstance(part, _OnDisk) and part.snapshot is None:
                yield entry.path, part.version.modified_ns

    def _read_checksums(self) -> list[bytes]:
        written_back_ns = time.time_ns() - _WRITE_BACK_NS
        checksums = [checksum(self._chunk(index)) for index in range(chunk_count(self.size))]
        if all(part.is_on_block_device and part.version.changed_ns < written_back_ns for part in self._on_disk):
            if len(_lasting_checksums) >= _MAX_REMEMBERED:
                _lasting_checksums.clear()
            _lasting_checksums[self.stamp] = checksums
        return checksums

    @classmethod
    def open(cls, path: str | os.PathLike[str], public: bool = False, databases: Databases = "none") -> Self:
        return cls({"": path}, public=public, databases=databases)

    @classmethod
    def of_bytes(cls, data: bytes, public: bool = False) -> Self:
        return cls({"": data}, public=public)

    @classmethod
    def pack(cls, sources: Mapping[str, _Source], public: bool = False) -> Self:
        """Join files, folders and bytes, each under its name."""
        return cls(sources, public=public)

    def current(self) -> "LocalFile":
        """Return the same paths as they are now: this object, unless they have changed. Raises Refused."""
        if not self.may_change:
            return self
        now = LocalFile(self._sources, public=self.public, databases=self._databases)
        now.label = self.label
        if self._checksums is None and self.is_listed_like(now):
            _ = self.checksum  # nothing has depended on its content so far
            return self
        return self if now.stamp == self.stamp and now.checksum == self.checksum else now

    def is_listed_like(self, other: "LocalFile") -> bool:
        """Whether both have the same names, sizes and times, and the same copies of databases."""
        return self.stamp == other.stamp and self._on_disk == other._on_disk  # noqa: SLF001 - of this class

    def has_changed(self) -> bool:
        """Whether a file has changed, come or gone since it was listed. This may read them all."""
        try:
            if self.may_change:
                return self.current() is not self
            return any(Version.of(part.path.stat()) != part.version for part in self._on_disk)
        except OSError, Refused:
            return True

    def wait_until_settled(self) -> None:
        """Wait until another write would change the fingerprint. One within the clock's tick would go unnoticed."""
        wait_for_next_tick(max((part.version.changed_ns for part in self._on_disk), default=0))

    def read_chunk(self, index: int) -> bytes:
        """Return a chunk's plaintext. Raises Refused if a file cannot be read, or has changed since it was listed."""
        chunk = self._chunk(index)
        if chunk and self._checksums and checksum(chunk) != self._checksums[index]:
            _lasting_checksums.pop(self.stamp, None)
            raise changed_error(self.label)
        return chunk

    def _chunk(self, index: int) -> bytes:
        def read(number: int, start: int, count: int) -> bytes:
            part = self._parts[number]
            if isinstance(part, bytes):
                return part[start : start + count]
            return part.read(start, count) if isinstance(part, InMemory) else _read(part, start, count)

        return _joined(index, self._offsets, self.size, read)

    def known_digest(self, index: int) -> bytes:
        """Return the SHA-256 of a chunk's plaintext, or nothing if it has not been hashed yet."""
        part = self._parts[0]
        return part.digests[index] if isinstance(part, InMemory) and part.size == self.size else b""

    def __repr__(self) -> str:
        return f"LocalFile({self.label}, {self.size} bytes)"


def wait_for_next_tick(latest_ns: int) -> None:
    """Wait until a write would give a file a later time than this."""
    tick_s = _FINE_TICK_S if latest_ns % 10_000_000 else _COARSE_TICK_S
    time.sleep(min(tick_s, max(0.0, latest_ns / 1e9 + tick_s - time.time())))


def _identity(part: _OnDisk | bytes | InMemory) -> object:
    if isinstance(part, _OnDisk):
        return part.version.size if part.snapshot else (os.fsencode(part.path), repr(part.version))
    return sha256(part).digest() if isinstance(part, bytes) else [part.digest]


def changed_error(label: object) -> Refused:
    return Refused(f"{label} changed while it was being sent", field="file", fix="submit again once it is written")


def _label(name: str, source: _Source) -> str:
    if isinstance(source, InMemory):
        return "a large value"
    return (name or "the data") if isinstance(source, bytes) else os.fspath(source)


def _unreadable(path: Path, reason: str | None) -> Refused:
    shown = os.fsencode(path).decode(errors="backslashreplace")
    return Refused(f"{shown} cannot be sent: {reason}", field="file")


def _walk(
    name: str, path: Path, above: tuple[tuple[int, int], ...], databases: Databases
) -> Iterator[tuple[str, _OnDisk | None]]:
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
        yield name, _file(path, status, databases, is_alone=not above)
        return
    identity = (status.st_dev, status.st_ino)
    if identity in above:
        raise _unreadable(path, "it is a link to a folder that contains it")
    if not children:
        yield name, None
    for child in [each for each in children if databases == "none" or not is_journal(path / each)]:
        yield from _walk(f"{name}/{child}" if name else child, path / child, (*above, identity), databases)


def _file(path: Path, status: os.stat_result, databases: Databases, *, is_alone: bool) -> _OnDisk:
    if databases != "none" and (has_journal(path) or (databases == "all" and is_in_wal_mode(path))):
        return _copy_of_database(path.resolve())
    if databases != "none" and is_alone and os.path.exists(journal := f"{path.absolute()}.wal"):  # noqa: PTH110 - it never raises
        fix = "close the database first, or send its folder"
        raise Refused(f"{path} would lack what its journal {journal} holds", field="files", fix=fix)
    # Linux gives the major number 0 to file systems in memory, on the network, or on top of others.
    return _OnDisk(path.absolute(), Version.of(status), sys.platform == "linux" and os.major(status.st_dev) != 0)


def _copy_of_database(path: Path) -> _OnDisk:
    """A map lists its files for each task, so a copy is used again while the database and its log are unchanged."""
    found = [path.stat()]
    with suppress(OSError):
        found.append(Path(f"{path}-wal").stat())
    key = path, Version.of(found[0]), found[-1].st_size, found[-1].st_mtime_ns
    if (snapshot := _snapshots.get(key)) is None:
        wait_for_next_tick(max(each.st_mtime_ns for each in found))
        snapshot = _snapshots[key] = Snapshot(path)
    return _OnDisk(snapshot.path, Version.of(snapshot.path.stat()), snapshot=snapshot)


def _read(file: _OnDisk, start: int, count: int) -> bytes:
    try:
        with file.path.open("rb") as opened:
            opened.seek(start)
            data = opened.read(count)
            version = Version.of(os.fstat(opened.fileno()))  # after the read, so that it covers what was read
    except OSError as error:
        raise _unreadable(file.path, error.strerror) from None
    if version != file.version or len(data) != count:
        raise changed_error(file.path)
    return data
