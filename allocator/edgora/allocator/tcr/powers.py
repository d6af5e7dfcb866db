"""Part 2 of DASHF, the paper's algorithm: bandwidths, powers and CPU frequencies by fractional programming (tcr.md 3).

Each user's server, offloaded share phi and CPU split gamma are fixed. The objective is V - y C: trust minus the
Dinkelbach parameter y times the cost. It is concave except for the transfer energies p D / R(b, p), where D bits are
sent with power p over bandwidth b at rate R. With p0, R0 and e0 = p0 D / R0 from the previous iterate,

    p D / R  <=  (e0 / 2) ((p / p0)^2 + (R0 / R)^2)      equal in value and gradient at (p0, R0)

Replacing the upload and download energies by these bounds gives a convex program, the surrogate. Its solution is the
next iterate. One program serves all associations and iterations, because only its parameters change.

From solve to solve, neither the surrogate's value nor V - y C decreases, and V - y C is at least the surrogate. A solve
that violates this by more than the solver's accuracy counts as failed.

Each user has a bandwidth b, the transmit powers pu (its own) and ps (the server's), and the CPU frequencies fu and fs.
Every variable is scaled by its value at the previous iterate, so all variables are dimensionless and near 1. Let s be
the SNR at that iterate. In the scaled variables b, p and r = R / R0, the rate constraint is

    ln(1 + s) r  <=  ln(1 + s) b - rel_entr(b, (b + s p) / (1 + s))

At the previous iterate this exponential cone is at (0, 1, 1), whatever s is. One second-order cone, u >= 1 / r, serves
both the delay D/R = (D/R0) u and the energy term (R0/R)^2 = u^2.
"""

import functools
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import cvxpy
import numpy as np

from edgora.allocator.conic.program import (
    ConvexProgram,
    ProgramError,
    ProgramFailed,
    Solver,
    SolveResult,
    check_memory,
    time_limit_of,
)
from edgora.allocator.solvers import Search
from edgora.allocator.tcr.model import Decision, Instance

cp: Any = cvxpy  # partly typed


_START_POWER = 0.9
"""The first iterate uses this fraction of the start's server powers."""
_OBJECTIVE_SCALE = 10.0
"""Scale factor of the objective. Without it, the energy of a single user is below the solver's accuracy."""
_ACCURACY = 1e-6
"""Clarabel's tolerance on the scaled objective. It is about 1e-8 relative to V and y C."""
_MIN_SHARE = 1e-12
"""The minimum amount of a resource, as a fraction of its cap or budget. Amounts must be positive."""
_DECREASE_TOLERANCE = 1e-5
"""A decrease up to this fraction of the trust counts as solver error; ten times as much for SCS or `almost solved`."""


@dataclass(frozen=True, slots=True)
class ResourceResult:
    """The result of one run of part 2. Each sequence has one entry per solve."""

    decision: Decision
    surrogate: Sequence[float]
    worth: Sequence[float]
    """V - y C after each solve, as the model computes it."""
    solves: Sequence[SolveResult]
    failure: ProgramError | None = None
    """The error of the solve that ended the run. The other fields hold what was reached before it."""


