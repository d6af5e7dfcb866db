"""What f + 1 validators say about a task, where there is no proof and the word of one node could cost money."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import compress

from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing, published_url, server_url
from edgora.client.keys.trust import hex0x
from edgora.client.network.nearness import ranked
from edgora.client.network.nodes import ask_several, decode_reply, weak_quorum_size
from edgora.client.network.steps import Flow, Http, Pause, Together
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, NoRoute, NotFound

__all__ = ["validators_agree"]

_PAUSES_MS = (0, 500, 2_000)
"""Validators may be a block behind the node that has reported the state."""
_TIMEOUT_MS = 5_000


def validators_agree(
    session: Session, task: bytes, holds: Callable[[rest.Task], bool], *, or_unknown: bool = False
) -> Flow[bool]:
    """With `or_unknown`, one that does not have the task agrees."""

    def agrees(url: str) -> Flow[bool]:
        request = Http("GET", f"/v1/tasks/{hex0x(task)}", timeout_ms=_TIMEOUT_MS)
        accept = partial(decode_reply, kind=rest.Task)
        try:
            ((_, state),) = yield from ask_several(session, request, accept, among=[url], single_pass=True)
        except EdgoraError as error:
            return or_unknown and isinstance(error, NotFound) and not isinstance(error, NoRoute)
        return holds(state)

    def has_enough() -> bool:
        given = agreeing - published  # such a tunnel may lead to a validator that has also answered at its own URL
        return max(len(given), len(agreeing - given)) >= weak_quorum_size(session)

    trust, _ = session.known()
    signers, agreeing, published = set(map(hex0x, trust.validators)), set[str](), set[str]()
    for pause_ms in _PAUSES_MS:
        yield Pause(pause_ms)
        with suppress(EdgoraError):
            listed = (yield from get_listing(session, CACHE_TTL_MS)).servers
            published.update(filter(None, (published_url(session, server) for server in listed)))
            urls = [url for s in listed if s.signer in signers and (url := server_url(session, s))]
            if not (urls := [url for url in urls if url not in agreeing]):
                break
            urls = ranked(urls, session.link.round_trips())
            urls.sort(key=lambda url: url in session.demoted or url in session.overtaken)
            missing = max(1, weak_quorum_size(session) - len(agreeing))
            for group in (urls[:missing], urls[missing:]):  # the nearest usually suffice
                if group and not has_enough():
                    agreeing.update(compress(group, (yield Together([agrees(url) for url in group]))))
        if has_enough():
            return True
    return False
