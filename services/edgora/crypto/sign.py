"""secp256k1 signatures over EIP-712 digests (ledger.md 2).

A signature is the 65 bytes r || s || v, where v is 27 or 28 and s is in the lower half of the curve order. The signer's
address can be recovered from it.
"""

import atexit
import warnings
from functools import lru_cache

from edgora.foundation.warning_filters import ignoring
from edgora.wire.encoding.hashing import keccak
from edgora.wire.units import ZERO_ADDRESS, Address

# Its types warn as they are made, and under `python -W error` the process would crash.
with ignoring(message="builtin type (Swig|swig)"):
    import wallycore


HALF_ORDER = 0x7FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF5D576E7357A4501DDFE92F46681B20A0
"""Half the order of the curve: the highest s that a signature may have."""
_V_OFFSET = 27
"""v is this offset plus the recovery id, 0 or 1."""
_HEADER_OFFSET = 31
"""wallycore writes this offset plus the recovery id before r and s."""
_RECOVERABLE = wallycore.EC_FLAG_ECDSA | wallycore.EC_FLAG_RECOVERABLE


@atexit.register
def _ignore_swigs_last_warning() -> None:
    """wallycore warns again as Python ends, under the filters that the warning before has met. An error there is a crash."""
    warnings.filterwarnings("ignore", "builtin type swigvarlink")
    warnings.warn("builtin type swigvarlink", stacklevel=1)


def public_key_of(secret: bytes) -> bytes:
    """Return the uncompressed public key. Raises ValueError unless the 32 bytes are above 0 and below the curve's order."""
    return bytes(wallycore.ec_public_key_decompress(wallycore.ec_public_key_from_private_key(secret)))


def sign_digest(secret: bytes, digest: bytes, entropy: bytes | None = None) -> tuple[bytes, int]:
    """Return r || s and the recovery id. The nonce is that of RFC 6979, and s is low.

    Each `entropy` of 32 bytes gives another valid signature (RFC 6979, 3.6).
    """
    signature = wallycore.ec_sig_from_bytes_aux(secret, digest, entropy, _RECOVERABLE)
    return bytes(signature[1:]), signature[0] - _HEADER_OFFSET


def recover_public_key(digest: bytes, r_and_s: bytes, recovery_id: int) -> bytes:
    """Return the signer's uncompressed public key, also for a high s. Raises ValueError if there is none."""
    return bytes(wallycore.ec_public_key_decompress(_recover_compressed(digest, r_and_s, recovery_id)))


def _recover_compressed(digest: bytes, r_and_s: bytes, recovery_id: int) -> bytes:
    return bytes(wallycore.ec_sig_to_public_key(digest, bytes((_HEADER_OFFSET + recovery_id,)) + r_and_s))


def address_of(public_key: bytes) -> Address:
    """Return the address of an uncompressed public key (65 bytes, starting with 0x04)."""
    return Address(keccak(public_key[1:])[-20:])


class SigningKey:
    """A secp256k1 private key, and its Ethereum address."""

    __slots__ = ("_secret", "address")

    def __init__(self, secret: bytes, *, is_lasting: bool = True) -> None:
        """A key that signs only once needs no blinding of its own, which takes as long as that signature."""
        if len(secret) > 32 or not 0 < int.from_bytes(secret) <= 2 * HALF_ORDER:
            raise ValueError("a secret key is a number of at most 32 bytes, above 0 and below the order of the curve")
        self._secret = bytes(secret).rjust(32, b"\0")
        if is_lasting:  # libsecp256k1 blinds its arithmetic against side channels, with a seed that no observer knows
            wallycore.secp_randomize(keccak(b"edgora blinding" + self._secret))
        self.address = address_of(public_key_of(self._secret))

    @classmethod
    def derived(cls, label: str) -> "SigningKey":
        """Derive a key from a label. For tests and simulations only."""
        return cls(keccak(b"edgora test key" + label.encode()))

    @property
    def secret(self) -> bytes:
        return self._secret

    def sign(self, digest: bytes) -> bytes:
        r_and_s, recovery_id = sign_digest(self._secret, digest)
        return r_and_s + bytes((_V_OFFSET + recovery_id,))


@lru_cache(8_192)  # a node checks a task's signatures on admission, and again when it executes their block
def recover(digest: bytes, signature: bytes) -> Address:
    """Return the address that signed the digest, or ZERO_ADDRESS if the signature is malformed. Results are cached."""
    if len(signature) != 65:
        return ZERO_ADDRESS
    s = int.from_bytes(signature[32:64], "big")
    recovery_id = signature[64] - _V_OFFSET
    if recovery_id not in (0, 1) or s > HALF_ORDER:
        return ZERO_ADDRESS
    try:
        return _address_of_compressed(_recover_compressed(digest, signature[:64], recovery_id))
    except ValueError:
        return ZERO_ADDRESS


@lru_cache(4_096)  # few keys make most signatures
def _address_of_compressed(public_key: bytes) -> Address:
    return address_of(bytes(wallycore.ec_public_key_decompress(public_key)))
