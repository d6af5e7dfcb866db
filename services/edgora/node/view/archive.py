"""The history of tasks, batches, recent rounds and server earnings (market.md 6, 7).

The ledger state drops a task soon after its deadline, and a round as soon as it closes. Users ask about both later, so
the archive builds records from the ledger's events; to "fold" an event is to apply it to them. The records only serve
queries: no state root, payment or refusal depends on them.

The archive processes whole blocks in order, so all records are as of `Archive.height`. It saves them every few blocks.
After a restart, the events since the last save are replayed from the block store.
"""

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from operator import attrgetter
from typing import Any

import msgspec

from edgora.foundation.decoding import prepared
from edgora.market.machine import Market
from edgora.market.model.costs import price_of
from edgora.market.model.records import Task
from edgora.node.view.archive_records import (
    ArchivedEvent,
    AuditRecord,
    BatchRecord,
    ChainReceipt,
    ChainTxRecord,
    EvidenceRecord,
    LateProposal,
    RoundRecord,
    TaskRecord,
    TransferRecord,
    WorkRoundRecord,
)
from edgora.node.view.records_by_key import RecordsByKey
from edgora.node.view.totals import Totals
from edgora.ports.archive_store import ArchiveStore, RecordKind
from edgora.ports.store import StoredBlock, StoredEvent
from edgora.wire.chain.facts import Deposited, Exited, OfferOpened, OfferRefunded
from edgora.wire.encoding.codec import decode, decoder, from_u96
from edgora.wire.errors import NotFound, WireError
from edgora.wire.ledger.blocks import Kind, Receipt, SignedTx, Tx
from edgora.wire.market import events
from edgora.wire.market.transactions import (
    SEALED_CODES,
    Allocation,
    BatchSettled,
    ChainFact,
    Code,
    Offer,
    OfferFlag,
    Reason,
    ResultHash,
    SettlementPayload,
    TaskState,
    audit_digest,
    refusal_numbers,
)
from edgora.wire.rest.explorer import ContractCall

__all__ = [
    "CACHED_RECORDS",
    "Archive",
    "ArchivedEvent",
    "BatchRecord",
    "EvidenceRecord",
    "LateProposal",
    "RoundRecord",
    "TaskRecord",
    "decode_event",
]

CACHED_TASKS = 4_096
"""The number of task records cached in memory."""
CACHED_RECORDS = 256
"""The number of records cached in memory for each of batches, rounds and work rounds."""
KEPT_ROUNDS = 4_096
"""The number of recent rounds kept on disk. Older rounds are deleted."""
KEPT_EVIDENCE = 1_024
"""The number of recent evidence records kept."""
SAVE_EVERY = 64
"""The number of blocks between saves."""
MAX_LATE_PROPOSALS = 64
"""The maximum number of late proposals recorded per round."""
_TRANSFER_KINDS = {Deposited: "deposit", Exited: "withdrawal", OfferOpened: "lock", OfferRefunded: "refund"}
_LATE_CODES = frozenset((Code.NO_ROUND, Code.WRONG_ROUND))
_decoder: msgspec.msgpack.Decoder[events.Event] = decoder(events.Event)


def decode_event(data: bytes) -> events.Event:
    return _decoder.decode(data)


class _Summary(msgspec.Struct, frozen=True, array_like=True):
    """The saved height, and the archive's counters, earnings and evidence at that height."""

    height: int
    last_event: int
    tasks_opened: int
    earned: dict[int, bytes]
    """Wei by server id, as 16 bytes: MessagePack has no integers that wide."""
    evidence: list[EvidenceRecord]
    totals: Totals | None = None
    """None in the archives of version 0.4 and earlier."""
    gaps: list[tuple[int, int]] = []
    before_gaps: bytes | None = None


_EMPTY_SUMMARY = _Summary(height=0, last_event=0, tasks_opened=0, earned={}, evidence=[])


