"""A scenario in virtual time as a Gymnasium environment, `edgora/City-v0` (experiments.md).

A step places one task of a round, or lets it wait. After the round's last task, time runs on to the next round. The
reward is the value of the results that reached their phones in time meanwhile, so it comes long after its cause, and a
task that takes a slot now may cost a better one later.
"""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import gymnasium
import msgspec
import numpy as np
from gymnasium import spaces
from msgspec.structs import replace

from edgora.allocator.columns import server_ids
from edgora.allocator.formats.arrays import Bools, Floats32
from edgora.allocator.live import LiveRound
from edgora.allocator.table import Plan
from edgora.deploy.scenario import Scenario, load
from edgora.foundation.numpy_values import takes_numpy
from edgora.lab.policy_sim.run import VirtualRun, warn_of_unused_keys
from edgora.wire.errors import Refused

_AGENT = "agent"
"""The name of the policy in the market, and in the run's record."""
_TASK_FEATURES, _SERVER_FEATURES = 6, 6
_MOST = 50.0
"""No feature is larger. Most are logarithms, which never get there."""


def scenario_with(scenario: str | Path | Scenario, settings: Mapping[str, object] | None) -> Scenario:
    """Return an environment's scenario. `settings` change keys of its file, as `--set` does."""
    if not isinstance(scenario, Scenario):
        return load(Path(scenario), settings or {})
    if settings:
        raise Refused("settings change a scenario's file, not a loaded scenario", field="settings")
    return scenario


class _Placing:
    """A round while its tasks are placed one after the other. Servers are numbered as in the scenario."""

    def __init__(self, view: LiveRound, servers: int) -> None:
        self.view, self._servers = view, servers
        self._ids = np.array(server_ids(view.instance))
        self.plan: Plan = view.table.rejected()
        self._left, self._weights = view.table.room.copy(), view.table.weights()
        self.task = -1
        self._advance()

    @property
    def is_over(self) -> bool:
        return self.task == self.view.m

    def _fits(self) -> Bools:
        fits: Bools = self.view.table.feasible[:, self.task] & (self._weights[:, self.task] <= self._left)
        return fits

    def _advance(self) -> None:
        """Go to the next task that some server can still take."""
        self.task += 1
        while not self.is_over and not self._fits().any():
            self.task += 1

    def mask(self) -> Bools:
        allowed = np.zeros(self._servers + 1, np.bool_)
        allowed[self._ids], allowed[-1] = self._fits(), True
        return allowed

    def place(self, action: int) -> None:
        """Give the task to a server. It waits if the action is the last one, or a server that cannot take it."""
        if action < self._servers and self.mask()[action]:
            index = self.plan[self.task] = int(np.flatnonzero(self._ids == action)[0])
            self._left[index] -= self._weights[index, self.task]
        self._advance()

    def observation(self) -> Floats32:
        view, task = self.view, self.task
        gwei = np.maximum(view.worth.astype(np.float64), 0.0) / 1e9
        later = np.arange(view.m) > task
        of_task = [
            np.log1p(max(0.0, view.deadline[task])),
            np.log1p(gwei[:, task].max()),
            np.log1p(later.sum()),
            np.log1p(max(0.0, view.deadline[later].min())) if later.any() else 0.0,
            np.log1p(gwei[:, later].max(initial=0.0)),
            np.nan_to_num(view.battery[task], nan=1.0),
        ]
        of_servers = np.zeros((self._servers, _SERVER_FEATURES))
        of_servers[self._ids] = np.column_stack(
            (
                self._fits(),
                np.log1p(view.time[:, task]),
                np.log1p(gwei[:, task]),
                self._left / np.maximum(view.table.room + view.used, 1),
                np.arange(view.n) == view.origin[task],
                np.log1p(np.nan_to_num(view.energy[:, task])),
            )
        )
        features: Floats32 = np.clip(np.append(of_task, of_servers), 0.0, _MOST).astype(np.float32)
        return features


