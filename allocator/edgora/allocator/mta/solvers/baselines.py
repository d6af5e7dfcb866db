"""The paper's baselines (mta.md 3). Ties go to the server with the lower index.

The naive solvers ignore how full a server is, so their plans usually exceed capacities. The others take the tasks in
arrival order and choose among the servers that can still take the task.

`on_paper` solves the paper's own instance, of n servers and m tasks. `on_table` solves any assignment table.
"""

import numpy as np

from edgora.allocator.greedy import assign_in_order
from edgora.allocator.mta.model import Model
from edgora.allocator.solvers import Found, Search, SolverOptions
from edgora.allocator.table import REJECTED, Table


class RandomNaive(SolverOptions, frozen=True):
    """Assigns each task to a uniformly random server, without checking any constraint."""

    def on_paper(self, model: Model, search: Search) -> Found:
        instance = model.instance
        return Found(np.random.default_rng(search.seed).integers(0, instance.n, instance.m))


class GreedyNaive(SolverOptions, frozen=True):
    """Assigns each task to the server with the largest Q-learning reward, or rejects the task if that reward is 0.

    On default instances, most tasks go to the few servers that bill the most cycles, so only a few tasks fit.
    """

    def on_paper(self, model: Model, search: Search) -> Found:  # noqa: ARG002 - draws nothing and ends at once
        reward = model.reward
        return Found(np.where(reward.max(axis=0) == 0.0, REJECTED, reward.argmax(axis=0)))


class RandomFeasible(SolverOptions, frozen=True):
    """Assigns each task to a random server that can still take it. If there is none, no random number is drawn."""

    def on_table(self, table: Table, search: Search) -> Found:
        rng = np.random.default_rng(search.seed)
        return Found(assign_in_order(table, table.feasible, lambda _task, servers: servers[rng.integers(len(servers))]))


class Greedy(SolverOptions, frozen=True):
    """Assigns each task to the server with the largest positive value among those that can still take it."""

    def on_table(self, table: Table, search: Search) -> Found:  # noqa: ARG002 - draws nothing and ends by its own rule
        useful = table.feasible & (table.value > 0.0)
        return Found(assign_in_order(table, useful, lambda task, servers: servers[table.value[servers, task].argmax()]))
