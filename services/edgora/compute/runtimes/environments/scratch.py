"""The folder of one task. It is in memory, so that no plaintext reaches a disk. A task cannot make links in it."""

import io
import os
import secrets
import stat
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
import psutil

from edgora.foundation.systems import lock_file
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.inputs import TEMP_FOLDER, OutputFile

ENTRY_BYTES: Final = 4096
"""What a file or folder counts beside its content."""
_MEMORY: Final = Path("/dev/shm")  # noqa: S108 - in a private folder
_PREFIX: Final = "edgora-tasks-"
_MOVED_BYTES: Final = 2**20
_GIVEN_NS: Final = 946_684_800 * 10**9
"""The time of the files that a task is given. One with another time has been written."""


class ScratchSpace:
    """The folder in which one service makes those of its tasks. Raises Unavailable."""

    def __init__(self) -> None:
        kinds = {mount.mountpoint: mount.fstype for mount in psutil.disk_partitions(all=True)}
        if kinds.get(str(_MEMORY.resolve())) != "tmpfs" or not os.access(_MEMORY, os.W_OK):
            raise Unavailable(
                f"{_MEMORY} is not a folder in memory that this user may write", fix="mount a tmpfs there"
            )
        for other in _MEMORY.glob(f"{_PREFIX}*"):  # what a killed service has left
            with suppress(OSError), (other / "lock").open() as lock:
                if lock_file(lock.fileno(), wait=False) and other.lstat().st_uid == os.getuid():
                    _remove(other)
        self.path = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=_MEMORY))
        self._lock = (self.path / "new").open("w")
        lock_file(self._lock.fileno())
        (self.path / "new").rename(self.path / "lock")

    def close(self) -> None:
        with suppress(OSError):  # a task's thread may be removing its own
            _remove(self.path)
        self._lock.close()


class Turnover:
    """The space that all processes have taken or freed in a folder's file system since the last `reset`.

    One task's files have grown by no more, unless another has freed space between the same two looks.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._free_blocks = self._free_entries = 0
        self._bytes: int | None = None

    def look(self) -> int:
        """Add what has changed since the last look, and return the bytes that are free. Raises OSError."""
        system = os.statvfs(self._folder)
        if self._bytes is not None:
            self._bytes += abs(system.f_bfree - self._free_blocks) * system.f_frsize
            self._bytes += abs(system.f_ffree - self._free_entries) * ENTRY_BYTES
        self._free_blocks, self._free_entries = system.f_bfree, system.f_ffree
        return system.f_bavail * system.f_frsize

    def exceeds(self, size: int) -> bool:
        """Before the first `reset`, it exceeds every size."""
        return self._bytes is None or self._bytes > size

    def reset(self) -> None:
        self._bytes = 0


class Scratch:
    """Its methods raise OSError. They are for a task that does not run meanwhile."""

    def __init__(self, space: ScratchSpace) -> None:
        self.path = space.path / secrets.token_hex(16)
        (self.path / TEMP_FOLDER).mkdir(parents=True)
        self._given: dict[str, int] = {}

    def fill(self, tree: io.FileIO, listing_bytes: int) -> None:
        """Move the files out of `tree`. It shrinks from its end meanwhile, so that nothing is in memory twice."""
        listing = msgspec.msgpack.decode(os.pread(tree.fileno(), listing_bytes, 0))
        offset = listing_bytes + sum(size or 0 for _, size in listing)
        for name, size in listing:  # a folder lists its names in an order that follows from this one
            path = self.path / name
            (path if size is None else path.parent).mkdir(parents=True, exist_ok=True)
            if size is not None:
                path.touch()
        for name, size in reversed(listing):
            if size is not None:
                path, offset = self.path / name, offset - size
                with path.open("wb", buffering=0) as file:
                    for start in reversed(range(0, size, _MOVED_BYTES)):
                        file.seek(start)
                        while os.sendfile(file.fileno(), tree.fileno(), offset + file.tell(), _MOVED_BYTES):
                            pass
                        tree.truncate(offset + start)
                os.utime(path, ns=(_GIVEN_NS, _GIVEN_NS))
                self._given[name] = path.stat().st_ino

    def entries(self) -> Iterator[tuple[str, os.stat_result]]:
        folders = [""]
        for folder in folders:
            for entry in list(os.scandir(self.path / folder)):
                found = entry.stat(follow_symlinks=False)
                if stat.S_ISDIR(found.st_mode):
                    folders.append(f"{folder}{entry.name}/")
                yield folder + entry.name, found

    def written(self, most_bytes: int) -> tuple[list[OutputFile], int]:
        """Return the files for the output, unless they are too large, and their size."""
        sizes = {
            name: len(name.encode()) + found.st_size
            for name, found in self.entries()
            if stat.S_ISREG(found.st_mode) and not name.startswith(f"{TEMP_FOLDER}/")
            if (found.st_ino, found.st_mtime_ns) != (self._given.get(name), _GIVEN_NS)
        }
        names = sorted(sizes) if sum(sizes.values()) <= most_bytes else []
        return [OutputFile(name, (self.path / name).read_bytes()) for name in names], sum(sizes.values())

    def close(self) -> None:
        _remove(self.path)


def _remove(top: Path) -> None:
    """Each folder is first moved to the top: a task can nest them deeper than a path is long, and without rights."""
    folders = [top]
    for folder in folders:
        for path in list(folder.iterdir()):
            if stat.S_ISDIR(path.lstat().st_mode):
                path.chmod(0o700)
                folders.append(path.rename(top / secrets.token_hex(16)))
            else:
                path.unlink()
    for folder in reversed(folders):
        folder.rmdir()
