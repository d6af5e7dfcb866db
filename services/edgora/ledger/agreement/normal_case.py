"""Normal-case agreement within a view: PRE_PREPARE, PREPARE and COMMIT (ledger.md 3, 6 and 7; PBFT 4.2).

In each view a replica accepts one block per height, in order, so its PREPARE for a block also covers all ancestors. It
logs before it votes: the block before PREPARE, and the prepare certificate before COMMIT.

A new block is checked for form, timestamp, signatures and execution results. The base of a view, the block that the
view change carried over, needs only the last check, because a quorum has already prepared it. If a proposal proves that
the primary is faulty, the replica leaves the view at once. If the replica's own clock or a delay may be the cause, the
proposal waits, and the timers decide.

The `on_...` handlers only record their input. The `advance_...` functions act on it, and `Replica.step` calls them
until nothing changes.

`core` is the replica's state, and `core.me` its validator index. The head is the last block committed and executed
here. A vote slot is a (phase, view, height), in which each validator may vote once. `core.chain.best` is the highest
commit certificate, and `view.in_flight` holds the hashes of the transactions in accepted but uncommitted blocks.
"""

from edgora.ledger.agreement import chain, evidence, views
from edgora.ledger.effects import ALL
from edgora.ledger.model.blocks import KnownBlock
from edgora.ledger.model.pool import find_defect
from edgora.ledger.model.quorum import VoteSlot
from edgora.ledger.model.state import Accepted, Proposal, ReplicaState
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Block, Certificate, Header, Phase, Vote

__all__ = [
    "advance_accept",
    "advance_votes",
    "ends_epoch",
    "on_pre_prepare",
    "on_verified",
    "on_vote",
    "skip_committed",
    "too_far_ahead",
]

_BLOCK_OVERHEAD = 1_024
"""The bytes allowed for a block in addition to its transactions."""

_MAX_CHECKPOINT_LAG = 8
"""How many checkpoint intervals a replica may run ahead of its stable checkpoint."""


class _InvalidProposal(Exception):
    """A proposal that no correct primary makes."""


# ---- what comes in ---------------------------------------------------------------------------------------------------


def _is_in_range(core: ReplicaState, view: int, height: int) -> bool:
    """Whether messages of this view and height are kept.

    Messages of the next view are buffered. COMMITs of the previous view can still commit blocks after we left it.
    """
    head = core.chain.head.height
    return head < height <= head + core.params.buffer and abs(view - core.view.view) <= 1


def on_pre_prepare(core: ReplicaState, peer: int, message: pbft.PrePrepare) -> None:
    """Store a proposal for the current view or the next one."""
    key = (message.view, message.header.height)
    if not _is_in_range(core, *key) or message.view < core.view.view:
        return
    if core.config.primary(message.view) != peer:
        core.fault(peer, "PRE_PREPARE by a replica that is not the primary")
        return
    block_hash = message.header.hash
    existing = core.view.proposals.get(key)
    if existing is not None and existing.block_hash == block_hash:
        return
    if not core.signed_by(peer, message.vote(block_hash), message.signature):
        core.fault(peer, "PRE_PREPARE with a bad signature")
        return
    slot = (Phase.PREPARE, *key)
    earlier_vote = core.votes.cast(peer, slot, block_hash, message.signature, verified=True)
    if earlier_vote is not None:
        evidence.report_double_vote(core, peer, slot, earlier_vote, block_hash, message.signature)
        return
    # Whoever voted for another block gets the primary's signed vote, which may expose an equivocation.
    for voter, cast in core.votes.votes(slot).items():
        evidence.send_primary_vote(core, voter, *key, cast.block_hash)
    commit_certificate = message.executed  # it covers the primary's last executed block
    if commit_certificate is not None and commit_certificate.vote.height > core.chain.best_height:
        chain.learn_certificate(core, commit_certificate)
    core.view.proposals[key] = Proposal(message, block_hash, core.wall)
    if message.view == core.view.view:
        core.timers.heartbeat_ms = core.now


