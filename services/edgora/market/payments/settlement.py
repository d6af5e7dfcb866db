"""Pays finished tasks: they queue, a batch is frozen and certified, and the chain settles it (market.md 6).

No validator proposes a batch: it is derived from the state. To freeze it is to fix its content. A SETTLEMENT
transaction names the batch's hash, so all validators certify the same batch. Only one batch is unsettled at a time. It
takes as much of the queue as the contract's limits and the chain allow. Its payload has a table of servers, a
section for each UE that pays by voucher (a signed running total), and a line for each payment. Other tasks are paid by
a lock, money set aside for one task. A line names servers by their row in the table (`row_of`).

A batch is frozen when 100 entries wait (FULL), when the oldest has waited for `batch_ms` (AGE), when a task's voucher
or lock is about to expire (EXPIRY), or when no task is OPEN, ASSIGNED or DONE (IDLE). Where users pay for gas
(`market.model.gas`), WORTH replaces IDLE: under 100 entries are frozen if their gas is little beside what they pay.
In that case every batch needs at least one paying task, and it is FULL only with 2,000 entries, or if no more fit.

A task that the chain skipped is queued again, as long as its UE's money can still pay it. For a batch that has
become too large for the chain, see `withdrawal`.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from edgora.market.mining import rewards, work_rounds
from edgora.market.model import gas
from edgora.market.model.costs import is_paid_by_lock
from edgora.market.model.execution import Execution
from edgora.market.model.records import BatchRecord, Entry, Settler, Task
from edgora.market.model.rules import Refusal
from edgora.market.payments import withdrawal
from edgora.market.tasks import audit_pay, ending, lifecycle
from edgora.wire.chain.settlement import (
    BURN,
    MAX_LINES,
    MAX_PENALTIES,
    MAX_SERVERS,
    Batch,
    Line,
    LockLine,
    Payload,
    Penalty,
    Section,
    ServerRow,
    TaskLeaf,
    encode_payload,
    fits,
    lock_key,
    payload_gas,
    payload_hash,
    task_root,
)
from edgora.wire.encoding.codec import from_u96, to_u96
from edgora.wire.market import events
from edgora.wire.market.gas import FULL_BATCH_TASKS, max_settlement_fee
from edgora.wire.market.transactions import BatchSettled, Code, OfferFlag, Reason, TaskState, needs_confirming

_LATENCY_LIMIT = 2**31
"""In one payload, a server's sums of desired and of actual latency in ms, for its reputation, must stay below this."""
_MAX_COUNT = 0xFFFF
"""The most UEs, and the most locks, in one payload."""
_FULL_PRICED_BATCH = 2_000
"""Where users pay for gas, a batch waits for so many entries. With more, a task's share would hardly fall."""
_MAX_ENTRIES = 10_240
"""The most queue entries in one batch: a payload of 120 KiB holds this many lines of 12 bytes."""


# ---- what a batch holds ----------------------------------------------------------------------------------------------


class BatchDraft(NamedTuple):
    """The content of a batch before it is frozen."""

    payload: Payload
    tasks: tuple[Task, ...]
    """The tasks to pay, in the order of their Merkle leaves."""
    settler: Settler | None
    """The server that UEs pay for the batch's gas; None if they pay for none."""
    reward_wei: int
    """The reward for sending the batch to the chain (see `rewards`)."""


def task_leaf(task: Task) -> TaskLeaf:
    """The task's leaf in the Merkle tree whose root is the batch's `taskRoot`."""
    assert task.result is not None
    assert task.executor is not None
    offer, filing = task.offer, task.result.filing
    return TaskLeaf(
        task.offer_id,
        offer.ue,
        task.receiver,
        task.executor,
        *offer.line(task.charged_fuel),
        offer.desired_ms,
        lifecycle.measured_ms(task),
        filing.result_digest,
    )


