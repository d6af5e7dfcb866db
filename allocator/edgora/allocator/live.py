"""From a round of the market to the assignment table, and from a policy's plan to a proposal (market.md 4).

What the ledger will check is computed here as the ledger does it, in integers:

    weight_ij = max(fuelLimit_j, ceil(min(capacity_i, credit_i) / slots_i))     room_i = min(capacity_i, credit_i) - used_i
    T_ij      = ceil(1000 fuelLimit_j / speed_i) + (i != o) ceil(1000 inputOctets_j / uplink_o)
                + ceil(1000 outputOctets_j / uplink_i)                                                              ms
    ok_ij     = price_j >= ask_i  and  weight_ij <= room_i  and  now + T_ij + slack <= deadline_j,
                o live where i != o, and i not excluded for j
    W_ij      = 1000 fuelLimit_j (price_j - ask_i) - (i != o) forward_o ceil(inputOctets_j / 1024)                 wei

These are the formulas of `market.rules.round_table` as array operations: a full round of 256 tasks and 64 servers
would otherwise take the whole budget. A test holds the two together.

A policy sees W / max W in floats. Its plan is completed with the pairs that still fit, and valued in integers. A
proposal that the ledger would refuse is not made; the answer is then the reason.
"""

import time
from fractions import Fraction
from functools import cached_property
from typing import Any, Protocol

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.arrays import Bools, Ints
from edgora.allocator.solvers import Found
from edgora.allocator.table import REJECTED, Plan, Table, completed
from edgora.market import grants
from edgora.market.rules import MAX_POLICY_OCTETS, Refusal
from edgora.wire.codec import encode, to_u128
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.hashing import keccak
from edgora.wire.market import Allocation, Reason, RoundInstance, refusal_sentence
from edgora.wire.units import Digest
from edgora.wire.work import GrantsInstance, GrantsPayload

__all__ = ["LivePolicy", "LiveRound", "propose", "propose_grants"]


_BOUND_UP = Fraction(1_000_000_001, 1_000_000_000)
"""Factor on a float bound before it is rounded up to wei (market.md 4)."""
_RESOLUTION = 10**9
"""A solver in floats cannot tell two plans apart whose values differ by a smaller share."""
_OVERHEAD = 0.15
"""Share of the budget that is kept for sending the answer."""


class LivePolicy(Protocol):
    """A policy as `registry.policy` gives it."""

    name: str

    def propose(self, instance: object, budget_s: float) -> Found: ...