def on_vote(core: ReplicaState, peer: int, message: pbft.Prepare | pbft.Commit) -> None:
    """Count a peer's vote. If it conflicts with the primary's proposal, send the peer the primary's signed vote."""
    evidence.send_primary_vote(core, peer, message.view, message.height, message.block_hash)
    is_stale = message.PHASE == Phase.PREPARE and message.view < core.view.view
    if is_stale or not _is_in_range(core, message.view, message.height):
        return
    slot = (message.PHASE, message.view, message.height)
    earlier_vote = core.votes.cast(peer, slot, message.block_hash, message.signature)
    if earlier_vote is not None:
        evidence.report_double_vote(core, peer, slot, earlier_vote, message.block_hash, message.signature)


def on_verified(core: ReplicaState, proposal: Proposal, ok: tuple[bool, ...]) -> None:
    """Handle the result of the signature check of a proposal's transactions."""
    proposal.token = None  # no check is pending any more
    if all(ok):
        proposal.sound = True  # all its signatures are valid
    else:
        _reject_proposal(core, proposal, "a transaction with a bad signature")


# ---- votes -----------------------------------------------------------------------------------------------------------


def advance_votes(core: ReplicaState) -> bool:
    """Build a certificate wherever a quorum has voted, and act on it. Return True if any was built."""
    certified = False
    view = core.view
    for slot in sorted(core.votes.ripe):  # the slots with a quorum of votes, whose signatures are still to be checked
        phase, vote_view, height = slot
        if phase == Phase.PREPARE:
            accepted = view.accepted.get(height) if view.active and vote_view == view.view else None
            if accepted is None or accepted.block_hash != core.votes.ripe[slot]:
                continue  # we prepare only a block that we have accepted in this view
        certificate, bad_signers = core.votes.try_certify(slot)
        for peer in bad_signers:
            core.fault(peer, "a vote with a bad signature")
        if certificate is None:
            continue
        certified = True
        if phase == Phase.PREPARE:
            _on_prepared(core, slot, certificate)
        else:
            chain.learn_valid_certificate(core, certificate)
    return certified


def _on_prepared(core: ReplicaState, slot: VoteSlot, certificate: Certificate) -> None:
    """Keep the prepare certificate if it is our highest (the tip), then send COMMIT."""
    core.chain.raise_tip(certificate)
    _, view, height = slot
    if height <= core.chain.head.height or not core.may_sign:
        return
    epoch, block_hash = certificate.vote.epoch, certificate.vote.block_hash
    signature = core.sign(Vote(Phase.COMMIT, epoch, view, height, block_hash))
    record = pbft.WalTip(epoch, certificate, signature)
    message = pbft.Commit(epoch, view, height, block_hash, signature)
    core.persist(record, sync=True)
    core.send(ALL, message)
    core.view.commits[height] = (record, message, core.now)
    core.votes.cast(core.me, (Phase.COMMIT, view, height), block_hash, signature, verified=True)


# ---- accepting -------------------------------------------------------------------------------------------------------


def skip_committed(core: ReplicaState) -> None:
    """Move the view's last accepted block forward if commits have overtaken it.

    All blocks prepared in one view lie on one chain. The head is known to be on that chain only if the commit
    certificate is from the current view.
    """
    view, best, head = core.view, core.chain.best, core.chain.head
    base = view.pending_base
    if base is not None and base.height <= head.height:
        view.last_height, view.last_hash = base.height, base.hash
        view.pending_base = None
    if best is None or not view.active or head.height <= view.last_height or best.vote.view != view.view:
        return
    view.last_height, view.last_hash = head.height, core.chain.head_hash
    view.pending_base = view.selection = None
    view.in_flight.clear()


def too_far_ahead(core: ReplicaState, height: int) -> bool:
    """Whether this height is too far above the stable checkpoint."""
    return height > core.checkpoints.stable_height + _MAX_CHECKPOINT_LAG * core.params.checkpoint_interval


