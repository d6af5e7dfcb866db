"""Learners, environments and solvers on a user's file: an instance, or a platform's rounds."""

import json
from pathlib import Path

import gymnasium
import msgspec
import numpy as np
import pytest

from edgora.allocator import recorded_rounds, registry
from edgora.allocator.allocd.jobs.requests import read_job
from edgora.allocator.experiment.sweeps import sweep
from edgora.allocator.learn.card import train_with_card
from edgora.allocator.learn.network import read
from edgora.allocator.learn.problem import ignore_progress, never_stop
from edgora.allocator.live import LiveRound
from edgora.deploy.scenario import load
from edgora.lab.policy_sim import VirtualRun
from edgora.node.view import resources
from edgora.wire.errors import Refused
from edgora.wire.market.instances import short_form
from edgora.wire.market.transactions import RoundInstance

SMALL = {"U": 3, "M": 2, "slots": 6}
QUICK = {"library": "numpy", "slots": 48, "copies": 4, "warm_slots": 8, "batch": 4}


def drawn(folder: Path, problem: str, settings: dict[str, object], seed: int = 3) -> str:
    definition = registry.problem(problem)
    (path := folder / "own.json").write_bytes(definition.dump_instance(definition.draw(seed, settings)))
    return str(path)


def make(name: str, **settings: object) -> gymnasium.Env:
    return gymnasium.make(f"edgora.allocator.envs:edgora/{name}-v0", **settings)


def rewards(env: gymnasium.Env, seed: int) -> list[float]:
    env.action_space.seed(0)
    env.reset(seed=seed)
    earned, is_over = [], False
    while not is_over:
        _, reward, ended, truncated, _ = env.step(env.action_space.sample())
        earned.append(float(reward))
        is_over = ended or truncated
    return earned


def train(out: Path, settings: dict[str, object], algo: str = "ddqn", stop_at: int = 10**9) -> str | None:
    polls = iter(range(10**9))
    return (
        registry.learning("baas").train(algo, out, 0, settings, ignore_progress, lambda: next(polls) >= stop_at).policy
    )


@pytest.fixture(scope="module")
def rounds() -> list[RoundInstance]:
    found: list[RoundInstance] = []
    VirtualRun(
        load(Path("rush"), {"policy": "deadline", "city.seconds": 8, "platform": "ideal"}), found.append
    ).finish()
    return found


@pytest.fixture
def rounds_file(rounds: list[RoundInstance], tmp_path: Path) -> str:
    (path := tmp_path / "rounds.jsonl").write_text("\n".join(map(recorded_rounds.round_json, rounds)))
    return str(path)


@pytest.mark.parametrize(
    ("name", "problem", "settings"),
    [
        ("MTA", "mta", {"n": 3, "m": 5}),
        ("TCR", "tcr", {"N": 2, "M": 2}),
        ("DPE", "dpe", {"N": 2, "M": 2}),
        ("BaaSFlat", "baas", SMALL),
    ],
)
def test_every_episode_is_the_files_instance(name, problem, settings, tmp_path):
    env = make(name, instance=drawn(tmp_path, problem, settings, seed=3))
    assert rewards(env, seed=9) == rewards(make(name, **settings), seed=3)


def test_an_episode_of_baas_plays_the_files_slots_once(tmp_path):
    env = make("BaaS", instance=Path(drawn(tmp_path, "baas", SMALL, seed=3)))
    assert rewards(env, seed=9) == rewards(make("BaaS", U=3, M=2, horizon=6), seed=3)


def test_baas_begins_with_the_files_history_and_may_leave_the_ranges_of_a_draw(tmp_path):
    slot = {"d": [500], "xi": [1], "tau": [5], "b": [4, 7], "f": [4, 6], "A": [15, 0], "B": [5, 0]}
    (path := tmp_path / "own.json").write_text(json.dumps(slot))
    env = make("BaaS", instance=path)
    seen, _ = env.reset(seed=0)
    assert seen in env.observation_space
    assert (seen["d"].tolist(), seen["Y"].tolist()) == ([500], [2, 1])


def test_privacy_takes_its_system_from_the_file(tmp_path):
    settings = {"beta": 0.9, "sigma": 0.5, "slots": 7}
    path = drawn(tmp_path, "privacy", settings)
    assert rewards(make("Privacy", instance=path), seed=1) == rewards(make("Privacy", **settings), seed=1)
    trained = registry.learning("privacy").train("RLO", tmp_path, 0, {"instance": path}, ignore_progress, never_stop)
    assert trained.slots == 7
    assert (trained.settings["beta"], trained.settings["sigma"]) == (0.9, 0.5)


@pytest.mark.parametrize("name", ["MTA", "BaaS", "Privacy"])
def test_a_setting_of_the_draw_is_refused_beside_a_file(name):
    with pytest.raises(Refused, match="nothing is drawn") as refusal:
        make(name, instance="own.json", M=2)
    assert refusal.value.fix == "leave out M"


@pytest.mark.parametrize("algo", ["ddqn", "struct-ddqn"])
def test_a_resumed_training_on_a_file_ends_with_the_same_weights(algo, rounds_file, tmp_path):
    settings = {**QUICK, "instance": rounds_file}
    if algo != "ddqn":
        del settings["warm_slots"]
    assert train(tmp_path / "resumed", settings, algo, stop_at=5) is None
    resumed, whole = (Path(train(tmp_path / name, settings, algo)) for name in ("resumed", "whole"))
    np.testing.assert_equal(read(resumed, "policy"), read(whole, "policy"))


