"""The rule for a task that ends without a result. `js/tasks/losses.js` is tested against it.

Such a task costs nothing, so its work is sent again, unless another task would end alike or its owner has ruled that out.
"""

from contextlib import suppress
from functools import partial
from itertools import compress

from edgora.client.account.orders import server_url
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import ask_several, decode_reply, weak_quorum_size
from edgora.client.network.steps import Flow, Http, Pause, Together
from edgora.client.tasks.watch import has_ended_empty
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, NoRoute, NotFound

__all__ = ["REPEATS", "blames_source", "confirm_loss", "is_lost", "may_repeat"]

REPEATS = 3
"""How often the same work is sent again with the same limits."""
_LASTING_REASONS = frozenset(("CANCELLED", "BAD_INPUT", "BAD_MODULE", "NOT_REPEATABLE", None))
_CONFIRM_PAUSES_MS = (0, 500, 2_000)
"""Validators may be a block behind the node that has reported the end."""
_CONFIRM_TIMEOUT_MS = 5_000


def may_repeat(deadline: float | None, *, lock: bool = False) -> bool:
    """A repeat would come after the owner's deadline, or lock more money while the first lock is not refunded yet."""
    return deadline is None and not lock


def is_lost(reason: str | None) -> bool:
    """Return whether the ledger's reason for the end is not the work's, so that the same task may succeed."""
    return reason not in _LASTING_REASONS


def blames_source(reason: str | None) -> bool:
    """Return whether the repeat should have another source."""
    return reason in {"EXPIRED", "UNAVAILABLE"}


def confirm_loss(session: Session, task: bytes, *, or_unknown: bool = False) -> Flow[bool]:
    """Return whether f + 1 validators say that a task has ended without a result, or with `or_unknown` do not have it.

    On the word of fewer, a client could pay for the task and for its repeat.
    """

    def agrees(url: str) -> Flow[bool]:
        request = Http("GET", f"/v1/tasks/{hex0x(task)}", timeout_ms=_CONFIRM_TIMEOUT_MS)
        accept = partial(decode_reply, kind=rest.Task)
        try:
            ((_, state),) = yield from ask_several(session, request, accept, among=[url], single_pass=True)
        except EdgoraError as error:
            return or_unknown and isinstance(error, NotFound) and not isinstance(error, NoRoute)
        return has_ended_empty(state)

    trust, _ = session.known()
    signers, agreeing = set(map(hex0x, trust.validators)), set[str]()
    for pause_ms in _CONFIRM_PAUSES_MS:
        yield Pause(pause_ms)
        with suppress(EdgoraError):
            listed = (yield from get_listing(session, CACHE_TTL_MS)).servers
            urls = [url for s in listed if s.signer in signers and (url := server_url(session, s))]
            if not (urls := [url for url in urls if url not in agreeing]):
                break
            agreeing.update(compress(urls, (yield Together([agrees(url) for url in urls]))))
        if len(agreeing) >= weak_quorum_size(session):
            return True
    return False
