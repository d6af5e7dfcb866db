"""What the advertised uplinks mean where a study enforces them: a server sends one transfer at a time."""

import math
from array import array


class Uplinks:
    """The queues at the servers' uplinks. Transfers leave in the order in which they come. It has no clock."""

    def __init__(self) -> None:
        self._free_ms = array("d")

    def free_ms(self, servers: int) -> "array[float]":
        """Return when each of the first servers' uplinks is free, in a form that numpy reads without a loop."""
        self._extend(servers)
        return self._free_ms[:servers]

    def _extend(self, servers: int) -> None:
        self._free_ms.extend([-math.inf] * (servers - len(self._free_ms)))

    def wait_ms(self, sender: int, now_ms: float) -> float:
        """Return how long a transfer would wait for earlier ones."""
        free_ms = self._free_ms[sender] if sender < len(self._free_ms) else now_ms
        return free_ms - now_ms if free_ms > now_ms else 0.0

    def send(self, sender: int, size: float, bytes_per_s: int, now_ms: float) -> float:
        """Queue `size` bytes, and return the milliseconds until the last has left."""
        took_ms = self.wait_ms(sender, now_ms) + 1000 * size / bytes_per_s
        self._extend(sender + 1)
        self._free_ms[sender] = now_ms + took_ms
        return took_ms
