"""Optimise the resources of fixed associations with a batched primal-dual interior-point method (tcr.md 4).

An association gives each user a server. The objective is TCR = V / C, trust over cost. C weighs the energy E (by w_e)
and T, the largest delay of any user. `interior` holds the method, whose barrier weight is mu. In array shapes,
A is the number of associations, N of users and M of servers.

The variables x are the logarithms that `terms` defines. Their rows are the offloaded share (PHI), the user's CPU
frequency and power (USER_ROWS), and its shares of the server (SHARE_ROWS): of the CPU for the data (G1) and for
building a blockchain block (G2), of the bandwidth (B) and of the power (PS). A server has three budgets: bandwidth b,
power ps and CPU frequency fs. Caps limit a user's own frequency fu and power pu.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.tcr.interior import FixedCoupling, InteriorPoint, budget_shares, log_phi_range
from edgora.allocator.tcr.model import Decision, Instance
from edgora.allocator.tcr.terms import G1, G2, PHI, PS, SHARE_ROWS, USER_ROWS, B, SmoothModel, delay_weight

COLD_MU = 0.03
"""The initial mu of a cold start. All barrier weights are relative to the trust of a user with an equal share."""
FINAL_MU = 1e-8
"""The final mu. The objective is then within about 1e-8 of its limit."""

_WARM_MARGIN = 2e-3
"""The relative distance that a warm start keeps from the constraints."""
_CONVERGED_FRACTION = 0.75
"""`solve_subproblems` stops when this fraction of the users has converged. The last few would double the steps."""


class Points(NamedTuple):
    """Feasible resources of A associations."""

    assoc: Ints
    """The server of each user (A, N)."""
    x: Floats
    """Variables of `terms` (A, 7, N)."""
    tau: Floats
    """log T (A,)."""
    prices: Floats
    """Multipliers of the budgets of b, ps and fs, per whole budget (A, 3, M)."""
    value: Floats
    """TCR (A,)."""

    def best(self) -> int:
        """Return the index of the point with the largest TCR."""
        return int(np.argmax(self.value))

    def pick(self, at: int) -> "Points":
        """Return point `at` as a batch of one."""
        return Points._make(array[at : at + 1] for array in self)


def to_decision(instance: Instance, points: Points, at: int) -> Decision:
    """Convert point `at` into a decision in SI units."""
    a = points.assoc[at]
    phi, fu, pu, g1, g2, b, ps = np.exp(points.x[at])
    gamma = g1 / (g1 + g2)  # the fraction of fs that processes data
    fs = instance.fs_max[a] * (g1 + g2)
    return Decision(
        a.copy(), phi, gamma, instance.B[a] * b, instance.pu_max * pu, instance.ps_max[a] * ps, instance.fu_max * fu, fs
    )


def warm_start(instance: Instance, chosen: Decision) -> Floats:
    """Return a decision's variables (1, 7, N), moved strictly inside the constraints for a warm start."""
    a = chosen.assoc
    cpu_share = chosen.fs / instance.fs_max[a]
    user = chosen.fu / instance.fu_max, chosen.pu / instance.pu_max
    server = (
        chosen.gamma * cpu_share,
        (1.0 - chosen.gamma) * cpu_share,
        chosen.b / instance.B[a],
        chosen.ps / instance.ps_max[a],
    )
    low, high = log_phi_range(instance)
    margin = _WARM_MARGIN * (high - low)
    x = np.log(np.array((np.maximum(chosen.phi, np.exp(low)), *user, *server)))
    x[PHI] = np.clip(x[PHI], low + margin, high - margin)
    return pull_inside(x[None])


def pull_inside(x: Floats, margin: float = _WARM_MARGIN) -> Floats:
    """Return feasible variables x (A, 7, N) moved slightly inside the caps and budgets."""
    x = x.copy()
    x[:, USER_ROWS] = np.minimum(x[:, USER_ROWS], -margin)
    x[:, SHARE_ROWS] += np.log1p(-margin)
    return x


