"""Verify evidence: two signed items of which a correct validator would sign at most one (ledger.md 14)."""

from collections.abc import Callable

from edgora.wire import pbft
from edgora.wire.eip712 import Domain
from edgora.wire.ledger import Phase
from edgora.wire.units import NOBODY

__all__ = ["guilty"]


def _is_contradictory(offence: int, first: pbft.SignedItem, second: pbft.SignedItem) -> bool:
    match offence, first, second:
        case pbft.Offence.DOUBLE_VOTE, pbft.SignedVote(a), pbft.SignedVote(b):
            same_slot = (a.phase, a.epoch, a.view, a.height) == (b.phase, b.epoch, b.view, b.height)
            return same_slot and a.block_hash != b.block_hash
        case pbft.Offence.FORGOTTEN_TIP, pbft.SignedVote(vote), pbft.SignedViewChange(body):
            # The validator voted to commit a block, and its later view change reports only lower ranks.
            # A view change need not name a committed block as its tip, even if the commit is from an older view.
            reported_rank = max((body.tip_view, body.tip_height), (body.commit_view, body.commit_height))
            forgotten = reported_rank < vote.rank and body.commit_height < vote.height
            return vote.phase == Phase.COMMIT and vote.epoch == body.epoch and vote.view < body.new_view and forgotten
        case pbft.Offence.DOUBLE_CHECKPOINT, pbft.SignedCheckpoint(c), pbft.SignedCheckpoint(d):
            return (c.epoch, c.height) == (d.epoch, d.height) and c != d
    return False


def guilty(item: pbft.Evidence, domain: Domain, recover: Callable[[bytes, bytes], bytes]) -> bytes | None:
    """Return the address of the validator that the evidence convicts, or None if it proves nothing.

    `recover(digest, signature)` returns the signer's address, like `crypto.sign.recover`.
    """
    if not _is_contradictory(item.offence, item.first, item.second):
        return None
    signed = [
        (part.vote if isinstance(part, pbft.SignedVote) else part.body, part.signature)
        for part in (item.first, item.second)
    ]
    signers = {recover(struct.digest(domain), signature) for struct, signature in signed}
    return signers.pop() if len(signers) == 1 and NOBODY not in signers else None
