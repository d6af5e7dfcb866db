"""The Lagrangian dual: an upper bound over all associations of users with servers, and its minimisation (dpe.md F7).

There are N users and M servers. Server m has the bandwidth B_m and the CPU frequency F_m. `prices` are the Lagrange
multipliers lam_m and mu_m of these two budgets. V is the value of user n on server m, given the bandwidth b and the CPU
frequencies g1 for processing the data and g2 for building its block (see `pairs`). This pair's point is (l, g1, g2),
where l = ln(1 + SNR) determines b. The pair's surplus U_nm and the dual function D are

    U_nm = max over (b, g1, g2) of V - lam b - mu (g1 + g2)
    D(lam, mu) = sum_m (lam_m B_m + mu_m F_m) + sum_n max_m U_nm

D is an upper bound on the server part of the objective. V is concave, so its tangent at any point bounds U_nm.

`minimise_dual` minimises D. D is nonsmooth wherever a user is indifferent between servers, and at the minimum many
users are. The maximum over servers is therefore smoothed to heat * log sum exp(U / heat), and Newton's method minimises
the result while the temperature `heat` decreases. The gradient is the unused part of each budget when every user is
split among the servers by its softmax. The Hessian follows from the pairs' own Newton systems. The pairs' points are
updated together with the multipliers, so each step needs one evaluation of all pairs (`LagrangianDual.evaluate`). About
a dozen evaluations suffice at any size.

Upper-case indices select rows. ETA (cycles per bit) and G_STAR (g*, the CPU frequency of least cost) are rows of
the pairs' constants. The others are rows of the result of `probe` (see `newton`): WORTH is V,
TAKEN_B is b, TAKEN_F is g1 + g2, and GAIN_B to GAIN_2 are the derivatives of V in ln b, ln g1 and ln g2.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from edgora.allocator.dpe.newton import GAIN_2, GAIN_B, TAKEN_B, TAKEN_F, WORTH, newton_routines
from edgora.allocator.dpe.pairs import ETA, G_STAR, Pairs, log_snr_at
from edgora.allocator.formats.arrays import Floats, Ints

_TEMPERATURES = (0.03, 0.0075, 0.002, 0.001, 0.0005)
"""The temperature of each stage, relative to the mean value of a pair."""
_STEPS_PER_STAGE = 10
"""The maximum number of Newton steps per stage."""
_GRADIENT_TOLERANCE = 4e-3
"""A stage ends when the gradient's norm, relative to the smoothed D, is below this."""
_MAX_STEP = 0.4
"""The maximum step of log lam, and the maximum increase of log mu.

log mu may decrease by up to 3, because the multiplier of a slack CPU budget must approach 0.
"""
_MAX_CERTIFY_STEPS = 60
"""The maximum number of Newton steps that `LagrangianDual.certify` spends on tightening the bounds."""
_TANGENT_TOLERANCE = 1e-11
"""A tangent bound is tight enough if it exceeds the surplus by at most this fraction of a pair's mean value."""


class Evaluation(NamedTuple):
    """The result of one evaluation of all pairs."""

    surplus: Floats
    """V - lam b - mu (g1 + g2) at the pairs' current points (N, M). It approaches U as Newton's method converges."""
    resources: float
    """The price of all budgets: sum (lam B + mu F)."""

    @property
    def bound(self) -> float:
        """An estimate of D that uses `surplus` for U. `LagrangianDual.certify` gives a proven bound."""
        return self.resources + float(self.surplus.max(axis=1).sum())


