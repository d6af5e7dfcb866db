"""REST resources of the platform: /v1/info, /v1/servers and /v1/accounts. `wire.rest` lists the routes.

A client reads these before its first offer: the platform's parameters, the servers with their asks and reputations, and
the state of an account. Parameters and limits come from the genesis document and market.md 8. The other values come
from the answering node's ledger at `height`.
"""

from dataclasses import dataclass, field

from edgora.wire.rest.shapes import STRICT, U40, Hex, Hex20, Hex32, Hex65, Wei
from edgora.wire.troubles import Trouble


@dataclass(frozen=True, slots=True, kw_only=True)
class MarketParams:
    """`wire.market.transactions.MarketParams` in JSON. `audit_pay` is in wei."""

    round_ms: int
    proposal_ms: int
    solve_ms: int
    slack_ms: int
    file_ms: int
    batch_ms: int
    floor_bps: int
    prefer: str
    credit0: int
    probe: int
    audit_bps: int
    auditors: int
    audit_max_ms: int
    draw_ms: int
    audit_pay: Wei
    keep_ms: int
    lambda_bps: int
    margin_ms: int
    exit_delay_s: int
    gas_price: int = 0
    """Gwei that users pay per million units of gas. 0 makes settling free."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsensusParams:
    """`wire.consortium.genesis.ConsensusParams` in JSON."""

    window: int
    block_txs: int
    block_octets: int
    block_gap_ms: int
    first_tx_delay_ms: int
    seal_delay_ms: int
    timeout_ms: int
    timeout_cap_ms: int
    checkpoint_every: int
    valid_blocks: int
    clock_skew_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The limits on tasks, transactions and requests (market.md 8 and ledger.md 16).

    Those on fuel and sizes are the classic runtime's. `Info.runtimes` has the others.
    """

    fuel: int
    desired_ms: int
    """The longest completion time that an offer may state as desired."""
    input_octets: int
    output_octets: int
    memory_pages: int
    module_octets: int
    deadline_ms: int
    """How far in the future a deadline may be."""
    tasks_per_ue: int
    tx_octets: int
    txs_per_request: int
    requests_per_s: int
    burst: int
    """How many requests may come at once before `requests_per_s` applies."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskLimits:
    """The largest task that a runtime or a server takes."""

    fuel: int
    run_ms: int
    """Processor time."""
    memory_pages: int
    output_bytes: int
    module_bytes: int
    file_bytes: int
    """All files of a task together."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TariffTerm:
    """`factor` times the lengths of `axes`, over `divisor`, rounded up."""

    factor: int
    axes: list[list[int]]
    """Each is [input, axis]. Inputs are counted in the order of their names."""
    divisor: int = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnModel:
    """A model that operators have installed, and what a native run of it takes. Each figure is the sum of its terms."""

    digest: Hex32
    """For a model in one file, the SHA-256 of that file."""
    fuel: list[TariffTerm]
    memory_bytes: list[TariffTerm]
    output_bytes: list[TariffTerm]
    """An estimate."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Runtime:
    """A runtime that a task can name. The classic one has the empty name."""

    name: str
    engine: str | None
    """The build of it that counts. Null while too few validators have the same one; its tasks then wait."""
    limits: TaskLimits
    model: OwnModel | None = None
    """Set if the runtime is a class, which runs this model natively."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """How far a node has come with a runtime that a user has asked for."""

    step: str
    failure: str = ""
    """Why it could not be installed. A request some seconds later tries again."""
    fix: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Upgrade:
    version: int
    height: int
    server: int | None = None
    """The server whose validator approves the version from `height` on.

    Null if a quorum has approved the version. It then takes effect at `height`.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Rules:
    """The current, upcoming and proposed versions of the rules (ledger.md 13)."""

    version: int
    """The version that applies to the next block."""
    newest: int
    """The newest version that this node's release supports."""
    upcoming: Upgrade | None
    approvals: list[Upgrade]


