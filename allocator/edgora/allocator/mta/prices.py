"""Dual prices of the server capacities, the upper bound that they give, and the choice of the core problem (mta.md 4).

nu_i is the price of one unit of weight on server i. The reduced profit of a (server, task) pair is its value minus
nu_i times its weight. Array shapes count n servers and m tasks; `room` holds the capacities. The core problem is
the table cut down to the tasks that a good plan may contain; in it, an infeasible pair has the value -inf.

A table with up to _MAX_UNSAMPLED_PAIRS pairs is priced directly (`smoothed_dual`). A larger table takes four steps:

1. Compute prices on a sample of the tasks with the highest value per weight.
2. Price separately, on the whole table, each server that can run too few of the sampled tasks.
3. Form the core problem from the tasks whose best reduced profit is positive or nearly so. Refine the prices on the
   core with a few low-temperature steps, which is enough for a first plan.
4. Add the outside tasks that are profitable at the new prices to the core, reprice, and repeat.

Any positive reduced profit that remains outside the core is added to the bound, so the bound holds for the whole table.
Extra memory grows only with servers times core tasks. Loops read the table one server at a time, because one row fits
in the CPU cache.
"""

import math
from dataclasses import dataclass

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.mta.core_problem import CoreProblem, core_of, tightened_capacities
from edgora.allocator.mta.smoothed_dual import (
    FINAL_TEMPERATURE,
    INITIAL_TEMPERATURE,
    dual,
    mean_best_value,
    minimise_dual,
)
from edgora.allocator.solvers import Search
from edgora.allocator.table import Table

__all__ = ["FINAL_TEMPERATURE", "SAMPLED_TEMPERATURE", "DualPrices", "compute_prices", "minimise_dual", "refine_prices"]

_MAX_UNSAMPLED_PAIRS = 500_000
"""Up to this many pairs, no sample is drawn and every task with a positive value is in the core problem."""
_POOL_FILL = 1.35
"""The sample is drawn from the tasks with the best value per weight, up to this multiple of the total capacity."""
_SAMPLE_SIZE = 200
"""Target number of tasks in the sample. If there are more servers than this, the target is one task per server."""
_MIN_COVERAGE = 3.0
"""A server is priced separately if the sampled tasks that it can run weigh less than this multiple of its capacity.

The capacity is first scaled down to the sample, then padded by _COVERAGE_PADDING.
"""
_COVERAGE_PADDING = 4.0
"""Padding of the capacity in that test, in tasks of mean weight."""
_CORE_SLACK = 1e-3
"""A task is in the core if its best reduced profit is above minus this fraction of the mean best task value."""
_NEGLIGIBLE = 1e-5
"""The core stops growing once the reduced profits outside it add up to at most this fraction of the bound."""
_MARGINAL_TEMPERATURE = 0.01
"""Initial smoothing temperature (see `smoothed_dual`) in `_price_sample`, if the sample exceeds the capacities.

A lower one saves steps, but the prices can then move less far: at 0.004, some tables got first plans 6 % worse.
"""
SAMPLED_TEMPERATURE = 4e-3
"""Initial smoothing temperature for refining prices that came from a sample."""
_REPRICING_TEMPERATURE = 1e-3
"""Initial smoothing temperature for repricing after tasks have joined the core."""
_ROUNDING = 1e-12
"""Relative margin added to the bound. It exceeds the rounding error of the sums."""


@dataclass(frozen=True, eq=False)
class DualPrices:
    """Dual prices `nu` (n,), with their core problem and their bound."""

    core: CoreProblem
    nu: Floats
    bound: float
    """The dual bound of these prices: an upper bound for the whole table."""
    sampled: bool
    """Whether the prices come from a sample and have had only a few refinement steps on the core."""
    outside: Floats
    """Best reduced profit of each task outside the core (m,), normally not above 0; -inf for tasks in the core."""


def compute_prices(table: Table, search: Search | None = None, cold: float = FINAL_TEMPERATURE) -> DualPrices:
    """Compute prices that nearly minimise the dual bound, and their core problem. Stops early if `search` says so.

    `cold` is the final smoothing temperature. It only applies to tables that are priced without a sample.
    """
    room = tightened_capacities(table)
    density = _densities(table)
    useful_tasks = np.flatnonzero(density > 0.0)
    if table.n * len(useful_tasks) <= _MAX_UNSAMPLED_PAIRS:
        core = core_of(table, useful_tasks, room)
        none_outside = np.full(table.m, -np.inf)
        if not len(useful_tasks):
            return DualPrices(core, np.zeros(table.n), 0.0, sampled=False, outside=none_outside)
        nu = minimise_dual(core, _initial_prices(core), INITIAL_TEMPERATURE, search, cold)
        return DualPrices(core, nu, dual(core, nu) * (1.0 + _ROUNDING), sampled=False, outside=none_outside)
    sampled_tasks, stride = _sample(table, density, room)
    sample = core_of(table, sampled_tasks, room / stride)
    nu = _reprice_undersampled(table, sample, _price_sample(sample, search), room)
    in_core = _reduced_profits(table, nu) > -_CORE_SLACK * mean_best_value(sample)
    core = core_of(table, np.flatnonzero(in_core & (density > 0.0)), room)
    # Starting at the final temperature leaves only a few steps (step 3 above).
    return _grow_core(table, core, minimise_dual(core, nu, FINAL_TEMPERATURE, search), search, sampled=True)


