"""Best resources of given associations: a primal-dual interior-point method over many associations at once (tcr.md 4).

Once the servers are chosen, the rest is a smooth problem in the variables x of `terms`. The method maximises V - y C
inside a barrier around all limits, and sets y = V / C anew in every step (Dinkelbach). Every point on the way keeps the
limits, so a search that is cut off still has an answer.

Users affect each other only through T and through the budgets of their server. So a Newton step first eliminates the
seven variables of each user, then the three prices of each server. What remains is one number for each association, the
step of log T.

Axes are (.., association, user) or (.., association, server); what an association has once has the length 1 there.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from edgora.allocator.tcr.instance import Instance
from edgora.allocator.tcr.model import Decision
from edgora.allocator.tcr.terms import FU, G1, G2, PHI, PS, PU, B, Floats, Ints, Point, Terms, delay_weight

__all__ = ["Points", "alone", "decision", "inside", "resettle", "settle", "start", "variables"]

COLD = 0.03
"""First weight of the barrier of a cold start. The unit of all weights is what a user earns with an even share."""
FINAL = 1e-8
"""Last weight; the value is then within some 1e-8 of its limit."""

_LEAST_PHI = 1e-4
"""Least phi, in parts of phi_max. Below it phi has no useful logarithm; phi = 0 has a closed form (`closed`)."""
_STEPS = 150
_EDGE = 0.995
"""Part of the way to the nearest limit that a step may go."""
_ENOUGH = 0.75
"""`alone` ends when this part of the users has converged: the last few would take twice the steps."""
_LONGEST = 3.0
"""Greatest step of a logarithm."""
_CENTRED = 0.4
"""The barrier's weight falls when the next step promises less than this part of the weight for each user."""

_BUDGET = [2, 2, 0, 1]
"""Place of the budgets of G1, G2, B and PS among those of b, ps and fs."""


class Points(NamedTuple):
    """Resources of A associations within all limits."""

    assoc: Ints
    """(A, N)"""
    x: Floats
    """Variables of `terms` (A, 7, N)."""
    tau: Floats
    """log T (A,)."""
    prices: Floats
    """Worth of the whole budgets of b, ps and fs (A, 3, M)."""
    value: Floats
    """TCR (A,)."""

    def best(self) -> int:
        return int(np.argmax(self.value))

    def pick(self, at: int) -> "Points":
        """One of the points."""
        return Points._make(array[at : at + 1] for array in self)


def decision(instance: Instance, points: Points, at: int) -> Decision:
    """The decision of one of the points."""
    e, a = instance, points.assoc[at]
    phi, fu, pu, g1, g2, b, ps = np.exp(points.x[at])
    return Decision(
        a.copy(),
        phi,
        g1 / (g1 + g2),
        e.B[a] * b,
        e.pu_max * pu,
        e.ps_max[a] * ps,
        e.fu_max * fu,
        e.fs_max[a] * (g1 + g2),
    )


def variables(instance: Instance, chosen: Decision) -> Floats:
    """A decision's variables (1, 7, N), moved strictly inside all limits: the start of a warm solve."""
    e, a, c = instance, chosen.assoc, chosen
    clock = c.fs / e.fs_max[a]
    parts = (
        c.fu / e.fu_max,
        c.pu / e.pu_max,
        c.gamma * clock,
        (1.0 - c.gamma) * clock,
        c.b / e.B[a],
        c.ps / e.ps_max[a],
    )
    low, high = _phi_range(e)
    margin = 2e-3 * (high - low)
    x = np.log(np.array((np.maximum(c.phi, np.exp(low)), *parts)))
    x[PHI] = np.clip(x[PHI], low + margin, high - margin)
    return inside(x[None])


def inside(x: Floats, margin: float = 2e-3) -> Floats:
    """Variables (A, 7, N) a little inside the caps and budgets that they keep."""
    x = x.copy()
    x[:, FU : PU + 1] = np.minimum(x[:, FU : PU + 1], -margin)
    x[:, G1:] += np.log1p(-margin)
    return x


def start(instance: Instance, assoc: Ints) -> Floats:
    """A cold start of each association (A, 7, N): equal shares that leave a tenth, caps nearly reached, little phi."""
    A, N = assoc.shape
    seats = np.arange(A)[:, None] * instance.M + assoc
    users = np.bincount(seats.ravel(), minlength=A * instance.M)[seats].astype(np.float64)
    low, high = _phi_range(instance)
    x = np.empty((A, 7, N))
    x[:, PHI] = low + 0.05 * (high - low)
    x[:, FU : PU + 1] = -0.2
    x[:, G1] = x[:, G2] = np.log(0.3 / users)
    x[:, B], x[:, PS] = np.log(0.9 / users), np.log(0.8 / users)
    return x


