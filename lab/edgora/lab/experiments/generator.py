"""Tells whether the phones of an experiment, and not the platform, have limited a run."""

import asyncio
import statistics
import time
from collections.abc import Sequence
from typing import NamedTuple

from edgora.allocator.outcomes import TaskOutcome
from edgora.lab.demo.loop_lag import mean_lag_ms

_MOST_CPU_SHARE, _MOST_LAG_MS = 0.8, 25.0
"""All phones are one event loop, through which a task passes dozens of times."""
_MOST_WAIT_SHARE = 1 / 3


class Busy(NamedTuple):
    cpu_share: float
    lag_ms: float


async def busy_for(begun: asyncio.Event, seconds: float) -> Busy:
    """Return how busy this event loop is for so many seconds after `begun`."""
    await begun.wait()
    began_s, cpu_s, over = time.monotonic(), time.thread_time(), asyncio.Event()
    asyncio.get_running_loop().call_later(seconds, over.set)
    lag_ms = await mean_lag_ms(over)
    return Busy(round((time.thread_time() - cpu_s) / (time.monotonic() - began_s), 3), lag_ms)


def generator_figures(
    busy: Busy, tasks: Sequence[TaskOutcome], put_off: int, *, has_one_key: bool
) -> tuple[dict[str, float | None], list[str]]:
    """Return the generator's own figures, and a sentence if it was the limit."""
    answered = [task for task in tasks if task.latency_ms is not None]
    wait_ms = statistics.fmean(_waits_ms(answered, has_one_key=has_one_key)) if answered else None
    figures = {"generator_cpu_share": busy.cpu_share, "lag_ms": busy.lag_ms, "key_wait_ms": wait_ms, "put_off": put_off}
    if busy.cpu_share > _MOST_CPU_SHARE or busy.lag_ms > _MOST_LAG_MS:
        return figures, ["The generator was the limit: it had no idle core."]
    # Where nodes put tasks off, the next ones of that key wait because of the platform.
    if wait_ms and not put_off and wait_ms > _MOST_WAIT_SHARE * statistics.fmean(t.latency_ms or 0 for t in answered):
        fix = "" if has_one_key else " Raise fleet.ues."
        return figures, [f"The generator was the limit: a key sends one task at a time.{fix}"]
    return figures, []


def _waits_ms(tasks: Sequence[TaskOutcome], *, has_one_key: bool) -> list[float]:
    """Return how long each task waited until the ledger had the earlier ones of its key."""
    free_ms: dict[int, float] = {}
    waits = []
    for task in tasks:
        key, ready_ms = 0 if has_one_key else task.user, task.arrival_ms + task.parents_ms + task.upload_ms
        waits.append(min(task.order_ms, max(0.0, free_ms.get(key, 0.0) - ready_ms)))
        free_ms[key] = max(free_ms.get(key, 0.0), ready_ms + task.order_ms)
    return waits
