"""The handle of a program that stays in memory between the calls of one pack."""

from collections.abc import Callable
from dataclasses import dataclass

from edgora.compute.limits import Limits, Progress, RunResult
from edgora.compute.stop import Stop
from edgora.wire.tasks.module import BadModule

Answerer = Callable[[bytes, Limits, Stop, Progress], RunResult]
"""Runs one call of a resident program."""


def not_resident(runtime: str) -> BadModule:
    """Return the error of a runtime that starts each run afresh."""
    return BadModule(f"nothing stays resident in the runtime {runtime!r}")


@dataclass(slots=True)
class Resident:
    """Runs that share this handle share one instance. The first starts it, and one with an empty input ends it.

    Each has the limits, the fuel and the output of its own call. Only the run in which the program ends has a trace.
    A generating model has no instance, and uses only `on_piece` and `user`.
    """

    on_piece: Callable[[bytes], object]
    """Gets, in another thread, what the program flushes before its answer is complete."""
    go_on: Answerer | None = None
    """Runs the next call, once there is an instance."""
    close: Callable[[], None] = lambda: None
    """Frees the instance if it has not ended."""
    user: bytes = b""
    """The account for which a generating model may keep what it has read. An auditor names none."""
