"""Back up and restore the home folder of a node.

The backup is one archive of mode 0600 with the keys, the log, the ledger and the encrypted bulk data.

Rule 1: the lock on the data directory shows whether the node runs. If it does, the archive is made from a consistent
        copy (`live_copy`), and its manifest says so. Such an archive is always older than the node's votes.
Rule 2: an import needs an empty home, and leaves the home empty if a file is damaged.
Rule 3: a restored node first only observes. A backup lacks the votes that the validator signed later, so the node might
        sign a second block at the same height, which is equivocation. It votes again from a new epoch (ledger.md 12).
        If the caller confirms that the node has not run since the backup, it starts like any other.
"""

import hashlib
import io
import os
import shutil
import tarfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path, PurePosixPath
from typing import IO, BinaryIO

import msgspec

from edgora.adapters.disk.vote_marks import OBSERVER
from edgora.adapters.disk.wal_files import DataDirectory
from edgora.foundation.decoding import prepared
from edgora.foundation.fsync import sync
from edgora.node.host.live_copy import copy_running
from edgora.node.host.owners import as_owner_of
from edgora.wire.errors import Conflict, Refused

__all__ = ["OBSERVER", "export_node", "import_node"]

_OBSERVER_TEXT = "it was restored from a backup\n"
_MANIFEST = "edgora-backup.json"
_SKIPPED_FILES = frozenset(("consensus.sock", "consensus.toml", "lock"))
"""Files that a node creates anew at each start."""
_TASK_FILES = "files"
"""The folder of tasks' files: gigabytes that clients and other servers bring again."""
_STAGING = "exporting"
"""The folder in the home that holds the copy of a running node while its archive is written."""
_LOST_AND_FOUND = "lost+found"
"""A new volume has this folder, and still counts as empty."""


class _Manifest(msgspec.Struct, forbid_unknown_fields=True):
    version: int
    files: dict[str, str]
    """Path -> SHA-256."""
    running: bool = False
    """Whether the node ran during the backup."""


def _list_files(home: Path) -> list[Path]:
    """Return the files to back up. Symbolic links are followed, because the ledger or a key may be on another disk."""
    paths = (Path(folder, name) for folder, _, names in os.walk(home, followlinks=True) for name in names)
    kept = (path for path in paths if path.name not in _SKIPPED_FILES and path.parent.name != _TASK_FILES)
    return sorted(path for path in kept if path.is_file() and not path.is_relative_to(home / _STAGING))


def _digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def export_node(home: Path, archive: Path | BinaryIO) -> int:
    """Write a backup of `home` to a new file or to a stream. Return the number of files in the backup.

    The node may be running. Raises Refused if `home` holds no node or the archive file exists.
    """
    if not (home / "signer.key").exists():
        raise Refused(f"{home} is not a node's home: it has no signer.key", field="home")
    with ExitStack() as stack:
        try:
            with as_owner_of(home):
                stack.enter_context(closing(DataDirectory(home / "consensus")))
        except Conflict:  # rule 1
            source, running = stack.enter_context(_staging_folder(home)), True
            copy_running(home, _list_files(home), source)
        else:
            source, running = home, False
        files = _list_files(source)  # list the files first, because the archive may be created inside the home
        if isinstance(archive, Path):
            _write_new_file(source, files, archive, running=running)
        else:
            _write_archive(source, files, archive, running=running)
        return len(files)


@contextmanager
def _staging_folder(home: Path) -> Iterator[Path]:
    """Lend an empty private folder. It is in the home, because a temporary folder is often too small for a ledger."""
    try:
        with as_owner_of(home):
            lock = DataDirectory(home / _STAGING)
    except Conflict:
        raise Conflict(f"another export of {home} is under way", fix="wait until it has ended") from None
    folder = lock.path / "home"
    with closing(lock):
        shutil.rmtree(folder, ignore_errors=True)  # an export that was killed leaves it behind
        folder.mkdir(mode=0o700)
        try:
            yield folder
        finally:
            shutil.rmtree(folder)


