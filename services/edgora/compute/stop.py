"""The handle by which another thread ends a run."""

import threading
from collections.abc import Callable

import wasmtime


class Stopped(Exception):
    """The run was abandoned through its `Stop` handle."""


class Stop:
    """Ends one run from any thread, before or during the run."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._engine: wasmtime.Engine | None = None
        self._listener: Callable[[], object] | None = None
        self.asked = False
        """Whether `stop` or `cancel` was called."""
        self.wants_result = False
        """Whether `cancel` was called, and `stop` was not."""

    def stop(self) -> None:
        """Abandon the run. It raises Stopped."""
        with self._lock:
            self.wants_result = False
            self._interrupt()

    def cancel(self) -> None:
        """End the run with the code CANCELLED and the fuel that it has reached."""
        with self._lock:
            if not self.asked:
                self.wants_result = True
                self._interrupt()

    def watch(self, engine: wasmtime.Engine | None) -> None:
        """Set the engine of a classic run, which must be interrupted; None when the run is over."""
        with self._lock:
            self._engine = engine
            if self.asked:
                self._interrupt()

    def listen(self, listener: Callable[[], object] | None) -> None:
        """Have `listener` called when the run is asked to end, in the thread that asks; at once if it has been."""
        with self._lock:
            self._listener = listener
            if self.asked:
                self._interrupt()

    def _interrupt(self) -> None:
        self.asked = True
        if self._listener is not None:
            self._listener()
        if self._engine is not None:
            self._engine.increment_epoch()
