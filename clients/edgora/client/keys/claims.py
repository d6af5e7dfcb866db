"""Which of a journal's unfinished runs somebody is still busy with, so that only interrupted ones are taken up."""

import fcntl
import os
from contextlib import suppress
from functools import cache
from hashlib import sha256
from pathlib import Path

__all__ = ["Claims", "claims_of"]


class Claims:
    """A set of names that also contains those of other living processes, if it has a file.

    A name is a lock on one byte of that empty file. The system releases it when its process ends, however that happens.
    """

    def __init__(self, path: Path | None = None) -> None:
        self._names: set[str] = set()
        self._fd: int | None = None
        if path is not None:
            with suppress(OSError):
                self._fd = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)

    def add(self, name: str) -> None:
        self._names.add(name)
        self._lock(name, fcntl.LOCK_EX)

    def discard(self, name: str) -> None:
        self._names.discard(name)
        self._lock(name, fcntl.LOCK_UN)

    def __contains__(self, name: str) -> bool:
        if name in self._names or not self._lock(name, fcntl.LOCK_EX):
            return True
        self._lock(name, fcntl.LOCK_UN)
        return False

    def _lock(self, name: str, operation: int) -> bool:
        """Return False if another process has the name."""
        if self._fd is not None:
            position = int.from_bytes(sha256(name.encode()).digest()[:7])
            try:
                fcntl.lockf(
                    self._fd, operation if operation == fcntl.LOCK_UN else operation | fcntl.LOCK_NB, 1, position
                )
            except (BlockingIOError, PermissionError):
                return False
            except OSError:  # a network drive may have no locks
                return True
        return True


@cache
def claims_of(journal: Path) -> Claims:
    """Return the claims on a journal, given its resolved path. A process has one set, because it holds locks as a whole."""
    return Claims(Path(f"{journal}.claims"))
