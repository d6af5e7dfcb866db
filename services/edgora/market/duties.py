"""Derives from the state what a server has to do now, and what other servers may ask of it (market.md 5 and 6).

These functions keep no state of their own, so a node has the same duties after a restart as before. A task's source
is the server to which its UE uploaded the input.
"""

from bisect import bisect_left
from copy import copy
from typing import NamedTuple

from msgspec.structs import replace

from edgora.market.audits.auditors import budget_ms_at, fetch_ms_at
from edgora.market.audits.channels import is_abandoned
from edgora.market.machine import Market
from edgora.market.model import rules
from edgora.market.model.records import ENDED_UNPAID, LAST_DRAW, BatchRecord, Lock, Task, with_run
from edgora.market.tasks import caller_time, checkers, debts, fine_limits, lifecycle, turns
from edgora.market.tasks.checks import AUDIT_EXTRA_MS, AUDIT_RUN_FACTOR, tasks_awaiting_draw
from edgora.wire.encoding.codec import to_u128
from edgora.wire.market import times
from edgora.wire.market.instances import LongInstance, short_form
from edgora.wire.market.transactions import (
    MAX_MODULE,
    SEALED_CODES,
    STOPPED_CODES,
    Allocation,
    Offer,
    ResultCode,
    SettlementPayload,
    TaskState,
)
from edgora.wire.units import ceil_div

IDLE_MS = 600_000
"""Validators keep reporting the chain's newest block, its head, for `margin_ms` after the last new task, and at most
for this long. That only spares the next task a wait for their reports."""


_AUDIT_BUDGETS = 4
"""A run that just met the executor's budget must also end on an auditor whose memory is slower."""
_CHECK_BUDGETS = 2
"""A checker that gives up only causes an audit."""
_LAST_AUDIT_BUDGETS = 16
"""Giving up in the last draw gets the executor fined, which a host that is slow today must not cause."""


class RunDuty(NamedTuple):
    """A task that is assigned to this server and has no result yet."""

    offer_id: bytes
    offer: Offer
    assigned_ms: int
    expected_ms: int
    """The duration that the allocation round computed for the run and its transfers."""
    file_by_ms: int
    """The filing deadline. After it the server counts as late."""
    input_withheld: bool = False
    """Whether the source failed to forward the input to the first executor. If so, the UE may upload it directly."""
    engine: str = ""
    speed: int = 0
    """The speed at which the run's processor time is valued."""
    budget_ms: int = 0
    """The processor time after which the run is stopped as SLOW; 0 if rules before version 3 assigned it."""
    promised_ms: int = 0
    """The processor time after which it may be stopped as SLOW at its deadline."""
    cancelled: bool = False
    reopened: bool = False
    """Whether another server had the task before."""
    has_caller_time: bool = True
    """Whether the task's input sets the sandbox's clock."""


class AuditDuty(NamedTuple):
    """A task that this server was drawn to run again, or named to check."""

    offer_id: bytes
    offer: Offer
    executor: int
    by_ms: int
    """The deadline for the auditor's filing."""
    needs_proof: bool
    """Whether the executor signed with a key derived from its run. If so, the auditors must do so too."""
    engine: str = ""
    speed: int = 0
    budget_ms: int = 0
    """The processor time after which the auditor gives up with WALL; 0 if rules before version 3 assigned the task."""
    stopped: ResultCode | None = None
    """The executor's code if it stopped the run. The auditor then checks that the program gets as far as `fuel`."""
    fuel: int = 0
    stop_ms: int = 0
    """The processor time of the stopped run at this server's speed, for a runtime that cannot stop at a given fuel."""
    fetch_ms: int = 0
    """An auditor that has less time than this cannot blame the executor for what comes too slowly."""
    patience_ms: int = 0
    """How long the auditor asks for what the run needs before it complains; 0 for as long as the audit lasts."""
    grace_ends_ms: int = 0
    """In the last draw it asks at least until this time; 0 in the others."""
    code: ResultCode | None = None
    """What the executor has filed."""
    has_caller_time: bool = True


class SettlementDuty(NamedTuple):
    """A batch of payments, closed to further tasks, that must be certified or sent to the chain."""

    record: BatchRecord
    payload: SettlementPayload
    certify: bool
    """True if the batch needs a SETTLEMENT on the ledger. False if it is certified and must be sent to the chain."""
    first: int
    """The index of the validator that has the first turn. If that one does not act, the next one takes over."""


# ---- executors, sources, auditors ------------------------------------------------------------------------------------


def runs_owed(market: Market, server: int) -> list[RunDuty]:
    """Tasks to run, the most urgent deadline first."""
    owed = [_run_duty(market, task) for task in market.tasks(TaskState.ASSIGNED) if task.executor == server]
    return sorted(owed, key=lambda duty: (duty.offer.deadline_ms, duty.offer_id))


