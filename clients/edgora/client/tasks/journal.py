"""The client's write-ahead journal: one line of JSON for each stage of a task, written before the client acts on it.

The stages are "signed", "accepted", "delivered", and one of `FINAL_STAGES`.

After a crash the client reads the journal and resends the same signed bytes, which the ledger executes only once. It
can then still verify and open the result.

The journal holds no input and no key to an input, but it does hold the secrets that open the results. The file's mode
is therefore 0600.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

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
    """A journal in a file.

    Opening it removes a last line that a crash left incomplete. Any other damage raises Refused.
    """

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.path = path
        try:
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
        except OSError as error:
            raise Refused(f"journal {path}: {error.strerror}", field="journal") from None
        data = path.read_bytes()
        intact_octets = data.rfind(b"\n") + 1  # up to the end of the last complete line
        for number, line in enumerate(data[:intact_octets].splitlines(), 1):
            try:
                entry = msgspec.json.decode(line, type=dict[str, Any])
                task = bytes.fromhex(entry.pop("task")[2:])  # after "0x"
                super().note(task, entry.pop("stage"), entry)
            except (msgspec.DecodeError, KeyError, ValueError, TypeError) as error:
                raise Refused(
                    f"journal {path}, line {number}: {error}; move the file away to start anew", field="journal"
                ) from None
        if intact_octets < len(data):
            os.ftruncate(self._fd, intact_octets)

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        self._append(msgspec.json.encode({"task": "0x" + task.hex(), "stage": stage, **fields}) + b"\n")
        if stage == "signed":  # later stages need no fsync: the nodes can report them again
            os.fsync(self._fd)
        super().note(task, stage, fields)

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
        os.close(self._fd)
