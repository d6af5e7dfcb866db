"""The 0-1 knapsack problem of one server: choose the most profitable tasks that fit.

    maximise sum p_t x_t   subject to   sum w_t x_t <= room,   x binary,   p > 0

Item t has profit p_t and weight w_t, and `room` is the capacity.

1. A greedy solution takes the items in order of decreasing efficiency p/w. The first item that does not fit, the break
   item, gives Dantzig's upper bound. An item's reduced profit is p - w * (the break item's efficiency). If its
   magnitude exceeds the gap between the bound and the greedy value, the item is fixed. The other items are free.
2. Depth-first branch and bound decides the free items (Horowitz and Sahni 1974). This usually takes microseconds.
3. If the search reaches its work limit, dynamic programming over the capacity takes over. It is exact for small integer
   weights. Other weights are rounded up to multiples of 1/2047 of the capacity if the caller only needs a good
   solution. A caller that needs a bound gets Dantzig's bound in that case.
"""

import math
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.compiled import compiled
from edgora.allocator.formats.arrays import Bools, Floats, Ints

_MAX_VISITS = 300_000
"""Work limit of branch and bound, in items visited, when the caller needs a bound."""
_MAX_QUICK_VISITS = 300
"""Work limit of branch and bound, in items visited, when the caller only needs a good solution (`quick`)."""
_MAX_CELLS = 1 << 22
"""Maximum size of the dynamic programming table, in cells: capacity times items."""
_MAX_EXACT_CAPACITY = 1 << 16
"""Largest integer capacity, in weight units, for which a workspace supports exact dynamic programming."""
_GRID = 2047
"""Approximate dynamic programming divides the capacity into this many units and rounds weights up to whole units."""
_TOLERANCE = 1e-12
"""Relative tolerance within which two profits count as equal. It is also added to bounds as a safety margin."""
_BEST_ROW = 2
"""The row of `Workspace.ints` in which both searches leave their solution, as positions among the free items."""


class Workspace(NamedTuple):
    """Reusable buffers for `solve_knapsack`: the items, which the caller fills in, the solution, and scratch space."""

    item: Ints
    """The caller's id of each item."""
    profit: Floats
    weight: Floats
    take: Bools
    """The solution: whether each item is packed."""
    floats: Floats
    """Scratch rows: the free items' profits and weights, three for branch and bound, two for `_dynamic_program`."""
    ints: Ints
    """Scratch rows: the free items, the fixed items, the best solution (_BEST_ROW), and the current search path."""
    decisions: Bools
    """The decision table of dynamic programming, flattened."""


def workspace(items: int, room: float = 0.0) -> Workspace:
    """Allocate buffers for up to `items` items. If weights are integers, pass the largest capacity as `room`."""
    cells = int(max(room, _GRID) if room <= _MAX_EXACT_CAPACITY else _GRID) + 2
    count = items + 2
    return Workspace(
        np.empty(count, dtype=np.int64),
        np.empty(count),
        np.empty(count),
        np.empty(count, dtype=np.bool_),
        np.empty((7, max(count, cells))),
        np.empty((4, count), dtype=np.int64),
        np.empty(min(_MAX_CELLS, cells * count), dtype=np.bool_),
    )


@compiled
def solve_knapsack(count: int, room: float, integer_weights: bool, quick: bool, work: Workspace) -> Any:
    """Solve the knapsack of the first `count` items of `work`. Set `work.take`; return the value and an upper bound.

    Value and bound are equal up to rounding if the solution is proven optimal. `quick` asks for a good solution fast
    rather than for a tight bound.
    """
    p, w, take = work.profit, work.weight, work.take
    total_weight, total_profit = 0.0, 0.0
    for t in range(count):
        total_weight += w[t]
        total_profit += p[t]
        take[t] = True
    if total_weight <= room:
        return total_profit, total_profit

    order = _by_efficiency(np.flatnonzero(w[:count] <= room), p, w)
    take[:count] = False
    used = 0.0
    value = 0.0
    break_ratio = 0.0
    bound = 0.0
    at_break = -1  # the break item's position in `order`, once it is found
    for at in range(len(order)):
        t = order[at]
        if used + w[t] <= room:
            used += w[t]
            value += p[t]
            take[t] = True
        elif at_break < 0:
            at_break = at
            break_ratio = p[t] / w[t]
            bound = value + (room - used) * break_ratio
    if bound <= value * (1.0 + _TOLERANCE):  # the greedy solution is optimal
        return value, max(value, bound)

    # Fix the items whose |reduced profit| exceeds the gap: pack those before the break item, and drop the others.
    # The free items stay sorted by efficiency.
    free_items = work.ints[0]
    fixed_items = work.ints[1]
    free_profits = work.floats[0]
    free_weights = work.floats[1]
    room_left = room
    free_count = 0
    fixed_profit = 0.0
    fixed_count = 0
    for at in range(len(order)):
        t = order[at]
        reduced_profit = p[t] - break_ratio * w[t]
        if at < at_break and reduced_profit >= bound - value:
            fixed_items[fixed_count] = t
            fixed_count += 1
            room_left -= w[t]
            fixed_profit += p[t]
        elif at < at_break or reduced_profit > value - bound:
            free_items[free_count], free_profits[free_count], free_weights[free_count] = t, p[t], w[t]
            free_count += 1

    cells = math.floor(room_left) + 1.0 if integer_weights else math.inf  # an exact table has one per capacity from 0
    table_fits = cells * free_count <= len(work.decisions) and cells <= work.floats.shape[1]
    packed_count = -1  # the number of free items in a solution that beats the greedy one; -1 if there is none
    proven = False
    free_profit = value - fixed_profit  # the profit of the free items in the greedy solution
    if not (quick and table_fits):
        max_visits = _MAX_QUICK_VISITS if quick else _MAX_VISITS
        free_profit, packed_count, proven = _branch_and_bound(free_count, room_left, free_profit, max_visits, work)
    if not proven:
        if table_fits:
            free_profit, dp_count = _dynamic_program(free_count, int(cells), 1.0, free_profit, work)
            proven = True
        elif quick and room_left > 0.0 and (_GRID + 1) * free_count <= len(work.decisions):
            free_profit, dp_count = _dynamic_program(free_count, _GRID + 1, room_left / _GRID, free_profit, work)
        else:
            dp_count = -1
        packed_count = dp_count if dp_count >= 0 else packed_count
    if packed_count >= 0:
        take[:count] = False
        for k in range(fixed_count):
            take[fixed_items[k]] = True
        for k in range(packed_count):
            take[free_items[work.ints[_BEST_ROW, k]]] = True
        value = fixed_profit + free_profit
    if proven:
        return value, min(bound, value * (1.0 + _TOLERANCE))
    return value, max(value, bound)


