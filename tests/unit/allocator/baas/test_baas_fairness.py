"""The paper's rule that every server serves, what its learners see and earn, and released files that knew neither."""

import itertools
import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from edgora.allocator import registry, solve
from edgora.allocator.baas import Choice, Params, Slots, draw, play_slot
from edgora.allocator.baas.flat_env import BaaSFlatEnv
from edgora.allocator.baas.instance import Batch, Stream, dump, load
from edgora.allocator.baas.learning import LEARNING
from edgora.allocator.baas.policies import load_policy
from edgora.allocator.baas.reproduction.trial import difference, sign
from edgora.allocator.baas.solution import dump as dump_solution
from edgora.allocator.baas.solution import load as load_solution
from edgora.allocator.baas.solution import score
from edgora.allocator.learn.network import read, write
from edgora.allocator.learn.problem import ignore_progress, never_stop
from edgora.allocator.live import propose_grants
from edgora.allocator.policies import policy_runner
from edgora.allocator.reproduce.verdict import grade
from edgora.wire.errors import Refused
from edgora.wire.market.work import GrantsInstance, WorkParams

RELEASED = Path(__file__).parents[3] / "released"
PAPER = {"profile": "paper", "U": 3, "M": 2}


@pytest.mark.parametrize("solver", ["random", "greedy", "ga", "exact", "priced", "pair-q", "qlearning"])
@pytest.mark.parametrize(("users", "servers"), [(5, 3), (2, 3)])
def test_in_the_papers_model_every_server_serves_although_each_task_is_a_loss(
    solver: str, users: int, servers: int
) -> None:
    instance = draw(1, {"profile": "paper", "U": users, "M": servers})
    found = solve("baas", solver, instance, settings={"generations": 2} if solver == "ga" else {})
    assert len(set(found.assign) - {-1}) == min(users, servers)
    assert found.reward == pytest.approx(found.mining + found.revenue - found.ecl)
    assert found.reward < found.mining
    assert score(instance, found).holds


def test_exact_is_the_best_choice_also_where_no_server_may_idle() -> None:
    instance = draw(2, {"profile": "wired", "U": 4, "M": 3})
    found = solve("baas", "exact", instance)
    every = np.array(list(itertools.product(range(-1, 4), repeat=3)))
    played = play_slot(
        instance.first.select(np.zeros(len(every), int)), Choice(every, np.tile(found.request, (len(every), 1)))
    )
    assert all(len(set(assign) - {-1}) == 3 for assign in played.assign.tolist())
    assert found.reward == pytest.approx(played.reward.max())


def test_a_solution_with_an_idle_server_is_infeasible_only_where_the_instance_says_so() -> None:
    document = json.loads(dump(draw(1, PAPER)))
    strict = load(json.dumps(document).encode())
    released = load(json.dumps({**document, "params": {"U": 3, "M": 2}}).encode())
    assert (released.params.idle, released.params.k_T) == (True, 0.5)
    assert released.params == draw(1, {**PAPER, "idle": True}).params
    edited = json.dumps({**json.loads(dump_solution(solve("baas", "exact", strict))), "assign": [0, -1]}).encode()
    assert score(released, load_solution(edited, released)).feasible
    assert score(strict, load_solution(edited, strict)).problems[0].startswith("serve")


def test_skipping_every_user_does_not_spare_an_agent_their_cost() -> None:
    env = BaaSFlatEnv(**PAPER)
    episode = env.new_episode(instance := draw(1, PAPER))
    total = sum(episode.assign_task(None) for _ in range(3))
    plan = episode.plan()
    assert plan.assign.tolist() == [[0, 1]]
    assert total == pytest.approx(play_slot(instance.first, Choice(plan.assign, plan.request)).reward[0])


def trained(algo: str, out: Path, **settings: object) -> Path:
    short = {"U": 6, "M": 3, "slots": 384, "library": "numpy", **settings}
    return Path(str(LEARNING.train(algo, out, 0, short, ignore_progress, never_stop).policy))


@pytest.mark.parametrize("algo", ["ddqn", "qlearning"])
@pytest.mark.parametrize("order", ["sorted", "drawn"])
def test_only_a_learner_with_a_sorted_view_ignores_how_users_and_servers_are_listed(
    algo: str, order: str, tmp_path: Path
) -> None:
    policy = load_policy(trained(algo, tmp_path, users=order, servers=order))
    slots = Batch(Stream(Params(U=6, M=3), np.random.default_rng(4), 8)).slots
    assert slots.rate is not None
    users, servers = np.array([2, 0, 5, 1, 3, 4]), np.array([1, 2, 0])
    arrays = {name: getattr(slots, name)[:, users] for name in ("d", "xi", "tau")}
    arrays |= {name: getattr(slots, name)[:, servers] for name in ("b", "f", "A", "B")}
    listed_anew: Slots = replace(slots, rate=slots.rate[:, users][:, :, servers], **arrays)
    before, after = (play_slot(each, policy.decide(each)).reward for each in (slots, listed_anew))
    assert np.allclose(before, after) == (order == "sorted")


