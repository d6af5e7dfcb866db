"""Catch up on missed blocks and votes (ledger.md 11). A replica that is far behind uses `transfer` instead.

A replica requests a range of blocks, or one block by hash, from one peer at a time. After a timeout it tries the next
peer. No peer is trusted: every block must be linked by hashes to a commit certificate. A peer that sends a wrong
response is reported with a `Fault`.

Votes and certificates are never requested. Each replica sees from a peer's STATUS which ones the peer lacks, and sends
them.

The head is the last block committed and executed here. `chain.best` is our highest commit certificate, whose block we
may lack. `params.buffer` is the number of heights above the head for which a replica keeps messages.
"""

from edgora.ledger.agreement import chain, evidence
from edgora.ledger.model.state import Fetch, ReplicaState
from edgora.ledger.recovery import transfer
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Block, Phase, chain_end_hash

_FETCH_DELAY_MS = 100
"""How long to wait for votes in transit before fetching blocks. Also the minimum gap between two body requests."""


# ---- status and repair -----------------------------------------------------------------------------------------------


def own_status(replica: ReplicaState) -> pbft.Status:
    chain_state, view = replica.chain, replica.view
    return pbft.Status(
        replica.config.epoch,
        view.view,
        view.active,
        view.last_height,
        chain_state.head.height,
        chain_state.head_hash,
        replica.checkpoints.stable_height,
        len(replica.pool),
        replica.search.nonce if replica.search is not None and replica.is_searching else replica.boot_nonce,
        suspects=bool(replica.timers.overdue),
    )


def on_status(replica: ReplicaState, peer: int, status: pbft.Status) -> None:
    """Record a peer's STATUS, and send the peer what it lacks."""
    peer_state = replica.peers[peer]
    peer_state.status, peer_state.heard_ms = status, replica.now
    if status.active or status.view <= replica.view.view:
        peer_state.ahead_since = None
    elif peer_state.ahead_since is None:
        peer_state.ahead_since = replica.now
    claimed_heights = sorted((p.status.height for p in replica.peers.values() if p.status is not None), reverse=True)
    # At least one of the f + 1 highest claims comes from a correct peer.
    replica.sync.claimed = claimed_heights[replica.f] if len(claimed_heights) > replica.f else 0
    if replica.now - peer_state.repaired_ms >= replica.params.status_interval_ms // 2:
        sent_any = resend_missing(replica, peer, status)
        if sent_any:
            peer_state.repaired_ms = replica.now


def resend_missing(replica: ReplicaState, peer: int, status: pbft.Status) -> bool:
    """Send a peer the certificates and votes that it should have received by now. Return True if any were sent."""
    view = replica.view
    sent_before = len(replica.out.send)
    cutoff_ms = replica.now - replica.params.status_interval_ms
    head = replica.chain.head.height
    # The peer lags if our last commit is too old to be still under way, or lies beyond the peer's buffer.
    peer_lags = replica.chain.committed_ms <= cutoff_ms or status.height + replica.params.buffer < head
    if status.height < head and peer_lags and replica.chain.best is not None:
        replica.send(peer, pbft.PutCertificate(replica.config.epoch, replica.chain.best))
    lacks_view = status.view < view.view or (status.view == view.view and not status.active)
    if view.active and view.new_view is not None and lacks_view:
        replica.send(peer, view.new_view)
    if view.active and status.view == view.view and replica.may_sign:
        _resend_votes(replica, peer, status, cutoff_ms)
    own_hash = replica.chain.committed.get(status.height)
    forked = own_hash is not None and own_hash != status.block_hash
    if forked and status.height in replica.chain.certificates:
        replica.send(peer, pbft.PutCertificate(replica.config.epoch, replica.chain.certificates[status.height]))
    evidence.resend_primary_vote(replica, peer)
    checkpoint_vote = replica.checkpoints.own
    if checkpoint_vote is not None and status.checkpoint < checkpoint_vote.body.height <= status.height:
        replica.send(peer, checkpoint_vote)
    return len(replica.out.send) > sent_before


def _resend_votes(replica: ReplicaState, peer: int, status: pbft.Status, cutoff_ms: int) -> None:
    """Send our votes for blocks that the peer has not committed, and the proposal if it has not accepted the block."""
    view = replica.view
    for height in sorted(view.accepted):
        accepted = view.accepted[height]
        if height <= status.height or accepted.at_ms > cutoff_ms:
            continue
        if isinstance(accepted.message, pbft.Prepare) or height > status.accepted:
            replica.send(peer, accepted.message)
        if height in view.commits:
            _, commit, sent_ms = view.commits[height]
            if sent_ms <= cutoff_ms:
                replica.send(peer, commit)