class Powers:
    """Part 2 of one instance."""

    def __init__(self, instance: Instance) -> None:
        check_memory(instance.N, instance.M)
        self.instance = instance
        p = instance.params
        self.program = _build_program(instance.N, instance.M, bool(p.ut_on_user), bool(p.fin_on_server))

    def optimise(
        self,
        start: Decision,
        y: float,
        solves: int,
        tol: float,
        solver: Solver = "clarabel",
        search: Search | None = None,
    ) -> ResourceResult:
        """Solve up to `solves` surrogates, at least one. `start` may exceed the budgets.

        Stops when the relative change of the surrogate's value is at most `tol`, or when `search` ends. Raises
        ProgramError only if the first solve fails.
        """
        search = search or Search()
        decision = replace(start, ps=start.ps * _START_POWER)
        surrogate: list[float] = []
        objectives: list[float] = []
        results: list[SolveResult] = []
        for _ in range(solves):
            last_surrogate, last_value = (surrogate[-1], objectives[-1]) if results else (-np.inf, -np.inf)
            try:
                solved, decision, value = self._step(decision, y, last_surrogate, last_value, solver, search)
            except ProgramError as error:
                if not results:
                    raise
                return ResourceResult(decision, surrogate, objectives, results, error)
            surrogate.append(solved.value)
            objectives.append(value)
            results.append(solved)
            if abs(solved.value - last_surrogate) <= tol * abs(solved.value) or search.should_stop():
                break
        return ResourceResult(decision, surrogate, objectives, results)

    def _step(
        self, at: Decision, y: float, last_surrogate: float, last_value: float, solver: Solver, search: Search
    ) -> tuple[SolveResult, Decision, float]:
        """Solve and check the surrogate at `at`. Return the solve, the next iterate and its V - y C."""
        v1 = self.instance.params.v1
        accuracy = _ACCURACY if solver == "clarabel" else None
        parameters = self._parameters_at(at, y / v1)
        solved = self.program.solve(solver, tolerance=accuracy, time_limit_s=time_limit_of(search), **parameters)
        solved = replace(solved, value=solved.value * v1 / _OBJECTIVE_SCALE)
        point = self._to_decision(at, solved)
        terms = self.instance.model.terms(point)
        value = terms.trust - y * terms.C
        inexact = solved.status == "almost solved" or solver == "scs"
        slack = _DECREASE_TOLERANCE * (10.0 if inexact else 1.0) * (v1 + terms.trust)
        for lower, higher, violation in (
            (solved.value, value, "the surrogate is above V - yC"),
            (last_surrogate, solved.value, "the surrogate fell"),
            (last_value, value, "V - yC fell"),
        ):
            if not higher >= lower - slack:  # written with `not`, so that NaN fails too
                detail = f"{solver} ended with: {solved.status}, but {violation}: {lower} against {higher}"
                raise ProgramFailed(detail, solver=solver, solver_status=solved.status)
        return solved, point, value

    def _parameters_at(self, at: Decision, y: float) -> dict[str, Any]:
        """Return the parameters of the surrogate at the iterate `at`. `y` is already divided by the trust factor v1.

        `tcr.model` explains the symbols of the instance, of its `params` and of `terms`.
        """
        inst = self.instance
        p = inst.params
        a = at.assoc
        users = np.arange(inst.N)
        terms = inst.model.terms(at)
        system_delay = terms.T
        snr_up, snr_down = (inst.gain[users, a] * power / (p.N0 * at.b) for power in (at.pu, at.ps))
        fs_data, fs_block = at.gamma * at.fs, (1.0 - at.gamma) * at.fs
        bits = at.phi * inst.d
        local_cycles = (inst.d - bits) * inst.eta_u + p.omega_r * bits * inst.eta_r
        server_energy = inst.kappa_s[a] * bits * (inst.eta_s[a] * fs_data**2 + p.omega_b * inst.eta_b[a] * fs_block**2)
        shares = {"b": at.b / inst.B[a], "ps": at.ps / inst.ps_max[a], "fs": at.fs / inst.fs_max[a]}
        values: dict[str, Any] = {
            # The cost of the system delay, weighted as in y C.
            "weight": y * p.w_t * system_delay,
            # The rate constraints: 1 / (1 + s), s / (1 + s) and ln(1 + s) at the SNR s.
            "noise_up": 1.0 / (1.0 + snr_up),
            "noise_down": 1.0 / (1.0 + snr_down),
            "signal_up": snr_up / (1.0 + snr_up),
            "signal_down": snr_down / (1.0 + snr_down),
            "rho_up": np.log1p(snr_up),
            "rho_down": np.log1p(snr_down),
            # Delays, relative to the system delay.
            "t_local": local_cycles / at.fu / system_delay,
            "t_server": (terms.t_sp + terms.t_sg) / system_delay,
            "t_up": terms.t_ut / system_delay,  # the upload; `terms.t_up` is something else, the local computing
            "t_down": terms.t_st / system_delay,
            "t_chain": terms.t_chain / system_delay,
            # Energies, weighted as in y C.
            "e_up": 0.5 * y * p.w_e * at.pu * terms.t_ut,
            "e_down": 0.5 * y * p.w_e * at.ps * terms.t_st,
            "e_fu": y * p.w_e * inst.kappa_u * local_cycles * at.fu**2,
            "e_fs": y * p.w_e * server_energy,
            # Trust is the logarithm of "v" plus the terms "v_b", "v_ps" and "v_fs".
            "v": 1.0 + p.v2 * inst.score[a],
            # "part_": the fraction of a cap or budget that is in use.
            "part_pu": at.pu / inst.pu_max,
            "part_fu": at.fu / inst.fu_max,
        }
        if p.fin_on_server:
            values["t_fin"] = terms.t_fin / system_delay
        for name, share in shares.items():
            values[f"v_{name}"] = p.v2 * share
            values[f"part_{name}"] = np.zeros((inst.M, inst.N))
            values[f"part_{name}"][a, users] = share
        return values

    def _to_decision(self, at: Decision, solved: SolveResult) -> Decision:
        """Convert a solution to SI units, and bring it within the caps and budgets.

        The raw solution may exceed them by the solver's tolerance.
        """
        inst = self.instance
        a = at.assoc
        amounts = {}
        for name, budget in (("b", inst.B), ("ps", inst.ps_max), ("fs", inst.fs_max)):
            amount = np.maximum(solved.values[name] * getattr(at, name), budget[a] * _MIN_SHARE)
            used = np.bincount(a, weights=amount, minlength=inst.M)
            amounts[name] = amount * np.minimum(1.0, budget / np.maximum(used, budget))[a]
        for name, cap in (("pu", inst.pu_max), ("fu", inst.fu_max)):
            amounts[name] = np.clip(solved.values[name] * getattr(at, name), cap * _MIN_SHARE, cap)
        return replace(at, **amounts)


