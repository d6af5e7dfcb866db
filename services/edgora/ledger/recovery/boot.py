"""Start a replica from its snapshot and its write-ahead log (ledger.md 12).

The snapshot provides the state and the head. The log provides what came later: blocks, certificates, the view, and
everything that this replica has signed. The replica resends its last votes exactly as logged instead of signing them
again, so a restart never makes it vote for two different blocks.

The head is the last block committed and executed here. The tip is our certificate with the highest (view, height). An
epoch is the period with one set of validators, and a handover proves how it ended.
"""

from edgora.ledger.agreement import chain, checkpoints, epochs, views
from edgora.ledger.agreement.normal_case import skip_committed
from edgora.ledger.agreement.proposing import build_pre_prepare
from edgora.ledger.effects import ALL, DurableState, SnapshotImage, VotingStatus
from edgora.ledger.model.blocks import ChainState
from edgora.ledger.model.state import Accepted, ReplicaState
from edgora.ledger.recovery import signs
from edgora.ledger.recovery.sync import own_status
from edgora.wire.errors import Broken
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Phase


class _LogReplay:
    """A replay of the log records of the current epoch.

    Blocks, certificates, checkpoints and evidence go straight into `replica`. This object collects our own votes, our last
    VIEW_CHANGE and the last NEW_VIEW.
    """

    def __init__(self, replica: ReplicaState, state: DurableState) -> None:
        self.accepted: dict[tuple[int, int], pbft.WalAccepted] = {}
        """Our PREPAREs, by (view, height)."""
        self.tips: dict[tuple[int, int], pbft.WalTip] = {}
        """Our tips, by (view, height). One that has a signature is also our COMMIT."""
        self.view_change: pbft.ViewChange | None = None
        self.new_view: pbft.NewView | None = None
        executed_height = replica.chain.head.height
        persisted_before = len(replica.out.persist)  # `persist`: the records that wait to be logged
        for record in state.records:
            outlives_epoch = isinstance(record, pbft.WalStable | pbft.WalEvidence)
            if record.epoch != replica.config.epoch and not outlives_epoch:
                continue
            match record:
                case pbft.WalBlock(_, block):
                    if block.header.height > executed_height:
                        self._replay_block(replica, record)
                case pbft.WalAccepted(_, view, height):
                    self.accepted[view, height] = record
                case pbft.WalTip(_, certificate):
                    self.tips[certificate.vote.rank] = record
                    replica.chain.raise_tip(certificate)
                case pbft.WalView(_, change):
                    self.view_change = change
                case pbft.WalNewView(_, new_view):
                    self.new_view = new_view
                case pbft.WalLinks(_, headers):
                    replica.chain.headers.update({h.hash: h for h in headers if h.height > executed_height})
                case pbft.WalCommit(_, certificate):
                    chain.learn_valid_certificate(replica, certificate)
                case pbft.WalCheckpoint(_, body, signature):
                    replica.checkpoints.own = pbft.CheckpointVote(replica.config.epoch, body, signature)
                case pbft.WalStable(_, certificate):
                    if certificate.body.height <= executed_height:
                        replica.checkpoints.stable = certificate
                case pbft.WalEvidence(_, evidence):
                    if evidence not in replica.evidence:  # compacting the log writes evidence again
                        replica.evidence.append(evidence)
        del replica.out.persist[persisted_before:]  # the replay must not log the same records again

    @staticmethod
    def _replay_block(replica: ReplicaState, record: pbft.WalBlock) -> None:
        block_hash = record.block.header.hash
        known = replica.chain.known.get(block_hash) or chain.verify_body(replica, record.block, block_hash)
        if known is None:
            raise Broken(f"the log holds a block of height {record.block.header.height} whose body is not its header's")
        known.logged = True
        if block_hash not in replica.chain.known:
            replica.chain.keep(known)


def boot(replica: ReplicaState, state: DurableState) -> None:
    """Rebuild the state, execute the committed blocks, and resend our last messages."""
    replica.booted, replica.booted_ms, replica.voting_epoch = True, replica.wall, state.voting_epoch
    if replica.config.voting and state.why_observing:
        replica.observe(state.why_observing)
    elif replica.config.voting and not state.log_is_complete:
        replica.voting_status = VotingStatus.UNKNOWN  # our key may have voted before: `first_start` finds out
    replica.boot_nonce = state.boot_nonce
    replica.view.entered_ms = replica.timers.heartbeat_ms = replica.timers.status_ms = replica.timers.rearmed_ms = (
        replica.now
    )
    if state.snapshot is not None:
        _restore_snapshot(replica, state.snapshot)
    replica.chain.wake_at = replica.application.wake_at()
    for record in state.records:
        if isinstance(record, pbft.WalHandover):
            epochs.store_handover(replica, record.handover)
    replica.out.persist.clear()  # these handovers are in the log already
    epochs.advance_epoch(replica)  # the snapshot may belong to a later epoch than the first
    while True:  # one replay per epoch, because the replayed blocks may end theirs
        log = _LogReplay(replica, state)
        chain.advance_commits(replica)
        if not epochs.advance_epoch(replica):
            break
    _restore_view(replica, log)
    if replica.may_sign:
        _restore_votes(replica, log)
        _resend_last_messages(replica)
    if replica.config.voting and state.may_be_copy:
        signs.begin_search(replica, state)
    replica.send(ALL, own_status(replica))


