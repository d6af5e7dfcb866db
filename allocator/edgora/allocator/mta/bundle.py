"""A proximal bundle method that minimises a Lagrangian bound (Lemaréchal 1975; Kiwiel 1990).

For task multipliers u >= 0, the bound is L(u) = sum_j u_j + sum_g h_g(u). Here h_g(u) is the largest profit that group
g can make at u with a task set that fits it. (In `lagrange`, each group is one server.) The profit of each known set S,
with value V_S, is a cutting plane below h_g:

    V_S - sum of u_j over the tasks j of S

The model of h_g is the maximum of its cutting planes and 0. The stability centre holds the best multipliers so far.
Each step evaluates L at the minimiser of

    sum_j u_j + sum_g model_g(u) + |u - centre|^2 / (2 step_size)

If L decreases, the centre moves there. Either way, the sets chosen in the evaluation become new cutting planes. The
method needs about twenty evaluations; the subgradient method needs hundreds and stalls above the minimum.

The step is computed from the dual of this subproblem, whose variables are the shares: the coefficients of a convex
combination of each group's sets. Near the minimum of L, the shares solve the Dantzig-Wolfe master LP, and
`lagrange.dive` rounds them to a plan.

The caller evaluates L itself, in a loop:

    propose_multipliers(models, u)
    dual_value, taken, worth = ...  # L(u), the task set that each group takes, and the values of these sets
    converged = update_models(models, dual_value, taken, worth, u)
"""

import copy
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.compiled import compiled
from edgora.allocator.formats.arrays import Bools, Floats, Ints

_MAX_SETS = 32
"""Maximum number of sets per group, including the empty set.

When a model is full, a new set replaces the least recently chosen set whose share is zero.
"""
_MAX_PASSES = 10
"""Maximum number of passes over all groups when computing one step."""
_MAX_MOVES = 3
"""Maximum number of share transfers between two sets, per group and pass."""
_STEP_TOLERANCE = 0.1
"""Accuracy to which a step's subproblem is solved, as a fraction of the previous step's predicted decrease."""
_PREDICTION_CAP = 0.01
"""Cap on the predicted decrease used with _STEP_TOLERANCE, as a fraction of the bound. The first step uses the cap."""
_GOOD_STEP = 0.5
"""A step is good if L falls by more than this fraction of the predicted decrease."""
_STEP_GROWTH = 1.7
"""Factor on the step size after a good step."""
_STEP_SHRINK = 0.6
"""Factor on the step size after a step that is not good, in two cases.

Either the step found no new set, or L rose by more than the predicted decrease.
"""
_CONVERGED = 1e-9
"""The method has converged when the predicted decrease is at most this fraction of the bound."""
_BOUND, _STEP_SIZE, _PREDICTED, _GROWING, _EVALUATIONS, _MODEL_VALUE = range(6)
"""Indices into `BundleModels.state`.

_BOUND         the lowest L so far
_STEP_SIZE     the step size
_PREDICTED     the decrease of L that the models predicted for the last step
_GROWING       1 if the step size grew after the last step, else 0
_EVALUATIONS   the number of evaluations so far
_MODEL_VALUE   the predicted value of L at the proposed multipliers
"""


class BundleModels(NamedTuple):
    """The cutting-plane models of all groups, and the method's state. A named tuple, so that numba functions accept it.

    In the shapes, g counts groups, k sets per group, t tasks per set, and c all tasks.
    """

    sets: Ints
    """Tasks of each set (g,k,t); the first set of each group is the empty one."""
    size: Ints
    """Number of tasks in each set (g,k)."""
    worth: Floats
    """Value V_S of each set (g,k)."""
    share: Floats
    """Coefficient of each set in its group's convex combination (g,k)."""
    last_chosen: Ints
    """Number of the last evaluation that chose each set (g,k)."""
    set_count: Ints
    """Number of sets stored for each group (g,)."""
    centre: Floats
    """The stability centre: the multipliers with the lowest L so far (c,)."""
    state: Floats
    """The scalars, indexed by _BOUND, _STEP_SIZE and so on. An array, so that numba functions can update it."""


