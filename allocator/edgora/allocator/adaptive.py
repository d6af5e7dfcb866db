"""The policy `adaptive`: bid-price control, with prices and speeds that it learns from the fields that any policy sees.

1. A server's run times are predicted from its advert, and corrected by how its last tasks kept to that.
2. A second of each server gets a price: the dual of the linear program that shares the servers' time among recent
   tasks. It is 0 while all of them fit, and rises with the value of the work that has to be turned away.
3. A pair's surplus is its utility less the price of its time. A task that waits keeps its best surplus with a chance
   that grows with its laxity. A pair's gain is its surplus less that value of waiting.
4. Tasks choose in the order of their gains. One without a gain waits, even beside a free server.

The constants but `_FORGET_AFTER` were chosen on seeds 1 to 12 of the scenarios in benchmarks.md. None has a unit.
"""

import math
from collections import defaultdict
from itertools import count, islice
from typing import NamedTuple

import numpy as np
from scipy.optimize import minimize

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.live import LiveRound
from edgora.allocator.table import Plan, fill_greedily

_MOST_TASKS, _MOST_DEADLINES = 512, 10
"""Recent tasks are at most so many, and at most so many median deadlines old."""
_DECAY = 0.8
"""The weight that a server's earlier runs keep when another one ends."""
_FORGET_AFTER = 64
"""A server that has had none of so many ended tasks is believed again. Its next chance then costs few of all tasks."""
_PRIOR = 0.03
"""The advert counts as a run of this share of the task's time, so that the jitter of tiny runs condemns no long one."""
_LATE_SHARE = 0.02
"""Of its utility, for a pair that is predicted to be late. It is not 0, since the prediction may be wrong."""
_GRACE = 0.3
"""The share of their median deadline for which recent tasks may use the servers beyond the present."""
_TEMPERATURE = 0.02
"""Smooths the dual, as a share of each task's utility."""
_PATIENCE = 2
"""A laxity of so many median runs gives a waiting task a chance of 1 - 1/e."""
_MOST_CHANCE = 0.99
"""Below 1, so that no task waits without a reason."""


class _Task(NamedTuple):
    """A recent task. `arrival` and `deadline` are those of its first round."""

    arrival: float
    deadline: float
    terms: Floats
    """(3, servers) its utility, time and share in its last round; NaN for a server that was not in it."""


