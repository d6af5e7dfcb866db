"""The tcr instance and its formulas: rates, delays, energies, trust and constraints (tcr.md 1).

Each user offloads a share of its task to a server, which processes the data and builds a blockchain block about it.

The objective is the trust-cost ratio TCR = V / C. V is the users' total trust, which grows with the resources that they
get. The cost C = w_t T + w_e E weighs the system delay T and the total energy E. C1 to C11 are the constraints. T is
the smallest delay that satisfies C10 and C11, which limit the user-side and the server-side delay of every user.

A decision gives each user:

    assoc     its server
    phi       the share of its task that it offloads
    b         its bandwidth
    pu, ps    the transmit powers of the user and of the server
    fu, fs    the CPU frequencies of the user and of the server
    gamma     the fraction of fs that processes data; the rest builds the block

GUCAA is the paper's greedy baseline: users spread evenly over the servers, and share each server equally.

Users are n = 0..N-1 and servers m = 0..M-1. Units are SI: bit, hertz, watt, cycle per second. Every reported number
comes from this module's formulas and its audit, the check of the constraints, never from a solver's own calculation.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Literal

import numpy as np

from edgora.allocator.decisions import Resources, audit_constraints, balanced_association, sharer_counts, slack_to_limit
from edgora.allocator.fleet.plan_arrays import chain_s
from edgora.allocator.formats.arrays import (
    Count,
    Decibels,
    Floats,
    Ints,
    NotNegative,
    Positive,
    Share,
    StrictStruct,
    Switch,
)
from edgora.allocator.radio import shannon

ProfileName = Literal["paper", "delegate", "chain", "custom"]


@dataclass(frozen=True, slots=True)
class Profile:
    """A variant of the model: the minimum offloaded share, and two switches that `Params` explains (tcr.md 1)."""

    phi_min: float
    ut_on_user: int
    fin_on_server: int


PROFILES: Mapping[str, Profile] = {
    "paper": Profile(0.0, 1, 0),
    "delegate": Profile(0.5, 1, 0),
    "chain": Profile(0.5, 0, 1),
}


class Params(StrictStruct, frozen=True):
    """The scalars of an instance."""

    profile: ProfileName
    """The origin of phi_min, ut_on_user and fin_on_server. Only those three values affect the model."""
    N: Count
    """The number of users."""
    M: Count
    """The number of servers."""
    N0: float
    """Noise power density, W/Hz."""
    block_bits: Positive
    """The size of a block, bit."""
    omega_b: Positive
    """Block bits per offloaded data bit."""
    omega_r: NotNegative
    """Returned bits per offloaded data bit."""
    w_t: NotNegative
    """Weight of delay in the cost, 1/s."""
    w_e: NotNegative
    """Weight of energy in the cost, 1/J."""
    v1: Positive
    """The scale of a user's trust, without a unit; see v2."""
    v2: Positive
    """A user's trust is v1 ln(1 + v2 (its shares of the server's budgets + the server's score))."""
    phi_min: float
    """The least share of its task that a user offloads, 0..1."""
    phi_max: Share
    """The greatest share of its task that a user offloads, 0..1."""
    ut_on_user: Switch
    """1: the upload counts in the user's delay; 0: in the server's."""
    fin_on_server: Switch
    """1: the user's processing of the result also counts in the server's delay."""


