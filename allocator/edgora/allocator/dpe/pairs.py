"""The cost of a user on a server as a function of its resources: constants of all pairs, and the transmission cost.

It is optimal to offload as much as allowed (fact F2 in dpe.md). User n on server m then has the value

    V = c_nm / K,   K = tau + A(b) + G1(g1) + G2(g2)

    c_nm   the pair's preference, its weight in the objective
    K      the cost per offloaded bit: delay with weight w_t, plus energy with weight w_e
    tau    w_t t0_m / D_n: the server's block propagation time t0_m, spread over the D_n offloaded bits
    A      the cost of transmitting a bit over bandwidth b at the optimal power p (F4)
    G1     the cost of processing a bit at CPU frequency g1: eta_s (w_t/g1 + w_e kappa g1^2), with eta_s cycles per
           bit and the switched capacitance kappa
    G2     the same for building the block at CPU frequency g2

Derivatives are taken in the logarithms of b, g1 and g2. A needs no inner search for the power, because both A and b are
closed forms of l = ln(1 + SNR). So l replaces b as the variable. Let P be the power cap, c the channel gain over the
noise density, s = exp(l) - 1, e = 1 - exp(-l) and k = l - e. Then

    power at its cap   (l <= l_cap)   b = c P / s,                           A = (w_t + w_e P) ln2 / (b l)
    power below it     (l >  l_cap)   b = w_t c / (w_e k exp(l)), p = s b/c, A = w_e ln2 exp(l) / c

where l_cap solves l = e (1 + w_t/(w_e P)). Let sigma = -dl/d ln b, which is e at the cap and k/l below it. In both
cases

    dA/d ln b = -A k/l,   d2A/d(ln b)2 = A (k^2 + sigma (l e - k)) / l^2

A and its first derivative are continuous at l_cap (F5), so Newton's method may cross that point.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.dpe.model import Model
from edgora.allocator.formats.arrays import Floats

_LN2 = math.log(2.0)
_HUGE = 1e300
"""A substitute for an infinite CPU frequency that keeps products finite."""
_MIN_PREFERENCE = 1e-14
"""The minimum preference, as a fraction of the largest. A pair with zero preference would have no unique optimum."""
_MIN_BANDWIDTH = 1e-13
"""The minimum bandwidth of a pair, as a fraction of its server's."""
_MAX_BANDWIDTH = 4.0
"""The maximum bandwidth of a pair, as a multiple of its server's."""
_MIN_CLOCK = 1e-25
"""A pair's minimum CPU frequency, as a fraction of its server's. Even at minimum bandwidth, its optimum is higher."""

# The rows of `Pairs.rows`:
#   CAP_B, CAP_A      the constant factors of b and A with the power at its cap
#   FREE_B, FREE_A    the same with the power below its cap
#   L_CAP, TAU, C     l_cap, tau and the preference c_nm
#   ETA_S, ETA_B      cycles per offloaded bit for the data and for the block
#   KAPPA             w_e kappa
#   G_STAR            g*, the CPU frequency that minimises G1 and G2 (F6)
#   LEAST_CLOCK       the minimum CPU frequency
#   L_LEAST, L_MOST   l at the maximum and at the minimum bandwidth
CAP_B, FREE_B, CAP_A, FREE_A, L_CAP, TAU, C, ETA_S, ETA_B, KAPPA, G_STAR, LEAST_CLOCK, L_LEAST, L_MOST = range(14)
ETA = slice(ETA_S, ETA_B + 1)
"""The rows ETA_S and ETA_B together."""


class Kernels(NamedTuple):
    """The three routines of a Newton step, either as NumPy code or as compiled loops (see `newton`)."""

    probe: Callable[..., Floats]
    balance: Callable[..., Floats]
    advance: Callable[..., None]


class Transmission(NamedTuple):
    """The transmission cost at one l. The fields are b, A, -dA/d ln b, d2A/d(ln b)2 and sigma."""

    b: Any
    cost: Any
    slope: Any
    bend: Any
    sigma: Any