def _confirmed_leaf(execution: Execution, task: Task) -> TaskLeaf:
    """The task's leaf, without the digest if it was to be verified and is paid although it was not.

    A leaf does not show that a run was stopped or outvoted, so a contract would take one server's word for verified.
    """
    assert task.result is not None
    leaf, offer = task_leaf(task), task.offer
    if not offer.flags & OfferFlag.VERIFY:
        return leaf
    is_confirmed = needs_confirming(offer.flags, task.code)
    if not execution.kind_of(offer).is_repeatable:  # such runs are paid even if they differ
        auditors = task.audit.auditors if task.audit else ()
        is_confirmed &= 1 + len({a.server for a in auditors if a.filing == task.result.filing}) >= offer.runs
    return leaf if is_confirmed else leaf._replace(result_digest=bytes(32))


def batch_leaves(execution: Execution, batch: BatchRecord) -> list[TaskLeaf]:
    """The Merkle leaves of the unsettled batch. All of its tasks are still in the state."""
    tasks = [execution.state.tasks[offer_id] for offer_id in batch.lines]
    leaves = [_confirmed_leaf(execution, task) for task in tasks]
    if any(leaf.result_digest == bytes(32) for leaf in leaves) and task_root(leaves) != batch.task_root:
        return [task_leaf(task) for task in tasks]  # it was frozen under earlier rules
    return leaves


def _first_entries(execution: Execution, count: int) -> list[Entry]:
    return [execution.state.entries[order] for order in execution.state.queue[:count]]


def _draft_batch(execution: Execution, count: int) -> BatchDraft | None:
    """Draft a batch from the first `count` entries of the queue; None if they exceed a limit."""
    entries = _first_entries(execution, count)  # each updates a reputation; one with `line` set also pays a task
    paid_tasks = [execution.state.tasks[entry.offer_id] for entry in entries if entry.line]
    lock_tasks = [task for task in paid_tasks if is_paid_by_lock(task.offer)]
    tasks_by_ue: dict[bytes, list[Task]] = {}
    for task in paid_tasks:
        if not is_paid_by_lock(task.offer):
            tasks_by_ue.setdefault(task.offer.ue, []).append(task)
    penalties = [part for entry in entries for part in entry.penalties]
    settler = _settler(execution) if gas.is_priced(execution) and paid_tasks else None
    reward = rewards.next_reward(execution, len(paid_tasks))
    payees = [settler, None if reward is None else reward.server, *(part.to for part in penalties)]
    for task in paid_tasks:
        audits = (*lifecycle.auditor_fuel(execution, task), *audit_pay.repaid_fuel(execution, task))
        payees += [task.receiver, *(auditor for auditor, _ in audits)]
    sums = _latency_sums(entries, payees)
    if len(sums) > MAX_SERVERS or len(penalties) > MAX_PENALTIES or max(len(tasks_by_ue), len(lock_tasks)) > _MAX_COUNT:
        return None
    if any(max(row) >= _LATENCY_LIMIT for row in sums.values()):
        if count > 1:
            return None
        sums = dict.fromkeys(sums, (0, 0))  # the offer in a REFUTE was never admitted, so it may desire any time
    row_of = {server: i for i, server in enumerate(sorted(sums))}
    payload = Payload(
        tuple(ServerRow(server, *sums[server]) for server in sorted(sums)),
        tuple(_section(execution, ue, tasks, row_of) for ue, tasks in tasks_by_ue.items()),
        tuple(LockLine(lock_key(task.offer.ue, task.offer_id), _line(task, row_of)) for task in lock_tasks),
        tuple(
            Penalty(penalty.server, BURN if penalty.to is None else row_of[penalty.to], from_u96(penalty.wei))
            for penalty in penalties
        ),
    )
    settler_record = None
    if settler is not None:
        counts = [len(tasks) for tasks in tasks_by_ue.values()]
        dear = [sum(1 for task in tasks if task.offer.flags & OfferFlag.DEAR_GAS) for tasks in tasks_by_ue.values()]
        payload, settler_record = gas.add_gas_lines(execution, payload, counts, settler, dear)
    if reward is not None:
        sections = rewards.add_reward(execution, payload.sections, reward, row_of[reward.server])
        payload = payload._replace(sections=sections)
    if any(len(section.lines) > MAX_LINES for section in payload.sections) or not fits(payload, execution.validators):
        return None
    if count > 1 and payload_gas(payload, execution.validators) > gas.batch_limit(execution):
        return None  # a single entry is tried on any chain
    return BatchDraft(payload, tuple(paid_tasks), settler_record, 0 if reward is None else reward.wei)