class Bundle:
    """One run of the bundle method."""

    def __init__(self, groups: int, max_set_size: int, centre: Floats, step_size: float) -> None:
        """Start at the multipliers `centre`.

        `max_set_size` is the maximum number of tasks in a set. The initial `step_size` should estimate how far the
        multipliers are from their optimal values.
        """
        shape = (groups, _MAX_SETS)
        share = np.zeros(shape)
        share[:, 0] = 1.0  # each group starts with the empty set
        self.models = BundleModels(
            sets=np.zeros((*shape, max_set_size), dtype=np.int64),
            size=np.zeros(shape, dtype=np.int64),
            worth=np.zeros(shape),
            share=share,
            last_chosen=np.zeros(shape, dtype=np.int64),
            set_count=np.ones(groups, dtype=np.int64),
            centre=centre,
            state=np.array([np.inf, max(step_size, 1e-300), np.inf, 1.0, 0.0, 0.0]),  # _BOUND, _STEP_SIZE, ...
        )

    @property
    def bound(self) -> float:
        """The lowest L so far; infinite before the first evaluation."""
        return float(self.models.state[_BOUND])

    @bound.setter
    def bound(self, bound: float) -> None:
        self.models.state[_BOUND] = bound

    @property
    def evaluations(self) -> int:
        return int(self.models.state[_EVALUATIONS])

    def settled(self, fall: float) -> bool:
        """Whether the last step predicted a decrease of at most `fall`, and the step size has stopped growing."""
        return bool(self.models.state[_PREDICTED] <= fall and not self.models.state[_GROWING])

    def copy(self) -> "Bundle":
        other = copy.copy(self)
        other.models = BundleModels._make(array.copy() for array in self.models)
        return other

    def forget(self, out: Bools) -> None:
        """Drop every set that contains a task that `out` (g,c) rules out for its group, and renormalise the shares."""
        _drop_sets(self.models, out)

    def held(self) -> Floats:
        """Return the fractional assignment of tasks to groups that the shares imply (g,c)."""
        held = np.zeros((len(self.models.set_count), len(self.models.centre)))
        _add_assignments(self.models, held)
        return np.minimum(held, 1.0)  # rounding can push a sum of shares above 1


@compiled
def update_models(models: BundleModels, dual_value: float, taken: Bools, worth: Floats, u: Floats) -> Any:
    """Update the models, the centre and the step size after an evaluation. Return whether the method has converged.

    `dual_value` is L(u), `taken` (g,c) marks the set that each group chose, and `worth` (g,) holds the sets' values.
    """
    state = models.state
    state[_EVALUATIONS] += 1.0
    any_new = _add_sets(models, taken, worth)
    if state[_BOUND] == np.inf:  # the first evaluation
        state[_BOUND] = dual_value
        return False
    decrease = state[_BOUND] - dual_value
    predicted = state[_BOUND] - state[_MODEL_VALUE]
    state[_PREDICTED] = max(0.0, predicted)
    if decrease > 0.0:
        state[_BOUND] = dual_value
        models.centre[:] = u
    state[_GROWING] = decrease > _GOOD_STEP * predicted
    if state[_GROWING]:
        state[_STEP_SIZE] *= _STEP_GROWTH
    elif -decrease > predicted or not any_new:  # no new set means an inexact step; shorter steps are more accurate
        state[_STEP_SIZE] *= _STEP_SHRINK
    return predicted <= _CONVERGED * state[_BOUND]


@compiled
def _add_sets(models: BundleModels, taken: Bools, worth: Floats) -> Any:
    """Add the chosen sets to their groups' models. Return whether any set was new."""
    evaluation = int(models.state[_EVALUATIONS])
    share = models.share
    tasks = np.empty(models.sets.shape[2], np.int64)
    any_new = False
    for g in range(len(models.set_count)):
        count = 0
        for j in range(taken.shape[1]):
            if taken[g, j]:
                tasks[count] = j
                count += 1
        index = _find_set(models, g, tasks[:count])
        if index >= 0:
            models.last_chosen[g, index] = evaluation
            continue
        any_new = True
        index = models.set_count[g]
        if index < share.shape[1]:
            models.set_count[g] += 1
        else:  # the model is full: evict the least recently chosen set with zero share
            index = -1
            for k in range(1, share.shape[1]):
                if share[g, k] == 0.0 and (index < 0 or models.last_chosen[g, k] < models.last_chosen[g, index]):
                    index = k
        if index >= 0:
            models.sets[g, index, :count] = tasks[:count]
            models.size[g, index], models.worth[g, index] = count, worth[g]
            share[g, index] = 0.0
            models.last_chosen[g, index] = evaluation
    return any_new


@compiled
def _find_set(models: BundleModels, g: int, tasks: Ints) -> Any:
    """Return the index of the set `tasks` in the model of group g, or -1."""
    for k in range(models.set_count[g]):
        if models.size[g, k] == len(tasks):
            same = True
            for t in range(len(tasks)):
                if models.sets[g, k, t] != tasks[t]:
                    same = False
                    break
            if same:
                return k
    return -1


