"""RSA keys to which inputs and results are sealed.

Generated keys have 3072 bits, and keys of up to 4096 bits are accepted. A key is identified by the keccak-256 of its
DER-encoded SubjectPublicKeyInfo.
"""

from functools import lru_cache
from math import lcm
from typing import Self

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused
from edgora.wire.units import Digest

KEY_BITS = 3072
_MAX_BITS = 4096
_MAX_SPKI_OCTETS = 1024  # 4096 bits need 550
_EXPONENT = 65537
_OAEP = padding.OAEP(mgf=padding.MGF1(hashes.SHA256()), algorithm=hashes.SHA256(), label=None)


class BadKey(Refused):
    """Not an RSA key of 3072 to 4096 bits with exponent 65537."""

    code = "bad_key"


def key_digest(spki: bytes) -> Digest:
    """Return the digest that identifies a public key, given as SubjectPublicKeyInfo (SPKI) in DER."""
    return keccak(spki)


def key_id(digest: bytes) -> str:
    """The `kid` of a JWE recipient: the key's digest in hex."""
    return "0x" + digest.hex()


class SealingPublicKey:
    """An RSA public key. The constructor raises BadKey for an unsupported or malformed key."""

    __slots__ = ("_key", "digest", "spki")

    def __init__(self, spki: bytes) -> None:
        if len(spki) > _MAX_SPKI_OCTETS:
            raise BadKey(f"a public key of {len(spki)} bytes; an RSA-{_MAX_BITS} SPKI has 550")
        try:
            key = serialization.load_der_public_key(spki)
        except ValueError, UnsupportedAlgorithm:
            raise BadKey("the public key is not SubjectPublicKeyInfo DER") from None
        if not isinstance(key, rsa.RSAPublicKey):
            raise BadKey("the public key is not RSA")
        if not KEY_BITS <= key.key_size <= _MAX_BITS or key.public_numbers().e != _EXPONENT:
            raise BadKey(f"RSA-{key.key_size}; {KEY_BITS} to {_MAX_BITS} bits with exponent {_EXPONENT} are needed")
        self._key = key
        # Another encoding of the same key would have another digest, so only the canonical encoding is accepted.
        self.spki = _spki(key)
        self.digest = key_digest(self.spki)
        if self.spki != spki:
            raise BadKey("the public key is not in DER's canonical form")

    @property
    def kid(self) -> str:
        return key_id(self.digest)

    def wrap(self, secret: bytes) -> bytes:
        """Encrypt `secret` with RSA-OAEP and SHA-256."""
        return self._key.encrypt(secret, _OAEP)

    def __repr__(self) -> str:
        return f"SealingPublicKey({self.kid})"


@lru_cache(4_096)
def parse_public_key(spki: bytes) -> SealingPublicKey:
    """Parse a public key. Results are cached, because parsing is slow. Raises BadKey."""
    return SealingPublicKey(spki)


class SealingKey:
    """An RSA key pair. Only `to_pem` exposes the private key."""

    __slots__ = ("_key", "public")

    def __init__(self, key: rsa.RSAPrivateKey) -> None:
        self._key = key
        self.public = SealingPublicKey(_spki(key.public_key()))

    @classmethod
    def generate(cls) -> Self:
        """Generate a key pair. This takes up to a second."""
        return cls(rsa.generate_private_key(_EXPONENT, KEY_BITS))

    @classmethod
    def from_pem(cls, pem: bytes, passphrase: bytes | None = None) -> Self:
        """Read what `to_pem` wrote, or any PKCS #8 or PKCS #1 PEM. Raises BadKey."""
        try:
            key = serialization.load_pem_private_key(pem, passphrase, unsafe_skip_rsa_key_validation=True)
            if not (isinstance(key, rsa.RSAPrivateKey) and _is_sound(key)):
                key = serialization.load_pem_private_key(pem, passphrase)
        except ValueError, TypeError, UnsupportedAlgorithm:
            expected = (
                "an unencrypted PEM private key" if passphrase is None else "a PEM private key of this passphrase"
            )
            raise BadKey(f"not {expected}") from None
        if not isinstance(key, rsa.RSAPrivateKey):
            raise BadKey("the private key is not RSA")
        return cls(key)

    def to_pem(self, passphrase: bytes | None = None) -> bytes:
        """Return the private key as PKCS #8 PEM. Without a passphrase, store it in a file of mode 0600."""
        encryption = (
            serialization.NoEncryption() if passphrase is None else serialization.BestAvailableEncryption(passphrase)
        )
        return self._key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption)

    def unwrap(self, wrapped: bytes) -> bytes | None:
        """Decrypt a wrapped key. Return None on any failure, so that failures cannot be told apart."""
        try:
            return self._key.decrypt(wrapped, _OAEP)
        except ValueError:
            return None

    def __repr__(self) -> str:
        return f"SealingKey({self.public.kid})"


def _is_sound(key: rsa.RSAPrivateKey) -> bool:
    """Return whether the numbers of the user's own key fit together, and its factors pass Fermat's test.

    OpenSSL checks the same, but with 64 rounds for each factor, which would delay every command by a quarter second.
    """
    numbers = key.private_numbers()
    p, q, d, public = numbers.p, numbers.q, numbers.d, numbers.public_numbers
    return (
        min(p, q) > 2
        and p * q == public.n < 2**_MAX_BITS
        and d * public.e % lcm(p - 1, q - 1) == 1
        and (numbers.dmp1, numbers.dmq1, numbers.iqmp) == (d % (p - 1), d % (q - 1), pow(q, -1, p))
        and all(pow(2, factor - 1, factor) == 1 for factor in (p, q))
    )


def _spki(key: rsa.RSAPublicKey) -> bytes:
    return key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
