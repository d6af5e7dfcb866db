"""Finds the interrupted operations for which the journal has a task, whether their own or a shared one."""

from collections.abc import Iterable
from hashlib import sha256
from itertools import chain, islice

from edgora.client.sharing.task import MAP_KEY, listed_shares
from edgora.client.tasks.journal import Journal
from edgora.client.tasks.records import all_with, newest_with, open_maps

_ENDED_SHARED_TASKS = 4_096
"""How many are searched, since their calls have no index. Soon after one ends, each call ends or signs another task."""


def bills_with_tasks(journal: Journal, names: Iterable[str]) -> set[str]:
    """Return those names of interrupted `NamedBill`s for which a task was signed."""
    entries = journal.entries()
    by_key = {sha256(f"bill {name}".encode()).hexdigest()[:32]: name for name in names}  # a `Driver`'s `map_key`
    signed = {key for key in by_key if any(newest_with(entries, "map_key", key))}
    if len(signed) < len(by_key):
        unfinished = (all_with(entries, "map", map_id) for map_id in open_maps(entries, MAP_KEY))
        for _, fields in chain(islice(newest_with(entries, "map_key", MAP_KEY), _ENDED_SHARED_TASKS), *unfinished):
            signed.update(key for key, _ in listed_shares(str(fields.get("shares", ""))))
    return {name for key, name in by_key.items() if key in signed}
