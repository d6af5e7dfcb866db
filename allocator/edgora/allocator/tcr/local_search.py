"""Local search over associations of users to servers, guided by Lagrange multipliers (tcr.md 4, fact F8).

Users are coupled only through the system delay T, the trust-cost ratio (TCR) y, and the multipliers (`prices`) of each
server's bandwidth, power and CPU. With these fixed at the values of the incumbent (the best association so far),
`solve_subproblems` solves each user's subproblem on its strongest servers. The differences between the subproblems'
optima rank all moves almost as well as exact solves would. The top moves are then solved in one batch: single moves,
swaps of two users, and bundles that move many users at once. The best result becomes the incumbent.

The allocation of a server's power has many local optima, and in each of them one user takes almost all of the power
(F5). These optima are the power modes. `try_power_modes` gives that power to each other user in turn.

x holds each user's resources as the 7 logarithms that `tcr.terms` defines. mu is the barrier weight of the
interior-point method that optimises them, and tau is log T. There are N users and M servers.
"""

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.solvers import Found, Search
from edgora.allocator.table import associate_greedily
from edgora.allocator.tcr.model import Decision, Instance
from edgora.allocator.tcr.resources import (
    COLD_MU,
    FINAL_MU,
    Points,
    optimise_resources,
    pull_inside,
    solve_subproblems,
    to_decision,
)
from edgora.allocator.tcr.terms import FU, G1, G2, PS, PU, USER_ROWS, B, concat_fields

_MAX_LOAD = 1.3
"""The maximum number of users per server in the initial association, as a multiple of the mean."""
_CANDIDATE_SERVERS = 5
"""The number of candidate servers per user. The servers with the largest channel gains are taken."""
_SINGLE_MOVES = 12
"""The number of single moves that are tried per iteration."""
_SWAPS = 12
"""The number of swaps that are tried per iteration."""
_BUNDLES_ONLY_ABOVE = 100
"""With more users than this, only bundles are tried."""
_TRIAL_MU = 1e-4
"""The final barrier weight for trial associations."""
_BATCH_USERS = 20_000
"""The maximum of associations times users in one batch. A Newton step then takes a few hundredths of a second."""
_MODE_MU = 5e-3
"""The initial barrier weight in `try_power_modes`. It is low enough to stay near the local optimum at the start."""
_MIN_IMPROVEMENT = 1e-6
"""The smallest relative improvement that is accepted."""
_DELAY_SLACK = 0.01
"""The fraction by which a subproblem may exceed the incumbent's delay. The barrier needs a strictly feasible start."""
_NEW_SERVER_START = (
    (FU, -0.05),  # the user's CPU frequency: 95 % of its cap
    (PU, -0.05),  # the user's transmit power: 95 % of its cap
    (G1, -1.2),  # 30 % of the server's CPU for the data
    (G2, -1.2),  # 30 % of the server's CPU for the block
    (B, -0.7),  # half of the server's bandwidth
    (PS, -2.3),  # 10 % of the server's transmit power
)
"""Where a user's subproblem starts on a server other than its own, as (row of x, logarithm)."""


