"""What a replica remembers from one step to the next (ledger.md 5).

`ReplicaState` holds all of it, with the effects of the step that is running. The protocol itself is in the modules
beside this one: functions that take a ReplicaState, which they call `core`. After a crash `boot` rebuilds from the log
what must not be lost: the chain, the view, and what this replica has signed.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from edgora.ledger.blocks import ChainState, Known
from edgora.ledger.config import LedgerConfig, Recover, Signer
from edgora.ledger.effects import ALL, Answer, ClientTx, Effects, Fault, Send, SetTimer, Verify, VotingStatus
from edgora.ledger.executor import Executor
from edgora.ledger.pool import Admission, Entry, Pool, Selection
from edgora.ledger.quorum import CertificateCheck, VoteBook
from edgora.ledger.tree import FrozenState
from edgora.wire import pbft
from edgora.wire.application import Application
from edgora.wire.eip712 import Typed
from edgora.wire.ledger import Header, SignedTx
from edgora.wire.members import Handover, Member

__all__ = [
    "GUEST",
    "Accepted",
    "Base",
    "ChainState",
    "CheckpointState",
    "Core",
    "Fetch",
    "Known",
    "PeerState",
    "Proposal",
    "ReplicaState",
    "SnapshotFetch",
    "SyncState",
    "TimerState",
    "ViewState",
    "VotingStatus",
]


GUEST = 64
"""Numbers of peers from here on are of nodes that are no validators of this epoch. They have no say, but may ask."""


class Base(NamedTuple):
    """The block that a view builds on (ledger.md 10)."""

    view: int
    height: int
    hash: bytes
    is_tip: bool
    """Whether it is only prepared: then it must be the first proposal of the view. Otherwise it is committed."""


@dataclass(slots=True, eq=False)
class Proposal:
    """A PRE_PREPARE that waits to be accepted."""

    message: pbft.PrePrepare
    block_hash: bytes
    received_ms: int
    known: Known | None = None
    """The block, once its transactions are compared with its header."""
    token: int | None = None
    """Names the check of its transactions' signatures while that runs."""
    sound: bool = False
    """Whether these signatures are good."""


class Accepted(NamedTuple):
    """The block that we accepted at a height of the present view, and what we signed for it."""

    block_hash: bytes
    record: pbft.WalAccepted
    message: pbft.Prepare | pbft.PrePrepare
    at_ms: int


@dataclass(slots=True)
class ViewState:
    """The present view, and what we know of a change to the next one."""

    view: int = 0
    active: bool = True
    """False from our VIEW_CHANGE until the view's NEW_VIEW."""
    base: Base | None = None
    """None in view 0, which starts at the epoch's origin."""
    pending_base: Base | None = None
    """The base while it still has to be proposed again."""
    last_height: int = 0
    """The last block accepted in this view; before the first one, the block that it must build on."""
    last_hash: bytes = b""
    accepted: dict[int, Accepted] = field(default_factory=dict)
    commits: dict[int, tuple[pbft.WalTip, pbft.Commit, int]] = field(default_factory=dict)
    """Our COMMITs of this view by height, with the time at which each was first sent."""
    in_flight: set[bytes] = field(default_factory=set)
    """Transactions of the accepted blocks that are not committed. Nothing may depend on the order of this set."""
    proposals: dict[tuple[int, int], Proposal] = field(default_factory=dict)
    """By (view, height)."""
    new_view: pbft.NewView | None = None
    """The message that started this view."""
    entered_ms: int = 0
    own_change: pbft.ViewChange | None = None
    """Our VIEW_CHANGE to this view, while it is not active."""
    changes: dict[int, pbft.ViewChange] = field(default_factory=dict)
    """The highest good VIEW_CHANGE of each validator."""
    left_because: str = ""
    failures: int = 0
    """Views in a row that ended without a commit. Each doubles the timeout."""
    committed_here: bool = False
    heartbeats: int = 0
    """Heartbeats of the primary since anything was due."""
    selection: Selection | None = None
    """The next batch, if we are the primary."""
    batch_since: int | None = None
    proposed_ms: int = 0
    """When we last proposed a block."""
    filled: int = 0
    """How many transactions were in the last block of ours that had any."""
    filled_ms: int = 0
    """When we proposed that block."""


@dataclass(slots=True)
class CheckpointState:
    stable: pbft.CheckpointCertificate | None = None
    votes: dict[int, dict[int, pbft.CheckpointVote]] = field(default_factory=dict)
    """By height and signer."""
    own: pbft.CheckpointVote | None = None
    states: dict[int, tuple[Header, FrozenState]] = field(default_factory=dict)
    """The states of checkpoints from the stable one up, by height."""

    @property
    def stable_height(self) -> int:
        return 0 if self.stable is None else self.stable.body.height


