"""Decides which calls share a task. There is no I/O and no clock here.

Calls that could share a task stand in one line. The first departs at once and alone. Whoever comes before the ledger has
accepted that task would have to wait anyway, because a client signs one task at a time. Those depart together next.
"""

from collections import deque
from collections.abc import Hashable, Sequence
from contextlib import suppress
from typing import Generic, Protocol, TypeVar

from edgora.client.maps.sizing import PACK_BYTES
from edgora.wire.tasks.shares import MAX_SHARES

__all__ = ["Lines"]


class _Waiting(Protocol):
    size: int
    """The bytes of its input."""


W = TypeVar("W", bound=_Waiting)


class Lines(Generic[W]):
    """A line exists while one of its tasks is being submitted. Its methods return the calls that are to depart now."""

    def __init__(self) -> None:
        self._lines: dict[Hashable, deque[W]] = {}
        self._most: dict[Hashable, int] = {}

    def join(self, line: Hashable, calls: Sequence[W], most: int | None = None) -> Sequence[W]:
        """`most` is for calls that a task had no time for: it has begun so many, and later ones get no more."""
        is_free = line not in self._lines
        waiting = self._lines.setdefault(line, deque())
        if most is None:
            waiting += calls
        else:
            waiting.extendleft(reversed(calls))
            self._most[line] = most
        return self.advance(line) if is_free else ()

    def advance(self, line: Hashable) -> Sequence[W]:
        """Note that the line's task is on the ledger, or will never be."""
        waiting, most, size = self._lines[line], self._most.pop(line, MAX_SHARES), 0
        departing: list[W] = []
        while waiting and len(departing) < most and (not departing or size + waiting[0].size <= PACK_BYTES):
            size += waiting[0].size
            departing.append(waiting.popleft())
        if departing:  # one slow call must not keep the tasks of many quick ones small
            self._most[line] = min(2 * most, MAX_SHARES)
        else:
            del self._lines[line]
        return departing

    def leave(self, line: Hashable, call: W) -> None:
        with suppress(KeyError, ValueError):
            self._lines[line].remove(call)
