"""Optimal bandwidths, powers and CPU frequencies for a fixed association, with a certificate (dpe.md F3-F6).

An association gives each user a server. Users compete only for the bandwidth and the CPU of their own server, so the
problem separates by server. A *group* is a set of users on one server. Many groups are solved at once, in flat arrays
with one entry per member: the groups of one association, of all candidates in a search, or all subsets of users on all
servers.

A member's value V is its preference C, the weight of its user-server pair, divided by its cost per offloaded bit.
V is concave in the bandwidth b and in the server's CPU frequencies, g1 for data and g2 for the block (F5). `prices`
are the Lagrange multipliers of the budgets: lam for bandwidth and mu for CPU. The optimum is the unique KKT point,
where every member's marginal values equal the multipliers and both budgets are used up. The exception is a server that
can give every g1 and g2 the cost-minimising frequency g* (F6): then mu = 0 and the frequencies stay at g*. `newton`
computes each member's response to the multipliers, and sums over the group give the multipliers' step.

The certificate is an upper bound on a group's value. It linearises V at the current point and uses the group's largest
marginal values as multipliers. It is valid at any point, and tight up to rounding error at the optimum.

Names: `worth` is V, or its sum: the server part of the objective. A member's `point` is (l, g1, g2), where
l = ln(1 + SNR) stands for b. gain_b, gain_1 and gain_2 are b dV/db, g1 dV/dg1 and g2 dV/dg2. The upper-case indices
select rows: of the pairs' constants (`pairs`), and of the result of `probe` (`newton`).
"""

from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from edgora.allocator.dpe.model import Decision, Model
from edgora.allocator.dpe.newton import GAIN_2, GAIN_B, TAKEN_B, WORTH, newton_routines
from edgora.allocator.dpe.pairs import ETA, G_STAR, TAU, C, Pairs, log_snr_at
from edgora.allocator.formats.arrays import Bools, Floats, Ints

TOLERANCE = 1e-9
"""The iteration stops after a step that began with every member's relative KKT residual at most this."""
MAX_STEPS = 50
"""The maximum number of damped Newton steps. A solve usually takes 4 to 9 steps, or 30 if users get almost nothing."""
_CONTINUATION_LEVELS = 50
"""The number of continuation levels in `_Newton`."""
_STEPS_PER_LEVEL = 6
"""The maximum number of Newton steps per continuation level."""
_LEVEL_TOLERANCE = 0.05
"""The relative KKT residual at which a continuation level ends."""
_ROUNDING = 1e-8
"""A relative deviation from a budget up to this size counts as rounding error."""
_UNDAMPED_STEPS = 12
"""The maximum number of undamped steps. Where V is almost linear, undamped steps can oscillate forever."""


class Groups(NamedTuple):
    """Sets of users, each set on one server. The members of a group are contiguous."""

    columns: Ints
    """The pair index n M + m of every member, for user n on server m of M."""
    start: Ints
    """The index in `columns` at which each group begins."""
    server: Ints
    """The server of each group."""

    @classmethod
    def of(cls, assoc: Ints, servers: int) -> "Groups":
        """The groups of an association, by server; empty servers have none."""
        order = np.argsort(assoc, kind="stable")
        server, start = np.unique(assoc[order], return_index=True)
        return cls(order * servers + assoc[order], start, server)

    @property
    def group_of(self) -> Ints:
        """The group of every member."""
        ends = np.append(self.start[1:], len(self.columns))
        return np.repeat(np.arange(len(self.start)), ends - self.start)

    def select(self, keep: Bools) -> "Groups":
        """Return the groups that the mask `keep` selects."""
        size = np.bincount(self.group_of)[keep]
        return Groups(self.columns[keep[self.group_of]], np.cumsum(size) - size, self.server[keep])


class GroupOptima(NamedTuple):
    """The optimum of each group. `b` and `point` are indexed by member, the other arrays by group."""

    b: Floats
    point: Floats
    """ln(1 + SNR), g1 and g2 of every member (3, members)."""
    prices: Floats
    """lam and mu (2, groups). mu is 0 where the CPU budget is slack."""
    worth: Floats
    """The server part of the objective, at a point within both budgets."""
    bound: Floats
    """Certified upper bound on the server part."""
    residual: Floats
    """The KKT residual, relative to the sum of the server's budgets times their multipliers."""
    steps: int


