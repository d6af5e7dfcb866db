"""The two reports about a pack of a channel. All else happens to it as to any task (protocol/channels.md)."""

from msgspec.structs import replace

from edgora.crypto.seal import salted_digest
from edgora.market.audits import slow_runs, verdicts
from edgora.market.model.execution import Execution
from edgora.market.model.records import PackRecord, Task
from edgora.market.model.rules import Refusal, require
from edgora.market.tasks import caller_time, lifecycle, standing
from edgora.wire.encoding.codec import encode
from edgora.wire.market.channels import Answered, ChannelOutput
from edgora.wire.market.transactions import (
    MAX_DEADLINE_MS,
    MAX_DESIRED_MS,
    Code,
    Offer,
    Reason,
    Refute,
    ResultCode,
    Silent,
    TaskState,
)

_REFUTABLE_MS = 600_000
"""How long after a pack's deadline its answers can be refuted."""
_UPHELD = frozenset((TaskState.FINAL, TaskState.CERTIFIED, TaskState.SETTLED))


def _record_of(execution: Execution, offer_id: bytes, offer: Offer) -> PackRecord:
    return execution.state.packs.get(offer_id) or PackRecord(offer.deadline_ms + _REFUTABLE_MS)


def is_abandoned(task: Task) -> bool:
    """Whether a user waits for the end of this pack, to know which calls it must repeat."""
    return task.offer.is_channel and task.state == TaskState.ASSIGNED and bool(task.run.cancel_ms)


def report_silence(execution: Execution, validator: int, report: Silent, *, dry: bool) -> None:
    """Execute SILENT. If a user's word were enough, it could end a pack before the answers that it got are filed."""
    task = execution.state.tasks.get(report.offer_id)
    if task is None or not is_abandoned(task):
        raise Refusal(Code.NOT_ABANDONED)
    record = _record_of(execution, task.offer_id, task.offer)
    require(validator not in record.silent_to, Code.NOT_ABANDONED)
    if dry:
        return
    silent_to = (*(other for other in record.silent_to if execution.counts(other)), validator)
    execution.state.packs.put(task.offer_id, replace(record, silent_to=silent_to))
    if len(silent_to) > execution.f:
        assert task.executor is not None
        lifecycle.end_cancelled(execution, task)
        standing.count_fault(execution, task.executor, "ABSENT", task.assigned_ms)
        lifecycle.mark_not_live(execution, task.executor, "REOPENED", task.offer_id.hex())


def refute(execution: Execution, proof: Refute, *, dry: bool) -> None:
    """Execute REFUTE: fine whichever server has signed the answers, as for a lost audit of that pack."""
    repeat = execution.state.tasks.get(proof.repeat)
    if repeat is None or not _certifies(repeat, proof) or proof.answers == proof.right_answers:
        raise Refusal(Code.NOT_REFUTED)
    require(execution.kind_of(proof.offer).is_repeatable, Code.NOT_REFUTED)
    if execution.rules.faults_lower_reputation:  # the offer may be made up, to gain reputation by the fault
        require(1 <= proof.offer.desired_ms <= MAX_DESIRED_MS, Code.NOT_REFUTED)
    offer_id = proof.offer.digest(execution.market_domain)
    # With another clock, an honest server gives other answers to the same calls.
    require(caller_time.had_same_rule(execution, offer_id, proof.offer, repeat), Code.NOT_REFUTED)
    signed = Answered(offer_id, proof.calls, proof.answers).digest(execution.ledger_domain)
    liar = execution.server_of(execution.recover(signed, proof.signature))
    if liar is None or proof.offer.deadline_ms > execution.now_ms + MAX_DEADLINE_MS:
        raise Refusal(Code.NOT_REFUTED)
    record = _record_of(execution, offer_id, proof.offer)
    require(
        liar.id not in record.fined and execution.now_ms < record.until_ms,
        Code.REFUTED_ALREADY,
        liar.id,
        record.until_ms,
    )
    pack = execution.state.tasks.get(offer_id)
    has_lost_audit = pack is not None and pack.reason == Reason("LOST_DISPUTE", offer_id.hex(), (liar.id,))
    require(not has_lost_audit, Code.REFUTED_ALREADY, liar.id, record.until_ms)
    if dry:
        return
    execution.state.packs.put(offer_id, replace(record, fined=(*record.fined, liar.id)))
    if pack is not None and pack.state == TaskState.DONE and pack.executor == liar.id:
        verdicts.fine_executor(execution, pack, Reason("LOST_DISPUTE", offer_id.hex(), (liar.id,)))
    else:
        verdicts.fine_server(execution, pack or Task(offer_id, proof.offer, order=0, opened_ms=0), liar.id)


def _certifies(repeat: Task, proof: Refute) -> bool:
    if repeat.result is None or not (repeat.offer.is_channel and slow_runs.is_verified(repeat)):
        return False
    output = encode(ChannelOutput(proof.calls, proof.count, proof.right_answers, ()))
    return repeat.state in _UPHELD and repeat.result.filing.result_digest == salted_digest(
        proof.salt, ResultCode.OK, output
    )


def delete_old_reports(execution: Execution) -> None:
    packs = execution.state.packs
    for offer_id in packs.ordered():
        if packs[offer_id].until_ms <= execution.now_ms:
            packs.delete(offer_id)
