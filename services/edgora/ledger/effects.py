"""The inputs and effects of the ledger core (ledger.md 1).

`Replica.step(now_ms, input)` returns `Effects`, which the driver must perform in this order. First it appends
`persist` to the log. If `sync` is set, it then makes everything up to this step durable. Only then does it store
`snapshot`, send, publish and answer.

The driver may cover many steps with one fsync and keep stepping meanwhile, but it must keep the order: the messages of
step k leave only when the records of all steps <= k are durable. After a failed or short write or a failed fsync it
must crash at once and never retry.

The driver is the code around the replica that owns the clock, the disk and the network.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import NamedTuple

import msgspec

from edgora.wire.ledger import pbft
from edgora.wire.ledger.application import Writes
from edgora.wire.ledger.blocks import Block, Certificate, Header, Receipt, SignedTx
from edgora.wire.ledger.members import EpochRecord, Member
from edgora.wire.ledger.restarts import Ticket

ALL = -1
"""Destination: every other validator."""


# ---- inputs ----------------------------------------------------------------------------------------------------------


class Recv(NamedTuple):
    """A message from an authenticated peer. `peer` is its server id; in the first epoch, also its validator index."""

    peer: int
    message: pbft.Message


class TimerFired(NamedTuple):
    """A timer that SetTimer armed has reached its deadline. One that fires early or twice does no harm."""

    name: str


class ClientTx(NamedTuple):
    """A transaction from our own API process, which has verified its signature."""

    tx: SignedTx
    hash: bytes


class Verified(NamedTuple):
    """The result of a `Verify`: whether each signature is valid."""

    token: int
    ok: tuple[bool, ...]


class Boot(NamedTuple):
    """The first input of a replica, given exactly once. `state` is what its disk holds, and is empty on a new one."""

    state: "DurableState"


class ContractSeen(NamedTuple):
    """The contract's epoch and last paid batch, read after the boot."""

    epoch: int = 0
    batch_id: int = 0
    is_known: bool = True
    """False if the chain could not be reached. Another such input may then follow."""


class Restart(NamedTuple):
    """The operator's consent to a restart of the ledger. `Effects.refusal` says if the replica does not take it."""

    ticket: Ticket


Input = Recv | TimerFired | ClientTx | Verified | Boot | ContractSeen | Restart


# ---- effects ---------------------------------------------------------------------------------------------------------


class Send(NamedTuple):
    """A message to send."""

    dest: int
    """The server id of the recipient, or ALL. In the first epoch a server id equals the validator's index."""
    message: pbft.Message


class SetTimer(NamedTuple):
    """Set, move or cancel the timer with this name."""

    name: str
    deadline_ms: int | None
    """The deadline, on the same clock as `now_ms`. None cancels the timer."""


class Verify(NamedTuple):
    """A request to verify signatures. The driver answers with a `Verified` that has the same token."""

    token: int
    items: tuple[tuple[bytes, bytes, bytes], ...]
    """(signer address, digest, signature)."""


class Executed(NamedTuple):
    """A committed and executed block. Blocks are reported in height order, each at most once per process.

    After a boot, the blocks above the snapshot are reported again. Heights that a state transfer skipped are never
    reported. A database should store its applied height with its data, and ignore blocks that it already has.
    """

    block: Block
    certificate: Certificate | None
    """This block's own commit certificate; None if we hold only the certificate of a later block."""
    receipts: tuple[Receipt, ...]
    events: tuple[msgspec.Struct, ...]
    state_root: bytes
    writes: Writes | None = None
    """The block's changes to the state."""


class Answer(NamedTuple):
    """The fate of a ClientTx: admitted to the pool, refused, or later dropped from it (EXPIRED, DUPLICATE).

    `reason` is the name of a `ledger.model.pool.Admission`.
    """

    hash: bytes
    admitted: bool
    reason: str


