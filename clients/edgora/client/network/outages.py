"""Lets a flow wait while the client is offline, and go on where it stopped.

A request that meets an outage is sent again once a node answers. The flow sees only that second answer, so it blames no
server and drops no cache. This is safe because all of a client's requests are idempotent.
"""

from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from edgora.client.network.nodes import PROBE_TIMEOUT_MS, SILENCE_MESSAGE, Nodes
from edgora.client.network.probes import is_from_node, probe_of
from edgora.client.network.steps import (
    AcquireMutex,
    Flow,
    Http,
    Interrupted,
    LinkDown,
    Now,
    Pause,
    Race,
    Reply,
    Tell,
    TimeOnline,
    Together,
    Unreachable,
)
from edgora.wire.errors import NoAnswer

MAX_OFFLINE_MS = 600_000
"""How long one outage is waited for. A platform that is gone for good looks the same."""
_POLL_MS = 250
_MAX_PROBE_PAUSE_MS = 5_000
_MAX_REPEATS = 20
"""How often one request is repeated. It may be what takes the link or the only node down."""


def through_outages[T](
    nodes: Nodes, flow: Flow[T], patience_ms: int | None = None, is_wanted: Callable[[], bool] = lambda: True
) -> Flow[T]:
    """Run a flow, and wait whenever the client is offline.

    patience_ms: The user's own timeout for each wait, in which time offline counts. The flow's defaults leave it out.
    is_wanted: Once this returns False, nothing more is awaited or repeated.
    """
    return _Waiter(nodes, patience_ms, is_wanted).run(flow)


def probe(server: str) -> Flow[bool]:
    """Return whether a server answers as a node. If not, the link's record then says whether any other does."""
    request = probe_of(server, PROBE_TIMEOUT_MS)
    return is_from_node(request, (yield request))


@dataclass(slots=True)
class _Waiter:
    nodes: Nodes
    patience_ms: int | None
    is_wanted: Callable[[], bool]
    given_up_on: int | None = None
    """The number of the outage that has outlasted the patience."""

    def run[T](self, flow: Flow[T]) -> Flow[T]:
        answer: Any = None
        with closing(flow):
            while True:
                try:
                    step = flow.send(answer)
                    # The flow that holds the mutex may be waiting for the link with more patience than this one has.
                    while isinstance(step, AcquireMutex) and not (yield from self._wait_until_online()):
                        step = flow.throw(NoAnswer(f"no node answers: {self.nodes.link.cause}", field="node"))
                except StopIteration as end:
                    result: T = end.value
                    return result
                match step:
                    case Http() | Race():
                        answer = yield from self._send(step)
                    case Together(flows):
                        answer = yield Together([self.run(each) for each in flows])
                    case TimeOnline() if self.patience_ms is None and self.given_up_on is None:
                        now_ms = yield Now()
                        answer = now_ms - self.nodes.link.offline_ms(now_ms)
                    case _:
                        answer = yield step

    def _send(self, step: Http | Race) -> Flow[Any]:
        answer, was_interrupted = (yield step), False
        for _ in range(_MAX_REPEATS):
            failures = _failures(answer)
            if LinkDown in failures:
                repeats = yield from self._wait_until_online()
            else:
                repeats, was_interrupted = Interrupted in failures and not was_interrupted, True
            if not (repeats and self.is_wanted()):
                break
            answer = yield step
        return answer

    def _wait_until_online(self) -> Flow[bool]:
        """Return False if that takes too long. Of all the flows that wait, one probes at a time."""
        nodes, link, began_ms = self.nodes, self.nodes.link, (yield Now())
        patience_ms = MAX_OFFLINE_MS if self.patience_ms is None else self.patience_ms
        while link.is_offline and self.is_wanted():
            now_ms = yield Now()
            if now_ms - began_ms >= patience_ms or self.given_up_on == link.outages:
                self.given_up_on = link.outages
                return False
            if not nodes.silence_reported:
                nodes.silence_reported = True
                yield Tell("waiting", SILENCE_MESSAGE + f" ({link.cause})" * link.cause.startswith("HTTP"))
            if now_ms < link.next_probe_ms:
                yield Pause(_POLL_MS)
                continue
            link.next_probe_ms = now_ms + _MAX_PROBE_PAUSE_MS
            yield from probe(nodes.first_node)
            link.next_probe_ms = now_ms + min(_POLL_MS + (now_ms - began_ms) // 8, _MAX_PROBE_PAUSE_MS)
        if not link.is_offline:
            nodes.silence_reported = False
        return not link.is_offline


def _failures(answer: Reply | Unreachable | Mapping[int, Reply | Unreachable | None]) -> set[type]:
    """Return the types of a step's answers, or nothing if one of them is good."""
    answers = answer.values() if isinstance(answer, Mapping) else [answer]
    return set() if any(isinstance(each, Reply) and each.status < 300 for each in answers) else set(map(type, answers))
