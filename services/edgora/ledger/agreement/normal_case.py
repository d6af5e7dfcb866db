"""Normal-case agreement within a view: PRE_PREPARE, PREPARE and COMMIT (ledger.md 3, 6 and 7; PBFT 4.2).

In each view a replica accepts one block per height, in order, so its PREPARE for a block also covers all ancestors. It
logs before it votes: the block before PREPARE, and the prepare certificate before COMMIT.

A new block is checked for form, timestamp, signatures and execution results. The base of a view, the block that the
view change carried over, needs only the last check, because a quorum has already prepared it. If a proposal proves that
the primary is faulty, the replica leaves the view at once. If the replica's own clock or a delay may be the cause, the
proposal waits, and the timers decide.

The `on_...` handlers only record their input. The `advance_...` functions act on it, and `Replica.step` calls them
until nothing changes.

The head is the last block committed and executed here. A vote slot is a (phase, view, height), in which each validator
may vote once. `replica.chain.best` is the highest commit certificate, and `view.in_flight` holds the hashes of the
transactions in accepted but uncommitted blocks.
"""

from edgora.ledger.agreement import chain, evidence, views
from edgora.ledger.effects import ALL, VotingStatus
from edgora.ledger.model.blocks import KnownBlock
from edgora.ledger.model.pool import find_defect
from edgora.ledger.model.quorum import ReceivedVote, VoteSlot
from edgora.ledger.model.state import Accepted, Proposal, ReplicaState
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Block, Certificate, Header, Phase, Vote

_BLOCK_OVERHEAD = 1_024
"""The bytes allowed for a block in addition to its transactions."""

_MAX_CHECKPOINT_LAG = 8
"""How many checkpoint intervals a replica may run ahead of its stable checkpoint."""


class _InvalidProposal(Exception):
    """A proposal that no correct primary makes."""


# ---- what comes in ---------------------------------------------------------------------------------------------------


def _is_in_range(replica: ReplicaState, view: int, height: int) -> bool:
    """Whether messages of this view and height are kept.

    Messages of the next view are buffered. COMMITs of the previous view can still commit blocks after we left it.
    """
    head = replica.chain.head.height
    return head < height <= head + replica.params.buffer and abs(view - replica.view.view) <= 1


def on_pre_prepare(replica: ReplicaState, peer: int, message: pbft.PrePrepare) -> None:
    """Store a proposal for the current view or the next one."""
    key = (message.view, message.header.height)
    if not _is_in_range(replica, *key) or message.view < replica.view.view:
        return
    if replica.config.primary(message.view) != peer:
        replica.fault(peer, "PRE_PREPARE by a replica that is not the primary")
        return
    block_hash = message.header.hash
    existing = replica.view.proposals.get(key)
    if existing is not None and existing.block_hash == block_hash:
        return
    if not replica.signed_by(peer, message.vote(block_hash), message.signature):
        replica.fault(peer, "PRE_PREPARE with a bad signature")
        return
    slot = (Phase.PREPARE, *key)
    earlier_vote = replica.votes.cast(peer, slot, block_hash, message.signature, verified=True)
    if earlier_vote is not None:
        evidence.report_double_vote(replica, peer, slot, earlier_vote, block_hash, message.signature)
        return
    evidence.keep_primary_vote(replica, *key, ReceivedVote(block_hash, message.signature))
    # Whoever voted for another block gets the primary's signed vote, which may expose an equivocation.
    for voter, cast in replica.votes.votes(slot).items():
        evidence.send_primary_vote(replica, voter, *key, cast.block_hash)
    commit_certificate = message.executed  # it covers the primary's last executed block
    if commit_certificate is not None and commit_certificate.vote.height > replica.chain.best_height:
        chain.learn_certificate(replica, commit_certificate)
    replica.view.proposals[key] = Proposal(message, block_hash, replica.wall)
    if message.view == replica.view.view:
        replica.timers.heartbeat_ms = replica.now


