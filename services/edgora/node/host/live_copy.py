"""Copies the home of a running node, so that the copy is what a crash could have left (ledger.md 12).

Rule 1: the block store is copied last. The API process's archive and journal may lag behind it, but must not be ahead.
Rule 2: the store is read as of one moment, and the log's segments are those of that moment. They are held open, so
        compaction cannot take them away, and read afterwards. So the log reaches back to the store's snapshot, and
        holds all that the store was made from.
Rule 3: a file that vanishes during the copy is left out, as the node no longer needs it.
"""

import os
import shutil
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import BinaryIO

from edgora.adapters.disk.sqlite_files import frozen_database
from edgora.ledger.storage.wal import scan
from edgora.ports.blobs import StorageArea
from edgora.wire.errors import Broken, Refused

_STORE = Path("consensus", "blocks.sqlite")
_LOG = Path("consensus", "wal")
_UNFINISHED = (".new", ".sqlite-wal", ".sqlite-shm", ".sqlite-journal")
"""The ends of the names of files that are being written, or whose content is in the copy of their database."""
_SPARE_BYTES = 256 * 2**20
"""The space that the copy leaves free. A full disk would stop the node."""
_TRIES = 20
"""A try fails only if the node writes within a window of about a millisecond."""


def copy_running(home: Path, files: Sequence[Path], target: Path) -> None:
    """Copy `files`, which are in `home`, into the folder `target`. Raises Refused if that is not possible."""
    names = [path.relative_to(home) for path in files]
    try:
        _check_space(files, target)
        for name in names:
            if name != _STORE and name.parent != _LOG and not name.name.endswith(_UNFINISHED):
                (target / name).parent.mkdir(parents=True, exist_ok=True)
                with suppress(FileNotFoundError):  # rule 3
                    _copy_file(home / name, target / name)
        if (home / _STORE).exists():  # a first start may not have come so far
            _copy_ledger(home, target)
    except (OSError, Broken) as error:
        raise Refused(f"{home} cannot be backed up: {error}", field="home") from None


def _is_blob(path: Path) -> bool:
    """Whether the file is bulk data. It is never changed in place, so a hard link is as good as a copy."""
    return path.parent.name in tuple(StorageArea) and not path.suffix


def _check_space(files: Sequence[Path], target: Path) -> None:
    needed, device = _SPARE_BYTES, target.stat().st_dev
    for path in files:
        with suppress(FileNotFoundError):
            status = path.stat()
            needed += 0 if _is_blob(path) and status.st_dev == device else status.st_size
    if (free := shutil.disk_usage(target).free) < needed:
        raise Refused(
            f"the backup of a running node needs {needed // 2**20} MiB in {target}, and {free // 2**20} MiB are free",
            field="home",
            fix="free some space, or stop the node for its backup",
        )


def _copy_file(source: Path, target: Path) -> None:
    if source.suffix == ".sqlite":
        with frozen_database(source) as save_to:
            save_to(target)
        return
    if _is_blob(source):
        with suppress(OSError):  # it is on another disk, or this one has no links
            os.link(source, target)
            return
    shutil.copy(source, target)


def _copy_ledger(home: Path, target: Path) -> None:
    """Copy the block store and the log (rule 2)."""
    (target / _LOG).mkdir(parents=True, exist_ok=True)
    for _ in range(_TRIES):
        with ExitStack() as stack:
            paths = sorted((home / _LOG).glob("*.wal"))
            try:
                segments = {path: stack.enter_context(path.open("rb")) for path in paths}
            except FileNotFoundError:
                continue
            save_store_to = stack.enter_context(frozen_database(home / _STORE))
            if sorted((home / _LOG).glob("*.wal")) == paths:
                for path, content in _read_log(segments).items():
                    (target / _LOG / path.name).touch(0o600)
                    (target / _LOG / path.name).write_bytes(content)
                save_store_to(target / _STORE)
                return
    raise Refused(f"the log in {home / _LOG} changes too fast to be copied", field="home", fix="try again")


def _read_log(segments: Mapping[Path, BinaryIO]) -> Mapping[Path, bytes]:
    """Return the segments' contents. A torn tail stays, for the next start to cut. Raises Broken for other damage."""
    tries_left = _TRIES
    while True:
        contents = {}
        for path, file in segments.items():
            file.seek(0)
            contents[path] = file.read()
        try:
            scan([(int(path.stem), content) for path, content in contents.items()])
        except Broken:  # if the node's writes overtake the read, it sees a hole with records behind it
            if (tries_left := tries_left - 1) == 0:
                raise
        else:
            return contents
