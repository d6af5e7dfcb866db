"""What a map leaves in the journal and beside it, so that an equal map goes on where it was interrupted.

The journal entry of an attempt has these fields beside a ticket's:

    map, map_key   the id of the map, and a digest of its work and its first unit
    units          "START:COUNT:DIGEST" of the attempt's units; once it has ended, of those that it finished
    cost, most     once it has ended: its cost, and the most that this can come to
    raised         like `units`, for an attempt that has met a limit (`resuming`)
    closed         on one attempt, once the map has run to its end

Servers keep a result for an hour, and a map may take days. So results are kept in a folder beside the journal's file.
"""

import os
import shutil
import time
from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import starmap
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from edgora.client.keys.claims import Claims
from edgora.client.keys.trust import salted_digest
from edgora.client.maps.schedule import Recalled
from edgora.client.maps.sizing import Unit
from edgora.client.programs.earlier_packs import pack_name
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.records import Entries, Indexed, Record, all_with, open_maps
from edgora.client.tasks.stored.handover import RESULTS_KEPT_MS, is_held, results_folder
from edgora.client.tasks.ticket import Ticket, ticket_of
from edgora.wire.errors import Refused

__all__ = ["Interrupted", "ResultFolder", "interrupted_map", "interrupted_maps", "is_dropped", "recall", "units_field"]


def units_field(start: int, units: Sequence[Unit]) -> str:
    return pack_name(start, [unit.digest for unit in units])


def is_dropped(fields: Mapping[str, Any]) -> bool:
    """Return whether a task is an attempt of a map that has ended, and is the result of no unit."""
    return ":0:" in fields.get("units", "")


class Interrupted(NamedTuple):
    id: str
    recalled: Sequence[Recalled]
    entries: Mapping[bytes, Mapping[str, Any]]
    """Of all its attempts."""
    cost: int
    most: int
    """Both are for the attempts that are not recalled."""


def interrupted_map(entries: Entries, key: str, genesis_id: str, running: Claims) -> Interrupted | None:
    """Return the map with this key that is to go on, if there is one that is not among those `running`.

    A program that was killed makes its calls again in their order. So the maps that it had ended come first, and then
    the others, oldest first.
    """
    return next(starmap(recall, interrupted_maps(entries, key, genesis_id, running)), None)


def interrupted_maps(
    entries: Entries, key: str, genesis_id: str, running: Claims
) -> Iterator[tuple[str, Mapping[bytes, Record]]]:
    """Yield the id and the entries of each such map, in that order."""
    for map_id in entries.orphans(key) if isinstance(entries, Indexed) else ():
        own = {} if map_id in running else dict(all_with(entries, "map", map_id))
        if any(fields["genesis_id"] == genesis_id for fields in own.values()):
            yield map_id, own
    for map_id in open_maps(entries, key):
        own = {} if map_id in running else dict(all_with(entries, "map", map_id))
        is_closed = any(fields.get("closed") for fields in own.values())  # another process may just have ended it
        if not is_closed and any(fields["genesis_id"] == genesis_id for fields in own.values()):
            yield map_id, own


def recall(map_id: str, own: Mapping[bytes, Record]) -> Interrupted:
    recalled: list[Recalled] = []
    spans: list[tuple[int, ...]] = []
    cost = most = 0
    # Finished spans go first, and among the others the newest: they may be cut differently from older ones.
    for task, fields in sorted(own.items(), key=lambda entry: "most" in entry[1])[::-1]:
        if fields["stage"] == "refused":
            continue
        start, count = map(int, fields["units"].split(":")[:2])
        offer, has_ended = ticket_of(task, dict(fields)).offer, "most" in fields
        reserve = int(fields["most"] if has_ended else fields["reserve"])
        span = (start, start + count, has_ended)
        at = bisect_left(spans, (start,))
        is_copy = not has_ended and spans[at : at + 1] == [span]
        is_free = (at == 0 or spans[at - 1][1] <= start) and (at == len(spans) or spans[at][0] >= start + count)
        if count and (is_free or is_copy):
            spans.insert(at, span)
            rung = AttemptLimits.of(offer)
            recalled.append(Recalled(start, start + count, rung, reserve, task))
        else:
            cost, most = cost + int(fields.get("cost", 0)), most + reserve
    return Interrupted(map_id, recalled, own, cost, most)


class ResultFolder:
    """The verified results of one map, a file for each task. Only its owner may read it. Every method blocks."""

    def __init__(self, journal: Path, map_id: str) -> None:
        self._journal, self._folder = journal, results_folder(journal, map_id)

    def keep(self, delivery: Delivery) -> None:
        """Raises Refused if the disk is full."""
        path = self._folder / delivery.task.hex()
        try:
            for folder in (self._folder.parent, self._folder):
                folder.mkdir(mode=0o700, exist_ok=True)
            with open(path, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
                file.write(msgspec.json.encode(replace(delivery, output=b"")) + b"\n")
                file.write(delivery.output)
        except OSError as error:
            detail = f"a result cannot be kept in {self._folder}: {error.strerror}"
            raise Refused(detail, field="journal", fix="free some space on its disk, and run the same again") from None

    def read(self, ticket: Ticket) -> Delivery | None:
        """Return None for a result that is missing, or that a crash has left incomplete."""
        with suppress(OSError, msgspec.DecodeError), (self._folder / ticket.task.hex()).open("rb") as file:
            delivery = replace(msgspec.json.decode(file.readline(), type=Delivery), output=file.read())
            if salted_digest(ticket.salt, delivery.code, delivery.output) == delivery.certified.result_digest:
                return delivery
        return None

    def remove(self) -> None:
        """Remove this map's results, unless its client does when it closes, and those that were given up long ago."""
        if not is_held(self._journal, self._folder.name):
            shutil.rmtree(self._folder, ignore_errors=True)
        with suppress(OSError):
            for other in list(self._folder.parent.iterdir()):
                if time.time() - other.stat().st_mtime > RESULTS_KEPT_MS / 1000:
                    shutil.rmtree(other, ignore_errors=True)