class DrawSettings(StrictStruct, frozen=True):
    """The settings of `edgora draw tcr --set`. A value for users or servers applies to all of them."""

    N: Count = 20
    M: Count = 3
    profile: ProfileName = "delegate"
    side: Positive = 1000.0
    """Side of the square in which users and servers are placed, m."""
    d_min: Positive = 10.0
    """Minimum distance for the path loss, m."""
    n0_dbm_hz: Decibels = -174.0
    N0: float | None = None
    """Noise power density, W/Hz. Overrides n0_dbm_hz."""
    pl0: Decibels = 128.1
    """Path loss at 1 km, dB."""
    pl1: Decibels = 37.6
    """Path loss per decade of distance, dB."""
    d_lo: Positive = 500.0
    """Smallest task size, KB."""
    d_hi: Positive = 2000.0
    """Largest task size, KB."""
    kb_bits: Positive = 8000.0
    """Bits per KB."""
    score_hi: NotNegative = 0.5
    """Largest history score of a server."""
    # `Instance` and `Params` explain the fields below.
    B: float = 1e7
    ps_max: float = 10.0
    fs_max: float = 2e10
    pu_max: float = 0.2
    fu_max: float = 1e9
    eta_u: float = 279.62
    eta_r: float = 279.62
    eta_s: float = 279.62
    eta_b: float = 737.5
    kappa_u: float = 1e-28
    kappa_s: float = 1e-28
    omega_b: Positive = 1.0
    omega_r: NotNegative = 0.9
    block_bits: Positive = 6.4e7
    wire: float = 1.5e7
    verify: float = 1e9
    w_t: NotNegative = 0.5
    w_e: NotNegative = 0.5
    v1: Positive = 1.0
    v2: Positive = 5.0
    phi_min: float | None = None
    """None uses the profile's value. Overriding this or either switch below makes the profile `custom`."""
    phi_max: Share = 1.0
    ut_on_user: Switch | None = None
    fin_on_server: Switch | None = None


_PHI_TOLERANCE = 1e-6
"""Absolute tolerance of C3, the range of phi."""
_SHARE_TOLERANCE = 1e-6
"""Relative tolerance of C5-C9, the servers' budgets and the users' caps."""


@dataclass(frozen=True, eq=False)
class Instance:
    """One TCR problem. Arrays are read-only."""

    seed: int | None
    params: Params
    gain: Floats
    """Channel power gain between each user and each server, in both directions; a ratio, not dB (h_nm) (N,M)."""
    d: Floats
    """Task sizes, bit (N,)."""
    score: Floats
    """Each server's history score, without a unit, which raises its users' trust (q_m) (M,)."""
    B: Floats
    """Bandwidth that each server's users share, Hz (M,)."""
    ps_max: Floats
    """P_m, transmit power that each server's users share, W (M,)."""
    fs_max: Floats
    """F_m, CPU frequency that each server's users share, cycle/s (M,)."""
    pu_max: Floats
    """Maximum transmit power of each user, W (N,)."""
    fu_max: Floats
    """Maximum CPU frequency of each user, cycle/s (N,)."""
    eta_u: Floats
    """User's cycles per raw bit (N,)."""
    eta_r: Floats
    """User's cycles per returned bit (N,)."""
    eta_s: Floats
    """Server's cycles per data bit (M,)."""
    eta_b: Floats
    """Server's cycles per block bit (M,)."""
    kappa_u: Floats
    """Switched capacitance of each user's CPU, J s^2 / cycle^3 (N,)."""
    kappa_s: Floats
    """Switched capacitance of each server's CPU, J s^2 / cycle^3 (M,)."""
    wire: Floats
    """Wired rate between servers, bit/s (M,M); diagonal 0."""
    verify: Floats
    """Cycles to verify a block (M,)."""
    pos_u: Floats
    """User positions in metres, used only for maps, so they may be left out (N,2)."""
    pos_s: Floats
    """Server positions in metres, used only for maps, so they may be left out (M,2)."""

    @property
    def N(self) -> int:  # noqa: N802  # the paper's symbol
        return self.params.N

    @property
    def M(self) -> int:  # noqa: N802  # the paper's symbol
        return self.params.M

    @cached_property
    def model(self) -> "Model":
        """Formulas and audit of this instance."""
        return Model(self)


Decision = Resources
"""The server, offloaded share and resources of each user."""