def on_vote(replica: ReplicaState, peer: int, message: pbft.Prepare | pbft.Commit) -> None:
    """Count a peer's vote. If it conflicts with the primary's proposal, send the peer the primary's signed vote."""
    evidence.send_primary_vote(replica, peer, message.view, message.height, message.block_hash)
    is_stale = message.PHASE == Phase.PREPARE and message.view < replica.view.view
    if is_stale or not _is_in_range(replica, message.view, message.height):
        return
    slot = (message.PHASE, message.view, message.height)
    earlier_vote = replica.votes.cast(peer, slot, message.block_hash, message.signature)
    if earlier_vote is not None:
        evidence.report_double_vote(replica, peer, slot, earlier_vote, message.block_hash, message.signature)


def on_verified(replica: ReplicaState, proposal: Proposal, ok: tuple[bool, ...]) -> None:
    """Handle the result of the signature check of a proposal's transactions."""
    proposal.token = None  # no check is pending any more
    if all(ok):
        proposal.sound = True  # all its signatures are valid
    else:
        _reject_proposal(replica, proposal, "a transaction with a bad signature")


# ---- votes -----------------------------------------------------------------------------------------------------------


def advance_votes(replica: ReplicaState) -> bool:
    """Build a certificate wherever a quorum has voted, and act on it. Return True if any was built."""
    ripe = replica.votes.ripe  # the slots with a quorum of votes, whose signatures are still to be checked
    if not ripe:
        return False
    certified = False
    view = replica.view
    for slot in sorted(ripe):
        phase, vote_view, height = slot
        if phase == Phase.PREPARE:
            accepted = view.accepted.get(height) if view.active and vote_view == view.view else None
            if accepted is None or accepted.block_hash != replica.votes.ripe[slot]:
                continue  # we prepare only a block that we have accepted in this view
            if replica.voting_status is VotingStatus.CHECKING:
                continue  # a slot is certified only once, and our COMMIT may be needed
        certificate, bad_signers = replica.votes.try_certify(slot)
        for peer in bad_signers:
            replica.fault(peer, "a vote with a bad signature")
        if certificate is None:
            continue
        certified = True
        if phase == Phase.PREPARE:
            _on_prepared(replica, slot, certificate)
        else:
            chain.learn_valid_certificate(replica, certificate)
    return certified


def _on_prepared(replica: ReplicaState, slot: VoteSlot, certificate: Certificate) -> None:
    """Keep the prepare certificate if it is our highest (the tip), then send COMMIT."""
    replica.chain.raise_tip(certificate)
    _, view, height = slot
    if height <= replica.chain.head.height or not replica.may_sign:
        return
    epoch, block_hash = certificate.vote.epoch, certificate.vote.block_hash
    signature = replica.sign(Vote(Phase.COMMIT, epoch, view, height, block_hash))
    record = pbft.WalTip(epoch, certificate, signature)
    message = pbft.Commit(epoch, view, height, block_hash, signature)
    replica.persist(record, sync=True)
    replica.send(ALL, message)
    replica.view.commits[height] = (record, message, replica.now)
    replica.votes.cast(replica.me, (Phase.COMMIT, view, height), block_hash, signature, verified=True)


# ---- accepting -------------------------------------------------------------------------------------------------------


def skip_committed(replica: ReplicaState) -> None:
    """Move the view's last accepted block forward if commits have overtaken it.

    All blocks prepared in one view lie on one chain. The head is known to be on that chain only if the commit
    certificate is from the current view.
    """
    view, best, head = replica.view, replica.chain.best, replica.chain.head
    base = view.pending_base
    if base is not None and base.height <= head.height:
        view.last_height, view.last_hash = base.height, base.hash
        view.pending_base = None
    if best is None or not view.active or head.height <= view.last_height or best.vote.view != view.view:
        return
    view.last_height, view.last_hash = head.height, replica.chain.head_hash
    view.pending_base = view.selection = None
    view.in_flight.clear()


def too_far_ahead(replica: ReplicaState, height: int) -> bool:
    """Whether this height is too far above the stable checkpoint, and above the start of this epoch.

    Nobody signs a checkpoint of an epoch that has ended, so validators that have fetched its blocks would wait for ever.
    """
    floor = max(replica.checkpoints.stable_height, replica.origin.height)
    return height > floor + _MAX_CHECKPOINT_LAG * replica.params.checkpoint_interval