@dataclass(frozen=True, slots=True)
class Pairs:
    """Constants of all N M pairs; pair (n, m) is column n M + m."""

    N: int
    M: int
    rows: Floats
    """One row per constant, as listed above (14, N M)."""
    w_t: float
    budgets: Floats
    """The bandwidth and the CPU frequency of each server (2, M)."""
    g_star: Floats
    """g* of each server (M,); `_HUGE` if energy is free."""
    wanted: Floats
    """The true preference divided by row C (N M,). It is 1 unless row C was raised to the minimum preference."""
    compiled: bool
    """Whether numba, where installed, compiles the Newton steps."""

    @classmethod
    def of(cls, model: Model, *, compiled: bool = False) -> "Pairs":
        inst = model.instance
        snr_hz = model.snr_hz  # c in the formulas above
        power = inst.p_max[:, None]
        shape = (inst.N, inst.M)
        g_star = np.minimum(model.g_star, _HUGE)
        if inst.w_e > 0.0:
            free_b = inst.w_t / inst.w_e * snr_hz
            free_a = inst.w_e * _LN2 / snr_hz
            l_cap = _log_snr_cap(inst.w_t / (inst.w_e * inst.p_max))
        else:  # energy is free: the power is always at its cap
            free_b, free_a, l_cap = np.zeros(shape), np.zeros(shape), np.full(inst.N, np.inf)
        preference = np.maximum(inst.c_s, max(_MIN_PREFERENCE * float(inst.c_s.max()), 1e-30))
        tau = inst.w_t * inst.t_chain / (inst.phi_max * inst.d)[:, None]
        cap_b = snr_hz * power
        cap_a = (inst.w_t + inst.w_e * power) * _LN2
        cpu = (inst.eta_s, inst.omega_b * inst.eta_b, inst.w_e * inst.kappa_s, g_star, inst.fs_max * _MIN_CLOCK)
        # The rows CAP_B to LEAST_CLOCK, in the order of their indices.
        rows = (cap_b, free_b, cap_a, free_a, l_cap[:, None], tau, preference, *cpu)
        table = np.zeros((len(rows) + 2, inst.N * inst.M))  # the last two rows are computed from the others
        for row, values in enumerate(rows):
            table[row] = np.broadcast_to(values, shape).ravel()
        table[L_LEAST] = log_snr_at(np.tile(inst.B * _MAX_BANDWIDTH, inst.N), table)
        table[L_MOST] = log_snr_at(np.tile(inst.B * _MIN_BANDWIDTH, inst.N), table)
        wanted = (inst.c_s / preference).ravel()
        return cls(inst.N, inst.M, table, inst.w_t, np.array([inst.B, inst.fs_max]), g_star, wanted, compiled)


def any_true(condition: Any) -> bool:
    """Return whether any entry of `condition` is true. Compiled loops replace this with a scalar version."""
    return bool(condition.any())


def choose(condition: Any, one: Any, other: Any) -> Any:
    """Return `np.where(condition, one, other)`. Compiled loops replace this with a scalar conditional."""
    return np.where(condition, one, other)


def transmission_cost(log_snr: Any, rows: Any, i: Any) -> Transmission:
    """Return the transmission cost and its derivatives at l = `log_snr` > 0, for the pairs in columns `i`."""
    exp_l = np.exp(log_snr)
    e, k = e_and_k(log_snr, exp_l)
    k_over_l = k / log_snr
    b = rows[CAP_B, i] / (e * exp_l)
    cost = rows[CAP_A, i] / (b * log_snr)
    sigma = e
    below_cap = log_snr > rows[L_CAP, i]
    if any_true(below_cap):
        b = choose(below_cap, rows[FREE_B, i] / (k * exp_l), b)
        cost = choose(below_cap, rows[FREE_A, i] * exp_l, cost)
        sigma = choose(below_cap, k_over_l, e)
    slope = cost * k_over_l
    return Transmission(
        b, cost, slope, slope * k_over_l + cost * sigma * (log_snr * e - k) / (log_snr * log_snr), sigma
    )


def e_and_k(log_snr: Any, exp_l: Any) -> Any:
    """Return e and k, given l and exp(l). For small l, the series k = l^2/2 - l^3/6 + ... avoids cancellation."""
    e = 1.0 - 1.0 / exp_l
    k = log_snr - e
    small = log_snr < 0.05
    if any_true(small):
        tail = 1.0 - log_snr / 9.0
        for j in range(8, 2, -1):
            tail = 1.0 - log_snr / j * tail
        k = choose(small, 0.5 * log_snr * log_snr * tail, k)
        e = choose(small, log_snr - k, e)
    return e, k


def log_snr_at(b: Floats, rows: Floats) -> Floats:
    """Return l for the bandwidths `b` in Hz. An approximation suffices, because callers recompute b from l."""
    log_snr: Floats = np.log1p(rows[CAP_B] / b)
    below_cap = log_snr > rows[L_CAP]
    if below_cap.any():
        x = log_snr[below_cap]
        target = np.log(rows[FREE_B][below_cap] / b[below_cap])
        for _ in range(8):  # Newton on ln(k e^l), whose derivative is l / k
            _, k = e_and_k(x, np.exp(x))
            step = (np.log(k) + x - target) * k / x
            x = np.maximum(x - step, 0.05 * x)
            if (np.abs(step) <= 1e-5 * x).all():
                break
        log_snr[below_cap] = x
    return log_snr


def _log_snr_cap(ratio: Floats) -> Floats:
    """Return l_cap, the positive root of l = (1 - exp(-l))(1 + ratio). Newton's method converges to it from above."""
    log_snr: Floats = 1.0 + ratio
    for _ in range(100):
        decay = np.exp(-log_snr)
        step = (log_snr - (1.0 + ratio) * (1.0 - decay)) / (1.0 - (1.0 + ratio) * decay)
        log_snr = log_snr - np.maximum(step, 0.0)
        if (step <= 1e-15 * log_snr).all():
            break
    return log_snr
