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

from edgora.allocator.formats.arrays import Floats, Floats32
from edgora.city.choices import Answer, Decision, DeviceView
from edgora.deploy.scenario import Scenario
from edgora.foundation.numpy_values import takes_numpy
from edgora.lab.policy_sim.env import scenario_with
from edgora.lab.policy_sim.run import VirtualRun, warn_of_unused_keys
from edgora.wire.errors import Refused

_SHARES = (1.0, 0.75, 0.5)
_FEATURES = 10
_LATENCY, _SERVER_TIME, _BACKLOG = 0, 5, 8
"""The columns of the features that depend on the server."""
_MOST = 4.0
"""No feature is larger. Times are in deadlines, and it matters little by how many a task is late."""
_CONTROLS = ("share", "clock", "power")
_LEAST_LEVEL = 0.01
"""The least clock or power of a continuous action, as a share of the full one."""


class _Actions:
    """What an agent sees of a task, and what its action means. Raises Refused."""

    def __init__(self, shares: Sequence[float], continuous: bool | Sequence[str]) -> None:
        self.shares = np.array(shares, np.float64)
        if not (len(shares) and all(0 < share <= 1 for share in shares)):
            raise Refused(f"shares is {shares}; each must be above 0 and at most 1", field="shares")
        self.controls = _CONTROLS * bool(continuous) if isinstance(continuous, bool | np.bool_) else tuple(continuous)
        if len(set(self.controls) & set(_CONTROLS)) != len(self.controls):
            fix = f"write True, or a list with some of {', '.join(_CONTROLS)}"
            raise Refused(f"continuous is {continuous!r}", field="continuous", fix=fix)

    def answer(self, task: DeviceView, action: Any) -> Answer:
        if self.controls:
            return self._levels(task, np.asarray(action, np.float64))
        last = len(task.servers) * len(self.shares)
        if not 0 <= int(action) <= last:
            raise Refused(f"the action is {action}; it must be within 0..{last}", field="action")
        server, share = divmod(int(action) - 1, len(self.shares))
        return (server, float(self.shares[share]) if task.splittable else 1.0) if server >= 0 else ("here", 0.0)

    def _levels(self, task: DeviceView, action: Floats) -> Decision:
        if action.shape != (len(self.controls),) or not ((action >= 0) & (action <= 1)).all():
            detail = f"the action is {action}; it needs a number within 0..1 for each of {', '.join(self.controls)}"
            raise Refused(detail, field="action")
        share, clock, power = (
            dict.fromkeys(_CONTROLS, 1.0) | dict(zip(self.controls, action.tolist(), strict=True))
        ).values()
        speed, power_w = max(_LEAST_LEVEL, clock) * task.speed, max(_LEAST_LEVEL, power) * task.power_w
        return Decision("edge", share if task.splittable else round(share), speed, power_w)

    def observe(self, task: DeviceView) -> Floats32:
        per_ms, shares = 1 / max(task.left_ms, 0.001), self.shares if task.splittable else np.ones_like(self.shares)
        shown = slice(task.serving, task.serving + 1) if self.controls else slice(None)
        of_phone = [
            (
                per_ms * task.estimate_ms("here"),
                task.settings.joule_cost * task.estimate_j("edge", share),
                share,
                per_ms * 1000 * (1 - share) * task.fuel / task.speed,
                per_ms * 8000 * share * task.input_bytes / task.rate_bits_s,
                0.0,
                per_ms * task.queue_ms,
                per_ms * task.radio_queue_ms,
                0.0,
                task.battery,
            )
            for share in (0.0, *shares.tolist())
        ]
        servers = task.arrays
        rows = np.empty((1 + len(servers.speed[shown]) * len(shares), _FEATURES), np.float32)
        remote = rows[1:].reshape(-1, len(shares), _FEATURES)
        rows[0], remote[:] = of_phone[0], of_phone[1:]
        remote[..., _LATENCY] = (per_ms * task.estimates_ms(shares)).T[shown]
        remote[..., _SERVER_TIME] = ((per_ms * 1000 * shares * task.fuel)[:, None] / servers.speed[shown]).T
        remote[..., _BACKLOG] = per_ms * servers.backlog_ms[shown, None]
        return rows.clip(0.0, _MOST, out=rows)


