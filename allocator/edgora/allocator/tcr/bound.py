"""A proven upper bound on TCR over all decisions, by Lagrangian relaxation of the servers' budgets (tcr.md F7).

TCR is the trust-cost ratio V / C. V is the total trust, C the cost, T the system delay and w_t its weight in C. There
are N users and M servers. Each server has three budgets: bandwidth, power and CPU. `prices` (3,M) are their Lagrange
multipliers. For any multipliers, any T and any ratio y, V - y C is at most the dual function

    D(T) = sum of multipliers + sum over users of the optimum of the user's subproblem - y w_t T

The module `pairs` bounds the subproblems from above, by branch and bound over boxes of their variables. If D(T) <= 0
for all T, no decision has a TCR above y.

1. Find multipliers that make D small at the incumbent's T and TCR. Column generation improves the incumbent's own
   multipliers. Each evaluation of D yields feasible points of the subproblems (`FeasiblePoints`), and a small linear
   program finds the best multipliers against all points so far.
2. Exclude every T. Each box of the branch and bound gives a bound that is affine in T, so one evaluation bounds D by a
   convex function of T. Between two grid points, that function is at most the larger of its two end values. One
   evaluation thus excludes many intervals of T, each for all y above some threshold. The next evaluation is made for
   the open interval with the largest T.

The bound is valid for any multipliers and any incumbent. They affect only how tight it is.
"""

import numpy as np
from scipy.optimize import linprog
from scipy.sparse import csr_array

from edgora.allocator.formats.arrays import Floats
from edgora.allocator.solvers import Search
from edgora.allocator.tcr.model import Decision, Instance
from edgora.allocator.tcr.pairs import FeasiblePoints, Leaves, Subproblems
from edgora.allocator.tcr.resources import optimise_resources, warm_start
from edgora.allocator.tcr.terms import concat_fields, index_fields

_MAX_ITERATIONS = 8
"""The maximum number of evaluations in the search for multipliers."""
_MAX_EXCLUSIONS = 200
"""The maximum number of evaluations for excluding intervals of T."""
_TOLERANCE = 3e-4
"""The tolerance of a user's bound, relative to the mean trust per user."""
_TARGET_GAP = 8e-4
"""The relative duality gap at which the search for multipliers stops."""
_BATCH_PAIRS = 4000
"""The maximum number of user-server pairs in one branch and bound. It limits memory use."""
_POINTS_PER_USER = 24
"""The number of feasible points kept per user from each evaluation."""


def upper_bound(instance: Instance, incumbent: Decision, search: Search) -> float | None:
    """Return an upper bound on TCR.

    Return None if a weight, the minimum offloaded share or the size of results is 0. Also return None if time or
    evaluations run out before the proof is complete.
    """
    p = instance.params
    if min(p.w_t, p.w_e, p.phi_min, p.omega_r) <= 0.0:
        return None
    proof = _Proof(instance, incumbent, search)
    return proof.certify(proof.seek_prices())