def _latency_sums(entries: Sequence[Entry], payees: Sequence[int | None]) -> dict[int, tuple[int, int]]:
    """Sum the desired and the actual ms for each server in the payload. One that is only in `payees` gets zeros."""
    sums = {server: (0, 0) for server in payees if server is not None}
    for entry in entries:
        desired_ms, actual_ms = sums.get(entry.server, (0, 0))
        sums[entry.server] = (desired_ms + entry.desired_ms, actual_ms + entry.actual_ms)
    return sums


def _settler(execution: Execution) -> int:
    """The server that UEs pay for settling the next batch: the proof-of-work winner, or else the validator in turn."""
    winner = work_rounds.next_publisher(execution)
    return gas.settler_in_turn(execution, execution.state.meta.last_batch + 1) if winner is None else winner


def _line(task: Task, row_of: dict[int, int]) -> Line:
    assert task.executor is not None
    return Line(row_of[task.receiver], row_of[task.executor], *task.offer.line(task.charged_fuel))


def _task_and_auditor_lines(execution: Execution, task: Task, row_of: dict[int, int]) -> Iterator[Line]:
    whole = _line(task, row_of)
    repaid = [
        Line(row_of[task.receiver], row_of[auditor], *task.offer.line(fuel))
        for auditor, fuel in audit_pay.repaid_fuel(execution, task)
    ]
    yield whole._replace(fuel=whole.fuel - sum(line.fuel for line in repaid))
    yield from repaid
    for auditor, fuel in lifecycle.auditor_fuel(execution, task):
        yield Line(row_of[auditor], row_of[auditor], *task.offer.line(fuel))


def _section(execution: Execution, ue: bytes, tasks: list[Task], row_of: dict[int, int]) -> Section:
    voucher = execution.state.accounts[ue].voucher
    assert voucher is not None  # the task was admitted with a voucher, and the account keeps the newest
    lines = tuple(line for task in tasks for line in _task_and_auditor_lines(execution, task, row_of))
    return Section(voucher.signature, from_u96(voucher.cap), voucher.valid_until_s, lines)


# ---- freezing --------------------------------------------------------------------------------------------------------


def _expiry_ms(execution: Execution, task: Task) -> int:
    """The time when the voucher or lock that pays the task expires, or the consortium ends; 0 if nothing pays it."""
    if is_paid_by_lock(task.offer):
        lock = execution.state.locks.get(lock_key(task.offer.ue, task.offer_id))
        expiry_ms = lock.deadline_s * 1000 if lock is not None else 0
    else:
        voucher = execution.state.accounts[task.offer.ue].voucher
        expiry_ms = voucher.valid_until_s * 1000 if voucher is not None else 0
    return min(expiry_ms, ending.ends_ms(execution) or expiry_ms)


def _full_size(execution: Execution) -> int:
    return _FULL_PRICED_BATCH if execution.rules.large_batches and gas.is_priced(execution) else FULL_BATCH_TASKS


def _first_expiry_ms(execution: Execution) -> int | None:
    """The earliest expiry of what pays the tasks of a full batch. Every block asks, and few change the answer."""
    state, size = execution.state, _full_size(execution)
    revisions = (state.entries.revision, state.accounts.revision, state.locks.revision, ending.ends_ms(execution), size)
    if state.first_expiry[0] != revisions:
        paying = (state.tasks[entry.offer_id] for entry in _first_entries(execution, size) if entry.line)
        by_payer = {task.offer_id if is_paid_by_lock(task.offer) else task.offer.ue: task for task in paying}
        expiries = (_expiry_ms(execution, task) for task in by_payer.values())
        state.first_expiry = (revisions, min(expiries, default=None))
    return state.first_expiry[1]


