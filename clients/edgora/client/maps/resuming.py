"""Where an interrupted map goes on, beyond the tasks that were under way or had results."""

from bisect import bisect_right

from edgora.client.account.session import Session
from edgora.client.maps.memory import Interrupted, units_field
from edgora.client.maps.schedule import Recalled
from edgora.client.maps.sizing import Unit
from edgora.client.network.steps import Flow, ReadJournal, WriteJournal
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.tasks.records import all_with, newest_with
from edgora.client.tasks.ticket import ticket_of

__all__ = ["adopt_released_run", "with_outgrown", "without_old_costs"]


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


def without_old_costs(earlier: Interrupted) -> Interrupted:
    """A map that had ended may be another one with the same first item. Only its tasks that are of use will count."""
    if not any(fields.get("closed") for fields in earlier.entries.values()):
        return earlier
    recalled = [one._replace(reserve=0) if "most" in earlier.entries[one.task] else one for one in earlier.recalled]
    return earlier._replace(recalled=recalled, cost=0, most=0)


def adopt_released_run(session: Session, request: str, key: str, unit: Unit, settling: int) -> Flow[None]:
    """Give the fields of a map to a run that release 8239cc09 has left unfinished.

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
