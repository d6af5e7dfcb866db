"""Read-only queries on a market, for use between blocks."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from edgora.market.model import gas
from edgora.market.model.costs import price_of
from edgora.market.model.execution import Execution
from edgora.market.model.records import (
    Account,
    AdmissionRecord,
    BatchRecord,
    Conviction,
    Entry,
    HeadSeen,
    Lock,
    Meta,
    Server,
    Task,
    Voter,
)
from edgora.market.payments import facts, settlement, stakes
from edgora.market.tasks import audit_pay, lifecycle, rounds
from edgora.wire.chain.settlement import TaskLeaf, lock_key
from edgora.wire.market.gas import GasReport
from edgora.wire.market.terms import Terms
from edgora.wire.market.transactions import ChainFact, MarketParams, Offer, RoundInstance, TaskState
from edgora.wire.units import Digest
from edgora.wire.versions import RuleSet


class RoundView(NamedTuple):
    """The open round."""

    instance: RoundInstance
    digest: Digest
    opened_ms: int
    closes_ms: int
    voters: tuple[Voter, ...]
    """The validators that have made a proposal, accepted or not."""


class BatchView(NamedTuple):
    """The batch of payments that is fixed but not settled, with the Merkle leaves for the contract's `verifyTask`."""

    record: BatchRecord
    leaves: tuple[TaskLeaf, ...]


