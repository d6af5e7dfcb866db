"""A proven upper bound on TCR over all decisions, by Lagrangian relaxation of the servers' budgets (tcr.md F7).

V is the total trust, C the cost, T the system delay and w_t its weight in C. `prices` are the Lagrange multipliers of
the budgets. For any multipliers, any T and any ratio y, V - y C is at most the dual function

    D(T) = sum of multipliers + sum over users of the optimum of the user's subproblem - y w_t T

`pairs` bounds the subproblems from above. If D(T) <= 0 for all T, no decision has a TCR above y.

1. Find multipliers that make D small at the incumbent's T and TCR. Column generation improves the incumbent's own
   multipliers. Each evaluation of D yields feasible points of the subproblems (`Places`), and a small linear program
   finds the best multipliers against all points so far.
2. Exclude every T. Each box of the branch and bound gives a bound that is affine in T, so one evaluation bounds D by a
   convex function of T. Between two grid points, that function is at most the larger of its two end values. One
   evaluation thus excludes many intervals of T, each for all y above some threshold. The next evaluation is made for
   the open interval with the largest T.

The bound is valid for any multipliers and any incumbent. They affect only how tight it is.
"""

import numpy as np
from scipy.optimize import linprog
from scipy.sparse import csr_array

from edgora.allocator.solvers import Search
from edgora.allocator.tcr.instance import Instance
from edgora.allocator.tcr.model import Decision
from edgora.allocator.tcr.pairs import Leaves, Pairs, Places
from edgora.allocator.tcr.resources import settle, variables
from edgora.allocator.tcr.terms import Floats, joined, picked

__all__ = ["upper_bound"]

_MAX_ITERATIONS = 8
"""The maximum number of evaluations in the search for multipliers."""
_CERTIFICATES = 200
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

    Return None if a weight, phi_min or omega_r is 0, or if time or evaluations run out before the proof is complete.
    """
    p = instance.params
    if min(p.w_t, p.w_e, p.phi_min, p.omega_r) <= 0.0:
        return None
    proof = _Proof(instance, incumbent, search)
    return proof.certify(proof.seek_prices())


class _Proof:
    def __init__(self, instance: Instance, incumbent: Decision, search: Search) -> None:
        self.instance, self.search = instance, search
        e = instance
        self.terms = e.model.terms(incumbent)
        self.prices = settle(e, incumbent.assoc[None], variables(e, incumbent), mu=7e-5).prices[0]
        self.close = _TOLERANCE * self.terms.trust / e.N
        step = max(1, _BATCH_PAIRS // e.M)
        self.pairs = [
            Pairs(e, np.repeat(np.arange(n, min(n + step, e.N)), e.M), np.tile(np.arange(e.M), min(step, e.N - n)))
            for n in range(0, e.N, step)
        ]

    def _bounds(self, T: float, y: float, prices: Floats, rough: float, upto: float) -> tuple[Leaves, Places]:
        """Bound the subproblems of all users, at `rough` times the usual tolerance."""
        asked = {"tolerance": rough * self.close, "upto": upto}
        leaves, places = zip(
            *(pairs.bounds(T, y, prices, over=self.search.over, **asked) for pairs in self.pairs), strict=True
        )
        return joined(leaves), joined(places)

    def seek_prices(self) -> float:
        """Minimise D over the multipliers at the incumbent's T and TCR. Return the smallest D found, at least 0."""
        e, y, T = self.instance, self.terms.tcr, self.terms.T
        delay = y * e.params.w_t * T
        seen: list[Places] = []
        prices, best, reach = self.prices, np.inf, 0.15  # reach: the relative trust-region radius
        for _ in range(_MAX_ITERATIONS):
            if self.search.over():
                break
            leaves, places = self._bounds(T, y, prices, 2.0, T)
            d = float(prices.sum() + leaves.most(e.N).sum() - delay)
            seen.append(_best_points(places, prices, e.N))
            if d < best:
                best, self.prices, reach = d, prices, 1.5 * reach
            else:
                reach *= 0.4
            if best < _TARGET_GAP * self.terms.trust:
                break
            prices, least = _best_prices(seen, self.prices, reach, e.N)
            if best - (least - delay) < 0.05 * best:
                break
        return max(best, 0.0)

    def certify(self, gap: float) -> float | None:
        """Return a y at which every T is excluded, or None if time or evaluations run out.

        y starts at the incumbent's TCR plus gap / C, and rises only as far as needed.
        """
        e, p, known = self.instance, self.instance.params, self.terms
        y = known.tcr + max(gap, 0.5 * self.close) / known.C
        # T is at least `shortest`, even if each user has the whole CPU of its fastest server. A decision with T above
        # `longest` cannot beat the incumbent.
        work = p.phi_min * e.d[:, None] * (e.eta_s + p.omega_b * e.eta_b) / e.fs_max + e.model.t_chain
        shortest = float(work.min(axis=1).max())
        longest = e.N * p.v1 * float(np.log1p(p.v2 * (3.0 + e.score.max()))) / (known.tcr * p.w_t)
        far, near = np.geomspace(shortest, max(longest, 2.0 * known.T), 150), known.T * np.linspace(0.8, 1.25, 181)
        grid = np.unique(np.concatenate((far, near[near >= shortest])))
        open_ = np.ones(len(grid) - 1, dtype=bool)
        T, upto, last = known.T, 1.03 * known.T, None
        for _ in range(_CERTIFICATES):
            if self.search.over():
                break
            need = self._thresholds(T, upto, y, grid)
            across = np.maximum(need[:-1], need[1:])
            if last is not None and across[last] > y:  # raise y to close the interval that was targeted
                y = float(across[last])
            open_ &= across > y
            if not open_.any():
                return y
            last = int(np.flatnonzero(open_)[-1])
            T = upto = float(grid[last + 1])
        return None

    def _thresholds(self, T: float, upto: float, y: float, grid: Floats) -> Floats:
        """Evaluate at T. Return for each grid point the smallest y that excludes it; infinity above `upto`."""
        e = self.instance
        leaves, _ = self._bounds(T, y, self.prices, 10.0 if abs(T / self.terms.T - 1.0) > 0.15 else 1.0, upto)
        order = np.argsort(leaves.user, kind="stable")
        user, bound, slope = picked(leaves, order)
        at = grid <= upto
        need = np.full(len(grid), np.inf)
        if len(np.unique(user)) < e.N:  # some user cannot meet a delay of `upto` on any server
            need[at] = -np.inf
        elif at.any():
            lines = bound + slope * (grid[at, None] - T)
            most = np.maximum.reduceat(lines, np.searchsorted(user, np.arange(e.N)), axis=1).sum(axis=1)
            need[at] = (self.prices.sum() + most) / (e.params.w_t * grid[at])
        return need


