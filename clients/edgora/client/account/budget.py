"""Whether a budget covers a task: that of one operation, and the `Budget` of all that a client does."""

import threading
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field

from edgora.client.amounts import format_money
from edgora.client.raising import contextmanager
from edgora.wire.chain.coins import parse_wei
from edgora.wire.errors import OverBudget, Refused, TooMany
from edgora.wire.market.transactions import Offer

_RETRY_S = 2


class BudgetSpent(OverBudget):
    """What is left of the client's `Budget` does not cover the next task, which can cost `needed` wei."""

    def __init__(self, left: int, needed: int, unsettled: int = 0) -> None:
        detail = f"{format_money(left)} are left of the client's budget, and it can cost {format_money(needed)}"
        wait = f", or wait: part of {format_money(unsettled)} for gas comes back" if left + unsettled >= needed else ""
        super().__init__(detail, field="budget", fix=f"give the client a larger one{wait}")
        self.needed = needed


class BudgetHeld(TooMany):
    """Other work holds so much of the client's `Budget` that the next task must wait for it."""


def require_budget(budget: int | None, most: int, what: str = "it", *, committed: int = 0) -> None:
    """Raise OverBudget unless `budget` covers `most` wei beside those that other tasks can cost. None covers anything."""
    if budget is None or committed + most <= budget:
        return
    has, fix = f"{format_money(max(0, budget))} are allowed", "allow more"
    if committed:
        has = f"{format_money(max(0, budget - committed))} are left of the {format_money(budget)} that are allowed"
        fix = "run it again with a larger --max-cost (max_cost=); what is done is not paid twice"
    raise OverBudget(f"{has}, and {what} can cost {format_money(most)}", field="max_cost", fix=fix)


@dataclass(slots=True)
class Spending:
    """The money of one map or channel, in wei. If no task reserves more than is `left`, it never costs more than `limit`."""

    limit: int | None
    cost: int = 0
    """What its ended tasks have cost, without settlement fees."""
    committed: int = 0
    """The most that those can come to, and the reserves of the others."""

    @property
    def left(self) -> int | None:
        return None if self.limit is None else self.limit - self.committed

    def reserve(self, wei: int) -> None:
        self.committed += wei

    def settle(self, reserved: int, cost: int = 0, most: int = 0) -> None:
        """Replace a task's reserve by the `most` that it can still cost."""
        self.committed += most - reserved
        self.cost += cost


@dataclass(slots=True, eq=False)
class Bill:
    """The part of a `Budget` that one piece of work has used. See `Budget.charged_to`."""

    costs: dict[bytes, int] = field(default_factory=dict)
    """What each of its tasks has cost so far, in wei."""
    promised: int = 0
    """Set aside for tasks that are still to be signed."""


@dataclass(slots=True, eq=False, kw_only=True)
class NamedBill(Bill):
    """The bill of one run or map, which the journal knows by a name and not by its inputs.

    After an interruption, the next operation under that name takes up its tasks. An equal one under another name does not.
    """

    name: str
    may_sign: bool = True
    """Without this, the operation gets the results of the tasks that it has, and fails if it needs another."""
    is_sharing: bool = False
    """Whether it waits for a shared task, which gets into `costs` only when it has ended."""


@dataclass(slots=True)
class Hold:
    offer: Offer
    bill: Bill | None
    fee: int
    most: int
    """The most that the task can still cost, with `fee`."""
    least: int = 0
    """What a quorum has certified. No node can talk the cost below it."""
    is_awaited: bool = True
    """Whether a result may still tell its cost."""


