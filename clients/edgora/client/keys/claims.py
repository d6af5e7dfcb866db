"""Which of a journal's unfinished runs somebody is still busy with, so that only interrupted ones are taken up."""

import os
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from hashlib import sha256
from pathlib import Path

from edgora.foundation.systems import is_byte_locked, lock_byte, unlock_byte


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
        self._at_byte(name, lock_byte)

    def take(self, name: str) -> bool:
        """Add a name unless somebody has it, and return whether it was added. Of several processes, one succeeds."""
        if name in self._names or self._at_byte(name, lock_byte) is False:
            return False
        self._names.add(name)
        return True

    def discard(self, name: str) -> None:
        self._names.discard(name)
        self._at_byte(name, unlock_byte)

    def __contains__(self, name: str) -> bool:
        return name in self._names or bool(self._at_byte(name, is_byte_locked))

    def _at_byte(self, name: str, operation: Callable[[int, int], bool | None]) -> bool | None:
        if self._fd is not None:
            with suppress(OSError):  # a network drive may have no locks
                return operation(self._fd, int.from_bytes(sha256(name.encode()).digest()[:7]))
        return None


@cache
def claims_of(journal: Path) -> Claims:
    """Return the claims on a journal, given its resolved path. A process has one set, because it holds locks as a whole."""
    return Claims(Path(f"{journal}.claims"))
