"""Files that pass between Unix users: the public ones of a consortium, and those that root writes for a node."""

import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from edgora.foundation.fsync import write_atomically


def _make_public_folder(folder: Path) -> None:
    """Make the missing folders so that all can read them. Existing ones keep their mode."""
    if not folder.is_dir():
        _make_public_folder(folder.parent)
        folder.mkdir(exist_ok=True)
        with suppress(OSError):  # a network drive may have no modes
            folder.chmod(stat.S_IMODE(folder.stat().st_mode) | 0o755)


def write_public(path: Path, data: bytes) -> None:
    """Write a file that all can read, whatever the umask. It appears whole, and replaces a link without following it."""
    _make_public_folder(path.parent)
    write_atomically(path, data, mode=0o644)


def make_common_folder(folder: Path) -> None:
    """Make a folder for all who can write to the nearest one above it that exists. Each can replace only their files."""
    above = next(path for path in folder.absolute().parents if path.is_dir()).stat()
    _make_public_folder(folder)
    writers = above.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
    try:
        os.chown(folder, -1, above.st_gid)
    except OSError:  # we are not in that group, and ours must not get its rights
        writers = writers if writers & stat.S_IWOTH else 0
    with suppress(OSError):
        folder.chmod(0o755 | writers | stat.S_ISVTX)


@contextmanager
def as_owner_of(home: Path) -> Iterator[None]:
    """Let root act as the user who owns `home`, so that the node can read what is written there.

    It holds for the whole process, so it is for commands only.
    """
    with ExitStack() as back:
        if os.geteuid() == 0 and home.is_dir() and (owner := home.stat()).st_uid != 0:
            back.callback(os.setegid, os.getegid())
            back.callback(os.seteuid, 0)
            try:
                os.setegid(owner.st_gid)
                os.seteuid(owner.st_uid)
                home.absolute().stat()
            except OSError:  # root in a container may not change its user, and a volume's owner may not reach this path
                back.close()
        yield
