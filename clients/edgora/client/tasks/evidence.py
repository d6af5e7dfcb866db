"""Fetches and verifies the evidence that a task was paid."""

from edgora.client.account.session import Session
from edgora.client.keys.trust import Trust, Untrusted, hex0x, offer_of, unhex
from edgora.client.network.nodes import ask_several, decode_reply
from edgora.client.network.steps import Flow, Http, Reply
from edgora.client.tasks.watch import wait_until_final
from edgora.crypto.sign import recover
from edgora.wire import rest
from edgora.wire.chain.facts import BatchSettled, ChainFact
from edgora.wire.chain.payment_proof import PaymentProof
from edgora.wire.chain.settlement import Batch, lock_key, settlement_output
from edgora.wire.encoding.codec import decode
from edgora.wire.encoding.hashing import merkle_verify
from edgora.wire.ledger.blocks import Kind, TxProof, quorum
from edgora.wire.market.transactions import Offer, OfferFlag


def evidence(session: Session, task: bytes, patience_ms: int | None = None) -> Flow[rest.TaskEvidence]:
    """Wait until a task is paid, and return the checked evidence that the contract's `verifyTask` takes.

    The task may be anybody's. Raises NotFound if it ended unpaid. `patience_ms` is that of `finish`.
    """
    yield from wait_until_final(session, task, patience_ms)
    trust, _ = session.known()

    def check(reply: Reply) -> rest.TaskEvidence:
        told = decode_reply(reply, rest.TaskEvidence)
        proof, offer = decode(unhex(told.proof), PaymentProof), offer_of(told.offer)
        verify_payment(trust, offer, proof)
        if proof.leaf.offer != task or told != rest.evidence_body(proof, offer, trust.genesis.market_address):
            raise Untrusted(f"the evidence does not match the proof of task {hex0x(task)}", field="proof")
        return told

    [(_, checked)] = yield from ask_several(session, Http("GET", f"/v1/tasks/{hex0x(task)}/evidence"), check)
    return checked


def verify_payment(trust: Trust, offer: Offer, proof: PaymentProof) -> None:
    """Raise Untrusted unless a quorum certified a batch with this task, and f + 1 validators saw the chain pay it."""
    genesis, name = trust.genesis, f"batch {proof.batch_id}"
    trust.verify_receipt(proof.settlement)
    receipt, certificate = proof.settlement.receipt, proof.settlement.certificate
    batch = Batch(genesis.chain_id, genesis.market_address, proof.batch_id, proof.task_root, proof.payload_hash)
    if receipt.code or receipt.output != settlement_output(batch.struct_hash()):
        raise Untrusted(f"the certified receipt is not that of {name}", field="proof")
    if len(certificate.signatures) != quorum(len(trust.validators_of(certificate))):
        raise Untrusted(f"{name} has more signatures than the contract takes", field="proof")
    is_included = merkle_verify(proof.leaf.encoded(), proof.index, proof.count, proof.path, proof.task_root)
    if not is_included or proof.leaf.offer != offer.digest(trust.market):
        raise Untrusted(f"this task is not shown to be in {name}", field="proof")
    senders = {_attester(trust, offer, proof, attestation) for attestation in proof.attestations}
    # At most f lie in each epoch, so those who are counted must be of one.
    epochs = (trust.validators_of(attestation.certificate) for attestation in proof.attestations)
    if not any(len(senders.intersection(validators)) > (len(validators) - 1) // 3 for validators in epochs):
        raise Untrusted(f"too few validators attest that the chain paid {name}", field="proof")


def _attester(trust: Trust, offer: Offer, proof: PaymentProof, attestation: TxProof) -> bytes:
    """Return who signed that the contract paid the task. Raises Untrusted if the transaction says something else."""
    trust.verify_transaction(attestation)
    tx = attestation.tx.tx
    is_signed = recover(tx.digest(trust.domain), attestation.tx.signature) == tx.sender
    fact = decode(tx.payload, ChainFact).fact if is_signed and tx.kind == Kind.CHAIN_FACT else None
    if not isinstance(fact, BatchSettled) or (fact.batch_id, fact.task_root) != (proof.batch_id, proof.task_root):
        raise Untrusted(f"an attestation is not about batch {proof.batch_id}", field="proof")
    by_lock = offer.flags & OfferFlag.BY_LOCK
    if lock_key(offer.ue, proof.leaf.offer) in fact.skipped_locks if by_lock else offer.ue in fact.skipped_ues:
        raise Untrusted(f"the contract skipped this task in batch {proof.batch_id}", field="proof")
    return tx.sender
