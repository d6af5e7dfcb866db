"""The cores and the memory that this process may use: those of the machine, within the limits of its cgroups."""

import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from edgora.foundation.systems import usable_cores


@dataclass(frozen=True, slots=True)
class Machine:
    millicores: int
    memory_bytes: int


def this_machine(containers: int = 1, root: Path = Path("/")) -> Machine:
    """Return what this process may use, if so many containers divide the host. /proc and /sys are found in `root`."""
    cores = usable_cores()
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return Machine(
        min([1000 * cores // containers, *_core_limits(root)]), min([memory // containers, *_memory_limits(root)])
    )


def _core_limits(root: Path) -> Iterator[int]:
    for group in _groups(root, "cpu"):
        match _numbers(group / "cpu.max") or _numbers(group / "cpu.cfs_quota_us", group / "cpu.cfs_period_us"):
            case [quota, period]:
                yield max(1, 1000 * quota // period)


def _memory_limits(root: Path) -> Iterator[int]:
    for group in _groups(root, "memory"):
        for name in ("memory.max", "memory.high", "memory.limit_in_bytes"):
            yield from _numbers(group / name)


def _groups(root: Path, controller: str) -> Iterator[Path]:
    """Yield the folders of this process's cgroups of both versions, and of their ancestors, whose limits apply too.

    A container sees its own group at the top, whatever path /proc names, so some of these folders do not exist.
    """
    try:
        memberships = (root / "proc/self/cgroup").read_text().splitlines()
    except OSError:  # not Linux
        return
    for line in memberships:
        _, controllers, path = line.split(":", 2)
        if not controllers or controller in controllers.split(","):  # version 2 names no controller
            top, own = root / "sys/fs/cgroup" / controllers, PurePosixPath(path.lstrip("/"))
            yield from (top / group for group in (own, *own.parents))


def _numbers(*files: Path) -> list[int]:
    """Return the numbers in these files, or none if a file is missing or sets no limit ("max" or -1)."""
    try:
        words = [word for file in files for word in file.read_text().split()]
    except OSError:
        return []
    return [int(word) for word in words] if all(word.isdecimal() for word in words) else []