class DeviceEnv(gymnasium.Env[Floats32, Any]):
    """One episode is one run of a scenario, whose seed is that of `reset`. An observation has a row for each action."""

    @takes_numpy
    def __init__(
        self,
        scenario: str | Path | Scenario = "headsets",
        settings: Mapping[str, object] | None = None,
        shares: Sequence[float] = _SHARES,
        continuous: bool | Sequence[str] = False,
    ) -> None:
        """With `continuous`, an action is the share for the phone's own server, its clock and its power, or those named."""
        scenario = self._scenario = scenario_with(scenario, settings)
        if not scenario.workloads:
            raise Refused("a phone decides the tasks of workloads", field="scenario", fix="add [[workloads]]")
        self._actions = _Actions(shares, continuous)
        controls = self._actions.controls
        fixed = {"clock", "power"} if scenario.fleet.allocation else {"power"} if scenario.city.rate_bits_s else set()
        if fixed & set(controls):
            key = "fleet.allocation" if scenario.fleet.allocation else "city.rate_bits_s"
            fix = f"write continuous={[name for name in _CONTROLS if name not in fixed]}"
            raise Refused(
                f"with {key}, a phone cannot choose its {' or '.join(sorted(fixed))}", field="continuous", fix=fix
            )
        warn_of_unused_keys(replace(scenario, device=replace(scenario.device, policy="agent")))
        self.phones = scenario.fleet.ues
        self._shape = (1 + (1 if controls else scenario.sellers) * len(shares), _FEATURES)
        self.action_space = spaces.Box(0.0, 1.0, (len(controls),)) if controls else spaces.Discrete(self._shape[0])
        self.observation_space = spaces.Box(0.0, _MOST, self._shape, np.float32)
        self._run: VirtualRun | None = None
        self._task: DeviceView | None = None
        self._rewarded = 0
        """How many of the run's ended tasks have been rewarded."""

    @takes_numpy
    def reset(
        self, *, seed: int | None = None, options: dict[str, Any] | None = None
    ) -> tuple[Floats32, dict[str, Any]]:
        super().reset(seed=seed, options=options)
        seed = int(self.np_random.integers(2**31)) if seed is None else seed
        self._run, self._rewarded = VirtualRun(replace(self._scenario, seed=seed)), 0
        self._run.warn_of_rows()
        return self._play_on(self._run)

    def step(self, action: Any) -> tuple[Floats32, float, bool, bool, dict[str, Any]]:
        run = self._run
        if run is None:
            raise gymnasium.error.ResetNeeded("call reset() before step(), and after an episode has ended")
        if self._task is not None:
            run.decide(self._actions.answer(self._task, action))
        observation, info = self._play_on(run)
        ended, self._rewarded = run.ended[self._rewarded :], len(run.ended)
        info["costs"], info["ues"] = [(task.task, task.cost) for task in ended], [task.user for task in ended]
        if self._task is None:
            info["figures"], self._run = run.outcome().figures(), None
        return observation, -float(sum(task.cost for task in ended)), self._task is None, False, info

    def _play_on(self, run: VirtualRun) -> tuple[Floats32, dict[str, Any]]:
        task = self._task = run.next_task()
        if task is None:
            return np.zeros(self._shape, np.float32), {}
        return self._actions.observe(task), {"task": task.number, "ue": task.ue}


class DeviceAgent:
    """Makes a device policy of an agent that has learnt in `DeviceEnv`, for all three kinds of time."""

    def __init__(
        self,
        act: Callable[[Floats32], Any],
        shares: Sequence[float] = _SHARES,
        continuous: bool | Sequence[str] = False,
    ) -> None:
        """`act` returns the action for an observation. The other arguments are those of the environment."""
        self._act, self._actions = act, _Actions(shares, continuous)

    def decide(self, task: DeviceView) -> Answer:
        return self._actions.answer(task, self._act(self._actions.observe(task)))
