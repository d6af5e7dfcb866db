"""The queue of a run's events. Time is in milliseconds since the run began, and jumps from one event to the next."""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any


class Timeline:
    """Events at the same time happen in the order in which they were added."""

    def __init__(self, now_ms: float) -> None:
        self.now_ms = now_ms
        self._events: list[tuple[float, int, Callable[..., object], tuple[Any, ...]]] = []
        self._added = 0
        self._is_running = False

    def at[*Arguments](self, at_ms: float, action: Callable[[*Arguments], object], *arguments: *Arguments) -> None:
        self._added += 1
        heappush(self._events, (max(at_ms, self.now_ms), self._added, action, arguments))

    def after[*Arguments](self, wait_ms: float, action: Callable[[*Arguments], object], *arguments: *Arguments) -> None:
        self.at(self.now_ms + wait_ms, action, *arguments)

    def pause(self) -> None:
        """Have `run` return after the present event."""
        self._is_running = False

    def run(self) -> None:
        events, self._is_running = self._events, True
        while self._is_running:
            self.now_ms, _, action, arguments = heappop(events)
            action(*arguments)
