"""Evidence that a validator misbehaved (ledger.md 14).

Evidence is a pair of signed messages that contradict each other. A replica that finds such a pair stores and broadcasts
it. The node then files it on the ledger (`node.chain.evidence`). A double vote is an offence even if the validator
only restarted without its log.

A primary signs a PREPARE for its own proposal. If it proposes two blocks for one view and height, each replica sees
only one of them. So when a peer votes for a different block than ours, we send that peer the primary's PREPARE, as
PRIMARY_VOTE. We keep the earliest such conflict for each peer, and repeat the message until there is evidence against
the primary. A certificate for the other block can also contain the primary's conflicting vote.

There are `replica.n` validators, of which at most f are faulty. A vote slot is a (phase, view, height), in which each
validator may vote once.
"""

from edgora.ledger.effects import ALL
from edgora.ledger.model.quorum import ReceivedVote, VoteSlot
from edgora.ledger.model.state import ReplicaState
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Certificate, Phase, Vote
from edgora.wire.ledger.pbft import find_offender

_MAX_EVIDENCE = 64
"""The most pieces of evidence that are stored. Only the first one per epoch, validator and offence is stored."""
_KEPT_PRIMARY_VOTES = 1_024
"""How many proposals' signatures are kept. A primary may show another block to a peer that lags by as many."""
_PRIMARY_VOTE_GAP_MS = 1_000
"""The minimum time between two PRIMARY_VOTEs to one peer."""


def proven(replica: ReplicaState, item: pbft.Evidence) -> bool:
    """Whether the accused signed both messages, and they contradict each other."""
    if item.epoch != replica.config.epoch or item.accused >= replica.n:
        return False
    return find_offender(item, replica.config.domain, replica.recover) == replica.config.validators[item.accused]


def _has_evidence(replica: ReplicaState, accused: int, offence: int) -> bool:
    key = replica.config.epoch, accused, offence
    return any((e.epoch, e.accused, e.offence) == key for e in replica.evidence)


def _store(replica: ReplicaState, item: pbft.Evidence) -> bool:
    """Store new evidence. Return False if it is already known, exceeds the limit, or proves nothing."""
    if (
        _has_evidence(replica, item.accused, item.offence)
        or len(replica.evidence) >= _MAX_EVIDENCE
        or not proven(replica, item)
    ):
        return False
    replica.evidence.append(item)
    replica.out.evidence.append(item)
    replica.persist(pbft.WalEvidence(replica.config.epoch, item))
    return True


def _report(
    replica: ReplicaState, offence: pbft.Offence, accused: int, first: pbft.SignedItem, second: pbft.SignedItem
) -> None:
    item = pbft.Evidence(replica.config.epoch, offence, accused, first, second)
    if _store(replica, item):
        replica.send(ALL, item)


def receive(replica: ReplicaState, peer: int, item: pbft.Evidence) -> None:
    """Store evidence from a peer. It is not forwarded, because the finder broadcasts it."""
    if _has_evidence(replica, item.accused, item.offence):
        return
    stored = _store(replica, item)
    if not stored and not proven(replica, item):  # valid evidence beyond the limit is not the peer's fault
        replica.fault(peer, "evidence that proves nothing")


def _signed_vote(replica: ReplicaState, slot: VoteSlot, block_hash: bytes, signature: bytes) -> pbft.SignedVote:
    phase, view, height = slot
    return pbft.SignedVote(Vote(phase, replica.config.epoch, view, height, block_hash), signature)


def report_double_vote(
    replica: ReplicaState, signer: int, slot: VoteSlot, earlier: ReceivedVote, block_hash: bytes, signature: bytes
) -> None:
    """Record and broadcast evidence that a validator voted for two blocks in one slot."""
    first = _signed_vote(replica, slot, earlier.block_hash, earlier.signature)
    second = _signed_vote(replica, slot, block_hash, signature)
    _report(replica, pbft.Offence.DOUBLE_VOTE, signer, first, second)


def keep_primary_vote(replica: ReplicaState, view: int, height: int, vote: ReceivedVote) -> None:
    """Keep the primary's verified signature on a proposal for long after the block's votes are dropped."""
    kept = replica.primary_votes
    kept.setdefault((view, height), vote)
    if len(kept) > _KEPT_PRIMARY_VOTES:
        del kept[next(iter(kept))]


def send_primary_vote(replica: ReplicaState, dest: int, view: int, height: int, block_hash: bytes) -> None:
    """Send `dest` the primary's vote if `dest` voted for a different block than the primary proposed to us."""
    primary_vote = _primary_vote(replica, view, height)
    peer = replica.peers.get(dest)
    if primary_vote is None or primary_vote.block_hash == block_hash:
        return
    if peer is None or dest == replica.config.primary(view):
        return
    message = pbft.PrimaryVote(replica.config.epoch, view, height, *primary_vote)
    if peer.primary_vote is None or (view, height) < (peer.primary_vote.view, peer.primary_vote.height):
        peer.primary_vote = message
    _send_throttled(replica, dest, message)