@dataclass(frozen=True, slots=True)
class ResourceOptimum:
    """The best decision for an association."""

    decision: Decision
    worth: float
    """The server part of the objective."""
    bound: float
    """Certified upper bound on the server part of any decision with this association."""
    residual: float
    lam: Floats
    """The multiplier of each server's bandwidth (M,); 0 on empty servers."""
    mu: Floats
    """The multiplier of each server's CPU (M,)."""
    steps: int


def optimise_resources(model: Model, assoc: Ints, pairs: Pairs | None = None) -> ResourceOptimum:
    """Return the optimal offloaded shares and resources for `assoc` (F1, F2, F5)."""
    inst = model.instance
    pairs = pairs or Pairs.of(model)
    groups = Groups.of(assoc, inst.M)
    solved = solve_groups(pairs, groups)
    prices = np.zeros((2, inst.M))
    prices[:, groups.server] = solved.prices
    return ResourceOptimum(
        decision(model, groups.columns, solved.b, solved.point),
        float(solved.worth.sum()),
        float(solved.bound.sum()),
        float(solved.residual.max()),
        lam=prices[0],
        mu=prices[1],
        steps=solved.steps,
    )


def decision(model: Model, columns: Ints, b: Floats, point: Floats) -> Decision:
    """Build a decision from each user's pair index, bandwidth and point."""
    inst = model.instance
    order = np.argsort(columns)  # sorts by user, because each user has exactly one pair
    users, assoc = np.divmod(columns[order], inst.M)
    log_snr, g1, g2 = point[:, order]
    b = b[order]
    p = np.minimum(inst.p_max, np.expm1(log_snr) * b / model.snr_hz[users, assoc])
    return Decision(assoc, np.full(inst.N, inst.phi_max), g1 / (g1 + g2), b, p, model.best_fu.copy(), g1 + g2)


class _Newton:
    """The state of Newton's method for a batch of groups."""

    def __init__(self, pairs: Pairs, groups: Groups, start: Floats | None = None) -> None:
        """`start` holds the members' initial points; None starts from equal shares."""
        self.pairs = pairs
        self.groups = groups
        self.routines = newton_routines(pairs)
        self.rows = pairs.rows.take(groups.columns, axis=1)
        self.group_of = groups.group_of
        self.budgets = pairs.budgets[:, groups.server]
        size = np.bincount(self.group_of)
        self.has_spare_cpu = 2.0 * size * pairs.g_star[groups.server] <= self.budgets[1]
        """Whether each group's CPU budget lets all members run both g1 and g2 at g*."""
        self.steps = 0
        members = len(self.group_of)
        # The state of the damping: each member's trust radius, and its previous step of ln g1.
        self.radius = np.ones(members)
        self.trend = np.zeros(members)
        if start is None:
            shares = (self.budgets / size)[:, self.group_of]
            root = np.sqrt(self.rows[ETA])  # g1 : g2 in the ratio of these roots minimises the delay
            clocks = root / (root[0] + root[1]) * shares[1]  # capped below g* next, where V is strictly concave
            start = np.vstack((log_snr_at(shares[0], self.rows), np.minimum(clocks, 0.97 * self.rows[G_STAR])))
        is_clock = np.array([[False], [True], [True]])  # the rows of a point: l, g1, g2
        self.point = np.where(self.has_spare_cpu[self.group_of] & is_clock, self.rows[G_STAR], start)
        # The initial multipliers are the members' marginal values, weighted by their shares of the budgets.
        zeros = np.zeros(members)
        probed = self.routines.probe(self.rows, pairs.w_t, self.point, zeros, zeros)
        gains = np.add.reduceat(probed[GAIN_B : GAIN_2 + 1], groups.start, axis=1)
        gains[1] = np.where(self.has_spare_cpu, 0.0, np.maximum(gains[1] + gains[2], 0.0))
        self.prices: Floats = gains[:2] / self.budgets

    def probe(self) -> Floats:
        """Evaluate the members' points at the current multipliers. `newton` names the rows of the result."""
        return self.routines.probe(self.rows, self.pairs.w_t, self.point, *self.prices.take(self.group_of, axis=1))

    def step(self, *, damped: bool) -> Floats:
        """Take one Newton step in all groups. Return each group's relative KKT residual before the step."""
        self.steps += 1
        probed = self.probe()
        balanced = self.routines.balance(probed, self.groups.start, self.budgets, self.has_spare_cpu, self.prices)
        step = balanced[:2]  # the rows are the step of lam, the step of mu, and the residual
        self.routines.advance(
            self.rows, probed, self.point, *step.take(self.group_of, axis=1), self.radius, self.trend, damped
        )
        self.prices = self.prices + step
        residual: Floats = balanced[2]
        return residual

    def solve_by_continuation(self) -> None:
        """Solve by continuation: add a large constant to every user's cost, and halve it from level to level.

        High costs make V strictly concave and give every user some resources. Users with poor channels then lose their
        resources gradually, one after another.
        """
        true_tau = self.rows[TAU].copy()  # the constant term of the cost per bit
        extra_cost = 10.0 * self.rows[C] / self.probe()[WORTH]  # ten times the current cost per bit
        for _ in range(_CONTINUATION_LEVELS):
            extra_cost *= 0.5
            self.rows[TAU] = true_tau + extra_cost
            for _ in range(_STEPS_PER_LEVEL):
                if (self.step(damped=False) <= _LEVEL_TOLERANCE).all():
                    break
        self.rows[TAU] = true_tau
        for _ in range(MAX_STEPS):
            if (self.step(damped=True) <= TOLERANCE).all():
                break