def likely_run(market: Market, offer_id: bytes, offer: Offer, server: int, now_ms: int) -> RunDuty | None:
    """What `server` would owe if a block at `now_ms` had only this new task. None if it would not get the task."""
    execution = copy(market.execution)  # shares the state
    execution.now_ms = max(now_ms, execution.now_ms)
    if market.task(offer_id) is not None or turns.likely_server(execution, offer_id, offer) != server:
        return None
    record, task = execution.state.servers[server], Task(offer_id, offer, 0, now_ms)
    expected_ms = rules.pair_ms(execution.as_open(task), execution.as_seller(record), None)
    run = lifecycle.new_run(execution, offer, record, now_ms + expected_ms)
    file_by_ms = run.excused_ms + market.params.slack_ms + market.params.file_ms
    task = replace(task, executor=server, assigned_ms=now_ms, expected_ms=expected_ms, file_by_ms=file_by_ms)
    return _run_duty(market, with_run(task, run))._replace(has_caller_time=market.rules.caller_time)


def _run_duty(market: Market, task: Task) -> RunDuty:
    offer, run = task.offer, task.run
    closes_ms, budget_ms = offer.deadline_ms + market.params.file_ms, run.budget_ms
    promised_ms = times.promised_ms(offer.fuel_limit, offer.run_ms, run.speed, run.cores) if run.cores else budget_ms
    return RunDuty(
        task.offer_id,
        offer,
        task.assigned_ms,
        task.expected_ms,
        min(task.file_by_ms or closes_ms, closes_ms),
        task.input_withheld or task.is_fetched_again,
        market.execution.engine_of(task),
        run.speed,
        budget_ms,
        min(promised_ms, budget_ms),
        bool(run.cancel_ms),
        task.reopened,
        caller_time.applies_to(market.execution, task),
    )


def last_call_ms(market: Market, duty: RunDuty) -> int:
    """Until when a call may begin in a channel's pack. A near deadline must not make answers late, and so free."""
    done_by_ms = market.execution.state.tasks[duty.offer_id].file_by_ms - market.params.file_ms
    return duty.assigned_ms + times.OPEN_MS - max(0, done_by_ms - duty.offer.deadline_ms)


def abandoned_packs(market: Market) -> dict[bytes, int]:
    """The executor of each pack that its channel has cancelled, by offer id."""
    packs = filter(is_abandoned, market.tasks(TaskState.ASSIGNED))
    return {task.offer_id: task.executor for task in packs if task.executor is not None}


def forwards_owed(market: Market, server: int) -> list[tuple[bytes, int]]:
    """Return (offer id, server) for each other server that is to run or check a task of which this one is the source."""
    own = (task for task in market.tasks(TaskState.ASSIGNED) if task.offer.source == server)
    receivers = ((task.offer_id, each) for task in own for each in (task.executor, *_checking(market, task.offer_id)))
    return [(offer_id, each) for offer_id, each in receivers if each is not None and each != server]


def _checking(market: Market, offer_id: bytes) -> list[int]:
    return [checker.server for checker in market.execution.state.checkers_of(offer_id) if checker.is_at_work]


def may_confirm(market: Market, offer_id: bytes, server: int) -> bool:
    """Whether the ledger waits for this server's confirmation."""
    return server in _checking(market, offer_id)


def checks_owed(market: Market, server: int) -> list[AuditDuty]:
    """Verified tasks to run beside their executors. Once this server is drawn as an auditor, its audit takes over."""
    tasks = (
        task for task in market.tasks(TaskState.ASSIGNED, TaskState.DONE) if may_confirm(market, task.offer_id, server)
    )
    return [_check_duty(market, task, server) for task in tasks if all(a.server != server for a in task.auditors)]


def likely_checkers(market: Market, offer_id: bytes, offer: Offer) -> list[int]:
    """The checkers that a new task would get now, if it stayed at its source."""
    return [each.server for each in checkers.choose(market.execution, Task(offer_id, offer, 0, 0), offer.source)]


def likely_check(market: Market, offer_id: bytes, offer: Offer, server: int, now_ms: int) -> AuditDuty | None:
    """What `server` would owe as a checker of a new task that stays at its trusted source. None if it would be none."""
    execution, source = market.execution, market.server(offer.source)
    if market.task(offer_id) is not None or source is None or not execution.is_live(source):
        return None
    if not execution.is_trusted(source.id) or server not in likely_checkers(market, offer_id, offer):
        return None
    task = Task(offer_id, offer, 0, now_ms, executor=source.id)
    duty = _check_duty(market, with_run(task, lifecycle.new_run(execution, offer, source, now_ms)), server)
    return duty._replace(has_caller_time=market.rules.caller_time)


