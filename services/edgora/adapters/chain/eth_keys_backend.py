"""Lets eth-account and py-evm sign and recover with libsecp256k1.

Both use eth-keys, which knows no other binding than coincurve, and otherwise computes in pure Python. That is far
slower, and its time depends on the secret key.
"""

import eth_keys.backends
from eth_keys.backends.native.main import NativeECCBackend
from eth_keys.datatypes import PrivateKey, PublicKey, Signature
from eth_keys.exceptions import BadSignature

from edgora.crypto.sign import public_key_of, recover_public_key, sign_digest


class Backend(NativeECCBackend):
    """eth-keys writes a public key without its first byte."""

    def __init__(self, entropy: bytes | None = None) -> None:
        self._entropy = entropy

    def ecdsa_sign(self, msg_hash: bytes, private_key: PrivateKey) -> Signature:
        r_and_s, recovery_id = sign_digest(private_key.to_bytes(), msg_hash, self._entropy)
        return Signature(r_and_s + bytes((recovery_id,)), backend=self)

    def ecdsa_recover(self, msg_hash: bytes, signature: Signature) -> PublicKey:
        try:
            return PublicKey(recover_public_key(msg_hash, signature.to_bytes()[:64], signature.v)[1:], backend=self)
        except ValueError:
            raise BadSignature("no key has made this signature") from None

    def private_key_to_public_key(self, private_key: PrivateKey) -> PublicKey:
        return PublicKey(public_key_of(private_key.to_bytes())[1:], backend=self)


def private_key(secret: bytes, entropy: bytes | None) -> PrivateKey:
    """Return a key that signs with `entropy`, as `sign_digest` does."""
    return PrivateKey(secret, backend=Backend(entropy))


def use_libsecp256k1() -> None:
    """Make it the default of this process. eth-keys' own variable would also reach children that have no Edgora."""
    eth_keys.backends.get_default_backend_class = lambda: f"{__name__}.{Backend.__name__}"
