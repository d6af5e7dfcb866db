"""REST resources for exploring both blockchains: totals, search, audits, and money that moved on the chain."""

from dataclasses import dataclass
from typing import Literal

from edgora.wire.rest.shapes import Hex20, Hex32, Wei


@dataclass(frozen=True, slots=True, kw_only=True)
class Totals:
    """How much has passed each step of a task."""

    since_height: int
    """Counting began after this block. It is 0 unless the node's history comes from version 0.4 or earlier."""
    height: int
    tasks: int
    sealed_bytes: int
    """The size of the tasks' inputs, without their files."""
    allocated: int
    rounds: int
    results: int
    """Runs that their executors reported. A task that is sold again can have several."""
    certified: int
    """Those of `results` that a certified block covers."""
    audits: int
    refuted: int
    settled: int
    batches: int
    paid: Wei
    gas_used: int
    """The gas of the batches whose Ethereum transactions this node has found."""
    gas_tasks: int
    """The tasks in those batches."""
    latency_ms: int | None
    """The median time from a task's block to its result, over the last 100 results."""
    missing_blocks: int = 0
    """The blocks that this node has skipped by a snapshot, and does not count. With any, the figures need not add up."""
    is_fetching: bool = False
    """Whether the node is fetching such blocks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Match:
    kind: Literal["task", "tx", "chain_tx", "account", "server", "contract", "block", "batch", "round"]
    id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Matches:
    matches: list[Match]


@dataclass(frozen=True, slots=True, kw_only=True)
class Audit:
    """The verdict on a result that other servers computed again."""

    task: Hex32
    executor: int | None
    upheld: bool
    agreeing: list[int]
    """The servers whose result prevailed."""
    against: list[int]
    height: int
    time_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditPage:
    items: list[Audit]
    cursor: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Transfer:
    """Money that an account put into the contract or got back. A lock is money for one task."""

    kind: Literal["deposit", "withdrawal", "lock", "refund"]
    ue: Hex20
    wei: Wei
    height: int
    """The block of the ledger in which a quorum had attested it."""
    time_ms: int
    chain_tx: Hex32 | None
    """Null until the node has found the Ethereum transaction, as is `gas_used`."""
    gas_used: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferPage:
    items: list[Transfer]
    cursor: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ContractEvent:
    name: str
    arguments: dict[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class ContractCall:
    """An Ethereum transaction as the contract's ABI reads it. Long values are cut, and their size is named."""

    sender: Hex20
    wei: Wei
    function: str | None
    """Null if it went to another contract, which then called ours."""
    arguments: dict[str, str]
    events: list[ContractEvent]
    """The first 16 of our contract's."""
    event_count: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ChainTx:
    """An Ethereum transaction that called the contract."""

    hash: Hex32
    block: int
    gas_used: int
    gas_fee: Wei | None
    batches: list[int]
    transfers: list[Transfer]
    call: ContractCall | None = None
    """Null if the provider did not tell it, or an earlier release has found the transaction."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Payment:
    """All that one payer gives one server in a batch, for one purpose."""

    kind: Literal["fee", "gas", "reward", "fine"]
    """A user's fees or its share of the batch's gas, a reward from the pool, or a fine from a server's stake."""
    account: Hex20 | None = None
    """Who pays, unless it is a fine."""
    server: int | None = None
    """Who pays a fine."""
    to: int | None
    """The server that gets it. Null for the part of a fine that is burnt."""
    wei: Wei


@dataclass(frozen=True, slots=True, kw_only=True)
class Payments:
    """Who pays whom in a batch. Once it is settled, what the contract has skipped is left out."""

    payments: list[Payment]


@dataclass(frozen=True, slots=True, kw_only=True)
class ContractMoney:
    """The contract's ether after an Ethereum block. The last four amounts add up to `total`."""

    block: int
    total: Wei
    deposits: Wei
    """The users' deposits and locks, and the pool of rewards."""
    stakes: Wei
    earnings: Wei
    """What the servers have earned and not withdrawn."""
    burnt: Wei
    """Fines that nobody gets."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FunctionUse:
    """The successful calls of one of the contract's functions that this node has found."""

    name: str
    calls: int
    gas_used: int
    least_gas: int
    most_gas: int
    newest: list[Hex32]
    """A few of the transactions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ContractUse:
    """The contract's money and calls, as this node last read them."""

    money: ContractMoney | None
    """Null until the chain has answered."""
    functions: list[FunctionUse]
    uncounted: int
    """The transactions whose function is not known: another contract's, and those that an earlier release has found."""
    searching: bool = False
    """True until a search for calls has reached the final block. Until then, `functions` may lack any call."""
