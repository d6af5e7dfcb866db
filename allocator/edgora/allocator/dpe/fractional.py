"""The resource step of DAUR, the paper's algorithm: fractional programming (dpe.md 3, Lemma 3).

It optimises bandwidths, powers and server CPU frequencies. Fixed are each user's server (the association), offloaded
share phi and CPU split gamma (the part that processes the data; the rest builds a blockchain block of it). It maximises
the sum of A/B over all users, the server part of the paper's objective. A user offloads D bits and values each at c,
its preference, so A = c D. B is their cost, `cost_s`: w_t delay + w_e energy, with the instance's weights w_t and w_e.

A/B is convex in B, so it lies above its tangent. Each iteration therefore minimises sum omega B, with omega = A/B^2 at
the previous iterate (the paper's alpha beta). The only non-convex term of B is the transfer energy p D / r, at power p
and rate r. It is replaced by the upper bound

    z (p D)^2 + 1/(4 z r^2),   z = 1/(2 p D r) at the previous iterate

which is tight at that iterate. The resulting convex program is the surrogate. The sum of A/B never decreases (Lemma 3).

The variables are dimensionless, so the program's scaling does not depend on units. As in the paper, bandwidth b, power
p and server CPU frequency f are fractions of their limits B_m (not the cost B), P_n and F_m. y is the rate divided by
the previous rate. With the channel gain g and the noise density N0, the rate is a relative entropy and jointly concave
in (b, p):

    r ln 2 / B_m = b ln(1 + k p/b) = b ln s - rel_entr(b, (b + k p)/s),   k = g P_n / (N0 B_m), s = max(k, 1)
"""

import functools
import math
from dataclasses import dataclass, replace
from typing import Any

import cvxpy
import numpy as np

from edgora.allocator.conic.program import ConvexProgram, ProgramError, Solver, SolveResult, check_memory, time_limit_of
from edgora.allocator.decisions import sharer_counts
from edgora.allocator.dpe.model import Decision, Model
from edgora.allocator.formats.arrays import Floats
from edgora.allocator.solvers import Search

cp: Any = cvxpy  # partly typed

_START_POWER = 0.9
"""The initial power as a fraction of P_n. It is below the cap, so that it can move in both directions."""
_MIN_SHARE = 1e-9
"""The minimum share of a budget. Even a user of no value needs positive resources (constraints C5, C7, C9)."""


@dataclass(frozen=True, slots=True)
class ResourceResult:
    """The result of the resource step."""

    decision: Decision
    """The best iterate. It is the last one, unless rounding errors on a very weak channel made that one worse."""
    server_parts: list[float]
    """The sum of A/B at the start and after every solve. It never decreases, except by rounding errors."""
    surrogates: list[float]
    """The minimum of each surrogate, relative to its value at the previous iterate. It is never above 1."""
    solves: list[SolveResult]
    failure: ProgramError | None = None
    """The error of the solve that ended the step. The other fields hold what was reached before it."""


@functools.lru_cache(maxsize=32)
def program(users: int, servers: int) -> ConvexProgram:
    """Build the convex surrogate for one size."""
    # The constraints make inv_y and inv_f upper bounds on 1/y and 1/f. Their names in cvxpy say what they measure:
    # how much "slower" the upload is than before, and how much "longer" computing takes than with the whole CPU.
    b, p, f, y, inv_y, inv_f = (cp.Variable(users, name=name) for name in ("b", "p", "f", "y", "slower", "longer"))
    # rate is the previous r ln 2 / B_m; entropy, noise and signal are ln s, 1/s and k/s (see the module docstring).
    # The costs are air_* for the upload and clock_* for the server's CPU; *_t is delay and *_e energy.
    # air_e and power_e weigh the two terms of the bound on the upload's energy, in r and in p.
    names = ("rate", "entropy", "noise", "signal", "air_t", "air_e", "power_e", "clock_t", "clock_e")
    rate, entropy, noise, signal, air_t, air_e, power_e, clock_t, clock_e = (
        cp.Parameter(users, name=name, nonneg=True) for name in names
    )
    served = cp.Parameter((servers, users), name="served", nonneg=True)  # 1 where the server has the user
    delays = cp.Minimize(air_t @ inv_y + clock_t @ inv_f)
    energies = (air_e, inv_y), (power_e, p), (clock_e, f)
    constraints = [
        cp.inv_pos(y) <= inv_y,
        cp.inv_pos(f) <= inv_f,
        cp.multiply(rate, y)
        <= cp.multiply(entropy, b) - cp.rel_entr(b, cp.multiply(noise, b) + cp.multiply(signal, p)),
        p <= 1,  # C9: power cap
        served @ b <= 1,  # C6: bandwidth budget
        served @ f <= 1,  # C8: CPU budget
    ]
    # `careful` has the solver take shorter steps and retry, because it can stall in the cones of rel_entr.
    return ConvexProgram(cp.Problem(delays, constraints), squares=energies, careful=True)


