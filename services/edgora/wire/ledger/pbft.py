"""The PBFT messages between replicas, and the records in which a replica logs them (ledger.md 4, 10 to 12 and 14).

A message is a MessagePack array of its tag, its epoch (a period with one set of validators) and its fields. Each value
has one encoding, and decoding refuses any other. A vote does not name its signer, because the link identifies the
sender. Items that third parties must verify later (view changes, checkpoint certificates, evidence) name their signers.

A replica that catches up sends a Get..., which is answered by the Put... of the same name. Evidence is two signed items
of which a correct validator signs at most one. A record of the write-ahead log (WAL) is encoded like a message; "we" is
the replica that writes it.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import Annotated, ClassVar

import msgspec

from edgora.foundation.decoding import prepared
from edgora.wire.encoding.codec import B32, B65, U8, U16, U32, U64, decode_with, encode
from edgora.wire.encoding.eip712 import Domain, Typed
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import WireError
from edgora.wire.ledger.blocks import Block, Certificate, CheckpointBody, Header, Phase, SignedTx, Vote
from edgora.wire.ledger.members import Handover
from edgora.wire.units import ZERO_ADDRESS, Digest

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


_MAX_UNCOMMITTED = 64
"""The most headers in a `ViewChange`. A replica keeps at most 48 uncommitted blocks (`Params.buffer`)."""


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


class ViewChange(EpochStruct, frozen=True, tag=5):
    signer: U8
    """The validator's index."""
    body: ViewChangeBody
    commit: Certificate | None
    """Commit certificate of body.commit_hash; None for the genesis."""
    tip: Certificate | None
    """Prepare certificate of body.tip_hash; None if the body names no tip."""
    headers: Annotated[tuple[Header, ...], msgspec.Meta(max_length=_MAX_UNCOMMITTED)]
    """The headers after the committed block, up to and including the tip."""
    signature: B65


class NewView(EpochStruct, frozen=True, tag=6):
    view: U64
    view_changes: Annotated[tuple[ViewChange, ...], msgspec.Meta(max_length=MAX_VALIDATORS)]
    """The view changes of exactly a quorum, sorted by signer."""
    signature: B65
    """The new primary's signature over `NewViewBody`."""


def view_changes_hash(view_changes: tuple[ViewChange, ...], domain: Domain) -> Digest:
    """Hash the signer (one byte) and the body digest of each view change, in the given order."""
    return keccak(b"".join(bytes((vc.signer,)) + vc.body.digest(domain) for vc in view_changes))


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


MAX_GUEST_MESSAGE = 40 * 1024
"""The longest message, in bytes, that a validator takes from a node which has never been one."""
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
    """A random number chosen at each boot. With the bit ASKS_FOR_SIGNED, a request that `Signed` answers."""
    suspects: bool
    """Whether the sender has timed out on this view's primary. The sender has not left the view and still votes."""


ASKS_FOR_SIGNED = 1 << 63
"""The bit of a STATUS's nonce that asks for `Signed`."""


class Signed(EpochStruct, frozen=True, tag=20):
    """The highest items of each kind that the receiver has signed, as far as the sender holds them (ledger.md 12)."""

    nonce: U64
    """That of the STATUS which asked."""
    height: U64
    """The sender's last committed block."""
    items: Annotated[tuple[SignedItem, ...], msgspec.Meta(max_length=8)]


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
    | Signed
)

_GOSSIP = (TxGossip, Evidence, PrimaryVote)
_SYNC = (GetBlocks, PutBlocks, GetBody, PutBody, GetChunk, PutChunk, SnapshotOffer, PutHandovers)


def traffic_class(message: Message) -> TrafficClass:
    if isinstance(message, _SYNC):
        return TrafficClass.SYNC
    return TrafficClass.GOSSIP if isinstance(message, _GOSSIP) else TrafficClass.CONSENSUS


# ---- encoding --------------------------------------------------------------------------------------------------------

_message_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(prepared(Message))
encode_message = encode


def decode_message(data: bytes) -> Message:
    """Decode a message. Raises WireError unless `data` is the canonical encoding of a known message within limits."""
    if len(data) > MAX_FRAME:
        raise WireError(f"message of {len(data)} bytes; at most {MAX_FRAME} are read")
    return decode_with(_message_decoder, data, "message")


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


_record_decoder: msgspec.msgpack.Decoder[WalRecord] = msgspec.msgpack.Decoder(prepared(WalRecord))
encode_record = encode


def decode_record(data: bytes) -> WalRecord:
    """Decode a log record. Raises WireError if `data` is not a valid record."""
    return decode_with(_record_decoder, data, "log record")