def _restore_snapshot(replica: ReplicaState, image: SnapshotImage) -> None:
    replica.executor.restore(image.header, dict(image.state), image.state_root)
    replica.add_decided_members()
    header = image.header
    results_height = replica.executor.last_receipts_height()
    replica.chain = ChainState(header, image.block_hash, results_height=results_height, results_since=replica.now)
    replica.checkpoints.states[header.height] = (header, replica.executor.freeze())


def _restore_view(replica: ReplicaState, log: _LogReplay) -> None:
    """Return to the last view that we entered or asked for."""
    change, new_view = log.view_change, log.new_view
    if new_view is not None and (change is None or new_view.view >= change.body.new_view):
        views.enter(replica, new_view)
    elif change is not None:
        view = replica.view
        view.view = change.body.new_view
        view.active = False
        view.own_change = change
        view.changes[replica.me] = change
        replica.timers.resent_ms = replica.now
    if replica.view.view == replica.origin.view and replica.view.active:  # the first view has no NEW_VIEW
        replica.view.last_height, replica.view.last_hash = replica.origin.height, replica.origin.hash


def _restore_votes(replica: ReplicaState, log: _LogReplay) -> None:
    """Restore our votes of the current view from the log."""
    view = replica.view
    for (vote_view, _), record in sorted(log.accepted.items()):
        known = replica.chain.known.get(record.block_hash)
        if known is not None:
            known.accepted_view = vote_view
    if not view.active:
        return
    skip_committed(replica)
    _restore_prepares(replica, log)
    _restore_commits(replica, log)
    for block_hash in chain.ancestry(replica, view.last_hash):
        if block_hash in replica.chain.known:
            view.in_flight.update(replica.chain.known[block_hash].hashes)


def _restore_prepares(replica: ReplicaState, log: _LogReplay) -> None:
    view, epoch = replica.view, replica.config.epoch
    for (vote_view, height), record in sorted(log.accepted.items()):
        if vote_view != view.view or height <= view.last_height:
            continue
        view.last_height, view.last_hash = height, record.block_hash
        view.pending_base = None
        if height <= replica.chain.head.height:
            continue
        known = replica.chain.known.get(record.block_hash)
        if known is None:
            raise Broken(f"the log names block {height} as accepted in view {vote_view} and does not hold it")
        message: pbft.Prepare | pbft.PrePrepare = (
            build_pre_prepare(replica, known, record.signature)
            if replica.is_primary
            else pbft.Prepare(epoch, vote_view, height, record.block_hash, record.signature)
        )
        view.accepted[height] = Accepted(record.block_hash, record, message, replica.now)
        replica.votes.cast(
            replica.me, (Phase.PREPARE, vote_view, height), record.block_hash, record.signature, verified=True
        )


def _restore_commits(replica: ReplicaState, log: _LogReplay) -> None:
    view, epoch = replica.view, replica.config.epoch
    for (vote_view, height), tip in sorted(log.tips.items()):
        if vote_view != view.view or height <= replica.chain.head.height or tip.signature is None:
            continue
        commit = pbft.Commit(epoch, vote_view, height, tip.certificate.vote.block_hash, tip.signature)
        view.commits[height] = (tip, commit, replica.now)
        replica.votes.cast(
            replica.me, (Phase.COMMIT, vote_view, height), commit.block_hash, tip.signature, verified=True
        )


def _resend_last_messages(replica: ReplicaState) -> None:
    view = replica.view
    for height in sorted(view.accepted):
        replica.send(ALL, view.accepted[height].message)
    for height in sorted(view.commits):
        _, commit, _ = view.commits[height]
        replica.send(ALL, commit)
    if view.own_change is not None:
        replica.send(ALL, view.own_change)
    checkpoint_vote = replica.checkpoints.own
    if checkpoint_vote is not None and checkpoint_vote.body.height > replica.checkpoints.stable_height:
        replica.send(ALL, checkpoint_vote)
        checkpoints.count_vote(replica, replica.me, checkpoint_vote)
