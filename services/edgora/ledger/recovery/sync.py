"""Catch up on missed blocks and votes (ledger.md 11). A replica that is far behind uses `transfer` instead.

A replica requests a range of blocks, or one block by hash, from one peer at a time. After a timeout it tries the next
peer. No peer is trusted: every block must be linked by hashes to a commit certificate. A peer that sends a wrong
response is reported with a `Fault`.

Votes and certificates are never requested. Each replica sees from a peer's STATUS which ones the peer lacks, and sends
them.

`core` is the replica's state, and `core.f` the number of faulty validators tolerated. The head is the last block
committed and executed here. `chain.best` is our highest commit certificate, whose block we may lack.
`params.buffer` is the number of heights above the head for which a replica keeps messages.
"""

from edgora.ledger.agreement import chain, evidence
from edgora.ledger.model.state import Fetch, ReplicaState
from edgora.ledger.recovery import transfer
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Block, Phase, chain_end_hash

__all__ = [
    "advance_sync",
    "on_get_blocks",
    "on_get_body",
    "on_put_blocks",
    "on_put_body",
    "on_put_certificate",
    "on_status",
    "own_status",
    "resend_missing",
    "target_height",
]

_FETCH_DELAY_MS = 100
"""How long to wait for votes in transit before fetching blocks. Also the minimum gap between two body requests."""


# ---- status and repair -----------------------------------------------------------------------------------------------


def own_status(core: ReplicaState) -> pbft.Status:
    chain_state, view = core.chain, core.view
    return pbft.Status(
        core.config.epoch,
        view.view,
        view.active,
        view.last_height,
        chain_state.head.height,
        chain_state.head_hash,
        core.checkpoints.stable_height,
        len(core.pool),
        core.boot_nonce,
        suspects=bool(core.timers.overdue),
    )


def on_status(core: ReplicaState, peer: int, status: pbft.Status) -> None:
    """Record a peer's STATUS, and send the peer what it lacks."""
    peer_state = core.peers[peer]
    peer_state.status, peer_state.heard_ms = status, core.now
    if status.active or status.view <= core.view.view:
        peer_state.ahead_since = None
    elif peer_state.ahead_since is None:
        peer_state.ahead_since = core.now
    claimed_heights = sorted((p.status.height for p in core.peers.values() if p.status is not None), reverse=True)
    # At least one of the f + 1 highest claims comes from a correct peer.
    core.sync.claimed = claimed_heights[core.f] if len(claimed_heights) > core.f else 0
    if core.now - peer_state.repaired_ms >= core.params.status_interval_ms // 2:
        sent_any = resend_missing(core, peer, status)
        if sent_any:
            peer_state.repaired_ms = core.now


def resend_missing(core: ReplicaState, peer: int, status: pbft.Status) -> bool:
    """Send a peer the certificates and votes that it should have received by now. Return True if any were sent."""
    view = core.view
    sent_before = len(core.out.send)
    cutoff_ms = core.now - core.params.status_interval_ms
    head = core.chain.head.height
    # The peer lags if our last commit is too old to be still under way, or lies beyond the peer's buffer.
    peer_lags = core.chain.committed_ms <= cutoff_ms or status.height + core.params.buffer < head
    if status.height < head and peer_lags and core.chain.best is not None:
        core.send(peer, pbft.PutCertificate(core.config.epoch, core.chain.best))
    lacks_view = status.view < view.view or (status.view == view.view and not status.active)
    if view.active and view.new_view is not None and lacks_view:
        core.send(peer, view.new_view)
    if view.active and status.view == view.view and core.may_sign:
        _resend_votes(core, peer, status, cutoff_ms)
    own_hash = core.chain.committed.get(status.height)
    forked = own_hash is not None and own_hash != status.block_hash
    if forked and status.height in core.chain.certificates:
        core.send(peer, pbft.PutCertificate(core.config.epoch, core.chain.certificates[status.height]))
    evidence.resend_primary_vote(core, peer)
    checkpoint_vote = core.checkpoints.own
    if checkpoint_vote is not None and status.checkpoint < checkpoint_vote.body.height <= status.height:
        core.send(peer, checkpoint_vote)
    return len(core.out.send) > sent_before


