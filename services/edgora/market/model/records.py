"""The records of the market's state. Each is stored under its own key in the ledger's state (market.md 2).

Timestamps are block header times in Unix ms, or Unix seconds if the name ends in _s. All `order` numbers come from one
counter, so they show which of two things happened first on the ledger.
"""

from typing import NamedTuple

import msgspec

from edgora.wire.encoding.codec import (
    B20,
    B32,
    U8,
    U16,
    U32,
    U40,
    U48,
    U56,
    U64,
    U96,
    U128,
    decode_own,
    from_u96,
    to_u96,
)
from edgora.wire.market import events
from edgora.wire.market.instances import AnyInstance
from edgora.wire.market.state_records import AccountTotals, ServerTerms
from edgora.wire.market.transactions import STOPPED_CODES, AnyOffer, Reason, ResultCode, TaskState, VoucherPart

FINISHED = frozenset((TaskState.SETTLED, TaskState.REFUNDED))
"""The two terminal states of a task."""
UNFINISHED = frozenset(TaskState) - FINISHED
ENDED_UNPAID = frozenset(
    (TaskState.EXPIRED, TaskState.CANCELLED, TaskState.LATE, TaskState.FAILED, TaskState.DISPUTED, TaskState.UNPAYABLE)
)
"""The states that lead to REFUNDED. Only a task paid by lock rests in one, until the chain refunds the lock."""

LAST_DRAW = 3
"""The number of the draw of auditors that has a grace (since rules version 4)."""


