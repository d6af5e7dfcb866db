"""The cryptography that lets a source put snippets back into a sealed input (`wire.tasks.snippets`).

The list of snippets is sealed under the content key. Otherwise an eavesdropper could replay an upload with a list of
its own, and have the source confirm guesses at the plaintext.
"""

import base64
import hmac

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from edgora.crypto.channels import MessageSeal
from edgora.crypto.seal import ContentKey, Entropy, Tampered
from edgora.wire.encoding.codec import decode_with, decoder, encode
from edgora.wire.errors import WireError
from edgora.wire.tasks.snippets import HEADER, Snippets

_BLOCK_BYTES = 16
_FIRST_COUNTER = 2
"""GCM's counter for the first block of the plaintext."""


def apply_keystream(key: ContentKey, iv: bytes, start: int, part: bytes) -> bytes:
    """Encrypt or decrypt the part of an envelope that begins at `start`. This authenticates nothing."""
    block, skipped = divmod(start, _BLOCK_BYTES)
    cipher = Cipher(algorithms.AES(key.octets), modes.CTR(iv + (_FIRST_COUNTER + block).to_bytes(4)))
    return cipher.encryptor().update(bytes(skipped) + part)[skipped:]


def seal_snippets(snippets: Snippets, key: ContentKey, iv: bytes, entropy: Entropy) -> str:
    """Return the header's value for the envelope with this key and iv."""
    return base64.b64encode(_seal_for(key, iv).seal(encode(snippets), entropy)).decode()


def open_snippets(header: str, key: ContentKey, iv: bytes) -> Snippets:
    """Undo `seal_snippets`. Raises WireError."""
    try:
        listed = _seal_for(key, iv).open(base64.b64decode(header, validate=True))
        snippets: Snippets = decode_with(decoder(Snippets), listed, HEADER)
    except Tampered, WireError, ValueError:
        detail = "the header is not a sealed list of this input's snippets"
        raise WireError(detail, field=HEADER, fix="leave it out, and send the whole input") from None
    return snippets


def _seal_for(key: ContentKey, iv: bytes) -> MessageSeal:
    return MessageSeal(hmac.digest(key.octets, b"edgora snippets", "sha256"), iv, "snippets")
