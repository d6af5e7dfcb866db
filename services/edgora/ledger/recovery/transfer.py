"""Catch up by fetching a snapshot (ledger.md 11).

A peer that no longer has the blocks we request offers its stable checkpoint instead. The offer holds a quorum's
signatures on the state root, and the hashes of all buckets. We fetch the buckets in chunks, and check each bucket
against its hash. We stay with one peer as long as it delivers the requested bucket. After a forged bucket, or a
response without the requested one, we move to the next peer. If a newer checkpoint replaces the offered one meanwhile,
we keep the buckets that did not change.

The head is the last block committed and executed here. A bucket holds the state's (key, value) pairs under one leaf of
its Merkle tree. `sync.blocks` is the pending request, for blocks or for a chunk. An offer also proves that its block is
committed: the headers in `links` lead up from it to a commit `certificate`.
"""

from edgora.ledger.agreement import chain, checkpoints, epochs
from edgora.ledger.effects import SnapshotImage
from edgora.ledger.execution.state_tree import root_of_buckets
from edgora.ledger.model.blocks import ChainState
from edgora.ledger.model.state import Fetch, ReplicaState, SnapshotFetch
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Phase, chain_end_hash
from edgora.wire.ledger.restarts import split_checkpoint_epoch
from edgora.wire.ledger.state_proof import bucket_hash

_EMPTY_BUCKET = bucket_hash(())


def build_snapshot_offer(replica: ReplicaState, epoch: int) -> pbft.SnapshotOffer | None:
    """Build the offer of our stable checkpoint for a peer in `epoch`. Return None if we lack its state or proof."""
    stable = replica.checkpoints.stable
    if stable is None:
        return None
    snapshot = replica.checkpoints.states.get(stable.body.height)
    if snapshot is None:  # we restarted from a newer snapshot: earlier releases stored one before it was stable
        return None
    header, frozen = snapshot
    proof = chain.certified_links(replica, header.height)
    if proof is None:
        return None
    return pbft.SnapshotOffer(epoch, stable, header, *proof, b"".join(frozen.hashes))


def on_snapshot_offer(replica: ReplicaState, peer: int, offer: pbft.SnapshotOffer) -> None:
    """Begin to fetch the state that this peer offers in place of blocks."""
    sync, body = replica.sync, offer.checkpoint.body
    if sync.blocks is None or sync.blocks.peer != peer or body.height <= replica.chain.head.height:
        return
    if not replica.may_commit(body.height):
        return
    epoch, _ = split_checkpoint_epoch(body.epoch)
    if not replica.check.knows_epoch(epoch):
        return  # we do not know the validators of that epoch yet
    current_fetch = sync.snapshot
    if current_fetch is not None and current_fetch.offer.checkpoint.body.height >= body.height:
        return
    error = _offer_error(replica, offer)
    if error is not None:
        replica.fault(peer, error)
        return
    fetch = SnapshotFetch(offer)
    if current_fetch is not None:
        for bucket, pairs in current_fetch.buckets.items():
            if _offered_hash(current_fetch.offer, bucket) == _offered_hash(offer, bucket):
                fetch.buckets[bucket] = pairs
    for bucket in range(pbft.BUCKETS):
        if bucket not in fetch.buckets and _offered_hash(offer, bucket) == _EMPTY_BUCKET:
            fetch.buckets[bucket] = ()
    sync.snapshot = fetch
    _next_chunk_or_install(replica, peer, fetch)


def _offer_error(replica: ReplicaState, offer: pbft.SnapshotOffer) -> str | None:
    body = offer.checkpoint.body
    if not replica.check.is_valid_checkpoint(offer.checkpoint):
        return "a snapshot without a quorum of checkpoints"
    if offer.header.hash != body.block_hash or offer.header.height != body.height:
        return "a snapshot with another header"
    hashes = [_offered_hash(offer, bucket) for bucket in range(pbft.BUCKETS)]
    if root_of_buckets(hashes) != body.state_root:
        return "bucket hashes that do not give the state root"
    top_hash = chain_end_hash(offer.links, body.block_hash, body.height)
    if offer.certificate.vote.block_hash != top_hash or not replica.check.is_valid(offer.certificate, Phase.COMMIT):
        return "a snapshot without a commit certificate above it"
    return None


def _offered_hash(offer: pbft.SnapshotOffer, bucket: int) -> bytes:
    """Return one of the offer's bucket hashes, which are concatenated and have 32 bytes each."""
    return offer.bucket_hashes[32 * bucket : 32 * bucket + 32]


def next_bucket(fetch: SnapshotFetch) -> int:
    """Return the lowest bucket that is still missing. There must be one."""
    return next(bucket for bucket in range(pbft.BUCKETS) if bucket not in fetch.buckets)


