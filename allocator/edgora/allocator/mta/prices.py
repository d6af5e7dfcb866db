"""Server prices of a whole table, the bound that they prove, and the core problem that they leave (mta.md 4).

A table of up to _WHOLE_PAIRS pairs is priced as it is (`smoothed_dual`). Of a larger one,

1. a sample of the tasks that are worth most per unit of weight is priced first;
2. servers that hardly any task of the sample suits are priced one by one over the whole table;
3. every task that earns something at these prices, or nearly, is core, and a few cold steps on it are enough for a
   first plan;
4. the other tasks are looked at again at the new prices: those that would earn something join the core, which is priced
   anew.

What remains outside earns nothing, or is added to the bound. So the bound is one for the whole table, and memory beyond
the table's own grows with servers times core. The table is gone through server by server, because a row stays in the
processor's cache.
"""

import math
from dataclasses import dataclass

import numpy as np

from edgora.allocator.arrays import Floats, Ints
from edgora.allocator.mta.core_problem import CoreProblem, core_of, reachable
from edgora.allocator.mta.smoothed_dual import COLD, HOT, dual, least, scale_of
from edgora.allocator.solvers import Search
from edgora.allocator.table import Table

__all__ = ["COLD", "TEPID", "Priced", "colder", "dual", "least", "priced"]

_WHOLE_PAIRS = 500_000
"""Up to here all tasks are core."""
_FILL, _SAMPLE = 1.35, 200
"""A sample is drawn from the best tasks, as many as fill _FILL times all room. It has _SAMPLE tasks, or one for each
server if these are more."""
_SUITED, _FEW = 3.0, 4.0
"""A sample says enough about a server if the tasks that suit it fill _SUITED times its room and _FEW tasks more."""
_SLACK = 1e-3
"""Tasks that lose no more than this at the prices are core, as a share of the mean of tasks' best values."""
_NEGLIGIBLE = 1e-5
"""Tasks outside the core must join it if together they earn more than this share of the bound."""
TEPID, _WARM = 4e-3, 1e-3
"""First temperature of the whole core after a sample, and of a core that has grown."""
_SAFE = 1e-12
"""The bound is widened by this share: more than the rounding of its sums."""

Core = CoreProblem  # released name


@dataclass(frozen=True, eq=False)
class Priced:
    core: CoreProblem
    nu: Floats
    bound: float
    """L(nu) of the whole table."""
    sampled: bool
    """Whether the prices come from a sample, and a few cold steps."""
    outside: Floats
    """What each task of the table outside the core would earn at the prices, at most 0 but for trifles; -inf inside."""


def priced(table: Table, search: Search | None = None, cold: float = COLD) -> Priced:
    """Prices that make the bound nearly least, and the core that they leave; a search that is over ends it early.

    cold: where to stop cooling in a table that is priced whole.
    """
    room, density = reachable(table), _densities(table)
    useful = np.flatnonzero(density > 0.0)
    if table.n * len(useful) <= _WHOLE_PAIRS:
        core = core_of(table, useful, room)
        if not len(useful):
            return Priced(core, np.zeros(table.n), 0.0, False, np.full(table.m, -np.inf))
        nu = least(core, _half_worth(core), HOT, search, cold)
        return Priced(core, nu, dual(core, nu) * (1.0 + _SAFE), False, np.full(table.m, -np.inf))
    sampled, stride = _sample(table, density, room)
    sample = core_of(table, sampled, room / stride)
    nu = _unsuited(table, sample, least(sample, _half_worth(sample), HOT, search), room)
    inside = _earnings(table, nu) > -_SLACK * scale_of(sample)
    core = core_of(table, np.flatnonzero(inside & (density > 0.0)), room)
    return _closed(table, core, least(core, nu, COLD, search), True, search)


def colder(table: Table, found: Priced, hot: float, cold: float, search: Search | None = None) -> Priced:
    """The same, cooled further between these temperatures."""
    return _closed(table, found.core, least(found.core, found.nu, hot, search, cold), False, search)


