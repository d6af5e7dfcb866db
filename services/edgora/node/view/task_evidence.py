"""Builds the proof that a task was paid, from the archive and the stored blocks. It never asks the chain."""

from msgspec.structs import replace

from edgora.node.view.archive_records import TaskRecord
from edgora.node.view.proofs import Proofs
from edgora.wire.chain.facts import ChainFact
from edgora.wire.chain.payment_proof import PaymentProof
from edgora.wire.chain.settlement import exact_quorum
from edgora.wire.encoding.codec import decode
from edgora.wire.encoding.hashing import merkle_path
from edgora.wire.errors import NotFound
from edgora.wire.market.transactions import TaskState


def payment_proof(proofs: Proofs, task: TaskRecord) -> PaymentProof:
    """Raises NotFound unless the task is settled and this node saw that happen."""
    name, follower = f"task 0x{task.offer_id.hex()}", proofs.follower
    if task.state is not TaskState.SETTLED:
        fix = "submit it again" if task.cause else "ask again when it is SETTLED"
        raise NotFound(f"{name} is {task.state.name}, and only a paid task has evidence", field="id", fix=fix)
    batch = follower.archive.batches.peek(task.batch or 0)
    if batch is None or not (batch.leaves and batch.payload_hash and batch.settlement_tx and batch.attestations):
        detail = f"{name} was paid in batch {task.batch}, while this node was away or ran a release without evidence"
        raise NotFound(detail, field="id", fix="ask another node, or run the task again")
    settlement = proofs.for_contract(batch.settlement_tx)
    validators = follower.executor.members.addresses_in(settlement.certificate.vote.epoch)
    index = [leaf.offer for leaf in batch.leaves].index(task.offer_id)
    attestations = map(proofs.tx_proof, batch.attestations.values())
    return PaymentProof(
        batch_id=batch.frozen.batch_id,
        task_root=batch.frozen.task_root,
        payload_hash=batch.payload_hash,
        settlement=replace(settlement, certificate=exact_quorum(settlement.certificate, len(validators))),
        leaf=batch.leaves[index],
        index=index,
        count=len(batch.leaves),
        path=tuple(merkle_path([leaf.encoded() for leaf in batch.leaves], index)),
        attestations=tuple(one for one in attestations if decode(one.tx.tx.payload, ChainFact).fact == batch.fact),
    )
