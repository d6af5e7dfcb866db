"""Local search over associations, guided by Lagrange multipliers (tcr.md 4, F8).

Users are coupled only through the system delay T, the trust-cost ratio y, and the multipliers of each server's three
budgets. With these fixed at the values of the incumbent (the best association so far), `alone` solves each user's
subproblem on its strongest servers. The differences between these values rank all moves almost as well as exact solves
would. The top moves are then solved in one batch: single moves, swaps of two users, and bundles that move many users at
once. The best result becomes the incumbent.

The allocation of a server's power has many local optima, and in each of them one user takes almost all of the power
(F5). `modes` tries the other users in that role.
"""

import numpy as np

from edgora.allocator.solvers import Found, Search
from edgora.allocator.tcr.instance import Instance
from edgora.allocator.tcr.model import Decision
from edgora.allocator.tcr.resources import COLD, FINAL, Points, alone, decision, inside, settle
from edgora.allocator.tcr.terms import FU, G1, G2, PS, PU, B, Floats, Ints, joined

__all__ = ["Climb"]

_MAX_LOAD = 1.3
"""The maximum number of users per server in the initial association, as a multiple of the mean."""
_STRONGEST = 5
"""The number of candidate servers per user. The servers with the largest gains are taken."""
_SINGLES = 12
"""The number of single moves that are tried per iteration."""
_SWAPS = 12
"""The number of swaps that are tried per iteration."""
_BUNDLES_ONLY = 100
"""With more users than this, only bundles are tried."""
_TRIAL_MU = 1e-4
"""The final barrier weight for trial associations."""
_BATCH_USERS = 20_000
"""The maximum of associations times users in one batch. A Newton step then takes a few hundredths of a second."""
_MODE_MU = 5e-3
"""The initial barrier weight in `modes`. It is low enough to stay near the local optimum at the start point."""
_MIN_IMPROVEMENT = 1e-6
"""The smallest relative improvement that is accepted."""
_SLACK = 0.01
"""The fraction by which a subproblem may exceed the incumbent's delay. The barrier needs a strictly feasible start."""