@np.errstate(all="ignore")  # both sides of every `where` are computed
def solve_groups(pairs: Pairs, groups: Groups, start: Floats | None = None) -> GroupOptima:
    """Solve every group. `start` holds the members' initial points; None starts from equal shares.

    Groups that undamped Newton steps do not solve get damped steps, and continuation if those fail too.
    """
    state = _Newton(pairs, groups, start)
    for _ in range(_UNDAMPED_STEPS):
        done = state.step(damped=False) <= TOLERANCE
        if done.all():
            break
    else:  # continue with only the groups that have not converged
        unsolved = ~done[state.group_of]
        retry = _Newton(pairs, groups.select(~done), state.point[:, unsolved])
        for _ in range(MAX_STEPS):
            if (retry.step(damped=True) <= TOLERANCE).all():
                break
        else:
            retry = _Newton(pairs, retry.groups)
            retry.solve_by_continuation()
        state.steps += retry.steps
        state.point[:, unsolved] = retry.point
        state.prices[:, ~done] = retry.prices
    return _finish(state)


def _finish(state: _Newton) -> GroupOptima:
    """Scale the points to meet both budgets exactly, then compute their values and certificates."""
    group_of = state.group_of
    start = state.groups.start
    budgets = state.budgets
    wanted = state.pairs.wanted[state.groups.columns]
    lam, mu = state.prices.take(group_of, axis=1)
    for _ in range(2):  # the second pass is needed only after rescaling
        probed = state.probe()
        point = state.point
        scale = budgets / np.add.reduceat(probed[:2], start, axis=1)  # rows: bandwidth, CPU
        np.minimum(scale[1], 1.0, out=scale[1])  # spare CPU stays unused
        scale_b, scale_f = scale.take(group_of, axis=1)
        error = np.abs(scale - 1.0)
        if error[0].max() <= _ROUNDING and error[1, ~state.has_spare_cpu].max(initial=0.0) <= _ROUNDING:
            break
        # Some group did not converge: rescale the points and evaluate them again.
        state.point = np.vstack((log_snr_at(probed[TAKEN_B] * scale_b, state.rows), point[1:] * scale_f))
    # The remaining scaling is within rounding error, so a first-order correction of the value is enough.
    worth, gain_b, gain_1, gain_2 = probed[WORTH : GAIN_2 + 1]
    b = probed[TAKEN_B]
    gain_f = gain_1 + gain_2  # f is the total CPU frequency, g1 + g2
    residuals = (gain_b - lam * b, gain_1 - mu * point[1], gain_2 - mu * point[2])
    per_member = (gain_b / b, np.maximum(gain_1 / point[1], gain_2 / point[2]), np.abs(residuals).max(axis=0), wanted)
    max_lam, max_mu, max_residual, max_wanted = np.maximum.reduceat(np.array(per_member), start, axis=1)
    # Pairs with zero preference were given a tiny one so that they have an optimum. `wanted` is 0 for them.
    corrected = wanted * (worth + gain_b * (scale_b - 1.0) + gain_f * (scale_f - 1.0))
    total, intercept = np.add.reduceat(np.array([corrected, worth - gain_b - gain_f]), start, axis=1)
    bound = max_lam * budgets[0] + np.maximum(max_mu, 0.0) * budgets[1] + intercept
    bound = np.maximum(np.where(max_wanted > 0.0, bound, 0.0), total)
    residual = max_residual / (state.prices * budgets).sum(axis=0)
    point = np.vstack((point[:1], point[1:] * scale_f))
    return GroupOptima(b * scale_b, point, state.prices, total, bound, residual, state.steps)
