"""The paper's learners `dqn` and `ddqn` (double DQN), and their ablations (baas.md 3, reproductions.md).

One network with hidden layers 64-32-32 reads the whole state s as one vector. An action a gives each server m a UE u_m
and one of 5 levels of hash power. The network outputs a state value V, a head q for each UE and server, and a head h
for each server and level:

    Q(s, a) = V(s) + sum over servers q_m(s, u_m) + sum over servers h_m(s, level_m)

With U UEs and M servers there are about (U+1)^M 5^M joint actions, too many to enumerate. But Q is a sum. So the best
selection of UEs is an assignment problem (an idle server, if allowed, adds 0), and each server's best level is an argmax. This makes
both targets y exact. Here r is the reward, s' the next state, gamma the discount factor and Q' the target network:

    dqn     y = r + gamma max_a Q'(s', a)
    ddqn    y = r + gamma Q'(s', argmax_a Q(s', a))

The ablation `no-alloc` requests 60 MHash/s for every server and learns only the selection. `no-select` plays a random
matching and learns only the levels.

Rewards are centred on their mean during warm-up. Otherwise V would be in the hundreds, and its error would hide differences
of 1 between actions. `output=sigmoid` is the paper's output layer, which maps Q to (0, 1). To keep the values in that
range, rewards are then scaled to (1 - gamma) (r - r_min) / (2 (r_max - r_min)), where r_min and r_max are the extremes
during warm-up.

The network sees users and servers in the order of the options `users` and `servers` (`view`), as Q-learning does.
With `reward=server`, each server's part of Q, V / M + q_m + h_m, has its own target, from that server's reward.
With `weights=shared`, all servers get their heads from the same weights (`shared_weights`).
"""

from collections.abc import Sequence
from functools import partial
from typing import Annotated, Literal

import msgspec
import numpy as np

from edgora.allocator.baas import training
from edgora.allocator.baas.model import IDLE, LEVELS, Choice, Params, Slots
from edgora.allocator.baas.policies import FlatPolicy, greedy_heads, network_heads, network_inputs, network_sizes
from edgora.allocator.baas.shared_weights import split_gradient
from edgora.allocator.baas.solvers import epsilon_greedy
from edgora.allocator.baas.training import Learner, Memory, PaperOptions, Step
from edgora.allocator.formats.arrays import Count, Discount, Floats, Floats32, Ints, Positive, Share
from edgora.allocator.learn.network import Arrays, Weights, initial_weights, with_prefix

Width = Annotated[int, msgspec.Meta(ge=1, le=4096)]


class Arguments(PaperOptions, frozen=True):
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
    weights: Literal["flat", "shared"] = "flat"
    """With `shared`, the servers share the network's weights and each explores by itself, as in Q-learning."""


def network(params: Params, hidden: Sequence[int], rng: np.random.Generator, *, shared: bool = False) -> Weights:
    """Return random initial weights. The network's outputs are V, then q (U,M), then h (M, levels)."""
    inputs, outputs = network_sizes(params, shared=shared)
    return initial_weights(rng, inputs, *hidden, outputs)


def policy_header(algo: str, params: Params, options: Arguments) -> dict[str, object]:
    """Return the header of the policy file, from which `FlatPolicy` learns how to use the weights."""
    trained_for = {name: getattr(params, name) for name in ("U", "M", "profile", "obs", "idle")}
    view = {"users": options.users, "servers": options.servers, "weights": options.weights}
    return {"form": "flat", "algo": algo, "ablation": algo.partition("dqn-")[2], **trained_for, **view}


