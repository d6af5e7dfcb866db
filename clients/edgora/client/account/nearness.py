"""Measures which of the nodes that the user gave is nearest. Clients do that in the background, while they send work.

No other server is a candidate, because the nearest node becomes the source, which reads the input.
"""

from edgora.client.account.session import Session, server_url
from edgora.client.network.checkups import checkup_if_due
from edgora.client.network.outages import probe
from edgora.client.network.steps import Flow, Now, Pause, Together

__all__ = ["survey_if_due"]

_INTERVAL_MS = 30_000
_ROUNDS, _ROUND_PAUSE_MS = 3, 2_000
"""A node must be clearly nearer in so many rounds, so far apart."""
_MIN_GAIN_MS = 30
"""A node is clearly nearer if it saves this much, and a third of the round trip."""


def survey_if_due(session: Session, now_ms: int) -> Flow[None] | None:
    """Return the flow that looks for a sick node or a nearer one, if it is time for that and one could exist."""
    if not session.is_closing and (checkup := checkup_if_due(session, now_ms)):
        return checkup
    link = session.link
    if now_ms < session.next_survey_ms or not session.last_accepted_ms or link.is_offline or session.is_closing:
        return None
    if link.round_trip_ms(session.nearest_node) < _MIN_GAIN_MS or not (others := _candidates(session)):
        return None
    session.next_survey_ms = now_ms + _INTERVAL_MS
    return _survey(session, others)


def _candidates(session: Session) -> list[str]:
    servers = session.listing.servers if session.listing else ()
    sources = {server_url(session, server) for server in servers if server.live and not server.last}
    excluded = {session.nearest_node, *session.enlisted, *session.demoted}
    return [url for url in session.nodes if url in sources and url not in excluded]


def _survey(session: Session, others: list[str]) -> Flow[None]:
    current = session.nearest_node
    for number in range(_ROUNDS):
        if number:
            yield Pause(_ROUND_PAUSE_MS)
        current_ms, *others_ms = yield Together([_round_trip_ms(url) for url in (current, *others)])
        if current_ms is None:  # failover takes care of that
            return
        most_ms = current_ms - max(_MIN_GAIN_MS, current_ms // 3)
        nearer = sorted(
            (ms, url) for ms, url in zip(others_ms, others, strict=True) if ms is not None and ms <= most_ms
        )
        if not (others := [url for _, url in nearer]):
            return
    session.measured_nearest = others[0]


def _round_trip_ms(server: str) -> Flow[int | None]:
    """Return the shorter of two probes, since the first may have to connect. None if the server does not answer."""
    samples: list[int] = []
    for _ in range(2):
        began_ms = yield Now()
        if not (yield from probe(server)):
            return None
        samples.append((yield Now()) - began_ms)
    return min(samples)
