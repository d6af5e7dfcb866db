"""Compares the nodes with each other, and shuns one that is slow, behind, wrong about the time, or withholds results.

All are asked the same at the same moment, so a slow link, a busy platform or the client's own clock counts against none.
It takes f + 1 others to outdo a node, so no liar can draw a client away from the node that its user chose.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import NamedTuple

from edgora.client.network.nodes import SLOW_MS, Nodes, decode_reply, shun_node, weak_quorum_size
from edgora.client.network.refusals import Unreadable
from edgora.client.network.steps import Flow, Http, Now, Pause, Reply, Together
from edgora.wire import rest

MAX_SKEW_MS = 2_000
"""Clocks that differ by less agree."""
_TIMEOUT_MS = 3_000
_SLOWDOWN = 4
_SECOND_LOOK_MS = 1_500
"""A node must be slow again after this pause, or still lack what the others had before it."""
_MISSED_MS = 30_000
"""How long after a delivery every healthy node can still repeat it."""
_INTERVAL_MS, _CLOCK_INTERVAL_MS = 15_000, 120_000


class _Look(NamedTuple):
    """One request to one node, with its times by `Now`."""

    sent_ms: int
    ended_ms: int
    info: rest.Info | None

    def is_far_slower(self, other: "_Look") -> bool:
        most_ms = SLOW_MS + _SLOWDOWN * (other.ended_ms - other.sent_ms)
        return other.info is not None and self.ended_ms - self.sent_ms > most_ms

    def is_behind(self, other: "_Look") -> bool:
        return self.info is not None and other.info is not None and self.info.height < other.info.height

    def is_ahead_in_time(self, other: "_Look") -> bool:
        """Each node may have read its clock at any moment of its request."""
        if self.info is None or other.info is None:
            return False
        return (self.info.time_ms - self.ended_ms) - (other.info.time_ms - other.sent_ms) > MAX_SKEW_MS

    def is_back_in_time(self, other: "_Look") -> bool:
        return other.is_ahead_in_time(self)


def checkup_if_due(nodes: Nodes, now_ms: int) -> Flow[None] | None:
    """Return the flow that looks for slow and lagging nodes, if a request was slow. Nobody need wait for it."""
    while nodes.missed:
        url, (path, missed_ms) = nodes.missed.popitem()
        if now_ms - missed_ms < _MISSED_MS:
            return _ask_again(nodes, url, path)
    if not nodes.was_slow or now_ms < nodes.next_checkup_ms or not _can_compare(nodes):
        return None
    nodes.was_slow, nodes.next_checkup_ms = False, now_ms + _INTERVAL_MS
    return _checkup(nodes)


def _ask_again(nodes: Nodes, url: str, path: str) -> Flow[None]:
    """Shun a node that still has no result, although another has delivered one that a quorum certified."""
    request = Http("GET", f"{url}{path}?attested=true&timeout_ms={_SECOND_LOOK_MS}", headers=nodes.headers)
    outages, reply = nodes.link.outages, (yield request._replace(timeout_ms=_TIMEOUT_MS))
    if isinstance(reply, Reply):
        with suppress(Unreadable):
            if (
                reply.status == HTTPStatus.TOO_MANY_REQUESTS
                or decode_reply(reply, rest.TaskDelivery).result is not None
            ):
                return
    if not nodes.link.was_down_since(outages):
        yield from shun_node(nodes, url, "lacks a result that another node has")


def _checkup(nodes: Nodes) -> Flow[None]:
    outages, first = nodes.link.outages, (yield from _look_at_all(nodes))
    slow = _outdone(nodes, first, first, _Look.is_far_slower)
    if not (slow or _outdone(nodes, first, first, _Look.is_behind)):
        return
    yield Pause(_SECOND_LOOK_MS)
    second = yield from _look_at_all(nodes)
    if nodes.link.was_down_since(outages):
        return
    for url in _outdone(nodes, second, second, _Look.is_far_slower):
        if url in slow:
            yield from shun_node(nodes, url, "is far slower than the others")
    for url in _outdone(nodes, second, first, _Look.is_behind):
        yield from shun_node(nodes, url, "is behind the others")


def check_clocks(nodes: Nodes, *, is_urgent: bool = False) -> Flow[bool]:
    """Shun the nodes whose clocks are wrong, and return whether there is one that was not shunned before."""
    now_ms = yield Now()
    if not _can_compare(nodes) or (now_ms < nodes.next_clock_check_ms and not is_urgent):
        return False
    nodes.next_clock_check_ms, known = now_ms + _CLOCK_INTERVAL_MS, set(nodes.shunned)
    looks = yield from _look_at_all(nodes)
    wrong = _outdone(nodes, looks, looks, _Look.is_ahead_in_time) + _outdone(nodes, looks, looks, _Look.is_back_in_time)
    for url in wrong:
        yield from shun_node(nodes, url, "has a wrong clock")
    return not known.issuperset(wrong)


def _can_compare(nodes: Nodes) -> bool:
    return len(nodes.witnesses()) > 1 and not nodes.link.is_offline


def _outdone(
    nodes: Nodes, looks: Mapping[str, _Look], others: Mapping[str, _Look], is_worse: Callable[[_Look, _Look], bool]
) -> list[str]:
    """Return the nodes that are worse than f + 1 others, or than all if the user allows no more."""
    needed = max(1, min(weak_quorum_size(nodes), len(others) - 1))
    return [
        url
        for url, look in looks.items()
        if nodes.count_distinct({name for name, other in others.items() if is_worse(look, other)}) >= needed
    ]


def _look_at_all(nodes: Nodes) -> Flow[dict[str, _Look]]:
    urls = nodes.witnesses()
    return dict(zip(urls, (yield Together([_look_at(nodes, url) for url in urls])), strict=True))


def _look_at(nodes: Nodes, url: str) -> Flow[_Look]:
    sent_ms, info = (yield Now()), None
    reply = yield Http("GET", f"{url}/v1/info", headers=nodes.headers, timeout_ms=_TIMEOUT_MS)
    ended_ms = yield Now()
    if isinstance(reply, Reply) and reply.status < 300:
        with suppress(Unreadable):
            info = decode_reply(reply, rest.Info)
    return _Look(sent_ms, ended_ms, info)
