"""The association step of DAUR, the paper's algorithm: choose each user's server and offloaded share phi (dpe.md 3).

x_nm is 1 if user n is on server m. The paper maximises a sum of ratios A/B by maximising sum alpha (A - beta B), its
problem P3 (see `daur`). With the resources of every user-server pair fixed, P3 is a quadratic program in x and phi:

    maximise  sum_nm k_nm phi_n x_nm - k0_nm x_nm,   k = alpha (c d - beta (w_t tau + w_e e)),   k0 = alpha beta w_t t0

c is the pair's preference, d the user's data in bits, and t0 the server's block propagation time. tau and e are the
delay and the energy of offloading all d bits, and w_t and w_e their weights. alpha = 1/B and beta = A/B are taken
at the step's start point (the paper's Lemma 2). A = c phi d is the value of the offloaded data, and B its cost. The
terms for local processing are omitted, because they do not depend on phi (dpe.md F1).

The step solves the semidefinite relaxation (`conic.lift`), optionally with a penalty that drives it towards rank one
(`conic.rank`). It then rounds x to one server per user.

The objective and the penalty weight tau_w have the same unit. With the default preference of 1e-6 per bit, that is Mbit
per unit cost.
"""

import functools
from dataclasses import dataclass
from typing import Annotated, Any, Literal

import cvxpy
import msgspec
import numpy as np

from edgora.allocator.conic import rounding
from edgora.allocator.conic.lift import Kind, Lift, LiftSolution, Tight, needs_border
from edgora.allocator.conic.program import ConvexProgram, Solver, SolveResult, time_limit_of
from edgora.allocator.conic.rank import RankIterations, alternate
from edgora.allocator.dpe.model import Model
from edgora.allocator.formats.arrays import Count, Floats, Ints, StrictStruct
from edgora.allocator.solvers import Search

cp: Any = cvxpy  # partly typed

Rank = Literal["keep", "drop"]
Rounding = Literal["hungarian", "random", "secondary", "rank1", "greedy"]
Weights = Literal["user", "whatif", "literal"]
"""The source of a pair's alpha and beta.

`user` takes them from the user's current pair. `whatif` computes them as if the pair were connected. `literal` follows
the paper, which gives 0/0 for unconnected pairs, and sets their beta to 0.
"""

_MIN_SHARE = 1e-3
"""The minimum phi after the step. At phi = 0, the next step's multiplier alpha could be infinite."""
_ROUND_UP_ABOVE = 0.999
"""A phi above this fraction of phi_max is rounded up to phi_max."""


class StepOptions(StrictStruct, frozen=True, kw_only=True):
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
class AssociationResult:
    """The result of the association step."""

    assoc: Ints
    phi: Floats
    lifted: LiftSolution
    """The relaxed solution that was rounded."""
    rounds: RankIterations
    """The history of the solves: the plain relaxation, then those with the rank penalty."""
    gains: Gains


@dataclass(frozen=True, slots=True)
class Relaxation:
    """The semidefinite relaxation for one size."""

    lift: Lift
    program: ConvexProgram
    penalised: "Relaxation | None" = None
    """The relaxation for solves with a rank penalty, if they need a bordered lift."""

    def solve(
        self,
        gains: Gains,
        used: Shares,
        model: Model,
        weights: Floats | None,
        solver: Solver = "clarabel",
        tolerance: float | None = None,
        time_limit_s: float | None = None,
    ) -> tuple[SolveResult, LiftSolution, float]:
        """Maximise the objective minus the rank penalty <weights, S>, where S is the lifted matrix.

        `used` is what each pair would take of its server's budgets. `weights` is the penalty's matrix (unrelated to
        `Weights`), or None for no penalty. Return the solver's result, the point, and the unpenalised objective.
        """
        if self.penalised and weights is not None and weights.any():
            return self.penalised.solve(gains, used, model, weights, solver, tolerance, time_limit_s)
        inst = model.instance
        # Scaling keeps small coefficients above the solvers' absolute tolerances. It does not change the solution.
        scale = max(float(np.abs(gains.k).max()), float(np.abs(gains.k0).max())) or 1.0
        solved = self.program.solve(
            solver,
            tolerance=tolerance,
            time_limit_s=time_limit_s,
            worth=self.lift.coefficients(-gains.k0, gains.k, None if weights is None else -weights) / scale,
            band=used.b / inst.B,
            clock=used.fs / inst.fs_max,
        )
        lifted = self.lift.read(solved.values)
        return solved, lifted, gains.worth(lifted.product, lifted.x)


@functools.lru_cache(maxsize=32)
def relaxation(users: int, servers: int, low: float, high: float, kind: Kind, rlt: bool) -> Relaxation:
    """Build the relaxation for one size and for phi in `low`..`high`."""
    tight: Tight = 2 if rlt else 1  # level 1 has phi x >= 0 and x >= 0; level 2 adds the cuts of `StepOptions.rlt`
    lift = functools.partial(Lift, users, servers, low, high, kind, tight)
    return _relax(lift(), _relax(lift(bordered=True)) if needs_border(servers, kind) else None)


