"""The paper's learners `dqn` and `ddqn` (double DQN), and their ablations (baas.md 3, reproductions.md).

One network with hidden layers 64-32-32 reads the whole state s as one vector. An action a gives each server m a UE u_m
and one of 5 levels of hash power. The network outputs a state value V, a head q for each UE and server, and a head h
for each server and level:

    Q(s, a) = V(s) + sum over servers q_m(s, u_m) + sum over servers h_m(s, level_m)

With U UEs and M servers there are about (U+1)^M 5^M joint actions, too many to enumerate. But Q is a sum. So the best
selection of UEs is an assignment problem (an idle server adds 0), and each server's best level is an argmax. This makes
both targets y exact. Here r is the reward, s' the next state, gamma the discount factor and Q' the target network:

    dqn     y = r + gamma max_a Q'(s', a)
    ddqn    y = r + gamma Q'(s', argmax_a Q(s', a))

The ablation `no-alloc` requests 60 MHash/s for every server and learns only the selection. `no-select` plays a random
matching and learns only the levels.

Rewards are centred on their mean during warm-up. Otherwise V would be about 330, and its error would hide differences
of 1 between actions. `output=sigmoid` is the paper's output layer, which maps Q to (0, 1). To keep the values in that
range, rewards are then scaled to (1 - gamma) (r - r_min) / (2 (r_max - r_min)), where r_min and r_max are the extremes
during warm-up (baas.md 5).
"""

from collections.abc import Sequence
from functools import partial
from typing import Annotated, Literal

import msgspec
import numpy as np

from edgora.allocator.baas import training
from edgora.allocator.baas.model import LEVELS, Choice, Params, Slots
from edgora.allocator.baas.policies import FlatPolicy, flat_features, flat_input_size, greedy_heads
from edgora.allocator.baas.solvers import epsilon_greedy
from edgora.allocator.baas.training import Learner, Memory, Step, TrainingOptions
from edgora.allocator.formats.arrays import Count, Discount, Floats, Floats32, Ints, Positive, Share
from edgora.allocator.learn.network import Arrays, TrainableNetwork, Weights, initial_weights, with_prefix

__all__ = ["Arguments", "DeepQ", "network", "train"]

Width = Annotated[int, msgspec.Meta(ge=1, le=4096)]


class Arguments(TrainingOptions, frozen=True):
    hidden: Annotated[tuple[Width, ...], msgspec.Meta(min_length=1, max_length=8)] = (64, 32, 32)
    """Widths of the hidden layers."""
    output: Literal["linear", "sigmoid"] = "linear"
    """The activation that is applied to Q. The paper uses `sigmoid`."""
    gamma: Discount = 0.85
    """Discount factor."""
    rate: Positive = 1e-3
    """Learning rate of Adam. The paper uses 0.01, which can be set."""
    batch: Count = 128
    """Transitions per update."""
    updates_per_slot: Positive | None = None
    """Gradient updates per slot. Null means 1 with a single copy of the environment, and 0.1 with several."""
    warm_slots: Count = 320
    """Warm-up: the number of slots played before the first update."""
    polyak: Share = 0.01
    """Polyak averaging: the fraction by which the target network moves towards the online network per update."""
    memory: Count = 100_000
    """Capacity of the replay buffer, in transitions."""


def network(params: Params, hidden: Sequence[int], rng: np.random.Generator) -> Weights:
    """Return random initial weights. The network's outputs are V, then q (U,M), then h (M, levels)."""
    outputs = 1 + params.U * params.M + params.M * len(LEVELS)
    return initial_weights(rng, flat_input_size(params), *hidden, outputs)


