"""The consensus process of a node as its API process sees it (ledger.md 1).

The two halves are either two processes that talk over a Unix socket, or two objects in one embedded process. The
consensus process orders, executes and stores blocks. The API process reads the stored blocks (`ports.store`) and keeps its
own copy of the state up to date.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Literal, Protocol, runtime_checkable

import msgspec

from edgora.ports.store import PastBlock
from edgora.wire.ledger.blocks import SignedTx
from edgora.wire.ledger.members import Handover
from edgora.wire.ledger.restarts import Ticket
from edgora.wire.troubles import Trouble


class Admission(msgspec.Struct, frozen=True):
    """Whether this node took a transaction into its pool. Admission does not promise execution (ledger.md 8)."""

    admitted: bool
    """Also true if the pool already had the same transaction (the pool's answer KNOWN)."""
    reason: str = ""
    """The reason for a refusal; empty if the transaction was admitted.

    One of DUPLICATE, CONFLICT, POOL_FULL, SENDER_FULL, LANE_GAP, EXPIRED, TOO_FAR, TOO_LARGE, BAD_KIND, UNKNOWN_SENDER,
    TOO_MANY_LANES, ALARM.
    """


class VoterView(msgspec.Struct, frozen=True):
    """One validator as this replica sees it."""

    index: int
    address: bytes
    connected: bool
    last_heard_ms: int | None
    """Milliseconds since the last message from this validator; null if there was none."""
    committed_height: int
    view: int
    voted: bool
    """Whether this replica has the validator's vote for the next height, in the phase that still lacks a quorum."""
    problem: str = ""
    """The reason why the link to this validator is down, if known. Of two nodes, the one with the higher id dials."""


class ViewStep(msgspec.Struct, frozen=True):
    """One step of a view change: this replica left a view or entered one. Validators are given by server id."""

    at_ms: int
    entered: bool
    view: int
    """The view that the replica entered, or the one that it asked for when it left."""
    primary: int
    """The primary of `view`."""
    left: int | None
    """The view that the replica left; None if `entered` is true."""
    why: str
    """The reason for leaving; empty if `entered` is true."""
    asked: tuple[int, ...]
    """The validators whose VIEW_CHANGE messages established the view; empty unless `entered` is true."""
    height: int | None = None
    """The block that the replica was waiting for."""


class PhaseMark(msgspec.Struct, frozen=True, array_like=True):
    """The moment at which this replica sent or got one message of PBFT, or executed a block."""

    phase: Literal["VIEW_CHANGE", "NEW_VIEW", "PRE_PREPARE", "PREPARE", "COMMIT", "EXECUTE"]
    server: int | None
    """The sender, or None for this replica."""
    view: int | None
    at_ms: int
    height: int
    block_hash: bytes | None = None


class CheckpointView(msgspec.Struct, frozen=True):
    """A checkpoint that a quorum signed and that became this replica's stable checkpoint."""

    at_ms: int
    height: int
    block_hash: bytes
    state_root: bytes
    signers: tuple[int, ...]
    """Their server ids."""


class EvidenceView(msgspec.Struct, frozen=True):
    """Evidence that this replica holds (ledger.md 14)."""

    offence: int
    """A value of `wire.ledger.pbft.Offence`."""
    accused: int
    """The validator's index in the epoch of the offence."""
    proof: bytes
    """A canonically encoded `wire.ledger.pbft.Evidence`: two signed messages that the epoch's keys can verify."""
    server: int | None = None
    """The accused validator's server id; None if it is the index."""


class ConsensusCosts(msgspec.Struct, frozen=True):
    """What the consensus process has sent and received since its start."""

    pid: int = 0
    """Its process id, by which the API process reads its processor time and memory; 0 if it is simulated."""
    sent_bytes: int = 0
    received_bytes: int = 0
    messages: dict[str, int] = {}
    """The messages that the replica has sent, by the name of their class. A broadcast counts once for each peer."""


class ConsensusStatus(msgspec.Struct, frozen=True):
    """The state of this replica, including what it waits for. The REST API and the CLI turn it into sentences."""

    epoch: int
    view: int
    view_active: bool
    """False while the replica waits for the NEW_VIEW of `view`."""
    primary: int
    own_index: int
    validators: int
    quorum: int
    committed_height: int
    committed_hash: bytes
    executed_height: int
    header_time_ms: int
    """The time in the header of the newest committed and executed block."""
    stable_checkpoint: int
    pool_txs: int
    waiting: str
    """The `status` of one of `wire.reasons.CONSENSUS_WAITS`, such as IDLE or ORDERING."""
    waiting_since_ms: int
    """The duration of the wait so far, in milliseconds."""
    next_height: int
    votes: int
    """The number of votes for `next_height` in the phase that still lacks a quorum.

    During a view change, the number of validators that have asked for the new view.
    """
    timeout_ms: int
    """The current progress timeout, including backoff."""
    view_changes: int
    alarm: str | None
    """Why the replica has stopped voting for good, or None. If set, transactions are refused with ALARM."""
    voters: tuple[VoterView, ...]
    steps: tuple[ViewStep, ...] = ()
    """The most recent view changes since this process started, oldest first."""
    checkpoints: tuple[CheckpointView, ...] = ()
    """The most recent stable checkpoints since this process started, oldest first."""
    evidence: tuple[EvidenceView, ...] = ()
    prepared_height: int = 0
    """The height of the replica's highest prepare or commit certificate; 0 if it has none in this epoch."""
    is_follower: bool = False
    """Whether this node is no validator of any epoch."""
    linked: tuple[int, ...] | None = None
    """The ids of all servers that are connected, with or without a vote. None if only `voters` are known."""
    link_addresses: dict[int, str] = {}
    """The host:port of the validators of all epochs, by server id."""
    why_observing: str = ""
    """Why this validator has lost its vote, and what it waits for; empty if it has not."""
    last_batch: int = 0
    """The id of the newest batch that the ledger knows."""
    halt_trouble: Trouble | None = None
    """`alarm` as cause and fix."""
    used_tickets: tuple[Ticket, ...] = ()
    """The tickets of the restarts that a quorum has certified."""
    costs: ConsensusCosts = msgspec.field(default_factory=ConsensusCosts)


PeerHandler = Callable[[int, bytes], Awaitable[bytes]]
"""A callback in the API process. It takes the calling server's id and the request, and returns the answer."""


class Consensus(Protocol):
    async def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        """Submit a transaction to the pool. The caller must have verified its signature."""
        ...

    async def status(self) -> ConsensusStatus: ...

    async def phases(self, first: int, last: int) -> Sequence[PhaseMark]:
        """Return what the replica has recorded of these heights. It remembers only recent ones."""
        ...

    async def handover(self, epoch: int) -> Handover | None:
        """Return the proof of how `epoch` ended. The replica has it even if a snapshot let it skip that block."""
        ...

    async def store_history(self, blocks: Sequence[PastBlock]) -> None:
        """Add blocks to the store that a snapshot has let the replica skip. The caller must have checked them."""
        ...

    def heights(self) -> AsyncIterator[int]:
        """Yield the current height, then each height once it is executed and stored.

        A slow reader skips heights and gets only the newest.
        """
        ...

    async def call(self, server: int, request: bytes, timeout_ms: int) -> bytes:
        """Send a request to another node's API process and return its answer, which is at most 4 MiB.

        The request uses the authenticated link of the sync traffic class. Raises `wire.errors.Unavailable` if the node
        is unreachable, times out or refuses.
        """
        ...

    def serve(self, handler: PeerHandler) -> None:
        """Set the handler for requests from other nodes."""
        ...

    async def close(self) -> None: ...


@runtime_checkable
class Restartable(Protocol):
    """A consensus process as its operator sees it."""

    async def restart(self, ticket: Ticket) -> str:
        """Consent to a restart of the ledger (ledger.md 12). Return why the replica refuses, or "" if it does not."""
        ...
