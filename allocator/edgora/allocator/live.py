"""Converts a market round to an assignment table, and a policy's plan to a proposal (market.md 4).

Everything that the ledger will check is computed in integers, exactly as the ledger computes it. Below, i is a server,
j is a task, and o is the task's source, the server that holds its input:

    weight_ij = max(fuelLimit_j, ceil(min(capacity_i, credit_i) / slots_i))
    room_i    = min(capacity_i, credit_i) - used_i
    T_ij      = ceil(1000 fuelLimit_j / speed_i) + (i != o) ceil(1000 inputOctets_j / uplink_o)
                + ceil(1000 outputOctets_j / uplink_i)                                                              ms
    ok_ij     = price_j >= ask_i  and  weight_ij <= room_i  and  now + T_ij + slack <= deadline_j,
                o live where i != o, and i not excluded for j
    W_ij      = 1000 fuelLimit_j (price_j - ask_i) - (i != o) forward_o ceil(inputOctets_j / 1024)                 wei

T is the task's duration, ok says whether the market accepts the pair, and W is the pair's value. A server offers
`capacity` fuel at once, and the market allows it `credit`. Its room is what is left, and a task takes `weight` of it,
at least the share of one of its parallel slots. Prices and asks are in gwei per Mfuel, hence the factor 1000 in W.
`forward` is the source's price for passing on 1024 bytes of input. With long adverts a weight also covers the
task's memory and, for a long run, its core. So a policy that respects the room allocates those too.

These are the formulas of `market.model.rules.round_table` as array operations. Without arrays, a full round of 256
tasks and 64 servers would use up the time budget. A test checks that both implementations agree.

A policy sees W / max W in floats. Its plan is completed with the pairs that still fit, and valued in integers. If the
ledger would refuse the proposal, `propose` returns a `Reason` instead.
"""

import math
import time
from collections.abc import Callable
from fractions import Fraction
from functools import cached_property
from typing import Any, Protocol

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.columns import IdealInstance, columns_of, server_ids
from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.allocator.solvers import Found
from edgora.allocator.table import REJECTED, Plan, Table, fill_greedily
from edgora.allocator.view import Ended, RoundView, Surroundings
from edgora.market.mining import grants
from edgora.market.model.rules import GWEI, MAX_POLICY_OCTETS, Refusal, long_seats, memory_weight
from edgora.wire.encoding.codec import encode, to_u128
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.market.experience import Experience
from edgora.wire.market.times import LONG_MS
from edgora.wire.market.transactions import Allocation, OpenTask, Reason, RoundInstance, refusal_sentence
from edgora.wire.market.work import GrantsInstance, GrantsPayload
from edgora.wire.units import FINE_PER_WHOLE, Digest, ceil_div

_BOUND_MARGIN = Fraction(1_000_000_001, 1_000_000_000)
"""A safety factor applied to a float bound before it is rounded up to wei (market.md 4)."""
_RESOLUTION = 10**9
"""A floating-point solver cannot distinguish plans whose values differ by less than one part in this many."""
_REPLY_SHARE = 0.15
"""The share of the time budget that is reserved for sending the answer."""

Survey = Callable[[RoundInstance], Surroundings]
"""Looks up a round's surroundings. It is called only if a policy reads one of them."""


class LivePolicy(Protocol):
    """A named policy, as returned by `policies.live_policy`."""

    name: str

    def propose(self, instance: object, budget_s: float) -> Found: ...