class DeepQ(Learner):
    def start(self) -> None:
        options = self.options
        params = self.params
        self._is_double = self.algo.startswith("ddqn")
        self._ablation = self.algo.partition("dqn-")[2]  # "no-alloc", "no-select" or ""
        trained_for = {name: getattr(params, name) for name in ("U", "M", "profile", "obs")}
        # The header of the policy file, from which `FlatPolicy` learns how to use the weights.
        self.header = {"form": "flat", "algo": self.algo, "ablation": self._ablation, **trained_for}
        self._network = TrainableNetwork(network(params, options.hidden, self.rng), options.polyak)
        self._memory = Memory(params, min(options.memory, options.slots + options.copies))
        # A checkpoint saves whatever is in `parts` and `tables`.
        self.parts |= {"network": self._network, "memory": self._memory}
        self._warmup_stats = self.tables["warm"] = np.array([0.0, 0.0, np.inf, -np.inf])
        """The count, sum, minimum and maximum of the rewards during warm-up."""

    def policy_arrays(self) -> Arrays:
        return with_prefix("net", self._network.weights)

    def decide(self, slots: Slots, epsilon: float, rng: np.random.Generator) -> Choice:
        policy = FlatPolicy(self.policy_arrays(), self.header, int(rng.integers(2**63)))
        return epsilon_greedy(slots, policy.decide(slots), rng, epsilon)

    def learn(self, step: Step) -> None:
        options = self.options
        self._memory.remember(step.slots, step.result, step.choice.request, step.next_slots)
        if step.played_before < options.warm_slots:
            reward = step.result.reward
            count, total, low, high = self._warmup_stats
            self._warmup_stats[:] = count + len(reward), total + reward.sum(), min(low, *reward), max(high, *reward)
        if step.played_after < options.warm_slots:
            return
        for _ in range(step.updates_due(options.updates_per_slot or (1.0 if options.copies == 1 else 0.1))):
            batch = self._memory.transitions(self.rng, options.batch)
            next_features = flat_features(batch.after)
            target_heads = self._network.target(next_features)
            selector_heads = self._network(next_features) if self._is_double else target_heads
            assign, level = greedy_heads(selector_heads, batch.after, self._ablation, self.rng)
            next_value = self._q_value(target_heads, self._head_mask(assign, level))
            target = self._scale_rewards(batch.reward) + options.gamma * next_value
            features = flat_features(batch.slots)
            mask = self._head_mask(batch.assign, np.searchsorted(LEVELS, batch.power))
            predicted = self._q_value(self._network(features), mask)
            error = predicted - target
            loss_gradient = 2.0 * error / options.batch  # of the mean squared error, with respect to Q
            if options.output == "sigmoid":
                loss_gradient *= predicted * (1.0 - predicted)  # the derivative of the sigmoid
            self._network.adam_step(features, loss_gradient[:, None] * mask, options.rate)
            self.log_values(loss=np.square(error))
            self.updates += 1

    def _head_mask(self, assign: Ints, level: Ints) -> Floats32:
        """Return a 0/1 mask of the heads whose sum is Q(s, a), with shape (batch, outputs)."""
        U, M = self.params.U, self.params.M
        q = (assign[:, None] == np.arange(U)[:, None]) & (self._ablation != "no-select")
        h = (level[:, :, None] == np.arange(len(LEVELS))) & (self._ablation != "no-alloc")
        heads = (np.ones((len(assign), 1)), q.reshape(-1, U * M), h.reshape(-1, M * len(LEVELS)))
        return np.concatenate(heads, axis=1, dtype=np.float32)

    def _q_value(self, heads: Floats32, mask: Floats32) -> Floats:
        """Return Q(s, a) for each row of the batch."""
        total: Floats = np.vecdot(heads, mask)
        if self.options.output == "sigmoid":
            total = 1.0 / (1.0 + np.exp(-total))
        return total

    def _scale_rewards(self, reward: Floats) -> Floats:
        """Centre the rewards, or rescale them for the sigmoid output."""
        count, total, low, high = self._warmup_stats.tolist()
        scaled: Floats = reward - total / count
        if self.options.output == "sigmoid":  # twice the range, because later rewards may exceed those of the warm-up
            scaled = (1.0 - self.options.gamma) * (reward - low) / (2.0 * (high - low or 1.0))
        return scaled


train = partial(training.train, DeepQ)
