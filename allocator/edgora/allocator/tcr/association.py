"""Part 1 of DASHF: choose each user's server and offloaded share phi, with all resources fixed (tcr.md 3).

DASHF, the paper's algorithm, alternates this part with part 2 (`powers`), which chooses the resources.

The objective is V - y C: trust minus the Dinkelbach parameter y times the cost. x[n, m] is 1 if user n is on server m.
Every user-server pair has fixed resources, whether it is connected or not (`PairResources`). The server's CPU is split
equally between processing the data and building its block (gamma = 1/2). There are N users and M servers.

What remains is a quadratically constrained quadratic program (QCQP) in phi, x and the system delay T. Its semidefinite
relaxation (`conic.lift`) is solved, and x is rounded by the Hungarian method. With x fixed, the QCQP is a linear
program in phi and T.

The rounding ignores the objective, so this step can make the decision worse.
"""

import functools
from dataclasses import dataclass, replace
from typing import Any

import cvxpy
import numpy as np
import scipy.sparse as sp
from scipy.optimize import linprog

from edgora.allocator.conic.lift import Kind, Lift, LiftSolution, Tight
from edgora.allocator.conic.program import ConvexProgram, ProgramFailed, Solver, SolveResult
from edgora.allocator.conic.rounding import hungarian, users_per_server
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.radio import shannon
from edgora.allocator.tcr.model import Decision, Instance

cp: Any = cvxpy  # partly typed


LEAST_PHI = 1e-3
"""The minimum phi. At 0 the transfers vanish from part 2, and the user could never offload again."""
_GAMMA = 0.5  # the share of the server's CPU frequency that processes data; the rest builds the block
_KEPT_SHARE = 1.0 - 1e-6
"""The fraction of its resources that a connected pair keeps. It makes the current association strictly feasible."""


@dataclass(frozen=True, slots=True)
class PairResources:
    """The resources that each user-server pair would use."""

    b: Floats
    """Bandwidth, Hz (N,M)."""
    pu: Floats
    """The user's transmit power, W (N,M)."""
    ps: Floats
    """The server's transmit power, W (N,M)."""
    fs: Floats
    """The server's CPU frequency, cycle/s (N,M)."""
    fu: Floats
    """The user's CPU frequency, which is the same for every server, cycle/s (N,)."""

    @classmethod
    def nominal(cls, inst: Instance) -> "PairResources":
        """Give every pair 1/L of its server's budgets, with L = ceil(N/M). pu and fu are at their caps."""
        share = 1.0 / users_per_server(inst.N, inst.M)
        rows = np.ones((inst.N, 1))  # repeats a per-server array for every user
        return cls(
            rows * (inst.B * share),
            np.outer(inst.pu_max, np.ones(inst.M)),
            rows * (inst.ps_max * share),
            rows * (inst.fs_max * share),
            inst.fu_max.copy(),
        )

    def with_connected(self, decision: Decision) -> "PairResources":
        """Return a copy in which the pairs that `decision` connects have its resources, and each user has its fu."""
        users = np.arange(len(decision.assoc))
        arrays = {"fu": decision.fu * _KEPT_SHARE}
        for name in ("b", "pu", "ps", "fs"):
            arrays[name] = getattr(self, name).copy()
            arrays[name][users, decision.assoc] = getattr(decision, name) * _KEPT_SHARE
        return PairResources(**arrays)

    def with_users(self, decision: Decision) -> "PairResources":
        """Return a copy in which each user has the pu and fu of `decision`, on every server."""
        return replace(self, pu=np.outer(decision.pu, np.ones(self.pu.shape[1])), fu=decision.fu)

    def to_decision(self, assoc: Ints, phi: Floats) -> Decision:
        """Return the decision that uses the pairs in `assoc`. It may exceed the servers' budgets."""
        index = np.arange(len(assoc)), assoc
        gamma = np.full(len(assoc), _GAMMA)
        return Decision(assoc, phi, gamma, self.b[index], self.pu[index], self.ps[index], self.fu, self.fs[index])