class LagrangianDual:
    """The multipliers, and every pair's current estimate of its optimal point at these multipliers."""

    probed: Floats
    """The output of `probe` in the last evaluation. The module `newton` names its rows."""

    def __init__(self, pairs: Pairs) -> None:
        self.pairs = pairs
        self.routines = newton_routines(pairs)
        # Start from equal shares of the budgets, with the frequencies just below g*, where V is strictly concave.
        per_server = max(pairs.N / pairs.M, 1.0)
        self.server = np.tile(np.arange(pairs.M), pairs.N)  # of each pair
        budgets = pairs.budgets[:, self.server]
        root = np.sqrt(pairs.rows[ETA])  # g1 : g2 in the ratio of these roots minimises the delay
        clocks = np.minimum(root / root.sum(axis=0) * budgets[1] / per_server, 0.97 * pairs.rows[G_STAR])
        self.points = np.vstack((log_snr_at(budgets[0] / per_server, pairs.rows), clocks))
        # The initial multipliers are the pairs' mean marginal values, which need one evaluation at zero prices.
        self.prices = np.zeros((2, pairs.M))
        self.evaluate()
        gain = self.probed[GAIN_B : GAIN_2 + 1].reshape(3, pairs.N, pairs.M).mean(axis=1)
        self.prices = np.maximum(np.array((gain[0], gain[1] + gain[2])) * per_server / pairs.budgets, 1e-300)
        self.scale = float(self.probed[WORTH].mean())
        """The mean value of a pair at the start. Temperatures and tolerances are relative to it."""

    def evaluate(self) -> Evaluation:
        """Evaluate all pairs at the current multipliers and points."""
        pairs = self.pairs
        lam, mu = self.prices[:, self.server]
        self.probed = self.routines.probe(pairs.rows, pairs.w_t, self.points, lam, mu)
        surplus = self.probed[WORTH] - lam * self.probed[TAKEN_B] - mu * self.probed[TAKEN_F]
        return Evaluation(surplus.reshape(pairs.N, pairs.M), float((self.prices * pairs.budgets).sum()))

    def move(self, step: Floats) -> None:
        """Add `step` (2, M) to the multipliers and move each pair's point by one Newton step. Call `evaluate` first."""
        # The state of the damping (trust radius and previous step) keeps its initial value, because damping is off.
        radius = np.ones(len(self.server))
        trend = np.zeros(len(self.server))
        self.routines.advance(self.pairs.rows, self.probed, self.points, *step[:, self.server], radius, trend, False)
        self.prices = self.prices + step

    def certify(self, margin: float) -> tuple[Floats, float]:
        """Return proven upper bounds on every U (N, M), and the resulting bound on D.

        A pair whose bound comes within `margin` of its user's best surplus takes further Newton steps at fixed
        multipliers, until the bound is tight up to rounding error. Each pair keeps its smallest bound.
        """
        pairs = self.pairs
        current = self.evaluate()
        threshold = np.repeat(current.surplus.max(axis=1), pairs.M) - margin
        count = len(threshold)
        columns = np.arange(count)  # the pairs whose bounds are still loose
        rows = pairs.rows
        points = self.points
        probed = self.probed
        upper = np.full(count, np.inf)
        radius = np.ones(count)
        trend = np.zeros(count)
        no_step = np.zeros(count)
        for step in range(_MAX_CERTIFY_STEPS):
            lam, mu = self.prices[:, self.server[columns]]
            upper[columns] = np.fmin(upper[columns], self._tangent_bounds(columns, points, probed))
            surplus = probed[WORTH] - lam * probed[TAKEN_B] - mu * probed[TAKEN_F]
            tight = upper[columns] - surplus <= _TANGENT_TOLERANCE * self.scale
            loose = np.flatnonzero((upper[columns] > threshold[columns]) & ~tight)
            if not len(loose):
                break
            columns, radius, trend, lam, mu = columns[loose], radius[loose], trend[loose], lam[loose], mu[loose]
            rows, points, probed = (table.take(loose, axis=1) for table in (rows, points, probed))
            damped = step >= 10  # pairs that are still loose by now may be oscillating
            self.routines.advance(rows, probed, points, no_step[columns], no_step[columns], radius, trend, damped)
            probed = self.routines.probe(rows, pairs.w_t, points, lam, mu)
        table = upper.reshape(pairs.N, pairs.M)
        return table, current.resources + float(table.max(axis=1).sum())

    def _tangent_bounds(self, columns: Ints, points: Floats, probed: Floats) -> Floats:
        """Bound U for the pairs in `columns`: maximise the surplus of V's tangent within the server's budgets."""
        gains = probed[GAIN_B : GAIN_2 + 1]
        lam, mu = self.prices[:, self.server[columns]]
        B, F = self.pairs.budgets[:, self.server[columns]]
        clocks = np.minimum(F, self.pairs.rows[G_STAR, columns])
        upper = probed[WORTH] - gains.sum(axis=0) + B * np.maximum(gains[0] / probed[TAKEN_B] - lam, 0.0)
        upper += (clocks * np.maximum(gains[1:] / points[1:] - mu, 0.0)).sum(axis=0)
        return np.where(np.isfinite(upper), upper, np.inf)