class SnapshotImage(NamedTuple):
    """The state at a stable checkpoint. It must be durable before the log records that it replaces are deleted."""

    header: Header
    """The header of the block whose execution produced this state."""
    state_root: bytes
    state: Mapping[bytes, bytes]
    installed: bool = False
    """True if the state came from peers. The application was then restored without executing the skipped blocks."""

    @property
    def height(self) -> int:
        return self.header.height

    @property
    def block_hash(self) -> bytes:
        return self.header.hash


class DurableState(NamedTuple):
    """The latest durable snapshot, all remaining log records in order, and the nonce of this boot."""

    snapshot: SnapshotImage | None
    records: tuple[pbft.WalRecord, ...]
    boot_nonce: int
    """Random at each boot, so that peers can notice two replicas that run with the same key."""
    log_is_complete: bool = True
    """Whether the log is known to hold everything this validator signed. False until it may first vote on this disk."""
    why_observing: str = ""
    """Why this disk is known to lack votes, such as an import. The replica then votes only from a later epoch on."""
    voting_epoch: int = 0
    """The last `Effects.voting_epoch`."""
    may_be_copy: bool = False
    """Whether to look for signs of a rollback before signing. Only a driver that knows its disk's past leaves it out."""
    awaits_contract: bool = False
    """Whether a `ContractSeen` is on its way."""


class VotingStatus(Enum):
    """Whether a replica votes, and if not why."""

    VOTES = auto()
    OBSERVES = auto()
    """The replica is configured not to vote."""
    UNKNOWN = auto()
    """The replica has no log, and is still finding out whether its key has voted before."""
    LOST_LOG = auto()
    """The replica's log may lack some of its votes. It observes until an epoch that began after its start."""
    CHECKING = auto()
    """The replica has a log, and is looking for signs that it is an old copy."""


class Fault(NamedTuple):
    """A report that a peer sent a message that no correct peer sends. The driver should penalize the peer's link."""

    peer: int
    reason: str


class ViewLeft(NamedTuple):
    """We stopped voting in `view` and asked for `wanted`."""

    view: int
    wanted: int
    primary: int
    """The server id of the primary of view `wanted`."""
    why: str


class ViewEntered(NamedTuple):
    """A view became active. This is also reported when a boot finds the view in the log."""

    view: int
    primary: int
    """The server id of its primary."""
    asked: tuple[int, ...]
    """The server ids of the validators whose VIEW_CHANGEs are in the view's NEW_VIEW."""


class Effects(msgspec.Struct):
    """The actions that one step requests from the driver. An empty field requests nothing."""

    persist: list[pbft.WalRecord] = []
    snapshot: SnapshotImage | None = None
    sync: bool = False
    """Whether the log must be durable before this step sends anything."""
    compacted: bool = False
    """This step's records together with the newest snapshot replace all earlier records: once this step is durable,
    older log segments (and older snapshots) may be deleted."""
    send: list[Send] = []
    executed: list[Executed] = []
    answers: list[Answer] = []
    timers: list[SetTimer] = []
    verify: list[Verify] = []
    faults: list[Fault] = []
    evidence: list[pbft.Evidence] = []
    """New evidence, for monitoring only. `persist` and `send` already cover logging and sending it."""
    views: list[ViewLeft | ViewEntered] = []
    """The views that this step left and entered, in order, for monitoring only."""
    stable: pbft.CheckpointCertificate | None = None
    """A checkpoint that became stable in this step, for monitoring only."""
    alarm: str | None = None
    """Why the replica stops voting for good, e.g. because its results differ from those that a quorum certified."""
    voting_status: VotingStatus | None = None
    """VOTES or LOST_LOG, if the replica has decided so. It must be durable before this step sends anything."""
    members: list[Member] = []
    """Validators of epochs after the first. The driver opens links to them."""
    newest_term: EpochRecord | None = None
    """The last epoch that execution has decided, if this step has changed it."""
    why_observing: str = ""
    """With LOST_LOG, the cause."""
    voting_epoch: int = 0
    """With VOTES, the first epoch of which the log holds all votes. A boot may still begin in an earlier one."""
    refusal: str = ""
    """Why the replica did not take a `Restart`."""