@compiled
def _by_efficiency(order: Ints, p: Floats, w: Floats) -> Ints:
    """Sort the item indices `order` by decreasing profit per weight."""
    sort_key = np.empty(len(order))
    for at in range(len(order)):
        t = order[at]
        sort_key[at] = -p[t] / w[t] if w[t] > 0.0 else -math.inf
    return order[np.argsort(sort_key, kind="mergesort")]


@compiled
def _branch_and_bound(count: int, room: float, to_beat: float, max_visits: int, work: Workspace) -> Any:
    """Search the free items by branch and bound for a solution with a profit above `to_beat`.

    Return the best profit, the number of items in that solution (-1 if nothing beats `to_beat`), and whether the search
    completed. The solution's items are written to `work.ints[_BEST_ROW]`.
    """
    profit = work.floats[0]
    weight = work.floats[1]
    lightest = work.floats[2]  # the smallest weight from each item onwards
    gained = work.floats[3]  # the profit of the path at each depth
    left = work.floats[4]  # the capacity that it leaves
    best, path = work.ints[_BEST_ROW], work.ints[3]
    lightest[count] = math.inf
    for at in range(count - 1, -1, -1):
        lightest[at] = min(lightest[at + 1], weight[at])
    best_profit = to_beat
    margin = _TOLERANCE * abs(to_beat)
    packed_count = -1
    gained[0], left[0] = 0.0, room
    depth = 0
    next_item = 0
    visits = 0
    while visits <= max_visits:
        while next_item < count and lightest[next_item] <= left[depth]:
            greedy_profit = gained[depth]
            greedy_left = left[depth]
            at = next_item
            while at < count and weight[at] <= greedy_left:
                greedy_profit += profit[at]
                greedy_left -= weight[at]
                at += 1
            visits += at - next_item + 1
            # Prune by Dantzig's bound: the items that fit, plus a fraction of the next one.
            bound = greedy_profit if at == count else greedy_profit + greedy_left * profit[at] / weight[at]
            if bound <= best_profit + margin:
                break
            if left[depth] < 2.0 * lightest[next_item]:  # only one more item fits, so take the best
                visits += count - next_item
                for t in range(next_item, count):
                    if weight[t] <= left[depth] and gained[depth] + profit[t] > best_profit:
                        path[depth] = t
                        best_profit = gained[depth] + profit[t]
                        packed_count = depth + 1
                        best[:packed_count] = path[:packed_count]
                break
            for t in range(next_item, at):
                path[depth] = t
                gained[depth + 1], left[depth + 1] = gained[depth] + profit[t], left[depth] - weight[t]
                depth += 1
            next_item = at + 1
            if greedy_profit > best_profit:
                best_profit, packed_count = greedy_profit, depth
                best[:depth] = path[:depth]
        if depth == 0:
            break
        depth -= 1
        next_item = path[depth] + 1
    return best_profit, packed_count, visits <= max_visits


@compiled
def _dynamic_program(count: int, cells: int, cell_weight: float, to_beat: float, work: Workspace) -> Any:
    """Pack the free items by dynamic programming, with weights rounded up to multiples of `cell_weight`.

    Return the best profit and the number of items in that solution (-1 if nothing beats `to_beat`). The solution's
    items are written to `work.ints[_BEST_ROW]`.
    """
    profit = work.floats[0]
    weight = work.floats[1]
    best = work.ints[_BEST_ROW]
    current, updated = work.floats[5], work.floats[6]  # the best profit for each capacity, before and after an item
    current[:cells] = 0.0
    for at in range(count):
        item_cells = math.ceil(weight[at] / cell_weight)
        gain = profit[at]
        row = work.decisions[at * cells : (at + 1) * cells]
        updated[: min(item_cells, cells)] = current[: min(item_cells, cells)]
        row[: min(item_cells, cells)] = False
        # Zero-based slices let the loop vectorize.
        taken, before, after = row[item_cells:], current[item_cells:], updated[item_cells:]
        for c in range(len(taken)):
            with_item = current[c] + gain
            taken[c], after[c] = with_item > before[c], max(with_item, before[c])
        current, updated = updated, current
    best_profit = current[cells - 1]
    if best_profit <= to_beat:
        return to_beat, -1
    packed_count = 0
    c = cells - 1
    for at in range(count - 1, -1, -1):
        if work.decisions[at * cells + c]:
            best[packed_count] = at
            packed_count += 1
            c -= math.ceil(weight[at] / cell_weight)
    return best_profit, packed_count
