"""REST resources of a task's life cycle: /v1/inputs, /v1/tasks and /v1/modules. `wire.rest` lists the routes.

A user's device uploads the sealed input to a server, the task's source (InputUpload -> StoredInput). It then
submits the signed offer to the ledger (TaskSubmission -> TaskAccepted). After that, anyone can read the task, the
reasons for its state, its sealed result and its proofs. Request bodies are validated strictly. Signatures cover the
canonical encoding of the fields, never the JSON.
"""

from dataclasses import dataclass, field
from typing import Literal

from edgora.wire.rest.ledger import Proof
from edgora.wire.rest.market import Choice
from edgora.wire.rest.papers import Credits
from edgora.wire.rest.platform import Account
from edgora.wire.rest.shapes import (
    STRICT,
    U32,
    U64,
    Hex,
    Hex20,
    Hex32,
    Hex65,
    JweEnvelope,
    OfferBody,
    ReasonBody,
    TaskStateName,
    VoucherBody,
    Wei,
)

__all__ = [
    "CancelOrder",
    "InputUpload",
    "Module",
    "RefuteOrder",
    "Result",
    "SealedResult",
    "StoredInput",
    "Task",
    "TaskAccepted",
    "TaskDelivery",
    "TaskPage",
    "TaskProgress",
    "TaskProofs",
    "TaskSubmission",
    "Why",
]


@dataclass(frozen=True, slots=True, kw_only=True)
class InputUpload:
    """Body of PUT /v1/inputs/{digest}. The source checks the whole upload before it signs `Stored`."""

    __pydantic_config__ = STRICT
    offer: OfferBody
    envelope: JweEnvelope
    result_key: Hex
    """SPKI DER of the RSA key whose hash the offer names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredInput:
    """The source's acknowledgement that the ciphertext is on its disk.

    `stored` is the source's signature over Stored(offerId) in the ledger domain.
    """

    task: Hex32
    server: int
    stored: Hex65
    keep_until_ms: int
    account: Account
    """The server's current view of the device's account, for building the next voucher and transaction."""
    keeps_snippets: bool = False
    """Whether the server has the snippets that the upload has listed, so that later uploads may leave them out."""
    distant_servers: list[int] = field(default_factory=list)
    """As in `Info`, for the next task."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskSubmission:
    """The fields of a signed TASK transaction. Its payload is the canonical TaskPayload(offer, stored, voucher)."""

    __pydantic_config__ = STRICT
    offer: OfferBody
    stored: Hex65  # the source's signature, from `StoredInput`
    voucher: VoucherBody | None = None
    lane: U32
    seq: U64
    valid_until_height: U64
    signature: Hex65
    """The device's signature over Tx(2, ue, lane, seq, validUntil, payload) in the ledger domain."""
    result_key: Hex  # as in `InputUpload`


@dataclass(frozen=True, slots=True, kw_only=True)
class CancelOrder:
    """The fields of a signed CANCEL or DISPUTE transaction.

    Its payload is the canonical Cancel(offer id) or Dispute(offer id).
    """

    __pydantic_config__ = STRICT
    lane: U32
    seq: U64
    valid_until_height: U64
    signature: Hex65


