"""An instance of data processing efficiency (DPE): its delays, energies, ratios and constraints (dpe.md 1).

Each user has two ratios of processed bits to cost, where cost is weighted delay plus weighted energy. ratio_u is for
the data that the user processes locally, and ratio_s for the data that it offloads. The user's server processes that
data and builds a blockchain block for it. The preferences c_n and c_nm weigh the ratios:

    user part     sum of c_n ratio_u,n; depends only on the users' CPU frequencies (F1)
    server part   sum of c_nm ratio_s,n; depends on the association, bandwidths, powers and server CPU frequencies
    DPE           the sum of both parts: the objective

Users are n = 0..N-1 and servers m = 0..M-1. Every quantity is a double in SI units. C1 to C10 are the constraints, F1
to F10 the facts of dpe.md 4, and numbers in parentheses the paper's equations. Every reported number comes from this
module's formulas and its audit, the check of the constraints, never from a solver's own calculation.
"""

import math
from dataclasses import dataclass
from functools import cached_property
from typing import Annotated, Literal

import msgspec
import numpy as np

from edgora.allocator.decisions import audit_constraints, balanced_association, sharer_counts, slack_to_limit
from edgora.allocator.formats.arrays import Count, Decibels, Floats, Ints, NotNegative, Positive, StrictStruct

Gamma = Literal["gamma0", "half"] | Annotated[float, msgspec.Meta(gt=0, lt=1)]
"""The option that sets the fraction of a server's CPU for data, not blocks. `gamma0` minimises delay."""


class DrawSettings(StrictStruct, frozen=True, omit_defaults=True):
    """The settings of `edgora draw dpe --set`. `Instance` explains those that share a name with its fields.

    An instance file records the non-default settings under `params`, for information only.
    """

    N: Count = 10
    M: Count = 2
    radius: Positive = 1000.0
    """Radius of the disc in which users and servers are placed, m."""
    d_min: Positive = 10.0
    """Minimum distance for the path loss, m."""
    n0_dbm_hz: Decibels = -174.0
    """Noise power density, dBm/Hz."""
    pl0: Decibels = 128.1
    """Path loss at 1 km, dB."""
    pl1: Decibels = 37.6
    """Path loss per decade of distance, dB."""
    d_lo: Positive = 500.0
    """Smallest data size of a user, KB."""
    d_hi: Positive = 2000.0
    """Largest data size of a user, KB."""
    kb_bits: Positive = 8000.0
    """Bits per KB."""
    block_bits: NotNegative = 64e6
    """Size of a block, bit. With `wire` and `verify_cycles`, it determines `Instance.t_chain`."""
    wire: Positive = 15e6
    """Rate between servers, bit/s."""
    verify_cycles: NotNegative = 1e9
    c: NotNegative = 1e-6
    """The preference of every user and pair."""
    c_mixed: bool = False
    """Whether to draw each preference uniformly from [0, c) instead of using c."""
    B: float = 10e6
    p_max: float = 0.2
    fu_max: float = 1e9
    fs_max: Positive = 20e9
    eta_u: float = 279.62
    eta_s: float = 279.62
    eta_b: float = 737.5
    kappa_u: float = 1e-29
    kappa_s: float = 1e-29
    omega_b: float = 1.0
    w_t: float = 0.5
    w_e: float = 0.5
    phi_min: float = 0.0
    phi_max: float = 1.0


TOLERANCE = 1e-6
"""The tolerance of every constraint: relative to its bound, but absolute for the offloaded shares (dpe.md 1)."""


@dataclass(frozen=True, eq=False)
class Instance:
    """One DPE problem. Arrays are read-only; shapes are (N,) for users, (M,) for servers, (N,M) for pairs."""

    seed: int | None
    params: DrawSettings
    """The settings with which the instance was drawn. They change no result, so leave them out for your own problem."""
    gain: Floats
    """Channel power gain from each user to each server; a ratio, not dB (g_nm) (N,M)."""
    c_s: Floats
    """How much a user values what a server processes for it, per bit and unit of cost (c_nm) (N,M); >= 0."""
    d: Floats
    """Each user's data, bit (d_n) (N,)."""
    p_max: Floats
    """P_n, the user's maximum transmit power, W (N,)."""
    fu_max: Floats
    """f_n^max, the user's maximum CPU frequency, cycle/s (N,)."""
    eta_u: Floats
    """Local work, cycle/bit (N,)."""
    kappa_u: Floats
    """Switched capacitance of the user, J s^2/cycle^3 (N,); >= 0."""
    c_u: Floats
    """How much a user values what it processes itself, per bit and unit of cost (c_n) (N,); >= 0."""
    B: Floats
    """B_m, bandwidth that the server's users share, Hz (M,)."""
    fs_max: Floats
    """F_m, CPU frequency that the server's users share, cycle/s (M,)."""
    eta_s: Floats
    """Work on the server, cycle/bit (M,)."""
    eta_b: Floats
    """Work to build the block, cycle per block bit (M,)."""
    kappa_s: Floats
    """Switched capacitance of the server, J s^2/cycle^3 (M,); >= 0."""
    t_chain: Floats
    """t0_m, block propagation and validation, s (M,); >= 0."""
    N0: float
    """Noise density, W/Hz."""
    omega_b: float
    """Block bits per offloaded bit."""
    w_t: float
    """Weight of delay, 1/s; > 0."""
    w_e: float
    """Weight of energy, 1/J; >= 0."""
    phi_min: float
    """The least share of its data that a user offloads, 0..1."""
    phi_max: float
    """The greatest share of its data that a user offloads, 0..1."""

    @property
    def N(self) -> int:  # noqa: N802 - the paper's symbol
        return len(self.d)

    @property
    def M(self) -> int:  # noqa: N802 - the paper's symbol
        return len(self.B)

    @cached_property
    def model(self) -> "Model":
        """Derived quantities and values of this instance."""
        return Model(self)


