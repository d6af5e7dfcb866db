"""REST resources of the ledger: transactions, blocks, receipts, proofs, state, status. `wire.rest` lists the routes."""

from dataclasses import dataclass, field
from typing import Literal

from edgora.wire.rest.shapes import STRICT, U16, U32, U64, Hex, Hex20, Hex32, Hex65, LedgerLevel, Problem
from edgora.wire.troubles import Trouble


@dataclass(frozen=True, slots=True, kw_only=True)
class Receipt:
    tx_hash: Hex32
    height: int
    index: int
    code: int
    rule: str
    """The name of `code`; "OK" for 0."""
    sentence: str  # the outcome in words; every `sentence` in this module is text for people
    output: Hex


@dataclass(frozen=True, slots=True, kw_only=True)
class TxOrder:  # a signed transaction, as a client submits it
    __pydantic_config__ = STRICT
    kind: U16
    sender: Hex20
    lane: U32  # one of the sender's independent sequences; `seq` counts within it
    seq: U64
    valid_until_height: U64
    payload: Hex
    signature: Hex65


@dataclass(frozen=True, slots=True, kw_only=True)
class TxOrders:
    __pydantic_config__ = STRICT
    txs: list[TxOrder]


@dataclass(frozen=True, slots=True, kw_only=True)
class TxOutcome:
    """The level that a transaction reached before the wait ended. `receipt.code` says whether it succeeded."""

    tx_hash: Hex32
    level: LedgerLevel
    height: int | None
    receipt: Receipt | None
    problem: Problem | None = None
    """Set only by /v1/txs: why this transaction was not admitted, or that waiting for it timed out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TxOutcomes:
    items: list[TxOutcome]


@dataclass(frozen=True, slots=True, kw_only=True)
class Tx:
    hash: Hex32
    kind: int
    kind_name: str
    sender: Hex20
    lane: int
    seq: int
    valid_until_height: int
    payload: Hex
    signature: Hex65
    task: Hex32 | None = None
    """What an accepted transaction is about, as are `round`, `batch` and `account`."""
    round: int | None = None
    batch: int | None = None
    account: Hex20 | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class TxStatus:
    tx_hash: Hex32
    level: LedgerLevel
    height: int | None
    index: int | None
    tx: Tx | None
    receipt: Receipt | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Header:
    hash: Hex32
    epoch: int
    height: int
    parent: Hex32
    tx_root: Hex32
    tx_count: int
    exec_height: int  # the highest block that the proposer had executed; `state_root` is the root after that block
    state_root: Hex32
    receipt_root: Hex32
    receipt_count: int
    next_epoch: Hex32  # in the last header of an epoch, the hash of the next epoch
    time_ms: int
    proposer: Hex20


@dataclass(frozen=True, slots=True, kw_only=True)
class HeaderList:
    items: list[Header]
    cursor: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Block:
    header: Header
    txs: list[Tx]
    receipts: list[Receipt]
    state_root: Hex32
    """The state root after executing this block."""
    certified: bool
    signers: list[int]
    """The validators that signed the certificate. Empty if a later block's certificate covers this block."""
    view: int | None
    certificate: Hex | None
    """Canonical MessagePack of wire.ledger.Certificate."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockSummary:
    height: int
    hash: Hex32
    time_ms: int
    proposer: int
    """The proposer's validator index in the block's epoch."""
    kinds: dict[str, int]
    """The number of transactions of each kind."""
    refused: int
    """The number of receipts with a code other than 0."""
    certified: bool
    signers: list[int]
    """The validators in the certificate: the first quorum to vote. Empty if a later certificate covers this block."""
    view: int | None
    """The view of the certificate."""
    servers: list[int]
    """The server id for each index in `proposer` and `signers`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockPage:
    items: list[BlockSummary]
    cursor: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class EpochInfo:
    """An epoch and its validators.

    `handover` is a `Handover` in canonical MessagePack. It proves these validators to anyone who knows the validators
    of the previous epoch. It is null for the first epoch, whose validators are in the genesis document.
    """

    epoch: int
    first_height: int
    validators: list[Hex20]
    validators_hash: Hex32
    params_hash: Hex32
    quorum: int
    handover: Hex | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class StateValue:
    """One entry of the ledger's state. `value` is null if the key is absent.

    For certified reads, `proof` holds the key's bucket and the Merkle path to a state root that a quorum certified.
    """

    key: Hex
    value: Hex | None
    read: Literal["local", "certified", "linear"]  # linear: the node first caught up with a quorum
    height: int
    age_ms: int  # the age of the block header behind this value
    state_root: Hex32
    proof: Hex | None


