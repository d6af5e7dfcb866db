"""Decide when the primary proposes a block, and build the block (ledger.md 3, 6 and 7).

A block is proposed when it is full, or after a delay. Under light load the delay is short, for low latency. Otherwise
it is longer, because many small blocks waste CPU time.

Without transactions, the primary proposes an empty block to certify results (a "seal"), to advance ledger time to the
application's next deadline (`wake_at`), or to reach the height of a decided validator change. A seal waits even
under light load: a task's next transaction mostly comes by then, and its block does the same. It waits for seconds if the
application does not call it urgent; a node that needs the certificate all the same files a NOOP. Transactions and
deadlines that no user waits for also wait a little for another block.

The head is the last block committed and executed here. A header certifies the execution results of all blocks up to its
`exec_height`.
"""

from collections.abc import Iterable
from itertools import islice

from edgora.ledger.agreement import chain, normal_case
from edgora.ledger.effects import ALL
from edgora.ledger.model.blocks import KnownBlock
from edgora.ledger.model.pool import Selection
from edgora.ledger.model.state import ReplicaState
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import merkle_root
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Block, Header, Kind, Phase, SignedTx, Vote, tx_leaves

_LATENCY_FACTOR = 4
"""The gap between two blocks, as a multiple of the last commit latency. Under heavy load it is twice that."""
_MAX_GAP_FACTOR = 4
"""The next block waits at most this many times `block_gap_ms`, even if validators far apart take long to commit.

It waits up to twice that if validators are near each other and overloaded.
"""
_NEAR_MS = 12
"""Validators that have lately committed a block this quickly are near each other."""
_FAR_MS = 60
"""Validators that have lately committed no block this quickly are far apart, or their host is saturated."""
_AVERAGED_BLOCKS = 8
_PATIENCE_MS: dict[int, int] = {Kind.DRAW: 50, Kind.CHAIN_FACT: 25, Kind.GAS: 250}
"""How long these wait for another transaction. The other validators file the same fact at the same moment."""
LAZY_SEAL_MS = 5_000
_BUSY_TXS, _BUSY_GAPS = 5, 20
"""After a block with so many transactions, the load counts as heavy for so many times `block_gap_ms`.

Otherwise a busy ledger that once has a small block makes the next at once, which is then small too.
"""


def seal_due(replica: ReplicaState, above: Header) -> int | None:
    """Return the time at which an empty block is due, or None if none is needed.

    `above` is the header that the empty block would follow. The block is needed to certify results which that header
    does not cover yet, or to reach the height of a decided validator change.
    """
    if is_seal_awaited(replica, above):
        return replica.chain.results_since + replica.params.capped(replica.params.seal_delay_ms)
    return replica.chain.results_since + LAZY_SEAL_MS if replica.chain.results_height > above.exec_height else None


def is_seal_awaited(replica: ReplicaState, above: Header) -> bool:
    """Whether an empty block must follow `above` soon. A primary is suspected for no other seal."""
    has_results = replica.chain.results_height > above.exec_height
    if (is_urgent := replica.chain.is_seal_urgent) is None:
        is_urgent = replica.is_primary or replica.urgency is None
    return (has_results and is_urgent) or replica.executor.members.next_term is not None


def advance_propose(replica: ReplicaState) -> bool:
    """Propose a block if we are the primary and one is due. Return True if we did."""
    normal_case.skip_committed(replica)
    view, head = replica.view, replica.chain.head
    lacks_blocks = replica.chain.best_height > head.height or replica.sync.claimed > max(head.height, view.last_height)
    if not view.active or not replica.may_sign or not replica.is_primary or lacks_blocks:
        replica.set_timer("propose", None)
        return False
    if view.pending_base is not None:  # after a view change, first propose the carried-over block again
        replica.set_timer("propose", None)
        base = replica.chain.known.get(view.pending_base.hash)
        if base is None or not normal_case.is_base_ready(replica, base):
            return False
        _propose(replica, base)
        return True
    height = view.last_height + 1
    parent = replica.chain.header(view.last_hash)
    in_window = head.height < height <= head.height + replica.params.window
    if (
        parent is None
        or not in_window
        or normal_case.too_far_ahead(replica, height)
        or normal_case.ends_epoch(replica, parent)
    ):
        replica.set_timer("propose", None)
        return False
    if parent.exec_height > head.height:  # the parent certifies results of blocks that we have yet to commit
        return False
    if view.selection is None:
        view.selection = Selection(replica.pool, replica.executor, replica.params, _uncommitted_txs(replica))
        view.batch_since = None
    view.selection.fill(height)
    due_ms = _next_block_due(replica, view.selection, parent)
    if due_ms is None or due_ms > replica.now:
        replica.set_timer("propose", due_ms)
        return False
    replica.set_timer("propose", None)
    _propose(replica, chain.store_block(replica, _build_block(replica, view.selection, parent)))
    return True


