"""A limited resource that clients share.

A client's total may not exceed what was free before its request, so one client cannot use up the resource in small
steps.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from edgora.wire.errors import TooMany

__all__ = ["Shares"]

AGAIN_S = 5


class Shares:
    """Tracks how much of the capacity `room` each client holds.

    The caller identifies a client by its authenticated account (bytes) or its network address (str).
    """

    def __init__(self, room: int, name: str) -> None:
        """`name` describes the resource in error messages."""
        self._room, self._name = room, name
        self._held: dict[str | bytes, int] = {}
        self.held = 0

    def take(self, who: str | bytes, count: int = 1) -> None:
        """Reserve `count` units. Raises TooMany if the client's new total would exceed what is free now."""
        if not count:
            return
        own = self._held.get(who, 0)
        if own + count > self._room - self.held:
            raise TooMany(
                f"{self.held} of {self._room} {self._name} are in use here, {own} of them by you",
                retry_after_s=AGAIN_S,
                fix=f"wait {AGAIN_S} s and send the identical request again, or use another node",
            )
        self._held[who] = own + count
        self.held += count

    def give_back(self, who: str | bytes, count: int = 1) -> None:
        """Release units that `take` reserved."""
        own = self._held.pop(who, 0) - count
        self.held -= count
        if own:
            self._held[who] = own

    @contextmanager
    def hold(self, who: str | bytes, count: int = 1) -> Iterator[None]:
        """Reserve `count` units for the duration of the `with` block. Raises TooMany."""
        self.take(who, count)
        try:
            yield
        finally:
            self.give_back(who, count)
