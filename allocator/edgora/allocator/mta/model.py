"""An mta instance (mta.md 1) and its formulas: derived quantities, constraints, utilities and rewards.

Servers are i = 0..n-1, and tasks are j = 0..m-1 in arrival order. Units are the paper's abstract cycle, data unit, time
unit and money. C1 is the capacity constraint and C2 the deadline constraint.
The fields of `Instance` give the symbols. A plan, a, gives each task's server or REJECTED; x_ij = 1 if j runs on i.

Every number reported about a plan comes from this module, never from the solver. A plan is first audited (length, index
range, C1, C2) and then evaluated. Comparisons are `<=` with a relative tolerance of 1e-9.

    settled utility   the objective: the total earnings of all servers; the fee is a transfer and cancels out
    literal utility   the sum as printed in the paper, which also pays the origins of rejected tasks; reproduction only
    reward sum        the sum of the Q-learning rewards of the chosen pairs; the paper plots it instead of the objective
    admissible part   what remains of a plan if tasks are admitted in arrival order; used to compare infeasible plans

Arrays have shape (n,m), server first, and are cached on first use. Evaluating a plan computes only the plan's pairs.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Literal

import numpy as np

from edgora.allocator.formats.arrays import Bools, Count, CountOrZero, Floats, Ints, NotNegative, Positive, StrictStruct
from edgora.allocator.radio import shannon
from edgora.allocator.table import REJECTED, Plan, Table
from edgora.allocator.view import RoundView

DrawKind = Literal["integer", "real"]


class Params(StrictStruct, frozen=True):
    """The parameters that the instance was drawn with. n and m must match the arrays; the rest is informational."""

    n: Count
    """The number of servers."""
    m: CountOrZero
    """The number of tasks."""
    draw: DrawKind = "real"
    """Whether integers or real numbers were drawn."""
    cap_scale: NotNegative = 1.0
    """The factor by which the drawn capacities were multiplied."""
    price_scale: NotNegative = 1.0
    """The factor by which the drawn prices were multiplied."""
    size_scale: Positive = 1.0
    """The factor by which the drawn sizes were multiplied."""


class DrawSettings(StrictStruct, frozen=True):
    """The settings of `edgora draw mta --set`."""

    n: Count = 20
    m: CountOrZero = 50
    draw: DrawKind = "integer"
    """Whether values are drawn uniformly from the integers or from the real numbers of their ranges."""
    cap_scale: NotNegative = 1.0
    """Factor on every server's capacity. Raise it with m/n to keep the default contention."""
    price_scale: NotNegative = 1.0
    size_scale: Positive = 1.0
    arch: float = 1e-5
    """Energy coefficient of every server."""
    fee: float = 0.01
    noise: float = 0.01


TOLERANCE = 1e-9
"""Relative tolerance of C1 and C2 (mta.md 1)."""

_ROOM_TOLERANCE = 0.99 * TOLERANCE
"""Relative tolerance added to the capacities in `Model.table`.

It is below TOLERANCE by more than the rounding error of any sum of weights. A plan that is feasible in the table, which
sums the sizes D_j, therefore always passes the audit, which sums the cycles mu_ij.
"""

_BLOCK_PAIRS = 1 << 14
"""Number of pairs that `Model.table` computes at a time, so that intermediate arrays stay in the CPU cache."""
_MAX_EXACT_INTEGER = 2**53
"""Doubles represent every integer up to this limit exactly."""