class Archive:
    """Builds the records from blocks and their events. It never reads a clock."""

    def __init__(self, store: ArchiveStore) -> None:
        self._store = store
        self.tasks = RecordsByKey[bytes, TaskRecord](
            store, RecordKind.TASKS, TaskRecord, lambda task: task.order, CACHED_TASKS, _labels
        )
        self.rounds = RecordsByKey[int, RoundRecord](
            store, RecordKind.ROUNDS, RoundRecord, lambda record: record.instance.round, CACHED_RECORDS
        )
        self.batches = RecordsByKey[int, BatchRecord](
            store, RecordKind.BATCHES, BatchRecord, lambda batch: batch.frozen.batch_id, CACHED_RECORDS
        )
        self.work_rounds = RecordsByKey[int, WorkRoundRecord](
            store, RecordKind.WORK, WorkRoundRecord, lambda record: record.opened.round, CACHED_RECORDS
        )
        number = attrgetter("number")
        self.audits = RecordsByKey[int, AuditRecord](store, RecordKind.AUDITS, AuditRecord, number, 0)
        self.transfers = RecordsByKey[int, TransferRecord](
            store, RecordKind.TRANSFERS, TransferRecord, number, 0, lambda transfer: {"ue": transfer.ue}
        )
        self.chain_txs = RecordsByKey[bytes, ChainTxRecord](store, RecordKind.CHAIN_TXS, ChainTxRecord, number, 0)
        saved = store.summary()
        try:
            summary = _EMPTY_SUMMARY if saved is None else msgspec.msgpack.decode(saved, type=prepared(_Summary))
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise store.report_damage(f"its summary cannot be read: {error}") from error
        self.height, self.last_event, self.opened = summary.height, summary.last_event, summary.tasks_opened
        """The last block that the records cover, the id of the last event, and the number of tasks opened so far."""
        self.earned = {server: int.from_bytes(wei, "big") for server, wei in summary.earned.items()}
        """Wei by server id, earned from settled tasks, work round rewards and payments for settling batches."""
        self.evidence: deque[EvidenceRecord] = deque(summary.evidence, maxlen=KEPT_EVIDENCE)
        self.totals = summary.totals or Totals(since_height=self.height)
        self.gaps = list(summary.gaps)
        """The first and last height of each stretch of blocks that a snapshot has let this node skip."""
        self.before_gaps = summary.before_gaps
        """What `gap_repair` needs to fold the history again from before the gaps that can still be filled."""
        self._saved_height = self.height
        self._closed = False

    def save(self, *, renumbers: bool = False) -> None:
        """Save all changes. Call this only between blocks."""
        tables: list[RecordsByKey[Any, Any]] = [self.tasks, self.rounds, self.batches, self.work_rounds]
        tables += [self.audits, self.transfers, self.chain_txs]
        earned = {server: wei.to_bytes(16, "big") for server, wei in self.earned.items()}
        summary = _Summary(
            self.height,
            self.last_event,
            self.opened,
            earned,
            list(self.evidence),
            self.totals,
            self.gaps,
            self.before_gaps,
        )
        self._store.save(
            chain.from_iterable(table.changed() for table in tables),
            msgspec.msgpack.encode(summary),
            renumbers=renumbers,
        )
        for table in tables:
            table.mark_saved()
        self._saved_height = self.height

    def list_records[K: (bytes, int), V](
        self, records: RecordsByKey[K, V], cursor: str | None, labels: Mapping[str, int | bytes] = {}
    ) -> Iterator[tuple[int, V]]:
        """Return (serial number, record) for the records numbered below `cursor` that match `labels`, newest first."""
        self.save()  # `newest` lists only saved records
        return records.newest(None if cursor is None else int(cursor), labels)

    def advance_to(self, height: int, *, is_checkpoint: bool = False) -> None:
        """Note that the records cover all blocks up to `height`. Save them every SAVE_EVERY blocks.

        Save them at a checkpoint too. A start replays only events up to its snapshot, and those lack a batch's leaves.
        """
        self.height = height
        if is_checkpoint or height - self._saved_height >= SAVE_EVERY:
            self.save()
            newest = next(self.rounds.newest(), None)
            if newest is not None:
                newest_round, _ = newest
                self._store.delete_below(RecordKind.ROUNDS, newest_round - KEPT_ROUNDS)

    def scratch(self) -> "Archive":
        """Return an empty archive in memory."""
        return Archive(self._store.scratch())

    def close(self) -> None:
        """Save the records and close their store. Idempotent."""
        if not self._closed:
            self._closed = True
            try:
                self.save()
            finally:
                self._store.close()

    def task(self, offer_id: bytes) -> TaskRecord:
        """Return the record of a task. Raises NotFound."""
        record = self.tasks.get(offer_id)
        if record is None:
            raise NotFound(
                f"no task 0x{offer_id.hex()} up to height {self.height}",
                field="id",
                fix="check the id; a task is there once its TASK receipt has code 0, until it is too old (docs/observing.md)",
            )
        return record

    def add_receipt(
        self, record: BatchRecord | TransferRecord, receipt: ChainReceipt, call: ContractCall | None = None
    ) -> None:
        """Give a record that was just looked up its Ethereum transaction, by whose hash it can then be found."""
        if record.receipt is not None:
            return
        record.receipt = receipt
        tx = self.add_chain_tx(receipt, call)
        if isinstance(record, TransferRecord):
            tx.transfers.append(record.number)
            return
        if record.frozen_height > self.totals.since_height:
            self.totals.gas_used += 0 if tx.batches else receipt.gas_used
            self.totals.gas_tasks += record.frozen.lines
        tx.batches.append(record.frozen.batch_id)

    def add_chain_tx(self, receipt: ChainReceipt, call: ContractCall | None) -> ChainTxRecord:
        """Keep and count an Ethereum transaction, unless it is known. Return its record."""
        tx = self.chain_txs.get(receipt.tx_hash)
        if tx is None:
            self.totals.count_call(receipt, None if call is None else call.function)
            tx = self.chain_txs[receipt.tx_hash] = ChainTxRecord(self.totals.chain_txs, receipt, call=call)
        return tx

    # ---- folding events and transactions into the records

    def fold_events(self, stored: Sequence[StoredEvent]) -> list[ArchivedEvent]:
        """Apply stored events to the records, and return the decoded events."""
        decoded: list[ArchivedEvent] = []
        for item in stored:
            decoded.append(ArchivedEvent(item.id, item.height, item.time_ms, decode_event(item.data)))
            self.fold_event(decoded[-1])
        return decoded

    def fold_event(self, item: ArchivedEvent) -> None:
        """Apply the next event to its task's record, or else to the round, work round or batch that it concerns."""
        self.last_event = item.id
        event = item.event
        offer_id = getattr(event, "offer_id", None)
        if isinstance(event, events.TaskOpened):
            self._add_task(event.offer_id, event.offer, item.time_ms, from_u96(event.maximum))
        task = self.tasks.get(offer_id) if isinstance(offer_id, bytes) else None
        self.totals.count(item, task)
        if task is None:
            self._fold_market_event(item)
        else:
            task.events.append(item.id)
            self._fold_task(task, item)

    def fold_block(self, stored: StoredBlock) -> None:
        """Apply a block's transactions to the records. Call this after the block's events and before `advance_to`."""
        for signed, receipt in zip(stored.block.txs, stored.receipts, strict=True):
            self._fold_tx(signed, receipt)

    def _fold_tx(self, signed: SignedTx, receipt: Receipt) -> None:
        tx = signed.tx
        if tx.kind == Kind.EVIDENCE:
            self.evidence.append(
                EvidenceRecord("LEDGER", receipt.height, accused=None, tx_hash=receipt.tx_hash, payload=tx.payload)
            )
        if tx.kind == Kind.ALLOCATION and receipt.code in _LATE_CODES:
            self._record_late_proposal(tx, receipt)
        if receipt.code != 0:
            return
        if tx.kind == Kind.TASK:
            task = self.tasks.get(receipt.output[2:])  # the output is a 2-byte kind, then the offer id
            if task is not None:
                task.tx_hash = receipt.tx_hash
        elif tx.kind == Kind.RESULT_HASH:
            filing = msgspec.msgpack.decode(tx.payload, type=prepared(ResultHash))
            task = self.tasks.get(filing.offer_id)
            if task is not None and filing.cipher_digest is not None:  # only the executor files it, not an auditor
                task.result_tx = receipt.tx_hash
            elif task is not None and task.offer.flags & OfferFlag.VERIFY and _confirms(task, filing):
                task.confirming_txs.append(receipt.tx_hash)
                task.confirmed_height = receipt.height
        elif tx.kind == Kind.SETTLEMENT:
            named = msgspec.msgpack.decode(tx.payload, type=prepared(SettlementPayload))
            batch = self.batches.get(named.batch_id)
            if batch is not None and batch.withdrawn is not None and batch.frozen.batch_hash != named.batch_hash:
                batch = batch.withdrawn  # in the very block that certified it
            if batch is not None:  # the contract takes only the newest: one of an earlier epoch has the wrong signers
                batch.settlement_tx = receipt.tx_hash
        elif tx.kind == Kind.CHAIN_FACT:
            self._record_attestation(tx, receipt)

    def _record_attestation(self, tx: Tx, receipt: Receipt) -> None:
        fact = decode(tx.payload, ChainFact).fact
        batch = self.batches.get(fact.batch_id) if isinstance(fact, BatchSettled) else None
        if batch is not None and batch.fact in {None, fact}:
            batch.attestations[tx.sender] = receipt.tx_hash

    def _record_late_proposal(self, tx: Tx, receipt: Receipt) -> None:
        try:
            allocation = decode(tx.payload, Allocation)
        except WireError:
            return
        record = self.rounds.get(allocation.round)
        if record is not None and len(record.late) < MAX_LATE_PROPOSALS:
            numbers = refusal_numbers(receipt.output[2:])  # the output starts with the 2-byte kind
            reason = Reason(Code(receipt.code).name, allocation.policy, numbers)
            record.late.append(LateProposal(tx.sender, allocation.policy, reason))

    def _fold_market_event(self, item: ArchivedEvent) -> None:
        event = item.event
        match event:
            case events.RoundOpened():
                record = RoundRecord(event.instance, event.digest, item.height, item.time_ms)
                self.rounds[event.instance.round] = record
            case events.ProposalAccepted() | events.ProposalRefused():
                if event.round in self.rounds:
                    self.rounds[event.round].proposals.append(event)
            case events.RoundClosed():
                self._close_round(event, item)
            case events.WorkRoundOpened():
                previous = self.work_rounds.get(event.round - 1)
                proposals = previous.later if previous else []  # they were made during the previous round
                self.work_rounds[event.round] = WorkRoundRecord(event, item.height, item.time_ms, proposals)
            case events.GrantsProposed() if event.round - 1 in self.work_rounds:
                self.work_rounds[event.round - 1].later.append(event)
            case events.WorkWon() if event.round in self.work_rounds:
                self.work_rounds[event.round].won = event
            case events.WorkOrphaned() if event.round in self.work_rounds:
                self.work_rounds[event.round].orphans.append(event.server)
            case events.BatchPublisher() if event.round in self.work_rounds:
                self.work_rounds[event.round].published = event
            case events.RewardPaid() | events.SettlerPaid():
                self.earned[event.server] = self.earned.get(event.server, 0) + from_u96(event.wei)
            case events.BatchFrozen():
                withdrawn = self.batches.get(event.batch_id) if event.reason.code == "TOO_LARGE" else None
                self.batches[event.batch_id] = BatchRecord(event, item.height, item.time_ms, withdrawn=withdrawn)
            case events.BatchCertified() if event.batch_id in self.batches:
                self.batches[event.batch_id].certified = True
            case events.BatchClosed() if event.batch_id in self.batches:
                self.batches[event.batch_id].settled_ms = item.time_ms
            case events.FactConflict():
                self.evidence.append(EvidenceRecord("CHAIN_FACT", item.height, event.server, payload=event.block_hash))
            case events.FactApplied(fact=BatchSettled() as fact) if fact.batch_id in self.batches:
                self._record_payment(fact)
                self.batches[fact.batch_id].chain_position = event.block_hash, event.tx_index
            case events.FactApplied(fact=Deposited() | Exited() | OfferOpened() | OfferRefunded() as moved):
                number = self.totals.transfers = self.totals.transfers + 1
                kind, position = _TRANSFER_KINDS[type(moved)], (event.block_hash, event.tx_index)
                self.transfers[number] = TransferRecord(
                    number, kind, moved.ue, moved.wei, item.height, item.time_ms, position
                )
            case _:
                pass

    def _record_payment(self, fact: BatchSettled) -> None:
        record = self.batches[fact.batch_id]
        withdrawn, record.withdrawn = record.withdrawn, None
        if withdrawn is not None and withdrawn.frozen.task_root == fact.task_root:
            withdrawn.settled_ms, withdrawn.tasks = record.settled_ms, withdrawn.tasks or record.tasks
            withdrawn.attestations |= record.attestations
            record = self.batches[fact.batch_id] = withdrawn
        record.fact = fact

    def _add_task(self, offer_id: bytes, offer: Offer, opened_ms: int, maximum: int) -> TaskRecord:
        self.opened += 1
        record = self.tasks[offer_id] = TaskRecord(offer_id, offer, self.opened, opened_ms, maximum)
        return record

    def _close_round(self, event: events.RoundClosed, item: ArchivedEvent) -> None:
        record = self.rounds.get(event.round)
        if record is not None:
            record.closed, record.closed_height, record.closed_ms = event, item.height, item.time_ms
        for choice in event.choices:
            task = self.tasks.get(choice.offer_id)
            if task is not None:
                task.choice = choice
                task.events.append(item.id)

    def _fold_task(self, task: TaskRecord, item: ArchivedEvent) -> None:
        event = item.event
        match event:
            case events.TaskAssigned():
                is_renewed = task.round == event.round
                task.state, task.executor, task.round = TaskState.ASSIGNED, event.executor, event.round
                task.assigned_ms, task.expected_ms, task.file_by_ms = item.time_ms, event.expected_ms, event.file_by_ms
                if event.round in self.rounds and not is_renewed:
                    self.rounds[event.round].assigned.append(event)
            case events.TaskReopened():
                task.state, task.executor, task.assigned_ms, task.result = TaskState.OPEN, None, None, None
                # A result that could not be verified is forgotten, with all that spoke for it.
                task.result_tx, task.done_ms, task.audit = None, None, None
                task.confirmed_by, task.confirming_txs, task.confirmed_height = [], [], 0
                task.reopened += 1
                task.reason = event.reason
            case events.ResultFiled():
                task.result, task.filed_height = event, item.height
                if event.code in SEALED_CODES and event.holders:
                    task.state, task.done_ms = TaskState.DONE, event.done_ms
            case events.AuditDrawn():
                task.audit = event
            case events.AuditFiled() if task.result is not None and _outcome(event) == _outcome(task.result):
                if event.auditor not in task.confirmed_by:
                    task.confirmed_by.append(event.auditor)
            case events.Verdict():
                number, verdict = self.totals.audits, (event.upheld, event.agreeing, event.against)
                self.audits[number] = AuditRecord(
                    number, task.offer_id, task.executor, *verdict, item.height, item.time_ms
                )
            case events.TaskFinal():
                task.state, task.amount = TaskState.FINAL, from_u96(event.amount)
                task.shares = (from_u96(event.source_share), from_u96(event.executor_share))
            case events.AuditorsPaid():
                task.auditors = {pay.server: from_u96(pay.wei) for pay in event.auditors}
                task.amount += sum(task.auditors.values())
            case events.AuditsRepaid():
                task.repaid = {pay.server: from_u96(pay.wei) for pay in event.auditors}
            case events.TaskEnded():
                task.state = task.cause = TaskState(event.state)
                task.reason = event.reason
                task.amount = 0
            case events.TaskRefunded():
                task.state, task.ended_ms = TaskState.REFUNDED, item.time_ms
            case events.TaskSettled():
                task.state, task.batch, task.ended_ms = TaskState.SETTLED, event.batch_id, item.time_ms
                # What the UE paid beyond the task's amount is the gas fee for settling.
                task.settling = from_u96(event.paid) - task.amount
                self._credit_earnings(task)
                if event.batch_id in self.batches and task.offer_id not in self.batches[event.batch_id].tasks:
                    self.batches[event.batch_id].tasks.append(task.offer_id)
            case events.TaskRequeued():
                task.state, task.batch = TaskState.FINAL, None
            case _:
                pass

    def _credit_earnings(self, task: TaskRecord) -> None:
        source_share, executor_share = task.shares
        shares = [(task.offer.source, source_share), *task.auditors.items(), *task.repaid.items()]
        if task.executor is not None:
            shares.append((task.executor, executor_share))
        for server, wei in shares:
            self.earned[server] = self.earned.get(server, 0) + wei

    # ---- after a state transfer

    def adopt(self, market: Market) -> None:
        """Update the task records from a restored state, because the skipped blocks left no events here.

        The skipped blocks' transactions and rounds stay unknown until `gap_repair`, and so does each task's `choice`.
        """
        for task in market.tasks():
            record = self.tasks.get(task.offer_id)
            if record is None:
                record = self._add_task(task.offer_id, task.offer, task.opened_ms, market.max_task_cost(task.offer))
            elif (record.state, record.executor) == (task.state, task.executor):
                continue
            record.state, record.executor, record.reason = TaskState(task.state), task.executor, task.reason
            for name in ("round", "assigned_ms", "expected_ms", "file_by_ms", "batch", "ended_ms"):
                setattr(record, name, getattr(task, name) or None)  # the state has 0 where a record has None
            record.reopened = max(record.reopened, int(task.reopened))
            record.cause = TaskState(task.cause) if task.cause else None
            record.result = None if task.result is None else _result_filed_event(task)
            if task.result is not None and task.code in SEALED_CODES and task.result.holders:
                record.done_ms = task.result.done_ms
            if record.state in {TaskState.FINAL, TaskState.SETTLED} and task.result is not None:
                record.amount = price_of(task.offer, market.charged_fuel(task))
                record.shares, record.repaid = market.payment_shares(task), market.repayments(task)
                record.auditors = market.auditor_payments(task)
                record.amount += sum(record.auditors.values())
            if record.state is TaskState.SETTLED:
                self._credit_earnings(record)


