"""Checkpoints and garbage collection (ledger.md 9; PBFT 4.3).

At each multiple of the checkpoint interval K, a replica freezes its state and broadcasts a signed CHECKPOINT. The
checkpoint is stable once a quorum has signed the same state.

The replica then stores that state as a snapshot, drops older states, votes and blocks, and compacts its log: it appends
all records that are still needed once more, so that they and the snapshot replace all earlier records.

No snapshot is stored before it is stable. A replica that restarted from one could neither prove it to a peer that lags
nor send the blocks below it, and the missing signature may be that very peer's. Until then the log holds the blocks.

`replica.out` collects the effects that the caller performs after this step. The head is the last block committed and
executed here. The tip is our certificate with the highest (view, height).
"""

from edgora.ledger.agreement import evidence
from edgora.ledger.effects import ALL, SnapshotImage
from edgora.ledger.model.quorum import certify_checkpoint
from edgora.ledger.model.state import ReplicaState
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import CheckpointBody, Phase
from edgora.wire.ledger.restarts import is_restart

_MAX_VOTES_PER_SIGNER = 4
"""How many votes for checkpoints that are not yet stable are kept per signer. The highest ones are kept."""


def take(replica: ReplicaState) -> None:
    """Freeze the state at the head. If we may vote, sign and broadcast the CHECKPOINT."""
    header = replica.chain.head
    frozen = replica.executor.freeze()
    replica.checkpoints.states[header.height] = (header, frozen)
    if is_restart(header):
        return  # the dropped blocks may have had a checkpoint at that height, and any votes here are for theirs
    if not replica.may_sign:
        _stabilize_on_quorum(replica, header.height)
        return
    body = CheckpointBody(replica.checkpoint_epoch, header.height, replica.chain.head_hash, frozen.root)
    count_vote(replica, replica.me, vote_for(replica, body))


def vote_for_missed(replica: ReplicaState) -> None:
    """Sign this epoch's newest unstable checkpoint, if we took it while we could not sign."""
    state = replica.checkpoints
    height = max(state.states, default=0)
    is_signed = state.own is not None and state.own.body.height >= height
    if replica.may_sign and height > max(state.stable_height, replica.origin.height) and not is_signed:
        header, frozen = state.states[height]
        body = CheckpointBody(replica.checkpoint_epoch, height, header.hash, frozen.root)
        count_vote(replica, replica.me, vote_for(replica, body))


def vote_for(replica: ReplicaState, body: CheckpointBody) -> pbft.CheckpointVote:
    """Sign, log and broadcast our CHECKPOINT."""
    vote = pbft.CheckpointVote(replica.config.epoch, body, replica.sign(body))
    replica.checkpoints.own = vote
    replica.persist(pbft.WalCheckpoint(replica.config.epoch, body, vote.signature), sync=True)
    replica.send(ALL, vote)
    return vote


def on_checkpoint(replica: ReplicaState, peer: int, vote: pbft.CheckpointVote) -> None:
    """Verify and count a peer's CHECKPOINT."""
    body, state = vote.body, replica.checkpoints
    is_checkpoint = body.height % replica.params.checkpoint_interval == 0
    if body.epoch != replica.checkpoint_epoch or not is_checkpoint or body.height <= state.stable_height:
        return
    earlier = state.votes.get(body.height, {}).get(peer)
    if earlier is not None and earlier.body == body:
        return
    if not replica.signed_by(peer, body, vote.signature):
        replica.fault(peer, "CHECKPOINT with a bad signature")
        return
    if earlier is not None:
        evidence.report_double_checkpoint(replica, peer, earlier, vote)
        return
    count_vote(replica, peer, vote)


def count_vote(replica: ReplicaState, signer: int, vote: pbft.CheckpointVote) -> None:
    """Store a verified vote, and check whether its checkpoint is now stable."""
    state, height = replica.checkpoints, vote.body.height
    state.votes.setdefault(height, {})[signer] = vote
    signer_heights = sorted(h for h, votes in state.votes.items() if signer in votes)
    for old_height in signer_heights[:-_MAX_VOTES_PER_SIGNER]:
        del state.votes[old_height][signer]
        if not state.votes[old_height]:
            del state.votes[old_height]
    _stabilize_on_quorum(replica, height)


def _stabilize_on_quorum(replica: ReplicaState, height: int) -> None:
    """Make the checkpoint of this height stable if a quorum votes for the same state."""
    votes = replica.checkpoints.votes.get(height, {})
    for body in dict.fromkeys(vote.body for vote in votes.values()):  # each body once, in a fixed order
        signatures = [(signer, vote.signature) for signer, vote in votes.items() if vote.body == body]
        if len(signatures) >= replica.q:
            certificate = certify_checkpoint(body, signatures, replica.q)
            replica.check.trust(certificate)  # its signatures are verified, so cache it as valid
            make_stable(replica, certificate)
            return


