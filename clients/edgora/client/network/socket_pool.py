"""Decides when a client opens, uses and drops request sockets (`wire.rest.lean`). There is no clock and no I/O here.

No request waits for a socket. It takes an idle one, or else goes over HTTP, as it does again if its socket fails.
"""

import threading
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import count

from edgora.client.network.link import Transfer
from edgora.client.network.steps import Reply
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.rest import lean
from edgora.wire.tasks.snippets import HEADER

_MOST_SOCKETS = 32
_IDLE_MS = 4_000
"""As for HTTP, whose connections a proxy may close after 5 s."""
_MISSES_TO_OPEN = 4
"""So many requests to a node, without a long pause, get a socket. A lone task makes three."""
_REFUSAL_MS = 60_000
"""How long a node is left alone after a socket has failed. A proxy in front of it may pass none on."""
GREETING, GREETING_S = encode(lean.SocketRequest("", b"", "")), 5
"""A new socket must answer this in time, because a proxy may accept a WebSocket and then pass nothing on."""
_GREETING_READS = 8
_JSON = {"content-type": "application/json"}


def message_of(transfer: Transfer) -> bytes | None:
    """Return a request as a message, or None if sockets do not carry it."""
    request = transfer.request
    if transfer.size > lean.MAX_MESSAGE_BYTES or request.headers.keys() - {HEADER}:
        return None
    line = f"{request.method} {request.url.removeprefix(transfer.server)}"
    if not any(known.fullmatch(line) for known in lean.LINES):
        return None
    message = encode(lean.SocketRequest(line, request.body or b"", request.headers.get(HEADER, "")))
    is_raw = request.method != "PUT" or request.content_type == lean.RAW
    return message if is_raw and len(message) <= lean.MAX_MESSAGE_BYTES else None


def progress_of(transfer: Transfer, now_ms: Callable[[], int]) -> Callable[[int], None]:
    """Return the function that is told of an answer's bytes. Raises Unavailable once nobody waits for them."""

    def on_bytes(size: int) -> None:
        if transfer.is_over or transfer.received > 2 * lean.MAX_MESSAGE_BYTES:
            raise Unavailable("the request was abandoned")
        if transfer.reply_began_ms is None:
            transfer.begin_reply(now_ms(), size)
        transfer.receive(now_ms(), size)

    return on_bytes


def greeting_progress() -> Callable[[int], None]:
    """Like `progress_of`, for the few bytes of a greeting's answer."""
    reads = count()

    def on_bytes(_count: int) -> None:
        if next(reads) > _GREETING_READS:
            raise Unavailable("the greeting gets no answer")

    return on_bytes


def reply_of(message: bytes, transfer: Transfer) -> Reply | None:
    """Return an answer, or None if the request is to go over HTTP. Raises Unavailable."""
    try:
        answer = decode(message, lean.SocketAnswer)
    except WireError as error:
        raise Unavailable(error.detail) from None
    if answer.status == lean.USE_HTTP:
        transfer.forget_reply()
        return None
    return Reply(answer.status, answer.body, _JSON)


@dataclass(slots=True)
class _Node[S]:
    idle: list[tuple[int, S]] = field(default_factory=list)
    """With the time of each one's last use, the newest last."""
    misses: int = 0
    missed_ms: int = 0
    next_opening_ms: int = 0


class SocketPool[S]:
    """Any thread may use it. A socket that was taken or opened is given back, or else reported to `lose`."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._nodes = defaultdict[str, _Node[S]](_Node)
        self._count = 0
        self._is_closed = False

    def take(self, server: str, now_ms: int) -> S | None:
        with self._lock:
            idle = self._nodes[server].idle
            return idle.pop()[1] if idle and now_ms - idle[-1][0] < _IDLE_MS else None

    def take_stale(self, now_ms: int) -> list[S]:
        """Return the sockets that have been idle for too long, to be closed."""
        stale = []
        with self._lock:
            for node in self._nodes.values():
                while node.idle and (self._is_closed or now_ms - node.idle[0][0] >= _IDLE_MS):
                    stale.append(node.idle.pop(0)[1])
            self._count -= len(stale)
        return stale

    def should_open(self, server: str, now_ms: int) -> bool:
        """Note that a request has found no socket. If this returns True, one counts as being opened."""
        with self._lock:
            node = self._nodes[server]
            node.misses, node.missed_ms = 1 + node.misses * (now_ms - node.missed_ms < _IDLE_MS), now_ms
            has_room = self._count < _MOST_SOCKETS and not self._is_closed
            if node.misses < _MISSES_TO_OPEN or now_ms < node.next_opening_ms or not has_room:
                return False
            node.misses = 0
            self._count += 1
            return True

    def give_back(self, server: str, socket: S, now_ms: int) -> bool:
        """Return False if the socket is to be closed instead."""
        with self._lock:
            if not self._is_closed:
                self._nodes[server].idle.append((now_ms, socket))
            return not self._is_closed

    def lose(self, server: str, now_ms: int, *, has_failed: bool) -> None:
        with self._lock:
            self._count -= 1
            if has_failed:
                self._nodes[server].next_opening_ms = now_ms + _REFUSAL_MS

    def close(self) -> list[S]:
        """Return the idle sockets, and take none back from now on."""
        self._is_closed = True
        return self.take_stale(0)
