"""REST resources for users of the contract: its ABI, and the evidence of a task. `wire.rest` lists the routes."""

from dataclasses import dataclass
from typing import Any

from edgora.wire.chain.payment_proof import PaymentProof
from edgora.wire.chain.settlement import certificate_arguments
from edgora.wire.encoding.codec import encode
from edgora.wire.market.transactions import Offer
from edgora.wire.rest.offers import offer_body
from edgora.wire.rest.shapes import Hex, Hex20, Hex32, OfferBody


@dataclass(frozen=True, slots=True, kw_only=True)
class Contract:
    chain_id: str
    """In decimal."""
    address: Hex20
    abi: list[dict[str, Any]]
    creation_block: int | None = None
    """The chain's block that created the contract, or for a region its shared contract. Null if the node has not found it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ContractCertificate:
    """The contract's struct Certificate, in its order."""

    view: int
    receipt_height: int
    receipt_index: int
    leaf_index: int
    bitmap: str
    """In decimal, because it has 64 bits."""
    tx_hash: Hex32
    headers: Hex
    path: list[Hex32]
    signatures: Hex


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskEvidence:
    """What shows a contract a paid task. The fields from `batch` to `path` are the arguments of `verifyTask`."""

    task: Hex32
    contract: Hex20
    epoch: int
    """The contract accepts the evidence only while it is in this epoch, that is, until the validators change."""
    batch: int
    task_root: Hex32
    payload_hash: Hex32
    certificate: ContractCertificate
    leaf: Hex32
    index: int
    count: int
    path: list[Hex32]
    leaf_data: Hex
    """The leaf's nine words (contracts.md 5)."""
    offer: OfferBody
    offer_data: Hex
    """The offer's EIP-712 type hash and words. Their hash, in the contract's domain, gives the task's id."""
    calldata: Hex
    """The whole call of `verifyTask`."""
    encoded: Hex
    """For your own contract, `abi.encode` of one struct: the arguments with `leaf_data` for `leaf`, then `offer_data`."""
    proof: Hex
    """For `edgora verify`: the same, and the validators' word that the chain paid it (`PaymentProof`)."""


def evidence_body(proof: PaymentProof, offer: Offer, contract: bytes) -> TaskEvidence:
    """Derive every field, so that a client can check a node's answer by comparison."""
    certificate = certificate_arguments(proof.settlement)
    return TaskEvidence(
        task=_hex(proof.leaf.offer),
        contract=_hex(contract),
        epoch=proof.settlement.certificate.vote.epoch,
        batch=proof.batch_id,
        task_root=_hex(proof.task_root),
        payload_hash=_hex(proof.payload_hash),
        certificate=ContractCertificate(
            view=certificate.view,
            receipt_height=certificate.receipt_height,
            receipt_index=certificate.receipt_index,
            leaf_index=certificate.leaf_index,
            bitmap=str(certificate.bitmap),
            tx_hash=_hex(certificate.tx_hash),
            headers=_hex(certificate.headers),
            path=list(map(_hex, certificate.path)),
            signatures=_hex(certificate.signatures),
        ),
        leaf=_hex(proof.leaf.leaf()),
        index=proof.index,
        count=proof.count,
        path=list(map(_hex, proof.path)),
        leaf_data=_hex(proof.leaf.encoded()),
        offer=offer_body(offer),
        offer_data=_hex(offer.struct_data()),
        calldata=_hex(proof.calldata()),
        encoded=_hex(proof.encoded(offer.struct_data())),
        proof=_hex(encode(proof)),
    )


def _hex(data: bytes) -> str:
    return "0x" + data.hex()
