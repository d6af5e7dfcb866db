"""Tells the user of a result with `verify=False` that auditors have since proven false."""

from contextlib import suppress
from functools import partial

from edgora.client.account.session import Session
from edgora.client.keys.trust import Untrusted, hex0x
from edgora.client.network.nodes import ask_several, decode_reply, weak_quorum_size
from edgora.client.network.steps import Flow, Http, Together, UnixTime
from edgora.client.tasks.agreement import validators_agree
from edgora.wire import rest
from edgora.wire.errors import EdgoraError

_EVERY_MS = 5_000
"""A look costs a call one round trip, so few calls make one."""
_KEPT_MS = 3_600_000
"""By then any audit has ended."""
_TIMEOUT_MS = 2_000
_STATES = ("DISPUTED", "REFUNDED")


def look_for_lies(session: Session, *, at_once: bool = False) -> Flow[None]:
    """Raise Untrusted, once, for the results that have lost their audits. Silent nodes raise nothing."""
    unchecked = session.unchecked
    if not unchecked.delivered_ms or session.link.is_offline:
        return
    now_ms = yield UnixTime()
    if not at_once and 0 <= now_ms - unchecked.looked_ms < _EVERY_MS:
        return
    unchecked.looked_ms, proven = now_ms, []
    with suppress(EdgoraError):
        for task, executor in (yield from _suspects(session)).items():
            if (yield from validators_agree(session, task, _has_lost_audit)) and unchecked.delivered_ms.pop(task, 0):
                proven.append((task, executor))
        unchecked.forget_before(now_ms - _KEPT_MS)
    if unchecked.on_lie is not None:
        for lie in proven:
            unchecked.on_lie(lie[0], _false_results(lie))
    elif proven:
        raise _false_results(*proven)


def _suspects(session: Session) -> Flow[dict[bytes, int | None]]:
    """Return the executor of each unchecked result that some node says has lost its audit."""
    found = yield Together([_newest(session, state) for state in _STATES])
    lost = {task.id: task.executor for tasks in found for task in tasks if _has_lost_audit(task)}
    return {task: lost[name] for task in session.unchecked.delivered_ms if lost and (name := hex0x(task)) in lost}


def _newest(session: Session, state: str) -> Flow[list[rest.Task]]:
    """Ask f + 1 nodes, since the liar would keep its own conviction to itself."""
    path = f"/v1/tasks?ue={hex0x(session.wallet.address)}&state={state}&limit=100"
    request, accept = Http("GET", path, timeout_ms=_TIMEOUT_MS), partial(decode_reply, kind=rest.TaskPage)
    urls = list(dict.fromkeys((*session.urls_in_order(), *session.standby)))
    pages = yield from ask_several(
        session, request, accept, enough=weak_quorum_size(session), among=urls, single_pass=True
    )
    return [task for _, page in pages for task in page.items]


def _has_lost_audit(state: rest.Task) -> bool:
    return state.state in _STATES and state.reason is not None and state.reason.code == "LOST_DISPUTE"


def _false_results(*lies: tuple[bytes, int | None]) -> Untrusted:
    named = ", ".join(f"task {hex0x(task)} of server {executor}" for task, executor in lies)
    detail = f"auditors have proven an earlier result false, which costs nothing: {named}"
    return Untrusted(detail, field="result", fix="do not rely on it; compute it again without verify=False")
