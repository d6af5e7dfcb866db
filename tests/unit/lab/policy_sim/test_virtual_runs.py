"""Runs in virtual time: times and money worked by hand, repeatability, and the environment."""

import logging
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import gymnasium
import msgspec
import numpy as np
import pytest
from gymnasium.utils.env_checker import check_env

from edgora.allocator.outcomes import RunOutcome
from edgora.allocator.registry import PolicyError
from edgora.city.notes import forget_warnings
from edgora.deploy.scenario import Scenario, load, parse
from edgora.lab.policy_sim import VirtualRun, run_virtual
from edgora.lab.policy_sim.env import AgentPolicy

THINKING_MS = 10
SERVER = {"speed": 100_000, "slots": 1, "ask": 10, "uplink": 10_000, "forward": 10**8}
FREE_LEDGER = {"consensus_bits_s": 1e12, "sign_ms": 0, "verify_ms": 0, "message_ms": 0, "execute_ms": 0, "block_ms": 0}


def small(tasks: int = 1, servers: Any = (SERVER,) * 4, workload: Any = None, **tables: Any) -> Scenario:
    """One phone beside server 0 sends its tasks at once. Requests take no time, and a block 1 ms."""
    arrivals = {"model": "bursts", "size": tasks, "within_s": 0, "first_s": 1}
    terms = {"fuel": 200_000, "input_bytes": 10_240, "output_bytes": 5_000, "price": 60, "deadline_ms": 20_000}
    return parse(
        {
            "policy": "associated",
            "enforce": True,
            "servers": list(servers),
            "fleet": {"ues": 1, "area_m": 1, "bandwidth_hz": 1e9},
            "city": {"seconds": 2},
            "market": {"audit_bps": 0, "proposal_ms": 500},
            "consensus": {"block_gap_ms": 1, "seal_delay_ms": 1},
            "virtual": {"commit_ms": 1, "request_ms": 0, "start_ms": 0, **FREE_LEDGER},
            "workloads": [{"arrivals": arrivals, **terms, **(workload or {})}],
            **tables,
        }
    )


