"""Evaluates auditors' filings, which lead to a verdict, another draw, or no verdict (market.md 5).

The `audit` module describes the whole procedure. A filing is a server's report of its run, and f is the number of
faulty validators that the ledger tolerates. An auditor files NO_KEY if it did not get what the run needs. A
draw is a random choice of auditors.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from edgora.market.audits import native, slow_runs, waits
from edgora.market.audits.auditors import draw_auditors, let_stand, may_stand
from edgora.market.audits.filings import comparable_digest
from edgora.market.model.execution import Execution
from edgora.market.model.records import LAST_DRAW, Audit, Filing, Task, with_run
from edgora.market.payments import stakes
from edgora.market.tasks import audit_pay, debts, lifecycle
from edgora.market.tasks.checks import AuditFiling
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market import events
from edgora.wire.market.transactions import STOPPED_CODES, Reason, ResultCode, TaskState


def file_audit(execution: Execution, given: AuditFiling) -> None:
    """Execute an auditor's RESULT_HASH. `given` is the filing as `checks.result` accepted it."""
    task, payload, auditor = given.task, given.filing, given.auditor
    digest = payload.result_digest
    if given.run_key is not None:
        digest = comparable_digest(execution, task, digest, given.run_key)
    filing = Filing(payload.code, digest, payload.fuel_used)
    execution.emit(events.AuditFiled(task.offer_id, auditor.server, payload.code, digest, payload.fuel_used))
    task = slow_runs.with_timing(execution, task, auditor.server, given.spent)
    task = close_auditors(execution, task, {auditor.server}, filing)
    evaluate_filings(execution, task)


def close_auditors(execution: Execution, task: Task, servers: set[int], filing: Filing | None = None) -> Task:
    """Close the audits of `servers`: free their reserved fuel, store `filing` if given, and return the updated task."""
    audit = task.audit
    assert audit is not None
    auditors = []
    for auditor in audit.auditors:
        if auditor.server in servers and not auditor.closed:
            lifecycle.free_room(execution, auditor.server, auditor.weight)
            auditors.append(replace(auditor, filing=filing, closed=True))
        else:
            auditors.append(auditor)
    task = replace(task, audit=replace(audit, auditors=tuple(auditors)))
    execution.state.put_task(task)
    return task


def evaluate_filings(execution: Execution, task: Task) -> None:
    """Reach a verdict if f+1 filings agree. If the draw is over without one, draw again or end the task."""
    if not execution.kind_of(task.offer).is_repeatable and task.audit is not None:
        native.evaluate(execution, task, is_draw_over=_is_draw_over(execution, task.audit))
        return
    audit, result, executor = task.audit, task.result, task.executor
    assert audit is not None
    assert result is not None
    assert executor is not None
    counted = (auditor for auditor in audit.auditors if execution.counts(auditor.server))  # admission can be revoked
    filings = {executor: result.filing} | {a.server: a.filing for a in counted if a.filing is not None}
    claims = [(server, filing) for server, filing in filings.items() if filing.code in debts.JUDGING_CODES]
    for _, filing in claims:
        agreeing = [server for server, other in claims if other == filing]
        if sum(map(execution.counts, agreeing)) > execution.f:
            against = [server for server, other in claims if other != filing]
            judgement = None
            if executor in agreeing and slow_runs.is_claim(task):
                is_over = _is_draw_over(execution, audit)
                is_owing = debts.is_owing(execution, task)  # it may be keeping away those that would refute it
                is_last = is_over and audit.number > 1 and not is_owing
                judgement = slow_runs.judge(execution, task, agreeing[1:], last=is_last)
                if judgement is None:  # the result is right, but more auditors must time it
                    if is_owing:
                        _go_on_with_grace(execution, task)
                    elif is_over:
                        _draw_again(execution, task, 2)
                    return
            _apply_verdict(execution, task, filing, agreeing, against, judgement=judgement)
            return
    if execution.rules.grace:
        _go_on_with_grace(execution, task)
        return
    without_key = _count_without_key(execution, audit)
    if execution.rules.patient_audits and without_key:  # auditors that got a key and contradict the executor count, too
        without_key += sum(filing != result.filing for _, filing in claims)
    gave_up = [a for a, filing in filings.items() if filing.code == ResultCode.WALL] if task.run.cores else []
    if without_key > execution.f:
        fine_executor(execution, task, Reason("NO_KEY", task.offer_id.hex(), (executor, without_key)))
    elif len(gave_up) > execution.f:  # otherwise the result of a very slow module could be made up without risk
        fine_executor(execution, task, Reason("NOT_REPEATABLE", task.offer_id.hex(), (executor, len(gave_up))), gave_up)
    elif _is_draw_over(execution, audit):
        if audit.number == 1:  # it was the first draw
            _draw_again(execution, task, 2)
        else:
            end_without_verdict(execution, task)


