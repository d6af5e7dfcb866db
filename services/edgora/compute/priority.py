"""Lets short runs and the node's own work go before long runs."""

import contextlib
import os
import sys
from typing import Final

LONG_RUN_MS: Final = 200
"""The processor time after which a run counts as long."""
_NICENESS: Final = 4
"""Such a thread weighs 0.4 of an ordinary one. With less, a node that is busy with small tasks would make long ones late."""


def lower_thread_priority() -> None:
    """Lower the calling thread's priority for the rest of its life. Only Linux has a priority for each thread."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError):
            os.nice(_NICENESS)


def lower_process_priority(pid: int) -> None:
    """The same for a thread of another process, however often it is called."""
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, pid, os.nice(0) + _NICENESS)
