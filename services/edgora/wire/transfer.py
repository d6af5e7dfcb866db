"""The messages with which replicas catch up: blocks, bodies, certificates and snapshots (ledger.md 11).

`wire.pbft` encodes and decodes them, together with the consensus messages. A Get... is answered by the Put... of the
same name. STATUS is the message in which a replica reports its view and progress. An epoch is the period with one set
of validators, and its handover proves who the next ones are.
"""

from typing import Annotated

import msgspec

from edgora.wire.codec import B32, B65, U16, U64
from edgora.wire.ledger import Block, Certificate, CheckpointBody, Header
from edgora.wire.members import Handover

__all__ = [
    "BUCKETS",
    "MAX_ANSWER",
    "MAX_HANDOVERS",
    "MAX_VALIDATORS",
    "CheckpointCertificate",
    "EpochStruct",
    "GetBlocks",
    "GetBody",
    "GetChunk",
    "LinkingHeaders",
    "PutBlocks",
    "PutBody",
    "PutCertificate",
    "PutChunk",
    "PutHandovers",
    "SnapshotOffer",
]

BUCKETS = 4096
"""The number of buckets in the state tree."""
MAX_ANSWER = 256
"""The most blocks in one PutBlocks. It also limits the headers that link the last block to a certificate."""
MAX_HANDOVERS = 64
"""The most handovers in one PutHandovers."""
MAX_VALIDATORS = 64
"""The most validators, because a certificate's bitmap has 64 bits."""

LinkingHeaders = Annotated[tuple[Header, ...], msgspec.Meta(max_length=MAX_ANSWER)]
"""Consecutive headers that link a block to a later, certified one. They have nothing to do with network links."""


class EpochStruct(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The base of messages and log records. Each is encoded as an array of its tag, its epoch and its own fields."""

    epoch: U64


class CheckpointCertificate(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A quorum's signatures over one checkpoint. They make the checkpoint stable."""

    body: CheckpointBody
    bitmap: U64
    """Bit i is set if validator i signed. `signatures` are in that order."""
    signatures: Annotated[tuple[B65, ...], msgspec.Meta(max_length=MAX_VALIDATORS)]

    def signers(self) -> list[int]:
        return [i for i in range(self.bitmap.bit_length()) if self.bitmap >> i & 1]


class GetBlocks(EpochStruct, frozen=True, tag=10):
    """Asks for committed blocks from a height on. The answer is PutBlocks, or SnapshotOffer if the blocks are gone."""

    first: U64
    """The height of the first block wanted."""


class PutBlocks(EpochStruct, frozen=True, tag=11):
    """Consecutive committed blocks. `links` holds the headers from the last block up to the certified one."""

    blocks: Annotated[tuple[Block, ...], msgspec.Meta(max_length=MAX_ANSWER)]
    links: LinkingHeaders
    certificate: Certificate | None
    """None in an empty answer, which means that the sender has no blocks from the requested height on."""


class GetBody(EpochStruct, frozen=True, tag=12):
    """Asks for a block by its hash, committed or not."""

    block_hash: B32


class PutBody(EpochStruct, frozen=True, tag=13):
    block: Block


class PutCertificate(EpochStruct, frozen=True, tag=14):
    """The sender's highest commit certificate, sent to a peer whose STATUS shows that it is behind."""

    certificate: Certificate


class SnapshotOffer(EpochStruct, frozen=True, tag=15):
    """A stable checkpoint, with everything that is needed to check its state bucket by bucket."""

    checkpoint: CheckpointCertificate
    header: Header
    """The header of the checkpoint's block."""
    links: LinkingHeaders
    """The headers after `header`, up to the one that the commit certificate signs."""
    certificate: Certificate
    bucket_hashes: Annotated[bytes, msgspec.Meta(min_length=32 * BUCKETS, max_length=32 * BUCKETS)]


class GetChunk(EpochStruct, frozen=True, tag=16):
    """Asks for the buckets of the snapshot at `height`, starting with bucket `first`."""

    height: U64
    first: U16


class PutChunk(EpochStruct, frozen=True, tag=17):
    height: U64
    first: U16
    buckets: Annotated[tuple[tuple[tuple[bytes, bytes], ...], ...], msgspec.Meta(max_length=BUCKETS)]
    """The (key, value) pairs of each bucket, by ascending key."""


class PutHandovers(EpochStruct, frozen=True, tag=18):
    """The handovers of `epoch` and of later epochs, sent to a peer whose STATUS shows that it is still in `epoch`."""

    handovers: Annotated[tuple[Handover, ...], msgspec.Meta(max_length=MAX_HANDOVERS)]
