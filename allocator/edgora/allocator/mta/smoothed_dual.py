"""Minimisation of the dual function of mta.md 4, by log-sum-exp smoothing and Newton's method.

For dual prices nu >= 0 per unit of weight,

    L(nu) = sum_i nu_i room_i + sum_j max(0, max_i (W_ij - nu_i w_ij))

is an upper bound on the value of every plan. Here task j has value W_ij and weight w_ij on server i, whose capacity is
room_i, and W_ij - nu_i w_ij is called the reduced profit. Array shapes count n servers and c tasks. These are the
tasks of `core`: those that a good plan may contain.

L is convex and piecewise linear. Replacing every max by T log sum exp(. / T) makes it smooth, so projected Newton steps
can minimise it. As the smoothing temperature T falls geometrically, the minimiser approaches that of L. Temperature
constants and arguments are fractions of `mean_best_value`.
"""

import math
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.compiled import compiled
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.mta.core_problem import CoreProblem
from edgora.allocator.solvers import Search

INITIAL_TEMPERATURE = 0.1
"""Initial temperature when the starting prices are only a guess, as a fraction of the mean best task value."""
FINAL_TEMPERATURE = 2e-5
"""Default final temperature, in the same unit. A lower one gives more accurate prices and takes more steps."""
_COOLING = 0.4
"""Factor by which the temperature falls from one stage to the next."""
_USUAL_STEPS = 2
"""Usual number of Newton steps per temperature."""
_MAX_STEPS = 6
"""Maximum number of Newton steps per temperature. Extra steps run only while a price hits its step limit."""
_MIN_DECREASE = 1e-3
"""A stage ends when the next step's predicted decrease is below this fraction of temperature * number of tasks."""
_STEP_LIMIT = 8.0
"""Limit on a price's change per step, in units of temperature / mean weight. The quadratic model fails beyond it."""
_STEP_LIMIT_GROWTH = 4.0
"""Factor by which a price's step limit grows if the price hit the limit and the gradient still pushes the same way."""
_ARMIJO_FRACTION = 0.1
"""The line search accepts a step that achieves this fraction of the decrease that the slope predicts."""
_BACKTRACK = 0.4
"""Factor by which the line search shortens a step that does not decrease the function enough."""
_MIN_STEP_LENGTH = 1e-3
"""The line search gives up at this fraction of the full Newton step."""
_MIN_EXPONENT = -20.0
"""Softmax terms with an exponent at or below this are dropped. `_Point.term` gives the exponent."""
_MIN_PROBABILITY = 2e-3
"""Softmax probabilities up to this are left out of the Hessian's off-diagonal entries, which are products of two."""
_DENSE_FRACTION = 0.2
"""If a task's softmax covers more than this fraction of the servers, dense Hessian row updates beat sparse ones."""


class _Point(NamedTuple):
    """The softmax terms of the smoothed dual at one price vector.

    The servers with a non-negligible term for task j are server[j, : term_count[j]].
    """

    best_profit: Floats
    """Each task's best reduced profit, at least 0 (c,)."""
    term_count: Ints
    server: Ints
    term: Floats
    """The term of each listed server: exp((reduced profit - best_profit) / temperature) (c,n)."""
    denominator: Floats
    """Each task's softmax denominator: the sum of its terms, plus the term for rejecting the task (c,)."""


def mean_best_value(core: CoreProblem) -> float:
    """Return the mean over all tasks of the task's best value. Temperatures are given as fractions of it."""
    return float(core.value.max(axis=0).mean())


def dual(core: CoreProblem, nu: Floats) -> float:
    """Return L(nu), summed over the core's tasks only."""
    best = (core.value - nu[:, None] * core.weight).max(axis=0, initial=0.0)
    return math.fsum(best) + math.fsum(nu * core.room)


def minimise_dual(
    core: CoreProblem,
    nu: Floats,
    hot: float = INITIAL_TEMPERATURE,
    search: Search | None = None,
    cold: float = FINAL_TEMPERATURE,
) -> Floats:
    """Minimise L, starting at `nu` and cooling from `hot` to `cold`. Return the prices with the lowest L seen."""
    n, task_count = core.value.shape
    scale = mean_best_value(core)
    mean_weight = float(core.weight.mean())
    point = _Point(
        np.empty(task_count),
        np.empty(task_count, dtype=np.int64),
        np.empty((task_count, n), dtype=np.int64),
        np.empty((task_count, n)),
        np.empty(task_count),
    )
    gradient, hessian, step = np.empty(n), np.empty((n, n)), np.empty(n)
    best_nu = np.zeros(n)
    lowest = float(_unsmoothed(core, best_nu, point.best_profit))

    def smoothed(prices: Floats) -> float:
        """Return the smoothed dual at these prices, and remember them if their unsmoothed L is the lowest."""
        nonlocal best_nu, lowest
        exact, value = _smoothed(core, prices, temperature, point)
        if exact < lowest:
            best_nu, lowest = prices, exact
        return float(value)

    temperature = hot * scale
    while temperature >= min(hot, cold) * scale:
        value = smoothed(nu)
        base_limit = _STEP_LIMIT * temperature / mean_weight
        step_limit = np.full(n, base_limit)
        _derivatives(core, temperature, point, gradient, hessian)
        for steps in range(_MAX_STEPS):
            if search is not None and search.should_stop():
                return best_nu
            slope = float(_newton_step(gradient, hessian, nu, step_limit, step))
            if slope > -_MIN_DECREASE * temperature * task_count:
                break
            length = 1.0
            while length > _MIN_STEP_LENGTH:
                trial = np.maximum(nu + length * step, 0.0)
                trial_value = smoothed(trial)
                if trial_value < value + _ARMIJO_FRACTION * length * slope:
                    break
                length *= _BACKTRACK
            else:  # the line search failed
                break
            nu, value = trial, trial_value
            _derivatives(core, temperature, point, gradient, hessian)
            at_limit = (np.abs(step) >= step_limit) & (gradient * step < 0.0)
            if steps >= _USUAL_STEPS - 1 and not at_limit.any():
                break
            step_limit = np.where(at_limit, _STEP_LIMIT_GROWTH * step_limit, base_limit)
        temperature *= _COOLING
    return best_nu