def _go_on_with_grace(execution: Execution, task: Task) -> None:
    """Go on with an audit that has no verdict yet. Only the end of the last draw costs anybody stake."""
    audit, executor = task.audit, task.executor
    assert audit is not None
    assert executor is not None
    is_owing = debts.is_owing(execution, task)
    if is_owing:
        lifecycle.mark_not_live(execution, executor, "OWES", task.offer_id.hex())
    if not _is_draw_over(execution, audit):
        return
    if audit.number != LAST_DRAW:
        _draw_again(execution, task, LAST_DRAW if is_owing else audit.number + 1)
        return
    complaints = debts.complaints(execution, task, first_draw=LAST_DRAW)
    if len(complaints) > execution.f:
        lacked = any(filing.code == ResultCode.NO_KEY for filing in complaints.values())
        code = "NO_KEY" if lacked else "NOT_REPEATABLE"
        reason = Reason(code, task.offer_id.hex(), (executor, len(complaints)))
        # A verified result is neither delivered nor paid unconfirmed, so silence gains a liar nothing.
        is_spared = lacked and slow_runs.is_verified(task) and execution.rules.crashes_spare_stakes
        (_end_without_fine if is_spared else fine_executor)(execution, task, reason)
        return
    last = [a for a in audit.auditors if a.number == LAST_DRAW and _could_audit(execution, task, a.server)]
    silent = sorted(a.server for a in last if a.filing is None)
    unable = [a.server for a in last if a.filing is not None and a.filing.code == ResultCode.UNAVAILABLE]
    tried = {a.server for a in audit.auditors if a.filing is not None}
    idle = [server for server in silent if server not in tried and _still_sells(execution, server)]
    end_without_verdict(execution, task, sorted((*silent, *unable)), idle)


def _still_sells(execution: Execution, server: int) -> bool:
    """Whether a server has kept up its advert. A node that was stopped has withdrawn it, or let it expire."""
    advert = execution.state.servers[server].advert
    return advert is not None and advert.capacity > 0 and advert.until_ms > execution.now_ms


def _could_audit(execution: Execution, task: Task, server: int) -> bool:
    """Whether a drawn server has kept the task's engine, and still counts."""
    terms = execution.terms_of(execution.state.servers[server])
    return execution.counts(server) and terms.engine(task.offer.runtime) == execution.engine_of(task)


def run_out_of_time(execution: Execution, task: Task) -> None:
    """End the first two draws, whose time is over."""
    if not execution.kind_of(task.offer).is_repeatable:
        native.evaluate(execution, task, is_draw_over=True, is_out_of_time=True)
    elif execution.rules.grace:
        assert task.audit is not None
        for auditor in task.audit.auditors:
            if not auditor.closed:
                execution.emit(events.AuditDropped(task.offer_id, auditor.server))
        _draw_again(execution, _release_auditors(execution, task), LAST_DRAW)
    else:
        end_without_verdict(execution, task)


def _draw_again(execution: Execution, task: Task, number: int) -> None:
    assert task.audit is not None
    # The draw after the checkers is the first, and has no seed before it.
    entropy = execution.block_hash + task.offer_id if number == 1 else task.audit.seed + execution.block_hash
    draw_auditors(execution, task, number, seed=keccak(entropy), witness=None)


def fine_executor(execution: Execution, task: Task, reason: Reason, auditors: Sequence[int] = ()) -> None:
    """End the task as DISPUTED, because f + 1 servers could not repeat its run. `auditors` get a part of the fine."""
    executor = task.executor
    assert executor is not None
    task = _release_auditors(execution, task)
    fine_server(execution, task, executor, auditors)
    lifecycle.end_unpaid(execution, task, TaskState.DISPUTED, reason)