class LiveRound:
    """A round's instance as arrays: servers i by id, tasks j in arrival order."""

    def __init__(self, instance: RoundInstance) -> None:
        tasks, servers = instance.tasks, instance.servers
        for server in servers:
            if not (server.speed and server.slots and server.uplink):
                detail = f"server {server.id} of round {instance.round} has speed, slots or uplink 0"
                raise Refused(detail, field="servers")
        self.instance = instance
        self.digest: Digest = keccak(encode(instance))
        index = {server.id: i for i, server in enumerate(servers)}
        # Of tasks (m,), and of servers (n,1): so one with the other gives (n,m).
        fuel, price, deadline, inputs, outputs = (
            np.array([getattr(task, name) for task in tasks], dtype=np.int64)
            for name in ("fuel_limit", "price", "deadline_ms", "input_octets", "output_octets")
        )
        speed, slots, used, uplink, ask, capacity, credit = (
            np.array([[getattr(server, name)] for server in servers], dtype=np.int64).reshape(-1, 1)
            for name in ("speed", "slots", "used", "uplink", "ask", "capacity", "credit")
        )
        held = np.minimum(capacity, credit)
        self.weight: Ints = np.maximum(fuel, _ceil(held, slots))
        """Fuel that the pair takes of the server's room (n,m)."""
        self.room: Ints = (held - used)[:, 0]
        """Fuel each server can still take on (n,); negative after a loss of credit."""
        self.home: Plan = np.array([index.get(task.source, REJECTED) for task in tasks], dtype=np.int64)
        """Server that holds each task's input (m,), REJECTED where it is not in the round."""
        known, own = self.home != REJECTED, np.arange(len(servers))[:, None] == self.home
        forward = np.zeros(len(tasks), dtype=np.int64)
        forward[known] = _ceil(1000 * inputs[known], uplink[self.home[known], 0])
        self.time_ms: Ints = _ceil(1000 * fuel, speed) + np.where(own, 0, forward) + _ceil(1000 * outputs, uplink)
        """T_ij (n,m); of a remote pair whose source is not live, without the forwarding."""
        in_time = instance.now_ms + self.time_ms + instance.slack_ms <= deadline
        fits = self.weight <= self.room[:, None]
        self.ok: Bools = (price >= ask) & fits & in_time & (own | known)
        """Whether the market accepts the pair (n,m)."""
        for j, task in enumerate(tasks):
            self.ok[[index[i] for i in task.excluded if i in index], j] = False
        cost = [
            0 if o == REJECTED else servers[o].forward * -(-task.input_octets // 1024)
            for task, o in zip(tasks, self.home.tolist(), strict=True)
        ]
        most = 1000 * max(fuel.tolist(), default=0) * max([*price.tolist(), *ask[:, 0].tolist(), 0])
        kind: type[Any] = np.int64 if most + max(cost, default=0) < 2**63 else np.object_
        margin = 1000 * fuel.astype(kind) * (price.astype(kind) - ask.astype(kind))
        self.worth: Ints | NDArray[np.object_] = margin - np.where(own, 0, np.array(cost, dtype=kind))
        """W_ij in wei (n,m), exact: Python integers where 64 bits do not hold them."""

    @cached_property
    def wanted(self) -> Bools:
        """Pairs that the market accepts and that lose no money."""
        wanted: Bools = self.ok & (self.worth >= 0).astype(bool)
        return wanted

    @cached_property
    def scale(self) -> int:
        """Max W over the wanted pairs, in wei; 1 if it is 0."""
        wanted = self.worth[self.wanted]
        return max(1, int(wanted.max())) if len(wanted) else 1

    @cached_property
    def table(self) -> Table:
        """What solvers see: W / max W in floats, weights and room in exact integers."""
        value = self.worth.astype(np.float64) / float(self.scale)
        room = np.maximum(self.room, 0)  # below 0, too, nothing fits
        return Table(value, self.weight, room, self.wanted, self.home)

    @cached_property
    def greedy(self) -> Plan:
        """The market's built-in plan, the floor of every proposal: all wanted pairs, best first, what fits."""
        return self.complete(np.full(len(self.instance.tasks), REJECTED, dtype=np.int64))

    def complete(self, plan: Plan) -> Plan:
        """The plan with every rejected task served that still can be, by the rule of the built-in greedy."""
        return completed(plan, self.worth, self.weight, self.table.left(plan), self.wanted)

    def value(self, plan: Plan) -> int:
        """Wei that the plan is worth, exactly."""
        tasks = np.flatnonzero(plan != REJECTED)
        return sum(self.worth[plan[tasks], tasks].tolist())

    def pairs(self, plan: Plan) -> tuple[tuple[int, int], ...]:
        """(task index, server id), ascending."""
        return tuple((j, self.instance.servers[i].id) for j, i in enumerate(plan.tolist()) if i != REJECTED)

    def bound(self, found: float, value: int) -> int:
        """A float bound of the table in wei, rounded up, never below a value that was reached."""
        return max(value, -int(-Fraction(found) * self.scale * _BOUND_UP // 1))


def propose(
    instance: RoundInstance, policy: LivePolicy, budget_s: float, *, floor_bps: int = 10_000
) -> Allocation | Reason:
    """One policy's proposal for a round, or why it makes none. Takes about budget_s seconds of wall time, or less.

    floor_bps is the market's: a proposal worth less than this share of the built-in greedy's would be refused.
    """
    started = time.monotonic()
    if len(policy.name.encode()) > MAX_POLICY_OCTETS:
        return Reason("FAILED", f"{policy.name}: name over {MAX_POLICY_OCTETS} octets", (instance.round,))
    try:
        live = LiveRound(instance)
        if not live.wanted.any():
            return Reason("EMPTY", policy.name, (instance.round, len(instance.tasks), len(instance.servers)))
        begun = time.monotonic()
        floor = live.value(live.greedy)
        # What follows the policy's answer costs about what greedy did: one more pass over the pairs.
        reserve_s = budget_s * _OVERHEAD + (time.monotonic() - begun)
        left_s = started + budget_s - reserve_s - time.monotonic()
        found = policy.propose(live, max(left_s, 0.0))
    except EdgoraError as error:
        return Reason("FAILED", f"{policy.name}: {error.detail}"[:300], (instance.round,))
    if not _in_range(found.plan, live) or not live.table.allows(found.plan):
        return Reason("NOT_ALLOWED", policy.name, (instance.round,))
    plan = live.complete(found.plan)
    value = live.value(plan)
    if 0 < floor - value <= floor // _RESOLUTION:  # a solver in floats cannot tell the two apart
        plan, value = live.greedy, floor
    if value * 10_000 < floor * floor_bps:
        return Reason("BELOW_FLOOR", policy.name, (instance.round, value * 1_000_000 // floor, floor_bps * 100))
    return Allocation(
        round=instance.round,
        digest=live.digest,
        pairs=live.pairs(plan),
        value=to_u128(value),
        bound=None if found.bound is None else to_u128(live.bound(found.bound, value)),
        policy=policy.name,
        solver_ms=min(int((time.monotonic() - started) * 1000.0), 2**32 - 1),
    )


def _in_range(plan: Plan, live: LiveRound) -> bool:
    tasks, servers = len(live.instance.tasks), len(live.instance.servers)
    return plan.shape == (tasks,) and bool(((plan >= REJECTED) & (plan < servers)).all())


def _ceil(a: Ints, b: Ints) -> Ints:
    """ceil(a / b) of integers."""
    return -(-a // b)


def propose_grants(instance: GrantsInstance, policy: LivePolicy, budget_s: float) -> GrantsPayload:
    """Raises Refused for a policy that grants no hash power, or grants what the ledger would refuse."""
    found = policy.propose(instance, budget_s).plan
    if not isinstance(found, tuple):
        raise Refused(f"{policy.name} grants no hash power")
    miners = instance.trusted
    most = [grants.limit(instance.params, trust) for _, trust in miners]
    powers = [min(power, limit) for power, limit in zip(found, most, strict=True)]  # floats may be one above
    proposal = GrantsPayload(
        instance.round, tuple((server, power) for (server, _), power in zip(miners, powers, strict=True)), policy.name
    )
    try:
        grants.check(instance.params, miners, proposal)
    except Refusal as refusal:
        raise Refused(f"{policy.name}: {refusal_sentence(refusal.code, refusal.numbers)}") from None
    return proposal
