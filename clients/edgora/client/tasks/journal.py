"""The client's write-ahead journal: one line of JSON for each stage of a task, written before the client acts on it.

The stages are "signed", "accepted", "delivered", and one of `FINAL_STAGES`. A task that is paid by a lock begins with
"locking".

After a crash the client reads the journal and resends the same signed bytes, which the ledger executes only once. It
can then still verify and open the result.

The journal holds no input and no key to an input, but it does hold the secrets that open the results. The file's mode
is therefore 0600.
"""

import fcntl
import os
import threading
import weakref
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

import msgspec

from edgora.fsync import sync
from edgora.wire.errors import Refused

__all__ = ["FINAL_STAGES", "Journal", "MemoryJournal"]

FINAL_STAGES = frozenset(("settled", "refunded", "refused"))
"""The stages after which nothing is left to do. "refused" means that the ledger refused the task permanently."""


class MemoryJournal:
    """A journal in memory, which is lost when the process ends."""

    def __init__(self) -> None:
        self._tasks: dict[bytes, dict[str, Any]] = {}

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        """Record that a task has reached `stage`, and add `fields` to those noted earlier."""
        self._tasks.setdefault(task, {}).update(fields, stage=stage)

    def task(self, task: bytes) -> dict[str, Any] | None:
        """Return the newest value of each field noted for a task, including `stage`. None for an unknown task."""
        return self._tasks.get(task)

    def tasks(self) -> dict[bytes, dict[str, Any]]:
        """Return the fields of every task, oldest task first."""
        return dict(self._tasks)


class Journal(MemoryJournal):
    """A journal in a file, which several processes may use at once. Each sees what the others note.

    A last line that a crash left incomplete is removed. Any other damage raises Refused.
    """

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.path = path = Path(path)
        try:
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
        except OSError as error:
            raise Refused(f"journal {path}: {error.strerror}", field="journal") from None
        self._close = weakref.finalize(self, os.close, self._fd)
        self._close.atexit = False  # an exit handler may still cancel a task
        self._read_bytes = self._read_lines = 0
        self._mutex = threading.Lock()
        with self._up_to_date():
            pass

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        line = msgspec.json.encode({"task": "0x" + task.hex(), "stage": stage, **fields}) + b"\n"
        with self._up_to_date():
            self._append(line)
            self._read_bytes += len(line)
            self._read_lines += 1
            super().note(task, stage, fields)
        if stage in {"locking", "signed"}:  # later stages need no fsync: the nodes can report them again
            sync(self._fd)

    def task(self, task: bytes) -> dict[str, Any] | None:
        with self._up_to_date() if self._close.alive else nullcontext():
            return super().task(task)

    def tasks(self) -> dict[bytes, dict[str, Any]]:
        with self._up_to_date() if self._close.alive else nullcontext():
            return super().tasks()

    @contextmanager
    def _up_to_date(self) -> Iterator[None]:
        """Lock the file, and read what others have added. Under the lock, a part of a line can only be a crash's."""
        with self._mutex:
            try:
                with suppress(OSError):  # a network drive may have no locks
                    fcntl.flock(self._fd, fcntl.LOCK_EX)
                if os.fstat(self._fd).st_size != self._read_bytes:
                    self._read_on()
                yield
            finally:
                with suppress(OSError):
                    fcntl.flock(self._fd, fcntl.LOCK_UN)

    def _read_on(self) -> None:
        self._read_bytes = min(self._read_bytes, os.fstat(self._fd).st_size)  # its owner may have emptied it
        with open(self._fd, "rb", closefd=False) as file:
            file.seek(self._read_bytes)
            for line in file:
                if not line.endswith(b"\n"):
                    os.ftruncate(self._fd, self._read_bytes)
                    return
                try:
                    entry = msgspec.json.decode(line, type=dict[str, Any])
                    task = bytes.fromhex(entry.pop("task")[2:])  # after "0x"
                    MemoryJournal.note(self, task, entry.pop("stage"), entry)
                except (msgspec.DecodeError, KeyError, ValueError, TypeError) as error:
                    detail = f"journal {self.path}, line {self._read_lines + 1}: {error}"
                    raise Refused(f"{detail}; move the file away to start anew", field="journal") from None
                self._read_bytes += len(line)
                self._read_lines += 1

    def _append(self, line: bytes) -> None:
        """Write the whole line or nothing, because a partial line would corrupt the next. Raises Refused on failure."""
        try:
            written = os.write(self._fd, line)
            if written == len(line):
                return
            line_start = os.lseek(self._fd, 0, os.SEEK_CUR) - written
            os.ftruncate(self._fd, line_start)
            reason = "no room for a whole line"
        except OSError as error:
            reason = str(error.strerror)
        raise Refused(f"the journal cannot be written: {reason}", field="journal", fix="make room on its disk")

    def close(self) -> None:
        self._close()
