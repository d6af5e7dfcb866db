"""The record of a client's link: round trips, rates, when a byte last moved, and whether the client is offline.

Every request is a `Transfer`, which reports here. Timeouts, hedging and the choice of the nearest node read the record.
There is no clock and no I/O. Times are monotonic milliseconds, and rates are bytes a second.
"""

from collections import deque
from dataclasses import dataclass, field
from statistics import median_low

from edgora.client.network.nearness import TIE_MS, is_clearly_nearer
from edgora.client.network.steps import Http

MIN_RATE = 4_000
"""The lowest rate that counts as moving: half of a link of 64 kbit/s. Simultaneous transfers share it."""
LARGE_REPLY_BYTES = 32_000
"""A larger reply is not fetched from two nodes at once."""
_SMALL_BYTES = 8_000
"""A smaller body measures the round trip, and a larger one the rate."""
_ROUND_TRIP_SAMPLES = 8
_MAX_ROUND_TRIP_MS = 2_000
_MAX_EXTRA_MS = 15_000
"""The most that a transfer's size or age adds to its timeout."""
_RELIABLE_SAMPLE_MS = 1_000
_BULK_PATHS = ("/delivery", "/result", "/chunks/")
"""Their replies may have any size. So may that of a hedged GET, which can be compared with another node's."""
_MAX_STRETCH = 4
"""The bytes of any other reply add at most this many timeouts, or a node could hold the client by never ending it."""
_STORED_BYTES_PER_MS = 1_000
"""How fast a busy node checks and stores a body that has arrived."""


@dataclass(slots=True, eq=False)
class Link:
    """What a client has measured of its way to the nodes. A server is named by its base URL."""

    up_rate: int | None = None
    down_rate: int | None = None
    moved_ms: int = 0
    """When a byte last arrived from any server."""
    offline_since_ms: int | None = None
    cause: str = ""
    """What a probe met when the client last went offline."""
    outages: int = 0
    """How many outages have ended."""
    next_probe_ms: int = 0
    """While offline: when one of the waiting flows probes again."""
    transfers: set["Transfer"] = field(default_factory=set)
    _round_trips: dict[str, deque[int]] = field(default_factory=dict)
    _near_ms: dict[str, int] = field(default_factory=dict)
    """When each server last answered within `TIE_MS`."""
    steady: tuple[str, int] | None = None
    """The first node and its round trip in the last survey, if no other was nearer in any round."""
    steady_ms: int = 0
    """When that node last answered about as quickly. On a busy platform all seem far, and probes make it busier."""
    _past_offline_ms: int = 0

    @property
    def is_offline(self) -> bool:
        return self.offline_since_ms is not None

    @property
    def is_busy(self) -> bool:
        """Whether a large body has been on its way for over a second."""
        large = (each for each in self.transfers.copy() if each.is_uploading or each.is_large_reply)
        return any(self.moved_ms - each.began_ms > _RELIABLE_SAMPLE_MS for each in large)

    @property
    def heard_ms(self) -> int:
        """When a node was last heard. Unlike `moved_ms`, a login page does not count."""
        since_ms = self.offline_since_ms
        return self.moved_ms if since_ms is None else since_ms

    def was_down_since(self, outages: int) -> bool:
        """Whether the client has been offline since `outages` was read."""
        return self.is_offline or self.outages != outages

    def go_offline(self, since_ms: int, cause: str) -> None:
        if not self.is_offline:
            self.offline_since_ms, self.cause = max(since_ms, self.moved_ms), cause

    def go_online(self, now_ms: int) -> None:
        if self.is_offline:
            self._past_offline_ms, self.offline_since_ms = self.offline_ms(now_ms), None
            self.outages += 1

    def offline_ms(self, now_ms: int) -> int:
        """Return the length of all outages so far."""
        since_ms = self.offline_since_ms
        return self._past_offline_ms + (0 if since_ms is None else now_ms - since_ms)

    def add_round_trip(self, server: str, ms: int) -> None:
        self._round_trips.setdefault(server, deque(maxlen=_ROUND_TRIP_SAMPLES)).append(min(ms, _MAX_ROUND_TRIP_MS))

    def note_near(self, server: str, now_ms: int) -> None:
        self._near_ms[server] = now_ms

    def was_near_since(self, server: str, since_ms: int) -> bool:
        """Whether a server has answered so quickly since then that no other can be clearly nearer."""
        return server in self._near_ms and self._near_ms[server] >= since_ms

    def round_trips(self) -> dict[str, int]:
        """Return the shortest recent round trip of each server that has been measured."""
        return {server: min(samples) for server, samples in list(self._round_trips.items()) if samples}

    def round_trip_ms(self, server: str | None = None) -> int:
        """Return a server's shortest recent round trip. For an unmeasured one, return the median of the others."""
        if samples := self._round_trips.get(server or ""):
            return min(samples)
        return median_low(list(self.round_trips().values()) or [0])

    def upload_ms(self, size: int) -> int:
        """Return how long `size` bytes take at the measured rate, or 0 if there is none."""
        return 1000 * size // self.up_rate if self.up_rate else 0


