"""PBFT messages between replicas, and the records of their write-ahead logs (ledger.md 4 and 12).

A message is a MessagePack array of its kind, its epoch and its fields. Each value has one encoding, and decoding
refuses any other. A vote does not name its signer, because the link identifies the sender. Items that third parties
must verify later (view changes, checkpoint certificates, evidence) do name their signers. `wire.transfer` has the
messages for catching up.
"""

from enum import IntEnum
from typing import Annotated, ClassVar

import msgspec

from edgora.released import released_keywords
from edgora.wire.codec import B32, B65, U8, U32, U64, decode_with, encode
from edgora.wire.eip712 import Domain, Typed
from edgora.wire.errors import WireError
from edgora.wire.hashing import keccak
from edgora.wire.ledger import Block, Certificate, CheckpointBody, Header, Phase, SignedTx, Vote
from edgora.wire.members import Handover
from edgora.wire.transfer import (
    BUCKETS,
    MAX_ANSWER,
    MAX_HANDOVERS,
    MAX_VALIDATORS,
    CheckpointCertificate,
    GetBlocks,
    GetBody,
    GetChunk,
    Links,
    OfEpoch,
    PutBlocks,
    PutBody,
    PutCertificate,
    PutChunk,
    PutHandovers,
    SnapshotOffer,
)
from edgora.wire.units import Digest

__all__ = [
    "BUCKETS",
    "MAX_ANSWER",
    "MAX_BLOCK_TXS",
    "MAX_FRAME",
    "MAX_HANDOVERS",
    "CheckpointCertificate",
    "CheckpointVote",
    "Commit",
    "Evidence",
    "GetBlocks",
    "GetBody",
    "GetChunk",
    "Lane",
    "Message",
    "NewView",
    "NewViewBody",
    "Offence",
    "PrePrepare",
    "Prepare",
    "PrimaryVote",
    "PutBlocks",
    "PutBody",
    "PutCertificate",
    "PutChunk",
    "PutHandovers",
    "SignedCheckpoint",
    "SignedItem",
    "SignedViewChange",
    "SignedVote",
    "SnapshotOffer",
    "Status",
    "TrafficClass",
    "TxGossip",
    "ViewChange",
    "ViewChangeBody",
    "WalAccepted",
    "WalBlock",
    "WalCheckpoint",
    "WalCommit",
    "WalEvidence",
    "WalHandover",
    "WalLinks",
    "WalNewView",
    "WalRecord",
    "WalStable",
    "WalTip",
    "WalView",
    "decode_message",
    "decode_record",
    "encode_message",
    "encode_record",
    "lane_of",
    "traffic_class",
    "view_changes_hash",
]

MAX_FRAME = 4 * 2**20
"""The largest encoded message in bytes, without its frame header."""
MAX_BLOCK_TXS = 500
_MAX_UNCOMMITTED = 64
"""The most headers between a commit and a tip: three windows of 16 blocks, plus a margin."""

Txs = Annotated[tuple[SignedTx, ...], msgspec.Meta(max_length=MAX_BLOCK_TXS)]


class TrafficClass(IntEnum):
    """What kind of message a link carries. Each class has its own queue; the lowest number goes first."""

    CONSENSUS = 0
    SYNC = 1
    GOSSIP = 2


# ---- what is signed --------------------------------------------------------------------------------------------------