@dataclass(frozen=True, slots=True, eq=False)
class Terms:
    """Everything that tcr.md 1 derives from a decision; arrays are (N,)."""

    Ru: Floats
    """Upload rate, bit/s."""
    Rd: Floats
    """Download rate, bit/s."""
    t_ut: Floats
    """Upload time, s."""
    t_st: Floats
    """Download time, s."""
    t_up: Floats
    """Time to compute the local share, s."""
    t_fin: Floats
    """Time for the user to process the result, s."""
    t_sp: Floats
    """Time for the server to process the data, s."""
    t_sg: Floats
    """Time for the server to build the block, s."""
    t_chain: Floats
    """Time to propagate and verify the block, s."""
    T_u: Floats
    """User-side delay, s."""
    T_s: Floats
    """Server-side delay, s."""
    E_u: Floats
    """Energy that the user spends, J."""
    E_s: Floats
    """Energy that the server spends on the user, J."""
    V: Floats
    """Trust."""
    T: float
    """System delay, s."""
    E: float
    """Total energy, J."""
    trust: float
    """Sum of V."""
    C: float
    """Cost, w_t T + w_e E."""
    tcr: float
    """trust / C: the objective."""


@dataclass(frozen=True, slots=True)
class Audit:
    """Whether a decision is feasible, the slack of each constraint, and the violations."""

    feasible: bool
    slack: dict[str, Floats]
    """The slack of each constraint of tcr.md 1, in the constraint's unit.

    C5, C7 and C9 have one entry per server, the others one per user. `positive` is the minimum of b, ps and fs.
    """
    violations: tuple[str, ...]
    """One sentence per violation; empty exactly when the decision is feasible."""
    terms: Terms


