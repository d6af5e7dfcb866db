"""`qlearning`, the tabular baseline: each server is an independent learner, and all share one Q-table (baas.md 3).

A table over the joint state would never see a state twice: with 20 UEs it has at least 10^20 cells. So each server
observes only itself:

    state    its reputation (3 bins, split at 0.9 and 1.3), block size (4 equal bins) and speed (3 equal bins)
    action   one of 5 hash power levels, and one fifth of the free UEs sorted by demand; the server takes the UE with
             the highest demand in that fifth
    reward   the worth of its task (revenue minus latency penalty) plus its mining income

A UE's demand is the work of its task. `Slots` holds the state of one time slot in each copy of the environment.

The servers choose in index order. When several servers or copies of the environment visit a cell in the same step,
their targets are averaged before the update. So the step size is the same with 32 copies as with one.
"""

from functools import partial

import numpy as np

from edgora.allocator.baas import training
from edgora.allocator.baas.model import Choice, Slots
from edgora.allocator.baas.policies import ACTIONS, STATES, require_full_obs, table_choice, table_states
from edgora.allocator.baas.training import Learner, Step, TrainingOptions
from edgora.allocator.formats.arrays import Discount, Share
from edgora.allocator.learn.network import Arrays

__all__ = ["Arguments", "TableQ", "train"]


class Arguments(TrainingOptions, frozen=True):
    alpha: Share = 0.1
    """Learning rate."""
    gamma: Discount = 0.85
    """Discount factor."""


class TableQ(Learner):
    """Q-learning on the shared table. `decide` keeps its actions for the `learn` that follows."""

    def start(self) -> None:
        require_full_obs(self.algo, self.params)
        self.header = {"form": "table", "algo": self.algo}
        self._table = self.tables["cells"] = np.zeros((STATES, ACTIONS))  # checkpoints save `tables`

    def policy_arrays(self) -> Arrays:
        return {"table": self._table.astype(np.float32)}

    def decide(self, slots: Slots, epsilon: float, rng: np.random.Generator) -> Choice:
        """Choose epsilon-greedily. Each server explores independently."""
        self._actions = self._table[table_states(slots)].argmax(axis=2)
        explores = rng.random(self._actions.shape) < epsilon
        self._actions[explores] = rng.integers(0, ACTIONS, int(explores.sum()))
        return table_choice(slots, self._actions)

    def learn(self, step: Step) -> None:
        """Move every visited cell towards the mean of its TD targets."""
        next_value = self._table[table_states(step.next_slots)].max(axis=2)
        targets = step.result.worth + step.result.income + self.options.gamma * next_value
        cells, cell_index = np.unique(table_states(step.slots) * ACTIONS + self._actions, return_inverse=True)
        mean_target = np.bincount(cell_index.ravel(), weights=targets.ravel()) / np.bincount(cell_index.ravel())
        error = mean_target - self._table.flat[cells]
        self._table.flat[cells] += self.options.alpha * error
        self.log_values(loss=np.square(error))
        self.updates += 1


train = partial(training.train, TableQ)