class ViewChangeBody(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A replica's state when it leaves for `new_view`: its highest commit and its tip.

    The tip is the replica's highest prepare certificate. The tip fields are zero if no tip is above the commit.
    """

    TYPE = (
        "ViewChange(uint64 epoch,uint64 newView,uint64 commitView,uint64 commitHeight,bytes32 commitHash,"
        "uint64 tipView,uint64 tipHeight,bytes32 tipHash)"
    )
    epoch: U64
    new_view: U64
    commit_view: U64
    commit_height: U64
    commit_hash: B32
    tip_view: U64
    tip_height: U64
    tip_hash: B32


class NewViewBody(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    TYPE = "NewView(uint64 epoch,uint64 view,bytes32 viewChangesHash)"
    epoch: U64
    view: U64
    view_changes_hash: B32


# ---- messages of agreement -------------------------------------------------------------------------------------------


class TxGossip(OfEpoch, frozen=True, tag=1):
    """New transactions from clients."""

    txs: Txs


class PrePrepare(OfEpoch, frozen=True, tag=2):
    """The primary's proposal. It counts as the primary's PREPARE."""

    view: U64
    header: Header
    txs: Txs
    hashes: Annotated[tuple[B32, ...], msgspec.Meta(max_length=0)]
    """Always empty. The field is reserved in the format, and no release uses it."""
    signature: B65
    """The primary's signature over the same vote that a PREPARE of this block signs."""
    executed: Certificate | None
    """A commit certificate at or above `header.exec_height`. None if that height is the genesis."""

    def vote(self, block_hash: bytes) -> Vote:
        return Vote(Phase.PREPARE, self.epoch, self.view, self.header.height, block_hash)


class _VoteMessage(OfEpoch, frozen=True):
    PHASE: ClassVar[Phase]
    view: U64
    height: U64
    block_hash: B32
    signature: B65

    def vote(self) -> Vote:
        return Vote(self.PHASE, self.epoch, self.view, self.height, self.block_hash)


class Prepare(_VoteMessage, frozen=True, tag=3):
    """The sender accepted this block and all its ancestors in this view."""

    PHASE = Phase.PREPARE


class Commit(_VoteMessage, frozen=True, tag=4):
    """The sender holds a prepare certificate of this block."""

    PHASE = Phase.COMMIT


class PrimaryVote(_VoteMessage, frozen=True, tag=19):
    """The primary's signed vote for the block that it proposed to the sender.

    The sender forwards it to a peer that votes for a different block, so that the peer can detect equivocation.
    """

    PHASE = Phase.PREPARE


class ViewChange(OfEpoch, frozen=True, tag=5):
    signer: U8
    body: ViewChangeBody
    commit: Certificate | None
    """Commit certificate of body.commit_hash; None for the genesis."""
    tip: Certificate | None
    """Prepare certificate of body.tip_hash; None if the body names no tip."""
    headers: Annotated[tuple[Header, ...], msgspec.Meta(max_length=_MAX_UNCOMMITTED)]
    """The headers after the committed block, up to and including the tip."""
    signature: B65


class NewView(OfEpoch, frozen=True, tag=6):
    view: U64
    view_changes: Annotated[tuple[ViewChange, ...], msgspec.Meta(max_length=MAX_VALIDATORS)]
    """The view changes of exactly a quorum, sorted by signer."""
    signature: B65
    """The new primary's signature over `NewViewBody`."""


class CheckpointVote(OfEpoch, frozen=True, tag=7):
    body: CheckpointBody
    signature: B65


class Status(OfEpoch, frozen=True, tag=8):
    """The sender's view and progress. The STATUS of an active view's primary is also its heartbeat."""

    view: U64
    active: bool
    accepted: U64
    """Height of the last block accepted in this view, or of the view's base."""
    height: U64
    """The height of the last block that is committed and executed."""
    block_hash: B32
    checkpoint: U64
    """Height of the last stable checkpoint."""
    pool: U32
    nonce: U64
    """A random number chosen at each boot. Two nonces from one identity at the same time mean that its key was copied.
    """
    suspects: bool
    """Whether the sender has timed out on this view's primary. The sender has not left the view and still votes."""


# ---- evidence --------------------------------------------------------------------------------------------------------


class Offence(IntEnum):
    """The kinds of misbehaviour that evidence can prove."""

    DOUBLE_VOTE = 1
    FORGOTTEN_TIP = 2
    DOUBLE_CHECKPOINT = 3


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


class Evidence(OfEpoch, frozen=True, tag=9):
    """Two signed items that contradict each other. The epoch's validator list is enough to check them."""

    offence: U8
    accused: U8
    first: SignedItem
    second: SignedItem


Message = (
    TxGossip
    | PrePrepare
    | Prepare
    | Commit
    | ViewChange
    | NewView
    | CheckpointVote
    | Status
    | Evidence
    | GetBlocks
    | PutBlocks
    | GetBody
    | PutBody
    | PutCertificate
    | SnapshotOffer
    | GetChunk
    | PutChunk
    | PutHandovers
    | PrimaryVote
)

_GOSSIP = (TxGossip, Evidence, PrimaryVote)
_SYNC = (GetBlocks, PutBlocks, GetBody, PutBody, GetChunk, PutChunk, SnapshotOffer, PutHandovers)


def traffic_class(message: Message) -> TrafficClass:
    if isinstance(message, _SYNC):
        return TrafficClass.SYNC
    return TrafficClass.GOSSIP if isinstance(message, _GOSSIP) else TrafficClass.CONSENSUS


Lane = TrafficClass  # backward compatibility
lane_of = traffic_class  # backward compatibility


def view_changes_hash(view_changes: tuple[ViewChange, ...], domain: Domain) -> Digest:
    """Hash the signer (one byte) and the body digest of each view change, in the given order."""
    return keccak(b"".join(bytes((vc.signer,)) + vc.body.digest(domain) for vc in view_changes))


# ---- records of the log ----------------------------------------------------------------------------------------------


class WalBlock(OfEpoch, frozen=True, tag=1):
    """A block that a later record refers to by its hash."""

    block: Block


class WalAccepted(OfEpoch, frozen=True, tag=2):
    """We signed a PREPARE for this block, so we never sign one for another block at this view and height."""

    view: U64
    height: U64
    block_hash: B32
    signature: B65


class WalTip(OfEpoch, frozen=True, tag=3):
    """Our new tip, which is a prepare certificate. `signature` is our COMMIT for it, or None if its view is over."""

    certificate: Certificate
    signature: B65 | None


class WalView(OfEpoch, frozen=True, tag=4):
    """We left our view with this VIEW_CHANGE."""

    view_change: ViewChange


class WalNewView(OfEpoch, frozen=True, tag=5):
    """We entered this view."""

    new_view: NewView


class WalCommit(OfEpoch, frozen=True, tag=6):
    """This block and all its ancestors are committed."""

    certificate: Certificate


class WalCheckpoint(OfEpoch, frozen=True, tag=7):
    """We signed this checkpoint; its snapshot is durable."""

    body: CheckpointBody
    signature: B65


class WalStable(OfEpoch, frozen=True, tag=8):
    """This checkpoint is stable."""

    certificate: CheckpointCertificate


class WalEvidence(OfEpoch, frozen=True, tag=9):
    evidence: Evidence


class WalLinks(OfEpoch, frozen=True, tag=10):
    """Headers without bodies that link a block that we hold to a later block that a WalCommit certifies."""

    headers: Links


class WalHandover(OfEpoch, frozen=True, tag=11):
    """The handover that ended an epoch. The handover's header says which epoch that was."""

    handover: Handover


WalRecord = (
    WalBlock
    | WalAccepted
    | WalTip
    | WalView
    | WalNewView
    | WalCommit
    | WalLinks
    | WalCheckpoint
    | WalStable
    | WalEvidence
    | WalHandover
)


# ---- encoding --------------------------------------------------------------------------------------------------------

_message_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)
_record_decoder: msgspec.msgpack.Decoder[WalRecord] = msgspec.msgpack.Decoder(WalRecord)
encode_message = released_keywords(message="value")(encode)
encode_record = released_keywords(record="value")(encode)


def decode_message(data: bytes) -> Message:
    """Decode a message. Raises WireError unless `data` is the canonical encoding of a known message within limits."""
    if len(data) > MAX_FRAME:
        raise WireError(f"message of {len(data)} octets; at most {MAX_FRAME} are read")
    return decode_with(_message_decoder, data, "message")


def decode_record(data: bytes) -> WalRecord:
    """Decode a log record. Raises WireError if `data` is not a valid record."""
    return decode_with(_record_decoder, data, "log record")
