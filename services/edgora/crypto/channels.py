"""Seals the messages of a channel's pack, under the key that its RSA-sealed input holds."""

from collections.abc import Callable
from typing import Literal

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from edgora.crypto.seal import Tampered

_IV_BYTES = 12


class MessageSeal:
    """One direction of one pack. Messages open only in the order in which they were sealed.

    IVs are random, because a restarted server and a repeated pack use the key again.
    """

    def __init__(self, key: bytes, offer_id: bytes, purpose: Literal["calls", "answers", "record", "snippets"]) -> None:
        self._cipher, self._context, self._count = AESGCM(key), offer_id + purpose.encode(), 0

    def _next_context(self) -> bytes:
        self._count += 1
        return self._context + self._count.to_bytes(8)

    def seal(self, message: bytes, entropy: Callable[[int], bytes]) -> bytes:
        iv = entropy(_IV_BYTES)
        return iv + self._cipher.encrypt(iv, message, self._next_context())

    def open(self, sealed: bytes) -> bytes:
        """Raises Tampered."""
        try:
            return self._cipher.decrypt(sealed[:_IV_BYTES], memoryview(sealed)[_IV_BYTES:], self._next_context())
        except InvalidTag, ValueError:
            raise Tampered("a message of the channel was changed, or came out of its order") from None
