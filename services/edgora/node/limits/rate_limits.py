"""Rate limiting with token buckets.

Only the buckets of the MAX_KEYS most recently used keys are kept. The caller supplies the clock.
"""

from collections.abc import Callable

from cachetools import FIFOCache

from edgora.wire.errors import TooMany

MAX_KEYS = 4_096


class TokenBuckets:
    """One token bucket per key. A bucket gains `rate` tokens per second and holds at most `burst`."""

    def __init__(self, rate: int, burst: int, clock_s: Callable[[], float], name: str) -> None:
        """`name` says in error messages what is counted, such as "requests"."""
        self._rate, self._burst, self._clock, self._name = rate, burst, clock_s, name
        self._buckets = FIFOCache[str | bytes, tuple[float, float]](MAX_KEYS)
        """By key: (number of tokens, time of the last update)."""

    def take(self, key: str | bytes, count: int = 1) -> None:
        """Spend `count` tokens. Raises TooMany with a retry delay if there are too few.

        A `count` above `burst` needs a full bucket, and leaves the bucket negative.
        """
        now = self._clock()
        tokens, updated_s = self._buckets.pop(key, (float(self._burst), now))  # put back below, as the newest entry
        tokens = min(float(self._burst), tokens + max(0, now - updated_s) * self._rate)  # a clock may be set back
        required = min(count, self._burst)
        self._buckets[key] = (tokens - count if tokens >= required else tokens, now)
        if tokens < required:
            wait_s = max(1, -int(-(required - tokens) // self._rate))  # the double negation rounds up
            raise TooMany(
                f"over {self._rate} {self._name} per second from this source or sender",
                retry_after_s=wait_s,
                fix=f"wait {wait_s} s and send the identical request again",
            )
