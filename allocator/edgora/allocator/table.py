"""The assignment table, the common input of solvers that assign m tasks (j) to n servers (i) (mta.md 4).

    maximise sum W_ij x_ij   subject to   sum_j w_ij x_ij <= room_i,   sum_i x_ij <= 1,   x_ij = 0 unless feasible

W_ij is the value of task j on server i, w_ij the room that it takes there, and x_ij is 1 if it is assigned there.
Both paper instances and live rounds are converted to this table. Every comparison is exact. If the problem allows a
relative tolerance (1e-9 in mta.md 1), the code that builds the table adds the tolerance to `room`. Weights have shape
(m,) if they do not depend on the server, else (n,m). Integer weights stay int64, so that their sums are exact too.
A plan is an int64 vector whose entry j is the server that executes task j, or -1 if the task is rejected.
"""

import math
from dataclasses import dataclass
from functools import cached_property
from typing import Any, cast

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.formats.arrays import Bools, Floats, Ints

Plan = Ints
Weights = Ints | Floats

REJECTED = -1
"""The plan entry for a task that is not assigned to any server."""

PROOF = 1e-9
"""The widest gap between a bound and a plan that counts as a proof, as a fraction of the plan's worth."""
_RESOLUTION = 1e-5
"""That gap must also be within this fraction of the narrowest range that holds a quarter of the distinct values."""
_MOST_SAMPLED_PAIRS = 200_000
"""That range is taken from about this many pairs at most, because they are sorted."""
_CHUNK = 8192
"""The number of pairs per chunk in `fill_greedily`. One vectorised step per chunk drops those that no longer fit."""


@dataclass(frozen=True, eq=False)
class Table:
    """An assignment problem: value W (n,m), weight w (m,) or (n,m), free capacity `room` (n,) and feasible (n,m).

    A pair whose weight exceeds the server's whole free capacity is marked infeasible on construction.
    """

    value: Floats
    weight: Weights
    room: Weights
    feasible: Bools
    home: Plan | None = None
    """The server that holds each task's input (m,), or REJECTED if the table lacks that server. None if unknown.

    The solver `greedy.Associated` tries this server first.
    """
    known_resolution: float | None = None
    """Replaces `resolution` if the table was derived from other numbers, whose differences a proof must resolve."""

    def __post_init__(self) -> None:
        n, m = self.value.shape
        if self.weight.shape not in {(m,), (n, m)} or self.room.shape != (n,) or self.feasible.shape != (n, m):
            raise ValueError("value, weight, room and feasible do not have the shapes of one table")
        object.__setattr__(self, "feasible", self.feasible & (self.weight <= self.room[:, None]))

    @property
    def n(self) -> int:
        return len(self.room)

    @property
    def m(self) -> int:
        return int(self.value.shape[1])

    @property
    def shared_weight(self) -> bool:
        """Whether each task has the same weight on every server. Some solvers have a fast path for this case."""
        return self.weight.ndim == 1

    def weights(self) -> Weights:
        """The weights with shape (n,m), without a copy."""
        if not self.shared_weight:  # broadcasting takes ten times as long
            view = self.weight.view()
            view.flags.writeable = False
            return view
        return cast("Weights", np.broadcast_to(self.weight, self.value.shape))

    def rejected(self) -> Plan:
        """The plan that rejects every task: always allowed."""
        return np.full(self.m, REJECTED)

    def left(self, plan: Plan) -> Weights:
        """The capacity that a plan leaves on each server; negative where it takes too much."""
        tasks = np.flatnonzero(plan != REJECTED)
        servers = plan[tasks]
        left = self.room.copy()
        np.subtract.at(left, servers, self.weight[tasks] if self.shared_weight else self.weight[servers, tasks])
        return left

    def allows(self, plan: Plan) -> bool:
        """Whether every chosen pair is feasible and no server is over its free capacity."""
        tasks = np.flatnonzero(plan != REJECTED)
        return bool(self.feasible[plan[tasks], tasks].all() and (self.left(plan) >= 0).all())

    def worth(self, plan: Plan) -> float:
        """Sum of W over the chosen pairs, correctly rounded, so it does not depend on their order."""
        tasks = np.flatnonzero(plan != REJECTED)
        return math.fsum(self.value[plan[tasks], tasks])

    @cached_property
    def resolution(self) -> float:
        """A difference in worth that is negligible beside the differences between the table's values."""
        return self.known_resolution or resolution_of(self.value, self.feasible & (self.value > 0.0))

    def proves(self, worth: float, bound: float) -> bool:
        """Whether the bound is so near a plan's worth that the plan counts as optimal.

        A relative gap alone would not do: a constant in all values, or one huge value, makes every plan near.
        """
        gap = bound - worth
        return gap <= PROOF * abs(worth) and gap + math.ulp(worth) <= self.resolution

    def priced_bound(self, nu: Floats) -> float:
        """Return the Lagrangian upper bound on any feasible plan's worth, for multipliers nu >= 0 (mta.md 4).

        nu_i is the cost of one unit of weight on server i. The bound is

            sum_i nu_i room_i + sum_j max(0, max_i (W_ij - nu_i w_ij))

        With nu = 0, this is the sum of each task's best value.
        """
        reduced = np.where(self.feasible, self.value - nu[:, None] * self.weights(), 0.0)
        best = reduced.max(axis=0, initial=0.0)
        return math.fsum(best) + math.fsum(nu * self.room)

    def fill(self, plan: Plan) -> Plan:
        """Return the plan with rejected tasks added greedily: pairs with W > 0, by decreasing value.

        Starting from the empty plan, this is the global greedy of mta.md 3.
        """
        return fill_greedily(plan, self.value, self.weights(), self.left(plan), self.feasible & (self.value > 0.0))

    def without_overload(self, plan: Plan) -> Plan:
        """Return a feasible plan: drop infeasible pairs, then the least valuable tasks of each overloaded server."""
        repaired = plan.copy()
        tasks = np.flatnonzero(repaired != REJECTED)
        repaired[tasks[~self.feasible[repaired[tasks], tasks]]] = REJECTED
        for i in np.flatnonzero(self.left(repaired) < 0).tolist():
            assigned = np.flatnonzero(repaired == i)
            for j in assigned[np.argsort(self.value[i, assigned], kind="stable")].tolist():
                if self.left(repaired)[i] >= 0:
                    break
                repaired[j] = REJECTED
        return repaired


