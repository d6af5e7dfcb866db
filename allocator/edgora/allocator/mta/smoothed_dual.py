"""The least point of the dual of mta.md 4, found on a smooth function that comes ever closer to it.

For prices nu >= 0 per unit of weight,

    L(nu) = sum_i nu_i room_i + sum_j max(0, max_i (W_ij - nu_i w_ij))

is at least what any plan is worth. L is convex and piecewise linear. With every max replaced by T log sum exp(. / T) it
is smooth, and projected Newton steps find its least point. Lowering the temperature T geometrically finds that of L.
"""

import math
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.arrays import Floats, Ints
from edgora.allocator.compiled import compiled
from edgora.allocator.mta.core_problem import CoreProblem
from edgora.allocator.solvers import Search

__all__ = ["COLD", "HOT", "dual", "least", "scale_of"]

HOT, COLD = 0.1, 2e-5
"""First and last temperature, as shares of the mean of tasks' best values. HOT is for prices that are a guess."""
_COOLING = 0.4
"""Each temperature as a share of the last one."""
_STEPS, _MOST_STEPS = 2, 6
"""Newton steps at a temperature; and at most, while some price has still far to go."""
_NEAR = 1e-3
"""A step is left out if it would lower the function by less than this share of temperature times tasks."""
_REACH = 8.0
"""A step changes no price by more than so many temperatures per usual weight: the quadratic model holds no further."""
_STRIDE = 4.0
"""A price that reached this limit, and would go on in the same direction, may go so many times as far the next time."""
_SHORTENED, _SHORTEST = 0.4, 1e-3
"""A step that brings too little is shortened by _SHORTENED, until it is below _SHORTEST of its length."""
_FAINT = -20.0
"""A server this many temperatures below a task's best has no share in it."""
_SLIGHT = 2e-3
"""Shares below this are left out of the Hessian off its diagonal, where they enter squared."""
_MANY = 0.2
"""If more than this part of all servers has a share in a task, whole rows of the Hessian are quicker than single entries."""


class _Point(NamedTuple):
    """What the smoothed dual looks like at some prices.

    The servers that count for task j are server[j, : listed[j]].
    """

    top: Floats
    """The most that the task earns on a server, at least 0 (c,)."""
    listed: Ints
    server: Ints
    share: Floats
    """exp of how far each is below the top, in temperatures (c,n)."""
    mass: Floats
    """Their sum, and that of earning nothing (c,)."""


def scale_of(core: CoreProblem) -> float:
    """Mean of tasks' best values: the unit of temperatures."""
    return float(core.value.max(axis=0).mean())


def dual(core: CoreProblem, nu: Floats) -> float:
    """L(nu) over the core's tasks."""
    best = (core.value - nu[:, None] * core.weight).max(axis=0, initial=0.0)
    return math.fsum(best) + math.fsum(nu * core.room)


def least(core: CoreProblem, nu: Floats, hot: float = HOT, search: Search | None = None, cold: float = COLD) -> Floats:
    """The prices with the least L that were seen between these temperatures, from nu on."""
    n, tasks = core.value.shape
    scale, usual = scale_of(core), float(core.weight.mean())
    point = _Point(
        np.empty(tasks),
        np.empty(tasks, dtype=np.int64),
        np.empty((tasks, n), dtype=np.int64),
        np.empty((tasks, n)),
        np.empty(tasks),
    )
    gradient, hessian, step = np.empty(n), np.empty((n, n)), np.empty(n)
    best = np.zeros(n)
    lowest = float(_true(core, best, point.top))

    def smoothed(at: Floats) -> float:
        nonlocal best, lowest
        true, value = _smoothed(core, at, temperature, point)
        if true < lowest:
            best, lowest = at, true
        return float(value)

    temperature = hot * scale
    while temperature >= min(hot, cold) * scale:
        value, reach = smoothed(nu), np.full(n, _REACH * temperature / usual)
        _derive(core, temperature, point, gradient, hessian)
        for taken in range(_MOST_STEPS):
            if search is not None and search.over():
                return best
            slope = float(_newton(gradient, hessian, nu, reach, step))
            if slope > -_NEAR * temperature * tasks:
                break
            length = 1.0
            while length > _SHORTEST:
                tried = np.maximum(nu + length * step, 0.0)
                reached = smoothed(tried)
                if reached < value + 0.1 * length * slope:
                    break
                length *= _SHORTENED
            else:
                break
            nu, value = tried, reached
            _derive(core, temperature, point, gradient, hessian)
            onward = (np.abs(step) >= reach) & (gradient * step < 0.0)
            if taken >= _STEPS - 1 and not onward.any():
                break
            reach = np.where(onward, _STRIDE * reach, _REACH * temperature / usual)
        temperature *= _COOLING
    return best