class LiveRound(RoundView):
    """A round's instance as arrays, with n servers (index i, ordered by id) and m tasks (index j, in arrival order)."""

    def __init__(
        self, instance: RoundInstance, survey: Survey | None = None, experience: Experience | None = None
    ) -> None:
        self._survey, self._experience = survey, experience
        tasks, servers = instance.tasks, instance.servers
        self.instance = instance
        columns, used, index, allowed = columns_of(instance)
        self._speed, self._slot_fuel, self._rows = columns.speed, columns.slot_fuel, index
        self.used: Ints = used
        """The room that each server's tasks and audits take (n,)."""
        # Task arrays have shape (m,) and server arrays (n,1), so that they broadcast to (n,m).
        fuel = _row([task.fuel_limit for task in tasks])
        run_ms, weight = _ceil_div(1000 * fuel, columns.speed), np.maximum(fuel, columns.slot_fuel)
        if columns.has_terms:
            run_ms, weight = _with_terms(instance, run_ms, weight)
        self.weight: Ints = weight
        """The fuel that the task would take from the server's room (n,m)."""
        self.room: Ints = columns.limit[:, 0] - used
        """Fuel each server can still take on (n,); negative after a loss of credit."""
        homes = [index.get(task.source, REJECTED) for task in tasks]
        self.home: Plan = np.array(homes, dtype=np.int64)
        """The server that holds each task's input (m,), or REJECTED if that server is not in the round."""
        # All pairs are computed as if the whole input were forwarded. The few others are then corrected.
        at_home = self._at_home = [(o, j) for j, o in enumerate(homes) if o != REJECTED]
        forward_ms, forward_cost = [0] * len(tasks), [0] * len(tasks)
        for o, j in at_home:
            forward_ms[j] = _forward_ms(tasks[j], servers[o].uplink)
            forward_cost[j] = servers[o].forward * ceil_div(tasks[j].input_octets, 1024)
        self._output_ms = _ceil_div(_row([1000 * task.output_octets for task in tasks]), columns.uplink)
        self.time_ms: Ints = run_ms + self._output_ms + _row(forward_ms)
        """T_ij (n,m). It omits the forwarding time if the task's source is not live."""
        prices = [task.fine_price for task in tasks]
        margin = _row(prices) - columns.fine_ask
        max_margin = max([task.fuel_limit for task in tasks], default=0) * max([*prices, columns.max_ask])
        dtype: type[Any] = np.int64 if max_margin + max(forward_cost, default=0) < 2**63 else np.object_
        self.worth: Ints | NDArray[np.object_] = margin.astype(dtype, copy=False) * fuel - _row(forward_cost, dtype)
        """The exact W_ij in wei (n,m). The array holds Python integers if int64 could overflow."""
        for o, j in at_home:
            self.time_ms[o, j] -= forward_ms[j]
            self.worth[o, j] += forward_cost[j]
            for keeper, kept_bytes in tasks[j].kept:
                if (i := index.get(keeper, o)) != o:
                    self.time_ms[i, j] += _forward_ms(tasks[j], servers[o].uplink, kept_bytes) - forward_ms[j]
        left_ms = [task.deadline_ms - instance.now_ms for task in tasks]
        in_time = self.time_ms <= _row(left_ms) - instance.slack_ms
        self.ok: Bools = (margin >= 0) & (weight <= self.room[:, None]) & in_time & allowed
        """Whether the market accepts the pair (n,m)."""
        if REJECTED in homes:
            self.ok &= self.home != REJECTED
        # The fields of a `RoundView`.
        self.deadline: Floats = np.array([ms / 1000 for ms in left_ms])
        self.origin: Plan = self.home

    @cached_property
    def size(self) -> Floats:
        return np.array([task.input_octets + task.file_bytes for task in self.instance.tasks], np.float64)

    @cached_property
    def price(self) -> Floats:
        return np.array([task.fine_price / FINE_PER_WHOLE for task in self.instance.tasks])

    @cached_property
    def speed(self) -> Floats:
        return self._speed[:, 0].astype(np.float64)

    @cached_property
    def time(self) -> Floats:
        """The seconds that each pair takes (n,m): T_ij, and what only the surroundings know of the links."""
        around = self.surroundings
        seconds: Floats = self.time_ms / 1000.0
        if (link_s := around.link_s) is not None:
            at_source = [0.0 if o == REJECTED else link_s.item(o) for o in self.home.tolist()]
            seconds += link_s[:, None] + _row(at_source, np.float64)
        for pair in self._at_home:
            seconds[pair] = (self.time_ms.item(pair) - self._output_ms.item(pair) * (not around.copies_results)) / 1000
        return seconds

    @property
    def work(self) -> Floats:
        return np.array([task.fuel_limit for task in self.instance.tasks], np.float64)

    @cached_property
    def utility(self) -> Floats:
        return self.worth.astype(np.float64) / GWEI

    @cached_property
    def share(self) -> Floats:
        shares: Floats = self.weight / np.maximum(self.room + self.used, 1)[:, None]
        return shares

    @cached_property
    def task_ids(self) -> tuple[str, ...]:
        return tuple(f"0x{task.offer_id.hex()}" for task in self.instance.tasks)

    @cached_property
    def server_ids(self) -> Ints:
        return np.array(server_ids(self.instance), np.int64)

    @cached_property
    def ended(self) -> tuple[Ended, ...]:
        return tuple(
            Ended(
                f"0x{task.offer_id.hex()}",
                REJECTED if task.server is None else task.server,
                math.nan if task.fuel_used is None else float(task.fuel_used),
                task.latency_ms / 1000,
                math.nan if task.run_ms is None else task.run_ms / 1000,
                task.missed,
            )
            for task in (self._experience.ended if self._experience else ())
        )

    @cached_property
    def queue(self) -> Floats:
        if self._experience is None:  # an upper bound, since policies of 0.10.0 expect no NaN here
            return self.used.astype(np.float64)
        fuel = np.zeros(self.n)
        for task in self._experience.running:
            if task.server in self._rows:
                fuel[self._rows[task.server]] += task.fuel_limit
        return fuel

    @cached_property
    def free_in(self) -> Floats:
        seconds = np.where(self.room >= self._slot_fuel[:, 0], 0.0, np.nan)
        for task in self._experience.running if self._experience else ():
            if (i := self._rows.get(task.server)) is not None:
                seconds[i] = np.fmin(seconds[i], max(0, task.due_ms - self.instance.now_ms) / 1000)
        return seconds

    @cached_property
    def reputation(self) -> Floats:
        scores = super().reputation
        for server, desired_ms, actual_ms in self._experience.reputations if self._experience else ():
            if actual_ms and server in self._rows:
                scores[self._rows[server]] = desired_ms / actual_ms
        return scores

    @cached_property
    def delay(self) -> Floats:
        seconds = super().delay
        for one, other, delay_us in self._experience.delays if self._experience else ():
            i, k = self._rows.get(one), self._rows.get(other)
            if i is not None and k is not None and math.isnan(seconds[i, k]):
                seconds[i, k] = seconds[k, i] = delay_us / 1e6
        return seconds

    @cached_property
    def surroundings(self) -> Surroundings:
        if self._survey is None:
            return Surroundings.unknown(self.n, self.m, self.instance.now_ms / 1000)
        return self._survey(self.instance)

    @cached_property
    def digest(self) -> Digest:
        return keccak(encode(self.instance))

    @cached_property
    def wanted(self) -> Bools:
        """Pairs that the market accepts and that lose no money."""
        wanted: Bools = self.ok & (self.worth >= 0).astype(bool, copy=False)
        return wanted

    @cached_property
    def scale(self) -> int:
        """The largest W of any wanted pair, in wei, but at least 1."""
        worths = self.worth[self.wanted]
        return max(1, int(worths.item(worths.argmax()))) if len(worths) else 1

    @cached_property
    def table(self) -> Table:
        """The table for solvers: values are W / max W as floats; weights and `room` stay exact integers."""
        value = self.worth.astype(np.float64) / float(self.scale)
        room = np.maximum(self.room, 0)  # negative room is the same as none: nothing fits
        return Table(value, self.weight, room, self.wanted, self.home)

    @cached_property
    def greedy(self) -> Plan:
        """The market's built-in greedy plan: wanted pairs by decreasing value. It sets the floor for proposals."""
        return self.complete(self.table.rejected())

    def complete(self, plan: Plan) -> Plan:
        """Return the plan with as many of its rejected tasks added as the built-in greedy rule can fit."""
        return fill_greedily(plan, self.worth, self.weight, self.table.left(plan), self.wanted)

    def value(self, plan: Plan) -> int:
        """Return the exact value of the plan in wei."""
        return sum(self.worth.item(i, j) for j, i in enumerate(plan.tolist()) if i != REJECTED)

    def pairs(self, plan: Plan) -> tuple[tuple[int, int], ...]:
        """Return the plan as (task index, server id) pairs in ascending order."""
        return tuple((j, self.instance.servers[i].id) for j, i in enumerate(plan.tolist()) if i != REJECTED)

    def bound(self, found: float, value: int) -> int:
        """Convert `found`, a solver's float bound, to wei, rounding up. It is never below the achieved `value`."""
        return max(value, math.ceil(Fraction(found) * self.scale * _BOUND_MARGIN))

    def allocation(self, plan: Plan, bound: float | None, policy: str, solver_ms: int) -> Allocation:
        """Return the proposal of a plan that the table allows. `bound` is the solver's, in the table's units."""
        value = self.value(plan)
        return Allocation(
            round=self.instance.round,
            # Hashing a thousand servers takes longer than deciding.
            digest=Digest(bytes(32)) if isinstance(self.instance, IdealInstance) else self.digest,
            pairs=self.pairs(plan),
            value=to_u128(value),
            bound=None if bound is None else to_u128(self.bound(bound, value)),
            policy=policy,
            solver_ms=min(solver_ms, 2**32 - 1),  # the field is a u32
        )


