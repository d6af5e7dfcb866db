"""Builds certified headers and receipts without a ledger, by signing with the validators' keys directly.

Gas measurements and contract tests need hundreds of headers, receipts and certificates. The ones built here are valid
and use the real wire structures. Only the consensus run is skipped.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from edgora.crypto.sign import SigningKey
from edgora.wire.chain.settlement import Batch, settlement_output
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak, merkle_path, merkle_root
from edgora.wire.ledger.blocks import (
    Certificate,
    Epoch,
    Header,
    Phase,
    Receipt,
    ReceiptProof,
    Vote,
    quorum,
    validators_hash,
)


def _placeholder_hash(label: str, number: int) -> bytes:
    """Return a 32-byte placeholder for a hash whose preimage is never checked."""
    return keccak(f"edgora lab {label} {number}".encode())


@dataclass(frozen=True)
class Quorum:
    """All validators of one epoch, with their signing keys, so that any quorum of them can sign."""

    keys: tuple[SigningKey, ...]
    domain: Domain
    """The ledger's EIP-712 domain."""
    epoch: int = 0

    @property
    def addresses(self) -> tuple[bytes, ...]:
        return tuple(key.address for key in self.keys)

    def vote(self, header: Header, *, view: int = 0, phase: int = Phase.COMMIT) -> Vote:
        return Vote(phase, header.epoch, view, header.height, header.hash)

    def certificate(
        self, header: Header, *, view: int = 0, signers: Sequence[int] | None = None, phase: int = Phase.COMMIT
    ) -> Certificate:
        """Return a certificate of `header` signed by `signers`. By default the first validators sign, just a quorum."""
        chosen = sorted(range(quorum(len(self.keys))) if signers is None else signers)
        vote = self.vote(header, view=view, phase=phase)
        digest = vote.digest(self.domain)
        bitmap = sum(1 << index for index in chosen)
        return Certificate(vote, bitmap, tuple(self.keys[index].sign(digest) for index in chosen))

    def header(
        self,
        height: int,
        *,
        parent: bytes | None = None,
        receipt_root: bytes | None = None,
        receipt_count: int = 0,
        next_epoch: bytes = bytes(32),
    ) -> Header:
        """Return a header at `height`. The fields that are not given get placeholders."""
        return Header(
            epoch=self.epoch,
            height=height,
            parent=parent if parent is not None else _placeholder_hash("parent", height),
            tx_root=_placeholder_hash("txs", height),
            tx_count=256,
            exec_height=height - 1,
            state_root=_placeholder_hash("state", height),
            receipt_root=receipt_root if receipt_root is not None else _placeholder_hash("receipts", height),
            receipt_count=receipt_count,
            next_epoch=next_epoch,
            time_ms=1_900_000_000_000 + height,
            proposer=self.keys[height % len(self.keys)].address,
        )

    def receipt_proof(
        self,
        output: bytes,
        *,
        code: int = 0,
        height: int = 1_000,
        receipts: int = 1,
        leaf: int = 0,
        links: int = 0,
        view: int = 0,
        signers: Sequence[int] | None = None,
    ) -> ReceiptProof:
        """Build a proof of a receipt with `output`.

        The receipt is at index `leaf` among `receipts` receipts. It is from the block at `height`, so the next header
        covers it. That header is followed by `links` more, and the last header is certified.
        """
        receipt = Receipt(_placeholder_hash("tx", height), height, leaf, code, output)
        hashes = [_placeholder_hash("receipt", number) for number in range(receipts)]
        hashes[leaf] = receipt.struct_hash()
        headers = [self.header(height + 1, receipt_root=merkle_root(hashes), receipt_count=receipts)]
        for _ in range(links):
            headers.append(self.header(headers[-1].height + 1, parent=headers[-1].hash))
        certificate = self.certificate(headers[-1], view=view, signers=signers)
        return ReceiptProof(receipt, leaf, tuple(merkle_path(hashes, leaf)), tuple(headers), certificate)

    def settlement(
        self, batch: Batch, *, height: int = 1_000, receipts: int = 1, leaf: int = 0, links: int = 0, view: int = 0
    ) -> ReceiptProof:
        """Build a proof that the ledger executed a SETTLEMENT transaction for `batch` successfully (code 0)."""
        output = settlement_output(batch.struct_hash())
        return self.receipt_proof(output, height=height, receipts=receipts, leaf=leaf, links=links, view=view)

    def hand_over(self, height: int, following: Sequence[bytes], params_hash: bytes) -> tuple[Header, Certificate]:
        """Return this epoch's last header, which names `following` as the next validators, and its certificate."""
        announced = Epoch(self.epoch + 1, height + 1, validators_hash(tuple(following)), params_hash)
        header = self.header(height, next_epoch=announced.struct_hash())
        return header, self.certificate(header)
