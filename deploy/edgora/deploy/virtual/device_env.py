"""The phones' decisions as a Gymnasium environment, `edgora/Device-v0` (city.md).

A step decides one task. Action 0 computes it on the phone; the others are each server with each share. The reward is
minus the cost of the tasks that ended before the next decision.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import gymnasium
import numpy as np
from gymnasium import spaces
from msgspec.structs import replace

from edgora.allocator.formats.arrays import Floats32
from edgora.city.choices import DeviceView, Place
from edgora.deploy.scenario import Scenario
from edgora.deploy.virtual.env import scenario_with
from edgora.deploy.virtual.run import VirtualRun, warn_of_unused_keys
from edgora.wire.errors import Refused

__all__ = ["DeviceAgent", "DeviceEnv"]

_SHARES = (1.0, 0.75, 0.5)
_FEATURES = 10
_MOST = 4.0
"""No feature is larger. Times are in deadlines, and it matters little by how many a task is late."""


def _options(task: DeviceView, shares: Sequence[float]) -> list[tuple[Place, float]]:
    servers = range(len(task.servers))
    return [("here", 0.0), *((server, share if task.splittable else 1.0) for server in servers for share in shares)]


def _answer(task: DeviceView, shares: Sequence[float], action: int) -> tuple[Place, float]:
    options = _options(task, shares)
    if not 0 <= action < len(options):
        raise Refused(f"the action is {action}; it must be within 0..{len(options) - 1}", field="action")
    return options[action]


def _observe(task: DeviceView, shares: Sequence[float]) -> Floats32:
    per_ms = 1 / max(task.left_ms, 0.001)
    rows = [
        (
            per_ms * task.estimate_ms(place, share),
            task.settings.joule_cost * task.estimate_j(place, share),
            share,
            per_ms * 1000 * (1 - share) * task.fuel / task.speed,
            per_ms * 8000 * share * task.input_bytes / task.rate_bits_s,
            per_ms * 1000 * share * task.fuel / task.servers[place].speed if isinstance(place, int) else 0.0,
            per_ms * task.queue_ms,
            per_ms * task.radio_queue_ms,
            per_ms * task.backlog_ms[place] if isinstance(place, int) else 0.0,
            task.battery,
        )
        for place, share in _options(task, shares)
    ]
    return np.array(rows, np.float32).clip(0.0, _MOST)


class DeviceEnv(gymnasium.Env[Floats32, np.int64]):
    """One episode is one run of a scenario, whose seed is that of `reset`. An observation has a row for each action."""

    def __init__(
        self,
        scenario: str | Path | Scenario = "headsets",
        settings: Mapping[str, object] | None = None,
        shares: Sequence[float] = _SHARES,
    ) -> None:
        self._scenario, self._shares = scenario_with(scenario, settings), shares
        if not self._scenario.workloads:
            raise Refused("a phone decides the tasks of workloads", field="scenario", fix="add [[workloads]]")
        if not (shares and all(0 < share <= 1 for share in shares)):
            raise Refused(f"shares is {shares}; each must be above 0 and at most 1", field="shares")
        warn_of_unused_keys(replace(self._scenario, device=replace(self._scenario.device, policy="agent")))
        self._shape = (1 + self._scenario.sellers * len(shares), _FEATURES)
        self.action_space = spaces.Discrete(self._shape[0])
        self.observation_space = spaces.Box(0.0, _MOST, self._shape, np.float32)
        self._run: VirtualRun | None = None
        self._task: DeviceView | None = None
        self._rewarded = 0
        """How many of the run's ended tasks have been rewarded."""

    def reset(
        self, *, seed: int | None = None, options: dict[str, Any] | None = None
    ) -> tuple[Floats32, dict[str, Any]]:
        super().reset(seed=seed, options=options)
        seed = int(self.np_random.integers(2**31)) if seed is None else seed
        self._run, self._rewarded = VirtualRun(replace(self._scenario, seed=seed)), 0
        return self._play_on(self._run)

    def step(self, action: np.int64) -> tuple[Floats32, float, bool, bool, dict[str, Any]]:
        run = self._run
        if run is None:
            raise gymnasium.error.ResetNeeded("call reset() before step(), and after an episode has ended")
        if self._task is not None:
            run.decide(_answer(self._task, self._shares, int(action)))
        observation, info = self._play_on(run)
        ended, self._rewarded = run.ended[self._rewarded :], len(run.ended)
        info["costs"] = [(task.task, task.cost) for task in ended]
        if self._task is None:
            info["figures"], self._run = run.outcome().figures(), None
        return observation, -float(sum(task.cost for task in ended)), self._task is None, False, info

    def _play_on(self, run: VirtualRun) -> tuple[Floats32, dict[str, Any]]:
        task = self._task = run.next_task()
        if task is None:
            return np.zeros(self._shape, np.float32), {}
        return _observe(task, self._shares), {"task": task.number, "ue": task.ue}


class DeviceAgent:
    """Makes a device policy of an agent that has learnt in `DeviceEnv`, for all three kinds of time."""

    def __init__(self, act: Callable[[Floats32], int], shares: Sequence[float] = _SHARES) -> None:
        """`act` returns the action for an observation. `shares` are those of the environment."""
        self._act, self._shares = act, shares

    def decide(self, task: DeviceView) -> tuple[Place, float]:
        return _answer(task, self._shares, int(self._act(_observe(task, self._shares))))
