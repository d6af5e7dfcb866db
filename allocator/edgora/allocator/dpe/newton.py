"""One Newton step on the KKT conditions of many user-server pairs (dpe.md F4-F6).

A pair's point is (l, g1, g2). l = ln(1 + SNR) determines its bandwidth b, and g1 and g2 are the server's CPU
frequencies for processing the user's data and for building a blockchain block. V is the pair's value and K its cost per
bit. `rows` holds the constants, one column per pair (see `pairs`). `prices` are the Lagrange multipliers of the
server's budgets: lam for bandwidth and mu for CPU. In the logarithms of b, g1 and g2, the surplus
V - lam b - mu (g1 + g2) is maximal where

    b dV/db = lam b,   g1 dV/dg1 = mu g1,   g2 dV/dg2 = mu g2

A step has three routines:

- `probe` evaluates the points and solves each pair's Newton system.
- `balance` computes the step of the multipliers that makes each group, the users of one server, meet both budgets.
- `advance` moves the points, taking the step of the multipliers into account.

A pair's Hessian is diagonal minus rank one, so it is inverted in closed form. The diagonal uses the pair's own marginal
values instead of the multipliers. The two agree at the optimum. Elsewhere this choice keeps the matrix positive
semidefinite, because V is concave (F5).

The same formulas serve NumPy arrays and the scalars of compiled loops. Arrays are the default, because loading numba
takes seconds and a whole solve only hundredths of a second. `loops` is for long-running processes. It is about five
times as fast on the few pairs of a group.
"""

import functools
from typing import Any

import numpy as np

from edgora.allocator.dpe import pairs
from edgora.allocator.dpe.pairs import (
    ETA_B,
    ETA_S,
    G_STAR,
    KAPPA,
    L_LEAST,
    L_MOST,
    LEAST_CLOCK,
    TAU,
    C,
    Kernels,
    Pairs,
    any_true,
    choose,
    transmission_cost,
)
from edgora.allocator.formats.arrays import Bools, Floats, Ints

# The rows of the output of `probe`.
TAKEN_B = 0
"""The bandwidth b."""
TAKEN_F = 1
"""The total CPU frequency f = g1 + g2."""
SUMS = slice(0, 7)
"""The rows that `balance` sums over each group.

They are b, f, -db/dlam, -db/dmu = -df/dlam, -df/dmu, and the Newton steps of b and f at fixed multipliers.
"""
WORTH, GAIN_B, GAIN_1, GAIN_2, RESIDUAL, SIGMA, MOVES = range(7, 14)
"""The remaining rows:

WORTH                    V
GAIN_B, GAIN_1, GAIN_2   b dV/db, g1 dV/dg1, g2 dV/dg2
RESIDUAL                 the largest relative KKT residual
SIGMA                    -dl/d ln b
MOVES                    the first of nine rows, three for each of ln b, ln g1 and ln g2: the Newton step at fixed
                         multipliers, the decrease per unit of lam, and the decrease per unit of mu
"""
ROWS = MOVES + 9

_MIN_CURVATURE = 1e-12
"""A relative floor on a pair's curvature and on a group's response to a multiplier."""
_TINY = 1e-300
"""Added to denominators, to keep quotients finite for a user with zero value and zero curvature."""
_ALL = slice(None)