def make_stable(replica: ReplicaState, certificate: pbft.CheckpointCertificate) -> None:
    """Make a certified checkpoint our stable one, if we have executed its height."""
    state, body = replica.checkpoints, certificate.body
    if body.height <= state.stable_height:
        return
    snapshot = state.states.get(body.height)
    if snapshot is None:
        return  # the votes stay until we execute that height, or until a snapshot brings the certificate
    header, frozen = snapshot
    if (header.hash, frozen.root) != (body.block_hash, body.state_root):
        replica.halt(f"a quorum certified another state at height {body.height} than ours")
        return
    state.stable = replica.out.stable = certificate
    replica.out.snapshot = SnapshotImage(header, frozen.root, frozen.merged())
    for height in [h for h in state.states if h < body.height]:
        del state.states[height]
    for height in [h for h in state.votes if h <= body.height]:
        del state.votes[height]
    drop_old_blocks(replica)
    compact(replica)


def drop_old_blocks(replica: ReplicaState) -> None:
    """Drop committed blocks below the stable checkpoint from memory.

    Blocks of the last checkpoint interval stay for lagging peers, as far as `Params.retained_octets` allows. The
    checkpoint's own block always stays, because a snapshot offer needs its certificate.
    """
    chain, stable_height = replica.chain, replica.checkpoints.stable_height
    floor = stable_height - replica.params.checkpoint_interval
    for height in sorted(chain.committed):
        stays_for_peers = height > floor and chain.retained_octets <= replica.params.retained_octets
        if height >= stable_height or stays_for_peers:
            break
        known = chain.known.pop(chain.committed.pop(height))
        chain.certificates.pop(height, None)
        chain.retained_octets -= known.octets


def compact(replica: ReplicaState) -> None:
    """Log again everything that must survive a crash, so that all earlier records can be deleted."""
    chain, view, epoch = replica.chain, replica.view, replica.config.epoch
    stable = replica.checkpoints.stable
    if stable is not None:
        replica.persist(pbft.WalStable(epoch, stable))
    checkpoint_vote = replica.checkpoints.own
    if checkpoint_vote is not None:
        replica.persist(pbft.WalCheckpoint(epoch, checkpoint_vote.body, checkpoint_vote.signature))
    for ended_epoch in sorted(replica.handovers):
        replica.persist(pbft.WalHandover(epoch, replica.handovers[ended_epoch]))
    for item in replica.evidence:
        replica.persist(pbft.WalEvidence(epoch, item))
    if view.new_view is not None:
        replica.persist(pbft.WalNewView(epoch, view.new_view))
    if view.own_change is not None:
        replica.persist(pbft.WalView(epoch, view.own_change))
    stable_height = replica.checkpoints.stable_height
    logged = [k for k in chain.known.values() if k.logged and k.header.height > stable_height]
    for known in sorted(logged, key=lambda k: (k.header.height, k.hash)):
        replica.persist(pbft.WalBlock(epoch, known.block))
    # The commit certificates: those that prove the checkpoint and the later blocks to peers, those above the head, the
    # one that committed the head, and the highest.
    certificates = {h: c for h, c in chain.certificates.items() if h >= stable_height and c.vote.epoch == epoch}
    certificates |= {c.vote.height: c for c in (*chain.heard.values(), chain.proof, chain.best) if c is not None}
    for height in sorted(certificates):
        replica.persist(pbft.WalCommit(epoch, certificates[height]))
    # `chain.headers` holds the headers above the head whose transactions we lack.
    by_height = sorted(chain.headers, key=lambda block_hash: (chain.headers[block_hash].height, block_hash))
    replica.persist_links([chain.headers[block_hash] for block_hash in by_height])
    for height in sorted(view.accepted):
        replica.persist(view.accepted[height].record)
    _log_tips(replica)
    replica.out.sync = True
    replica.out.compacted = True


def _log_tips(replica: ReplicaState) -> None:
    """Log our COMMITs of this view with their prepare certificates, and an uncommitted tip that is not among them."""
    chain, tip = replica.chain, replica.chain.tip
    commit_records = {height: record for height, (record, _, _) in replica.view.commits.items()}
    if tip is not None and tip.vote.phase == Phase.PREPARE and tip.vote.height > chain.best_height:
        record = commit_records.get(tip.vote.height)
        if record is None or record.certificate != tip:
            replica.persist(pbft.WalTip(replica.config.epoch, tip, signature=None))
    for height in sorted(commit_records):
        replica.persist(commit_records[height])
