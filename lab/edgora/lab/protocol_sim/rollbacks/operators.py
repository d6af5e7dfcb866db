"""The contract, and the operators who follow the manual when the ledger has lost its quorum (`deploy.operate.restart`)."""

import random
from collections import defaultdict
from collections.abc import Callable

from edgora.lab.protocol_sim.machines.environment import Environment
from edgora.lab.protocol_sim.rollbacks.homes import RestorableHost
from edgora.lab.protocol_sim.rollbacks.plans import Plan
from edgora.lab.protocol_sim.rollbacks.records import Blocks
from edgora.ledger.effects import ContractSeen, Restart
from edgora.ledger.progress.status import ReplicaStatus
from edgora.wire.ledger.blocks import quorum
from edgora.wire.ledger.restarts import Ticket

_TICK_MS = 250
_PATIENCE_MS = 2_500
"""How long operators watch a ledger stand still before they make a ticket, or the next one."""


class Contract:
    """Takes the handovers and batches that a certified header proves, some time later."""

    def __init__(self, world: Environment, plan: Plan, blocks: Blocks) -> None:
        self._world, self._outage_ms, self._blocks = world, plan.outage_ms, blocks
        self.epoch = self.batch_id = 0

    @property
    def is_reachable(self) -> bool:
        return self.is_reachable_at(self._world.now)

    def is_reachable_at(self, time_ms: int) -> bool:
        return not self._outage_ms[0] <= time_ms < self._outage_ms[1]

    def tick(self) -> None:
        world, blocks = self._world, self._blocks
        world.at(world.now + world.rng.choice((200, 1_000, 3_000)), self.tick)
        if self.is_reachable:
            header = blocks.header(blocks.chain[-1])
            self.epoch = max(self.epoch, header.epoch + any(header.next_epoch))
            self.batch_id = max(self.batch_id, blocks.records[blocks.chain[header.exec_height]].batch_id)

    def report(self, host: RestorableHost, life: int) -> None:
        """Tell a process that has just started, or go on trying."""
        if host.boots != life:
            return
        if self.is_reachable:
            host.told_batch = self.batch_id
            host.step(ContractSeen(self.epoch, self.batch_id))
        else:
            host.step(ContractSeen(is_known=False))
            self._world.at(self._world.now + 2 * _TICK_MS, self.report, host, life)

    def is_ahead_of(self, status: ReplicaStatus) -> bool:
        return self.batch_id > status.last_batch or self.epoch > status.epoch


class Operators:
    def __init__(
        self,
        world: Environment,
        plan: Plan,
        hosts: list[RestorableHost],
        contract: Contract,
        boot: Callable[[RestorableHost], None],
    ) -> None:
        """`hosts` are the honest ones, validators or not."""
        self._world, self._hosts, self._contract, self._boot = world, hosts, contract, boot
        self._taken: dict[RestorableHost, tuple[Ticket, int]] = {}
        """The last ticket that each node took, and in which of its lives."""
        self._rng = random.Random(f"operators:{plan.schedule.seed}")
        self._quorum = quorum(plan.schedule.n)
        self._too_few = self._quorum - 1 - (plan.schedule.byzantine is not None) if plan.too_few_first else 0
        self._heights: list[int] = []
        self._still_since_ms = 0
        self._ticket: Ticket | None = None
        self._to_ask: list[RestorableHost] = []
        self.consents: dict[Ticket, set[int]] = defaultdict(set)
        self.refusals = 0
        """How often in a row the contract was ahead of every honest validator's ledger."""

    def tick(self) -> None:
        world = self._world
        world.at(world.now + _TICK_MS, self.tick)
        self._withdraw_consents()
        statuses = {host: host.status() for host in self._hosts if host.up}
        heights = [status.height for status in statuses.values()]
        if heights != self._heights or sum(status.may_vote for status in statuses.values()) >= self._quorum:
            self._heights, self._still_since_ms, self.refusals = heights, world.now, 0
        if not self._contract.is_reachable:
            return
        validators = self._validators(statuses)
        running = {host: statuses[host] for host in validators if host in statuses}
        if world.now >= self._still_since_ms + _PATIENCE_MS and len(running) >= self._quorum:
            self._make_ticket(running, are_all_up=len(running) == len(validators))
        elif self._ticket is not None:
            self._pass_on(self._ticket, statuses)

    def _withdraw_consents(self) -> None:
        """Start a node again that waits for a restart, although the ledger has gone on without one."""
        for host, (ticket, life) in self._taken.items():
            if not host.up or host.boots != life or host.local_ms() < 1000 * ticket.time_s + _PATIENCE_MS:
                continue
            own, peers = host.status(), (peer.status() for peer in self._hosts if peer.up)
            has_gone_on = any(peer.epoch == own.epoch and peer.time_ms > 1000 * ticket.time_s for peer in peers)
            if own.height <= ticket.height and has_gone_on:
                self._world.note("withdraws", host.name)
                host.crash()
                self._boot(host)

    def _validators(self, statuses: dict[RestorableHost, ReplicaStatus]) -> list[RestorableHost]:
        """Return those that the newest ledger of a validator names. No other node can make or take a ticket."""
        newest = max((s for s in statuses.values() if s.index >= 0), key=lambda status: status.height, default=None)
        return [host for host in self._hosts if newest is not None and host.address in newest.validators]

    def _make_ticket(self, statuses: dict[RestorableHost, ReplicaStatus], *, are_all_up: bool) -> None:
        self._still_since_ms, self._ticket = self._world.now, None
        makers = {host: status for host, status in statuses.items() if status.index >= 0}
        host, status = max(makers.items(), key=lambda pair: pair[1].height)
        if self._contract.is_ahead_of(status):
            is_final = are_all_up and all(map(self._contract.is_ahead_of, makers.values()))
            self.refusals += is_final
            self._world.note("the contract is ahead")
            return
        time_s = max(host.local_ms(), status.time_ms) // 1000 + 1
        self._ticket = Ticket.after(status.height, status.block_hash, time_s)
        self._to_ask = self._rng.sample(list(statuses), self._too_few or len(statuses))
        self._too_few = 0
        self._world.note("ticket", self._ticket)

    def _pass_on(self, ticket: Ticket, statuses: dict[RestorableHost, ReplicaStatus]) -> None:
        for host in list(self._to_ask):
            status = statuses.get(host)
            if status is None or host.local_ms() < 1000 * ticket.time_s or self._rng.random() < 0.3:
                continue
            self._to_ask.remove(host)
            if status.height >= ticket.height and self._contract.is_ahead_of(status):
                continue
            host.refusal, was_new = "", host.index not in self.consents[ticket]
            self.consents[ticket].add(host.index)  # the step may already execute the restart block
            host.step(Restart(ticket))
            self._still_since_ms = self._world.now
            self._world.note("consent", host.name, host.refusal)
            if not host.refusal:
                self._taken[host] = (ticket, host.boots)
            elif was_new:
                self.consents[ticket].remove(host.index)
