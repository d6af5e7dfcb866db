"""Whether a process may dump core, on Linux."""

import resource
from contextlib import contextmanager
from pathlib import Path

FILTER = Path("/proc/self/coredump_filter")


@contextmanager
def dumps_allowed():
    limits, kinds = resource.getrlimit(resource.RLIMIT_CORE), FILTER.read_text()
    resource.setrlimit(resource.RLIMIT_CORE, (limits[1], limits[1]))
    FILTER.write_text("0x33")
    yield
    resource.setrlimit(resource.RLIMIT_CORE, limits)
    FILTER.write_text(f"0x{kinds}")


def may_dump(pid):
    limit, _ = resource.prlimit(pid, resource.RLIMIT_CORE)
    return limit not in {0, 1} or int(Path(f"/proc/{pid}/coredump_filter").read_text(), 16) != 0
