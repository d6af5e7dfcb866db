"""Mends an archive whose node has skipped blocks by a snapshot.

Records are numbered and summed in the ledger's order, so skipped events cannot be added late. Instead the archive keeps a
copy of all that was unfinished before the gap. A second archive in memory starts from that copy, folds every block since,
and replaces the first one's newer records once it has caught up.
"""

from itertools import islice

import msgspec

from edgora.node.view.archive import Archive
from edgora.node.view.archive_records import (
    BatchRecord,
    EvidenceRecord,
    RoundRecord,
    TaskRecord,
    TransferRecord,
    WorkRoundRecord,
)
from edgora.node.view.totals import Totals
from edgora.ports.store import EVENTS_PER_BLOCK, PastBlock, StoredEvent
from edgora.wire.encoding.codec import decoder
from edgora.wire.errors import EdgoraError
from edgora.wire.market.events import RoundOpened
from edgora.wire.market.transactions import TaskState

MAX_TASKS = 20_000
"""The most tasks from the gap's start on. They are held in memory, and written at once."""
_ENDED = {TaskState.SETTLED, TaskState.REFUNDED}


class HistoryLost(EdgoraError):
    """The gaps cannot be filled, now or later."""


class _Unfinished(msgspec.Struct, frozen=True):
    """An archive's counters, and the records that later events may change."""

    height: int
    opened: int
    earned: dict[int, str]
    evidence: list[EvidenceRecord]
    totals: Totals
    tasks: list[TaskRecord]
    rounds: list[RoundRecord]
    batches: list[BatchRecord]
    work_rounds: list[WorkRoundRecord]


def note_gap(archive: Archive, last: int) -> None:
    """Note that blocks are missing between the archive's height and `last`. Call it before the archive moves on."""
    archive.save()  # `newest` lists only saved records
    if archive.before_gaps is None:
        unfinished = _Unfinished(
            archive.height,
            archive.opened,
            {server: str(wei) for server, wei in archive.earned.items()},
            list(archive.evidence),
            archive.totals,
            [
                task
                for state in set(TaskState) - _ENDED
                for _, task in archive.tasks.newest(None, {"state": int(state)})
            ],
            [record for _, record in islice(archive.rounds.newest(), 2)],
            [record for _, record in islice(archive.batches.newest(), 2)],
            [record for _, record in islice(archive.work_rounds.newest(), 2)],
        )
        archive.before_gaps = msgspec.msgpack.encode(unfinished)
    # A crash may have interrupted the same restoration.
    archive.gaps = [(start, min(end, archive.height)) for start, end in archive.gaps if start <= archive.height]
    archive.gaps.append((archive.height + 1, last))


class GapRepair:
    """The second archive. Give it the blocks in order, and call `finish` when it is as high as the first."""

    def __init__(self, archive: Archive) -> None:
        assert archive.before_gaps is not None
        before: _Unfinished = decoder(_Unfinished).decode(archive.before_gaps)
        self._archive, self._before, self._known_transfers = archive, before, before.totals.transfers
        self._whole = whole = archive.scratch()
        whole.height, whole.opened, whole.totals = before.height, before.opened, before.totals
        whole.earned = {server: int(wei) for server, wei in before.earned.items()}
        whole.evidence.extend(before.evidence)
        _put(whole, before.tasks, before.rounds, before.batches, before.work_rounds)
        self._last_round = max((record.instance.round for record in before.rounds), default=0)

    @property
    def height(self) -> int:
        return self._whole.height

    def fold(self, blocks: list[PastBlock], last: int) -> None:
        """Apply all blocks up to the height `last` that are not idle. Raises HistoryLost."""
        for stored, events in blocks:
            height, time_ms = stored.block.header.height, stored.block.header.time_ms
            numbered = enumerate(events, height * EVENTS_PER_BLOCK)
            for item in self._whole.fold_events([StoredEvent(id, height, time_ms, data) for id, data in numbered]):
                if isinstance(item.event, RoundOpened):
                    self._check_round(item.event.instance.round - 1)
                    self._last_round = item.event.instance.round
            self._whole.fold_block(stored)
        self._whole.advance_to(last)
        if self._whole.opened - self._before.opened > MAX_TASKS:
            raise HistoryLost(f"more than {MAX_TASKS:,} tasks have passed since")

    def _check_round(self, previous: int) -> None:
        """Rounds are numbered without a break, which shows whether blocks with work were pruned."""
        if previous > self._last_round:
            raise HistoryLost("the other nodes have deleted some of them for lack of space")

    def finish(self) -> None:
        """Give the node's archive the records and counters that it would have without its gaps."""
        archive, whole = self._archive, self._whole
        assert whole.height == archive.height
        whole.save()
        batches = [self._with_own_findings(batch) for _, batch in whole.batches.newest()]
        tasks = [task for _, task in whole.tasks.newest()]
        rounds = [record for _, record in whole.rounds.newest()]
        _put(archive, tasks, rounds, batches, [record for _, record in whole.work_rounds.newest()])
        for number, audit in whole.audits.newest():
            archive.audits[number] = audit
        self._renumber_transfers()
        for found_on_chain in ("gas_used", "gas_tasks", "chain_txs", "functions", "searched_block"):
            setattr(whole.totals, found_on_chain, getattr(archive.totals, found_on_chain))
        archive.totals, archive.opened = whole.totals, max(whole.opened, archive.opened)
        archive.earned, archive.evidence = whole.earned, whole.evidence
        archive.gaps, archive.before_gaps = [gap for gap in archive.gaps if gap[1] <= self._before.height], None
        archive.save(renumbers=True)

    def close(self) -> None:
        self._whole.close()

    def _with_own_findings(self, batch: BatchRecord) -> BatchRecord:
        """Keep what no event tells: the leaves from the ledger's state, and the receipt from the chain."""
        own = self._archive.batches.peek(batch.frozen.batch_id)
        if own is not None and own.frozen_height == batch.frozen_height:
            batch.receipt, batch.withdrawn = own.receipt, batch.withdrawn and (own.withdrawn or batch.withdrawn)
            if own.leaves or own.payload:
                batch.payload_hash, batch.tasks, batch.leaves = own.payload_hash, own.tasks, own.leaves
                batch.payload = own.payload
        return batch

    def _renumber_transfers(self) -> None:
        archive, receipts = self._archive, {}
        for number in range(self._known_transfers + 1, archive.totals.transfers + 1):
            own: TransferRecord | None = archive.transfers.peek(number)
            if own is not None and own.receipt is not None and (tx := archive.chain_txs.get(own.receipt.tx_hash)):
                receipts[own.chain_position] = own.receipt
                tx.transfers = [other for other in tx.transfers if other != number]
        for number, transfer in reversed(list(self._whole.transfers.newest())):
            archive.transfers[number] = transfer
            if transfer.chain_position in receipts:
                archive.add_receipt(transfer, receipts[transfer.chain_position])


def _put(
    archive: Archive,
    tasks: list[TaskRecord],
    rounds: list[RoundRecord],
    batches: list[BatchRecord],
    work_rounds: list[WorkRoundRecord],
) -> None:
    for task in tasks:
        archive.tasks[task.offer_id] = task
    for record in rounds:
        archive.rounds[record.instance.round] = record
    for batch in batches:
        archive.batches[batch.frozen.batch_id] = batch
    for race in work_rounds:
        archive.work_rounds[race.opened.round] = race