def resolution_of(value: Floats, usable: Bools) -> float:
    """Return `Table.resolution` for the usable entries of `value` (n,m), and 0. It is infinite if all of them are 0."""
    stride = 1 + int(np.count_nonzero(usable)) // _MOST_SAMPLED_PAIRS
    values = np.sort(np.append(value[usable][::stride], 0.0))
    values = values[np.diff(values, prepend=-np.inf) > 4.0 * np.spacing(values)]  # rounding errors make no new value
    quarter = max(1, len(values) // 4)
    return _RESOLUTION * float((values[quarter:] - values[:-quarter]).min(initial=np.inf))


def fill_greedily(plan: Plan, value: NDArray[Any], weight: Weights, left: Weights, candidates: Bools) -> Plan:
    """Return the plan with rejected tasks added greedily from the `candidates` pairs that fit.

    Pairs are tried by decreasing value, with ties broken by task and then by server. `value`, `weight` and `candidates`
    have shape (n,m). `left` is the room that the plan leaves, and is updated in place. Comparisons use the arrays' own
    types, so integers of any size are compared exactly (market.md 4).
    """
    filled = plan.copy()
    fits = candidates & (plan == REJECTED) & (weight <= left[:, None])
    open_tasks = np.flatnonzero(fits.any(axis=0))  # few, if the plan is nearly full
    positions, servers = np.nonzero(fits.T[open_tasks])  # by task, then by server: the stable sort keeps this for ties
    tasks = open_tasks[positions]
    order = np.argsort(-value[servers, tasks], kind="stable")
    for start in range(0, len(order), _CHUNK):
        pairs = order[start : start + _CHUNK]
        weights = weight[servers[pairs], tasks[pairs]]
        valid = (filled[tasks[pairs]] == REJECTED) & (weights <= left[servers[pairs]])
        for j, i, w in zip(tasks[pairs[valid]].tolist(), servers[pairs[valid]].tolist(), weights[valid], strict=True):
            if filled[j] == REJECTED and w <= left[i]:
                filled[j] = i
                left[i] -= w
    return filled


def associate_greedily(value: Floats, max_users: int) -> Plan:
    """Give each user a server, by decreasing `value` (users, servers), with at most `max_users` on a server."""
    users, servers = value.shape
    ones = np.ones((servers, users), dtype=np.int64)
    # Each user weighs 1 on every server, and every pair is a candidate.
    return fill_greedily(np.full(users, REJECTED), value.T, ones, np.full(servers, max_users), ones > 0)
