"""Puts a server last for new tasks after a fault, for a time that doubles with each fault (market.md 4).

Only what no user or single source can cause is a fault: filing nothing in the time that the server's own advert allows,
being missed by f + 1 validators, and losing an audit. Any other failure of a stranger, a server that is neither a
validator nor admitted, only keeps it from the next tasks of that user.

A stranger could come back with a new key. So the strangers that have not yet proven themselves share one more standing,
which the faults of all strangers lower.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from edgora.market.model.execution import Execution
from edgora.market.model.records import FirstPay, Standing, Task
from edgora.market.tasks import bans, standstills
from edgora.wire.market import times
from edgora.wire.market.transactions import LiveServer, Offer, OpenTask, Reason

_MINUTE_MS, _HOUR_MS, _DAY_MS = 60_000, 3_600_000, 86_400_000
_FIRST_PERIOD_MS = {"ABSENT": _MINUTE_MS // 2, "LATE": _MINUTE_MS, "LOST_AUDIT": _HOUR_MS}
_MAX_FAULTS = 12
_FORGET_MS = 6 * _HOUR_MS
"""One fault is forgotten for each such time in which a server is not last."""
_PROVING_MS = 10 * _MINUTE_MS
"""A stranger is spared the faults that others commit this long after its first paid result, or later."""
_EXCUSED_FACTOR, _EXCUSED_MS = 2, 10_000


def _lowered(before: Standing | None, cause: str, now_ms: int, began_ms: int, most_ms: int) -> Standing:
    before = before or Standing()
    faults = max(0, before.faults - max(0, now_ms - before.until_ms) // _FORGET_MS)
    is_new = began_ms > before.fault_ms or not faults  # one outage fails all the tasks that a server holds
    faults = min(faults + is_new, _MAX_FAULTS)
    until_ms = now_ms + min(_FIRST_PERIOD_MS[cause] << (faults - 1), most_ms)
    if before.cause == "LOST_AUDIT" and before.until_ms > now_ms:  # a lesser fault must not hide it
        cause = before.cause
    return replace(before, faults=faults, cause=cause, fault_ms=now_ms, until_ms=max(until_ms, before.until_ms))


def count_fault(execution: Execution, server: int, cause: str, began_ms: int) -> None:
    """Put a server last. `began_ms` is when it got the work that it has failed."""
    if not execution.rules.standings:
        return
    state, now_ms = execution.state, execution.now_ms
    state.standings.put(server, _lowered(state.standings.get(server), cause, now_ms, began_ms, _DAY_MS))
    if cause != "ABSENT" and not execution.counts(server):  # an absence is found in seconds, under any key
        state.unproven = _lowered(state.unproven, cause, now_ms, began_ms, _HOUR_MS)


def count_silence(execution: Execution, task: Task) -> None:
    """Note that the executor of a task has filed nothing by one of its timeouts."""
    assert task.executor is not None
    if not standstills.excuses(execution, task):
        avoid_for_user(execution, task)
        # A user's near deadline or early CANCEL can bring a timeout while the server still compiles or sends.
        if execution.now_ms > (task.run.excused_ms or task.assigned_ms + task.expected_ms):
            count_fault(execution, task.executor, "LATE", task.assigned_ms)


def avoid_for_user(execution: Execution, task: Task) -> None:
    """Have the next tasks of this user and source prefer other servers, if a stranger has failed this one."""
    assert task.executor is not None
    if execution.rules.standings and not execution.counts(task.executor):
        bans.note(execution, task, task.executor, "FAILED")


def excused_ms(task: OpenTask | Offer, seller: LiveServer) -> int:
    """How long a server's advert allows it to run a task and send its result."""
    allowed_ms = times.allowed_ms(task.fuel_limit, task.run_ms, 0, seller, seller.cores)
    return allowed_ms + times.transfer_ms(task.output_octets, seller.uplink)


def most_excused_ms(task: OpenTask | Offer, members: Iterable[LiveServer]) -> int:
    """The most of that which is plausible for a stranger. It writes its own advert, and so its own excuse."""
    return _EXCUSED_FACTOR * max((excused_ms(task, member) for member in members), default=0) + _EXCUSED_MS


def note_pay(execution: Execution, server: int) -> None:
    if execution.rules.standings and not execution.counts(server) and server not in execution.state.first_pays:
        execution.state.first_pays.put(server, FirstPay(execution.now_ms))


def is_last(execution: Execution, server: int) -> bool:
    """Whether a server gets only the tasks for which the others have no room."""
    return why_last(execution, server) is not None


def why_last(execution: Execution, server: int) -> Reason | None:
    """Say why a server is last. The numbers are until when, and how many faults count."""
    state = execution.state
    if (own := state.standings.get(server)) is not None and own.until_ms > execution.now_ms:
        return Reason(f"LAST_{own.cause}", "", (own.until_ms, own.faults))
    if (shared := state.unproven) is not None and shared.until_ms > execution.now_ms and not execution.counts(server):
        first_pay = state.first_pays.get(server)
        if first_pay is None or first_pay.at_ms + _PROVING_MS > shared.fault_ms:
            return Reason("LAST_UNPROVEN", "", (shared.until_ms, shared.faults))
    return None
