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

`core` is the replica's state. The head is the last block committed and executed here. T is the timeout for a commit,
which doubles with each view that ends without one. f is the number of faulty validators tolerated.
"""

from edgora.ledger.agreement import gossip, proposing
from edgora.ledger.effects import ALL
from edgora.ledger.model.state import PeerState, ReplicaState, VotingStatus
from edgora.ledger.recovery import sync

__all__ = ["has_pending_work", "heartbeat_interval", "on_clock_jump", "on_heartbeat", "on_timer", "update"]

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


def heartbeat_interval(core: ReplicaState) -> int:
    """Return the ms between two heartbeats of the primary."""
    return min(core.params.timeout_ms // _MISSED_HEARTBEATS, _MAX_HEARTBEAT_INTERVAL_MS)


def _status_interval(core: ReplicaState) -> int:
    """Return the ms between STATUS messages. It is shorter on a first start, which waits for the peers' STATUS."""
    interval = core.params.status_interval_ms
    return interval // 5 if core.voting_status is VotingStatus.UNKNOWN else interval


def has_pending_work(core: ReplicaState) -> bool:
    """Whether work is pending that needs a commit: ready transactions, results to certify, or a block in flight."""
    view, chain = core.view, core.chain
    return bool(
        core.pool.ready
        or proposing.seal_due(core, chain.head) is not None
        or view.pending_base is not None  # the block that the view builds on must still be proposed again
        or view.last_height > chain.head.height
    )


def _progress_deadline(core: ReplicaState) -> int | None:
    view, timers, chain = core.view, core.timers, core.chain
    if sync.target_height(core) > chain.head.height:
        timers.progress_since = None  # the others commit: we lack blocks, the primary is not to blame
        return None
    if not has_pending_work(core):
        timers.progress_since = None
    elif timers.progress_since is None:
        timers.progress_since = core.now
    since = timers.progress_since
    wake_at = chain.wake_at
    if wake_at is not None and chain.head.time_ms < wake_at:  # the application needs a block at that time
        wake_ms = wake_at + core.shift  # from the wall clock to the clock of `core.now`
        wake_since = max(wake_ms, view.entered_ms, timers.rearmed_ms)  # rearmed: the last restart of all timeouts
        since = wake_since if since is None else min(since, wake_since)
    return None if since is None else since + core.timeout_ms


def _inclusion_deadline(core: ReplicaState) -> int | None:
    """Return the inclusion deadline of the oldest ready transaction; None unless the primary has passed it over.

    It was passed over if a later arrival was executed, or if a committed block, even an empty one, had space for it.
    """
    oldest = core.pool.oldest_ready()
    if oldest is None:
        return None
    entry, ready_ms = oldest
    overtaken = entry.arrival <= core.pool.last_executed_arrival
    had_space = core.chain.unfilled_block_ms >= ready_ms  # a block accepted since then had space left
    if not overtaken and not had_space:
        return None
    since = max(ready_ms, core.view.entered_ms, core.timers.rearmed_ms)
    return since + core.params.inclusion_factor * core.timeout_ms


def _heartbeat_deadline(core: ReplicaState) -> int | None:
    if not core.peers:
        return None
    interval = heartbeat_interval(core)
    wait_ms = interval if core.is_primary else max(_MISSED_HEARTBEATS * interval, core.timeout_ms)
    return core.timers.heartbeat_ms + wait_ms


def _follow_deadline(core: ReplicaState, peer: PeerState) -> int | None:
    """Return when to follow a peer into the later view that it waits for; None if it is not waiting or is silent."""
    silent = core.now - peer.heard_ms > _MISSED_HEARTBEATS * core.params.status_interval_ms
    if peer.ahead_since is None or peer.status is None or peer.status.view <= core.view.view or silent:
        return None
    backoff = 1 << min(peer.times_followed, _MAX_STRANDED_DOUBLINGS)
    return peer.ahead_since + _STRANDED_TIMEOUTS * core.params.timeout_ms * backoff


