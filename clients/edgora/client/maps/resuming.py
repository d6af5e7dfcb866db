"""Resuming a map: what it leaves in the journal and beside it, so that an identical map goes on from there.

The journal entry of an attempt has these fields beside a ticket's:

    map, map_key   the id of the map, and a digest of its work and its first unit
    edgora_release the version of the client that has signed it (`tasks.releases`)
    units          "START:COUNT:DIGEST" of the attempt's units; once it has ended, of those that it finished
    cost, most     once it has ended: its cost, and the most that this can come to
    raised         like `units`, for an attempt that has met a limit
    closed         on one attempt, once the map has run to its end
    returned       beside `closed`, if its results had fresh random bytes, and so serve no other map

Servers keep a result for an hour, and a map may take days. So results are kept in a folder beside the journal's file.
"""

import os
import shutil
import time
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from edgora.client.account.session import Session
from edgora.client.keys.claims import Claims
from edgora.client.keys.trust import salted_digest
from edgora.client.maps.schedule import Recalled
from edgora.client.maps.sizing import Unit
from edgora.client.network.steps import Flow, ReadJournal, WriteJournal
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.records import Entries, Indexed, Record, all_with, is_closed, newest_with, open_maps
from edgora.client.tasks.stored.database import writing
from edgora.client.tasks.stored.handover import RESULTS_KEPT_MS, is_held, results_folder
from edgora.client.tasks.ticket import Ticket, ticket_of
from edgora.foundation.decoding import prepared


def units_field(start: int, units: Sequence[Unit]) -> str:
    return f"{start}:{len(units)}:{sha256(b''.join(unit.digest for unit in units)).hexdigest()[:32]}"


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

    def without_old_costs(self) -> "Interrupted":
        """A map that had ended may be another one with the same first item. Only its tasks that are of use will count."""
        if not is_closed(self.entries.items()):
            return self
        recalled = [one._replace(reserve=0) if "most" in self.entries[one.task] else one for one in self.recalled]
        return self._replace(recalled=recalled, cost=0, most=0)


def claim_interrupted(
    entries: Entries, key: str, genesis_id: str, running: Claims, *, is_fresh: bool = False
) -> Iterator[Interrupted]:
    """Yield each map with this key that is to go on, after adding it to those `running`.

    A program that was killed makes its calls again in their order. So the maps that it had ended come first, unless the
    work `is_fresh`, and then the others, oldest first.
    """
    orphans = entries.orphans(key) if isinstance(entries, Indexed) and not is_fresh else ()
    for map_ids, may_be_closed in ((orphans, True), (open_maps(entries, key), False)):
        for map_id in map_ids:
            if running.take(map_id):  # before it is read, since until then another process may end it
                own = all_with(entries, "map", map_id)
                if any(one["genesis_id"] == genesis_id for _, one in own) and (may_be_closed or not is_closed(own)):
                    yield recall(map_id, dict(own))
                else:
                    running.discard(map_id)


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


def with_outgrown(earlier: Interrupted) -> Interrupted:
    """Also recall each attempt that has met a limit and has no successor, so that no limit is paid for twice.

    Its entry names its one unit in `raised`.
    """
    newest = {int(f["raised"].split(":")[0]): task for task, f in earlier.entries.items() if f.get("raised")}
    spans, outgrown = sorted(earlier.recalled), []
    entries, cost, most = dict(earlier.entries), earlier.cost, earlier.most
    for start, task in newest.items():
        before = bisect_right(spans, start, key=lambda span: span.start)
        if not before or spans[before - 1].end <= start:
            fields = entries[task] = {**entries[task], "units": entries[task]["raised"]}
            rung = AttemptLimits.of(ticket_of(task, fields).offer)
            outgrown.append(Recalled(start, start + 1, rung, int(fields["most"]), task))
            cost, most = cost - int(fields["cost"]), most - int(fields["most"])
    return Interrupted(earlier.id, [*spans, *outgrown], entries, cost, most)


def adopt_released_run(session: Session, request: str, key: str, unit: Unit, settling: int) -> Flow[None]:
    """Give the fields of a map to a run that release 0.2.0 has left unfinished.

    Its attempts have the `request`, and in `spent` the most that those before can have cost. The last is written last,
    so that this begins again if it is interrupted.
    """
    entries = yield ReadJournal()
    _, last = next(newest_with(entries, "request", request), (b"", None))
    if last is None or "map" in last or last.get("closed") or last["run"] in session.open_runs:
        return
    attempts = all_with(entries, "run", last["run"])
    for number, (task, fields) in enumerate(attempts, 1):
        reserve = ticket_of(task, dict(fields)).offer.max_cost + settling
        added = {"map": last["run"], "map_key": key, "units": units_field(0, [unit]), "reserve": str(reserve)}
        if number < len(attempts):
            most = int(attempts[number][1]["spent"]) - int(fields["spent"])
            added |= {"units": units_field(0, ()), "cost": fields.get("cost_wei", "0"), "most": str(most)}
        yield WriteJournal(task, fields["stage"], added)


class ResultFolder:
    """The verified results of one map, a file for each task. Only its owner may read it. Every method blocks."""

    def __init__(self, journal: Path, map_id: str) -> None:
        self._journal, self._folder = journal, results_folder(journal, map_id)

    def keep(self, delivery: Delivery) -> None:
        """Raises DiskFull."""
        path = self._folder / delivery.task.hex()
        with writing(f"a result cannot be kept in {self._folder}", "journal"):
            for folder in (self._folder.parent, self._folder):
                folder.mkdir(mode=0o700, exist_ok=True)
            with open(path, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
                file.write(msgspec.json.encode(replace(delivery, output=b"")) + b"\n")
                file.write(delivery.output)

    def read(self, ticket: Ticket) -> Delivery | None:
        """Return None for a result that is missing, or that a crash has left incomplete."""
        with suppress(OSError, msgspec.DecodeError), (self._folder / ticket.task.hex()).open("rb") as file:
            delivery = replace(msgspec.json.decode(file.readline(), type=prepared(Delivery)), output=file.read())
            if salted_digest(ticket.salt, delivery.code, delivery.output) == delivery.certified.result_digest:
                return delivery
        return None

    def remove(self) -> None:
        """Remove this map's results, unless its client does when it closes, and those that were given up long ago."""
        if not is_held(self._journal, self._folder.name):
            shutil.rmtree(self._folder, ignore_errors=True)
        _remove_old(self._folder.parent, time.time() // 3600)


@lru_cache(16)
def _remove_old(maps: Path, _hour: float) -> None:
    """Each call ends here, so the cache lets a folder be searched only once an hour."""
    with suppress(OSError):
        for other in list(maps.iterdir()):
            if time.time() - other.stat().st_mtime > RESULTS_KEPT_MS / 1000:
                shutil.rmtree(other, ignore_errors=True)