def _closed(table: Table, core: CoreProblem, nu: Floats, sampled: bool, search: Search | None) -> Priced:
    """Prices and core once nothing outside would earn, beyond trifles, that the core does not hold."""
    while True:
        outside = _earnings(table, nu)
        outside[core.tasks] = -np.inf
        joining = np.maximum(outside, 0.0)
        bound = dual(core, nu) + math.fsum(joining)
        if joining.sum() <= _NEGLIGIBLE * bound or (search is not None and search.over()):
            return Priced(core, nu, bound * (1.0 + _SAFE), sampled, outside)
        inside = outside > -_SLACK * scale_of(core)
        inside[core.tasks] = True
        core = core_of(table, np.flatnonzero(inside), core.room)
        nu = least(core, nu, _WARM, search)


def _densities(table: Table) -> Floats:
    """What each task is worth per unit of weight on its best server; 0: no use to anyone (m,)."""
    density, row = np.zeros(table.m), np.empty(table.m)
    for i in range(table.n):
        np.multiply(table.value[i], table.feasible[i], out=row)
        if not table.shared_weight:
            row /= np.maximum(table.weight[i], 1e-300)
        np.maximum(density, row, out=density)
    return density / np.maximum(table.weight, 1e-300) if table.shared_weight else density


def _earnings(table: Table, nu: Floats) -> Floats:
    """What each task would earn on its best server at the prices, negative where it would lose (m,)."""
    earns, weights = np.full(table.m, -np.inf), table.weights()
    for value, weight, feasible, price in zip(table.value, weights, table.feasible, nu, strict=True):
        row = value - price * weight
        np.copyto(earns, row, where=feasible & (row > earns))
    return earns


def _sample(table: Table, density: Floats, room: Floats) -> tuple[Ints, int]:
    """Of the tasks that are worth most per unit and fill _FILL times all room, every so many-th, and this stride."""
    order = np.flatnonzero(density > 0.0)
    order = order[np.argsort(-density[order], kind="stable")]
    lightest = table.weight if table.shared_weight else table.weight.min(axis=0)
    filled = np.cumsum(lightest[order].astype(np.float64))
    count = min(len(order), int(np.searchsorted(filled, _FILL * float(room.sum()))) + 1)
    stride = max(1, count // max(_SAMPLE, table.n))
    return np.sort(order[:count][stride // 2 :: stride]), stride


def _unsuited(table: Table, sample: CoreProblem, nu: Floats, room: Floats) -> Floats:
    """The prices, with better ones for servers that hardly any task of the sample suits: it says nothing about them.

    Each is priced in turn at what its marginal task gains there over what it would earn elsewhere.
    """
    suits = np.where(np.isfinite(sample.value), sample.weight, 0.0).sum(axis=1)
    little = _SUITED * (sample.room + _FEW * sample.weight.mean())
    servers = np.flatnonzero((suits < little) & (room > 0.0))
    if not len(servers):
        return nu
    nu = nu.copy()
    nu[servers] = 1e300  # nothing earns there
    elsewhere = np.maximum(_earnings(table, nu), 0.0)
    for i in servers[np.argsort(-table.value[servers].max(axis=1), kind="stable")].tolist():
        weight = table.weights()[i]
        tasks = np.flatnonzero(table.feasible[i] & (table.value[i] > elsewhere))
        gain = (table.value[i, tasks] - elsewhere[tasks]) / weight[tasks]
        order = np.argsort(-gain, kind="stable")
        marginal = int(np.searchsorted(np.cumsum(weight[tasks[order]]), room[i], side="right"))
        nu[i] = gain[order[marginal]] if marginal < len(order) else 0.0
        elsewhere[tasks] = np.maximum(elsewhere[tasks], table.value[i, tasks] - nu[i] * weight[tasks])
    return nu


def _half_worth(core: CoreProblem) -> Floats:
    """Half the mean worth of a unit of weight on each server: the usual guess."""
    useful = np.isfinite(core.value)
    weight = np.where(useful, core.weight, 0.0).sum(axis=1)
    half: Floats = 0.5 * np.where(useful, core.value, 0.0).sum(axis=1) / np.maximum(weight, 1e-300)
    return half
