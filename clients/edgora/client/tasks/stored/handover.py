"""Results that a program has got, but may not have saved: they are safe only once it closes its client.

A client that has handed over a result has a file in `PATH.open`, and a claim on that file's name. Closing removes both, and
a kill only the claim. So a file without a claim is that of a killed client, whose results an identical call reuses.

Work with fresh random bytes is never noted here: an identical call must get another result (`records.RETURNED`).
"""

import os
import secrets
import shutil
import threading
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from edgora.client.keys.claims import claims_of
from edgora.client.tasks.records import RETENTION_MS
from edgora.client.tasks.stored import table
from edgora.client.tasks.stored.database import Database

RESULTS_KEPT_MS = 7 * 86_400_000
"""Results that nobody has taken up for this long are removed."""
_HELD_MAPS, _HELD_BYTES = 64, 2**30
"""What a client that lives long keeps on disk. Its earlier results can be taken up while the servers have them."""


def results_folder(journal: Path, map_id: str) -> Path:
    return Path(f"{journal}.maps") / map_id


def forget_results(journal: Path) -> None:
    """Remove the results that killed clients have left beside a journal. No client may be using it."""
    for folder in (_markers(journal), results_folder(journal, "")):
        shutil.rmtree(folder, ignore_errors=True)


def is_held(journal: Path, map_id: str) -> bool:
    """Return whether an open client keeps the results of this ended map."""
    return _results_claim(map_id) in claims_of(journal.resolve())


def orphans(database: Database, key: str, now_ms: int) -> Iterator[str]:
    """See `Indexed.orphans`."""
    killed, after = killed_clients(database, now_ms), 0
    query = (
        "SELECT number, map FROM handed WHERE client = ? AND map_key = ? AND number > ? AND until_ms > ? "
        "ORDER BY number LIMIT 1"
    )
    while rows := [row for client in killed for row in database.run(query, (client, key, after, now_ms))]:
        after, map_id = min(rows)
        yield map_id


def killed_clients(database: Database, now_ms: int) -> list[str]:
    """Return those that have left results, and forget the others."""
    killed = []
    for marker in list(_markers(database.journal).glob("*")):
        # In this order: a client that closes removes its file before its claim.
        if marker.name not in claims_of(database.journal) and marker.exists():
            if database.run("SELECT 1 FROM handed WHERE client = ? AND until_ms > ? LIMIT 1", (marker.name, now_ms)):
                killed.append(marker.name)
            else:
                with suppress(OSError):
                    marker.unlink()
    return killed


class _Held(NamedTuple):
    size: int
    since_ms: int


class UnsavedResults:
    """The results that one client has given its program. It also closes when it is dropped, and when Python exits."""

    def __init__(self, database: Database, clock_ms: Callable[[], int]) -> None:
        self._database, self._journal, self._clock_ms = database, database.journal, clock_ms
        self._held: dict[str, _Held] = {}
        self._name, self._pid = "", 0
        self._close: weakref.finalize[..., UnsavedResults] | None = None
        self._is_left = threading.Event()

    def add(self, task: bytes) -> None:
        """Call this before the task's map is noted as closed."""
        database, now_ms = self._database, self._clock_ms()
        with database.transaction():
            record = table.read(database, task)
            if record is None or "map_key" not in record or not record.get("map", "").isalnum():
                return
            self._mark_open()
            map_id = record["map"]
            size = sum(file.stat().st_size for file in results_folder(self._journal, map_id).glob("*"))
            database.run(
                "INSERT INTO handed (map, map_key, client, until_ms) VALUES (?, ?, ?, ?) "
                "ON CONFLICT (map) DO UPDATE SET client = excluded.client, until_ms = excluded.until_ms",
                (map_id, record["map_key"], self._name, now_ms + (RESULTS_KEPT_MS if size else RETENTION_MS)),
            )
            database.run(
                "DELETE FROM handed WHERE number IN (SELECT number FROM handed WHERE until_ms < ? LIMIT 8)", (now_ms,)
            )
            if size:
                claims_of(self._journal).add(_results_claim(map_id))
                self._held[map_id] = _Held(size, now_ms)
                self._make_room()

    def leave(self) -> None:
        """Let closing do only what a kill would do, so that the next client can take the results up."""
        self._is_left.set()

    def close(self) -> None:
        self._pid = 0
        if self._close is not None:
            self._close()

    def _mark_open(self) -> None:
        if self._pid != os.getpid():  # a forked child answers only for its own results
            self._name, self._pid, self._held = secrets.token_hex(12), os.getpid(), {}
            claims_of(self._journal).add(self._name)
            self._close = weakref.finalize(
                self, _close, self._journal, self._name, self._pid, self._held, self._is_left
            )
        _markers(self._journal).mkdir(mode=0o700, exist_ok=True)
        (_markers(self._journal) / self._name).touch(0o600)

    def _make_room(self) -> None:
        held = self._held
        while len(held) > _HELD_MAPS or (len(held) > 1 and sum(one.size for one in held.values()) > _HELD_BYTES):
            oldest = next(iter(held))
            until_ms = held.pop(oldest).since_ms + RETENTION_MS
            self._database.run("UPDATE handed SET until_ms = ? WHERE map = ?", (until_ms, oldest))
            _remove_results(self._journal, oldest)


def _close(journal: Path, name: str, pid: int, held: dict[str, _Held], is_left: threading.Event) -> None:
    """The garbage collector may call this inside a transaction, so it leaves the database alone."""
    if pid != os.getpid():
        return
    if is_left.is_set():
        for claim in (name, *map(_results_claim, held)):
            claims_of(journal).discard(claim)
    else:
        with suppress(OSError):
            (_markers(journal) / name).unlink()
        claims_of(journal).discard(name)
        for map_id in list(held):
            _remove_results(journal, map_id)


def _remove_results(journal: Path, map_id: str) -> None:
    shutil.rmtree(results_folder(journal, map_id), ignore_errors=True)
    claims_of(journal).discard(_results_claim(map_id))


def _markers(journal: Path) -> Path:
    return Path(f"{journal}.open")


def _results_claim(map_id: str) -> str:
    return f"results of {map_id}"
