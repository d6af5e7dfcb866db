"""The city for learners: arrays, continuous actions, an agent for each phone, and copies in mid-episode."""

import copy
from collections import Counter

import gymnasium
import numpy as np
import pytest
from gymnasium.utils.env_checker import check_env
from pettingzoo.test import api_test, seed_test

import edgora.allocator.envs  # noqa: F401 - registers the environments
from edgora.deploy.scenario import parse
from edgora.lab.policy_sim import VirtualRun
from edgora.lab.policy_sim.device_env import DeviceAgent, DeviceEnv
from edgora.lab.policy_sim.many_agents import PhonesEnv
from edgora.wire.errors import Refused

SERVERS = [{"speed": 4e7 + 1e7 * i, "slots": 1, "x_m": 100 * i, "uplink": 1e5, "delay_ms": i} for i in range(4)]


def city(platform="ideal", **tables):
    work = {"arrivals": {"rate_per_s": 20}, "fuel": [5e6, 2e7], "deadline_ms": 2_000}
    usual = {"servers": SERVERS, "workloads": [work], "fleet": {"ues": 3}, "city": {"seconds": 2, "mobility": "walk"}}
    return parse(usual | {"platform": platform, "enforce": True, "device": {"speed": 1e8}} | tables)


def test_arrays_of_estimates_equal_the_single_ones():
    run, rng, shares, views = VirtualRun(city()), np.random.default_rng(0), np.array([0, 0.3, 1]), []
    while task := run.next_task():
        views.append((task, task.estimates_ms(shares), task.estimates_cost(shares)))
        run.decide((rng.integers(4), rng.choice(shares)))
    for task, times_ms, costs in views:  # after the run: a view keeps what it saw
        assert times_ms.tolist() == [[task.estimate_ms(server, share) for server in range(4)] for share in shares]
        assert costs.tolist() == [[task.estimate_cost(server, share) for server in range(4)] for share in shares]
    for name in ("backlog_ms", "lag_ms", "uplink_queue_ms"):
        assert any(any(getattr(task, name)) for task, *_ in views)
        assert all(getattr(task, name) == tuple(getattr(task.arrays, name)) for task, *_ in views)


@pytest.mark.filterwarnings("ignore::UserWarning")
@pytest.mark.parametrize("continuous", [False, True])
def test_the_environments_pass_their_libraries_checks(continuous):
    api_test(PhonesEnv(city(), render_mode=None, continuous=continuous))
    seed_test(lambda: PhonesEnv(city(), continuous=continuous))
    check_env(DeviceEnv(city(), continuous=continuous), skip_render_check=True)


def test_each_phone_is_rewarded_for_its_own_tasks():
    env, returns, costs = PhonesEnv(city()), Counter(), Counter()
    env.reset(seed=5)
    for agent in env.agent_iter():
        _, reward, is_over, *_ = env.last()
        returns[agent] += reward
        env.step(None if is_over else 0)
    for task in VirtualRun(city(seed=5, device={"speed": 1e8, "policy": "here"})).finish().tasks:
        costs[f"phone_{task.user}"] -= task.cost
    assert (len(costs), returns) == (3, pytest.approx(costs))


def first_task(action):
    run, agent = VirtualRun(city()), DeviceAgent(lambda _: action, continuous=True)
    while task := run.next_task():
        run.decide(agent.decide(task))
    return run.outcome().tasks[0]


def test_a_continuous_action_sets_share_clock_and_power():
    full, slow = first_task([0, 1, 1]), first_task([0, 0.5, 1])
    assert (slow.latency_ms, slow.device_energy_j) == pytest.approx((2 * full.latency_ms, full.device_energy_j / 4))
    loud, soft = first_task([0.37, 1, 1]), first_task([0.37, 1, 0.1])
    assert loud.offloaded == 0.37
    assert soft.upload_ms > loud.upload_ms


@pytest.mark.parametrize("action", [[0.5], [0, 2, 0], [np.nan, 1, 1]])
def test_an_action_outside_the_box_is_refused(action):
    with pytest.raises(Refused, match=r"within 0..1 for each of share, clock, power"):
        first_task(action)


def test_a_control_that_the_scenario_fixes_is_refused():
    with pytest.raises(Refused, match=r"with city.rate_bits_s, a phone cannot choose its power"):
        DeviceEnv(city(city={"rate_bits_s": 1e6}), continuous=True)


def play(env, actions):
    steps = []
    for action in actions:
        observation, reward, is_over, is_cut, _ = env.step(action)
        steps.append((gymnasium.spaces.flatten(env.observation_space, observation).tolist(), reward))
        if is_over or is_cut:
            break
    return steps


def check_copy(make):
    env, untouched = make(), make()
    env.action_space.seed(0)
    actions = [env.action_space.sample() for _ in range(60)]
    for each in (env, untouched):
        each.reset(seed=1)
        play(each, actions[:3])
    twin, expected = copy.deepcopy(env), play(untouched, actions)
    play(copy.deepcopy(env), actions[::-1])
    assert play(twin, actions) == expected
    assert play(env, actions) == expected


@pytest.mark.parametrize("name", [name for name in gymnasium.registry if name.startswith("edgora/")])
def test_every_environment_can_be_copied_in_mid_episode(name):
    check_copy(lambda: gymnasium.make(name))


@pytest.mark.parametrize("platform", ["ideal", "market"])
@pytest.mark.parametrize(
    "tables",
    [
        {"servers": [server | {"pricing": "load"} for server in SERVERS], "policy": "deadline"},
        {"workloads": [{"channel": True, "arrivals": {"rate_per_s": 20}}]},
        {"fleet": {"ues": 3, "allocation": "tcr:gucaa", "mining": {"policy": "NO"}}, "work": {}},
    ],
    ids=["prices", "channels", "papers"],
)
def test_a_copy_of_a_city_shares_nothing_that_changes(platform, tables):
    check_copy(lambda: DeviceEnv(city(platform, **tables)))