@dataclass(frozen=True, eq=False)
class Instance(RoundView):
    """One MTA problem. Arrays are read-only; shapes are (m,) for tasks and (n,) for servers."""

    seed: int | None
    params: Params
    """The settings with which the instance was drawn. They change no result, so leave them out for your own problem."""
    price: Floats
    """What each task pays, in money per cycle (p_j); >= 0."""
    size: Floats
    """Each task's data, in data units (D_j); > 0."""
    deadline: Floats
    """The time within which each task must be done, in time units (tau_e,j); > 0."""
    origin: Ints
    """The server that submitted each task, counted from 0 (o(j))."""
    capacity: Floats
    """The work that each server offers in this round, in cycles (mu_i); >= 0."""
    freq: Floats
    """Each server's speed, in cycles per time unit (f_i); > 0."""
    arch: Floats
    """Each server's energy coefficient: a cycle costs arch * freq^2. In money time^2 / cycle^3 (alpha_i); >= 0."""
    theta: Floats
    """The work that each server needs for its data, in cycles per data unit (theta_i); > 0."""
    bandwidth: Floats
    """The bandwidth with which each server forwards tasks, in data units per time unit (B_i); > 0."""
    power: Floats
    """Each server's transmit power, counted as money per time unit of sending (H_i); > 0."""
    gain: Floats
    """Each server's channel gain, a ratio without a unit (G_i); > 0."""
    fee: float
    """The fraction of the payment that the origin keeps if another server executes the task (lambda); 0..1."""
    noise: float
    """The amplitude of the channel's noise, without a unit, which enters squared (delta); 0 < noise <= 1."""

    @property
    def n(self) -> int:
        return len(self.capacity)

    @property
    def m(self) -> int:
        return len(self.price)

    @cached_property
    def model(self) -> "Model":
        """Derived quantities and values of this instance."""
        return Model(self)

    @property
    def table(self) -> Table:
        return self.model.table

    @property
    def work(self) -> Floats:
        """D_j, since the cycles of a task are proportional to its size."""
        return self.size

    @property
    def speed(self) -> Floats:
        return self.freq / self.theta

    @property
    def time(self) -> Floats:
        return self.model.time

    @property
    def energy(self) -> Floats:
        return self.model.compute_energy


@dataclass(frozen=True, slots=True)
class Audit:
    """The result of checking a plan: its feasibility, the slack of each constraint, and the violations."""

    feasible: bool
    capacity_slack: Floats
    """mu_i - sum_j mu_ij x_ij, cycles (n,); empty if the plan has no valid shape."""
    deadline_slack: Floats
    """tau_e,j - T_ij, time units (m,); NaN where the task is rejected."""
    violations: tuple[str, ...]
    """One sentence per violation; empty if and only if the plan is feasible."""


class Pairs:
    """The model's formulas for (server, task) pairs, which are given as two index arrays that broadcast together.

    The same code serves the whole (n,m) grid, a block of the grid, and the pairs of one plan.
    """

    def __init__(self, model: "Model", servers: Ints, tasks: Ints | slice) -> None:
        self._model = model
        self._inst = model.instance
        self._i, self._j = servers, tasks

    @cached_property
    def cycles(self) -> Floats:
        """mu_ij = D_j theta_i. Multiplying before dividing by f_i lets integer data meet a deadline exactly."""
        return self._inst.theta[self._i] * self._inst.size[self._j]

    @cached_property
    def compute_energy(self) -> Floats:
        """Ecomp_ij = alpha_i mu_ij f_i^2, in money."""
        return self._inst.arch[self._i] * self.cycles * (self._inst.freq**2)[self._i]

    @cached_property
    def compute_time(self) -> Floats:
        """Tcomp_ij = mu_ij / f_i."""
        return self.cycles / self._inst.freq[self._i]

    @cached_property
    def own(self) -> Bools:
        """Whether i is the origin of j."""
        own: Bools = self._i == self._inst.origin[self._j]
        return own

    @cached_property
    def time(self) -> Floats:
        """T_ij: the computing time, plus the sending time unless i is the origin of j."""
        return self.compute_time + np.where(self.own, 0.0, self._model.send_time[self._j])

    @cached_property
    def feasible(self) -> Bools:
        """Whether the pair alone meets capacity and deadline."""
        fits = _within(self.cycles, self._inst.capacity[self._i])
        return fits & _within(self.time, self._inst.deadline[self._j])

    @cached_property
    def payment(self) -> Floats:
        """p_j mu_ij, what the user pays if i executes j."""
        return self._inst.price[self._j] * self.cycles

    @cached_property
    def value(self) -> Floats:
        """W_ij, what executing j on i adds to the settled utility."""
        return self.payment - self.compute_energy - np.where(self.own, 0.0, self._model.send_energy[self._j])

    @cached_property
    def reward(self) -> Floats:
        """R_ij, the reward of the paper's Q-learning (mta.md 3). Feasibility is judged as if j were assigned to i."""
        fee = self._inst.fee
        origin_earnings = fee * self.payment - self._model.send_energy[self._j]  # if it hands the task on
        at_origin = np.where(self.feasible, self.payment - self.compute_energy, origin_earnings)
        elsewhere = np.where(self.feasible, (1.0 - fee) * self.payment - self.compute_energy, 0.0)
        return np.where(self.own, at_origin, elsewhere)


