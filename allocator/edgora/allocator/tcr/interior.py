"""The batched primal-dual interior-point method behind `resources` (tcr.md 4).

An association gives each user a server. The rest is a smooth problem in the variables x of `terms.py`, which are
logarithms. The method solves it for many associations at once. The objective is y = V / C, where V is the total trust
and the cost C = w_t T + w_e E weighs the system delay T and the energy E. T bounds each user's two delays: T_u on the
user's side and T_s on the server's. The method maximises V - y C with a log barrier of weight mu on all constraints,
and updates y in every step (Dinkelbach). Every iterate is feasible, so an interrupted solve still has an answer.

Users are coupled only through T and their server's three budgets: bandwidth b, power ps and CPU frequency fs. `prices`
are the Lagrange multipliers of these budgets. A Newton step first eliminates the seven variables of each user, then the
three multipliers of each server. One unknown per association remains: the step of tau = log T.

PHI, FU, PU, G1, G2, B and PS index the rows of x: the offloaded share, the user's CPU frequency and power (USER_ROWS),
and its shares of the server's CPU for the data and for the block, of the bandwidth and of the power (SHARE_ROWS). z
holds the multipliers of each user's six slacks (`_Iterate.slack`).

Array shapes end in (A, N) or (A, M), for A associations, N users and M servers. A quantity with one value per
association has shape (A, 1).
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.tcr.model import Instance
from edgora.allocator.tcr.terms import FU, G1, PHI, PU, SHARE_ROWS, USER_ROWS, Evaluation, SmoothModel, delay_weight

_MIN_PHI = 1e-4
"""Minimum offloaded share phi, as a fraction of phi_max. It keeps log phi usable; `closed_form` handles phi = 0."""
_MAX_STEPS = 150
"""The maximum number of Newton steps."""
_TO_BOUNDARY = 0.995
"""Fraction-to-boundary rule: a step covers at most this fraction of the distance to the nearest constraint."""
_MAX_MOVE = 3.0
"""The maximum change of any variable in one step."""
_CENTRING_TOLERANCE = 0.4
"""mu is reduced when the predicted decrease of the merit function is at most this fraction of mu per user."""

_BUDGET_OF_SHARE = [2, 2, 0, 1]
"""The budget that each of G1, G2, B and PS uses, as an index into (b, ps, fs)."""


def log_phi_range(instance: Instance) -> tuple[float, float]:
    p = instance.params
    return float(np.log(max(p.phi_min, _MIN_PHI * p.phi_max))), float(np.log(p.phi_max))


def budget_shares(shares: Floats) -> Floats:
    """Convert shares in the order G1, G2, B, PS into shares of the budgets of b, ps and fs."""
    return np.array((shares[2], shares[3], shares[0] + shares[1]))


class FixedCoupling(NamedTuple):
    """What `resources.solve_subproblems` holds fixed: log T, y, and the multipliers of the budgets (3, A, 1)."""

    tau: float
    y: float
    prices: Floats


class _Iterate(NamedTuple):
    """The function values at an iterate. The merit function is y cost - trust - mu barrier."""

    evaluation: Evaluation
    slack: Floats
    """Slack of the two delays, of the caps of fu and pu, and of the lower and upper bound of phi (6, A, N)."""
    spare: Floats
    """The unused fraction of each budget (3, A, M)."""
    cost: Floats
    trust: Floats
    """Total trust. In `resources.solve_subproblems`, prices * shares is subtracted."""
    barrier: Floats
    """The log barrier: the sum of the logarithms of slack and spare. NaN where a constraint is violated."""


class _Direction(NamedTuple):
    """A Newton direction: the change of each quantity in a full step."""

    x: Floats
    tau: Floats
    slack: Floats
    used: Floats
    """The change of the used fraction of each budget (3, A, M)."""
    z: Floats
    """The change of the multipliers of `_Iterate.slack`."""
    prices: Floats
    merit_slope: Floats
    """The directional derivative of the merit function, which is minimised (A, 1)."""


class InteriorPoint:
    """The state of the interior-point method for a batch of associations."""

    def __init__(
        self,
        model: SmoothModel,
        assoc: Ints,
        server_count: int,
        x: Floats,
        mu: float,
        final_mu: float,
        fixed: FixedCoupling | None = None,
    ) -> None:
        """`assoc` (A, N) holds the server of each user, and `model` the functions of these pairs.

        `x` (7, A, N) is a strictly feasible start. `mu` and `final_mu` are the initial and the final barrier weight.
        With `fixed`, the method solves Lagrangian subproblems instead: T and y stay as given.
        """
        inst = model.instance
        p = inst.params
        self.model = model
        self.assoc = assoc
        self.server_count = server_count
        self.x = np.ascontiguousarray(x)
        self.fixed = fixed
        self.trust_unit = p.v1 * float(np.log1p(p.v2 * (inst.score.mean() + 3.0 * min(1.0, inst.M / inst.N))))
        """The trust of a user with an equal share of all 3 budgets. The barrier weights are relative to it."""
        self.final_mu = final_mu * self.trust_unit
        self.w_t = delay_weight(inst)
        self.phi_range = log_phi_range(inst)
        if fixed is None:  # start T above the largest delay; a small mu needs a small slack
            self.tau = np.log(model.evaluate(self.x).delay.max(axis=(0, 2)))[:, None] + min(0.2, 14.0 * mu)
        else:
            self.tau = np.full((len(assoc), 1), fixed.tau)
        self.mu = np.full((len(assoc), 1), mu * self.trust_unit)
        self.current = self._evaluate(self.x, self.tau)
        self.z = self.mu / self.current.slack
        self.prices = self.mu / self.current.spare

    def run(self, should_stop: Callable[[], bool], converged_fraction: float = 1.0) -> None:
        """Iterate until `converged_fraction` of the associations has converged, or a step or time limit is hit."""
        with np.errstate(all="ignore"):  # the line search rejects a trial point with NaN
            for _ in range(_MAX_STEPS):
                if self._step() >= converged_fraction or should_stop():
                    break

    def _by_server(self, rows: Floats) -> Floats:
        """Sums over the users of each server (.., A, M)."""
        A, N = self.assoc.shape
        bins = (np.arange(A)[:, None] * self.server_count + self.assoc).ravel()
        sums = [np.bincount(bins, row, A * self.server_count) for row in rows.reshape(-1, A * N)]
        return np.array(sums, dtype=np.float64).reshape(*rows.shape[:-1], self.server_count)

    def _at_users(self, rows: Floats) -> Floats:
        """Map values per server (.., A, M) to values per user (.., A, N)."""
        return rows[..., np.arange(len(self.assoc))[:, None], self.assoc]

    def _evaluate(self, x: Floats, tau: Floats) -> _Iterate:
        evaluation = self.model.evaluate(x)
        low, high = self.phi_range
        slack = np.array((*(tau - np.log(evaluation.delay)), -x[FU], -x[PU], x[PHI] - low, high - x[PHI]))
        used = budget_shares(evaluation.shares)
        spare = 1.0 - self._by_server(used)
        trust = evaluation.trust if self.fixed is None else evaluation.trust - (self.fixed.prices * used).sum(axis=0)
        barrier = np.log(slack).sum(axis=(0, 2)) + np.log(spare).sum(axis=(0, 2))
        cost = self.w_t * np.exp(tau) + evaluation.energy.sum(axis=1, keepdims=True)
        return _Iterate(evaluation, slack, spare, cost, trust.sum(axis=1, keepdims=True), barrier[:, None])

    def _step(self) -> float:
        """Take one Newton step in every association. Return the fraction of associations that have converged."""
        current = self.current
        mu = self.mu
        y = current.trust / current.cost if self.fixed is None else self.fixed.y
        step = self._direction(y)

        # Limit the step lengths so that all slacks and multipliers stay positive. A decay is the largest fraction of
        # its value that any of them loses in a full step. The delays' slacks are left to the line search.
        slack_decay = np.maximum(
            _max_per_assoc(-step.slack[2:] / current.slack[2:]),
            np.maximum(_max_per_assoc(-step.x[SHARE_ROWS]) / 0.95, _max_per_assoc(step.used / current.spare)),
        )
        alpha = np.minimum(
            _TO_BOUNDARY / np.maximum(slack_decay, _TO_BOUNDARY),
            _MAX_MOVE / np.maximum(_max_per_assoc(np.abs(step.x)), _MAX_MOVE),
        )
        dual_decay = np.maximum(_max_per_assoc(-step.z / self.z), _max_per_assoc(-step.prices / self.prices))
        self._line_search(step, alpha, y)
        dual_alpha = _TO_BOUNDARY / np.maximum(dual_decay, _TO_BOUNDARY)
        self.z = self.z + dual_alpha * step.z
        self.prices = self.prices + dual_alpha * step.prices

        # Reduce mu only after centring is complete: reducing it earlier leads to worse local optima.
        centred = -step.merit_slope <= _CENTRING_TOLERANCE * mu * self.assoc.shape[1]
        # The floor lies just below the final mu, so that the test for convergence passes.
        next_mu = np.maximum(0.99 * self.final_mu, mu * np.minimum(0.2, np.sqrt(mu / self.trust_unit)))
        self.mu = np.where(centred, next_mu, mu)
        return float((centred & (mu <= self.final_mu)).mean())

    def _direction(self, y: Floats | float) -> _Direction:
        """Compute the Newton direction by block elimination: users, then the servers' multipliers, then log T."""
        current = self.current
        mu = self.mu
        z = self.z
        shares = current.evaluation.shares
        p = self.model.instance.params
        weights = np.array((*(z[:2] / current.evaluation.delay), np.broadcast_to(y, shares.shape[1:])))
        gradients, hessian = self.model.derivatives(current.evaluation, weights)  # of T_u, T_s and w_e E
        log_delay_grad = gradients[:2] / current.evaluation.delay[:, None]  # derivatives of log T_u and log T_s
        trust_grad = p.v1 * p.v2 * shares / (self.model.trust_offset + p.v2 * shares.sum(axis=0))
        fixed_prices = 0.0 if self.fixed is None else self.fixed.prices[_BUDGET_OF_SHARE]

        def lagrangian_grad(z: Floats, prices_at_users: Floats | float) -> Floats:
            """Return the Lagrangian's gradient, with the given multipliers of the slacks and of the budgets."""
            total: Floats = y * gradients[2] + z[0] * log_delay_grad[0] + z[1] * log_delay_grad[1]
            total[USER_ROWS] += z[2:4]
            total[PHI] += z[5] - z[4]
            total[SHARE_ROWS] += (prices_at_users + fixed_prices) * shares - trust_grad
            return total

        # Solve each user's 7 x 7 block. Adding the magnitude of the Lagrangian's gradient to the diagonal keeps steps
        # below about one. This regularisation vanishes at the solution.
        prices_at_users = self._at_users(self.prices)[_BUDGET_OF_SHARE]
        curvature = z / current.slack
        gradient = lagrangian_grad(mu / current.slack, 0.0)
        diagonal = np.abs(lagrangian_grad(z, prices_at_users))
        diagonal[USER_ROWS] += curvature[2:4]
        diagonal[PHI] += curvature[4] + curvature[5]
        diagonal[SHARE_ROWS] += (prices_at_users + fixed_prices) * shares - trust_grad
        hessian += np.einsum("fi...,fj...->ij...", (curvature[:2] - z[:2])[:, None] * log_delay_grad, log_delay_grad)
        hessian[SHARE_ROWS, SHARE_ROWS] += trust_grad[:, None] * trust_grad / p.v1
        hessian[range(7), range(7)] += diagonal
        right_sides = np.zeros((7, 5, *self.assoc.shape))  # one each for: gradient, log T, budgets of b, ps, fs
        tau_coupling = -(curvature[:2, None] * log_delay_grad).sum(axis=0)
        right_sides[:, 0] = gradient
        right_sides[:, 1] = tau_coupling
        right_sides[range(G1, 7), [2 + k for k in _BUDGET_OF_SHARE]] = shares
        solutions = _solve_blocks(hessian, right_sides)

        # Solve for the multipliers of each server, then for the step of log T.
        by_server = self._by_server(budget_shares(shares[:, None] * solutions[SHARE_ROWS])).transpose(2, 3, 0, 1)
        prices, spare = self.prices.transpose(1, 2, 0), current.spare.transpose(1, 2, 0)
        block = by_server[..., 2:] + (spare / prices)[..., None] * np.eye(3)
        server_sides = np.stack((mu[..., None] / prices - by_server[..., 0], by_server[..., 1]), axis=-1)
        solved = np.linalg.solve(block, server_sides)
        dtau = slope_tau = np.zeros_like(mu)
        if self.fixed is None:
            T_cost = y * self.w_t * np.exp(self.tau)  # equal to its own derivatives in tau
            slope_tau = T_cost - (mu / current.slack[:2]).sum(axis=(0, 2))[:, None]
            user_part = (tau_coupling[:, None] * solutions[:, :2]).sum(axis=(0, 3))
            server_part = (by_server[..., 1, None] * solved).sum(axis=(1, 2)).T
            tau_curvature = T_cost + curvature[:2].sum(axis=(0, 2))[:, None] + (server_part[1] - user_part[1])[:, None]
            dtau = ((user_part[0] + server_part[0])[:, None] - slope_tau) / np.maximum(np.abs(tau_curvature), 1e-12)
        dprices = (solved[..., 0] - solved[..., 1] * dtau[..., None]).transpose(2, 0, 1) - self.prices
        new_prices = self._at_users(self.prices + dprices)
        dx = -solutions[:, 0] - solutions[:, 1] * dtau - (solutions[:, 2:] * new_prices).sum(axis=1)

        dslack = np.array((*(dtau - (log_delay_grad * dx).sum(axis=1)), -dx[FU], -dx[PU], dx[PHI], -dx[PHI]))
        dz = (mu - z * dslack) / current.slack - z
        dused = self._by_server(budget_shares(shares * dx[SHARE_ROWS]))
        merit_slope = (gradient * dx).sum(axis=(0, 2))[:, None] + slope_tau * dtau
        merit_slope += (mu / current.spare * dused).sum(axis=(0, 2))[:, None]
        return _Direction(dx, dtau, dslack, dused, dz, dprices, merit_slope)

    def _line_search(self, step: _Direction, alpha: Floats, y: Floats | float) -> None:
        """Take a step by backtracking line search on the merit function.

        Shares move linearly, not in their logarithms, because the budget constraints are linear in the shares.
        """
        current = self.current
        mu = self.mu
        # The last term absorbs rounding errors.
        merit = y * current.cost - current.trust - mu * current.barrier + 1e-11 * np.abs(current.trust)
        for halvings in range(21):
            x, tau = self.x + alpha * step.x, self.tau + alpha * step.tau
            x[SHARE_ROWS] = self.x[SHARE_ROWS] + np.log1p(alpha * step.x[SHARE_ROWS])
            trial = self._evaluate(x, tau)
            # Armijo's rule; a trial with NaN is rejected.
            rejected = ~(y * trial.cost - trial.trust - mu * trial.barrier <= merit + 1e-4 * alpha * step.merit_slope)
            if not rejected.any():
                break
            # After 19 halvings, an association gives up: its last trial is a step of length 0.
            alpha = np.where(rejected, 0.5 * alpha if halvings < 19 else 0.0, alpha)
        self.x = x
        self.tau = tau
        self.current = trial


def _max_per_assoc(rows: Floats) -> Floats:
    """Return the maximum within each association (A, 1)."""
    greatest: Floats = rows.max(axis=(0, 2))[:, None]
    return greatest


def _solve_blocks(matrix: Floats, sides: Floats) -> Floats:
    """Solve symmetric linear systems (7, 7, ..) by Gaussian elimination. Overwrites both arguments.

    A non-positive pivot is replaced by its magnitude, so the result is always a descent direction. The problem can be
    non-convex in B and PS. They are eliminated last, so their pivots are the curvatures with the other variables
    optimised.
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
