"""Two deep Q-learning algorithms: the paper's DRLO, and our ddqn-vec.

All miners share one network, and each acts on its own observation. A system has one edge server, and N miners
with M streams of data each. In each time slot, x says which streams are offloaded to the server. D1 is a stream's new
data and D0 its buffered data, in kb.

DRLO (algorithm 2, eq. 17) has hidden layers of 300 and 200 units and makes one update per slot, on a batch of 128. It
has a target network: theta' in eq. 17, which the paper's listing omits. The target uses the plain maximum, as printed;
`double=true` selects double DQN. By default it observes, explores and is rewarded as RLO, the paper's Q-learning, is
(see `view`). There is no terminal state, so every target is bootstrapped.

ddqn-vec is double DQN on many parallel environments. An update costs far more than a slot, so `copies` systems collect
experience at once and there are only `ratio` updates per slot (privacy.md 4). It also differs from DRLO as follows:

- The reward of a slot is known before acting. Q(s,a) is that reward, computed as if the miner were alone, plus a
  network that learns the rest: future rewards, and the cost of waiting for other miners.
- New data, channel state and server load do not depend on actions. So an observed slot also gives the next state for
  every other action, and each transition trains all outputs. The outputs then share the transition's noise, which is
  much larger than the difference between actions. Sharing the noise makes that difference learnable.
- For the same reason, a slot gives the next state for any buffer fill. Half of the transitions are stored with
  uniformly random buffer fills, so the network also learns states that a good policy seldom visits.
- A miner's reward is reduced by the cost of the waiting that it causes other miners. Otherwise it would ignore that
  cost.
- The discount factor is 0.95, because the optimal policy for 0.85 is 1.7 % below the best average reward (privacy.md
  5). Rewards are centred.
- The loss is the squared error. Rewards are skewed, and with large noise the Huber loss would learn a median instead of
  a mean.
- The learning rate decays linearly to 2 % of its initial value. The saved policy is the target network, which is a
  moving average of the weights.
"""

from dataclasses import replace
from typing import Annotated

import msgspec
import numpy as np
from numpy.typing import DTypeLike, NDArray

from edgora.allocator.formats.arrays import Count, Discount, Floats32, Ints, Positive, Share
from edgora.allocator.learn.network import Arrays, Floats, Perceptron, TrainableNetwork, initial_weights, with_prefix
from edgora.allocator.learn.replay import Replay, Rows
from edgora.allocator.privacy.model import Instance
from edgora.allocator.privacy.policies import MAX_JOINT
from edgora.allocator.privacy.slot import Bits, State, actions_to_bits, sum_of_others
from edgora.allocator.privacy.trained import feature_count, features, header, known_rewards
from edgora.allocator.privacy.training import Agent, EpsilonGreedyLearner, Rate
from edgora.allocator.privacy.view import ViewName, view_of
from edgora.wire.errors import Refused


class DeepAgent(Agent):
    """An agent with a Q-network and a replay buffer."""

    def build_network(self, outputs: int, **fields: tuple[tuple[int, ...], DTypeLike]) -> None:
        """Create the network with `outputs` outputs, and a replay buffer whose transitions have these `fields`.

        The field `seen` is the observation, and `after` the next one.
        """
        (inputs,), _ = fields["seen"]
        self.create_network(inputs, outputs)
        max_transitions = (self.slots + self.copies) * self.transitions_per_slot()
        self.memory = self.parts["memory"] = Replay(min(self.options.replay, max_transitions), fields)

    def create_network(self, inputs: int, outputs: int) -> None:
        """Create the network and add it to `parts`, which checkpoints store."""
        weights = initial_weights(self.rng, inputs, *self.options.hidden, outputs)
        self.network = self.parts["network"] = TrainableNetwork(weights, self.options.polyak)

    def transitions_per_slot(self) -> int:
        return self.instance.N

    def epsilon_greedy(self, values: Floats, slot: int) -> Ints:
        """Choose actions epsilon-greedily from their Q-values."""
        greedy = values.argmax(axis=-1)
        explores = self.rng.random(greedy.shape) < self.epsilon(slot)
        actions: Ints = np.where(explores, self.rng.integers(0, values.shape[-1], greedy.shape), greedy)
        return actions

    def update(self, rate: float) -> None:
        """Make one gradient step on a batch from the replay buffer, with learning rate `rate`."""
        batch = self.memory.sample(self.rng, self.options.batch)
        loss, gradient = self.loss(batch)
        self.network.adam_step(batch["seen"], gradient, rate)
        self.log_values(loss=loss)
        self.updates += 1

    def loss(self, batch: Rows) -> tuple[Floats, Floats]:
        """Return the loss on a batch of transitions, and its gradient with respect to the network's outputs."""
        raise NotImplementedError


