"""The structures that the ledger hashes, signs and proves (ledger.md 2, 3 and 8).

The EIP-712 type strings are normative. `wire.ledger.pbft` has the messages that carry these structures between
replicas.
"""

from collections.abc import Iterable, Sequence
from enum import IntEnum

import msgspec

from edgora.wire.codes import LedgerCode
from edgora.wire.encoding.codec import B20, B32, B65, U8, U16, U32, U64
from edgora.wire.encoding.eip712 import Domain, Typed
from edgora.wire.encoding.hashing import keccak, merkle_root, merkle_verify
from edgora.wire.units import Digest

__all__ = [
    "EXECUTED_PHASE",
    "MAX_ATTESTED_TXS",
    "Block",
    "BlockContext",
    "Certificate",
    "CheckpointBody",
    "Epoch",
    "Executed",
    "Header",
    "Kind",
    "LedgerCode",
    "OrderedTx",
    "Phase",
    "Receipt",
    "ReceiptProof",
    "SignedTx",
    "Tx",
    "TxProof",
    "Upgrade",
    "Vote",
    "chain_end_hash",
    "executed_header",
    "max_faulty",
    "quorum",
    "tx_hash",
    "tx_leaves",
    "validators_hash",
]


class Kind(IntEnum):
    """Kinds of transactions."""

    ADVERT = 1
    TASK = 2
    ALLOCATION = 3
    RESULT_HASH = 4
    SETTLEMENT = 5
    CHAIN_FACT = 6
    """An event of the contract, as one validator saw it."""
    RECONFIG = 7
    EVIDENCE = 8
    NOOP = 9
    DRAW = 10
    """The random draw of whether results are audited, and by whom."""
    CANCEL = 11
    DISPUTE = 12
    WORK = 13
    """A proof of work."""
    GRANTS = 14
    """Hash power for the next work round."""
    POOL = 15
    """Money for rewards."""
    ABSENT = 16
    """A report that a server with assigned tasks is unreachable."""
    RAISE = 17
    """A validator's vote for more credit."""
    GAS = 18
    """What a validator has measured of the chain's gas."""
    ADMIT = 19
    """A validator's vote that a server may audit, or may no longer."""
    SILENT = 20
    """A report that the server of a channel's cancelled pack does not answer."""
    REFUTE = 21
    """The proof that a server has signed wrong answers in a channel."""
    UNREACHED = 22
    """A report that a server's REST port does not answer."""
    PERMIT = 23
    """A validator's vote on who may sell."""
    ENDORSE = 24
    """A wallet's signature on the key of the seller that sends it."""
    PREFER = 25
    """A validator's vote on the preferred policies."""


class Phase(IntEnum):
    PREPARE = 1
    COMMIT = 2


def max_faulty(n: int) -> int:
    """Return f, the number of Byzantine replicas that `n` replicas tolerate."""
    return (n - 1) // 3


def quorum(n: int) -> int:
    """Return the quorum size q, at which any two quorums share a correct replica. It can exceed 2f+1: n=5 needs 4."""
    return (n + max_faulty(n)) // 2 + 1