def _resend_votes(core: ReplicaState, peer: int, status: pbft.Status, cutoff_ms: int) -> None:
    """Send our votes for blocks that the peer has not committed, and the proposal if it has not accepted the block."""
    view = core.view
    for height in sorted(view.accepted):
        accepted = view.accepted[height]
        if height <= status.height or accepted.at_ms > cutoff_ms:
            continue
        if isinstance(accepted.message, pbft.Prepare) or height > status.accepted:
            core.send(peer, accepted.message)
        if height in view.commits:
            _, commit, sent_ms = view.commits[height]
            if sent_ms <= cutoff_ms:
                core.send(peer, commit)


def on_put_certificate(core: ReplicaState, peer: int, message: pbft.PutCertificate) -> None:
    """Handle a commit certificate that the peer thinks we lack, or that conflicts with ours."""
    vote = message.certificate.vote
    existing = core.chain.certificates.get(vote.height)
    if existing is not None and existing.vote.block_hash != vote.block_hash:
        if core.check.is_valid(message.certificate, Phase.COMMIT):
            if core.halted is None:
                core.send(peer, pbft.PutCertificate(core.config.epoch, existing))  # the peer must see the fork too
            evidence.halt_on_fork(core, existing, message.certificate)
        else:
            core.fault(peer, "an invalid commit certificate")
        return
    if vote.height <= core.chain.best_height:
        return
    if not chain.learn_certificate(core, message.certificate):
        core.fault(peer, "an invalid commit certificate")


# ---- what we miss ----------------------------------------------------------------------------------------------------


def target_height(core: ReplicaState) -> int:
    """Return the highest height known to be committed, from a certificate or from the STATUS of f + 1 peers."""
    return max(core.chain.best_height, core.sync.claimed)


def _find_missing_body(core: ReplicaState) -> tuple[bytes, list[int]] | None:
    """Return the hash of the lowest missing block up to the view's base, and the peers that should have it.

    The base is the block that the view change carried over, and those peers prepared it. None if no block is missing.
    """
    view, base = core.view, core.view.pending_base
    if not view.active or base is None or view.new_view is None:
        return None
    missing = chain.lowest_missing_block(core, base.hash)
    if missing is None:
        return None
    prepare_certificates = [  # a view change's `tip` is the prepare certificate of the block that it names
        c.tip for c in view.new_view.view_changes if c.tip is not None and c.body.tip_hash == base.hash
    ]
    return missing, [signer for signer in prepare_certificates[0].signers() if signer != core.me]


def advance_sync(core: ReplicaState) -> None:
    """Request missing blocks, and set the "fetch" timer for the next check."""
    _advance_blocks(core)
    _advance_body(core)
    sync = core.sync
    deadlines = [fetch.deadline_ms for fetch in (sync.blocks, sync.body) if fetch is not None]
    if sync.blocks is None and sync.behind_since is not None:
        deadlines.append(sync.behind_since + _FETCH_DELAY_MS)
    if sync.body is None and sync.wanted_since is not None:
        deadlines.append(sync.wanted_since + _FETCH_DELAY_MS)
    core.set_timer("fetch", min(deadlines, default=None))


def _advance_blocks(core: ReplicaState) -> None:
    sync, head = core.sync, core.chain.head.height
    target = target_height(core)
    if target <= head or core.halted is not None or not core.peers:
        sync.behind_since = sync.blocks = sync.snapshot = None
        return
    if sync.behind_since is None:
        sync.behind_since = core.now
    if sync.blocks is not None and core.now < sync.blocks.deadline_ms:
        return  # a request is still pending
    if target <= head + core.params.buffer and core.now < sync.behind_since + _FETCH_DELAY_MS:
        return  # votes in transit may still commit these blocks
    peer = _next_peer(core, head + 1)
    if sync.snapshot is not None:
        first_bucket = transfer.next_bucket(sync.snapshot)
        core.send(peer, pbft.GetChunk(core.config.epoch, sync.snapshot.offer.checkpoint.body.height, first_bucket))
    else:
        core.send(peer, pbft.GetBlocks(core.config.epoch, head + 1))
    sync.blocks = Fetch(peer, head + 1, core.fetch_deadline_ms)


def _advance_body(core: ReplicaState) -> None:
    sync = core.sync
    missing = _find_missing_body(core)
    if missing is None:
        sync.body = sync.wanted_since = None
        return
    block_hash, holders = missing
    if sync.body is not None and sync.body.what == block_hash and core.now < sync.body.deadline_ms:
        return  # a request is still pending
    too_soon = sync.wanted_since is not None and core.now < sync.wanted_since + _FETCH_DELAY_MS
    if not holders or too_soon:
        return
    sync.turn += 1
    peer = holders[sync.turn % len(holders)]
    core.send(peer, pbft.GetBody(core.config.epoch, block_hash))
    sync.wanted_since = core.now
    sync.body = Fetch(peer, block_hash, core.fetch_deadline_ms)


