"""secp256k1 signatures over EIP-712 digests (ledger.md 2).

A signature is the 65 bytes r || s || v, where v is 27 or 28 and s is in the lower half of the curve order. The signer's
address can be recovered from it.
"""

from functools import lru_cache

import coincurve

from edgora.wire.encoding.hashing import keccak
from edgora.wire.units import ZERO_ADDRESS, Address

__all__ = ["HALF_ORDER", "SigningKey", "address_of", "recover"]

HALF_ORDER = 0x7FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF5D576E7357A4501DDFE92F46681B20A0
"""Half the order of the curve: the highest s that a signature may have."""
_V_OFFSET = 27
"""v is this offset plus the recovery id, 0 or 1, which coincurve keeps in the signature's last byte."""


def address_of(public_key: bytes) -> Address:
    """Return the address of an uncompressed public key (65 bytes, starting with 0x04)."""
    return Address(keccak(public_key[1:])[-20:])


class SigningKey:
    """A secp256k1 private key, and its Ethereum address."""

    __slots__ = ("_key", "address")

    def __init__(self, secret: bytes) -> None:
        self._key = coincurve.PrivateKey(secret)
        self.address = address_of(self._key.public_key.format(compressed=False))

    @classmethod
    def derived(cls, label: str) -> "SigningKey":
        """Derive a key from a label. For tests and simulations only."""
        return cls(keccak(b"edgora test key" + label.encode()))

    @property
    def secret(self) -> bytes:
        return self._key.secret

    def sign(self, digest: bytes) -> bytes:
        signature = self._key.sign_recoverable(digest, hasher=None)
        r_and_s, recovery_id = signature[:64], signature[64]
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
    compact = signature[:64] + bytes((recovery_id,))
    try:
        public_key = coincurve.PublicKey.from_signature_and_message(compact, digest, hasher=None)
    except Exception:  # coincurve raises bare Exception and ValueError alike
        return ZERO_ADDRESS
    return address_of(public_key.format(compressed=False))
