"""An allocation problem as an environment for any learner, with a flat observation and discrete actions.

An episode is one instance, drawn as by `edgora draw` or read from a file. Each step assigns one task to a server.
The rewards of an episode add up to the problem's objective.

    observation   features of each server for this task, then of the task and the remaining work; all within -1..1
    action        a server index; if tasks may be rejected, one extra action rejects the task
    mask          the allowed actions: `info["action_mask"]`, and `action_masks()` for sb3-contrib

A forbidden action is replaced by the allowed action with the highest index, so learners without mask support work too.
The observation and action spaces are sized for `servers` servers. An instance may have fewer; the actions for the
missing servers are then never allowed.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Any, ClassVar

import gymnasium
import numpy as np
from gymnasium import spaces

from edgora.allocator.formats.arrays import Bools, Floats, Floats32
from edgora.allocator.formats.files import read_named_instance
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import Refused

Agent = Callable[[Floats32, Bools], Any]
"""A function that maps an observation and its action mask to an action."""

_MAX_SEED = 2**31 - 1


class Episode(ABC):
    """The state of an instance whose tasks are being assigned one by one."""

    servers: int
    """The number of servers."""

    @property
    @abstractmethod
    def is_over(self) -> bool:
        """Whether every task has been decided."""

    @abstractmethod
    def features(self) -> tuple[Floats, Floats]:
        """Return the features of each server for the current task (servers, k), and all other features (l,)."""

    @abstractmethod
    def allowed_servers(self) -> Bools:
        """Return a mask of the servers that may take the current task (servers,)."""

    @abstractmethod
    def assign_task(self, server: int | None) -> float:
        """Assign the current task to `server`, or reject it if None. Advance to the next task and return the reward."""

    @abstractmethod
    def plan(self) -> Any:
        """Return the decisions as a plan, in the form that the problem's solvers return."""


class AllocationEnv(gymnasium.Env[Floats32, Any], ABC):
    """An environment in which each episode is one instance of a problem."""

    metadata: dict[str, Any] = {"render_modes": []}
    can_reject: ClassVar[bool]
    """Whether tasks may be rejected."""

    @takes_numpy
    def __init__(self, render_mode: str | None = None, *, instance: object = None, **settings: object) -> None:
        """`settings` are those of `edgora draw`, and `instance` is a file in place of them. Raises Refused.

        `render_mode` is accepted only because some libraries always pass it.
        """
        self.render_mode = render_mode
        self._settings = settings
        self._given = () if instance is None else self.load(read_named_instance(instance, settings))
        samples = map(self.new_episode, self._given or [self.draw(0, settings)])
        self._episode = max(samples, key=lambda episode: episode.servers)  # the spaces get their sizes from it
        if self._episode.is_over:
            raise Refused("an instance without tasks leaves nothing to decide", field="settings")
        self.servers = self._episode.servers
        self._action_count = self.servers + self.can_reject  # one more action rejects the task
        per_server, general = self._episode.features()
        self.observation_space = spaces.Box(-1.0, 1.0, (per_server.size + general.size,), np.float32)
        self.action_space = spaces.Discrete(self._action_count)

    @abstractmethod
    def draw(self, seed: int, settings: dict[str, object]) -> Any:
        """Draw the instance for this seed."""

    @abstractmethod
    def load(self, data: bytes) -> Sequence[Any]:
        """Return the instances of a file, at least one. Raises Refused."""

    @abstractmethod
    def new_episode(self, instance: Any) -> Episode:
        """Return a new episode for the instance."""

    @takes_numpy
    def reset(
        self, *, seed: int | None = None, options: dict[str, Any] | None = None
    ) -> tuple[Floats32, dict[str, Any]]:
        """Start an episode on `options["instance"]` if given, else on the instance of `seed`, else on a random one.

        Of a file with several instances, `seed` counts them from 0, and wraps around.
        """
        super().reset(seed=seed)
        instance = (options or {}).get("instance")
        if instance is None:
            seed = int(self.np_random.integers(_MAX_SEED)) if seed is None else seed
            instance = self._given[seed % len(self._given)] if self._given else self.draw(seed, self._settings)
        self._episode = self._checked_episode(instance)
        return self._observation(self._episode), {"action_mask": self.action_masks()}

    def step(self, action: Any) -> tuple[Floats32, float, bool, bool, dict[str, Any]]:
        episode = self._episode
        if episode.is_over:
            raise gymnasium.error.ResetNeeded("every task is decided: call reset")
        reward = self._apply_action(episode, action)
        return self._observation(episode), reward, episode.is_over, False, {"action_mask": self.action_masks()}

    def action_masks(self) -> Bools:
        """Return the mask of allowed actions. Once the episode is over, the mask is all True."""
        return self._action_mask(self._episode)

    def plan(self, instance: Any, agent: Agent) -> Any:
        """Run `agent` on an instance (drawn, read from a file, or from a running platform) and return its plan.

        This does not affect the current episode, and several threads may call it at once.
        """
        episode = self._checked_episode(instance)
        while not episode.is_over:
            self._apply_action(episode, agent(self._observation(episode), self._action_mask(episode)))
        return episode.plan()

    def _checked_episode(self, instance: Any) -> Episode:
        """Start an episode. Raises Refused if the instance has more servers than the spaces are sized for."""
        episode = self.new_episode(instance)
        if episode.servers > self.servers:
            detail = f"the instance has {episode.servers} servers: this environment was made for {self.servers}"
            raise Refused(detail, field="instance")
        return episode

    def _action_mask(self, episode: Episode) -> Bools:
        mask = np.ones(self._action_count, dtype=np.bool_)
        if not episode.is_over:
            mask[: self.servers] = False  # including the servers that this instance lacks
            mask[: episode.servers] = episode.allowed_servers()
        return mask

    def _apply_action(self, episode: Episode, action: Any) -> float:
        mask = self._action_mask(episode)
        chosen = int(action)
        if not 0 <= chosen < self._action_count:
            raise Refused(f"action is {chosen}: must be within 0..{self._action_count - 1}", field="action")
        if not mask[chosen]:
            chosen = int(np.flatnonzero(mask)[-1])
        return float(episode.assign_task(None if chosen == self.servers else chosen))

    def _observation(self, episode: Episode) -> Floats32:
        observation = np.zeros(self.observation_space.shape or (), dtype=np.float32)
        if not episode.is_over:
            per_server, general = episode.features()
            # Servers that the instance lacks leave zeros between the two parts.
            observation[: per_server.size] = per_server.ravel()
            observation[len(observation) - general.size :] = general
        return np.clip(observation, -1.0, 1.0, out=observation)