class DrloAgent(DeepAgent):
    def start(self) -> None:
        self.view = view = view_of(self.options.view, self.instance)
        # The shape and the type of each field of a transition.
        observation = ((view.inputs,), np.float32)
        action = ((view.heads, 1), np.int64)
        reward = ((), np.float32)
        self.build_network(view.heads * view.choices, seen=observation, action=action, reward=reward, after=observation)

    def transitions_per_slot(self) -> int:
        return self.view.rows

    def step(self, slot: int) -> None:
        # Each row of the view acts epsilon-greedily. There is one system, so [0] drops the batch axis.
        view = self.view
        observation = view.observe(self.simulation.state)[0]
        action = self.choose(observation, slot)
        rewards = self.play(view.offloaded(action[None])).reward[0]
        self.learn(observation, action, rewards, view.observe(self.simulation.state)[0])

    def choose(self, observation: Floats32, slot: int) -> Ints:
        return self.epsilon_greedy(self._q_values(self.network, observation), slot)

    def learn(
        self, observation: Floats32, action: Ints, rewards: NDArray[np.float64], next_observation: Floats32
    ) -> None:
        """Store a slot's transitions, and make one update. `rewards` has one for each miner."""
        reward = self.options.reward_scale * self.view.rewards(rewards)
        self.memory.add(seen=observation, action=action[:, :, None], reward=reward, after=next_observation)
        if len(self.memory) >= self.options.batch:
            self.update(self.options.lr)

    def loss(self, batch: Rows) -> tuple[Floats, Floats]:
        """Return the Huber loss and its gradient. The loss is quadratic for errors below 1 and linear above."""
        target_values = self._q_values(self.network.target, batch["after"])
        selector_values = self._q_values(self.network, batch["after"]) if self.options.double else target_values
        next_value = np.take_along_axis(target_values, selector_values.argmax(axis=2)[:, :, None], axis=2)
        target = batch["reward"][:, None, None] + self.instance.constants.gamma * next_value
        values = self._q_values(self.network, batch["seen"])
        error = np.take_along_axis(values, batch["action"], axis=2) - target
        clipped = np.clip(error, -1.0, 1.0)
        gradient = np.zeros_like(values)
        np.put_along_axis(gradient, batch["action"], clipped / error.size, axis=2)
        return clipped * (error - 0.5 * clipped), gradient.reshape(len(gradient), -1)

    def _q_values(self, network: Perceptron, observations: Floats) -> Floats:
        """Return the Q-values for `observations`, with shape (rows, heads, choices)."""
        return network(observations).reshape(-1, self.view.heads, self.view.choices)

    def policy_arrays(self) -> Arrays:
        return with_prefix("q", self.network.weights)


class DeepLearner(EpsilonGreedyLearner, frozen=True):
    """Options that the deep Q-learners share."""

    hidden: tuple[Count, Count] = (300, 200)
    replay: Count = 100_000
    """Capacity of the replay buffer, in transitions. Each miner or stream adds one transition per slot."""
    batch: Count = 128
    lr: Rate = 1e-3
    polyak: Rate = 0.005
    """Polyak averaging: the fraction by which the target network moves towards the online network per update."""
    reward_scale: Positive = 0.02  # rewards are multiplied by this before the network learns them


class Drlo(DeepLearner, frozen=True):
    """Options of DRLO."""

    agent = DrloAgent
    kind = "network"  # the kind of policy file with `view=miner`; see `trained`
    algo = "DRLO"

    double: bool = False
    """Whether to use double DQN: the online network picks the next action, and the target network evaluates it."""
    view: ViewName = "stream"
    """What the network observes: the paper's state of one stream, as RLO does, or all that a miner knows."""

    def policy_header(self, instance: Instance) -> dict[str, object]:
        return header(view_of(self.view, instance).kind, instance)


