"""Convert ledger proofs into arguments for contract calls (contracts.md 7)."""

from collections.abc import Sequence
from typing import NamedTuple

from edgora.wire.ledger import Certificate, Header, ReceiptProof, quorum

__all__ = ["CertificateArguments", "certificate_arguments", "epoch_arguments", "exact_quorum"]


def exact_quorum(certificate: Certificate, validators: int) -> Certificate:
    """Return the certificate without surplus signatures. The contract requires exactly a quorum."""
    surplus = len(certificate.signatures) - quorum(validators)
    if surplus <= 0:
        return certificate
    bitmap = certificate.bitmap
    for index in reversed(certificate.signers()[-surplus:]):
        bitmap ^= 1 << index
    return Certificate(certificate.vote, bitmap, certificate.signatures[:-surplus])


class CertificateArguments(NamedTuple):
    """The contract's struct Certificate."""

    view: int
    receipt_height: int
    receipt_index: int
    leaf_index: int
    bitmap: int
    tx_hash: bytes
    headers: bytes
    path: list[bytes]
    signatures: bytes


def certificate_arguments(proof: ReceiptProof) -> CertificateArguments:
    """Convert a receipt proof for `settle` and `verifyTask`. First trim its certificate with `exact_quorum`."""
    return CertificateArguments(
        view=proof.certificate.vote.view,
        receipt_height=proof.receipt.height,
        receipt_index=proof.receipt.index,
        leaf_index=proof.leaf,
        bitmap=proof.certificate.bitmap,
        tx_hash=proof.receipt.tx_hash,
        headers=b"".join(header.packed() for header in proof.headers),
        path=list(proof.path),
        signatures=b"".join(proof.certificate.signatures),
    )


def epoch_arguments(
    header: Header, certificate: Certificate, validators: Sequence[bytes], params_hash: bytes
) -> tuple[bytes, int, int, bytes, int, bytes, bytes]:
    """Arguments of `advanceEpoch` for the last header of an epoch and the next validator list."""
    return (
        header.packed(),
        certificate.vote.view,
        certificate.bitmap,
        b"".join(certificate.signatures),
        header.height + 1,  # the next epoch's first height
        b"".join(validators),
        params_hash,
    )
