"""The events that the market emits, in order, while it executes a block (market.md 2 to 7).

The class names are the tags of the encoding. Timestamps come from block headers. Integers wider than 64 bits are
fixed-length byte strings. A `code` is a `transactions.ResultCode`. `work` defines the events of work rounds (races by
proof of work to publish a batch). In an allocation round, `value` is what a plan is worth, and `bound` is a claimed
limit on the value of any plan; both are in wei.
"""

import msgspec

from edgora.wire.chain.facts import Fact
from edgora.wire.encoding.codec import B20, B32, U8, U16, U32, U40, U48, U64, U96, U128, WireEvent
from edgora.wire.market.instances import AnyInstance
from edgora.wire.market.terms import Terms
from edgora.wire.market.transactions import Advert, AnyOffer, Reason
from edgora.wire.market.work import (
    BatchPublisher,
    GrantsProposed,
    RewardPaid,
    TrustChanged,
    WorkOrphaned,
    WorkRoundOpened,
    WorkWon,
)

__all__ = [
    "AccountChanged",
    "AdmissionChanged",
    "AdvertFiled",
    "Alternative",
    "AuditDrawn",
    "AuditDropped",
    "AuditFiled",
    "AuditMissed",
    "AuditorDrawn",
    "AuditorPay",
    "AuditorsPaid",
    "AuditsRepaid",
    "BatchCertified",
    "BatchClosed",
    "BatchFrozen",
    "BatchPublisher",
    "CancelAsked",
    "Choice",
    "CreditChanged",
    "CreditRaised",
    "DrawMissed",
    "Event",
    "FactApplied",
    "FactConflict",
    "GrantsProposed",
    "LedgerResumed",
    "LockChanged",
    "PenaltyPart",
    "ProposalAccepted",
    "ProposalPart",
    "ProposalRefused",
    "RefusedPart",
    "ResultDisputed",
    "ResultFiled",
    "RewardPaid",
    "RoundClosed",
    "RoundOpened",
    "ServerNotLive",
    "SettlerPaid",
    "SlowRunJudged",
    "TaskAssigned",
    "TaskEnded",
    "TaskFinal",
    "TaskForgotten",
    "TaskOpened",
    "TaskRefunded",
    "TaskReopened",
    "TaskRequeued",
    "TaskSettled",
    "TermsFiled",
    "TrustChanged",
    "Verdict",
    "WorkOrphaned",
    "WorkRoundOpened",
    "WorkWon",
]


class RoundOpened(WireEvent, frozen=True):
    instance: AnyInstance
    digest: B32
    """The hash of `instance`. A proposal must name it."""
    closes_ms: U48


class ProposalAccepted(WireEvent, frozen=True):
    round: U64
    server: U16
    policy: str
    value: U128
    bound: U128 | None
    placed: U16
    """The number of tasks that the plan assigns."""
    solver_ms: U32


class ProposalRefused(WireEvent, frozen=True):
    round: U64
    server: U16
    policy: str
    reason: Reason


class ProposalPart(msgspec.Struct, frozen=True, array_like=True):
    """An accepted proposal at the close of its round. `dropped` counts its assignments that became infeasible."""

    server: U16
    policy: str
    value: U128
    placed: U16
    dropped: U16
    bound: U128 | None
    solver_ms: U32


class RefusedPart(msgspec.Struct, frozen=True, array_like=True):
    """A refused proposal, as listed at the close of its round."""

    server: U16
    policy: str
    reason: Reason


class Alternative(msgspec.Struct, frozen=True, array_like=True):
    """A server that did not get the task. `value` is in wei, and a negative value is recorded as 0."""

    server: U16
    value: U128
    reason: Reason


class Choice(msgspec.Struct, frozen=True, array_like=True):
    """The server that got a task (None if no server did), and the three best alternatives."""

    offer_id: B32
    server: U16 | None
    alternatives: tuple[Alternative, ...]


class RoundClosed(WireEvent, frozen=True):
    """A round closed. `winner` is the server whose proposal took effect, or None if the built-in greedy plan did."""

    round: U64
    winner: U16 | None
    policy: str
    value: U128
    greedy: U128
    """The value of the greedy plan at the close."""
    bound: U128 | None
    """The lowest claimed bound, ignoring bounds below the winner's value.

    A round closes in the block that opened it if the ledger proves that no plan beats the greedy one by over 0.1%. The
    bound is then 0.1% above the winner's value.
    """
    bounds_dropped: U16
    """The number of claimed bounds that were ignored because they were below the winner's value."""
    accepted: tuple[ProposalPart, ...]
    refused: tuple[RefusedPart, ...]
    choices: tuple[Choice, ...]


