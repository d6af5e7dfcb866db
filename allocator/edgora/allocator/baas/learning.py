"""Training and evaluation for BaaS (blockchain as a service): `edgora train baas` and `edgora evaluate baas`.

Settings are split by name. Fields of `Params` go to the environment, and the rest go to the algorithm or the
evaluation.

U is the number of UEs and M the number of servers. A and B are the two sums of the servers' reputation history. A slot
is a step of time. A `Batch` plays one copy of the environment per seed; its `slots` is the current state of all copies.
"""

import importlib
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.baas.instance import Streams
from edgora.allocator.baas.model import SLOT_ARRAYS, Choice, Params, Slots, grant_all, play_slot, split
from edgora.allocator.baas.policies import LEARNERS, SOLVERS, WEIGHTS, Policy, load_policy
from edgora.allocator.baas.problem import UserPolicy, write_trace
from edgora.allocator.baas.recorded import Recording, batch_of, read_environment
from edgora.allocator.baas.solvers import Random, reward_bound
from edgora.allocator.baas.training import implied_settings
from edgora.allocator.formats.arrays import Count, Floats, Seed, Settings, StrictStruct
from edgora.allocator.formats.files import check_seed, read_settings, seed_range
from edgora.allocator.learn import intervals
from edgora.allocator.learn.libraries import choose_library, library_defaults
from edgora.allocator.learn.network import read_header
from edgora.allocator.learn.problem import Evaluation, Note, Progress, Proposer, Statistic, Stopped, Trained, Trial
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import NotFound, Refused

SCORE_SEEDS = range(2000, 2064)
"""The seeds on which `goals.py` scores policies, usually for 200 slots. Each draws one layout of servers and UEs."""
REPLAYS = 10
"""Number of runs of the random policy per seed. Their mean reward is score 0."""
_MAX_GROUP_PAIRS = 400_000
"""Seeds are played in batches. A batch has at most this many UE-server pairs, but at least one seed."""

METRICS = {
    "utility": "reward",
    "ecl": "ecl",
    "revenue": "revenue",
    "mining": "mining",
    "served": "served",
    "mean_Y": "rep",
}
"""Maps each metric to the field of `SlotResult` that it averages. `ecl` is summed latency, and Y is reputation."""


@dataclass(frozen=True, slots=True, eq=False)
class Rollout:
    """The results of playing a policy. Each metric is an array (seeds, slots)."""

    metrics: Mapping[str, Floats]
    cpu_s: float
    """CPU seconds spent in the policy's decisions."""
    trace: Mapping[str, NDArray[Any]] | None = None
    """The trace arrays of baas.md 2: all slots of the first seed, then all slots of the next, and so on."""

    @property
    def decision_ms(self) -> float:
        return 1000.0 * self.cpu_s / self.metrics["utility"].size

    def statistics(self) -> dict[str, Statistic]:
        return {name: intervals.mean(values.mean(axis=1)) for name, values in self.metrics.items()}


@dataclass(frozen=True, slots=True, eq=False)
class Scale:
    """The mean reward per slot, for each seed, of the random policy (score 0) and of the upper bound (score 1)."""

    random: Floats
    bound: Floats

    def score(self, rollout: Rollout) -> Statistic:
        """Return (utility - random) / (bound - random), pooled over all seeds, with a confidence interval."""
        utility = rollout.metrics["utility"].mean(axis=1)
        return intervals.ratio(utility - self.random, self.bound - self.random)


def play(
    params: Params,
    policy: Policy,
    seeds: range,
    slots: int,
    *,
    trace: bool = False,
    progress: Callable[[int], None] = lambda _done: None,
    recording: Recording | None = None,
) -> Rollout:
    """Play `slots` slots for each seed. `progress` is called with the total number of slots played so far."""
    groups = []
    cpu_s = 0.0
    done = 0
    for group in _seed_groups(params, seeds):
        batch = batch_of(Streams(params, group), recording)
        rows = []
        for _ in range(slots):
            state = batch.slots
            episode_start = batch.clock == 0
            began = time.process_time()
            choice = policy.decide(state)
            cpu_s += time.process_time() - began
            result = batch.step(choice)
            row = {name: getattr(result, name) for name in METRICS.values()}
            if trace:
                row |= {name: getattr(state, name) for name in SLOT_ARRAYS}
                row |= {"hash": result.hash, "assign": result.assign, "start": np.full(state.copies, episode_start)}
                if state.rate is not None:
                    row["rate"] = state.rate
            rows.append(row)
            done += state.copies
            progress(done)
        groups.append({name: np.stack([row[name] for row in rows], axis=1) for name in rows[0]})
    columns = {name: np.concatenate([group[name] for group in groups]) for name in groups[0]}
    # A metric that has one value per server is averaged over the servers.
    metrics = {name: columns[field].reshape(len(seeds), slots, -1).mean(axis=2) for name, field in METRICS.items()}
    untraced = {"ecl", "revenue", "mining", "served"}
    traces = {name: array.reshape(-1, *array.shape[2:]) for name, array in columns.items() if name not in untraced}
    return Rollout(metrics, cpu_s, traces if trace else None)