def _freeze_timeouts(execution: Execution) -> list[tuple[int, str]]:
    """Return (time, reason code) for each timeout that freezes a batch. Empty if nothing waits or one is unsettled."""
    if not execution.state.queue or execution.state.batch is not None:
        return []
    waiting = (execution.state.entries[order] for order in execution.state.queue)
    # Where gas has a price, only an entry that pays a task can trigger a batch.
    oldest = next((entry for entry in waiting if entry.line or not gas.is_priced(execution)), None)
    if oldest is None:
        return []
    timeouts = [(oldest.queued_ms + execution.params.batch_ms, "AGE")]
    expiry_ms = _first_expiry_ms(execution)
    if expiry_ms is not None:  # `margin_ms` allows for the difference between ledger time and chain time
        timeouts.append((expiry_ms - execution.params.margin_ms // 2, "EXPIRY"))
    return timeouts


def freeze_at_ms(execution: Execution) -> int | None:
    """The time when a timeout freezes the next batch; None if no timeout is pending."""
    return min((instant for instant, _ in _freeze_timeouts(execution)), default=None)


def _freeze_reason(execution: Execution, timeouts: Sequence[tuple[int, str]]) -> Reason | None:
    state = execution.state
    if not timeouts:
        return None
    waiting = len(state.queue)
    if waiting >= _full_size(execution):
        return Reason("FULL", "", (waiting,))
    for instant, reason in timeouts:
        if instant <= execution.now_ms:
            return Reason(reason, "", (waiting,))
    if gas.is_priced(execution):
        if not _is_draft_due(execution):
            return None
        count, draft = _longest_draft(execution)
        if count < waiting and execution.rules.large_batches:
            return Reason("FULL", "", (waiting,))
        pay = [lifecycle.task_cost(execution, task) for task in draft.tasks]
        if waiting < FULL_BATCH_TASKS and draft.settler and gas.is_worth_settling(execution, draft.settler, pay):
            return Reason("WORTH", "", (waiting,))
        return None
    is_busy = state.open or state.assigned or state.done
    return None if is_busy else Reason("IDLE", "", (waiting,))


def _is_draft_due(execution: Execution) -> bool:
    """Whether this block looks at the batch that it could freeze.

    A draft takes as long as the queue is. So a long queue gets one for each hundred new entries, and after each batch.
    """
    state = execution.state
    if (waiting := len(state.queue)) < FULL_BATCH_TASKS:
        return True
    last_full_hundred = state.entries[state.queue[waiting - waiting % FULL_BATCH_TASKS - 1]]
    is_after_batch = any(isinstance(event, events.BatchClosed) for event in execution.events)
    return is_after_batch or last_full_hundred.queued_ms == execution.now_ms


def freeze(execution: Execution) -> int | None:
    """Freeze a batch if one is due. Otherwise return the time when a timeout will freeze one, if any."""
    withdrawal.withdraw_if_too_large(execution)
    timeouts = _freeze_timeouts(execution)
    reason = _freeze_reason(execution, timeouts)
    if reason is None:
        return min((instant for instant, _ in timeouts), default=None)
    count, draft = _longest_draft(execution)
    blanks = execution.rules.blank_unconfirmed_leaves
    root = task_root([_confirmed_leaf(execution, task) if blanks else task_leaf(task) for task in draft.tasks])
    data = encode_payload(draft.payload)
    batch_id = execution.state.meta.last_batch + 1
    digest = Batch(execution.chain_id, execution.market_address, batch_id, root, payload_hash(data)).struct_hash()
    execution.state.drop_entries(count)
    for task in draft.tasks:
        execution.state.put_task(replace(task, batch=batch_id))
    offer_ids = tuple(task.offer_id for task in draft.tasks)
    execution.state.batch = BatchRecord(batch_id, data, root, digest, offer_ids, execution.now_ms)
    execution.state.settler = draft.settler
    execution.state.meta = replace(execution.state.meta, last_batch=batch_id)
    batch_gas = payload_gas(draft.payload, execution.validators)
    execution.emit(events.BatchFrozen(batch_id, digest, root, len(draft.tasks), len(data), batch_gas, reason))
    work_rounds.on_batch_frozen(execution, batch_id, digest, draft.reward_wei)
    return None


def _longest_draft(execution: Execution) -> tuple[int, BatchDraft]:
    """Find the longest prefix of the queue that fits into a batch, by bisection. Return its length and its draft."""
    max_count = min(len(execution.state.queue), _MAX_ENTRIES)
    draft = _draft_batch(execution, max_count)
    if draft is not None:
        return max_count, draft
    good, bad = 0, max_count  # `good` entries fit, `bad` entries do not
    best = None
    while bad - good > 1:
        middle = (good + bad) // 2
        draft = _draft_batch(execution, middle)
        if draft is None:
            bad = middle
        else:
            good, best = middle, draft
    assert best is not None, "a single entry fits any batch"
    return good, best


# ---- certification and settlement ------------------------------------------------------------------------------------


def certify_batch(execution: Execution) -> bytes:
    """Execute SETTLEMENT. Return the frozen batch's hash: it becomes the receipt's output, which a quorum certifies."""
    batch = execution.state.batch
    assert batch is not None
    if batch.certified_epoch is None:  # a batch is certified again when the contract enters a new epoch
        for offer_id in batch.lines:
            lifecycle.certify(execution, execution.state.tasks[offer_id])
        execution.emit(events.BatchCertified(batch.id))
    execution.state.batch = replace(batch, certified_epoch=execution.state.meta.chain_epoch)
    return batch.hash


def close_batch(execution: Execution, fact: BatchSettled) -> None:
    """Apply the fact that the chain settled a batch. Raises Refusal unless it is certified and not yet settled."""
    batch, withdrawn = execution.state.batch, execution.state.withdrawn
    if withdrawn is not None and fact.task_root == withdrawn.task_root:  # the chain has paid it after all
        batch, withdrawn = withdrawn, None
    if batch is None or batch.id != fact.batch_id or batch.certified_epoch is None or fact.task_root != batch.task_root:
        raise Refusal(Code.FACT_UNFIT)
    execution.state.batch = execution.state.withdrawn = None
    if withdrawn is not None:
        withdrawal.requeue_content(execution, withdrawn)
        execution.emit(events.BatchClosed(batch.id, fact.paid, 0))
        return
    skipped_ues, skipped_locks = frozenset(fact.skipped_ues), frozenset(fact.skipped_locks)
    skipped = []
    fees = 0
    for offer_id in batch.lines:
        task = execution.state.tasks[offer_id]
        ue = task.offer.ue
        was_skipped = (lock_key(ue, offer_id) in skipped_locks) if is_paid_by_lock(task.offer) else (ue in skipped_ues)
        if was_skipped:
            skipped.append(task)
        else:
            lifecycle.settle(execution, task, batch.id)
            fees += gas.fee_per_task(execution, task.offer.flags)
    for task in _still_payable(execution, skipped):
        lifecycle.requeue(execution, task, batch.id)
    for task in skipped:
        if execution.state.tasks[task.offer_id].state == TaskState.CERTIFIED:  # it was not requeued
            lifecycle.end_unpaid(
                execution, task, TaskState.UNPAYABLE, Reason("UNPAYABLE", task.offer_id.hex(), (batch.id,))
            )
    if execution.state.settler is not None:
        execution.emit(events.SettlerPaid(batch.id, execution.state.settler.server, to_u96(fees)))
        execution.state.settler = None
    rewards.book_payment(execution, batch.id, skipped_ues)
    execution.emit(events.BatchClosed(batch.id, fact.paid, len(skipped)))


def _still_payable(execution: Execution, skipped: list[Task]) -> list[Task]:
    """The skipped tasks that another batch can still pay."""
    min_expiry_ms = execution.now_ms + execution.params.margin_ms // 2
    needed: dict[bytes, int] = {}  # for each UE, the cost of its tasks in `payable`
    payable = []
    for task in skipped:
        max_fee = max_settlement_fee(execution.params, execution.genesis_validators, task.offer.flags)
        cost = lifecycle.task_cost(execution, task) + max_fee
        if _expiry_ms(execution, task) < min_expiry_ms:
            continue
        if is_paid_by_lock(task.offer):
            lock = execution.state.locks.get(lock_key(task.offer.ue, task.offer_id))
            if lock is not None and lock.wei >= cost:
                payable.append(task)
            continue
        account = execution.state.accounts[task.offer.ue]
        total = needed.get(account.ue, 0) + cost
        if account.spent + total <= account.cap and total <= account.balance:
            needed[account.ue] = total
            payable.append(task)
    return payable