def propose(
    instance: RoundInstance,
    policy: LivePolicy,
    budget_s: float,
    *,
    floor_bps: int = 10_000,
    experience: Experience | None = None,
) -> Allocation | Reason:
    """Return the policy's proposal for a round, or the reason why there is none.

    The call takes at most about `budget_s` seconds of wall time. `floor_bps` is the market's parameter: the ledger
    refuses a proposal worth less than this share (in basis points) of the built-in greedy plan.
    """
    started = time.monotonic()
    if len(policy.name.encode()) > MAX_POLICY_OCTETS:
        return Reason("FAILED", f"{policy.name}: name over {MAX_POLICY_OCTETS} bytes", (instance.round,))
    try:
        live = LiveRound(instance, experience=experience)
        if not live.wanted.any():
            return Reason("EMPTY", policy.name, (instance.round, len(instance.tasks), len(instance.servers)))
        greedy_started = time.monotonic()
        greedy_value = live.value(live.greedy)
        # Completing the policy's plan is one more pass over the pairs, so it takes about as long as greedy did.
        reserve_s = budget_s * _REPLY_SHARE + (time.monotonic() - greedy_started)
        left_s = started + budget_s - reserve_s - time.monotonic()
        found = policy.propose(live, max(left_s, 0.0))
    except EdgoraError as error:
        return Reason("FAILED", f"{policy.name}: {error.detail}"[:300], (instance.round,))
    if not _is_in_range(found.plan, live.table) or not live.table.allows(found.plan):
        return Reason("NOT_ALLOWED", policy.name, (instance.round,))
    plan = live.complete(found.plan)
    value = live.value(plan)
    if 0 < greedy_value - value <= greedy_value // _RESOLUTION:  # the shortfall is within float rounding error
        plan, value = live.greedy, greedy_value
    if value * 10_000 < greedy_value * floor_bps:
        # The value and the required minimum, both in millionths of the greedy plan's value.
        return Reason("BELOW_FLOOR", policy.name, (instance.round, value * 1_000_000 // greedy_value, floor_bps * 100))
    return live.allocation(plan, found.bound, policy.name, int((time.monotonic() - started) * 1000.0))


def _row(values: list[Any], dtype: type[Any] = np.int64) -> Any:
    """Return a value for each task, to broadcast over servers. For a lone task a number does that in half the time."""
    return values[0] if len(values) == 1 else np.array(values, dtype)


def _forward_ms(task: OpenTask, uplink: int, kept_bytes: int = 0) -> int:
    return ceil_div(1000 * (task.input_octets + task.file_bytes - kept_bytes), uplink)


def _with_terms(instance: RoundInstance, run_ms: Ints, weight: Ints) -> tuple[Ints, Ints]:
    """Return the run times and weights (n,m), given the cores and the memory that servers state."""
    tasks, servers = instance.tasks, instance.servers
    most_ms, cores = _row([task.run_ms for task in tasks]), _row([task.cores for task in tasks])
    has_cores = np.array([[server.cores > 0] for server in servers])
    run_ms = np.where(has_cores & (most_ms > 0), np.minimum(run_ms, most_ms), run_ms)
    weight = np.maximum(weight, _memory_weights(instance))
    seats, seat_weight = np.array([long_seats(server) for server in servers], np.int64).T[..., None]
    seated = np.minimum(np.maximum(_ceil_div(weight, seat_weight), cores), seats) * seat_weight
    needs_seat = (run_ms > LONG_MS) | (cores > 1)
    return run_ms, np.where(has_cores & needs_seat, np.maximum(weight, seated), weight)


def _memory_weights(instance: RoundInstance) -> Ints:
    """The room that each task's memory takes on each server (n,m). The products can be too wide for int64."""
    sizes, size_of_task = np.unique(
        np.array([task.memory_mib for task in instance.tasks], np.int64), return_inverse=True
    )
    weights = [
        [min(memory_weight(size, server), 2**62) if server.memory_mib else 0 for size in sizes.tolist()]
        for server in instance.servers
    ]
    return np.array(weights, dtype=np.int64).reshape(len(instance.servers), len(sizes))[:, size_of_task]


def _is_in_range(plan: Plan, table: Table) -> bool:
    return plan.shape == (table.m,) and bool(((plan >= REJECTED) & (plan < table.n)).all())


def _ceil_div(a: Ints, b: Ints) -> Ints:
    """ceil(a / b) of integers."""
    return -(-a // b)


def propose_grants(instance: GrantsInstance, policy: LivePolicy, budget_s: float) -> GrantsPayload:
    """Return the policy's proposal of hash power grants for a work round.

    A work round is a race by proof of work among the servers. A server's reputation, `trust`, limits its hash power.
    Servers of equal reputation share evenly what the policy gives them together.
    Raises Refused if the policy does not produce grants, or if the ledger would refuse them.
    """
    requested = policy.propose(instance, budget_s).plan
    if not isinstance(requested, tuple):
        raise Refused(f"{policy.name} grants no hash power")
    miners = instance.trusted
    # To a policy that maximises a sum, equal reputations are a tie, and it would favour the first servers.
    peers = [[p for p, (_, other) in zip(requested, miners, strict=True) if other == trust] for _, trust in miners]
    requested = tuple(sum(powers) // len(powers) for powers in peers)
    powers = tuple(
        (server, min(power, grants.power_limit(instance.params, trust)))  # rounding can add 1
        for power, (server, trust) in zip(requested, miners, strict=True)
    )
    proposal = GrantsPayload(instance.round, powers, policy.name)
    try:
        grants.check_proposal(instance.params, miners, proposal)
    except Refusal as refusal:
        raise Refused(f"{policy.name}: {refusal_sentence(refusal.code, refusal.numbers)}") from None
    return proposal
