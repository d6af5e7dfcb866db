"""When a replica loses patience with its primary (ledger.md 10; PBFT 4.4 and 4.5.2).

Each timer follows from the state: `update` derives all deadlines anew at the end of a step. So a timer runs only while
its reason exists, and while nothing is due nothing can time out.

| timer | runs while | when it ends |
|---|---|---|
| progress | something is due and nothing is committed | suspect the primary |
| inclusion | a transaction waits although blocks had room for it, or later ones were executed | suspect the primary |
| heartbeat | the view is active, since the primary was last heard | suspect it; the primary itself sends a STATUS |
| view | a quorum asks for the view that we wait for | suspect its primary |
| stranded | a peer waits for a later view, and too few ask for that | leave our view as well |
| resend | we wait for a view | send the VIEW_CHANGE again |
| status | always | send STATUS, and waiting transactions again |
| propose, fetch, gossip | set by the modules of these names | those look again what is due |

A replica that suspects the primary tells its peers and still votes. It leaves once f others suspect it too (`views`). A
commit, the primary's voice, a NEW_VIEW, or a pause of our own ends the suspicion.
"""

from edgora.ledger import gossip, proposing, sync
from edgora.ledger.effects import ALL
from edgora.ledger.state import PeerState, ReplicaState, VotingStatus

__all__ = ["clock_leapt", "duties", "heartbeat_interval", "on_heartbeat", "on_timer", "update"]

_MISSED = 4
"""A backup suspects a primary that missed this many heartbeats. As many in an idle view end the back-off."""
_SUSPICIONS = {
    "progress": "no commit although something is due",
    "inclusion": "a transaction is left out",
    "heartbeat": "the primary is silent",
    "view": "no NEW_VIEW",
    "stranded": "a validator waits for a later view",
}
"""Timers that make a replica suspect the primary, and the reason that it gives."""
_STRANDED = 8
"""A peer that waits for a later view is followed after this many T, and each time after twice as many. So a validator
that only pretends to wait cannot make the others change views often."""
_BINDS = 3
"""A replica stands by its suspicion for this many `resend_view_change_ms`, because a peer may have left on its word."""


