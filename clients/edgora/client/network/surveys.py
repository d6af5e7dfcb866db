"""Measures the round trips to the nodes that the user gave. Clients do that in the background, while they send work.

No other server is a candidate, because the nearest node becomes the source, which reads the input. A client whose first
node answers within `TIE_MS` measures nothing.
"""

from contextlib import suppress

from edgora.client.network.checkups import checkup_if_due
from edgora.client.network.nearness import TIE_MS, FirstSurvey, ranked, takes_first_place
from edgora.client.network.nodes import Nodes, decode_reply
from edgora.client.network.probes import is_from_node
from edgora.client.network.refusals import Unreadable
from edgora.client.network.steps import Flow, Http, Now, Pause, Reply, Together
from edgora.wire import rest

_INTERVAL_MS = 7_000
_NEAR_INTERVAL_MS = 30_000
"""The interval while the first node is near, or no farther than when it last beat all others."""
_NEAR_FOR_MS = 3_000
"""How long one quick answer shows that a node is near."""
_ROUNDS, _ROUND_PAUSE_MS = 4, 700
"""A node must win so many rounds, so far apart, each against the first node's best round trip in any of them."""
_PROBES = 2
"""The first probe may have to connect."""
_TIMEOUT_MS = 2_000
_LOOK_MS, _MAX_WAIT_MS = 5, 1_000


def survey_if_due(nodes: Nodes, now_ms: int) -> Flow[None] | None:
    """Return the flow that looks for a sick node or a nearer one, if it is time for that and one could exist."""
    if checkup := checkup_if_due(nodes, now_ms):
        return checkup
    if now_ms < nodes.next_survey_ms or not nodes.has_choice or nodes.link.is_offline:
        return None
    if not nodes.next_survey_ms:
        nodes.next_survey_ms, nodes.surveyed_ms = now_ms + _INTERVAL_MS, now_ms
        nodes.first_survey = FirstSurvey(nodes.given, now_ms)
        return _first_survey(nodes, nodes.first_survey)
    if nodes.link.is_busy:  # probes would wait behind its bytes
        return None
    first = nodes.nearest_node
    if _may_stay(nodes, first, now_ms):
        return None
    nodes.next_survey_ms = now_ms + _INTERVAL_MS
    return _survey(nodes, first)


def await_nearest(nodes: Nodes) -> Flow[None]:
    """Wait until a new client knows its nearest node."""
    while (survey := nodes.first_survey) is not None:
        now_ms = yield Now()
        if nodes.link.was_near_since(survey.urls[0], survey.began_ms):
            _end_first_survey(nodes, survey.urls[0])
        elif nearest := survey.nearest(now_ms):
            _end_first_survey(nodes, nearest)
        elif now_ms - survey.began_ms >= _MAX_WAIT_MS:
            _end_first_survey(nodes, survey.best)
        else:
            yield Pause(_LOOK_MS)


def measure(nodes: Nodes, url: str) -> Flow[int | None]:
    """Return a server's round trip, or None if it does not answer as a node of this consortium."""
    samples: list[int] = []
    while len(samples) < _PROBES and min(samples, default=TIE_MS) >= TIE_MS:
        if (ms := (yield from _probe(nodes, url))) is None:
            break
        samples.append(ms)
    return min(samples, default=None)


def _first_survey(nodes: Nodes, survey: FirstSurvey) -> Flow[None]:
    """The client's first request goes to the user's first node, and a quick answer to it spares all probes."""

    def probe(url: str) -> Flow[None]:
        for _ in range(_PROBES):
            survey.asked_ms[url] = yield Now()
            ms = yield from _probe(nodes, url)
            del survey.asked_ms[url]
            if ms is not None:
                survey.samples[url] = [*survey.samples.get(url, ()), ms]
            if ms is None or ms < TIE_MS:
                break
        survey.ended.add(url)

    yield Pause(TIE_MS)
    if nodes.first_survey is survey and not nodes.link.was_near_since(survey.urls[0], survey.began_ms):
        yield Together([probe(url) for url in survey.urls])
    if nodes.first_survey is survey:
        _end_first_survey(nodes, survey.best)


def _end_first_survey(nodes: Nodes, nearest: str) -> None:
    """It had few samples, so the next survey looks at the user's first node again."""
    nodes.first_survey, nodes.surveyed_ms = None, nodes.surveyed_ms - _NEAR_INTERVAL_MS
    nodes.put_first(nearest)


def _may_return(nodes: Nodes, now_ms: int) -> bool:
    return nodes.nearest_node != nodes.given[0] and now_ms - nodes.surveyed_ms >= _NEAR_INTERVAL_MS


def _may_stay(nodes: Nodes, first: str, now_ms: int) -> bool:
    """Whether the first node's latest answers show that no survey is needed."""
    link, since_ms = nodes.link, now_ms - _NEAR_FOR_MS
    if link.steady and link.steady[0] == first and now_ms - nodes.surveyed_ms < _NEAR_INTERVAL_MS:
        return link.steady_ms >= since_ms
    return link.was_near_since(first, since_ms) and not _may_return(nodes, now_ms)


def _survey(nodes: Nodes, first: str) -> Flow[None]:
    given, now_ms = nodes.given, (yield Now())
    if not nodes.link.was_near_since(first, now_ms - _NEAR_FOR_MS):
        yield from measure(nodes, first)
    if _may_stay(nodes, first, now_ms):
        return
    nodes.surveyed_ms, nodes.link.steady, first_ms = now_ms, None, None
    rivals = {url: 0 for url in given if url != first and url not in nodes.demoted}
    for number in range(_ROUNDS):
        if number:
            yield Pause(_ROUND_PAUSE_MS)
        latest_ms, *rivals_ms = yield Together([measure(nodes, url) for url in (first, *rivals)])
        if latest_ms is None or first not in given:  # failover takes care of that
            return
        first_ms = latest_ms if first_ms is None else min(first_ms, latest_ms)
        # A rival is judged by its worst round, so that luck wins nothing.
        worst = {url: max(ms, rivals[url]) for url, ms in zip(rivals, rivals_ms, strict=True) if ms is not None}
        rivals = {
            url: ms
            for url, ms in worst.items()
            if takes_first_place(ms, first_ms, is_listed_earlier=given.index(url) < given.index(first))
        }
        if not rivals:
            nodes.link.steady = None if number else (first, first_ms)
            return
    nodes.put_first(ranked(list(rivals), rivals)[0])


def _probe(nodes: Nodes, url: str) -> Flow[int | None]:
    """The first probe of a given node also asks who it is."""
    is_unknown = url in nodes.given and url not in nodes.identities
    request = Http("GET", f"{url}/v1/{'info' if is_unknown else 'link'}", headers=nodes.headers, timeout_ms=_TIMEOUT_MS)
    began_ms = yield Now()
    reply = yield request
    took_ms: int = (yield Now()) - began_ms
    if not (isinstance(reply, Reply) and is_from_node(request, reply)):
        return None
    if is_unknown:
        with suppress(Unreadable):
            nodes.identify(url, decode_reply(reply, rest.Info))
    if url in nodes.given and not nodes.is_own(url):
        return None
    nodes.overtaken.discard(url)
    return took_ms
