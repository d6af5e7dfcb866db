"""Which records the journal forgets (limits.md#what-a-client-keeps).

The attempts of a map or a run go together or not at all: a part of them would look like work that was interrupted.
"""

from edgora.client.tasks.records import holds_money, is_under_way
from edgora.client.tasks.stored import table
from edgora.client.tasks.stored.database import Database
from edgora.client.tasks.stored.handover import results_folder

_KEPT_MS = 30 * 86_400_000
_PAUSE_MS = 60_000
_LOOKS = 3
"""For each new task. So old records go faster than new ones come, and no call pays for a backlog."""


def forget_some(database: Database, now_ms: int) -> int:
    """Remove a few of the records that are due, inside a transaction. Those that must stay are due again later.

    Return when to look again.
    """
    due_ms = now_ms - _KEPT_MS
    oldest = "SELECT task, map, run FROM tasks WHERE touched_ms < ? ORDER BY touched_ms LIMIT 1"
    for _ in range(_LOOKS):
        if not (rows := database.run(oldest, (due_ms,))):
            return now_ms + _PAUSE_MS
        ((task, map_id, run),) = rows
        together, name = ("map = ?", map_id) if map_id else ("run = ?", run) if run else ("task = ?", task)
        ((touched_ms,),) = database.run(f"SELECT max(touched_ms) FROM tasks WHERE {together}", (name,))
        if touched_ms < due_ms and _is_needed(database, together, name, map_id):
            touched_ms = now_ms
        if touched_ms < due_ms:
            database.run(f"DELETE FROM tasks WHERE {together}", (name,))
            database.run("DELETE FROM open_maps WHERE map = ?", (map_id,))
        else:
            database.run(f"UPDATE tasks SET touched_ms = ? WHERE {together}", (touched_ms, name))
    return now_ms


def _is_needed(database: Database, together: str, name: object, map_id: str | None) -> bool:
    is_open, is_closed = False, False
    for _, record in table.newest_first(database, together, (name,)):
        if holds_money(record):
            return True
        is_open |= is_under_way(record)
        is_closed |= record.get("closed") is True
    has_results = map_id is not None and map_id.isalnum() and results_folder(database.journal, map_id[:64]).exists()
    return (is_open or has_results) and not is_closed
