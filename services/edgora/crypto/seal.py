"""Sealed inputs and results, as JWE General JSON that other tools can open (market.md 2 and 5).

Content is encrypted once, with a fresh AES-256-GCM key: the content key. That key is wrapped with RSA-OAEP-256 for each
recipient. So each holder can add a recipient without touching the ciphertext: the UE (the user's device) seals for one
server, which adds the server that computes the task, which adds those that audit it. The additional authenticated data
(aad) binds the envelope to one task (H is keccak-256):

    aad          = abi.encode(uint256 chainId, bytes32 genesisId, address ue, uint64 nonce, bytes32 moduleDigest)
    GCM's aad    = base64url(protected) || "." || base64url(aad)                              RFC 7516 5.1, step 14
    cipherDigest = H(iv || ciphertext || tag)                  an Offer's inputDigest, a ResultHash's cipherDigest
                   From version 12 on, the inputDigest of more than 16 KiB may be the SHA-256 of those bytes.
    keyCommit    = HMAC-SHA256(content key, "edgora key")      in the Offer, which the UE signs
    salt         = HMAC-SHA256(content key of the input, "edgora result")
    resultDigest = H(salt || uint16 result code, big endian || output)

AES-GCM is not key-committing: a crafted ciphertext can decrypt to two plaintexts under two keys. So every recipient
checks the content key against keyCommit before using it. A result is sealed like an input, with its own key. The UE
compares the result's digest with the certified digest.

No error and no repr shows a plaintext or a content key.
"""

import base64
import hmac
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property
from hashlib import sha256
from typing import Annotated, Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from msgspec.structs import replace

from edgora.crypto.keys import SealingKey, SealingPublicKey, key_id
from edgora.wire.encoding.codec import B32
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused, TooLarge, WireError
from edgora.wire.rest import JweEnvelope, JweRecipient, JweRecipientHeader
from edgora.wire.units import Digest
from edgora.wire.versions import RuleSet

MAX_SEALED_OCTETS: Final = 16 * 1024 * 1024
"""The most bytes in an envelope. A larger result travels as a file (`crypto.results`)."""

MAX_RECIPIENTS: Final = 64

Entropy = Callable[[int], bytes]
"""A function that returns the given number of random bytes, like `secrets.token_bytes`."""

_PROTECTED: Final = base64.urlsafe_b64encode(b'{"enc":"A256GCM"}').rstrip(b"=")
_OTHER_ALPHABET: Final = bytes.maketrans(b"+/-_", b"-_+/")
"""Turns base64 into base64url, and back."""
_MOST_FOR_KECCAK: Final = 16 * 1024
_PREHASHED: Final = 0x8000
"""Marks the code in a digest over the hash of an output, so that this hash does not pass for an output."""
_ALG: Final = "RSA-OAEP-256"
_KEY_OCTETS = 32
_IV_OCTETS = 12
_TAG_OCTETS = 16
_AAD_OCTETS = 160  # the five fields of a Context, 32 bytes each
_SHARED_WRAP_OCTETS: Final = _IV_OCTETS + _KEY_OCTETS + _TAG_OCTETS
"""The length of a content key that is encrypted with a `SharedKey`, including iv and tag."""
_RSA_WRAP_OCTETS: Final = 384
"""The length of a key that is wrapped with RSA-3072, and thus the minimum length of `Recipient.wrapped`."""
_MAX_WRAP_OCTETS: Final = 512  # wrapped with RSA-4096


class SealError(Refused):
    """The envelope cannot be opened, or was sealed for another purpose."""

    code = "bad_seal"


class NotRecipient(SealError):
    """The envelope has no recipient entry for this RSA key."""


class KeyMismatch(SealError):
    """The wrapped key is damaged, or it is not the one to which the offer commits."""


class WrongContext(SealError):
    """The envelope was made for another task, UE, module, chain or consortium."""


class Tampered(SealError):
    """Ciphertext, iv, tag or additional data were changed."""


@dataclass(frozen=True, slots=True)
class Context:
    """The task that an envelope is bound to."""

    chain_id: int
    genesis_id: bytes
    ue: bytes
    nonce: int
    module_digest: bytes

    def aad(self) -> bytes:
        """Return abi.encode of the fields. Raises OverflowError or ValueError if a field does not fit its width."""
        if len(self.genesis_id) != 32 or len(self.ue) != 20 or len(self.module_digest) != 32 or self.nonce >= 2**64:
            raise ValueError("a field of the sealing context has the wrong size")
        return b"".join(
            (
                self.chain_id.to_bytes(32, "big"),
                self.genesis_id,
                self.ue.rjust(32, b"\0"),
                self.nonce.to_bytes(32, "big"),
                self.module_digest,
            )
        )


