"""Numbers, signs and resends this node's own transactions until they are executed (ledger.md 8, market.md 3).

A lane is a numbered sequence of one sender's transactions. Each transaction kind has its own lane, and RESULT_HASH has
eight, so a lost transaction delays few others. A lane may have several transactions in flight.

An order is a payload that waits to be executed. It is complete when one of its transactions has a receipt. Until then,
it is signed again in three cases:

- Its `valid_until` height has passed. It keeps its sequence number and gets a later height.
- It got SEQ_GAP, because a lower sequence number was missing when its block was built. It keeps its sequence number.
- Its sequence number is used up. It gets the lane's next free number. Either a transaction from before a restart took
  the number, or the order was executed in a block that a state transfer skipped.

Pending transactions are resent every second, in case the replica's transaction pool has lost them.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from edgora.crypto.sign import SigningKey
from edgora.foundation.timeouts import shielded
from edgora.ports.consensus import Consensus
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind, LedgerCode, Receipt, SignedTx, Tx

FIRST_RESULT_LANE = 100
"""The first of the lanes for RESULT_HASH."""
_RESULT_LANE_COUNT = 8
VALID_BLOCKS = 1_000
"""The number of blocks for which a newly signed transaction is valid."""
RESEND_S = 1.0


def lane_of(kind: Kind, offer_id: bytes = b"") -> int:
    """Return the lane on which a validator sends a transaction of this kind. `offer_id` names a result's task."""
    if kind is Kind.RESULT_HASH:
        return FIRST_RESULT_LANE + int.from_bytes(offer_id, "big") % _RESULT_LANE_COUNT
    return int(kind)


class Sequences(Protocol):
    """The part of the ledger state that the outbox reads."""

    @property
    def height(self) -> int: ...

    def next_seq(self, sender: bytes, lane: int) -> int:
        """Return the lane's first sequence number that has not been executed."""
        ...


@dataclass(eq=False)
class _Order:
    """A payload that waits for a receipt."""

    kind: Kind
    lane: int
    payload: bytes
    done: asyncio.Future[Receipt]
    seq: int = -1
    """-1 until `Outbox._assign_seq` numbers the order."""
    txs: dict[bytes, SignedTx] = field(default_factory=dict)
    """The transactions signed for this order, by hash, newest last. At most one of them is executed."""
    is_submitted: bool = False
    """Whether the newest of them has gone to the replica."""

    @property
    def newest(self) -> tuple[bytes, SignedTx]:
        """The hash of the transaction that was signed last, and that transaction."""
        return next(reversed(self.txs.items()))


class Outbox:
    """The pending transactions of one key. Use it from a single event loop."""

    def __init__(
        self,
        key: SigningKey,
        domain: Domain,
        ledger: Sequences,
        consensus: Consensus,
        *,
        valid_blocks: int = VALID_BLOCKS,
    ) -> None:
        self.key, self._domain, self._ledger, self._consensus = key, domain, ledger, consensus
        self._valid_blocks = valid_blocks
        self.orders: list[_Order] = []
        self._signed_again = asyncio.Event()

    async def send(self, kind: Kind, payload: bytes, *, offer_id: bytes = b"") -> Receipt:
        """Submit a payload and wait for its receipt. There is no timeout; cancel the call to stop waiting."""
        # Shielded: the transaction may still be executed after a cancellation, so the order must keep its number.
        return await shielded(await self.post(kind, payload, offer_id=offer_id))

    async def post(self, kind: Kind, payload: bytes, *, offer_id: bytes = b"") -> asyncio.Future[Receipt]:
        """Submit a payload, and return its future receipt."""
        order = _Order(kind, lane_of(kind, offer_id), payload, asyncio.get_running_loop().create_future())
        self.orders.append(order)
        self._assign_seq(order)
        await self._submit(order)
        return order.done

    def _assign_seq(self, order: _Order) -> None:
        """Give the order the lane's next free number and sign it."""
        next_seqs = [other.seq + 1 for other in self.orders if other.lane == order.lane and other is not order]
        order.seq = max([self._ledger.next_seq(self.key.address, order.lane), *next_seqs])
        self._sign(order)

    def _sign(self, order: _Order) -> None:
        # A transaction that is signed again gets a later `valid_until` than all before it, and so a new hash.
        later_heights = [signed.tx.valid_until + 1 for signed in order.txs.values() if signed.tx.seq == order.seq]
        valid_until = max([self._ledger.height + self._valid_blocks, *later_heights])
        tx = Tx(int(order.kind), self.key.address, order.lane, order.seq, valid_until, order.payload)
        digest = tx.digest(self._domain)
        order.txs[digest] = SignedTx(tx, self.key.sign(digest))
        order.is_submitted = False
        if len(order.txs) > 1:
            self._signed_again.set()

    async def _submit(self, order: _Order) -> None:
        digest, signed = order.newest
        order.is_submitted = True
        with contextlib.suppress(Unavailable):  # `run` retries if the node's consensus process is unreachable
            await self._consensus.submit(signed, digest)

    def process_receipts(self, height: int, receipts: Sequence[Receipt]) -> None:
        """Process the receipts of a block. Call this for every block, in order."""
        order_by_hash = {digest: order for order in self.orders for digest in order.txs}
        for receipt in receipts:
            order = order_by_hash.get(receipt.tx_hash)
            if order is None or order.done.done() or receipt.code == LedgerCode.DUPLICATE:
                continue  # after DUPLICATE, the loop below gives the order a new number
            if receipt.code == LedgerCode.SEQ_GAP:
                self._sign(order)
            else:
                self.orders.remove(order)
                order.done.set_result(receipt)
        for order in self.orders:
            _, signed = order.newest
            if order.seq < self._ledger.next_seq(self.key.address, order.lane):
                self._assign_seq(order)  # our pool refuses a used number, so there may never be a receipt
            elif signed.tx.valid_until < height:
                self._sign(order)

    async def run(self) -> None:
        """Resend pending orders: immediately after they are signed again, and otherwise every second."""
        while True:
            try:
                async with asyncio.timeout(RESEND_S):
                    await self._signed_again.wait()
            except TimeoutError:
                for order in self.orders:
                    order.is_submitted = False
            self._signed_again.clear()
            for order in list(self.orders):
                if not order.is_submitted:
                    await self._submit(order)
