"""`struct-ddqn`: double DQN on the scalar reward alone, with a network that mirrors the problem (baas.md 4).

    Q(s, a) = V(s) + sum over served pairs q(u, m) + sum over servers v_m (p_m - 60) / 60

V is the value of state s, q the value of serving UE u at server m, and v_m the value of server m's hash power p_m,
whose default mean is 60 MHash/s. All three are small networks. All pairs share q, and all servers share v. So each
reward trains q on every served pair, and the weights do not depend on the number of UEs or servers.

Q is a sum, so a matching and a knapsack give the best legal action, and the double-DQN target y is exact:

    a' = argmax Q(s', .),   y = r - centre + gamma (Q'(s', a') - Q'(s'_0, a'))

Here r is the reward, centre the mean reward of the first training step, gamma the discount factor and Q' the target
network. s' is the next state, and s'_0 is s' with the servers' reputation history cleared.

The random tasks and blocks of the next slot do not depend on the action, so their part of Q' is noise. Its standard
deviation is about 1.5 token, more than the difference between actions. Subtracting Q'(s'_0, a') removes that noise and
keeps what the action did change: the reputation. The ranking of actions stays the same. The option `common_draws`
controls this subtraction.

The saved policy is the target network, which is a moving average of the online weights.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

import numpy as np

from edgora.allocator.baas import training
from edgora.allocator.baas.model import IDLE, P_MEAN, Choice, Slots
from edgora.allocator.baas.policies import (
    BLOCK_FEATURES,
    PAIR_FEATURES,
    PairPolicy,
    block_features,
    pair_features,
    require_full_obs,
)
from edgora.allocator.baas.solvers import epsilon_greedy, split_power
from edgora.allocator.baas.training import HiddenUnits, Learner, Memory, Step, TrainingOptions
from edgora.allocator.formats.arrays import Count, Floats, Floats32, Ints, Positive, Share
from edgora.allocator.learn.network import Arrays, Perceptron, initial_weights, with_prefix


class Arguments(TrainingOptions, frozen=True):
    slots: Count = 5_000
    copies: Count = 25
    log_slots: Count = 500
    units: HiddenUnits = 16
    """Number of hidden ReLU units in each of the three networks. Each network also has a linear skip connection."""
    gamma: Share = 0.85
    """Discount factor."""
    rate: Positive = 0.02
    """Initial learning rate of Adam. It decays linearly to a tenth over the run."""
    batch: Count = 128
    updates_per_slot: Positive = 0.1
    warm_slots: Count = 320
    """Warm-up: the number of slots played before the first update."""
    polyak: Share = 0.02
    """Polyak averaging: the fraction by which each target network moves towards its online network per update."""
    memory: Count = 100_000
    """Capacity of the replay buffer, in transitions."""
    common_draws: bool = True
    """Whether to remove the noise of the next slot's random tasks and blocks from the target."""


