"""The reinforcement learning environments of the privacy problem.

In every time slot, a miner either offloads each of its streams of data to the edge server or processes it itself.

`PrivacyEnv` is one system of miners, `PrivacyVectorEnv` is a batch of systems, and `MinersEnv` has one agent per miner.
All three follow `evaluation.Simulation`, and their observations are `trained.features`. Their settings are those of
`edgora draw privacy --set`: N (miners), M (streams per miner), beta (weight of energy), w_P (weight of privacy), slots,
and the constants of privacy.md 1. `instance` names a file that has them.

With at most four streams, a miner's action is an integer 0..2^M - 1, where bit m means that stream m is offloaded. With
more streams it is an array of M bits. Every action is always allowed, so the action masks are all true. The reward is
the mean over the miners, except that `MinersEnv` gives each miner its own reward.

There is no terminal state (privacy.md 2), so `terminated` is never true. `PrivacyEnv` and `MinersEnv` truncate an
episode after `slots` slots, because callers expect episodes to end; a learner should bootstrap at that point. The
vectorised form is never truncated and never resets itself.

Importing this module registers `edgora/Privacy-v0`.
"""

from collections.abc import Mapping
from typing import Any, ClassVar

import gymnasium
import numpy as np
from gymnasium import spaces
from gymnasium.vector import AutoresetMode, VectorEnv
from gymnasium.vector.utils import batch_space
from numpy.typing import NDArray
from pettingzoo import ParallelEnv

from edgora.allocator.envs.allocation import Agent
from edgora.allocator.formats.arrays import Bools, Floats32
from edgora.allocator.privacy.evaluation import Simulation, TableSimulation, is_exact
from edgora.allocator.privacy.exact import miner_tables
from edgora.allocator.privacy.model import Instance, draw
from edgora.allocator.privacy.policies import MAX_JOINT
from edgora.allocator.privacy.slot import Bits, State, actions_to_bits
from edgora.allocator.privacy.trained import bounds, feature_count, features
from edgora.allocator.privacy.training import split_settings
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import Refused

ENV_ID = "edgora/Privacy-v0"

_MAX_SEED = 2**31 - 1


class PrivacyVectorEnv(VectorEnv[Floats32, Any, NDArray[Any]]):
    """`num_envs` independent systems, each controlled by one agent.

    For one miner with one stream, steps are table lookups and reach about ten million slots per second.
    """

    metadata: dict[str, Any] = {"render_modes": [], "autoreset_mode": AutoresetMode.DISABLED}

    @takes_numpy
    def __init__(self, num_envs: int = 1, render_mode: None = None, **settings: object) -> None:
        """Gymnasium passes `render_mode`, but nothing is rendered. Raises Refused for an invalid setting."""
        self.render_mode = render_mode
        self.num_envs = num_envs
        self.instance = _instance(settings)  # its seed 0, and that below, is a dummy: `reset` seeds the simulation
        self.single_observation_space, self.single_action_space = _spaces(self.instance)
        self.observation_space = batch_space(self.single_observation_space, num_envs)
        self.action_space = batch_space(self.single_action_space, num_envs)
        self._simulation: Simulation | TableSimulation
        if is_exact(self.instance):  # one miner with one stream: precompute every observation and metric
            tables = miner_tables(self.instance)
            self._simulation = TableSimulation(tables, num_envs, 0)
            self._features = features(tables.states, self.instance)[:, 0]
            self._metric_names = tuple(tables.metrics)
            self._metrics = np.stack([values.ravel() for values in tables.metrics.values()], axis=1)
        else:
            self._simulation = Simulation(self.instance, num_envs, 0)

    @takes_numpy
    def reset(
        self,
        *,
        seed: int | list[int | None] | None = None,
        options: dict[str, Any] | None = None,  # noqa: ARG002  # none are known
    ) -> tuple[Floats32, dict[str, Any]]:
        """Reset all systems. They share one generator (privacy.md 2), so only the first seed of a list counts."""
        seed = seed[0] if isinstance(seed, list) and seed else seed
        assert seed is None or isinstance(seed, int)
        super().reset(seed=seed)
        self._simulation.reset(int(self.np_random.integers(_MAX_SEED)) if seed is None else seed)
        return self._observe(), {}

    def step(self, actions: Any) -> tuple[Floats32, NDArray[Any], Bools, Bools, dict[str, Any]]:
        if isinstance(self._simulation, TableSimulation):
            cells = self._simulation.step(_checked_actions(actions, max_action=1))  # each is 2 * state + action
            info = dict(zip(self._metric_names, self._metrics.take(cells, axis=0).T, strict=True))
        else:
            info = self._simulation.step(_offload_bits(actions, self.instance)).means()
        reward = info.pop("reward")
        all_false = np.zeros(self.num_envs, dtype=np.bool_)
        return self._observe(), reward, all_false, all_false, info

    def _observe(self) -> Floats32:
        if isinstance(self._simulation, TableSimulation):
            return self._features.take(self._simulation.index, axis=0)
        return features(self._simulation.state, self.instance).reshape(self.observation_space.shape or ())