@dataclass(frozen=True, slots=True)
class Decision:
    """The server, offloaded share and resources of each user. Every array has shape (N,)."""

    assoc: Ints
    """a(n), the user's server, 0..M-1."""
    phi: Floats
    """Offloaded share of the data."""
    gamma: Floats
    """The fraction of `fs` that processes data; the rest builds the block."""
    b: Floats
    """Bandwidth towards a(n), Hz."""
    p: Floats
    """Transmit power, W."""
    fu: Floats
    """The user's own CPU frequency, cycle/s."""
    fs: Floats
    """The CPU frequency that server a(n) gives the user, cycle/s."""


@dataclass(frozen=True, slots=True)
class Terms:
    """Equations (1)-(13) evaluated at a decision. Every array has shape (N,).

    `t_*` are delays in seconds and `e_*` energies in joules. The suffix `up` is local processing, `ut` the upload, `sp`
    processing on the server, and `sg` building the block. `cost_u` and `cost_s` are the costs of the local and of the
    offloaded data.
    """

    rate: Floats
    t_up: Floats
    e_up: Floats
    t_ut: Floats
    e_ut: Floats
    t_sp: Floats
    e_sp: Floats
    t_sg: Floats
    e_sg: Floats
    cost_u: Floats
    cost_s: Floats
    user: Floats
    """c_n ratio_u,n."""
    server: Floats
    """c_n,a(n) ratio_s,n."""

    @property
    def user_part(self) -> float:
        return math.fsum(self.user)

    @property
    def server_part(self) -> float:
        return math.fsum(self.server)

    @property
    def dpe(self) -> float:
        """The objective, (14)."""
        return math.fsum((*self.user, *self.server))


@dataclass(frozen=True, slots=True)
class Audit:
    """Whether a decision is feasible, the slack of each constraint, and the violations."""

    feasible: bool
    slack: dict[str, Floats]
    """The slack of each constraint, negative if violated. C6 and C8 have one entry per server, the others per user."""
    violations: tuple[str, ...]
    """One sentence per violation; empty exactly when the decision is feasible."""


