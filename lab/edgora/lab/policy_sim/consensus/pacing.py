"""When the primary proposes, and which transactions. These are the rules of `ledger.agreement.proposing` (ledger.md 7)."""

import math
from collections import deque
from itertools import islice

from edgora.lab.policy_sim.consensus.blocks import Block, Transaction
from edgora.ledger.config import Params

_LATENCY_FACTOR, _MAX_GAP_FACTOR = 4, 4
_BUSY_TXS, _BUSY_GAPS = 5, 20
_NEAR_MS, _FAR_MS, _AVERAGED_BLOCKS = 12, 60, 8


class Pacing:
    """The primary's pool of transactions, and what it remembers of its last blocks."""

    def __init__(self, params: Params, waits_ms: float = 0) -> None:
        """`waits_ms` of each commit are for disks and a shared machine. Real ones vary, so they never pass for distance."""
        self._params, self._waits_ms = params, waits_ms
        self._pool: deque[Transaction] = deque()
        self._pool_bytes = self._in_flight = self._last_batch_size = 0
        self._batch_since_ms = self._latency_ms = 0.0
        self._proposed_ms = self._last_batch_ms = self._busy_until_ms = -math.inf
        self._seal_ms = self.wake_ms = math.inf
        self._recent_latencies_ms = deque[float](maxlen=256)
        self._uncertified: list[Block] = []
        self._fill_bytes = max(0, params.block_octets - params.tx_octets)
        """A block with more is full, because the largest transaction might not fit."""

    def add(self, txs: list[Transaction], now_ms: float) -> None:
        if not self._pool:
            self._batch_since_ms = now_ms
        self._pool += txs
        self._pool_bytes += sum(tx.size for tx in txs)

    def due_ms(self, now_ms: float) -> float:
        """Return when the next block is due. That is never while the window is closed, or nothing needs a block."""
        params, pool = self._params, self._pool
        if self._in_flight >= params.window:
            return math.inf
        if len(pool) >= params.block_txs or (pool and self._pool_bytes - pool[-1].size > self._fill_bytes):
            return now_ms
        is_busy, max_gap_ms = now_ms < self._busy_until_ms, _MAX_GAP_FACTOR * params.block_gap_ms
        usual_max_ms, least_ms = max_gap_ms, min(self._recent_latencies_ms, default=math.inf)
        latency_ms, min_gap_ms, recent_ms = self._latency_ms, float(params.block_gap_ms), self._recent_latencies_ms
        if is_busy and least_ms <= _NEAR_MS and latency_ms > 2 * least_ms:
            max_gap_ms = 2 * max_gap_ms
        elif least_ms - self._waits_ms > _FAR_MS and len(recent_ms) >= _AVERAGED_BLOCKS:
            latency_ms = sum(islice(reversed(recent_ms), _AVERAGED_BLOCKS)) / _AVERAGED_BLOCKS - least_ms
            min_gap_ms = max(min_gap_ms, least_ms // params.window + 1)
        gap_ms = min(max(_LATENCY_FACTOR * (1 + is_busy) * latency_ms, min_gap_ms), params.capped(max_gap_ms))
        is_calm = self._last_batch_size <= 1 and not is_busy
        is_light = is_calm and (not self._in_flight or (self._latency_ms > usual_max_ms and len(pool) <= 1))
        due_ms = self._batch_since_ms + params.capped(params.batch_delay_ms) if pool else self._seal_ms
        if not is_light:
            due_ms = max(due_ms, (self._last_batch_ms if pool else self._proposed_ms) + gap_ms)
        if self._proposed_ms < self.wake_ms:
            due_ms = min(due_ms, max(self.wake_ms, self._proposed_ms + min(gap_ms, usual_max_ms)))
        return due_ms

    def propose(self, now_ms: float) -> Block:
        """Return the next block. It certifies the results of all that the primary has executed."""
        block, size = Block([], now_ms), 0
        while self._pool and len(block.txs) < self._params.block_txs and size <= self._fill_bytes:
            block.txs.append(self._pool.popleft())
            size += block.txs[-1].size
        self._pool_bytes -= size
        self._in_flight += 1
        self._proposed_ms = self._batch_since_ms = now_ms
        if block.txs:
            self._last_batch_size, self._last_batch_ms = len(block.txs), now_ms
        if len(block.txs) >= _BUSY_TXS:
            self._busy_until_ms = now_ms + _BUSY_GAPS * self._params.block_gap_ms
        for earlier in self._uncertified:
            block.on_seen += earlier.on_certified
        self._uncertified, self._seal_ms = [], math.inf
        return block

    def commit(self, block: Block, now_ms: float) -> None:
        self._in_flight -= 1
        self._latency_ms, self.wake_ms = now_ms - block.proposed_ms, block.wake_ms
        self._recent_latencies_ms.append(self._latency_ms)
        if block.has_results:
            self._uncertified.append(block)
            self._seal_ms = min(self._seal_ms, now_ms + self._params.capped(self._params.seal_delay_ms))
