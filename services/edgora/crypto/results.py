"""Deterministic sealing of results: every holder of the input's content key gets the same ciphertext (market.md 5).

    secret    = HMAC-SHA256(content key of the input, "edgora result key")
    key || iv = HKDF-SHA256(secret, salt = offer id, info = "edgora sealed result" || resultDigest), 32 and 12 bytes

Auditors, the servers that compute a task again, can therefore compute the correct digest of the ciphertext. The key
depends on the digest of the output, so no key seals two different outputs. The UE (the user's device that offered the
task) keeps the secret and can open the result without help.

The key is also wrapped for the UE's RSA key, as in every envelope. So a client that has not kept the secret opens the
result too, and stored results of the first release, which have a random key, open in the same way.

A large output is sealed as a file under the same key, and its envelope is only a reference to that file (protocol.md 3).
"""

import hmac
from collections.abc import Sequence
from contextlib import suppress
from io import BytesIO
from typing import NamedTuple

from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from edgora.crypto.files import SealedBytes
from edgora.crypto.keys import SealingKey, SealingPublicKey
from edgora.crypto.seal import ContentKey, Context, Envelope, Recipient, SealError, open_sealed, open_with_key, seal
from edgora.crypto.sign import SigningKey
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.market.transactions import Computed, HeldPart
from edgora.wire.tasks.environments import COMPARED_STREAMS, printed_lines

_KEY_OCTETS = 32
_IV_OCTETS = 12
_NOTHING_PRINTED = bytes(32)
_REFERENCE_IV, _REFERENCE_TAG = b"edgora file\0", bytes(16)
_MAX_INLINE_BYTES = 256 * 1024
"""Up to here an output travels in its envelope, which saves two requests. Beyond it, the links' queues would suffer."""


def result_secret(input_key: ContentKey) -> bytes:
    """Derive the secret that opens the result but not the input."""
    return hmac.digest(input_key.octets, b"edgora result key", "sha256")


def run_key(input_key: ContentKey, trace: bytes) -> SigningKey:
    """Derive the key with which a server proves that it ran the task.

    `trace` is the digest of the module's final memory, which only a server that ran the task knows.
    """
    return SigningKey(hmac.digest(input_key.octets, b"edgora run" + trace, "sha256"), is_lasting=False)


def proof_of_run(key: SigningKey, offer_id: bytes, server: int, domain: Domain) -> HeldPart:
    """Build the part of a RESULT_HASH that proves that the server ran the task. `key` comes from `run_key`."""
    # The proof borrows the format of a HeldPart, but signs `Computed`, which has no time.
    return HeldPart(server, seen_ms=0, signature=key.sign(Computed(offer_id, server).digest(domain)))


def prints_digests(secret: bytes, log: bytes) -> tuple[bytes, ...]:
    """Return a digest for each of `COMPARED_STREAMS` in a run's log. It is keyed, since a short text could be guessed."""
    lines = printed_lines(log)
    return tuple(
        hmac.digest(secret, f"edgora {name}".encode() + lines[name], "sha256") if name in lines else _NOTHING_PRINTED
        for name in COMPARED_STREAMS
    )


def prints_part(server: int, digests: Sequence[bytes]) -> tuple[HeldPart, ...]:
    """Build the last part of a RESULT_HASH, which a run that printed nothing does without."""
    return (HeldPart(server, 0, b"".join(digests) + b"\0"),) if set(digests) - {_NOTHING_PRINTED} else ()


def filed_prints(held: Sequence[HeldPart]) -> tuple[bytes, ...]:
    """Undo `prints_part`, given all parts of an auditor's or a checker's filing."""
    return (held[1].signature[:32], held[1].signature[32:64]) if len(held) > 1 else (_NOTHING_PRINTED,) * 2


def _derive_key_iv(secret: bytes, offer_id: bytes, result_digest: bytes) -> bytes:
    info = b"edgora sealed result" + result_digest
    return HKDF(SHA256(), _KEY_OCTETS + _IV_OCTETS, salt=offer_id, info=info).derive(secret)


