"""View changes: leave a view and enter the next (ledger.md 10; PBFT 4.4).

Blocks are linked by hashes and several are in flight at a time. So one certificate, on the highest block of the highest
view, covers all ancestors of that block. A VIEW_CHANGE carries the sender's highest commit certificate and its tip,
which is its highest prepare certificate above that.

The base of a view is the block with the highest (view, height) in a quorum of VIEW_CHANGEs. If the base is committed,
the view continues above it. Otherwise the base must be the first block voted for in the view. Its ancestors get no new
votes and commit with it. (Voting for them one by one could let a low block of the new view replace a committed one.)

A replica leaves its view:

- at once, if the primary is provably faulty, or if f + 1 other replicas have left;
- after a timeout, only if f others suspect the primary too. VIEW_CHANGE is a promise not to vote in the old view any
  more, so a replica that left alone after a short disconnection could not vote with the others. Zyzzyva (Kotla et al.,
  SOSP 2007) and Raft's pre-vote (Ongaro's thesis, 9.6) wait in the same way. A suspicion stays binding for a short
  time (`TimerState.suspicion`), so the replica follows a peer that relied on it and left. If a replica still ends up
  alone in a later view, the others follow it when their "stranded" timer expires.

Of `replica.n` validators at most `replica.f` are faulty, and `replica.q` form a quorum. `replica.chain.best` is our
highest commit certificate. `replica.origin` is the block on which the epoch began. It stands in for the highest commit
until there is one.
"""

from collections.abc import Sequence

from edgora.ledger.agreement import chain, evidence
from edgora.ledger.effects import ALL, ViewEntered, ViewLeft
from edgora.ledger.model.state import Base, ReplicaState
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Certificate, Header, Phase, chain_end_hash

# ---- leaving ---------------------------------------------------------------------------------------------------------


def leave(replica: ReplicaState, new_view: int, why: str) -> None:
    """Stop voting in this view and ask for a later one."""
    if not replica.may_sign:
        return
    tip, best, view = replica.chain.tip, replica.chain.best, replica.view
    certified_views = [certificate.vote.view for certificate in (tip, best) if certificate is not None]
    highest_view = max([view.view, *certified_views])
    new_view = max(new_view, highest_view + 1)
    if not view.committed_here:
        view.failures += 1  # doubles the timeout
    headers = _tip_headers(replica)
    if headers is None:
        replica.halt("our prepared tip does not extend our committed chain: more than f replicas are faulty")
        return
    if not headers:
        tip = None  # only a tip above our highest commit is reported
    commit_fields = _block_fields(best, replica.origin)
    tip_fields = _block_fields(tip, origin=None)
    body = pbft.ViewChangeBody(replica.config.epoch, new_view, *commit_fields, *tip_fields)
    change = pbft.ViewChange(replica.config.epoch, replica.me, body, best, tip, headers, replica.sign(body))
    replica.persist(pbft.WalView(replica.config.epoch, change), sync=True)
    replica.send(ALL, change)
    replica.out.views.append(ViewLeft(view.view, new_view, _primary_id(replica, new_view), why))
    for peer in replica.peers.values():
        if peer.ahead_since is not None:  # the peer waits in a later view
            peer.times_followed += 1  # lengthens our "stranded" timer for this peer
    view.view = new_view
    view.active = False
    view.own_change = change
    view.left_because = why
    view.changes[replica.me] = change
    _forget_view(replica)
    replica.timers.resent_ms = replica.now
    replica.timers.new_view_since = None


def _primary_id(replica: ReplicaState, view: int) -> int:
    return replica.server_id_of(replica.config.primary(view))


def _tip_headers(replica: ReplicaState) -> tuple[Header, ...] | None:
    """Return the headers above our highest commit, up to the tip.

    Return () if the tip is not above that commit, and None if the headers do not link the two.
    """
    tip, best = replica.chain.tip, replica.chain.best
    commit_hash = replica.origin.hash if best is None else best.vote.block_hash
    if tip is None or tip.vote.phase != Phase.PREPARE or tip.vote.height <= replica.chain.best_height:
        return ()
    headers: list[Header] = []
    block_hash = tip.vote.block_hash
    while block_hash != commit_hash:
        header = replica.chain.header(block_hash)
        if header is None or header.height <= replica.chain.best_height:
            return None
        headers.append(header)
        block_hash = header.parent
    return tuple(reversed(headers))


def _block_fields(certificate: Certificate | None, origin: Base | None) -> tuple[int, int, bytes]:
    """Return a certificate's (view, height, hash) for a VIEW_CHANGE. Without one, use `origin`, or else zeros."""
    if certificate is not None:
        return *certificate.vote.rank, certificate.vote.block_hash
    return (0, 0, bytes(32)) if origin is None else (origin.view, origin.height, origin.hash)


