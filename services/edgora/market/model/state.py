"""The market's state: tables of records, and indexes derived from them.

`drain` returns the changes since its last call, so the writes of all blocks add up to `snapshot`. No result may depend
on the iteration order of a dict or set, because `restore` changes that order.

    key = "m/" + table's letter + "/" + record's key;    value = canonical MessagePack of the record

The tables by letter, with the record's key in parentheses (`records` and `work_records` describe the records):

    s server (id)    a account (ue)     k lock (lock key)    t task (offer id)    q entry (order)    b batch
    r round          v voter (id)       f fact (place)       h head (id)          x ban (source, executor)    m meta
    d dispute (offer id)    e validator set    g conviction (signer)    p proof of a run (offer id)    c settler
    i absence (server id)   w work round    n proposed grants (id)    y miner (id)   u publisher
    o terms (id)     j dropped engines (id)    l vote for more credit (id)    z raised credit
    G gas report (id)    B withdrawn batch    A admission (id)    S standstill    P reports on a pack (offer id)
    D sample (offer id)    O debts for audits (id)    R repayment (offer id)
    V permit (subject)    W endorsement (id)    L vote for a preference (id)    M preference
    H standing (id)    N standing of unproven strangers    F first pay (id)    T turn (ue)    Q sweep
    E end    C recent fines (id)    Z restart    I start of the caller's time    K checkers (offer id)
    Y setbacks (ue, source)

An id is a server's. An order is a number from `next_order`. A fact is an event of the contract, and its place is its
position in the chain's log.
"""

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from msgspec.structs import replace

from edgora.market.model import records, work_records
from edgora.market.model.account_queues import AccountQueues
from edgora.market.model.tables import Table, bytes_keyed_table, int_key_codec, int_keyed_table
from edgora.market.model.timers import Timers
from edgora.wire.chain.facts import EndScheduled
from edgora.wire.encoding.codec import decode, either, encode
from edgora.wire.errors import Broken
from edgora.wire.ledger.application import Writes
from edgora.wire.market.gas import GasReport
from edgora.wire.market.state_records import account_key, server_key
from edgora.wire.market.terms import RaiseCredit, Terms, memory_mib
from edgora.wire.market.transactions import TaskState
from edgora.wire.market.votes import Endorsement, Preference

__all__ = ["State", "Table", "Timers", "account_key", "lock_record_key", "server_key", "task_key"]


def lock_record_key(key: bytes) -> bytes:
    return b"m/k/" + key


def task_key(offer_id: bytes) -> bytes:
    return b"m/t/" + offer_id


def _awaited_witness(task: records.Task | None) -> int | None:
    """The task's witness: the server whose random number (a DRAW) decides whether the task is audited.

    None if the task has no witness, is not DONE, or has auditors already (`audit.number` counts their draws).
    """
    if task is None or task.state != TaskState.DONE or task.audit is None or task.audit.number:
        return None
    return task.audit.witness


_MAX_BAN_CAUSES = 32
_ANY_CHECKERS = either(records.Checkers, records.TimedCheckers)


def _pair_key(pair: tuple[int, int]) -> bytes:
    return pair[0].to_bytes(2, "big") + pair[1].to_bytes(2, "big")


def _setback_key(ue: bytes, source: int) -> bytes:
    return ue + source.to_bytes(2)