class Model:
    """The formulas of one instance."""

    def __init__(self, instance: Instance) -> None:
        self.instance = instance

    # ---- closed forms from F1, F4 and F6 -----------------------------------------------------------------------------

    @cached_property
    def best_fu(self) -> Floats:
        """Each user's optimal CPU frequency, min(fu_max, (w_t / (2 w_e kappa_u))^(1/3)), cycle/s (N,) (F1)."""
        inst = self.instance
        return np.minimum(inst.fu_max, _best_clock(inst.w_t, inst.w_e, inst.kappa_u))

    @cached_property
    def user_part(self) -> float:
        """The user part at the optimal CPU frequencies. It is the same for every association and share (F1)."""
        return math.fsum(self.user_terms(self.best_fu))

    @cached_property
    def g_star(self) -> Floats:
        """g*, the server CPU frequency that minimises the cost per cycle, cycle/s (M,) (F6); inf if energy is free."""
        inst = self.instance
        return _best_clock(inst.w_t, inst.w_e, inst.kappa_s)

    @cached_property
    def gamma0(self) -> Floats:
        """The CPU split gamma that minimises delay alone (M,) (F6)."""
        inst = self.instance
        processing = np.sqrt(inst.eta_s)
        block = np.sqrt(inst.omega_b * inst.eta_b)
        split: Floats = processing / (processing + block)
        return split

    @cached_property
    def snr_hz(self) -> Floats:
        """g_nm / N0: the signal-to-noise ratio of 1 W over 1 Hz (N,M)."""
        return self.instance.gain / self.instance.N0

    # ---- value -------------------------------------------------------------------------------------------------------

    def user_terms(self, fu: Floats) -> Floats:
        """Return c_n ratio_u,n at the CPU frequencies `fu` (N,). The bits cancel, so this holds at phi = 1 too."""
        inst = self.instance
        return inst.c_u / (inst.eta_u * (inst.w_t / fu + inst.w_e * inst.kappa_u * fu**2))

    def rate(self, decision: Decision) -> Floats:
        """Return each user's upload rate by equation (1), bit/s (N,)."""
        snr_hz = self.snr_hz[np.arange(self.instance.N), decision.assoc]
        return decision.b * np.log1p(snr_hz * decision.p / decision.b) / math.log(2.0)

    def terms(self, decision: Decision) -> Terms:
        """Evaluate equations (1)-(13) and both ratios of every user. A user who offloads needs positive resources."""
        inst = self.instance
        x = decision
        m = decision.assoc
        offloaded = x.phi * inst.d
        with np.errstate(all="ignore"):  # an infeasible decision may divide by 0; the audit reports it
            local = inst.d - offloaded
            g1, g2 = x.gamma * x.fs, (1.0 - x.gamma) * x.fs  # the CPU frequencies for the data and for the block
            processing = offloaded * inst.eta_s[m]
            block = offloaded * inst.omega_b * inst.eta_b[m]
            rate = self.rate(x)
            t_up = local * inst.eta_u / x.fu
            e_up = inst.kappa_u * local * inst.eta_u * x.fu**2
            t_ut = offloaded / rate
            e_ut = x.p * t_ut
            t_sp = processing / g1
            e_sp = inst.kappa_s[m] * processing * g1**2
            t_sg = block / g2
            e_sg = inst.kappa_s[m] * block * g2**2
            cost_u = inst.w_t * t_up + inst.w_e * e_up
            cost_s = inst.w_t * (t_ut + t_sp + t_sg + inst.t_chain[m]) + inst.w_e * (e_ut + e_sp + e_sg)
            server = np.where(offloaded > 0.0, inst.c_s[np.arange(inst.N), m] * offloaded / cost_s, 0.0)
            user = self.user_terms(x.fu)
        return Terms(rate, t_up, e_up, t_ut, e_ut, t_sp, e_sp, t_sg, e_sg, cost_u, cost_s, user, server)

    def dpe(self, decision: Decision) -> float:
        """The objective, (14)."""
        return self.terms(decision).dpe

    def server_part(self, decision: Decision) -> float:
        return self.terms(decision).server_part

    # ---- constraints -------------------------------------------------------------------------------------------------

    def audit(self, decision: Decision) -> Audit:
        """Check C3-C10 within `TOLERANCE`; NaN counts as a violation. C1 and C2 always hold by the form of `assoc`."""
        inst = self.instance
        x = decision
        # A row is (constraint, what it limits, slack, tolerance). With None, the slack must be strictly positive.
        slack, violations = audit_constraints(
            ("C3", "phi of user", np.minimum(x.phi - inst.phi_min, inst.phi_max - x.phi), TOLERANCE),
            ("C4", "gamma of user", np.minimum(x.gamma, 1.0 - x.gamma), None),
            ("C5", "b of user", x.b, None),
            ("C6", "bandwidth of server", inst.B - np.bincount(x.assoc, x.b, inst.M), TOLERANCE * inst.B),
            ("C7", "fs of user", x.fs, None),
            ("C8", "clock of server", inst.fs_max - np.bincount(x.assoc, x.fs, inst.M), TOLERANCE * inst.fs_max),
            ("C9", "p of user", slack_to_limit(x.p, inst.p_max), TOLERANCE * inst.p_max),
            ("C10", "fu of user", slack_to_limit(x.fu, inst.fu_max), TOLERANCE * inst.fu_max),
        )
        return Audit(not violations, slack, violations)

    # ---- decisions that solvers start from ---------------------------------------------------------------------------

    def equal_shares(self, assoc: Ints, phi: float, gamma: Floats | float) -> Decision:
        """Return a decision in which each server splits its bandwidth and CPU equally among its users.

        The users' powers and CPU frequencies are at their caps. `gamma` is a scalar or has one entry per server.
        """
        inst = self.instance
        users_on_server = sharer_counts(assoc)
        split = np.broadcast_to(np.asarray(gamma, dtype=np.float64), (inst.M,))[assoc]
        return Decision(
            assoc,
            np.full(inst.N, phi),
            split,
            inst.B[assoc] / users_on_server,
            inst.p_max.copy(),
            inst.fu_max.copy(),
            inst.fs_max[assoc] / users_on_server,
        )

    def gucaa(self) -> Ints:
        """Return the greedy baseline's association: each user in turn takes the least loaded server (dpe.md 3)."""
        return balanced_association(self.instance.gain)


def cpu_split(model: Model, gamma: Gamma) -> Floats:
    """Convert the option `gamma` into the CPU split of each server (M,)."""
    match gamma:
        case "gamma0":
            return model.gamma0
        case "half":
            return np.full(model.instance.M, 0.5)
        case float():
            return np.full(model.instance.M, gamma)


def _best_clock(w_t: float, w_e: float, kappa: Floats) -> Floats:
    """Return the CPU frequency f that minimises w_t/f + w_e kappa f^2; inf if energy is free."""
    with np.errstate(divide="ignore"):
        clock: Floats = np.cbrt(w_t / (2.0 * w_e * kappa))
    return clock
