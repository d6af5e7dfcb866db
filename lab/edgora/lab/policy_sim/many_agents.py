"""The city as a PettingZoo environment: `Device-v0`, in which each phone is an agent (reference/simulation.md)."""

from typing import Any

import numpy as np
from gymnasium import Space
from pettingzoo import AECEnv

from edgora.allocator.formats.arrays import Floats32
from edgora.lab.policy_sim.device_env import DeviceEnv
from edgora.wire.errors import Refused


class PhonesEnv(AECEnv):  # type: ignore[misc]
    """A phone has its turn when one of its tasks is ready. Its reward is minus the cost of its own tasks."""

    metadata = {"name": "edgora_phones_v0", "render_modes": [], "is_parallelizable": False}
    render_mode = None

    def __init__(self, *arguments: Any, render_mode: str | None = None, **keywords: Any) -> None:
        """The arguments are those of `DeviceEnv`."""
        super().__init__()
        if render_mode is not None:
            raise Refused(f"render_mode is {render_mode!r}, but nothing is rendered", field="render_mode")
        self._env = DeviceEnv(*arguments, **keywords)
        self.possible_agents = [f"phone_{ue}" for ue in range(self._env.phones)]

    def observation_space(self, agent: str) -> Space[Any]:  # noqa: ARG002 - all have the same
        return self._env.observation_space

    def action_space(self, agent: str) -> Space[Any]:  # noqa: ARG002
        return self._env.action_space

    def reset(self, seed: int | None = None, options: dict[str, Any] | None = None) -> None:
        self.agents = list(self.possible_agents)
        self.rewards, self._cumulative_rewards = (dict.fromkeys(self.agents, 0.0) for _ in range(2))
        self.terminations, self.truncations = (dict.fromkeys(self.agents, False) for _ in range(2))
        self.infos: dict[str, dict[str, Any]] = {agent: {} for agent in self.agents}
        self._rewarded: list[str] = []
        self._pass_turn(*self._env.reset(seed=seed, options=options))

    def observe(self, agent: str) -> Floats32:
        """A phone without a task to decide sees zeros."""
        return self._observation if agent == self.agent_selection else np.zeros_like(self._observation)

    def step(self, action: Any) -> None:
        # Unlike the helpers of the base class, this touches only the agents that a step concerns.
        agent = self.agent_selection
        self.rewards |= dict.fromkeys(self._rewarded, 0.0)
        self._rewarded = []
        if self.terminations[agent]:
            self._remove(agent, action)
            return
        self._cumulative_rewards[agent] = 0.0
        observation, _, _, _, info = self._env.step(action)
        self._rewarded = [self.possible_agents[ue] for ue in info["ues"]]
        for owner, (_, cost) in zip(self._rewarded, info["costs"], strict=True):
            self.rewards[owner] -= cost
        for owner in set(self._rewarded):
            self._cumulative_rewards[owner] += self.rewards[owner]
        self._pass_turn(observation, info)

    def _pass_turn(self, observation: Floats32, info: dict[str, Any]) -> None:
        self._observation = observation
        self.agent_selection: str = self.possible_agents[info.get("ue", -1)]
        if "ue" in info:
            self.infos[self.agent_selection] = {"task": info["task"]}
        else:
            self.terminations = dict.fromkeys(self.agents, True)
            self.infos = {agent: {"figures": info.get("figures", {})} for agent in self.agents}

    def _remove(self, agent: str, action: Any) -> None:
        if action is not None:
            raise ValueError("the run is over, so the only valid action is None")
        for table in (self.rewards, self._cumulative_rewards, self.terminations, self.truncations, self.infos):
            del table[agent]
        self.agents.pop()
        self.agent_selection = self.agents[-1] if self.agents else agent