class PrivacyEnv(gymnasium.Env[Floats32, Any]):
    """One system, in which a single agent decides for all miners."""

    metadata: dict[str, Any] = {"render_modes": []}

    @takes_numpy
    def __init__(self, render_mode: None = None, **settings: object) -> None:
        """Raises Refused for an invalid setting."""
        self.render_mode = render_mode
        self._vector_env = PrivacyVectorEnv(1, None, **settings)
        self.instance = self._vector_env.instance
        self.observation_space = self._vector_env.single_observation_space
        self.action_space = self._vector_env.single_action_space
        self._slots_played = 0

    @takes_numpy
    def reset(
        self,
        *,
        seed: int | None = None,
        options: dict[str, Any] | None = None,  # noqa: ARG002  # none are known
    ) -> tuple[Floats32, dict[str, Any]]:
        super().reset(seed=seed)
        self._slots_played = 0
        observations, info = self._vector_env.reset(seed=seed)
        return observations[0], info | {"action_mask": self.action_masks()}

    def step(self, action: Any) -> tuple[Floats32, float, bool, bool, dict[str, Any]]:
        observations, reward, _, _, info = self._vector_env.step(np.asarray(action)[None])
        self._slots_played += 1
        truncated = self._slots_played >= self.instance.slots
        metrics = {name: float(values[0]) for name, values in info.items()}
        return observations[0], float(reward[0]), False, truncated, metrics | {"action_mask": self.action_masks()}

    def action_masks(self) -> Bools:
        """Return an all-true mask: 2^M entries per miner, or two per stream if M is above four."""
        N, M = self.instance.N, self.instance.M
        return np.ones(N * (2**M if M <= MAX_JOINT else 2 * M), dtype=np.bool_)

    def plan(self, instance: Instance, agent: Agent) -> "AgentPolicy":
        """Wrap a trained agent as a policy for `instance`. Raises Refused if N or M differ from this environment's."""
        if (instance.N, instance.M) != (self.instance.N, self.instance.M):
            detail = f"the instance has N={instance.N} M={instance.M}: this environment was made for "
            raise Refused(f"{detail}N={self.instance.N} M={self.instance.M}", field="instance")
        return AgentPolicy(instance, agent, self.action_masks())


class AgentPolicy:
    """Adapts an agent to `policies.Policy`. The agent is called once for each system in the batch."""

    def __init__(self, instance: Instance, agent: Agent, mask: Bools) -> None:
        self._instance, self._agent, self._mask = instance, agent, mask

    def act(self, state: State) -> Bits:
        observations = features(state, self._instance)
        rows = observations[:, 0] if self._instance.N == 1 else observations
        return _offload_bits(np.array([self._agent(row, self._mask) for row in rows]), self._instance)