class Transfer:
    """One request with its reply. Whoever sends it calls `begin_reply` and `receive`."""

    def __init__(self, link: Link, request: Http, now_ms: int, *, is_hedged: bool = False) -> None:
        self._link, self.request, self.began_ms = link, request, now_ms
        self.server = request.url.rpartition("/v1/")[0]
        self.size = len(request.body or b"")
        self.moved_ms = now_ms
        """The time up to which it has kept `MIN_RATE`. A transfer that trickles falls ever further behind."""
        self.reply_began_ms: int | None = None
        self.received = self.expected = 0
        self.is_over = self.is_length_guessed = False
        self._is_bulk = request.method == "GET" and (is_hedged or any(part in request.url for part in _BULK_PATHS))
        self._sent = 0
        self._is_sent_known = False
        link.transfers.add(self)

    @property
    def is_uploading(self) -> bool:
        return self.size > _SMALL_BYTES and self.reply_began_ms is None

    @property
    def is_large_reply(self) -> bool:
        return self.expected > LARGE_REPLY_BYTES

    @property
    def patience_ms(self) -> int:
        """How long it may stand still. The more a repeat would waste, the longer that is."""
        link = self._link
        extra_ms = max(self.size // _STORED_BYTES_PER_MS, 2 * link.upload_ms(self.size), self.moved_ms - self.began_ms)
        return self.request.timeout_ms + 3 * link.round_trip_ms(self.server) + min(extra_ms, _MAX_EXTRA_MS)

    @property
    def sharers(self) -> int:
        """The number of transfers that use its direction of the link, including itself."""
        others = self._link.transfers.copy() - {self}
        return 1 + sum(other.is_uploading if self.reply_began_ms is None else other.received > 0 for other in others)

    def confirm_sent(self, now_ms: int, count: int | None) -> None:
        """Note how many bytes of the body the server says it has.

        None comes from a node behind a proxy that buffers. The body is then assumed to move at `MIN_RATE`.
        """
        if count is not None and not self._is_sent_known:
            self._is_sent_known, self._sent = True, 0
        if not self._is_sent_known:
            count = self._sent + (now_ms - self.moved_ms) * MIN_RATE // (1000 * self.sharers)
        more = max(0, min(count or 0, self.size) - self._sent)
        self._sent += more
        self._move(now_ms, more)

    def begin_reply(self, now_ms: int, expected: int) -> None:
        """Note that the reply's headers have come. `expected` is the length that they state, or 0."""
        self.reply_began_ms = self.moved_ms = self._link.moved_ms = now_ms
        self.expected = expected

    def forget_reply(self) -> None:
        """Note that the request is sent again, another way."""
        self.reply_began_ms, self.is_length_guessed = None, False
        self.received = self.expected = 0

    def receive(self, now_ms: int, count: int) -> None:
        self.received += count
        if self.received > self.expected:  # without a stated length, assume that half has come
            self.expected, self.is_length_guessed = 2 * self.received, True
        self._link.moved_ms = now_ms
        if self._is_bulk or 1000 * self.received <= _MAX_STRETCH * self.request.timeout_ms * MIN_RATE:
            self._move(now_ms, count)

    def reply_rate(self, now_ms: int) -> int:
        """Return the rate of the reply so far. Its first bytes were under way before they were seen."""
        began_ms = self.began_ms if self.reply_began_ms is None else self.reply_began_ms
        return 1000 * self.received // (1 + now_ms - began_ms + self._link.round_trip_ms(self.server))

    def remaining_ms(self, now_ms: int, least_bytes: int = 0) -> int:
        """Return how long the reply will take yet. If it states no length, at least `least_bytes` more are assumed."""
        remaining = max(self.expected - self.received, least_bytes if self.is_length_guessed else 0)
        return 1000 * remaining // max(1, self.reply_rate(now_ms))

    def measure(self, now_ms: int) -> None:
        """Add a transfer that a node has answered to the link's record."""
        link = self._link
        if self.reply_began_ms is None:
            return
        waited_ms = self.reply_began_ms - self.began_ms
        if waited_ms < TIE_MS:
            link.note_near(self.server, now_ms)
        if link.steady and link.steady[0] == self.server and not is_clearly_nearer(link.steady[1], waited_ms):
            link.steady_ms = now_ms
        if self.size > _SMALL_BYTES:
            sending_ms = max(1, waited_ms // 4, waited_ms - link.round_trip_ms(self.server))
            link.up_rate = _updated_rate(link.up_rate, 1000 * self.size // sending_ms, sending_ms)
        elif self.request.method != "POST" and "timeout_ms=" not in self.request.url:  # those wait for the ledger
            link.add_round_trip(self.server, waited_ms)
        if self.received > _SMALL_BYTES:
            rate = self.sharers * self.reply_rate(now_ms)
            link.down_rate = _updated_rate(link.down_rate, rate, now_ms - self.reply_began_ms)

    def end(self) -> None:
        self.is_over = True
        self._link.transfers.discard(self)

    def _move(self, now_ms: int, count: int) -> None:
        earned_ms = 1000 * count // MIN_RATE
        if self.moved_ms + earned_ms < now_ms:  # only then are the sharers worth counting
            earned_ms *= self.sharers
        self.moved_ms = min(now_ms, self.moved_ms + earned_ms)


def _updated_rate(known: int | None, sample: int, took_ms: int) -> int:
    """A short transfer is mostly latency, so it only shows that the link is at least that fast."""
    return max(1, sample if known is None or took_ms >= _RELIABLE_SAMPLE_MS else max(known, sample))
