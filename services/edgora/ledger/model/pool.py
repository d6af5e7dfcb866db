"""The pool of transactions that wait to be ordered (ledger.md 6, 8 and 16).

A transaction is checked once, on entry. It leaves when it is executed, when it expires, or when another transaction has
used its sequence number. A full pool refuses new transactions and never evicts old ones.

A lane is one sender's numbered sequence of transactions. It is ready while the pool holds the transaction with its next
sequence number. Transactions behind a gap wait. `Selection` picks the primary's next batch from the ready lanes.
"""

import heapq
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum, auto

from edgora.ledger.config import Params
from edgora.ledger.execution.executor import Executor, Lane
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import SignedTx, Tx
from edgora.wire.versions import rules_of


class Admission(StrEnum):
    """Whether the pool took a transaction, or why it refused or dropped it."""

    ADMITTED = auto()
    KNOWN = auto()
    """The same transaction is already in the pool."""
    DUPLICATE = auto()
    """A transaction with this sequence number was already executed."""
    CONFLICT = auto()
    """Another transaction with this sequence number is in the pool."""
    GAP = auto()
    """The sequence number is too far above the lane's next one."""
    UNKNOWN_SENDER = auto()
    TOO_MANY_LANES = auto()
    TOO_LARGE = auto()
    BAD_KIND = auto()
    EXPIRED = auto()
    TOO_FAR = auto()
    """The transaction's `valid_until` is too far ahead."""
    SENDER_FULL = auto()
    POOL_FULL = auto()


def find_defect(signed: SignedTx, octets: int, height: int, version: int, params: Params) -> Admission | None:
    """Run the stateless checks: return why a block of this height must not hold the transaction, or None if it may.

    `version` is the version of the rules at that height.
    """
    tx = signed.tx
    if octets > params.tx_octets:
        return Admission.TOO_LARGE
    if not rules_of(version).has_kind(tx.kind):
        return Admission.BAD_KIND
    if tx.valid_until < height:
        return Admission.EXPIRED
    if tx.valid_until > height + params.validity_window:
        return Admission.TOO_FAR
    return None


@dataclass(slots=True, eq=False)
class Entry:
    """One transaction in the pool."""

    signed: SignedTx
    hash: bytes
    octets: int
    arrival: int
    """The entry's position in the order of arrival."""
    gossiped_ms: int
    """When the transaction entered the pool, or when `gossip` last resent it to the peers."""
    own: bool
    """Whether the transaction came from our own API, which waits for an answer."""

    tx: Tx = field(init=False)
    lane: Lane = field(init=False)

    def __post_init__(self) -> None:
        self.tx = self.signed.tx
        self.lane = self.tx.sender, self.tx.lane


