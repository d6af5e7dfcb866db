"""Withdraws a certified batch that has become too large for the chain, so that it cannot block later ones (market.md 6).

The contract pays batches strictly in order, and takes whichever certified batch has the next id. A certificate cannot
be revoked. So the ledger certifies an empty batch with the same id, and keeps both until the chain has paid one:

- If it pays the empty one, the old certificate is dead. What that batch held is queued again, and cut to size.
- If it pays the old one after all, that is booked as usual, and the empty one is dead.

Either way nothing is paid twice, even if a batch is withdrawn for no good reason.
"""

from collections.abc import Iterator
from functools import lru_cache

from edgora.market.model import gas
from edgora.market.model.execution import Execution
from edgora.market.model.records import BatchRecord, Entry
from edgora.market.tasks import lifecycle
from edgora.wire.chain.settlement import BURN, Batch, Payload, decode_payload, encode_payload, payload_gas, payload_hash
from edgora.wire.encoding.codec import to_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market import events
from edgora.wire.market.gas import MODEL_CEILING
from edgora.wire.market.transactions import Reason

_ANY_SERVER_COUNT = 2**16
"""For `decode_payload`. The ledger made the payload itself, so its server ids need no check."""
_NO_TASK = bytes(32)


def payload_of(batch: BatchRecord) -> Payload:
    return _decoded(batch.payload)


@lru_cache(maxsize=1)  # every block looks at the unsettled batch, for as long as the chain takes to finalise it
def _decoded(data: bytes) -> Payload:
    return decode_payload(data, _ANY_SERVER_COUNT)


def withdraw_if_too_large(execution: Execution) -> None:
    """Replace the certified batch with an empty one, if it exceeds the agreed ceiling and smaller ones can be cut from it."""
    state, batch = execution.state, execution.state.batch
    if not execution.rules.measured_gas or batch is None or batch.certified_epoch is None:
        return
    ceiling = gas.agreed(execution).ceiling
    if ceiling >= MODEL_CEILING or state.withdrawn is not None:
        return
    payload = payload_of(batch)
    batch_gas = payload_gas(payload, execution.validators)
    reputations = sum(1 for row in payload.servers if row.desired_ms or row.actual_ms)
    is_divisible = len(batch.lines) + len(payload.penalties) > 1 or reputations > 1
    if batch_gas <= ceiling or not is_divisible:
        return
    empty = encode_payload(Payload())
    root = keccak(b"withdrawn" + batch.hash)  # the contract's event tells the two batches apart by their roots alone
    digest = Batch(execution.chain_id, execution.market_address, batch.id, root, payload_hash(empty)).struct_hash()
    state.withdrawn = batch
    state.batch = BatchRecord(batch.id, empty, root, digest, (), batch.frozen_ms)
    reason = Reason("TOO_LARGE", "", (batch_gas, ceiling))
    empty_gas = payload_gas(Payload(), execution.validators)
    execution.emit(events.BatchFrozen(batch.id, digest, root, 0, len(empty), empty_gas, reason))


def requeue_content(execution: Execution, withdrawn: BatchRecord) -> None:
    """Queue all that a withdrawn batch held, once the chain can no longer pay it. Its gas and reward are not charged."""
    for offer_id in withdrawn.lines:
        lifecycle.requeue(execution, execution.state.tasks[offer_id], withdrawn.id)
    for entry in _reputations_and_fines(payload_of(withdrawn), execution.now_ms):
        execution.state.put_entry(execution.state.next_order(), entry)
    execution.state.settler = None


def _reputations_and_fines(payload: Payload, now_ms: int) -> Iterator[Entry]:
    """One entry for each, so that a batch can be cut between any two."""
    for row in payload.servers:
        if row.desired_ms or row.actual_ms:
            yield Entry(_NO_TASK, row.id, row.desired_ms, row.actual_ms, line=False, queued_ms=now_ms)
    for server, beneficiary, wei in payload.penalties:
        payee = None if beneficiary == BURN else payload.servers[beneficiary].id
        fine = events.PenaltyPart(server=server, to=payee, wei=to_u96(wei))
        yield Entry(_NO_TASK, server, desired_ms=0, actual_ms=0, line=False, queued_ms=now_ms, penalties=(fine,))