def resend_primary_vote(replica: ReplicaState, dest: int) -> None:
    """Resend the PRIMARY_VOTE of our earliest conflict with this peer, in case it was lost."""
    message = replica.peers[dest].primary_vote if dest in replica.peers else None
    if message is not None and _primary_vote(replica, message.view, message.height) is not None:
        _send_throttled(replica, dest, message)


def _send_throttled(replica: ReplicaState, dest: int, message: pbft.PrimaryVote) -> None:
    peer = replica.peers[dest]
    if replica.now - peer.primary_vote_ms >= _PRIMARY_VOTE_GAP_MS:
        peer.primary_vote_ms = replica.now
        replica.send(dest, message)


def _primary_vote(replica: ReplicaState, view: int, height: int) -> ReceivedVote | None:
    """Return the primary's vote for the block that it proposed to us at this view and height.

    Return None if we have no such vote, or already have evidence of a double vote by this primary.
    """
    primary = replica.config.primary(view)
    slot = (Phase.PREPARE, view, height)
    cast = replica.primary_votes.get((view, height)) or replica.votes.verified_vote(slot, primary)
    if cast is None:  # the vote may have been pruned, but a PRIMARY_VOTE that we sent still holds a copy
        for peer in replica.peers.values():
            vote = peer.primary_vote
            if vote is not None and (vote.view, vote.height) == (view, height):
                cast = ReceivedVote(vote.block_hash, vote.signature)
                break
    return None if cast is None or _has_evidence(replica, primary, pbft.Offence.DOUBLE_VOTE) else cast


def on_primary_vote(replica: ReplicaState, peer: int, message: pbft.PrimaryVote) -> None:
    """Compare what the primary proposed to a peer with what it proposed to us."""
    slot = (Phase.PREPARE, message.view, message.height)
    primary = replica.config.primary(message.view)
    cast = _primary_vote(replica, message.view, message.height)
    if cast is None or cast.block_hash == message.block_hash:
        return
    if replica.signed_by(primary, message.vote(), message.signature):
        report_double_vote(replica, primary, slot, cast, message.block_hash, message.signature)
    else:
        replica.fault(peer, "a vote of the primary with a bad signature")


def find_double_votes(replica: ReplicaState, certificate: Certificate) -> None:
    """Find double votes: signers of this valid certificate that sent us a different vote for the same slot."""
    vote = certificate.vote
    slot: VoteSlot = (Phase(vote.phase), *vote.rank)  # the rank is (view, height)
    received_votes = replica.votes.votes(slot)
    if not received_votes:
        return
    for signer, signature in zip(certificate.signers(), certificate.signatures, strict=True):
        cast = received_votes.get(signer)
        if cast is not None and cast.block_hash != vote.block_hash:
            report_double_vote(replica, signer, slot, cast, vote.block_hash, signature)


def halt_on_fork(replica: ReplicaState, ours: Certificate, theirs: Certificate) -> None:
    """Collect evidence and halt, because two quorums committed different blocks at one height.

    At least f + 1 validators signed both certificates. If the views are equal, these validators voted twice. Otherwise
    they left the earlier view with a VIEW_CHANGE that omitted the block of their COMMIT.
    """
    older, newer = sorted((ours, theirs), key=lambda certificate: certificate.vote.view)
    slot = (Phase.COMMIT, *older.vote.rank)
    view_changes = () if replica.view.new_view is None else replica.view.new_view.view_changes
    for signer, signature in zip(older.signers(), older.signatures, strict=True):
        cast = ReceivedVote(older.vote.block_hash, signature)
        if older.vote.view == newer.vote.view and signer in newer.signers():
            second_signature = newer.signatures[newer.signers().index(signer)]
            report_double_vote(replica, signer, slot, cast, newer.vote.block_hash, second_signature)
        for change in view_changes:
            if change.signer == signer:  # the pair is stored only if it proves the offence
                report_forgotten_tip(replica, slot, cast, change)
    replica.halt(f"two quorums committed different blocks at height {theirs.vote.height}")


def report_forgotten_tip(replica: ReplicaState, slot: VoteSlot, cast: ReceivedVote, change: pbft.ViewChange) -> None:
    """Record and broadcast evidence that a validator sent a COMMIT for a block, then left it out of its VIEW_CHANGE.

    The tip is a replica's highest prepare certificate, which its VIEW_CHANGE must report.
    """
    second = pbft.SignedViewChange(change.body, change.signature)
    _report(replica, pbft.Offence.FORGOTTEN_TIP, change.signer, _signed_vote(replica, slot, *cast), second)


def report_double_checkpoint(
    replica: ReplicaState, signer: int, first: pbft.CheckpointVote, second: pbft.CheckpointVote
) -> None:
    """Record and broadcast evidence that a validator signed two different checkpoints of one height."""
    items = pbft.SignedCheckpoint(first.body, first.signature), pbft.SignedCheckpoint(second.body, second.signature)
    _report(replica, pbft.Offence.DOUBLE_CHECKPOINT, signer, *items)
