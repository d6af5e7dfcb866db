"""The decisions for all phones as a Gymnasium environment, `edgora/Frame-v0` (reference/simulation.md).

A step decides one frame. The reward is minus the cost of the tasks that ended before the next frame.
"""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import gymnasium
import numpy as np
from gymnasium import spaces
from msgspec.structs import replace

from edgora.allocator.formats.arrays import Floats32
from edgora.city.choices import Answer
from edgora.city.frames import FrameAnswer, FrameView
from edgora.deploy.scenario import Scenario
from edgora.foundation.numpy_values import takes_numpy
from edgora.lab.policy_sim.env import scenario_with
from edgora.lab.policy_sim.run import VirtualRun, warn_of_unused_keys
from edgora.wire.errors import Refused

_SUMMED, _OF_PHONE = 4, 7
"""So many first columns of an observation add up over a phone's tasks, and so many precede those of the servers."""
_MOST = 4.0
"""No feature is larger. Times are in deadlines, and it matters little by how many a task is late."""
_LEAST_WEIGHT = 0.01
"""Learners clip their actions to 0, and a phone that sends needs some of the band."""


def _observe(frame: FrameView) -> Floats32:
    rows = np.zeros((len(frame.serving), _OF_PHONE + frame.gains.shape[1]))
    for task in frame.tasks:
        row, per_ms, joule_cost = rows[task.ue], 1 / max(task.left_ms, 0.001), task.settings.joule_cost
        local_ms, upload_ms = 1000 * task.fuel / task.speed, 8000 * task.input_bytes / task.rate_bits_s
        row[:_SUMMED] += per_ms * local_ms, per_ms * upload_ms, joule_cost * task.local_j, joule_cost * task.radio_j
        servers_ms = task.estimates_ms() - task.radio_queue_ms - upload_ms
        others = per_ms * task.queue_ms, per_ms * task.radio_queue_ms, task.battery, *(per_ms * servers_ms)
        row[_SUMMED:] = np.maximum(row[_SUMMED:], others)
    return rows.clip(0.0, _MOST).astype(np.float32)


def _answer(frame: FrameView, action: Any) -> FrameAnswer:
    ues, servers = frame.gains.shape
    rows = np.asarray(action, np.float64)
    if rows.shape not in {(ues, servers + 2), (ues * (servers + 2),)} or not ((rows >= 0) & (rows <= 1)).all():
        detail = f"the action is {action!s:.60}; it needs {servers + 2} numbers within 0..1 for each of {ues} phones"
        raise Refused(detail, field="action")
    rows = rows.reshape(ues, -1)
    best = rows[:, :-1].argmax(axis=1)
    weights = np.maximum(rows[:, -1], _LEAST_WEIGHT) * (best > 0) * (frame.fuel > 0)
    places: list[Answer] = [column - 1 if column else "here" for column in best.tolist()]
    return places, weights / np.maximum(np.bincount(frame.serving, weights), _LEAST_WEIGHT)[frame.serving]


class FrameAgent:
    """Makes a policy of an agent that has learnt in `edgora/Frame-v0`, for all three kinds of time."""

    def __init__(self, act: Callable[[Floats32], Any]) -> None:
        """`act` returns the action for an observation."""
        self._act = act

    def decide_all(self, frame: FrameView) -> FrameAnswer:
        return _answer(frame, self._act(_observe(frame)))


class FrameEnv(gymnasium.Env[Floats32, Any]):
    """One episode is one run of a scenario, whose seed is that of `reset`. An observation has a row for each phone."""

    @takes_numpy
    def __init__(self, scenario: str | Path | Scenario = "cell", settings: Mapping[str, object] | None = None) -> None:
        scenario = scenario_with(scenario, settings)
        if not scenario.workloads:
            raise Refused("a frame decides the tasks of workloads", field="scenario", fix="add [[workloads]]")
        # A run has frames if its policy has `decide_all`. This one is never asked, as `step` answers first.
        stand_in = {"model": f"{__name__}:FrameAgent", "act": None}
        self._scenario = replace(scenario, device=replace(scenario.device, policy=stand_in))
        warn_of_unused_keys(self._scenario)
        ues, servers = scenario.fleet.ues, scenario.sellers
        self._shape = (ues, _OF_PHONE + servers)
        self.action_space = spaces.Box(0.0, 1.0, (ues * (servers + 2),))
        self.observation_space = spaces.Box(0.0, _MOST, self._shape, np.float32)
        self._run: VirtualRun | None = None
        self._frame: FrameView | None = None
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
        if self._frame is not None:
            run.decide_all(_answer(self._frame, action))
        observation, info = self._play_on(run)
        ended, self._rewarded = run.ended[self._rewarded :], len(run.ended)
        info["costs"], info["ues"] = [(task.task, task.cost) for task in ended], [task.user for task in ended]
        if self._frame is None:
            info["figures"], self._run = run.outcome().figures(), None
        return observation, -float(sum(task.cost for task in ended)), self._frame is None, False, info

    def _play_on(self, run: VirtualRun) -> tuple[Floats32, dict[str, Any]]:
        frame = self._frame = run.next_frame()
        if frame is None:
            return np.zeros(self._shape, np.float32), {}
        return _observe(frame), {"tasks": [task.number for task in frame.tasks], "gains": frame.gains}