def _forget_view(replica: ReplicaState) -> None:
    """Drop the state of the view that we are leaving. `replica.view.view` must already be the new view."""
    view = replica.view
    view.base = view.pending_base = view.new_view = view.selection = view.batch_since = None
    view.accepted.clear()
    view.commits.clear()
    view.in_flight.clear()
    view.committed_here = False
    view.heartbeats = 0
    for key in [(v, h) for v, h in view.proposals if v < view.view]:
        del view.proposals[key]
    replica.votes.prune(replica.chain.head.height - replica.params.window, view.view - 1)
    replica.pool.on_ready = None
    replica.timers.progress_since = None
    replica.timers.overdue.clear()
    replica.timers.told = False  # we have announced no suspicion in the new view
    replica.timers.suspicion = 0, ""  # no deadline, no reason


# ---- collecting ------------------------------------------------------------------------------------------------------


def on_view_change(replica: ReplicaState, peer: int, change: pbft.ViewChange) -> None:
    """Store a peer's VIEW_CHANGE if it is valid and asks for a higher view than the peer's previous one."""
    view = replica.view
    if change.signer != peer:
        replica.fault(peer, "VIEW_CHANGE under another's name")
        return
    new_view = change.body.new_view
    if new_view < view.view or (new_view == view.view and view.active):
        _resend_new_view(replica, peer)
        return
    previous = view.changes.get(peer)
    if previous is not None and previous.body.new_view >= new_view:
        return
    if not is_valid_change(replica, change, new_view):
        replica.fault(peer, "an invalid VIEW_CHANGE")
        return
    view.changes[peer] = change
    _report_omitted_commit(replica, change)


def _resend_new_view(replica: ReplicaState, peer: int) -> None:
    """Send our NEW_VIEW to a peer that asks for this view or an older one."""
    peer_state, view = replica.peers[peer], replica.view
    is_due = replica.now - peer_state.new_view_ms >= replica.params.status_interval_ms
    if view.active and view.new_view is not None and is_due:
        peer_state.new_view_ms = replica.now
        replica.send(peer, view.new_view)


def _report_omitted_commit(replica: ReplicaState, change: pbft.ViewChange) -> None:
    """Record evidence if the sender sent a COMMIT above every block that its VIEW_CHANGE names."""
    body = change.body
    highest_rank = max((body.commit_view, body.commit_height), (body.tip_view, body.tip_height))
    view = body.new_view - 1
    for height in range(replica.chain.head.height + 1, replica.chain.head.height + replica.params.buffer + 1):
        slot = (Phase.COMMIT, view, height)
        cast = replica.votes.votes(slot).get(change.signer)
        if cast is not None and highest_rank < (view, height):
            evidence.report_forgotten_tip(replica, slot, cast, change)
            return


def is_valid_change(replica: ReplicaState, change: pbft.ViewChange, new_view: int) -> bool:
    """Whether `change` is a valid VIEW_CHANGE for `new_view`.

    A valid commit certificate in it is recorded, even if a later check fails.
    """
    body, config = change.body, replica.config
    if change.epoch != config.epoch or body.epoch != config.epoch or body.new_view != new_view:
        return False
    if change == replica.view.changes.get(change.signer):
        return True
    if change.signer >= replica.n or not replica.signed_by(change.signer, body, change.signature):
        return False
    if change.commit is not None and not chain.learn_certificate(replica, change.commit):
        return False
    commit_fields = (body.commit_view, body.commit_height, body.commit_hash)
    if commit_fields != _block_fields(change.commit, replica.origin) or body.commit_view >= new_view:
        return False
    if (body.tip_view, body.tip_height, body.tip_hash) != _block_fields(change.tip, origin=None):
        return False
    if change.tip is None:
        return not change.headers
    return _is_valid_tip(replica, change, change.tip)


def _is_valid_tip(replica: ReplicaState, change: pbft.ViewChange, tip: Certificate) -> bool:
    body = change.body
    distance = body.tip_height - body.commit_height
    if body.tip_view >= body.new_view or not 0 < distance <= replica.params.buffer:
        return False
    if (
        len(change.headers) != distance
        or tip.vote.epoch != body.epoch
        or not replica.check.is_valid(tip, Phase.PREPARE)
    ):
        return False
    evidence.find_double_votes(replica, tip)
    return chain_end_hash(change.headers, body.commit_hash, body.commit_height) == body.tip_hash


# ---- deciding --------------------------------------------------------------------------------------------------------


def _suspicion_reason(replica: ReplicaState) -> str:
    """Return why we suspect the primary, or "" if we do not. A recent suspicion still counts if a peer has left."""
    timers, view = replica.timers, replica.view
    if timers.overdue:
        return next(iter(timers.overdue.values()))
    deadline, reason = timers.suspicion
    if replica.now >= deadline:
        return ""
    peer_left = any(s != replica.me and c.body.new_view > view.view for s, c in view.changes.items())
    return reason if peer_left else ""


def _count_suspecters(replica: ReplicaState) -> int:
    """Return how many other replicas suspect this view's primary or have left the view."""
    view = replica.view
    leavers = {signer for signer, change in view.changes.items() if change.body.new_view > view.view}
    suspecters = {
        i
        for i, peer in replica.peers.items()
        if peer.status is not None and peer.status.view == view.view and peer.status.suspects
    }
    return len((leavers | suspecters) - {replica.me})


