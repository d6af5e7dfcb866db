"""Checks the invariants J1 to J10 of market.md 10, which must hold after every block.

`check` looks at one state. `Watch` also compares with earlier blocks: task transitions, account changes, the values of
rounds, and payments. Both return one sentence per violation. They use none of the market's own formulas (see
`reference_rules`). Fuel x price x 1000 is wei, and `f` is the number of faulty validators that the ledger tolerates.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

import msgspec

from edgora.lab.protocol_sim.market.reference_rules import (
    evaluate_plan,
    fuel_cost,
    greedy_value,
    max_fuel_cost,
    max_gas_cost,
    reserve,
    run_mib,
    shortest_ms,
)
from edgora.market.machine import Market
from edgora.market.model.records import Account, Server, Task
from edgora.wire.chain.settlement import Batch, decode_payload, payload_gas
from edgora.wire.encoding.codec import decode, from_u96, from_u128
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.application import Applied
from edgora.wire.ledger.blocks import Kind, OrderedTx, max_faulty
from edgora.wire.market import events
from edgora.wire.market.transactions import (
    SEALED_CODES,
    STOPPED_CODES,
    Allocation,
    Offer,
    OfferFlag,
    ResultCode,
    RoundInstance,
    TaskPayload,
    TaskState,
)

S = TaskState
_TRANSITIONS: Mapping[TaskState, frozenset[TaskState]] = {
    S.OPEN: frozenset((S.ASSIGNED, S.EXPIRED, S.CANCELLED)),
    S.ASSIGNED: frozenset((S.OPEN, S.DONE, S.LATE, S.FAILED, S.CANCELLED)),
    S.DONE: frozenset((S.FINAL, S.DISPUTED, S.OPEN)),
    S.FINAL: frozenset((S.CERTIFIED,)),
    S.CERTIFIED: frozenset((S.SETTLED, S.FINAL, S.UNPAYABLE)),
    S.EXPIRED: frozenset((S.REFUNDED,)),
    S.CANCELLED: frozenset((S.REFUNDED,)),
    S.LATE: frozenset((S.REFUNDED,)),
    S.FAILED: frozenset((S.REFUNDED,)),
    S.DISPUTED: frozenset((S.REFUNDED,)),
    S.UNPAYABLE: frozenset((S.REFUNDED,)),
    S.SETTLED: frozenset(),
    S.REFUNDED: frozenset(),
}
_FINISHED = frozenset((S.SETTLED, S.REFUNDED))
_UNPAID = frozenset((S.EXPIRED, S.CANCELLED, S.LATE, S.FAILED, S.DISPUTED, S.UNPAYABLE))
_PAYABLE_OR_PAID = frozenset((S.FINAL, S.CERTIFIED, S.SETTLED))


def _reachable(start: TaskState) -> frozenset[TaskState]:
    """All states that a task can reach from `start`. One block may make any number of transitions."""
    seen, todo = {start}, [start]
    while todo:
        for state in _TRANSITIONS[todo.pop()] - seen:
            seen.add(state)
            todo.append(state)
    return frozenset(seen)


_REACHABLE = {state: _reachable(state) for state in TaskState}


def _is_paid_by_voucher(task: Task) -> bool:
    return not task.offer.flags & OfferFlag.BY_LOCK


def _label(task: Task) -> str:
    return f"task {task.offer_id.hex()[:8]} ({TaskState(task.state).name})"


# ---- the state alone -------------------------------------------------------------------------------------------------


def check(market: Market) -> list[str]:
    """Return the violations in the current state."""
    tasks = list(market.tasks())
    servers = {server.id: server for server in market.servers()}
    violations = [
        *_check_rooms(market, tasks, servers),
        *_check_reservations(market, tasks),
        *_check_queue(market, tasks),
    ]
    violations += _check_memory(market, tasks)
    for task in tasks:
        violations += [f"{_label(task)}: {violation}" for violation in _check_task(market, task)]
    return violations


def _check_rooms(market: Market, tasks: Sequence[Task], servers: Mapping[int, Server]) -> Iterator[str]:
    """J2: a server's used room, the fuel that it has taken on, equals the total weight of its tasks, checks and audits."""
    used = dict.fromkeys(servers, 0)
    for task in tasks:
        if task.state == S.ASSIGNED and task.executor is not None:
            used[task.executor] += task.weight
        if task.state in {S.ASSIGNED, S.DONE}:
            for checker in market.execution.state.checkers_of(task.offer_id):
                used[checker.server] += checker.weight
        if task.state == S.DONE and task.audit is not None:
            for auditor in task.audit.auditors:
                used[auditor.server] += 0 if auditor.closed else auditor.weight
    for server_id, server in servers.items():
        if server.used != used[server_id]:
            yield f"J2: server {server_id} has {server.used} fuel in use, its tasks and audits weigh {used[server_id]}"