def allocate(
    model: Model,
    start: Decision,
    *,
    solver: Solver,
    tolerance: float | None,
    rounds: int = 12,
    still: float = 1e-6,
    search: Search | None = None,
) -> ResourceResult:
    """Optimise the resources for the association, shares and splits of `start`, beginning with equal resource shares.

    Stops when the relative change of the sum of A/B is at most `still`, after `rounds` solves, when `search` ends, or
    when a solve fails. Raises Refused for an instance that is too large.
    """
    inst = model.instance
    check_memory(inst.N, inst.M)
    search = search or Search()
    m = start.assoc  # each user's server
    users = np.arange(inst.N)
    if not inst.c_s[users, m].any():  # all preferences are 0, so every allocation is optimal
        return ResourceResult(start, [0.0], [], [])
    surrogate = program(inst.N, inst.M)
    served = (m == np.arange(inst.M)[:, None]).astype(np.float64)
    users_on_server = sharer_counts(m)
    b_max, p_max, f_max = inst.B[m], inst.p_max, inst.fs_max[m]  # the limits B_m, P_n and F_m
    current = replace(start, b=b_max / users_on_server, p=_START_POWER * p_max, fs=f_max / users_on_server)
    snr = model.snr_hz[users, m] * p_max / b_max  # k in the module docstring
    scale = np.maximum(snr, 1.0)  # s
    offloaded = start.phi * inst.d
    numerators = inst.c_s[users, m] * offloaded  # A of each ratio A/B
    gamma = start.gamma
    eta_s = inst.eta_s[m]  # cycles per offloaded bit: eta_s for the data, eta_b for the block
    eta_b = inst.omega_b * inst.eta_b[m]
    seconds = offloaded * (eta_s / gamma + eta_b / (1.0 - gamma)) / f_max  # with the server's whole CPU
    joules = inst.kappa_s[m] * offloaded * (eta_s * gamma**2 + eta_b * (1.0 - gamma) ** 2) * f_max**2
    best = current
    server_parts = [model.server_part(current)]
    surrogates: list[float] = []
    solves: list[SolveResult] = []
    for _ in range(rounds):
        terms = model.terms(current)
        omega = numerators / terms.cost_s**2
        # Scale the surrogate to 1 at `current`. It omits t_chain, the constant delay of spreading and checking a block.
        omega /= math.fsum(omega * (terms.cost_s - inst.w_t * inst.t_chain[m]))
        half_energy = 0.5 * inst.w_e * omega * terms.e_ut  # each term of the bound is half the upload's energy
        try:
            solved = surrogate.solve(
                solver,
                tolerance=tolerance,
                time_limit_s=time_limit_of(search),
                served=served,
                rate=terms.rate * math.log(2.0) / b_max,
                entropy=np.log(scale),
                noise=1.0 / scale,
                signal=snr / scale,
                air_t=inst.w_t * omega * terms.t_ut,
                air_e=half_energy,
                power_e=half_energy / (current.p / p_max) ** 2,
                clock_t=inst.w_t * omega * seconds,
                clock_e=inst.w_e * omega * joules,
            )
        except ProgramError as error:
            return ResourceResult(best, server_parts, surrogates, solves, error)
        solves.append(solved)
        surrogates.append(solved.value)
        point = solved.values
        current = fit_budgets(model, replace(start, b=point["b"] * b_max, p=point["p"] * p_max, fs=point["f"] * f_max))
        server_parts.append(model.server_part(current))
        if server_parts[-1] >= max(server_parts[:-1]):
            best = current
        if abs(server_parts[-1] - server_parts[-2]) <= still * abs(server_parts[-1]) or search.should_stop():
            break
    return ResourceResult(best, server_parts, surrogates, solves)


def fit_budgets(model: Model, decision: Decision) -> Decision:
    """Scale a decision's resources into the budgets and caps, which the solver meets only up to its tolerance."""
    inst = model.instance
    m = decision.assoc

    def within_budgets(amount: Floats, budget: Floats) -> Floats:
        amount = np.maximum(amount, _MIN_SHARE * budget[m])
        return amount / np.maximum(np.bincount(m, amount, inst.M) / budget, 1.0)[m]

    return replace(
        decision,
        b=within_budgets(decision.b, inst.B),
        p=np.clip(decision.p, _MIN_SHARE * inst.p_max, inst.p_max),
        fs=within_budgets(decision.fs, inst.fs_max),
    )
