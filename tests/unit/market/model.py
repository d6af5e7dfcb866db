"""A slow plain model of the market beside the real one: the same blocks go in, the books must come out equal.

It knows nothing of the product's rules. It reads each accepted transaction and each event, keeps its own plain books -
who holds which money, which room, which credit, which reputation, what waits for the chain - by the words of market.md,
and compares all of them with the records after every block. Choices (who won a round, who was drawn) it takes from the
events; everything that follows from a choice it works out itself. No pytest in here.
"""

from collections import defaultdict
from dataclasses import dataclass, field

from edgora.market.machine import Market
from edgora.wire.chain.settlement import decode_payload
from edgora.wire.encoding.codec import decode, from_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import (
    AdvertFiled,
    AuditDrawn,
    AuditFiled,
    AuditMissed,
    BatchClosed,
    BatchFrozen,
    CreditChanged,
    FactApplied,
    ResultDisputed,
    ResultFiled,
    ServerNotLive,
    TaskAssigned,
    TaskEnded,
    TaskFinal,
    TaskForgotten,
    TaskOpened,
    TaskRefunded,
    TaskReopened,
    TaskRequeued,
    TaskSettled,
    Verdict,
)
from edgora.wire.market.transactions import LongOffer, Offer, OfferFlag, ResultCode, TaskPayload, TaskState

S = TaskState
TEN_MINUTES = 600_000