def _check_duty(market: Market, task: Task, server: int) -> AuditDuty:
    advert, offer = market.execution.state.servers[server].advert, task.offer
    assert advert is not None
    assert task.executor is not None
    by_ms, budget_ms = offer.deadline_ms + market.params.file_ms, _CHECK_BUDGETS * budget_ms_at(task, advert.speed)
    duty = AuditDuty(task.offer_id, offer, task.executor, by_ms, True, task.run.engine, advert.speed, budget_ms)
    duty = duty._replace(has_caller_time=caller_time.applies_to(market.execution, task))
    return duty if task.result is None else duty._replace(code=task.code, fuel=task.result.filing.fuel_used)


def audits_owed(market: Market, server: int) -> list[AuditDuty]:
    """Audits to run, the most urgent first."""
    owed = [
        _audit_duty(market, task, server, auditor.by_ms)
        for task in market.tasks(TaskState.DONE)
        if task.audit is not None
        for auditor in task.audit.auditors
        if auditor.server == server and not auditor.closed
    ]
    return sorted(owed, key=lambda duty: (duty.by_ms, duty.offer_id))


def _audit_duty(market: Market, task: Task, server: int, by_ms: int) -> AuditDuty:
    execution, offer, run = market.execution, task.offer, task.run
    advert = execution.state.servers[server].advert
    assert advert is not None
    assert task.executor is not None
    assert task.result is not None
    assert task.audit is not None
    needs_proof = task.offer_id in execution.state.run_proofs
    duty = AuditDuty(task.offer_id, offer, task.executor, by_ms, needs_proof, execution.engine_of(task), advert.speed)
    duty = duty._replace(fetch_ms=fetch_ms_at(execution, task, advert, offer.file_bytes + offer.call_bytes))
    duty = duty._replace(has_caller_time=caller_time.applies_to(market.execution, task))
    if market.rules.grace:
        octets = offer.input_octets + offer.file_bytes + offer.call_bytes + (offer.module_bytes or MAX_MODULE)
        patience_ms = AUDIT_RUN_FACTOR * fetch_ms_at(execution, task, advert, octets) + AUDIT_EXTRA_MS
        if task.audit.number == LAST_DRAW:  # the executor's advert, which it can change, has no say any more
            patience_ms = AUDIT_RUN_FACTOR * times.transfer_ms(octets, advert.uplink) + AUDIT_EXTRA_MS
            duty = duty._replace(fetch_ms=patience_ms)
        duty = duty._replace(patience_ms=patience_ms, grace_ends_ms=task.audit.grace_ends_ms)
    if not run.speed:
        return duty
    own_budget_ms = budget_ms_at(task, advert.speed)
    budget_ms = _AUDIT_BUDGETS * own_budget_ms
    if duty.grace_ends_ms:  # as far as the grace leaves time for it
        budget_ms = max(budget_ms, min(_LAST_AUDIT_BUDGETS * own_budget_ms, times.grace_ms(market.params) // 4))
    stop_ms = times.BASE_MS + ceil_div(1000 * run.spent, max(1, times.spent_fuel(1000, advert.speed)))
    return duty._replace(
        budget_ms=budget_ms,
        stopped=task.code if task.code in STOPPED_CODES else None,
        fuel=task.result.filing.fuel_used,
        stop_ms=min(stop_ms, budget_ms),
        code=task.code,
    )


def draw_due(market: Market, server: int) -> list[Task]:
    """Results that wait for this server's DRAW, the random number that decides on their audits. One serves all."""
    return [
        task
        for task in tasks_awaiting_draw(market.execution, server)
        if task.audit is not None and task.result is not None and task.audit.draw_by_ms >= market.now_ms
    ]


# ---- access rules ----------------------------------------------------------------------------------------------------


def may_fetch_input(market: Market, offer_id: bytes, server: int) -> bool:
    """Whether this server is to run, check or audit the task."""
    task = market.task(offer_id)
    if task is None:
        return False
    if may_confirm(market, offer_id, server):
        return True
    if task.state == TaskState.ASSIGNED:
        return task.executor == server
    return task.state == TaskState.DONE and any(a.server == server and not a.closed for a in task.auditors)


def may_hold_result(market: Market, offer_id: bytes, executor: int) -> bool:
    """Whether `executor` may ask other servers to keep a result of the task."""
    task = market.task(offer_id)
    return task is not None and task.state == TaskState.ASSIGNED and task.executor == executor


def may_serve_result(market: Market, offer_id: bytes) -> bool:
    """Whether a stored result may be served: its code must be a paid one, and the task neither LATE nor DISPUTED."""
    task = market.task(offer_id)
    if task is None or task.result is None or task.code not in SEALED_CODES or not task.result.holders:
        return False
    if task.state == TaskState.DONE and not market.execution.kind_of(task.offer).is_repeatable:
        return False  # a verifier could copy it
    barred = {TaskState.LATE, TaskState.DISPUTED}
    return task.state not in barred and task.cause not in barred  # `cause` is the state before REFUNDED


# ---- allocation ------------------------------------------------------------------------------------------------------


def proposal_for(market: Market, allocation: Allocation) -> Allocation:
    """Restate the plan of an allocation service that saw only the leading fields of the open round's instance.

    It keeps the pairs that still fit, and greedy places the other tasks. Any other proposal is returned as it is.
    """
    cache = market.book()
    if cache is None or allocation.digest == cache.digest or not isinstance(cache.table.instance, LongInstance):
        return allocation
    table = cache.table
    if allocation.digest != rules.instance_digest(short_form(table.instance)):
        return allocation
    plan = rules.greedy(table, allocation.pairs)
    return replace(allocation, digest=cache.digest, pairs=plan.pairs, value=to_u128(plan.value), bound=None)


# ---- adverts and heads -----------------------------------------------------------------------------------------------


def advert_due(market: Market, server: int, now_ms: int, lead_ms: int) -> bool:
    """Whether this server needs a new ADVERT to get work, now or within lead_ms."""
    record = market.server(server)
    if record is None or not record.registered or record.leaving:
        return False
    if record.advert is None or record.advert.until_ms <= now_ms + lead_ms:
        return True
    # A failure clears `fit`, and only a new ADVERT sets it again, once the server owes nothing and need not pause.
    is_paused = fine_limits.pause_ends_ms(market.execution, server) > now_ms
    return not record.fit and not is_paused and not debts.owes(market.execution, server)


def head_due(market: Market, server: int, now_ms: int, *, posted_ms: int = 0) -> bool:
    """Whether this validator should report a chain head now. `posted_ms` is when its node last received a new task.

    A validator reports regularly while the market is busy. It also reports if another validator's report is much newer
    than its own. One new task after an idle period therefore makes all validators report.
    """
    heads = market.heads()
    own_ms = heads[server].filed_ms if server in heads else 0
    newest_ms = max((head.filed_ms for validator, head in heads.items() if validator != server), default=0)
    idle_ms = min(IDLE_MS, market.params.margin_ms)
    is_busy = max(market.meta.last_task_ms, posted_ms) + idle_ms > now_ms or _has_unfinished_work(market)
    interval_ms = market.params.margin_ms // 4
    is_behind_others = newest_ms - own_ms > interval_ms // 2
    return is_behind_others or (is_busy and now_ms - own_ms >= interval_ms)


def _has_unfinished_work(market: Market) -> bool:
    state = market.execution.state
    return bool(state.open or state.assigned or state.done or state.queue or state.batch is not None)


# ---- the chain -------------------------------------------------------------------------------------------------------


def settlement_duty(market: Market) -> SettlementDuty | None:
    """The batch that must go to the chain next; None if there is none."""
    record = market.execution.state.batch
    if record is None:
        return None
    needs_certificate = record.certified_epoch is None or record.certified_epoch < market.meta.chain_epoch
    payload = SettlementPayload(record.id, record.hash)
    return SettlementDuty(record, payload, certify=needs_certificate, first=_first_publisher(market, record.id))


def _first_publisher(market: Market, batch_id: int) -> int:
    """The index of the validator that has the first turn to publish a batch.

    This is the winner of the proof-of-work race, or else the server paid for settling. Otherwise the turn rotates.
    """
    state = market.execution.state
    index = None
    if state.publisher is not None and state.publisher.batch == batch_id:
        index = market.execution.validator_index(state.publisher.server)
    elif state.settler is not None:
        index = market.execution.validator_index(state.settler.server)
    return batch_id % market.execution.validators if index is None else index


def refundable_locks(market: Market, chain_now_s: int) -> list[Lock]:
    """Locks that the chain would refund now, except those whose task still waits to be paid."""
    state = market.execution.state
    expired = state.lock_deadlines[: bisect_left(state.lock_deadlines, (chain_now_s, b""))]  # deadline_s < chain_now_s
    refundable = []
    for key in sorted(key for _, key in expired):
        lock = state.locks[key]
        task = market.task(lock.offer)
        # Anyone can lock money under any offer id. Only the lock of the task's own UE pays the task.
        if task is None or task.offer.ue != lock.ue or task.state in ENDED_UNPAID or task.state == TaskState.SETTLED:
            refundable.append(lock)
    return refundable
