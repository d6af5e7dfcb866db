"""The one way to flush a file to the disk and to replace it atomically, for nodes, clients and tools alike.

Linux has fdatasync. macOS lacks it, and its fsync leaves data in the drive's cache; F_FULLFSYNC flushes that cache too.
"""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO

from edgora.foundation.systems import IS_WINDOWS, when_not_in_use

if not IS_WINDOWS:
    import fcntl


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


def sync_directory(path: Path) -> None:
    """Flush a folder's entries to the disk. Only then does a new name in it survive a power cut."""
    if IS_WINDOWS:  # it cannot open a folder
        return
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        sync(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def atomic_file(path: Path, *, mode: int | None = None, flush: bool = True, suffix: str = "") -> Iterator[BinaryIO]:
    """Yield a draft that replaces `path` if the block succeeds. A link is replaced, and not followed.

    `mode` holds whatever the umask is. Without `flush`, a power cut may leave the file damaged.
    The draft has a random, hidden name. A file's only writer may name it by a `suffix` instead, so that the next write
    removes what a killed process has left.
    """
    draft = path.with_name(path.name + suffix if suffix else f".{os.urandom(8).hex()}.new")
    try:
        with open(draft, "wb" if suffix else "xb", opener=partial(os.open, mode=mode or 0o666)) as file:
            if mode is not None:
                with suppress(OSError):  # a network drive may have no modes
                    os.chmod(draft if IS_WINDOWS else file.fileno(), mode)  # noqa: PTH101 - others may swap a name
            yield file
            if flush:
                file.flush()
                sync(file.fileno())
        when_not_in_use(lambda: draft.replace(path))
    except BaseException as error:
        with suppress(OSError):
            draft.unlink()
        if isinstance(error, OSError) and error.filename == str(draft):  # the user knows no such file
            raise OSError(error.errno, error.strerror, str(path)) from None
        raise


def write_atomically(path: Path, data: bytes, *, mode: int | None = None, flush: bool = True, suffix: str = "") -> None:
    with atomic_file(path, mode=mode, flush=flush, suffix=suffix) as file:
        file.write(data)