def _check_memory(market: Market, tasks: Sequence[Task]) -> Iterator[str]:
    """J2: the tasks that a server got under its present terms fit its memory together."""
    for server in market.servers():
        terms = market.terms(server.id)
        if terms is not None and terms.cores:
            running = [t for t in tasks if t.state == S.ASSIGNED and t.executor == server.id and t.run.cores]
            if (needed := sum(run_mib(task.offer) for task in running)) > terms.memory_mib:
                yield f"J2: the tasks of server {server.id} can take {needed} MiB, it has {terms.memory_mib}"


def _check_reservations(market: Market, tasks: Sequence[Task]) -> Iterator[str]:
    """J3: an account reserves exactly the maximum cost of its unfinished tasks."""
    reserved: dict[bytes, int] = {}
    unfinished: dict[bytes, int] = {}
    for task in tasks:
        if _is_paid_by_voucher(task) and task.state not in _FINISHED:
            reserved[task.offer.ue] = reserved.get(task.offer.ue, 0) + reserve(market, task.offer)
            unfinished[task.offer.ue] = unfinished.get(task.offer.ue, 0) + 1
    for account in market.accounts():
        needed = reserved.pop(account.ue, 0)
        if account.reserved != needed or account.unfinished != unfinished.get(account.ue, 0):
            yield f"J3: account {account.ue.hex()[:8]} reserves {account.reserved}, its unfinished tasks need {needed}"
    for ue in reserved:
        yield f"J3: unfinished tasks of {ue.hex()[:8]}, which has no account"