def _relax(lift: Lift, penalised: Relaxation | None = None) -> Relaxation:
    worth = cp.Parameter(lift.entries.size, name="worth")
    band, clock = (cp.Parameter(lift.x.shape, name=name, nonneg=True) for name in ("band", "clock"))
    constraints = [
        *lift.constraints,
        cp.sum(cp.multiply(band, lift.x), axis=0) <= 1,  # the paper's C6: bandwidth budget
        cp.sum(cp.multiply(clock, lift.x), axis=0) <= 1,  # the paper's C8: CPU budget
    ]
    return Relaxation(lift, ConvexProgram(cp.Problem(cp.Maximize(worth @ lift.entries), constraints)), penalised)


def nominal_shares(model: Model, p: Floats, gamma: Floats) -> Shares:
    """Give every pair 1/L of its server's budgets, with L = ceil(N/M) for N users and M servers."""
    inst = model.instance
    users_per_server = rounding.users_per_server(inst.N, inst.M)
    shape = (inst.N, inst.M)
    return Shares(
        np.broadcast_to(inst.B / users_per_server, shape),
        np.broadcast_to(inst.fs_max / users_per_server, shape),
        p,
        gamma,
    )


def gains(
    model: Model, assoc: Ints, phi: Floats, shares: Shares, weights: Weights, *, at: Shares | None = None
) -> Gains:
    """Return the coefficients k and k0 for the resources `shares`.

    alpha and beta are evaluated at (assoc, phi) with the resources `at`, which default to `shares`.
    """
    inst = model.instance
    full_value = inst.c_s * inst.d[:, None]  # of offloading all d bits, like full_cost
    full_cost = _offload_costs(model, shares)
    chain_cost = inst.w_t * inst.t_chain
    A = full_value * phi[:, None]
    B = (full_cost if at is None else _offload_costs(model, at)) * phi[:, None] + chain_cost
    alpha, beta = 1.0 / B, A / B
    users = np.arange(inst.N)
    if weights == "user":
        alpha, beta = alpha[users, assoc][:, None], beta[users, assoc][:, None]
    elif weights == "literal":
        beta = np.where(assoc[:, None] == np.arange(inst.M), beta, 0.0)
    return Gains(alpha * (full_value - beta * full_cost), alpha * beta * chain_cost)


def _offload_costs(model: Model, shares: Shares) -> Floats:
    """Return w_t tau + w_e e, the cost of offloading all d bits, for every pair (N,M)."""
    inst = model.instance
    g1, g2 = shares.gamma * shares.fs, (1.0 - shares.gamma) * shares.fs  # CPU frequencies for data and block
    p = shares.p[:, None]
    d = inst.d[:, None]
    seconds_per_bit = np.log(2.0) / (shares.b * np.log1p(model.snr_hz * p / shares.b))
    tau = d * (seconds_per_bit + inst.eta_s / g1 + inst.omega_b * inst.eta_b / g2)
    energy = d * (p * seconds_per_bit + inst.kappa_s * (inst.eta_s * g1**2 + inst.omega_b * inst.eta_b * g2**2))
    cost: Floats = inst.w_t * tau + inst.w_e * energy
    return cost


def associate(
    model: Model,
    assoc: Ints,
    phi: Floats,
    shares: Shares,
    options: StepOptions | None = None,
    *,
    rng: np.random.Generator,
    search: Search | None = None,
    at: Shares | None = None,
    **fields: Any,
) -> AssociationResult:
    """One association step from the point (assoc, phi).

    `shares` and `at` are as in `gains`. Without `options`, the keywords `fields` are the fields of `StepOptions`.
    Raises ProgramError if the first solve fails.
    """
    inst = model.instance
    options = options or StepOptions(**fields)
    search = search or Search()
    low, high = inst.phi_min, inst.phi_max
    coefficients = gains(model, assoc, phi, shares, options.weights, at=at)
    if inst.M == 1:  # x = 1 is forced, so the relaxation is not needed and has no interior point
        lifted = _single_server(coefficients, low, high)
        objective = coefficients.worth(lifted.product, lifted.x)
        alternated = RankIterations(lifted, [], [objective], [0.0], "rank one")  # no solves, and a rank gap of 0
        chosen: Ints = np.zeros(inst.N, dtype=np.int64)
    else:
        program = relaxation(inst.N, inst.M, low, high, options.lift, bool(options.rlt))
        alternated = alternate(
            lambda penalty: program.solve(
                coefficients, shares, model, penalty, options.solver, options.accuracy, time_limit_of(search)
            ),
            options.tau_w,
            rounds=options.dc_rounds if options.rank == "keep" else 0,
            over=search.should_stop,
        )
        lifted = alternated.lifted
        chosen = rounded(lifted, options.rounding, rng)
    return AssociationResult(chosen, clip_shares(lifted.phi, low, high), lifted, alternated, coefficients)


def _single_server(gains: Gains, low: float, high: float) -> LiftSolution:
    """Solve the step for a single server, where the objective is linear in phi."""
    phi = np.where(gains.k[:, 0] > 0.0, high, low)
    one = np.ones_like(phi)
    y = np.stack((phi, one, one), axis=1)  # each user's (phi, x, 1); its lifted matrix is y y^T
    return LiftSolution(phi, one[:, None], phi[:, None], y[:, :, None] * y[:, None, :])


def rounded(lifted: LiftSolution, how: Rounding, rng: np.random.Generator) -> Ints:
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


def clip_shares(phi: Floats, low: float, high: float) -> Floats:
    """Clip the offloaded shares phi to their range and away from 0. Those close to `high` are rounded up to it."""
    minimum = min(high, max(low, _MIN_SHARE))
    return np.where(phi > _ROUND_UP_ABOVE * high, high, np.clip(phi, minimum, high))