@compiled
def _unsmoothed(core: CoreProblem, nu: Floats, best_profit: Floats) -> Any:
    """Return the unsmoothed L(nu), and write each task's best reduced profit (at least 0) into `best_profit`."""
    best_profit[:] = 0.0
    total = 0.0
    for i in range(len(nu)):
        price = nu[i]
        value = core.value[i]
        weight = core.weight[i % len(core.weight)]  # there is only one row if all servers have the same weights
        for j in range(len(best_profit)):
            best_profit[j] = max(best_profit[j], value[j] - price * weight[j])
        total += price * core.room[i]
    for j in range(len(best_profit)):
        total += best_profit[j]
    return total


@compiled
def _smoothed(core: CoreProblem, nu: Floats, temperature: float, point: _Point) -> Any:
    """Return L(nu) and the smoothed dual, and write the softmax terms into `point`.

    Only terms with an exponent above _MIN_EXPONENT are kept, which often leaves a few servers per task.
    """
    best_profit, term_count, server, term, denominator = point
    exact = _unsmoothed(core, nu, best_profit)
    total = exact
    term_count[:] = 0
    for i in range(len(nu)):
        price = nu[i]
        value = core.value[i]
        weight = core.weight[i % len(core.weight)]
        for j in range(len(best_profit)):
            shifted_profit = value[j] - price * weight[j] - best_profit[j]
            if shifted_profit > _MIN_EXPONENT * temperature:
                server[j, term_count[j]] = i
                term[j, term_count[j]] = math.exp(shifted_profit / temperature)
                term_count[j] += 1
    for j in range(len(best_profit)):
        denominator[j] = math.exp(-best_profit[j] / temperature)
        for k in range(term_count[j]):
            denominator[j] += term[j, k]
        total += temperature * math.log(denominator[j])
    return exact, total


@compiled
def _subtract(row: Floats, factor: float, other: Floats) -> None:
    """Compute row -= factor * other. Callers pass slices, because numba can vectorise a loop that starts at 0."""
    for t in range(len(row)):
        row[t] -= factor * other[t]


@compiled
def _derivatives(core: CoreProblem, temperature: float, point: _Point, gradient: Floats, hessian: Floats) -> None:
    """Compute the gradient of the smoothed dual and the upper triangle of its Hessian.

    This overwrites the lists in `point`, so call it only once after each `_smoothed`.
    """
    _, term_count, server, term, denominator = point
    n = len(gradient)
    gradient[:] = core.room
    hessian[:] = 0.0
    for j in range(len(denominator)):
        servers = server[j]
        terms = term[j]
        kept = 0
        for k in range(term_count[j]):
            i = servers[k]
            weight = core.weight[i if len(core.weight) > 1 else 0, j]
            probability = terms[k] / denominator[j]
            gradient[i] -= probability * weight
            hessian[i, i] += probability * (1.0 - probability) * weight * weight
            if probability > _MIN_PROBABILITY:
                servers[kept], terms[kept] = i, probability * weight  # the expected load on server i
                kept += 1
        if kept > _DENSE_FRACTION * n:
            dense = np.zeros(n)
            dense[servers[:kept]] = terms[:kept]
            for i in servers[:kept]:
                _subtract(hessian[i, i + 1 :], dense[i], dense[i + 1 :])
        else:
            for k in range(kept):
                row = hessian[servers[k]]
                load = terms[k]
                for k2 in range(k + 1, kept):
                    row[servers[k2]] -= load * terms[k2]
    hessian /= temperature


@compiled
def _newton_step(gradient: Floats, hessian: Floats, nu: Floats, step_limit: Floats, step: Floats) -> Any:
    """Write the Newton step, clipped to `step_limit`, into `step`. Return the directional derivative along the step.

    The Cholesky factorization overwrites the upper triangle of `hessian`. A price at 0 that would fall stays at 0.
    """
    n = len(nu)
    ridge = 0.0
    for i in range(n):
        ridge = max(ridge, hessian[i, i])
    ridge = 1e-6 * ridge + 1e-300  # added to the diagonal, to keep the Hessian positive definite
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
        step[i] = min(max(step[i], -step_limit[i]), step_limit[i])
        slope += step[i] * gradient[i]
    return slope
