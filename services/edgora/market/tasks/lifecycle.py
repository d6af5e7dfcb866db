"""The state transitions of a task, and their effects on money, servers and reputation (market.md 2 and 5).

A task is paid by a voucher on its UE's deposit, or from a lock: money locked on the chain for this task alone. The task
reserves money from OPEN until it is SETTLED or REFUNDED.

A server's room is the fuel that it can still take on. A task occupies `weight` of it on its executor while ASSIGNED,
on its checkers until they file, and on its auditors while DONE. A server's credit limits its room. Credit grows with paid work, and a fault halves it.

    OPEN -> ASSIGNED -> DONE -> FINAL -> CERTIFIED -> SETTLED
    OPEN -> EXPIRED | CANCELLED           ASSIGNED -> OPEN | LATE | FAILED | CANCELLED        DONE -> DISPUTED | OPEN
    CERTIFIED -> FINAL | UNPAYABLE        EXPIRED .. UNPAYABLE -> REFUNDED
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from edgora.market.mining.reputation import record_latency
from edgora.market.model import gas
from edgora.market.model.costs import is_paid_by_lock, price_of, spare_fuel, split
from edgora.market.model.execution import FORGIVE_MS, U48_MAX, Execution
from edgora.market.model.records import Checkers, DisputeRecord, Entry, LongTask, RunRecord, Server, Task, with_run
from edgora.market.model.rules import pair_ok, room_of
from edgora.market.model.work_records import LatencySample
from edgora.market.tasks import audit_pay, fine_limits, standing
from edgora.market.tasks.late_checkers import note_wait
from edgora.wire.chain.settlement import MAX_PENALTIES, lock_key
from edgora.wire.encoding.codec import to_u96
from edgora.wire.market import events, times
from edgora.wire.market.transactions import Offer, Reason, TaskState, VoucherPart
from edgora.wire.units import Wei, ceil_div

MAX_RETENTION_MS = 60_000
"""Finished tasks stay in the state this long after their deadline, so that slow nodes learn how they ended.

The time is short because every block hashes parts of the state.
"""
_FAULT_FACTOR = 4
"""For a server's reputation, a late task or a lost audit counts as having taken at least this many times the desired time."""
_MAX_FAULT_MS = 2**30
"""A batch must have room for it: its sums stay below 2**31."""
_U56_MAX = 2**56 - 1
_U32_MAX = 2**32 - 1


# ---- servers: credit, liveness, reputation ---------------------------------------------------------------------------


def mark_not_live(execution: Execution, server_id: int, reason: str, subject: str = "") -> None:
    """Give this server no new work until it files a new ADVERT."""
    server = execution.state.servers[server_id]
    if server.fit:  # no failure since its newest advert
        execution.state.put_server(replace(server, fit=False))
        execution.emit(events.ServerNotLive(server_id, Reason(reason, subject)))


def _store_credit(execution: Execution, server: Server, reason: str) -> None:
    execution.state.put_server(server)
    execution.emit(events.CreditChanged(server.id, server.credit, Reason(reason)))