def _write_new_file(home: Path, files: Sequence[Path], archive: Path, *, running: bool) -> None:
    """Write the archive to a new file and fsync it. Delete the file on failure."""
    try:
        descriptor = os.open(archive, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except OSError as error:
        raise Refused(f"{archive} cannot be made: {error.strerror}; nothing is overwritten", field="archive") from None
    try:
        with os.fdopen(descriptor, "wb") as out:
            _write_archive(home, files, out, running=running)
            out.flush()
            sync(out.fileno())
    except BaseException as error:
        archive.unlink()
        if isinstance(error, OSError):
            raise Refused(f"the backup cannot be written to {archive}: {error}", field="archive") from None
        raise


def _write_archive(home: Path, files: Sequence[Path], out: BinaryIO, *, running: bool) -> None:
    digests = {str(path.relative_to(home)): _digest(path) for path in files}
    manifest = _Manifest(version=1, files=digests, running=running)
    manifest_json = msgspec.json.format(msgspec.json.encode(manifest))
    with tarfile.open(fileobj=out, mode="w|gz", dereference=True) as tar:
        manifest_entry = tarfile.TarInfo(_MANIFEST)
        manifest_entry.size, manifest_entry.mode = len(manifest_json), 0o600
        tar.addfile(manifest_entry, io.BytesIO(manifest_json))
        for name in manifest.files:
            tar.add(home / name, arcname=name, recursive=False)


def import_node(archive: Path | BinaryIO, home: Path, *, votes: bool = False) -> int:
    """Restore an archive from a file or a stream into an empty home. Return the number of files.

    With `votes`, the caller confirms the conditions of rule 3, and the node may vote. Raises Refused if the archive is
    damaged, the home is not empty, or `votes` is set for the backup of an observer or of a running node.
    """
    if home.exists() and (not home.is_dir() or _contents(home)):
        raise Refused(f"{home} is not an empty folder", field="home", fix="restore into an empty folder or a new one")
    try:
        home.mkdir(parents=True, exist_ok=True, mode=0o700)
        with as_owner_of(home):  # written first, so that a partly restored node cannot vote
            (home / OBSERVER).write_text(_OBSERVER_TEXT)
        manifest = _extract(archive, home)
        _verify(manifest, home, votes=votes)
        if votes:
            (home / OBSERVER).unlink()
    except BaseException:
        _clear(home)
        raise
    return len(manifest.files)


def _extract(archive: Path | BinaryIO, home: Path) -> _Manifest:
    try:
        # "r|gz" reads without seeking, as a stream requires.
        with (
            (
                tarfile.open(archive, mode="r:gz")
                if isinstance(archive, Path)
                else tarfile.open(fileobj=archive, mode="r|gz")
            ) as tar,
            as_owner_of(home),
        ):
            manifest_entry = tar.next()
            if manifest_entry is None or manifest_entry.name != _MANIFEST:
                raise Refused("the archive is not a backup of a node", field="archive")
            source = tar.extractfile(manifest_entry)
            assert source is not None
            manifest = msgspec.json.decode(source.read(), type=prepared(_Manifest))
            for member in tar:
                if member.isfile() and member.name in manifest.files:
                    content = tar.extractfile(member)
                    assert content is not None
                    _restore_file(home, member, content)
    except (OSError, EOFError, tarfile.TarError, msgspec.DecodeError) as error:
        raise Refused(f"the archive cannot be read: {error}", field="archive") from None
    return manifest


def _restore_file(home: Path, member: tarfile.TarInfo, content: IO[bytes]) -> None:
    """Write one file and fsync it. Refuse paths outside the home, and drop write permission for group and others."""
    name = PurePosixPath(member.name)
    if name.is_absolute() or ".." in name.parts:
        raise Refused(f"the archive names {member.name}, which is outside a home", field="archive")
    path = home / name
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, member.mode & 0o755), "wb") as out:
        shutil.copyfileobj(content, out)
        out.flush()
        sync(out.fileno())


def _verify(manifest: _Manifest, home: Path, *, votes: bool) -> None:
    if votes and OBSERVER in manifest.files:
        raise Refused("this node only observed when it was backed up; it may not vote", field="votes")
    if votes and manifest.running:
        fix = "leave --votes out; the node then gets its vote back by itself"
        raise Refused("this node went on voting while it was backed up", field="votes", fix=fix)
    for name, digest in manifest.files.items():
        if not (home / name).is_file() or _digest(home / name) != digest:
            raise Refused(f"{name} in the archive is damaged", field="archive", fix="take another backup")


def _contents(home: Path) -> list[Path]:
    return [path for path in home.iterdir() if path.name != _LOST_AND_FOUND]


def _clear(home: Path) -> None:
    """Delete the contents of `home`. Keep the folder itself, because it may be a mount point."""
    if not home.is_dir():
        return
    for path in _contents(home):
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
