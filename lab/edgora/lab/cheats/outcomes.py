"""What a trial came to, and how that is read from its blocks and its chain."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from typing import Literal

from edgora.lab.cheats.draws import DrawKind, kinds_of_draws
from edgora.lab.cheats.program import FUEL_LIMIT
from edgora.lab.cheats.scenes import SERVERS, Scene
from edgora.lab.cheats.script import Deviation, Script, ServedPack
from edgora.market.tasks import debts
from edgora.market.tasks.bans import CAUSES, banned
from edgora.market.tasks.checkers import late_ranks
from edgora.wire.chain.settlement import BURN, decode_payload, line_amount, split
from edgora.wire.encoding.codec import from_u96
from edgora.wire.market import events
from edgora.wire.market.transactions import Offer, OfferFlag, Reason, ResultCode, TaskState
from edgora.wire.units import Wei


@dataclass
class Outcome:
    """What a trial came to. Money is in wei, and by server."""

    reached: Mapping[str, int] = field(default_factory=dict)
    """The steps that it came to, each with the round of the loop in which it first did."""
    deviants: frozenset[int] = frozenset()
    deviated_at: frozenset[str] = frozenset()
    """The steps of the case that it came to."""
    crashed: frozenset[int] = frozenset()
    executors: list[int] = field(default_factory=list)
    """One for each assignment of the user's tasks."""
    draws: list[list[DrawKind]] = field(default_factory=list)
    """For each audit, the kind of its first draw under each rotation."""
    by_witness: dict[int, set[bool]] = field(default_factory=dict)
    """What witnesses have drawn for the user's task at each position: whether a result is audited."""
    audited: set[int] = field(default_factory=set)
    """The positions of the user's tasks that were audited, for whatever reason."""
    false: set[int] = field(default_factory=set)
    """Those for which it got a false result."""
    paid: set[int] = field(default_factory=set)
    """Those for which it paid."""
    earned: Counter[int] = field(default_factory=Counter)
    fees: Counter[int] = field(default_factory=Counter)
    """The part of `earned` that needs no computing: that of a source."""
    run_pay: Counter[int] = field(default_factory=Counter)
    """The part of `earned` for the user's runs, before any debts are repaid from it."""
    audit_pay: Counter[int] = field(default_factory=Counter)
    """The part of `earned` for audits of them. Debts count as paid, here and in `earned`."""
    fined: Counter[int] = field(default_factory=Counter)
    runs_s: dict[int, list[float]] = field(default_factory=dict)
    """The processor time of each run."""
    worth: int = 0
    """The price of the task's fuel limit."""
    fuel_limit: int = FUEL_LIMIT
    signed: int = 0
    """The most that the user was told that the run can cost."""
    bill: int = 0
    paid_tasks: int = 0
    results: list[Literal["right", "false", "stopped"]] = field(default_factory=list)
    got: Literal["right", "false", "stopped", "nothing"] = "nothing"
    """The worst of the `results`."""
    got_for: dict[int, str] = field(default_factory=dict)
    """The result of each task that gave one, by position. A channel has none."""
    is_resolved: bool = True
    was_warned: bool = False
    """Whether a channel has told its user that answers were wrong."""
    paid_fuel: int = 0
    """What the packs have filed that were paid, were not stopped, and were no audit."""
    neighbours_bill: int = 0
    signed_less: bool = False
    """Whether one of the user's tasks has a lower price than an earlier one."""
    was_crowded: bool = False
    """Whether other users have held room."""
    longest_wait_ms: int = 0
    """For how long a task or pack of the user was OPEN."""
    unpaid_packs: list[ServedPack] = field(default_factory=list)
    late_servers: frozenset[int] = frozenset()
    sampled_price: Counter[int] = field(default_factory=Counter)
    """The price of the sampled runs that each auditor has upheld."""
    was_cut_short: bool = False
    """Whether the user cancelled or disputed a task, or a run was stopped for its time."""
    was_cancelled: bool = False
    was_drawn_again: bool = False
    story: Sequence[str] = ()
    restart_differences: Sequence[str] = ()
    """The blocks that a market executed differently if it was restored from a snapshot just before."""
    forbidden_readers: frozenset[int] = frozenset()
    """The servers outside the user's limit that can decrypt an input, and so its files and its result."""
    setbacks: set[tuple[int, int, str]] = field(default_factory=set)
    """The source, the server and the cause of whatever has put a server behind the others for the user, also as a checker."""
    ran_for_user: set[tuple[int, int]] = field(default_factory=set)
    """The source and the server of each run and check of the user's tasks."""
    filed_ahead: bool = False
    """Whether a result was filed before the ledger had its task."""
    signed_copies: list[tuple[int, bytes, bytes]] = field(default_factory=list)
    """The holder, the offer id and the cipher's digest of each copy of a result that the user pays for."""
    has_lost_result: bool = False
    """Whether an honest holder lacks its copy in the end. It is looked up only where sources work ahead."""
    most_early_copies: int = 0
    """The most results without a task that faulty servers have left with one honest holder."""

    @property
    def executor(self) -> int | None:
        """The last one."""
        return self.executors[-1] if self.executors else None