def ends_epoch(core: ReplicaState, header: Header) -> bool:
    """Whether this is the last header of our epoch. No replica votes for a later block until the next epoch begins."""
    return header.epoch == core.config.epoch and header.next_epoch != bytes(32)  # all other headers hold zeros


def advance_accept(core: ReplicaState) -> bool:
    """Accept the view's next proposal if it has arrived and is valid. Return True if it was accepted."""
    skip_committed(core)
    view, head = core.view, core.chain.head.height
    height = view.last_height + 1
    proposal = view.proposals.get((view.view, height))
    if proposal is None or not view.active or not core.may_sign or core.is_primary:
        return False
    if not head < height <= head + core.params.buffer or too_far_ahead(core, height):
        return False
    try:
        known = _check_proposal(core, proposal)
    except _InvalidProposal as error:
        _reject_proposal(core, proposal, str(error))
        return False
    if known is None:
        return False
    known = chain.store_block(core, known)
    vote = proposal.message.vote(known.hash)
    signature = core.sign(vote)
    message = pbft.Prepare(vote.epoch, vote.view, vote.height, vote.block_hash, signature)
    accept_block(core, known, message, signature)
    core.send(ALL, message)
    return True


def accept_block(
    core: ReplicaState, known: KnownBlock, message: pbft.Prepare | pbft.PrePrepare, signature: bytes
) -> None:
    """Log that we accept this block, so that we never accept another one at its height in this view."""
    view, header = core.view, known.header
    chain.log_body(core, known)
    record = pbft.WalAccepted(core.config.epoch, view.view, header.height, known.hash, signature)
    core.persist(record, sync=True)
    known.accepted_view = view.view
    assert header.height not in view.accepted
    view.accepted[header.height] = Accepted(known.hash, record, message, core.now)
    view.last_height, view.last_hash = header.height, known.hash
    view.in_flight.update(known.hashes)
    if view.pending_base is not None:  # this block is the base, and our vote covers its uncommitted ancestors too
        view.pending_base = None
        for block_hash in chain.ancestry(core, header.parent):
            ancestor = core.chain.known[block_hash]
            chain.log_body(core, ancestor)
            view.in_flight.update(ancestor.hashes)
    slot = (Phase.PREPARE, view.view, header.height)
    core.votes.cast(core.me, slot, known.hash, signature, verified=True)
    for signed, tx_hash in zip(known.block.txs, known.hashes, strict=True):
        if core.pool.get(tx_hash) is None:  # pool it, so that it is not lost if the block is abandoned
            core.pool.add(signed, tx_hash, core.now, header.height)


def _reject_proposal(core: ReplicaState, proposal: Proposal, reason: str) -> None:
    """Report the primary for an invalid proposal, and leave its view if we are still in it."""
    view, header = proposal.message.view, proposal.message.header
    core.fault(core.config.primary(view), f"PRE_PREPARE of height {header.height}: {reason}")
    if view == core.view.view and core.view.active:
        views.leave(core, view + 1, reason)


def _check_proposal(core: ReplicaState, proposal: Proposal) -> KnownBlock | None:
    """Return the proposed block if it can be accepted now, or None if it must wait. Raises _InvalidProposal."""
    view, message = core.view, proposal.message
    base = view.pending_base
    if base is not None and proposal.block_hash != base.hash:
        raise _InvalidProposal(f"the view starts with a different block than its base at height {base.height}")
    known = proposal.known or core.chain.known.get(proposal.block_hash)
    if known is None:
        known = chain.verify_body(core, Block(message.header, message.txs), proposal.block_hash)
    if known is None:
        raise _InvalidProposal("a body that is not the header's")
    proposal.known = known
    if base is not None:
        return known if is_base_ready(core, known) else None
    parent = core.chain.header(view.last_hash)
    if parent is None:
        return None
    awaits_signatures = proposal.token is not None
    if not awaits_signatures and not proposal.sound:  # neither being checked nor checked already
        _check_form(core, proposal, known, parent)
        _check_signatures(core, proposal, known)
    if not view.in_flight.isdisjoint(known.hashes):
        raise _InvalidProposal("a transaction is already in an uncommitted ancestor")
    # A header states the results of an earlier block, at `exec_height`. We must have executed that block too.
    has_results = core.executor.root_after(known.header.exec_height) is not None
    if not has_results or not proposal.sound or not _is_timely(core, proposal, parent):
        return None
    mismatch = chain.results_mismatch(core, known.header, parent)
    if mismatch is not None:
        raise _InvalidProposal(mismatch)
    return known