class _Record(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    pass


# ---- servers ---------------------------------------------------------------------------------------------------------


class Server(ServerTerms, frozen=True, forbid_unknown_fields=True):
    fault_ms: U48 = 0
    """When the server's credit (the fuel it may hold at once) was last halved; 0 if never, or `FORGIVE_MS` later."""
    used: U64 = 0
    """The room, in fuel, that the server's tasks and audits occupy."""
    desired_ms: U56 = 0
    actual_ms: U56 = 0
    """With `desired_ms`, the sums behind the reputation: what the server's ended tasks took, and what UEs desired."""
    done: U32 = 0
    """This and the next three count the server's tasks by outcome. `disputed` also counts its lost audits."""
    late: U32 = 0
    failed: U32 = 0
    disputed: U32 = 0


class Standing(_Record, frozen=True):
    """A server's recent faults, which put it last for new tasks (since rules version 7)."""

    faults: U8 = 0
    cause: str = ""
    """LATE, ABSENT or LOST_AUDIT."""
    fault_ms: U48 = 0
    until_ms: U48 = 0


class FirstPay(_Record, frozen=True):
    """When the first result of a server that is neither a validator nor admitted became FINAL."""

    at_ms: U48


class RecentFines(_Record, frozen=True):
    """What counts against a server's limit on fines (since rules version 9)."""

    stake: U96
    """What all its fines have left of a minimum stake."""
    wei: U96
    """The sum of the fines that still counted at `at_ms`, the time of the last one."""
    at_ms: U48
    paused_until_ms: U48


class Conviction(_Record, frozen=True):
    """The conviction of a validator that signed two conflicting messages."""

    offence: U8
    """One of `pbft.Offence`."""
    height: U64
    """The height of the block that holds the evidence."""


class Absence(_Record, frozen=True):
    """The recent reports that one server is unreachable."""

    reports: tuple[tuple[U16, U48], ...] = ()
    """Pairs of (server id of the reporter, time of the report in ms)."""


class PackRecord(_Record, frozen=True):
    """What was reported about a pack of a channel. Few packs have one."""

    until_ms: U64
    silent_to: tuple[U16, ...] = ()
    """The validators that its executor does not answer."""
    fined: tuple[U16, ...] = ()
    """The servers whose answers were refuted."""


class AdmissionRecord(_Record, frozen=True):
    """Whether a quorum has admitted a server to audit."""

    admitted: bool = False
    votes: tuple[U16, ...] = ()
    """The server ids of the validators that have voted to change this."""


class PermitRecord(_Record, frozen=True):
    """Whether a server, a wallet's sellers or anybody may sell."""

    subject: U16 | bytes | None
    allowed: bool | None = None
    """None until a quorum has decided."""
    votes: tuple[tuple[U16, bool], ...] = ()
    """The votes to change this, as pairs of (validator's server id, allowed)."""


class DroppedEngines(_Record, frozen=True):
    """Engines that a server may not list for now, because it gave up work by dropping them."""

    engines: tuple[str, ...]
    until_ms: U48


class BanCauses(_Record, frozen=True):
    """The latest UEs whose tasks have led to a ban. Since version 5 it holds only for their tasks."""

    ues: tuple[bytes, ...] = ()


class Ban(_Record, frozen=True):
    """A temporary ban: an executor could not fetch an input from a source, so it gets no tasks from that source."""

    until_ms: U48


class Setback(_Record, frozen=True):
    """How a server has kept one UE waiting at one source."""

    server: U16
    cause: str
    """One of `bans.CAUSES`."""
    at_ms: U48
    until_ms: U48


class Setbacks(_Record, frozen=True):
    """Since version 12, in place of `Ban`, `BanCauses` and `LateCheckers`. No other UE can prolong or displace them."""

    noted: tuple[Setback, ...] = ()


# ---- money -----------------------------------------------------------------------------------------------------------


class Account(NamedTuple):
    """A UE's deposit as the validators attested it, and the part that its tasks reserve. Amounts are in wei."""

    ue: bytes
    balance: int = 0
    spent: int = 0
    """The total ever paid from the deposit. A voucher caps this total."""
    reserved: int = 0
    """The maximum cost of the UE's unfinished tasks that are paid by voucher."""
    unfinished: int = 0
    """The number of the UE's unfinished tasks that are paid by voucher."""
    shortfall: int = 0
    """Payments that were attested before the deposit that funded them. The next deposit covers this amount first."""
    voucher: VoucherPart | None = None
    exit_at_s: int = 0
    """The time from which a requested exit can be paid; 0 if none is requested."""

    @property
    def cap(self) -> int:
        return from_u96(self.voucher.cap) if self.voucher else 0

    def to_wire(self) -> "AccountWire":
        return AccountWire(
            self.ue,
            to_u96(self.balance),
            to_u96(self.spent),
            to_u96(self.reserved),
            self.unfinished,
            to_u96(self.shortfall),
            self.voucher,
            self.exit_at_s,
        )


class AccountWire(AccountTotals, frozen=True, forbid_unknown_fields=True):
    unfinished: U32
    shortfall: U96
    voucher: VoucherPart | None
    exit_at_s: U40

    def to_record(self) -> Account:
        return Account(
            self.ue,
            from_u96(self.balance),
            from_u96(self.spent),
            from_u96(self.reserved),
            self.unfinished,
            from_u96(self.shortfall),
            self.voucher,
            self.exit_at_s,
        )


class Lock(NamedTuple):
    """Money locked for one task. A `deadline_s` of 0 marks the remainder after payment, which is refundable at once."""

    ue: bytes
    offer: bytes
    wei: int
    deadline_s: int

    def to_wire(self) -> "LockWire":
        return LockWire(self.ue, self.offer, to_u96(self.wei), self.deadline_s)


class LockWire(_Record, frozen=True):
    ue: B20
    offer: B32
    wei: U96
    deadline_s: U40

    def to_record(self) -> Lock:
        return Lock(self.ue, self.offer, from_u96(self.wei), self.deadline_s)


# ---- tasks -----------------------------------------------------------------------------------------------------------


class Filing(_Record, frozen=True):
    """The outcome that a server reports for its run of a task."""

    code: U8
    result_digest: B32
    fuel_used: U48


class Result(_Record, frozen=True):
    filing: Filing
    cipher_digest: B32 | None
    done_ms: U48
    """The time when the last of `holders` received the result, capped at the time of filing."""
    holders: tuple[U16, ...]
    """The other servers that signed that they hold the sealed result."""
    filed_ms: U48
    height: U64
    block_hash: B32
    order: U64


class RunProof(_Record, frozen=True):
    """The executor's run key, which only running the task yields (since rules version 2). Auditors must match it."""

    address: B20


class Confirmation(NamedTuple):
    """What a checker has filed."""

    code: U8
    digest: B32
    """Its `audit_digest`."""
    fuel_used: U48
    run_key: B20
    spent: U48


class Checker(_Record, frozen=True):
    server: U16
    weight: U48
    """The room that the check occupies on it, until it has filed or is no longer needed."""
    confirmation: Confirmation | None = None
    is_current: bool = True
    """False once it is no longer needed. It is remembered, because its confirmation may still be on its way."""

    @property
    def is_at_work(self) -> bool:
        return self.is_current and self.confirmation is None


class CallerTimeStart(_Record, frozen=True):
    """The first block of version 11, in a consortium that began with earlier rules."""

    order: U64
    """Tasks with a lower `order` were opened before that block."""
    time_ms: U48


class Checkers(_Record, frozen=True):
    """The servers that run a verified task beside its executor."""

    named: tuple[Checker, ...]


class TimedCheckers(Checkers, frozen=True):
    """Since version 12, once one of them has filed."""

    filed_ms: tuple[tuple[U16, U48], ...]
    """Pairs of (server id, when it filed)."""


class LateCheckers(_Record, frozen=True):
    """The checkers that have kept one source's users waiting, because they are distant or slow."""

    noted: tuple[tuple[U16, U48], ...] = ()
    """Pairs of (server id, when it was last late)."""


class Auditor(_Record, frozen=True):
    server: U16
    number: U8
    """The draw that selected this auditor: 1, 2 or `LAST_DRAW`. 0 for a checker that has confirmed the result."""
    by_ms: U48  # the deadline for its filing
    weight: U48  # the room that the audit occupies on the auditor
    filing: Filing | None = None
    closed: bool = False
    """Whether the auditor has filed, has missed its deadline, or is no longer needed."""


class Audit(_Record, frozen=True):
    """The audit state of a DONE task: whether it is run again, and by which servers."""

    witness: U16 | None
    """The server whose random number (a DRAW) decides on the audit. None if none was eligible: a block hash decides."""
    draw_by_ms: U48
    """The deadline for the DRAW or the checkers; once `is_spared` is true, for a dispute; in the last draw, the end of the grace."""
    number: U8 = 0
    """The latest draw of auditors: 1, 2 or `LAST_DRAW`; 0 before the first."""
    seed: B32 = bytes(32)
    """The random number of the latest draw; zeros before the first."""
    ends_ms: U48 = 0
    """The deadline of the latest draw: that of its slowest auditor."""
    auditors: tuple[Auditor, ...] = ()

    @property
    def is_spared(self) -> bool:
        """Whether the draw decided against an audit. The UE can still force one with a dispute."""
        return not self.number and self.seed != bytes(32)

    @property
    def grace_ends_ms(self) -> int:
        """Until this time no auditor may give up on the executor; 0 before the last draw."""
        return self.draw_by_ms if self.number == LAST_DRAW else 0


class RunRecord(_Record, frozen=True):
    """What version 3 of the rules knows of a task's run. The defaults stand for a run that earlier rules assigned."""

    engine: str = ""
    speed: U48 = 0
    """The executor's advertised speed at the assignment. A later advert does not change what the run is worth."""
    cores: U32 = 0
    """Likewise its share of cores; 0 if it is paced."""
    excused_ms: U64 = 0
    """Until this time a busy executor can miss the deadline without a fault."""
    budget_ms: U32 = 0
    """The processor time after which the executor stops the run."""
    cancel_ms: U48 = 0
    """When the UE cancelled the running task; 0 if it has not."""
    spent: U48 = 0
    """What the executor says that the run's processor time is worth, in fuel."""
    timings: tuple[tuple[U16, U48], ...] = ()
    """The same by the auditors that are not paced, as (server, spent)."""
    charge: U48 = 0
    """The fuel that the executor is paid for. Only a verdict on a slow run changes it after the filing."""
    auditor_fuel: tuple[tuple[U16, U48], ...] = ()
    """Pairs of (auditor, fuel) that the UE pays for because the run was slow or verified."""
    unaudited: bool = False
    """Whether the result stands without its audit, because too few servers still had its engine."""


_EARLIER_RUN = RunRecord()


class Task(_Record, frozen=True):
    offer_id: B32
    offer: AnyOffer
    order: U64
    """The task's position in the order of arrival. It never changes."""
    opened_ms: U48
    state: U8 = TaskState.OPEN
    executor: U16 | None = None
    round: U64 = 0
    assigned_ms: U48 = 0
    file_by_ms: U64 = 0
    """The time after which the task goes to another server if nothing is filed; 0 if it will not be reassigned."""
    expected_ms: U64 = 0  # a duration, counted from `assigned_ms`
    weight: U48 = 0
    """The room that the task occupies on its executor."""
    reopened: bool = False  # whether the task was taken from its first executor
    excluded: tuple[U16, ...] = ()  # barred from the task: that executor, and the source if it withheld the input
    accused: U16 | None = None
    """The first executor, if it filed BAD_INPUT or BAD_MODULE. It counts as late if the second one can run the task."""
    result: Result | None = None
    audit: Audit | None = None
    ended_ms: U48 = 0
    """The time when the task became FINAL or ended without pay."""
    cause: U8 = 0
    """The state in which the task ended without pay; 0 if it has not ended that way."""
    reason: Reason | None = None
    batch: U64 = 0
    """The id of the batch that holds the task; 0 if none does."""

    @property
    def input_withheld(self) -> bool:
        """Whether the source failed to give the first executor the input. Only then are two servers excluded."""
        return len(self.excluded) > 1

    @property
    def is_fetched_again(self) -> bool:
        """Whether the first executor still has the task, though it did not get the input from the source."""
        return bool(self.excluded) and not self.reopened

    @property
    def receiver(self) -> int:
        """The server that gets the source's share of the pay: the source, or the executor if the input was withheld."""
        assert self.executor is not None
        return self.executor if self.input_withheld else self.offer.source

    @property
    def auditors(self) -> tuple[Auditor, ...]:
        return () if self.audit is None else self.audit.auditors

    @property
    def code(self) -> ResultCode | None:
        return ResultCode(self.result.filing.code) if self.result else None

    @property
    def run(self) -> RunRecord:
        return _EARLIER_RUN

    @property
    def charged_fuel(self) -> int:
        """The fuel that the executor of a task with a result is paid for."""
        assert self.result is not None
        return self.run.charge if self.run.speed else self.result.filing.fuel_used

    @property
    def audited_fuel(self) -> int:
        """The fuel that an auditor earns if the UE pays it. A CANCEL lowers that only if it stopped the run."""
        assert self.result is not None
        fuel = self.result.filing.fuel_used
        return min(fuel, self.charged_fuel) if self.code in STOPPED_CODES else fuel


class LongTask(Task, frozen=True):
    """A task that was assigned under version 3 of the rules."""

    run: RunRecord = _EARLIER_RUN


def with_run(task: Task, run: RunRecord) -> Task:
    if isinstance(task, LongTask):
        return msgspec.structs.replace(task, run=run)
    # mypy cannot count the unpacked fields.
    return LongTask(*msgspec.structs.astuple(task), run)  # type: ignore[call-arg]


_LONG_TASK_HEADER = b"\xdc" + len(LongTask.__struct_fields__).to_bytes(2, "big")  # of a MessagePack array


def decode_task(data: bytes) -> Task:
    return decode_own(data, LongTask if data.startswith(_LONG_TASK_HEADER) else Task)


class DisputeRecord(_Record, frozen=True):
    """The record that a UE disputed the result of its task."""

    auditor_fuel: tuple[tuple[U16, U48], ...] = ()
    """Pairs of (auditor, fuel) that the UE pays for because the result was correct."""


class Sample(_Record, frozen=True):
    """Who pays for the audit of a result that was drawn as a sample (since rules version 5)."""

    payer: U16
    """The executor, or the witness that has caused the audit by missing its draw."""
    rate_bps: U16
    """The share of this executor's results that were audited at that time."""


class AuditDebts(_Record, frozen=True):
    """What one server owes for audits."""

    owed: tuple[tuple[U16, U96], ...] = ()
    """Pairs of (auditor, wei)."""


class Repayment(_Record, frozen=True):
    """The part of a FINAL task's pay that goes to its executor's creditors."""

    lines: tuple[tuple[U16, U48], ...]
    """Pairs of (auditor, fuel)."""


# ---- the queue to the chain ------------------------------------------------------------------------------------------


class Entry(_Record, frozen=True):
    """An entry in the settlement queue: a server's reputation update, and possibly a task to pay and penalties."""

    offer_id: B32
    server: U16
    desired_ms: U32
    actual_ms: U32
    line: bool
    """Whether the task is to be paid."""
    queued_ms: U48
    penalties: tuple[events.PenaltyPart, ...] = ()


class BatchRecord(_Record, frozen=True):
    """The one batch that is frozen (its contents are fixed) and not yet settled on the chain."""

    id: U64
    payload: bytes
    task_root: B32
    hash: B32
    lines: tuple[B32, ...]
    """Offer ids, in the order of the leaves under task_root."""
    frozen_ms: U48
    certified_epoch: U64 | None = None
    """The contract's epoch when the batch was last certified; None if the batch is not certified yet."""


class Settler(_Record, frozen=True):
    """The server that is paid for settling the frozen batch. This record does not exist where gas is free."""

    server: U16
    gas_per_task: U32
    """Each task's share of the batch's gas. A task that has reserved less pays only that."""


# ---- rounds ----------------------------------------------------------------------------------------------------------


class RoundRecord(_Record, frozen=True):
    """The open allocation round."""

    instance: AnyInstance
    opened_ms: U48
    closes_ms: U48


class Turn(_Record, frozen=True):
    """When an account that still has OPEN tasks was last served (since rules version 7)."""

    order: U64
    skipped: U16 = 0
    """In a long queue, how many tasks after its first are passed over, because no server wanted them."""


class Sweep(_Record, frozen=True):
    """How far the search has come in a long queue of OPEN tasks. A short queue has no such record."""

    position: U64 = 0
    """The order at which the next window begins."""
    left: U32 = 0
    """How many tasks have not been examined since the last event."""
    new_from: U64 = 0
    """Tasks from this order on have never been examined."""


class Voter(_Record, frozen=True):
    """A validator's proposals in the open round: the accepted one, if any, and the refused ones."""

    server: U16
    tries: U8 = 0
    order: U64 = 0
    """The ledger order of the accepted proposal."""
    pairs: tuple[tuple[U16, U16], ...] | None = None
    """The accepted plan, as (task index, server id); None if no proposal was accepted."""
    value: U128 = bytes(16)  # the accepted plan's value, in wei
    bound: U128 | None = None  # the upper bound that the validator claims for the value of any plan
    policy: str = ""
    solver_ms: U32 = 0
    refused: tuple[events.RefusedPart, ...] = ()


# ---- the chain as the validators see it ------------------------------------------------------------------------------


class Attestation(_Record, frozen=True):
    server: U16
    content: B32  # the digest of the fact that this validator saw on the chain
    order: U64


class FactRecord(_Record, frozen=True):
    """The state of one chain log position: the digest of the fact that took effect, or the pending attestations."""

    applied: B32 | None = None
    attestations: tuple[Attestation, ...] = ()


class HeadSeen(_Record, frozen=True):
    """The newest chain head that a validator reported."""

    number: U64
    time_s: U40
    filed_ms: U48


class ValidatorSet(_Record, frozen=True):
    """The current validator set. Without this record the validators are those of the genesis document."""

    addresses: tuple[B20, ...]
    """The validators' addresses, ordered by validator index."""


class Standstill(_Record, frozen=True):
    """The latest time in which the ledger made no block although work was under way."""

    ended_ms: U48


class Restart(_Record, frozen=True):
    """A restart of the ledger, until the contract is known to follow it (ledger.md 12)."""

    epoch: U64
    first_height: U64
    """With `epoch`, the handover that the contract must have."""
    began_ms: U48
    has_handover: bool = False
    paid: tuple[tuple[U16, U64], ...] = ()
    """(server id, the highest batch that it has since attested as paid), by ascending id."""


class Meta(_Record, frozen=True):
    """The market's counters and times. `order` is the next number; `round` and `last_batch` are the newest ones."""

    order: U64 = 0
    round: U64 = 0
    last_close_ms: U48 = 0
    """The closing time of the last round that took proposals."""
    last_task_ms: U48 = 0
    last_batch: U64 = 0
    chain_epoch: U64 = 0
    height: U64 = 0
    """The height of the last block that changed the state."""
    time_ms: U48 = 0
    wake_ms: U48 = 0
    """The next time at which the state changes without a transaction; 0 if there is none."""