class CityEnv(gymnasium.Env[Floats32, np.int64]):
    """One episode is one run of a scenario, whose seed is that of `reset`."""

    @takes_numpy
    def __init__(
        self,
        scenario: str | Path | Scenario = "rush",
        settings: Mapping[str, object] | None = None,
        miss_penalty: float = 0.0,
    ) -> None:
        """`settings` change keys of a scenario's file, as `--set` does. A missed task costs `miss_penalty` gwei."""
        has_users_keys = scenario != "rush" or bool(settings)  # rush's own `[device]` is for runs with a device policy
        scenario = scenario_with(scenario, settings)
        if has_users_keys:
            warn_of_unused_keys(replace(scenario, policy="agent"))
        self._scenario = msgspec.structs.replace(scenario, policy=_AGENT)
        self._miss_penalty, self._servers = miss_penalty, max(scenario.consortium.nodes, scenario.sellers)
        self.action_space = spaces.Discrete(self._servers + 1)
        size = _TASK_FEATURES + _SERVER_FEATURES * self._servers
        self.observation_space = spaces.Box(0.0, _MOST, (size,), np.float32)
        self._run: VirtualRun | None = None
        self._placing: _Placing | None = None
        self._rewarded = 0
        """How many of the run's ended tasks have been rewarded."""

    @takes_numpy
    def reset(
        self, *, seed: int | None = None, options: dict[str, Any] | None = None
    ) -> tuple[Floats32, dict[str, Any]]:
        super().reset(seed=seed, options=options)
        seed = int(self.np_random.integers(2**31)) if seed is None else seed
        self._run = VirtualRun(msgspec.structs.replace(self._scenario, seed=seed))
        self._run.warn_of_rows()
        self._placing, self._rewarded = None, 0
        self._play_on(self._run)
        return self._observation(), {"action_mask": self.action_masks()}

    def step(self, action: np.int64) -> tuple[Floats32, float, bool, bool, dict[str, Any]]:
        run = self._run
        if run is None:
            raise gymnasium.error.ResetNeeded("call reset() before step(), and after an episode has ended")
        if not 0 <= int(action) <= self._servers:
            raise Refused(f"the action is {action}; it must be within 0..{self._servers}", field="action")
        if self._placing is not None:
            self._placing.place(int(action))
            self._play_on(run)
        ended, self._rewarded = run.ended[self._rewarded :], len(run.ended)
        reward = sum(-self._miss_penalty if task.missed else task.value_gwei for task in ended)
        info: dict[str, Any] = {"action_mask": self.action_masks()}
        if self._placing is None:
            info["figures"], self._run = run.outcome().figures(), None
        return self._observation(), float(reward), self._placing is None, False, info

    def action_masks(self) -> Bools:
        """Return which actions place the task. The last one, to wait, is always allowed."""
        return np.arange(self._servers + 1) == self._servers if self._placing is None else self._placing.mask()

    def _observation(self) -> Floats32:
        if self._placing is None:
            return np.zeros(_TASK_FEATURES + _SERVER_FEATURES * self._servers, np.float32)
        return self._placing.observation()

    def _play_on(self, run: VirtualRun) -> None:
        """Run until there is a task to place, or the run is over."""
        while self._placing is None or self._placing.is_over:
            if self._placing is not None:
                think_ms = self._scenario.virtual.think_ms
                run.propose(self._placing.view.allocation(self._placing.plan, None, _AGENT, think_ms))
            instance = run.next_round()
            self._placing = None if instance is None else _Placing(LiveRound(instance, run.survey), self._servers)
            if instance is None:
                return


class AgentPolicy:
    """Makes a policy of an agent that has learnt in `CityEnv`, for experiments in virtual time and live."""

    def __init__(self, act: Callable[[Floats32, Bools], int], servers: int) -> None:
        """`act` returns the action for an observation and a mask. `servers` is the scenario's `consortium.nodes`."""
        self._act, self._servers = act, servers

    def propose(self, instance: LiveRound, budget_s: float) -> Plan:  # noqa: ARG002 - the signature of every policy
        placing = _Placing(instance, self._servers)
        while not placing.is_over:
            placing.place(int(self._act(placing.observation(), placing.mask())))
        return placing.plan