def _probe_pair(rows: Any, w_t: float, point: Any, lam: Any, mu: Any, i: Any) -> Any:
    """Return the rows listed above for the pairs in columns `i`. `w_t` is the weight of delay.

    The suffixes _b, _1 and _2 stand for ln b, ln g1 and ln g2. slope is minus the derivative of K, bend its second
    derivative, and inverse the inverse of the Hessian's diagonal part.
    """
    log_snr, g1, g2 = point[0, i], point[1, i], point[2, i]
    b, air_cost, slope_b, bend_b, sigma = transmission_cost(log_snr, rows, i)
    delay_1, delay_2 = rows[ETA_S, i] * w_t / g1, rows[ETA_B, i] * w_t / g2
    energy_1, energy_2 = rows[ETA_S, i] * rows[KAPPA, i] * g1 * g1, rows[ETA_B, i] * rows[KAPPA, i] * g2 * g2
    slope_1, slope_2 = delay_1 - 2.0 * energy_1, delay_2 - 2.0 * energy_2
    cost = rows[TAU, i] + air_cost + (delay_1 + energy_1) + (delay_2 + energy_2)
    value = rows[C, i] / cost
    q = value / cost  # dV/dK = -q
    gain_b, gain_1, gain_2 = q * slope_b, q * slope_1, q * slope_2
    r_b, r_1, r_2 = gain_b - lam * b, gain_1 - mu * g1, gain_2 - mu * g2  # the KKT residuals
    inverse_b = 1.0 / (q * bend_b + gain_b + _TINY)
    inverse_1 = 1.0 / (q * (delay_1 + 4.0 * energy_1) + gain_1 + _TINY)
    inverse_2 = 1.0 / (q * (delay_2 + 4.0 * energy_2) + gain_2 + _TINY)
    err_1, err_2 = np.abs(r_1) / (q * delay_1 + _TINY), np.abs(r_2) / (q * delay_2 + _TINY)
    pinned = (log_snr >= rows[L_MOST, i]) & (r_b < 0.0)
    if any_true(pinned):  # fix these pairs at the minimum bandwidth, and optimise only their CPU frequencies
        r_b, slope_b, inverse_b = choose(pinned, 0.0, r_b), choose(pinned, 0.0, slope_b), choose(pinned, 0.0, inverse_b)
        at_min_clock = pinned & (np.minimum(g1, g2) <= rows[LEAST_CLOCK, i] * (1.0 + 1e-9))
        stay_1, stay_2 = at_min_clock & (r_1 < 0.0), at_min_clock & (r_2 < 0.0)
        r_1, slope_1, err_1 = choose(stay_1, 0.0, r_1), choose(stay_1, 0.0, slope_1), choose(stay_1, 0.0, err_1)
        r_2, slope_2, err_2 = choose(stay_2, 0.0, r_2), choose(stay_2, 0.0, slope_2), choose(stay_2, 0.0, err_2)
        inverse_1, inverse_2 = choose(stay_1, 0.0, inverse_1), choose(stay_2, 0.0, inverse_2)
    residual = np.maximum(np.abs(r_b) / (gain_b + _TINY), np.maximum(err_1, err_2))
    w_b, w_1, w_2 = slope_b * inverse_b, slope_1 * inverse_1, slope_2 * inverse_2
    rank = 2.0 * q / cost  # the rank-one term; the next lines invert it by the Sherman-Morrison formula
    rank = rank / np.maximum(1.0 - rank * (slope_b * w_b + slope_1 * w_1 + slope_2 * w_2), _MIN_CURVATURE)
    s_b = b * w_b
    s_g = g1 * w_1 + g2 * w_2
    s_r = w_b * r_b + w_1 * r_1 + w_2 * r_2
    w_b, w_1, w_2 = w_b * rank, w_1 * rank, w_2 * rank
    # *_0 is the step at fixed multipliers; *_lam and *_mu are its decrease per unit of each multiplier.
    b_0, b_lam, b_mu = r_b * inverse_b + w_b * s_r, b * inverse_b + w_b * s_b, w_b * s_g
    g1_0, g1_lam, g1_mu = r_1 * inverse_1 + w_1 * s_r, w_1 * s_b, g1 * inverse_1 + w_1 * s_g
    g2_0, g2_lam, g2_mu = r_2 * inverse_2 + w_2 * s_r, w_2 * s_b, g2 * inverse_2 + w_2 * s_g
    sums = (b, g1 + g2, b * b_lam, b * b_mu, g1 * g1_mu + g2 * g2_mu, b * b_0, g1 * g1_0 + g2 * g2_0)
    moves = (b_0, b_lam, b_mu, g1_0, g1_lam, g1_mu, g2_0, g2_lam, g2_mu)
    return (*sums, value, gain_b, gain_1, gain_2, residual, sigma, *moves)