@dataclass(frozen=True, slots=True, kw_only=True)
class RefuteOrder:
    """The fields of a signed REFUTE transaction."""

    __pydantic_config__ = STRICT
    lane: U32
    seq: U64
    valid_until_height: U64
    signature: Hex65
    proof: Hex
    """Its payload, the canonical Refute."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The result that the executor filed. `cipher_digest` is null if the result code leaves nothing to fetch."""

    code: str
    result_digest: Hex32
    cipher_digest: Hex32 | None
    fuel_used: int
    holders: list[int]
    """The servers that store the sealed result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    id: Hex32
    offer: OfferBody
    state: TaskStateName
    executor: int | None
    round: int | None  # the allocation round that assigned the task
    opened_ms: int
    assigned_ms: int | None
    done_ms: int | None
    reopened: int
    """How often the task went back to OPEN after it was assigned."""
    maximum: Wei
    """The amount reserved: fuel limit x price for each run, plus the largest settlement fee if users pay for gas."""
    amount: Wei
    """The cost of the task: fuel charged x price, plus the pay of auditors that the device's run or request needed.

    It is 0 until the task is FINAL, and for tasks that end without pay.
    """
    settling: Wei = "0"
    """The task's share of the settlement gas, on top of `amount`. It is 0 until SETTLED, and if gas is free."""
    result: Result | None
    batch: int | None  # the settlement batch that pays for the task
    reason: ReasonBody | None
    """Why the task ended in this state."""
    why: str
    """One sentence that says what the task is waiting for, or how it ended."""
    tx_hash: Hex32 | None
    trace_id: str
    """The W3C trace id, which is the first 16 bytes of the task's id."""
    height: int
    """The ledger height that this response reflects."""
    cost: Wei | None = None
    """While the task is DONE, the least that it will cost. Afterwards `amount`. Null before there is a result."""
    cancelling: bool = False
    """Whether the device has cancelled the running task, and its executor has yet to file how far it got."""
    confirmed_by: list[int] = field(default_factory=list)
    """The auditors that computed the same result."""
    claims_time: bool | None = None
    """While the task is DONE, whether its executor asks to be paid by processor time instead of fuel."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskAccepted:
    """The ledger accepted the task with receipt code 0. Sending the same request again gives the same response."""

    task: Task
    tx_hash: Hex32
    height: int
    location: str
    """/v1/tasks/{id}"""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskPage:
    items: list[Task]
    cursor: str | None
    height: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Why:
    """Why the task is waiting, or why it ended. `sentence` combines `reasons`, the most informative first."""

    task: Hex32
    state: TaskStateName | Literal["UNORDERED"]
    """UNORDERED means that this node has received the task, but the ledger has not ordered it yet."""
    sentence: str
    reasons: list[ReasonBody]
    choice: Choice | None
    """The server that a round chose for the task, and the alternatives."""
    since_ms: int | None
    height: int
    time_ms: int
    decided_by: Credits | None = None
    """Null while the task is UNORDERED."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskProgress:
    """How far a task is. The figures are the executor's word; no quorum certifies them."""

    task: Hex32
    state: TaskStateName
    server: int | None
    """The executor."""
    stage: str
    """waiting, fetching, queued, compiling, running, storing, verifying or ended; unknown if the executor is silent."""
    fuel: int
    fuel_limit: int
    run_ms: int
    """Processor time so far."""
    done: int
    """Of `total`: bytes while fetching, copies of the result while storing, and servers that agree while verifying."""
    total: int
    sentence: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SealedResult:
    task: Hex32
    code: str
    result_digest: Hex32
    cipher_digest: Hex32
    fuel_used: int
    envelope: JweEnvelope
    holders: list[int]
    server: int
    """The server that supplied this copy of the result."""
    log: JweEnvelope | None = None
    """The sealed log of the run, if this node holds it. No quorum certifies it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskProofs:
    """The proofs that are available for a task, in the order of its life cycle.

    Each TASK, RESULT_HASH and SETTLEMENT transaction has two proofs: kind "receipt" shows that it was accepted, and
    kind "tx" shows its content. So a client need not trust the node. Proofs are missing if the transaction is not
    certified yet, or if this node no longer stores its block.
    """

    task: Hex32
    validators: list[Hex20]
    """The validators of the last proof's epoch, by index."""
    items: list[Proof]
    confirmations: list[Proof] = field(default_factory=list)
    """If the offer asks for a verified result: both proofs of each auditor's RESULT_HASH that confirms it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskDelivery:
    """Everything that a device needs from a finished task, in one response."""

    task: Task
    proofs: TaskProofs
    result: SealedResult | None
    """Null unless `proofs` show that the result was filed, and confirmed if the offer asks for that."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Module:
    digest: Hex32
    octets: int
    imports: list[str]
    exports: list[str]
