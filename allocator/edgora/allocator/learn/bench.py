"""How fast the learners' environments step: `edgora bench env`.

A slot is one copy's step, observations included, with actions drawn beforehand. The figure is the best of several
short bursts in CPU seconds of this process, one thread: what the code can do, not how busy the machine was.
"""

import importlib
import time
from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from edgora.allocator import papers

__all__ = ["Speed", "measure_environments"]

BURST_S = 0.15
"""CPU seconds of a burst."""
BURSTS = 8
ACTIONS = 16
"""Batches of actions drawn beforehand and used in turn."""


class Speed(msgspec.Struct, frozen=True):
    """One environment at one batch size."""

    env: str
    settings: dict[str, object]
    batch: int
    slots_per_s: float
    goal: float | None
    reached: bool | None


def measure_environments(note: Callable[[str], None], only: str = "") -> Iterator[Speed]:
    """Every case, or those of one environment; the vectorised form in one process."""
    import gymnasium

    cases = [case for name in papers.offering("environments") for case in papers.paper(name).environments]
    for case in (case for case in cases if only in {"", case.env}):
        importlib.import_module(case.module)  # registers the id
        shown = " ".join(f"{key}={value}" for key, value in case.settings.items())
        note(f"{case.env} {shown} batch {case.batch} ...")
        settings: dict[str, Any] = dict(case.settings)
        env = gymnasium.make_vec(case.env, num_envs=case.batch, vectorization_mode="vector_entry_point", **settings)
        rate = _rate(env)
        yield Speed(
            case.env, case.settings, case.batch, rate, case.goal, None if case.goal is None else rate >= case.goal
        )


def _rate(env: Any) -> float:
    env.reset(seed=0)
    env.action_space.seed(0)
    actions = [env.action_space.sample() for _ in range(ACTIONS)]
    env.step(actions[0])
    best = 0.0
    for _ in range(BURSTS):
        began, spent, steps = time.process_time(), 0.0, 0
        while spent < BURST_S:
            env.step(actions[steps % ACTIONS])
            steps, spent = steps + 1, time.process_time() - began
        best = max(best, steps * env.num_envs / spent)
    return best