def is_base_ready(core: ReplicaState, known: KnownBlock) -> bool:
    """Whether we have all ancestors of the base, and have computed the same results as its header states.

    If our results differ, this replica has diverged and halts.
    """
    parent = core.chain.header(known.header.parent)
    if parent is None or chain.lowest_missing_block(core, known.header.parent) is not None:
        return False
    if core.executor.root_after(known.header.exec_height) is None:
        return False
    mismatch = chain.results_mismatch(core, known.header, parent)
    if mismatch is not None:
        core.halt(f"the prepared block {known.header.height} gives {mismatch}")
    return mismatch is None


def _check_form(core: ReplicaState, proposal: Proposal, known: KnownBlock, parent: Header) -> None:
    """Run the checks that do not depend on the application's state. Raises _InvalidProposal."""
    header, params, txs = known.header, core.params, known.block.txs
    exec_lag = header.height - header.exec_height
    exec_height_ok = parent.exec_height <= header.exec_height and 0 < exec_lag <= params.window + 1
    linked = header.epoch == core.config.epoch and header.height == parent.height + 1
    for holds, reason in (
        (linked and header.parent == core.view.last_hash, "a header that does not continue the chain"),
        (
            header.proposer == core.config.validators[core.config.primary(proposal.message.view)],
            "another proposer in the header",
        ),
        (not ends_epoch(core, parent), "a block after the last one of its epoch"),
        (header.time_ms > parent.time_ms, "a time that does not increase"),
        (exec_height_ok, "an impossible execution height"),
        (len(txs) <= params.block_txs, "more transactions than a block may hold"),
        (known.octets <= params.block_octets + _BLOCK_OVERHEAD, "more octets than a block may have"),
        (len(set(known.hashes)) == len(txs), "a transaction twice"),
    ):
        if not holds:
            raise _InvalidProposal(reason)
    version = core.executor.upgrades.version_at(header.height)
    for signed in txs:
        # The pool has already checked the size of its transactions.
        octets = 0 if core.pool.find_identical(signed) is not None else len(encode(signed))
        defect = find_defect(signed, octets, header.height, version, params)
        if defect is not None:
            raise _InvalidProposal(f"a transaction that is {defect.name}")


def _check_signatures(core: ReplicaState, proposal: Proposal, known: KnownBlock) -> None:
    """Request a signature check for the block's transactions that are not in the pool."""
    txs = zip(known.block.txs, known.hashes, strict=True)
    unverified = [(signed, tx_hash) for signed, tx_hash in txs if core.pool.find_identical(signed) is None]
    if unverified:
        proposal.token = core.request_verification(unverified, proposal)
    else:
        proposal.sound = True


def _is_timely(core: ReplicaState, proposal: Proposal, parent: Header) -> bool:
    """Whether the header's timestamp is close enough to our clock (ledger.md 3)."""
    time_ms, tolerance = proposal.message.header.time_ms, core.params.clock_tolerance_ms
    earliest = proposal.received_ms - max(tolerance, 2 * core.timeout_ms)
    latest = core.wall + tolerance
    # Time must increase, so a parent that is ahead of our clock allows its child the smallest possible step.
    is_minimal_step = time_ms == parent.time_ms + 1 and parent.time_ms >= latest
    return earliest <= time_ms <= latest or is_minimal_step


catch_up = skip_committed  # former name, kept for users' code