@dataclass
class ModelTask:
    offer: Offer
    state: TaskState = S.OPEN
    executor: int | None = None
    assigned_ms: int = 0
    weight: int = 0
    code: int | None = None
    fuel: int = 0
    done_ms: int = 0
    reopened: int = 0
    fetched_again: bool = False
    kept: bool = False
    """Its source did not forward the input, so the executor gets all of the price."""
    audits: dict[int, int] = field(default_factory=dict)
    """Open audits: server -> weight."""
    disputed: bool = False
    agreeing: tuple[int, ...] = ()
    """Auditors that the verdict upheld."""
    timed: dict[int, int] | None = None
    """Under version 3, the wei of each auditor that the UE pays. They follow from timings, so events give them."""

    @property
    def maximum(self) -> int:
        return self.offer.runs * self.price(self.offer.fuel_limit)

    def price(self, fuel: int) -> int:
        if isinstance(self.offer, LongOffer):
            return (fuel + 999) // 1000 * 1000 * self.offer.fine_price
        return fuel * self.offer.price * 1000

    @property
    def audit_fuel(self) -> int:
        """What the UE pays each auditor for, because it disputed a right result."""
        if not self.disputed or not self.agreeing or self.lock_lane:
            return 0
        return min(self.fuel, (self.offer.fuel_limit - self.fuel) // len(self.agreeing))

    @property
    def audit_pay(self) -> dict[int, int]:
        if self.timed is not None:
            return self.timed
        return {auditor: self.price(self.audit_fuel) for auditor in self.agreeing if self.audit_fuel}

    @property
    def cost(self) -> int:
        return self.price(self.fuel) + sum(self.audit_pay.values())

    @property
    def lock_lane(self) -> bool:
        return bool(self.offer.flags & OfferFlag.BY_LOCK)


@dataclass
class ModelServer:
    credit: int
    fault_ms: int = 0
    done: int = 0
    late: int = 0
    disputed: int = 0
    desired_ms: int = 0
    actual_ms: int = 0
    fit: bool = False
    weight_of_slot: int = 0


class Model:
    def __init__(self, market: Market) -> None:
        self.market = market
        p = market.params
        self.credit0 = p.credit0
        self.tasks: dict[bytes, ModelTask] = {}
        self.servers = {s.id: ModelServer(p.credit0) for s in market.servers()}
        self.balance: dict[bytes, int] = defaultdict(int)
        self.spent: dict[bytes, int] = defaultdict(int)
        self.caps: dict[bytes, int] = {}
        self.fines: dict[bytes, list[int]] = defaultdict(list)
        self.unbatched: list[tuple[int, int, int]] = []
        """(server, desired, actual) that no batch has carried to the chain yet, in order."""
        self.in_batch: list[tuple[int, int, int]] = []

    # ---- what happens ----------------------------------------------------------------------------------------------------

    def observe(self, txs, applied) -> list[str]:
        now = self.market.now_ms
        for server in self.servers.values():
            if server.fault_ms and now - server.fault_ms >= TEN_MINUTES:
                server.credit, server.fault_ms = max(server.credit, self.credit0), 0
        for tx, outcome in zip(txs, applied.outcomes, strict=True):
            if tx.tx.kind == Kind.TASK and not outcome.code:
                payload = decode(tx.tx.payload, TaskPayload)
                if payload.voucher is not None:
                    self.caps[tx.tx.sender] = from_u96(payload.voucher.cap)
        for event in applied.events:
            getattr(self, f"on_{type(event).__name__}", self._ignore)(event, now)
        return list(self.differences())

    def _ignore(self, event, now) -> None:
        pass

    def on_FactApplied(self, event: FactApplied, now) -> None:
        fact, name = event.fact, type(event.fact).__name__
        if name == "Deposited":
            self.balance[fact.ue] += from_u96(fact.wei)
        elif name == "Exited":
            self.balance[fact.ue] -= from_u96(fact.wei)
        elif name == "ServerRegistered":
            self.servers.setdefault(fact.id, ModelServer(self.credit0))

    def on_CreditRaised(self, event, now) -> None:
        self.credit0 = event.credit
        for server in self.servers.values():
            server.credit = server.credit if server.fault_ms else max(server.credit, event.credit)

    def on_AdvertFiled(self, event: AdvertFiled, now) -> None:
        self.servers[event.server].fit = True

    def on_TaskOpened(self, event: TaskOpened, now) -> None:
        self.tasks[event.offer_id] = ModelTask(event.offer)

    def on_TaskAssigned(self, event: TaskAssigned, now) -> None:
        task = self.tasks[event.offer_id]
        assert task.state == S.OPEN
        if task.reopened and task.first == event.executor:
            assert (task.reopened, task.first_code, task.fetched_again) == (1, ResultCode.UNAVAILABLE, False)
            task.reopened, task.kept, task.fetched_again = 0, False, True
        task.state, task.executor, task.assigned_ms, task.weight = S.ASSIGNED, event.executor, now, event.weight
        task.timed = {} if self.market.version >= 3 else None
        server = self.market.server(event.executor)
        assert server is not None
        assert server.advert is not None
        assert event.weight >= task.offer.fuel_limit

    def on_TaskReopened(self, event: TaskReopened, now) -> None:
        task = self.tasks[event.offer_id]
        assert task.state == (S.DONE if event.reason.code == "UNVERIFIABLE" else S.ASSIGNED)
        if event.reason.code not in {"ENGINE_CHANGED", "UNVERIFIABLE", "STANDSTILL"}:
            task.reopened += 1
            task.first_code = task.code if event.reason.code != "OVERDUE" else None
            task.first = event.server
        if event.reason.code == "HANDED_OVER":
            task.kept = False
        task.kept |= task.fetched_again and task.reopened > 0
        if event.reason.code == "WALL":
            self._late(event.server, task, now)
        if event.reason.code == "OVERDUE":
            self._late(event.server, task, now)
        task.state, task.executor, task.code = S.OPEN, None, None

    def _late(self, number: int, task: ModelTask, now: int) -> None:
        server = self.servers[number]
        server.late += 1
        self._halve(server, now)
        self._counts_fault(number, task)

    def _counts_fault(self, number: int, task: ModelTask, took: int = 0) -> None:
        server, desired = self.servers[number], task.offer.desired_ms
        usual = -(-desired * server.actual_ms // server.desired_ms) if server.desired_ms else 0
        slowest = max(desired, usual, took) if self.market.version >= 11 else desired
        self._counts(number, desired, min(slowest + 3 * desired, 2**30))

    def _halve(self, server: ModelServer, now: int) -> None:
        server.credit = max(self.market.params.probe, server.credit // 2)
        server.fault_ms = now

    def _counts(self, number: int, desired: int, actual: int) -> None:
        self.servers[number].desired_ms += desired
        self.servers[number].actual_ms += actual
        self.unbatched.append((number, desired, actual))

    def on_ResultFiled(self, event: ResultFiled, now) -> None:
        task = self.tasks[event.offer_id]
        assert task.state == S.ASSIGNED
        assert task.executor == event.executor
        task.code, task.fuel, task.done_ms = event.code, event.fuel_used, event.done_ms
        if event.code == ResultCode.UNAVAILABLE and not task.reopened and self.market.version >= 2:
            task.kept = event.executor != task.offer.source
        is_stop = event.code in {ResultCode.SLOW, ResultCode.CANCELLED} and event.holders
        if event.code <= ResultCode.OUTPUT or is_stop:
            if task.reopened and task.first_code in {ResultCode.BAD_INPUT, ResultCode.BAD_MODULE}:
                self._late(task.first, task, now)
                task.first_code = None
            if event.done_ms <= task.offer.deadline_ms or is_stop:
                task.state = S.DONE

    def on_AuditDrawn(self, event: AuditDrawn, now) -> None:
        task = self.tasks[event.offer_id]
        assert task.state == S.DONE
        assert task.offer.flags & OfferFlag.AUDITABLE
        if not event.number or not self._auditors(event.offer_id):
            return  # they are checkers, or in this very block the task left the state, or went back to OPEN
        for auditor in event.auditors:
            assert auditor.server != task.executor
            record = next(
                a for a in self._auditors(event.offer_id) if a.server == auditor.server and a.number == event.number
            )
            assert record.weight >= task.offer.fuel_limit
            task.audits[auditor.server] = record.weight

    def _auditors(self, offer_id: bytes):
        task = self.market.task(offer_id)
        return task.audit.auditors if task is not None and task.audit is not None else ()

    def on_AuditFiled(self, event: AuditFiled, now) -> None:
        self.tasks[event.offer_id].audits.pop(event.auditor, None)  # a checker has none

    def on_AuditMissed(self, event: AuditMissed, now) -> None:
        del self.tasks[event.offer_id].audits[event.auditor]

    def on_AuditDropped(self, event, now) -> None:
        self.tasks[event.offer_id].audits.pop(event.auditor, None)

    def on_AuditorsPaid(self, event, now) -> None:
        task = self.tasks[event.offer_id]
        if task.timed is not None:
            task.timed = {pay.server: from_u96(pay.wei) for pay in event.auditors}
            assert set(task.timed) <= set(task.agreeing)
            assert task.cost <= task.maximum

    def on_ResultDisputed(self, event: ResultDisputed, now) -> None:
        assert self.tasks[event.offer_id].state == S.DONE
        self.tasks[event.offer_id].disputed = True

    def on_Verdict(self, event: Verdict, now) -> None:
        if event.upheld:
            task = self.tasks[event.offer_id]
            task.agreeing = tuple(server for server in event.agreeing if server != task.executor)
        for number in event.against:
            self.servers[number].disputed += 1
            self._halve(self.servers[number], now)
            if self.market.version >= 11 and number != self.tasks[event.offer_id].executor:
                self._counts_fault(number, self.tasks[event.offer_id], _measured_ms(self.tasks[event.offer_id]))
        self.fines[event.offer_id] += [from_u96(part.wei) for part in event.penalties]

    def on_ServerNotLive(self, event: ServerNotLive, now) -> None:
        self.servers[event.server].fit = False

    def on_CreditChanged(self, event: CreditChanged, now) -> None:
        # the last change of a block is compared in `differences`; the direction is checked here
        assert 0 < event.credit < 2**48

    def on_TaskFinal(self, event: TaskFinal, now) -> None:
        task = self.tasks[event.offer_id]
        assert task.state == S.DONE
        assert task.executor is not None
        task.state, task.audits = S.FINAL, {}
        server = self.servers[task.executor]
        server.done += 1
        if task.timed is not None:  # the invariants check what a slow or cancelled run is charged
            task.fuel = self.market.task(event.offer_id).charged_fuel
        server.credit += task.fuel
        self._counts(task.executor, task.offer.desired_ms, _measured_ms(task))

    def on_TaskEnded(self, event: TaskEnded, now) -> None:
        task, cause = self.tasks[event.offer_id], event.reason.code
        legal = {
            S.EXPIRED: S.OPEN,
            S.CANCELLED: S.ASSIGNED if task.executor is not None and task.timed is not None else S.OPEN,
            S.LATE: S.ASSIGNED,
            S.FAILED: S.ASSIGNED,
            S.DISPUTED: S.DONE,
            S.UNPAYABLE: S.CERTIFIED,
        }[event.state]
        assert task.state == legal, f"{task.state.name} -> {S(event.state).name}"
        desired, measured = task.offer.desired_ms, _measured_ms(task)
        if (event.state == S.LATE and cause not in {"DEADLINE_SHORT", "STANDSTILL"}) or cause in {
            "WALL",
            "STOP_REFUTED",
        }:
            self._late(task.executor, task, now)
        elif cause in {"BAD_INPUT", "BAD_MODULE", "NO_VERDICT", "AUDIT_OWED"}:
            self._counts(task.executor, desired, measured)
        elif cause == "LOST_DISPUTE":
            self._counts_fault(task.executor, task, measured)
        elif cause in {"NO_KEY", "NOT_REPEATABLE"}:
            self.servers[task.executor].disputed += 1
            self._halve(self.servers[task.executor], now)
            self._counts_fault(task.executor, task, measured)
        task.state, task.audits = S(event.state), {}

    def on_TaskRefunded(self, event: TaskRefunded, now) -> None:
        self.tasks[event.offer_id].state = S.REFUNDED

    def on_TaskRequeued(self, event: TaskRequeued, now) -> None:
        self.tasks[event.offer_id].state = S.FINAL
        self.unbatched.append((self.tasks[event.offer_id].executor, 0, 0))

    def on_BatchFrozen(self, event: BatchFrozen, now) -> None:
        count = len(self.unbatched) - len(list(self.market.queue()))
        self.in_batch, self.unbatched = self.unbatched[:count], self.unbatched[count:]

    def on_BatchCertified(self, event, now) -> None:
        batch = self.market.batch()
        for offer_id, task in self.tasks.items():
            record = self.market.task(offer_id)
            if task.state == S.FINAL and record is not None and record.batch == event.batch_id:
                task.state = S.CERTIFIED
        if batch is not None:
            assert batch.record.id == event.batch_id

    def on_TaskSettled(self, event: TaskSettled, now) -> None:
        task = self.tasks[event.offer_id]
        assert task.state == S.CERTIFIED
        assert from_u96(event.paid) == task.cost
        task.state = S.SETTLED
        if not task.lock_lane:
            self.balance[task.offer.ue] -= task.cost
            self.spent[task.offer.ue] += task.cost

    def on_BatchClosed(self, event: BatchClosed, now) -> None:
        self.in_batch = []

    def on_TaskForgotten(self, event: TaskForgotten, now) -> None:
        assert self.tasks.pop(event.offer_id).state in {S.SETTLED, S.REFUNDED}

    # ---- what must be equal ------------------------------------------------------------------------------------------------

    def differences(self):
        real = {task.offer_id: task for task in self.market.tasks()}
        if set(real) != set(self.tasks):
            yield f"tasks: {len(real)} there, {len(self.tasks)} in the model"
            return
        used = dict.fromkeys(self.servers, 0)
        reserved: dict[bytes, int] = defaultdict(int)
        for offer_id, task in self.tasks.items():
            if real[offer_id].state != task.state:
                yield f"{offer_id.hex()[:8]}: {S(real[offer_id].state).name} there, {task.state.name} in the model"
            if task.state == S.ASSIGNED:
                used[task.executor] += task.weight
            if task.state in {S.ASSIGNED, S.DONE}:  # no event names them
                for checker in self.market.execution.state.checkers_of(offer_id):
                    assert checker.weight >= task.offer.fuel_limit if checker.is_at_work else not checker.weight
                    used[checker.server] += checker.weight
            for number, weight in task.audits.items():
                used[number] += weight
            if task.state not in {S.SETTLED, S.REFUNDED} and not task.lock_lane:
                reserved[task.offer.ue] += task.maximum
        for server in self.market.servers():
            mine = self.servers[server.id]
            there = (
                server.used,
                server.credit,
                server.done,
                server.late,
                server.disputed,
                server.desired_ms,
                server.actual_ms,
                server.fit,
            )
            here = (
                used[server.id],
                mine.credit,
                mine.done,
                mine.late,
                mine.disputed,
                mine.desired_ms,
                mine.actual_ms,
                mine.fit,
            )
            if there != here:
                yield f"server {server.id}: {there} there, {here} in the model"
        for account in self.market.accounts():
            there_money = (account.balance - account.shortfall, account.spent, account.reserved, account.cap)
            here_money = (
                self.balance[account.ue],
                self.spent[account.ue],
                reserved[account.ue],
                self.caps.get(account.ue, 0),
            )
            if there_money != here_money:
                yield f"account {account.ue.hex()[:8]}: {there_money} there, {here_money} in the model"
        yield from self._chain()

    def _chain(self):
        waiting = [(entry.server, entry.desired_ms, entry.actual_ms) for entry in self.market.queue()]
        if waiting != self.unbatched:
            yield f"queue: {waiting} there, {self.unbatched} in the model"
        view = self.market.batch()
        if view is None:
            return
        payload = decode_payload(view.record.payload, len(self.servers))
        sums: dict[int, list[int]] = defaultdict(lambda: [0, 0])
        for number, desired, actual in self.in_batch:
            sums[number][0] += desired
            sums[number][1] += actual
        table = {row.id: [row.desired_ms, row.actual_ms] for row in payload.servers}
        if {k: v for k, v in table.items() if v != [0, 0]} != {k: v for k, v in sums.items() if v != [0, 0]}:
            yield f"batch {view.record.id}: {table} in its server table, {dict(sums)} in the model"
        ids = [row.id for row in payload.servers]
        tasks = [self.tasks[offer_id] for offer_id in view.record.lines]
        due = []
        for offer_id, task in zip(view.record.lines, tasks, strict=True):
            # Who is owed what is in test_audit_pay.py. Here, the parts of a line must add up to the task's price.
            repayment = self.market.execution.state.repayments.get(offer_id)
            parts = [(auditor, task.price(fuel)) for auditor, fuel in (repayment.lines if repayment else ())]
            parts.append((task.executor, task.price(task.fuel) - sum(wei for _, wei in parts)))
            due += [(task.executor if task.kept else task.offer.source, server, wei) for server, wei in parts]
        due += [(a, a, wei) for task in tasks for a, wei in task.audit_pay.items()]
        due.sort()
        lines = [line for section in payload.sections for line in section.lines] + [lock.line for lock in payload.locks]
        paid = sorted((ids[x.receiver], ids[x.executor], x.fuel * x.price * 1000) for x in lines)
        if due != paid:
            yield f"batch {view.record.id}: pays {paid}, due is {due}"
        if keccak(view.record.payload) == keccak(b""):
            yield f"batch {view.record.id} is empty"


def _measured_ms(task: ModelTask) -> int:
    least = task.offer.desired_ms if task.fetched_again and not task.reopened else 1
    return max(least, task.done_ms - task.assigned_ms)