def test_a_training_learns_from_the_files_slots_and_does_not_resume_on_others(tmp_path):
    settings = {**QUICK, "instance": drawn(tmp_path, "baas", SMALL, seed=3)}
    first = read(Path(train(tmp_path / "first", settings)), "policy")[0]
    drawn(tmp_path, "baas", SMALL, seed=4)
    with pytest.raises(Refused, match=r"other settings \(instance\)"):
        train(tmp_path / "first", settings)
    second = read(Path(train(tmp_path / "second", settings)), "policy")[0]
    assert not np.array_equal(first["net.0.weight"], second["net.0.weight"])


def test_the_card_names_the_file_and_scores_on_it_as_solve_does(tmp_path):
    path = drawn(tmp_path, "baas", SMALL)
    settings = {**QUICK, "instance": path}
    _, card = train_with_card(
        registry.learning("baas"), "ddqn", tmp_path / "out", 0, settings, ignore_progress, never_stop
    )
    solved = registry.solve("baas", "greedy", registry.problem("baas").load_instance(Path(path).read_bytes()))
    assert path in card.data
    assert card.results[1].metrics["utility"] == pytest.approx(solved.objective)


@pytest.mark.parametrize(
    "job", [{"kind": "train", "algo": "ddqn"}, {"kind": "evaluate", "policy": "ga", "seeds": [0, 0]}]
)
def test_a_job_cannot_name_a_file_of_the_server(job, tmp_path):
    settings = {"instance": drawn(tmp_path, "baas", SMALL)}
    with pytest.raises(Refused, match="names no path") as refusal:
        read_job(msgspec.json.encode({**job, "problem": "baas", "settings": settings}))
    assert refusal.value.field == "settings.instance"


@pytest.mark.parametrize("form", [short_form, lambda instance: instance])
def test_a_nodes_answers_are_solved_as_the_rounds_were(form, rounds):
    answers = [{"round": each.round, "instance": resources.instance(form(each))} for each in rounds]
    data = "".join(json.dumps(answer, indent=1) for answer in answers).encode()
    for number, each in enumerate(rounds, 1):
        instance, live = registry.read_instance(registry.problem("mta"), data, {"number": number}), LiveRound(each)
        assert registry.solve("mta", "greedy-global", instance).objective == pytest.approx(
            live.value(live.greedy) / 1e9
        )
        assert (instance.task_ids, instance.time.tolist()) == (live.task_ids, live.time.tolist())


@pytest.mark.slow
def test_an_experiment_writes_the_rounds_of_each_run(tmp_path):
    fixed = {"policy": "deadline", "city.seconds": 5}
    sweep("rush", fixed, {}, [1], tmp_path, time="ideal")  # its stored piece has no rounds
    sweep("rush", fixed, {}, [1], tmp_path, time="ideal", rounds=True)
    outcome = VirtualRun(load(Path("rush"), {**fixed, "seed": 1, "platform": "ideal"})).finish()
    written = recorded_rounds.read_rounds((tmp_path / "rounds-1.jsonl").read_bytes())
    assert len(written) == outcome.rounds
    assert {fuel for live in written for fuel in live.work} == {task.fuel for task in outcome.tasks}


def test_an_episode_of_mta_is_one_of_the_files_rounds(rounds, rounds_file):
    env = make("MTA", instance=rounds_file)
    assert [len(rewards(env, seed)) for seed in range(len(rounds))] == [len(each.tasks) for each in rounds]


def test_a_network_that_was_trained_on_rounds_decides_a_run(rounds_file, tmp_path):
    policy = registry.policy(
        "mta", "baas:ddqn", settings={"file": train(tmp_path / "out", {**QUICK, "instance": rounds_file})}
    )
    first = recorded_rounds.read_rounds(Path(rounds_file).read_bytes())[0]
    plan = policy.propose(first, 10.0).plan
    assert first.table.allows(plan)
    assert (plan >= 0).all()


@pytest.mark.parametrize(
    ("old", "new", "why"),
    [
        ('"fuel_limit":', '"fuel_limit":-', r"round 1 of the file .* `\$.tasks\[0\].fuel_limit`"),
        ('"offer_id":"0x', '"offer_id":"0xz', "offer_id"),
        ('"speed":200000', '"speed":0', "has speed, slots or uplink 0"),
        ('"used":0', f'"used":{2**64}', "round 1 of the file"),
        ("}]", "}", "the file of rounds cannot be read"),
    ],
)
def test_a_damaged_round_is_refused(old, new, why, rounds):
    with pytest.raises(Refused, match=why):
        recorded_rounds.read_rounds(recorded_rounds.round_json(rounds[0]).replace(old, new).encode())


def test_rounds_with_too_many_pairs_are_refused_before_they_take_memory(rounds):
    huge = msgspec.structs.replace(rounds[0], tasks=rounds[0].tasks[:1] * 2_300, servers=rounds[0].servers[:1] * 2_300)
    with pytest.raises(Refused, match="pairs"):
        recorded_rounds.read_rounds(recorded_rounds.round_json(huge).encode())


def test_a_round_beyond_the_file_is_refused(rounds, rounds_file):
    with pytest.raises(Refused, match=f"the file has {len(rounds)} rounds"):
        registry.read_instance(registry.problem("mta"), Path(rounds_file).read_bytes(), {"number": 999})