class Adaptive:
    def __init__(self) -> None:
        self._rows = defaultdict[int, int](count().__next__)
        """The index of each server that was ever seen, by its id."""
        self._recent: dict[str, _Task] = {}
        self._servers = np.zeros((4, 0))
        """For each: the decaying sums of its predicted and actual run times, its last price, and the others' runs since its own."""
        self._least_wait = math.inf
        """The time that the platform needs to fill a free slot."""

    def propose(self, instance: LiveRound, budget_s: float) -> Plan:  # noqa: ARG002 - its steps are bounded
        self._learn_speeds(instance)
        if not (instance.n and instance.m):
            return instance.table.rejected()
        rows = self._rows_of(instance)
        self._remember(instance, rows)
        arrivals, deadlines, terms = map(np.array, zip(*self._recent.values(), strict=True))
        utility, time, share = terms[:, :, rows].transpose(1, 2, 0)
        turnover = self._least_wait if self._least_wait < math.inf else 0.0
        time, usual_deadline = self._corrected(time, rows), float(np.median(deadlines))
        span = max(instance.now - arrivals.min() + _GRACE * usual_deadline, 1e-3)
        utility = np.where((time <= deadlines) & (share <= 1), utility, 0.0)
        load = np.nan_to_num(share * (time + turnover)) / span
        price = self._servers[2, rows] = _prices(utility, load, self._servers[2, rows] * span) / span

        table, usual_hold = instance.table, np.nanmedian(time, axis=1, keepdims=True) + turnover
        time = self._corrected(instance.time, rows)
        laxity, rent = instance.deadline - time, price[:, None] * instance.share
        surplus = instance.utility * np.where(laxity >= 0, 1, _LATE_SHARE) - rent * (time + turnover)
        wait = np.where(instance.free_in[:, None] > 0, instance.free_in[:, None], usual_hold) + turnover
        chance = -np.expm1(-np.maximum(laxity - wait, 0) / (_PATIENCE * usual_hold + 1e-9))
        # A server that has room for the task and still may not take it is nothing to wait for.
        may_take = table.feasible | ((table.weights() > table.room[:, None]) & (instance.share <= 1))
        waiting = (surplus * np.minimum(chance, _MOST_CHANCE) * may_take).max(axis=0, initial=0.0)
        # Until the next task arrives, nobody else would pay the rent.
        unwanted = np.minimum(time + turnover, _pause(arrivals, instance.now, usual_deadline))
        gain = surplus - waiting + rent * unwanted
        return fill_greedily(table.rejected(), gain, table.weights(), table.room.copy(), table.feasible & (gain >= 0))

    def _rows_of(self, instance: LiveRound) -> Ints:
        rows = np.array([self._rows[server] for server in instance.server_ids.tolist()])
        if new := len(self._rows) - self._servers.shape[1]:
            widths = ((0, 0), (0, new))
            self._servers = np.pad(self._servers, widths)
            for name, task in self._recent.items():
                self._recent[name] = task._replace(terms=np.pad(task.terms, widths, constant_values=np.nan))
        return rows

    def _learn_speeds(self, instance: LiveRound) -> None:
        for ended in instance.ended:
            task, row = self._recent.get(ended.id), self._rows.get(ended.server)
            if task is not None and row is not None and math.isfinite(task.terms[1, row] + ended.run_time):
                predicted = task.terms[1, row]
                actual = max(ended.run_time, predicted * math.isnan(ended.work))  # to fail early is not to be quick
                self._servers[:2, row] = _DECAY * self._servers[:2, row] + (predicted, actual)
                self._servers[3] += 1
                self._servers[3, row] = 0
                self._servers[:2, self._servers[3] >= _FORGET_AFTER] = 0
                self._least_wait = min(self._least_wait, max(0.0, ended.latency - ended.run_time))

    def _remember(self, instance: LiveRound, rows: Ints) -> None:
        if self._recent:
            oldest = instance.now - _MOST_DEADLINES * float(np.median([t.deadline for t in self._recent.values()]))
            newest = islice(self._recent.items(), max(0, len(self._recent) + instance.m - _MOST_TASKS), None)
            self._recent = {name: task for name, task in newest if oldest <= task.arrival <= instance.now}
        terms = np.full((instance.m, 3, len(self._rows)), np.nan)
        terms[:, :, rows] = np.stack((instance.utility.T, instance.time.T, instance.share.T), axis=1)
        for name, deadline, own in zip(instance.task_ids, instance.deadline.tolist(), terms, strict=True):
            first = self._recent.get(name, (instance.now, deadline))
            self._recent[name] = _Task(first[0], first[1], own.copy())

    def _corrected(self, time: Floats, rows: Ints) -> Floats:
        predicted, actual = self._servers[:2, rows, None]
        corrected: Floats = time * (1 + (actual - predicted) / (predicted + _PRIOR * time + 1e-9))
        return corrected


def _prices(utility: Floats, load: Floats, start: Floats) -> Floats:
    """Return what all of each server's time is worth, if a task takes the share `load` (n,m) of it.

    It minimises sum_i y_i + sum_j max(0, max_i utility_ij - y_i load_ij) over y >= 0, with a softmax for the maxima.
    """
    best = utility.max(axis=0)
    if not (wanted := best > 0).any():
        return np.zeros(len(utility))
    total = best[wanted].sum()
    value, load = np.where(utility > 0, utility / total, -np.inf)[:, wanted], load[:, wanted]
    temperature = _TEMPERATURE * best[wanted] / total

    def dual(prices: Floats) -> tuple[float, Floats]:
        logits = (value - prices[:, None] * load) / temperature
        top = logits.max(axis=0, initial=0.0)
        odds = np.exp(logits - top)
        sums = odds.sum(axis=0) + np.exp(-top)
        return prices.sum() + temperature @ (top + np.log(sums)), 1 - (odds / sums * load).sum(axis=1)

    bounds = [(0, None)] * len(value)
    found = minimize(
        dual, start / total, jac=True, method="L-BFGS-B", bounds=bounds, options={"maxiter": 15, "gtol": 0.01}
    )
    prices: Floats = total * found.x
    return prices


def _pause(arrivals: Floats, now: float, usual_deadline: float) -> float:
    """Return the expected time until tasks arrive again. Tasks that came together suggest bursts, with long pauses."""
    moments = np.unique(arrivals)
    together = 1 - len(moments) / len(arrivals)
    return float(max((now - moments[0] + together * usual_deadline) / len(moments), now - moments[-1]))
