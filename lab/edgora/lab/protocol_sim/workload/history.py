"""Checks two properties, P6 and P7, of the answers that clients received (ledger.md 8 and 19).

P6: the history must be linearizable (Herlihy and Wing, 1990). The chain already puts all operations in a total
order, so two checks suffice. Each answer must equal the receipt on the chain. An operation that was answered before
another was invoked must precede it on the chain. An unanswered operation may or may not be on the chain.

P7: answers must be provable offline. Proofs are built from the blocks and certificates that the replicas published.
The production verifier must accept each proof, and must reject it after one bit is flipped.

`world.agreement` holds what the replicas published. `world.reference` holds the expected chain, executed separately.
"""

import math
import random
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from edgora.crypto.proof import check_receipt_proof, check_tx_proof
from edgora.lab.protocol_sim.machines.environment import Environment
from edgora.lab.protocol_sim.violation import Violation
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.encoding.hashing import merkle_path
from edgora.wire.errors import WireError
from edgora.wire.ledger.blocks import Certificate, Header, Receipt, ReceiptProof, SignedTx, TxProof


@dataclass(slots=True, eq=False)
class Operation:
    """A signed transaction, as its client sees it."""

    tx: SignedTx
    hash: bytes
    invoked_ms: int
    honest: bool
    """Whether a correct client sent the transaction and must get an answer."""
    sent_ms: int = -1
    """The time of the last attempt to send the transaction, or -1 before the first."""
    answered_ms: int | None = None
    receipt: Receipt | None = None
    sent_to: set[str] = field(default_factory=set)
    """The names of the machines that the transaction was sent to."""


def check_history(operations: Iterable[Operation], chain: Mapping[bytes, Receipt]) -> None:
    """Raise Violation unless the history is linearizable. `chain` maps transaction hashes to their first receipts."""
    on_chain: list[Operation] = []
    invoked_ms: dict[bytes, int] = {}
    for operation in operations:
        invoked_ms.setdefault(operation.hash, operation.invoked_ms)
        receipt = chain.get(operation.hash)
        if operation.receipt is not None:
            if receipt is None:
                raise Violation("P6", f"answered {operation.hash.hex()[:12]} which no committed block holds")
            if receipt != operation.receipt:
                raise Violation("P6", f"answered {operation.receipt} where the order gives {receipt}")
        if receipt is not None:
            on_chain.append(operation)
    on_chain.sort(key=lambda operation: (chain[operation.hash].height, chain[operation.hash].index), reverse=True)
    # Walk down the chain, and remember which of the operations above this one was answered first, and when.
    first_answered: Operation | None = None
    first_answer_ms = math.inf
    for operation in on_chain:
        if first_answered is not None and first_answer_ms < invoked_ms[operation.hash]:
            raise Violation(
                "P6",
                f"{first_answered.hash.hex()[:12]} was answered at {first_answer_ms} ms, before "
                f"{operation.hash.hex()[:12]} was invoked at {invoked_ms[operation.hash]} ms, but is ordered behind it",
            )
        if operation.answered_ms is not None and operation.answered_ms < first_answer_ms:
            first_answered, first_answer_ms = operation, operation.answered_ms


_SAMPLED_ANSWERS = 3
"""The number of random answers whose proofs are checked, in addition to the last answer."""
_FLIPS_PER_PROOF = 4
"""The number of copies of each proof that are checked with one flipped bit."""


def _certified_headers(world: Environment, height: int) -> tuple[tuple[Header, ...], Certificate] | None:
    """Return the headers from `height` up to the first certified one, and its certificate. None if there is none."""
    for top in range(height, world.height + 1):
        certificate = world.agreement.certificates.get(top)
        if certificate is not None:
            return tuple(world.reference.headers[height : top + 1]), certificate
    return None


def tx_proof(world: Environment, receipt: Receipt) -> TxProof | None:
    """Build the inclusion proof of the receipt's transaction. Return None if no certificate covers it yet."""
    chain = _certified_headers(world, receipt.height)
    if chain is None:
        return None
    txs = world.agreement.bodies[receipt.height].block.txs
    leaves = [tx.tx.digest(world.domain) + tx.signature for tx in txs]
    path = tuple(merkle_path(leaves, receipt.index))
    return TxProof(txs[receipt.index], receipt.index, path, *chain)


def receipt_proof(world: Environment, receipt: Receipt) -> ReceiptProof | None:
    """Build the proof of a receipt. Return None if no certified header covers it yet."""
    headers = world.reference.headers
    covering_height = next((h.height for h in headers[receipt.height + 1 :] if h.exec_height >= receipt.height), None)
    chain = None if covering_height is None else _certified_headers(world, covering_height)
    if covering_height is None or chain is None:
        return None
    # The header's receipt root covers the blocks that were executed since its parent.
    first = headers[covering_height - 1].exec_height + 1
    last = headers[covering_height].exec_height
    receipts = [r for height in range(first, last + 1) for r in world.reference.receipts[height]]
    leaf_index = receipts.index(receipt)
    path = tuple(merkle_path([r.struct_hash() for r in receipts], leaf_index))
    return ReceiptProof(receipt, leaf_index, path, *chain)


def check_proofs(world: Environment, operations: Iterable[Operation]) -> None:
    """Check the proofs (P7) of the last answer and of a random sample of answers."""
    rng = random.Random(f"proofs:{world.options.seed}")
    answered = [operation.receipt for operation in operations if operation.receipt is not None]
    for receipt in [*rng.sample(answered, min(_SAMPLED_ANSWERS, len(answered))), *answered[-1:]]:
        _check_answer(world, rng, receipt)


def _check_answer(world: Environment, rng: random.Random, receipt: Receipt) -> None:
    short_hash = receipt.tx_hash.hex()[:12]
    proofs: tuple[tuple[str, TxProof | ReceiptProof | None, Callable[..., str | None]], ...] = (
        ("transaction", tx_proof(world, receipt), check_tx_proof),
        ("receipt", receipt_proof(world, receipt), check_receipt_proof),
    )
    for kind, proof, check in proofs:
        if proof is None:
            raise Violation(
                "P7", f"no certificate covers the {kind} of the answered {short_hash}, block {receipt.height}"
            )
        epoch = proof.headers[-1].epoch
        verifier_args = world.reference.validator_sets[epoch], world.domain, epoch, world.registry.recover
        fault = check(proof, *verifier_args)
        if fault is not None:
            raise Violation("P7", f"the proof of the {kind} {short_hash} is refused: {fault}")
        for _ in range(_FLIPS_PER_PROOF):
            corrupted = _flip_bit(rng, encode(proof))
            with suppress(WireError, ValueError):  # an error counts as a rejection
                if check(decode(corrupted, type(proof)), *verifier_args) is None:
                    raise Violation("P7", f"a proof of a {kind} with a flipped bit passes: {corrupted.hex()}")


def _flip_bit(rng: random.Random, data: bytes) -> bytes:
    bit = rng.randrange(8 * len(data))
    changed = bytearray(data)
    changed[bit // 8] ^= 1 << bit % 8
    return bytes(changed)
