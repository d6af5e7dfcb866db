"""A replica's timers, which decide when it suspects the primary (ledger.md 10; PBFT 4.4 and 4.5.2).

`update` recomputes the deadlines from the state at the end of each step. So a timer runs only while its condition
holds, and an idle ledger never times out for lack of commits.

| timer | runs while | on expiry |
|---|---|---|
| progress | work is pending and nothing is committed | suspect the primary |
| inclusion | a transaction waits although blocks had space for it, or later ones were executed | suspect the primary |
| heartbeat | the view is active; restarts when the primary is heard | suspect the primary, or as primary send STATUS |
| view | a quorum asks for the view that we wait for | suspect its primary |
| stranded | a peer waits for a later view, and too few others ask for it | suspect the primary |
| resend | we wait for a view | send the VIEW_CHANGE again |
| status | always | send STATUS, and resend waiting transactions |
| propose, fetch, gossip | `proposing`, `sync` or `gossip` has delayed work | that module checks what is due |

A replica that suspects the primary tells its peers and still votes. It leaves the view once f others suspect the
primary too (`views`). A commit, a heartbeat of the primary, a NEW_VIEW, or a pause of our own ends the suspicion.

The head is the last block committed and executed here. T is the timeout for a commit, which doubles with each view that
ends without one. f is the number of faulty validators tolerated.
"""

from edgora.ledger.agreement import gossip, proposing
from edgora.ledger.effects import ALL, VotingStatus
from edgora.ledger.model.state import PeerState, ReplicaState
from edgora.ledger.recovery import sync

_MISSED_HEARTBEATS = 4
"""A backup suspects the primary after this many missed heartbeats, but not before T has passed.

The same number of heartbeats in an idle view resets the backoff of T.
"""
_MAX_HEARTBEAT_INTERVAL_MS = 250
_SUSPICION_REASONS = {
    "progress": "no commit although something is due",
    "inclusion": "a transaction is left out",
    "heartbeat": "the primary is silent",
    "view": "no NEW_VIEW",
    "stranded": "a validator waits for a later view",
}
"""The timers that make a replica suspect the primary, each with the reason that the replica reports."""
_STRANDED_TIMEOUTS = 8
"""How many times T a peer may wait for a later view before we suspect the primary, in order to follow the peer.

The wait doubles each time we follow that peer, so a validator that only pretends cannot force frequent view changes.
"""
_MAX_STRANDED_DOUBLINGS = 16
_SUSPICION_INTERVALS = 3
"""A suspicion binds us for this many `resend_view_change_ms`: we follow a peer that relied on it and left the view."""


