"""Restart a ledger that has lost its quorum, from the block that the operators' ticket names (ledger.md 12).

A replica that takes a ticket leaves the old ledger: it observes, and commits nothing above the ticket's block. It signs
one COMMIT for the restart block, which follows from the ticket alone. A quorum of those is an ordinary certificate.
"""

from edgora.ledger.agreement import chain, epochs
from edgora.ledger.effects import ALL, VotingStatus
from edgora.ledger.model.blocks import KnownBlock
from edgora.ledger.model.quorum import certify
from edgora.ledger.model.rollbacks import Attempt
from edgora.ledger.model.state import ReplicaState
from edgora.ledger.recovery import voting
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import EMPTY_ROOT
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Block, Header, Phase, Vote
from edgora.wire.ledger.restarts import Ticket, first_view_at, is_restart
from edgora.wire.units import ZERO_ADDRESS

_NEW_TICKET = "make a new ticket here, and give it to all"


def on_ticket(replica: ReplicaState, ticket: Ticket) -> None:
    """Take the ticket, or say in `Effects.refusal` why not."""
    if replica.attempt is not None and replica.attempt.ticket == ticket:
        return
    replica.out.refusal = _refusal(replica, ticket)
    if replica.out.refusal:
        return
    replica.attempt, replica.search = Attempt(ticket), None
    replica.sync.snapshot = None
    replica.observe("its operator has consented to a restart")
    epochs.forget_handovers(replica, replica.config.epoch)  # peers send those again that lead to the ticket's block


def _refusal(replica: ReplicaState, ticket: Ticket) -> str:
    head, time_ms = replica.chain.head, 1000 * ticket.time_s
    last_ticket_s = 0 if replica.attempt is None else replica.attempt.ticket.time_s
    for holds, refusal in (
        (replica.me >= 0 and replica.config.voting, "this node is no validator, or is configured to observe"),
        (replica.halted is None, f"this node has stopped for good: {replica.halted}"),
        (
            head.height <= ticket.height,
            f"this node has block {head.height}, which the ticket would drop; {_NEW_TICKET}",
        ),
        (head.height < ticket.height or _is_at_ticket(replica, ticket), f"this node has another block {head.height}"),
        # An earlier life of this key may have signed in the views of any earlier time.
        (time_ms > replica.booted_ms, f"this node has started since the ticket was made; {_NEW_TICKET}"),
        (time_ms > head.time_ms and ticket.time_s > last_ticket_s, f"this node knows a later time; {_NEW_TICKET}"),
        (time_ms <= replica.wall, "the ticket's time has not come on this node's clock; check the clocks"),
    ):
        if not holds:
            return refusal
    return ""


def _is_at_ticket(replica: ReplicaState, ticket: Ticket) -> bool:
    return Ticket.after(replica.chain.head.height, replica.chain.head_hash, ticket.time_s) == ticket


def outlook(replica: ReplicaState, attempt: Attempt) -> str:
    """Say how far the restart is."""
    ticket = attempt.ticket
    if attempt.commit is not None:
        return f"{len(attempt.signatures)} of the {replica.q} validators that it takes have signed ticket {ticket}; to withdraw, start this node again"
    if replica.chain.head.height < ticket.height:
        return f"it fetches the blocks up to ticket {ticket}"
    return f"ticket {ticket} does not fit its ledger; {_NEW_TICKET}"


def used_tickets(replica: ReplicaState) -> tuple[Ticket, ...]:
    """Return the tickets of the restarts that a quorum has certified, as their blocks tell."""
    headers = (handover.header for handover in replica.handovers.values() if is_restart(handover.header))
    return tuple(Ticket.after(header.height - 1, header.parent, header.time_ms // 1000) for header in headers)


def advance_restart(replica: ReplicaState) -> bool:
    """Sign, certify or finish the restart, as far as that is due. Return True if anything changed."""
    _halt_if_dropped(replica)
    attempt, head = replica.attempt, replica.chain.head
    if attempt is None or replica.halted is not None:
        return False
    if attempt.commit is None:
        if replica.me < 0 or not _is_at_ticket(replica, attempt.ticket) or 1000 * attempt.ticket.time_s <= head.time_ms:
            return False
        _sign(replica, attempt)
        return True
    if replica.chain.head_hash == attempt.commit.block_hash:
        replica.attempt = None
        voting.begin(replica, head.epoch + 1)
        return True
    if len(attempt.signatures) < replica.q or attempt.commit.block_hash in replica.chain.heard:
        return False
    chain.learn_valid_certificate(replica, certify(attempt.commit.vote(), list(attempt.signatures.items()), replica.q))
    return attempt.commit.block_hash in replica.chain.heard


def _sign(replica: ReplicaState, attempt: Attempt) -> None:
    block = Block(_restart_header(replica, attempt.ticket), ())
    header = block.header
    chain.store_block(replica, KnownBlock(block, header.hash, (), len(encode(block))))
    vote = Vote(Phase.COMMIT, header.epoch, first_view_at(header.time_ms), header.height, header.hash)
    assert replica.voting_status is VotingStatus.LOST_LOG
    signature = attempt.signatures[replica.me] = replica.sign_as_observer(vote)
    attempt.commit = pbft.Commit(vote.epoch, vote.view, vote.height, vote.block_hash, signature)
    replica.send(ALL, attempt.commit)


def _restart_header(replica: ReplicaState, ticket: Ticket) -> Header:
    executor, parent = replica.executor, replica.chain.head
    root, receipts = executor.root_after(parent.height), executor.receipts_between(parent.exec_height, parent.height)
    assert root is not None
    assert receipts is not None
    next_term, _ = executor.members.terms_after_restart(parent.height + 1)
    return Header(
        epoch=replica.config.epoch,
        height=parent.height + 1,
        parent=replica.chain.head_hash,
        tx_root=EMPTY_ROOT,
        tx_count=0,
        exec_height=parent.height,
        state_root=root,
        receipt_root=receipts[0],
        receipt_count=receipts[1],
        next_epoch=next_term.hash,
        time_ms=1000 * ticket.time_s,
        proposer=ZERO_ADDRESS,
    )


def on_commit(replica: ReplicaState, attempt: Attempt, peer: int, message: pbft.Commit) -> None:
    """Count a peer's vote, if it is for the restart block that we have signed."""
    if attempt.commit is None or message.vote() != attempt.commit.vote() or peer in attempt.signatures:
        return
    if replica.signed_by(peer, message.vote(), message.signature):
        attempt.signatures[peer] = message.signature
    else:
        replica.fault(peer, "a vote with a bad signature")


def resend_commit(replica: ReplicaState, peer: int) -> None:
    """Send our vote again. A peer drops it until its own operator has consented."""
    if replica.attempt is not None and replica.attempt.commit is not None:
        replica.send(peer, replica.attempt.commit)


def _halt_if_dropped(replica: ReplicaState) -> None:
    """Stop if we have executed a block in the place of a restart block. Execution cannot be undone."""
    handover = replica.handovers.get(replica.config.epoch)
    if handover is not None and is_restart(handover.header) and replica.chain.head.height >= handover.header.height:
        replica.halt(
            f"a restart has dropped the blocks from {handover.header.height} on, and this node has executed some",
            "stop it, move the folders consensus and api out of its home, and start it again",
        )