def on_put_certificate(replica: ReplicaState, peer: int, message: pbft.PutCertificate) -> None:
    """Handle a commit certificate that the peer thinks we lack, or that conflicts with ours."""
    vote = message.certificate.vote
    existing = replica.chain.certificates.get(vote.height)
    if existing is not None and existing.vote.block_hash != vote.block_hash:
        if replica.check.is_valid(message.certificate, Phase.COMMIT):
            if replica.halted is None:
                replica.send(
                    peer, pbft.PutCertificate(replica.config.epoch, existing)
                )  # the peer must see the fork too
            evidence.halt_on_fork(replica, existing, message.certificate)
        else:
            replica.fault(peer, "an invalid commit certificate")
        return
    if vote.height <= replica.chain.best_height:
        return
    if not chain.learn_certificate(replica, message.certificate):
        replica.fault(peer, "an invalid commit certificate")


# ---- what we miss ----------------------------------------------------------------------------------------------------


def target_height(replica: ReplicaState) -> int:
    """Return the highest height known to be committed, from a certificate or from the STATUS of f + 1 peers."""
    return max(replica.chain.best_height, replica.sync.claimed)


def _find_missing_body(replica: ReplicaState) -> tuple[bytes, list[int]] | None:
    """Return the hash of the lowest missing block up to the view's base, and the peers that should have it.

    The base is the block that the view change carried over, and those peers prepared it. None if no block is missing.
    """
    view, base = replica.view, replica.view.pending_base
    if not view.active or base is None or view.new_view is None:
        return None
    missing = chain.lowest_missing_block(replica, base.hash)
    if missing is None:
        return None
    prepare_certificates = [  # a view change's `tip` is the prepare certificate of the block that it names
        c.tip for c in view.new_view.view_changes if c.tip is not None and c.body.tip_hash == base.hash
    ]
    return missing, [signer for signer in prepare_certificates[0].signers() if signer != replica.me]


def advance_sync(replica: ReplicaState) -> None:
    """Request missing blocks, and set the "fetch" timer for the next check."""
    _advance_blocks(replica)
    _advance_body(replica)
    sync = replica.sync
    if sync.behind_since is None and sync.wanted_since is None and sync.blocks is None and sync.body is None:
        replica.set_timer("fetch", None)  # the usual case: nothing is missing
        return
    deadlines = [fetch.deadline_ms for fetch in (sync.blocks, sync.body) if fetch is not None]
    if sync.blocks is None and sync.behind_since is not None:
        deadlines.append(sync.behind_since + _FETCH_DELAY_MS)
    if sync.body is None and sync.wanted_since is not None:
        deadlines.append(sync.wanted_since + _FETCH_DELAY_MS)
    replica.set_timer("fetch", min(deadlines, default=None))


def _advance_blocks(replica: ReplicaState) -> None:
    sync, head = replica.sync, replica.chain.head.height
    target = target_height(replica)
    if target <= head or replica.halted is not None or not replica.may_commit(head + 1) or not replica.peers:
        sync.behind_since = sync.blocks = sync.snapshot = None
        return
    if sync.behind_since is None:
        sync.behind_since = replica.now
    if sync.blocks is not None and replica.now < sync.blocks.deadline_ms:
        return  # a request is still pending
    if target <= head + replica.params.buffer and replica.now < sync.behind_since + _FETCH_DELAY_MS:
        return  # votes in transit may still commit these blocks
    peer = _next_peer(replica, head + 1)
    if sync.snapshot is not None:
        first_bucket = transfer.next_bucket(sync.snapshot)
        replica.send(
            peer, pbft.GetChunk(replica.config.epoch, sync.snapshot.offer.checkpoint.body.height, first_bucket)
        )
    else:
        replica.send(peer, pbft.GetBlocks(replica.config.epoch, head + 1))
    sync.blocks = Fetch(peer, head + 1, replica.fetch_deadline_ms)


def _advance_body(replica: ReplicaState) -> None:
    sync = replica.sync
    missing = _find_missing_body(replica)
    if missing is None:
        sync.body = sync.wanted_since = None
        return
    block_hash, holders = missing
    if sync.body is not None and sync.body.what == block_hash and replica.now < sync.body.deadline_ms:
        return  # a request is still pending
    too_soon = sync.wanted_since is not None and replica.now < sync.wanted_since + _FETCH_DELAY_MS
    if not holders or too_soon:
        return
    sync.turn += 1
    peer = holders[sync.turn % len(holders)]
    replica.send(peer, pbft.GetBody(replica.config.epoch, block_hash))
    sync.wanted_since = replica.now
    sync.body = Fetch(peer, block_hash, replica.fetch_deadline_ms)


