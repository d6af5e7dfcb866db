"""Finds the Ethereum transaction of each batch and transfer, and keeps its receipt in the archive.

The ledger knows only the block's hash and the position in it. A new record is looked up at once, and an older one when a
client asks for it. Clients only add to a queue, so they cannot make the node ask its provider more often.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from cachetools import FIFOCache

from edgora.node.view.archive import decode_event
from edgora.node.view.archive_records import BatchRecord, ChainReceipt, TransferRecord
from edgora.node.view.follower import EVENTS_PER_READ, AppliedBlock
from edgora.node.view.member import Member, wait_at_most
from edgora.ports.chain import Chain
from edgora.ports.store import EVENTS_PER_BLOCK, BlockReader
from edgora.wire.errors import EdgoraError, NotFound
from edgora.wire.market.events import BatchClosed, FactApplied

_PAUSE_S = 0.2
"""The pause after a look-up, which takes four requests."""
_BUSY_PAUSE_S = 5
"""The same while tasks run, and nobody waits for a receipt. A look-up costs a node as much as a small task does."""
_FAILURE_PAUSE_S = 10
_RETRY_S, _MAX_RETRY_S = 10, 3_600
"""The first and the longest time for which a record is not looked up again. It doubles with each failure."""
_CLIENT_WAIT_S = 1.5
_MAX_WANTED = 1_024


class _Subject(NamedTuple):
    """A batch or a transfer. The greatest is looked up first."""

    is_batch: bool
    number: int

    def __str__(self) -> str:
        return f"{'batch' if self.is_batch else 'transfer'} {self.number}"


class Receipts:
    """The duty that looks up receipts, one at a time: batches, then transfers that were asked for, and the newest first."""

    name = "receipts"

    def __init__(self, member: Member, chain: Chain) -> None:
        self._member, self._chain = member, chain
        self._archive = member.follower.archive
        self.says = "no batch was looked up yet"
        self._wanted = FIFOCache[_Subject, asyncio.Event](_MAX_WANTED)
        """The queue: for each subject, an event that is set after its look-up."""
        self._retries = FIFOCache[_Subject, tuple[float, int]](_MAX_WANTED)
        """When a subject's look-up last failed, and the seconds until another may follow."""
        self._asked: set[_Subject] = set()
        """The transfers in the queue that a client has asked for."""
        self._last_transfer = self._archive.totals.transfers
        self._has_work = asyncio.Event()
        member.follower.listen(self._observe_block)

    async def complete(self, records: Iterable[BatchRecord]) -> None:
        """Fill in missing receipts. Only the request that queues a batch, or follows its payment, waits a moment."""
        missing = {_Subject(True, r.frozen.batch_id): r for r in records if r.fact and not r.receipt}
        recent_ms = self._member.clock.now_ms() - 1000 * _FAILURE_PAUSE_S
        awaited = [n for n, record in missing.items() if n not in self._wanted or (record.settled_ms or 0) > recent_ms]
        for batch in awaited:
            self._want(batch)
        if queued := [batch for batch in awaited if batch in self._wanted]:
            await wait_at_most(_CLIENT_WAIT_S, self._wanted[min(queued)].wait())
            for batch, record in missing.items():  # a listing has copies
                record.receipt = (self._record(batch) or record).receipt

    def want_transfers(self, numbers: Iterable[int], *, is_asked: bool = True) -> None:
        for transfer in (_Subject(False, number) for number in numbers):
            if len(self._wanted) < _MAX_WANTED // 2:  # so that no batch is pushed out
                self._want(transfer)
            if is_asked and transfer in self._wanted:
                self._asked.add(transfer)
                self._has_work.set()

    def _is_awaited(self, subject: _Subject) -> bool:
        return subject.is_batch or subject in self._asked

    async def run(self) -> None:
        while True:
            while not self._wanted:
                self._has_work.clear()
                await self._has_work.wait()
            subject, pause_s = max(self._wanted, key=lambda each: (self._is_awaited(each), each)), _PAUSE_S
            done = self._wanted[subject]
            try:
                await self._look_up(subject)
                self.says = f"found the transaction of {subject}"
            except EdgoraError as error:
                self.says = f"the transaction of {subject} was not found: {error.detail}"
                _, delay_s = self._retries.get(subject, (0, 0))
                self._retries[subject] = self._member.clock_s(), min(2 * delay_s or _RETRY_S, _MAX_RETRY_S)
                pause_s = _FAILURE_PAUSE_S
            finally:
                self._wanted.pop(subject, None)
                self._asked.discard(subject)
                done.set()
            await asyncio.sleep(pause_s)
            if self._member.market.execution.state.assigned:
                await wait_at_most(_BUSY_PAUSE_S, self._until_awaited())

    async def _until_awaited(self) -> None:
        while not any(map(self._is_awaited, self._wanted)):
            self._has_work.clear()
            await self._has_work.wait()

    def _observe_block(self, block: AppliedBlock) -> None:
        for item in block.events:
            if isinstance(item.event, BatchClosed):
                record = self._archive.batches.peek(item.event.batch_id)
                if record is not None and record.receipt is None:  # a start replays blocks
                    self._want(_Subject(True, item.event.batch_id))
        seen, self._last_transfer = self._last_transfer, self._archive.totals.transfers
        self.want_transfers(range(self._last_transfer, seen, -1), is_asked=False)

    def _want(self, subject: _Subject) -> None:
        retry = self._retries.get(subject)
        if subject not in self._wanted and (retry is None or sum(retry) <= self._member.clock_s()):
            self._wanted[subject] = asyncio.Event()
            self._has_work.set()

    def _record(self, subject: _Subject) -> BatchRecord | TransferRecord | None:
        if subject.is_batch:
            return self._archive.batches.get(subject.number)
        return self._archive.transfers.get(subject.number)

    async def _look_up(self, subject: _Subject) -> None:
        record = self._record(subject)
        position = None if record is None else record.chain_position
        if position is None and isinstance(record, BatchRecord):
            position = _stored_position(self._member.follower.store, record)
        if position is None:
            raise NotFound("the ledger's blocks of that time are no longer stored here")
        mined = await self._chain.mined_at(*position)
        if mined is None:
            raise NotFound(f"the provider has no transaction {position[1]} in block 0x{position[0].hex()}")
        call = None
        with suppress(EdgoraError):  # the receipt is of use without it
            call = await self._chain.call_of(mined)
        record = self._record(subject)  # again, because a save or a repair of the archive may have come between
        if record is not None and record.chain_position in {None, position}:
            self._archive.add_receipt(record, ChainReceipt.of(mined), call)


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