def _lost_audit_ms(execution: Execution, task: Task, server: int) -> int:
    """The run's own time shows how slow the hosts are, even if this server has no record yet."""
    return lifecycle.fault_ms(execution, task, server, 0 if task.result is None else lifecycle.measured_ms(task))


def _end_without_fine(execution: Execution, task: Task, reason: Reason) -> None:
    """The task is free, and its executor loses all that a lost audit costs but the fine."""
    executor = task.executor
    assert executor is not None
    task = _release_auditors(execution, task)
    lifecycle.lose_dispute(execution, executor)
    lifecycle.update_reputation(execution, task, executor, _lost_audit_ms(execution, task, executor))
    lifecycle.end_unpaid(execution, task, TaskState.DISPUTED, reason)


def fine_server(execution: Execution, task: Task, server: int, auditors: Sequence[int] = ()) -> None:
    lifecycle.lose_dispute(execution, server)
    fines = stakes.split_fine(execution, task, server, auditors) if execution.rules.deterrent_fines else ()
    lifecycle.update_reputation(execution, task, server, _lost_audit_ms(execution, task, server), penalties=fines)


def _count_without_key(execution: Execution, audit: Audit) -> int:
    """Count the auditors that filed NO_KEY. Since rules version 2 only the second draw counts, once it is over."""
    if execution.rules.patient_audits and not (audit.number == 2 and _is_draw_over(execution, audit)):
        return 0
    return sum(
        a.filing is not None and a.filing.code == ResultCode.NO_KEY
        for a in audit.auditors
        if not execution.rules.patient_audits or a.number == 2
    )


def _is_draw_over(execution: Execution, audit: Audit) -> bool:
    """Whether the current draw can get no more filings. A draw that found no auditor lasts until `audit.ends_ms`."""
    drawn = [a for a in audit.auditors if a.number == audit.number]
    return all(a.closed for a in drawn) and (bool(drawn) or execution.now_ms > audit.ends_ms)


def _release_auditors(execution: Execution, task: Task) -> Task:
    assert task.audit is not None
    return close_auditors(execution, task, {a.server for a in task.audit.auditors})


def end_without_verdict(
    execution: Execution, task: Task, owing: Sequence[int] = (), silent: Sequence[int] = ()
) -> None:
    """End the task as DISPUTED without a fine, unless the verdict is missing because engines changed.

    `owing` are the auditors that did not run it within the grace. The `silent` ones among them pay the run's price.
    """
    executor = task.executor
    assert executor is not None
    assert task.result is not None
    fuel = task.result.filing.fuel_used
    task = _release_auditors(execution, task)
    if may_stand(execution, task):
        let_stand(execution, task)
        return
    penalties = tuple(stakes.idle_penalties(task, fuel, silent))
    lifecycle.update_reputation(execution, task, executor, lifecycle.measured_ms(task), penalties=penalties)
    reason = Reason("AUDIT_OWED" if owing else "NO_VERDICT", task.offer_id.hex(), (executor, *owing))
    lifecycle.end_unpaid(execution, task, TaskState.DISPUTED, reason)


def end_at_restart(execution: Execution) -> None:
    """End the results that could still be audited, unpaid and without a fine: a restored executor may lack their inputs."""
    for task in [execution.state.tasks[offer_id] for offer_id in sorted(execution.state.done)]:
        assert task.audit is not None
        assert task.executor is not None
        if not task.audit.is_spared:
            reason = Reason("STANDSTILL", task.offer_id.hex(), (task.executor,))
            lifecycle.end_unpaid(execution, _release_auditors(execution, task), TaskState.LATE, reason)


def _idle_auditors(execution: Execution, audit: Audit) -> list[int]:
    """Auditors that filed nothing in time, or filed that they could not run the task."""
    latest = {auditor.server: auditor for auditor in audit.auditors}
    if execution.rules.grace:  # silence and complaints befall honest auditors, but none gives up before the last draw
        early = (a for a in latest.values() if a.number != LAST_DRAW)
        return sorted(a.server for a in early if a.filing is not None and a.filing.code == ResultCode.UNAVAILABLE)
    answered = (server for server, a in latest.items() if a.filing is not None and a.filing.code in debts.JUDGING_CODES)
    closed = {server for server, auditor in latest.items() if auditor.closed}
    return sorted(closed.difference(answered))