def heartbeat_interval(replica: ReplicaState) -> int:
    """Return the ms between two heartbeats of the primary."""
    return min(replica.params.timeout_ms // _MISSED_HEARTBEATS, _MAX_HEARTBEAT_INTERVAL_MS)


def _status_interval(replica: ReplicaState) -> int:
    """Return the ms between STATUS messages. It is shorter at a start, which waits for the peers' answers."""
    interval = replica.params.status_interval_ms
    return interval // 5 if replica.voting_status is VotingStatus.UNKNOWN or replica.is_searching else interval


def has_pending_work(replica: ReplicaState) -> bool:
    """Whether work is pending that needs a commit: ready transactions, results to certify, or a block in flight."""
    view, chain = replica.view, replica.chain
    return bool(
        replica.pool.ready
        or proposing.is_seal_awaited(replica, chain.head)
        or view.pending_base is not None  # the block that the view builds on must still be proposed again
        or view.last_height > chain.head.height
    )


def _progress_deadline(replica: ReplicaState) -> int | None:
    view, timers, chain = replica.view, replica.timers, replica.chain
    if sync.target_height(replica) > chain.head.height:
        timers.progress_since = None  # the others commit: we lack blocks, the primary is not to blame
        return None
    if not has_pending_work(replica):
        timers.progress_since = None
    elif timers.progress_since is None:
        timers.progress_since = replica.now
    since = timers.progress_since
    wake_at = chain.wake_at
    if wake_at is not None and chain.head.time_ms < wake_at:  # the application needs a block at that time
        wake_ms = wake_at + replica.shift  # from the wall clock to the clock of `replica.now`
        wake_since = max(wake_ms, view.entered_ms, timers.rearmed_ms)  # rearmed: the last restart of all timeouts
        since = wake_since if since is None else min(since, wake_since)
    return None if since is None else since + replica.timeout_ms


def _inclusion_deadline(replica: ReplicaState) -> int | None:
    """Return the inclusion deadline of the oldest ready transaction; None unless the primary has passed it over.

    It was passed over if a later arrival was executed, or if a committed block, even an empty one, had space for it.
    """
    oldest = replica.pool.oldest_ready()
    if oldest is None:
        return None
    entry, ready_ms = oldest
    overtaken = entry.arrival <= replica.pool.last_executed_arrival
    had_space = replica.chain.unfilled_block_ms >= ready_ms  # a block accepted since then had space left
    if not overtaken and not had_space:
        return None
    since = max(ready_ms, replica.view.entered_ms, replica.timers.rearmed_ms)
    return since + replica.params.inclusion_factor * replica.timeout_ms


def _heartbeat_deadline(replica: ReplicaState) -> int | None:
    if not replica.peers:
        return None
    interval = heartbeat_interval(replica)
    wait_ms = interval if replica.is_primary else max(_MISSED_HEARTBEATS * interval, replica.timeout_ms)
    return replica.timers.heartbeat_ms + wait_ms


def _follow_deadline(replica: ReplicaState, peer: PeerState) -> int | None:
    """Return when to follow a peer into the later view that it waits for; None if it is not waiting or is silent."""
    silent = replica.now - peer.heard_ms > _MISSED_HEARTBEATS * replica.params.status_interval_ms
    if peer.ahead_since is None or peer.status is None or peer.status.view <= replica.view.view or silent:
        return None
    backoff = 1 << min(peer.times_followed, _MAX_STRANDED_DOUBLINGS)
    return peer.ahead_since + _STRANDED_TIMEOUTS * replica.params.timeout_ms * backoff


def _stranded_deadline(replica: ReplicaState) -> int | None:
    earliest = None
    for peer in replica.peers.values():
        if peer.ahead_since is not None and (deadline := _follow_deadline(replica, peer)) is not None:
            earliest = deadline if earliest is None else min(earliest, deadline)
    return earliest


def update(replica: ReplicaState) -> None:
    """Recompute the deadlines. Broadcast a STATUS if we have started or stopped suspecting the primary."""
    timers, params = replica.timers, replica.params
    may_sign, armed = replica.may_sign, timers.armed
    is_voting = may_sign and replica.view.active
    awaits_view = may_sign and not is_voting
    quorum_since = timers.new_view_since
    for name, deadline in (
        ("progress", _progress_deadline(replica) if is_voting else None),
        ("inclusion", _inclusion_deadline(replica) if is_voting else None),
        ("heartbeat", _heartbeat_deadline(replica) if is_voting else None),
        ("stranded", _stranded_deadline(replica) if is_voting else None),
        ("view", quorum_since + replica.timeout_ms if awaits_view and quorum_since is not None else None),
        ("resend", timers.resent_ms + params.resend_view_change_ms if awaits_view else None),
        ("status", timers.status_ms + _status_interval(replica) if replica.peers else None),
    ):
        if name in timers.overdue:
            if deadline is not None and deadline <= replica.now:
                continue  # the timer is still overdue
            del timers.overdue[name]
        if armed.get(name) != deadline:  # most steps move no timer
            replica.set_timer(name, deadline)
    for reason in timers.overdue.values():  # renew the suspicion, with the reason of the last timer that expired
        binding_until = replica.now + _SUSPICION_INTERVALS * params.resend_view_change_ms
        timers.suspicion = (binding_until, reason)
    suspects = bool(timers.overdue)
    if timers.told != suspects:
        timers.told = suspects
        _broadcast_status(replica)


def on_timer(replica: ReplicaState, name: str) -> None:
    """Handle an expired timer. Ignore it if it was moved or cancelled meanwhile."""
    deadline = replica.timers.armed.get(name)
    if deadline is None or deadline > replica.now:
        return
    del replica.timers.armed[name]
    match name:
        case "heartbeat" if replica.is_primary:
            _broadcast_status(replica)
            _count_idle_heartbeat(replica)
        case "progress" | "inclusion" | "heartbeat" | "view" | "stranded":
            replica.timers.overdue[name] = _SUSPICION_REASONS[name]
        case "resend":
            replica.timers.resent_ms = replica.now
            if replica.view.own_change is not None:
                replica.send(ALL, replica.view.own_change)
        case "status":
            replica.timers.status_ms = replica.now
            _broadcast_status(replica)
            gossip.resend_waiting(replica)
        case _:
            pass  # the other timers only trigger a step


def _broadcast_status(replica: ReplicaState) -> None:
    replica.send(ALL, sync.own_status(replica))
    if replica.is_primary:
        replica.timers.heartbeat_ms = replica.now


def on_heartbeat(replica: ReplicaState) -> None:
    """Record a heartbeat from the primary of the active view."""
    replica.timers.heartbeat_ms = replica.now
    _count_idle_heartbeat(replica)


def _count_idle_heartbeat(replica: ReplicaState) -> None:
    """Reset the backoff of T after enough idle heartbeats. While work is pending, only a commit resets it."""
    if has_pending_work(replica):
        replica.view.heartbeats = 0
        return
    replica.view.heartbeats += 1
    if replica.view.heartbeats >= _MISSED_HEARTBEATS:
        replica.view.failures = 0


def on_clock_jump(replica: ReplicaState, by_ms: int) -> None:
    """Restart the timeouts after the process was paused or the clock jumped forward."""
    timers = replica.timers
    timers.rearmed_ms = replica.now
    timers.heartbeat_ms += by_ms
    if timers.progress_since is not None:
        timers.progress_since = replica.now
    if timers.new_view_since is not None:
        timers.new_view_since = replica.now
    update(replica)
