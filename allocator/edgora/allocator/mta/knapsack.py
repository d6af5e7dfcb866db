"""The knapsack of one server: which of its tasks together earn most.

    maximise sum p_t x_t   subject to   sum w_t x_t <= room,   x binary,   p > 0

1. A greedy solution takes the items by falling efficiency p/w. The first one that does not fit, the break item, gives
   Dantzig's bound. An item whose other decision would lose more than the gap between the two is decided.
2. The rest is searched depth first under the same bound (Horowitz and Sahni 1974). Mostly that takes microseconds.
3. Where it takes longer, a dynamic programme over the room follows: exact for small whole weights. For a plan, which
   needs no proof, other weights are rounded up to 1/2047 of the room; for a bound, Dantzig's is what is known.
"""

import math
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.arrays import Bools, Floats, Ints
from edgora.allocator.compiled import compiled

__all__ = ["Work", "Workspace", "pack", "workspace"]

_LOOKS, _QUICK_LOOKS = 300_000, 300
"""Most looks at items in a search: for a bound, and for a plan."""
_CELLS = 1 << 22
"""Most cells of the dynamic programme: room times items."""
_MOST_ROOM = 1 << 16
"""Largest room of whole weights that the programme goes over."""
_GRID = 2047
"""Parts of the room that weights are rounded up to."""
_SAME = 1e-12
"""Relative difference up to which two profits are one; bounds are widened by it."""


class Workspace(NamedTuple):
    """The items of a knapsack, which the caller fills in; the answer; and scratch space.

    It is used again from call to call.
    """

    item: Ints
    """What the caller knows each item by."""
    profit: Floats
    weight: Floats
    take: Bools
    """The answer."""
    real: Floats
    whole: Ints
    kept: Bools


def workspace(items: int, room: float = 0.0) -> Workspace:
    """Space for knapsacks of up to `items` items, and for rooms up to this where weights are whole."""
    cells = int(max(room, _GRID) if room <= _MOST_ROOM else _GRID) + 2
    count = items + 2
    return Workspace(
        np.empty(count, dtype=np.int64),
        np.empty(count),
        np.empty(count),
        np.empty(count, dtype=np.bool_),
        np.empty((7, max(count, cells))),
        np.empty((4, count), dtype=np.int64),
        np.empty(min(_CELLS, cells * count), dtype=np.bool_),
    )


@compiled
def pack(count: int, room: float, whole: bool, quick: bool, work: Workspace) -> Any:
    """Solve over the first `count` items of `work`; sets `work.take`. Returns the value and a proven bound.

    The two are equal up to rounding if the solution is proven. whole: all weights are whole numbers; quick: a plan is
    wanted, not a bound.
    """
    p, w, take = work.profit, work.weight, work.take
    total, gain = 0.0, 0.0
    for t in range(count):
        total += w[t]
        gain += p[t]
        take[t] = True
    if total <= room:
        return gain, gain

    order = _by_efficiency(np.flatnonzero(w[:count] <= room), p, w)
    take[:count] = False
    used, value, edge, bound, at_break = 0.0, 0.0, 0.0, 0.0, -1
    for at in range(len(order)):
        t = order[at]
        if used + w[t] <= room:
            used += w[t]
            value += p[t]
            take[t] = True
        elif at_break < 0:
            at_break, edge = at, p[t] / w[t]
            bound = value + (room - used) * edge
    if bound <= value * (1.0 + _SAME):
        return value, max(value, bound)

    # Decide the items whose other decision loses too much; the others stay in order.
    item, fixed, profit, weight = work.whole[0], work.whole[1], work.real[0], work.real[1]
    left, free, certain, decided = room, 0, 0.0, 0
    for at in range(len(order)):
        t = order[at]
        loss = p[t] - edge * w[t]
        if at < at_break and loss >= bound - value:
            fixed[decided] = t
            decided += 1
            left -= w[t]
            certain += p[t]
        elif at < at_break or loss > value - bound:
            item[free], profit[free], weight[free] = t, p[t], w[t]
            free += 1

    cells = math.floor(left) + 1.0 if whole else math.inf
    on_cells = cells * free <= len(work.kept) and cells <= work.real.shape[1]
    found, done = -1, False
    more = value - certain  # what the free items bring so far
    if not (quick and on_cells):
        more, found, done = _by_search(free, left, more, _QUICK_LOOKS if quick else _LOOKS, work)
    if not done:
        if on_cells:
            more, better = _by_cells(free, int(cells), 1.0, more, work)
            done = True
        elif quick and left > 0.0 and (_GRID + 1) * free <= len(work.kept):
            more, better = _by_cells(free, _GRID + 1, left / _GRID, more, work)
        else:
            better = -1
        found = better if better >= 0 else found
    if found >= 0:
        take[:count] = False
        for k in range(decided):
            take[fixed[k]] = True
        for k in range(found):
            take[item[work.whole[2, k]]] = True
        value = certain + more
    return value, min(bound, value * (1.0 + _SAME)) if done else max(value, bound)