class LocalSearch:
    """The local search on one instance. Every improvement is passed to `search.keep`."""

    def __init__(self, instance: Instance, search: Search) -> None:
        self.instance = instance
        self.search = search
        self.best: Decision | None = None
        self.value = -np.inf  # the TCR of `best`
        self.trials = 0  # the number of associations optimised so far
        self.objectives: list[float] = []
        """The TCR after each improvement."""
        self._candidates = np.argsort(-instance.gain, axis=1, kind="stable")[:, :_CANDIDATE_SERVERS]

    def offer(self, chosen: Decision) -> None:
        """Keep a decision if it is feasible and better than the best so far."""
        audit = self.instance.model.audit(chosen)
        if audit.feasible and audit.terms.tcr > self.value:
            self.best = chosen
            self.value = audit.terms.tcr
            self.objectives.append(self.value)
            # The status applies only if the search ends here.
            self.search.keep(Found(chosen, status="interrupted"), self.value)

    def optimise(
        self, assoc: Ints, x: Floats | None = None, *, mu: float = COLD_MU, final_mu: float = _TRIAL_MU
    ) -> Points:
        """Optimise the resources of the associations in batches, and offer the best point of each batch.

        `x`, `mu` and `final_mu` are as for `optimise_resources`. If time runs out, the result holds only the batches
        that were started. The first batch always runs.
        """
        batch_size = max(1, _BATCH_USERS // assoc.shape[1])
        results = []
        for first in range(0, len(assoc), batch_size):
            rows = slice(first, first + batch_size)
            start = None if x is None else x[rows]
            points = optimise_resources(
                self.instance, assoc[rows], start, mu=mu, final_mu=final_mu, should_stop=self.search.should_stop
            )
            self.trials += len(points.assoc)
            best = points.best()
            if points.value[best] > self.value:
                self.offer(to_decision(self.instance, points, best))
            results.append(points)
            if self.search.should_stop():
                break
        return concat_fields(results, 0)

    def initial_association(self) -> Ints:
        """Return an initial association: assign users greedily by gain, with a cap on the users per server."""
        inst = self.instance
        return associate_greedily(inst.gain, int(np.ceil(_MAX_LOAD * inst.N / inst.M)))

    def improve(self, point: Points) -> Points:
        """Improve `point`, which holds one association, until no move helps or time runs out."""
        while not self.search.should_stop():
            trials = self._neighbours(point.assoc[0], self._move_benefits(point))
            better = self._improvement(point, self.optimise(trials)) if len(trials) else None
            if better is None:
                break
            point = better
        return point

    def _improvement(self, point: Points, others: Points) -> Points | None:
        """Return the best of `others` if it improves on `point`, and None otherwise."""
        best = others.best()
        return others.pick(best) if others.value[best] > point.value[0] * (1.0 + _MIN_IMPROVEMENT) else None

    def _move_benefits(self, point: Points) -> Floats:
        """Estimate the benefit of moving each user to each server (N, M).

        The entry is -inf for the user's current server and for servers that are not candidates.
        """
        inst = self.instance
        assoc = point.assoc[0]
        # Each user gets one subproblem per candidate server, and a last one for its current server.
        servers = np.concatenate((self._candidates, assoc[:, None]), axis=1)
        users = np.repeat(np.arange(inst.N), servers.shape[1])
        x = np.repeat(point.x[0], servers.shape[1], axis=1)
        moved = servers.ravel() != assoc[users]
        # Start from the incumbent, a little below the users' caps. A cap is at x = 0.
        x[USER_ROWS] = np.minimum(x[USER_ROWS], -0.01)
        for row, value in _NEW_SERVER_START:
            x[row, moved] = value
        tau = float(point.tau[0]) + _DELAY_SLACK
        y = float(point.value[0])
        prices = point.prices[0][:, servers.ravel()]
        # The values only rank moves, so a coarse final barrier weight is enough.
        values = solve_subproblems(inst, users, servers.ravel(), x, tau=tau, y=y, prices=prices, mu=0.02, final_mu=1e-3)
        values = values.reshape(servers.shape)
        benefits = np.full((inst.N, inst.M), -np.inf)
        np.put_along_axis(benefits, self._candidates, values[:, :-1] - values[:, -1:], axis=1)
        benefits[np.arange(inst.N), assoc] = -np.inf
        return benefits

    def _neighbours(self, assoc: Ints, benefits: Floats) -> Ints:
        """Return the neighbours of `assoc` to try: bundles, single moves and swaps."""
        inst = self.instance
        trials: list[Ints] = []
        target = benefits.argmax(axis=1)
        best_benefit = benefits.max(axis=1)
        movers = np.argsort(-best_benefit, kind="stable")[: int((best_benefit > 0.0).sum())].tolist()
        limit = 1
        all_moved = False
        # A bundle moves at most `limit` users into and out of each server. `limit` doubles until all movers fit.
        while not all_moved:
            into, out = np.zeros((2, inst.M), dtype=np.int64)
            trial = assoc.copy()
            all_moved = True
            for n in movers:
                m = target[n]
                if into[m] < limit and out[assoc[n]] < limit:
                    trial[n] = m
                    into[m] += 1
                    out[assoc[n]] += 1
                else:
                    all_moved = False
            trials.append(trial)
            limit *= 2
        if inst.N <= _BUNDLES_ONLY_ABOVE:
            for n, m in _top_entries(benefits, _SINGLE_MOVES):
                trial = assoc.copy()
                trial[n] = m
                trials.append(trial)
            move_benefit = benefits[:, assoc]  # entry [n, k]: the benefit of moving user n to the server of user k
            swap_benefit = np.where(np.tri(inst.N, dtype=bool), -np.inf, move_benefit + move_benefit.T)
            for n, other in _top_entries(swap_benefit, _SWAPS):
                trial = assoc.copy()
                trial[[n, other]] = assoc[[other, n]]
                trials.append(trial)
        return np.array([trial for trial in trials if (trial != assoc).any()])

    def try_power_modes(self, point: Points) -> Points:
        """Try each other user as the one with most of its server's power. Repeat while that improves TCR."""
        while not self.search.should_stop():
            x = self._mode_starts(point)
            if not len(x):
                break
            better = self._improvement(point, self.optimise(np.repeat(point.assoc, len(x), axis=0), x, mu=_MODE_MU))
            if better is None:
                break
            point = better
        return point

    def _mode_starts(self, point: Points) -> Floats:
        """Return strictly feasible starts (starts, 7, N). Each gives most of one server's power to a different user."""
        assoc = point.assoc[0]
        interior = pull_inside(point.x, 0.02)[0]
        starts = []
        for n in range(len(assoc)):
            sharers = np.flatnonzero(assoc == assoc[n])
            if n != sharers[interior[PS, sharers].argmax()]:
                x = interior.copy()
                # User n gets 85 % of the power, and the others at most 12 % together.
                x[PS, sharers] = np.minimum(x[PS, sharers], np.log(0.12 / (len(sharers) - 1)))
                x[PS, n] = np.log(0.85)
                starts.append(x)
        return np.array(starts)

    def finish(self, point: Points) -> None:
        """Solve `point` to full accuracy by a warm start."""
        self.optimise(point.assoc, pull_inside(point.x), mu=_TRIAL_MU, final_mu=FINAL_MU)


def _top_entries(table: Floats, count: int) -> list[tuple[int, int]]:
    """Return the row and column of the largest finite entries, at most `count` of them."""
    flat = np.argsort(-table, axis=None, kind="stable")[:count]
    return [divmod(at, table.shape[1]) for at in flat.tolist() if np.isfinite(table.flat[at])]
