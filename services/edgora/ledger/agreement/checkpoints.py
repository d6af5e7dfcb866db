"""Checkpoints and garbage collection (ledger.md 9; PBFT 4.3).

At each multiple of the checkpoint interval K, a replica writes a snapshot and broadcasts a signed CHECKPOINT. The
checkpoint is stable once a quorum has signed the same state.

The replica then drops older states, votes and blocks, and compacts its log: it appends all records that are still
needed once more, so that they and the newest snapshot replace all earlier records.

`core` is the replica's state, `core.me` its validator index, and `core.q` the size of a quorum. `core.out` collects
the effects that the caller performs after this step. The head is the last block committed and executed here. The tip
is our certificate with the highest (view, height).
"""

from edgora.ledger.agreement import evidence
from edgora.ledger.effects import ALL, SnapshotImage
from edgora.ledger.model.quorum import certify_checkpoint
from edgora.ledger.model.state import ReplicaState
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import CheckpointBody, Phase

__all__ = ["compact", "count_vote", "drop_old_blocks", "make_stable", "on_checkpoint", "take"]

_MAX_VOTES_PER_SIGNER = 4
"""How many votes for checkpoints that are not yet stable are kept per signer. The highest ones are kept."""


def take(core: ReplicaState) -> None:
    """Take a snapshot at the head. If we may vote, sign and broadcast the CHECKPOINT."""
    header = core.chain.head
    frozen = core.executor.freeze()
    core.checkpoints.states[header.height] = (header, frozen)
    core.out.snapshot = SnapshotImage(header, frozen.root, frozen.merged())
    if not core.may_sign:
        _stabilize_on_quorum(core, header.height)
        return
    body = CheckpointBody(core.config.epoch, header.height, core.chain.head_hash, frozen.root)
    vote = pbft.CheckpointVote(core.config.epoch, body, core.sign(body))
    core.checkpoints.own = vote
    core.persist(pbft.WalCheckpoint(core.config.epoch, body, vote.signature), sync=True)
    core.send(ALL, vote)
    count_vote(core, core.me, vote)


def on_checkpoint(core: ReplicaState, peer: int, vote: pbft.CheckpointVote) -> None:
    """Verify and count a peer's CHECKPOINT."""
    body, state = vote.body, core.checkpoints
    is_checkpoint = body.height % core.params.checkpoint_interval == 0
    if body.epoch != core.config.epoch or not is_checkpoint or body.height <= state.stable_height:
        return
    earlier = state.votes.get(body.height, {}).get(peer)
    if earlier is not None and earlier.body == body:
        return
    if not core.signed_by(peer, body, vote.signature):
        core.fault(peer, "CHECKPOINT with a bad signature")
        return
    if earlier is not None:
        evidence.report_double_checkpoint(core, peer, earlier, vote)
        return
    count_vote(core, peer, vote)


def count_vote(core: ReplicaState, signer: int, vote: pbft.CheckpointVote) -> None:
    """Store a verified vote, and check whether its checkpoint is now stable."""
    state, height = core.checkpoints, vote.body.height
    state.votes.setdefault(height, {})[signer] = vote
    signer_heights = sorted(h for h, votes in state.votes.items() if signer in votes)
    for old_height in signer_heights[:-_MAX_VOTES_PER_SIGNER]:
        del state.votes[old_height][signer]
        if not state.votes[old_height]:
            del state.votes[old_height]
    _stabilize_on_quorum(core, height)


def _stabilize_on_quorum(core: ReplicaState, height: int) -> None:
    """Make the checkpoint of this height stable if a quorum votes for the same state."""
    votes = core.checkpoints.votes.get(height, {})
    for body in dict.fromkeys(vote.body for vote in votes.values()):  # each body once, in a fixed order
        signatures = [(signer, vote.signature) for signer, vote in votes.items() if vote.body == body]
        if len(signatures) >= core.q:
            certificate = certify_checkpoint(body, signatures, core.q)
            core.check.trust(certificate)  # its signatures are verified, so cache it as valid
            make_stable(core, certificate)
            return