def advance_views(replica: ReplicaState) -> bool:
    """Leave the view if that is due, or send NEW_VIEW if we are the new primary. Return True if we did either."""
    view = replica.view
    if not replica.may_sign:
        return False
    why = _suspicion_reason(replica)
    if why and _count_suspecters(replica) >= replica.f:
        leave(replica, view.view + 1, why)
        return True
    if not view.changes:
        return False
    # The later views that others ask for. Among f + 1 askers one is correct, so we follow them to the lowest.
    later_views = sorted(
        c.body.new_view for signer, c in view.changes.items() if signer != replica.me and c.body.new_view > view.view
    )
    if len(later_views) > replica.f:
        leave(replica, later_views[0], "f + 1 others left")
        return True
    if view.active:
        return False
    if replica.timers.new_view_since is None:
        request_count = sum(1 for c in view.changes.values() if c.body.new_view >= view.view)
        if request_count >= replica.q:
            replica.timers.new_view_since = replica.now  # starts the timeout for the NEW_VIEW
    if not replica.is_primary:
        return False
    matching = [view.changes[s] for s in sorted(view.changes) if view.changes[s].body.new_view == view.view]
    if len(matching) < replica.q:
        return False
    _start_view(replica, tuple(matching[: replica.q]))
    return True


def _start_view(replica: ReplicaState, changes: tuple[pbft.ViewChange, ...]) -> None:
    """As the new primary, log and send the NEW_VIEW for this quorum of VIEW_CHANGEs, and enter the view."""
    view, config = replica.view, replica.config
    body = pbft.NewViewBody(config.epoch, view.view, pbft.view_changes_hash(changes, config.domain))
    message = pbft.NewView(config.epoch, view.view, changes, replica.sign(body))
    replica.persist(pbft.WalNewView(config.epoch, message), sync=True)
    replica.send(ALL, message)
    enter(replica, message)


def on_new_view(replica: ReplicaState, peer: int, message: pbft.NewView) -> None:
    """Verify a NEW_VIEW and enter its view. The message carries all signatures, so any peer may relay it."""
    view, config = replica.view, replica.config
    if message.view < view.view or (message.view == view.view and view.active):
        return
    changes = message.view_changes
    signers = [change.signer for change in changes]
    if signers != sorted(set(signers)) or len(changes) != replica.q:
        replica.fault(peer, "a NEW_VIEW without exactly q view changes by ascending signer")
        return
    body = pbft.NewViewBody(config.epoch, message.view, pbft.view_changes_hash(changes, config.domain))
    if not replica.signed_by(config.primary(message.view), body, message.signature):
        replica.fault(peer, "a NEW_VIEW not signed by its primary")
        return
    if not all(is_valid_change(replica, change, message.view) for change in changes):
        replica.fault(peer, "a NEW_VIEW with an invalid view change")
        return
    replica.persist(pbft.WalNewView(config.epoch, message), sync=True)
    enter(replica, message)


def base_of(changes: Sequence[pbft.ViewChange]) -> Base:
    """Return the highest block in these VIEW_CHANGEs, by (view, height). On a tie, a commit beats a tip."""
    candidates = [Base(c.body.commit_view, c.body.commit_height, c.body.commit_hash, is_tip=False) for c in changes]
    candidates += [
        Base(c.body.tip_view, c.body.tip_height, c.body.tip_hash, is_tip=True) for c in changes if c.tip is not None
    ]
    return max(candidates, key=lambda base: (base.view, base.height, not base.is_tip, base.hash))


def enter(replica: ReplicaState, message: pbft.NewView) -> None:
    """Begin a view whose NEW_VIEW is checked and in the log."""
    view = replica.view
    view.view = message.view
    _forget_view(replica)
    view.active = True
    view.new_view = message
    view.own_change = None
    view.left_because = ""
    view.entered_ms = replica.now
    signers = tuple(replica.server_id_of(change.signer) for change in message.view_changes)
    replica.out.views.append(ViewEntered(message.view, _primary_id(replica, message.view), signers))
    base = view.base = base_of(message.view_changes)
    view.last_height, view.last_hash = base.height, base.hash
    for change in message.view_changes:
        replica.chain.keep_headers(change.headers)
    if base.is_tip and base.height <= replica.chain.head.height:
        # The others may not know yet that the base is committed.
        if replica.chain.best is not None:
            replica.send(ALL, pbft.PutCertificate(replica.config.epoch, replica.chain.best))
    elif base.is_tip:  # the base must be proposed again, so the view starts at its parent
        tip_header = replica.chain.header(base.hash)
        assert tip_header is not None  # it came with the view change that names the base
        view.last_height, view.last_hash, view.pending_base = base.height - 1, tip_header.parent, base
    for signer in [s for s, c in view.changes.items() if c.body.new_view <= view.view]:
        del view.changes[signer]
    replica.timers.heartbeat_ms = replica.now
    replica.timers.new_view_since = None
    view.proposed_ms = 0  # the first proposal need not wait for the minimum gap between blocks
