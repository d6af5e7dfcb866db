"""The records of a replica's write-ahead log (WAL), from which it recovers after a restart (ledger.md 12).

"We" is the replica that writes the log. A record is a MessagePack array of its tag, its epoch and its fields.
"""

import msgspec

from edgora.released import accepts_former_keywords
from edgora.wire.codec import B32, B65, U64, decode_with, encode
from edgora.wire.evidence import Evidence
from edgora.wire.ledger import Block, Certificate, CheckpointBody
from edgora.wire.members import Handover
from edgora.wire.transfer import CheckpointCertificate, EpochStruct, LinkingHeaders
from edgora.wire.view_change import NewView, ViewChange

__all__ = [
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
    "decode_record",
    "encode_record",
]


class WalBlock(EpochStruct, frozen=True, tag=1):
    """A block that a later record refers to by its hash."""

    block: Block


class WalAccepted(EpochStruct, frozen=True, tag=2):
    """We signed a PREPARE for this block, so we never sign one for another block at this view and height."""

    view: U64
    height: U64
    block_hash: B32
    signature: B65


class WalTip(EpochStruct, frozen=True, tag=3):
    """This prepare certificate is our new tip: our certificate with the highest (view, height).

    `signature` is our COMMIT for it, or None if its view is over.
    """

    certificate: Certificate
    signature: B65 | None


class WalView(EpochStruct, frozen=True, tag=4):
    """We left our view with this VIEW_CHANGE."""

    view_change: ViewChange


class WalNewView(EpochStruct, frozen=True, tag=5):
    """We entered this view."""

    new_view: NewView


class WalCommit(EpochStruct, frozen=True, tag=6):
    """This block and all its ancestors are committed."""

    certificate: Certificate


class WalCheckpoint(EpochStruct, frozen=True, tag=7):
    """We signed this checkpoint; its snapshot is durable."""

    body: CheckpointBody
    signature: B65


class WalStable(EpochStruct, frozen=True, tag=8):
    """This checkpoint is stable."""

    certificate: CheckpointCertificate


class WalEvidence(EpochStruct, frozen=True, tag=9):
    evidence: Evidence


class WalLinks(EpochStruct, frozen=True, tag=10):
    """The headers that link a block that we hold to a later one, which a WalCommit certifies."""

    headers: LinkingHeaders


class WalHandover(EpochStruct, frozen=True, tag=11):
    """The proof of how an epoch ended and who validates next. Its header says which epoch ended."""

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


_record_decoder: msgspec.msgpack.Decoder[WalRecord] = msgspec.msgpack.Decoder(WalRecord)
encode_record = accepts_former_keywords(record="value")(encode)


def decode_record(data: bytes) -> WalRecord:
    """Decode a log record. Raises WireError if `data` is not a valid record."""
    return decode_with(_record_decoder, data, "log record")