# ---- servers, accounts and the chain ---------------------------------------------------------------------------------


class AdvertFiled(WireEvent, frozen=True):
    server: U16
    advert: Advert


class TermsFiled(WireEvent, frozen=True):
    """The advert that was just filed has other terms than the one before."""

    server: U16
    terms: Terms


class CreditRaised(WireEvent, frozen=True):
    """A quorum raised the credit of a server without history."""

    credit: U48


class AdmissionChanged(WireEvent, frozen=True):
    """A quorum admitted a server to audit, or revoked that."""

    server: U16
    admitted: bool


class LedgerResumed(WireEvent, frozen=True):
    """The ledger made no block for up to this long while work was under way. Deadlines of servers moved by as much."""

    stood_ms: U48


class ServerNotLive(WireEvent, frozen=True):
    """The server gets no new work until it files an ADVERT."""

    server: U16
    reason: Reason


class CreditChanged(WireEvent, frozen=True):
    """A server's credit changed. Credit is the fuel that the server may hold at once."""

    server: U16
    credit: U48
    reason: Reason


class AccountChanged(WireEvent, frozen=True):
    """A changed account. `cap` is its voucher's spending limit, or 0. `exit_at_s` is 0 if no exit is pending."""

    ue: B20
    balance: U96
    spent: U96
    reserved: U96
    cap: U96
    valid_until_s: U40
    exit_at_s: U40


class LockChanged(WireEvent, frozen=True):
    """The money locked for one task changed. `wei` is 0 if it is gone. `deadline_s` is 0 if it is refundable now."""

    offer: B32
    ue: B20
    wei: U96
    deadline_s: U40


class FactApplied(WireEvent, frozen=True):
    """A quorum attested a fact of the chain, so it took effect."""

    block_hash: B32
    tx_index: U32
    log_index: U32
    fact: Fact


class FactConflict(WireEvent, frozen=True):
    """A validator attested two different facts for the same position on the chain."""

    server: U16
    block_hash: B32
    tx_index: U32
    log_index: U32


# ---- running a task --------------------------------------------------------------------------------------------------


class TaskOpened(WireEvent, frozen=True):
    offer_id: B32
    offer: AnyOffer
    maximum: U96
    """The wei reserved for the task: the most that it can cost its UE."""


class TaskAssigned(WireEvent, frozen=True):
    offer_id: B32
    executor: U16
    round: U64
    expected_ms: U64
    """The expected duration, including the transfer of input and output."""
    file_by_ms: U64
    weight: U48
    """The fuel that the task counts against the executor's capacity and credit."""


class TaskReopened(WireEvent, frozen=True):
    """The task went back to OPEN. `server` may not get it again, unless it only changed its engine."""

    offer_id: B32
    server: U16
    reason: Reason


class CancelAsked(WireEvent, frozen=True):
    """The UE wants its running task stopped."""

    offer_id: B32
    executor: U16


class ResultFiled(WireEvent, frozen=True):
    """The executor filed a result. `witness` is the server that draws whether it is audited, or None if none does."""

    offer_id: B32
    executor: U16
    code: U8
    result_digest: B32
    cipher_digest: B32 | None
    fuel_used: U48
    done_ms: U48
    holders: tuple[U16, ...]
    """The servers that store the sealed result."""
    witness: U16 | None
    draw_by_ms: U48  # the deadline of the witness's draw; 0 if there is no draw


# ---- audits ----------------------------------------------------------------------------------------------------------


class AuditorDrawn(msgspec.Struct, frozen=True, array_like=True):
    """An auditor in an `AuditDrawn`, and the time by which it must file its result."""

    server: U16
    by_ms: U48


class AuditDrawn(WireEvent, frozen=True):
    """Auditors were drawn for a result, or it was spared. Further draws follow while there is no verdict."""

    offer_id: B32
    number: U8
    """0 for the checkers of a verified task, 1 for the first draw, 2 for the second, 3 for the last, which has a grace and may follow the first."""
    witness: U16 | None
    """The server that made the draw, or None if a block hash decided it."""
    audited: bool
    auditors: tuple[AuditorDrawn, ...]


class DrawMissed(WireEvent, frozen=True):
    offer_id: B32
    witness: U16


class AuditFiled(WireEvent, frozen=True):
    offer_id: B32
    auditor: U16
    code: U8
    result_digest: B32
    fuel_used: U48


class AuditMissed(WireEvent, frozen=True):
    offer_id: B32
    auditor: U16


class AuditDropped(WireEvent, frozen=True):
    """The auditor is released without a fault: it no longer has the task's engine, or its draw was cut short."""

    offer_id: B32
    auditor: U16


