"""Predicts how long a call takes at home and on the server, from recent calls. There is no clock and no I/O here."""

from collections import deque
from statistics import median_low
from typing import NamedTuple

_SAMPLES = 3
"""The median of three ignores one outlier, and follows a change after two calls."""
_MESSAGE_BYTES = 1_000
"""Added to each size, so that the jitter of a tiny call is not taken for a very low rate."""
_FIRST_OPENING_S = 3.0


class Forecast(NamedTuple):
    """The expected parts of one call, in seconds and bytes."""

    home_s: float
    server_s: float
    input_bytes: int
    output_bytes: int
    rate: float
    """The link's bytes a second."""
    delay_s: float
    """The look for changes, the round trip, and the opening of a pack if none is open."""

    @property
    def transfer_s(self) -> float:
        return (self.input_bytes + self.output_bytes) / self.rate

    @property
    def away_s(self) -> float:
        return self.delay_s + self.transfer_s + self.server_s


class BySize:
    """Recent measurements for each size of argument, in powers of two."""

    def __init__(self) -> None:
        self._samples: dict[int, deque[float]] = {}

    def add(self, size: int, value: float) -> None:
        self._samples.setdefault(_size_class(size), deque(maxlen=_SAMPLES)).append(value)

    def has(self, size: int) -> bool:
        return _size_class(size) in self._samples

    def recent(self, size: int) -> list[float]:
        """Return the values of this size, or else those of the nearest size in proportion."""
        wanted = _size_class(size)
        nearest = min(self._samples.copy(), key=lambda known: abs(known - wanted), default=None)
        return [] if nearest is None else [value * 2 ** (wanted - nearest) for value in self._samples[nearest].copy()]

    def usual(self, size: int) -> float | None:
        return median_low(recent) if (recent := self.recent(size)) else None


class Estimates:
    """What one offloaded function has measured."""

    def __init__(self) -> None:
        self.home_s, self.server_s = BySize(), BySize()
        self.opening_s = _FIRST_OPENING_S
        self._output_bytes = BySize()
        self._looks_s = deque([0.0], maxlen=_SAMPLES)
        """What it takes to look for changes before a call leaves."""
        self._is_rate_exact = False
        self._rate: float | None = None
        """That of the latest call alone, because a moving device's link changes in steps."""

    def add_answer(
        self, size: int, output_bytes: int, server_s: float, transfer_s: float, *, was_starting: bool
    ) -> None:
        """`was_starting`: The transfer includes the wait for its pack's start. Rare calls never measure a better rate."""
        if not (was_starting and self._is_rate_exact):
            self._rate = (size + output_bytes + _MESSAGE_BYTES) / max(transfer_s, 1e-4)
            self._is_rate_exact = not was_starting
        self._output_bytes.add(size, output_bytes)
        self.server_s.add(size, server_s)

    def add_look(self, seconds: float) -> None:
        self._looks_s.append(seconds)

    def add_opening(self, until_sent_s: float, transfer_s: float) -> None:
        self.opening_s = until_sent_s + (transfer_s if self._is_rate_exact else 0)

    def forecast(self, size: int, round_trip_s: float, link_rate: int | None, *, is_open: bool) -> Forecast | None:
        """Return None until both places are measured. `link_rate` stands in until a call has measured the rate."""
        home_s, server_s = self.home_s.usual(size), self.server_s.usual(size)
        rate = link_rate if link_rate and is_open and not self._is_rate_exact else self._rate
        if home_s is None or server_s is None or not rate:
            return None
        delay_s = median_low(self._looks_s) + round_trip_s + _MESSAGE_BYTES / rate + (0 if is_open else self.opening_s)
        return Forecast(home_s, server_s, size, round(self._output_bytes.usual(size) or 0), rate, delay_s)


def _size_class(size: int) -> int:
    return (size + _MESSAGE_BYTES).bit_length()
