"""The association step of DAUR: choose each user's server and offloaded share phi (dpe.md 3).

x_nm is 1 if user n is on server m. With the resources of every pair fixed, problem P3 (see `daur`) is a quadratic
program in x and phi:

    maximise  sum_nm k_nm phi_n x_nm - k0_nm x_nm,   k = alpha (c d - beta (w_t tau + w_e e)),   k0 = alpha beta w_t t0

c is the pair's preference, d the user's data in bits, and t0 the server's block propagation time. tau and e are the
delay and the energy of offloading all d bits, and w_t and w_e their weights. alpha = 1/B and beta = A/B are the
multipliers of the sum of ratios at the step's start point (Lemma 2), where A = c phi d and B = cost_s. The terms for
local processing are omitted, because they do not depend on phi (F1).

The step solves the semidefinite relaxation (`conic.lift`), optionally with a penalty that drives it towards rank one
(`conic.rank`). It then rounds x to one server per user.

The objective and the penalty weight tau_w have the unit of DPE. With the default preference of 1e-6 per bit, that is
Mbit per unit cost.
"""

import functools
from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Any, Literal

import cvxpy
import msgspec
import numpy as np

from edgora.allocator.arrays import Count, Floats, Ints, Strict
from edgora.allocator.conic import rounding
from edgora.allocator.conic.lift import Kind, Lift, Lifted, affordable
from edgora.allocator.conic.program import Program, Solved, Solver
from edgora.allocator.conic.rank import Alternated, alternate
from edgora.allocator.dpe.model import Model

__all__ = [
    "Associated",
    "Gains",
    "Rank",
    "Relaxation",
    "Rounding",
    "Shares",
    "StepOptions",
    "Weights",
    "associate",
    "gains",
    "nominal",
    "relaxation",
    "rounded",
    "share_range",
]

cp: Any = cvxpy  # partly typed
Servers = Ints

Rank = Literal["keep", "drop"]
Rounding = Literal["hungarian", "random", "secondary", "rank1", "greedy"]
Weights = Literal["user", "whatif", "literal"]
"""The source of a pair's alpha and beta.

`user` takes them from the user's current pair. `whatif` computes them as if the pair were connected. `literal` follows
the paper, which gives 0/0 for unconnected pairs, and sets their beta to 0.
"""

_LEAST_SHARE = 1e-3
"""The minimum phi after the step. At phi = 0, the next step's multiplier alpha could be infinite."""
_WHOLE = 0.999
"""A phi above this fraction of phi_max is rounded up to phi_max."""


class StepOptions(Strict, frozen=True, kw_only=True):
    """Options of the step."""

    lift: Kind = "blocks"
    """`blocks` uses one semidefinite matrix per user, and `full` one for all users. The relaxations are equivalent."""
    rank: Rank = "keep"
    """`keep` adds a penalty that drives the solution towards rank one. `drop` solves only the plain relaxation."""
    rlt: Literal[0, 1] = 0
    """1 adds cuts that the paper lacks: sum_m W_nm = phi_n and phi_min x <= W <= phi_max x, where W relaxes phi x."""
    rounding: Rounding = "rank1"
    weights: Weights = "user"
    solver: Solver = "clarabel"
    """The convex solver for the semidefinite programs and the resource programs."""
    tolerance: Annotated[float, msgspec.Meta(gt=0, le=0.01)] | None = None
    """The convex solver's tolerance. Null means 1e-7 for Clarabel, and the solver's default for the others.

    Clarabel's default of 1e-8 is too strict for the last penalised solves. Near rank one, they end `almost solved`.
    """
    tau_w: Annotated[float, msgspec.Meta(ge=0, le=1e6)] = 175.0
    """The weight of the rank penalty, for an objective in Mbit per unit cost."""
    dc_rounds: Count = 10
    """The maximum number of penalised solves in one association step."""

    @property
    def accuracy(self) -> float | None:
        return 1e-7 if self.tolerance is None and self.solver == "clarabel" else self.tolerance


