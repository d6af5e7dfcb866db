"""Start a replica from its snapshot and its write-ahead log (ledger.md 12).

The snapshot provides the state and the head. The log provides what came later: blocks, certificates, the view, and
everything that this replica has signed. The replica resends its last votes exactly as logged instead of signing them
again, so a restart never makes it vote for two different blocks.

`core` is the replica's state, and `core.me` its validator index. The head is the last block committed and executed
here. The tip is our certificate with the highest (view, height). An epoch is the period with one set of validators, and
a handover proves how it ended.
"""

from edgora.ledger.agreement import chain, checkpoints, epochs, views
from edgora.ledger.agreement.normal_case import skip_committed
from edgora.ledger.agreement.proposing import build_pre_prepare
from edgora.ledger.effects import ALL, DurableState, SnapshotImage
from edgora.ledger.model.blocks import ChainState
from edgora.ledger.model.state import Accepted, ReplicaState, VotingStatus
from edgora.ledger.recovery.sync import own_status
from edgora.wire.errors import Broken
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Phase

__all__ = ["boot"]


class _LogReplay:
    """A replay of the log records of the current epoch.

    Blocks, certificates, checkpoints and evidence go straight into `core`. This object collects our own votes, our last
    VIEW_CHANGE and the last NEW_VIEW.
    """

    def __init__(self, core: ReplicaState, state: DurableState) -> None:
        self.accepted: dict[tuple[int, int], pbft.WalAccepted] = {}
        """Our PREPAREs, by (view, height)."""
        self.tips: dict[tuple[int, int], pbft.WalTip] = {}
        """Our tips, by (view, height). One that has a signature is also our COMMIT."""
        self.view_change: pbft.ViewChange | None = None
        self.new_view: pbft.NewView | None = None
        executed_height = core.chain.head.height
        persisted_before = len(core.out.persist)  # `persist`: the records that wait to be logged
        for record in state.records:
            outlives_epoch = isinstance(record, pbft.WalStable | pbft.WalEvidence)
            if record.epoch != core.config.epoch and not outlives_epoch:
                continue
            match record:
                case pbft.WalBlock(_, block):
                    if block.header.height > executed_height:
                        self._replay_block(core, record)
                case pbft.WalAccepted(_, view, height):
                    self.accepted[view, height] = record
                case pbft.WalTip(_, certificate):
                    self.tips[certificate.vote.rank] = record
                    core.chain.raise_tip(certificate)
                case pbft.WalView(_, change):
                    self.view_change = change
                case pbft.WalNewView(_, new_view):
                    self.new_view = new_view
                case pbft.WalLinks(_, headers):
                    core.chain.headers.update({h.hash: h for h in headers if h.height > executed_height})
                case pbft.WalCommit(_, certificate):
                    chain.learn_valid_certificate(core, certificate)
                case pbft.WalCheckpoint(_, body, signature):
                    core.checkpoints.own = pbft.CheckpointVote(core.config.epoch, body, signature)
                case pbft.WalStable(_, certificate):
                    if certificate.body.height <= executed_height:
                        core.checkpoints.stable = certificate
                case pbft.WalEvidence(_, evidence):
                    if evidence not in core.evidence:  # compacting the log writes evidence again
                        core.evidence.append(evidence)
        del core.out.persist[persisted_before:]  # the replay must not log the same records again

    @staticmethod
    def _replay_block(core: ReplicaState, record: pbft.WalBlock) -> None:
        block_hash = record.block.header.hash
        known = core.chain.known.get(block_hash) or chain.verify_body(core, record.block, block_hash)
        if known is None:
            raise Broken(f"the log holds a block of height {record.block.header.height} whose body is not its header's")
        known.logged = True
        if block_hash not in core.chain.known:
            core.chain.keep(known)


def boot(core: ReplicaState, state: DurableState) -> None:
    """Rebuild the state, execute the committed blocks, and resend our last messages."""
    core.booted = True
    if core.config.voting and not state.log_is_complete:
        core.voting_status = VotingStatus.UNKNOWN  # our key may have voted before: `first_start` finds out
    core.boot_nonce = state.boot_nonce
    core.view.entered_ms = core.timers.heartbeat_ms = core.timers.status_ms = core.timers.rearmed_ms = core.now
    if state.snapshot is not None:
        _restore_snapshot(core, state.snapshot)
    core.chain.wake_at = core.application.wake_at()
    for record in state.records:
        if isinstance(record, pbft.WalHandover):
            epochs.store_handover(core, record.handover)
    core.out.persist.clear()  # these handovers are in the log already
    epochs.advance_epoch(core)  # the snapshot may belong to a later epoch than the first
    while True:  # one replay per epoch, because the replayed blocks may end theirs
        log = _LogReplay(core, state)
        chain.advance_commits(core)
        if not epochs.advance_epoch(core):
            break
    _restore_view(core, log)
    if core.may_sign:
        _restore_votes(core, log)
        _resend_last_messages(core)
    core.send(ALL, own_status(core))


