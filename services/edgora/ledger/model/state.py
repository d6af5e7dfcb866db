"""The state that a replica keeps between steps (ledger.md 5).

`ReplicaState` holds all of this state, and collects the effects of the current step. The protocol is implemented in the
sibling modules, as functions that take a ReplicaState. After a crash, `boot` rebuilds the durable part from the log:
the chain, the view, and everything that this replica has signed. The driver is the code around the replica that feeds
it inputs and performs its effects.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from edgora.ledger.config import LedgerConfig, Recover, Signer
from edgora.ledger.effects import ALL, Answer, ClientTx, Effects, Fault, Send, SetTimer, Verify, VotingStatus
from edgora.ledger.execution.executor import Executor
from edgora.ledger.execution.state_tree import FrozenState
from edgora.ledger.model.blocks import ChainState, KnownBlock
from edgora.ledger.model.pool import Admission, Entry, Pool, Selection
from edgora.ledger.model.quorum import CertificateCheck, ReceivedVote, VoteBook
from edgora.ledger.model.rollbacks import Attempt, HighestItems, Rank, ReturnRequest, Search, place_of
from edgora.wire.encoding.eip712 import Typed
from edgora.wire.ledger import pbft
from edgora.wire.ledger.application import Application, OnChain, TellsUrgency
from edgora.wire.ledger.blocks import CheckpointBody, Header, SignedTx, Tx, Vote
from edgora.wire.ledger.members import Handover, Member
from edgora.wire.ledger.restarts import checkpoint_epoch
from edgora.wire.troubles import Trouble

__all__ = [
    "GUEST_OFFSET",
    "Accepted",
    "Base",
    "CheckpointState",
    "Fetch",
    "KnownBlock",
    "PeerState",
    "Proposal",
    "ReplicaState",
    "SnapshotFetch",
    "SyncState",
    "TimerState",
    "ViewState",
]

GUEST_OFFSET = 64
"""A node that is not a validator of this epoch has the peer number GUEST_OFFSET + server id. It may fetch, not vote."""


class Base(NamedTuple):
    """The block that a view builds on (ledger.md 10)."""

    view: int
    height: int
    hash: bytes
    is_tip: bool
    """True if the block is only prepared, and so must be the view's first proposal. False if it is committed."""


@dataclass(slots=True, eq=False)
class Proposal:
    """A PRE_PREPARE that waits to be accepted."""

    message: pbft.PrePrepare
    block_hash: bytes
    received_ms: int
    known: KnownBlock | None = None
    """The block, once its transactions have been checked against its header."""
    token: int | None = None
    """The token of the pending signature check of the block's transactions, if there is one."""
    sound: bool = False
    """Whether all transaction signatures are known to be valid."""


class Accepted(NamedTuple):
    """The block that we accepted at one height of the current view, with our log record and our signed message."""

    block_hash: bytes
    record: pbft.WalAccepted
    message: pbft.Prepare | pbft.PrePrepare
    at_ms: int


