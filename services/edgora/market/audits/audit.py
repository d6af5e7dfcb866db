"""Handles filed results, and the audits in which servers check each other's results (market.md 5).

No single party can choose the auditors. The offer id selects a witness, a server that has earlier committed to a secret
number and reveals it in a DRAW. That number, the offer id and the hash of the result's block decide whether the task is
audited, and by whom. A verdict needs f+1 equal filings (reports of a run), where f servers may be faulty, so at least
one comes from an honest server. A task's executor is the server that runs it; its source is the one its UE uploaded to.

The cases, where k is the parameter `auditors`:

    filed OK, TRAP, ...  in time    -> DONE, waits for the witness's DRAW (not auditable: FINAL at once)
    filed, but done too late        -> LATE
    filed WALL, BAD_*, UNAVAILABLE  -> OPEN once, without that server, if another server can take it; else FAILED
    filed NO_KEY                    -> ASSIGNED anew to that server, once, for the UE to bring the input; else as UNAVAILABLE
    DRAW, or draw_ms passed         -> FINAL, or k auditors, each with a deadline
    DISPUTE by the task's UE        -> k auditors, whatever the draw said
    f+1 agree with the executor     -> FINAL; auditors that disagree are fined
    f+1 agree against the executor  -> DISPUTED; the executor is fined
    f+1 auditors complain (`debts`) -> the executor gets no work; the last draw, which has a grace
    all auditors done, no verdict   -> a second draw, then the last one
    f+1 complain after the grace    -> DISPUTED; the executor is fined, unless its silence can hide no lie
    no verdict after the grace      -> DISPUTED; auditors that stayed silent pay what their run would have cost

The module `auditors` draws the auditors, `verdicts` counts their filings, and `stakes` computes and splits the fines.
`confirmations`, `slow_runs`, `engines` and `native` have the rest, and `wire.versions` says what earlier rules lack.

- Only validators and admitted servers are witnesses and auditors. Any other executor is not among the f+1.
- Two filings are equal only if their sealed results are equal and both servers proved that they ran the task.
- A result that the draw spares becomes FINAL only after its UE has had time to decrypt and dispute it.
- The auditors of a sampled result are paid out of its executor's earnings (`audit_pay`).
- A UE that disputes a correct result pays the auditors from the rest of the task's reservation.
- UNAVAILABLE also excludes the source, which did not forward the input. The new executor gets the source's fee.
- A run that was stopped for its time or by a CANCEL is filed, audited and paid like one with a result.
- A claim that a run was slow is audited at once. So is a result that its UE wants verified, unless its checkers confirm it.
- A server is not at fault for a deadline that left it less time than it may take, nor after a standstill of the ledger.
"""

from msgspec.structs import replace

from edgora.market.audits import confirmations, slow_runs
from edgora.market.audits.auditors import draw_auditors, hash_to_int, is_beyond_fines, may_have_a_friend, witness_of
from edgora.market.audits.verdicts import close_auditors, evaluate_filings, file_audit, run_out_of_time
from edgora.market.model.costs import auditable
from edgora.market.model.execution import Execution
from edgora.market.model.records import LAST_DRAW, Audit, DisputeRecord, Filing, Result, RunProof, Server, Task
from edgora.market.model.rules import BASIS_POINTS
from edgora.market.payments import stakes
from edgora.market.tasks import audit_pay, bans, checks, debts, lifecycle, standing, standstills
from edgora.market.tasks.checks import ExecutorFiling
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market import events
from edgora.wire.market.transactions import PAID_CODES, STOPPED_CODES, Draw, Reason, ResultCode, TaskState

__all__ = ["dispute", "draw", "end_late", "file_audit", "file_result", "handle_timeout", "witness_of"]

_BAD_TASK_CODES = frozenset((ResultCode.BAD_INPUT, ResultCode.BAD_MODULE))
_DISPUTE_WINDOW_MS = 2_000
"""The time a UE has to learn of a result, decrypt it and dispute it. Each KiB of the output limit adds 1 ms."""
_REFUTING_WINDOW_MS = 10_000
"""The same for a channel's pack, whose UE may first have its calls repeated. A node that stops waits a little longer."""


