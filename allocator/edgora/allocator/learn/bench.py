"""`edgora bench env`: measures how fast the reinforcement learning environments step.

One slot is one step of one copy of the environment, including its observation. Actions are sampled beforehand. The
result is the best rate of several short bursts, in slots per CPU second on one thread, so that other load on the
machine affects it little.
"""

import importlib
import time
from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from edgora.allocator import papers

BURST_S = 0.15
"""The length of one burst in CPU seconds."""
BURSTS = 8
ACTION_BATCHES = 16
"""The number of action batches that are sampled beforehand and then used in rotation."""


class Speed(msgspec.Struct, frozen=True):
    """The measured speed of one environment at one batch size."""

    env: str
    """The Gymnasium id."""
    settings: dict[str, object]
    batch: int  # the number of copies that step together
    slots_per_s: float
    goal: float | None
    """The target in slots per second, or null if there is none."""
    reached: bool | None


def measure_environments(note: Callable[[str], None], only: str = "") -> Iterator[Speed]:
    """Measure the vectorised environments of every paper (an installed allocation problem) in this process.

    `note` receives progress lines. `only` restricts the run to one Gymnasium id.
    """
    import gymnasium

    cases = [case for name in papers.names_offering("environments") for case in papers.paper(name).environments]
    for case in cases:
        if only not in {"", case.env}:
            continue
        importlib.import_module(case.module)  # registers the id
        label = " ".join(f"{key}={value}" for key, value in case.settings.items())
        note(f"{case.env} {label} batch {case.batch} ...")
        settings: dict[str, Any] = dict(case.settings)
        env = gymnasium.make_vec(case.env, num_envs=case.batch, vectorization_mode="vector_entry_point", **settings)
        rate = _measure_rate(env)
        reached = None if case.goal is None else rate >= case.goal
        yield Speed(case.env, case.settings, case.batch, rate, case.goal, reached)


def _measure_rate(env: Any) -> float:
    env.reset(seed=0)
    env.action_space.seed(0)
    actions = [env.action_space.sample() for _ in range(ACTION_BATCHES)]
    env.step(actions[0])  # warm-up
    best_rate = 0.0
    for _ in range(BURSTS):
        began = time.process_time()
        spent_s = 0.0
        steps = 0
        while spent_s < BURST_S:
            env.step(actions[steps % ACTION_BATCHES])
            steps += 1
            spent_s = time.process_time() - began
        best_rate = max(best_rate, steps * env.num_envs / spent_s)
    return best_rate
