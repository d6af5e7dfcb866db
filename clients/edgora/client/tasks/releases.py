"""Keeps a client from paying again for work that another release has left unfinished.

Equal work is recognised by a digest of what is sent and of its limits. Another release sends other code with a function,
and may have other defaults, so its digest can differ although the user asks for the same. Only the name then tells, and
a name is too little to take a result by. So the user has to decide.
"""

from edgora.client.account.session import Session
from edgora.client.keys.trust import hex0x
from edgora.client.network.steps import Flow, ReadJournal, WriteJournal
from edgora.client.tasks.records import RELEASE, SHARED, Entries, Indexed, Record, all_with, is_closed, work_name
from edgora.wire.errors import Refused


def refuse_second_payment(session: Session, name: str, key: str, *, may_share: bool, is_fresh: bool) -> Flow[None]:
    """Raise Refused if work that has found no interrupted map of its `key` may be what another release has begun."""
    entries = yield ReadJournal()
    found = _leftovers(session, entries, {name, SHARED} if may_share else {name})
    if is_fresh:  # it would not take up a result that was returned, so it does not pay twice for one
        ended = {one for one in {record["map"] for _, record in found} if is_closed(all_with(entries, "map", one))}
        found = [(task, record) for task, record in found if record["map"] not in ended]
    if not found or any(key in str(record.get("shares", "")) for _, record in found):  # it has its place in that task
        return
    task, record = found[-1]
    release = record.get("edgora_release", "before 0.10.0")
    detail = (
        f"Edgora {release} has left task {hex0x(task)} of {work_name(record) or 'several calls'} unfinished. "
        "This call cannot take it up, and might pay for the same work again"
    )
    fix = (
        "finish it with that release; unless it is a function, the same limits do too. "
        f"To pay again, give it up with `edgora tasks cancel {hex0x(task)}` or Client.cancel"
    )
    raise Refused(detail, field="journal", fix=fix)


def give_up_leftovers(session: Session, task: bytes) -> Flow[bool]:
    """If a task is a reason for that refusal, end it for all work of its name, and return True."""
    entries = yield ReadJournal()
    found = dict(_leftovers(session, entries, {work_name(entries.get(task, {}))}))
    if task not in found:
        return False
    for one in {record["map"]: one for one, record in found.items()}.values():
        yield WriteJournal(one, found[one]["stage"], RELEASE)
    return True


def _leftovers(session: Session, entries: Entries, names: set[str]) -> list[tuple[bytes, Record]]:
    genesis_id = hex0x(session.known()[0].id)
    return [
        (task, record)
        for task, record in (entries.leftovers(names) if isinstance(entries, Indexed) else ())
        if record["genesis_id"] == genesis_id and record["map"] not in session.open_runs
    ]
