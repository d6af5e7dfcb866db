"""Commit and execute blocks (ledger.md 6 and 11).

A commit certificate commits its block and all ancestors, regardless of its sender and its view. All commits go through
`advance_commits` in order of height, so each block is executed once.

A header also states the execution results of earlier blocks. If a certified header disagrees with our results, this
replica has diverged. It then stops voting for good and attempts no repair.

The head is the last block committed and executed here. Of our commit certificates, `chain.best` is the highest, and
`chain.heard` holds those of blocks above the head. `chain.tip` is the prepare or commit certificate with the highest
(view, height). A header's `exec_height` is the last block whose results it states.
"""

from edgora.ledger.agreement import checkpoints, evidence
from edgora.ledger.effects import Executed
from edgora.ledger.model.blocks import KnownBlock
from edgora.ledger.model.state import ReplicaState
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import merkle_root
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Block, Certificate, Header, Phase, Vote, tx_hash, tx_leaves
from edgora.wire.ledger.restarts import is_restart

_MAX_UNCOMMITTED_BUFFERS = 16
"""The limit on uncommitted blocks in memory, as a multiple of `Params.buffer`."""

_MAX_CERTIFICATE_LEAD = 2_048
"""Commit certificates are kept up to this many heights above the head. The highest one is always kept."""


# ---- blocks ----------------------------------------------------------------------------------------------------------


def verify_body(replica: ReplicaState, block: Block, block_hash: bytes) -> KnownBlock | None:
    """Hash a block's transactions and return it as a `KnownBlock`, or None if they do not match the header."""
    hashes: list[bytes] = []
    for signed in block.txs:
        entry = replica.pool.find_identical(signed)  # the pool has the hash already
        hashes.append(tx_hash(signed.tx, replica.config.domain) if entry is None else entry.hash)
    header = block.header
    if header.tx_count != len(hashes) or merkle_root(tx_leaves(block.txs, hashes)) != header.tx_root:
        return None
    return KnownBlock(block, block_hash, tuple(hashes), len(encode(block)))


def store_block(replica: ReplicaState, known: KnownBlock) -> KnownBlock:
    """Store a block and return it. If the block is already stored, return the stored object."""
    chain = replica.chain
    existing = chain.known.get(known.hash)
    if existing is not None:
        return existing
    chain.keep(known)
    uncommitted_count = len(chain.known) - len(chain.committed)
    if uncommitted_count > _MAX_UNCOMMITTED_BUFFERS * replica.params.buffer:
        _evict(replica, known)
    return known


def _evict(replica: ReplicaState, newest: KnownBlock) -> None:
    """Evict one uncommitted block that is on no chain we may still need: the one accepted in the oldest view."""
    needed = {newest.hash, *ancestry(replica, replica.view.last_hash), *ancestry(replica, newest.header.parent)}
    if replica.chain.tip is not None:
        needed.update(ancestry(replica, replica.chain.tip.vote.block_hash))
    head = replica.chain.head.height
    evictable = [k for k in replica.chain.known.values() if k.header.height > head and k.hash not in needed]
    if evictable:
        oldest = min(evictable, key=lambda k: (k.accepted_view, k.header.height, k.hash))
        del replica.chain.known[oldest.hash]


def log_body(replica: ReplicaState, known: KnownBlock) -> None:
    """Append a block to the log, once."""
    if not known.logged:
        known.logged = True
        replica.persist(pbft.WalBlock(known.header.epoch, known.block))


# ---- paths -----------------------------------------------------------------------------------------------------------


def ancestry(replica: ReplicaState, block_hash: bytes) -> list[bytes]:
    """Return the hashes from this block down to the head, excluding the head. Stop early at a missing header."""
    path: list[bytes] = []
    header = replica.chain.header(block_hash)
    while header is not None and header.height > replica.chain.head.height:
        path.append(block_hash)
        block_hash = header.parent
        header = replica.chain.header(block_hash)
    return path


def lowest_missing_block(replica: ReplicaState, block_hash: bytes) -> bytes | None:
    """Return the hash of the lowest missing block above the head, up to and including this one; None if there is none.

    If the block does not descend from the head, its lowest known ancestor hash counts as missing.
    """
    missing: bytes | None = None
    while block_hash != replica.chain.head_hash:
        if block_hash not in replica.chain.known:
            missing = block_hash
        header = replica.chain.header(block_hash)
        if header is None or header.height <= replica.chain.head.height:
            return missing or block_hash
        block_hash = header.parent
    return missing


