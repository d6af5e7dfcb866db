"""Signatures that their signer can tell from other signatures of the same key under the same digest."""

from edgora.crypto.sign import SigningKey
from edgora.foundation.warning_filters import ignoring

with ignoring(message="builtin type (Swig|swig)"):  # as in `crypto.sign`
    import wallycore


_HEADER_ABOVE_V = 4
"""wallycore writes 31 plus the recovery id first, and Ethereum 27 plus that id last."""


def sign_marked(key: SigningKey, digest: bytes, mark: bytes) -> bytes:
    """Return an ordinary signature whose nonce also depends on the 32 bytes of `mark` (RFC 6979, 3.6)."""
    flags = wallycore.EC_FLAG_ECDSA | wallycore.EC_FLAG_RECOVERABLE
    header, *r_and_s = wallycore.ec_sig_from_bytes_aux(key.secret, digest, mark, flags)
    return bytes((*r_and_s, header - _HEADER_ABOVE_V))