@dataclass(frozen=True, slots=True, kw_only=True)
class Validator:
    """`wire.ledger.members.Member` in JSON."""

    server: int
    address: Hex20
    link_key: Hex
    endpoint: str
    """The host:port of the validator's links. If empty, its peers use the address that they were started with."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NextValidators:
    """Validators of the next epoch, decided or proposed."""

    epoch: int
    validators: list[Validator]
    first_height: int | None
    """The height of the epoch's first block. Null until a quorum has approved this set."""
    approved_by: list[int]
    """The servers whose validators have approved this set. Approvals are discarded once the set is decided."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Membership:
    """The current validators, and the decided or proposed sets for the next epoch (ledger.md 13)."""

    can_change: bool
    """Whether the rules of this consortium allow the validator set to change."""
    validators: list[Validator]
    upcoming: NextValidators | None
    proposed: list[NextValidators]


@dataclass(frozen=True, slots=True, kw_only=True)
class Info:
    """What a client needs before its first offer. Compute deadlines from `time_ms`, not from your own clock."""

    version: str
    """The release of this node."""
    time_ms: int
    """The current time by this node's clock, in Unix milliseconds."""
    height: int
    """The ledger height that this response reflects."""
    header_time_ms: int
    """Ledger time, which is the header time of block `height`, in Unix milliseconds."""
    epoch: int
    """The number of the current epoch, a period with one set of validators."""
    server: int
    """The number of the answering server."""
    consortium_id: int
    """The chain id in the ledger's EIP-712 domain."""
    genesis_id: Hex32
    """The hash that names the consortium. It is the salt of both EIP-712 domains."""
    genesis: Hex
    """The genesis document in canonical MessagePack. Its keccak hash is `genesis_id`."""
    chain_id: int
    """The id of the chain that pays, which is part of the market's EIP-712 domain."""
    market_address: Hex20
    """The address of the payment contract."""
    validators: list[Hex20]
    """The addresses of the current validators, by index."""
    quorum: int
    """The number of validators whose signatures certify a block."""
    chain_seen: bool
    """Whether the validators saw the chain recently enough to admit tasks paid by voucher (contracts.md 9)."""
    development: bool
    """Whether POST /v1/dev/faucet is available."""
    params: MarketParams
    """The parameters of the market."""
    consensus: ConsensusParams
    """The parameters of the ledger."""
    limits: Limits
    """The largest tasks and requests that are taken."""
    rules: Rules
    """The version of the rules."""
    membership: Membership
    """The validators, and changes to them."""
    chain_lag_s: int = 0
    """How long a deposit or a lock must be on the chain until it has enough confirmations to count."""
    runtimes: list[Runtime] = field(default_factory=list)
    """The runtimes that an offer can name."""
    max_credit: int | None
    """The most to which a quorum can raise `params.credit0` with the servers' stakes. It may be null under old rules."""
    credit_votes: dict[str, int] = field(default_factory=dict)
    """By server id, the votes of validators for a higher `params.credit0`."""
    gas_cost: int = 1_000
    """The gas that the chain charges for 1,000 gas of the settlement model, as the validators have measured it."""
    lies_on_request: bool = False
    """Whether this node takes PUT /v1/dev/lie: its chain is for development, and its scenario allows faults."""
    distant_servers: list[int] = field(default_factory=list)
    """The servers whose round trip from this one exceeds 45 ms. A short call offers more to stay here instead."""
    ends_at_s: int | None = None
    """The chain time at which the consortium ends, as far as the ledger knows. Null until that is decided."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyDocument:
    """A server's metadata. `document` is its canonical encoding, whose keccak hash is the certified `meta_hash`."""

    document: Hex
    """The document in canonical MessagePack. Take keys from it, after checking its hash."""
    meta_hash: Hex32
    """The keccak hash of `document`."""
    signer: Hex20
    """The address with which the server signs."""
    rsa_spki: Hex
    """The RSA public key that inputs are sealed to, as SubjectPublicKeyInfo DER."""
    link_key: Hex
    """The public key of its links to other nodes, as SubjectPublicKeyInfo DER."""
    public_url: str
    """The server's REST address for clients."""
    network_url: str
    """The server's REST address inside the deployment's own network."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Terms:
    """What a long advert adds."""

    fine_ask: int
    """The lowest price that the server accepts, in wei per fuel."""
    cores: int
    """The server's share of cores, in thousandths. 0 for a paced server, each of whose slots keeps the speed."""
    memory_mib: int
    """The memory that its runs share."""
    runtimes: dict[str, str]
    """Its engine for each runtime."""
    limits: TaskLimits
    model_files: list[Hex32] = field(default_factory=list)
    """The ids of files of models that it has, and need not fetch."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Advert:
    speed: int
    """Fuel per second: of one core with ordinary code, or of each slot if the server is paced."""
    capacity: int
    """The fuel that the server takes on at once."""
    slots: int
    """The number of tasks that the server runs in parallel."""
    ask: int
    """The lowest price that the server accepts, in gwei per million fuel, rounded up."""
    uplink: int
    """Bytes per second."""
    forward: Wei
    """Wei per KiB of input that the server forwards to the server that computes the task."""
    until_ms: int
    """When the advert expires, in Unix milliseconds."""
    terms: Terms | None = None
    """Null for a paced server that has only the classic runtime, with the engine of the genesis document."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reputation:
    desired_ms: int
    """The total time that devices desired for the server's ended tasks. `actual_ms` is the total that they took."""
    actual_ms: int
    done: int
    """This and the next three count the server's tasks by outcome."""
    late: int
    failed: int
    disputed: int
    score: float | None
    """`desired_ms / actual_ms`, so 1 means exactly as fast as desired. Null before the first task."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    id: int
    """The server's number, as an offer's `source` names it."""
    signer: Hex20
    """The address with which the server signs."""
    meta_hash: Hex32
    """The keccak hash of its key document."""
    live: bool
    """Whether it sells now."""
    bonded: bool
    """Registered on the contract and not unbonding."""
    advert: Advert | None
    """What it sells, and at which price. Null if it has no advert."""
    credit: int
    """The fuel that the server may hold at once."""
    used: int
    """The fuel that its current tasks and audits take up."""
    tasks: int
    """The number of tasks that are assigned to the server now."""
    earned: Wei
    """The server's earnings from the settled tasks that this node has seen, in wei."""
    reputation: Reputation
    """How its tasks have ended."""
    keys: KeyDocument | None
    """Null until this node has obtained a document that matches `meta_hash`."""
    position_m: list[float] | None
    """The server's self-reported position: x and y in metres."""
    audits: bool = True
    """Whether it audits and runs verified tasks. Only validators and admitted servers do."""
    admitted: bool = False
    """Whether a quorum has admitted it for that."""
    admission_votes: list[int] = field(default_factory=list)
    """The server ids of the validators that have voted to change `admitted`."""
    last: bool = False
    """Whether its record puts it last, so that it gets only work that no other server can take."""
    may_sell: bool = True
    """False if the consortium has not approved it, or has removed it. It is then neither live nor a source."""
    hindrance: str = ""
    """Why it gets no work or comes last, as a code such as NOT_APPROVED or LAST_LATE. Empty if nothing hinders it."""
    hindrance_sentence: str = ""
    """The same in words, as "cause; fix"."""
    hindrance_trouble: Trouble | None = None
    """The same words as two values."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerList:
    items: list[Server]
    """The servers, by id."""
    height: int
    """The ledger height that this response reflects."""
    time_ms: int
    """The time that this response reflects, in Unix milliseconds."""
    proof: Hex | None = None
    """For certified reads, the proofs of all servers' records and terms, as `wire.ledger.state_proof.StateProofs`."""
    cursor: str | None = None
    """Pass it as `cursor` to get the next page. Null on the last page."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Lane:
    lane: int
    """The number of the lane."""
    next_seq: int
    """The `seq` of its next transaction."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Voucher:
    cap: Wei
    """The user lets the contract pay its tasks from the deposit until `Account.spent` reaches this total, in wei."""
    valid_until_s: int
    """When the voucher expires, in Unix seconds of the chain."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """The ledger's record of an address."""

    address: Hex20
    """The account's address."""
    known: bool
    """False if the address has no deposit, lock or server. Its transactions then fail with UNKNOWN_SENDER."""
    balance: Wei
    """What is left of the deposit, in wei."""
    spent: Wei
    """The total ever paid from the deposit, in wei."""
    reserved: Wei
    """The maximum cost of the unfinished tasks that are paid by voucher, in wei."""
    free: Wei
    """`balance - reserved`, in wei. The maximum cost of the next task paid by voucher must not exceed this amount."""
    voucher: Voucher | None
    """The voucher that the ledger holds for the account, if any."""
    exit_at_ms: int | None
    """When a requested withdrawal of the deposit can be paid, in Unix milliseconds. Null if none is pending."""
    unfinished: int
    """The number of unfinished tasks that are paid by voucher."""
    lanes: list[Lane]
    """The account's independent sequences of transactions, each with its next number."""
    height: int
    """The ledger height that this response reflects."""
    time_ms: int
    """The time that this response reflects, in Unix milliseconds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExitOrder:
    """A user's order to withdraw the whole deposit (`wire.chain.settlement.Exit`). The node sends the chain transaction."""

    __pydantic_config__ = STRICT
    valid_until_s: U40
    signature: Hex65
    """The user's signature over Exit(nonce, valid_until_s) in the market domain."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MoveOrder:
    """A user's order to move the whole deposit to another region of the same contract (`wire.chain.region.Move`)."""

    __pydantic_config__ = STRICT
    region: Hex20
    """Address of the other consortium's contract."""
    valid_until_s: U40
    signature: Hex65
    """The user's signature over Move(nonce, valid_until_s, region) in the market domain."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Exit:
    """The deposit and exit status of an address on the chain, as this node reports them."""

    address: Hex20
    deposit: Wei
    nonce: int
    """The nonce to sign in the next exit order."""
    exit_at_s: int | None
    """The chain time from which the deposit can be withdrawn. Null if no exit is pending."""
    chain_time_s: int