def certified_links(replica: ReplicaState, height: int) -> tuple[tuple[Header, ...], Certificate] | None:
    """Return the proof of a committed height: the headers above it, and the commit certificate that they lead to.

    The certificate is our first one at or above `height`. Return None if we hold none within `MAX_ANSWER` headers.
    """
    chain = replica.chain
    links: list[Header] = []
    while height not in chain.certificates:
        height += 1
        if height not in chain.committed:
            return None
        links.append(chain.known[chain.committed[height]].header)
        if len(links) > pbft.MAX_ANSWER:
            return None
    return tuple(links), chain.certificates[height]


# ---- certificates ----------------------------------------------------------------------------------------------------


def learn_certificate(replica: ReplicaState, certificate: Certificate) -> bool:
    """Verify and record a commit certificate. Return False if it is invalid."""
    if certificate == replica.chain.best:
        return True
    if certificate.vote.epoch != replica.config.epoch or not replica.check.is_valid(certificate, Phase.COMMIT):
        return False
    evidence.find_double_votes(replica, certificate)
    learn_valid_certificate(replica, certificate)
    return True


def learn_valid_certificate(replica: ReplicaState, certificate: Certificate) -> None:
    """Record a commit certificate that is known to be valid."""
    chain, vote = replica.chain, certificate.vote
    if replica.check.is_dropped(vote):  # the log may still have it
        return
    is_new = False
    within_lead = chain.head.height < vote.height <= chain.head.height + _MAX_CERTIFICATE_LEAD
    # After a start from a snapshot the head is not among the committed blocks. To offer that snapshot takes its proof.
    if vote.block_hash in (chain.committed.get(vote.height), chain.head_hash):
        chain.certificates.setdefault(vote.height, certificate)
    elif within_lead and vote.block_hash not in chain.heard:
        chain.heard[vote.block_hash] = certificate
        is_new = True
    if chain.raise_tip(certificate):
        is_new = True
    best = chain.best
    if best is None or (vote.height, vote.view) > (best.vote.height, best.vote.view):
        chain.best = certificate
        is_new = True
    if is_new:
        replica.persist(pbft.WalCommit(vote.epoch, certificate))
    _adopt_proposal(replica, vote)


def _adopt_proposal(replica: ReplicaState, vote: Vote) -> None:
    """Store the certified block if we hold it as a proposal that we could not vote for, e.g. because of clock skew."""
    proposal = replica.view.proposals.get(vote.rank)
    if proposal is None or proposal.block_hash != vote.block_hash or vote.block_hash in replica.chain.known:
        return
    known = proposal.known or verify_body(
        replica, Block(proposal.message.header, proposal.message.txs), vote.block_hash
    )
    if known is not None:
        store_block(replica, known)


# ---- commits ---------------------------------------------------------------------------------------------------------


def advance_commits(replica: ReplicaState) -> bool:
    """Execute the certified blocks that we have. Return True if the head moved."""
    chain = replica.chain
    best = chain.best
    if best is None or best.vote.height <= chain.head.height or replica.halted is not None:
        return False
    # The block of the highest certificate may still be missing. A lower certificate can then commit earlier blocks.
    by_height = sorted(chain.heard.values(), key=lambda c: c.vote.height, reverse=True)
    for certificate in (best, *(c for c in by_height if c != best)):
        path = _path_from_head(replica, certificate.vote.block_hash)
        if path and path[0] in chain.known and replica.may_commit(chain.head.height + 1, path[0]):
            return _commit_along(replica, path, certificate)
    return False


def _path_from_head(replica: ReplicaState, block_hash: bytes) -> list[bytes]:
    """Hashes from the head's child up to this block; [] if a header between them is missing."""
    path = ancestry(replica, block_hash)[::-1]
    lowest = replica.chain.header(path[0]) if path else None
    if lowest is None or lowest.height != replica.chain.head.height + 1:
        return []
    if lowest.parent != replica.chain.head_hash:
        replica.halt(f"a certified chain forks from ours below height {lowest.height}")
        return []
    return path


def _commit_along(replica: ReplicaState, path: list[bytes], certificate: Certificate) -> bool:
    """Commit the blocks of `path` in order, up to the first missing one. Return True if the head moved."""
    chain = replica.chain
    commit_count = 0
    for block_hash in path:
        known = chain.known.get(block_hash)
        if known is None or replica.halted is not None or not replica.may_commit(known.header.height, block_hash):
            break
        chain.proof = certificate  # the certificate that commits the head, perhaps through a block above it
        own_certificate = certificate if block_hash == certificate.vote.block_hash else chain.heard.get(block_hash)
        _commit(replica, known, own_certificate)
        commit_count += 1
    if commit_count < len(path) and replica.halted is None:
        # A block is missing below the certified one. A restart needs all headers between that and the head.
        headers = map(chain.header, path[commit_count:])
        replica.persist_links([header for header in headers if header is not None])
    return commit_count > 0