class Climb:
    """The local search on one instance. Every improvement is passed to `search.keep`."""

    def __init__(self, instance: Instance, search: Search) -> None:
        self.instance, self.search = instance, search
        self.best: Decision | None = None
        self.value = -np.inf
        self.trials = 0
        self.objectives: list[float] = []
        """The TCR after each improvement."""
        self._strong = np.argsort(-instance.gain, axis=1, kind="stable")[:, :_STRONGEST]

    def offer(self, chosen: Decision) -> None:
        """Keep a decision if it is feasible and better than the best so far."""
        audit = self.instance.model.audit(chosen)
        if audit.feasible and audit.terms.tcr > self.value:
            self.best, self.value = chosen, audit.terms.tcr
            self.objectives.append(self.value)
            self.search.keep(Found(chosen, status="interrupted"), self.value)

    def settled(self, assoc: Ints, x: Floats | None = None, *, mu: float = COLD, final: float = _TRIAL_MU) -> Points:
        """Optimise the resources of the associations in batches, and offer the best point of each batch.

        If time runs out, the result holds only the batches that were started. The first batch always runs.
        """
        batch, done = max(1, _BATCH_USERS // assoc.shape[1]), []
        for first in range(0, len(assoc), batch):
            some = slice(first, first + batch)
            start = None if x is None else x[some]
            points = settle(self.instance, assoc[some], start, mu=mu, final=final, over=self.search.over)
            self.trials += len(points.assoc)
            at = points.best()
            if points.value[at] > self.value:
                self.offer(decision(self.instance, points, at))
            done.append(points)
            if self.search.over():
                break
        return joined(done, 0)

    def start(self) -> Ints:
        """Return an initial association: assign users greedily by gain, with a cap on the users per server."""
        e = self.instance
        cap = int(np.ceil(_MAX_LOAD * e.N / e.M))
        assoc, loads = np.full(e.N, -1), np.zeros(e.M, dtype=np.int64)
        for pair in np.argsort(-e.gain, axis=None, kind="stable").tolist():
            n, m = divmod(pair, e.M)
            if assoc[n] < 0 and loads[m] < cap:
                assoc[n], loads[m] = m, loads[m] + 1
        return assoc

    def climb(self, point: Points) -> Points:
        """Improve `point`, which holds one association, until no move helps or time runs out."""
        while not self.search.over():
            trials = self._moves(point.assoc[0], self._gains(point))
            better = self._better(point, self.settled(trials)) if len(trials) else None
            if better is None:
                break
            point = better
        return point

    def _better(self, point: Points, others: Points) -> Points | None:
        """Return the best of `others` if it improves on `point`, and None otherwise."""
        at = others.best()
        return others.pick(at) if others.value[at] > point.value[0] * (1.0 + _MIN_IMPROVEMENT) else None

    def _gains(self, point: Points) -> Floats:
        """Estimate the benefit of moving each user to each server (N, M).

        The entry is -inf for the user's current server and for servers that are not candidates.
        """
        e, assoc = self.instance, point.assoc[0]
        servers = np.concatenate((self._strong, assoc[:, None]), axis=1)
        users = np.repeat(np.arange(e.N), servers.shape[1])
        x = np.repeat(point.x[0], servers.shape[1], axis=1)
        foreign = servers.ravel() != assoc[users]
        x[FU : PU + 1] = np.minimum(x[FU : PU + 1], -0.01)
        for row, value in ((FU, -0.05), (PU, -0.05), (G1, -1.2), (G2, -1.2), (B, -0.7), (PS, -2.3)):
            x[row, foreign] = value
        tau, y, rent = float(point.tau[0]) + _SLACK, float(point.value[0]), point.prices[0][:, servers.ravel()]
        worth = alone(e, users, servers.ravel(), x, tau=tau, y=y, rent=rent, mu=0.02, final=1e-3)
        worth = worth.reshape(servers.shape)
        gains = np.full((e.N, e.M), -np.inf)
        np.put_along_axis(gains, self._strong, worth[:, :-1] - worth[:, -1:], axis=1)
        gains[np.arange(e.N), assoc] = -np.inf
        return gains

    def _moves(self, assoc: Ints, gains: Floats) -> Ints:
        """Return the neighbours of `assoc` to try: bundles, single moves and swaps."""
        e = self.instance
        found: list[Ints] = []
        target, top = gains.argmax(axis=1), gains.max(axis=1)
        gainers = np.argsort(-top, kind="stable")[: int((top > 0.0).sum())].tolist()
        limit, full = 1, False
        while not full:  # bundles: at most `limit` users into and out of each server
            into, out = np.zeros(e.M, dtype=np.int64), np.zeros(e.M, dtype=np.int64)
            trial, full = assoc.copy(), True
            for n in gainers:
                m = target[n]
                if into[m] < limit and out[assoc[n]] < limit:
                    trial[n] = m
                    into[m] += 1
                    out[assoc[n]] += 1
                else:
                    full = False
            found.append(trial)
            limit *= 2
        if e.N <= _BUNDLES_ONLY:
            for n, m in _greatest(gains, _SINGLES):
                trial = assoc.copy()
                trial[n] = m
                found.append(trial)
            there = gains[:, assoc]  # there[n, k]: the benefit of moving user n to the server of user k
            for n, other in _greatest(np.where(np.tri(e.N, dtype=bool), -np.inf, there + there.T), _SWAPS):
                trial = assoc.copy()
                trial[[n, other]] = assoc[[other, n]]
                found.append(trial)
        fresh = [trial for trial in found if (trial != assoc).any()]
        return np.array(fresh, dtype=np.int64).reshape(len(fresh), e.N)

    def modes(self, point: Points) -> Points:
        """Try each other user as the one with most of its server's power. Repeat while that improves TCR."""
        while not self.search.over():
            x = self._mode_starts(point)
            if not len(x):
                break
            better = self._better(point, self.settled(np.repeat(point.assoc, len(x), axis=0), x, mu=_MODE_MU))
            if better is None:
                break
            point = better
        return point

    def _mode_starts(self, point: Points) -> Floats:
        """Return strictly feasible starts (A, 7, N). Each gives most of one server's power to a different user."""
        assoc, inner = point.assoc[0], inside(point.x, 0.02)[0]
        starts = []
        for n in range(len(assoc)):
            rest = np.flatnonzero(assoc == assoc[n])
            if n != rest[inner[PS, rest].argmax()]:
                x = inner.copy()
                x[PS, rest] = np.minimum(x[PS, rest], np.log(0.12 / (len(rest) - 1)))
                x[PS, n] = np.log(0.85)
                starts.append(x)
        return np.array(starts).reshape(-1, *inner.shape)

    def finish(self, point: Points) -> None:
        """Solve `point` to full accuracy by a warm start."""
        self.settled(point.assoc, inside(point.x), mu=_TRIAL_MU, final=FINAL)


def _greatest(table: Floats, most: int) -> list[tuple[int, int]]:
    """Return the row and column of the largest finite entries, at most `most` of them."""
    flat = np.argsort(-table, axis=None, kind="stable")[:most]
    rows, columns = np.unravel_index(flat[np.isfinite(table.ravel()[flat])], table.shape)
    return list(zip(rows.tolist(), columns.tolist(), strict=True))