def heartbeat_interval(core: ReplicaState) -> int:
    return min(core.params.timeout_ms // 4, 250)


def _status_interval(core: ReplicaState) -> int:
    """A new consortium begins once its validators have heard each other, so they speak more often until then."""
    interval = core.params.status_interval_ms
    return interval // 5 if core.voting_status is VotingStatus.UNKNOWN else interval


def duties(core: ReplicaState) -> bool:
    """Whether something must lead to a commit: ready transactions, results to certify, or a block under way."""
    view, chain = core.view, core.chain
    return bool(
        core.pool.ready
        or proposing.seal_due(core, chain.head) is not None
        or view.pending_base is not None
        or view.last_height > chain.head.height
    )


def _progress_deadline(core: ReplicaState) -> int | None:
    view, timers, chain = core.view, core.timers, core.chain
    if sync.behind_target(core) > chain.head.height:
        timers.progress_since = None  # the others commit: we lack blocks, the primary is not to blame
        return None
    if not duties(core):
        timers.progress_since = None
    elif timers.progress_since is None:
        timers.progress_since = core.now
    since = timers.progress_since
    wake = chain.wake_at
    if wake is not None and chain.head.time_ms < wake:
        overdue = max(wake + core.shift, view.entered_ms, timers.rearmed_ms)
        since = overdue if since is None else min(since, overdue)
    return None if since is None else since + core.timeout_ms


def _inclusion_deadline(core: ReplicaState) -> int | None:
    """A full block may leave a transaction out, one with room for it may not, be it empty."""
    oldest = core.pool.oldest_ready()
    if oldest is None:
        return None
    entry, ready_ms = oldest
    if entry.arrival > core.pool.last_executed_arrival and core.chain.room_ms < ready_ms:
        return None
    since = max(ready_ms, core.view.entered_ms, core.timers.rearmed_ms)
    return since + core.params.inclusion_factor * core.timeout_ms


def _heartbeat_deadline(core: ReplicaState) -> int | None:
    if not core.peers:
        return None
    interval = heartbeat_interval(core)
    return core.timers.heartbeat_ms + (interval if core.is_primary else max(_MISSED * interval, core.timeout_ms))


def _followed_at(core: ReplicaState, peer: PeerState) -> int | None:
    """When we follow a peer into the view that it waits for; None if it does not wait, or is silent."""
    silent = core.now - peer.heard_ms > _MISSED * core.params.status_interval_ms
    if peer.ahead_since is None or peer.status is None or peer.status.view <= core.view.view or silent:
        return None
    return peer.ahead_since + (_STRANDED * core.params.timeout_ms << min(peer.followed, 16))


def _stranded_deadline(core: ReplicaState) -> int | None:
    times = [_followed_at(core, peer) for peer in core.peers.values()]
    return min((time for time in times if time is not None), default=None)


def update(core: ReplicaState) -> None:
    """Derive all deadlines anew. Tell the peers if we have begun or ceased to suspect the primary."""
    timers, params = core.timers, core.params
    votes, waits = core.may_sign and core.view.active, core.may_sign and not core.view.active
    asked_since = timers.new_view_since
    for name, deadline in (
        ("progress", _progress_deadline(core) if votes else None),
        ("inclusion", _inclusion_deadline(core) if votes else None),
        ("heartbeat", _heartbeat_deadline(core) if votes else None),
        ("stranded", _stranded_deadline(core) if votes else None),
        ("view", asked_since + core.timeout_ms if waits and asked_since is not None else None),
        ("resend", timers.resent_ms + params.resend_view_change_ms if waits else None),
        ("status", timers.status_ms + _status_interval(core) if core.peers else None),
    ):
        if name in timers.overdue:
            if deadline is not None and deadline <= core.now:
                continue  # nothing has ended the wait since it ran out
            del timers.overdue[name]
        core.set_timer(name, deadline)
    for why in timers.overdue.values():
        timers.suspicion = core.now + _BINDS * params.resend_view_change_ms, why
    if timers.told != bool(timers.overdue):
        timers.told = not timers.told
        _speak(core)


def on_timer(core: ReplicaState, name: str) -> None:
    """Act on a timer that ran out. One that was moved or cancelled meanwhile does nothing."""
    deadline = core.timers.armed.get(name)
    if deadline is None or deadline > core.now:
        return
    del core.timers.armed[name]
    match name:
        case "heartbeat" if core.is_primary:
            _speak(core)
            _calm(core)
        case "progress" | "inclusion" | "heartbeat" | "view" | "stranded":
            core.timers.overdue[name] = _SUSPICIONS[name]
        case "resend":
            core.timers.resent_ms = core.now
            if core.view.own_change is not None:
                core.send(ALL, core.view.own_change)
        case "status":
            core.timers.status_ms = core.now
            _speak(core)
            gossip.repeat(core)
        case _:
            pass  # the step that this timer caused is all that was wanted


def _speak(core: ReplicaState) -> None:
    core.send(ALL, sync.own_status(core))
    if core.is_primary:
        core.timers.heartbeat_ms = core.now


def on_heartbeat(core: ReplicaState) -> None:
    """The primary of the active view has spoken."""
    core.timers.heartbeat_ms = core.now
    _calm(core)


def _calm(core: ReplicaState) -> None:
    """End the back-off after some heartbeats of an idle view. While something is due only a commit ends it."""
    if duties(core):
        core.view.heartbeats = 0
        return
    core.view.heartbeats += 1
    if core.view.heartbeats >= _MISSED:
        core.view.failures = 0


def clock_leapt(core: ReplicaState, by_ms: int) -> None:
    """We were paused, or the clock was set forward: all timeouts start again."""
    timers = core.timers
    timers.rearmed_ms = core.now
    timers.heartbeat_ms += by_ms
    if timers.progress_since is not None:
        timers.progress_since = core.now
    if timers.new_view_since is not None:
        timers.new_view_since = core.now
    update(core)