@dataclass(frozen=True, slots=True, kw_only=True)
class EvidenceItem:
    """Evidence of misbehaviour that is recorded on the ledger.

    Kind LEDGER is an EVIDENCE transaction. Kind CHAIN_FACT means that a validator attested two different facts for the
    same position on the chain.
    """

    kind: Literal["LEDGER", "CHAIN_FACT"]
    height: int
    accused: int | None
    """The accused validator's server id, if the event names one."""
    tx_hash: Hex32 | None
    payload: Hex


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldEvidence:
    """Evidence that the answering node holds: two contradictory items signed by one validator (ledger.md 14)."""

    offence: Literal["DOUBLE_VOTE", "FORGOTTEN_TIP", "DOUBLE_CHECKPOINT"]
    accused: int
    """The validator's index in the epoch of the offence."""
    sentence: str
    proof: Hex
    """Canonical MessagePack of wire.pbft.Evidence."""
    server: int
    """The accused validator's server id."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EvidenceList:
    items: list[EvidenceItem]
    """The evidence that is on the ledger."""
    held: list[HeldEvidence]
    """The evidence that the answering node's replica holds. Empty while the node's consensus process is unreachable."""
    cursor: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ViewStep:
    """One step of a view change: the answering validator left a view or entered one. Numbers are server ids."""

    at_ms: int
    step: Literal["LEFT", "ENTERED"]
    view: int
    """The view that the validator asked for (LEFT) or entered (ENTERED)."""
    primary: int
    """The primary of `view`."""
    left: int | None
    """The view that the validator left. Null for ENTERED."""
    reason: str
    """Why the validator left its view. Empty for ENTERED."""
    asked: list[int]
    """For ENTERED, the validators whose VIEW_CHANGE messages started the view."""
    sentence: str
    height: int | None = None
    """The block that the validator was waiting for."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PhaseMark:
    """When the answering node sent or got a message of PBFT, by its own clock. EXECUTE is when it executed the block."""

    phase: Literal["VIEW_CHANGE", "NEW_VIEW", "PRE_PREPARE", "PREPARE", "COMMIT", "EXECUTE"]
    server: int
    """The sender."""
    view: int | None
    at_ms: int
    height: int
    """The block that the message names. A vote for a later block counts for its ancestors too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockPhases:
    """One node's record of how a block was agreed on. No quorum certifies it."""

    server: int
    """Whose record it is."""
    validators: list[int]
    marks: list[PhaseMark]
    """In the order of time. Empty if the block is not recent, or the node took no part in it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ViewHistory:
    """The answering validator's latest view change steps since its consensus process started, newest first."""

    server: int
    view: int
    view_active: bool
    primary: int
    view_changes: int
    items: list[ViewStep]
    cursor: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Checkpoint:
    """A state that a quorum of validators signed. A replica that is too far behind catches up from it (ledger.md 9)."""

    height: int
    block_hash: Hex32
    state_root: Hex32
    signers: list[int]
    """Their server ids."""
    stable_ms: int
    """When the checkpoint became stable at the answering node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckpointList:
    """The latest stable checkpoints since the answering node's consensus process started, newest first."""

    server: int
    every: int
    """The number of blocks between two checkpoints."""
    stable: int
    """The height of the latest stable checkpoint; 0 if there is none yet."""
    next: int
    """The height of the next checkpoint."""
    items: list[Checkpoint]
    cursor: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Voter:
    index: int
    """The validator's server id."""
    address: Hex20
    connected: bool
    last_heard_ms: int | None
    """Milliseconds since its last message; null if there was none."""
    committed_height: int
    view: int
    voted: bool
    """Whether its vote for the next height has arrived, in the phase that still lacks a quorum."""
    problem: str = ""
    """Why the answering node has no link to this validator, if the reason is known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """The status of a node: what consensus is waiting for, and the state of the ledger, the chain and the duties."""

    sentence: str
    waiting: str
    """A keyword for what consensus waits for, such as IDLE or ORDERING."""
    waiting_since_ms: int
    """The duration of the wait so far, not a timestamp."""
    server: int
    epoch: int
    view: int
    view_active: bool
    primary: int
    quorum: int
    committed_height: int
    committed_hash: Hex32
    executed_height: int
    follower_height: int
    """The height that this node's API process has reached. Reads return the state at this height."""
    header_time_ms: int
    stable_checkpoint: int
    pool_txs: int
    next_height: int
    votes: int
    """The votes for `next_height` in the phase that lacks a quorum. In a view change, the requests for the new view."""
    timeout_ms: int
    """The current progress timeout, including backoff."""
    view_changes: int
    alarm: str | None
    chain_seen: bool  # whether a quorum has recently reported the head of the Ethereum chain
    chain_sentence: str
    chain_trouble: str = ""
    """Why this node no longer trusts its chain, and what to do. Empty if the node trusts the chain."""
    chain_missing: str = ""
    """The deposits that were lost in a rollback of the chain, and their owners. Empty if there are none."""
    open_tasks: int
    running: int
    """The number of tasks that this node's runner holds now."""
    round: int | None
    """The open allocation round, if there is one."""
    duties: dict[str, str]
    """Each duty of this node and what it last did or waits for."""
    voters: list[Voter]
    runtimes: dict[str, str] = field(default_factory=dict)
    """This node's engine for each runtime."""
    engine_trouble: str = ""
    """Which of these engines is not the consortium's, and what to do. Empty if all of them are."""
    chain_unseen: str = ""
    """Why this node cannot read the chain, and what to do. Empty if it can."""
    batch_trouble: str = ""
    """Why the chain cannot pay the certified batch, and what to do. Empty if nothing is known against it."""
    gas_trouble: str = ""
    """How short of ether for gas this validator is, and what to send it. Empty if it has enough."""
    selling: bool
    """Whether this server gets tasks and can do them."""
    sales_trouble: str = ""
    """Why it does not sell, and what to do. Empty if it sells, or if its operator has chosen that it does not."""
    pay_trouble: str = ""
    """Why finished work is not paid, and what to do. Empty if no payment is overdue."""
    standing_trouble: str = ""
    """Why it sells only what other servers leave, until when, and what to do. Empty unless it comes last."""
    reach_trouble: str = ""
    """That the validators get no answer at this node's URL, and what to do. Empty unless they have said so."""
    broken: dict[str, str] = field(default_factory=dict)
    """What is wrong and what to do, for each failing part: `chain`, `payments`, `bus`, `allocator` or `policy`.

    The last three stop no task and no payment.
    """
    round_trips_ms: dict[str, float] = field(default_factory=dict)
    """The recent round trip from this server to each other one, by id. A server that is left out has not answered."""
    troubles: dict[str, Trouble] = field(default_factory=dict)
    """Cause and fix as two values, by the name of the field or broken part that has them in one text.

    The names are `alarm`, `chain_unseen`, those that end in `_trouble`, and the keys of `broken`.
    """

    def trouble(self, name: str) -> Trouble | None:
        """Return what the field `name` reports, if anything."""
        return self.troubles.get(name)


@dataclass(frozen=True, slots=True, kw_only=True)
class Health:
    ok: bool
    detail: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Proof:
    """An inclusion proof for a transaction or a receipt.

    `proof` is a `wire.ledger.blocks.ReceiptProof` or `TxProof` in canonical MessagePack. Check it offline with
    `crypto.proof`.
    """

    name: Literal["TASK", "RESULT_HASH", "SETTLEMENT", "TX", "RECEIPT"]
    """The kind of the transaction, or TX or RECEIPT outside a task's proofs."""
    tx_hash: Hex32
    """The EIP-712 digest of the transaction."""
    kind: Literal["receipt", "tx"]
    """Whether it proves the transaction's content, or the ledger's receipt for it."""
    height: int
    """The height of the block that holds the transaction."""
    certified_height: int
    """The height of the header that the proof's certificate signs."""
    epoch: int
    """The epoch whose validators have signed the certificate."""
    proof: Hex
    """The proof in canonical MessagePack."""
    receipt: Receipt | None
    """The proven receipt in JSON, if `kind` is receipt."""