class PenaltyPart(msgspec.Struct, frozen=True, array_like=True):
    """A part of a fine. It is paid to server `to`, or burnt if `to` is None."""

    server: U16
    to: U16 | None
    wei: U96


class Verdict(WireEvent, frozen=True):
    """An audit reached a verdict, because more reports of the run agree than there can be faulty servers.

    `upheld` is true if they agree with the executor. `agreeing` and `against` hold server ids.
    """

    offer_id: B32
    upheld: bool
    code: U8
    result_digest: B32
    fuel_used: U48
    agreeing: tuple[U16, ...]
    against: tuple[U16, ...]
    penalties: tuple[PenaltyPart, ...]


class SlowRunJudged(WireEvent, frozen=True):
    """Auditors timed a run whose executor said that its time was worth `claimed` fuel. It is paid for `charged`."""

    offer_id: B32
    claimed: U48
    charged: U48
    refuted: bool
    penalties: tuple[PenaltyPart, ...]
    """Before version 4 of the rules, what the executor pays the auditors if they refuted it."""


class ResultDisputed(WireEvent, frozen=True):
    """The UE asked for an audit."""

    offer_id: B32


class AuditorPay(msgspec.Struct, frozen=True, array_like=True):
    server: U16
    wei: U96


class AuditorsPaid(WireEvent, frozen=True):
    """The UE pays the auditors: it disputed a correct result or had it verified, or its run was slow."""

    offer_id: B32
    auditors: tuple[AuditorPay, ...]


class AuditsRepaid(WireEvent, frozen=True):
    """A part of the executor's pay for this task goes to servers that have audited a sample of its results."""

    offer_id: B32
    auditors: tuple[AuditorPay, ...]


# ---- the end of a task -----------------------------------------------------------------------------------------------


class TaskFinal(WireEvent, frozen=True):
    """The task is to be paid."""

    offer_id: B32
    amount: U96
    source_share: U96
    executor_share: U96


class TaskEnded(WireEvent, frozen=True):
    """The task ended without pay."""

    offer_id: B32
    state: U8
    """A `market.TaskState`."""
    reason: Reason


class TaskRefunded(WireEvent, frozen=True):
    """The money held for a task that ended without pay is free again."""

    offer_id: B32
    wei: U96


class TaskSettled(WireEvent, frozen=True):
    """The chain paid the task. `free` is the part of the reserved money that was not needed."""

    offer_id: B32
    batch_id: U64
    paid: U96
    free: U96


class TaskRequeued(WireEvent, frozen=True):
    """The chain skipped the task, and a later batch can pay it."""

    offer_id: B32
    batch_id: U64


class TaskForgotten(WireEvent, frozen=True):
    """An ended task was removed from the state."""

    offer_id: B32


# ---- batches ---------------------------------------------------------------------------------------------------------


class BatchFrozen(WireEvent, frozen=True):
    """The content of a batch of payments is fixed. It now waits for a quorum's certificate."""

    batch_id: U64
    batch_hash: B32
    task_root: B32
    lines: U16  # one per task
    octets: U32
    """The size of the packed payload."""
    gas: U32
    """The estimated gas for settling the batch."""
    reason: Reason


class BatchCertified(WireEvent, frozen=True):
    batch_id: U64


class SettlerPaid(WireEvent, frozen=True):
    """Users paid this server for the gas of settling the batch. This happens only where gas costs money."""

    batch_id: U64
    server: U16
    wei: U96


class BatchClosed(WireEvent, frozen=True):
    """The chain settled the batch. `paid` is the total in wei, and `skipped` is the number of skipped tasks."""

    batch_id: U64
    paid: U96
    skipped: U16


Event = (
    AdvertFiled
    | ServerNotLive
    | CreditChanged
    | AccountChanged
    | LockChanged
    | FactApplied
    | FactConflict
    | TaskOpened
    | RoundOpened
    | ProposalAccepted
    | ProposalRefused
    | RoundClosed
    | TaskAssigned
    | TaskReopened
    | ResultFiled
    | AuditDrawn
    | DrawMissed
    | AuditFiled
    | AuditMissed
    | Verdict
    | ResultDisputed
    | AuditorsPaid
    | AuditsRepaid
    | TaskFinal
    | TaskEnded
    | TaskRefunded
    | TaskSettled
    | TaskRequeued
    | TaskForgotten
    | BatchFrozen
    | BatchCertified
    | SettlerPaid
    | BatchClosed
    | WorkRoundOpened
    | GrantsProposed
    | WorkWon
    | WorkOrphaned
    | BatchPublisher
    | RewardPaid
    | TrustChanged
    | TermsFiled
    | CreditRaised
    | CancelAsked
    | AuditDropped
    | SlowRunJudged
    | AdmissionChanged
    | LedgerResumed
)