class ContentKey:
    """The AES-256 key of one envelope."""

    __slots__ = ("_octets",)

    def __init__(self, octets: bytes) -> None:
        if len(octets) != _KEY_OCTETS:
            raise ValueError("a content key has 32 bytes")
        self._octets = octets

    @property
    def octets(self) -> bytes:
        return self._octets

    @property
    def commit(self) -> Digest:
        """The commitment to this key, which an Offer carries as keyCommit."""
        return Digest(hmac.digest(self._octets, b"edgora key", "sha256"))

    @property
    def result_salt(self) -> bytes:
        """The salt of the result digest. Without the key, nobody can guess a small result from its digest."""
        return hmac.digest(self._octets, b"edgora result", "sha256")

    def __repr__(self) -> str:
        return "ContentKey(hidden)"


class Recipient(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The content key, wrapped for one RSA key."""

    key: B32
    """The digest of the RSA key. In hex it is the JWE `kid`."""
    wrapped: Annotated[bytes, msgspec.Meta(min_length=_RSA_WRAP_OCTETS, max_length=_MAX_WRAP_OCTETS)]


class Envelope(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, dict=True):
    """A sealed input or result, as nodes store it. `to_jwe` and `from_jwe` are for REST."""

    aad: Annotated[bytes, msgspec.Meta(min_length=_AAD_OCTETS, max_length=_AAD_OCTETS)]
    iv: Annotated[bytes, msgspec.Meta(min_length=_IV_OCTETS, max_length=_IV_OCTETS)]
    ciphertext: Annotated[bytes, msgspec.Meta(max_length=MAX_SEALED_OCTETS)]
    tag: Annotated[bytes, msgspec.Meta(min_length=_TAG_OCTETS, max_length=_TAG_OCTETS)]
    recipients: Annotated[tuple[Recipient, ...], msgspec.Meta(min_length=1, max_length=MAX_RECIPIENTS)]

    @cached_property
    def cipher_digest(self) -> Digest:
        """The digest of iv, ciphertext and tag. It does not depend on the recipients."""
        return keccak(self.iv + self.ciphertext + self.tag)

    def input_digest(self, rules: RuleSet) -> Digest:
        """Return the digest for an offer of this input. SHA-256 takes an eighth of keccak's time, and frees the GIL."""
        if not rules.lean_transfers or len(self.ciphertext) <= _MOST_FOR_KECCAK:
            return self.cipher_digest
        hasher = sha256(self.iv)
        hasher.update(self.ciphertext)
        hasher.update(self.tag)
        return Digest(hasher.digest())

    def is_input(self, digest: bytes, rules: RuleSet) -> bool:
        """Whether an offer's digest names this input. That of keccak holds for any size."""
        return digest == self.input_digest(rules) or digest == self.cipher_digest

    def to_jwe(self) -> JweEnvelope:
        return JweEnvelope(
            protected=_PROTECTED.decode(),
            aad=_b64(self.aad),
            iv=_b64(self.iv),
            ciphertext=_b64(self.ciphertext),
            tag=_b64(self.tag),
            recipients=[
                JweRecipient(header=JweRecipientHeader(alg=_ALG, kid=key_id(r.key)), encrypted_key=_b64(r.wrapped))
                for r in self.recipients
            ],
        )

    @classmethod
    def from_jwe(cls, jwe: JweEnvelope) -> "Envelope":
        """Parse a JWE. Raises TooLarge, or WireError if the JWE is not in the form that `to_jwe` produces."""
        max_chars = -(-MAX_SEALED_OCTETS * 4 // 3)  # the length in base64, rounded up
        if len(jwe.ciphertext) > max_chars:
            raise TooLarge(f"sealed content is over {MAX_SEALED_OCTETS} bytes", field="ciphertext")
        if jwe.protected != _PROTECTED.decode():
            raise WireError('the protected header must be {"enc":"A256GCM"} and nothing else', field="protected")
        aad = cls._decode_field(jwe.aad, "aad", _AAD_OCTETS, _AAD_OCTETS)
        iv = cls._decode_field(jwe.iv, "iv", _IV_OCTETS, _IV_OCTETS)
        ciphertext = cls._decode_field(jwe.ciphertext, "ciphertext", 0, MAX_SEALED_OCTETS)
        tag = cls._decode_field(jwe.tag, "tag", _TAG_OCTETS, _TAG_OCTETS)
        if not 1 <= len(jwe.recipients) <= MAX_RECIPIENTS:
            raise WireError(f"{len(jwe.recipients)} recipients; 1 to {MAX_RECIPIENTS} are allowed", field="recipients")
        recipients = []
        for recipient in jwe.recipients:
            digest = _kid_digest(recipient.header.kid)
            if digest is None:
                raise WireError("a recipient's kid must be its key digest, 0x first", field="recipients.header.kid")
            wrapped = cls._decode_field(
                recipient.encrypted_key, "recipients.encrypted_key", _RSA_WRAP_OCTETS, _MAX_WRAP_OCTETS
            )
            recipients.append(Recipient(digest, wrapped))
        return cls(aad, iv, ciphertext, tag, tuple(recipients))

    @staticmethod
    def _decode_field(text: str, name: str, min_octets: int, max_octets: int) -> bytes:
        try:
            octets = msgspec.convert(text.encode().translate(_OTHER_ALPHABET).decode() + "=" * (-len(text) % 4), bytes)
        except ValueError:
            octets = None
        # Only the last group of characters can be written in several ways.
        if octets is None or _b64(octets[len(octets) // 3 * 3 :]) != text[len(octets) // 3 * 4 :]:
            raise WireError(f"{name} is not base64url without padding", field=name)
        if not min_octets <= len(octets) <= max_octets:
            raise WireError(f"{name} has {len(octets)} bytes; {min_octets} to {max_octets} are allowed", field=name)
        return octets

    def __repr__(self) -> str:
        kids = ", ".join(key_id(r.key)[:10] for r in self.recipients)
        return f"Envelope({len(self.ciphertext)} bytes for {kids})"


class Opened:
    """A decrypted envelope."""

    __slots__ = ("key", "plaintext")

    def __init__(self, plaintext: bytes, key: ContentKey) -> None:
        self.plaintext = plaintext
        self.key = key

    def __repr__(self) -> str:
        return f"Opened({len(self.plaintext)} bytes, hidden)"


def seal(
    plaintext: bytes, recipients: Sequence[SealingPublicKey], context: Context, entropy: Entropy
) -> tuple[Envelope, ContentKey]:
    """Encrypt for these recipients. Return the envelope and its content key."""
    if len(plaintext) > MAX_SEALED_OCTETS:
        raise TooLarge(f"{len(plaintext)} bytes to seal; at most {MAX_SEALED_OCTETS} are allowed")
    if not 1 <= len(recipients) <= MAX_RECIPIENTS:
        raise ValueError(f"{len(recipients)} recipients; 1 to {MAX_RECIPIENTS} are allowed")
    key = ContentKey(entropy(_KEY_OCTETS))
    iv = entropy(_IV_OCTETS)
    aad = context.aad()
    if len(iv) != _IV_OCTETS:
        raise ValueError("the entropy source gave too few bytes")
    sealed = AESGCM(key.octets).encrypt(iv, plaintext, _gcm_aad(aad))
    wrapped = tuple(_wrap(key, r) for r in recipients)
    return Envelope(aad, iv, sealed[:-_TAG_OCTETS], sealed[-_TAG_OCTETS:], wrapped), key


def unwrap(envelope: Envelope, own: SealingKey, commit: bytes | None) -> ContentKey:
    """Unwrap the content key with our RSA key, and check it against `commit`. Raises NotRecipient or KeyMismatch."""
    return resolve_content_key(envelope, own.unwrap(wrapped_key_for(envelope, own.public)), commit)


def wrapped_key_for(envelope: Envelope, recipient: SealingPublicKey) -> bytes:
    """Return the key that was wrapped for this recipient. Raises NotRecipient."""
    for entry in envelope.recipients:
        if entry.key == recipient.digest:
            return entry.wrapped
    raise NotRecipient(f"the envelope is not sealed to {recipient.kid}")


def resolve_content_key(envelope: Envelope, unwrapped: bytes | None, commit: bytes | None) -> ContentKey:
    """Return an envelope's content key, checked against `commit` if that is given. Raises KeyMismatch.

    `unwrapped` is what our RSA key unwrapped, or None if unwrapping failed. It is either the content key itself, or a
    `SharedKey` that decrypts the content key in a second recipient entry.
    """
    if unwrapped is None or len(unwrapped) != _KEY_OCTETS:
        raise KeyMismatch("the content key for us does not unwrap")
    octets = unwrapped
    shared_id = _shared_key_id(unwrapped)
    for recipient in envelope.recipients:
        if recipient.key == shared_id:
            iv = recipient.wrapped[:_IV_OCTETS]
            encrypted = recipient.wrapped[_IV_OCTETS:_SHARED_WRAP_OCTETS]  # the rest is padding
            try:
                octets = AESGCM(unwrapped).decrypt(iv, encrypted, None)
            except InvalidTag:
                raise KeyMismatch("the content key for us was changed under the shared key") from None
            break
    key = ContentKey(octets)
    if commit is not None and not hmac.compare_digest(key.commit, commit):
        raise KeyMismatch("the content key is not the one that the offer commits to")
    return key


def open_sealed(envelope: Envelope, own: SealingKey, context: Context, commit: bytes | None) -> Opened:
    """Decrypt an envelope. Raises TooLarge, or a SealError that says what is wrong.

    `commit` is the Offer's keyCommit. Pass None for a result, whose digest is certified instead.
    """
    if len(envelope.ciphertext) > MAX_SEALED_OCTETS:
        raise TooLarge(f"{len(envelope.ciphertext)} sealed bytes; at most {MAX_SEALED_OCTETS} are allowed")
    return open_with_key(envelope, unwrap(envelope, own, commit), context)


def open_with_key(envelope: Envelope, key: ContentKey, context: Context) -> Opened:
    """As `open_sealed`, with a content key that is unwrapped already."""
    if envelope.aad != context.aad():
        raise WrongContext("the envelope was sealed for another task, device, module, chain or consortium")
    try:
        plaintext = AESGCM(key.octets).decrypt(envelope.iv, envelope.ciphertext + envelope.tag, _gcm_aad(envelope.aad))
    except InvalidTag:
        raise Tampered("the sealed content was changed: its tag does not match") from None
    return Opened(plaintext, key)


def reseal(envelope: Envelope, own: SealingKey, recipient: SealingPublicKey, commit: bytes | None) -> Envelope:
    """Return an envelope with the same ciphertext and `recipient` as its only recipient."""
    return reseal_with_key(envelope, unwrap(envelope, own, commit), recipient)


def reseal_with_key(envelope: Envelope, key: ContentKey, recipient: SealingPublicKey) -> Envelope:
    """As `reseal`, with a content key that is unwrapped already."""
    return replace(envelope, recipients=(_wrap(key, recipient),))


class SharedKey:
    """An AES key that a client or a server shares with a server to pass on content keys without the cost of RSA.

    `SharedKey.reseal` writes two recipient entries. The first is the shared key, wrapped with the other server's RSA
    key. The second is the content key, encrypted with the shared key and padded to the length that `Recipient` needs.
    """

    __slots__ = ("_octets", "_recipient")

    def __init__(self, peer_key: SealingPublicKey, entropy: Entropy) -> None:
        self._octets = entropy(_KEY_OCTETS)
        self._recipient = Recipient(peer_key.digest, peer_key.wrap(self._octets))

    def reseal(self, envelope: Envelope, key: ContentKey, entropy: Entropy) -> Envelope:
        """Return an envelope with the same ciphertext that only the other server can open."""
        iv = entropy(_IV_OCTETS)
        wrapped = (iv + AESGCM(self._octets).encrypt(iv, key.octets, None)).ljust(_RSA_WRAP_OCTETS, b"\0")
        return replace(envelope, recipients=(self._recipient, Recipient(_shared_key_id(self._octets), wrapped)))

    def __repr__(self) -> str:
        return "SharedKey(hidden)"


def _shared_key_id(octets: bytes) -> Digest:
    """Return the identifier of a shared key in a recipient entry. It reveals nothing about the key."""
    return keccak(b"edgora shared key" + octets)


def result_digest(input_key: ContentKey, code: int, output: bytes) -> Digest:
    """Return the salted digest of a result, which the executor and the auditors file on the ledger."""
    return salted_digest(input_key.result_salt, code, output)


def salted_digest(salt: bytes, code: int, output: bytes) -> Digest:
    """As `result_digest`, for whoever has only the salt."""
    if len(output) > MAX_SEALED_OCTETS:  # keccak would hold the GIL for up to a second, and need a copy of the output
        return keccak(salt + (code | _PREHASHED).to_bytes(2, "big") + sha256(output).digest())
    return keccak(salt + code.to_bytes(2, "big") + output)


def _wrap(key: ContentKey, recipient: SealingPublicKey) -> Recipient:
    return Recipient(recipient.digest, recipient.wrap(key.octets))


def _gcm_aad(aad: bytes) -> bytes:
    return _PROTECTED + b"." + _b64(aad).encode()


def _b64(octets: bytes) -> str:
    """Encode as base64url without padding. msgspec takes a third of the time of the module `base64`."""
    return msgspec.json.encode(octets).translate(_OTHER_ALPHABET, delete=b'"=').decode()


def _kid_digest(kid: str) -> bytes | None:
    try:
        digest = bytes.fromhex(kid[2:])
    except ValueError:
        return None
    return digest if len(digest) == 32 and kid == key_id(digest) else None