def settle(
    instance: Instance,
    assoc: Ints,
    x: Floats | None = None,
    *,
    mu: float = COLD,
    final: float = FINAL,
    over: Callable[[], bool] = bool,
) -> Points:
    """The best resources near a start, for each association (A, N).

    x (A, 7, N) must keep every limit strictly; None is a cold start. mu and final are the first and the last weight of
    the barrier. `over` is asked in every step and ends it early.
    """
    assoc = np.ascontiguousarray(assoc, dtype=np.int64)
    terms = Terms.of(instance, np.broadcast_to(np.arange(instance.N), assoc.shape), assoc)
    begin = np.moveaxis(start(instance, assoc) if x is None else x, 1, 0)
    batch = _Batch(terms, assoc, instance.M, begin, mu, final)
    batch.run(over)
    point = batch.value.point
    T = point.delay.max(axis=(0, 2))
    value = point.trust.sum(axis=1) / (delay_weight(instance) * T + point.energy.sum(axis=1))
    return Points(assoc, np.moveaxis(batch.x, 0, 1), np.log(T), np.moveaxis(batch.prices, 0, 1), value)


def resettle(instance: Instance, chosen: Decision) -> Decision:
    """The best resources near a decision that was good before gains or sizes changed somewhat; association kept."""
    return decision(instance, settle(instance, chosen.assoc[None], variables(instance, chosen), mu=7e-4, final=1e-6), 0)


def alone(
    instance: Instance,
    users: Ints,
    servers: Ints,
    x: Floats,
    *,
    tau: float,
    y: float,
    rent: Floats,
    mu: float = COLD,
    final: float = FINAL,
) -> Floats:
    """What each user could earn alone on a server (tcr.md F7, F8) (K,).

    That is V - y w_e E - rent * shares, of shares within the server's budgets and delays within T = exp(tau); -inf
    where the start x (7, K) does not keep these strictly. rent (3, K) is the price of the budgets of b, ps and fs.
    """
    worth = np.full(len(users), -np.inf)
    point = Terms.of(instance, users, servers).at(x)
    able = np.flatnonzero((np.log(point.delay) < tau).all(axis=0) & (_used(point.shares) < 1.0).all(axis=0))
    if len(able):
        given = _Given(tau, y, rent[:, able, None])
        terms = Terms.of(instance, users[able, None], servers[able, None])
        batch = _Batch(terms, np.zeros((len(able), 1), dtype=np.int64), 1, x[:, able, None], mu, final, given)
        batch.run(bool, enough=_ENOUGH)
        point = batch.value.point
        worth[able] = (point.trust - y * point.energy - (given.rent * _used(point.shares)).sum(axis=0))[:, 0]
    return worth


def _phi_range(instance: Instance) -> tuple[float, float]:
    p = instance.params
    return float(np.log(max(p.phi_min, _LEAST_PHI * p.phi_max))), float(np.log(p.phi_max))


def _used(shares: Floats) -> Floats:
    """Shares of the budgets of b, ps and fs, from those of G1, G2, B and PS."""
    return np.array((shares[2], shares[3], shares[0] + shares[1]))


class _Given(NamedTuple):
    """For users alone: log T and y, which then stay, and the rent of shares (3, A, 1)."""

    tau: float
    y: float
    rent: Floats


class _Value(NamedTuple):
    """A point of the batch. What is maximised is trust - y cost + mu logs."""

    point: Point
    slack: Floats
    """Distance from the limits of T_u, T_s, fu, pu, and of phi from below and above (6, A, N)."""
    spare: Floats
    """Part of each budget that is not used (3, A, M)."""
    cost: Floats
    trust: Floats
    """Less rent."""
    logs: Floats
    """Sum of the logarithms of slack and spare; not a number where a limit is passed."""


class _Direction(NamedTuple):
    """A Newton step before its length is chosen: by how much each quantity would change."""

    x: Floats
    tau: Floats
    slack: Floats
    used: Floats
    """Parts of the budgets (3, A, M)."""
    z: Floats
    prices: Floats
    promised: Floats
    """What is minimised, to first order (A, 1)."""