class State:
    """All tables and indexes. The callback `due` returns the time of a task's next timeout."""

    def __init__(self, due: Callable[[records.Task], int | None]) -> None:
        self._next_timeout_ms = due
        self.servers = int_keyed_table("s", 2, records.Server)
        self.entries = int_keyed_table("q", 8, records.Entry)
        self.voters = int_keyed_table("v", 2, records.Voter)
        self.heads = int_keyed_table("h", 2, records.HeadSeen)
        self.bans: Table[tuple[int, int], records.Ban] = Table(
            "x",
            _pair_key,
            lambda data: (int.from_bytes(data[:2], "big"), int.from_bytes(data[2:], "big")),
            encode,
            lambda data: decode(data, records.Ban),
        )
        self.accounts: Table[bytes, records.Account] = Table(
            "a", bytes, bytes, lambda a: encode(a.to_wire()), lambda data: decode(data, records.AccountWire).to_record()
        )
        self.locks: Table[bytes, records.Lock] = Table(
            "k", bytes, bytes, lambda x: encode(x.to_wire()), lambda data: decode(data, records.LockWire).to_record()
        )
        self.tasks: Table[bytes, records.Task] = Table("t", bytes, bytes, encode, records.decode_task)
        self.disputes = bytes_keyed_table("d", records.DisputeRecord)
        self.run_proofs = bytes_keyed_table("p", records.RunProof)
        self.facts = bytes_keyed_table("f", records.FactRecord)
        self.convictions = bytes_keyed_table("g", records.Conviction)
        self.absences = int_keyed_table("i", 2, records.Absence)
        self._batch = bytes_keyed_table("b", records.BatchRecord)
        self._settler = bytes_keyed_table("c", records.Settler)
        self._round = bytes_keyed_table("r", records.RoundRecord)
        self._meta = bytes_keyed_table("m", records.Meta)
        self._validator_set = bytes_keyed_table("e", records.ValidatorSet)
        self.grant_proposals = int_keyed_table("n", 2, work_records.ProposedGrants)
        self.miners: Table[int, work_records.Miner] = Table(
            "y",
            *int_key_codec(2),
            lambda m: encode(m.to_wire()),
            lambda data: decode(data, work_records.MinerWire).to_record(),
        )
        self._work_round = bytes_keyed_table("w", work_records.WorkRound)
        self._publisher = bytes_keyed_table("u", work_records.Publisher)
        self.terms = int_keyed_table("o", 2, Terms)
        self.dropped_engines = int_keyed_table("j", 2, records.DroppedEngines)
        self.credit_votes = int_keyed_table("l", 2, RaiseCredit)
        self._raised_credit = bytes_keyed_table("z", RaiseCredit)
        self.gas_reports = int_keyed_table("G", 2, GasReport)
        self._withdrawn = bytes_keyed_table("B", records.BatchRecord)
        self.admissions = int_keyed_table("A", 2, records.AdmissionRecord)
        self.packs = bytes_keyed_table("P", records.PackRecord)
        self._standstill = bytes_keyed_table("S", records.Standstill)
        self.samples = bytes_keyed_table("D", records.Sample)
        self.audit_debts = int_keyed_table("O", 2, records.AuditDebts)
        self.repayments = bytes_keyed_table("R", records.Repayment)
        self.unreached = int_keyed_table("U", 2, records.Absence)
        self._ban_causes = bytes_keyed_table("X", records.BanCauses)
        self.standings = int_keyed_table("H", 2, records.Standing)
        self._unproven = bytes_keyed_table("N", records.Standing)
        self.first_pays = int_keyed_table("F", 2, records.FirstPay)
        self._turns = bytes_keyed_table("T", records.Turn)
        self._sweep = bytes_keyed_table("Q", records.Sweep)
        self.permits = bytes_keyed_table("V", records.PermitRecord)
        self.endorsements = int_keyed_table("W", 2, Endorsement)
        self.preference_votes = int_keyed_table("L", 2, Preference)
        self._preference = bytes_keyed_table("M", Preference)
        self._end = bytes_keyed_table("E", EndScheduled)
        self.recent_fines = int_keyed_table("C", 2, records.RecentFines)
        self._restart = bytes_keyed_table("Z", records.Restart)
        self.checkers: Table[bytes, records.Checkers] = bytes_keyed_table("K", _ANY_CHECKERS)
        self.late_checkers = int_keyed_table("J", 2, records.LateCheckers)
        self._setbacks = bytes_keyed_table("Y", records.Setbacks)
        self._caller_time_start = bytes_keyed_table("I", records.CallerTimeStart)
        self._tables: tuple[Table[Any, Any], ...] = tuple(x for x in vars(self).values() if isinstance(x, Table))
        self._by_prefix = {table.prefix: table for table in self._tables}
        self._reset_indexes()
        self._meta.put(b"", records.Meta())

    def _reset_indexes(self) -> None:
        self.open: list[tuple[int, bytes]] = []
        """The (order, offer id) of each OPEN task, in arrival order."""
        self.open_of: dict[bytes, int] = {}
        """The number of OPEN tasks of each UE."""
        self.queues = AccountQueues(self._turns.get)
        self.open_packs = 0
        """The number of OPEN tasks that are packs of channels."""
        self.tasks_by_state: dict[int, set[bytes]] = {state: set() for state in TaskState}
        """The offer ids of the tasks in each state."""
        self.assigned, self.done = self.tasks_by_state[TaskState.ASSIGNED], self.tasks_by_state[TaskState.DONE]
        self.in_audit: set[bytes] = set()
        """The DONE tasks that are being audited."""
        self.awaiting_draw: dict[int, set[bytes]] = {}
        """For each witness, the DONE tasks that wait for its DRAW."""
        self.memory_used: dict[int, int] = {}
        """For each server, the MiB of its ASSIGNED tasks."""
        self.queue: list[int] = []
        """The settlement queue: the keys of `entries`, ascending."""
        self.timers = Timers()
        """The next timeout of each task."""
        self.ends = Timers()
        """The deadlines of finished tasks. A task is deleted some time after its deadline."""
        self.finals = Timers()
        """The time at which each FINAL task became FINAL."""
        self._setback_ends = Timers()
        """When the first setback of each UE at each source ends."""
        self.signers: dict[bytes, int] = {}
        """The server id of each signer address."""
        self.lock_ues: dict[bytes, int] = {}
        """The number of locks of each UE that has any."""
        self.locked_wei = Counter[bytes]()
        """The sum of each UE's locks."""
        self.lock_deadlines: list[tuple[int, bytes]] = []
        """(deadline_s, key) of every lock, ascending."""
        self.pending: dict[int, dict[int, bytes]] = {}
        """Attestations that wait for a quorum, as server id -> order -> the fact's key in `facts`."""
        self.first_expiry: tuple[tuple[int, ...], int | None] = ((), None)
        """The earliest expiry among the payments of the next batch, after the revisions for which that was found."""
        self.placement_dirty = True
        """False after a search has found no task to place. Any change that could allow a placement sets it.

        It is in no snapshot. `rounds.prepare_search` gives it the same value on all replicas before each block.
        """

    # ---- single records: each is the only row of its table, under the empty key

    @property
    def meta(self) -> records.Meta:
        return self._meta[b""]

    @meta.setter
    def meta(self, meta: records.Meta) -> None:
        self._meta.put(b"", meta)

    @property
    def batch(self) -> records.BatchRecord | None:
        return self._batch.get(b"")

    @batch.setter
    def batch(self, batch: records.BatchRecord | None) -> None:
        self._batch.put(b"", batch)

    @property
    def withdrawn(self) -> records.BatchRecord | None:
        """The certified batch that the empty `batch` of the same id replaces. The chain can still pay either."""
        return self._withdrawn.get(b"")

    @withdrawn.setter
    def withdrawn(self, batch: records.BatchRecord | None) -> None:
        self._withdrawn.put(b"", batch)

    @property
    def settler(self) -> records.Settler | None:
        """The server that is paid for settling the frozen batch; None if no server is paid."""
        return self._settler.get(b"")

    @settler.setter
    def settler(self, settler: records.Settler | None) -> None:
        self._settler.put(b"", settler)

    @property
    def round(self) -> records.RoundRecord | None:
        return self._round.get(b"")

    @round.setter
    def round(self, round_: records.RoundRecord | None) -> None:
        self._round.put(b"", round_)

    @property
    def validator_set(self) -> records.ValidatorSet | None:
        return self._validator_set.get(b"")

    @validator_set.setter
    def validator_set(self, validator_set: records.ValidatorSet) -> None:
        self._validator_set.put(b"", validator_set)

    @property
    def work_round(self) -> work_records.WorkRound | None:
        return self._work_round.get(b"")

    @work_round.setter
    def work_round(self, round_: work_records.WorkRound) -> None:
        self._work_round.put(b"", round_)

    @property
    def publisher(self) -> work_records.Publisher | None:
        return self._publisher.get(b"")

    @publisher.setter
    def publisher(self, publisher: work_records.Publisher) -> None:
        self._publisher.put(b"", publisher)

    @property
    def raised_credit(self) -> RaiseCredit | None:
        return self._raised_credit.get(b"")

    @raised_credit.setter
    def raised_credit(self, raised: RaiseCredit) -> None:
        self._raised_credit.put(b"", raised)

    @property
    def standstill(self) -> records.Standstill | None:
        return self._standstill.get(b"")

    @standstill.setter
    def standstill(self, standstill: records.Standstill) -> None:
        self._standstill.put(b"", standstill)

    @property
    def unproven(self) -> records.Standing | None:
        return self._unproven.get(b"")

    @unproven.setter
    def unproven(self, standing: records.Standing) -> None:
        self._unproven.put(b"", standing)

    @property
    def preference(self) -> Preference | None:
        """What a quorum has voted for; None while the genesis document's preference holds."""
        return self._preference.get(b"")

    @preference.setter
    def preference(self, preference: Preference) -> None:
        self._preference.put(b"", preference)

    @property
    def end(self) -> EndScheduled | None:
        """The contract's newest word on the consortium's end; None if nobody has ever asked for one."""
        return self._end.get(b"")

    @end.setter
    def end(self, end: EndScheduled) -> None:
        self._end.put(b"", end)

    @property
    def restart(self) -> records.Restart | None:
        return self._restart.get(b"")

    @restart.setter
    def restart(self, restart: records.Restart | None) -> None:
        self._restart.put(b"", restart)

    @property
    def caller_time_start(self) -> records.CallerTimeStart | None:
        return self._caller_time_start.get(b"")

    @caller_time_start.setter
    def caller_time_start(self, start: records.CallerTimeStart) -> None:
        self._caller_time_start.put(b"", start)

    # ---- records with indexes

    @property
    def sweep(self) -> records.Sweep | None:
        return self._sweep.get(b"")

    @sweep.setter
    def sweep(self, sweep: records.Sweep | None) -> None:
        begins_or_ends = (sweep is None) != (self.sweep is None)
        self._sweep.put(b"", sweep)
        if begins_or_ends:
            self._set_expiries()

    def send_to_back(self, ue: bytes, skipped: int | None = None) -> None:
        """Put an account behind all that wait now, if it has OPEN tasks."""
        if ue in self.open_of:
            self._put_turn(ue, records.Turn(self.next_order(), self.skipped_of(ue) if skipped is None else skipped))

    def skipped_of(self, ue: bytes) -> int:
        """`Turn.skipped` of an account with OPEN tasks. Past the end of its tasks, it begins again."""
        turn = self._turns.get(ue)
        return turn.skipped if turn and self.sweep and turn.skipped + 1 < self.open_of[ue] else 0

    def forget_turn(self, ue: bytes) -> None:
        """Delete the turn of an account, if it has no OPEN task any more."""
        if ue in self._turns and ue not in self.open_of:
            self._put_turn(ue, None)

    def _put_turn(self, ue: bytes, turn: records.Turn | None) -> None:
        self._turns.put(ue, turn)
        self.queues.update_line(ue)

    def put_server(self, server: records.Server) -> None:
        self.servers.put(server.id, server)
        self.signers[server.signer] = server.id
        self.placement_dirty = True

    def put_task(self, task: records.Task) -> None:
        self._index_task(self.tasks.get(task.offer_id), task)
        self.tasks.put(task.offer_id, task)

    def delete_task(self, offer_id: bytes) -> None:
        self._index_task(self.tasks[offer_id], None)
        self.tasks.delete(offer_id)
        for table in (self.disputes, self.run_proofs, self.samples, self.repayments, self.checkers):
            if offer_id in table:
                table.delete(offer_id)

    def checkers_of(self, offer_id: bytes) -> tuple[records.Checker, ...]:
        checkers = self.checkers.get(offer_id)
        return () if checkers is None else checkers.named

    def put_lock(self, key: bytes, lock: records.Lock) -> None:
        if key in self.locks:
            self.delete_lock(key)
        self._index_lock(key, lock)
        self.locks.put(key, lock)

    def delete_lock(self, key: bytes) -> None:
        lock = self.locks[key]
        self.lock_ues[lock.ue] -= 1
        self.locked_wei[lock.ue] -= lock.wei
        if not self.lock_ues[lock.ue]:
            del self.lock_ues[lock.ue], self.locked_wei[lock.ue]
        del self.lock_deadlines[bisect_left(self.lock_deadlines, (lock.deadline_s, key))]
        self.locks.delete(key)

    def _index_lock(self, key: bytes, lock: records.Lock) -> None:
        self.lock_ues[lock.ue] = self.lock_ues.get(lock.ue, 0) + 1
        self.locked_wei[lock.ue] += lock.wei
        insort(self.lock_deadlines, (lock.deadline_s, key))

    def put_entry(self, order: int, entry: records.Entry) -> None:
        self.queue.append(order)  # orders only grow, so the queue stays sorted
        self.entries.put(order, entry)

    def drop_entries(self, count: int) -> None:
        for order in self.queue[:count]:
            self.entries.delete(order)
        del self.queue[:count]

    def put_ban(self, source: int, executor: int, until_ms: int) -> None:
        self.bans.put((source, executor), records.Ban(until_ms))

    def ban_causes(self, source: int, executor: int) -> tuple[bytes, ...]:
        return (self._ban_causes.get(_pair_key((source, executor))) or records.BanCauses()).ues

    def add_ban_cause(self, source: int, executor: int, ue: bytes) -> None:
        ues = tuple(dict.fromkeys((ue, *self.ban_causes(source, executor))))
        self._ban_causes.put(_pair_key((source, executor)), records.BanCauses(ues[:_MAX_BAN_CAUSES]))

    def delete_ban(self, pair: tuple[int, int]) -> None:
        self.bans.delete(pair)
        if self.ban_causes(*pair):
            self._ban_causes.delete(_pair_key(pair))
        self.placement_dirty = True

    def setbacks(self, ue: bytes, source: int) -> dict[int, records.Setback]:
        found = self._setbacks.get(_setback_key(ue, source))
        return {} if found is None else {each.server: each for each in found.noted}

    def put_setbacks(self, ue: bytes, source: int, noted: Iterable[records.Setback]) -> None:
        self._put_setbacks(_setback_key(ue, source), tuple(noted))

    def _put_setbacks(self, key: bytes, noted: tuple[records.Setback, ...]) -> None:
        self._setbacks.put(key, records.Setbacks(noted) if noted else None)
        self._setback_ends.set(key, 0, min((each.until_ms for each in noted), default=None))

    def delete_setbacks(self, now_ms: int) -> None:
        """Delete those that have ended."""
        while (key := self._setback_ends.pop_due(now_ms)) is not None:
            self._put_setbacks(key, tuple(each for each in self._setbacks[key].noted if each.until_ms > now_ms))

    def put_fact(self, place: bytes, fact: records.FactRecord) -> None:
        before = self.facts.get(place)
        for old in before.attestations if before else ():
            del self.pending[old.server][old.order]
        for new in fact.attestations:
            self.pending.setdefault(new.server, {})[new.order] = place
        if fact.applied is None and not fact.attestations:
            self.facts.delete(place)
        else:
            self.facts.put(place, fact)

    def next_order(self) -> int:
        """Take the next number of the counter that orders tasks, results, queue entries, proposals and attestations."""
        order = self.meta.order
        self.meta = replace(self.meta, order=order + 1)
        return order

    def refresh_open(self) -> None:
        """Recompute when the OPEN tasks expire. Call this after adverts change: expiry depends on servers' speeds."""
        if self.sweep is None:  # in a long queue it does not
            self._set_expiries()

    def _set_expiries(self) -> None:
        for order, offer_id in self.open:
            self.timers.set(offer_id, order, self._next_timeout_ms(self.tasks[offer_id]))

    def _index_task(self, old: records.Task | None, new: records.Task | None) -> None:
        """Update the indexes for a changed task. `old` is None if the task is new, `new` if it is deleted."""
        task = new or old
        assert task is not None
        offer_id = task.offer_id
        ue = task.offer.ue
        old_state = old.state if old else None
        new_state = new.state if new else None
        if old_state != new_state:
            if old_state == TaskState.OPEN:
                del self.open[bisect_left(self.open, (task.order, offer_id))]
                self.queues.remove(task)
                self.open_packs -= task.offer.is_channel
                self.open_of[ue] -= 1
                if not self.open_of[ue]:
                    del self.open_of[ue]
            if old_state is not None:
                self.tasks_by_state[old_state].discard(offer_id)
            if new_state is not None:
                self.tasks_by_state[new_state].add(offer_id)
            if new_state == TaskState.OPEN:
                insort(self.open, (task.order, offer_id))
                self.queues.add(task)
                self.open_packs += task.offer.is_channel
                self.open_of[ue] = self.open_of.get(ue, 0) + 1
                self.placement_dirty = True
        if old is not None and old_state == TaskState.ASSIGNED and old.executor is not None:
            self.memory_used[old.executor] -= memory_mib(task.offer)
        if new is not None and new_state == TaskState.ASSIGNED and new.executor is not None:
            self.memory_used[new.executor] = self.memory_used.get(new.executor, 0) + memory_mib(task.offer)
        if (witness := _awaited_witness(old)) is not None:
            self.awaiting_draw[witness].discard(offer_id)
        if (witness := _awaited_witness(new)) is not None:
            self.awaiting_draw.setdefault(witness, set()).add(offer_id)
        if new_state == TaskState.DONE and new is not None and new.audit is not None and new.audit.number:
            self.in_audit.add(offer_id)
        else:
            self.in_audit.discard(offer_id)
        self.timers.set(offer_id, task.order, self._next_timeout_ms(new) if new else None)
        self.ends.set(offer_id, task.order, task.offer.deadline_ms if new_state in records.FINISHED else None)
        self.finals.set(offer_id, task.order, task.ended_ms if new_state == TaskState.FINAL else None)

    # ---- the whole state

    def drain(self) -> dict[bytes, bytes | None]:
        """Return the changes since the last drain, sorted by key. A deleted record appears as None."""
        writes: dict[bytes, bytes | None] = {}
        for table in self._tables:
            if table.before:  # most blocks leave most tables alone
                table.drain(writes)
        return dict(sorted(writes.items()))

    def snapshot(self) -> dict[bytes, bytes]:
        state: dict[bytes, bytes] = {}
        for table in self._tables:
            table.dump(state)
        return dict(sorted(state.items()))

    def apply_writes(self, writes: Writes) -> None:
        """Apply the writes that another replica drained after executing the next block."""
        old_adverts = self._adverts()
        for key, value in writes.items():
            table = self._table_of(key)
            row_key, row = table.decode_write(key, value)
            self._apply_write(table, row_key, row)
        if old_adverts != self._adverts():
            self.refresh_open()
        for table in self._tables:
            table.forget_changes()
        self.placement_dirty = True

    def _adverts(self) -> list[object]:
        return [(server.advert, self.terms.get(server.id)) for server in self.servers.values()]

    def _apply_write(self, table: Table[Any, Any], key: Any, row: Any) -> None:
        """Set or delete one record, and update the indexes."""
        if table is self.facts:
            self.put_fact(key, row or records.FactRecord())  # an empty record deletes the fact
        elif table is self._turns:
            self._put_turn(key, row)
        elif table is self._sweep:
            self.sweep = row
        elif row is None and table is self.tasks:
            self.delete_task(key)
        elif row is None and table is self.locks:
            self.delete_lock(key)
        elif row is None:
            table.delete(key)
            if table is self.entries:
                self.queue.remove(key)
        elif table is self.tasks:
            self.put_task(row)
        elif table is self.servers:
            self.put_server(row)
        elif table is self.locks:
            self.put_lock(key, row)
        elif table is self.entries:
            self.put_entry(key, row)
        else:
            table.put(key, row)

    def _table_of(self, key: bytes) -> Table[Any, Any]:
        """The table that a state key belongs to. Raises Broken if there is none."""
        table = self._by_prefix.get(key[:4])  # "m/", the letter, "/"
        if table is None:
            raise Broken(f"the state has a key of no table: {key[:8].hex()}")
        return table

    def restore(self, state: Mapping[bytes, bytes]) -> None:
        """Replace the state with a snapshot. Raises Broken for a key that belongs to no table."""
        for table in self._tables:
            table.clear()
        for key in sorted(state):
            self._table_of(key).load(key, state[key])
        self._reset_indexes()
        for server in self.servers.values():
            self.signers[server.signer] = server.id
        for key in self.locks.ordered():
            self._index_lock(key, self.locks[key])
        self.queue = list(self.entries.ordered())
        for place in self.facts.ordered():
            for attestation in self.facts[place].attestations:
                self.pending.setdefault(attestation.server, {})[attestation.order] = place
        for key in self._setbacks.ordered():
            self._setback_ends.set(key, 0, min(each.until_ms for each in self._setbacks[key].noted))
        for task in self.tasks.values():
            self._index_task(None, task)