def ends_epoch(replica: ReplicaState, header: Header) -> bool:
    """Whether this is the last header of our epoch. No replica votes for a later block until the next epoch begins."""
    return header.epoch == replica.config.epoch and header.next_epoch != bytes(32)  # all other headers hold zeros


def advance_accept(replica: ReplicaState) -> bool:
    """Accept the view's next proposal if it has arrived and is valid. Return True if it was accepted."""
    skip_committed(replica)
    view, head = replica.view, replica.chain.head.height
    height = view.last_height + 1
    proposal = view.proposals.get((view.view, height))
    if proposal is None or not view.active or not replica.may_sign or replica.is_primary:
        return False
    if not head < height <= head + replica.params.buffer or too_far_ahead(replica, height):
        return False
    try:
        known = _check_proposal(replica, proposal)
    except _InvalidProposal as error:
        _reject_proposal(replica, proposal, str(error))
        return False
    if known is None:
        return False
    known = chain.store_block(replica, known)
    vote = proposal.message.vote(known.hash)
    signature = replica.sign(vote)
    message = pbft.Prepare(vote.epoch, vote.view, vote.height, vote.block_hash, signature)
    accept_block(replica, known, message, signature)
    replica.send(ALL, message)
    return True


def accept_block(
    replica: ReplicaState, known: KnownBlock, message: pbft.Prepare | pbft.PrePrepare, signature: bytes
) -> None:
    """Log that we accept this block, so that we never accept another one at its height in this view."""
    view, header = replica.view, known.header
    chain.log_body(replica, known)
    record = pbft.WalAccepted(replica.config.epoch, view.view, header.height, known.hash, signature)
    replica.persist(record, sync=True)
    known.accepted_view = view.view
    assert header.height not in view.accepted
    view.accepted[header.height] = Accepted(known.hash, record, message, replica.now)
    view.last_height, view.last_hash = header.height, known.hash
    view.in_flight.update(known.hashes)
    if view.pending_base is not None:  # this block is the base, and our vote covers its uncommitted ancestors too
        view.pending_base = None
        for block_hash in chain.ancestry(replica, header.parent):
            ancestor = replica.chain.known[block_hash]
            chain.log_body(replica, ancestor)
            view.in_flight.update(ancestor.hashes)
    slot = (Phase.PREPARE, view.view, header.height)
    replica.votes.cast(replica.me, slot, known.hash, signature, verified=True)
    for signed, tx_hash in zip(known.block.txs, known.hashes, strict=True):
        if replica.pool.get(tx_hash) is None:  # pool it, so that it is not lost if the block is abandoned
            replica.pool.add(signed, tx_hash, replica.now, header.height)


def _reject_proposal(replica: ReplicaState, proposal: Proposal, reason: str) -> None:
    """Report the primary for an invalid proposal, and leave its view if we are still in it."""
    view, header = proposal.message.view, proposal.message.header
    replica.fault(replica.config.primary(view), f"PRE_PREPARE of height {header.height}: {reason}")
    if view == replica.view.view and replica.view.active:
        views.leave(replica, view + 1, reason)


def _check_proposal(replica: ReplicaState, proposal: Proposal) -> KnownBlock | None:
    """Return the proposed block if it can be accepted now, or None if it must wait. Raises _InvalidProposal."""
    view, message = replica.view, proposal.message
    base = view.pending_base
    if base is not None and proposal.block_hash != base.hash:
        raise _InvalidProposal(f"the view starts with a different block than its base at height {base.height}")
    known = proposal.known or replica.chain.known.get(proposal.block_hash)
    if known is None:
        known = chain.verify_body(replica, Block(message.header, message.txs), proposal.block_hash)
    if known is None:
        raise _InvalidProposal("a body that is not the header's")
    proposal.known = known
    if base is not None:
        return known if is_base_ready(replica, known) else None
    parent = replica.chain.header(view.last_hash)
    if parent is None:
        return None
    awaits_signatures = proposal.token is not None
    if not awaits_signatures and not proposal.sound:  # neither being checked nor checked already
        _check_form(replica, proposal, known, parent)
        _check_signatures(replica, proposal, known)
    if not view.in_flight.isdisjoint(known.hashes):
        raise _InvalidProposal("a transaction is already in an uncommitted ancestor")
    # A header states the results of an earlier block, at `exec_height`. We must have executed that block too.
    has_results = replica.executor.root_after(known.header.exec_height) is not None
    if not has_results or not proposal.sound or not _is_timely(replica, proposal, parent):
        return None
    mismatch = chain.results_mismatch(replica, known.header, parent)
    if mismatch is not None:
        raise _InvalidProposal(mismatch)
    return known