@compiled
def _true(core: CoreProblem, nu: Floats, top: Floats) -> Any:
    """L(nu); top becomes each task's greatest earning."""
    top[:] = 0.0
    total = 0.0
    for i in range(len(nu)):
        price, value, weight = nu[i], core.value[i], core.weight[i % len(core.weight)]
        for j in range(len(top)):
            top[j] = max(top[j], value[j] - price * weight[j])
        total += price * core.room[i]
    for j in range(len(top)):
        total += top[j]
    return total


@compiled
def _smoothed(core: CoreProblem, nu: Floats, temperature: float, point: _Point) -> Any:
    """L(nu) and the smoothed dual; fills the point.

    Of a task's servers only those within _FAINT temperatures of its best count, often a few of many.
    """
    top, listed, server, share, mass = point
    true = _true(core, nu, top)
    total = true
    listed[:] = 0
    for i in range(len(nu)):
        price, value, weight = nu[i], core.value[i], core.weight[i % len(core.weight)]
        for j in range(len(top)):
            below = value[j] - price * weight[j] - top[j]
            if below > _FAINT * temperature:
                server[j, listed[j]] = i
                share[j, listed[j]] = math.exp(below / temperature)
                listed[j] += 1
    for j in range(len(top)):
        mass[j] = math.exp(-top[j] / temperature)
        for k in range(listed[j]):
            mass[j] += share[j, k]
        total += temperature * math.log(mass[j])
    return true, total


@compiled
def _subtract(row: Floats, times: float, other: Floats) -> None:
    """Subtract a multiple of the other row. Indices from 0 let the compiler use vector instructions."""
    for t in range(len(row)):
        row[t] -= times * other[t]


@compiled
def _derive(core: CoreProblem, temperature: float, point: _Point, gradient: Floats, hessian: Floats) -> None:
    """The smoothed dual's gradient, and the upper half of its Hessian in nu.

    It overwrites the lists of the point, so it is called once for each point.
    """
    _, listed, server, share, mass = point
    n = len(gradient)
    gradient[:] = core.room
    hessian[:] = 0.0
    for j in range(len(mass)):
        servers, shares, kept = server[j], share[j], 0
        for k in range(listed[j]):
            i = servers[k]
            weight = core.weight[i if len(core.weight) > 1 else 0, j]
            part = shares[k] / mass[j]
            gradient[i] -= part * weight
            hessian[i, i] += part * (1.0 - part) * weight * weight
            if part > _SLIGHT:
                servers[kept], shares[kept] = i, part * weight
                kept += 1
        if kept > _MANY * n:
            dense = np.zeros(n)
            dense[servers[:kept]] = shares[:kept]
            for i in servers[:kept]:
                _subtract(hessian[i, i + 1 :], dense[i], dense[i + 1 :])
        else:
            for k in range(kept):
                row, part = hessian[servers[k]], shares[k]
                for k2 in range(k + 1, kept):
                    row[servers[k2]] -= part * shares[k2]
    hessian /= temperature


@compiled
def _newton(gradient: Floats, hessian: Floats, nu: Floats, reach: Floats, step: Floats) -> Any:
    """The Newton step by Cholesky (upper half, in place), cut to `reach`; returns the slope along it.

    Prices at 0 that would fall stay where they are.
    """
    n = len(nu)
    ridge = 0.0
    for i in range(n):
        ridge = max(ridge, hessian[i, i])
    ridge = 1e-6 * ridge + 1e-300
    for i in range(n):
        step[i] = -gradient[i]
        if nu[i] <= 0.0 and gradient[i] > 0.0:
            step[i] = 0.0
            hessian[:i, i] = 0.0
            hessian[i, i:] = 0.0
            hessian[i, i] = 1.0
        else:
            hessian[i, i] += ridge
    for k in range(n):
        pivot = hessian[k]
        root = math.sqrt(max(pivot[k], ridge))
        pivot[k] = root
        for t in range(k + 1, n):
            pivot[t] /= root
        step[k] /= root
        _subtract(step[k + 1 :], step[k], pivot[k + 1 :])
        for i in range(k + 1, n):
            if pivot[i] != 0.0:
                _subtract(hessian[i, i:], pivot[i], pivot[i:])
    for i in range(n - 1, -1, -1):
        row = hessian[i]
        total = step[i]
        for t in range(i + 1, n):
            total -= row[t] * step[t]
        step[i] = total / row[i]
    slope = 0.0
    for i in range(n):
        step[i] = min(max(step[i], -reach[i]), reach[i])
        slope += step[i] * gradient[i]
    return slope