def _next_peer(replica: ReplicaState, height: int) -> int:
    """Choose the peer to ask next: round-robin among the peers that claim this height, or among all if none does.

    If our epoch has ended, choose among the validators of the newest known epoch, and those earlier ones that say they
    have left ours. After a rollback, a removed validator may be the only one that has the blocks.
    """
    all_peers = sorted(replica.peers)
    candidates = [p for p in all_peers if (status := replica.peers[p].status) is not None and status.height >= height]
    if replica.config.epoch in replica.handovers:
        newest_members = replica.handovers[max(replica.handovers)].members
        ever_validators = {member.server for handover in replica.handovers.values() for member in handover.members}
        ever_validators.update(replica.executor.members.server_ids_in(0))
        servers = {member.server for member in newest_members if member.address != replica.address}
        candidates = sorted(map(replica.peer_number_of, servers | (ever_validators & replica.sync.in_later_epoch)))
    candidates = candidates or all_peers
    replica.sync.turn += 1
    return candidates[replica.sync.turn % len(candidates)]


# ---- blocks ----------------------------------------------------------------------------------------------------------


def on_get_blocks(replica: ReplicaState, peer: int, message: pbft.GetBlocks) -> None:
    """Answer with committed blocks, or offer the snapshot that has replaced them."""
    chain_state = replica.chain
    if message.first > chain_state.head.height:
        replica.send(peer, pbft.PutBlocks(message.epoch, blocks=(), links=(), certificate=None))
        return
    if message.first not in chain_state.committed:
        offer = transfer.build_snapshot_offer(replica, message.epoch)
        if offer is not None:
            replica.send(peer, offer)
        return
    blocks: list[Block] = []
    octets = 0
    height = message.first
    while height <= chain_state.head.height and len(blocks) < pbft.MAX_ANSWER:
        known = chain_state.known[chain_state.committed[height]]
        if blocks and octets + known.octets > replica.params.sync_octets:
            break
        if known.header.epoch > message.epoch:
            break  # blocks of a later epoch need a certificate of that epoch
        blocks.append(known.block)
        octets += known.octets
        height += 1
    proof = chain.certified_links(replica, height - 1)
    if proof is not None:
        replica.send(peer, pbft.PutBlocks(message.epoch, tuple(blocks), *proof))


def on_put_blocks(replica: ReplicaState, peer: int, message: pbft.PutBlocks) -> None:
    """Check and store the blocks that we requested from this peer. Skip those that we have committed meanwhile."""
    sync = replica.sync
    if sync.blocks is None or sync.blocks.peer != peer:
        return
    if message.certificate is None:
        return  # the peer has none of the blocks: we ask the next peer after the timeout
    head = replica.chain.head.height
    blocks = [b for b in message.blocks if b.header.height > head]
    # `links` holds the headers from the last block sent up to the certified one.
    new_headers = [header for header in (*(b.header for b in blocks), *message.links) if header.height > head]
    top_hash = chain_end_hash(new_headers, replica.chain.head_hash, head)
    if new_headers and top_hash != message.certificate.vote.block_hash:
        replica.fault(peer, "blocks that do not lead from our head to their certificate")
        return
    if not chain.learn_certificate(replica, message.certificate):
        replica.fault(peer, "blocks under an invalid certificate")
        return
    for block in blocks:
        block_hash = block.header.hash
        known = replica.chain.known.get(block_hash) or chain.verify_body(replica, block, block_hash)
        if known is None:
            replica.fault(peer, "a block whose body is not its header's")
            return
        if block_hash not in replica.chain.known:
            replica.chain.keep(known)
    replica.chain.keep_headers(message.links)
    sync.blocks = None
    sync.behind_since = replica.now - _FETCH_DELAY_MS  # backdated, so that the next request goes out at once


# ---- bodies ----------------------------------------------------------------------------------------------------------


def on_get_body(replica: ReplicaState, peer: int, message: pbft.GetBody) -> None:
    known = replica.chain.known.get(message.block_hash)
    if known is not None:
        replica.send(peer, pbft.PutBody(replica.config.epoch, known.block))


def on_put_body(replica: ReplicaState, peer: int, message: pbft.PutBody) -> None:
    """Check and store the block that we requested from this peer."""
    sync, block_hash = replica.sync, message.block.header.hash
    if sync.body is None or sync.body.peer != peer or sync.body.what != block_hash:
        return
    known = chain.verify_body(replica, message.block, block_hash)
    if known is None:
        replica.fault(peer, "a body that is not its header's")
        return
    if known.header.height > replica.chain.head.height:
        chain.store_block(replica, known)
    sync.body = sync.wanted_since = None