class _Batch:
    """Associations on their way to the best resources; the last axis but one of its arrays counts them."""

    def __init__(
        self, terms: Terms, seat: Ints, seats: int, x: Floats, mu: float, final: float, given: _Given | None = None
    ) -> None:
        """seat: the server of each user, below `seats`."""
        e, p = terms.instance, terms.instance.params
        self.terms, self.seat, self.seats, self.x, self.given = terms, seat, seats, np.ascontiguousarray(x), given
        self.unit = p.v1 * float(np.log1p(p.v2 * (e.score.mean() + 3.0 * min(1.0, e.M / e.N))))
        self.final, self.w_t, self.phi_range = final * self.unit, delay_weight(e), _phi_range(e)
        if given is None:  # T starts above the slowest user, by less where mu is small: its slack then should be small
            self.tau = np.log(terms.at(self.x).delay.max(axis=(0, 2)))[:, None] + min(0.2, 14.0 * mu)
        else:
            self.tau = np.full((len(seat), 1), given.tau)
        self.mu = np.full((len(seat), 1), mu * self.unit)
        self.value = self._valued(self.x, self.tau)
        self.z, self.prices = self.mu / self.value.slack, self.mu / self.value.spare

    def run(self, over: Callable[[], bool], enough: float = 1.0) -> None:
        """Step until this part of the associations has converged."""
        with np.errstate(all="ignore"):  # what is not a number loses every comparison in `_search`
            for _ in range(_STEPS):
                if self._step() >= enough or over():
                    break

    def _by_server(self, rows: Floats) -> Floats:
        """Sums over the users of each server (.., A, M)."""
        A, N = self.seat.shape
        place = (np.arange(A)[:, None] * self.seats + self.seat).ravel()
        sums = [np.bincount(place, row, A * self.seats) for row in rows.reshape(-1, A * N)]
        return np.array(sums, dtype=np.float64).reshape(*rows.shape[:-1], self.seats)

    def _at_users(self, rows: Floats) -> Floats:
        """What belongs to a server, at each of its users (.., A, N)."""
        return rows[..., np.arange(len(self.seat))[:, None], self.seat]

    def _valued(self, x: Floats, tau: Floats) -> _Value:
        point = self.terms.at(x)
        low, high = self.phi_range
        slack = np.array((*(tau - np.log(point.delay)), -x[FU], -x[PU], x[PHI] - low, high - x[PHI]))
        used = _used(point.shares)
        spare = 1.0 - self._by_server(used)
        trust = point.trust if self.given is None else point.trust - (self.given.rent * used).sum(axis=0)
        logs = np.log(slack).sum(axis=(0, 2)) + np.log(spare).sum(axis=(0, 2))
        cost = self.w_t * np.exp(tau) + point.energy.sum(axis=1, keepdims=True)
        return _Value(point, slack, spare, cost, trust.sum(axis=1, keepdims=True), logs[:, None])

    def _step(self) -> float:
        """One Newton step of every association; the part of them that has converged."""
        v, mu = self.value, self.mu
        y = v.trust / v.cost if self.given is None else self.given.y
        step = self._direction(y)

        # As far as all limits and multipliers stay positive.
        closing = np.maximum(
            _most(-step.slack[2:] / v.slack[2:]), np.maximum(_most(-step.x[G1:]) / 0.95, _most(step.used / v.spare))
        )
        alpha = np.minimum(_EDGE / np.maximum(closing, _EDGE), _LONGEST / np.maximum(_most(np.abs(step.x)), _LONGEST))
        falling = np.maximum(_most(-step.z / self.z), _most(-step.prices / self.prices))
        self._search(step, alpha, y)
        self.z = self.z + _EDGE / np.maximum(falling, _EDGE) * step.z
        self.prices = self.prices + _EDGE / np.maximum(falling, _EDGE) * step.prices

        # The barrier's weight falls where a stage is done: stages cut short end in worse local optima.
        centred = -step.promised <= _CENTRED * mu * self.seat.shape[1]
        lower = np.maximum(0.99 * self.final, mu * np.minimum(0.2, np.sqrt(mu / self.unit)))
        self.mu = np.where(centred, lower, mu)
        return float((centred & (mu <= self.final)).mean())

    def _direction(self, y: Floats | float) -> _Direction:
        """The Newton step of every association: users first, then the prices of their servers, then log T."""
        v, mu, z = self.value, self.mu, self.z
        shares, v1, v2 = v.point.shares, self.terms.instance.params.v1, self.terms.instance.params.v2
        weights = np.array((*(z[:2] / v.point.delay), np.broadcast_to(y, shares.shape[1:])))
        gradients, hessian = self.terms.derivatives(v.point, weights)
        slower = gradients[:2] / v.point.delay[:, None]  # derivatives of log T_u and log T_s
        earned = v1 * v2 * shares / (self.terms.credit + v2 * shares.sum(axis=0))
        rent = 0.0 if self.given is None else self.given.rent[_BUDGET]

        def slope(z: Floats, paid: Floats | float) -> Floats:
            """Derivative of y C - V with these multipliers of the limits, and shares paid for."""
            found: Floats = y * gradients[2] + z[0] * slower[0] + z[1] * slower[1]
            found[FU : PU + 1] += z[2:4]
            found[PHI] += z[5] - z[4]
            found[G1:] += (paid + rent) * shares - earned
            return found

        # Each user's 7 x 7 block. The magnitude of the slope on its diagonal keeps steps below about one, and vanishes
        # at the solution.
        paid, tight = self._at_users(self.prices)[_BUDGET], z / v.slack
        gradient = slope(mu / v.slack, 0.0)
        diagonal = np.abs(slope(z, paid))
        diagonal[FU : PU + 1] += tight[2:4]
        diagonal[PHI] += tight[4] + tight[5]
        diagonal[G1:] += (paid + rent) * shares - earned
        hessian += np.einsum("fi...,fj...->ij...", (tight[:2] - z[:2])[:, None] * slower, slower)
        hessian[G1:, G1:] += earned[:, None] * earned / v1
        hessian[range(7), range(7)] += diagonal
        sides = np.zeros((7, 5, *self.seat.shape))  # gradient, log T, and the budgets of b, ps, fs
        pull = -(tight[:2, None] * slower).sum(axis=0)
        sides[:, 0], sides[:, 1] = gradient, pull
        sides[range(G1, 7), [2 + k for k in _BUDGET]] = shares
        moves = _solved(hessian, sides)

        # The prices of each server, then the step of log T.
        by_server = self._by_server(_used(shares[:, None] * moves[G1:])).transpose(2, 3, 0, 1)
        prices, spare = self.prices.transpose(1, 2, 0), v.spare.transpose(1, 2, 0)
        block = by_server[..., 2:] + (spare / prices)[..., None] * np.eye(3)
        right = np.stack((mu[..., None] / prices - by_server[..., 0], by_server[..., 1]), axis=-1)
        solved = np.linalg.solve(block, right)
        dtau = slope_tau = np.zeros_like(mu)
        if self.given is None:
            delay = y * self.w_t * np.exp(self.tau)
            slope_tau = delay - (mu / v.slack[:2]).sum(axis=(0, 2))[:, None]
            own = (pull[:, None] * moves[:, :2]).sum(axis=(0, 3))
            side = (by_server[..., 1, None] * solved).sum(axis=(1, 2)).T
            curve = delay + tight[:2].sum(axis=(0, 2))[:, None] + (side[1] - own[1])[:, None]
            dtau = ((own[0] + side[0])[:, None] - slope_tau) / np.maximum(np.abs(curve), 1e-12)
        dprices = (solved[..., 0] - solved[..., 1] * dtau[..., None]).transpose(2, 0, 1) - self.prices
        dx = -moves[:, 0] - moves[:, 1] * dtau - (moves[:, 2:] * self._at_users(self.prices + dprices)).sum(axis=1)

        dslack = np.array((*(dtau - (slower * dx).sum(axis=1)), -dx[FU], -dx[PU], dx[PHI], -dx[PHI]))
        dz = (mu - z * dslack) / v.slack - z
        dused = self._by_server(_used(shares * dx[G1:]))
        promised = (gradient * dx).sum(axis=(0, 2))[:, None] + slope_tau * dtau
        promised += (mu / v.spare * dused).sum(axis=(0, 2))[:, None]
        return _Direction(dx, dtau, dslack, dused, dz, dprices, promised)

    def _search(self, step: _Direction, alpha: Floats, y: Floats | float) -> None:
        """Halve each association's step until the merit falls, and take it. Shares move linearly, as budgets are."""
        v, mu = self.value, self.mu
        allowed = y * v.cost - v.trust - mu * v.logs + 1e-11 * np.abs(v.trust)
        for halvings in range(21):
            x, tau = self.x + alpha * step.x, self.tau + alpha * step.tau
            x[G1:] = self.x[G1:] + np.log1p(alpha * step.x[G1:])
            new = self._valued(x, tau)
            bad = ~(y * new.cost - new.trust - mu * new.logs <= allowed + 1e-4 * alpha * step.promised)
            if not bad.any():
                break
            alpha = np.where(bad, 0.5 * alpha if halvings < 19 else 0.0, alpha)
        self.x, self.tau, self.value = x, tau, new


def _most(rows: Floats) -> Floats:
    """The greatest of each association (A, 1)."""
    greatest: Floats = rows.max(axis=(0, 2))[:, None]
    return greatest


def _solved(matrix: Floats, sides: Floats) -> Floats:
    """matrix^-1 sides, for symmetric matrices (7, 7, ..); overwrites both.

    A pivot that is not positive is replaced by its magnitude, so that every direction descends. B and PS, in which the
    problem can be non-convex, come last: their pivots are curvatures with all others at their best.
    """
    size = len(matrix)
    for i in range(size):
        matrix[i, i] = np.maximum(np.abs(matrix[i, i]), 1e-14)
        factor = matrix[i + 1 :, i] / matrix[i, i]
        matrix[i + 1 :, i + 1 :] -= factor[:, None] * matrix[i, i + 1 :]
        sides[i + 1 :] -= factor[:, None] * sides[i]
    for i in reversed(range(size)):
        sides[i] = (sides[i] - (matrix[i, i + 1 :, None] * sides[i + 1 :]).sum(axis=0)) / matrix[i, i]
    return sides
