"""A rate limit that slows its user down, and refuses nothing."""

from collections.abc import Callable


class Pacer:
    """A token bucket for bytes or any other amount, with a burst of one second. `now` is a monotonic clock in seconds."""

    def __init__(self, per_second: int, now: Callable[[], float]) -> None:
        self._rate = per_second
        self._now = now
        self._tokens = float(per_second)
        self._refilled_at = now()

    def take(self, octets: int) -> float:
        """Charge `octets` to the bucket. Return how many seconds to pause before going on."""
        now = self._now()
        refill = (now - self._refilled_at) * self._rate
        self._tokens = min(float(self._rate), self._tokens + refill) - octets  # negative while in debt
        self._refilled_at = now
        return max(0.0, -self._tokens / self._rate)
