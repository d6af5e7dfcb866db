"""Keeps a crash from writing a node's memory to the disk. It holds keys, and the plaintext of short tasks."""

import sys
from contextlib import suppress
from pathlib import Path

__all__ = ["forbid_core_dumps"]


def forbid_core_dumps() -> None:
    """Switch core dumps off for this process, and for those that it starts."""
    if sys.platform == "win32":
        return
    import resource

    # Linux ignores a limit of 0 where it pipes dumps to a program. One byte stops those too, and fits no file.
    _, hard = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, (1 if hard and sys.platform == "linux" else 0, hard))
    # A collector that heeds no limit gets no memory. PR_SET_DUMPABLE would also close /proc/self/pagemap to the sandbox.
    with suppress(OSError):
        Path("/proc/self/coredump_filter").write_text("0")
