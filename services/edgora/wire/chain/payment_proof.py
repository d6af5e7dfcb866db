"""The proof that one task was paid, and its encoding for contracts (contracts.md 5, 7)."""

from collections.abc import Sequence
from typing import TypeAlias

from edgora.wire.chain.settlement import TaskLeaf, certificate_arguments
from edgora.wire.encoding.codec import B32, U32, U64, WireStruct
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import ReceiptProof, TxProof

_VERIFY_TASK = (
    b"verifyTask(uint64,bytes32,bytes32,(uint64,uint64,uint32,uint32,uint64,bytes32,bytes,bytes32[],bytes),"
    b"bytes32,uint256,uint256,bytes32[])"
)


class _Dynamic(bytes):
    """The ABI encoding of a value of variable size, which its tuple refers to by an offset."""


_Member: TypeAlias = int | bytes


class PaymentProof(WireStruct, frozen=True):
    """Shows that a task is in a certified batch, and that the chain paid it."""

    batch_id: U64
    task_root: B32
    payload_hash: B32
    settlement: ReceiptProof
    """The batch's SETTLEMENT, with exactly a quorum of signatures."""
    leaf: TaskLeaf
    index: U32
    count: U32
    path: tuple[B32, ...]
    attestations: tuple[TxProof, ...]
    """Validators' CHAIN_FACTs about the batch. Only they show that the contract did not skip the task."""

    def calldata(self) -> bytes:
        """The call of `verifyTask`."""
        return keccak(_VERIFY_TASK)[:4] + _tuple(*self._arguments(self.leaf.leaf()))

    def encoded(self, offer: bytes) -> bytes:
        """`abi.encode` of one struct: the arguments of `verifyTask` with the leaf's fields for its hash, then `offer`."""
        return bytes(_tuple(_tuple(*self._arguments(self.leaf.encoded()), _bytes(offer))))

    def _arguments(self, leaf: bytes) -> Sequence[_Member]:
        *words, headers, path, signatures = certificate_arguments(self.settlement)
        certificate = _tuple(*words, _bytes(headers), _hashes(path), _bytes(signatures))  # type: ignore[arg-type]
        batch = self.batch_id, self.task_root, self.payload_hash
        return *batch, certificate, leaf, self.index, self.count, _hashes(self.path)


# A client needs these three to check a node's answer, and is installed without eth-abi.


def _bytes(data: bytes) -> _Dynamic:
    return _Dynamic(len(data).to_bytes(32, "big") + data + bytes(-len(data) % 32))


def _hashes(hashes: Sequence[bytes]) -> _Dynamic:
    return _Dynamic(len(hashes).to_bytes(32, "big") + b"".join(hashes))


def _tuple(*members: _Member) -> _Dynamic:
    """Encode a tuple that has a dynamic member. Plain bytes are whole words."""
    head_size = sum(32 if isinstance(member, int | _Dynamic) else len(member) for member in members)
    head = tail = b""
    for member in members:
        if isinstance(member, _Dynamic):
            head += (head_size + len(tail)).to_bytes(32, "big")
            tail += member
        else:
            head += member.to_bytes(32, "big") if isinstance(member, int) else member
    return _Dynamic(head + tail)
