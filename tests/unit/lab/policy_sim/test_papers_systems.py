"""What the papers' own scenarios rely on: a plan that binds, and one policy for tasks and hash power."""

from pathlib import Path

import pytest

from edgora.deploy.scenario import load, parse
from edgora.lab.policy_sim import VirtualRun, run_virtual
from edgora.wire.errors import Refused

PLANNED = ("fleet.allocation=tcr:gucaa", "fleet.tasks=8")


@pytest.mark.parametrize("platform", ["ideal", "market"])
@pytest.mark.parametrize("policy", ["default", "greedy-global"])
def test_only_a_binding_plan_keeps_tasks_from_the_cheapest_server(platform: str, policy: str) -> None:
    settings = [*PLANNED, f"platform={platform}", f"policy={policy}"]
    bound = run_virtual(load(Path("paper-tcr"), settings)).tasks
    free = run_virtual(load(Path("paper-tcr"), [*settings, "fleet.planning.binds=false"])).tasks
    assert [task.executor for task in bound] == [task.source for task in free]
    assert [task.executor for task in free] != [task.source for task in free]


def test_bound_tasks_compute_as_long_on_both_platforms_and_wait_for_the_blocks_share_of_the_clock() -> None:
    def compute_ms(*settings: str) -> list[float]:
        scenario = load(Path("paper-tcr"), [*PLANNED, "enforce=false", *settings])
        return [task.compute_ms for task in run_virtual(scenario).tasks]

    assert sum(compute_ms("fleet.planning.block_fuel_per_bit=1")) > sum(compute_ms())
    assert compute_ms("platform=ideal") == pytest.approx(compute_ms(), rel=0.05)  # a market's plan counts sealed bits


@pytest.mark.parametrize("name", ["tcr", "dpe"])
def test_the_planners_scenarios_do_not_wait_out_a_rounds_window(name: str) -> None:
    scenario = load(Path(name), [f"fleet.allocation={name}:gucaa", "fleet.tasks=10"])
    tasks = run_virtual(scenario).tasks
    assert all(task.executor == task.source for task in tasks)
    assert max(task.queue_ms for task in tasks) < scenario.market_params().proposal_ms / 4


def test_a_device_that_names_a_server_comes_before_the_plan() -> None:
    run = VirtualRun(load(Path("paper-tcr"), PLANNED))
    while run.next_task() is not None:
        run.decide(2)
    assert {task.executor for task in run.outcome().tasks} == {2}


def test_the_policy_that_places_tasks_also_grants_hash_power() -> None:
    scenario = load(Path("paper-baas"), ["policy=baas:greedy"])
    work = scenario.work_params()
    assert work is not None
    assert scenario.market_params().prefer == work.prefer == scenario.server(0).policy == "baas:greedy"
    with pytest.raises(Refused, match="policy_grants"):
        parse({"policy_grants": True})


@pytest.mark.slow
def test_q_learning_places_a_task_that_bids_exactly_the_ask() -> None:
    workload = {"arrivals": {"model": "bursts", "size": 1}, "fuel": 100_000, "price": 10}
    servers = [{"speed": 1_000_000, "ask": 10}] * 4
    scenario = parse({"policy": "qlearning", "servers": servers, "city": {"seconds": 2}, "workloads": [workload]})
    [task] = run_virtual(scenario).tasks
    assert (task.missed, task.value_gwei) == (False, 0)