@dataclass(frozen=True, slots=True)
class Coefficients:
    """The QCQP's coefficients. "Per phi" marks those that multiply phi."""

    e: Floats
    """Energy of the pair per phi, J (N,M)."""
    t_user: Floats
    """The user's delay per phi, s (N,M)."""
    t_server: Floats
    """The server's delay per phi, s (N,M)."""
    c0: Floats
    """Local delay at phi = 0, s (N,)."""
    c1: Floats
    """Local delay saved per phi, s (N,)."""
    e0: Floats
    """Local energy at phi = 0, J (N,)."""
    e1: Floats
    """Local energy saved per phi, J (N,)."""
    v: Floats
    """Trust of the pair (N,M)."""

    @classmethod
    def of(cls, e: Instance, pairs: PairResources) -> "Coefficients":
        """Return the coefficients of the instance `e` at the resources of `pairs`."""
        p = e.params
        d = e.d[:, None]
        fu = pairs.fu
        snr = e.gain / (p.N0 * pairs.b)
        upload = d / shannon(pairs.b, snr * pairs.pu)
        download = p.omega_r * d / shannon(pairs.b, snr * pairs.ps)
        fs_data, fs_block = _GAMMA * pairs.fs, (1.0 - _GAMMA) * pairs.fs
        block_cycles = p.omega_b * e.eta_b
        energy = (
            pairs.pu * upload
            + pairs.ps * download
            + e.kappa_s * d * (e.eta_s * fs_data**2 + block_cycles * fs_block**2)
        )
        # Two 0/1 switches add to the server's delay: the upload, unless it counts for the user (`ut_on_user`), and the
        # user's processing of the result (`fin_on_server`).
        server_extra = (1 - p.ut_on_user) * upload + p.fin_on_server * (p.omega_r * e.d * e.eta_r / fu)[:, None]
        c0 = e.d * e.eta_u / fu
        c1 = e.d * (e.eta_u - p.omega_r * e.eta_r) / fu
        # Trust grows with the pair's shares of the server's three budgets, and with the server's history score.
        share = pairs.b / e.B + pairs.ps / e.ps_max + pairs.fs / e.fs_max + e.score
        return cls(
            e=energy,
            t_user=p.ut_on_user * upload,
            t_server=d * (e.eta_s / fs_data + block_cycles / fs_block) + download + server_extra,
            c0=c0,
            c1=c1,
            e0=e.kappa_u * fu**3 * c0,
            e1=e.kappa_u * fu**3 * c1,
            v=p.v1 * np.log1p(p.v2 * share),
        )


@dataclass(frozen=True, slots=True)
class Placed:
    """The result of part 1."""

    assoc: Ints
    phi: Floats
    relaxed: LiftSolution
    solved: SolveResult
    """The solver's result for the relaxation. Its value is an upper bound for part 1 only, at the fixed resources."""
    fractional: int
    """The number of users with no x of at least 0.99 before rounding."""


class Association:
    """Part 1 of one instance. `lift` and `tight` choose the form and tightness of the relaxation (`conic.lift`)."""

    def __init__(self, instance: Instance, lift: Kind = "blocks", tight: Tight = 1) -> None:
        self.instance = instance
        p = instance.params
        self.low = max(p.phi_min, min(LEAST_PHI, p.phi_max))
        """The lower limit of phi."""
        self.lift, self.program = _build_program(instance.N, instance.M, self.low, p.phi_max, lift, tight)

    def relax(
        self, y: float, k: Coefficients, pairs: PairResources, solver: Solver = "clarabel", **options: Any
    ) -> SolveResult:
        """Solve the semidefinite relaxation. `options` go to `ConvexProgram.solve`, whose errors propagate.

        The value omits the local energy at phi = 0, which is constant. Subtract y w_e sum(e0) to get V - y C.
        """
        inst = self.instance
        p = inst.params
        return self.program.solve(
            solver,
            delay=y * p.w_t,
            energy=y * p.w_e * k.e,
            saved=y * p.w_e * k.e1,
            trust=k.v,
            t_user=k.t_user,
            t_server=k.t_server,
            c0=k.c0,
            c1=k.c1,
            b=pairs.b / inst.B,
            ps=pairs.ps / inst.ps_max,
            fs=pairs.fs / inst.fs_max,
            t_chain=inst.model.t_chain,
            **options,
        )

    def place(
        self, y: float, pairs: PairResources, solver: Solver = "clarabel", time_limit_s: float | None = None
    ) -> Placed:
        """Run part 1: solve the relaxation, round it to an association, and choose phi."""
        coefficients = Coefficients.of(self.instance, pairs)
        solved = self.relax(y, coefficients, pairs, solver, time_limit_s=time_limit_s)
        relaxed = self.lift.read(solved.values)
        assoc = hungarian(relaxed.x)
        phi = optimal_phi(self.instance, y, coefficients, assoc, self.low)
        return Placed(assoc, phi, relaxed, solved, int((relaxed.x.max(axis=1) < 0.99).sum()))


