"""`pair-q`: learns the worth and the latency of a UE-server pair from the results of served pairs (baas.md 4).

The controller may not know the speeds, channels or fees. But after every slot it observes the worth (revenue minus
latency penalty) and the latency of each served pair, and each server's mining income and hash power. The ledger records
these anyway. That gives one labelled example per server and slot (semi-bandit feedback), so the task is regression
rather than search. Two networks are fitted:

    pair     predicts worth and latency. All pairs share it, so it works for any number of UEs and servers.
    block    predicts a block's value: income * total hash power / granted hash power. The label is standardised,
             because the knapsack needs only the ranking.

The policy turns the predictions into a choice in the way that the solver `exact` does with the true values. Like the
solver `priced`, it adds a bonus of `Params.theta` for each second that a task finishes before its desired time.
"""

from functools import partial

import numpy as np

from edgora.allocator.baas import training
from edgora.allocator.baas.model import IDLE, Choice, SlotResult, Slots
from edgora.allocator.baas.policies import (
    BLOCK_FEATURES,
    PAIR_FEATURES,
    PairPolicy,
    block_features,
    pair_features,
    require_full_obs,
)
from edgora.allocator.baas.solvers import epsilon_greedy
from edgora.allocator.baas.training import HiddenUnits, Learner, Step, TrainingOptions
from edgora.allocator.formats.arrays import Count, Positive
from edgora.allocator.learn.network import Arrays, TrainableNetwork, initial_weights, with_prefix
from edgora.allocator.learn.replay import Replay

LABEL_SCALES = np.array([1.0, 5.0], np.float32)
"""Divisors for the labels worth and latency, so that both have a similar weight in the loss."""


class Arguments(TrainingOptions, frozen=True):
    slots: Count = 1_000
    copies: Count = 50  # parallel environments
    log_slots: Count = 100
    units: HiddenUnits = 16
    """Number of hidden ReLU units in each network. Each network also has a linear skip connection."""
    rate: Positive = 0.02
    """Initial learning rate of Adam. It decays linearly to a tenth over the run."""
    batch: Count = 256
    """Examples per update."""
    updates_per_slot: Positive = 1.0
    memory: Count = 100_000
    """Capacity of each network's replay buffer, in examples."""


class PairQ(Learner):
    def start(self) -> None:
        require_full_obs(self.algo, self.params)
        self.header = {"form": "pair", "algo": self.algo, "theta": self.params.theta}
        options = self.options
        # A checkpoint saves whatever is entered in `self.parts` and `self.tables`.
        self._networks: dict[str, TrainableNetwork] = {}
        self._examples: dict[str, Replay] = {}
        for name, inputs, outputs in (("pair", PAIR_FEATURES, 2), ("block", BLOCK_FEATURES, 1)):
            self._networks[name] = self.network_class(
                initial_weights(self.rng, inputs, options.units, outputs, skip=True)
            )
            fields = {"x": ((inputs,), np.float32), "y": ((outputs,), np.float32)}  # features and labels
            self._examples[name] = Replay(min(options.memory, options.slots * self.params.M), fields)
            self.parts |= {name: self._networks[name], f"{name}.outcomes": self._examples[name]}
        self._block_stats = self.tables["unit"] = np.zeros(2)
        """Mean and standard deviation of the block values in the first step, used to standardise the labels."""

    def policy_arrays(self) -> Arrays:
        pair, block = (network.weights for network in self._networks.values())
        # Undo LABEL_SCALES, so that the saved network predicts worth in tokens and latency in seconds.
        output_layer = {name: (pair[name].T * LABEL_SCALES).T for name in ("1.weight", "1.bias", "skip")}
        return with_prefix("pair", {**pair, **output_layer}) | with_prefix("block", block)

    def decide(self, slots: Slots, epsilon: float, rng: np.random.Generator) -> Choice:
        return epsilon_greedy(slots, PairPolicy(self.policy_arrays(), self.header).decide(slots), rng, epsilon)

    def learn(self, step: Step) -> None:
        self._add_examples(step.slots, step.result)
        options = self.options
        rate = options.rate * (1.0 - 0.9 * (step.played_before / options.slots))  # decays to a tenth
        for _ in range(step.updates_due(options.updates_per_slot)):
            for name, network in self._networks.items():
                if len(self._examples[name]):  # nobody may have been served yet
                    sample = self._examples[name].sample(self.rng, options.batch)
                    error = network(sample["x"]) - sample["y"]
                    network.adam_step(sample["x"], 2.0 * error / options.batch, rate)
                    if name == "pair":
                        self.log_values(loss=np.square(error).sum(axis=1))
            self.updates += 1

    def _add_examples(self, slots: Slots, result: SlotResult) -> None:
        """Store one labelled example for each served pair, and one for each server's block."""
        copies, servers = np.nonzero(result.assign != IDLE)
        served_features = pair_features(slots)[copies, result.assign[copies, servers], servers]
        labels = np.stack((result.worth, result.seconds), axis=-1)[copies, servers] / LABEL_SCALES
        self._examples["pair"].add(x=served_features, y=labels)
        block_values = (result.income * slots.params.H / result.hash).reshape(-1, 1)  # H: total hash power
        if not self._block_stats.any():  # the first step
            self._block_stats[:] = block_values.mean(), max(float(block_values.std()), 1e-9)
        blocks = block_features(slots).reshape(-1, BLOCK_FEATURES)
        mean, std = self._block_stats
        self._examples["block"].add(x=blocks, y=(block_values - mean) / std)


train = partial(training.train, PairQ)