class Tx(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A transaction. A lane is one of a sender's independent sequences: in each, `seq` counts 0, 1, 2, ...

    Each number executes only once.
    """

    TYPE = "Tx(uint16 kind,address sender,uint32 lane,uint64 seq,uint64 validUntil,bytes payload)"
    kind: U16
    sender: B20
    lane: U32
    seq: U64
    valid_until: U64
    """The last height at which the transaction may execute."""
    payload: bytes


class Upgrade(msgspec.Struct, frozen=True, array_like=True, tag=True, forbid_unknown_fields=True):
    """Payload of RECONFIG: a validator approves a version of the rules. The approval counts from `height` onwards.

    The class's name is encoded, to tell this payload from `members.NextMembers`.
    """

    version: U8
    height: U64


class SignedTx(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    tx: Tx
    signature: B65


class Header(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A block header. Its struct hash is the block's hash.

    The header does not include the view, so a block that is proposed again in a later view keeps its hash.
    """

    TYPE = (
        "Header(uint64 epoch,uint64 height,bytes32 parent,bytes32 txRoot,uint32 txCount,uint64 execHeight,"
        "bytes32 stateRoot,bytes32 receiptRoot,uint32 receiptCount,bytes32 nextEpoch,uint64 timeMs,address proposer)"
    )
    epoch: U64
    height: U64
    parent: B32
    tx_root: B32
    tx_count: U32
    exec_height: U64
    """The highest block that the proposer had executed. It is below `height`, because ordering is pipelined."""
    state_root: B32
    """The state root after block `exec_height`, not after this block."""
    receipt_root: B32
    """The root over the receipts of the blocks after the parent's `exec_height`, up to this header's."""
    receipt_count: U32
    next_epoch: B32
    """In the last header of an epoch, the struct hash of the next `Epoch`. Zeros in all other headers."""
    time_ms: U64
    proposer: B20

    @property
    def hash(self) -> Digest:
        return self.struct_hash()

    def packed(self) -> bytes:
        """Return the 220-byte encoding that the contract reads."""
        return b"".join(
            (
                self.epoch.to_bytes(8, "big"),
                self.height.to_bytes(8, "big"),
                self.parent,
                self.tx_root,
                self.tx_count.to_bytes(4, "big"),
                self.exec_height.to_bytes(8, "big"),
                self.state_root,
                self.receipt_root,
                self.receipt_count.to_bytes(4, "big"),
                self.next_epoch,
                self.time_ms.to_bytes(8, "big"),
                self.proposer,
            )
        )


class Block(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    header: Header
    txs: tuple[SignedTx, ...]


class Vote(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    TYPE = "Vote(uint8 phase,uint64 epoch,uint64 view,uint64 height,bytes32 blockHash)"
    phase: U8
    epoch: U64
    view: U64
    height: U64
    block_hash: B32

    @property
    def rank(self) -> tuple[int, int]:
        """The sort key (view, height). A replica's tip is its prepare certificate of the highest rank."""
        return self.view, self.height


MAX_ATTESTED_TXS = 2
"""Near validators attest the results of no larger block. The ledger is then busy, and the next block serves all at once."""
EXECUTED_PHASE = 3
"""The phase of a certificate whose signatures are over `Executed`. It is no `Phase`: no replica takes such a vote."""


class Executed(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A validator's statement that it has committed and executed a block, given the hash of its `executed_header`."""

    TYPE = "Executed(bytes32 headerHash)"
    header_hash: B32


class CheckpointBody(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    TYPE = "Checkpoint(uint64 epoch,uint64 height,bytes32 blockHash,bytes32 stateRoot)"
    epoch: U64
    height: U64
    block_hash: B32
    state_root: B32


class Receipt(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The outcome of executing a transaction. `output` starts with the transaction's kind as a uint16."""

    TYPE = "Receipt(bytes32 txHash,uint64 height,uint32 index,uint16 code,bytes output)"
    tx_hash: B32
    height: U64
    index: U32
    code: U16
    output: bytes


def executed_header(header: Header, state_root: bytes, receipts: Sequence[Receipt]) -> Header:
    """Return a block's header with its own results in the place of an earlier block's. No real header has those."""
    root = merkle_root([receipt.struct_hash() for receipt in receipts])
    return msgspec.structs.replace(
        header, exec_height=header.height, state_root=state_root, receipt_root=root, receipt_count=len(receipts)
    )


class Epoch(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    TYPE = "Epoch(uint64 epoch,uint64 firstHeight,bytes32 validatorsHash,bytes32 paramsHash)"
    epoch: U64
    first_height: U64
    validators_hash: B32
    params_hash: B32


def validators_hash(validators: tuple[bytes, ...]) -> Digest:
    """Return the keccak hash of the 20-byte addresses, concatenated in index order."""
    return keccak(b"".join(validators))


class Certificate(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A quorum's signatures over one vote.

    No hash covers a certificate, so two replicas may hold different certificates for the same block.
    """

    vote: Vote
    bitmap: U64
    signatures: tuple[B65, ...]
    """One signature for each set bit of `bitmap`, by ascending signer index."""

    def signers(self) -> list[int]:
        return [i for i in range(self.bitmap.bit_length()) if self.bitmap >> i & 1]


class TxProof(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A proof that a transaction is in the block of the first header. The certificate signs the last header."""

    tx: SignedTx
    index: U32
    path: tuple[B32, ...]
    headers: tuple[Header, ...]
    certificate: Certificate


class ReceiptProof(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A proof that a receipt is under the first header's receipt root. The certificate signs the last header.

    That root covers the receipts of the blocks from the parent's `exec_height` + 1 to the header's own `exec_height`.
    """

    receipt: Receipt
    leaf: U32
    """The receipt's index among the receipts under that root."""
    path: tuple[B32, ...]
    headers: tuple[Header, ...]
    certificate: Certificate

    def included(self) -> bool:
        """Whether the path leads from the receipt to the first header's root; `crypto.proof` checks the rest."""
        first = self.headers[0]
        return merkle_verify(self.receipt.struct_hash(), self.leaf, first.receipt_count, self.path, first.receipt_root)


class BlockContext(msgspec.Struct, frozen=True, array_like=True):
    """The information about a block that is available while executing it."""

    height: int
    time_ms: int
    hash: bytes
    proposer: bytes
    version: int = 1
    """The version of the rules that applies to this block (`wire.versions`)."""
    validators: tuple[bytes, ...] = ()
    """The addresses of the epoch's validators, by index. Empty in the first epoch: see the genesis document."""
    restart: tuple[int, int] | None = None
    """In a restart block, the number and first height of the second epoch that it decides (ledger.md 12)."""


class OrderedTx(msgspec.Struct, frozen=True, array_like=True):
    """A transaction as the application receives it. Its signature and sequence number are already verified."""

    hash: bytes
    tx: Tx


def tx_hash(tx: Tx, domain: Domain) -> Digest:
    """Return the transaction's hash, which is the digest that its sender signed."""
    return tx.digest(domain)


def tx_leaves(txs: Iterable[SignedTx], hashes: Iterable[bytes]) -> list[bytes]:
    """Return the Merkle leaves of `tx_root`. Each is a hash and its signature, so a block commits to the signatures."""
    return [digest + signed.signature for digest, signed in zip(hashes, txs, strict=True)]


def chain_end_hash(headers: Iterable[Header], parent_hash: bytes, height: int) -> bytes | None:
    """Return the hash of the last header if `headers` form an unbroken chain, else None.

    The chain must start right after the block that has the hash `parent_hash` and the height `height`.
    """
    for header in headers:
        height += 1
        if header.parent != parent_hash or header.height != height:
            return None
        parent_hash = header.hash
    return parent_hash