@dataclass(frozen=True, slots=True)
class Shares:
    """Resources of every pair, connected or not."""

    b: Floats
    """Bandwidth, Hz (N,M)."""
    fs: Floats
    """The server's CPU frequency, cycle/s (N,M)."""
    p: Floats
    """The user's transmit power, which is the same for every server, W (N,)."""
    gamma: Floats
    """The fraction of `fs` that processes data, per server (M,). The rest builds the block."""


@dataclass(frozen=True, slots=True)
class Gains:
    """Coefficients of the step's objective (N,M)."""

    k: Floats
    """The coefficient of phi_n x_nm."""
    k0: Floats
    """The coefficient of -x_nm."""

    def worth(self, product: Floats, x: Floats) -> float:
        """Return the objective at an integral or relaxed point. `product` holds phi_n x_nm."""
        return float(np.sum(self.k * product - self.k0 * x))


@dataclass(frozen=True, slots=True)
class Associated:
    """The result of the association step."""

    assoc: Servers
    phi: Floats
    lifted: Lifted
    rounds: Alternated
    gains: Gains


@dataclass(frozen=True, slots=True)
class Relaxation:
    """The semidefinite relaxation for one size, compiled once."""

    lift: Lift
    program: Program

    def solve(
        self,
        gains: Gains,
        used: Shares,
        model: Model,
        weights: Floats | None,
        solver: Solver = "clarabel",
        tolerance: float | None = None,
        time_limit_s: float | None = None,
    ) -> tuple[Solved, Lifted, float]:
        """Maximise the objective minus the rank penalty <weights, S>, where S is the lifted matrix.

        `weights` is None for no penalty. Return the solver's result, the point, and its objective without the penalty.
        """
        e = model.instance
        # Scaling keeps small coefficients above the solvers' absolute tolerances. It does not change the solution.
        scale = max(float(np.abs(gains.k).max()), float(np.abs(gains.k0).max())) or 1.0
        solved = self.program.solve(
            solver,
            tolerance=tolerance,
            time_limit_s=time_limit_s,
            worth=self.lift.coefficients(-gains.k0, gains.k, None if weights is None else -weights) / scale,
            band=used.b / e.B,
            clock=used.fs / e.fs_max,
        )
        lifted = self.lift.read(solved.values)
        return solved, lifted, gains.worth(lifted.product, lifted.x)


@functools.lru_cache(maxsize=32)
def relaxation(users: int, servers: int, low: float, high: float, kind: Kind, rlt: bool) -> Relaxation:
    """Build the relaxation for one size and one range of phi."""
    lift = Lift(users, servers, low, high, kind, 2 if rlt else 1)
    worth = cp.Parameter(lift.entries.size, name="worth")
    band, clock = (cp.Parameter((users, servers), name=name, nonneg=True) for name in ("band", "clock"))
    constraints = [
        *lift.constraints,
        cp.sum(cp.multiply(band, lift.x), axis=0) <= 1,  # C6: bandwidth budget
        cp.sum(cp.multiply(clock, lift.x), axis=0) <= 1,  # C8: CPU budget
    ]
    return Relaxation(lift, Program(cp.Problem(cp.Maximize(worth @ lift.entries), constraints)))


def nominal(model: Model, p: Floats, gamma: Floats) -> Shares:
    """Give every pair 1/L of its server's budgets, with L = ceil(N/M) for N users and M servers."""
    e = model.instance
    places = rounding.crowd(e.N, e.M)
    shape = (e.N, e.M)
    return Shares(np.broadcast_to(e.B / places, shape), np.broadcast_to(e.fs_max / places, shape), p, gamma)


