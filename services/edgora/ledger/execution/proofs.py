"""Build the proofs that `crypto.proof` checks (ledger.md 8 and 15).

The headers of a proof are consecutive. The first header holds the root that covers the proven item, and the certificate
signs the last header. Execution lags behind ordering, so a header's state root and receipt root describe the ledger
after an earlier block, its `exec_height`.
"""

from collections.abc import Iterable, Sequence
from functools import lru_cache

from edgora.ledger.execution.state_tree import FrozenState
from edgora.wire.encoding.hashing import merkle_path
from edgora.wire.ledger.blocks import Block, Certificate, Header, Receipt, ReceiptProof, TxProof, tx_leaves
from edgora.wire.ledger.state_proof import StateProof, StateProofs, bucket_of


def prove_tx(
    block: Block, hashes: Sequence[bytes], index: int, headers: Sequence[Header], certificate: Certificate
) -> TxProof:
    """Prove that the transaction at `index` is in the block.

    `hashes` are the hashes of all transactions of the block, and `headers[0]` is its header.
    """
    path = tuple(merkle_path(tx_leaves(block.txs, hashes), index))
    return TxProof(block.txs[index], index, path, tuple(headers), certificate)


def prove_receipt(
    receipts: Sequence[Receipt], place: int, headers: Sequence[Header], certificate: Certificate
) -> ReceiptProof:
    """Prove that `receipts[place]` is under the receipt root of `headers[0]`.

    `receipts` are all receipts under that root: those of the blocks after the parent header's `exec_height`, up to
    this header's.
    """
    leaves = [_receipt_hash(receipt) for receipt in receipts]
    return ReceiptProof(receipts[place], place, tuple(merkle_path(leaves, place)), tuple(headers), certificate)


@lru_cache(4_096)  # receipts are proven one by one, and each proof needs all receipt hashes of its header
def _receipt_hash(receipt: Receipt) -> bytes:
    return receipt.struct_hash()


def prove_value(state: FrozenState, key: bytes, headers: Sequence[Header], certificate: Certificate) -> StateProof:
    """Prove the value of a key. `state` must be the state after block `headers[0].exec_height`.

    A leaf of the state tree is a bucket of keys, so the proof holds all pairs of the key's bucket.
    """
    bucket = bucket_of(key)
    return StateProof(key, headers[0].exec_height, state.pairs(bucket), state.path(bucket), tuple(headers), certificate)


def prove_values(
    state: FrozenState, keys: Iterable[bytes], headers: Sequence[Header], certificate: Certificate
) -> StateProofs:
    """As `prove_value`, for several keys."""
    values = [(key, state.pairs(bucket_of(key)), state.path(bucket_of(key))) for key in keys]
    return StateProofs(headers[0].exec_height, tuple(values), tuple(headers), certificate)