def refine_prices(table: Table, found: DualPrices, hot: float, cold: float, search: Search | None = None) -> DualPrices:
    """Refine the prices in `found`, lowering the smoothing temperature from `hot` to `cold`."""
    return _grow_core(table, found.core, minimise_dual(found.core, found.nu, hot, search, cold), search, sampled=False)


def _grow_core(table: Table, core: CoreProblem, nu: Floats, search: Search | None, sampled: bool) -> DualPrices:
    """Add profitable outside tasks to the core and reprice, until the profit left outside is negligible."""
    while True:
        outside = _reduced_profits(table, nu)
        outside[core.tasks] = -np.inf
        profit_outside = np.maximum(outside, 0.0)
        bound = dual(core, nu) + math.fsum(profit_outside)
        if profit_outside.sum() <= _NEGLIGIBLE * bound or (search is not None and search.should_stop()):
            return DualPrices(core, nu, bound * (1.0 + _ROUNDING), sampled, outside)
        in_core = outside > -_CORE_SLACK * mean_best_value(core)
        in_core[core.tasks] = True
        core = core_of(table, np.flatnonzero(in_core), core.room)
        nu = minimise_dual(core, nu, _REPRICING_TEMPERATURE, search)


def _densities(table: Table) -> Floats:
    """Return each task's best value per unit of weight (m,); 0 if no feasible server gives it a positive value."""
    density = np.zeros(table.m)
    row = np.empty(table.m)
    for i in range(table.n):
        np.multiply(table.value[i], table.feasible[i], out=row)
        if not table.shared_weight:
            row /= np.maximum(table.weight[i], 1e-300)
        np.maximum(density, row, out=density)
    return density / np.maximum(table.weight, 1e-300) if table.shared_weight else density


def _reduced_profits(table: Table, nu: Floats) -> Floats:
    """Return each task's best reduced profit over its feasible servers (m,). It can be negative."""
    profits = np.full(table.m, -np.inf)
    weights = table.weights()
    for value, weight, feasible, price in zip(table.value, weights, table.feasible, nu, strict=True):
        row = value - price * weight
        np.copyto(profits, row, where=feasible & (row > profits))
    return profits


def _sample(table: Table, density: Floats, room: Floats) -> tuple[Ints, int]:
    """Sample evenly from the tasks with the best value per weight. Return the sampled tasks and the stride."""
    order = np.flatnonzero(density > 0.0)
    order = order[np.argsort(-density[order], kind="stable")]
    lightest = table.weight if table.shared_weight else table.weight.min(axis=0)
    filled = np.cumsum(lightest[order].astype(np.float64))
    count = min(len(order), int(np.searchsorted(filled, _POOL_FILL * float(room.sum()))) + 1)
    stride = max(1, count // max(_SAMPLE_SIZE, table.n))
    return np.sort(order[:count][stride // 2 :: stride]), stride


def _price_sample(sample: CoreProblem, search: Search | None) -> Floats:
    """Compute prices on the sample.

    Suppose that only 70 % of the sample's weight fits. Each server's price then starts at the value per weight that
    70 % of its feasible tasks exceed. That is close to the optimum, so the slow steps at high temperatures are skipped.
    """
    share = sample.room.sum() / sample.weight.min(axis=0).sum()
    if share >= 1.0:
        return minimise_dual(sample, _initial_prices(sample), INITIAL_TEMPERATURE, search)
    densities = np.sort(sample.value / sample.weight)[:, ::-1]  # descending; infeasible pairs come last
    ranks = (share * np.isfinite(densities).sum(axis=1)).astype(int)
    guess = densities[np.arange(len(ranks)), ranks]
    return minimise_dual(sample, np.maximum(guess, 0.0), _MARGINAL_TEMPERATURE, search)


def _reprice_undersampled(table: Table, sample: CoreProblem, nu: Floats, room: Floats) -> Floats:
    """Return `nu` with new prices for the servers that can run too few sampled tasks to be priced from the sample.

    These servers are priced one at a time, on the whole table. The price is the gain per unit of weight, over the best
    alternative server, of the first task that no longer fits.
    """
    coverage = np.where(np.isfinite(sample.value), sample.weight, 0.0).sum(axis=1)
    needed = _MIN_COVERAGE * (sample.room + _COVERAGE_PADDING * sample.weight.mean())
    servers = np.flatnonzero((coverage < needed) & (room > 0.0))
    if not len(servers):
        return nu
    nu = nu.copy()
    nu[servers] = 1e300  # makes every task unprofitable on these servers
    best_alternative = np.maximum(_reduced_profits(table, nu), 0.0)
    for i in servers[np.argsort(-table.value[servers].max(axis=1), kind="stable")].tolist():
        weight = table.weights()[i]
        tasks = np.flatnonzero(table.feasible[i] & (table.value[i] > best_alternative))
        gain = (table.value[i, tasks] - best_alternative[tasks]) / weight[tasks]
        order = np.argsort(-gain, kind="stable")
        marginal = int(np.searchsorted(np.cumsum(weight[tasks[order]]), room[i], side="right"))
        nu[i] = gain[order[marginal]] if marginal < len(order) else 0.0
        best_alternative[tasks] = np.maximum(best_alternative[tasks], table.value[i, tasks] - nu[i] * weight[tasks])
    return nu


def _initial_prices(core: CoreProblem) -> Floats:
    """Return the initial guess for the prices: half of each server's mean value per unit of weight."""
    useful = np.isfinite(core.value)
    weight = np.where(useful, core.weight, 0.0).sum(axis=1)
    half: Floats = 0.5 * np.where(useful, core.value, 0.0).sum(axis=1) / np.maximum(weight, 1e-300)
    return half
