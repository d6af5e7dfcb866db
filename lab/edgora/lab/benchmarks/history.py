"""`edgora bench history`: how one node's CPU time, memory and disk use change as tasks accumulate.

One process writes the ledger of a whole consortium. It signs for all servers and users, and time advances only in the
block headers, so 100,000 tasks take minutes. Each block passes through a node's real components: the executor, the
block store, and the follower with its archive. A snapshot is taken at each checkpoint. There is no network, and no WASM
module runs.

A node's consensus process executes and stores blocks; its API process follows them. A `Seller` is a simulated server.
"""

import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import islice
from pathlib import Path
from typing import Annotated

import msgspec
import psutil
from rich.console import Console

from edgora.adapters.disk.archive_db import ArchiveDb
from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.crypto.sign import SigningKey
from edgora.lab.machine import Machine
from edgora.lab.protocol_sim.market.actors import Consortium, DevChain, Seller
from edgora.ledger.config import genesis_header, params_of
from edgora.ledger.effects import SnapshotImage
from edgora.ledger.execution.executor import Executor
from edgora.market import duties
from edgora.market.machine import Market
from edgora.node.host.gc_tuning import short_gc_pauses
from edgora.node.view.follower import Follower
from edgora.node.view.search import search
from edgora.ports.store import HISTORY_BYTES, StoredBlock
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import merkle_root
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import (
    Block,
    Certificate,
    Header,
    Kind,
    Phase,
    SignedTx,
    Tx,
    Vote,
    quorum,
    tx_hash,
    tx_leaves,
)
from edgora.wire.market.events import TaskOpened, TaskSettled
from edgora.wire.market.transactions import ChainFact, Head

_UES = 64
"""The number of UEs. Each submits a task in every second block."""
_BLOCK_MS = 400
"""The ledger time between blocks."""
_WINDOW_TASKS = 1_000
"""The number of tasks over which each cost is averaged."""
_QUERIES = 200
"""How often each kind of query is timed."""
_DEPOSIT_WEI = 10**20


class NodeCosts(msgspec.Struct, kw_only=True):
    """A node's costs after `tasks` settled tasks. All times are CPU milliseconds."""

    tasks: int
    execute_ms: Annotated[float, "to execute a task, processor ms"]
    """Executing one task's transactions in the consensus process."""
    store_ms: Annotated[float, "to store it"]
    """Writing one task's transactions to the block store."""
    follow_ms: Annotated[float, "to follow it in the API process"]
    snapshot_ms: Annotated[float, "to store a snapshot of the state"]
    find_ms: Annotated[float, "to find an old task"]
    """Looking up one old task by its id."""
    list_ms: Annotated[float, "to list the newest 50"]
    start_ms: Annotated[float, "to follow again after a restart"]
    memory_mib: Annotated[int, "memory of both processes, MiB"]
    """The resident memory of this process, which holds both halves."""
    disk_mib: Annotated[float, "disk, MiB"]
    search_ms: Annotated[float, "to search for an old task"] = 0.0
    """One search of the board for an old task."""
    filter_ms: Annotated[float, "to filter all tasks in vain"] = 0.0
    """The slowest list of tasks: one whose filter has no index, and fits none."""


class HistoryResult(msgspec.Struct, kw_only=True):
    machine: Machine
    costs: list[NodeCosts]


