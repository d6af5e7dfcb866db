"""Durable file writes, with the best sync call that the operating system offers (`edgora.foundation.fsync`)."""

import os
from pathlib import Path

from edgora.foundation.fsync import UNSUPPORTED, full_fsync_command, sync_directory, write_atomically


def write_file(path: Path, content: bytes) -> None:
    """Atomically create or replace a file with mode 0600. The file is durable when this returns."""
    write_atomically(path, content, mode=0o600, suffix=".new")
    sync_directory(path.parent)


def preallocate(descriptor: int, octets: int) -> None:
    """Set the size of a new file, and preallocate its disk space if the system supports that."""
    if hasattr(os, "posix_fallocate"):
        try:
            os.posix_fallocate(descriptor, 0, octets)
        except OSError as error:
            if error.errno not in UNSUPPORTED:
                raise
        else:
            return
    os.ftruncate(descriptor, octets)


def describe_durability() -> str:
    """Describe for the user which sync call this system uses and which failures the data survives."""
    if full_fsync_command() is not None:
        return "by F_FULLFSYNC, which outlasts a power cut"
    if hasattr(os, "fdatasync"):
        return "by fdatasync, which outlasts a power cut"
    return "by fsync, which outlasts a crash; in a power cut the drive's cache may be lost"