def _restore_snapshot(core: ReplicaState, image: SnapshotImage) -> None:
    core.executor.restore(image.header, dict(image.state), image.state_root)
    core.add_decided_members()
    header = image.header
    results_height = core.executor.last_receipts_height()
    core.chain = ChainState(header, image.block_hash, results_height=results_height, results_since=core.now)
    core.checkpoints.states[header.height] = (header, core.executor.freeze())


def _restore_view(core: ReplicaState, log: _LogReplay) -> None:
    """Return to the last view that we entered or asked for."""
    change, new_view = log.view_change, log.new_view
    if new_view is not None and (change is None or new_view.view >= change.body.new_view):
        views.enter(core, new_view)
    elif change is not None:
        view = core.view
        view.view = change.body.new_view
        view.active = False
        view.own_change = change
        view.changes[core.me] = change
        core.timers.resent_ms = core.now
    if core.view.view == 0 and core.view.active:  # view 0 has no NEW_VIEW: it starts where the epoch starts
        core.view.last_height, core.view.last_hash = core.origin.height, core.origin.hash


def _restore_votes(core: ReplicaState, log: _LogReplay) -> None:
    """Restore our votes of the current view from the log."""
    view = core.view
    for (vote_view, _), record in sorted(log.accepted.items()):
        known = core.chain.known.get(record.block_hash)
        if known is not None:
            known.accepted_view = vote_view
    if not view.active:
        return
    skip_committed(core)
    _restore_prepares(core, log)
    _restore_commits(core, log)
    for block_hash in chain.ancestry(core, view.last_hash):
        if block_hash in core.chain.known:
            view.in_flight.update(core.chain.known[block_hash].hashes)


def _restore_prepares(core: ReplicaState, log: _LogReplay) -> None:
    view, epoch = core.view, core.config.epoch
    for (vote_view, height), record in sorted(log.accepted.items()):
        if vote_view != view.view or height <= view.last_height:
            continue
        view.last_height, view.last_hash = height, record.block_hash
        view.pending_base = None
        if height <= core.chain.head.height:
            continue
        known = core.chain.known.get(record.block_hash)
        if known is None:
            raise Broken(f"the log names block {height} as accepted in view {vote_view} and does not hold it")
        message: pbft.Prepare | pbft.PrePrepare = (
            build_pre_prepare(core, known, record.signature)
            if core.is_primary
            else pbft.Prepare(epoch, vote_view, height, record.block_hash, record.signature)
        )
        view.accepted[height] = Accepted(record.block_hash, record, message, core.now)
        core.votes.cast(core.me, (Phase.PREPARE, vote_view, height), record.block_hash, record.signature, verified=True)


def _restore_commits(core: ReplicaState, log: _LogReplay) -> None:
    view, epoch = core.view, core.config.epoch
    for (vote_view, height), tip in sorted(log.tips.items()):
        if vote_view != view.view or height <= core.chain.head.height or tip.signature is None:
            continue
        commit = pbft.Commit(epoch, vote_view, height, tip.certificate.vote.block_hash, tip.signature)
        view.commits[height] = (tip, commit, core.now)
        core.votes.cast(core.me, (Phase.COMMIT, vote_view, height), commit.block_hash, tip.signature, verified=True)


def _resend_last_messages(core: ReplicaState) -> None:
    view = core.view
    for height in sorted(view.accepted):
        core.send(ALL, view.accepted[height].message)
    for height in sorted(view.commits):
        _, commit, _ = view.commits[height]
        core.send(ALL, commit)
    if view.own_change is not None:
        core.send(ALL, view.own_change)
    checkpoint_vote = core.checkpoints.own
    if checkpoint_vote is not None and checkpoint_vote.body.height > core.checkpoints.stable_height:
        core.send(ALL, checkpoint_vote)
        checkpoints.count_vote(core, core.me, checkpoint_vote)
