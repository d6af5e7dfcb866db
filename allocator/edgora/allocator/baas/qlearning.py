"""`qlearning`, the tabular baseline: each server is an independent learner, and all share one Q-table (baas.md 3).

A table over the joint state would never see a state twice: with 20 UEs it has at least 10^20 cells. So each server
observes only itself:

    state    its reputation (3 bins, split at 0.9 and 1.3), block size (4 equal bins) and speed (3 equal bins)
    action   one of 5 hash power levels, and one of 5 evenly spaced places in the list of free UEs
    reward   the slot's utility, or with `reward=server` the server's own part of it, as for the networks

The slot's utility is centred on its mean in the first step. `Slots` holds one time slot of each copy.

The options `users` and `servers` give the order of the list and the order in which servers choose (`view`).
When several servers or copies of the environment visit a cell in the same step, their targets are averaged before the
update. So the step size is the same with 32 copies as with one.
"""

from functools import partial
from typing import Literal

import numpy as np

from edgora.allocator.baas import training
from edgora.allocator.baas.model import Choice, Slots
from edgora.allocator.baas.policies import ACTIONS, STATES, require_full_obs, table_choice, table_states
from edgora.allocator.baas.training import Learner, PaperOptions, Step
from edgora.allocator.baas.view import View
from edgora.allocator.formats.arrays import Discount, Floats, Share
from edgora.allocator.learn.network import Arrays


class Arguments(PaperOptions, frozen=True):
    alpha: Share = 0.1
    """Learning rate."""
    gamma: Discount = 0.85
    """Discount factor."""
    picks: Literal["even", "fifths"] = "even"
    """The 5 places: `even` spans the list. `fifths` has the last UE of each fifth, so it misses the smallest tasks."""


class TableQ(Learner):
    """Q-learning on the shared table. `decide` keeps its actions for the `learn` that follows."""

    def start(self) -> None:
        require_full_obs(self.algo, self.params)
        options = self.options
        self._view: View = options.view
        self.header = {"form": "table", "algo": self.algo, "users": options.users, "servers": options.servers}
        self.header["picks"] = options.picks
        self._table = self.tables["cells"] = np.zeros((STATES, ACTIONS))  # checkpoints save `tables`
        if options.reward == "total":
            self.tables["centre"] = np.zeros(())

    def policy_arrays(self) -> Arrays:
        return {"table": self._table.astype(np.float32)}

    def decide(self, slots: Slots, epsilon: float, rng: np.random.Generator) -> Choice:
        """Choose epsilon-greedily. Each server explores independently."""
        self._seen = self._view.see(slots)
        self._actions = self._table[table_states(self._seen.slots)].argmax(axis=2)
        explores = rng.random(self._actions.shape) < epsilon
        self._actions[explores] = rng.integers(0, ACTIONS, int(explores.sum()))
        choice = table_choice(self._seen.slots, self._actions, by_demand=False, even=self.options.picks == "even")
        return self._seen.from_places(choice)

    def learn(self, step: Step) -> None:
        """Move every visited cell towards the mean of its TD targets."""
        next_value = self._table[table_states(step.next_slots)].max(axis=2)
        targets = self._seen.by_place(self._rewards(step) + self.options.gamma * next_value)
        cells, cell_index = np.unique(table_states(self._seen.slots) * ACTIONS + self._actions, return_inverse=True)
        mean_target = np.bincount(cell_index.ravel(), weights=targets.ravel()) / np.bincount(cell_index.ravel())
        error = mean_target - self._table.flat[cells]
        self._table.flat[cells] += self.options.alpha * error
        self.log_values(loss=np.square(error))
        self.updates += 1

    def _rewards(self, step: Step) -> Floats:
        """Return each server's reward (B,M), or one column for all servers."""
        rewards: Floats = self.options.rewards(step.result)
        if self.options.reward == "server":
            return rewards
        if step.played_before == 0:
            self.tables["centre"][...] = rewards.mean()
        return rewards - float(self.tables["centre"])


train = partial(training.train, TableQ)