class _Proof:
    """`seek_prices` is step 1 of the proof, and `certify` step 2."""

    def __init__(self, instance: Instance, incumbent: Decision, search: Search) -> None:
        self.instance = instance
        self.search = search
        N, M = instance.N, instance.M
        self.incumbent = instance.model.terms(incumbent)
        # The first multipliers come from re-solving the incumbent's resources. `mu` is the initial barrier weight.
        self.prices = optimise_resources(
            instance, incumbent.assoc[None], warm_start(instance, incumbent), mu=7e-5
        ).prices[0]
        self.tolerance = _TOLERANCE * self.incumbent.trust / N
        step = max(1, _BATCH_PAIRS // M)
        user_groups = (np.arange(n, min(n + step, N)) for n in range(0, N, step))
        self.batches = [
            Subproblems(instance, np.repeat(users, M), np.tile(np.arange(M), len(users))) for users in user_groups
        ]

    def _bounds(
        self, T: float, y: float, prices: Floats, looseness: float, upto: float
    ) -> tuple[Leaves, FeasiblePoints]:
        """Bound the subproblems of all users, at `looseness` times the usual tolerance (see `Subproblems.bounds`)."""
        tolerance = looseness * self.tolerance
        results = [
            batch.bounds(T, y, prices, tolerance=tolerance, upto=upto, over=self.search.should_stop)
            for batch in self.batches
        ]
        leaves, points = zip(*results, strict=True)
        return concat_fields(leaves), concat_fields(points)

    def seek_prices(self) -> float:
        """Minimise D over the multipliers at the incumbent's T and TCR. Return the smallest D found, at least 0."""
        inst = self.instance
        y = self.incumbent.tcr
        T = self.incumbent.T
        delay_cost = y * inst.params.w_t * T
        seen: list[FeasiblePoints] = []
        prices = self.prices
        best_dual = np.inf
        radius = 0.15  # of the trust region, relative to the multipliers
        for _ in range(_MAX_ITERATIONS):
            if self.search.should_stop():
                break
            leaves, points = self._bounds(T, y, prices, looseness=2.0, upto=T)
            dual = float(prices.sum() + leaves.user_bounds(inst.N).sum() - delay_cost)
            seen.append(_best_points(points, prices, inst.N))
            if dual < best_dual:
                best_dual = dual
                self.prices = prices
                radius *= 1.5
            else:
                radius *= 0.4
            if best_dual < _TARGET_GAP * self.incumbent.trust:
                break
            prices, master_value = _best_prices(seen, self.prices, radius, inst.N)
            # Stop if the linear program promises less than 5 % improvement.
            if best_dual - (master_value - delay_cost) < 0.05 * best_dual:
                break
        return max(best_dual, 0.0)

    def certify(self, gap: float) -> float | None:
        """Return a y at which every T is excluded, or None if time or evaluations run out.

        `gap` is the D from `seek_prices`. y starts at the incumbent's TCR plus gap / C, and rises only as needed.
        """
        inst = self.instance
        p = inst.params
        incumbent = self.incumbent
        y = incumbent.tcr + max(gap, 0.5 * self.tolerance) / incumbent.C
        # T is at least `shortest`, even if each user has the whole CPU of its fastest server. A decision with T above
        # `longest` cannot beat the incumbent, even if each user has the trust from all 3 budgets of the best server.
        min_cycles = p.phi_min * inst.d[:, None] * (inst.eta_s + p.omega_b * inst.eta_b)
        shortest = float((min_cycles / inst.fs_max + inst.model.t_chain).min(axis=1).max())
        longest = inst.N * p.v1 * float(np.log1p(p.v2 * (3.0 + inst.score.max()))) / (incumbent.tcr * p.w_t)
        # The grid of T is coarse over the whole range, and fine around the incumbent's T.
        coarse = np.geomspace(shortest, max(longest, 2.0 * incumbent.T), 150)
        fine = incumbent.T * np.linspace(0.8, 1.25, 181)
        grid = np.unique(np.concatenate((coarse, fine[fine >= shortest])))
        open_ = np.ones(len(grid) - 1, dtype=bool)  # the intervals between grid points that are not yet excluded
        T = incumbent.T
        upto = 1.03 * incumbent.T  # an evaluation at T is valid for delays up to this
        target = None  # the interval that the evaluation is meant to exclude
        for _ in range(_MAX_EXCLUSIONS):
            if self.search.should_stop():
                break
            thresholds = self._thresholds(T, upto, y, grid)
            interval_y = np.maximum(thresholds[:-1], thresholds[1:])
            if target is not None and interval_y[target] > y:  # raise y to close the interval that was targeted
                y = float(interval_y[target])
            open_ &= interval_y > y
            if not open_.any():
                return y
            target = int(np.flatnonzero(open_)[-1])
            T = upto = float(grid[target + 1])
        return None

    def _thresholds(self, T: float, upto: float, y: float, grid: Floats) -> Floats:
        """Evaluate at T. Return for each grid point the smallest y that excludes it; infinity above `upto`."""
        inst = self.instance
        # A T that is far from the incumbent's is bounded at ten times the usual tolerance.
        leaves, _ = self._bounds(T, y, self.prices, 10.0 if abs(T / self.incumbent.T - 1.0) > 0.15 else 1.0, upto)
        user, bound, slope = index_fields(leaves, np.argsort(leaves.user, kind="stable"))
        in_range = grid <= upto
        thresholds = np.full(len(grid), np.inf)
        if len(np.unique(user)) < inst.N:  # some user cannot meet a delay of `upto` on any server
            thresholds[in_range] = -np.inf
        elif in_range.any():
            lines = bound + slope * (grid[in_range, None] - T)
            user_sum = np.maximum.reduceat(lines, np.searchsorted(user, np.arange(inst.N)), axis=1).sum(axis=1)
            thresholds[in_range] = (self.prices.sum() + user_sum) / (inst.params.w_t * grid[in_range])
        return thresholds


def _best_points(points: FeasiblePoints, prices: Floats, users: int) -> FeasiblePoints:
    """Return each user's best points, with what their shares cost at `prices` added back to their values."""
    order = np.lexsort((-points.value, points.user))
    first = np.searchsorted(points.user[order], np.arange(users))
    best = order[np.arange(len(order)) - first[points.user[order]] < _POINTS_PER_USER]
    top = index_fields(points, best)
    return top._replace(value=top.value + (prices[:, top.server] * top.shares).sum(axis=0))


def _best_prices(seen: list[FeasiblePoints], centre: Floats, radius: float, users: int) -> tuple[Floats, float]:
    """Solve the restricted master problem in a trust region around `centre`. Return the multipliers and the optimum.

    The program minimises the sum of the multipliers plus each user's best value over the points in `seen`.
    """
    user, server, values, shares = concat_fields(seen)
    M = centre.shape[1]
    rows = len(user)
    # The variables are the 3 M multipliers, then one value per user. There is one row per point.
    columns = np.concatenate((server, M + server, 2 * M + server, 3 * M + user))
    matrix = csr_array(
        (np.append(-shares, np.full(rows, -1.0)), (np.tile(np.arange(rows), 4), columns)), (rows, 3 * M + users)
    )
    flat = centre.ravel()
    unbounded = np.full(users, np.inf)
    low = np.append(np.maximum(0.0, flat * (1.0 - radius)), -unbounded)
    # The last term lets a multiplier of 0 grow.
    high = np.append(flat * (1.0 + radius) + 0.02 * radius * flat.max(), unbounded)
    limits = np.stack((low, high), axis=1)
    solved = linprog(np.ones(3 * M + users), A_ub=matrix, b_ub=-values, bounds=limits, method="highs")
    if solved.x is None or solved.fun is None:
        return centre, np.inf
    return solved.x[: 3 * M].reshape(3, M), float(solved.fun)
