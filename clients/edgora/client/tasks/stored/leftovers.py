"""Finds the paid work that another release has left unfinished (`tasks.releases`)."""

import msgspec

from edgora.client.tasks.records import RELEASE, Record, kept_until_ms, work_name
from edgora.client.tasks.stored import table
from edgora.client.tasks.stored.database import Database
from edgora.client.tasks.stored.handover import killed_clients, results_folder

_MARK = msgspec.json.encode(RELEASE).decode().strip("{}")
"""As it stands in a row's remarks."""


class Leftovers:
    def __init__(self, database: Database) -> None:
        self._database = database
        self._names: set[str] | None = None
        """Those that the last search found. Every call asks, and there are none in most journals."""

    def named(self, names: set[str], now_ms: int) -> list[tuple[bytes, Record]]:
        """See `Indexed.leftovers`."""
        if self._names is not None and self._names.isdisjoint(names):
            return []
        found = [(task, record) for task, record in self._of_others(now_ms) if self._is_of_use(task, record, now_ms)]
        self._names = {work_name(record) for _, record in found}
        return [(task, record) for task, record in found if work_name(record) in names]

    def _of_others(self, now_ms: int) -> list[tuple[bytes, Record]]:
        killed = killed_clients(self._database, now_ms)
        clause = f"""WHERE map IN (
            SELECT map FROM (
                SELECT map FROM open_maps
                UNION SELECT map FROM handed WHERE client IN ({", ".join("?" * len(killed))}) AND until_ms > ?
            ) AS unfinished
            WHERE NOT EXISTS (SELECT 1 FROM tasks WHERE map = unfinished.map AND instr(remarks, ?))
        )"""
        return table.select(self._database, clause, (*killed, now_ms, _MARK))

    def _is_of_use(self, task: bytes, record: Record, now_ms: int) -> bool:
        """Whether it may have a result that can still be had."""
        if record["stage"] in {"refused", "refunded"} or ":0:" in record.get("units", ""):
            return False
        kept = results_folder(self._database.journal, record["map"][:64]) / task.hex()
        return now_ms < kept_until_ms(record) or (record["map"].isalnum() and kept.exists())