def _best_points(places: Places, prices: Floats, users: int) -> Places:
    """Return each user's best points, with the cost of the multipliers added back to their values."""
    order = np.lexsort((-places.value, places.user))
    first = np.searchsorted(places.user[order], np.arange(users))
    best = order[np.arange(len(order)) - first[places.user[order]] < _POINTS_PER_USER]
    kept = picked(places, best)
    return kept._replace(value=kept.value + (prices[:, kept.server] * kept.shares).sum(axis=0))


def _best_prices(seen: list[Places], centre: Floats, reach: float, users: int) -> tuple[Floats, float]:
    """Solve the restricted master problem in a trust region around `centre`. Return the multipliers and the optimum.

    The program minimises the sum of the multipliers plus each user's best value over the points in `seen`.
    """
    user, server, earned, shares = joined(seen)
    M, L = centre.shape[1], len(user)
    columns = np.concatenate((server, M + server, 2 * M + server, 3 * M + user))
    taken = csr_array((np.append(-shares, np.full(L, -1.0)), (np.tile(np.arange(L), 4), columns)), (L, 3 * M + users))
    flat, free = centre.ravel(), np.full(users, np.inf)
    low = np.append(np.maximum(0.0, flat * (1.0 - reach)), -free)
    high = np.append(flat * (1.0 + reach) + 0.02 * reach * flat.max(), free)
    limits = np.stack((low, high), axis=1)
    solved = linprog(np.ones(3 * M + users), A_ub=taken, b_ub=-earned, bounds=limits, method="highs")  # type: ignore[call-overload]  # the stubs know no sparse A_ub
    if solved.x is None:
        return centre, np.inf
    return solved.x[: 3 * M].reshape(3, M), float(solved.fun)