def _halve_credit(execution: Execution, server: Server) -> Server:
    """Return the server with half its credit, but at least the parameter `probe`."""
    return replace(server, credit=max(server.credit // 2, execution.params.probe), fault_ms=execution.now_ms)


def recover_credits(execution: Execution) -> None:
    """Restore a reduced credit to `credit0`, that of a new server, once it has not been halved for `FORGIVE_MS`."""
    for server in execution.state.servers.values():
        if server.fault_ms and server.fault_ms + FORGIVE_MS <= execution.now_ms:
            forgiven = replace(server, fault_ms=0)
            if server.credit < execution.credit0:
                _store_credit(execution, replace(forgiven, credit=execution.credit0), "RECOVERED")
            else:
                execution.state.put_server(forgiven)


def raise_credit(execution: Execution) -> None:
    """Give the raised `credit0` to all servers. One with a recent fault gets it when that is forgiven."""
    for server in execution.state.servers.values():
        if not server.fault_ms and server.credit < execution.credit0:
            _store_credit(execution, replace(server, credit=execution.credit0), "RAISED")


def update_reputation(
    execution: Execution,
    task: Task,
    server_id: int,
    actual_ms: int,
    *,
    line: bool = False,
    penalties: tuple[events.PenaltyPart, ...] = (),
) -> None:
    """Add an ended task to a server's reputation sums, and queue the same update for the contract.

    If `line` is true, the batch that carries the update also gets a payment line for the task.
    """
    server = execution.state.servers[server_id]
    desired_ms = task.offer.desired_ms
    execution.state.put_server(
        replace(
            server,
            desired_ms=min(server.desired_ms + desired_ms, _U56_MAX),
            actual_ms=min(server.actual_ms + actual_ms, _U56_MAX),
        )
    )
    capped_ms = min(actual_ms, _U32_MAX)
    record_latency(execution, server_id, LatencySample(task.offer_id, desired_ms, capped_ms, paid=line))
    entry = Entry(task.offer_id, server_id, desired_ms, capped_ms, line, execution.now_ms, penalties[:MAX_PENALTIES])
    execution.state.put_entry(execution.state.next_order(), entry)
    for first in range(MAX_PENALTIES, len(penalties), MAX_PENALTIES):  # split off what one batch cannot hold
        part = penalties[first : first + MAX_PENALTIES]
        entry = Entry(
            task.offer_id, server_id, desired_ms=0, actual_ms=0, line=False, queued_ms=execution.now_ms, penalties=part
        )
        execution.state.put_entry(execution.state.next_order(), entry)
    for fined in fine_limits.count(execution, penalties):
        mark_not_live(execution, fined, "FINED", task.offer_id.hex())


def fault_ms(execution: Execution, task: Task, server_id: int, took_ms: int = 0) -> int:
    """The time that a fault counts for in a server's reputation: clearly more than its usual time, and than `took_ms`.

    On a slow host every task takes longer than desired, so a multiple of the desired time alone could be a gain.
    """
    server, desired_ms = execution.state.servers[server_id], task.offer.desired_ms
    if not execution.rules.faults_lower_reputation:
        return _FAULT_FACTOR * desired_ms
    usual_ms = max(desired_ms, took_ms, ceil_div(desired_ms * server.actual_ms, max(1, server.desired_ms)))
    return min(usual_ms + (_FAULT_FACTOR - 1) * desired_ms, _MAX_FAULT_MS)


def count_late(
    execution: Execution, task: Task, server_id: int, reason: str, penalties: tuple[events.PenaltyPart, ...] = ()
) -> None:
    """Penalise a late server: halve its credit, and lower its reputation."""
    server = execution.state.servers[server_id]
    _store_credit(execution, _halve_credit(execution, replace(server, late=server.late + 1)), reason)
    update_reputation(execution, task, server_id, fault_ms(execution, task, server_id), penalties=penalties)


def lose_dispute(execution: Execution, server_id: int) -> None:
    """Halve the credit of a server whose filed result lost an audit, and count the lost dispute."""
    server = execution.state.servers[server_id]
    _store_credit(execution, _halve_credit(execution, replace(server, disputed=server.disputed + 1)), "LOST_DISPUTE")
    standing.count_fault(execution, server_id, "LOST_AUDIT", execution.now_ms)


def free_room(execution: Execution, server_id: int, weight: int) -> None:
    server = execution.state.servers[server_id]
    execution.state.put_server(replace(server, used=server.used - weight))


def dismiss_checkers(execution: Execution, task: Task, *, keeps_filed: bool = False) -> None:
    """Free the room of a task's checkers. Their confirmations are forgotten, unless `keeps_filed`."""
    if checkers := execution.state.checkers_of(task.offer_id):
        for checker in checkers:
            if checker.weight:
                free_room(execution, checker.server, checker.weight)
            if checker.is_at_work and task.result is not None:
                note_wait(execution, task, checker.server)
        unheard = tuple(replace(each, weight=0, is_current=False) for each in checkers if each.confirmation is None)
        kept = (*unheard, *(each for each in checkers if keeps_filed and each.is_current and each.confirmation))
        execution.state.checkers.put(task.offer_id, Checkers(kept) if kept else None)


# ---- money -----------------------------------------------------------------------------------------------------------


def _reserve(execution: Execution, offer: Offer, voucher: VoucherPart) -> None:
    account = execution.state.accounts[offer.ue]
    execution.put_account(
        account._replace(
            reserved=account.reserved + gas.max_task_cost(execution, offer),
            unfinished=account.unfinished + 1,
            voucher=voucher,
        )
    )


def _release(execution: Execution, offer: Offer, paid: int = 0) -> None:
    """Release the reservation of a finished voucher task, and deduct `paid` wei from the deposit.

    A payment can be attested before the deposit that funded it. The missing amount is kept as `shortfall`.
    """
    account = execution.state.accounts[offer.ue]
    balance = account.balance - paid
    execution.put_account(
        account._replace(
            balance=max(balance, 0),
            shortfall=account.shortfall + max(-balance, 0),
            spent=account.spent + paid,
            reserved=account.reserved - gas.max_task_cost(execution, offer),
            unfinished=account.unfinished - 1,
        )
    )


def _pay_from_lock(execution: Execution, task: Task, paid: int) -> None:
    """Deduct the chain's payment from the task's lock. The remainder becomes refundable at once."""
    key = lock_key(task.offer.ue, task.offer_id)
    lock = execution.state.locks.get(key)
    if lock is None:
        return
    remainder = max(lock.wei - paid, 0)
    if remainder:
        execution.state.put_lock(key, lock._replace(wei=remainder, deadline_s=0))
    else:
        execution.state.delete_lock(key)
    execution.emit(events.LockChanged(task.offer_id, lock.ue, to_u96(remainder), deadline_s=0))


# ---- opening and placing ---------------------------------------------------------------------------------------------


def open_task(execution: Execution, offer_id: bytes, offer: Offer, voucher: VoucherPart | None) -> None:
    """Create an OPEN task from an admitted offer. If a voucher pays it, reserve its maximum cost."""
    if voucher is not None:
        _reserve(execution, offer, voucher)
    execution.state.put_task(Task(offer_id, offer, execution.state.next_order(), execution.now_ms))
    execution.state.meta = replace(execution.state.meta, last_task_ms=execution.now_ms)
    execution.emit(events.TaskOpened(offer_id, offer, to_u96(gas.max_task_cost(execution, offer))))


def assign(execution: Execution, task: Task, executor: int, round_: int, weight: int, expected_ms: int) -> None:
    """OPEN -> ASSIGNED. A task is reassigned only once, so a reopened one gets a `file_by_ms` of 0, meaning never."""
    params = execution.params
    server = execution.state.servers[executor]
    done_by_ms = execution.now_ms + expected_ms + times.OPEN_MS * task.offer.is_channel
    if execution.rules.timed_runs:
        run = new_run(execution, task.offer, server, done_by_ms)
        if execution.rules.standings and not (execution.counts(executor) or task.reopened):
            run = _with_time_for_a_member(execution, task, server, run)
        done_by_ms = run.excused_ms
        task = with_run(task, run if run.cores else replace(run, excused_ms=0))
    file_by_ms = 0 if task.reopened else done_by_ms + params.slack_ms + params.file_ms
    execution.state.put_server(replace(server, used=server.used + weight))
    execution.state.put_task(
        replace(
            task,
            state=TaskState.ASSIGNED,
            executor=executor,
            round=round_,
            assigned_ms=execution.now_ms,
            expected_ms=expected_ms,
            file_by_ms=file_by_ms,
            weight=weight,
        )
    )
    execution.state.forget_turn(task.offer.ue)
    if execution.rules.bounded_search:
        execution.state.send_to_back(task.offer.ue)
    closes_ms = task.offer.deadline_ms + params.file_ms
    due_ms = min(file_by_ms or closes_ms, closes_ms)
    execution.emit(events.TaskAssigned(task.offer_id, executor, round_, expected_ms, due_ms, weight))


def _with_time_for_a_member(execution: Execution, task: Task, stranger: Server, run: RunRecord) -> RunRecord:
    """Cut the time of a stranger with a very slow advert to half of what is left, so that another can still take over."""
    members = [seller for seller in execution.sellers() if execution.counts(seller.id)]
    own_ms = standing.excused_ms(task.offer, execution.as_seller(stranger))
    excess_ms = own_ms - standing.most_excused_ms(task.offer, members)
    if excess_ms <= 0 or not can_reassign(execution, task, stranger.id):
        return run
    half_ms = (execution.now_ms + task.offer.deadline_ms) // 2
    return replace(run, excused_ms=min(run.excused_ms, max(half_ms, run.excused_ms - excess_ms)))


def new_run(execution: Execution, offer: Offer, server: Server, expected_at_ms: int) -> RunRecord:
    """The run of an offer on a server. `excused_ms` is when it is done at the latest."""
    advert, terms = server.advert, execution.terms_of(server)
    assert advert is not None
    fuel, run_ms = offer.fuel_limit, offer.run_ms
    if terms.cores and not run_ms:
        # The client of a short offer cannot ask for more time. Its whole price is far above a fine ask, and buys that.
        fuel, run_ms = fuel * max(1, offer.fine_price // terms.fine_ask), times.short_run_ms(execution.params)
    allowed_ms = times.allowed_ms(fuel, run_ms, offer.module_bytes, advert, terms.cores)
    promised_ms = times.promised_ms(offer.fuel_limit, offer.run_ms, advert.speed, terms.cores)  # is expected already
    done_by_ms = expected_at_ms + max(0, allowed_ms - promised_ms)
    budget_ms = times.budget_ms(fuel, run_ms, advert.speed)
    return RunRecord(terms.engine(offer.runtime) or "", advert.speed, terms.cores, done_by_ms, budget_ms)


def can_reassign(execution: Execution, task: Task, without: int) -> bool:
    """Whether a live server other than `without` could take the task in the next round.

    The task of a stranger, which is neither a validator nor admitted, may also wait until that server has room.
    """
    if task.offer.is_channel:  # its calls are with its executor, and its UE orders the next pack by itself
        return False
    candidate = execution.as_open(replace(task, excluded=(*task.excluded, without), reopened=True))
    sellers = {seller.id: seller for seller in execution.sellers()}
    if execution.rules.standings and not execution.counts(without):
        sellers = {number: replace(seller, used=0) for number, seller in sellers.items()}
    source = sellers.get(candidate.source)
    round_close_ms = execution.now_ms + execution.params.proposal_ms
    return any(
        pair_ok(
            candidate, seller, source, now_ms=round_close_ms, slack_ms=execution.params.slack_ms, room=room_of(seller)
        )
        for seller in sellers.values()
    )


def reopen(execution: Execution, task: Task, reason: str, *, accused: bool = False) -> None:
    """ASSIGNED -> OPEN, at most once per task. The executor is excluded from the task.

    It also stops being live, unless the task's UE can have caused the failure, which would cost that UE nothing.
    `accused` means that the executor blamed the task's input or module.
    """
    executor = task.executor
    assert executor is not None
    excluded = tuple(sorted((*task.excluded, executor)))
    take_back(execution, replace(task, reopened=True, excluded=excluded, accused=executor if accused else None), reason)
    if not (execution.rules.contained_failures and (accused or reason == "UNAVAILABLE")):
        mark_not_live(execution, executor, "REOPENED", task.offer_id.hex())


def can_fetch_again(execution: Execution, task: Task) -> bool:
    """Whether the first executor, which lacks the input for the first time, could still run the task in time."""
    return (
        not (task.excluded or task.run.cancel_ms or task.offer.is_channel or task.executor == task.offer.source)
        and any(seller.id == task.executor for seller in execution.sellers())
        and task.executor not in execution.as_open(task).excluded
        and execution.now_ms + task.expected_ms + execution.params.slack_ms <= task.offer.deadline_ms
    )


def fetch_again(execution: Execution, task: Task) -> None:
    """ASSIGNED -> ASSIGNED, with new time. The source keeps its fee, or the executor would gain by a false complaint."""
    assert task.executor is not None
    take_back(execution, replace(task, result=None, excluded=(task.offer.source,)), "UNAVAILABLE")
    assign(execution, execution.state.tasks[task.offer_id], task.executor, task.round, task.weight, task.expected_ms)


def take_back(execution: Execution, task: Task, reason: str) -> None:
    """ASSIGNED or DONE -> OPEN, without consequences for the executor. No auditor may be at work."""
    executor = task.executor
    assert executor is not None
    dismiss_checkers(execution, task)
    if task.state == TaskState.DONE:
        task = replace(task, result=None, audit=None)
        execution.state.samples.delete(task.offer_id)
    else:
        free_room(execution, executor, task.weight)
    if isinstance(task, LongTask):
        task = with_run(task, RunRecord())
    execution.state.put_task(
        replace(task, state=TaskState.OPEN, executor=None, assigned_ms=0, file_by_ms=0, expected_ms=0, weight=0)
    )
    execution.emit(events.TaskReopened(task.offer_id, executor, Reason(reason, task.offer_id.hex(), (executor,))))


def ask_to_stop(execution: Execution, task: Task) -> None:
    """Execute the CANCEL of an ASSIGNED task. Unless its executor files in time, the task ends without pay."""
    executor = task.executor
    assert executor is not None
    dismiss_checkers(execution, task, keeps_filed=True)  # nobody might pay for the rest of their runs
    file_by_ms = execution.now_ms + execution.params.slack_ms + execution.params.file_ms
    task = with_run(task, replace(task.run, cancel_ms=execution.now_ms))
    execution.state.put_task(replace(task, file_by_ms=file_by_ms))
    execution.emit(events.CancelAsked(task.offer_id, executor))


def end_cancelled(execution: Execution, task: Task) -> None:
    """OPEN or ASSIGNED -> CANCELLED, which costs nobody anything."""
    if task.executor is not None:
        free_room(execution, task.executor, task.weight)
    end_unpaid(execution, task, TaskState.CANCELLED, Reason("CANCELLED", task.offer_id.hex()))


# ---- ends ------------------------------------------------------------------------------------------------------------


def end_unpaid(execution: Execution, task: Task, state: TaskState, reason: Reason) -> None:
    """End the task without pay. It becomes REFUNDED at once, or stays in `state` until the chain refunds its lock."""
    offer = task.offer
    dismiss_checkers(execution, task)
    execution.emit(events.TaskEnded(task.offer_id, state, reason))
    if is_paid_by_lock(offer):
        refunded = lock_key(offer.ue, task.offer_id) not in execution.state.locks
    else:
        _release(execution, offer)
        refunded = True
    if refunded:
        execution.emit(events.TaskRefunded(task.offer_id, to_u96(gas.max_task_cost(execution, offer))))
    execution.state.put_task(
        replace(
            task, state=TaskState.REFUNDED if refunded else state, cause=state, reason=reason, ended_ms=execution.now_ms
        )
    )
    execution.state.forget_turn(offer.ue)
    if state == TaskState.LATE:
        standing.avoid_for_user(execution, task)


def finalise(execution: Execution, task: Task, penalties: tuple[events.PenaltyPart, ...] = ()) -> None:
    """DONE -> FINAL: the task is to be paid, and its executor's credit grows by the fuel paid for."""
    executor = task.executor
    assert executor is not None
    dismiss_checkers(execution, task)
    server = execution.state.servers[executor]
    credit = min(server.credit + task.charged_fuel, U48_MAX)
    server = replace(server, done=server.done + 1)
    if credit != server.credit:
        _store_credit(execution, replace(server, credit=credit), "DONE")
    else:
        execution.state.put_server(server)
    standing.note_pay(execution, executor)
    amount = price_of(task.offer, task.charged_fuel)
    audit_pay.repay(execution, task)
    source_share, executor_share = payment_shares(execution, task)
    update_reputation(execution, task, executor, measured_ms(task), line=True, penalties=penalties)
    execution.state.put_task(replace(task, state=TaskState.FINAL, ended_ms=execution.now_ms))
    execution.emit(events.TaskFinal(task.offer_id, to_u96(amount), to_u96(source_share), to_u96(executor_share)))


def pay_auditors(
    execution: Execution, task: Task, auditors: Sequence[int], timed: Mapping[int, int] | None = None
) -> None:
    """Charge the UE of a FINAL task for its auditors' runs, as far as the reserve goes.

    `timed` has the fuel of auditors that are paid for their time.
    """
    most = spare_fuel(task.offer, task.charged_fuel, len(auditors))
    owed = ((auditor, min(max(task.audited_fuel, (timed or {}).get(auditor, 0)), most)) for auditor in auditors)
    needed = execution.confirmations_needed(task)
    if task.offer_id not in execution.state.disputes and needed > execution.f:
        # The UE did not choose an executor that needs one more auditor, and pays for f of them as always.
        owed = ((auditor, fuel * execution.f // needed) for auditor, fuel in owed)
    book_auditors(execution, task, owed)


def book_auditors(execution: Execution, task: Task, owed: Iterable[tuple[int, int]]) -> None:
    """Charge the UE of a FINAL task for these pairs of (auditor, fuel). A lock can pay none."""
    paid = tuple((auditor, fuel) for auditor, fuel in owed if fuel)
    if not paid or is_paid_by_lock(task.offer):
        return
    if task.offer_id in execution.state.disputes:
        execution.state.disputes.put(task.offer_id, DisputeRecord(paid))
    else:
        task = execution.state.tasks[task.offer_id]
        execution.state.put_task(with_run(task, replace(task.run, auditor_fuel=paid)))
    pays = tuple(events.AuditorPay(auditor, to_u96(price_of(task.offer, fuel))) for auditor, fuel in paid)
    execution.emit(events.AuditorsPaid(task.offer_id, pays))


def auditor_fuel(execution: Execution, task: Task) -> tuple[tuple[int, int], ...]:
    """The pairs of (auditor, fuel) that the task's UE pays for."""
    dispute = execution.state.disputes.get(task.offer_id)
    return task.run.auditor_fuel if dispute is None else dispute.auditor_fuel


def task_cost(execution: Execution, task: Task) -> Wei:
    """The amount that the UE pays for a task with a result, including auditors' pay and excluding gas."""
    audits = sum(price_of(task.offer, fuel) for _, fuel in auditor_fuel(execution, task))
    return Wei(price_of(task.offer, task.charged_fuel) + audits)


def payment_shares(execution: Execution, task: Task) -> tuple[Wei, Wei]:
    """Return the source's and the executor's share of the payment. The rest repays the executor's auditors.

    The source is the server that the UE uploaded the input to. It gets nothing if it withheld the input.
    """
    amount = price_of(task.offer, task.charged_fuel)
    repaid = sum(price_of(task.offer, fuel) for _, fuel in audit_pay.repaid_fuel(execution, task))
    _, executor_share = split(Wei(amount - repaid), execution.params.lambda_bps)
    source_share = amount - executor_share - sum(audit_pay.repaid_wei(execution, task).values())
    return (Wei(0), Wei(source_share + executor_share)) if task.input_withheld else (Wei(source_share), executor_share)


def measured_ms(task: Task) -> int:
    """The milliseconds from the assignment until the result was done, at least 1.

    A second fetch renews the assignment, which must not make a server look quicker than was desired.
    """
    assert task.result is not None
    if task.offer.is_channel:  # it lasts as long as its UE likes
        return task.offer.desired_ms
    return max(1, task.offer.desired_ms * task.is_fetched_again, task.result.done_ms - task.assigned_ms)


def certify(execution: Execution, task: Task) -> None:
    """FINAL -> CERTIFIED."""
    execution.state.put_task(replace(task, state=TaskState.CERTIFIED))


def settle(execution: Execution, task: Task, batch_id: int) -> None:
    """CERTIFIED -> SETTLED: the chain paid the task."""
    paid = Wei(task_cost(execution, task) + gas.fee_per_task(execution, task.offer.flags))
    if is_paid_by_lock(task.offer):
        _pay_from_lock(execution, task, paid)
    else:
        _release(execution, task.offer, paid)
    execution.state.put_task(replace(task, state=TaskState.SETTLED))
    execution.emit(
        events.TaskSettled(
            task.offer_id, batch_id, to_u96(paid), to_u96(gas.max_task_cost(execution, task.offer) - paid)
        )
    )


def requeue(execution: Execution, task: Task, batch_id: int) -> None:
    """CERTIFIED -> FINAL: the chain skipped the task or its batch was withdrawn, and a later batch can pay it."""
    assert task.executor is not None
    entry = Entry(task.offer_id, task.executor, desired_ms=0, actual_ms=0, line=True, queued_ms=execution.now_ms)
    execution.state.put_entry(execution.state.next_order(), entry)
    execution.state.put_task(replace(task, state=TaskState.FINAL, ended_ms=execution.now_ms, batch=0))
    execution.emit(events.TaskRequeued(task.offer_id, batch_id))


def mark_refunded(execution: Execution, task: Task) -> None:
    """Mark an unpaid task as REFUNDED, after the chain has refunded its lock."""
    execution.state.put_task(replace(task, state=TaskState.REFUNDED))
    execution.emit(events.TaskRefunded(task.offer_id, to_u96(gas.max_task_cost(execution, task.offer))))


def delete_old_tasks(execution: Execution) -> None:
    """Delete finished tasks some time after their deadline. By then the deadline prevents a replay of the offer."""
    retention_ms = (
        execution.params.keep_ms
        if not execution.rules.short_retention
        else min(execution.params.keep_ms, MAX_RETENTION_MS)
    )
    while (offer_id := execution.state.ends.pop_due(execution.now_ms - retention_ms - 1)) is not None:
        execution.state.delete_task(offer_id)
        execution.emit(events.TaskForgotten(offer_id))
