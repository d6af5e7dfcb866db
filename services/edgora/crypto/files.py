"""Seals the chunks of a file, each on its own, so that a program can read anywhere in it (protocol.md 3).

    cipher key = HMAC-SHA256(key, "edgora file key"),  nonce key = HMAC-SHA256(key, "edgora file nonce")
    nonce      = HMAC-SHA256(nonce key, uint32 index || SHA-256(plaintext)), its first 12 bytes
    chunk      = nonce || AES-256-GCM(cipher key, nonce, plaintext, aad = uint32 index)

The nonce follows from the plaintext. So sealing again gives the same chunk, which is how an upload goes on without a
copy of the ciphertext; and if the file has changed meanwhile, the other bytes get another nonce. With a counter they
would get the same one, which reveals plaintext and lets anybody forge tags.
"""

import hmac
from hashlib import sha256

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from edgora.crypto.seal import Tampered
from edgora.wire.tasks.files import CHUNK_BYTES, Manifest, chunk_count

KEY_BYTES = 32
_NONCE_BYTES, _TAG_BYTES = 12, 16
_CHECKER = AESGCM(bytes(KEY_BYTES))


def checksum(data: bytes | memoryview) -> bytes:
    """Return what shows, several times faster than a hash, that one's own copy of a chunk is unchanged. It proves nothing."""
    return _CHECKER.encrypt(bytes(_NONCE_BYTES), b"", data)


class FileCipher:
    """Seals and opens the chunks of one file. A public file has the empty key, and its chunks are its plaintext."""

    __slots__ = ("_aead", "_nonce_key", "_seals")

    def __init__(self, key: bytes) -> None:
        self._aead = AESGCM(hmac.digest(key, b"edgora file key", "sha256")) if key else None
        self._nonce_key = hmac.digest(key, b"edgora file nonce", "sha256")
        self._seals: dict[int, tuple[bytes, bytes]] = {}
        """The nonce and the tag of each chunk that was sealed, by index."""

    def seal(self, index: int, plaintext: bytes | memoryview) -> bytes:
        if self._aead is None:
            return bytes(plaintext)
        if index in self._seals:
            # Hashing is most of the work. The same tag shows that the plaintext is the same, and so is its nonce. With
            # another tag the ciphertext has reused a nonce, and never leaves this method.
            nonce, tag = self._seals[index]
            sealed = self._aead.encrypt(nonce, plaintext, index.to_bytes(4, "big"))
            if hmac.compare_digest(sealed[-_TAG_BYTES:], tag):
                return nonce + sealed
        return b"".join(self._seal(self._aead, index, plaintext, sha256(plaintext).digest()))

    def hashes(self, index: int, plaintext: bytes | memoryview, digest: bytes = b"") -> tuple[bytes, bytes]:
        """Return the SHA-256 of the plaintext, and that of its chunk. `digest` is the first, if that is known."""
        digest = digest or sha256(plaintext).digest()
        if self._aead is None:
            return digest, digest
        nonce, sealed = self._seal(self._aead, index, plaintext, digest)
        of_chunk = sha256(nonce)
        of_chunk.update(sealed)
        return digest, of_chunk.digest()

    def _seal(self, aead: AESGCM, index: int, plaintext: bytes | memoryview, digest: bytes) -> tuple[bytes, bytes]:
        position = index.to_bytes(4, "big")
        nonce = hmac.digest(self._nonce_key, position + digest, "sha256")[:_NONCE_BYTES]
        sealed = aead.encrypt(nonce, plaintext, position)
        self._seals[index] = nonce, sealed[-_TAG_BYTES:]
        return nonce, sealed

    def open(self, index: int, chunk: bytes | memoryview) -> bytes:
        """Raises Tampered if the chunk was changed, or was sealed with another key or for another place."""
        if self._aead is None:
            return bytes(chunk)
        try:
            return self._aead.decrypt(
                bytes(chunk[:_NONCE_BYTES]), memoryview(chunk)[_NONCE_BYTES:], index.to_bytes(4, "big")
            )
        except InvalidTag, ValueError:
            raise Tampered(f"chunk {index} does not open with the file's key") from None


class SealedBytes:
    """Bytes in memory as a sealed file. Chunks are sealed on demand, so no second copy is held."""

    def __init__(self, plaintext: bytes, key: bytes, *, is_compared: bool = True) -> None:
        """Unless it `is_compared` with another server's, `key` must seal no other plaintext: the nonces then only count."""
        self._plaintext, self._cipher = memoryview(plaintext), FileCipher(key)
        digest, chunks = b"" if is_compared else bytes(32), range(chunk_count(len(plaintext)))
        hashes = b"".join(self._cipher.hashes(index, self._plain(index), digest)[1] for index in chunks)
        self.manifest = Manifest.of(len(plaintext), hashes, sealed=True)

    def _plain(self, index: int) -> memoryview:
        return self._plaintext[index * CHUNK_BYTES : (index + 1) * CHUNK_BYTES]

    def chunk(self, index: int) -> bytes:
        return self._cipher.seal(index, self._plain(index))