@dataclass(slots=True)
class ViewState:
    """The current view, and the progress of any view change."""

    view: int = 0
    active: bool = True
    """False from our VIEW_CHANGE until the view's NEW_VIEW."""
    base: Base | None = None
    """None in the first view, which starts at the epoch's origin."""
    pending_base: Base | None = None
    """The base while it still has to be proposed again."""
    last_height: int = 0
    """The height of the last block accepted in this view. Initially, the height of the first proposal's parent."""
    last_hash: bytes = b""
    accepted: dict[int, Accepted] = field(default_factory=dict)
    commits: dict[int, tuple[pbft.WalTip, pbft.Commit, int]] = field(default_factory=dict)
    """Our COMMITs of this view by height, each with its log record and the time at which it was first sent."""
    in_flight: set[bytes] = field(default_factory=set)
    """The transaction hashes of accepted but uncommitted blocks. Nothing may depend on the order of this set."""
    proposals: dict[tuple[int, int], Proposal] = field(default_factory=dict)
    """The received proposals, by (view, height)."""
    new_view: pbft.NewView | None = None
    """The message that started this view."""
    entered_ms: int = 0
    own_change: pbft.ViewChange | None = None
    """Our VIEW_CHANGE for this view, until the view becomes active."""
    changes: dict[int, pbft.ViewChange] = field(default_factory=dict)
    """Each validator's valid VIEW_CHANGE with the highest view."""
    left_because: str = ""  # why we left the previous view; empty once this one is active
    failures: int = 0
    """The number of consecutive views that ended without a commit. Each one doubles the timeout."""
    committed_here: bool = False
    """Whether a block was committed while this view was active."""
    heartbeats: int = 0
    """The number of consecutive heartbeats of the primary during which no work was pending."""
    selection: Selection | None = None
    """The next batch, if we are the primary."""
    batch_since: int | None = None
    """When the next batch got its first transaction; None while it is empty."""
    proposed_ms: int = 0
    """When we last proposed a block."""
    last_batch_size: int = 0
    """The number of transactions other than DRAWs in the last non-empty block that we proposed, up to two."""
    last_batch_ms: int = 0
    """When we last proposed a non-empty block."""
    busy_until_ms: int = 0
    """Until when the load counts as heavy, however small the blocks are."""


@dataclass(slots=True)
class CheckpointState:
    stable: pbft.CheckpointCertificate | None = None
    votes: dict[int, dict[int, pbft.CheckpointVote]] = field(default_factory=dict)
    """The CHECKPOINT votes, by height and then by signer."""
    own: pbft.CheckpointVote | None = None
    states: dict[int, tuple[Header, FrozenState]] = field(default_factory=dict)
    """The header and state of the stable checkpoint and of all later ones, by height."""

    @property
    def stable_height(self) -> int:
        return 0 if self.stable is None else self.stable.body.height


@dataclass(slots=True)
class PeerState:
    status: pbft.Status | None = None
    heard_ms: int = 0  # when `status` arrived
    repaired_ms: int = 0
    """When we last sent this peer messages that its STATUS showed to be missing."""
    new_view_ms: int = 0
    """When we last answered this peer's VIEW_CHANGE with our NEW_VIEW."""
    ahead_since: int | None = None
    """When the peer began to wait for a later view than ours; None if it is not waiting."""
    times_followed: int = 0
    """How often we have left a view while this peer was waiting for a later one."""
    primary_vote: pbft.PrimaryVote | None = None
    """The primary's vote at the earliest (view, height) where this peer voted against the proposal that we received."""
    primary_vote_ms: int = 0
    """When we last sent this peer a PRIMARY_VOTE."""


class Fetch(NamedTuple):
    """A pending request to one peer."""

    peer: int
    what: bytes | int
    """The hash of the requested block, or the requested height."""
    deadline_ms: int


@dataclass(slots=True)
class SnapshotFetch:
    offer: pbft.SnapshotOffer
    buckets: dict[int, tuple[tuple[bytes, bytes], ...]] = field(default_factory=dict)
    """The (key, value) pairs received so far, by bucket (leaf) of the state tree."""


@dataclass(slots=True)
class SyncState:
    claimed: int = 0
    """The highest height that at least f + 1 peers claim to have committed."""
    behind_since: int | None = None
    """When we noticed that committed blocks are missing; None if none are."""
    wanted_since: int | None = None
    """When we last requested a block by its hash, while one is missing."""
    blocks: Fetch | None = None  # the pending request for a range of blocks, or for a chunk of a snapshot
    body: Fetch | None = None  # the pending request for one block by its hash
    turn: int = 0
    """The round-robin counter that spreads requests over the peers."""
    snapshot: SnapshotFetch | None = None
    in_later_epoch: set[int] = field(default_factory=set)
    """The servers whose STATUS has named a later epoch than ours."""