def _next_peer(core: ReplicaState, height: int) -> int:
    """Choose the peer to ask next: round-robin among the peers that claim this height, or among all if none does.

    If our epoch has ended, choose among the validators of the newest known epoch, which have all blocks.
    """
    all_peers = sorted(core.peers)
    candidates = [p for p in all_peers if (status := core.peers[p].status) is not None and status.height >= height]
    if core.config.epoch in core.handovers:
        newest_members = core.handovers[max(core.handovers)].members
        candidates = sorted(
            core.peer_number_of(member.server) for member in newest_members if member.address != core.address
        )
    candidates = candidates or all_peers
    core.sync.turn += 1
    return candidates[core.sync.turn % len(candidates)]


# ---- blocks ----------------------------------------------------------------------------------------------------------


def on_get_blocks(core: ReplicaState, peer: int, message: pbft.GetBlocks) -> None:
    """Answer with committed blocks, or offer the snapshot that has replaced them."""
    chain_state = core.chain
    if message.first > chain_state.head.height:
        core.send(peer, pbft.PutBlocks(message.epoch, blocks=(), links=(), certificate=None))
        return
    if message.first not in chain_state.committed:
        offer = transfer.build_snapshot_offer(core, message.epoch)
        if offer is not None:
            core.send(peer, offer)
        return
    blocks: list[Block] = []
    octets = 0
    height = message.first
    while height <= chain_state.head.height and len(blocks) < pbft.MAX_ANSWER:
        known = chain_state.known[chain_state.committed[height]]
        if blocks and octets + known.octets > core.params.sync_octets:
            break
        if known.header.epoch > message.epoch:
            break  # blocks of a later epoch need a certificate of that epoch
        blocks.append(known.block)
        octets += known.octets
        height += 1
    proof = chain.certified_links(core, height - 1)
    if proof is not None:
        core.send(peer, pbft.PutBlocks(message.epoch, tuple(blocks), *proof))


def on_put_blocks(core: ReplicaState, peer: int, message: pbft.PutBlocks) -> None:
    """Check and store the blocks that we requested from this peer. Skip those that we have committed meanwhile."""
    sync = core.sync
    if sync.blocks is None or sync.blocks.peer != peer:
        return
    if message.certificate is None:
        return  # the peer has none of the blocks: we ask the next peer after the timeout
    head = core.chain.head.height
    blocks = [b for b in message.blocks if b.header.height > head]
    # `links` holds the headers from the last block sent up to the certified one.
    new_headers = [header for header in (*(b.header for b in blocks), *message.links) if header.height > head]
    top_hash = chain_end_hash(new_headers, core.chain.head_hash, head)
    if new_headers and top_hash != message.certificate.vote.block_hash:
        core.fault(peer, "blocks that do not lead from our head to their certificate")
        return
    if not chain.learn_certificate(core, message.certificate):
        core.fault(peer, "blocks under an invalid certificate")
        return
    for block in blocks:
        block_hash = block.header.hash
        known = core.chain.known.get(block_hash) or chain.verify_body(core, block, block_hash)
        if known is None:
            core.fault(peer, "a block whose body is not its header's")
            return
        if block_hash not in core.chain.known:
            core.chain.keep(known)
    core.chain.keep_headers(message.links)
    sync.blocks = None
    sync.behind_since = core.now - _FETCH_DELAY_MS  # backdated, so that the next request goes out at once


# ---- bodies ----------------------------------------------------------------------------------------------------------


def on_get_body(core: ReplicaState, peer: int, message: pbft.GetBody) -> None:
    known = core.chain.known.get(message.block_hash)
    if known is not None:
        core.send(peer, pbft.PutBody(core.config.epoch, known.block))


def on_put_body(core: ReplicaState, peer: int, message: pbft.PutBody) -> None:
    """Check and store the block that we requested from this peer."""
    sync, block_hash = core.sync, message.block.header.hash
    if sync.body is None or sync.body.peer != peer or sync.body.what != block_hash:
        return
    known = chain.verify_body(core, message.block, block_hash)
    if known is None:
        core.fault(peer, "a body that is not its header's")
        return
    if known.header.height > core.chain.head.height:
        chain.store_block(core, known)
    sync.body = sync.wanted_since = None


behind_target = target_height  # former name, kept for users' code