class Model(Pairs):
    """The formulas of one instance. The properties inherited from `Pairs` cover the whole (n,m) grid."""

    def __init__(self, instance: Instance) -> None:
        self.instance = instance
        super().__init__(self, np.arange(instance.n)[:, None], slice(None))

    def pairs(self, servers: Ints, tasks: Ints | slice) -> Pairs:
        return Pairs(self, servers, tasks)

    @cached_property
    def rate(self) -> Floats:
        """r_i = B_i log2(1 + H_i G_i / delta^2), data units per time unit (n,)."""
        inst = self.instance
        return shannon(inst.bandwidth, inst.power * inst.gain / inst.noise**2)

    @cached_property
    def send_time(self) -> Floats:
        """Tcomm_j = D_j / r_o(j), the time that the origin needs to send task j (m,)."""
        return self.instance.size / self.rate[self.instance.origin]

    @cached_property
    def send_energy(self) -> Floats:
        """Ecomm_j = H_o(j) Tcomm_j, in money (m,)."""
        return self.instance.power[self.instance.origin] * self.send_time

    @cached_property
    def table(self) -> Table:
        """The instance as an assignment table: weight D_j on every server, and `room` mu_i / theta_i (mta.md 4).

        The table is computed a few servers at a time, so that intermediate arrays stay in the CPU cache.
        """
        inst = self.instance
        value = np.empty((inst.n, inst.m))
        feasible = np.empty((inst.n, inst.m), dtype=np.bool_)
        block_rows = max(1, _BLOCK_PAIRS // max(1, inst.m))
        for start in range(0, inst.n, block_rows):
            rows = slice(start, start + block_rows)
            block = self.pairs(self._i[rows], slice(None))
            value[rows], feasible[rows] = block.value, block.feasible
        room = inst.capacity * (1.0 + _ROOM_TOLERANCE) / inst.theta
        integer_sizes = (inst.size == np.floor(inst.size)).all()
        if integer_sizes and math.fsum(inst.size) <= _MAX_EXACT_INTEGER:
            total = int(inst.size.sum())
            integer_room = np.minimum(np.floor(room), total).astype(np.int64)  # more than the total size is never used
            return Table(value, inst.size.astype(np.int64), integer_room, feasible)
        return Table(value, inst.size, room, feasible)

    # ---- a plan ------------------------------------------------------------------------------------------------------

    def audit(self, plan: Sequence[int] | Plan) -> Audit:
        """Check length, index range, C1 and C2."""
        inst = self.instance
        entries = np.asarray(plan)
        if entries.shape != (inst.m,):
            return _malformed(f"plan has shape {entries.shape}: must hold {inst.m} entries")
        if inst.m and entries.dtype.kind not in "iu":
            return _malformed(f"plan holds {entries.dtype}: must hold integers")
        wrong = np.flatnonzero((entries < REJECTED) | (entries >= inst.n))
        if len(wrong):
            task = int(wrong[0])
            return _malformed(f"plan[{task}] is {int(entries[task])}: must be within -1..{inst.n - 1}")
        server_of = entries.astype(np.int64)
        tasks = np.flatnonzero(server_of != REJECTED)
        chosen = self.pairs(server_of[tasks], tasks)
        used: Floats = np.bincount(server_of[tasks], weights=chosen.cycles, minlength=inst.n).astype(np.float64)
        duration = np.full(inst.m, np.nan)
        duration[tasks] = chosen.time
        overloaded = np.flatnonzero(~_within(used, inst.capacity))
        late = tasks[~_within(duration[tasks], inst.deadline[tasks])]
        violations = [
            f"C1: server {i} would run {used[i]:.12g} cycles of {inst.capacity[i]:.12g}" for i in overloaded.tolist()
        ] + [
            f"C2: task {j} would take {duration[j]:.12g} on server {server_of[j]}, allowed {inst.deadline[j]:.12g}"
            for j in late.tolist()
        ]
        return Audit(not violations, inst.capacity - used, inst.deadline - duration, tuple(violations))

    def settled_utility(self, plan: Plan) -> float:
        """Return the objective U(a) of a plan that passes the audit."""
        return math.fsum(self._pairs_of(plan).value)

    def literal_utility(self, plan: Plan) -> float:
        """Return U_lit(a), the utility as printed in the paper.

        An origin that does not execute its own task gets lambda p_j mu_oj - Ecomm_j, even if the task is rejected.
        """
        all_tasks = np.arange(self.instance.m)
        at_origin = self.pairs(self.instance.origin, all_tasks)
        chosen = self._pairs_of(plan)
        origin_earnings = self.instance.fee * at_origin.payment - self.send_energy
        paid = np.where(chosen.own, 1.0, 1.0 - self.instance.fee) * chosen.payment - chosen.compute_energy
        run_at_origin = np.flatnonzero(plan == self.instance.origin)
        return math.fsum(np.concatenate((origin_earnings, paid, -origin_earnings[run_at_origin])))

    def reward_sum(self, plan: Plan) -> float:
        """Return TS(a), the sum of the rewards of the plan's pairs, whether or not they are feasible."""
        return math.fsum(self._pairs_of(plan).reward)

    def _pairs_of(self, plan: Plan) -> Pairs:
        """The plan's pairs, in task order."""
        tasks = np.flatnonzero(plan != REJECTED)
        return self.pairs(plan[tasks], tasks)

    def admissible_part(self, plan: Plan) -> Plan:
        """Keep, in arrival order, each task whose pair is feasible and still fits. mta.md calls this the settlement."""
        inst = self.instance
        admitted = np.full(inst.m, REJECTED, dtype=np.int64)
        used = [0.0] * inst.n
        chosen = self._pairs_of(plan)
        tasks = np.flatnonzero(plan != REJECTED)
        for j, i, feasible, cycles in zip(
            tasks.tolist(), plan[tasks].tolist(), chosen.feasible.tolist(), chosen.cycles.tolist(), strict=True
        ):
            after = used[i] + cycles
            if feasible and after <= inst.capacity[i] * (1.0 + TOLERANCE):
                admitted[j] = i
                used[i] = after
        return admitted

    def server_utility(self, plan: Plan) -> Floats:
        """Return each server's earnings after fees and energy costs (n,). They add up to the settled utility."""
        inst = self.instance
        chosen = self._pairs_of(plan)
        tasks = np.flatnonzero(plan != REJECTED)
        fee = np.where(chosen.own, 0.0, inst.fee * chosen.payment)
        earned = np.bincount(plan[tasks], weights=chosen.payment - fee - chosen.compute_energy, minlength=inst.n)
        send_cost = np.where(chosen.own, 0.0, self.send_energy[tasks])
        brokered = np.bincount(inst.origin[tasks], weights=fee - send_cost, minlength=inst.n)
        return (earned + brokered).astype(np.float64)


def _malformed(violation: str) -> Audit:
    """Return the audit of a plan whose constraints cannot even be checked."""
    return Audit(False, np.empty(0), np.empty(0), (violation,))


def _within(amount: Floats, limit: Floats) -> Bools:
    """Return amount <= limit, with the relative tolerance of mta.md 1. Limits must be >= 0."""
    return amount <= limit * (1.0 + TOLERANCE)