class Model:
    """The formulas of one instance."""

    def __init__(self, instance: Instance) -> None:
        self.instance = instance

    @cached_property
    def t_chain(self) -> Floats:
        """Seconds until all other servers have received and verified a server's block (M,); 0 with a single server.

        This is the transfer over the server's slowest link plus the slowest verification by another server.
        """
        inst = self.instance
        return chain_s(inst.wire, inst.params.block_bits, inst.verify / inst.fs_max)

    def terms(self, decision: Decision) -> Terms:
        """Delays, energies, trust and TCR of a decision whose resources are positive."""
        inst = self.instance
        p = inst.params
        a = decision.assoc
        users = np.arange(inst.N)
        gain = inst.gain[users, a]
        phi = decision.phi
        gamma = decision.gamma
        b, pu, ps, fu, fs = decision.b, decision.pu, decision.ps, decision.fu, decision.fs
        with np.errstate(all="ignore"):  # the audit reports values that are out of range
            offloaded_bits = phi * inst.d
            returned_bits = p.omega_r * offloaded_bits
            Ru, Rd = shannon(b, gain * pu / (p.N0 * b)), shannon(b, gain * ps / (p.N0 * b))
            t_ut, t_st = _duration(offloaded_bits, Ru), _duration(returned_bits, Rd)
            local_cycles = (1.0 - phi) * inst.d * inst.eta_u
            result_cycles = returned_bits * inst.eta_r
            t_up, t_fin = _duration(local_cycles, fu), _duration(result_cycles, fu)
            data_clock, block_clock = gamma * fs, (1.0 - gamma) * fs
            data_cycles = offloaded_bits * inst.eta_s[a]
            block_cycles = offloaded_bits * p.omega_b * inst.eta_b[a]
            t_sp, t_sg = _duration(data_cycles, data_clock), _duration(block_cycles, block_clock)
            t_chain = self.t_chain[a]
            T_u = t_up + t_fin + p.ut_on_user * t_ut
            T_s = t_sp + t_sg + t_st + t_chain + (1 - p.ut_on_user) * t_ut + p.fin_on_server * t_fin
            E_u = pu * t_ut + inst.kappa_u * fu**2 * (local_cycles + result_cycles)
            E_s = ps * t_st + inst.kappa_s[a] * (data_cycles * data_clock**2 + block_cycles * block_clock**2)
            V = p.v1 * np.log1p(p.v2 * (b / inst.B[a] + ps / inst.ps_max[a] + fs / inst.fs_max[a] + inst.score[a]))
            T = float(np.max(np.maximum(T_u, T_s)))
            E = float(np.sum(E_u + E_s))
            trust = float(V.sum())
            C = p.w_t * T + p.w_e * E
            tcr = float(np.float64(trust) / C)
        return Terms(Ru, Rd, t_ut, t_st, t_up, t_fin, t_sp, t_sg, t_chain, T_u, T_s, E_u, E_s, V, T, E, trust, C, tcr)

    def audit(self, decision: Decision) -> Audit:
        """Check C3-C11. C1 and C2 always hold, because `assoc` gives each user exactly one server."""
        inst = self.instance
        p = inst.params
        x = decision
        a = x.assoc
        terms = self.terms(x)
        slack, violations = audit_constraints(  # name, subject, slack, tolerance (None: the slack must be positive)
            ("C3", "phi of user", np.minimum(x.phi - p.phi_min, p.phi_max - x.phi), _PHI_TOLERANCE),
            ("C4", "gamma of user", np.minimum(x.gamma, 1.0 - x.gamma), None),
            ("C5", "bandwidth of server", inst.B - np.bincount(a, x.b, inst.M), _SHARE_TOLERANCE * inst.B),
            ("C6", "pu of user", slack_to_limit(x.pu, inst.pu_max), _SHARE_TOLERANCE * inst.pu_max),
            ("C7", "power of server", inst.ps_max - np.bincount(a, x.ps, inst.M), _SHARE_TOLERANCE * inst.ps_max),
            ("C8", "fu of user", slack_to_limit(x.fu, inst.fu_max), _SHARE_TOLERANCE * inst.fu_max),
            ("C9", "clock of server", inst.fs_max - np.bincount(a, x.fs, inst.M), _SHARE_TOLERANCE * inst.fs_max),
            ("positive", "b, ps or fs of user", np.minimum(np.minimum(x.b, x.ps), x.fs), None),
        )
        with np.errstate(invalid="ignore"):  # an infinite delay gives inf - inf
            slack |= {"C10": terms.T - terms.T_u, "C11": terms.T - terms.T_s}
        if not violations and not (np.isfinite(terms.tcr) and np.isfinite(terms.C)):
            violations = ("the delay or the energy is not finite",)
        return Audit(not violations, slack, violations, terms)

    def even(self, assoc: Ints, phi: Floats | None = None) -> Decision:
        """Return the baselines' decision for an association (tcr.md 3).

        Each server splits its budgets equally among its users, pu and fu are at their caps, and gamma is 1/2. phi
        defaults to 1/2, clipped to its range.
        """
        inst = self.instance
        p = inst.params
        load = sharer_counts(assoc)
        default_phi = np.full(inst.N, min(max(0.5, p.phi_min), p.phi_max))
        return Decision(
            assoc=assoc,
            phi=default_phi if phi is None else phi,
            gamma=np.full(inst.N, 0.5),
            b=inst.B[assoc] / load,
            pu=inst.pu_max.copy(),
            ps=inst.ps_max[assoc] / load,
            fu=inst.fu_max.copy(),
            fs=inst.fs_max[assoc] / load,
        )

    def spread(self) -> Ints:
        """Return GUCAA's association: each user in turn takes the least loaded server. The larger gain wins ties."""
        return balanced_association(self.instance.gain)

    def baseline(self) -> Decision:
        """Return GUCAA's decision: the association of `spread` with the equal shares of `even`."""
        return self.even(self.spread())


def _duration(work: Floats, speed: Floats) -> Floats:
    """Return work / speed, or 0 where there is no work, whatever the speed."""
    return np.where(work == 0.0, 0.0, work / speed)