@lru_cache(maxsize=32)
def score_scale(params: Params, seeds: range, slots: int, recording: Recording | None = None) -> Scale:
    """Compute the rewards for score 0 and score 1, on the same slots that `play` uses."""
    policy = Random(seed=1)
    floors = []
    ceilings = []
    for group in _seed_groups(params, seeds):
        batch = batch_of(Streams(params, group), recording)
        floor, ceiling = np.zeros((2, len(group)))
        copy_index = np.tile(np.arange(len(group)), REPLAYS)  # actions do not affect draws, so all replays share them
        for _ in range(slots):
            if batch.clock == 0:  # each replay has its own reputation history, which a new episode resets
                A, B = batch.slots.A[copy_index], batch.slots.B[copy_index]
            ceiling += reward_bound(batch.slots)
            replays = replace(batch.slots.select(copy_index), A=A, B=B)
            result = play_slot(replays, policy.decide(replays))
            A, B = result.A, result.B
            floor += result.reward.reshape(REPLAYS, -1).mean(axis=0)
            # Any choice advances the draws; take that of the first replay.
            batch.step(Choice(result.assign[: len(group)], result.hash[: len(group)]))
        floors.append(floor / slots)
        ceilings.append(ceiling / slots)
    return Scale(np.concatenate(floors), np.concatenate(ceilings))