def results_mismatch(replica: ReplicaState, header: Header, parent: Header) -> str | None:
    """Describe how the results stated in a header differ from ours.

    Return None if they agree, or if we have already discarded ours. The header's own block must not be executed yet,
    but all blocks up to its `exec_height` must be.
    """
    root = replica.executor.root_after(header.exec_height)
    if root is not None and root != header.state_root:
        return f"state {header.state_root.hex()} after height {header.exec_height}, ours is {root.hex()}"
    receipts = replica.executor.receipts_between(parent.exec_height, header.exec_height)
    if receipts is not None and receipts != (header.receipt_root, header.receipt_count):
        return f"other receipts up to height {header.exec_height} than ours"
    members = replica.executor.members
    next_epoch = members.next_epoch_hash(header.height)
    if is_restart(header):
        next_epoch = members.terms_after_restart(header.height)[0].hash
    if header.next_epoch != next_epoch:
        return "another next epoch than the validators decided"
    return None


def _commit(replica: ReplicaState, known: KnownBlock, certificate: Certificate | None) -> None:
    """Commit the block that follows the head: execute it, publish it, and drop obsolete state."""
    chain, header, params = replica.chain, known.header, replica.params
    mismatch = results_mismatch(replica, header, chain.head)
    if mismatch is not None:
        replica.halt(f"the certified header {header.height} gives {mismatch}")
        return
    log_body(replica, known)  # no fsync needed: a quorum logged the block and its prepare certificate before COMMIT
    result = replica.executor.execute(header, known.hash, known.block.txs, known.hashes)
    replica.add_decided_members()
    chain.head, chain.head_hash = header, known.hash
    chain.committed[header.height] = known.hash
    chain.retained_octets += known.octets
    if certificate is not None:
        chain.certificates[header.height] = certificate
    chain.committed_ms = replica.timers.progress_since = replica.now
    accepted = replica.view.accepted.get(header.height)
    if accepted is not None:  # `proposing` paces blocks by this latency
        chain.commit_latency_ms = replica.now - accepted.at_ms
        if replica.is_primary:  # a backup accepts a block later, so its latency is shorter
            chain.recent_latencies_ms.append(chain.commit_latency_ms)
        had_space = len(known.hashes) < params.block_txs and known.octets + params.tx_octets <= params.block_octets
        if had_space:  # `timers` then suspects a primary that left a ready transaction out
            chain.unfilled_block_ms = accepted.at_ms
        if accepted.block_hash != known.hash and chain.proof is not None and chain.proof.vote.view == replica.view.view:
            for peer in replica.peers:  # the primary has equivocated, and the votes that would show it may all be lost
                evidence.send_primary_vote(replica, peer, replica.view.view, header.height, known.hash)
    chain.wake_at = replica.application.wake_at()
    if result.substantial:  # a later header must certify these results
        is_urgent = replica.urgency is None or replica.urgency.is_seal_urgent(result.events, header.tx_count)
        is_first = chain.results_height <= header.exec_height  # no earlier results are still waiting
        if is_first or (is_urgent and not chain.is_seal_urgent):
            chain.results_since, chain.is_seal_urgent = replica.now, is_urgent
        chain.results_height = header.height
    replica.out.executed.append(
        Executed(known.block, certificate, result.receipts, result.events, result.state_root, result.writes)
    )
    replica.report_dropped(replica.pool.remove_executed(known.block.txs, known.hashes, replica.now, header.height))
    view = replica.view
    view.in_flight.difference_update(known.hashes)
    if view.selection is not None:
        view.selection.forget_committed(known.hashes, result.unconsumed)
    if view.active:
        view.committed_here = True
        view.failures = 0
    replica.forget_up_to(header.height)
    _drop_siblings(replica, known)
    replica.executor.forget_below(min(header.exec_height, header.height - params.buffer))
    if header.height % params.checkpoint_interval == 0:
        checkpoints.take(replica)


def _drop_siblings(replica: ReplicaState, known: KnownBlock) -> None:
    """Drop the other blocks of this block's height. The pool still has their transactions."""
    chain, height = replica.chain, known.header.height
    for block_hash in chain.at_height.pop(height, ()):
        if block_hash != known.hash:
            chain.known.pop(block_hash, None)
    for block_hash in [key for key, header in chain.headers.items() if header.height <= height]:
        del chain.headers[block_hash]
    for block_hash in [key for key, c in chain.heard.items() if c.vote.height <= height]:
        del chain.heard[block_hash]