class MinersEnv(ParallelEnv):  # type: ignore[misc]  # pettingzoo publishes no types
    """A PettingZoo parallel environment with one agent per miner. Each has its own observation and reward."""

    metadata: ClassVar[dict[str, Any]] = {"name": "edgora_privacy_v0", "render_modes": []}

    @takes_numpy
    def __init__(self, render_mode: None = None, **settings: object) -> None:
        """Raises Refused for an invalid setting."""
        self.render_mode = render_mode
        self.instance = _instance(settings)
        self.possible_agents = [f"miner_{i}" for i in range(self.instance.N)]
        self.agents: list[str] = []
        self.observation_spaces = dict.fromkeys(self.possible_agents, _box(self.instance))
        self.action_spaces = dict.fromkeys(self.possible_agents, _miner_actions(self.instance.M))
        self._simulation = Simulation(self.instance, 1, 0)
        self._is_seeded = False
        self._slots_played = 0

    def observation_space(self, agent: str) -> spaces.Space[Any]:
        return self.observation_spaces[agent]

    def action_space(self, agent: str) -> spaces.Space[Any]:
        return self.action_spaces[agent]

    @takes_numpy
    def reset(
        self,
        seed: int | None = None,
        options: dict[str, Any] | None = None,  # noqa: ARG002  # none are known
    ) -> tuple[dict[str, Any], ...]:
        # Entropy is drawn only now, so that copies of a new environment differ too.
        rng = self._simulation.rng if self._is_seeded else np.random.default_rng()
        self._simulation.reset(int(rng.integers(_MAX_SEED)) if seed is None else seed)
        self._is_seeded = True
        self.agents = list(self.possible_agents)
        self._slots_played = 0
        return self._observe(), {agent: {} for agent in self.agents}

    def step(self, actions: Mapping[str, Any]) -> tuple[dict[str, Any], ...]:
        """Return observations, rewards, terminations, truncations and infos, each keyed by agent."""
        agents = self.agents
        result = self._simulation.step(_offload_bits(np.array([actions[agent] for agent in agents]), self.instance))
        self._slots_played += 1
        truncated = self._slots_played >= self.instance.slots
        rewards = dict(zip(agents, result.reward[0].tolist(), strict=True))
        per_agent = zip(agents, result.P[0].tolist(), result.cost[0].tolist(), strict=True)
        infos = {agent: {"privacy": privacy, "cost": cost} for agent, privacy, cost in per_agent}
        if truncated:
            self.agents = []
        return self._observe(), rewards, dict.fromkeys(agents, False), dict.fromkeys(agents, truncated), infos

    def _observe(self) -> dict[str, Floats32]:
        rows = features(self._simulation.state, self.instance)[0]
        return dict(zip(self.possible_agents, rows, strict=True))


def _instance(settings: Mapping[str, object]) -> Instance:
    known, unknown = split_settings(settings)
    return draw(0, known | unknown)  # it refuses the unknown ones


def _spaces(instance: Instance) -> tuple[spaces.Space[Any], spaces.Space[Any]]:
    """Return the observation space and the action space of one system. With several miners, each miner has a row."""
    N, M = instance.N, instance.M
    if N == 1:
        return _box(instance), _miner_actions(M)
    actions = spaces.MultiDiscrete([2**M] * N) if M <= MAX_JOINT else spaces.MultiBinary([N, M])
    return _box(instance, N), actions


def _box(instance: Instance, *rows: int) -> spaces.Box:
    """Return the observation space of one miner, or of `rows` miners."""
    return spaces.Box(*bounds(instance), (*rows, feature_count(instance)))


def _miner_actions(M: int) -> spaces.Space[Any]:
    """Return the action space of one miner."""
    return spaces.Discrete(2**M) if M <= MAX_JOINT else spaces.MultiBinary(M)


def _offload_bits(actions: Any, instance: Instance) -> Bits:
    """Convert a batch of actions to offload decisions (B,N,M), where B is the number of systems."""
    N, M = instance.N, instance.M
    if M <= MAX_JOINT:
        return actions_to_bits(_checked_actions(actions, 2**M - 1).reshape(-1, N), M)
    return _checked_actions(actions, 1).reshape(-1, N, M).astype(np.bool_)


def _checked_actions(actions: Any, max_action: int) -> NDArray[Any]:
    """Return the actions as an array. Raises Refused if any is outside 0..`max_action`."""
    array = np.asarray(actions)
    if array.min() < 0 or array.max() > max_action:
        raise Refused(f"actions are {array.min()}..{array.max()}: must be within 0..{max_action}", field="action")
    return array