def _apply_verdict(
    execution: Execution,
    task: Task,
    filing: Filing,
    agreeing: list[int],
    against: list[int],
    *,
    judgement: slow_runs.Judgement | None,
) -> None:
    """Fine the servers `against` the winning `filing`. The task becomes FINAL if its executor agrees, else DISPUTED."""
    executor = task.executor
    assert executor is not None
    assert task.audit is not None
    idle = (
        _idle_auditors(execution, task.audit)
        if execution.rules.deterrent_fines and not slow_runs.overran(task, agreeing)
        else []
    )
    if execution.rules.engine_changes:  # a server that has changed its engine could not run the task
        idle = [server for server in idle if _could_audit(execution, task, server)]
    if (
        execution.rules.timings_spare_stakes
        and task.code in STOPPED_CODES
        and not task.offer.runtime_kind.stops_at_fuel
    ):
        # A quick auditor ends where a slow one is stopped.
        against = [server for server in against if server == executor]
    waits.judge(execution, task, filing)
    task = _release_auditors(execution, task)
    auditors = sorted(server for server in agreeing if server != executor)
    penalties = [part for server in sorted(against) for part in stakes.split_fine(execution, task, server, auditors)]
    penalties += stakes.idle_penalties(task, filing.fuel_used, idle)
    upheld = executor in agreeing
    for server in sorted(against):
        lifecycle.lose_dispute(execution, server)
        if server != executor and execution.rules.faults_lower_reputation:
            lifecycle.update_reputation(execution, task, server, _lost_audit_ms(execution, task, server))
    execution.emit(
        events.Verdict(
            task.offer_id,
            upheld,
            filing.code,
            filing.result_digest,
            filing.fuel_used,
            tuple(sorted(agreeing)),
            tuple(sorted(against)),
            tuple(penalties),
        )
    )
    if judgement is not None:
        _apply_judgement(execution, task, auditors, judgement, tuple(penalties))
    elif upheld:
        audit_pay.book_debt(execution, task, auditors)
        lifecycle.finalise(execution, task, tuple(penalties))
        if _ue_asked(execution, task):
            lifecycle.pay_auditors(execution, task, auditors)
    else:
        counted_ms = _lost_audit_ms(execution, task, executor)
        lifecycle.update_reputation(execution, task, executor, counted_ms, penalties=tuple(penalties))
        lifecycle.end_unpaid(
            execution, task, TaskState.DISPUTED, Reason("LOST_DISPUTE", task.offer_id.hex(), (executor,))
        )


def _ue_asked(execution: Execution, task: Task) -> bool:
    """Whether the UE asked for this audit, and so pays for it."""
    return slow_runs.is_verified(task) or task.offer_id in execution.state.disputes


def _apply_judgement(
    execution: Execution,
    task: Task,
    auditors: list[int],
    judgement: slow_runs.Judgement,
    fines: tuple[events.PenaltyPart, ...],
) -> None:
    """End the audit of a right result that came with a claim. `fines` are those of other auditors."""
    executor = task.executor
    assert executor is not None
    charge, timed, penalties, refuted = judgement
    execution.emit(events.SlowRunJudged(task.offer_id, task.run.spent, charge, refuted, penalties))
    if refuted and task.code == ResultCode.SLOW:  # the UE would have had a result
        lifecycle.count_late(execution, task, executor, "LOST_DISPUTE", fines + penalties)
        reason = Reason("STOP_REFUTED", task.offer_id.hex(), (executor,))
        lifecycle.end_unpaid(execution, task, TaskState.DISPUTED, reason)
        return
    task = with_run(task, replace(task.run, charge=charge))
    lifecycle.finalise(execution, task, fines + penalties)
    if refuted:
        lifecycle.book_auditors(execution, task, timed.items())
    elif timed or _ue_asked(execution, task):
        lifecycle.pay_auditors(execution, task, auditors, timed)
