"""Finds the Ethereum transaction that paid each batch, and keeps its receipt in the archive.

The ledger knows only the block's hash and the position in it. A new batch is looked up at once, and an older one when a
client asks for it. Clients only add to a queue, so they cannot make the node ask its provider more often.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Iterable

from edgora.node.limits.bounded_map import BoundedMap
from edgora.node.view.archive import decode_event
from edgora.node.view.archive_records import BatchRecord, ChainReceipt
from edgora.node.view.follower import EVENTS_PER_READ, AppliedBlock
from edgora.node.view.member import Member, wait_at_most
from edgora.ports.chain import Chain
from edgora.ports.store import EVENTS_PER_BLOCK, BlockReader
from edgora.wire.errors import EdgoraError, NotFound
from edgora.wire.market.events import BatchClosed, FactApplied

__all__ = ["Receipts"]

_PAUSE_S = 0.2
"""The pause after a look-up, which takes two requests."""
_FAILURE_PAUSE_S = 10
_RETRY_S, _MAX_RETRY_S = 10, 3_600
"""The first and the longest time for which a batch is not looked up again. It doubles with each failure."""
_CLIENT_WAIT_S = 1.5
_MAX_BATCHES = 1_024


class Receipts:
    """The duty that looks up receipts, one at a time and the newest batch first."""

    name = "receipts"

    def __init__(self, member: Member, chain: Chain) -> None:
        self._member, self._chain = member, chain
        self._batches = member.follower.archive.batches
        self.says = "no batch was looked up yet"
        self._wanted = BoundedMap[int, asyncio.Event](_MAX_BATCHES)
        """The queue: by batch id, an event that is set after its look-up."""
        self._retries = BoundedMap[int, tuple[float, int]](_MAX_BATCHES)
        """By batch id, when its look-up last failed, and the seconds until another may follow."""
        self._has_work = asyncio.Event()
        member.follower.listen(self._observe_block)

    async def complete(self, records: Iterable[BatchRecord]) -> None:
        """Fill in missing receipts. Only the request that queues a batch, or follows its payment, waits a moment."""
        missing = {record.frozen.batch_id: record for record in records if record.fact and not record.receipt}
        recent_ms = self._member.clock.now_ms() - 1000 * _FAILURE_PAUSE_S
        awaited = [n for n, record in missing.items() if n not in self._wanted or (record.settled_ms or 0) > recent_ms]
        for batch_id in awaited:
            self._want(batch_id)
        if queued := [batch_id for batch_id in awaited if batch_id in self._wanted]:
            await wait_at_most(_CLIENT_WAIT_S, self._wanted[min(queued)].wait())
            for batch_id, record in missing.items():  # a listing has copies
                record.receipt = (self._batches.peek(batch_id) or record).receipt

    async def run(self) -> None:
        while True:
            while not self._wanted:
                self._has_work.clear()
                await self._has_work.wait()
            batch_id, pause_s = max(self._wanted), _PAUSE_S
            done = self._wanted[batch_id]
            try:
                await self._look_up(batch_id)
                self.says = f"found the transaction of batch {batch_id}"
            except EdgoraError as error:
                self.says = f"the transaction of batch {batch_id} was not found: {error.detail}"
                _, delay_s = self._retries.get(batch_id, (0, 0))
                self._retries[batch_id] = self._member.clock_s(), min(2 * delay_s or _RETRY_S, _MAX_RETRY_S)
                pause_s = _FAILURE_PAUSE_S
            finally:
                self._wanted.pop(batch_id, None)
                done.set()
            await asyncio.sleep(pause_s)

    def _observe_block(self, block: AppliedBlock) -> None:
        for item in block.events:
            if isinstance(item.event, BatchClosed):
                record = self._batches.peek(item.event.batch_id)
                if record is not None and record.receipt is None:  # a start replays blocks
                    self._want(item.event.batch_id)

    def _want(self, batch_id: int) -> None:
        retry = self._retries.get(batch_id)
        if batch_id not in self._wanted and (retry is None or sum(retry) <= self._member.clock_s()):
            self._wanted[batch_id] = asyncio.Event()
            self._has_work.set()

    async def _look_up(self, batch_id: int) -> None:
        record = self._batches.peek(batch_id)
        store = self._member.follower.store
        position = None if record is None else record.chain_position or _stored_position(store, record)
        if position is None:
            raise NotFound("the ledger's blocks of that time are no longer stored here")
        mined = await self._chain.mined_at(*position)
        if mined is None:
            raise NotFound(f"the provider has no transaction {position[1]} in block 0x{position[0].hex()}")
        if (record := self._batches.get(batch_id)) is not None:  # again, because a save may have come between
            fee = None if mined.gas_price is None else str(mined.gas_used * mined.gas_price)
            record.receipt = ChainReceipt(mined.tx_hash, mined.block_number, mined.gas_used, fee)


def _stored_position(store: BlockReader, record: BatchRecord) -> tuple[bytes, int] | None:
    """Find a payment among the stored events, by its time. Earlier releases did not archive its position."""
    settled_ms = record.settled_ms or 0

    def is_late_enough(height: int) -> bool:
        return all(item.time_ms >= settled_ms for item in store.events(height * EVENTS_PER_BLOCK - 1, 1))

    first = bisect_left(range(store.height() + 1), 1, record.frozen_height, key=is_late_enough)
    after = first * EVENTS_PER_BLOCK - 1
    while page := [item for item in store.events(after, EVENTS_PER_READ) if item.time_ms == settled_ms]:
        for item in page:
            if isinstance(event := decode_event(item.data), FactApplied) and event.fact == record.fact:
                return event.block_hash, event.tx_index
        after = page[-1].id
    return None
