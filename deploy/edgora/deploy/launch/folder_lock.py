"""Ensures that only one `edgora up` uses a run folder, and stops processes that an earlier one left behind.

Two files are locked. Only `edgora up` holds `up.lock`. Every process that it starts also inherits `processes.lock`. If
only `processes.lock` is held, its holders must be orphaned processes of this folder.
"""

import os
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from edgora.adapters.child_group import ChildGroup
from edgora.foundation.systems import lock_file
from edgora.wire.errors import Refused, Unavailable

_STOP_SIGNALS = ((signal.SIGTERM, 45.0), (signal.SIGKILL, 5.0))
"""The signals sent to orphaned processes, in order, each with the seconds to wait for the processes to exit."""


class FolderLock:
    """Locks a run folder until `close`. Processes that work in the folder must be started in `group`."""

    def __init__(self, folder: Path, report: Callable[[str], None]) -> None:
        """Take the lock. Raises Refused if another `edgora up` holds it.

        `report` is called with a message if orphaned processes have to be stopped first.
        """
        folder.mkdir(parents=True, exist_ok=True)
        self._up_lock = _open(folder / "up.lock")
        if not lock_file(self._up_lock, wait=False):
            pid = _read_id(self._up_lock)
            raise Refused(
                f"`edgora up` runs {folder} already: process {pid}",
                field="folder",
                fix=f"stop it with `kill -INT {pid}`, or give another --folder",
            )
        _write_id(self._up_lock, os.getpid())
        self._processes_lock = _open(folder / "processes.lock")
        if not lock_file(self._processes_lock, wait=False):
            report(f"stopping what an earlier `edgora up` left running in {folder}")
            _stop_holders(self._processes_lock, folder)
        self.group = ChildGroup(self._processes_lock)
        _write_id(self._processes_lock, self.group.id)

    def close(self) -> None:
        self.group.close()
        os.close(self._processes_lock)
        os.close(self._up_lock)


def _open(path: Path) -> int:
    """Open or create a lock file, and return its descriptor."""
    return os.open(path, os.O_RDWR | os.O_CREAT, 0o600)


def _read_id(file: int) -> int:
    """Return the process or group id in a lock file; 0 if the holder has not written one."""
    text = os.pread(file, 20, 0)
    return int(text) if text.isdigit() else 0


def _write_id(file: int, number: int) -> None:
    os.ftruncate(file, 0)
    os.pwrite(file, str(number).encode(), 0)


def _stop_holders(file: int, folder: Path) -> None:
    """Stop the process group that holds the lock, and take the lock. The group's id cannot be reused while it lives."""
    group = _read_id(file)
    for stop_signal, seconds in _STOP_SIGNALS:
        if group:
            with suppress(ProcessLookupError):
                os.killpg(group, stop_signal)
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if lock_file(file, wait=False):
                return
            time.sleep(0.05)
    raise Unavailable(f"processes {group} that an earlier `edgora up` left in {folder} do not end", field="folder")