def make_stable(core: ReplicaState, certificate: pbft.CheckpointCertificate) -> None:
    """Make a certified checkpoint our stable one, if we have executed its height."""
    state, body = core.checkpoints, certificate.body
    if body.height <= state.stable_height:
        return
    snapshot = state.states.get(body.height)
    if snapshot is None:
        return  # the votes stay until we execute that height, or until a snapshot brings the certificate
    header, frozen = snapshot
    if (header.hash, frozen.root) != (body.block_hash, body.state_root):
        core.halt(f"a quorum certified another state at height {body.height} than ours")
        return
    state.stable = core.out.stable = certificate
    for height in [h for h in state.states if h < body.height]:
        del state.states[height]
    for height in [h for h in state.votes if h <= body.height]:
        del state.votes[height]
    drop_old_blocks(core)
    compact(core)


def drop_old_blocks(core: ReplicaState) -> None:
    """Drop committed blocks below the stable checkpoint from memory.

    Blocks of the last checkpoint interval stay for lagging peers, as far as `Params.retained_octets` allows. The
    checkpoint's own block always stays, because a snapshot offer needs its certificate.
    """
    chain, stable_height = core.chain, core.checkpoints.stable_height
    floor = stable_height - core.params.checkpoint_interval
    for height in sorted(chain.committed):
        stays_for_peers = height > floor and chain.retained_octets <= core.params.retained_octets
        if height >= stable_height or stays_for_peers:
            break
        known = chain.known.pop(chain.committed.pop(height))
        chain.certificates.pop(height, None)
        chain.retained_octets -= known.octets


def compact(core: ReplicaState) -> None:
    """Log again everything that must survive a crash, so that all earlier records can be deleted."""
    chain, view, epoch = core.chain, core.view, core.config.epoch
    stable = core.checkpoints.stable
    if stable is not None:
        core.persist(pbft.WalStable(epoch, stable))
    checkpoint_vote = core.checkpoints.own
    if checkpoint_vote is not None:
        core.persist(pbft.WalCheckpoint(epoch, checkpoint_vote.body, checkpoint_vote.signature))
    for ended_epoch in sorted(core.handovers):
        core.persist(pbft.WalHandover(epoch, core.handovers[ended_epoch]))
    for item in core.evidence:
        core.persist(pbft.WalEvidence(epoch, item))
    if view.new_view is not None:
        core.persist(pbft.WalNewView(epoch, view.new_view))
    if view.own_change is not None:
        core.persist(pbft.WalView(epoch, view.own_change))
    stable_height = core.checkpoints.stable_height
    logged = [k for k in chain.known.values() if k.logged and k.header.height > stable_height]
    for known in sorted(logged, key=lambda k: (k.header.height, k.hash)):
        core.persist(pbft.WalBlock(epoch, known.block))
    # The commit certificates: those above the head, the one that committed the head, and the highest.
    certificates = {c.vote.height: c for c in (*chain.heard.values(), chain.proof, chain.best) if c is not None}
    for height in sorted(certificates):
        core.persist(pbft.WalCommit(epoch, certificates[height]))
    # `chain.headers` holds the headers above the head whose transactions we lack.
    by_height = sorted(chain.headers, key=lambda block_hash: (chain.headers[block_hash].height, block_hash))
    core.persist_links([chain.headers[block_hash] for block_hash in by_height])
    for height in sorted(view.accepted):
        core.persist(view.accepted[height].record)
    _log_tips(core)
    core.out.sync = True
    core.out.compacted = True


def _log_tips(core: ReplicaState) -> None:
    """Log our COMMITs of this view with their prepare certificates, and an uncommitted tip that is not among them."""
    chain, tip = core.chain, core.chain.tip
    commit_records = {height: record for height, (record, _, _) in core.view.commits.items()}
    if tip is not None and tip.vote.phase == Phase.PREPARE and tip.vote.height > chain.best_height:
        record = commit_records.get(tip.vote.height)
        if record is None or record.certificate != tip:
            core.persist(pbft.WalTip(core.config.epoch, tip, signature=None))
    for height in sorted(commit_records):
        core.persist(commit_records[height])


count = count_vote  # former name, kept for users' code
release = drop_old_blocks  # former name, kept for users' code