class Pool:
    """The waiting transactions, indexed by hash, by signature and by lane."""

    def __init__(self, params: Params, executor: Executor) -> None:
        self._params = params
        self._executor = executor
        self._by_hash: dict[bytes, Entry] = {}
        self._by_signature: dict[bytes, Entry] = {}
        self._lanes: dict[Lane, dict[int, Entry]] = {}
        """The entries, by lane and then by sequence number."""
        self._sender_counts: dict[bytes, int] = {}
        self._expiry_heap: list[tuple[int, int, bytes]] = []  # (valid_until, arrival, hash)
        self._arrival_count = 0
        self.octets = 0
        self.ready: dict[Lane, int] = {}
        """The time at which each ready lane became ready, oldest first."""
        self.last_executed_arrival = -1
        """The highest `Entry.arrival` of any executed transaction. It tells `timers` if an entry was passed over."""
        self.on_ready: Callable[[Entry], None] | None = None
        """Called with each new entry, whether or not its lane is ready. The primary's `Selection` sets it."""

    def __len__(self) -> int:
        return len(self._by_hash)

    def get(self, tx_hash: bytes) -> Entry | None:
        return self._by_hash.get(tx_hash)

    def find_identical(self, signed: SignedTx) -> Entry | None:
        """Return the entry with the same transaction and signature, if any. A match needs no new signature check."""
        entry = self._by_signature.get(signed.signature)
        return entry if entry is not None and entry.tx == signed.tx else None

    def at(self, lane: Lane, seq: int) -> Entry | None:
        return self._lanes.get(lane, {}).get(seq)

    def entries(self) -> Iterable[Entry]:
        """All entries in order of arrival."""
        return self._by_hash.values()

    def oldest_ready(self) -> tuple[Entry, int] | None:
        """Return the next transaction of the lane that has been ready longest, and the time when it became ready."""
        for lane, since in self.ready.items():
            return self._lanes[lane][self._executor.next_seq(lane)], since
        return None

    def refusal(self, signed: SignedTx, octets: int, next_height: int) -> Admission | None:
        """Return why the transaction cannot enter the pool now, or None if it can. The signature is not checked."""
        tx = signed.tx
        version = self._executor.upgrades.version_at(next_height)
        defect = find_defect(signed, octets, next_height, version, self._params)
        if defect is not None:
            return defect
        if not self._executor.knows(tx.sender):
            return Admission.UNKNOWN_SENDER
        lane = (tx.sender, tx.lane)
        if not self._executor.lane_open(lane):
            return Admission.TOO_MANY_LANES
        next_seq = self._executor.next_seq(lane)
        if tx.seq < next_seq:
            return Admission.DUPLICATE
        if tx.seq > next_seq + self._params.lane_gap:
            return Admission.GAP
        rival = self.at(lane, tx.seq)
        if rival is not None:
            return Admission.KNOWN if rival.tx == tx else Admission.CONFLICT
        return self._lack_of_room(tx.sender, octets, is_ready=tx.seq == next_seq)

    def _lack_of_room(self, sender: bytes, octets: int, *, is_ready: bool) -> Admission | None:
        """Transactions that wait behind gaps must not keep a ready one out, for which backups would blame the primary."""
        params = self._params
        if self._sender_counts.get(sender, 0) >= params.pool_per_sender * (2 if is_ready else 1):
            return Admission.SENDER_FULL
        max_txs, max_bytes = (most if is_ready else most - most // 8 for most in (params.pool_txs, params.pool_octets))
        return Admission.POOL_FULL if len(self._by_hash) >= max_txs or self.octets + octets > max_bytes else None

    def add(self, signed: SignedTx, tx_hash: bytes, now: int, next_height: int, *, own: bool = False) -> Admission:
        """Add a transaction whose signature was verified. Return ADMITTED, or the reason why it was not added."""
        if tx_hash in self._by_hash:
            return Admission.KNOWN
        octets = len(encode(signed))
        refusal = self.refusal(signed, octets, next_height)
        if refusal is not None:
            return refusal
        entry = Entry(signed, tx_hash, octets, self._arrival_count, now, own)
        self._arrival_count += 1
        tx, lane = signed.tx, entry.lane
        self._by_hash[tx_hash] = entry
        self._by_signature[signed.signature] = entry
        self._lanes.setdefault(lane, {})[tx.seq] = entry
        self._sender_counts[tx.sender] = self._sender_counts.get(tx.sender, 0) + 1
        self.octets += octets
        heapq.heappush(self._expiry_heap, (tx.valid_until, entry.arrival, tx_hash))
        if tx.seq == self._executor.next_seq(lane):
            self.ready[lane] = now
        if self.on_ready is not None:
            self.on_ready(entry)
        return Admission.ADMITTED

    def _remove(self, entry: Entry) -> None:
        del self._by_hash[entry.hash]
        if self._by_signature.get(entry.signed.signature) is entry:
            del self._by_signature[entry.signed.signature]
        self.octets -= entry.octets
        sender, lane, seq = entry.tx.sender, entry.lane, entry.tx.seq
        self._sender_counts[sender] -= 1
        if not self._sender_counts[sender]:
            del self._sender_counts[sender]
        lane_entries = self._lanes[lane]
        del lane_entries[seq]
        if not lane_entries:
            del self._lanes[lane]

    def remove_executed(
        self, txs: Sequence[SignedTx], hashes: Sequence[bytes], now: int, height: int
    ) -> list[tuple[Entry, Admission]]:
        """Remove the transactions of an executed block, and all entries that can no longer run.

        Return the entries that can no longer run, each with EXPIRED or DUPLICATE.
        """
        dropped: list[tuple[Entry, Admission]] = []
        touched_lanes: dict[Lane, None] = {}
        for signed, tx_hash in zip(txs, hashes, strict=True):
            entry = self._by_hash.get(tx_hash)
            if entry is not None:
                self.last_executed_arrival = max(self.last_executed_arrival, entry.arrival)
                self._remove(entry)
            lane = (signed.tx.sender, signed.tx.lane)
            rival = self.at(lane, signed.tx.seq)
            if rival is not None and signed.tx.seq < self._executor.next_seq(lane):
                self._remove(rival)
                dropped.append((rival, Admission.DUPLICATE))
            touched_lanes[lane] = None
        while self._expiry_heap and self._expiry_heap[0][0] <= height:  # the lowest `valid_until`
            _, _, tx_hash = heapq.heappop(self._expiry_heap)
            entry = self._by_hash.get(tx_hash)
            if entry is not None and entry.tx.valid_until <= height:
                self._remove(entry)
                dropped.append((entry, Admission.EXPIRED))
                touched_lanes[entry.lane] = None
        for lane in touched_lanes:
            self.ready.pop(lane, None)  # a lane that is still ready goes to the end
            if self.at(lane, self._executor.next_seq(lane)) is not None:
                self.ready[lane] = now
        return dropped

    def remove_stale(self, now: int, height: int) -> list[tuple[Entry, Admission]]:
        """Remove and return the entries that can no longer run after a snapshot has replaced the state."""
        dropped = []
        for entry in list(self._by_hash.values()):
            if entry.tx.seq < self._executor.next_seq(entry.lane):
                self._remove(entry)
                dropped.append((entry, Admission.DUPLICATE))
            elif entry.tx.valid_until <= height:
                self._remove(entry)
                dropped.append((entry, Admission.EXPIRED))
        ready_lanes = [lane for lane in self._lanes if self.at(lane, self._executor.next_seq(lane)) is not None]
        self.ready = {lane: self.ready.get(lane, now) for lane in ready_lanes}
        return dropped


class Selection:
    """The primary's next batch: transactions of ready lanes, in order of arrival.

    `in_flight` lists the transactions of blocks that are proposed but not yet committed.
    """

    def __init__(
        self, pool: Pool, executor: Executor, params: Params, in_flight: Iterable[tuple[bytes, SignedTx]]
    ) -> None:
        self._pool = pool
        self._executor = executor
        self._params = params
        self._next_to_propose: dict[Lane, int] = {}
        """The next sequence number to propose in each lane that has transactions in flight or in the batch."""
        self._selected: set[bytes] = set()
        """The hashes of the transactions that are in flight or in the batch."""
        self._heap: list[tuple[int, bytes]] = []  # (arrival, hash) of the transactions that may be selected next
        self.batch: list[Entry] = []
        self.octets = 0
        for tx_hash, signed in in_flight:
            lane = (signed.tx.sender, signed.tx.lane)
            self._selected.add(tx_hash)
            self._next_to_propose[lane] = max(self._next_to_propose.get(lane, 0), signed.tx.seq + 1)
        pool.on_ready = self._enqueue_if_next
        for entry in pool.entries():
            self._enqueue_if_next(entry)

    def _next_seq(self, lane: Lane) -> int:
        return max(self._next_to_propose.get(lane, 0), self._executor.next_seq(lane))

    def _enqueue_if_next(self, entry: Entry) -> None:
        if entry.tx.seq == self._next_seq(entry.lane) and entry.hash not in self._selected:
            heapq.heappush(self._heap, (entry.arrival, entry.hash))

    @property
    def full(self) -> bool:
        """Whether the batch has reached a block limit, and so is proposed without delay."""
        if len(self.batch) >= self._params.block_txs:
            return True
        largest_tx_fits = self.octets + self._params.tx_octets <= self._params.block_octets
        return bool(self._heap) and not largest_tx_fits

    def fill(self, height: int) -> None:
        """Move ready transactions into the batch, up to the limits of a block."""
        while self._heap and not self.full:
            _, tx_hash = heapq.heappop(self._heap)
            entry = self._pool.get(tx_hash)
            if entry is None or tx_hash in self._selected or entry.tx.valid_until < height:
                continue
            lane = entry.lane
            if entry.tx.seq != self._next_seq(lane):
                continue
            self._selected.add(tx_hash)
            self._next_to_propose[lane] = entry.tx.seq + 1
            self.batch.append(entry)
            self.octets += entry.octets
            successor = self._pool.at(lane, entry.tx.seq + 1)
            if successor is not None:
                self._enqueue_if_next(successor)

    def take_batch(self, height: int) -> list[Entry]:
        """Return the batch and start a new one.

        A transaction that has expired or left the pool is omitted, and so are the later transactions of its lane.
        """
        entries: list[Entry] = []
        broken_lanes: set[Lane] = set()
        for entry in self.batch:
            is_valid = self._pool.get(entry.hash) is entry and entry.tx.valid_until >= height
            if is_valid and entry.lane not in broken_lanes:
                entries.append(entry)
                continue
            self._selected.discard(entry.hash)
            if entry.lane not in broken_lanes:
                broken_lanes.add(entry.lane)
                self._next_to_propose[entry.lane] = entry.tx.seq
        self.batch, self.octets = [], 0
        return entries

    def forget_committed(self, hashes: Sequence[bytes], unconsumed: Iterable[Lane]) -> None:
        """Forget a committed block's transactions. Rewind the `unconsumed` lanes, whose transactions did not run."""
        self._selected.difference_update(hashes)
        for lane in unconsumed:
            self._next_to_propose.pop(lane, None)
            entry = self._pool.at(lane, self._next_seq(lane))
            if entry is not None:
                self._enqueue_if_next(entry)
