"""An upper bound on the value of any schedule of tasks whose arrivals are all known, by a linear program.

Task j is worth v_ij on server i, where it runs without a break for p_ij within its window, and takes the share s_ij of
that server. Time is cut into periods. A column c is a task on a server from some start, and A_kc is the share that it
takes of the capacity k, which is one server in one period:

    maximise sum v_c x_c   subject to   sum_c A_kc x_c <= 1,   sum of x_c over a task's columns <= 1,   x >= 0

A_kc is linear in the start, except where the run begins or ends with a period. So columns with those starts, and with
the first and the last possible one, combine to any other start, and every schedule is a solution.

The solver's optimum holds only within its tolerances, so only its prices y of the capacities are used. For any y >= 0,
by weak duality no solution is worth more than

    sum_k y_k + sum_j max(0, max over j's columns of v_c - sum_k y_k A_kc)
"""

import math

import cvxpy as cp
import numpy as np
from scipy import sparse

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.wire.errors import Refused

_PERIODS_PER_WINDOW = 6
"""For the median task. More periods give a lower bound, and a larger program."""
_MOST_ENTRIES = 20_000_000
_ROUNDING = 1e-9
"""A relative margin, far above the rounding errors of the sums."""


def schedule_bound(value: Floats, duration: Floats, share: Floats, arrival: Floats, deadline: Floats) -> float:
    """Return the bound for v, p and s (n,m), and the ends of the windows (m,). Raises Refused if it is too large."""
    servers, tasks = np.nonzero((value > 0) & (share <= 1) & (duration <= (deadline - arrival) * (1 + _ROUNDING)))
    if not len(tasks):
        return 0.0
    period, begin = np.median((deadline - arrival)[tasks]) / _PERIODS_PER_WINDOW, arrival[tasks].min()
    first, length = (arrival[tasks] - begin) / period, duration[servers, tasks] / period
    last = np.maximum(first, (deadline[tasks] - begin) / period - length)
    if (entries := 2 * (last - first + 2) @ (length + 2)) > _MOST_ENTRIES:
        detail = f"the bound's linear program would have {entries:,.0f} entries, and the most is {_MOST_ENTRIES:,}"
        raise Refused(detail, field="city.seconds", fix="shorten the run")
    pairs, starts = _starts(first, last, length)
    servers, tasks, ends = servers[pairs], tasks[pairs], starts + length[pairs]
    columns, periods = _integers(np.floor(starts), np.floor(ends))
    overlap = np.minimum(ends[columns], periods + 1) - np.maximum(starts[columns], periods)
    _, capacities = np.unique(periods * len(value) + servers[columns], return_inverse=True)
    taken = sparse.csr_array((overlap * share[servers, tasks][columns], (capacities, columns)))
    worth = value[servers, tasks]
    prices = worth.max() * _prices(worth / worth.max(), taken, tasks)
    surplus = np.zeros(len(arrival))
    np.maximum.at(surplus, tasks, worth - prices @ taken)
    return (math.fsum(prices) + math.fsum(surplus)) * (1 + _ROUNDING)


def _starts(first: Floats, last: Floats, length: Floats) -> tuple[Ints, Floats]:
    """Return each column's pair and start. All times are in periods."""
    each = np.arange(len(first))
    beginning, begins = _integers(np.ceil(first), np.floor(last))
    ending, ends = _integers(np.ceil(first + length), np.floor(last + length))
    return np.concatenate((each, each, beginning, ending)), np.concatenate((first, last, begins, ends - length[ending]))


def _integers(least: Floats, most: Floats) -> tuple[Ints, Floats]:
    """Return all pairs of an index r and an integer within least[r]..most[r]."""
    counts = (most - least + 1).astype(np.int64)
    rows = np.repeat(np.arange(len(counts)), counts)
    return rows, least[rows] + np.arange(len(rows)) - (counts.cumsum() - counts)[rows]


def _prices(worth: Floats, taken: sparse.csr_array, tasks: Ints) -> Floats:
    chosen = cp.Variable(len(worth), nonneg=True)
    of_task = sparse.csr_array((np.ones(len(tasks)), (tasks, np.arange(len(tasks)))))
    capacity, once = (cp.Constant(rows) @ chosen <= 1 for rows in (taken, of_task))
    cp.Problem(cp.Maximize(worth @ chosen), [capacity, once]).solve(cp.HIGHS)  # type: ignore[no-untyped-call]
    return np.maximum(np.asarray(capacity.dual_value, np.float64), 0.0)