@compiled
def _drop_sets(models: BundleModels, eliminated: Bools) -> None:
    sets, size, worth, share, last_chosen = models.sets, models.size, models.worth, models.share, models.last_chosen
    for g in range(len(models.set_count)):
        kept = 1
        total_share = share[g, 0]
        for k in range(1, models.set_count[g]):
            intact = True
            for t in range(size[g, k]):
                if eliminated[g, sets[g, k, t]]:
                    intact = False
            if not intact:
                continue
            sets[g, kept] = sets[g, k]
            size[g, kept], worth[g, kept] = size[g, k], worth[g, k]
            share[g, kept], last_chosen[g, kept] = share[g, k], last_chosen[g, k]
            total_share += share[g, kept]
            kept += 1
        share[g, kept : models.set_count[g]] = 0.0
        models.set_count[g] = kept
        if total_share > 0.0:
            for k in range(kept):
                share[g, k] /= total_share
        else:
            share[g, 0] = 1.0


@compiled
def propose_multipliers(models: BundleModels, u: Floats) -> None:
    """Solve the step's subproblem: update the shares, and write the next multipliers to evaluate into `u`.

    For given shares, the optimal u is max(0, centre - step_size (1 - assigned)), where `assigned` is each task's
    fractional assignment summed over all groups. So only the shares are optimized. Group by group, share moves from the
    set with the lowest profit at u to the set with the highest.
    """
    sets, size, worth, share = models.sets, models.size, models.worth, models.share
    set_count = models.set_count
    state = models.state
    if state[_BOUND] == np.inf:  # the first evaluation
        u[:] = models.centre
        return
    tolerance = _STEP_TOLERANCE * min(state[_PREDICTED], _PREDICTION_CAP * state[_BOUND]) / max(1, len(set_count))
    assigned = np.zeros(len(u))
    delta = np.zeros(len(u), np.int64)
    for g in range(len(set_count)):
        for k in range(set_count[g]):
            if share[g, k] > 0.0:
                for t in range(size[g, k]):
                    assigned[sets[g, k, t]] += share[g, k]
    for j in range(len(u)):
        u[j] = max(0.0, models.centre[j] - state[_STEP_SIZE] * (1.0 - assigned[j]))
    for _ in range(_MAX_PASSES):
        max_spread = 0.0
        for g in range(len(set_count)):
            for _move in range(_MAX_MOVES):
                best, best_profit, worst, worst_profit = 0, -np.inf, 0, np.inf
                for k in range(set_count[g]):
                    profit = worth[g, k]
                    for t in range(size[g, k]):
                        profit -= u[sets[g, k, t]]
                    if profit > best_profit:
                        best, best_profit = k, profit
                    if share[g, k] > 0.0 and profit < worst_profit:
                        worst, worst_profit = k, profit
                max_spread = max(max_spread, best_profit - worst_profit)
                if best_profit - worst_profit <= tolerance:
                    break
                _move_share(models, g, best, worst, best_profit - worst_profit, u, assigned, delta)
        if max_spread <= tolerance:
            break
    # Predict L from the shares. Inexact shares underestimate the models, so they overstate the predicted decrease.
    state[_MODEL_VALUE] = 0.0
    for j in range(len(u)):
        state[_MODEL_VALUE] += u[j] * (1.0 - assigned[j])
    for g in range(len(set_count)):
        for k in range(set_count[g]):
            state[_MODEL_VALUE] += share[g, k] * worth[g, k]


@compiled
def _move_share(
    models: BundleModels, g: int, best: int, worst: int, gain: float, u: Floats, assigned: Floats, delta: Ints
) -> None:
    """Move share from set `worst` to set `best` of group g, by a line search, and update `u` and `assigned`.

    `gain` is the profit difference of the two sets. `delta` is scratch space that is all zero before and after.
    """
    sets = models.sets[g]
    size = models.size[g]
    share = models.share[g]
    step_size = models.state[_STEP_SIZE]
    distance = 0  # the number of tasks that are in exactly one of the two sets
    for t in range(size[best]):
        delta[sets[best, t]] = 1
    for t in range(size[worst]):
        j = sets[worst, t]
        delta[j] -= 1
        distance += delta[j] != 0
    for t in range(size[best]):
        distance += delta[sets[best, t]] != 0
    # Moving one unit of share lowers the profit difference by up to step_size * distance. It must not turn negative.
    moved = share[worst]
    if gain < step_size * distance * moved:
        moved = gain / (step_size * distance)
        share[worst] -= moved
    else:
        share[worst] = 0.0
    share[best] += moved
    for k in (best, worst):
        for t in range(size[k]):
            j = sets[k, t]
            if delta[j] != 0:
                assigned[j] += moved * delta[j]
                u[j] = max(0.0, models.centre[j] - step_size * (1.0 - assigned[j]))
                delta[j] = 0


@compiled
def _add_assignments(models: BundleModels, assigned: Floats) -> None:
    for g in range(len(models.set_count)):
        for k in range(models.set_count[g]):
            for t in range(models.size[g, k]):
                assigned[g, models.sets[g, k, t]] += models.share[g, k]
