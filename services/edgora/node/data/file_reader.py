"""Gives a run the plaintext of its files. A chunk is decrypted when the program reads it, and only into memory."""

import hashlib
from collections.abc import Sequence
from contextlib import suppress

from edgora.crypto.files import KEY_BYTES, FileCipher
from edgora.crypto.seal import Tampered
from edgora.ports.files import ChunkStore
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.tasks.files import CHUNK_BYTES, Manifest


class FileReader:
    """`compute.limits.Readable` and `Known` for one file. It blocks, so it belongs on a runner's thread."""

    def __init__(
        self, disk: ChunkStore, manifest: Manifest, key: bytes, damaged: set[bytes], owner: bytes = b""
    ) -> None:
        """The file's id is added to `damaged` if this server's copy is not right."""
        self._disk, self._manifest, self._cipher, self._damaged = disk, manifest, FileCipher(key), damaged
        self.size, self.is_sealed = manifest.size, manifest.sealed
        self.identity = hashlib.sha256(manifest.id + key + owner).digest() if manifest.sealed else manifest.id

    def read(self, offset: int, count: int) -> bytes:
        """Return `count` bytes, or fewer at the end of the file. Raises Unavailable."""
        end = min(offset + count, self.size)
        parts = []
        while offset < end:
            index, start = divmod(offset, CHUNK_BYTES)
            try:
                plaintext = self.plaintext(index)
            except Tampered:
                # Only the owner can have made this chunk. If it failed the run, owners could have servers compute for
                # minutes and then not pay.
                plaintext = bytes(self._manifest.plain_length(index))
            parts.append(plaintext[start : start + end - offset])
            offset += len(parts[-1])
        return b"".join(parts)

    def plaintext(self, index: int) -> bytes:
        """Raises Unavailable if the chunk is damaged here, and Tampered if it does not open on any server."""
        manifest, chunk = self._manifest, b""
        with suppress(OSError):
            chunk = self._disk.read(manifest, index)
        if manifest.sealed and len(chunk) == manifest.span(index)[1]:
            with suppress(Tampered):  # a right tag saves the hashing
                return self._cipher.open(index, chunk)
        if not manifest.matches(index, chunk):
            self._damaged.add(manifest.id)
            raise Unavailable(f"chunk {index} of file 0x{manifest.id.hex()} is damaged on this server")
        return self._cipher.open(index, chunk)


class HeldFiles:
    """The files of one task, whole on this server's disk."""

    def __init__(self, disk: ChunkStore, manifests: Sequence[Manifest]) -> None:
        self._disk, self._manifests = disk, manifests
        self.damaged = set[bytes]()
        """The ids of the files in which a reader met a damaged chunk."""

    def readers(self, keys: Sequence[bytes], owner: bytes = b"") -> tuple[FileReader, ...]:
        """Return a reader for each file of `owner`'s task. This decrypts their first chunks, so call it in a thread.

        Raises Refused, as every server would, if the keys are not those of the files. Raises Unavailable for damage.
        """
        if len(keys) != len(self._manifests):
            raise Refused(f"the input has keys for {len(keys)} files, the offer names {len(self._manifests)}")
        readers = []
        for number, (manifest, key) in enumerate(zip(self._manifests, keys, strict=True)):
            wrong_key = Refused(f"the input's key for file {number} is not that file's key")
            if len(key) != (KEY_BYTES if manifest.sealed else 0):
                raise wrong_key
            reader = FileReader(self._disk, manifest, key, self.damaged, owner)
            if manifest.sealed and manifest.size:
                try:
                    reader.plaintext(0)
                except Tampered:
                    raise wrong_key from None
            readers.append(reader)
        return tuple(readers)
