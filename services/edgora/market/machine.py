"""The market as the ledger's application: it executes a block and returns receipts, writes and events (market.md).

The same state and block give byte-identical results. A refused operation has no effect, except that some refusals are
recorded, such as those of proposals and of proofs of work that come after the winner's. A timeout fires in the first
block whose header time has reached it.

A block is executed in this order: notice a standstill, restore credits and lift expired bans, execute the transactions,
handle task timeouts, close the open round, open the next round, freeze a batch, delete old tasks. A server's credit
limits the fuel that it may take on. Freezing a batch fixes the set of finished tasks that are paid together.

The read-only queries are in `queries`.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Self

from msgspec.structs import replace

from edgora.market import urgency
from edgora.market.audits import absent_auditors, admission, audit, channels, confirmations, engines, verdicts
from edgora.market.mining import grants, rewards, work_rounds
from edgora.market.model.execution import FORGIVE_MS, Execution
from edgora.market.model.records import Conviction, Server, Task
from edgora.market.model.rules import Refusal, require
from edgora.market.payments import facts, restarts, settlement, stakes
from edgora.market.queries import BatchView, MarketView, RoundView
from edgora.market.tasks import (
    absence,
    caller_time,
    checks,
    debts,
    fine_limits,
    full_table,
    lifecycle,
    packs,
    permits,
    preference,
    rounds,
    standing,
    standstills,
    sweeps,
)
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.errors import WireError
from edgora.wire.ledger.application import Applied, Outcome, Writes
from edgora.wire.ledger.blocks import BlockContext, Kind, LedgerCode, OrderedTx
from edgora.wire.ledger.pbft import Evidence
from edgora.wire.market import events
from edgora.wire.market.gas import GasReport
from edgora.wire.market.terms import AnyAdvert, LongAdvert, RaiseCredit, Terms
from edgora.wire.market.transactions import (
    FILING_COUNTS,
    FILING_OF_STRANGER,
    Absent,
    Admit,
    Advert,
    Allocation,
    Cancel,
    ChainFact,
    Code,
    Dispute,
    Draw,
    Reason,
    Refute,
    ResultHash,
    SettlementPayload,
    Silent,
    TaskPayload,
    TaskState,
    VoucherPart,
)
from edgora.wire.market.votes import Endorsement, Permit, Preference
from edgora.wire.market.work import GrantsPayload, WorkPayload
from edgora.wire.units import Millis
from edgora.wire.versions import VERSIONS, rules_of

__all__ = ["BatchView", "Market", "RoundView"]


class Market(MarketView):
    """The state machine that the ledger runs. It implements `wire.ledger.application.Application`."""

    def __init__(self, genesis: Genesis, ledger_domain: Domain | None = None) -> None:
        """Raises ValueError for invalid market parameters. Only simulations pass `ledger_domain`."""
        self.execution = Execution(genesis, ledger_domain)
        self._round_cache: rounds.RoundCache | None = None
        self._placement_cache = rounds.PlacementCache()
        self._query_cache = rounds.PlacementCache()
        """Apart from the one for blocks, whose results no query may change."""
        self._executed_last_block = False
        """False if the state comes from a snapshot, or from another market's writes."""
        self._speeds_changed = False
        """Whether an advert in this block changed a speed or an uplink, and with it the expiry of OPEN tasks."""
        self._handlers: dict[int, Callable[[OrderedTx, bool], bytes]] = {
            Kind.ADVERT: self._with_payload(AnyAdvert, self._advert),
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
            Kind.RAISE: self._with_payload(RaiseCredit, self._raise),
            Kind.GAS: self._with_payload(GasReport, self._gas),
            Kind.ADMIT: self._with_payload(Admit, self._admit),
            Kind.SILENT: self._with_payload(Silent, self._silent),
            Kind.REFUTE: self._with_payload(Refute, self._refute),
            Kind.UNREACHED: self._with_payload(Absent, self._unreached),
            Kind.PERMIT: self._with_payload(Permit, self._permit),
            Kind.ENDORSE: self._with_payload(Endorsement, self._endorse),
            Kind.PREFER: self._with_payload(Preference, self._prefer),
        }

    @classmethod
    def from_genesis(cls, genesis: Genesis) -> Self:
        return cls(genesis)

    # ---- Application

    def apply(self, block: BlockContext, txs: Sequence[OrderedTx]) -> Applied:
        execution = self.execution
        execution.version = block.version  # a snapshot does not name it
        rounds.prepare_search(execution, self._placement_cache, executed_last_block=self._executed_last_block)
        self._executed_last_block = True
        self._begin_block(block)
        if block.validators:  # empty in the first epoch, whose validators the genesis document names
            execution.set_validators(block.validators)
            permits.enforce(execution)  # a former validator needs an approval like any seller
        caller_time.note_start(execution)
        standstills.notice(execution)
        if block.restart is not None:
            restarts.begin(execution, *block.restart)
            verdicts.end_at_restart(execution)
        self._lift_sanctions()
        outcomes = [self._execute(tx, dry=False) for tx in txs]
        restarts.open_if_safe(execution)
        sweeps.begin_or_end(execution)
        if self._speeds_changed:
            execution.state.refresh_open()
            self._speeds_changed = False
        while (offer_id := execution.state.timers.pop_due(execution.now_ms)) is not None:
            self._on_timeout(execution.state.tasks[offer_id])
        if self._round_cache is not None and rounds.close_due(execution, self._round_cache):
            rounds.close_round(execution, self._round_cache)
            self._round_cache = None
        if (round_cache := rounds.open_round(execution, self._placement_cache)) is not None:
            self._round_cache = round_cache
        freeze_ms = settlement.freeze(execution)
        lifecycle.delete_old_tasks(execution)
        channels.delete_old_reports(execution)
        return Applied(outcomes, self._drain_writes(freeze_ms), execution.events)

    def follow(self, block: BlockContext, writes: Writes) -> None:
        """Apply the writes that another `Market` produced for this block, instead of executing the block."""
        execution = self.execution
        self._begin_block(block)
        previous_round = execution.state.round
        execution.state.apply_writes(writes)
        preference.load(execution)
        self._executed_last_block = False
        execution.recount_validators()
        if execution.state.round is not previous_round:
            self._rebuild_round_cache()

    def _begin_block(self, block: BlockContext) -> None:
        execution = self.execution
        execution.now_ms, execution.height, execution.block_hash = block.time_ms, block.height, block.hash
        execution.events, execution.proposer = [], block.proposer
        execution.version = block.version

    def knows(self, sender: bytes) -> bool:
        """Whether `sender` is a server's signer, has an account, or owns a lock (money locked for one task)."""
        state = self.execution.state
        return sender in state.signers or sender in state.accounts or sender in state.lock_ues

    def may_validate(self, address: bytes, server: int) -> bool:
        """Whether the server may be a validator with this signer address.

        It must be registered, not leaving, and have at least half of the minimum stake left, so that it has something
        to lose.
        """
        record = self.execution.state.servers.get(server)
        if record is None or record.signer != address or record.leaving or not record.registered:
            return False
        return 2 * stakes.min_remaining_stake(self.execution, record) >= self.execution.min_stake

    def may_stay(self, address: bytes, server: int) -> bool:
        """Whether the contract would take a next set in which this validator stays."""
        if not rules_of(self.execution.genesis.version).changing_validators:
            return self.may_validate(address, server)  # the first release's contract refuses a set with a leaver
        record = self.execution.state.servers.get(server)
        return record is not None and record.signer == address and record.registered

    @property
    def founders_link_keys(self) -> Sequence[bytes]:
        return [founder.link_key for founder in self.execution.genesis.validators]

    @property
    def last_batch_id(self) -> int:
        return self.execution.state.meta.last_batch

    def wake_at(self) -> Millis | None:
        wake_ms = self.execution.state.meta.wake_ms
        return Millis(wake_ms) if wake_ms else None

    @property
    def is_wake_urgent(self) -> bool:
        """Whether a task waits for a round. Most other timers only make a result final, or close a batch."""
        return bool(self.execution.state.open)

    @property
    def draw_patience_ms(self) -> int:
        return min(urgency.MAX_DRAW_PATIENCE_MS, self.execution.params.draw_ms // 8)

    def is_seal_urgent(self, happened: Sequence[object], tx_count: int) -> bool:
        return urgency.is_seal_urgent(self.execution, happened, tx_count)

    def snapshot(self) -> Mapping[bytes, bytes]:
        return self.execution.state.snapshot()

    def restore(self, state: Mapping[bytes, bytes]) -> None:
        """Load a snapshot. Until the next block, time and height are those of the snapshot's last change."""
        execution = self.execution
        execution.state.restore(state)
        preference.load(execution)
        self._executed_last_block = False
        execution.recount_validators()
        execution.now_ms, execution.height = execution.state.meta.time_ms, execution.state.meta.height
        execution.events = []
        if execution.state.terms and not execution.rules.long_forms:
            # So that long offers are not refused until the next block names the version.
            execution.version = min(version for version in VERSIONS if rules_of(version).long_forms)
        self._rebuild_round_cache()

    def _rebuild_round_cache(self) -> None:
        round_ = self.execution.state.round
        self._round_cache = rounds.build_round_cache(round_.instance) if round_ is not None else None

    def wanted_room(self, server: int, now_ms: int, waited_ms: int) -> packs.WantedRoom:
        """The room that a server's packs should give to offers which have waited for `waited_ms`."""
        return packs.wanted_room(self.execution, self._query_cache, server, now_ms, waited_ms)

    def precheck(self, tx: OrderedTx) -> Outcome:
        return self._execute(tx, dry=True)

    # ---- one transaction; with `dry` it is only checked, not executed. A handler returns the receipt's output.

    def _execute(self, tx: OrderedTx, *, dry: bool) -> Outcome:
        kind = tx.tx.kind
        if kind == Kind.NOOP:
            return Outcome(LedgerCode.OK)
        handler = self._handlers.get(kind)
        rules = self.execution.rules
        if handler is None or not rules.has_kind(kind) or (kind == Kind.EVIDENCE and not rules.evidence):
            return Outcome(Code.KIND_UNSUPPORTED, encode((kind,)))
        try:
            return Outcome(LedgerCode.OK, handler(tx, dry))
        except Refusal as refusal:
            return Outcome(refusal.code, encode(refusal.numbers) if refusal.numbers else b"")
        except WireError:
            return Outcome(LedgerCode.BAD_PAYLOAD)

    @staticmethod
    def _with_payload[P](
        payload_type: type[P], handler: Callable[[bytes, P, bool], bytes]
    ) -> Callable[[OrderedTx, bool], bytes]:
        return partial(_handle_payload, payload_type, handler)  # a copy of the market would share a closure

    def _advert(self, sender: bytes, advert: Advert, dry: bool) -> bytes:
        server = checks.advert(self.execution, sender, advert)
        if not dry:
            terms = advert.terms if isinstance(advert, LongAdvert) else None
            advert = Advert(*(getattr(advert, name) for name in Advert.__struct_fields__))  # as every client reads it
            previous = server.advert
            self.execution.state.put_server(
                replace(
                    server,
                    advert=replace(advert, tip=None),  # the tip of the audit hash chain is stored only below
                    advert_ms=self.execution.now_ms,
                    fit=True,  # a failure clears it, and only a new advert makes the server live again
                    tip=advert.tip if advert.tip is not None else server.tip,
                )
            )
            self.execution.emit(events.AdvertFiled(server.id, advert))
            if debts.owes(self.execution, server.id):
                lifecycle.mark_not_live(self.execution, server.id, "OWES")
            if fine_limits.pause_ends_ms(self.execution, server.id) > self.execution.now_ms:
                lifecycle.mark_not_live(self.execution, server.id, "FINED")
            if previous is None or (previous.speed, previous.uplink) != (advert.speed, advert.uplink):
                self._speeds_changed = True
            if terms != self.execution.state.terms.get(server.id):
                self._change_terms(self.execution.state.servers[server.id], terms)
        return b""

    def _change_terms(self, server: Server, terms: Terms | None) -> None:
        execution = self.execution
        execution.put_terms(server.id, terms)
        execution.emit(events.TermsFiled(server.id, execution.terms_of(server)))
        engines.release_work(execution, server)
        self._speeds_changed = True

    def _task(self, sender: bytes, payload: TaskPayload, dry: bool) -> bytes:
        admitted = checks.task(self.execution, sender, payload)
        if not dry:
            full_table.make_room(self.execution)
            lifecycle.open_task(self.execution, admitted.offer_id, admitted.offer, admitted.voucher)
        return admitted.offer_id

    def _allocation(self, sender: bytes, allocation: Allocation, dry: bool) -> bytes:
        server = checks.sender_validator(self.execution, sender)
        if dry:
            rounds.try_proposal(self.execution, self._round_cache, server.id, allocation)
        else:
            rounds.propose(self.execution, self._round_cache, server.id, allocation)
        return b""

    def _result(self, sender: bytes, filing: ResultHash, dry: bool) -> bytes:
        checked = checks.result(self.execution, sender, filing)
        if isinstance(checked, checks.ExecutorFiling) and not dry:
            audit.file_result(self.execution, checked)
        elif isinstance(checked, checks.AuditFiling) and not dry:
            audit.file_audit(self.execution, checked)
        elif isinstance(checked, checks.CheckerFiling) and not dry:
            confirmations.file_confirmation(self.execution, checked)
        if not self.execution.rules.admission:
            return b""
        return FILING_COUNTS if self.execution.counts(self.execution.state.signers[sender]) else FILING_OF_STRANGER

    def _settlement(self, sender: bytes, payload: SettlementPayload, dry: bool) -> bytes:
        checks.settlement(self.execution, sender, payload)
        return payload.batch_hash if dry else settlement.certify_batch(self.execution)

    def _fact(self, sender: bytes, fact: ChainFact, dry: bool) -> bytes:
        if not facts.is_known_kind(self.execution, fact.fact):
            raise WireError("this fact needs version 9 of the rules")  # earlier releases cannot decode it
        server = checks.sender_validator(self.execution, sender)
        if dry:
            facts.check_attestation(self.execution, server, fact)
        else:
            facts.attest(self.execution, server, fact)
        return b""

    def _draw(self, sender: bytes, payload: Draw, dry: bool) -> bytes:
        height = self.execution.height + 1 if dry else self.execution.height  # a dry run checks for the next block
        server = checks.draw(self.execution, sender, payload, height)
        if not dry:
            audit.draw(self.execution, server, payload)
        return b""

    def _cancel(self, sender: bytes, payload: Cancel, dry: bool) -> bytes:
        task = checks.cancel(self.execution, sender, payload)
        if dry:
            return b""
        if task.state == TaskState.OPEN:
            lifecycle.end_cancelled(self.execution, task)
        else:
            lifecycle.ask_to_stop(self.execution, task)
        return b""

    def _dispute(self, sender: bytes, payload: Dispute, dry: bool) -> bytes:
        task = checks.dispute(self.execution, sender, payload)
        if not dry:
            audit.dispute(self.execution, task)
        return b""

    def _evidence(self, sender: bytes, item: Evidence, dry: bool) -> bytes:
        offender = checks.evidence(self.execution, sender, item)
        if not dry:
            self.execution.state.convictions.put(offender.signer, Conviction(item.offence, self.execution.height))
            self.execution.state.put_server(replace(offender, leaving=True))
            lifecycle.mark_not_live(self.execution, offender.id, "GUILTY")
        return b""

    def _absent(self, sender: bytes, absent: Absent, dry: bool) -> bytes:
        execution, server = self.execution, absent.server
        reporter, has_audits = (
            checks.sender_validator(execution, sender),
            bool(absent_auditors.awaiting(execution, server)),
        )
        if absence.report(execution, reporter, server, has_audits=has_audits, dry=dry):
            absent_auditors.pass_over(execution, server)
        return b""

    def _unreached(self, sender: bytes, report: Absent, dry: bool) -> bytes:
        reporter = checks.sender_validator(self.execution, sender)
        absence.report_unreached(self.execution, reporter, report.server, dry=dry)
        return b""

    def _work(self, sender: bytes, proof: WorkPayload, dry: bool) -> bytes:
        work_rounds.file_proof(self.execution, checks.sender_validator(self.execution, sender).id, proof, dry=dry)
        return b""

    def _grants(self, sender: bytes, proposal: GrantsPayload, dry: bool) -> bytes:
        grants.propose(self.execution, checks.sender_validator(self.execution, sender).id, proposal, dry=dry)
        return b""

    def _pool(self, sender: bytes, voucher: VoucherPart, dry: bool) -> bytes:
        rewards.set_pool_voucher(self.execution, sender, voucher, dry=dry)
        return b""

    def _raise(self, sender: bytes, vote: RaiseCredit, dry: bool) -> bytes:
        stakes.vote_for_credit(self.execution, checks.sender_validator(self.execution, sender).id, vote, dry=dry)
        return b""

    def _gas(self, sender: bytes, report: GasReport, dry: bool) -> bytes:
        server = checks.sender_validator(self.execution, sender)
        if not dry:
            self.execution.state.gas_reports.put(server.id, report)
        return b""

    def _admit(self, sender: bytes, vote: Admit, dry: bool) -> bytes:
        admission.vote(self.execution, checks.sender_validator(self.execution, sender).id, vote, dry=dry)
        if not dry:
            permits.enforce(self.execution)
        return b""

    def _permit(self, sender: bytes, vote: Permit, dry: bool) -> bytes:
        permits.vote(self.execution, checks.sender_validator(self.execution, sender).id, vote, dry=dry)
        return b""

    def _endorse(self, sender: bytes, endorsement: Endorsement, dry: bool) -> bytes:
        permits.endorse(self.execution, checks.sender_server(self.execution, sender), endorsement, dry=dry)
        return b""

    def _prefer(self, sender: bytes, vote: Preference, dry: bool) -> bytes:
        preference.vote(self.execution, checks.sender_validator(self.execution, sender).id, vote, dry=dry)
        return b""

    def _silent(self, sender: bytes, report: Silent, dry: bool) -> bytes:
        channels.report_silence(self.execution, checks.sender_validator(self.execution, sender).id, report, dry=dry)
        return b""

    def _refute(self, sender: bytes, proof: Refute, dry: bool) -> bytes:
        require(sender == proof.offer.ue, Code.NOT_YOUR_TASK)
        channels.refute(self.execution, proof, dry=dry)
        return b""

    # ---- time

    def _lift_sanctions(self) -> None:
        """Restore reduced credits and lift expired bans."""
        lifecycle.recover_credits(self.execution)
        state = self.execution.state
        for pair in state.bans.ordered():
            if state.bans[pair].until_ms <= self.execution.now_ms:
                state.delete_ban(pair)
        state.delete_setbacks(self.execution.now_ms)

    def _on_timeout(self, task: Task) -> None:
        execution, offer = self.execution, task.offer
        subject = task.offer_id.hex()
        if task.state == TaskState.ASSIGNED:
            standing.count_silence(execution, task)
        if task.state == TaskState.OPEN:
            reason = Reason("EXPIRED", subject, (offer.deadline_ms, execution.now_ms))
            lifecycle.end_unpaid(execution, task, TaskState.EXPIRED, reason)
        elif task.state == TaskState.DONE:
            audit.handle_timeout(execution, task)
        elif task.run.cancel_ms:
            lifecycle.end_cancelled(execution, task)
        elif task.executor is not None:  # ASSIGNED
            if execution.now_ms > offer.deadline_ms + execution.params.file_ms:
                lifecycle.free_room(execution, task.executor, task.weight)
                audit.end_late(execution, task, Reason("NOTHING_FILED", subject, (task.executor,)))
            elif not lifecycle.can_reassign(execution, task, task.executor):  # it keeps the task until filing closes
                execution.state.put_task(replace(task, file_by_ms=0))  # 0: never reassign
            elif standstills.excuses(execution, task):
                lifecycle.take_back(execution, task, "STANDSTILL")
            else:
                lifecycle.count_late(execution, task, task.executor, "LATE")
                lifecycle.reopen(execution, task, "OVERDUE")

    def _next_wake_ms(self, freeze_ms: int | None) -> int:
        """The next time at which the state changes without a transaction; 0 if there is none.

        `freeze_ms` is the time when a timeout freezes the next batch.
        """
        execution = self.execution
        state = execution.state
        instants = [urgency.next_timer_ms(execution), freeze_ms, standstills.next_beat_ms(execution)]
        if state.round is not None:
            instants.append(state.round.closes_ms)
        elif state.open:
            opening_ms = rounds.next_opening_ms(execution, self._placement_cache)
            instants.append(opening_ms)
            if opening_ms is None:  # the end of a ban or of a lowered credit may let a task be placed
                instants.append(sweeps.next_step_ms(execution))
                instants += [state.standings[server].until_ms for server in execution.convicted_strangers()]
                instants += [state.bans[pair].until_ms for pair in state.bans.ordered()]
                instants += [
                    server.fault_ms + FORGIVE_MS
                    for server in state.servers.values()
                    if server.fault_ms and server.credit < execution.credit0
                ]
        return min((instant for instant in instants if instant is not None), default=0)

    def _drain_writes(self, freeze_ms: int | None) -> dict[bytes, bytes | None]:
        execution = self.execution
        wake_ms = self._next_wake_ms(freeze_ms)
        if wake_ms != execution.state.meta.wake_ms:
            execution.state.meta = replace(execution.state.meta, wake_ms=wake_ms)
        writes = execution.state.drain()
        if writes:  # only a block that changed something is recorded in `meta`, which is one more write
            execution.state.meta = replace(execution.state.meta, height=execution.height, time_ms=execution.now_ms)
            writes.update(execution.state.drain())
        return dict(sorted(writes.items()))


def _handle_payload[P](
    payload_type: type[P], handler: Callable[[bytes, P, bool], bytes], tx: OrderedTx, dry: bool
) -> bytes:
    return handler(tx.tx.sender, decode(tx.tx.payload, payload_type), dry)
