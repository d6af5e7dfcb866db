"""Offline checks of certificates and proofs (ledger.md 8 and 15). They trust only a list of validators.

Each check returns None on success, or else one sentence that says what is wrong. The `recover` parameter returns the
signer of a digest; simulations pass their own function.
"""

from collections.abc import Callable, Iterable, Sequence

from edgora.crypto.sign import recover
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import merkle_verify
from edgora.wire.ledger.blocks import (
    EXECUTED_PHASE,
    Certificate,
    Executed,
    Header,
    Phase,
    ReceiptProof,
    TxProof,
    Vote,
    chain_end_hash,
    quorum,
    tx_leaves,
)
from edgora.wire.ledger.members import Handover
from edgora.wire.ledger.pbft import CheckpointCertificate
from edgora.wire.ledger.state_proof import StateProof, StateProofs
from edgora.wire.units import ZERO_ADDRESS

Recover = Callable[[bytes, bytes], bytes]
"""(digest, signature) -> the signer's address, or ZERO_ADDRESS."""


def check_signatures(
    certificate: Certificate | CheckpointCertificate,
    digest: bytes,
    validators: Sequence[bytes],
    min_signers: int,
    recover: Recover = recover,
) -> str | None:
    """Check that at least `min_signers` validators signed the digest, and that the signatures match the bitmap."""
    signers, signatures = certificate.signers(), certificate.signatures
    if certificate.bitmap.bit_length() > len(validators):
        return f"the certificate names signer {signers[-1]}, the epoch has {len(validators)} validators"
    if len(signers) != len(signatures):
        return f"{len(signatures)} signatures for {len(signers)} signers"
    if len(signers) < min_signers:
        return f"{len(signers)} of {min_signers} needed signatures"
    for index, signature in zip(signers, signatures, strict=True):
        signer = recover(digest, signature)
        if signer == ZERO_ADDRESS or signer != validators[index]:
            return f"signature of validator {index} is not by {validators[index].hex()}"
    return None


def check_certificate(
    certificate: Certificate, validators: Sequence[bytes], domain: Domain, recover: Recover = recover
) -> str | None:
    """Check that a quorum of the validators signed the certificate's vote."""
    digest = certificate.vote.digest(domain)
    return check_signatures(certificate, digest, validators, quorum(len(validators)), recover)


def _check_chain(
    headers: Sequence[Header],
    certificate: Certificate,
    validators: Sequence[bytes],
    domain: Domain,
    epoch: int,
    recover: Recover,
) -> str | None:
    """Check that the headers are consecutive, and that a quorum of `epoch` committed the last one."""
    if not headers:
        return "the proof holds no header"
    first, last = headers[0], headers[-1]
    vote = certificate.vote
    top_hash = chain_end_hash(headers[1:], first.hash, first.height)
    if top_hash is None:
        return "the proof's headers do not form a chain"
    if vote.phase != Phase.COMMIT or vote.epoch != epoch or last.epoch != epoch:
        return f"the certificate is phase {vote.phase} of epoch {vote.epoch}; a commit of epoch {epoch} is needed"
    if vote.height != last.height or vote.block_hash != top_hash:
        return "the certificate signs a different block than the proof's last header"
    return check_certificate(certificate, validators, domain, recover)


def _check_attested(
    headers: Sequence[Header],
    certificate: Certificate,
    validators: Sequence[bytes],
    domain: Domain,
    epoch: int,
    recover: Recover,
) -> str | None:
    """Check that a quorum of `epoch` has executed a block with the results that the one header has."""
    if len(headers) != 1 or headers[0].epoch != epoch or headers[0].exec_height != headers[0].height:
        return f"an attestation needs one executed header of epoch {epoch}"
    if certificate.vote != Vote(EXECUTED_PHASE, epoch, 0, headers[0].height, headers[0].hash):
        return "the certificate signs a different block than the proof's last header"
    digest = Executed(certificate.vote.block_hash).digest(domain)
    return check_signatures(certificate, digest, validators, quorum(len(validators)), recover)


def check_handover(
    handover: Handover, validators: Sequence[bytes], domain: Domain, epoch: int = 0, recover: Recover = recover
) -> str | None:
    """Check that a quorum of `epoch` certified its last header, and that this header names the next validators."""
    error = _check_chain((handover.header,), handover.certificate, validators, domain, epoch, recover)
    if error:
        return error
    return None if handover.is_consistent() else "the header names other validators for the next epoch"


def check_receipt_proof(
    proof: ReceiptProof, validators: Sequence[bytes], domain: Domain, epoch: int = 0, recover: Recover = recover
) -> str | None:
    """Check that a quorum of `epoch` certified the receipt, by a later block or by attesting its own."""
    check = _check_attested if proof.certificate.vote.phase == EXECUTED_PHASE else _check_chain
    error = check(proof.headers, proof.certificate, validators, domain, epoch, recover)
    if error:
        return error
    return None if proof.included() else "the receipt is not under the first header's receipt root"


def check_tx_proof(
    proof: TxProof, validators: Sequence[bytes], domain: Domain, epoch: int = 0, recover: Recover = recover
) -> str | None:
    """Check that the transaction, with exactly this signature, is in a certified block."""
    error = _check_chain(proof.headers, proof.certificate, validators, domain, epoch, recover)
    if error:
        return error
    header = proof.headers[0]
    (leaf,) = tx_leaves([proof.tx], [proof.tx.tx.digest(domain)])
    if not merkle_verify(leaf, proof.index, header.tx_count, proof.path, header.tx_root):
        return "the transaction is not under the first header's transaction root"
    return None


def check_state_proof(
    proof: StateProof, validators: Sequence[bytes], domain: Domain, epoch: int = 0, recover: Recover = recover
) -> str | None:
    """Check that the key has the value `proof.value` in the certified state after `proof.height`."""
    return _check_state(proof, (proof,), validators, domain, epoch, recover)


def check_state_proofs(
    proofs: StateProofs, validators: Sequence[bytes], domain: Domain, epoch: int = 0, recover: Recover = recover
) -> str | None:
    """Like `check_state_proof`, for every key in `proofs`."""
    return _check_state(proofs, proofs.single_proofs(), validators, domain, epoch, recover)


def _check_state(
    proof: StateProof | StateProofs,
    values: Iterable[StateProof],
    validators: Sequence[bytes],
    domain: Domain,
    epoch: int,
    recover: Recover,
) -> str | None:
    error = _check_chain(proof.headers, proof.certificate, validators, domain, epoch, recover)
    if error:
        return error
    proven = all(value.included() for value in values)
    return None if proven else "bucket and path do not lead to the first header's state root"