def is_base_ready(replica: ReplicaState, known: KnownBlock) -> bool:
    """Whether we have all ancestors of the base, and have computed the same results as its header states.

    If our results differ, this replica has diverged and halts.
    """
    parent = replica.chain.header(known.header.parent)
    if parent is None or chain.lowest_missing_block(replica, known.header.parent) is not None:
        return False
    if replica.executor.root_after(known.header.exec_height) is None:
        return False
    mismatch = chain.results_mismatch(replica, known.header, parent)
    if mismatch is not None:
        replica.halt(f"the prepared block {known.header.height} gives {mismatch}")
    return mismatch is None


def _check_form(replica: ReplicaState, proposal: Proposal, known: KnownBlock, parent: Header) -> None:
    """Run the checks that do not depend on the application's state. Raises _InvalidProposal."""
    header, params, txs = known.header, replica.params, known.block.txs
    exec_lag = header.height - header.exec_height
    exec_height_ok = parent.exec_height <= header.exec_height and 0 < exec_lag <= params.window + 1
    linked = header.epoch == replica.config.epoch and header.height == parent.height + 1
    for holds, reason in (
        (linked and header.parent == replica.view.last_hash, "a header that does not continue the chain"),
        (
            header.proposer == replica.config.validators[replica.config.primary(proposal.message.view)],
            "another proposer in the header",
        ),
        (not ends_epoch(replica, parent), "a block after the last one of its epoch"),
        (header.time_ms > parent.time_ms, "a time that does not increase"),
        (exec_height_ok, "an impossible execution height"),
        (len(txs) <= params.block_txs, "more transactions than a block may hold"),
        (known.octets <= params.block_octets + _BLOCK_OVERHEAD, "more bytes than a block may have"),
        (len(set(known.hashes)) == len(txs), "a transaction twice"),
    ):
        if not holds:
            raise _InvalidProposal(reason)
    version = replica.executor.upgrades.version_at(header.height)
    for signed in txs:
        # The pool has already checked the size of its transactions.
        octets = 0 if replica.pool.find_identical(signed) is not None else len(encode(signed))
        defect = find_defect(signed, octets, header.height, version, params)
        if defect is not None:
            raise _InvalidProposal(f"a transaction that is {defect.name}")


def _check_signatures(replica: ReplicaState, proposal: Proposal, known: KnownBlock) -> None:
    """Request a signature check for the block's transactions that are not in the pool."""
    txs = zip(known.block.txs, known.hashes, strict=True)
    unverified = [(signed, tx_hash) for signed, tx_hash in txs if replica.pool.find_identical(signed) is None]
    if unverified:
        proposal.token = replica.request_verification(unverified, proposal)
    else:
        proposal.sound = True


def _is_timely(replica: ReplicaState, proposal: Proposal, parent: Header) -> bool:
    """Whether the header's timestamp is close enough to our clock (ledger.md 3)."""
    time_ms, tolerance = proposal.message.header.time_ms, replica.params.clock_tolerance_ms
    earliest = proposal.received_ms - max(tolerance, 2 * replica.timeout_ms)
    latest = replica.wall + tolerance
    # Time must increase, so a parent that is ahead of our clock allows its child the smallest possible step.
    is_minimal_step = time_ms == parent.time_ms + 1 and parent.time_ms >= latest
    return earliest <= time_ms <= latest or is_minimal_step