@dataclass(slots=True)
class TimerState:
    armed: dict[str, int] = field(default_factory=dict)  # the deadline of each running timer, by name
    progress_since: int | None = None
    """When the current wait for a commit began; None while no work is pending."""
    heartbeat_ms: int = 0
    """When we last heard from the primary. On the primary: when it last broadcast a proposal or STATUS."""
    new_view_since: int | None = None
    """When we first saw a quorum of VIEW_CHANGEs for the view that we are waiting for."""
    rearmed_ms: int = 0
    """When the timeouts last restarted, as after a pause or a clock jump. Earlier time counts for no timeout."""
    overdue: dict[str, str] = field(default_factory=dict)
    """The expired timers, each with a reason to leave the view. We suspect the primary while there are any."""
    told: bool = False
    """Whether we have announced our suspicion of the primary in a STATUS."""
    suspicion: tuple[int, str] = (0, "")
    """(deadline, reason) of our last suspicion in this view. Peers may rely on the suspicion until the deadline."""
    resent_ms: int = 0  # when we last broadcast our VIEW_CHANGE
    status_ms: int = 0  # when we last broadcast the periodic STATUS


class ReplicaState:
    """The state of one replica. Its methods record effects, which `Replica.step` returns."""

    def __init__(self, config: LedgerConfig, signer: Signer, application: Application, recover: Recover) -> None:
        self.params = config.params
        self.application = application
        self.urgency = application if isinstance(application, TellsUrgency) else None
        self.on_chain = application if isinstance(application, OnChain) else None
        self.recover = recover
        self.check = CertificateCheck(config.domain, {config.epoch: config.validators}, recover)
        self.executor = Executor(application, config.validators, config.params, config.version)
        self.pool = Pool(config.params, self.executor)
        self.chain = ChainState(config.genesis, config.genesis.hash)
        self.checkpoints = CheckpointState()
        self.timers = TimerState()
        self.handovers: dict[int, Handover] = {}
        """For each finished epoch, by its number: the proof of how it ended and of who validates next."""
        self.evidence: list[pbft.Evidence] = []
        self.voting_status = VotingStatus.VOTES if config.voting else VotingStatus.OBSERVES
        self.why_observing = ""
        self.voting_epoch = 0
        """The first epoch of which the log holds all our votes. We sign in no earlier one."""
        self.signed_ranks: dict[str, Rank] = {}
        """For each kind of item, the rank above which we have signed none, unless the disk was rolled back."""
        self.peers_items = HighestItems()
        self.search: Search | None = None
        self.return_request = ReturnRequest()
        self.attempt: Attempt | None = None
        self.held_txs: list[ClientTx] = []
        """Transactions of our own key, held back until we know whether we may vote."""
        self.halted: str | None = None  # why we stopped voting for good, if we did
        self.halt_trouble: Trouble | None = None  # the same as cause and fix
        self.boot_nonce = 0  # random at each boot and sent in STATUS, so that peers can notice a copied key
        self.booted = False
        self.booted_ms = 0  # on the wall clock
        self.gossip: list[bytes] = []  # the hashes of the transactions that the next TX_GOSSIP carries
        self.gossiped_ms = 0
        self.wall = 0  # the driver's wall clock, in ms; block timestamps are compared with it
        self.now = 0  # a monotonic clock, in ms, for timeouts
        self.shift = 0  # `now - wall`: the total time by which the driver's clock has been set back
        self.out = Effects()  # the effects of the current step
        self._signer = signer
        self._last_token = 0
        self.enter_epoch(config, Base(view=0, height=0, hash=config.genesis.hash, is_tip=False))

    def enter_epoch(self, config: LedgerConfig, origin: Base) -> None:
        """Begin an epoch on top of block `origin`. Reset all votes, views, peer states and timeouts."""
        self.config, self.origin = config, origin
        self.me = config.index  # our validator index; -1 if we are not a validator of this epoch
        self.n, self.f, self.q = config.n, config.f, config.q  # validators, tolerated faulty ones, quorum
        self.votes = VoteBook(config.epoch, config.validators, config.domain, self.recover, self.check)
        self.primary_votes: dict[tuple[int, int], ReceivedVote] = {}
        """The signatures on the latest proposals, by (view, height), oldest first. They outlast `votes` (`evidence`)."""
        self.view = ViewState(origin.view, last_height=origin.height, last_hash=origin.hash, entered_ms=self.now)
        self.peers = {i: PeerState() for i in range(config.n) if i != config.index}
        self.sync = SyncState()
        self.timers = TimerState(self.timers.armed, heartbeat_ms=self.now, rearmed_ms=self.now, status_ms=self.now)
        self.timers.status_ms -= self.params.status_interval_ms  # send a STATUS at once
        self.verifying: dict[int, Proposal | tuple[int, tuple[tuple[SignedTx, bytes], ...]]] = {}
        """The pending signature checks, by token. Each is for a proposal, or for gossip: (peer, (tx, hash) pairs)."""
        self._server_ids = self.executor.members.server_ids
        self._indices = {server_id: index for index, server_id in enumerate(self._server_ids)}

    # ---- identities --------------------------------------------------------------------------------------------------

    def peer_number_of(self, server_id: int) -> int:
        """Convert a server id to a peer number: the validator index, or else GUEST_OFFSET + id."""
        return self._indices.get(server_id, GUEST_OFFSET + server_id)

    def server_id_of(self, peer: int) -> int:
        return peer - GUEST_OFFSET if peer >= GUEST_OFFSET else self._server_ids[peer]

    def add_members(self, members: Sequence[Member]) -> None:
        """Ask the driver for links to validators of any epoch."""
        self.out.members.extend(members)

    def add_decided_members(self) -> None:
        """Call `add_members` for the members of validator sets that were decided since the last call."""
        if self.executor.members.newly_decided:
            self.add_members(self.executor.members.newly_decided)
            self.executor.members.newly_decided = []
            self.out.newest_term = self.executor.members.next_term or self.executor.members.term

    @property
    def address(self) -> bytes:
        """This replica's address."""
        return self._signer.address

    @property
    def may_sign(self) -> bool:
        """Whether we may vote. False for an observer, a node that is not a validator, and a halted replica."""
        is_validator = self.me >= 0 and self.config.epoch >= self.voting_epoch
        return self.voting_status is VotingStatus.VOTES and is_validator and self.halted is None

    @property
    def is_searching(self) -> bool:
        """Whether this validator still waits for signs of a rollback."""
        return self.search is not None and self.search.is_waiting and self.me >= 0

    def may_commit(self, height: int, block_hash: bytes = b"") -> bool:
        """Whether we may go on to this block. A faulty peer can offer blocks that a restart drops, or has dropped."""
        if (attempt := self.attempt) is None:
            return not self.is_searching
        return height <= attempt.ticket.height or (
            attempt.commit is not None and attempt.commit.block_hash == block_hash
        )

    @property
    def checkpoint_epoch(self) -> int:
        """What the CHECKPOINTs of this epoch name as their epoch."""
        return checkpoint_epoch(self.config.epoch, self.origin.view)

    @property
    def is_primary(self) -> bool:
        return self.config.primary(self.view.view) == self.me

    @property
    def timeout_ms(self) -> int:
        """T: how long pending work may wait for a commit in this view."""
        failures, cap_ms = self.view.failures, self.params.timeout_cap_ms
        timeout_ms = self.params.timeout_ms << (failures if failures < 16 else 16)  # 16 only keeps the number small
        return timeout_ms if timeout_ms < cap_ms else cap_ms

    @property
    def fetch_deadline_ms(self) -> int:
        """The deadline for a request that is sent now."""
        return self.now + max(self.params.fetch_timeout_ms, 100)

    # ---- effects ----------------------------------------------------------------------------------------------------

    def sign(self, struct: Typed) -> bytes:
        assert self.may_sign
        if isinstance(struct, (Vote, pbft.ViewChangeBody, CheckpointBody)):
            self.note_signed(*place_of(struct))
        return self._signer.sign(struct.digest(self.config.domain))

    def sign_as_observer(self, struct: Tx | Vote) -> bytes:
        """Sign what cannot contradict a lost vote: a transaction, or the COMMIT of a restart."""
        return self._signer.sign(struct.digest(self.config.domain))

    def note_signed(self, kind: str, rank: Rank) -> None:
        if rank > self.signed_ranks.get(kind, ()):
            self.signed_ranks[kind] = rank

    def observe(self, why: str) -> None:
        """Stop signing until an epoch that begins after this start, and have the driver record that."""
        self.voting_status = self.out.voting_status = VotingStatus.LOST_LOG
        self.why_observing = self.out.why_observing = self.why_observing or why

    def signed_by(self, index: int, struct: Typed, signature: bytes) -> bool:
        """Whether this validator signed the structure."""
        return self.recover(struct.digest(self.config.domain), signature) == self.config.validators[index]

    def request_verification(
        self, txs: Iterable[tuple[SignedTx, bytes]], work: Proposal | tuple[int, tuple[tuple[SignedTx, bytes], ...]]
    ) -> int:
        """Request a signature check of these transactions. Return the token that the `Verified` input will carry."""
        self._last_token += 1
        self.verifying[self._last_token] = work
        items = tuple((signed.tx.sender, tx_hash, signed.signature) for signed, tx_hash in txs)
        self.out.verify.append(Verify(self._last_token, items))
        return self._last_token

    def persist(self, record: pbft.WalRecord, *, sync: bool = False) -> None:
        """Append a record to the log. With `sync`, the record is durable before this step sends anything."""
        self.out.persist.append(record)
        self.out.sync = self.out.sync or sync

    def persist_links(self, headers: Sequence[Header]) -> None:
        """Log the headers that link the last committed block to a certificate above it."""
        for start in range(0, len(headers), pbft.MAX_ANSWER):
            self.persist(pbft.WalLinks(self.config.epoch, tuple(headers[start : start + pbft.MAX_ANSWER])))

    def send(self, dest: int, message: pbft.Message) -> None:
        self.out.send.append(Send(dest if dest == ALL else self.server_id_of(dest), message))

    def fault(self, peer: int, reason: str) -> None:
        self.out.faults.append(Fault(self.server_id_of(peer), reason))

    def report_dropped(self, dropped: Iterable[tuple[Entry, Admission]]) -> None:
        """Tell our API which of its transactions left the pool without running, and why."""
        self.out.answers += [
            Answer(entry.hash, admitted=False, reason=admission.name) for entry, admission in dropped if entry.own
        ]

    def halt(self, why: str, fix: str = "") -> None:
        """Stop voting for good and raise an alarm, because we have diverged or the chain has forked."""
        if self.halted is None:
            self.halt_trouble = Trouble(why, fix)
            self.halted = self.out.alarm = str(self.halt_trouble)

    def set_timer(self, name: str, deadline: int | None) -> None:
        """Arm or move a timer; None cancels it. Only a change produces a `SetTimer` effect."""
        armed = self.timers.armed
        if armed.get(name) == deadline:
            return
        if deadline is None:
            del armed[name]
        else:
            armed[name] = deadline
        self._emit_timer(name)

    def _emit_timer(self, name: str) -> None:
        deadline = self.timers.armed.get(name)
        self.out.timers.append(SetTimer(name, None if deadline is None else deadline - self.shift))

    # ---- a step ------------------------------------------------------------------------------------------------------

    def set_clocks(self, wall_ms: int) -> int:
        """Set the clocks at the start of a step. Return the ms since the previous step."""
        if wall_ms < self.wall:  # the clock was set back, so the driver needs new deadlines
            self.shift += self.wall - wall_ms
            for name in sorted(self.timers.armed):
                self._emit_timer(name)
        elapsed = wall_ms + self.shift - self.now if self.booted else 0
        self.wall, self.now = wall_ms, wall_ms + self.shift
        return elapsed

    def forget_up_to(self, height: int) -> None:
        """Drop the view's proposals and own votes up to and including this height, and prune the vote book."""
        view = self.view
        for old_height in [h for h in view.accepted if h <= height]:
            del view.accepted[old_height]
        for old_height in [h for h in view.commits if h <= height]:
            del view.commits[old_height]
        for key in [(v, h) for v, h in view.proposals if h <= height]:
            del view.proposals[key]
        self.votes.prune(height - self.params.window, view.view - 1)
