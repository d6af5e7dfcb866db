"""Derive a replica's status, and the reason why it waits, from its state.

The head is the last block committed and executed here. The code of each `WaitReason` has a sentence in
`wire.reasons.CONSENSUS_WAITS`.
"""

from edgora.ledger.agreement.normal_case import too_far_ahead
from edgora.ledger.effects import VotingStatus
from edgora.ledger.model.state import ReplicaState
from edgora.ledger.progress import timers
from edgora.ledger.progress.status import PeerStatus, ReplicaStatus, VoteStatus, WaitReason
from edgora.ledger.recovery import restart, returning, sync
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Phase

_NON_VOTING_REASONS = {
    VotingStatus.OBSERVES: "observing",
    VotingStatus.UNKNOWN: "first_start",
    VotingStatus.LOST_LOG: "lost_log",
    VotingStatus.CHECKING: "checking",
}


def _voters(replica: ReplicaState, phase: Phase, height: int) -> tuple[int, ...]:
    return tuple(sorted(replica.votes.votes((phase, replica.view.view, height))))


def _silent_validators(replica: ReplicaState, voters: tuple[int, ...]) -> tuple[int, ...]:
    return tuple(i for i in range(replica.n) if i not in voters)


def reason(replica: ReplicaState) -> WaitReason:
    """Return what this replica is waiting for before its next commit."""
    head = replica.chain.head.height
    if not replica.booted:
        return WaitReason("booting")
    if replica.halted is not None:
        return WaitReason("halted", {"height": head})
    target = sync.target_height(replica)
    if target > head and replica.may_commit(head + 1):
        fetch = replica.sync.snapshot
        if fetch is not None:
            numbers = {"height": fetch.offer.header.height, "have": len(fetch.buckets), "need": pbft.BUCKETS}
            return WaitReason("snapshot", numbers)
        return WaitReason("syncing", {"behind": target - head, "target": target})
    if not replica.may_sign:
        only_follows = replica.me < 0 and replica.voting_status is not VotingStatus.UNKNOWN
        code = None if only_follows else _NON_VOTING_REASONS.get(replica.voting_status)
        return WaitReason(code or "observing", {"height": head})
    return _view_reason(replica, head)


def _view_reason(replica: ReplicaState, head: int) -> WaitReason:
    """Return what a voting replica that is not behind waits for. `head` is the height of its last commit."""
    view, quorum = replica.view, replica.q
    if not view.active:
        requesters = tuple(sorted(s for s, c in view.changes.items() if c.body.new_view >= view.view))
        numbers = {
            "view": view.view,
            "have": len(requesters),
            "need": quorum,
            "primary": replica.config.primary(view.view),
        }
        code = "new_view" if len(requesters) >= quorum else "view_change"
        return WaitReason(code, numbers, _silent_validators(replica, requesters))
    if view.pending_base is not None:  # a block prepared in an earlier view must be proposed again first
        return _vote_reason(replica, "base", Phase.PREPARE, view.pending_base.height)
    height = head + 1
    if too_far_ahead(replica, height):
        return WaitReason("checkpoint", {"height": height, "stable": replica.checkpoints.stable_height})
    if height in view.accepted:
        if height in view.commits:  # we have sent our COMMIT
            return _vote_reason(replica, "commit", Phase.COMMIT, height)
        return _vote_reason(replica, "prepare", Phase.PREPARE, height)
    proposal = view.proposals.get((view.view, height))
    if proposal is not None:
        awaits_signatures = proposal.token is not None  # the token names a signature check that is still running
        if awaits_signatures:
            return WaitReason("signatures", {"height": height})
        header = proposal.message.header
        numbers = {"height": height, "exec_height": header.exec_height, "executed": replica.executor.height}
        return WaitReason("execution", numbers)
    if not timers.has_pending_work(replica):
        return WaitReason("idle", {"height": head})
    if not replica.is_primary:
        return WaitReason("proposal", {"primary": replica.config.primary(view.view), "height": height})
    if view.last_height >= head + replica.params.window:
        return WaitReason("window", {"in_flight": view.last_height - head, "window": replica.params.window})
    if not replica.pool.ready:  # what is pending is a "seal": a block that only certifies earlier results
        return WaitReason("seal", {"height": replica.chain.results_height})
    return WaitReason("batch", {"waiting": len(replica.pool)})


def _vote_reason(replica: ReplicaState, code: str, phase: Phase, height: int) -> WaitReason:
    voters = _voters(replica, phase, height)
    numbers = {"view": replica.view.view, "height": height, "have": len(voters), "need": replica.q}
    return WaitReason(code, numbers, _silent_validators(replica, voters))


def _why_observing(replica: ReplicaState) -> str:
    if replica.voting_status is not VotingStatus.LOST_LOG or replica.me < 0:
        return ""
    outlook = returning.outlook(replica) if replica.attempt is None else restart.outlook(replica, replica.attempt)
    return f"{replica.why_observing}; {outlook}"


def status(replica: ReplicaState, now: int) -> ReplicaStatus:
    """Return the replica's status. `now` and the reported timer deadlines are on the driver's wall clock."""
    chain, view = replica.chain, replica.view
    # The state keeps its times on a monotonic clock, which is `replica.shift` ahead of the wall clock.
    monotonic_now = now + replica.shift
    wall_deadlines = {name: deadline - replica.shift for name, deadline in sorted(replica.timers.armed.items())}
    height = chain.head.height + 1
    prepared, committed = _voters(replica, Phase.PREPARE, height), _voters(replica, Phase.COMMIT, height)
    oldest_wait_ms = 0
    if (oldest := replica.pool.oldest_ready()) is not None:
        _, ready_since = oldest
        oldest_wait_ms = monotonic_now - ready_since
    peers = tuple(
        PeerStatus(i, report.view, report.active, report.height, report.checkpoint, monotonic_now - peer.heard_ms)
        for i, peer in replica.peers.items()
        if (report := peer.status) is not None
    )
    tip = chain.tip  # the highest prepare or commit certificate known here
    return ReplicaStatus(
        index=replica.me,
        epoch=replica.config.epoch,
        view=view.view,
        active=view.active,
        primary=replica.config.primary(view.view),
        height=chain.head.height,
        block_hash=chain.head_hash,
        time_ms=chain.head.time_ms,
        state_root=replica.executor.state_root,
        certified=chain.head.exec_height,
        accepted=view.last_height,
        tip_view=0 if tip is None else tip.vote.view,
        tip_height=0 if tip is None else tip.vote.height,
        checkpoint=replica.checkpoints.stable_height,
        pool=len(replica.pool),
        pool_octets=replica.pool.octets,
        oldest_wait_ms=oldest_wait_ms,
        timeout_ms=replica.timeout_ms,
        timers=wall_deadlines,
        votes=VoteStatus(height, prepared, committed, _silent_validators(replica, tuple({*prepared, *committed}))),
        peers=peers,
        waiting=reason(replica),
        left_because=view.left_because,
        evidence=tuple(replica.evidence),
        halted=replica.halted,
        validators=replica.config.validators,
        servers=replica.executor.members.server_ids,
        earlier_servers=tuple(map(replica.executor.members.server_ids_in, range(replica.config.epoch))),
        why_observing=_why_observing(replica),
        last_batch=replica.on_chain.last_batch_id if replica.on_chain else 0,
        may_vote=replica.may_sign,
        halt_trouble=replica.halt_trouble,
        used_tickets=restart.used_tickets(replica),
    )