# ---- the executor ----------------------------------------------------------------------------------------------------


def file_result(execution: Execution, given: ExecutorFiling) -> None:
    """Execute the executor's RESULT_HASH. `given` is the filing as `checks.result` accepted it."""
    task, payload = given.task, given.filing
    code = ResultCode(payload.code)
    executor = task.executor
    assert executor is not None
    if code == ResultCode.SLOW and not slow_runs.may_stop(execution, task, given.spent, given.done_ms):
        code = ResultCode.WALL  # it gave up too early
    elif code == ResultCode.NO_KEY:
        code = ResultCode.UNAVAILABLE  # by this code, the clients of all releases know what is missing
    filing = Filing(code, payload.result_digest, payload.fuel_used)
    order = execution.state.next_order()
    result = Result(
        filing,
        payload.cipher_digest,
        given.done_ms,
        given.holders,
        execution.now_ms,
        execution.height,
        execution.block_hash,
        order,
    )
    task = replace(task, result=result)
    if given.run_key is not None:
        execution.state.run_proofs.put(task.offer_id, RunProof(given.run_key))
    if code in PAID_CODES or (code in STOPPED_CODES and given.holders):
        by_time = execution.kind_of(task.offer).is_paid_by_time
        task = slow_runs.with_native_time(execution, task) if by_time else slow_runs.with_filing(task, given.spent)
        _handle_paid_code(execution, task, executor)
        return
    _emit_filed(execution, task, executor, audit=None)
    if payload.code == ResultCode.NO_KEY and lifecycle.can_fetch_again(execution, task):
        standing.avoid_for_user(execution, task)
        lifecycle.fetch_again(execution, task)
    else:
        _handle_unpaid_code(execution, task, executor, code)


def _emit_filed(execution: Execution, task: Task, executor: int, audit: Audit | None) -> None:
    result = task.result
    assert result is not None
    execution.emit(
        events.ResultFiled(
            task.offer_id,
            executor,
            result.filing.code,
            result.filing.result_digest,
            result.cipher_digest,
            result.filing.fuel_used,
            result.done_ms,
            result.holders,
            audit.witness if audit else None,
            audit.draw_by_ms if audit else 0,
        )
    )


def _handle_paid_code(execution: Execution, task: Task, executor: int) -> None:
    """Handle a result code that earns pay: the task becomes DONE, FINAL if it is not auditable, or LATE."""
    result = task.result
    assert result is not None
    lifecycle.free_room(execution, executor, task.weight)
    in_time = result.done_ms <= task.offer.deadline_ms or task.code in STOPPED_CODES
    at_once = slow_runs.is_audited_at_once(task)
    audit = None
    if in_time and (
        auditable(task.offer) if execution.kind_of(task.offer).is_repeatable else slow_runs.is_verified(task)
    ):
        witness = None if at_once else witness_of(execution, task)
        audit = Audit(witness, draw_by_ms=execution.now_ms + execution.params.draw_ms)
    _emit_filed(execution, task, executor, audit)
    if task.accused is not None:  # the first executor blamed the task, but the second one could run it
        lifecycle.count_late(execution, task, task.accused, "LATE")
        task = replace(task, accused=None)
    if not in_time and result.done_ms <= task.run.excused_ms:
        _end_excused(execution, task, executor)
        return
    if not in_time:
        late_by_ms = result.done_ms - task.offer.deadline_ms
        end_late(execution, task, Reason("DONE_LATE", task.offer_id.hex(), (executor, late_by_ms)))
        return
    task = replace(task, state=TaskState.DONE, audit=audit)
    execution.state.put_task(task)
    if not slow_runs.is_verified(task):  # it was stopped
        lifecycle.dismiss_checkers(execution, task)
    if audit is None:
        lifecycle.finalise(execution, task)
    elif any(checker.is_current for checker in execution.state.checkers_of(task.offer_id)):
        confirmations.await_checkers(execution, task)
    elif at_once:  # whoever picks this seed can pick at most f - 1 accomplices of the executor
        draw_auditors(execution, task, number=1, seed=keccak(execution.block_hash + task.offer_id), witness=None)