def _balance_group(sums: Any, residual: Any, budgets: Any, slack: Any, prices: Any) -> Any:
    """Return the steps of a group's lam and mu, and its largest relative residual.

    `slack` is true if the group's CPU budget is not binding, so that mu stays 0.
    """
    # The rows of `sums` are listed at SUMS. The steps solve [[h_bb, h_bf], [h_bf, h_ff]] (dlam, dmu) = (t_b, t_f).
    excess_b, excess_f = sums[0] - budgets[0], sums[1] - budgets[1]
    t_b, t_f = sums[5] + excess_b, sums[6] + excess_f
    # The added floor lets a multiplier decrease even if all members are at their lower bounds.
    h_bb = sums[2] + _MIN_CURVATURE * budgets[0] / (prices[0] + _MIN_CURVATURE**2)
    h_ff = sums[4] + _MIN_CURVATURE * budgets[1] / (prices[1] + _MIN_CURVATURE**2)
    h_bf = sums[3]
    determinant = h_bb * h_ff - h_bf * h_bf + _TINY
    dlam = (t_b * h_ff - t_f * h_bf) / determinant
    dmu = (t_f * h_bb - t_b * h_bf) / determinant
    if any_true(slack):
        dlam = choose(slack, t_b / h_bb, dlam)
        dmu = choose(slack, 0.0, dmu)
        excess_f = choose(slack, 0.0, excess_f)
    residual = np.maximum(residual, np.maximum(np.abs(excess_b) / budgets[0], np.abs(excess_f) / budgets[1]))
    # A multiplier changes by at most a factor of five per step.
    dlam = np.minimum(np.maximum(dlam, -0.8 * prices[0]), 4.0 * prices[0])
    return dlam, np.minimum(np.maximum(dmu, -0.8 * prices[1]), 4.0 * prices[1]), residual


def _advance_pair(
    rows: Any, probed: Any, point: Any, dlam: Any, dmu: Any, radius: Any, trend: Any, damped: bool, i: Any
) -> Any:
    """Return the next l, g1, g2, `radius` and `trend`.

    The trust radius `radius` scales the limit on the step length, and `trend` is the previous step of ln g1. With
    `damped`, `radius` shrinks when that step changes sign, and otherwise grows back towards 1.
    """
    # The steps of ln b, ln g1 and ln g2.
    step_b = probed[MOVES, i] - dlam * probed[MOVES + 1, i] - dmu * probed[MOVES + 2, i]
    step_1 = probed[MOVES + 3, i] - dlam * probed[MOVES + 4, i] - dmu * probed[MOVES + 5, i]
    step_2 = probed[MOVES + 6, i] - dlam * probed[MOVES + 7, i] - dmu * probed[MOVES + 8, i]
    if damped:
        radius = np.minimum(choose(step_1 * trend < 0.0, 0.4, 1.3) * radius, 1.0)
        trend = step_1
    low, high = -3.0 * radius, 2.0 * radius  # limits on the step of each logarithm
    log_snr = point[0, i] * np.exp(-probed[SIGMA, i] * np.minimum(np.maximum(step_b, low), high) / point[0, i])
    log_snr = np.minimum(np.maximum(log_snr, rows[L_LEAST, i]), rows[L_MOST, i])
    g1 = np.minimum(point[1, i] * np.exp(np.minimum(np.maximum(step_1, low), high)), rows[G_STAR, i])
    g2 = np.minimum(point[2, i] * np.exp(np.minimum(np.maximum(step_2, low), high)), rows[G_STAR, i])
    slow = np.minimum(g1, g2) < rows[LEAST_CLOCK, i]
    if any_true(slow):  # clamp to the minimum frequency, with the split that minimises delay
        root_1, root_2 = np.sqrt(rows[ETA_S, i]), np.sqrt(rows[ETA_B, i])
        scale = rows[LEAST_CLOCK, i] / np.minimum(root_1, root_2)
        g1, g2 = choose(slow, scale * root_1, g1), choose(slow, scale * root_2, g2)
    return log_snr, g1, g2, radius, trend


