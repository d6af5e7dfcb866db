"""A limited resource that clients share.

A client's total may not exceed what was free before its request, so one client cannot use up the resource in small
steps.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from edgora.wire.errors import TooMany

RETRY_AFTER_S = 5


class FairShare:
    """Tracks how much of `capacity` each client holds.

    The caller identifies a client by its authenticated account (bytes) or its network address (str).
    """

    def __init__(self, capacity: int, name: str) -> None:
        """`name` describes the resource in error messages."""
        self._capacity, self._name = capacity, name
        self._held_by_client: dict[str | bytes, int] = {}
        self.in_use = 0
        """The total that all clients hold."""

    def acquire(self, client: str | bytes, count: int = 1) -> None:
        """Reserve `count` units. Raises TooMany if the client's new total would exceed what is free now."""
        if not count:
            return
        client_total = self._held_by_client.get(client, 0)
        if client_total + count > self._capacity - self.in_use:
            raise TooMany(
                f"{self.in_use} of {self._capacity} {self._name} are in use here, {client_total} of them by you",
                retry_after_s=RETRY_AFTER_S,
                fix=f"wait {RETRY_AFTER_S} s and send the identical request again, or use another node",
            )
        self._held_by_client[client] = client_total + count
        self.in_use += count

    def release(self, client: str | bytes, count: int = 1) -> None:
        """Release units that `acquire` reserved."""
        remaining = self._held_by_client.pop(client, 0) - count
        self.in_use -= count
        if remaining:
            self._held_by_client[client] = remaining

    @contextmanager
    def hold(self, client: str | bytes, count: int = 1) -> Iterator[None]:
        """Reserve `count` units for the duration of the `with` block. Raises TooMany."""
        self.acquire(client, count)
        try:
            yield
        finally:
            self.release(client, count)
