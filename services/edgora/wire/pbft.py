"""PBFT messages between replicas: those of the normal case, and the encoding of all (ledger.md 4).

A message is a MessagePack array of its tag, its epoch (a period with one set of validators) and its fields. Each value
has one encoding, and decoding refuses any other. A vote does not name its signer, because the link identifies the
sender. Items that third parties must verify later (view changes, checkpoint certificates, evidence) name their signers.

`view_change`, `evidence` and `transfer` (catching up) define the other messages. `wal_records` has the log's records.
"""

from enum import IntEnum
from typing import Annotated, ClassVar

import msgspec

from edgora.released import accepts_former_keywords
from edgora.wire.codec import B32, B65, U32, U64, decode_with, encode
from edgora.wire.errors import WireError
from edgora.wire.evidence import Evidence, Offence, SignedCheckpoint, SignedItem, SignedViewChange, SignedVote
from edgora.wire.ledger import Certificate, CheckpointBody, Header, Phase, SignedTx, Vote
from edgora.wire.transfer import (
    BUCKETS,
    MAX_ANSWER,
    MAX_HANDOVERS,
    CheckpointCertificate,
    EpochStruct,
    GetBlocks,
    GetBody,
    GetChunk,
    PutBlocks,
    PutBody,
    PutCertificate,
    PutChunk,
    PutHandovers,
    SnapshotOffer,
)
from edgora.wire.view_change import NewView, NewViewBody, ViewChange, ViewChangeBody, view_changes_hash
from edgora.wire.wal_records import (
    WalAccepted,
    WalBlock,
    WalCheckpoint,
    WalCommit,
    WalEvidence,
    WalHandover,
    WalLinks,
    WalNewView,
    WalRecord,
    WalStable,
    WalTip,
    WalView,
    decode_record,
    encode_record,
)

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

Txs = Annotated[tuple[SignedTx, ...], msgspec.Meta(max_length=MAX_BLOCK_TXS)]


class TrafficClass(IntEnum):
    """What kind of message a link carries. Each class has its own queue; the lowest number goes first."""

    CONSENSUS = 0
    SYNC = 1
    GOSSIP = 2


# ---- messages of agreement -------------------------------------------------------------------------------------------


class TxGossip(EpochStruct, frozen=True, tag=1):
    """New transactions from clients."""

    txs: Txs


class PrePrepare(EpochStruct, frozen=True, tag=2):
    """The primary's proposal. It counts as the primary's PREPARE."""

    view: U64
    header: Header
    txs: Txs
    hashes: Annotated[tuple[B32, ...], msgspec.Meta(max_length=0)]
    """Always empty. The field is reserved in the format, and no release uses it."""
    signature: B65
    """The primary's signature over the same vote that a PREPARE of this block signs."""
    executed: Certificate | None
    """A commit certificate at or above `header.exec_height`, the primary's last executed block. None at the genesis."""

    def vote(self, block_hash: bytes) -> Vote:
        return Vote(Phase.PREPARE, self.epoch, self.view, self.header.height, block_hash)


class _VoteMessage(EpochStruct, frozen=True):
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


class CheckpointVote(EpochStruct, frozen=True, tag=7):
    body: CheckpointBody
    signature: B65


class Status(EpochStruct, frozen=True, tag=8):
    """The sender's view and progress. The STATUS of an active view's primary is also its heartbeat."""

    view: U64
    active: bool
    """Whether `view` has started. False while the sender waits for its NEW_VIEW."""
    accepted: U64
    """Height of the last block accepted in this view, or else of the block that the view builds on."""
    height: U64
    """The height of the last block that is committed and executed."""
    block_hash: B32
    checkpoint: U64
    """Height of the last stable checkpoint."""
    pool: U32
    """The number of transactions in the sender's pool."""
    nonce: U64
    """A random number chosen at each boot. Two nonces from one identity at the same time mean that its key was copied.
    """
    suspects: bool
    """Whether the sender has timed out on this view's primary. The sender has not left the view and still votes."""


# ---- all messages ----------------------------------------------------------------------------------------------------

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


# ---- encoding --------------------------------------------------------------------------------------------------------

_message_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)
encode_message = accepts_former_keywords(message="value")(encode)  # `encode`, which also accepts `message=`


def decode_message(data: bytes) -> Message:
    """Decode a message. Raises WireError unless `data` is the canonical encoding of a known message within limits."""
    if len(data) > MAX_FRAME:
        raise WireError(f"message of {len(data)} octets; at most {MAX_FRAME} are read")
    return decode_with(_message_decoder, data, "message")


Lane = TrafficClass  # former name, kept for users' code
lane_of = traffic_class  # former name, kept for users' code