class DeepQ(Learner):
    def start(self) -> None:
        options = self.options
        params = self.params
        self._is_double = self.algo.startswith("ddqn")
        self._ablation = self.algo.partition("dqn-")[2]  # "no-alloc", "no-select" or ""
        self.header = policy_header(self.algo, params, options)
        self._is_shared = options.weights == "shared"
        self.network = self.network_class(
            network(params, options.hidden, self.rng, shared=self._is_shared), options.polyak
        )
        self._memory = Memory(
            params,
            min(options.memory, options.slots + options.copies),
            by_server=options.reward == "server",
            is_drawn=self.is_drawn,
        )
        # A checkpoint saves whatever is in `parts` and `tables`.
        self.parts |= {"network": self.network, "memory": self._memory}
        self._warmup_stats = self.tables["warm"] = np.array([0.0, 0.0, np.inf, -np.inf])
        """The count, sum, minimum and maximum of the rewards during warm-up."""

    def policy_arrays(self) -> Arrays:
        return with_prefix("net", self.network.weights)

    def decide(self, slots: Slots, epsilon: float, rng: np.random.Generator) -> Choice:
        policy = FlatPolicy(self.policy_arrays(), self.header, int(rng.integers(2**63)))
        return epsilon_greedy(slots, policy.decide(slots), rng, epsilon, by_server=self._is_shared)

    def learn(self, step: Step) -> None:
        options = self.options
        self._memory.remember(step.slots, step.result, step.choice.request, step.next_slots)
        if step.played_before < options.warm_slots:
            reward = options.rewards(step.result).ravel()
            count, total, low, high = self._warmup_stats
            self._warmup_stats[:] = count + len(reward), total + reward.sum(), min(low, *reward), max(high, *reward)
        if step.played_after < options.warm_slots:
            return
        for _ in range(step.updates_due(options.updates_per_slot or (1.0 if options.copies == 1 else 0.1))):
            batch = self._memory.transitions(self.rng, options.batch).seen(options.view)
            next_features = network_inputs(batch.after, shared=self._is_shared)
            target_heads = network_heads(self.network.target, next_features)
            selector_heads = network_heads(self.network, next_features) if self._is_double else target_heads
            assign, level = greedy_heads(selector_heads, batch.after, self._ablation, self.rng)
            next_value = self._q_values(target_heads, *self._chosen_heads(assign, level))
            target = self._scale_rewards(batch.reward) + options.gamma * next_value
            features = network_inputs(batch.slots, shared=self._is_shared)
            heads = network_heads(self.network, features)
            index, weight = self._chosen_heads(batch.assign, np.searchsorted(LEVELS, batch.power))
            predicted = self._q_values(heads, index, weight)
            error = predicted - target
            loss_gradient = 2.0 * error / error.size  # of the mean squared error, with respect to Q
            if options.output == "sigmoid":
                loss_gradient *= predicted * (1.0 - predicted)  # the derivative of the sigmoid
            cells = index + heads.shape[1] * np.arange(len(heads))[:, None]
            head_gradient = np.bincount(cells.ravel(), (loss_gradient * weight).ravel(), heads.size)
            gradient = head_gradient.reshape(heads.shape).astype(np.float32)
            if self._is_shared:
                gradient = split_gradient(gradient, self.params.M)
            self.network.adam_step(features.reshape(len(gradient), -1), gradient, options.rate)
            self.log_values(loss=np.square(error))
            self.updates += 1

    def _chosen_heads(self, assign: Ints, level: Ints) -> tuple[Ints, Floats]:
        """Return the index and the weight in Q(s, a) of each server's heads V, q and h, each (3, batch, M)."""
        U, M = self.params.U, self.params.M
        server = np.arange(M)
        index, weight = np.zeros((3, *assign.shape), np.int64), np.empty((3, *assign.shape))
        index[1] = 1 + np.maximum(assign, 0) * M + server
        index[2] = 1 + U * M + server * len(LEVELS) + level
        weight[0] = 1.0 / M
        weight[1] = (assign != IDLE) & (self._ablation != "no-select")
        weight[2] = self._ablation != "no-alloc"
        return index, weight

    def _q_values(self, heads: Floats32, index: Ints, weight: Floats) -> Floats:
        """Return Q(s, a) (batch, 1), or with `reward=server` each server's part of it (batch, M)."""
        values: Floats = (heads[np.arange(len(heads))[:, None], index] * weight).sum(axis=0)
        if self.options.reward == "total":
            values = values.sum(axis=1, keepdims=True)
        if self.options.output == "sigmoid":
            values = 1.0 / (1.0 + np.exp(-values))
        return values

    def _scale_rewards(self, reward: Floats) -> Floats:
        """Centre the rewards, or rescale them for the sigmoid output."""
        count, total, low, high = self._warmup_stats.tolist()
        scaled: Floats = reward - total / count
        if self.options.output == "sigmoid":  # twice the range, because later rewards may exceed those of the warm-up
            scaled = (1.0 - self.options.gamma) * (reward - low) / (2.0 * (high - low or 1.0))
        return scaled


train = partial(training.train, DeepQ)