def _handle_unpaid_code(execution: Execution, task: Task, executor: int, code: ResultCode) -> None:
    """Handle an unpaid result code: a timeout, a bad input or module, or a failed fetch. One retry is possible."""
    if task.run.cancel_ms or code == ResultCode.CANCELLED:  # or a channel's pack that got no call
        lifecycle.end_cancelled(execution, task)
        return
    now_ms = execution.now_ms
    if code == ResultCode.WALL and task.offer.deadline_ms - execution.params.slack_ms <= now_ms <= task.run.excused_ms:
        lifecycle.free_room(execution, executor, task.weight)
        _end_excused(execution, task, executor)
        return
    if code == ResultCode.WALL and standstills.excuses(execution, task):
        lifecycle.take_back(execution, replace(task, result=None), "STANDSTILL")
        return
    hands_over = execution.rules.hand_overs and execution.state.servers[executor].has_withdrawn
    reason = "HANDED_OVER" if hands_over and code == ResultCode.UNAVAILABLE else code.name
    standing.avoid_for_user(execution, task)
    if code == ResultCode.WALL:  # the run exceeded its wall-clock limit
        lifecycle.count_late(execution, task, executor, "WALL")
    elif reason == "UNAVAILABLE" and task.offer.is_channel and executor == task.offer.source:
        pass  # a ban would keep it from its own users
    elif reason == "UNAVAILABLE":  # the executor could not fetch the input, or no server can run the module
        bans.note(execution, task, executor, "FAILED")
    elif code in _BAD_TASK_CODES and execution.now_ms > task.offer.deadline_ms:
        lifecycle.free_room(execution, executor, task.weight)
        late_by_ms = execution.now_ms - task.offer.deadline_ms
        end_late(execution, task, Reason("DONE_LATE", task.offer_id.hex(), (executor, late_by_ms)))
        return
    source_withheld = reason == "UNAVAILABLE" and executor != task.offer.source
    if source_withheld and execution.rules.withheld_inputs and not task.reopened:
        task = replace(task, excluded=(task.offer.source,))  # a source must gain nothing by withholding an input
    if not task.reopened and lifecycle.can_reassign(execution, task, executor):
        lifecycle.reopen(execution, replace(task, result=None), reason, accused=code in _BAD_TASK_CODES)
        return
    lifecycle.free_room(execution, executor, task.weight)
    server = execution.state.servers[executor]
    execution.state.put_server(replace(server, failed=server.failed + 1))
    if code in _BAD_TASK_CODES:
        lifecycle.update_reputation(execution, task, executor, lifecycle.measured_ms(task))
    lifecycle.end_unpaid(execution, task, TaskState.FAILED, Reason(reason, task.offer_id.hex(), (executor,)))


def _end_excused(execution: Execution, task: Task, executor: int) -> None:
    lifecycle.end_unpaid(execution, task, TaskState.LATE, Reason("DEADLINE_SHORT", task.offer_id.hex(), (executor,)))


def end_late(execution: Execution, task: Task, reason: Reason) -> None:
    """The task ends as LATE: the executor is not paid, and loses credit and reputation unless it has an excuse."""
    assert task.executor is not None
    if standstills.excuses(execution, task):
        reason = Reason("STANDSTILL", task.offer_id.hex(), (task.executor,))
        lifecycle.end_unpaid(execution, task, TaskState.LATE, reason)
        return
    lifecycle.count_late(execution, task, task.executor, "LATE")
    lifecycle.mark_not_live(execution, task.executor, "LATE", task.offer_id.hex())
    lifecycle.end_unpaid(execution, task, TaskState.LATE, reason)


# ---- the draw --------------------------------------------------------------------------------------------------------