def on_get_chunk(replica: ReplicaState, peer: int, message: pbft.GetChunk) -> None:
    """Answer with buckets of the requested snapshot, or offer the newer snapshot that has replaced it."""
    snapshot = replica.checkpoints.states.get(message.height)
    stable_height = replica.checkpoints.stable_height
    if snapshot is None or message.height > stable_height or message.first >= pbft.BUCKETS:
        offer = build_snapshot_offer(replica, message.epoch)
        if offer is not None and message.height < stable_height:
            replica.send(peer, offer)
        return
    _, frozen = snapshot
    buckets: list[tuple[tuple[bytes, bytes], ...]] = []
    octets = 0
    for bucket in range(message.first, pbft.BUCKETS):
        pairs = frozen.pairs(bucket)
        size = len(encode(pairs))
        if buckets and octets + size > replica.params.sync_octets:
            break
        buckets.append(pairs)
        octets += size
    replica.send(peer, pbft.PutChunk(message.epoch, message.height, message.first, tuple(buckets)))


def on_put_chunk(replica: ReplicaState, peer: int, message: pbft.PutChunk) -> None:
    """Check and store the buckets that we requested from this peer."""
    sync = replica.sync
    fetch = sync.snapshot
    if fetch is None or sync.blocks is None or sync.blocks.peer != peer:
        return
    if message.height != fetch.offer.checkpoint.body.height:
        return
    requested_bucket = next_bucket(fetch)
    honest = True
    for bucket, pairs in enumerate(message.buckets, message.first):
        if bucket >= pbft.BUCKETS or bucket_hash(pairs) != _offered_hash(fetch.offer, bucket):
            replica.fault(peer, f"bucket {bucket} of the snapshot of height {message.height} is forged")
            honest = False
            break
        fetch.buckets[bucket] = pairs
    delivered = honest and requested_bucket in fetch.buckets
    if delivered or len(fetch.buckets) == pbft.BUCKETS:
        _next_chunk_or_install(replica, peer, fetch)  # otherwise we ask the next peer at the deadline


def _next_chunk_or_install(replica: ReplicaState, peer: int, fetch: SnapshotFetch) -> None:
    height = fetch.offer.checkpoint.body.height
    if len(fetch.buckets) == pbft.BUCKETS:
        _install(replica, fetch)
        return
    replica.send(peer, pbft.GetChunk(replica.config.epoch, height, next_bucket(fetch)))
    replica.sync.blocks = Fetch(peer, height, replica.fetch_deadline_ms)


def _install(replica: ReplicaState, fetch: SnapshotFetch) -> None:
    """Install the fetched state. If the epoch stays the same, keep our view, certificates and accepted blocks."""
    offer = fetch.offer
    header, body = offer.header, offer.checkpoint.body
    state = {key: value for bucket in range(pbft.BUCKETS) for key, value in fetch.buckets[bucket]}
    replica.executor.restore(header, state, body.state_root)
    replica.add_decided_members()
    old_chain = replica.chain
    replica.chain = ChainState(
        header,
        body.block_hash,
        best=old_chain.best,
        tip=old_chain.tip,
        wake_at=replica.application.wake_at(),
        committed_ms=replica.now,
        results_height=replica.executor.last_receipts_height(),
        results_since=replica.now,
        heard={block_hash: c for block_hash, c in old_chain.heard.items() if c.vote.height > header.height},
    )
    if offer.certificate.vote.block_hash == body.block_hash:
        replica.chain.certificates[header.height] = offer.certificate
    epochs.advance_epoch(replica)
    for known in old_chain.known.values():
        if known.header.height > header.height:
            replica.chain.keep(known)
    replica.chain.keep_headers((*old_chain.headers.values(), *offer.links))
    if offer.certificate.vote.epoch == replica.config.epoch:
        chain.learn_valid_certificate(replica, offer.certificate)
    replica.report_dropped(replica.pool.remove_stale(replica.now, header.height))
    replica.view.selection = None  # the primary's next batch was chosen for the old state
    replica.forget_up_to(header.height)
    for height in [h for h in replica.checkpoints.votes if h <= header.height]:
        del replica.checkpoints.votes[height]
    frozen = replica.executor.freeze()
    replica.checkpoints.states = {header.height: (header, frozen)}
    replica.checkpoints.stable = replica.out.stable = offer.checkpoint
    replica.out.snapshot = SnapshotImage(header, frozen.root, state, installed=True)
    if replica.chain.best is not None:
        replica.persist(pbft.WalCommit(replica.config.epoch, replica.chain.best))
    if replica.may_sign and body.epoch == replica.checkpoint_epoch:
        checkpoints.vote_for(replica, body)  # a peer may lack the vote of a signer that has failed since
    checkpoints.compact(replica)
    replica.sync.snapshot = replica.sync.blocks = replica.sync.behind_since = None
    replica.timers.progress_since = replica.now