@dataclass(slots=True)
class PeerState:
    status: pbft.Status | None = None
    heard_ms: int = 0
    repaired_ms: int = 0
    """When we last sent this peer what it lacks by its status."""
    new_view_ms: int = 0
    ahead_since: int | None = None
    """Since when it waits for a later view than ours."""
    followed: int = 0
    """How often we have left a view while it waited so."""
    contradicts: pbft.PrimaryVote | None = None
    """What a primary proposed to us where this peer voted for another block; the first such place."""
    shown_ms: int = 0
    """When we last showed it such a vote."""


class Fetch(NamedTuple):
    """A question to one peer that is not answered yet."""

    peer: int
    what: bytes | int
    """A block hash, or the first height."""
    deadline_ms: int


@dataclass(slots=True)
class SnapshotFetch:
    offer: pbft.SnapshotOffer
    buckets: dict[int, tuple[tuple[bytes, bytes], ...]] = field(default_factory=dict)


@dataclass(slots=True)
class SyncState:
    claimed: int = 0
    """The height that f + 1 peers claim to have."""
    behind_since: int | None = None
    wanted_since: int | None = None
    blocks: Fetch | None = None
    body: Fetch | None = None
    turn: int = 0
    """Grows with each question, so that all peers get their share of them."""
    snapshot: SnapshotFetch | None = None


@dataclass(slots=True)
class TimerState:
    armed: dict[str, int] = field(default_factory=dict)
    progress_since: int | None = None
    """Since when something is due and nothing was committed."""
    heartbeat_ms: int = 0
    """When the primary was last heard. If we are the primary: when we last spoke."""
    new_view_since: int | None = None
    """Since when a quorum asks for the view that we wait for."""
    rearmed_ms: int = 0
    """Time before this moment counts for no timeout, because we were paused or the clock was set."""
    overdue: dict[str, str] = field(default_factory=dict)
    """Timers that ran out, each with the reason to leave the view. While there is one, we suspect the primary."""
    told: bool = False
    """Whether the peers know that we suspect the primary."""
    suspicion: tuple[int, str] = (0, "")
    """Why we suspected this view's primary, and until when peers may count on that."""
    resent_ms: int = 0
    status_ms: int = 0