@np.errstate(all="ignore")  # the multiplier of a slack budget tends to 0
def minimise_dual(market: LagrangianDual, over: Callable[[], bool] = lambda: False) -> list[float]:
    """Minimise D over the multipliers, or stop early if `over` returns True. Return the estimate of D at every step."""
    estimates: list[float] = []
    max_step = _MAX_STEP
    M = market.pairs.M
    for heat in _TEMPERATURES:
        previous = np.inf
        for _ in range(_STEPS_PER_STAGE):
            if estimates and over():
                return estimates
            current = market.evaluate()
            estimates.append(current.bound)
            value, gradient, step = _smoothed_dual(market, current, heat * market.scale)
            # Halve the limit on the step if the smoothed D has risen, else let it grow back.
            max_step = 0.5 * max_step if value > previous * (1.0 + 1e-6) else min(_MAX_STEP, 1.2 * max_step)
            previous = value
            step *= min(1.0, max_step / max(float(np.abs(step[:M]).max()), float(step.max()), 1e-9))
            market.move(market.prices * np.expm1(step.reshape(2, M)))
            if float(np.linalg.norm(gradient)) < _GRADIENT_TOLERANCE * value:
                break
    return estimates


def _smoothed_dual(dual: LagrangianDual, current: Evaluation, heat: float) -> tuple[float, Floats, Floats]:
    """Return the smoothed D, its gradient in the logarithms of the multipliers (2 M,), and the Newton step."""
    best = current.surplus.max(axis=1, keepdims=True)
    weights = np.exp((current.surplus - best) / heat)  # each user's softmax weights over the servers
    weights[weights < 1e-12] = 0.0  # products of smaller numbers are subnormal, and slow
    total = weights.sum(axis=1, keepdims=True)
    weights /= total
    value = current.resources + float(best.sum() + heat * np.log(total).sum())
    M = dual.pairs.M
    lam, mu = dual.prices
    # Each pair's bandwidth b and CPU frequency f, then -db/dlam, -db/dmu and -df/dmu.
    b, f, h_bb, h_bf, h_ff = dual.probed[:5].reshape(5, *weights.shape)
    b, f = b * lam, f * mu
    usage = np.concatenate((weights * b, weights * f), axis=1)
    gradient = (dual.prices * dual.pairs.budgets).ravel() - usage.sum(axis=0)
    hessian = np.einsum("ni,nj->ij", usage, usage) / -heat
    servers = np.arange(M)
    diagonal = np.arange(2 * M)
    hessian[servers, servers] += (weights * (b * b / heat + h_bb * (lam * lam))).sum(axis=0)
    cross = (weights * (b * f / heat + h_bf * (lam * mu))).sum(axis=0)
    hessian[servers, servers + M] += cross
    hessian[servers + M, servers] += cross
    hessian[servers + M, servers + M] += (weights * (f * f / heat + h_ff * (mu * mu))).sum(axis=0)
    # The change to logarithms adds the gradient to the diagonal. Dropping negative entries keeps the matrix definite.
    hessian[diagonal, diagonal] += np.maximum(gradient, 0.0) + 1e-12 * np.trace(hessian)
    return value, gradient, np.maximum(np.linalg.solve(hessian, -gradient), -3.0)