def _outcome(event: events.ResultFiled | events.AuditFiled) -> tuple[int, bytes, int]:
    """The event of an auditor that agrees, with the same proof of the run, has the executor's digest."""
    return event.code, event.result_digest, event.fuel_used


def _confirms(task: TaskRecord, filing: ResultHash) -> bool:
    """Whether this is the filing by which one of `task.confirmed_by` agreed, or a checker's that may yet be."""
    result = task.result
    if result is None or result.cipher_digest is None:
        return task.state == TaskState.ASSIGNED and bool(filing.held)
    is_same = filing.result_digest == audit_digest(result.result_digest, result.cipher_digest)
    return is_same and any(part.server in task.confirmed_by for part in filing.held)


def _labels(task: TaskRecord) -> Mapping[str, int | bytes | None]:
    """Return the labels by which task lists can be filtered."""
    offer = task.offer
    return {
        "ue": offer.ue,
        "kernel": offer.module_digest,
        "source": offer.source,
        "executor": task.executor,
        "state": int(task.state),
    }


def _result_filed_event(task: Task) -> events.ResultFiled:
    """Reconstruct the ResultFiled event of a task from its state."""
    assert task.result is not None
    assert task.executor is not None
    filing, audit = task.result.filing, task.audit
    return events.ResultFiled(
        task.offer_id,
        task.executor,
        filing.code,
        filing.result_digest,
        task.result.cipher_digest,
        filing.fuel_used,
        task.result.done_ms,
        task.result.holders,
        audit.witness if audit else None,
        audit.draw_by_ms if audit else 0,
    )
