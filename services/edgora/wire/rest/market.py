"""REST resources of the market: /v1/allocations, /v1/batches and the events. `wire.rest` lists the routes.

An allocation shows one round: the proposals, the winner, and why each task got its server. A batch shows which tasks
are paid together, the gas cost and the outcome. An event is one item in the event stream of a node or of a task.
"""

from dataclasses import dataclass
from typing import Any, Literal

from edgora.wire.rest.shapes import Hex20, Hex32, ReasonBody, Wei


@dataclass(frozen=True, slots=True, kw_only=True)
class Alternative:
    """A server that did not get the task in a round, and why it was the worse choice."""

    server: int
    value: Wei
    """What the task would have added to the plan's value on this server; 0 if that is negative."""
    reason: ReasonBody


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    """The server that a round chose for a task, and the best alternatives, as recorded when the round closed."""

    task: Hex32
    server: int | None
    alternatives: list[Alternative]


@dataclass(frozen=True, slots=True, kw_only=True)
class Pair:
    task: Hex32
    server: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    validator: int
    policy: str
    accepted: bool
    value: Wei
    bound: Wei | None
    """The claimed upper bound on the value of any plan."""
    solver_ms: int
    reason: ReasonBody | None
    """Why the proposal was refused."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SkippedRound:
    """A round in which an allocator of the answering node made no proposal."""

    policy: str
    reason: ReasonBody


@dataclass(frozen=True, slots=True, kw_only=True)
class Allocation:
    """One allocation round: its input, the proposals, and which plan won and why."""

    round: int
    opened_height: int
    opened_ms: int
    closed_height: int | None
    closed_ms: int | None
    digest: Hex32
    """The hash of the round's input, `instance`."""
    tasks: int
    servers: int
    instance: dict[str, Any] | None
    """The `wire.market.transactions.RoundInstance` as JSON. Only /v1/allocations/{round} includes it."""
    winner: str | None
    """The name of the winning policy. "greedy" is the built-in one."""
    winner_validator: int | None
    """Null if the built-in policy won."""
    value: Wei | None
    greedy_value: Wei | None
    bound: Wei | None
    """The lowest upper bound on any plan's value that the winning plan does not refute."""
    verdict: ReasonBody | None
    """Why this plan won; null while the round is open."""
    pairs: list[Pair]
    proposals: list[Proposal]
    """All proposals that the ledger ordered. Those that arrived after the close come last."""
    skipped: list[SkippedRound]
    """The answering node's allocators that made no proposal, and why. Each node reports only its own allocators."""
    choices: list[Choice]


@dataclass(frozen=True, slots=True, kw_only=True)
class AllocationPage:
    items: list[Allocation]
    cursor: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Batch:
    id: int
    state: Literal["FROZEN", "CERTIFIED", "SETTLED"]
    """FROZEN: its content is fixed. CERTIFIED: a quorum has signed it. SETTLED: the contract has paid it."""
    frozen_height: int
    frozen_ms: int
    batch_hash: Hex32
    task_root: Hex32
    payload_hash: Hex32 | None
    """The hash of the payload, the packed payments that the contract reads."""
    payload_octets: int
    lines: int
    """The number of tasks in the batch."""
    gas: int
    """The gas for settling the batch, as estimated by the model of contracts.md 10."""
    gas_used: int | None
    """The gas used according to the chain's receipt."""
    reason: ReasonBody
    """Why the batch was frozen."""
    tasks: list[Hex32]
    """The tasks in the batch. If this node did not see the batch freeze, only the paid tasks are listed."""
    paid: Wei | None
    """The amount paid according to the contract's event. Null until the batch is settled."""
    skipped_ues: list[Hex20]
    """The devices whose voucher tasks the contract did not pay."""
    skipped_locks: list[Hex32]
    """The keys of the locks that the contract did not pay from. A lock is money set aside for one task."""
    settlement_tx: Hex32 | None
    """Hash of the SETTLEMENT ledger transaction. The chain does not know it; see `chain_tx`."""
    settled_ms: int | None
    chain_tx: Hex32 | None = None
    """The Ethereum transaction that paid the batch. Null until the node's duty `receipts` has found it."""
    chain_block: int | None = None
    gas_fee: Wei | None = None
    """What the sender of `chain_tx` paid for `gas_used`. A rollup's fee for data is not included."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchPage:
    items: list[Batch]
    cursor: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One event of the ledger.

    `id` is the SSE id. `data` holds the event's own fields, with bytes as hex and wei as decimal strings.
    """

    id: int
    height: int
    time_ms: int
    type: str
    """Name of the event's class in wire.market_events, e.g. TaskOpened, RoundOpened, TaskAssigned."""
    task: Hex32 | None
    server: int | None
    data: dict[str, Any]
