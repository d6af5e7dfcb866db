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


@dataclass(frozen=True, slots=True, kw_only=True)
class InputUpload:
    """Body of PUT /v1/inputs/{digest}. The source checks the whole upload before it signs `Stored`."""

    __pydantic_config__ = STRICT
    offer: OfferBody
    """The task that the input belongs to."""
    envelope: JweEnvelope
    """The sealed MessagePack array of the arguments and the standard input."""
    result_key: Hex
    """The RSA-3072 public key that the result is sealed to, as SubjectPublicKeyInfo DER."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredInput:
    """The source's acknowledgement that the ciphertext is on its disk.

    `stored` is the source's signature over Stored(offerId) in the ledger domain.
    """

    task: Hex32
    """The task's id, which is the EIP-712 digest of its offer."""
    server: int
    """The source's id."""
    stored: Hex65
    """The source's signature, which the submission must carry."""
    keep_until_ms: int
    """Until when the source keeps the input, in Unix milliseconds."""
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
    """The same offer as in the upload of the input."""
    stored: Hex65
    """The source's signature, from `StoredInput`."""
    voucher: VoucherBody | None = None
    """The permission to pay from the deposit. Null if a lock pays."""
    lane: U32
    """The number of one of the account's independent sequences of transactions, such as 0."""
    seq: U64
    """The transaction's number in its lane, from 0. `Account.lanes` has the next."""
    valid_until_height: U64
    """The height of the last block that may hold the transaction."""
    signature: Hex65
    """The device's signature over Tx(2, ue, lane, seq, validUntil, payload) in the ledger domain."""
    result_key: Hex
    """The RSA-3072 public key that the result is sealed to, as SubjectPublicKeyInfo DER."""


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
    """How the run ended: OK, or a failure such as TRAP or OUT_OF_FUEL."""
    result_digest: Hex32
    """The keccak hash of the salt, the code and the output."""
    cipher_digest: Hex32 | None
    """The keccak hash of the sealed result's iv, ciphertext and tag."""
    fuel_used: int
    """The fuel that the run has used."""
    holders: list[int]
    """The servers that store the sealed result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    id: Hex32
    """The task's id, which is the EIP-712 digest of its offer."""
    offer: OfferBody
    """The offer, as it was signed."""
    state: TaskStateName
    """A paid task goes through OPEN, ASSIGNED, DONE, FINAL, CERTIFIED and SETTLED. In other states it is not paid."""
    executor: int | None
    """The id of the server that computes the task. Null until it is assigned."""
    round: int | None
    """The allocation round that assigned the task."""
    opened_ms: int
    """When the ledger took the task, in Unix milliseconds."""
    assigned_ms: int | None
    """When the task was assigned, in Unix milliseconds."""
    done_ms: int | None
    """When its result was filed, in Unix milliseconds."""
    reopened: int
    """How often the task went back to OPEN after it was assigned."""
    maximum: Wei
    """The wei reserved: fuel limit x price for each run, plus the largest settlement fee if users pay for gas."""
    amount: Wei
    """The cost of the task in wei: fuel charged x price, plus the pay of auditors that the device's run or request needed.

    It is 0 until the task is FINAL, and for tasks that end without pay.
    """
    settling: Wei = "0"
    """The task's share of the settlement gas in wei, on top of `amount`. It is 0 until SETTLED, and if gas is free."""
    result: Result | None
    """Null until the executor has filed one."""
    batch: int | None
    """The settlement batch that pays for the task."""
    reason: ReasonBody | None
    """Why the task ended in this state."""
    why: str
    """One sentence that says what the task is waiting for, or how it ended."""
    tx_hash: Hex32 | None
    """The EIP-712 digest of the transaction that submitted the task."""
    trace_id: str
    """The W3C trace id, which is the first 16 bytes of the task's id."""
    height: int
    """The ledger height that this response reflects."""
    cost: Wei | None = None
    """While the task is DONE, the least wei that it will cost. Afterwards `amount`. Null before there is a result."""
    cancelling: bool = False
    """Whether the device has cancelled the running task, and its executor has yet to file how far it got."""
    confirmed_by: list[int] = field(default_factory=list)
    """The auditors that computed the same result."""
    claims_time: bool | None = None
    """While the task is DONE, whether its executor asks to be paid by processor time instead of fuel."""
    earned: Wei = "0"
    """The wei of `amount` that go to the executor and the source. It is 0 if other servers have outvoted the executor."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskAccepted:
    """The ledger accepted the task with receipt code 0. Sending the same request again gives the same response."""

    task: Task
    """The task as the ledger has it now."""
    tx_hash: Hex32
    """The EIP-712 digest of the transaction."""
    height: int
    """The height of the block that holds the transaction."""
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
    """The task's id, which is the EIP-712 digest of its offer."""
    code: str
    """How the run ended: OK, or a failure such as TRAP or OUT_OF_FUEL."""
    result_digest: Hex32
    """The keccak hash of the salt, the code and the output."""
    cipher_digest: Hex32
    """The keccak hash of the sealed result's iv, ciphertext and tag."""
    fuel_used: int
    """The fuel that the run has used."""
    envelope: JweEnvelope
    """The sealed output. Its key follows from the input's content key."""
    holders: list[int]
    """The ids of the servers that store the sealed result."""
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
    """The task's id, which is the EIP-712 digest of its offer."""
    validators: list[Hex20]
    """The validators of the last proof's epoch, by index."""
    items: list[Proof]
    """The proofs of the task's own transactions."""
    confirmations: list[Proof] = field(default_factory=list)
    """If the offer asks for a verified result: both proofs of each auditor's RESULT_HASH that confirms it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskDelivery:
    """Everything that a device needs from a finished task, in one response."""

    task: Task
    """The task as the ledger has it now."""
    proofs: TaskProofs
    """What a quorum has signed about the task."""
    result: SealedResult | None
    """Null unless `proofs` show that the result was filed, and confirmed if the offer asks for that."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Module:
    digest: Hex32
    """The keccak hash of the module."""
    octets: int
    """Its size in bytes."""
    imports: list[str]
    """The names that it imports."""
    exports: list[str]
    """The names that it exports."""