def gains(
    model: Model, assoc: Servers, phi: Floats, shares: Shares, weights: Weights, *, at: Shares | None = None
) -> Gains:
    """Return the coefficients k and k0 for the resources `shares`.

    alpha and beta are evaluated at (assoc, phi) with the resources `at`, which default to `shares`.
    """
    e = model.instance
    per_phi, fixed = _costs(model, shares), e.w_t * e.t_chain
    a = e.c_s * e.d[:, None] * phi[:, None]
    b = (per_phi if at is None else _costs(model, at)) * phi[:, None] + fixed
    alpha, beta = 1.0 / b, a / b
    users = np.arange(e.N)
    if weights == "user":
        alpha, beta = alpha[users, assoc][:, None], beta[users, assoc][:, None]
    elif weights == "literal":
        beta = np.where(assoc[:, None] == np.arange(e.M), beta, 0.0)
    return Gains(alpha * (e.c_s * e.d[:, None] - beta * per_phi), alpha * beta * fixed)


def _costs(model: Model, shares: Shares) -> Floats:
    """Return w_t tau + w_e e, the cost of offloading all d bits, for every pair (N,M)."""
    e = model.instance
    g1, g2 = shares.gamma * shares.fs, (1.0 - shares.gamma) * shares.fs
    p, d = shares.p[:, None], e.d[:, None]
    air = np.log(2.0) / (shares.b * np.log1p(model.snr_hz * p / shares.b))  # seconds per bit
    tau = d * (air + e.eta_s / g1 + e.omega_b * e.eta_b / g2)
    energy = d * (p * air + e.kappa_s * (e.eta_s * g1**2 + e.omega_b * e.eta_b * g2**2))
    cost: Floats = e.w_t * tau + e.w_e * energy
    return cost


def associate(
    model: Model,
    assoc: Servers,
    phi: Floats,
    shares: Shares,
    options: StepOptions,
    *,
    rng: np.random.Generator,
    over: Callable[[], bool] = bool,
    at: Shares | None = None,
) -> Associated:
    """One association step from the point (assoc, phi).

    Raises ProgramError, and Refused for a lift that is too large.
    """
    e = model.instance
    low, high = e.phi_min, e.phi_max
    affordable(e.N, e.M, options.lift, options.solver)
    value = gains(model, assoc, phi, shares, options.weights, at=at)
    if e.M == 1:  # x = 1 is forced, so the relaxation is not needed and has no interior point
        lifted = _single_server(value, low, high)
        worth = value.worth(lifted.product, lifted.x)
        return Associated(
            np.zeros(e.N, dtype=np.int64),
            share_range(lifted.phi, low, high),
            lifted,
            Alternated(lifted, [], [worth], [0.0], "rank one"),
            value,
        )
    program = relaxation(e.N, e.M, low, high, options.lift, bool(options.rlt))
    alternated = alternate(
        lambda penalty: program.solve(value, shares, model, penalty, options.solver, options.accuracy),
        options.tau_w,
        rounds=options.dc_rounds if options.rank == "keep" else 0,
        over=over,
    )
    lifted = alternated.lifted
    return Associated(
        rounded(lifted, options.rounding, rng), share_range(lifted.phi, low, high), lifted, alternated, value
    )


def _single_server(gains: Gains, low: float, high: float) -> Lifted:
    """Solve the step for a single server, where the objective is linear in phi."""
    phi = np.where(gains.k[:, 0] > 0.0, high, low)
    one = np.ones_like(phi)
    y = np.stack((phi, one, one), axis=1)
    return Lifted(phi, one[:, None], phi[:, None], y[:, :, None] * y[:, None, :])


def rounded(lifted: Lifted, how: Rounding, rng: np.random.Generator) -> Servers:
    """Round the relaxation's solution to one server per user."""
    users, servers = lifted.x.shape
    match how:
        case "hungarian":
            return rounding.hungarian(lifted.x)
        case "random":
            return rounding.random(lifted.x, rng)
        case "secondary":
            return rounding.nearest(lifted.x)
        case "rank1":
            return rounding.largest(rounding.rank_one(lifted.matrices, users, servers))
        case "greedy":
            return rounding.greedy(lifted.x)


def share_range(phi: Floats, low: float, high: float) -> Floats:
    """Clip the relaxed shares to their range and away from 0. Shares close to `high` are rounded up to it."""
    least = min(high, max(low, _LEAST_SHARE))
    return np.where(phi > _WHOLE * high, high, np.clip(phi, least, high))