def draw(execution: Execution, witness: Server, payload: Draw) -> None:
    """Execute DRAW: the witness's revealed number decides which of the results that wait for it are audited."""
    execution.state.put_server(
        replace(witness, tip=payload.preimage)
    )  # the next number it reveals must hash to this one
    waiting = checks.tasks_awaiting_draw(execution, witness.id)
    rates = stakes.audit_rates(execution, waiting)
    for task in waiting:
        result, audit = task.result, task.audit
        assert result is not None
        assert audit is not None
        assert task.executor is not None
        # The number spares no result above height `up_to`, whose executor may have seen it. It can still select one, or a
        # friend would use up the numbers that do with a low `up_to`.
        may_spare = result.height <= payload.up_to
        if (may_spare or may_have_a_friend(execution, task)) and execution.now_ms <= audit.draw_by_ms:
            seed = keccak(payload.preimage + result.block_hash + task.offer_id)
            rate = BASIS_POINTS if is_beyond_fines(execution, task) else rates[task.executor]
            if hash_to_int(seed) % BASIS_POINTS < rate:
                if execution.rules.owing_pays_in_full and debts.owes(execution, task.executor):
                    rate = execution.params.audit_bps  # or a server could halve its auditors' pay by stalling
                audit_pay.note_sample(execution, task, task.executor, rate)
                draw_auditors(execution, task, number=1, seed=seed, witness=witness.id)
            elif may_spare:
                execution.emit(events.AuditDrawn(task.offer_id, 1, witness.id, audited=False, auditors=()))
                _skip_audit(execution, task, seed)


def _skip_audit(execution: Execution, task: Task, seed: bytes) -> None:
    """Handle a result that the draw spares. Since rules version 2 it stays DONE until its dispute window ends."""
    result, audit = task.result, task.audit
    assert result is not None
    assert audit is not None
    window_ms = min(execution.params.batch_ms, _DISPUTE_WINDOW_MS + task.offer.output_octets // 1024)
    if task.offer.is_channel:
        window_ms = min(execution.params.batch_ms, _REFUTING_WINDOW_MS)
    until_ms = result.filed_ms + window_ms
    if not execution.rules.dispute_window or execution.now_ms >= until_ms:
        lifecycle.finalise(execution, task)
    else:  # storing the seed makes `Audit.is_spared` true
        execution.state.put_task(replace(task, audit=replace(audit, witness=None, seed=seed, draw_by_ms=until_ms)))


def dispute(execution: Execution, task: Task) -> None:
    """Execute DISPUTE: start an audit at the UE's request. Does nothing if the task is already under audit."""
    assert task.audit is not None
    if task.audit.number == 0 and not slow_runs.is_verified(task):  # no auditors were drawn yet
        execution.state.disputes.put(task.offer_id, DisputeRecord())
        execution.emit(events.ResultDisputed(task.offer_id))
        draw_auditors(execution, task, number=1, seed=keccak(execution.block_hash + task.offer_id), witness=None)


# ---- time ------------------------------------------------------------------------------------------------------------


def handle_timeout(execution: Execution, task: Task) -> None:
    """Handle the timeout of a DONE task: the deadline for a dispute, the verdict, the DRAW or an auditor has passed."""
    audit = task.audit
    assert audit is not None
    resolved_ms = execution.resolved_ms(task.offer.deadline_ms, task.offer.run_ms, task.offer.file_bytes)
    if audit.is_spared:  # nobody disputed it
        lifecycle.finalise(execution, task)
    elif audit.number != LAST_DRAW and execution.now_ms >= resolved_ms:
        run_out_of_time(execution, task)
    elif audit.number == 0 and slow_runs.is_verified(task):  # a checker is silent
        evaluate_filings(execution, task)
    elif audit.number == 0:  # no DRAW came, so the result is audited
        if audit.witness is None:
            assert task.executor is not None
            audit_pay.note_sample(execution, task, task.executor, BASIS_POINTS)
        else:  # or else a witness could charge an executor for audits, and spare a friend those that its number selects
            audit_pay.note_sample(execution, task, audit.witness, execution.params.audit_bps)
            execution.emit(events.DrawMissed(task.offer_id, audit.witness))
            lifecycle.mark_not_live(execution, audit.witness, "DRAW_MISSED", task.offer_id.hex())
        draw_auditors(execution, task, number=1, seed=keccak(execution.block_hash + task.offer_id), witness=None)
    else:
        missed = {a.server for a in audit.auditors if not a.closed and a.by_ms < execution.now_ms}
        for server in sorted(missed):
            execution.emit(events.AuditMissed(task.offer_id, server))
            lifecycle.mark_not_live(execution, server, "AUDIT_MISSED", task.offer_id.hex())
        evaluate_filings(execution, close_auditors(execution, task, missed))
