"""The ledger state in a node's API process. It follows the blocks that the node's consensus process stores (ledger.md 1, 8).

Rule 1: the follower applies, in block order, the state writes that the consensus process stored with each block. If a
        block's writes are no longer stored, the follower executes the block. If the state roots of the two halves
        differ, this machine is faulty and the node stops.
Rule 2: listeners are called once per block, after the block is applied. They must not block. Code that waits for
        specific events uses `Follower.wakeup_on`, so that other blocks do not wake it.
Rule 3: a block is applied without yielding to the event loop, so readers need no lock.
Rule 4: a header commits to the execution results of an earlier block, the one at its `exec_height`.

A follower starts from a recent snapshot. The archive, which keeps the records of tasks, rounds and batches, covers
the history before the snapshot; events that it lacks are read from the block store. After a state transfer, the
follower restarts from the newest snapshot, and the duty `history` fetches the skipped blocks later.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, groupby
from typing import NamedTuple, cast

from cachetools import FIFOCache
from msgspec.structs import replace

from edgora.ledger.config import params_of
from edgora.ledger.effects import SnapshotImage
from edgora.ledger.execution.mirror import MirrorExecutor
from edgora.ledger.execution.state_tree import FrozenState
from edgora.market.machine import Market
from edgora.market.model.records import Server
from edgora.market.obstacles import with_causes
from edgora.node.view.archive import Archive, ArchivedEvent, decode_event
from edgora.node.view.archive_records import TaskRecord
from edgora.node.view.gap_repair import note_gap
from edgora.node.view.recent_blocks import RecentBlocks
from edgora.ports.archive_store import ArchiveStore
from edgora.ports.consensus import Consensus
from edgora.ports.store import EVENTS_PER_BLOCK, BlockReader, StoredBlock, StoredEvent
from edgora.wire.chain.settlement import payload_hash
from edgora.wire.codes import NOT_EXECUTED
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Broken, Unavailable, Unknown
from edgora.wire.ledger.application import LEDGER_KEY_PREFIX, Outcome
from edgora.wire.ledger.blocks import Certificate, Header, Kind, OrderedTx, Receipt
from edgora.wire.ledger.members import Handover
from edgora.wire.market.events import BatchCertified, BatchFrozen, Event, ResultFiled, RoundClosed, TaskOpened
from edgora.wire.versions import WORKING_VERSION

_log = logging.getLogger("edgora.follower")
EVENTS_PER_READ = 1_024
CHUNK_BLOCKS = 32
"""The number of blocks applied before the follower yields to the event loop."""
READER_WAIT_S = 0.5
BLOCK_WAIT_S = 0.025
"""How long a node waits for a block that comes anyway, before it asks for one."""
KEPT_STATES = 24
"""The number of past states kept for certified reads. A header never refers to a state more blocks back than this."""
COMPARE_EVERY = 32
"""The state root is computed and compared with the stored root every this many blocks, and on each certified read."""


class AppliedBlock(NamedTuple):
    """A block that the follower has just applied."""

    stored: StoredBlock
    events: Sequence[ArchivedEvent]


SignedHeaders = tuple[tuple[Header, ...], Certificate]
"""Consecutive headers, and the commit certificate of the last one."""


class CertifiedState(NamedTuple):
    """A state that a quorum has signed. `headers[0]` contains its root, and `certificate` covers the last header."""

    height: int
    state: FrozenState
    headers: tuple[Header, ...]
    certificate: Certificate


class Follower:
    """State, archive and receipts of one node's API process."""

    def __init__(self, genesis: Genesis, store: BlockReader, archive_store: ArchiveStore) -> None:
        self._genesis, self.store = genesis, RecentBlocks(store)
        self.market = Market.from_genesis(genesis)
        self._params = params_of(genesis.consensus)
        self.executor = MirrorExecutor(self.market, genesis.addresses, self._params, genesis.version)
        self.archive = Archive(archive_store)
        self.header_time_ms = genesis.time_ms
        self.state_root: bytes = self.executor.state_root
        """The state root after the last applied block, as the consensus process stored it."""
        self.restored = 0
        """The number of restarts from a snapshot after a state transfer."""
        self._listeners: list[Callable[[AppliedBlock], None]] = []
        self._receipt_waiters: dict[bytes, list[asyncio.Future[Receipt]]] = {}
        self._kept_states = FIFOCache[int, FrozenState](KEPT_STATES)
        self._height_changed = asyncio.Event()
        self._wakeups: dict[type[Event], list[tuple[Callable[[Event], bool], asyncio.Event]]] = {}
        self.certified_height = 0
        """The height up to which execution results are covered by a header that a quorum has signed."""
        self.ask_for_block: Callable[[], Awaitable[object]] = self.wait_for_block
        """Makes the ledger produce a block, and waits for one."""
        self._news_height = 0
        """The last block with more than NOOPs. A reader gets no block for a later one, or each would lead to the next."""
        if (snapshot := self._starting_snapshot()) is not None:
            self._restore_snapshot(snapshot)

    @property
    def height(self) -> int:
        """The height of the last applied block. All reads are as of this height."""
        return self.executor.height

    @property
    def rules_version(self) -> int:
        """The version of the rules under which the last block was applied, and so under which `predict` works."""
        return self.executor.upgrades.version_at(self.height)

    @property
    def has_working_rules(self) -> bool:
        return self.rules_version >= WORKING_VERSION

    def next_seq(self, sender: bytes, lane: int) -> int:
        return self.executor.next_seq((sender, lane))

    def predict(self, tx: OrderedTx, now_ms: int) -> Outcome:
        """Predict the outcome of executing `tx` now.

        The caller supplies `now_ms`, because ledger time does not advance while the ledger is idle.
        """
        execution = self.market.execution
        ledger_ms = execution.now_ms
        execution.now_ms = max(ledger_ms, now_ms)
        try:
            return self.market.precheck(tx)
        finally:
            execution.now_ms = ledger_ms

    def proven_heights(self, task: TaskRecord) -> set[int]:
        """Return the blocks that hold the transactions of a task's proof: its TASK, its result and its confirmations."""
        receipts = (self.receipt(tx) for tx in (task.tx_hash, *task.confirming_txs) if tx is not None)
        return {task.filed_height, *(receipt.height for receipt in receipts if receipt is not None)}

    def lanes_of(self, sender: bytes) -> list[tuple[int, int]]:
        """Return (lane, next sequence number) for each lane of a sender."""
        return [(lane, self.next_seq(sender, lane)) for _, lane in self.executor.lanes(sender)]

    def chain_seen(self, now_ms: int) -> bool:
        """Return whether a quorum has reported a recent Ethereum chain head, by the local time (contracts.md 9)."""
        seen_ms = self.market.chain_seen_ms()
        return seen_ms > 0 and max(now_ms, self.header_time_ms) - seen_ms <= self._genesis.market.margin_ms // 2

    def is_live(self, server: Server, now_ms: int) -> bool:
        """Return whether a server can get new work, judged by the local time because an idle ledger's time stops."""
        advert = server.advert
        return self.market.is_live(server) and advert is not None and advert.until_ms > now_ms

    def listen(self, listener: Callable[[AppliedBlock], None]) -> None:
        self._listeners.append(listener)

    def wakeup_on(self, *kinds: type[Event], concerns: Callable[[Event], bool] = lambda _: True) -> asyncio.Event:
        """Return an asyncio event that is set by each matching ledger event, and by each state transfer.

        A ledger event matches if its type is one of `kinds` and `concerns` returns True. The caller clears the result.
        """
        wakeup = asyncio.Event()
        for kind in kinds:
            self._wakeups.setdefault(kind, []).append((concerns, wakeup))
        return wakeup

    # ---- following

    def _starting_snapshot(self) -> SnapshotImage | None:
        """Return the newest snapshot, or the one before it if the newest certified state lies between the two.

        Only a later block certifies a snapshot's state, and a ledger that has lost its quorum makes none.
        """
        if (newest := self.store.newest_snapshot()) is None:
            return None
        headers = self.store.headers(newest.height, newest.height + KEPT_STATES)
        certified = [header.exec_height for header in headers if self.store.certificate_from(header.height)]
        if not certified or certified[-1] >= newest.height:
            return newest
        older = self.store.newest_snapshot(certified[-1])
        is_near = newest.height - (older.height if older else 0) <= self._params.checkpoint_interval
        return older if is_near else newest

    def _restore_snapshot(self, snapshot: SnapshotImage) -> None:
        """Restore the state from a snapshot, and bring the archive up to its height."""
        height = snapshot.header.height
        self.market = Market.from_genesis(self._genesis)
        self.executor = MirrorExecutor(self.market, self._genesis.addresses, self._params, self._genesis.version)
        self.executor.restore(snapshot.header, dict(snapshot.state), snapshot.state_root)
        self.market.execution.version = self.executor.upgrades.version_at(
            height + 1
        )  # `market.duties` needs it at once
        self.header_time_ms, self.certified_height = snapshot.header.time_ms, snapshot.header.exec_height
        if self.archive.height < height:
            if self._has_skipped(height):
                note_gap(self.archive, height)
            self._archive_stored_events(height)
            self.archive.adopt(self.market)
            self._archive_open_batch()
            self.archive.advance_to(height)
        self._kept_states.clear()
        self._kept_states[height] = self.executor.freeze()
        self.state_root = snapshot.state_root
        for _, wakeup in chain.from_iterable(self._wakeups.values()):
            wakeup.set()
        _log.info("following from a snapshot", extra={"height": height})

    def _has_skipped(self, height: int) -> bool:
        """Whether the store lacks a block between the archive's height and this one."""
        count = height - self.archive.height
        heights = self.store.newest_heights(height, count)
        return len(heights) < count or heights[-1] <= self.archive.height

    async def run(self, consensus: Consensus) -> None:
        """Apply blocks as they are stored, until cancelled. Raises Broken if the state roots of the halves differ."""
        async for height in consensus.heights():
            while self.height < height and self.catch_up(min(CHUNK_BLOCKS, height - self.height)):  # noqa: ASYNC110 - yields to other tasks between chunks
                await asyncio.sleep(0)

    def catch_up(self, limit: int | None = None) -> int:
        """Apply at most `limit` stored blocks. Return the number applied."""
        applied, start_height = 0, self.height
        while limit is None or applied < limit:
            stored = self.store.block(self.height + 1)
            if stored is None:  # either nothing new is stored, or a state transfer skipped this block
                snapshot = self.store.newest_snapshot() if self.store.height() > self.height else None
                if snapshot is None or snapshot.header.height <= self.height:
                    break
                self.restored += 1
                self._restore_snapshot(snapshot)
                continue
            self._apply(stored)
            applied += 1
        if self.height > start_height:  # not `applied`: a snapshot alone can raise the height
            self.wake_waiters()
        return applied

    def wake_waiters(self) -> None:
        """End every `wait_for_block`."""
        self._height_changed.set()
        self._height_changed = asyncio.Event()

    def _apply(self, stored: StoredBlock) -> None:
        header = stored.block.header
        raw_events = self._advance_state(stored)
        self.executor.forget_below(header.exec_height)
        self.header_time_ms, self.state_root = header.time_ms, stored.state_root
        self.store.remember(stored)
        if stored.certificate is not None:
            self.certified_height = header.exec_height
        if raw_events or any(signed.tx.kind != Kind.NOOP for signed in stored.block.txs):
            self._news_height = header.height
        first_id = header.height * EVENTS_PER_BLOCK
        events = [
            ArchivedEvent(first_id + index, header.height, header.time_ms, event)
            for index, event in enumerate(raw_events)
        ]
        if header.height > self.archive.height:  # the archive may be ahead of the starting snapshot
            for item in events:
                self.archive.fold_event(self._with_causes(item))
            self.archive.fold_block(stored)
            if any(isinstance(item.event, BatchFrozen) for item in events):
                self._archive_open_batch()
            self.archive.advance_to(header.height, is_checkpoint=header.height % self._params.checkpoint_interval == 0)
        for receipt in stored.receipts:
            self._resolve_waiters(receipt)
        if header.height % COMPARE_EVERY == 0:
            with suppress(Unavailable):
                self.certified_state()  # called only because it compares the state roots
        applied = AppliedBlock(stored, events)
        for listener in self._listeners:
            listener(applied)
        for item in events:
            for concerns, wakeup in self._wakeups.get(type(item.event), ()):
                if concerns(item.event):
                    wakeup.set()

    def _advance_state(self, stored: StoredBlock) -> Sequence[Event]:
        """Advance the state by one block. Return the block's events."""
        header = stored.block.header
        changes = self.store.changes(header.height)
        if changes is None:  # the block's writes are no longer stored (rule 1)
            hashes = [receipt.tx_hash for receipt in stored.receipts]
            result = self.executor.execute(header, header.hash, stored.block.txs, hashes)
            self._keep_state(stored)
            return cast("Sequence[Event]", result.events)
        context = self.executor.adopt_block(header, header.hash, changes.writes, stored.state_root)
        market_writes = {key: value for key, value in changes.writes.items() if not key.startswith(LEDGER_KEY_PREFIX)}
        self.market.follow(context, market_writes)
        return [decode_event(data) for data in changes.events]

    def _with_causes(self, item: ArchivedEvent) -> ArchivedEvent:
        """Say why servers did not get a round's tasks, which only the state of this moment can tell."""
        if isinstance(closed := item.event, RoundClosed) and (record := self.archive.rounds.get(closed.round)):
            return replace(item, event=with_causes(self.market.execution, record.instance, closed))
        return item

    def _archive_open_batch(self) -> None:
        """Archive the payload and leaves of the batch being settled, because the state drops them afterwards."""
        batch = self.market.batch()
        record = None if batch is None else self.archive.batches.get(batch.record.id)
        if batch is not None and record is not None and record.frozen.batch_hash == batch.record.hash:
            record.payload, record.payload_hash = batch.record.payload, payload_hash(batch.record.payload)
            record.tasks, record.leaves = list(batch.record.lines), batch.leaves

    def _archive_stored_events(self, height: int) -> None:
        """Read the stored events of the blocks up to a height into the archive."""
        for block_height, events in groupby(self._events_upto(height), key=lambda item: item.height):
            folded = self.archive.fold_events(list(events))
            # These events lack the hash of their transaction, so the block is read too.
            if any(isinstance(item.event, (TaskOpened, ResultFiled, BatchCertified)) for item in folded):
                stored = self.store.block(block_height)
                if stored is not None:
                    self.archive.fold_block(stored)
            self.archive.advance_to(block_height)

    def _events_upto(self, height: int) -> Iterator[StoredEvent]:
        """Yield the stored events up to `height` that the archive has not yet applied."""
        after = self.archive.last_event
        while page := self.store.events(after, EVENTS_PER_READ):
            for item in page:
                if item.height > height:
                    return
                yield item
            after = page[-1].id

    # ---- receipts

    def _resolve_waiters(self, receipt: Receipt) -> None:
        """Pass a receipt to the `wait_receipt` calls that wait for it."""
        waiters = self._receipt_waiters.pop(receipt.tx_hash, ())
        if waiters and receipt.code in NOT_EXECUTED:
            receipt = self.receipt(receipt.tx_hash) or receipt  # prefer the receipt of an earlier execution
        for future in waiters:
            if not future.done():
                future.set_result(receipt)

    def receipt(self, tx_hash: bytes) -> Receipt | None:
        """Return the receipt of a transaction, or None if no applied block has executed it."""
        if (location := self.locate_tx(tx_hash)) is None:
            return None
        stored, index = location
        return stored.receipts[index]

    def locate_tx(self, tx_hash: bytes) -> tuple[StoredBlock, int] | None:
        """Return the block that executed a transaction and the transaction's index in it, or None."""
        if (position := self.store.place_of(tx_hash)) is None:
            return None
        height, index = position
        stored = self.store.block(height) if height <= self.height else None
        return None if stored is None else (stored, index)

    async def wait_receipt(self, tx_hash: bytes, timeout_ms: int) -> Receipt:
        """Wait for the receipt of a transaction and return it. Raises Unknown on timeout."""
        if (receipt := self.receipt(tx_hash)) is not None:
            return receipt
        future: asyncio.Future[Receipt] = asyncio.get_running_loop().create_future()
        waiters = self._receipt_waiters.setdefault(tx_hash, [])
        waiters.append(future)
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                return await future
        except TimeoutError:
            raise Unknown(
                f"no receipt within {timeout_ms} ms; the transaction may still be executed",
                fix="send the identical bytes again, here or to another node",
            ) from None
        finally:
            if future in waiters:
                waiters.remove(future)
            if not waiters:
                self._receipt_waiters.pop(tx_hash, None)

    async def reach(self, height: int, timeout_ms: int) -> None:
        """Wait until the block at `height` is applied. Raises Unknown on timeout."""
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                while self.height < height:
                    await self.wait_for_block()
        except TimeoutError:
            raise Unknown(f"height {height} was not reached in {timeout_ms} ms", fix="try again") from None

    async def wait_for_block(self) -> None:
        """Wait until at least one more block is applied, or the node stops."""
        await self._height_changed.wait()

    # ---- what a quorum has signed

    async def wait_certified(self, height: int) -> None:
        """Wait until the results of this block are certified. Ask for a block if none comes soon."""
        while self.certified_height < height:
            try:
                async with asyncio.timeout(BLOCK_WAIT_S):
                    await self.wait_for_block()
            except TimeoutError:
                await self.ask_for_block()

    async def try_certify(self, height: int) -> None:
        """Have the results of this block certified for a reader, who gets an older answer if that takes long."""
        with suppress(TimeoutError, Unavailable):
            async with asyncio.timeout(READER_WAIT_S):
                await self.wait_certified(min(height, self._news_height))

    def signed_headers_from(self, height: int) -> SignedHeaders | None:
        """Return the headers from `height` up to the next one with a commit certificate, and that certificate.

        Return None if there is no such certificate yet, or if a header is not stored here.
        """
        if (certified := self.store.certificate_from(height)) is None:
            return None
        last_height, certificate = certified
        headers = tuple(self.store.headers(height, last_height))
        return (headers, certificate) if len(headers) == last_height - height + 1 else None

    def handover(self, epoch: int) -> Handover | None:
        """Return the handover that ends `epoch` and proves the validators of the next epoch.

        Return None if the epoch has not ended, or if the proof is not stored here.
        """
        term = self.executor.members.terms.get(epoch + 1)
        if term is None or (signed := self.signed_headers_from(term.first_height - 1)) is None:
            return None
        headers, certificate = signed
        if len(headers) > 1:  # the epoch's last header needs its own certificate
            return None
        return Handover(headers[0], certificate, term.members)

    def certified_by(self, height: int) -> SignedHeaders | None:
        """Return the headers and the certificate that prove the execution results of `height`, or None.

        The first header is the one that commits to those results.
        """
        later_headers = self.store.headers(height + 1, height + KEPT_STATES)
        covering = next((header for header in later_headers if header.exec_height >= height), None)
        return None if covering is None else self.signed_headers_from(covering.height)

    def certified_state(self) -> CertifiedState:
        """Return the newest state whose root has a commit certificate. Raises Unavailable shortly after a start."""
        for header in reversed(self.store.headers(max(1, self.height - KEPT_STATES), self.height)):
            if (signed := self.signed_headers_from(header.height)) is None:
                continue
            stored = self.store.block(header.exec_height)
            newest_kept = max(self._kept_states, default=0)
            if stored is not None and header.exec_height > newest_kept:
                self._keep_state(stored)
            state = self._kept_states.get(header.exec_height)
            if state is not None and state.root == header.state_root:
                return CertifiedState(header.exec_height, state, *signed)
        raise Unavailable("no certified state is at hand since this node's start", fix="try again in a second")

    def _keep_state(self, stored: StoredBlock) -> None:
        """Keep the state after this block for certified reads. Raises Broken if its root is not the stored root."""
        height = stored.block.header.height
        state = self._kept_states[height] = self.executor.state_after(height)
        if state.root != stored.state_root:
            raise Broken(
                f"height {height}: this process's state root {state.root.hex()} is not the stored one "
                f"{stored.state_root.hex()}; stop the node and keep its data for inspection"
            )

    def value(self, key: bytes) -> bytes | None:
        """Return the value of a state key after the last applied block."""
        return self.executor.value(key)