@compiled
def _by_efficiency(order: Ints, p: Floats, w: Floats) -> Ints:
    """These items by falling efficiency."""
    falling = np.empty(len(order))
    for at in range(len(order)):
        t = order[at]
        falling[at] = -p[t] / w[t] if w[t] > 0.0 else -math.inf
    return order[np.argsort(falling, kind="mergesort")]


@compiled
def _by_search(count: int, room: float, least: float, most_looks: int, work: Workspace) -> Any:
    """The greatest profit of free items, if it is above `least`.

    Returns the profit, the number of items (-1: none are better than `least`), and whether that is proven.
    """
    profit, weight, lightest, brought, left = work.real[0], work.real[1], work.real[2], work.real[3], work.real[4]
    best, held = work.whole[2], work.whole[3]
    lightest[count] = math.inf
    for at in range(count - 1, -1, -1):
        lightest[at] = min(lightest[at + 1], weight[at])
    most, margin, found = least, _SAME * abs(least), -1
    brought[0], left[0] = 0.0, room
    depth, following, looks = 0, 0, 0
    while looks <= most_looks:
        while following < count and lightest[following] <= left[depth]:
            reach, free, at = brought[depth], left[depth], following
            while at < count and weight[at] <= free:
                reach += profit[at]
                free -= weight[at]
                at += 1
            looks += at - following + 1
            if (reach if at == count else reach + free * profit[at] / weight[at]) <= most + margin:
                break
            if left[depth] < 2.0 * lightest[following]:  # one more item fits: the best one
                looks += count - following
                for t in range(following, count):
                    if weight[t] <= left[depth] and brought[depth] + profit[t] > most:
                        held[depth], most, found = t, brought[depth] + profit[t], depth + 1
                        best[:found] = held[:found]
                break
            for t in range(following, at):
                held[depth] = t
                brought[depth + 1], left[depth + 1] = brought[depth] + profit[t], left[depth] - weight[t]
                depth += 1
            following = at + 1
            if reach > most:
                most, found = reach, depth
                best[:depth] = held[:depth]
        if depth == 0:
            break
        depth -= 1
        following = held[depth] + 1
    return most, found, looks <= most_looks


@compiled
def _by_cells(count: int, cells: int, cell: float, least: float, work: Workspace) -> Any:
    """The same by dynamic programming over the room in cells of this size; weights are rounded up to them."""
    profit, weight, best = work.real[0], work.real[1], work.whole[2]
    now, then = work.real[5], work.real[6]
    now[:cells] = 0.0
    for at in range(count):
        need, gain = math.ceil(weight[at] / cell), profit[at]
        row = work.kept[at * cells : (at + 1) * cells]
        then[: min(need, cells)] = now[: min(need, cells)]
        row[: min(need, cells)] = False
        taken, before, after = row[need:], now[need:], then[need:]  # indices from 0 allow vector instructions
        for c in range(len(taken)):
            grown = now[c] + gain
            taken[c], after[c] = grown > before[c], max(grown, before[c])
        now, then = then, now
    most = now[cells - 1]
    if most <= least:
        return least, -1
    found, c = 0, cells - 1
    for at in range(count - 1, -1, -1):
        if work.kept[at * cells + c]:
            best[found] = at
            found += 1
            c -= math.ceil(weight[at] / cell)
    return most, found


Work = Workspace  # released name