class MarketView:
    """The read-only methods of `machine.Market`."""

    execution: Execution
    _round_cache: rounds.RoundCache | None
    """Data derived from the open round's instance; None if no round is open."""

    @property
    def params(self) -> MarketParams:
        return self.execution.params

    @property
    def version(self) -> int:
        """The version of the rules that applied to the last block."""
        return self.execution.version

    @property
    def rules(self) -> RuleSet:
        return self.execution.rules

    @property
    def now_ms(self) -> int:
        """Header time of the last block."""
        return self.execution.now_ms

    @property
    def height(self) -> int:
        return self.execution.height

    @property
    def meta(self) -> Meta:
        return self.execution.state.meta

    def task(self, offer_id: bytes) -> Task | None:
        return self.execution.state.tasks.get(offer_id)

    def tasks(self, *states: TaskState) -> Iterator[Task]:
        """The tasks in the given states, in arrival order. Without arguments, all tasks."""
        state = self.execution.state
        wanted_states = states or TaskState
        matching = (state.tasks[offer_id] for wanted in wanted_states for offer_id in state.tasks_by_state[wanted])
        return iter(sorted(matching, key=lambda task: task.order))

    def auditor_payments(self, task: Task) -> dict[int, int]:
        """The wei, by server id, that the task's UE pays auditors: for a dispute, a verification or a slow run."""
        return {server: price_of(task.offer, fuel) for server, fuel in lifecycle.auditor_fuel(self.execution, task)}

    def repayments(self, task: Task) -> dict[int, int]:
        """The wei, by server id, that auditors get of the executor's pay for a FINAL task."""
        return audit_pay.repaid_wei(self.execution, task)

    def audit_debts(self, server_id: int) -> dict[int, int]:
        """The wei, by server id, that this server still owes for audits of sampled results."""
        return audit_pay.debts_of(self.execution, server_id)

    def charged_fuel(self, task: Task) -> int:
        """The fuel that the executor of a task with a result is paid for. Until FINAL it is the least."""
        return task.charged_fuel

    def task_cost(self, task: Task) -> int:
        """What a task with a result costs, with auditors and without gas. Until FINAL it is the least."""
        return lifecycle.task_cost(self.execution, task)

    @property
    def credit0(self) -> int:
        """The credit of a server without history, as a quorum may have raised it."""
        return self.execution.credit0

    def max_raise(self) -> int:
        """The most credit that a RAISE may vote for now."""
        return stakes.max_raise(self.execution)

    def credit_votes(self) -> dict[int, int]:
        """By server id, the votes for more than the `credit0` in force."""
        votes = self.execution.state.credit_votes
        return {server: votes[server].credit for server in votes.ordered() if votes[server].credit > self.credit0}

    def admission(self, server_id: int) -> AdmissionRecord:
        return self.execution.state.admissions.get(server_id) or AdmissionRecord()

    def terms(self, server_id: int) -> Terms | None:
        """The terms of the server's newest advert; None if that has none."""
        return self.execution.state.terms.get(server_id)

    def engines(self) -> Mapping[str, str]:
        """The engine of each runtime for which one counts."""
        return self.execution.engines()

    def agreed_gas(self) -> GasReport:
        """What the validators agree on: how much gas the chain charges, and how large a batch it takes."""
        return gas.agreed(self.execution)

    def gas_report(self, server_id: int) -> GasReport:
        """What this validator has reported last."""
        return self.execution.state.gas_reports.get(server_id) or GasReport()

    def max_task_cost(self, offer: Offer) -> int:
        """The most that a task with this offer can cost its UE, including gas."""
        return gas.max_task_cost(self.execution, offer)

    def payment_shares(self, task: Task) -> tuple[int, int]:
        """Split the payment for a task with a result: (the server that the UE uploaded to, the executor)."""
        return lifecycle.payment_shares(self.execution, task)

    def conviction(self, signer: bytes) -> Conviction | None:
        """The conviction of the validator with this signer address; None if it has none."""
        return self.execution.state.convictions.get(signer)

    def account(self, ue: bytes) -> Account | None:
        return self.execution.state.accounts.get(ue)

    def accounts(self) -> Iterator[Account]:
        return self.execution.state.accounts.values()

    def lock(self, ue: bytes, offer_id: bytes) -> Lock | None:
        """The money that the UE locked for this one task; None if there is none."""
        return self.execution.state.locks.get(lock_key(ue, offer_id))

    def locks(self) -> Iterator[Lock]:
        return self.execution.state.locks.values()

    def server(self, server_id: int) -> Server | None:
        return self.execution.state.servers.get(server_id)

    def servers(self) -> Iterator[Server]:
        """All servers, sorted by id."""
        return self.execution.state.servers.values()

    def server_of(self, signer: bytes) -> Server | None:
        return self.execution.server_of(signer)

    def is_live(self, server: Server) -> bool:
        return self.execution.is_live(server)

    def round_state(self) -> RoundView | None:
        round_ = self.execution.state.round
        if round_ is None or self._round_cache is None:
            return None
        voters = tuple(self.execution.state.voters.values())
        return RoundView(round_.instance, self._round_cache.digest, round_.opened_ms, round_.closes_ms, voters)

    def book(self) -> rounds.RoundCache | None:
        """The data derived from the open round's instance; None if no round is open."""
        return self._round_cache

    def batch(self, batch_id: int | None = None) -> BatchView | None:
        """The unsettled batch; None if there is none, or if `batch_id` is given and names another batch."""
        record = self.execution.state.batch
        if record is None or batch_id not in {None, record.id}:
            return None
        return BatchView(record, tuple(settlement.batch_leaves(self.execution, record)))

    def queue(self) -> Iterator[Entry]:
        """The payments and reputation updates that wait for a batch, in queue order."""
        return (self.execution.state.entries[order] for order in self.execution.state.queue)

    def heads(self) -> Mapping[int, HeadSeen]:
        """The newest chain head that each validator reported, by server id."""
        heads = self.execution.state.heads
        return {server: heads[server] for server in heads.ordered()}

    def chain_seen_ms(self) -> int:
        """The latest time since which a quorum of validators has reported a chain head; 0 if no quorum ever has."""
        return self.execution.chain_seen_ms()

    def chain_seen(self) -> bool:
        """Whether a quorum has reported a chain head recently."""
        return self.execution.chain_seen()

    def has_fact(self, fact: ChainFact, server_id: int) -> bool:
        """Whether the fact has taken effect or this validator has attested it, so that it need not attest again."""
        record = self.execution.state.facts.get(facts.fact_key(fact))
        if record is None:
            return False
        return record.applied is not None or any(a.server == server_id for a in record.attestations)
