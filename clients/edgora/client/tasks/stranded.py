"""Cancels a task that waits for a dead server, so that its program can be run elsewhere.

The ledger moves a task away from a dead executor only if another server can fetch its input from the source. A task
with files mostly runs at its source, and would wait there until its deadline, in case the server comes back.
"""

from contextlib import suppress

from edgora.client.account.orders import server_url
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing
from edgora.client.keys.trust import unhex
from edgora.client.network.nodes import get
from edgora.client.network.steps import AcquireMutex, Flow, Http, Now, ReleaseMutex, Reply, Tell
from edgora.client.tasks.transactions import post_task_action
from edgora.wire import rest
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Cancel

__all__ = ["cancel_if_stranded", "post_cancel"]

_PROBE_EVERY_MS = 3_000
_PROBE_TIMEOUT_MS = 10_000
"""Long, because a server that is only busy must not lose its run."""
_SILENCE_MS = 15_000
"""A node's restart takes less."""
_CANCEL_LANE = 1


def cancel_if_stranded(session: Session, state: rest.Task) -> Flow[None]:
    """Cancel a task of `session.repeatable` whose server answers neither this client nor another node.

    The same for one that a server has given back, if no other may take it.
    """
    watched = session.repeatable.get(state.id)
    if watched is None or watched.is_given_up or state.state not in {"OPEN", "ASSIGNED"}:
        return
    watched.is_repeat |= state.state == "ASSIGNED"
    is_unwanted = watched.is_repeat and state.reason is not None and state.reason.code == "NOTHING_FITS"
    now_ms = yield Now()
    if now_ms - watched.probed_ms < _PROBE_EVERY_MS:
        return
    watched.probed_ms = now_ms
    server = state.executor if state.state == "ASSIGNED" else state.offer.source
    path = f"/v1/tasks/{state.id}/progress"
    with suppress(EdgoraError):  # the next probe tries again
        platform = yield from get_listing(session, CACHE_TTL_MS)
        url = next((server_url(session, listed) for listed in platform.servers if listed.id == server), None)
        probe = Http("GET", f"{url}{path}", headers=session.headers, timeout_ms=_PROBE_TIMEOUT_MS)
        if not is_unwanted and (url is None or isinstance((yield probe), Reply)):
            watched.silent_since_ms = None
            return
        if watched.silent_since_ms is None:
            watched.silent_since_ms = now_ms
        if now_ms - watched.silent_since_ms < _SILENCE_MS:
            return
        if (yield from get(session, path, rest.TaskProgress)).stage in {"unknown", "waiting"}:
            yield from post_cancel(session, unhex(state.id))
            watched.is_given_up = True
            why = "no other server may take the task over" if is_unwanted else f"server {server} is gone"
            yield Tell("stranded", f"{why}; the task is cancelled, to be run elsewhere")


def post_cancel(session: Session, task: bytes) -> Flow[None]:
    """Cancel a task, without waiting for its executor to stop."""
    yield AcquireMutex()
    try:
        yield from post_task_action(session, "cancel", Kind.CANCEL, Cancel(task), _CANCEL_LANE)
    except EdgoraError:
        yield ReleaseMutex()
        raise
    yield ReleaseMutex()