def cold_start(instance: Instance, assoc: Ints) -> Floats:
    """Return a strictly feasible cold start for each association (A, 7, N).

    Users share each budget equally and leave at least a tenth unused. Their own CPU frequency and power are near the
    caps, and phi is near its minimum.
    """
    A, N = assoc.shape
    bins = np.arange(A)[:, None] * instance.M + assoc  # one bin per association and server
    load = np.bincount(bins.ravel())[bins]  # the number of users on each user's server
    low, high = log_phi_range(instance)
    x = np.empty((A, 7, N))
    x[:, PHI] = low + 0.05 * (high - low)
    x[:, USER_ROWS] = -0.2
    x[:, G1] = x[:, G2] = np.log(0.3 / load)
    x[:, B], x[:, PS] = np.log(0.9 / load), np.log(0.8 / load)
    return x


def optimise_resources(
    instance: Instance,
    assoc: Ints,
    x: Floats | None = None,
    *,
    mu: float = COLD_MU,
    final_mu: float = FINAL_MU,
    should_stop: Callable[[], bool] = bool,
) -> Points:
    """Return locally optimal resources for each association in `assoc` (A, N).

    The start `x` (A, 7, N) must be strictly feasible; None means a cold start. `mu` and `final_mu` are the initial and
    the final barrier weight. `should_stop` is called after every step; the default, `bool`, always returns False.
    """
    assoc = np.ascontiguousarray(assoc, dtype=np.int64)
    model = SmoothModel.of(instance, np.broadcast_to(np.arange(instance.N), assoc.shape), assoc)
    x0 = np.moveaxis(cold_start(instance, assoc) if x is None else x, 1, 0)
    batch = InteriorPoint(model, assoc, instance.M, x0, mu, final_mu)
    batch.run(should_stop)
    evaluation = batch.current.evaluation
    T = evaluation.delay.max(axis=(0, 2))
    value = evaluation.trust.sum(axis=1) / (delay_weight(instance) * T + evaluation.energy.sum(axis=1))
    return Points(assoc, np.moveaxis(batch.x, 0, 1), np.log(T), np.moveaxis(batch.prices, 0, 1), value)


def reoptimise(instance: Instance, chosen: Decision) -> Decision:
    """Re-optimise a decision's resources by a warm start after small changes of gains or task sizes.

    The association stays the same.
    """
    return to_decision(
        instance,
        optimise_resources(instance, chosen.assoc[None], warm_start(instance, chosen), mu=7e-4, final_mu=1e-6),
        0,
    )


def solve_subproblems(
    instance: Instance,
    users: Ints,
    servers: Ints,
    x: Floats,
    *,
    tau: float,
    y: float,
    prices: Floats,
    mu: float = COLD_MU,
    final_mu: float = FINAL_MU,
) -> Floats:
    """Solve the Lagrangian subproblem of K user-server pairs, and return its values (K,) (tcr.md F7, F8).

    Each pair maximises V - y w_e E - prices * shares: its trust, less `y` times its weighted energy, less the price of
    its shares. Shares stay within the server's budgets, and delays within exp(tau). `prices` (3, K) holds the
    multipliers of the budgets of b, ps and fs. The value is -inf where the start `x` (7, K) is not strictly feasible.
    """
    values = np.full(len(users), -np.inf)
    evaluation = SmoothModel.of(instance, users, servers).evaluate(x)
    valid = np.flatnonzero(
        (np.log(evaluation.delay) < tau).all(axis=0) & (budget_shares(evaluation.shares) < 1.0).all(axis=0)
    )
    if len(valid):
        fixed = FixedCoupling(tau, y, prices[:, valid, None])
        # Each pair is an association of one user and one server.
        model = SmoothModel.of(instance, users[valid, None], servers[valid, None])
        batch = InteriorPoint(
            model, np.zeros((len(valid), 1), dtype=np.int64), 1, x[:, valid, None], mu, final_mu, fixed
        )
        batch.run(bool, converged_fraction=_CONVERGED_FRACTION)  # `bool()` is False: no deadline
        evaluation = batch.current.evaluation
        paid = (fixed.prices * budget_shares(evaluation.shares)).sum(axis=0)
        values[valid] = (evaluation.trust - y * evaluation.energy - paid)[:, 0]
    return values