def _stranded_deadline(core: ReplicaState) -> int | None:
    times = [_follow_deadline(core, peer) for peer in core.peers.values()]
    return min((time for time in times if time is not None), default=None)


def update(core: ReplicaState) -> None:
    """Recompute the deadlines. Broadcast a STATUS if we have started or stopped suspecting the primary."""
    timers, params = core.timers, core.params
    is_voting = core.may_sign and core.view.active
    awaits_view = core.may_sign and not core.view.active
    quorum_since = timers.new_view_since
    for name, deadline in (
        ("progress", _progress_deadline(core) if is_voting else None),
        ("inclusion", _inclusion_deadline(core) if is_voting else None),
        ("heartbeat", _heartbeat_deadline(core) if is_voting else None),
        ("stranded", _stranded_deadline(core) if is_voting else None),
        ("view", quorum_since + core.timeout_ms if awaits_view and quorum_since is not None else None),
        ("resend", timers.resent_ms + params.resend_view_change_ms if awaits_view else None),
        ("status", timers.status_ms + _status_interval(core) if core.peers else None),
    ):
        if name in timers.overdue:
            if deadline is not None and deadline <= core.now:
                continue  # the timer is still overdue
            del timers.overdue[name]
        core.set_timer(name, deadline)
    for reason in timers.overdue.values():  # renew the suspicion, with the reason of the last timer that expired
        binding_until = core.now + _SUSPICION_INTERVALS * params.resend_view_change_ms
        timers.suspicion = (binding_until, reason)
    suspects = bool(timers.overdue)
    if timers.told != suspects:
        timers.told = suspects
        _broadcast_status(core)


def on_timer(core: ReplicaState, name: str) -> None:
    """Handle an expired timer. Ignore it if it was moved or cancelled meanwhile."""
    deadline = core.timers.armed.get(name)
    if deadline is None or deadline > core.now:
        return
    del core.timers.armed[name]
    match name:
        case "heartbeat" if core.is_primary:
            _broadcast_status(core)
            _count_idle_heartbeat(core)
        case "progress" | "inclusion" | "heartbeat" | "view" | "stranded":
            core.timers.overdue[name] = _SUSPICION_REASONS[name]
        case "resend":
            core.timers.resent_ms = core.now
            if core.view.own_change is not None:
                core.send(ALL, core.view.own_change)
        case "status":
            core.timers.status_ms = core.now
            _broadcast_status(core)
            gossip.resend_waiting(core)
        case _:
            pass  # the other timers only trigger a step


def _broadcast_status(core: ReplicaState) -> None:
    core.send(ALL, sync.own_status(core))
    if core.is_primary:
        core.timers.heartbeat_ms = core.now


def on_heartbeat(core: ReplicaState) -> None:
    """Record a heartbeat from the primary of the active view."""
    core.timers.heartbeat_ms = core.now
    _count_idle_heartbeat(core)


def _count_idle_heartbeat(core: ReplicaState) -> None:
    """Reset the backoff of T after enough idle heartbeats. While work is pending, only a commit resets it."""
    if has_pending_work(core):
        core.view.heartbeats = 0
        return
    core.view.heartbeats += 1
    if core.view.heartbeats >= _MISSED_HEARTBEATS:
        core.view.failures = 0


def on_clock_jump(core: ReplicaState, by_ms: int) -> None:
    """Restart the timeouts after the process was paused or the clock jumped forward."""
    timers = core.timers
    timers.rearmed_ms = core.now
    timers.heartbeat_ms += by_ms
    if timers.progress_since is not None:
        timers.progress_since = core.now
    if timers.new_view_since is not None:
        timers.new_view_since = core.now
    update(core)


duties = has_pending_work  # former name, kept for users' code
clock_leapt = on_clock_jump  # former name, kept for users' code