Case = tuple[Deviation, ...]
Weighed = Sequence[tuple[Fraction, Outcome]]
"""The outcomes of the draws, with their probabilities."""


class Observer:
    """Fills in the outcome of one trial."""

    def __init__(self, script: Script, scene: Scene) -> None:
        self._script, self._scene, self._platform = script, scene, script.platform
        self.outcome = Outcome()
        self._offer: Offer | None = None
        """That of the user's latest task."""
        self._open_since: dict[bytes, int] = {}
        self._sampled, self._paid = set[bytes](), set[bytes]()
        self._owed = Counter[int]()
        """What each auditor was owed after the last block, with all that it has been repaid."""
        self._repaid = Counter[int]()

    def see_block(self, told: Sequence[object]) -> None:
        for event in told:
            if not isinstance(event, events.TaskForgotten) and hasattr(event, "offer_id"):
                self._script.tell(_describe(event))
            if isinstance(event, events.TaskSettled) and from_u96(event.paid):
                self._paid.add(event.offer_id)
            elif isinstance(event, events.AuditsRepaid):
                self._repaid.update({pay.server: from_u96(pay.wei) for pay in event.auditors})
            if self._script.is_about_user(event) or isinstance(event, events.TaskSettled | events.TaskEnded):
                self._see_wait(event)
            if self._script.is_about_user(event):
                self._see_run(event)
                self._see_audit(event)
            elif isinstance(event, events.TaskAssigned):
                self.outcome.was_crowded = True
        self._see_setbacks()
        owed = self._repaid + self._debts()[1]
        if any(isinstance(event, events.Verdict) and self._script.is_about_user(event) for event in told):
            self.outcome.audit_pay.update(owed - self._owed)
        self._owed = owed

    def _see_setbacks(self) -> None:
        """Ask as the allocation would for a next task, so that it does not matter how the ledger keeps them."""
        execution = self._platform.ledger.market.execution
        for offer_id in self._script.positions.keys() & execution.state.assigned:
            task = execution.state.tasks[offer_id]
            servers = task.executor, *(checker.server for checker in execution.state.checkers_of(offer_id))
            self.outcome.ran_for_user |= {(task.offer.source, server) for server in servers if server is not None}
        if self._offer is not None:
            source, late = self._offer.source, late_ranks(execution, self._offer)
            causes = {
                server: "LATE" if weight == CAUSES["LATE"] else "SLOW_ONCE" for server, (weight, _) in late.items()
            }
            causes |= banned(execution, self._offer)
            self.outcome.setbacks |= {(source, server, cause) for server, cause in causes.items()}

    def _see_wait(self, event: object) -> None:
        now_ms = self._platform.ledger.market.now_ms
        match event:
            case events.TaskOpened(offer_id=offer_id) | events.TaskReopened(offer_id=offer_id):
                self._open_since[offer_id] = now_ms
            case events.TaskAssigned(offer_id=offer_id) | events.TaskEnded(offer_id=offer_id):
                waited_ms = now_ms - self._open_since.pop(offer_id, now_ms)
                self.outcome.longest_wait_ms = max(self.outcome.longest_wait_ms, waited_ms)

    def _see_run(self, event: object) -> None:
        outcome, market = self.outcome, self._platform.ledger.market
        match event:
            case events.TaskOpened(offer=offer):
                worth = offer.cost(FUEL_LIMIT if offer.is_channel else offer.fuel_limit)
                outcome.signed_less |= worth < outcome.worth
                outcome.worth, self._offer = max(outcome.worth, worth), offer
                self._script.positions[event.offer_id] = self._script.position
            case events.TaskAssigned(executor=executor):
                outcome.executors.append(executor)
            case events.CancelAsked():
                outcome.was_cancelled = outcome.was_cut_short = True
            case events.ResultDisputed() | events.ResultFiled(code=ResultCode.SLOW):
                outcome.was_cut_short = True
            case events.TaskFinal(offer_id=offer_id, amount=amount):
                task = market.execution.state.tasks[offer_id]
                assert task.result is not None
                assert task.executor is not None
                outcome.run_pay[task.executor] += from_u96(amount)
                if (cipher_digest := task.result.cipher_digest) is not None:
                    outcome.signed_copies += [(holder, offer_id, cipher_digest) for holder in task.result.holders]
                if self._scene.channel and task.code == ResultCode.OK and not task.offer.flags & OfferFlag.VERIFY:
                    outcome.paid_fuel += task.result.filing.fuel_used

    def _see_audit(self, event: object) -> None:
        outcome, market = self.outcome, self._platform.ledger.market
        match event:
            case events.AuditDrawn(witness=witness, audited=audited, auditors=auditors):
                executor = market.execution.state.tasks[event.offer_id].executor
                assert executor is not None
                if witness is not None and not debts.owes(market.execution, executor):  # then every number selects it
                    outcome.by_witness.setdefault(self._script.positions[event.offer_id], set()).add(audited)
                if audited:
                    outcome.audited.add(self._script.positions[event.offer_id])
                outcome.was_drawn_again |= event.number > 1
                if audited and event.number == 1:
                    outcome.draws.append(kinds_of_draws(self._platform, event.offer_id, len(auditors)))
                    if witness is not None:
                        self._sampled.add(event.offer_id)
            case events.AuditorsPaid(auditors=pays):
                outcome.audit_pay.update({pay.server: from_u96(pay.wei) for pay in pays})
            case events.Verdict(offer_id=offer_id, upheld=True, agreeing=agreeing) if offer_id in self._sampled:
                task = market.execution.state.tasks[offer_id]
                price = task.offer.cost(task.audited_fuel)
                outcome.sampled_price.update({server: price for server in agreeing if server != task.executor})

    def _debts(self) -> tuple[Counter[int], Counter[int]]:
        """What each server owes for audits, and what it is owed, without the sources' shares."""
        market, owes, is_owed = self._platform.ledger.market, Counter[int](), Counter[int]()
        for server in range(SERVERS):
            for auditor, wei in market.audit_debts(server).items():
                _, pay = split(Wei(wei), market.params.lambda_bps)
                owes[server] += pay
                is_owed[auditor] += pay
        return owes, is_owed

    def count_money(self) -> None:
        """Count what the chain has moved, and not what the ledger says of it. Debts are what later tasks would move."""
        platform, outcome = self._platform, self.outcome
        for packed in platform.chain.payloads:
            payload = decode_payload(packed, SERVERS)
            ids = [row.id for row in payload.servers]
            for line in (line for section in payload.sections for line in section.lines):
                fee, pay = split(line_amount(line), platform.genesis.market.lambda_bps)
                source, executor = ids[line[0]], ids[line[1]]
                outcome.earned[source] += fee
                outcome.earned[executor] += pay
                outcome.fees[source] += fee * (source == self._scene.source)
            for penalty in payload.penalties:
                outcome.fined[penalty.server] += penalty.wei
                if penalty.beneficiary != BURN:
                    outcome.earned[ids[penalty.beneficiary]] += penalty.wei
        owes, is_owed = self._debts()
        outcome.earned.update(is_owed)
        outcome.earned.subtract(owes)
        accounts = platform.chain.dev.accounts
        outcome.bill = accounts[self._script.user].spent
        outcome.neighbours_bill = sum(account.spent for account in accounts.values()) - outcome.bill
        paid = [position for offer_id, position in self._script.positions.items() if offer_id in self._paid]
        outcome.paid_tasks, outcome.paid = len(paid), set(paid)
        outcome.unpaid_packs = [pack for offer_id, pack in self._script.served.items() if offer_id not in self._paid]
        outcome.late_servers = frozenset(server.id for server in platform.ledger.market.servers() if server.late)


def _describe(event: object) -> str:
    """Name an event with those of its fields that say who did what."""
    words = [type(event).__name__]
    for name in (
        "executor",
        "server",
        "witness",
        "auditor",
        "auditors",
        "agreeing",
        "against",
        "code",
        "state",
        "reason",
    ):
        value = getattr(event, name, None)
        if isinstance(value, Reason):
            value = value.code
        elif isinstance(value, tuple):
            value = [getattr(item, "server", item) for item in value]
        elif value is not None and name in {"code", "state"}:
            value = (ResultCode if name == "code" else TaskState)(value).name
        if value is not None:
            words.append(f"{name}={value}")
    return " ".join(words)
