"""What a client remembers of its files, so that an unchanged one is neither encrypted nor uploaded again.

Two kinds of note, each a small file of mode 0600 that is named by a hash:

    fingerprint (names, times and checksum of local files)   ->  digest of the content
    digest of the content                                    ->  key and manifest

A file that was only touched or copied is hashed again, and then found by its content. Other content gets another key, so
a server that could read the old version cannot read the new one. A lost note costs an upload and nothing else.
"""

import os
import time
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import NamedTuple

from edgora.crypto.files import KEY_BYTES
from edgora.wire.errors import WireError
from edgora.wire.tasks.files import Manifest

_KEEP_S = 30 * 24 * 3600
"""How long an unused note is kept; well beyond the week for which servers keep an unused file."""
_FAR_USES = b"far uses"
_MAX_CACHED = 4_096
_CHECK_BYTES = 8


class KnownFile(NamedTuple):
    manifest: Manifest
    key: bytes
    """Empty for a public file."""

    def __repr__(self) -> str:
        return f"KnownFile({self.manifest!r}, key hidden)"


class FileMemory:
    """Keys and ids of files: in `folder`, which several processes may share, or else only in this process.

    All methods may block on the disk, and may be called from several threads.
    """

    def __init__(self, folder: Path | None = None) -> None:
        self._folder = folder
        self._notes: dict[bytes, bytes] = {}
        self._pruned = False
        self.uploading: set[tuple[str, bytes]] = set()
        """The files that are on their way now, by the node's URL and their fingerprint."""
        self.confirmed: dict[tuple[str, bytes], int] = {}
        """When a node last had a whole file, on the monotonic clock in ms, by the node's URL and the file's id."""

    def recall(self, account: bytes, fingerprint: bytes) -> KnownFile | None:
        content = self._read(_name(account, fingerprint))
        return None if content is None else _known_file(self._read(content))

    def is_at(self, url: str, account: bytes, fingerprint: bytes) -> bool:
        """Whether this process has seen the file at a node. This never blocks."""
        known = _known_file(self._notes.get(self._notes.get(_name(account, fingerprint), b"")))
        return known is not None and (url, known.manifest.id) in self.confirmed

    def remember(self, account: bytes, fingerprint: bytes, content_digest: bytes, file: KnownFile) -> KnownFile:
        """Note a file. If its content is known already, return that earlier key and manifest instead."""
        content = _name(account, content_digest)
        note = file.key.ljust(KEY_BYTES, b"\0") + file.manifest.packed
        earlier = _known_file(self._read(content) or self._add(content, note))
        self._add(_name(account, fingerprint), content)
        return earlier or file

    def forget(self, account: bytes, fingerprint: bytes) -> None:
        name = _name(account, fingerprint)
        self._notes.pop(name, None)
        if self._folder is not None:
            with suppress(OSError):
                (self._folder / name.hex()).unlink()

    def far_uses(self, fingerprint: bytes) -> int:
        """Return how often a file has drawn a task away from the nearest server."""
        return int.from_bytes(self._read(_name(_FAR_USES, fingerprint)) or b"")

    def count_far_use(self, fingerprint: bytes) -> None:
        uses = self.far_uses(fingerprint) + 1
        self.forget(_FAR_USES, fingerprint)
        self._add(_name(_FAR_USES, fingerprint), uses.to_bytes(8))

    def _read(self, name: bytes) -> bytes | None:
        note = self._notes.get(name)
        if note is not None or self._folder is None:
            return note
        path = self._folder / name.hex()
        with suppress(OSError):
            data = path.read_bytes()
            if data[:_CHECK_BYTES] == _check(data[_CHECK_BYTES:]):
                path.touch()
                return self._cache(name, data[_CHECK_BYTES:])
            path.unlink()  # cut short by a power loss
        return None

    def _add(self, name: bytes, note: bytes) -> bytes:
        """Write a note unless another process was first. Return the note that counts."""
        if self._folder is not None:
            with suppress(OSError):  # without a disk it is still remembered in this process
                self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
                self._prune(self._folder)
                with NamedTemporaryFile(dir=self._folder) as draft:  # has mode 0600
                    draft.write(_check(note) + note)
                    draft.flush()
                    os.link(draft.name, self._folder / name.hex())  # unlike a rename, it never replaces
        return self._read(name) or self._cache(name, note)

    def _cache(self, name: bytes, note: bytes) -> bytes:
        if len(self._notes) >= _MAX_CACHED:
            self._notes = dict(list(self._notes.items())[_MAX_CACHED // 2 :])
        return self._notes.setdefault(name, note)

    def _prune(self, folder: Path) -> None:
        if not self._pruned:
            self._pruned = True
            for path in folder.iterdir():
                with suppress(OSError, ValueError):
                    if len(bytes.fromhex(path.name)) == 32 and path.stat().st_mtime < time.time() - _KEEP_S:
                        path.unlink()


def _name(account: bytes, digest: bytes) -> bytes:
    """Each account has its own notes: ids are on the ledger, and a shared one would show who belongs together."""
    return sha256(account + digest).digest()


def _check(note: bytes) -> bytes:
    return sha256(note).digest()[:_CHECK_BYTES]


def _known_file(note: bytes | None) -> KnownFile | None:
    if note is None:
        return None
    try:
        manifest = Manifest.unpack(note[KEY_BYTES:])
    except WireError:
        return None
    return KnownFile(manifest, note[:KEY_BYTES] if manifest.sealed else b"")