# The routines on whole NumPy arrays. A group's columns are adjacent, and `start` holds the first column of each group.


def _probe(rows: Floats, w_t: float, point: Floats, lam: Floats, mu: Floats) -> Floats:
    return np.array(_probe_pair(rows, w_t, point, lam, mu, _ALL))


def _balance(probed: Floats, start: Ints, budgets: Floats, slack: Bools, prices: Floats) -> Floats:
    sums = np.add.reduceat(probed[SUMS], start, axis=1)
    residual = np.maximum.reduceat(probed[RESIDUAL], start)
    return np.array(_balance_group(sums, residual, budgets, slack, prices))


def _advance(
    rows: Floats, probed: Floats, point: Floats, dlam: Floats, dmu: Floats, radius: Floats, trend: Floats, damped: bool
) -> None:
    point[0], point[1], point[2], radius[:], trend[:] = _advance_pair(
        rows, probed, point, dlam, dmu, radius, trend, damped, _ALL
    )


# The same routines as loops, for numba to compile.


def _probe_each(rows: Floats, w_t: float, point: Floats, lam: Floats, mu: Floats) -> Floats:
    probed = np.empty((ROWS, point.shape[1]))
    for i in range(point.shape[1]):
        column = _probe_pair(rows, w_t, point, lam[i], mu[i], i)
        for row in range(ROWS):
            probed[row, i] = column[row]
    return probed


def _balance_each(probed: Floats, start: Ints, budgets: Floats, slack: Bools, prices: Floats) -> Floats:
    balanced = np.empty((3, len(start)))
    sums = np.empty(7)  # the rows SUMS
    for k in range(len(start)):
        sums[:] = 0.0
        residual = 0.0
        for i in range(start[k], start[k + 1] if k + 1 < len(start) else probed.shape[1]):
            residual = np.maximum(residual, probed[RESIDUAL, i])
            for row in range(7):
                sums[row] += probed[row, i]
        balanced[0, k], balanced[1, k], balanced[2, k] = _balance_group(
            sums, residual, budgets[:, k], slack[k], prices[:, k]
        )
    return balanced


def _advance_each(
    rows: Floats, probed: Floats, point: Floats, dlam: Floats, dmu: Floats, radius: Floats, trend: Floats, damped: bool
) -> None:
    for i in range(point.shape[1]):
        point[0, i], point[1, i], point[2, i], radius[i], trend[i] = _advance_pair(
            rows, probed, point, dlam[i], dmu[i], radius[i], trend[i], damped, i
        )


ARRAYS = Kernels(_probe, _balance, _advance)


@functools.cache
def loops() -> Kernels:
    """Return the routines compiled by numba, or the NumPy routines if numba is not installed."""
    from edgora.allocator.compiled import COMPILED, compiled  # imports numba

    if not COMPILED:
        return ARRAYS
    from numba.extending import overload, register_jitable

    # Numba calls the outer functions with types, and compiles the inner ones.
    overload(any_true)(lambda condition: lambda condition: condition)  # noqa: ARG005
    overload(choose)(lambda condition, one, other: lambda condition, one, other: one if condition else other)  # noqa: ARG005
    for formula in (pairs.e_and_k, transmission_cost, _probe_pair, _balance_group, _advance_pair):
        register_jitable(error_model="numpy")(formula)  # no check for division by zero
    return Kernels(compiled(_probe_each), compiled(_balance_each), compiled(_advance_each))


def newton_routines(all_pairs: Pairs) -> Kernels:
    return loops() if all_pairs.compiled else ARRAYS