def _seed_groups(params: Params, seeds: range) -> list[range]:
    size = max(1, _MAX_GROUP_PAIRS // (params.U * params.M))
    return [seeds[start : start + size] for start in range(0, len(seeds), size)]


class EvaluateSettings(StrictStruct, frozen=True):
    """The settings of `edgora evaluate baas --set`, in addition to the model's params."""

    slots: Count | None = None
    """Slots to play per seed. The default is one episode."""
    policy_seed: Seed = 0
    """Seed for stochastic policies."""
    race: Literal["fixed", "shares"] = "fixed"
    """With `shares`, the hash power that a policy leaves is handed out too, as for the learners of live races."""


@dataclass(frozen=True, slots=True)
class _Filled:
    """A policy whose requests are filled up to the total."""

    policy: Policy

    def decide(self, slots: Slots) -> Choice:
        choice = self.policy.decide(slots)
        return Choice(choice.assign, grant_all(slots.params, choice.request, slots.cap))


class BaasLearning:
    """Implements `learn.problem.Learning`."""

    algorithms = tuple(sorted(LEARNERS))
    torch_algorithms = tuple(algo for algo in algorithms if LEARNERS[algo] == "ddqn")
    """The algorithms that `dqn_torch` trains."""
    weights = WEIGHTS

    def settings_to_resume(self, algo: str, out: Path, settings: Settings) -> Settings:
        """Add the defaults with which an earlier release began the run in `out`."""
        return {**_implied_by(out / "checkpoint.npz", implied_settings(algo)), **settings}

    @takes_numpy
    def train(self, algo: str, out: Path, seed: int, settings: Settings, note: Note, stopped: Stopped) -> Trained:
        if algo not in LEARNERS:
            raise NotFound(f"baas trains no {algo!r}: use one of {', '.join(self.algorithms)}", field="--algo")
        check_seed(seed)
        is_flat = algo in self.torch_algorithms
        # Our own networks have a few hundred weights, and numpy trains them before torch is imported.
        if not is_flat and settings.get("device", "cpu") != "cpu":
            raise Refused(f"{algo} trains only on the cpu", field="device", fix="leave out the device")
        library, settings = choose_library(
            algo, settings, has_torch_program=algo != "qlearning", out=out, prefers_torch=is_flat
        )
        settings = self.settings_to_resume(algo, out, settings)
        if library.name == "torch" and is_flat:
            from edgora.allocator.baas import dqn_torch
            from edgora.allocator.learn.torch_training import Request

            return dqn_torch.train(Request(algo, out, seed, settings, note, stopped, library.device))
        params, recording, algo_settings = read_environment(settings, f"baas train {algo}")
        module: Any = importlib.import_module(f"edgora.allocator.baas.{LEARNERS[algo]}")
        arguments = read_settings(algo_settings, module.Arguments, f"baas algorithm {algo}")
        with library_defaults(library.name):
            trained: Trained = module.train(algo, params, arguments, seed, out, note, stopped, library.name, recording)
        return trained

    @takes_numpy
    def evaluate(
        self, policy: str | Proposer, seeds: range, settings: Settings, trace: Path | None, note: Note
    ) -> Evaluation:
        began = time.process_time()
        if isinstance(policy, str) and settings.get("profile") == "paper":  # the card's command keeps its result
            settings = _implied_by(Path(policy), {"idle": True}) | dict(settings)
        seeds = seed_range(seeds)
        params, recording, slots, name, loaded_policy = _prepare_evaluation(policy, seeds, settings)
        if recording is not None:  # every seed would play the same slots
            seeds = seeds[:1]
        if settings.get("race") == "shares":
            loaded_policy = _Filled(loaded_policy)

        def progress(done: int) -> None:
            note(Progress(done, len(seeds) * slots, {}))

        try:
            rollout = play(
                params, loaded_policy, seeds, slots, trace=trace is not None, progress=progress, recording=recording
            )
        except Exception as error:
            # Only an unexpected error in a user's own policy counts as bad input.
            if isinstance(policy, str) or isinstance(error, Refused):
                raise
            raise Refused(f"policy {name} raised {type(error).__name__}: {error}", field="--policy") from error
        if trace is not None and rollout.trace is not None:
            write_trace(trace, params, rollout.trace)
        reward_range = score_scale(params, seeds, slots, recording)
        return Evaluation(
            problem="baas",
            policy=name,
            seeds=(seeds[0], seeds[-1]),
            slots=slots,
            settings=dict(settings),
            metrics=rollout.statistics(),
            score=reward_range.score(rollout),
            scale={"random": float(reward_range.random.mean()), "bound": float(reward_range.bound.mean())},
            decision_ms=rollout.decision_ms,
            cpu_s=round(time.process_time() - began, 3),
            trace=None if trace is None else str(trace),
        )

    def check_evaluation(self, policy: str | Proposer, seeds: range, settings: Settings) -> None:
        _prepare_evaluation(policy, seeds, settings)

    def trial(self, settings: Settings) -> Trial:
        model_settings, _ = split(settings)
        params, recording, _ = read_environment(settings, "baas trial")
        race = {"race": "shares"} if settings.get("race") == "shares" else {}
        if recording is not None:
            path = str(settings["instance"])
            return Trial(f"{path}, on whose slots it is scored too", "greedy", range(1), {"instance": path, **race})
        data = f"{params.U} users and {params.M} servers, drawn as {params.profile}"
        return Trial(data, baseline="greedy", seeds=SCORE_SEEDS[:16], settings={**model_settings, **race})


def _implied_by(file: Path, implied: Settings) -> dict[str, object]:
    """Return those of the `implied` settings that the run of a checkpoint or policy file is too old to name."""
    run = read_header(file).get("run")
    identity = run.get("identity", run) if isinstance(run, dict) else None  # a policy file has only the identity
    named = identity.get("settings") if isinstance(identity, dict) else None
    return {key: value for key, value in implied.items() if key not in named} if isinstance(named, dict) else {}


def _prepare_evaluation(
    policy: str | Proposer, seeds: range, settings: Settings
) -> tuple[Params, Recording | None, int, str, Policy]:
    """Validate an evaluation request. Return the environment, the slots per seed, the policy's name and the policy."""
    params, recording, other_settings = read_environment(settings, "baas evaluate")
    options = read_settings(other_settings, EvaluateSettings, "baas evaluate")
    if not len(seeds) or seeds.start < 0:
        raise Refused(f"seeds are {seeds.start}..{seeds.stop - 1}: must be a range of integers >= 0", field="--seeds")
    slots = options.slots or params.horizon
    if not isinstance(policy, str):
        name = f"{type(policy).__module__}:{type(policy).__qualname__}"
        return params, recording, slots, name, UserPolicy(policy, budget_s=lambda: 1.0)
    if policy in SOLVERS:
        return params, recording, slots, policy, SOLVERS[policy]().policy(options.policy_seed)
    path = Path(policy)
    if path.suffix != ".npz" and not path.exists():
        solvers = ", ".join(sorted(SOLVERS))
        raise NotFound(f"no policy {policy!r}: use a policy.npz, module:object, or one of {solvers}", field="--policy")
    loaded = load_policy(path, options.policy_seed)
    return params, recording, slots, loaded.name, loaded


LEARNING = BaasLearning()
