"""Signatures for simulations: real ones or cheap stubs (ledger.md 19).

A stub signature is the signer's address and the digest, padded to 65 bytes. `StubRegistry` records every stub that it
makes and accepts no other, so a stub cannot be forged.
"""

from dataclasses import dataclass
from typing import Protocol

from edgora.crypto.sign import SigningKey, recover
from edgora.wire.encoding.hashing import keccak
from edgora.wire.units import ZERO_ADDRESS, Address

_PADDING = bytes(12) + b"\x1b"
"""The padding that extends address and digest to 65 bytes. Its last byte is a valid recovery id (v)."""


class Signer(Protocol):
    """A key that signs digests: `crypto.sign.SigningKey` or a stub."""

    @property
    def address(self) -> Address: ...
    def sign(self, digest: bytes) -> bytes: ...


class KeyRegistry:
    """Derives keys from labels and recovers signers, with real cryptography."""

    def key(self, label: str) -> Signer:
        return SigningKey.derived(label)

    def wrap(self, key: SigningKey) -> Signer:
        """Return a signer with the address of `key` that uses this registry's kind of signature."""
        return key

    def recover(self, digest: bytes, signature: bytes) -> Address:
        return recover(digest, signature)


@dataclass(frozen=True)
class _StubKey:
    address: Address
    signed: set[bytes]
    """The registry's record of all stubs made, without their padding. All its keys share this set."""

    def sign(self, digest: bytes) -> bytes:
        body = self.address + digest
        self.signed.add(body)
        return body + _PADDING


class StubRegistry(KeyRegistry):
    def __init__(self) -> None:
        self._signed: set[bytes] = set()

    def key(self, label: str) -> Signer:
        return _StubKey(Address(keccak(b"edgora stub key" + label.encode())[12:]), self._signed)

    def wrap(self, key: SigningKey) -> Signer:
        return _StubKey(key.address, self._signed)

    def recover(self, digest: bytes, signature: bytes) -> Address:
        body = signature[:52]  # 20 bytes of address, then 32 of digest
        if signature[52:] != _PADDING or body[20:] != digest or body not in self._signed:
            return ZERO_ADDRESS
        return Address(body[:20])
