"""Authentication of the links between validators (ledger.md 17).

Each node has an Ed25519 link key for mutual TLS 1.3. The genesis document lists each validator's link key, so any other
key fails the handshake. In its first frame the peer also sends a statement, signed with its validator key, that names
its link key and an expiry time. A stolen link key is therefore useful only until the statement expires.

A certificate only carries the key; its subject and dates are constants. Each trust anchor is built locally from a link
key in the genesis document, and is never sent. OpenSSL does not check an anchor's signature, so a throwaway key signs
it.
"""

import datetime as dt

import msgspec
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_der_public_key,
)
from cryptography.x509.oid import NameOID

from edgora.crypto.sign import SigningKey, recover
from edgora.wire.encoding.codec import B20, B65, U64
from edgora.wire.encoding.eip712 import Domain, Typed
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import WireError

_VALID_FROM = dt.datetime(2020, 1, 1, tzinfo=dt.UTC)
_VALID_UNTIL = dt.datetime(9999, 12, 31, tzinfo=dt.UTC)


class LinkStatement(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A validator's statement that it owns a link key, valid for one epoch and until `expires_ms`."""

    TYPE = "LinkStatement(address validator,bytes linkKey,uint64 epoch,uint64 expiresMs)"
    validator: B20
    link_key: bytes
    """The public link key, as SPKI DER."""
    epoch: U64
    expires_ms: U64
    """Unix time in milliseconds."""


class SignedStatement(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A `LinkStatement`, signed with the validator's key."""

    statement: LinkStatement
    signature: B65

    @classmethod
    def make(
        cls, key: SigningKey, link_key: bytes, *, epoch: int, expires_ms: int, domain: Domain
    ) -> "SignedStatement":
        statement = LinkStatement(key.address, link_key, epoch, expires_ms)
        return cls(statement, key.sign(statement.digest(domain)))


def check_statement(
    signed: SignedStatement, *, validator: bytes, link_key: bytes, epoch: int, now_ms: int, domain: Domain
) -> str | None:
    """Return None if the statement binds this link key to the validator now, or else a sentence that says why not."""
    statement = signed.statement
    if statement.validator != validator or recover(statement.digest(domain), signed.signature) != validator:
        return f"the link statement is not signed by validator 0x{validator.hex()}"
    if statement.link_key != link_key:
        return "the link statement is for another link key than the connection uses"
    if statement.epoch != epoch:
        return f"the link statement is for epoch {statement.epoch}, this is epoch {epoch}"
    if statement.expires_ms <= now_ms:
        expired_s = (now_ms - statement.expires_ms) // 1000
        return f"the link statement expired {expired_s} s ago: set the clocks of both by NTP"
    return None


class LinkKey:
    """A node's Ed25519 key pair for TLS."""

    __slots__ = ("_key", "spki")

    def __init__(self, key: Ed25519PrivateKey) -> None:
        self._key = key
        self.spki = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        """The public key as SPKI DER, the form that the genesis document uses."""

    @classmethod
    def generate(cls) -> "LinkKey":
        return cls(Ed25519PrivateKey.generate())

    @classmethod
    def from_secret(cls, secret: bytes) -> "LinkKey":
        return cls(Ed25519PrivateKey.from_private_bytes(secret))

    @classmethod
    def derived(cls, label: str) -> "LinkKey":
        """Derive a key from a label. For tests and simulations only."""
        return cls.from_secret(keccak(b"edgora test link key" + label.encode()))

    @property
    def secret(self) -> bytes:
        return self._key.private_bytes(Encoding.Raw, PrivateFormat.Raw, NoEncryption())

    def private_pem(self) -> bytes:
        return self._key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def certificate_pem(self) -> bytes:
        """Return this node's TLS certificate. The link key signs it, with the key's trust anchor as the issuer."""
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "edgora link")])
        return _build_certificate(subject, _anchor_name(self.spki), self._key.public_key(), self._key, authority=False)


def anchor_pem(link_key: bytes) -> bytes:
    """Return a trust anchor for certificates signed by this link key. Raises WireError if the key is not Ed25519."""
    name = _anchor_name(link_key)
    return _build_certificate(name, name, _parse_link_key(link_key), Ed25519PrivateKey.generate(), authority=True)


def certified_key(certificate_der: bytes) -> bytes:
    """Return the public key, as SPKI DER, of a certificate that TLS has verified."""
    public_key = x509.load_der_x509_certificate(certificate_der).public_key()
    return public_key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def _parse_link_key(link_key: bytes) -> Ed25519PublicKey:
    try:
        public_key = load_der_public_key(link_key)
    except ValueError, UnsupportedAlgorithm:
        raise WireError("a link key is the SPKI DER of an Ed25519 public key", field="link_key") from None
    if not isinstance(public_key, Ed25519PublicKey):
        raise WireError("a link key is an Ed25519 key", field="link_key")
    return public_key


def _anchor_name(link_key: bytes) -> x509.Name:
    # 64 characters is X.520's limit for a common name: 31 bytes of the digest in hexadecimal fit.
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, keccak(link_key)[:31].hex())])


def _build_certificate(
    subject: x509.Name, issuer: x509.Name, public_key: Ed25519PublicKey, signer: Ed25519PrivateKey, *, authority: bool
) -> bytes:
    builder = x509.CertificateBuilder().subject_name(subject).issuer_name(issuer).public_key(public_key)
    builder = builder.serial_number(1 if authority else 2).not_valid_before(_VALID_FROM).not_valid_after(_VALID_UNTIL)
    builder = builder.add_extension(x509.BasicConstraints(ca=authority, path_length=None), critical=True)
    return builder.sign(signer, algorithm=None).public_bytes(Encoding.PEM)
