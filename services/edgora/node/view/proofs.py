"""Inclusion proofs for transactions and receipts. Anyone with the list of validators can verify them offline."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from edgora.ledger.execution.proofs import prove_receipt, prove_tx
from edgora.node.view import resources
from edgora.node.view.follower import Follower, SignedHeaders
from edgora.ports.store import StoredBlock
from edgora.wire import rest
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import NotFound, Unavailable
from edgora.wire.ledger.blocks import Header, Receipt, ReceiptProof, TxProof

ProofName = Literal["TASK", "RESULT_HASH", "SETTLEMENT", "TX", "RECEIPT"]


@dataclass(frozen=True)
class Proofs:
    """Builds proofs from stored blocks.

    A proof raises NotFound if its transaction is in no stored block, and Unavailable if it is not certified yet.
    """

    follower: Follower
    attested: Callable[[int], SignedHeaders | None] = lambda _height: None
    """Gives the executed header of a block that no later one certifies yet. Only a client that asks gets it."""

    def _locate(self, tx_hash: bytes) -> tuple[StoredBlock, int]:
        location = self.follower.locate_tx(tx_hash)
        if location is None:
            raise NotFound(
                f"transaction 0x{tx_hash.hex()} is in no block that is stored here",
                field="hash",
                fix="wait for its receipt, or ask another node if it is an old one",
            )
        return location

    async def try_certify(self, *tx_hashes: bytes | None) -> None:
        """Have the receipts of these transactions certified, as far as they are executed, and if that is quick."""
        receipts = (self.follower.receipt(tx_hash) for tx_hash in tx_hashes if tx_hash is not None)
        await self.follower.try_certify(max((one.height for one in receipts if one is not None), default=0))

    def of_tx(self, tx_hash: str, name: ProofName = "TX") -> rest.Proof:
        """Prove that a certified block contains the transaction."""
        digest = resources.unhex(tx_hash, "hash")
        stored, index = self._locate(digest)
        return _proof_body(name, "tx", self._prove_tx(stored, index), stored.receipts[index])

    def tx_proof(self, tx_hash: bytes) -> TxProof:
        """Return the same proof as `of_tx`, in its wire form."""
        return self._prove_tx(*self._locate(tx_hash))

    def _prove_tx(self, stored: StoredBlock, index: int) -> TxProof:
        signed = self.follower.signed_headers_from(stored.block.header.height)
        if signed is None:
            raise _not_certified(stored.receipts[index].tx_hash)
        return prove_tx(stored.block, [r.tx_hash for r in stored.receipts], index, *signed)

    def of_receipt(self, tx_hash: str, name: ProofName = "RECEIPT") -> rest.Proof:
        """Prove that a certified header commits to the transaction's receipt."""
        digest = resources.unhex(tx_hash, "hash")
        try:
            proof = self.for_contract(digest)
        except Unavailable:
            stored, index = self._locate(digest)
            if (signed := self.attested(stored.block.header.height)) is None:
                raise
            proof = prove_receipt(stored.receipts, index, *signed)
        return _proof_body(name, "receipt", proof, proof.receipt)

    def for_contract(self, tx_hash: bytes) -> ReceiptProof:
        """Return the same proof as `of_receipt`, in the form that the Ethereum contract accepts."""
        stored, index = self._locate(tx_hash)
        receipt = stored.receipts[index]
        signed = self.follower.certified_by(receipt.height)
        if signed is None:
            raise _not_certified(tx_hash)
        headers, certificate = signed
        receipts, position = self._committed_receipts(headers[0], receipt)
        return prove_receipt(receipts, position, headers, certificate)

    def _committed_receipts(self, header: Header, receipt: Receipt) -> tuple[list[Receipt], int]:
        """Return all receipts that `header` commits to, and the index of `receipt` among them.

        A header commits to the receipts of the blocks after its parent's `exec_height`, up to its own `exec_height`.
        """
        parent = self.follower.store.headers(header.height - 1, header.height - 1)
        covered_by_parent = parent[0].exec_height if parent else 0
        receipts: list[Receipt] = []
        for height in range(covered_by_parent + 1, header.exec_height + 1):
            stored = self.follower.store.block(height)
            if stored is None:
                raise _not_certified(receipt.tx_hash)
            receipts += stored.receipts
        return receipts, receipts.index(receipt)

    def of_task(self, task_id: str) -> rest.TaskProofs:
        """Return the proofs for a task's TASK, RESULT_HASH and SETTLEMENT transactions, as far as they are certified.

        Each transaction gets two proofs. The receipt proof shows that the ledger accepted it, and the transaction proof
        shows its content.
        """
        archive = self.follower.archive
        task = archive.task(resources.unhex(task_id, "id"))
        # The archive learns a task's batch only once it is settled. Until then, the market's state has it.
        live_task = self.follower.market.task(task.offer_id)
        live_batch = live_task.batch if live_task else 0
        batch = archive.batches.get(live_batch or task.batch or 0)  # 0 stands for no batch
        tx_hashes: dict[ProofName, bytes | None] = {
            "TASK": task.tx_hash,
            "RESULT_HASH": task.result_tx,
            "SETTLEMENT": batch.settlement_tx if batch else None,
        }
        items = [
            proof for name, digest in tx_hashes.items() if digest is not None for proof in self._pair(digest, name)
        ]
        confirmations = [proof for digest in task.confirming_txs for proof in self._pair(digest, "RESULT_HASH")]
        members = self.follower.executor.members
        validators = members.addresses_in(items[-1].epoch if items else members.epoch)
        return resources.build(
            rest.TaskProofs, task=task_id, validators=validators, items=items, confirmations=confirmations
        )

    def _pair(self, digest: bytes, name: ProofName) -> list[rest.Proof]:
        tx_hash = resources.hex_of(digest)
        try:
            return [self.of_receipt(tx_hash, name), self.of_tx(tx_hash, name)]
        except NotFound, Unavailable:
            return []  # not certified yet, or its block is older than this node's store


def _proof_body(
    name: ProofName, kind: Literal["receipt", "tx"], proof: ReceiptProof | TxProof, receipt: Receipt
) -> rest.Proof:
    return rest.Proof(
        name=name,
        tx_hash=resources.hex_of(receipt.tx_hash),
        kind=kind,
        height=receipt.height,
        certified_height=proof.headers[-1].height,
        epoch=proof.headers[-1].epoch,
        proof=resources.hex_of(encode(proof)),
        receipt=resources.receipt(receipt),
    )


def _not_certified(tx_hash: bytes) -> Unavailable:
    return Unavailable(
        f"transaction 0x{tx_hash.hex()} is executed, its receipt is not certified yet",
        field="hash",
        fix="ask again in a moment",
    )
