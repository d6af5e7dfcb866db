"""The one way to flush a file to the disk, for nodes, clients and tools alike.

Linux has fdatasync. macOS lacks it, and its fsync leaves data in the drive's cache; F_FULLFSYNC flushes that cache too.
"""

import errno
import os

from edgora.systems import IS_WINDOWS

if not IS_WINDOWS:
    import fcntl

__all__ = ["UNSUPPORTED", "full_fsync_command", "sync"]

UNSUPPORTED = frozenset((errno.EINVAL, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY))
"""The errors by which a file system says that it lacks a call."""


def full_fsync_command() -> int | None:
    return None if IS_WINDOWS else getattr(fcntl, "F_FULLFSYNC", None)


def sync(descriptor: int, *, only_data: bool = False) -> None:
    """Flush a file or folder to the disk. `only_data` allows fdatasync; use it if the file's size is unchanged."""
    if (full_fsync := full_fsync_command()) is not None:
        try:
            fcntl.fcntl(descriptor, full_fsync)
        except OSError as error:
            if error.errno not in UNSUPPORTED:  # a network drive, say, lacks F_FULLFSYNC: fall back to fsync
                raise
        else:
            return
    if only_data and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)
