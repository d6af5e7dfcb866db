"""Derive a replica's status, and the reason why it waits, from its state.

`core` is the replica's state, `core.me` its validator index (-1 if it has none), and `core.q` the size of a quorum
among `core.n` validators. The head is the last block committed and executed here. The code of each `WaitReason` has a
sentence in `wire.reasons.CONSENSUS_WAITS`.
"""

from edgora.ledger.agreement.normal_case import too_far_ahead
from edgora.ledger.model.state import ReplicaState, VotingStatus
from edgora.ledger.progress import timers
from edgora.ledger.progress.status import PeerStatus, ReplicaStatus, VoteStatus, WaitReason
from edgora.ledger.recovery import sync
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Phase

__all__ = ["reason", "status"]

_NON_VOTING_REASONS = {
    VotingStatus.OBSERVES: "observing",
    VotingStatus.UNKNOWN: "first_start",
    VotingStatus.LOST_LOG: "lost_log",
}


def _voters(core: ReplicaState, phase: Phase, height: int) -> tuple[int, ...]:
    return tuple(sorted(core.votes.votes((phase, core.view.view, height))))


def _silent_validators(core: ReplicaState, voters: tuple[int, ...]) -> tuple[int, ...]:
    return tuple(i for i in range(core.n) if i not in voters)


def reason(core: ReplicaState) -> WaitReason:
    """Return what this replica is waiting for before its next commit."""
    head = core.chain.head.height
    if not core.booted:
        return WaitReason("booting")
    if core.halted is not None:
        return WaitReason("halted", {"height": head})
    target = sync.target_height(core)
    if target > head:
        fetch = core.sync.snapshot
        if fetch is not None:
            numbers = {"height": fetch.offer.header.height, "have": len(fetch.buckets), "need": pbft.BUCKETS}
            return WaitReason("snapshot", numbers)
        return WaitReason("syncing", {"behind": target - head, "target": target})
    is_validator = core.me >= 0
    if core.voting_status is not VotingStatus.VOTES or not is_validator:
        return WaitReason(_NON_VOTING_REASONS.get(core.voting_status, "observing"), {"height": head})
    return _view_reason(core, head)


def _view_reason(core: ReplicaState, head: int) -> WaitReason:
    """Return what a voting replica that is not behind waits for. `head` is the height of its last commit."""
    view, quorum = core.view, core.q
    if not view.active:
        requesters = tuple(sorted(s for s, c in view.changes.items() if c.body.new_view >= view.view))
        numbers = {
            "view": view.view,
            "have": len(requesters),
            "need": quorum,
            "primary": core.config.primary(view.view),
        }
        code = "new_view" if len(requesters) >= quorum else "view_change"
        return WaitReason(code, numbers, _silent_validators(core, requesters))
    if view.pending_base is not None:  # a block prepared in an earlier view must be proposed again first
        return _vote_reason(core, "base", Phase.PREPARE, view.pending_base.height)
    height = head + 1
    if too_far_ahead(core, height):
        return WaitReason("checkpoint", {"height": height, "stable": core.checkpoints.stable_height})
    if height in view.accepted:
        if height in view.commits:  # we have sent our COMMIT
            return _vote_reason(core, "commit", Phase.COMMIT, height)
        return _vote_reason(core, "prepare", Phase.PREPARE, height)
    proposal = view.proposals.get((view.view, height))
    if proposal is not None:
        awaits_signatures = proposal.token is not None  # the token names a signature check that is still running
        if awaits_signatures:
            return WaitReason("signatures", {"height": height})
        header = proposal.message.header
        numbers = {"height": height, "exec_height": header.exec_height, "executed": core.executor.height}
        return WaitReason("execution", numbers)
    if not timers.has_pending_work(core):
        return WaitReason("idle", {"height": head})
    if not core.is_primary:
        return WaitReason("proposal", {"primary": core.config.primary(view.view), "height": height})
    if view.last_height >= head + core.params.window:
        return WaitReason("window", {"in_flight": view.last_height - head, "window": core.params.window})
    if not core.pool.ready:  # what is pending is a "seal": a block that only certifies earlier results
        return WaitReason("seal", {"height": core.chain.results_height})
    return WaitReason("batch", {"waiting": len(core.pool)})


def _vote_reason(core: ReplicaState, code: str, phase: Phase, height: int) -> WaitReason:
    voters = _voters(core, phase, height)
    numbers = {"view": core.view.view, "height": height, "have": len(voters), "need": core.q}
    return WaitReason(code, numbers, _silent_validators(core, voters))


def status(core: ReplicaState, now: int) -> ReplicaStatus:
    """Return the replica's status. `now` and the reported timer deadlines are on the driver's wall clock."""
    chain, view = core.chain, core.view
    # The state keeps its times on a monotonic clock, which is `core.shift` ahead of the wall clock.
    monotonic_now = now + core.shift
    wall_deadlines = {name: deadline - core.shift for name, deadline in sorted(core.timers.armed.items())}
    height = chain.head.height + 1
    prepared, committed = _voters(core, Phase.PREPARE, height), _voters(core, Phase.COMMIT, height)
    oldest_wait_ms = 0
    if (oldest := core.pool.oldest_ready()) is not None:
        _, ready_since = oldest
        oldest_wait_ms = monotonic_now - ready_since
    peers = tuple(
        PeerStatus(i, report.view, report.active, report.height, report.checkpoint, monotonic_now - peer.heard_ms)
        for i, peer in core.peers.items()
        if (report := peer.status) is not None
    )
    tip = chain.tip  # the highest prepare or commit certificate known here
    return ReplicaStatus(
        index=core.me,
        epoch=core.config.epoch,
        view=view.view,
        active=view.active,
        primary=core.config.primary(view.view),
        height=chain.head.height,
        block_hash=chain.head_hash,
        time_ms=chain.head.time_ms,
        state_root=core.executor.state_root,
        certified=chain.head.exec_height,
        accepted=view.last_height,
        tip_view=0 if tip is None else tip.vote.view,
        tip_height=0 if tip is None else tip.vote.height,
        checkpoint=core.checkpoints.stable_height,
        pool=len(core.pool),
        pool_octets=core.pool.octets,
        oldest_wait_ms=oldest_wait_ms,
        timeout_ms=core.timeout_ms,
        timers=wall_deadlines,
        votes=VoteStatus(height, prepared, committed, _silent_validators(core, tuple({*prepared, *committed}))),
        peers=peers,
        waiting=reason(core),
        left_because=view.left_because,
        evidence=tuple(core.evidence),
        halted=core.halted,
        validators=core.config.validators,
        servers=core.executor.members.server_ids,
    )