class LedgerWriter:
    """Writes a ledger block by block. Each block holds the transactions that servers and users are due to send."""

    def __init__(self, folder: Path, history_bytes: int = HISTORY_BYTES) -> None:
        self.folder, self._history_bytes = folder, history_bytes
        self.consortium = Consortium("history", time_ms=1_700_000_000_000)
        self.genesis = self.consortium.genesis
        self.market = Market.from_genesis(self.genesis)
        self.params = params_of(self.genesis.consensus)
        self.executor = Executor(self.market, self.genesis.addresses, self.params, self.genesis.version)
        self.store = SqliteStore(folder / "blocks.sqlite", self.genesis.id, history_bytes)
        self.follower = self.open_follower()
        self.chain = DevChain(self.consortium)
        self.chain.register_all()
        self.ues = [self.consortium.ue(number) for number in range(_UES)]
        for ue in self.ues:
            self.chain.deposit(ue.address, _DEPOSIT_WEI)
        self.last_header = genesis_header(self.genesis.id, self.genesis.time_ms)
        self.offer_ids: list[bytes] = []
        """The offer ids of all tasks so far, oldest first."""
        self.settled_tasks = 0
        self.spent_ms = defaultdict[str, float](float)
        """CPU milliseconds by kind of work."""
        self.counts = Counter[str]()
        """The numbers of "transactions" and "snapshots" that those milliseconds were spent on."""
        self._facts_reported = 0
        """The number of chain facts (events of the contract), from the first on, that every validator has reported."""
        self._next_seq = Counter[tuple[bytes, int]]()
        """The next sequence number, by sender and lane."""

    def open_follower(self) -> Follower:
        """Start one as a node does."""
        follower = Follower(self.genesis, self.store, ArchiveDb(self.folder / "archive.sqlite", self._history_bytes))
        follower.catch_up()
        return follower

    def close(self) -> None:
        self.follower.archive.close()
        self.store.close()

    def reset_totals(self) -> None:
        self.spent_ms.clear()
        self.counts.clear()

    def write_block(self) -> None:
        """Build the next block, then execute, store and follow it."""
        now_ms = self.last_header.time_ms + _BLOCK_MS
        self._write(now_ms, self._due_txs(now_ms))

    def idle(self, duration_ms: int) -> None:
        """Let time pass without new tasks. Then write what the servers are due to send, and the block that seals it."""
        now_ms = self.last_header.time_ms + duration_ms
        self._write(now_ms, self._due_txs(now_ms, is_idle=True))
        self._write(now_ms + 1, iter(()))

    def _write(self, now_ms: int, due: Iterator[SignedTx]) -> None:
        txs = tuple(islice(due, self.params.block_txs))
        hashes = [tx_hash(signed.tx, self.consortium.ledger_domain) for signed in txs]
        header = self._header(txs, hashes, now_ms)
        with self.timed("execute"):
            result = self.executor.execute(header, header.hash, txs, hashes)
        self.executor.forget_below(header.exec_height)
        block = StoredBlock(Block(header, txs), self._certificate(header), result.receipts, result.state_root)
        with self.timed("store"):
            self.store.append(block, [encode(event) for event in result.events], result.writes)
        with self.timed("follow"):
            self.follower.catch_up()
        self.last_header = header
        self.counts["transactions"] += len(txs)
        self.offer_ids += [event.offer_id for event in result.events if isinstance(event, TaskOpened)]
        self.settled_tasks += sum(isinstance(event, TaskSettled) for event in result.events)
        if header.height % self.params.checkpoint_interval == 0:
            self.take_snapshot()

    def take_snapshot(self) -> None:
        with self.timed("snapshot"):
            frozen = self.executor.freeze()
            self.store.save_snapshot(SnapshotImage(self.last_header, frozen.root, frozen.merged()))
        self.counts["snapshots"] += 1

    @contextmanager
    def timed(self, kind: str) -> Iterator[None]:
        """Add the CPU milliseconds of the `with` block to `spent_ms[kind]`."""
        began = time.process_time()
        yield
        self.spent_ms[kind] += 1000 * (time.process_time() - began)

    def _header(self, txs: tuple[SignedTx, ...], hashes: Sequence[bytes], now_ms: int) -> Header:
        parent = self.last_header
        executed = self.executor.height
        receipts = self.executor.receipts_between(parent.exec_height, executed)
        root = self.executor.root_after(executed)
        assert receipts is not None
        assert root is not None
        receipt_root, receipt_count = receipts
        return Header(
            epoch=0,
            height=parent.height + 1,
            parent=parent.hash,
            tx_root=merkle_root(tx_leaves(txs, hashes)),
            tx_count=len(txs),
            exec_height=executed,
            state_root=root,
            receipt_root=receipt_root,
            receipt_count=receipt_count,
            next_epoch=bytes(32),
            time_ms=now_ms,
            proposer=self.genesis.addresses[0],
        )

    def _certificate(self, header: Header) -> Certificate:
        vote = Vote(Phase.COMMIT, epoch=0, view=0, height=header.height, block_hash=header.hash)
        signers = quorum(len(self.consortium.keys))
        digest = vote.digest(self.consortium.ledger_domain)
        bitmap = 2**signers - 1  # the first validators sign
        return Certificate(vote, bitmap, tuple(key.sign(digest) for key in self.consortium.keys[:signers]))

    # ---- the transactions of servers and users

    def _due_txs(self, now_ms: int, *, is_idle: bool = False) -> Iterator[SignedTx]:
        market, chain = self.market, self.chain
        while self._facts_reported < len(chain.facts) and self._is_reported(chain.facts[self._facts_reported]):
            self._facts_reported += 1
        duty = duties.settlement_duty(market)
        if duty is not None and not duty.certify:  # the batch is already certified, so pay it on the chain
            batch = duty.record
            chain.settle(batch.id, batch.task_root, batch.payload, now_ms // 1000)
        for seller in self.consortium.sellers:
            for fact in chain.facts[self._facts_reported :]:
                if not market.has_fact(fact, seller.id):
                    yield self._signed(seller.key, Kind.CHAIN_FACT, fact)
            yield from self._server_txs(seller, now_ms, posted_ms=0 if is_idle else now_ms)
            if duty is not None and duty.certify:
                yield self._signed(seller.key, Kind.SETTLEMENT, duty.payload)
        for index, ue in enumerate([] if is_idle else self.ues):
            has_turn = index % 2 == self.last_header.height % 2
            source = index % len(self.consortium.sellers)
            if has_turn and market.account(ue.address) and self._has_advert(source):
                offer = ue.offer(deadline_ms=now_ms + 30_000, source=source)
                yield self._signed(ue.key, Kind.TASK, ue.task(offer, ue.voucher_for(market, offer)))

    def _is_reported(self, fact: ChainFact) -> bool:
        """Return whether every validator has reported `fact`."""
        return all(self.market.has_fact(fact, seller.id) for seller in self.consortium.sellers)

    def _has_advert(self, server: int) -> bool:
        record = self.market.server(server)
        return record is not None and record.advert is not None

    def _server_txs(self, seller: Seller, now_ms: int, posted_ms: int) -> Iterator[SignedTx]:
        """Yield the transactions that one server is due to send. It last received a task at `posted_ms`."""
        market = self.market
        others = [s.id for s in self.consortium.sellers if s is not seller]
        record = market.server(seller.id)
        if record is None:
            return
        if duties.head_due(market, seller.id, now_ms, posted_ms=posted_ms):
            now_s = now_ms // 1000
            head = Head(number=now_s, time_s=now_s)  # as if the chain made one block per second
            yield self._signed(seller.key, Kind.CHAIN_FACT, ChainFact(bytes(32), tx_index=0, log_index=0, fact=head))
        # `seller.chain` is not the blockchain, but the hash chain with which the server draws auditors at random.
        # Once it is used up, an advert announces the tip of a new one.
        exhausted = record.tip is not None and not seller.chain.draws_left(record.tip)
        if exhausted or duties.advert_due(market, seller.id, now_ms, lead_ms=300_000):
            if exhausted:
                seller.renew_chain()
            needs_tip = exhausted or record.tip is None
            advert = seller.advert(until_ms=now_ms + 600_000, tip=needs_tip, slots=64, speed=10**9)
            yield self._signed(seller.key, Kind.ADVERT, advert)
        for run in duties.runs_owed(market, seller.id):
            # The holders store the sealed result. Two are f+1 of four servers.
            filing = seller.result(run.offer_id, seen_ms=now_ms, holders=others[:2])
            yield self._signed(seller.key, Kind.RESULT_HASH, filing)
        for audit in duties.audits_owed(market, seller.id):
            yield self._signed(seller.key, Kind.RESULT_HASH, seller.audit(audit.offer_id, proven=audit.needs_proof))
        if duties.draw_due(market, seller.id) and (draw := seller.draw(market, market.height)) is not None:
            yield self._signed(seller.key, Kind.DRAW, draw)

    def _signed(self, key: SigningKey, kind: Kind, payload: object) -> SignedTx:
        lane = kind  # each kind of transaction uses the lane with its own number
        valid_until = self.last_header.height + 1_000
        tx = Tx(kind, key.address, lane, self._next_seq[key.address, lane], valid_until, encode(payload))
        self._next_seq[key.address, lane] += 1
        return SignedTx(tx, key.sign(tx_hash(tx, self.consortium.ledger_domain)))


def bench_history(tasks: int, progress: Console) -> HistoryResult:
    """Measure after 1,000 tasks, after 10,000, and so on up to `tasks`. Raises Refused for fewer than 1,000."""
    if tasks < _WINDOW_TASKS:
        raise Refused(f"tasks is {tasks}; at least {_WINDOW_TASKS} are needed", field="tasks")
    result = HistoryResult(machine=Machine.measure(), costs=[])
    with (
        short_gc_pauses(),
        tempfile.TemporaryDirectory(prefix="edgora-history-") as folder,
        closing(LedgerWriter(Path(folder))) as writer,
    ):
        milestones = [_WINDOW_TASKS * 10**exponent for exponent in range(9)]
        for count in [*(milestone for milestone in milestones if milestone < tasks), tasks]:
            _advance_until(writer, count)
            result.costs.append(_measure_costs(writer))
            progress.print(f"bench history: {count:,} of {tasks:,} tasks", highlight=False)
    return result


def _advance_until(writer: LedgerWriter, settled: int) -> None:
    while writer.settled_tasks < settled:
        writer.write_block()


def _measure_costs(writer: LedgerWriter) -> NodeCosts:
    """Write `_WINDOW_TASKS` more tasks, then time queries and a restart, and return the costs."""
    writer.reset_totals()
    before = writer.settled_tasks
    _advance_until(writer, before + _WINDOW_TASKS)
    writer.take_snapshot()
    spent = writer.spent_ms
    archive = writer.follower.archive
    count = writer.settled_tasks - before  # may exceed `_WINDOW_TASKS`, because tasks are settled in batches
    for offer_id in writer.offer_ids[:_QUERIES]:
        with writer.timed("find"):
            archive.task(offer_id)
        with writer.timed("search"):
            search(writer.follower, offer_id.hex(), writer.genesis.market_address)
    with writer.timed("filter"):
        list(archive.list_records(archive.tasks, None, {"executor": 65_535}))
    for _ in range(_QUERIES):
        with writer.timed("list"):
            list(islice(archive.list_records(archive.tasks, None), 50))
    archive.close()
    with writer.timed("start"):
        writer.follower = writer.open_follower()
        writer.follower.catch_up()
    return NodeCosts(
        tasks=before,
        search_ms=round(spent["search"] / _QUERIES, 3),
        filter_ms=round(spent["filter"], 1),
        execute_ms=round(spent["execute"] / count, 2),
        store_ms=round(spent["store"] / count, 2),
        follow_ms=round(spent["follow"] / count, 2),
        snapshot_ms=round(spent["snapshot"] / writer.counts["snapshots"], 1),
        find_ms=round(spent["find"] / _QUERIES, 3),
        list_ms=round(spent["list"] / _QUERIES, 3),
        start_ms=round(spent["start"], 1),
        memory_mib=psutil.Process().memory_info().rss // 2**20,
        disk_mib=round(sum(file.stat().st_size for file in writer.folder.iterdir()) / 2**20, 1),
    )