class ReplicaState:
    """One replica's memory. Its methods record effects, which `Replica.step` returns."""

    def __init__(self, config: LedgerConfig, signer: Signer, application: Application, recover: Recover) -> None:
        self.params = config.params
        self.application = application
        self.recover = recover
        self.check = CertificateCheck(config.domain, {config.epoch: config.validators}, recover)
        self.executor = Executor(application, config.validators, config.params, config.version)
        self.pool = Pool(config.params, self.executor)
        self.chain = ChainState(config.genesis, config.genesis.hash)
        self.checkpoints = CheckpointState()
        self.timers = TimerState()
        self.handovers: dict[int, Handover] = {}
        """How epochs ended, by number."""
        self.evidence: list[pbft.Evidence] = []
        self.voting_status = VotingStatus.VOTES if config.voting else VotingStatus.OBSERVES
        self.held: list[ClientTx] = []
        """Our own transactions while we do not know whether we may vote."""
        self.halted: str | None = None
        self.boot_nonce = 0
        self.booted = False
        self.gossip: list[bytes] = []
        """Hashes of the transactions that the next TX_GOSSIP carries."""
        self.gossiped_ms = 0
        self.wall = 0
        """The driver's clock. Block times are compared with it."""
        self.now = 0
        """A clock that never goes back. Timeouts use it."""
        self.shift = 0
        """now - wall: by how much the driver's clock was set back in all."""
        self.out = Effects()
        self._signer = signer
        self._met = set(range(config.n))
        """Server ids of all who were validators at some time or will be, as far as we know."""
        self._tokens = 0
        self.enter_epoch(config, Base(0, 0, config.genesis.hash, is_tip=False))

    def enter_epoch(self, config: LedgerConfig, origin: Base) -> None:
        """Begin an epoch that stands on this block. All that its validators say to each other begins anew."""
        self.config, self.origin = config, origin
        self.me = config.index
        self.n, self.f, self.q = config.n, config.f, config.q
        self.votes = VoteBook(config.epoch, config.validators, config.domain, self.recover, self.check)
        self.view = ViewState(last_height=origin.height, last_hash=origin.hash, entered_ms=self.now)
        self.peers = {i: PeerState() for i in range(config.n) if i != config.index}
        self.sync = SyncState()
        self.timers = TimerState(self.timers.armed, heartbeat_ms=self.now, rearmed_ms=self.now, status_ms=self.now)
        self.timers.status_ms -= self.params.status_interval_ms  # the others hear at once where we are
        self.verifying: dict[int, Proposal | tuple[int, tuple[tuple[SignedTx, bytes], ...]]] = {}
        """Signature checks that run, by token: of a proposal, or of (peer, its gossiped transactions with hashes)."""
        self._nodes = self.executor.members.servers
        self._indices = {node: index for index, node in enumerate(self._nodes)}

    # ---- who is who --------------------------------------------------------------------------------------------------

    def peer_of(self, node: int) -> int:
        """The index of a node that is a validator; GUEST + its number for another one that we have met; else -1."""
        return self._indices.get(node, GUEST + node if node in self._met else -1)

    def node_of(self, peer: int) -> int:
        return peer - GUEST if peer >= GUEST else self._nodes[peer]

    def meet(self, members: Sequence[Member]) -> None:
        """Links to these are wanted: they are validators of some epoch."""
        self._met.update(member.server for member in members)
        self.out.members.extend(members)

    def meet_named(self) -> None:
        """Meet those whom a quorum has approved."""
        if self.executor.members.named:
            self.meet(self.executor.members.named)
            self.executor.members.named = []

    @property
    def address(self) -> bytes:
        """Our own."""
        return self._signer.address

    @property
    def may_sign(self) -> bool:
        """False for an observer, for a node that is no validator, and for a replica that has stopped for good."""
        return self.voting_status is VotingStatus.VOTES and self.me >= 0 and self.halted is None

    @property
    def is_primary(self) -> bool:
        return self.config.primary(self.view.view) == self.me

    @property
    def timeout_ms(self) -> int:
        """How long something due may wait for a commit in this view (T)."""
        return min(self.params.timeout_ms << min(self.view.failures, 16), self.params.timeout_cap_ms)

    @property
    def fetch_deadline_ms(self) -> int:
        """Until when a question that is asked now may be answered."""
        return self.now + max(self.params.fetch_timeout_ms, 100)

    # ---- effects ----------------------------------------------------------------------------------------------------

    def sign(self, struct: Typed) -> bytes:
        assert self.may_sign
        return self._signer.sign(struct.digest(self.config.domain))

    def signed_by(self, index: int, struct: Typed, signature: bytes) -> bool:
        """Whether this validator signed the structure."""
        return self.recover(struct.digest(self.config.domain), signature) == self.config.validators[index]

    def verify(
        self, txs: Iterable[tuple[SignedTx, bytes]], work: Proposal | tuple[int, tuple[tuple[SignedTx, bytes], ...]]
    ) -> int:
        """Have the signatures of these transactions checked. The answer comes as `Verified` with this token."""
        self._tokens += 1
        self.verifying[self._tokens] = work
        items = tuple((signed.tx.sender, tx_hash, signed.signature) for signed, tx_hash in txs)
        self.out.verify.append(Verify(self._tokens, items))
        return self._tokens

    def persist(self, record: pbft.WalRecord, *, sync: bool = False) -> None:
        """Append to the log. With sync it is durable before anything that this step sends."""
        self.out.persist.append(record)
        self.out.sync = self.out.sync or sync

    def persist_links(self, headers: Sequence[Header]) -> None:
        for first in range(0, len(headers), pbft.MAX_ANSWER):
            self.persist(pbft.WalLinks(self.config.epoch, tuple(headers[first : first + pbft.MAX_ANSWER])))

    def send(self, dest: int, message: pbft.Message) -> None:
        self.out.send.append(Send(dest if dest == ALL else self.node_of(dest), message))

    def fault(self, peer: int, reason: str) -> None:
        self.out.faults.append(Fault(self.node_of(peer), reason))

    def tell_dropped(self, dropped: Iterable[tuple[Entry, Admission]]) -> None:
        """Tell our API which of its transactions left the pool without running, and why."""
        self.out.answers += [Answer(entry.hash, admitted=False, reason=why.name) for entry, why in dropped if entry.own]

    def halt(self, why: str) -> None:
        """Stop voting for good: our results are not those that a quorum certified."""
        if self.halted is None:
            self.halted = self.out.alarm = why

    def set_timer(self, name: str, deadline: int | None) -> None:
        """Arm or move a timer; None cancels it. The driver hears only of changes."""
        armed = self.timers.armed
        if armed.get(name) == deadline:
            return
        if deadline is None:
            del armed[name]
        else:
            armed[name] = deadline
        self._tell_timer(name)

    def _tell_timer(self, name: str) -> None:
        deadline = self.timers.armed.get(name)
        self.out.timers.append(SetTimer(name, None if deadline is None else deadline - self.shift))

    # ---- a step ------------------------------------------------------------------------------------------------------

    def turn(self, wall_ms: int) -> int:
        """Begin a step at this time of the driver's clock. Returns the time since the step before."""
        if wall_ms < self.wall:
            self.shift += self.wall - wall_ms
            for name in sorted(self.timers.armed):
                self._tell_timer(name)
        elapsed = wall_ms + self.shift - self.now if self.booted else 0
        self.wall, self.now = wall_ms, wall_ms + self.shift
        return elapsed

    def forget_below(self, height: int) -> None:
        """Drop what the present view holds of heights up to this one, and old votes."""
        view = self.view
        for old in [h for h in view.accepted if h <= height]:
            del view.accepted[old]
        for old in [h for h in view.commits if h <= height]:
            del view.commits[old]
        for key in [k for k in view.proposals if k[1] <= height]:
            del view.proposals[key]
        self.votes.prune(height - self.params.window, view.view - 1)


Core = ReplicaState  # released name
