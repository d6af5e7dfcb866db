"""The client's write-ahead journal: a record for each task, whose every stage is written before the client acts on it.

The stages are "signed", "accepted", "delivered", and one of `FINAL_STAGES`. A task that is paid by a lock begins with
"locking".

After a crash the client reads the journal and resends the same signed bytes, which the ledger executes only once. It
can then still verify and open the result.

The journal holds no input and no key to an input, but it does hold the secrets that open the results. Its files' mode
is therefore 0600.
"""

import os
import time
from collections.abc import Container, Iterator, Mapping
from pathlib import Path
from typing import Any, cast

from edgora.client.tasks.records import FINAL_STAGES, RETURNED, Entries, Indexed, Key, Record, stage_after
from edgora.client.tasks.stored import table
from edgora.client.tasks.stored.database import Database
from edgora.client.tasks.stored.handover import UnsavedResults, orphans
from edgora.client.tasks.stored.leftovers import Leftovers
from edgora.client.tasks.stored.lines import Lines
from edgora.client.tasks.stored.retention import forget_some

__all__ = ["FINAL_STAGES", "Journal", "MemoryJournal"]


class MemoryJournal:
    """A journal in memory, which is lost when the process ends."""

    def __init__(self) -> None:
        self._tasks: dict[bytes, dict[str, Any]] = {}

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        """Record that a task has reached `stage`, and add `fields` to those noted earlier."""
        stage = stage_after(self._tasks.get(task), stage)
        self._tasks.setdefault(task, {}).update(fields, stage=stage)

    def task(self, task: bytes) -> dict[str, Any] | None:
        """Return the newest value of each field noted for a task, including `stage`. None for an unknown task."""
        return self._tasks.get(task)

    def tasks(self) -> dict[bytes, dict[str, Any]]:
        """Return the fields of every task, oldest task first."""
        return dict(self._tasks)

    def entries(self) -> Entries:
        """Like `tasks`, to search with the functions of `records`."""
        return cast("Entries", self.tasks())

    def forget(self, task: bytes) -> None:
        """Free the memory of one task. A journal on disk keeps it."""
        self._tasks.pop(task, None)

    def trim(self, kept: int, in_use: Container[bytes] = ()) -> None:
        """Free the memory of all tasks but those in use and the newest `kept` others."""
        for task in [task for task in reversed(self._tasks) if task not in in_use][kept:]:
            del self._tasks[task]


class Journal(MemoryJournal):
    """A journal in the database `PATH.sqlite`, which several processes may use at once. Each sees what the others note.

    It takes over what earlier releases note in `PATH` itself, and keeps an ended task for 30 days. Damage raises Refused.
    """

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.path = Path(path)
        self._database = Database(Path(os.path.realpath(path)), table.prepare)
        self._forgets_ms = 0
        self._lines, self._leftovers = Lines(self._database), Leftovers(self._database)
        self._up_to_date()

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        database, now_ms = self._up_to_date(), _unix_ms()
        is_new = stage in {"locking", "signed"}
        # The nodes can report later stages again, but not that a caller has got the result.
        with database.transaction(flush=is_new or RETURNED.items() <= fields.items()):
            table.write(database, task, {**fields, "stage": stage}, now_ms)
            if is_new and now_ms >= self._forgets_ms:
                self._forgets_ms = forget_some(database, now_ms)

    def task(self, task: bytes) -> dict[str, Any] | None:
        return cast("dict[str, Any] | None", table.read(self._up_to_date(), task))

    def tasks(self) -> dict[bytes, dict[str, Any]]:
        return {task: dict(record) for task, record in table.select(self._up_to_date(), "ORDER BY number")}

    def entries(self) -> Entries:
        return _Stored(self._up_to_date(), self._leftovers)

    def handover(self) -> UnsavedResults:
        """Return the place where one more client notes which results it has handed to its program."""
        return UnsavedResults(self._database, _unix_ms)

    def close(self) -> None:
        self._database.close()

    def _up_to_date(self) -> Database:
        self._lines.catch_up(_unix_ms())
        return self._database


class _Stored(Indexed):
    def __init__(self, database: Database, leftovers: Leftovers) -> None:
        self._database, self._leftovers = database, leftovers

    def __getitem__(self, task: bytes) -> Record:
        if (record := table.read(self._database, task)) is None:
            raise KeyError(task)
        return record

    def __len__(self) -> int:
        return int(self._database.run("SELECT count(*) FROM tasks")[0][0])

    def __iter__(self) -> Iterator[bytes]:
        return (task for (task,) in self._database.run("SELECT task FROM tasks ORDER BY number"))

    def __reversed__(self) -> Iterator[bytes]:
        return (task for task, _ in table.newest_first(self._database))

    def newest_with(self, field: Key, value: str) -> Iterator[tuple[bytes, Record]]:
        return table.newest_first(self._database, f"[{field}] = ?", (value,))

    def unfinished(self, now_ms: int) -> list[tuple[bytes, Record]]:
        # Left to itself, SQLite may read the whole table to save the sorting.
        clause = "INDEXED BY tasks_by_unfinished_until_ms WHERE unfinished_until_ms > ? ORDER BY number"
        return table.select(self._database, clause, (now_ms,))

    def open_maps(self, key: str) -> list[str]:
        return [
            row[0] for row in self._database.run("SELECT map FROM open_maps WHERE map_key = ? ORDER BY number", (key,))
        ]

    def orphans(self, key: str) -> Iterator[str]:
        return orphans(self._database, key, _unix_ms())

    def leftovers(self, names: set[str]) -> list[tuple[bytes, Record]]:
        return self._leftovers.named(names, _unix_ms())


def _unix_ms() -> int:
    return time.time_ns() // 1_000_000