@functools.lru_cache(maxsize=8)
def _build_program(
    users: int, servers: int, low: float, high: float, kind: Kind, tight: Tight
) -> tuple[Lift, ConvexProgram]:
    """Build the relaxation for one size and one range of phi."""
    lift = Lift(users, servers, low, high, kind, tight)
    shape = users, servers
    delay = cp.Variable(name="T")
    energy, trust, t_user, t_server = (
        cp.Parameter(shape, name=name) for name in ("energy", "trust", "t_user", "t_server")
    )
    saved, c0, c1 = (cp.Parameter(users, name=name) for name in ("saved", "c0", "c1"))
    shares = [cp.Parameter(shape, name=name) for name in ("b", "ps", "fs")]
    weight = cp.Parameter(name="delay", nonneg=True)
    t_chain = cp.Parameter(servers, name="t_chain")  # the time to propagate and verify each server's block
    phi, x, product = lift.phi, lift.x, lift.product  # `product` stands for phi[n] x[n, m]
    objective = cp.sum(cp.multiply(trust, x)) - cp.sum(cp.multiply(energy, product)) + saved @ phi - weight * delay
    local_delay = c0 - cp.multiply(c1, phi)
    constraints = [
        *lift.constraints,
        *(cp.sum(cp.multiply(share, x), axis=0) <= 1 for share in shares),
        local_delay + cp.sum(cp.multiply(t_user, product), axis=1) <= delay,
        cp.sum(cp.multiply(t_server, product), axis=1) + x @ t_chain <= delay,
    ]
    return lift, ConvexProgram(cp.Problem(cp.Maximize(objective), constraints))


def optimal_phi(e: Instance, y: float, k: Coefficients, assoc: Ints, low: float) -> Floats:
    """Return the optimal phi of every user for a fixed association, from a linear program in (phi, T).

    `e` is the instance, `k` holds the QCQP's coefficients, and `low` is the lower limit of phi.
    """
    p = e.params
    index = np.arange(e.N), assoc
    # The variables are phi of each user, then T. Each row keeps one user-side or server-side delay within T.
    cost = np.append(y * p.w_e * (k.e[index] - k.e1), y * p.w_t)
    user_slope = k.t_user[index] - k.c1
    server_slope = k.t_server[index]
    rows = sp.block_array(
        [[sp.diags_array(slope), sp.coo_array(-np.ones((e.N, 1)))] for slope in (user_slope, server_slope)]
    )
    limits = np.concatenate((-k.c0, -e.model.t_chain[assoc]))
    bounds = [(low, p.phi_max)] * e.N + [(0.0, None)]
    result = linprog(cost, A_ub=rows, b_ub=limits, bounds=bounds, method="highs")
    if result.x is None:  # a solver failure: T has no upper bound, so the program is always feasible
        raise ProgramFailed(f"highs ended with: {result.message}", solver="highs", solver_status=str(result.status))
    return np.clip(result.x[:-1], low, p.phi_max)