@pytest.mark.parametrize("algo", ["ddqn", "qlearning"])
def test_both_kinds_of_learner_get_the_papers_reward_unless_told_otherwise(algo: str, tmp_path: Path) -> None:
    default, total, server = (
        np.concatenate(
            [array.ravel() for array in read(trained(algo, tmp_path / name, **settings), "policy")[0].values()]
        )
        for name, settings in (("a", {}), ("b", {"reward": "total"}), ("c", {"reward": "server"}))
    )
    assert (default == total).all()
    assert (default != server).any()


@pytest.mark.parametrize(
    ("algo", "settings", "on_its_card"),
    [("ddqn", {"U": 1, "M": 4, "profile": "paper"}, 0.7691741014), ("qlearning", {}, 0.5704608767)],
)
def test_released_weights_score_what_their_card_said(
    algo: str, settings: dict[str, object], on_its_card: float
) -> None:
    found = registry.evaluate(
        "baas", str(RELEASED / f"policy_adb6d4e1_{algo}.npz"), range(2000, 2016), settings=settings
    )
    assert found.score.mean == pytest.approx(on_its_card, abs=1e-4)


@pytest.mark.parametrize(("action", "users"), [(0, slice(0, 10)), (24, slice(10, 20))])
def test_the_table_can_serve_the_smallest_tasks_and_the_largest(action: int, users: slice, tmp_path: Path) -> None:
    arrays, header = read(trained("qlearning", tmp_path), "policy")
    arrays["table"][:, action] = 1e6
    write(tmp_path / "policy.npz", arrays, header)
    instance = draw(1, {"profile": "paper"})
    found = solve("baas", "qlearning", instance, settings={"file": str(tmp_path / "policy.npz")})
    assert set(found.assign) == set(np.argsort(instance.d[0] * instance.xi[0])[users])


def test_an_unknown_order_in_a_policy_file_is_refused(tmp_path: Path) -> None:
    arrays, header = read(RELEASED / "policy_adb6d4e1_qlearning.npz", "policy")
    write(tmp_path / "policy.npz", arrays, {**header, "users": "shuffled"})
    with pytest.raises(Refused, match="sorted or drawn"):
        load_policy(tmp_path / "policy.npz")


def test_a_verdict_needs_a_difference_that_holds_over_the_seeds() -> None:
    rival = [1.0, 5.0, 9.0]
    assert [sign(difference(own, rival)) for own in ([1.1, 5.1, 9.11], [3.0, 4.0, 10.0], [0.9, 4.9, 8.89])] == [
        1,
        0,
        -1,
    ]
    words = [grade(parts, "why") for parts in ([[True, True]], [[True], [True, False]], [[True, False]])]
    assert words == ["yes: why", "in part: why", "no: why"]


@pytest.mark.parametrize("settings", [{}, {"profile": "paper"}, {"obs": "paper"}])
def test_with_shared_weights_a_servers_heads_do_not_depend_on_its_place(
    settings: dict[str, str], tmp_path: Path
) -> None:
    policy = load_policy(trained("ddqn", tmp_path, weights="shared", servers="drawn", **settings))
    slots, order = replace(draw(1, {"U": 6, "M": 3, **settings}).first, A=np.array([[0.0, 2.0, 5.0]])), [1, 2, 0]
    moved = {
        name: getattr(slots, name)[..., order] for name in ("b", "f", "A", "rate") if getattr(slots, name) is not None
    }
    assert policy.scores(replace(slots, **moved)) == pytest.approx(policy.scores(slots)[..., order], abs=1e-6)
    assert np.ptp(policy.scores(slots), axis=2).max() > 1e-4


def test_the_constant_policy_serves_the_smallest_tasks() -> None:
    found = solve("baas", "constant", instance := draw(1, {"profile": "paper"}))
    assert (list(found.assign), set(found.request)) == (np.argsort(instance.d[0] * instance.xi[0])[:10].tolist(), {60})


@pytest.mark.parametrize("name", ["baas:ddqn", "baas:dqn"])
def test_a_shipped_network_grants_no_more_to_a_worse_reputation(name: str) -> None:
    policy = policy_runner(name, 0, {})
    for trusts in np.sort(np.random.default_rng(7).integers(500_000, 1_000_000, (40, 4))).tolist():
        grants = propose_grants(GrantsInstance(1, WorkParams(), tuple(enumerate(trusts))), policy, 1.0).grants
        assert all(worse[1] <= better[1] for worse, better in itertools.pairwise(grants))


@pytest.mark.parametrize("algo", ["ddqn", "qlearning"])
def test_in_a_race_by_shares_no_request_forfeits_the_blocks_reward(algo: str, tmp_path: Path) -> None:
    only_mining = {"rho": 0, "eta": 0, "k_T": 0, "mu": 1e-9}
    rewards = {}
    for race in ("fixed", "shares"):
        trained(algo, tmp_path / race, race=race, **only_mining)
        rewards[race] = json.loads((tmp_path / race / "log.jsonl").read_text().splitlines()[-1])["reward"]
    assert rewards["fixed"] + 1 < rewards["shares"] == pytest.approx(30)