class Budget:
    """The most that a client pays for all its operations together, with fees. Always `spent + held <= limit`.

    Each task holds the most that it can cost, from before it is signed until its cost is known. It is kept in memory.

    The ledger tells those costs. So against a lying quorum, the limit bounds each task and not their sum: that quorum
    can take all that each signed task has held, and up to four times that if several processes use the key at once.
    """

    limit: int
    """In wei."""
    spent: int
    """What ended tasks have cost, with gas. Each counts with its highest fee until `update_budget` finds it settled."""

    def __init__(self, limit: int | str) -> None:
        """limit: In wei, or as "0.001 ether"."""
        if not isinstance(limit, str) and (type(limit) is not int or limit < 0):
            raise Refused(f"budget cannot be {limit!r:.60}", field="budget", fix='give whole wei, or "0.001 ether"')
        self.limit, self.spent = parse_wei(limit, "budget") if isinstance(limit, str) else limit, 0
        self._holds: dict[bytes, Hold] = {}
        self._booked_fees: dict[bytes, int] = {}
        self._open_bills: set[Bill] = set()
        self._bill = ContextVar[Bill | None]("bill", default=None)
        self._lock = threading.RLock()

    @property
    def held(self) -> int:
        """The most that unfinished work can cost."""
        with self._lock:
            return sum(hold.most for hold in self._holds.values()) + sum(bill.promised for bill in self._open_bills)

    @property
    def unsettled(self) -> int:
        """The part of `spent` that is the highest fees of unsettled tasks. What their batches do not use comes back."""
        with self._lock:
            return sum(self._booked_fees.values())

    @contextmanager
    def charged_to(self, bill: Bill) -> Iterator[None]:
        """A `with` block that puts the tasks of this thread or asyncio task on `bill`."""
        token = self._bill.set(bill)
        with self._lock:
            self._open_bills.add(bill)
        try:
            yield
        finally:
            self._bill.reset(token)
            with self._lock:
                self._open_bills.discard(bill)
                bill.promised = 0
                for task in bill.costs:
                    self.give_up(task)

    def promise(self, wei: int) -> None:
        """Set money aside for the current bill, so that its work is not stopped half way, with half of it paid."""
        if (bill := self._bill.get()) is None or wei < 0:
            raise Refused(f"{wei} wei cannot be promised here", field="budget", fix="promise within `charged_to`")
        with self._lock:
            self._require(wei)
            bill.promised += wei

    def _require(self, wei: int) -> None:
        if self.spent + wei > self.limit:
            raise BudgetSpent(self.limit - self.spent, wei, self.unsettled)
        if self.spent + self.held + wei > self.limit:
            detail = f"other requests hold {format_money(self.held)}, and too little of the limit is left beside them"
            raise BudgetHeld(detail, retry_after_s=_RETRY_S, field="budget", fix="send it again when they have ended")

    # ---- for the flows of a task

    def named_bill(self) -> NamedBill | None:
        return bill if isinstance(bill := self._bill.get(), NamedBill) else None

    def hold(self, task: bytes, offer: Offer, fee: int) -> None:
        bill, most = self._bill.get(), offer.max_cost + fee
        if isinstance(bill, NamedBill) and not bill.may_sign:
            raise BudgetSpent(0, most)
        with self._lock:
            if task not in self._holds:  # an offer that is signed again is still executed once
                covered = min(most, bill.promised if bill else 0)
                self._require(most - covered)
                self._holds[task] = Hold(offer, bill, fee, most)
                if bill is not None:
                    bill.promised -= covered
            self.follow(task)

    def adopt(self, task: bytes, offer: Offer, fee: int) -> None:
        """Hold a task that an earlier process may have signed, even beyond the limit."""
        with self._lock:
            self._holds[task] = Hold(offer, None, fee, offer.max_cost + fee, is_awaited=False)

    def follow(self, task: bytes) -> None:
        with self._lock:
            if (bill := self._bill.get()) is not None:
                bill.costs.setdefault(task, 0)

    def bill_share(self, task: bytes, cost: int) -> None:
        """Put a call's part of a shared task on its bill. The task itself is held and paid on no bill."""
        with self._lock:
            if (bill := self._bill.get()) is not None:
                bill.costs[task] = cost

    def give_up(self, task: bytes) -> None:
        if (hold := self._holds.get(task)) is not None:
            hold.is_awaited = False

    def delivered(self, task: bytes, fuel: int, cost: int, most: int) -> None:
        with self._lock:
            if (hold := self._holds.get(task)) is None:
                return
            if (bill := self._bill.get()) is not None:
                bill.costs[task] = cost
            hold.most, hold.least, hold.is_awaited = min(hold.most, most + hold.fee), hold.offer.cost(fuel), False
            if hold.least + hold.fee >= hold.most:
                self.settle(task, hold.least)

    def undecided(self, now_ms: int) -> dict[bytes, Hold]:
        with self._lock:
            return {
                t: hold for t, hold in self._holds.items() if not hold.is_awaited or now_ms > hold.offer.deadline_ms
            }

    def settle(self, task: bytes, amount: int) -> None:
        with self._lock:
            if (hold := self._holds.pop(task, None)) is not None:
                cost = min(max(amount, hold.least), hold.most - hold.fee)
                self.spent += cost + hold.fee if cost else 0
                if cost and hold.fee:
                    self._booked_fees[task] = hold.fee
                if hold.bill is not None:
                    hold.bill.costs[task] = cost

    def awaiting_fees(self) -> list[bytes]:
        with self._lock:
            return list(self._booked_fees)

    def settle_fee(self, task: bytes, fee: int | None) -> None:
        # Without a fee, the validators have forgotten the task, so its highest fee stays for good.
        with self._lock:
            booked = self._booked_fees.pop(task, 0)
            if fee is not None and 0 <= fee < booked:
                self.spent -= booked - fee