@pytest.fixture
def own(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return a function that makes a policy of a function of the round, and returns its name."""

    def named(policy: Any) -> str:
        if not hasattr(policy, "propose"):
            policy = SimpleNamespace(propose=lambda view, _, decide=policy: decide(view))
        monkeypatch.setitem(sys.modules, "own_virtual", SimpleNamespace(policy=policy))
        return "own_virtual:policy"

    return named


def test_a_task_takes_its_round_its_run_and_its_output() -> None:
    outcome = run_virtual(small())
    [task] = outcome.tasks
    assert (task.source, task.executor, outcome.rounds, outcome.rounds_decided) == (0, 0, 1, 1)
    assert task.latency_ms == pytest.approx(THINKING_MS + 2_000 + 500, abs=10)
    assert task.value_gwei == 0.2 * (60 - 10)
    assert outcome.server_energy_j == pytest.approx(40 * 2, rel=1e-3)
    assert run_virtual(small(enforce=False)).tasks[0].latency_ms == pytest.approx(THINKING_MS, abs=10)


def test_a_cloud_costs_forwarding_and_its_delay(own: Any) -> None:
    cloud = {**SERVER, "radio": False, "delay_ms": 100}
    [task] = run_virtual(small(servers=[SERVER] * 3 + [cloud], policy=own(lambda _: [3]))).tasks
    trips = 1 + 2 + 2 + 1  # the block; the input; the result's copies; the filing
    assert task.latency_ms == pytest.approx(THINKING_MS + 1_024 + 2_000 + 500 + 100 * trips, abs=10)
    assert task.value_gwei == pytest.approx(0.2 * (60 - 10) - 0.1 * 10)


def test_a_slot_takes_one_task_at_a_time_and_those_that_wait_too_long_are_missed(own: Any) -> None:
    def first_at_home(view: Any) -> list[int]:
        return [0 if task == 0 and view.table.feasible[0, 0] else -1 for task in range(view.m)]

    outcome = run_virtual(small(4, workload={"deadline_ms": 8_000}, policy=own(first_at_home)))
    assert [task.missed for task in outcome.tasks] == [False, False, True, True]
    assert outcome.tasks[1].latency_ms > outcome.tasks[0].latency_ms + 2_500
    assert outcome.figures()["utility"] == 20


def test_a_result_finds_the_phone_at_its_new_server(tmp_path: Path) -> None:
    (tmp_path / "way.csv").write_text("time,x,y\n1,0,0\n3,0,0\n4,900,0\n")
    servers = [{**SERVER, "x_m": 300 * index} for index in range(4)]
    outcome = run_virtual(small(servers=servers, city={"seconds": 2, "mobility": str(tmp_path / "way.csv")}))
    [task] = outcome.tasks
    assert (task.source, task.handed_over) == (0, True)
    assert task.latency_ms == pytest.approx(2_510 + 500, abs=30)  # servers 1 and 2 hold copies, and 3 fetches one


def test_a_phone_with_an_empty_battery_sends_nothing() -> None:
    outcome = run_virtual(small(2, city={"seconds": 2, "battery_j": 1e-9}))
    assert [(task.source, task.missed) for task in outcome.tasks] == [(0, True), (None, True)]


def test_a_phone_out_of_coverage_gives_up() -> None:
    outcome = run_virtual(small(servers=[{**SERVER, "x_m": 1e6}] * 4))
    assert outcome.tasks[0].missed
    assert outcome.device_energy_j == pytest.approx(0.2 * 20)


def test_hundreds_of_phones_get_their_deposits_over_slow_links() -> None:
    scenario = small(servers=[{**SERVER, "delay_ms": 5}] * 4, fleet={"ues": 300, "area_m": 1}, workload={"ues": [0, 0]})
    assert not run_virtual(scenario).tasks[0].missed


def test_what_the_ledger_refuses_is_missed_and_said(caplog: pytest.LogCaptureFixture) -> None:
    forget_warnings()
    with caplog.at_level(logging.WARNING):
        assert run_virtual(small(workload={"price": 9})).tasks[0].missed
    assert "refused 1 tasks by its rule PRICE_TOO_LOW" in caplog.text


def test_a_policy_that_thinks_too_long_loses_the_round_and_one_that_fails_ends_the_run(own: Any) -> None:
    slow = run_virtual(small(virtual={"think_ms": 600}))
    assert (slow.rounds, slow.rounds_decided, slow.tasks[0].missed) == (1, 0, False)
    with pytest.raises(PolicyError, match="ZeroDivisionError"):
        run_virtual(small(policy=own(lambda _: 1 / 0)))


def test_measured_thinking_is_the_time_on_the_clock(own: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = [0.0]
    monkeypatch.setattr("edgora.lab.policy_sim.allocators.time", SimpleNamespace(monotonic=lambda: now_s[0]))

    def ponder(_: Any) -> list[int]:
        now_s[0] += 0.6
        return [0]

    assert run_virtual(small(policy=own(ponder), virtual={"thinking": "measured"})).rounds_decided == 0
    assert run_virtual(small(policy=own(ponder))).rounds_decided == 1


@pytest.mark.parametrize("ask", [10, 10.5])  # short and long forms
def test_the_market_audits_and_pays_and_fines_nobody(ask: float) -> None:
    market = {"audit_bps": 10_000, "batch_ms": 1_000, "proposal_ms": 100}
    arrivals = {"model": "frames", "per_s": 0.1}
    servers = [{**SERVER, "ask": ask}] * 4
    run = VirtualRun(small(1, servers, {"arrivals": arrivals}, policy="", market=market, city={"seconds": 40}))
    while run.next_round():
        pass
    [account] = run.market.accounts()
    assert account.spent == 3 * 200_000 * 60 * 1_000  # the run ends with the last result, before that is paid
    assert sum(task.audit.number for task in run.market.tasks() if task.audit) >= 3
    assert not any(server.late or server.disputed or not server.fit for server in run.market.servers())


def rush(*settings: str) -> RunOutcome:
    return run_virtual(load(Path("rush"), ["city.seconds=6", *settings]))


@pytest.mark.parametrize("policy", ["random", "exact", "priced"])
def test_the_same_seed_gives_the_same_bits(policy: str) -> None:
    first, again, other = (msgspec.msgpack.encode(rush(f"policy={policy}", f"seed={seed}")) for seed in (1, 1, 2))
    assert first == again != other


def test_gymnasiums_checker_is_content() -> None:
    env = gymnasium.make("edgora.allocator.envs:edgora/City-v0", settings={"city.seconds": 2})
    check_env(env.unwrapped, skip_render_check=True)


def test_an_episode_is_the_run_of_its_agent_as_a_policy(own: Any) -> None:
    def act(_: Any, mask: Any) -> int:
        return int(np.flatnonzero(mask)[0])

    env = gymnasium.make("edgora.allocator.envs:edgora/City-v0", settings={"city.seconds": 6})
    observation, info = env.reset(seed=3)
    rewards, is_over = [], False
    while not is_over:
        observation, reward, is_over, _, info = env.step(act(observation, info["action_mask"]))
        rewards.append(reward)
    assert rewards[0] == 0 < rewards[-1], "a result comes rounds after its decision"
    assert sum(rewards) == pytest.approx(info["figures"]["utility"])
    assert info["figures"] == rush(f"policy={own(AgentPolicy(act, 4))}", "seed=3").figures()
