"""Collects what validators report about a task, until f + 1 of them report the same."""

from collections import Counter
from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial

from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing, published_url, server_url
from edgora.client.keys.trust import hex0x
from edgora.client.network.nearness import ranked
from edgora.client.network.nodes import ask_several, decode_reply, weak_quorum_size
from edgora.client.network.steps import Flow, Http, Pause, Together
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, NoRoute, NotFound

_PAUSES_MS = (0, 500, 2_000)
"""Validators may be a block behind the node that has reported the state."""
_TIMEOUT_MS = 5_000


def agreed_report[T: Hashable](
    session: Session, task: bytes, read: Callable[[rest.Task], T | None], *, if_unknown: T | None = None
) -> Flow[T | None]:
    """Return what `read` finds in the answers of f + 1 validators alike, or None.

    A validator is asked again if `read` returns None. `if_unknown` is the report of one that does not have the task.
    """

    def report_of(url: str) -> Flow[T | None]:
        request = Http("GET", f"/v1/tasks/{hex0x(task)}", timeout_ms=_TIMEOUT_MS)
        accept = partial(decode_reply, kind=rest.Task)
        try:
            ((_, state),) = yield from ask_several(session, request, accept, among=[url], single_pass=True)
        except EdgoraError as error:
            return if_unknown if isinstance(error, NotFound) and not isinstance(error, NoRoute) else None
        return read(state)

    def agreed() -> T | None:
        # A given URL may be a tunnel to a validator that has also answered at its own URL, so each kind counts alone.
        votes = Counter((report, url in published) for url, report in reports.items())
        return next((report for (report, _), count in votes.items() if count >= weak_quorum_size(session)), None)

    trust, _ = session.known()
    signers, published = set(map(hex0x, trust.validators)), set[str]()
    reports: dict[str, T] = {}
    for pause_ms in _PAUSES_MS:
        yield Pause(pause_ms)
        with suppress(EdgoraError):
            listed = (yield from get_listing(session, CACHE_TTL_MS)).servers
            published.update(filter(None, (published_url(session, server) for server in listed)))
            urls = [url for s in listed if s.signer in signers and (url := server_url(session, s))]
            if not (urls := [url for url in urls if url not in reports]):
                break
            urls = ranked(urls, session.link.round_trips())
            urls.sort(key=lambda url: url in session.demoted or url in session.overtaken)
            missing = max(1, weak_quorum_size(session) - len(reports))
            for group in (urls[:missing], urls[missing:]):  # the nearest usually suffice
                if group and agreed() is None:
                    found = yield Together([report_of(url) for url in group])
                    reports.update((url, one) for url, one in zip(group, found, strict=True) if one is not None)
        if (report := agreed()) is not None:
            return report
    return None
