"""What a policy is told of ended and running tasks agrees with the run's own record, on both simulated platforms."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from edgora.allocator.live import LiveRound
from edgora.allocator.outcomes import RunOutcome
from edgora.deploy.scenario import load
from edgora.lab.policy_sim import run_virtual

Seen = list[tuple[LiveRound, Any]]
SEEN: Seen = []


class Watching:
    def propose(self, instance: LiveRound, budget_s: float) -> Any:
        assert instance.time.any()  # the links' queues count as they are at the first reading
        SEEN.append((instance, plan := instance.greedy))
        return plan


def watch(**settings: object) -> tuple[Seen, RunOutcome]:
    SEEN.clear()
    overload = {"policy": f"{__name__}:Watching", "city.seconds": 20, "workloads.0.arrivals.rate_per_s": 4}
    outcome = run_virtual(load(Path("rush"), overload | settings))
    return list(SEEN), outcome


@pytest.fixture(scope="module", params=["ideal", "market"])
def run(request: pytest.FixtureRequest) -> tuple[Seen, RunOutcome]:
    return watch(platform=request.param)


def test_a_task_ends_once_with_the_times_that_the_run_records(run: tuple[Seen, RunOutcome]) -> None:
    seen, outcome = run
    ended = [task for instance, _ in seen for task in instance.ended]
    assert len({task.id for task in ended}) == len(ended)
    by_fuel = {task.fuel: task for task in outcome.tasks}
    assert len(by_fuel) == len(outcome.tasks)
    fuel_of = {name: fuel for instance, _ in seen for name, fuel in zip(instance.task_ids, instance.work, strict=True)}
    served = [task for task in ended if task.server >= 0]
    assert len(served) > 20
    for task in served:
        record = by_fuel[fuel_of[task.id]]
        assert (task.server, task.work, task.missed) == (record.executor, record.fuel, record.missed)
        assert task.run_time == pytest.approx(record.run_ms / 1000, abs=0.15)  # the record counts the filing too
        assert task.latency - task.run_time == pytest.approx(record.queue_ms / 1000, abs=0.002)
    expired = [task for task in ended if task.server < 0]
    assert expired
    assert all(task.missed and np.isnan([task.run_time, task.work]).all() for task in expired)


def test_queue_and_free_in_are_those_of_the_tasks_that_were_placed_and_have_not_ended(
    run: tuple[Seen, RunOutcome],
) -> None:
    running: dict[str, tuple[int, float, float]] = {}
    busy_rounds = 0
    for instance, plan in run[0]:
        for task in instance.ended:
            running.pop(task.id, None)
        queue, free_in = np.zeros((2, instance.n))
        for server, fuel, due in running.values():
            queue[server], free_in[server] = fuel, max(0.0, due - instance.now)
        assert instance.queue.tolist() == queue.tolist()
        assert instance.free_in == pytest.approx(free_in, abs=0.6)  # a market's round may close before `now`
        busy_rounds += free_in.max() > 2
        for j in np.flatnonzero(plan >= 0):
            running[instance.task_ids[j]] = plan[j], instance.work[j], instance.now + instance.time[plan[j], j]
    assert busy_rounds > 10


def test_delays_are_the_scenarios_and_only_a_market_has_reputations(run: tuple[Seen, RunOutcome]) -> None:
    last = run[0][-1][0]
    assert last.delay[:3, :3] == pytest.approx(np.array([[0, 7, 7], [7, 0, 10], [7, 10, 0]]) / 1000)
    assert np.isfinite(last.reputation).tolist() == ["ledger_blocks" in run[1].more] * 4


def test_a_competing_policy_sees_outcomes_too() -> None:
    seen, _ = watch(policy="", **{"servers.0.policy": f"{__name__}:Watching"})
    assert sum(len(instance.ended) for instance, _ in seen) > 20
    assert (np.diff([instance.now for instance, _ in seen]) > 0).all()
