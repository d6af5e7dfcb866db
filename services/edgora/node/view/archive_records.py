"""The records that `Archive` keeps. They are saved by field name, so renaming a field breaks existing archives."""

from dataclasses import dataclass, field
from typing import Literal

import msgspec

from edgora.ports.chain import Mined
from edgora.wire.chain.settlement import TaskLeaf
from edgora.wire.market.events import (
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
from edgora.wire.market.instances import AnyInstance
from edgora.wire.market.transactions import AnyOffer, BatchSettled, Reason, TaskState
from edgora.wire.market.work import BatchPublisher, GrantsProposed, WorkRoundOpened, WorkWon
from edgora.wire.rest.explorer import ContractCall


@dataclass(slots=True)
class TaskRecord:
    """The history of one task since it was opened. Times are block header times in ms."""

    offer_id: bytes
    offer: AnyOffer
    order: int
    """The position of the task in ledger order, starting at 1."""
    opened_ms: int
    maximum: int
    """The wei that were reserved for the task: the most that it can cost."""
    state: TaskState = TaskState.OPEN
    tx_hash: bytes | None = None
    """The hash of the TASK transaction."""
    result_tx: bytes | None = None
    """The hash of the RESULT_HASH transaction that filed an encrypted result."""
    executor: int | None = None
    round: int | None = None
    assigned_ms: int | None = None
    expected_ms: int | None = None
    """The expected duration, not a point in time."""
    file_by_ms: int | None = None
    """The task is reopened if its executor has filed no result by then; 0 means never."""
    done_ms: int | None = None
    reopened: int = 0
    """How often the task went back to OPEN."""
    result: ResultFiled | None = None
    filed_height: int = 0
    """The height of the block in which `result` was filed."""
    audit: AuditDrawn | None = None
    amount: int = 0
    """The price in wei, plus the pay of `auditors`. It does not include `settling`."""
    shares: tuple[int, int] = (0, 0)
    """The wei paid to the source (the server that the UE uploaded to) and to the executor."""
    auditors: dict[int, int] = field(default_factory=dict)
    """Wei by server id that the UE pays to auditors for a dispute, a verification or a slow run."""
    settling: int = 0
    """The gas fee in wei that the UE paid for the task's settlement, on chains where gas costs money."""
    batch: int | None = None
    choice: Choice | None = None
    """What the last round that considered the task chose for it, and the alternatives."""
    cause: TaskState | None = None
    """Why an unpaid task ended: LATE, FAILED and so on. The value is kept when the task becomes REFUNDED."""
    reason: Reason | None = None
    ended_ms: int | None = None
    """The time at which the task became SETTLED or REFUNDED."""
    events: list[int] = field(default_factory=list)
    """The ids of the stored events about this task."""
    confirmed_by: list[int] = field(default_factory=list)
    """The auditors whose filing equals the executor's."""
    confirming_txs: list[bytes] = field(default_factory=list)
    """The hashes of their RESULT_HASH transactions, if the offer asks for a verified result."""
    confirmed_height: int = 0
    """The height of the block that holds the last of `confirming_txs`."""
    repaid: dict[int, int] = field(default_factory=dict)
    """Wei by server id that auditors of sampled results get in the executor's place. It is a part of `amount`."""


@dataclass(frozen=True, slots=True)
class LateProposal:
    """An ALLOCATION that was ordered after its round closed. It has no effect, so the market emits no event for it."""

    sender: bytes
    policy: str
    reason: Reason


@dataclass(slots=True)
class RoundRecord:
    """The history of one allocation round."""

    instance: AnyInstance
    digest: bytes
    """The hash of `instance`."""
    opened_height: int
    opened_ms: int
    proposals: list[ProposalAccepted | ProposalRefused] = field(default_factory=list)
    closed: RoundClosed | None = None
    closed_height: int | None = None
    closed_ms: int | None = None
    assigned: list[TaskAssigned] = field(default_factory=list)
    late: list[LateProposal] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class ChainReceipt:
    """An Ethereum transaction that called the contract."""

    tx_hash: bytes
    block: int
    gas_used: int
    fee: str | None
    """Wei in decimal, which may be too wide for MessagePack. None if the provider told no price."""

    @classmethod
    def of(cls, mined: Mined) -> "ChainReceipt":
        fee = None if mined.gas_price is None else str(mined.gas_used * mined.gas_price)
        return cls(mined.tx_hash, mined.block_number, mined.gas_used, fee)


@dataclass(slots=True)
class BatchRecord:
    """The history of one batch: its content is frozen, then certified, then paid on the chain."""

    frozen: BatchFrozen
    frozen_height: int
    frozen_ms: int
    certified: bool = False
    settlement_tx: bytes | None = None
    fact: BatchSettled | None = None
    """The contract's event that reports the payment."""
    settled_ms: int | None = None
    payload_hash: bytes | None = None
    """None unless this node saw the batch while it was frozen."""
    tasks: list[bytes] = field(default_factory=list)
    """The offer ids of the batch's tasks. If this node missed the frozen batch, only the paid tasks are listed."""
    withdrawn: "BatchRecord | None" = None
    """The batch that this empty one replaces, until the chain has paid one of the two."""
    leaves: tuple[TaskLeaf, ...] = ()
    """Empty unless this node saw the batch while it was frozen."""
    attestations: dict[bytes, bytes] = field(default_factory=dict)
    """By a validator's address, the hash of its CHAIN_FACT about the payment."""
    chain_position: tuple[bytes, int] | None = None
    """The hash of the Ethereum block that has the payment, and the transaction's index in it."""
    receipt: ChainReceipt | None = None
    payload: bytes = b""
    """Empty unless this node saw the batch while it was frozen."""


@dataclass(slots=True)
class TransferRecord:
    """Money that an account put into the contract or got back (`rest.Transfer`)."""

    number: int
    kind: str
    ue: bytes
    wei: bytes
    height: int
    time_ms: int
    chain_position: tuple[bytes, int]
    receipt: ChainReceipt | None = None


@dataclass(slots=True)
class ChainTxRecord:
    """What one Ethereum transaction did, by the numbers of its batches and transfers."""

    number: int
    receipt: ChainReceipt
    batches: list[int] = field(default_factory=list)
    transfers: list[int] = field(default_factory=list)
    call: ContractCall | None = None


@dataclass(frozen=True, slots=True)
class AuditRecord:
    """The verdict of one audit (`rest.Audit`)."""

    number: int
    task: bytes
    executor: int | None
    upheld: bool
    agreeing: tuple[int, ...]
    against: tuple[int, ...]
    height: int
    time_ms: int


@dataclass(slots=True)
class WorkRoundRecord:
    """The history of one work round: a race by proof of work. A grant is a server's hash power in it."""

    opened: WorkRoundOpened
    opened_height: int
    opened_ms: int
    proposals: list[GrantsProposed] = field(default_factory=list)
    """The grants proposed for this work round."""
    later: list[GrantsProposed] = field(default_factory=list)
    """The grants proposed during this work round for the next one."""
    won: WorkWon | None = None
    orphans: list[int] = field(default_factory=list)
    """The servers whose valid proof came after the winner's."""
    published: BatchPublisher | None = None
    """The event that gave the winner the first turn to publish a batch."""


@dataclass(slots=True)
class EvidenceRecord:
    """Evidence against a validator: an EVIDENCE transaction, or two contradictory CHAIN_FACTs.

    For an EVIDENCE transaction, `kind` is LEDGER, `accused` is None and the payload names the validator.
    """

    kind: Literal["LEDGER", "CHAIN_FACT"]
    height: int
    accused: int | None
    tx_hash: bytes | None = None
    payload: bytes = b""


class ArchivedEvent(msgspec.Struct, frozen=True):
    """A decoded ledger event, with the height and time of its block."""

    id: int
    height: int
    time_ms: int
    event: Event