class StructQ(Learner):
    def start(self) -> None:
        require_full_obs(self.algo, self.params)
        self.header = {"form": "pair", "algo": self.algo, "theta": 0.0}  # Q already holds this early-finish bonus
        options = self.options
        # The state network reads the mean and the standard deviation of each pair feature.
        self._online = {
            name: self.network_class(initial_weights(self.rng, inputs, options.units, 1, skip=True), options.polyak)
            for name, inputs in {"pair": PAIR_FEATURES, "block": BLOCK_FEATURES, "state": 2 * PAIR_FEATURES}.items()
        }
        """The online networks: `pair` is q, `block` is v, and `state` is V."""
        self._target = {name: network.target for name, network in self._online.items()}
        self._memory = Memory(self.params, min(options.memory, options.slots + options.copies), is_drawn=self.is_drawn)
        self.parts |= {**self._online, "memory": self._memory}
        self._centre = self.tables["centre"] = np.zeros(())
        """The mean reward of the first step, over the parallel environments. It is subtracted from every reward."""

    def policy_arrays(self) -> Arrays:
        return with_prefix("pair", self._target["pair"].weights) | with_prefix("block", self._target["block"].weights)

    def decide(self, slots: Slots, epsilon: float, rng: np.random.Generator) -> Choice:
        return epsilon_greedy(slots, self._greedy_choice(slots), rng, epsilon)

    def _greedy_choice(self, slots: Slots) -> Choice:
        arrays = with_prefix("pair", self._online["pair"].weights) | with_prefix("block", self._online["block"].weights)
        return PairPolicy(arrays, self.header).decide(slots)

    def learn(self, step: Step) -> None:
        options = self.options
        self._memory.remember(step.slots, step.result, step.result.hash, step.next_slots)  # hash: the granted power
        if not self._centre:  # the first step
            self._centre[...] = step.result.reward.mean()
        if step.played_after < options.warm_slots:
            return
        for _ in range(step.updates_due(options.updates_per_slot)):
            batch = self._memory.transitions(self.rng, options.batch)
            next_choice = self._greedy_choice(batch.after)
            next_value = _q_value(self._target, batch.after, next_choice.assign, next_choice.request)
            if options.common_draws:
                next_value -= _q_without_history(self._target, batch.after, next_choice.assign)
            target = batch.reward - self._centre + options.gamma * next_value
            error = _q_value(self._online, batch.slots, batch.assign, batch.power) - target
            # The derivative of the mean squared error with respect to Q, then to each network's output.
            loss_gradient = (2.0 * error / len(error))[:, None]
            gradients = {
                "pair": loss_gradient * (batch.assign != IDLE),
                "block": loss_gradient * _relative_power(batch.power),
                "state": loss_gradient,
            }
            rate = options.rate * (1.0 - 0.9 * (step.played_before / options.slots))  # decays to a tenth
            for name, x in _network_inputs(batch.slots, batch.assign).items():
                self._online[name].adam_step(x.reshape(-1, x.shape[-1]), gradients[name].reshape(-1, 1), rate)
            self.log_values(loss=np.square(error))
            self.updates += 1


def _network_inputs(slots: Slots, assign: Ints) -> dict[str, Floats32]:
    """Return the input of each network: features of the served pairs, of the servers, and of the whole slot.

    An idle server gets the features of the last UE, so callers must mask it.
    """
    pairs = pair_features(slots)
    copies, servers = np.ogrid[: len(assign), : slots.params.M]
    summary = np.concatenate((pairs.mean((1, 2)), pairs.std((1, 2))), axis=1)
    return {"pair": pairs[copies, assign, servers], "block": block_features(slots), "state": summary}


def _q_value(networks: Mapping[str, Perceptron], slots: Slots, assign: Ints, power: Floats) -> Floats:
    """Return Q(s, a) for each row of the batch."""
    q, v, V = (networks[name](x)[..., 0] for name, x in _network_inputs(slots, assign).items())
    total: Floats = V + (q * (assign != IDLE)).sum(axis=1) + (v * _relative_power(power)).sum(axis=1)
    return total


def _q_without_history(networks: Mapping[str, Perceptron], slots: Slots, assign: Ints) -> Floats:
    """Return Q for the same slot and assignment, but with the reputation history cleared.

    Hash power is split again, under the caps that apply without a history.
    """
    # A and B are the two sums from which the reputation is computed.
    cleared = replace(slots, A=np.zeros_like(slots.A), B=np.zeros_like(slots.B))
    v = networks["block"](block_features(cleared))[..., 0].astype(np.float64)
    return _q_value(networks, cleared, assign, split_power(v, cleared.cap, slots.params.H))


def _relative_power(power: Floats) -> Floats:
    """Return the relative deviation of the hash power from 60 MHash/s, the default mean."""
    return (power - P_MEAN) / P_MEAN


train = partial(training.train, StructQ)