class DdqnVecAgent(DeepAgent):
    """The agent of ddqn-vec. It trains in numpy; `ddqn_vec_torch` replaces its network."""

    def start(self) -> None:
        M = self.instance.M
        inputs = feature_count(self.instance)
        if M > MAX_JOINT:
            detail = f"M is {M}: ddqn-vec enumerates decisions of at most {MAX_JOINT} streams; use afterstate or DRLO"
            raise Refused(detail, field="M")
        actions = 2**M
        self.build_network(  # `_store_transitions` describes the fields
            actions,
            seen=((inputs,), np.float32),
            rest=((actions,), np.float32),
            after=((actions, inputs), np.float32),
            known=((actions, actions), np.float32),
        )
        self.centre = self.tables["centre"] = np.zeros((), np.float32)
        """Moving average of the scaled reward. It is subtracted from the targets. Checkpoints store `tables`."""

    def step(self, slot: int) -> None:
        # Act epsilon-greedily in all copies, and store the transitions.
        before = self.simulation.state
        scale = self.options.reward_scale
        values = self.predict(features(before, self.instance)) + scale * known_rewards(before, self.instance)
        x = actions_to_bits(self.epsilon_greedy(values, slot), self.instance.M)
        reward = self.play(x).reward.mean()
        self._store_transitions(before, x, self.simulation.state)
        self.centre += 0.02 * (scale * reward - self.centre)  # averages over about 50 steps
        # Make `ratio` updates per slot played. The learning rate decays to 2 %.
        slot += self.copies
        rate = self.options.lr * max(0.02, 1.0 - slot / self.slots)
        while self.updates < int(self.options.ratio * slot) and len(self.memory) >= self.options.batch:
            self.update(rate)

    def predict(self, observations: Floats) -> Floats:
        """Return the online network's outputs: the part of each action's value that is not known before acting."""
        return self.network(observations)

    def _store_transitions(self, before: State, x: Bits, after: State) -> None:
        """Store one transition per miner, with the result of each action that the miner could have taken.

        The other miners' actions stay as played. A fraction `anew` of the miners gets random buffer fills in place of
        the real ones. A transition has these fields:

            seen     the observation
            rest     for each action, the reward from waiting between miners (zero or negative)
            after    for each action, the next observation
            known    for each action, the known rewards of all actions in the next state
        """
        instance = self.instance
        model = instance.model
        scale = self.options.reward_scale
        random_D0 = self.rng.uniform(0.0, instance.constants.B, before.D0.shape)  # B is a buffer's capacity
        redrawn = self.rng.random(x.shape[:2]) < self.options.anew
        state = replace(before, D0=np.where(redrawn[:, :, None], random_D0, before.D0))
        kb = state.D0 + state.D1
        work = model.work(kb)
        buffered = model.buffer_after(kb)
        other_streams = sum_of_others(x.sum(axis=2), 1)  # what the other miners have at the server
        other_work = sum_of_others((work * x).sum(axis=2), 1)
        wait_rewards, next_obs, next_rewards = [], [], []
        for bits in actions_to_bits(np.arange(2**instance.M), instance.M):
            waits = other_work * bits.sum()
            if not self.options.own:
                waits = waits + other_streams * (work * bits).sum(axis=2)  # the waiting that this miner causes
            # The server works in random order, so on average a stream waits for half of the others' work.
            wait_rewards.append(-0.5 * scale * model.wait_price * waits)
            next_state = replace(after, D0=np.where(bits, 0.0, buffered))
            next_obs.append(self._features(next_state, after))
            next_rewards.append(scale * known_rewards(next_state, instance))
        rows = {
            "rest": np.stack(wait_rewards, axis=2),
            "after": np.stack(next_obs, axis=2),
            "known": np.stack(next_rewards, axis=2),
            "seen": self._features(state, before),
        }
        self.memory.add(**{name: array.reshape(-1, *array.shape[2:]) for name, array in rows.items()})

    def _features(self, state: State, real_state: State) -> Floats32:
        """Return the observation of `state`, whose buffers were changed. All miners' mean fill is from `real_state`."""
        observation = features(state, self.instance)
        if self.instance.N > 1:  # only then is there a mean fill, as the last feature
            observation[:, :, -1] = features(real_state, self.instance)[:, :, -1]
        return observation

    def loss(self, batch: Rows) -> tuple[Floats, Floats]:
        """Return the squared error against the double-DQN target, and its gradient."""
        next_values = self.network(batch["after"]) + batch["known"]
        best = next_values.argmax(axis=2)[:, :, None]
        next_value = np.take_along_axis(self.network.target(batch["after"]) + batch["known"], best, axis=2)[..., 0]
        error = self.network(batch["seen"]) - (batch["rest"] - self.centre + self.options.discount * next_value)
        return np.square(error), 2.0 / error.size * error

    def policy_arrays(self) -> Arrays:
        return with_prefix("q", self.network.target.weights)


class DdqnVec(DeepLearner, frozen=True):
    """Options of ddqn-vec."""

    agent = DdqnVecAgent
    kind = "residual"  # the policy adds the known reward to the network's outputs
    algo = "ddqn-vec"
    default_slots = (50_000, 40_000)  # the length of training for one miner, and for several

    hidden: tuple[Count, Count] = (128, 64)
    discount: Discount = 0.95
    copies: Count = 100
    """Number of systems simulated in parallel."""
    ratio: Annotated[float, msgspec.Meta(gt=0, le=10)] = 0.05
    """Gradient updates per slot."""
    batch: Count = 256
    replay: Count = 200_000
    lr: Rate = 4e-3
    polyak: Rate = 0.05
    anew: Share = 0.5
    """Fraction of transitions that are stored with random buffer fills."""
    own: bool = False
    """Whether a miner learns from its own reward only, ignoring the waiting that it causes other miners."""
    log_every: Count = 1_000

    def policy_header(self, instance: Instance) -> dict[str, object]:
        return header(self.kind, instance, scale=self.reward_scale)