def _uncommitted_txs(replica: ReplicaState) -> list[tuple[bytes, SignedTx]]:
    """Return (hash, transaction) for all transactions of the blocks above the head, up to the last accepted one."""
    blocks = [replica.chain.known[block_hash] for block_hash in chain.ancestry(replica, replica.view.last_hash)]
    return [pair for known in blocks for pair in zip(known.hashes, known.block.txs, strict=True)]


def _next_block_due(replica: ReplicaState, selection: Selection, parent: Header) -> int | None:
    """Return the time at which the next block is due; None while there is nothing to propose."""
    view, params = replica.view, replica.params
    if not selection.batch:
        view.batch_since = None
    elif view.batch_since is None:
        view.batch_since = replica.now
    if selection.full:
        return replica.now
    earliest_ms = view.proposed_ms + _min_gap_ms(replica)
    # Under light load, nothing is gained by a pause between blocks.
    none_in_flight = view.last_height == replica.chain.head.height
    # Between distant validators, some block is nearly always in flight, however little there is to do.
    is_distant = replica.chain.commit_latency_ms > _MAX_GAP_FACTOR * params.block_gap_ms
    is_calm = view.last_batch_size <= 1 and replica.now >= view.busy_until_ms
    awaited = _count_awaited(entry.signed for entry in selection.batch)
    light_load = is_calm and (none_in_flight or (is_distant and awaited <= 1))
    due_times: list[int] = []
    if view.batch_since is not None:
        patience_ms = 0 if awaited else min(_patience_ms(replica, entry.signed.tx.kind) for entry in selection.batch)
        batch_due = view.batch_since + params.capped(max(params.batch_delay_ms, patience_ms))
        gap_end = view.last_batch_ms + _min_gap_ms(replica)
        due_times.append(batch_due if light_load else max(batch_due, gap_end))
    if not awaited and (seal_ms := seal_due(replica, parent)) is not None:
        due_times.append(seal_ms if light_load else max(seal_ms, earliest_ms))
    wake_at = replica.chain.wake_at
    if wake_at is not None and parent.time_ms < wake_at:  # the application needs a block at that time
        wake_ms = wake_at + replica.shift  # from the wall clock to the clock of `replica.now`
        if replica.urgency is None or replica.urgency.is_wake_urgent:  # overload must not make it later still
            earliest_ms = min(earliest_ms, view.proposed_ms + _MAX_GAP_FACTOR * params.block_gap_ms)
        else:  # it waits for a block that is made anyway. A busy ledger is as late
            wake_ms += _harmless_ms(replica, _MAX_GAP_FACTOR)
        due_times.append(max(wake_ms, earliest_ms))
    return min(due_times, default=None)


def _patience_ms(replica: ReplicaState, kind: int) -> int:
    if kind == Kind.DRAW and replica.urgency is not None:  # it has a deadline
        return replica.urgency.draw_patience_ms
    return _PATIENCE_MS[kind]


def _harmless_ms(replica: ReplicaState, gaps: int) -> int:
    """Return so many times `block_gap_ms`, but far less than the wait after which backups suspect the primary."""
    return replica.params.capped(gaps * replica.params.block_gap_ms)


def _count_awaited(txs: Iterable[SignedTx]) -> int:
    """Count the transactions that a user may wait for, up to two: more make no difference, and a batch can be long."""
    return sum(islice((1 for signed in txs if signed.tx.kind not in _PATIENCE_MS), 2))