def seal_result(
    output: bytes, result_digest: bytes, secret: bytes, offer_id: bytes, owner: SealingPublicKey, context: Context
) -> Envelope:
    """Seal `output`, whose digest is `result_digest`. `owner` is the UE's public key, which the offer names."""
    entropy = BytesIO(_derive_key_iv(secret, offer_id, result_digest)).read  # `seal` takes the key from it, then the iv
    envelope, _ = seal(output, [owner], context, entropy)
    return envelope


def _log_key(secret: bytes) -> bytes:
    return hmac.digest(secret, b"edgora log key", "sha256")


def seal_log(log: bytes, secret: bytes, owner: SealingPublicKey, context: Context, iv: bytes) -> Envelope:
    """Seal a run's log under a key that its owner derives without RSA. Logs of one task differ, so `iv` must be random."""
    return seal(log, [owner], context, BytesIO(_log_key(secret) + iv).read)[0]


def open_log(envelope: Envelope, secret: bytes | None, rsa_key: SealingKey, context: Context) -> bytes:
    """A stored log of release 0.3.0 or earlier has a random key. Raises TooLarge or a SealError."""
    if secret is not None:
        with suppress(SealError):
            return open_relayed_log(envelope, secret, context)
    return open_sealed(envelope, rsa_key, context, commit=None).plaintext


def open_relayed_log(envelope: Envelope, secret: bytes, context: Context) -> bytes:
    """Open a log that did not come from its executor. Only the derived key counts: anybody can seal to an RSA key."""
    return open_with_key(envelope, ContentKey(_log_key(secret)), context).plaintext


class SealedOutput(NamedTuple):
    envelope: Envelope
    file: SealedBytes | None
    """The output, if the envelope is a reference."""


def travels_as_file(runtime: str, output_bytes: int) -> bool:
    """Outputs of the classic runtime never do, so that a client of that runtime needs no files."""
    return bool(runtime) and output_bytes > _MAX_INLINE_BYTES


def seal_output(
    output: bytes,
    result_digest: bytes,
    secret: bytes,
    offer_id: bytes,
    owner: SealingPublicKey,
    context: Context,
    *,
    as_file: bool,
    is_compared: bool = True,
) -> SealedOutput:
    """As `seal_result`, or as a file and a reference to it. All servers must agree on `as_file`: see `travels_as_file`."""
    if not as_file:
        return SealedOutput(seal_result(output, result_digest, secret, offer_id, owner, context), None)
    key = result_key(secret, offer_id, result_digest)
    file = SealedBytes(output, key, is_compared=is_compared)
    reference = file.manifest.id + len(output).to_bytes(8, "big")
    recipient = Recipient(owner.digest, owner.wrap(key))
    return SealedOutput(Envelope(context.aad(), _REFERENCE_IV, reference, _REFERENCE_TAG, (recipient,)), file)


def result_key(secret: bytes, offer_id: bytes, result_digest: bytes) -> bytes:
    return _derive_key_iv(secret, offer_id, result_digest)[:_KEY_OCTETS]


def is_reference(envelope: Envelope) -> bool:
    return envelope.iv == _REFERENCE_IV


def referenced_file(envelope: Envelope) -> tuple[bytes, int]:
    """Return the id and the size of the file that a reference names. Raises SealError."""
    if not is_reference(envelope) or len(envelope.ciphertext) != 32 + 8:
        raise SealError("the envelope is not a reference to a file")
    return envelope.ciphertext[:32], int.from_bytes(envelope.ciphertext[32:], "big")


def open_result(
    envelope: Envelope,
    result_digest: bytes,
    secret: bytes | None,
    offer_id: bytes,
    rsa_key: SealingKey,
    context: Context,
) -> bytes:
    """Decrypt a result with the derived key, or else with `rsa_key`. Raises TooLarge or a SealError.

    `secret` is None if the task was submitted by the first release, which did not keep the secret.
    """
    if secret is not None:
        key_and_iv = _derive_key_iv(secret, offer_id, result_digest)
        if envelope.iv == key_and_iv[_KEY_OCTETS:]:  # otherwise the server sealed it with a random key
            # The ledger certifies only iv, ciphertext and tag. The serving node could change the other fields.
            certified = Envelope(context.aad(), envelope.iv, envelope.ciphertext, envelope.tag, recipients=())
            return open_with_key(certified, ContentKey(key_and_iv[:_KEY_OCTETS]), context).plaintext
    return open_sealed(envelope, rsa_key, context, commit=None).plaintext
