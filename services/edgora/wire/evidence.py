"""Evidence, and how to verify it: two signed items of which a correct validator signs at most one (ledger.md 14)."""

from collections.abc import Callable
from enum import IntEnum

import msgspec

from edgora.wire.codec import B65, U8
from edgora.wire.eip712 import Domain
from edgora.wire.ledger import CheckpointBody, Phase, Vote
from edgora.wire.transfer import EpochStruct
from edgora.wire.units import ZERO_ADDRESS
from edgora.wire.view_change import ViewChangeBody

__all__ = ["Evidence", "Offence", "SignedCheckpoint", "SignedItem", "SignedViewChange", "SignedVote", "find_offender"]


class Offence(IntEnum):
    """The kinds of misbehaviour that evidence can prove."""

    DOUBLE_VOTE = 1
    """Votes for two blocks in the same phase, view and height."""
    FORGOTTEN_TIP = 2
    """A view change that hides a block which the validator had voted to commit."""
    DOUBLE_CHECKPOINT = 3
    """Two different checkpoints at the same height."""


class SignedVote(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=1):
    vote: Vote
    signature: B65


class SignedViewChange(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=2):
    body: ViewChangeBody
    signature: B65


class SignedCheckpoint(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=3):
    body: CheckpointBody
    signature: B65


SignedItem = SignedVote | SignedViewChange | SignedCheckpoint


class Evidence(EpochStruct, frozen=True, tag=9):
    """Two signed items that contradict each other. The epoch's validator list is enough to check them."""

    offence: U8
    """An `Offence`."""
    accused: U8
    """The validator's index."""
    first: SignedItem
    second: SignedItem


def _is_contradictory(offence: int, first: SignedItem, second: SignedItem) -> bool:
    match offence, first, second:
        case Offence.DOUBLE_VOTE, SignedVote(a), SignedVote(b):
            same_position = (a.phase, a.epoch, a.view, a.height) == (b.phase, b.epoch, b.view, b.height)
            return same_position and a.block_hash != b.block_hash
        case Offence.FORGOTTEN_TIP, SignedVote(vote), SignedViewChange(body):
            # The validator voted to commit a block, so it held a prepare certificate of that rank, (view, height). Yet
            # its later view change reports a lower rank for both its commit and its tip, its best prepare certificate.
            # That is no offence if its commit has reached the block's height, even in an older view.
            reported_rank = max((body.tip_view, body.tip_height), (body.commit_view, body.commit_height))
            forgotten = reported_rank < vote.rank and body.commit_height < vote.height
            return vote.phase == Phase.COMMIT and vote.epoch == body.epoch and vote.view < body.new_view and forgotten
        case Offence.DOUBLE_CHECKPOINT, SignedCheckpoint(c), SignedCheckpoint(d):
            return (c.epoch, c.height) == (d.epoch, d.height) and c != d
    return False


def find_offender(evidence: Evidence, domain: Domain, recover: Callable[[bytes, bytes], bytes]) -> bytes | None:
    """Return the address of the validator that the evidence convicts, or None if it proves nothing.

    `recover(digest, signature)` returns the signer's address, like `crypto.sign.recover`.
    """
    if not _is_contradictory(evidence.offence, evidence.first, evidence.second):
        return None
    signed = [
        (part.vote if isinstance(part, SignedVote) else part.body, part.signature)
        for part in (evidence.first, evidence.second)
    ]
    signers = {recover(struct.digest(domain), signature) for struct, signature in signed}
    return signers.pop() if len(signers) == 1 and ZERO_ADDRESS not in signers else None