def _min_gap_ms(replica: ReplicaState) -> int:
    """Return the minimum gap in ms before the next block, unless that block is full.

    The gap grows with the last commit latency, within limits. A high latency means that the CPUs are busy, and then
    fewer, larger blocks give more throughput. Among distant validators, only what comes on top of the distance counts.
    """
    gap_ms, latency_ms = replica.params.block_gap_ms, replica.chain.commit_latency_ms
    is_busy, max_gap_ms = replica.now < replica.view.busy_until_ms, _MAX_GAP_FACTOR * gap_ms
    # Near validators are slowed by their processors. On a slow link, a larger block only takes longer still.
    recent_ms = replica.chain.recent_latencies_ms
    least_ms = min(recent_ms, default=latency_ms)
    if is_busy and least_ms <= _NEAR_MS and latency_ms > 2 * least_ms:
        max_gap_ms = 2 * max_gap_ms
    elif least_ms > _FAR_MS and len(recent_ms) >= _AVERAGED_BLOCKS:
        # Distance delays all blocks alike. A saturated host does not, so one quick block there must not shorten the gap.
        latency_ms = sum(islice(reversed(recent_ms), _AVERAGED_BLOCKS)) // _AVERAGED_BLOCKS - least_ms
        # Blocks that follow each other sooner would fill the window, and the next one would wait for a commit.
        gap_ms = max(gap_ms, least_ms // replica.params.window + 1)
    return replica.params.capped(min(max(_LATENCY_FACTOR * (1 + is_busy) * latency_ms, gap_ms), max_gap_ms))


def _build_block(replica: ReplicaState, selection: Selection, parent: Header) -> KnownBlock:
    view = replica.view
    height = view.last_height + 1
    exec_height = replica.executor.height
    batch = selection.take_batch(height)
    view.batch_since = None
    txs = tuple(entry.signed for entry in batch)
    hashes = tuple(entry.hash for entry in batch)
    receipts = replica.executor.receipts_between(parent.exec_height, exec_height)
    root = replica.executor.root_after(exec_height)
    assert receipts is not None
    assert root is not None
    receipt_root, receipt_count = receipts
    header = Header(
        epoch=replica.config.epoch,
        height=height,
        parent=view.last_hash,
        tx_root=merkle_root(tx_leaves(txs, hashes)),
        tx_count=len(txs),
        exec_height=exec_height,
        state_root=root,
        receipt_root=receipt_root,
        receipt_count=receipt_count,
        next_epoch=replica.executor.members.next_epoch_hash(height),
        time_ms=max(replica.wall, parent.time_ms + 1),
        proposer=replica.config.validators[replica.me],
    )
    block = Block(header, txs)
    return KnownBlock(block, header.hash, hashes, len(encode(block)))


def build_pre_prepare(replica: ReplicaState, known: KnownBlock, signature: bytes) -> pbft.PrePrepare:
    """Build our PRE_PREPARE for a block. It carries a commit certificate, so backups can execute to `exec_height`."""
    certificate = replica.chain.certificates.get(known.header.exec_height) or replica.chain.best
    return pbft.PrePrepare(
        replica.config.epoch,
        replica.view.view,
        known.header,
        known.block.txs,
        hashes=(),  # a reserved field, always empty
        signature=signature,
        executed=certificate,
    )


def _propose(replica: ReplicaState, known: KnownBlock) -> None:
    view = replica.view
    signature = replica.sign(Vote(Phase.PREPARE, replica.config.epoch, view.view, known.header.height, known.hash))
    message = build_pre_prepare(replica, known, signature)
    normal_case.accept_block(replica, known, message, signature)
    replica.send(ALL, message)
    view.proposed_ms = replica.timers.heartbeat_ms = replica.now  # a proposal also serves as a heartbeat
    if known.hashes:
        view.last_batch_size, view.last_batch_ms = _count_awaited(known.block.txs), replica.now
    if len(known.hashes) >= _BUSY_TXS:
        view.busy_until_ms = replica.now + _BUSY_GAPS * replica.params.block_gap_ms