def _check_task(market: Market, task: Task) -> Iterator[str]:
    """J1, J6: a task's state fits its fields and the time. `cause` is the state in which it ended unpaid, or 0."""
    params, now = market.params, market.now_ms
    f = max_faulty(market.execution.validators)
    deadline = task.offer.deadline_ms
    if task.state in {S.OPEN, S.ASSIGNED} and task.result is not None:
        yield "J1: has a result already"
    if (task.state == S.OPEN) == (task.executor is not None) and not task.cause:
        yield "J1: has an executor only from ASSIGNED on"
    if task.state in _FINISHED | _UNPAID and not task.cause and task.state != S.SETTLED:
        yield "J1: does not say how it ended"
    if task.cause and task.reason is None:
        yield "J1: does not say why it ended"
    is_queue_short = market.execution.state.sweep is None  # in a long one, expiry ignores the servers' speeds
    if task.state == S.OPEN and now + params.slack_ms + is_queue_short * shortest_ms(market, task) > deadline:
        yield f"J1: still open, {deadline} cannot be met at {now}"
    if task.state == S.ASSIGNED and now > deadline + params.file_ms:
        yield f"J1: still assigned, filing closed at {deadline + params.file_ms}"
    audit_ms = max(params.audit_max_ms, 3 * task.offer.run_ms, task.offer.run_ms + task.offer.file_bytes // 2_000)
    resolved_ms = deadline + params.file_ms + 2 * (params.draw_ms + audit_ms)  # two draws of auditors
    if task.audit is not None and task.audit.number == 3:  # the last draw has a grace, and deadlines of its own
        resolved_ms = task.audit.ends_ms + 1
    if task.state in {S.OPEN, S.ASSIGNED, S.DONE} and now >= resolved_ms:
        yield "J6: neither FINAL nor ended when it could become payable"
    if task.state in _PAYABLE_OR_PAID | {S.DONE}:
        if task.result is None:
            yield "J1: has no result"
            return
        if task.result.filing.code not in SEALED_CODES:
            yield f"J1: pays for {ResultCode(task.result.filing.code).name}"
        if task.result.filing.fuel_used > task.offer.fuel_limit:
            yield "J4: pays for more fuel than the offer allows"
        if task.result.done_ms > deadline and task.code not in STOPPED_CODES:
            yield f"J1: paid although done at {task.result.done_ms}, after {deadline}"
        holders = set(task.result.holders) - {task.executor}
        if len(holders) < f + 1:
            yield f"J1: {len(holders)} other servers hold the result, {f + 1} must"
    if task.state in _PAYABLE_OR_PAID:
        yield from _check_agreement(task, f)
    if task.state == S.CERTIFIED and (market.batch(task.batch) is None or not task.batch):
        yield "J1: certified outside of the unsettled batch"


def _check_agreement(task: Task, f: int) -> Iterator[str]:
    """J1, J10: what f + 1 servers must have found before a task is paid."""
    assert task.result is not None
    filing, run, audit = task.result.filing, task.run, task.audit
    agreeing = {a.server for a in audit.auditors if a.filing == filing} if audit is not None else set()
    # `audit.number` counts the draws of auditors. A result stands without them if the consortium has left its engine.
    was_audited = audit is not None and audit.number and not run.unaudited
    is_verified = task.offer.flags & OfferFlag.VERIFY and task.code not in STOPPED_CODES
    if (was_audited or is_verified) and len(agreeing) < f:
        yield f"J1: paid although {len(agreeing) + 1} of {f + 1} needed filings agree"
    charge = task.charged_fuel
    if task.offer.runtime_kind.is_paid_by_time:  # the ledger's clock and its verifiers can only lower it
        if charge > filing.fuel_used:
            yield f"J10: charged {charge} fuel for a time that is worth {filing.fuel_used}"
        return
    if charge > filing.fuel_used and task.offer.flags & OfferFlag.AUDITABLE:
        figures = [run.spent, *(spent for server, spent in run.timings if server in agreeing)]
        if run.spent < charge or sum(spent >= charge for spent in figures) <= f:
            yield f"J10: charged {charge} fuel for its time, which servers found to be worth {figures}"
    is_refuted = sum(4 * spent < run.spent for _, spent in run.timings) > f  # then its auditors share its pay
    if charge < filing.fuel_used and not run.cancel_ms and not is_refuted:
        yield f"J4: charged {charge} of the {filing.fuel_used} fuel that it used"
    paid_ms, took_ms = run.cancel_ms + 500 - task.assigned_ms, task.result.done_ms - task.assigned_ms
    went_on_for_pay = run.cancel_ms and charge * took_ms > max(filing.fuel_used, run.spent) * paid_ms
    if went_on_for_pay or (task.code == ResultCode.CANCELLED and 1000 * charge > paid_ms * run.speed):
        yield f"J10: charged {charge} fuel, more than the time until its CANCEL is worth"


def _check_queue(market: Market, tasks: Sequence[Task]) -> Iterator[str]:
    """Every FINAL task is in the settlement queue or in the batch, and a batch is frozen (fixed) when it is time."""
    waiting = [entry.offer_id for entry in market.queue() if entry.line]  # `line`: the task is to be paid
    batch = market.batch()
    payable = market.execution.state.withdrawn or (batch and batch.record)  # its replacement is empty
    frozen = list(payable.lines) if payable else []
    pending = sorted(waiting + frozen)
    to_pay = sorted(task.offer_id for task in tasks if task.state in {S.FINAL, S.CERTIFIED})
    if pending != to_pay:
        yield f"J1: {len(pending)} lines wait or are frozen for {len(to_pay)} tasks that are to be paid"
    users_pay_gas = market.params.gas_price > 0
    entries = [entry for entry in market.queue() if entry.line or not users_pay_gas]
    if batch is None and entries:
        if len(entries) >= (2_000 if users_pay_gas else 100):  # a full batch
            yield f"J6: {len(entries)} ended tasks wait and no batch is frozen"
        if market.now_ms - entries[0].queued_ms >= market.params.batch_ms:
            yield f"J6: an ended task has waited {market.now_ms - entries[0].queued_ms} ms and no batch is frozen"
        if not users_pay_gas and not any(task.state in {S.OPEN, S.ASSIGNED, S.DONE} for task in tasks):
            yield "J6: nothing is under way, ended tasks wait, and no batch is frozen"
    if batch is not None:
        record = batch.record
        execution = market.execution
        rebuilt = Batch(
            execution.chain_id, execution.market_address, record.id, record.task_root, keccak(record.payload)
        )
        if rebuilt.struct_hash() != record.hash:
            yield f"J4: batch {record.id} is not what its hash says"
        if users_pay_gas:
            yield from _check_settler_pay(market, record.payload, len(record.lines))


def _check_settler_pay(market: Market, data: bytes, tasks: int) -> Iterator[str]:
    """J4: users pay the settling server for the batch's gas, up to the cap per task."""
    payload = decode_payload(data, server_count=2**16)  # accept any server id
    # A section holds one UE's payments, and its last line pays for gas.
    paid = sum(section.lines[-1].fuel * section.lines[-1].price * 1000 for section in payload.sections)
    gas_cost = payload_gas(payload, market.execution.validators) * market.params.gas_price * 1000
    gas_cost = gas_cost * market.agreed_gas().cost // 1000
    is_new = market.execution.state.batch and market.execution.state.batch.frozen_ms == market.now_ms  # costs change
    if is_new and paid < min(gas_cost, tasks * max_gas_cost(market)):
        yield f"J4: users pay {paid} wei for settling, which takes {gas_cost}"


# ---- over time -------------------------------------------------------------------------------------------------------


def _convicted(event: msgspec.Struct) -> Sequence[int]:
    """The servers that the event treats as liars. What an auditor pays for a run that it missed is no fine."""
    if isinstance(event, events.Verdict):
        return event.against
    if isinstance(event, events.SlowRunJudged):
        return [part.server for part in event.penalties]
    if isinstance(event, events.TaskEnded) and event.reason.code in {"NO_KEY", "NOT_REPEATABLE"}:
        return event.reason.numbers[:1]
    return ()


class Watch:
    """Checks one market block by block, including the invariants that span several blocks."""

    def __init__(self, market: Market, honest: Collection[int] = ()) -> None:
        """`honest` has the servers that are known not to lie, for J9."""
        self._market = market
        self._honest = honest
        self._states = {task.offer_id: TaskState(task.state) for task in market.tasks()}
        self._accounts = {account.ue: account for account in market.accounts()}
        self._moved_wei: dict[bytes, int] = {
            t.offer_id: reserve(market, t.offer) for t in market.tasks() if t.state in _FINISHED
        }
        """For each finished task, the wei paid plus the wei released. The sum must equal the task's reservation."""
        open_round = market.round_state()
        self._instance: RoundInstance | None = open_round.instance if open_round is not None else None
        self._accepted_values: dict[int, int] = {}
        """Values of the open round's accepted proposals, recomputed, by server."""
        self._unfetched: dict[bytes, int | None] = {}
        """The executor that could not fetch a task and may keep it; None once the task has been assigned again."""
        self._choices: set[tuple[bytes, int | None]] = set()
        """The (offer id, server) pairs that the block's latest round close chose."""
        batch = market.batch()
        self._frozen_batch = (batch.record.id, batch.record.payload) if batch is not None else None
        self._offers: dict[bytes, Offer] = {task.offer_id: task.offer for task in market.tasks()}

    def observe(self, txs: Sequence[OrderedTx], applied: Applied) -> list[str]:
        """Return the violations after a block with these transactions and results."""
        violations = check(self._market)
        violations += self._check_proposals(txs, applied)
        self._choices = set()
        for event in applied.events:
            violations += self._check_event(event)
            violations += [f"J9: honest server {i} is fined: {event}" for i in _convicted(event) if i in self._honest]
        violations += self._check_transitions(applied.events)
        violations += self._check_accounts(txs, applied)
        violations += self._check_batch()
        return violations

    # ---- J1: task states

    def _check_transitions(self, block_events: Iterable[msgspec.Struct]) -> Iterator[str]:
        states = {task.offer_id: TaskState(task.state) for task in self._market.tasks()}
        forgotten = {event.offer_id for event in block_events if isinstance(event, events.TaskForgotten)}
        for offer_id, before in self._states.items():
            after = states.get(offer_id)
            if after is None:
                if offer_id not in self._moved_wei or offer_id not in forgotten:
                    yield f"J1: task {offer_id.hex()[:8]} left the state as {before.name}"
            elif after not in _REACHABLE[before] or (before in _FINISHED and after != before):
                yield f"J1: task {offer_id.hex()[:8]} went from {before.name} to {after.name}"
        for offer_id, after in states.items():
            if after in _FINISHED and offer_id not in self._moved_wei and offer_id not in forgotten:
                yield f"J4: task {offer_id.hex()[:8]} ended as {after.name} and its money did not move"
        for offer_id in forgotten:
            self._moved_wei.pop(offer_id, None)
            self._offers.pop(offer_id, None)
            self._unfetched.pop(offer_id, None)
        self._states = states

    # ---- J4: payments and fines

    def _check_event(self, event: msgspec.Struct) -> Iterator[str]:
        if isinstance(event, events.TaskOpened):
            self._offers[event.offer_id] = event.offer
            if from_u96(event.maximum) != reserve(self._market, event.offer):
                yield f"J4: task {event.offer_id.hex()[:8]} reserves an amount other than its offer's maximum"
        elif isinstance(event, events.TaskFinal):
            yield from self._check_receipt(event)
        elif isinstance(event, events.TaskSettled):
            yield from self._check_payout(event.offer_id, from_u96(event.paid) + from_u96(event.free))
        elif isinstance(event, events.AuditorsPaid):
            task = self._market.task(event.offer_id)
            if task is not None and self._market.task_cost(task) > task.offer.runs * max_fuel_cost(task):
                yield f"J4: {_label(task)} costs more with its auditors than it reserved"
        elif isinstance(event, events.TaskRefunded):
            yield from self._check_payout(event.offer_id, from_u96(event.wei))
        elif isinstance(event, events.Verdict):
            yield from self._check_verdict(event)
        elif isinstance(event, events.RoundOpened):
            self._instance, self._accepted_values = event.instance, {}
        elif isinstance(event, events.RoundClosed):
            yield from self._check_round_close(event)
        elif isinstance(event, events.TaskReopened) and event.reason.code == "UNAVAILABLE":
            self._unfetched.setdefault(event.offer_id, event.server)
        elif isinstance(event, events.TaskAssigned):
            yield from self._check_assignment(event)

    def _check_assignment(self, event: events.TaskAssigned) -> Iterator[str]:
        is_kept = self._unfetched.get(event.offer_id) == event.executor
        if event.offer_id in self._unfetched:
            self._unfetched[event.offer_id] = None
        if not is_kept and (event.offer_id, event.executor) not in self._choices:
            yield f"J5: task {event.offer_id.hex()[:8]} went to server {event.executor}, no close chose that"

    def _check_receipt(self, event: events.TaskFinal) -> Iterator[str]:
        task = self._market.task(event.offer_id)
        if task is None or task.result is None:
            yield f"J4: a receipt for task {event.offer_id.hex()[:8]}, which has no result"
            return
        amount = fuel_cost(task.offer, task.charged_fuel)
        source, executor = from_u96(event.source_share), from_u96(event.executor_share)
        if from_u96(event.amount) != amount or amount > max_fuel_cost(task):
            yield f"J4: {_label(task)} costs {from_u96(event.amount)} wei, fuel x price is {amount}"
        withheld = len(task.excluded) > 1  # a second server, the source, is excluded only if it withheld the input
        source_due = 0 if withheld else amount * self._market.params.lambda_bps // 10_000
        repaid = self._market.repayments(task).values()  # each has a line, of which the source's share is rounded down
        if source + executor + sum(repaid) != amount or not source_due - len(repaid) <= source <= source_due:
            yield f"J4: {_label(task)} splits {amount} wei into {source} and {executor}"

    def _check_payout(self, offer_id: bytes, moved_wei: int) -> Iterator[str]:
        reserved_wei = reserve(self._market, self._offers[offer_id])
        if offer_id in self._moved_wei:
            yield f"J4: task {offer_id.hex()[:8]} ended twice"
        if moved_wei != reserved_wei:
            yield f"J4: task {offer_id.hex()[:8]} held {reserved_wei} wei and gave back or paid {moved_wei}"
        self._moved_wei[offer_id] = moved_wei

    def _fine_bounds(self, deterrent: int) -> tuple[int, int, int]:
        """Return the least and the most wei of a fine, and the least of it that is burnt."""
        return deterrent, deterrent + self._market.params.audit_pay, deterrent

    def _check_verdict(self, event: events.Verdict) -> Iterator[str]:
        """Each server against the verdict pays a fine, of which the agreeing auditors get up to `audit_pay`."""
        f = max_faulty(self._market.execution.validators)
        if len(set(event.agreeing)) < f + 1:
            yield f"J4: a verdict of {len(event.agreeing)} filings, {f + 1} are needed"
        params, offer = self._market.params, self._offers[event.offer_id]
        # Twice the possible gain of a lie, divided by the audit rate.
        deterrent = 2 * 10_000 * fuel_cost(offer, offer.fuel_limit) // (params.audit_bps or 1)
        least, most, least_burnt = self._fine_bounds(deterrent)
        for server in event.against:
            fines = [from_u96(part.wei) for part in event.penalties if part.server == server]
            if not least <= sum(fines) <= most:
                yield f"J4: server {server} is fined {sum(fines)} wei, {least} to {most} are due"
            burnt = sum(from_u96(part.wei) for part in event.penalties if (part.server, part.to) == (server, None))
            if burnt < least_burnt:
                yield f"J4: {burnt} wei of the fine of server {server} are burnt, {least_burnt} must be"
            auditors_pay = sum(from_u96(part.wei) for part in event.penalties if part.to is not None)
            if auditors_pay > params.audit_pay * len(event.against):
                yield "J4: auditors get more than audit_pay"
        task = self._market.task(event.offer_id)
        paid_to = {part.to for part in event.penalties} - {None}
        if not paid_to <= set(event.agreeing) or (task is not None and task.executor in paid_to):
            yield "J4: a fine goes to a server that did not audit or did not agree"
        for part in event.penalties:
            if part.server in event.agreeing:
                yield "J4: a server is fined that agreed with the verdict"
            # An auditor that filed nothing pays the price of the run. `to` is None for money that is burnt.
            run_price = fuel_cost(offer, event.fuel_used)
            if part.server not in event.against and (part.to, from_u96(part.wei)) != (None, run_price):
                yield f"J4: server {part.server} pays an amount other than the price of the run that it left to others"

    # ---- J5, and J2 for plans: no server gets more than its room

    def _check_proposals(self, txs: Sequence[OrderedTx], applied: Applied) -> Iterator[str]:
        """An accepted proposal must have its claimed value, reach `floor_bps` of greedy's value, and obey the rules."""
        for tx, outcome in zip(txs, applied.outcomes, strict=True):
            if tx.tx.kind != Kind.ALLOCATION or outcome.code or self._instance is None:
                continue
            proposal = decode(tx.tx.payload, Allocation)
            server = self._market.server_of(tx.tx.sender)
            violations, value = evaluate_plan(self._instance, proposal.pairs)
            yield from violations
            if value != from_u128(proposal.value):
                yield f"J5: a proposal that claims {from_u128(proposal.value)} wei was accepted, it is worth {value}"
            floor = self._market.params.floor_bps * greedy_value(self._instance)
            if value * 10_000 < floor:
                yield f"J5: a proposal worth {value} wei was accepted below the floor of {floor // 10_000}"
            if server is not None:
                self._accepted_values[server.id] = value

    def _check_round_close(self, event: events.RoundClosed) -> Iterator[str]:
        instance = self._instance
        self._choices = {(choice.offer_id, choice.server) for choice in event.choices}
        if instance is None:
            yield f"J5: round {event.round} closed and was not open"
            return
        index = {task.offer_id: j for j, task in enumerate(instance.tasks)}
        pairs = [(index[c.offer_id], c.server) for c in event.choices if c.server is not None]
        violations, value = evaluate_plan(instance, pairs)
        yield from violations
        winning_value = from_u128(event.value)
        if max(value, 0) != winning_value:
            yield f"J5: round {event.round} says {winning_value} wei, its choices are worth {value}"
        prefer = self._market.params.prefer
        if not (prefer and event.policy == prefer):  # the consortium's preferred policy may win with a lower value
            best = max([from_u128(event.greedy), *(from_u128(part.value) for part in event.accepted)])
            if winning_value < best:
                yield f"J5: round {event.round} took {winning_value} wei and had {best}"
            if not any(part.dropped for part in event.accepted):  # no plan lost pairs that went stale in the round
                best_accepted = max(self._accepted_values.values(), default=0)
                values_match = all(self._accepted_values.get(p.server) == from_u128(p.value) for p in event.accepted)
                if winning_value < best_accepted and values_match:
                    yield f"J5: round {event.round} took {winning_value} wei, a proposal was worth {best_accepted}"
        self._instance, self._accepted_values = None, {}

    # ---- J8: accounts

    def _check_accounts(self, txs: Sequence[OrderedTx], applied: Applied) -> Iterator[str]:
        """Only an account's owner can raise its reservation or change its voucher. Only contract events move money."""
        senders = set()
        for tx, outcome in zip(txs, applied.outcomes, strict=True):
            if tx.tx.kind in {Kind.TASK, Kind.POOL} and not outcome.code:
                senders.add(tx.tx.sender)
                if tx.tx.kind == Kind.TASK and decode(tx.tx.payload, TaskPayload).offer.ue != tx.tx.sender:
                    yield "J8: an offer was opened by someone other than its UE"
        has_chain_fact = any(isinstance(event, events.FactApplied | events.BatchClosed) for event in applied.events)
        accounts = {account.ue: account for account in self._market.accounts()}
        for ue, after in accounts.items():
            before = self._accounts.get(ue) or Account(ue)
            if ue not in senders and (after.reserved > before.reserved or after.voucher != before.voucher):
                yield f"J8: account {ue.hex()[:8]} was charged without an offer of its own"
            moved = (after.balance, after.spent, after.exit_at_s) != (before.balance, before.spent, before.exit_at_s)
            if moved and not has_chain_fact:
                yield f"J8: the money of {ue.hex()[:8]} moved without a fact of the chain"
            if after.spent < before.spent:
                yield f"J4: the spent total of {ue.hex()[:8]} decreased"
        self._accounts = accounts

    # ---- batches

    def _check_batch(self) -> Iterator[str]:
        """A frozen batch changes only by being withdrawn for an empty one, and batch ids are consecutive."""
        view = self._market.batch()
        after = (view.record.id, view.record.payload) if view is not None else None
        before = self._frozen_batch
        self._frozen_batch = after
        if before is None or after is None:
            return
        (old_id, old_payload), (new_id, new_payload) = before, after
        withdrawn = self._market.execution.state.withdrawn
        is_withdrawn = withdrawn is not None and withdrawn.payload == old_payload and not any(new_payload)
        if new_id == old_id and new_payload != old_payload and not is_withdrawn:
            yield f"J4: batch {new_id} changed after it was frozen"
        if new_id not in {old_id, old_id + 1}:
            yield f"J4: batch {new_id} follows batch {old_id}"
