"""A ledger that orders at once, in memory: real market, real executor, real certificates, no agreement.

`InstantLedger` makes a block as soon as something is submitted or due and keeps it in a `MemoryStore`; each node sees
it through a `FakeConsensus`, which can be told to refuse or to be away. Calls between nodes go through the ledger,
too, which can cut nodes off. It stands still while it is frozen, or while fewer than a quorum of validators run.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

from edgora.crypto.sign import SigningKey
from edgora.lab.platform_sim.idle_time import LoopClock
from edgora.lab.platform_sim.network import OpenRequests
from edgora.lab.platform_sim.seeds import Delays
from edgora.ledger.agreement.proposing import LAZY_SEAL_MS
from edgora.ledger.config import genesis_header, params_of
from edgora.ledger.effects import SnapshotImage
from edgora.ledger.execution.executor import Executor
from edgora.market.machine import Market
from edgora.ports.consensus import (
    Admission,
    CheckpointView,
    ConsensusStatus,
    EvidenceView,
    PeerHandler,
    PhaseMark,
    ViewStep,
    VoterView,
)
from edgora.ports.store import Changes, PastBlock, StoredBlock, StoredEvent
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import merkle_root
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.application import Writes
from edgora.wire.ledger.blocks import Block, Certificate, Header, Phase, SignedTx, Vote, quorum, tx_leaves
from edgora.wire.ledger.members import Handover


class MemoryStore:
    """ports.store.BlockStore in lists."""

    def __init__(self) -> None:
        self.blocks: dict[int, StoredBlock] = {}
        self.places: dict[bytes, tuple[int, int]] = {}
        self.stored_events: list[StoredEvent] = []
        self.image: SnapshotImage | None = None
        self.changed: dict[int, Changes] = {}

    def height(self) -> int:
        return max(self.blocks, default=0)

    def block(self, height: int) -> StoredBlock | None:
        return self.blocks.get(height)

    def headers(self, first: int, last: int) -> Sequence[Header]:
        return [self.blocks[h].block.header for h in range(first, min(last, self.height()) + 1) if h in self.blocks]

    def newest_heights(self, at_most: int, limit: int) -> Sequence[int]:
        return sorted((height for height in self.blocks if height <= at_most), reverse=True)[:limit]

    def certificate_from(self, height: int) -> tuple[int, Certificate] | None:
        for h in range(height, self.height() + 1):
            stored = self.blocks.get(h)
            if stored is not None and stored.certificate is not None:
                return h, stored.certificate
        return None

    def place_of(self, tx_hash: bytes) -> tuple[int, int] | None:
        return self.places.get(tx_hash)

    def height_naming(self, digest: bytes, newest: int) -> int | None:
        headers = self.headers(max(1, self.height() - newest + 1), self.height())
        return next((header.height for header in headers if digest in header.hash + header.packed()), None)

    def events(self, after: int, limit: int) -> Sequence[StoredEvent]:
        return [event for event in self.stored_events if event.id > after][:limit]

    def changes(self, height: int) -> Changes | None:
        return self.changed.get(height)

    def newest_snapshot(self, at_most: int | None = None) -> SnapshotImage | None:
        return self.image if at_most is None or (self.image and self.image.height <= at_most) else None

    def append(self, stored: StoredBlock, events: Sequence[bytes], writes: Writes | None = None) -> None:
        header = stored.block.header
        self.blocks[header.height] = stored
        if writes is not None:
            self.changed[header.height] = Changes(events, writes)
        for receipt in stored.receipts:
            if receipt.code not in (1, 2, 3, 4) or receipt.tx_hash not in self.places:
                self.places[receipt.tx_hash] = (header.height, receipt.index)
        for place, data in enumerate(events):
            self.stored_events.append(StoredEvent(header.height * 65_536 + place, header.height, header.time_ms, data))


class InstantLedger:
    """One executor for all nodes; a block for whatever is there, at once."""

    def __init__(
        self,
        genesis: Genesis,
        keys: Sequence[SigningKey],
        clock: LoopClock,
        delays: Delays,
        market: Callable[[Genesis], Market] = Market,
    ) -> None:
        self.genesis, self.keys, self.clock, self.delays = genesis, keys, clock, delays
        self.quorum = quorum(len(genesis.validators))
        self.domain = genesis.ledger_domain()
        self.market = market(genesis)
        params = params_of(genesis.consensus)
        self.executor = Executor(self.market, genesis.addresses, params, genesis.version)
        self.store = MemoryStore()
        self.head = genesis_header(genesis.id, genesis.time_ms)
        self.pending: dict[bytes, SignedTx] = {}
        self.handlers: dict[int, PeerHandler] = {}
        self.requests = OpenRequests()
        self.cut: set[int] = set()
        """Nodes whose peer calls fail."""
        self.down: dict[int, int] = {}
        """When each node was killed. They do not vote either."""
        self.compose: Callable[[list[SignedTx], list[bytes]], tuple[list[SignedTx], list[bytes]]] = lambda *due: due
        """Gets the transactions that are due and their hashes, and returns those of the next block."""
        self.listeners: list[Callable[[Sequence[Any]], None]] = []
        """Each is called with the events of every block, before any node sees it."""
        self.frozen = False
        """Nothing is ordered while this is set; submissions wait in the pool."""
        self.changed = asyncio.Event()
        self._due = False
        self._wake: asyncio.TimerHandle | None = None
        self._seal: asyncio.TimerHandle | None = None

    def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        if self.store.place_of(tx_hash) is not None or tx.tx.seq < self.executor.next_seq((tx.tx.sender, tx.tx.lane)):
            return Admission(False, "DUPLICATE")
        if not self.executor.knows(tx.tx.sender):
            return Admission(False, "UNKNOWN_SENDER")
        if tx.tx.seq > self.executor.next_seq((tx.tx.sender, tx.tx.lane)) + 64:
            return Admission(False, "LANE_GAP")
        self.pending[tx_hash] = tx
        self._schedule()
        return Admission(True)

    def _schedule(self) -> None:
        if not self._due and not self.stands_still:
            self._due = True
            loop, delay_s = asyncio.get_running_loop(), self.delays.next_s("block")
            if delay_s:
                loop.call_later(delay_s, self._block)
            else:
                loop.call_soon(self._block)

    @property
    def stands_still(self) -> bool:
        return self.frozen or self.lacks_quorum

    @property
    def lacks_quorum(self) -> bool:
        return sum(i not in self.down for i in range(len(self.genesis.validators))) < self.quorum

    def rejoin(self, index: int) -> None:
        if index in self.down:
            del self.down[index]
            self._schedule()

    def silent_ms(self, index: int) -> int:
        """How long ago the others have heard of a node. One that restarts at once is not missed."""
        if index in self.down:
            return self.clock.now_ms() - self.down[index]
        return 60_000 if index in self.cut else 5

    def reaches(self, index: int) -> bool:
        return index not in self.cut and index not in self.down

    def thaw(self) -> None:
        self.frozen = False
        self._schedule()

    def _block(self) -> None:
        self._due = False
        txs: list[tuple[bytes, SignedTx]] = []
        ahead: dict[tuple[bytes, int], int] = {}
        for name, signed in sorted(self.pending.items(), key=lambda item: (item[1].tx.lane, item[1].tx.seq)):
            lane = (signed.tx.sender, signed.tx.lane)
            due = ahead.get(lane, self.executor.next_seq(lane))
            if signed.tx.seq == due:
                txs.append((name, signed))
                ahead[lane] = due + 1
            elif signed.tx.seq < due:
                del self.pending[name]
        for name, _ in txs:
            del self.pending[name]
        self.make(*self.compose([signed for _, signed in txs], [name for name, _ in txs]))

    def next_header(self, txs: Sequence[SignedTx], hashes: Sequence[bytes]) -> Header:
        parent, height = self.head, self.head.height + 1
        named = self.executor.receipts_between(parent.exec_height, height - 1)
        root = self.executor.root_after(height - 1)
        assert named is not None
        assert root is not None
        return Header(
            self.executor.members.epoch,
            height,
            parent.hash,
            merkle_root(tx_leaves(txs, hashes)),
            len(txs),
            height - 1,
            root,
            named[0],
            named[1],
            bytes(32),
            max(parent.time_ms + 1, self.clock.now_ms()),
            self.keys[0].address,
        )

    def make(self, txs: Sequence[SignedTx], hashes: Sequence[bytes]) -> None:
        """The next block: built, executed, certified and stored."""
        header = self.next_header(txs, hashes)
        result = self.executor.execute(header, header.hash, txs, hashes)
        vote = Vote(Phase.COMMIT, header.epoch, 0, header.height, header.hash)
        signatures = tuple(key.sign(vote.digest(self.domain)) for key in self.keys[: self.quorum])
        stored = StoredBlock(
            Block(header, tuple(txs)),
            Certificate(vote, 2**self.quorum - 1, signatures),
            result.receipts,
            result.state_root,
        )
        self.store.append(stored, [encode(event) for event in result.events], result.writes)
        self.head = header
        for listener in self.listeners:
            listener(result.events)
        self.changed.set()
        self.changed = asyncio.Event()
        self._cancel_timers()
        if result.substantial:  # a seal: the results need a header
            is_urgent = self.market.is_seal_urgent(result.events, len(txs))
            self._seal = asyncio.get_running_loop().call_later(
                0.002 if is_urgent else LAZY_SEAL_MS / 1000, self._schedule
            )
        wake = self.market.wake_at()
        self._wake = self.clock.call_at(wake, self._schedule) if wake else None

    def stop(self) -> None:
        self.frozen = True
        self._cancel_timers()

    def _cancel_timers(self) -> None:
        for timer in (self._wake, self._seal):
            if timer is not None:
                timer.cancel()


class FakeConsensus:
    """ports.consensus.Consensus of one node of an InstantLedger."""

    def __init__(self, ledger: InstantLedger, index: int) -> None:
        self._ledger, self._index = ledger, index
        self.refuse: str | None = None
        """Admission's reason for whatever is submitted here, while set."""
        self.away = False
        self.steps: tuple[ViewStep, ...] = ()
        self.checkpoints: tuple[CheckpointView, ...] = ()
        self.evidence: tuple[EvidenceView, ...] = ()

    async def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        if self._index in self._ledger.down:
            raise Unavailable("the consensus process is away")
        return self._ledger.submit(tx, tx_hash) if self.refuse is None else Admission(False, self.refuse)

    async def status(self) -> ConsensusStatus:
        if self.away:
            raise Unavailable("the consensus process is away")
        ledger, height = self._ledger, self._ledger.head.height
        voters = tuple(
            VoterView(i, address, ledger.reaches(i), ledger.silent_ms(i), height, 0, False)
            for i, address in enumerate(ledger.genesis.addresses)
        )
        waiting = "NO_QUORUM" if ledger.lacks_quorum else "PREPARING" if ledger.frozen else "IDLE"
        return ConsensusStatus(
            0,
            0,
            True,
            0,
            self._index,
            len(voters),
            ledger.quorum,
            height,
            ledger.head.hash,
            height,
            ledger.head.time_ms,
            0,
            len(ledger.pending),
            waiting,
            7,
            height + 1,
            2,
            1_000,
            0,
            None,
            voters,
            self.steps,
            self.checkpoints,
            self.evidence,
            linked=tuple(filter(ledger.reaches, ledger.handlers)),
        )

    async def phases(self, first: int, last: int) -> Sequence[PhaseMark]:  # noqa: ARG002
        """Nobody votes here."""
        return ()

    async def handover(self, epoch: int) -> Handover | None:  # noqa: ARG002
        """No block is skipped here, so the store has every handover."""
        return None

    async def store_history(self, blocks: Sequence[PastBlock]) -> None:
        """All nodes share one store, so none lacks what another has."""

    async def heights(self) -> AsyncIterator[int]:
        seen = -1
        while True:
            changed = self._ledger.changed
            if self._ledger.head.height > seen:
                seen = self._ledger.head.height
                yield seen
            else:
                await changed.wait()

    async def call(self, server: int, request: bytes, timeout_ms: int) -> bytes:
        ledger = self._ledger
        await ledger.delays.wait("call", self._index, server)
        handler = ledger.handlers.get(server)
        if handler is None or not ledger.reaches(server) or not ledger.reaches(self._index):
            raise Unavailable(f"server {server} is not reached")
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                return await ledger.requests.serve(server, handler(self._index, request))
        except OSError:  # a timeout, a broken link, or the other's disk, whose error no real link would carry
            raise Unavailable(f"server {server} did not answer") from None

    def serve(self, handler: PeerHandler) -> None:
        self._ledger.handlers[self._index] = handler

    async def close(self) -> None:
        pass