class _Parameters(dict[str, Any]):
    """A dictionary that creates a cvxpy parameter, with one entry per user, on the first use of each name."""

    def __init__(self, users: int) -> None:
        self.users = users

    def __missing__(self, name: str) -> Any:
        self[name] = cp.Parameter(self.users, name=name, nonneg=True)
        return self[name]


@functools.lru_cache(maxsize=8)
def _build_program(users: int, servers: int, ut_on_user: bool, fin_on_server: bool) -> ConvexProgram:
    """Build the surrogate for one size. All instance data are parameters.

    `Powers._parameters_at` explains the parameters. The variables "up" and "down" are the two rates. `ut_on_user`
    counts the upload in the user's delay instead of the server's. `fin_on_server` counts the user's processing of the
    result in the server's delay too.
    """
    given = _Parameters(users)
    shares = {name: cp.Parameter((servers, users), name=f"part_{name}", nonneg=True) for name in ("b", "ps", "fs")}
    weight = cp.Parameter(name="weight", nonneg=True)
    scaled = {name: cp.Variable(users, name=name) for name in ("b", "pu", "ps", "fu", "fs", "up", "down")}
    inverse = {name: cp.Variable(users, name=f"1/{name}") for name in ("up", "down", "fu", "fs")}
    delay = cp.Variable(name="T")

    user_delay = cp.multiply(given["t_local"], inverse["fu"])
    server_delay = (
        cp.multiply(given["t_server"], inverse["fs"]) + cp.multiply(given["t_down"], inverse["down"]) + given["t_chain"]
    )
    upload = cp.multiply(given["t_up"], inverse["up"])
    if ut_on_user:
        user_delay += upload
    else:
        server_delay += upload
    if fin_on_server:
        server_delay += cp.multiply(given["t_fin"], inverse["fu"])
    constraints = [
        *(shares[name] @ scaled[name] <= 1 for name in shares),
        *(cp.multiply(given[f"part_{name}"], scaled[name]) <= 1 for name in ("pu", "fu")),
        user_delay <= delay,
        server_delay <= delay,
        *(_inverse(scaled[name], inverse[name]) for name in inverse),
    ]
    for power, direction in (("pu", "up"), ("ps", "down")):
        received = cp.multiply(given[f"noise_{direction}"], scaled["b"]) + cp.multiply(
            given[f"signal_{direction}"], scaled[power]
        )
        # Writing the cone b exp(x / b) <= received directly saves the variable that rel_entr would add.
        constraints.append(
            cp.ExpCone(cp.multiply(given[f"rho_{direction}"], scaled[direction] - scaled["b"]), scaled["b"], received)
        )
    energy = [
        (given["e_up"], scaled["pu"]),
        (given["e_up"], inverse["up"]),
        (given["e_down"], scaled["ps"]),
        (given["e_down"], inverse["down"]),
        (given["e_fu"], scaled["fu"]),
        (given["e_fs"], scaled["fs"]),
    ]
    trust_argument = given["v"] + cp.sum([cp.multiply(given[f"v_{name}"], scaled[name]) for name in ("b", "ps", "fs")])
    objective = cp.Maximize(_OBJECTIVE_SCALE * (cp.sum(cp.log(trust_argument)) - weight * delay))
    squares = [(_OBJECTIVE_SCALE * factor, variable) for factor, variable in energy]
    return ConvexProgram(cp.Problem(objective, constraints), squares=squares, careful=True)


def _inverse(x: Any, u: Any) -> Any:
    """Return the elementwise constraint x u >= 1, x >= 0, u >= 0 as the second-order cone ||(2, x - u)|| <= x + u."""
    return cp.SOC(x + u, cp.vstack([np.full(x.size, 2.0), x - u]))
