"""The market as the ledger's application: it executes a block and returns receipts, writes and events (market.md).

The same state and block give byte-identical results. A refused operation has no effect, except that some refusals are
recorded, such as those of proposals and of proofs of work that come after the winner's. A timeout fires in the first
block whose header time has reached it.

A block is executed in this order: restore credits and lift expired bans, execute the transactions, handle task
timeouts, close the open round, open the next round, freeze a batch, delete old tasks. A server's credit limits the fuel
that it may take on. Freezing a batch fixes the set of finished tasks that are paid together.

The read-only queries are in `queries`.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Self, TypeVar

from msgspec.structs import replace

from edgora.market.audits import audit
from edgora.market.mining import grants, rewards, work_rounds
from edgora.market.model.execution import FORGIVE_MS, Execution
from edgora.market.model.records import Conviction, Task
from edgora.market.model.rules import Refusal
from edgora.market.payments import facts, settlement, stakes
from edgora.market.queries import BatchView, MarketView, RoundView
from edgora.market.tasks import absence, checks, lifecycle, rounds
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.errors import WireError
from edgora.wire.ledger.application import Applied, Outcome, Writes
from edgora.wire.ledger.blocks import BlockContext, Kind, LedgerCode, OrderedTx
from edgora.wire.ledger.pbft import Evidence
from edgora.wire.market import events
from edgora.wire.market.transactions import (
    Absent,
    Advert,
    Allocation,
    Cancel,
    ChainFact,
    Code,
    Dispute,
    Draw,
    Reason,
    ResultHash,
    SettlementPayload,
    TaskPayload,
    TaskState,
    VoucherPart,
)
from edgora.wire.market.work import GrantsPayload, WorkPayload
from edgora.wire.units import Millis

__all__ = ["BatchView", "Market", "RoundView"]

P = TypeVar("P")
_VERSION_2_KINDS = frozenset((Kind.DISPUTE, Kind.EVIDENCE, Kind.WORK, Kind.GRANTS, Kind.POOL, Kind.ABSENT))
"""The transaction kinds that version 1 of the rules does not have."""


class Market(MarketView):
    """The state machine that the ledger runs. It implements `wire.ledger.application.Application`."""

    def __init__(self, genesis: Genesis, ledger_domain: Domain | None = None) -> None:
        """Raises ValueError for invalid market parameters. Only simulations pass `ledger_domain`."""
        self.core = Execution(genesis, ledger_domain)
        self._round_cache: rounds.RoundCache | None = None
        self._placement_cache = rounds.PlacementCache()
        self._speeds_changed = False
        """Whether an advert in this block changed a speed or an uplink, and with it the expiry of OPEN tasks."""
        self._handlers: dict[int, Callable[[OrderedTx, bool], bytes]] = {
            Kind.ADVERT: self._with_payload(Advert, self._advert),
            Kind.TASK: self._with_payload(TaskPayload, self._task),
            Kind.ALLOCATION: self._with_payload(Allocation, self._allocation),
            Kind.RESULT_HASH: self._with_payload(ResultHash, self._result),
            Kind.SETTLEMENT: self._with_payload(SettlementPayload, self._settlement),
            Kind.CHAIN_FACT: self._with_payload(ChainFact, self._fact),
            Kind.DRAW: self._with_payload(Draw, self._draw),
            Kind.CANCEL: self._with_payload(Cancel, self._cancel),
            Kind.DISPUTE: self._with_payload(Dispute, self._dispute),
            Kind.EVIDENCE: self._with_payload(Evidence, self._evidence),
            Kind.ABSENT: self._with_payload(Absent, self._absent),
            Kind.WORK: self._with_payload(WorkPayload, self._work),
            Kind.GRANTS: self._with_payload(GrantsPayload, self._grants),
            Kind.POOL: self._with_payload(VoucherPart, self._pool),
        }

    @classmethod
    def from_genesis(cls, genesis: Genesis) -> Self:
        return cls(genesis)

    # ---- Application

    def apply(self, block: BlockContext, txs: Sequence[OrderedTx]) -> Applied:
        core = self.core
        self._begin_block(block)
        if block.validators:  # empty in the first epoch, whose validators the genesis document names
            core.set_validators(block.validators)
        self._lift_sanctions()
        outcomes = [self._execute(tx, dry=False) for tx in txs]
        if self._speeds_changed:
            core.state.refresh_open()
            self._speeds_changed = False
        while (offer_id := core.state.timers.pop_due(core.now_ms)) is not None:
            self._on_timeout(core.state.tasks[offer_id])
        if self._round_cache is not None and rounds.close_due(core):
            rounds.close_round(core, self._round_cache)
            self._round_cache = None
        if (round_cache := rounds.open_round(core, self._placement_cache)) is not None:
            self._round_cache = round_cache
        freeze_ms = settlement.freeze(core)
        lifecycle.delete_old_tasks(core)
        return Applied(outcomes, self._drain_writes(freeze_ms), core.events)

    def follow(self, block: BlockContext, writes: Writes) -> None:
        """Apply the writes that another `Market` produced for this block, instead of executing the block."""
        core = self.core
        self._begin_block(block)
        previous_round = core.state.round
        core.state.apply_writes(writes)
        core.recount_validators()
        if core.state.round is not previous_round:
            self._rebuild_round_cache()

    def _begin_block(self, block: BlockContext) -> None:
        core = self.core
        core.now_ms, core.height, core.block_hash = block.time_ms, block.height, block.hash
        core.events = []
        core.version = block.version

    def knows(self, sender: bytes) -> bool:
        """Whether `sender` is a server's signer, has an account, or owns a lock (money locked for one task)."""
        state = self.core.state
        return sender in state.signers or sender in state.accounts or sender in state.lock_ues

    def may_validate(self, address: bytes, server: int) -> bool:
        """Whether the server may be a validator with this signer address.

        It must be registered, not leaving, and have at least half of the minimum stake left, so that it has something
        to lose.
        """
        record = self.core.state.servers.get(server)
        if record is None or record.signer != address or record.leaving or not record.registered:
            return False
        return 2 * stakes.min_remaining_stake(self.core, record) >= self.core.min_stake

    def wake_at(self) -> Millis | None:
        wake_ms = self.core.state.meta.wake_ms
        return Millis(wake_ms) if wake_ms else None

    def snapshot(self) -> Mapping[bytes, bytes]:
        return self.core.state.snapshot()

    def restore(self, state: Mapping[bytes, bytes]) -> None:
        """Load a snapshot. Until the next block, time and height are those of the snapshot's last change."""
        core = self.core
        core.state.restore(state)
        core.recount_validators()
        core.now_ms, core.height = core.state.meta.time_ms, core.state.meta.height
        core.events = []
        self._rebuild_round_cache()

    def _rebuild_round_cache(self) -> None:
        round_ = self.core.state.round
        self._round_cache = rounds.build_round_cache(round_.instance) if round_ is not None else None

    def precheck(self, tx: OrderedTx) -> Outcome:
        return self._execute(tx, dry=True)

    # ---- one transaction; with `dry` it is only checked, not executed. A handler returns the receipt's output.

    def _execute(self, tx: OrderedTx, *, dry: bool) -> Outcome:
        kind = tx.tx.kind
        if kind == Kind.NOOP:
            return Outcome(LedgerCode.OK)
        handler = self._handlers.get(kind)
        if handler is None or (kind in _VERSION_2_KINDS and self.core.version < 2):
            return Outcome(Code.KIND_UNSUPPORTED, encode((kind,)))
        try:
            return Outcome(LedgerCode.OK, handler(tx, dry))
        except Refusal as refusal:
            return Outcome(refusal.code, encode(refusal.numbers) if refusal.numbers else b"")
        except WireError:
            return Outcome(LedgerCode.BAD_PAYLOAD)

    @staticmethod
    def _with_payload(
        payload_type: type[P], handler: Callable[[bytes, P, bool], bytes]
    ) -> Callable[[OrderedTx, bool], bytes]:
        return lambda tx, dry: handler(tx.tx.sender, decode(tx.tx.payload, payload_type), dry)

    def _advert(self, sender: bytes, advert: Advert, dry: bool) -> bytes:
        server = checks.advert(self.core, sender, advert)
        if not dry:
            previous = server.advert
            self.core.state.put_server(
                replace(
                    server,
                    advert=replace(advert, tip=None),  # the tip of the audit hash chain is stored only below
                    advert_ms=self.core.now_ms,
                    fit=True,  # a failure clears it, and only a new advert makes the server live again
                    tip=advert.tip if advert.tip is not None else server.tip,
                )
            )
            self.core.emit(events.AdvertFiled(server.id, advert))
            if previous is None or (previous.speed, previous.uplink) != (advert.speed, advert.uplink):
                self._speeds_changed = True
        return b""

    def _task(self, sender: bytes, payload: TaskPayload, dry: bool) -> bytes:
        admitted = checks.task(self.core, sender, payload)
        if not dry:
            lifecycle.open_task(self.core, admitted.offer_id, admitted.offer, admitted.voucher)
        return admitted.offer_id

    def _allocation(self, sender: bytes, allocation: Allocation, dry: bool) -> bytes:
        server = checks.sender_validator(self.core, sender)
        if dry:
            rounds.try_proposal(self.core, self._round_cache, server.id, allocation)
        else:
            rounds.propose(self.core, self._round_cache, server.id, allocation)
        return b""

    def _result(self, sender: bytes, filing: ResultHash, dry: bool) -> bytes:
        checked = checks.result(self.core, sender, filing)
        if dry:
            return b""
        if isinstance(checked, checks.ExecutorFiling):
            audit.file_result(self.core, checked)
        else:
            audit.file_audit(self.core, checked)
        return b""

    def _settlement(self, sender: bytes, payload: SettlementPayload, dry: bool) -> bytes:
        checks.settlement(self.core, sender, payload)
        return payload.batch_hash if dry else settlement.certify_batch(self.core)

    def _fact(self, sender: bytes, fact: ChainFact, dry: bool) -> bytes:
        server = checks.sender_validator(self.core, sender)
        if dry:
            facts.check_attestation(self.core, server, fact)
        else:
            facts.attest(self.core, server, fact)
        return b""

    def _draw(self, sender: bytes, payload: Draw, dry: bool) -> bytes:
        height = self.core.height + 1 if dry else self.core.height  # a dry run checks for the next block
        server = checks.draw(self.core, sender, payload, height)
        if not dry:
            audit.draw(self.core, server, payload)
        return b""

    def _cancel(self, sender: bytes, payload: Cancel, dry: bool) -> bytes:
        task = checks.cancel(self.core, sender, payload)
        if not dry:
            lifecycle.end_unpaid(self.core, task, TaskState.CANCELLED, Reason("CANCELLED", task.offer_id.hex()))
        return b""

    def _dispute(self, sender: bytes, payload: Dispute, dry: bool) -> bytes:
        task = checks.dispute(self.core, sender, payload)
        if not dry:
            audit.dispute(self.core, task)
        return b""

    def _evidence(self, sender: bytes, item: Evidence, dry: bool) -> bytes:
        offender = checks.evidence(self.core, sender, item)
        if not dry:
            self.core.state.convictions.put(offender.signer, Conviction(item.offence, self.core.height))
            self.core.state.put_server(replace(offender, leaving=True))
            lifecycle.mark_not_live(self.core, offender.id, "GUILTY")
        return b""

    def _absent(self, sender: bytes, absent: Absent, dry: bool) -> bytes:
        absence.report(self.core, checks.sender_validator(self.core, sender), absent.server, dry=dry)
        return b""

    def _work(self, sender: bytes, proof: WorkPayload, dry: bool) -> bytes:
        work_rounds.file_proof(self.core, checks.sender_validator(self.core, sender).id, proof, dry=dry)
        return b""

    def _grants(self, sender: bytes, proposal: GrantsPayload, dry: bool) -> bytes:
        grants.propose(self.core, checks.sender_validator(self.core, sender).id, proposal, dry=dry)
        return b""

    def _pool(self, sender: bytes, voucher: VoucherPart, dry: bool) -> bytes:
        rewards.set_pool_voucher(self.core, sender, voucher, dry=dry)
        return b""

    # ---- time

    def _lift_sanctions(self) -> None:
        """Restore reduced credits and lift expired bans."""
        lifecycle.recover_credits(self.core)
        state = self.core.state
        for pair in state.bans.ordered():
            if state.bans[pair].until_ms <= self.core.now_ms:
                state.delete_ban(pair)

    def _on_timeout(self, task: Task) -> None:
        core, offer = self.core, task.offer
        subject = task.offer_id.hex()
        if task.state == TaskState.OPEN:
            reason = Reason("EXPIRED", subject, (offer.deadline_ms, core.now_ms))
            lifecycle.end_unpaid(core, task, TaskState.EXPIRED, reason)
        elif task.state == TaskState.DONE:
            audit.handle_timeout(core, task)
        elif task.executor is not None:  # ASSIGNED
            if core.now_ms > offer.deadline_ms + core.params.file_ms:
                lifecycle.free_room(core, task.executor, task.weight)
                audit.end_late(core, task, Reason("NOTHING_FILED", subject, (task.executor,)))
            elif lifecycle.can_reassign(core, task, task.executor):
                lifecycle.count_late(core, task, task.executor, "LATE")
                lifecycle.reopen(core, task, "OVERDUE")
            else:  # no other server can take the task, so the executor keeps it until filing closes
                core.state.put_task(replace(task, file_by_ms=0))  # 0: never reassign

    def _next_wake_ms(self, freeze_ms: int | None) -> int:
        """The next time at which the state changes without a transaction; 0 if there is none.

        `freeze_ms` is the time when a timeout freezes the next batch.
        """
        core = self.core
        state = core.state
        instants = [state.timers.next_ms(), freeze_ms]
        if state.round is not None:
            instants.append(state.round.closes_ms)
        elif state.open:
            opening_ms = rounds.next_opening_ms(core, self._placement_cache)
            instants.append(opening_ms)
            if opening_ms is None:  # the end of a ban or of a lowered credit may let a task be placed
                instants += [state.bans[pair].until_ms for pair in state.bans.ordered()]
                instants += [
                    server.fault_ms + FORGIVE_MS
                    for server in state.servers.values()
                    if server.fault_ms and server.credit < core.params.credit0
                ]
        return min((instant for instant in instants if instant is not None), default=0)

    def _drain_writes(self, freeze_ms: int | None) -> dict[bytes, bytes | None]:
        core = self.core
        wake_ms = self._next_wake_ms(freeze_ms)
        if wake_ms != core.state.meta.wake_ms:
            core.state.meta = replace(core.state.meta, wake_ms=wake_ms)
        writes = core.state.drain()
        if writes:  # only a block that changed something is recorded in `meta`, which is one more write
            core.state.meta = replace(core.state.meta, height=core.height, time_ms=core.now_ms)
            writes.update(core.state.drain())
        return dict(sorted(writes.items()))
