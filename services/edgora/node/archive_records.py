"""The records that `Archive` keeps."""

from dataclasses import dataclass, field
from typing import Literal

from edgora.wire.market import BatchSettled, Offer, Reason, RoundInstance, TaskState
from edgora.wire.market_events import (
    AuditDrawn,
    BatchFrozen,
    Choice,
    Event,
    ProposalAccepted,
    ProposalRefused,
    ResultFiled,
    RoundClosed,
    TaskAssigned,
)
from edgora.wire.work import BatchPublisher, GrantsProposed, WorkRoundOpened, WorkWon

__all__ = [
    "ArchivedEvent",
    "BatchRecord",
    "EvidenceRecord",
    "LateProposal",
    "RoundRecord",
    "TaskRecord",
    "WorkRoundRecord",
]


@dataclass(slots=True)
class TaskRecord:
    """One task since it was opened. Instants are header times in ms."""

    offer_id: bytes
    offer: Offer
    order: int
    """Its number in the order of the ledger, from 1."""
    opened_ms: int
    maximum: int
    state: TaskState = TaskState.OPEN
    tx_hash: bytes | None = None
    result_tx: bytes | None = None
    executor: int | None = None
    round: int | None = None
    assigned_ms: int | None = None
    expected_ms: int | None = None
    file_by_ms: int | None = None
    done_ms: int | None = None
    reopened: int = 0
    result: ResultFiled | None = None
    filed_height: int = 0
    """Of the block with `result`."""
    audit: AuditDrawn | None = None
    amount: int = 0
    shares: tuple[int, int] = (0, 0)
    """What the source and the executor get, wei."""
    auditors: dict[int, int] = field(default_factory=dict)
    """What auditors get from the UE, wei by server id: it disputed a right result."""
    settling: int = 0
    """What it paid for being settled, where gas costs money."""
    batch: int | None = None
    choice: Choice | None = None
    cause: TaskState | None = None
    """How it ended if it was not paid: LATE, FAILED and so on. It stays when the task becomes REFUNDED."""
    reason: Reason | None = None
    ended_ms: int | None = None
    """When it became SETTLED or REFUNDED."""
    events: list[int] = field(default_factory=list)
    """Ids of the stored events that name it."""


@dataclass(frozen=True, slots=True)
class LateProposal:
    """An ALLOCATION that was ordered after its round. It changes nothing, so the market has no event for it."""

    sender: bytes
    policy: str
    reason: Reason


@dataclass(slots=True)
class RoundRecord:
    instance: RoundInstance
    digest: bytes
    opened_height: int
    opened_ms: int
    proposals: list[ProposalAccepted | ProposalRefused] = field(default_factory=list)
    closed: RoundClosed | None = None
    closed_height: int | None = None
    closed_ms: int | None = None
    assigned: list[TaskAssigned] = field(default_factory=list)
    late: list[LateProposal] = field(default_factory=list)


@dataclass(slots=True)
class BatchRecord:
    frozen: BatchFrozen
    frozen_height: int
    frozen_ms: int
    certified: bool = False
    settlement_tx: bytes | None = None
    fact: BatchSettled | None = None
    settled_ms: int | None = None
    payload_hash: bytes | None = None
    """Known if this node saw it frozen."""
    tasks: list[bytes] = field(default_factory=list)
    """Offer ids of its lines. If this node did not see it frozen, only of those that were paid."""


@dataclass(slots=True)
class WorkRoundRecord:
    opened: WorkRoundOpened
    opened_height: int
    opened_ms: int
    proposals: list[GrantsProposed] = field(default_factory=list)
    """Grants for this round."""
    later: list[GrantsProposed] = field(default_factory=list)
    """Grants for the next one."""
    won: WorkWon | None = None
    orphans: list[int] = field(default_factory=list)
    published: BatchPublisher | None = None


@dataclass(slots=True)
class EvidenceRecord:
    """An EVIDENCE transaction, whose payload names the accused, or two CHAIN_FACTs of one validator that contradict."""

    kind: Literal["LEDGER", "CHAIN_FACT"]
    height: int
    accused: int | None
    tx_hash: bytes | None = None
    payload: bytes = b""


@dataclass(frozen=True, slots=True)
class ArchivedEvent:
    id: int
    height: int
    time_ms: int
    event: Event
