"""Measures the BaaS goals: the scores of solvers and learners, the training times, and the decision times.

Scores are defined in baas.md 6 and use its 64 layouts of 200 slots. A learner's score is the worst of five training
seeds. A training time is the CPU time of the training call.

U is the number of users and M the number of servers; "20 x 10" is U x M. `hetero` is the default profile of the model.
The solver `exact` finds each slot's best matching; `priced` also rewards finishing early. `pair-q` and `struct-ddqn`
are learners. Each goal is given as: label ("2" is the goal's number), description, measured value, unit, limit.
"""

import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from edgora.allocator.baas.learning import LEARNING, SCORE_SEEDS, play, score_scale
from edgora.allocator.baas.model import Params
from edgora.allocator.baas.policies import SOLVERS, Policy, load_policy
from edgora.allocator.goals.measured import Measured, Note, cpu_timed, goal_result
from edgora.allocator.learn.problem import ignore_progress, never_stop

_SMALL = Params()  # 20 x 10
_MEDIUM = Params(U=100)
_LARGE = Params(U=1000, M=100)
_goal_result = partial(goal_result, "baas")


def measure(note: Note) -> Iterator[Measured]:
    """Measure every goal, the cheapest first."""
    note("baas: exact, priced")
    exact, priced = (SOLVERS[name]().policy(0) for name in ("exact", "priced"))
    exact_score = _worst_score([exact])
    priced_score = _worst_score([priced])
    yield _goal_result("2 exact", "score, hetero 20 x 10", exact_score, "", 0.955, at_least=True)
    yield _goal_result("2 priced", "score, hetero 20 x 10", priced_score, "", 0.962, at_least=True)
    yield _goal_result("2 priced", "score above exact's", priced_score - exact_score, "", 0.004, at_least=True)
    pair_q_policies: list[Policy] = []
    for algo, slots, min_score, max_cpu_s in (
        ("pair-q", 1_000, 0.94, 5.0),
        ("struct-ddqn", 5_000, 0.90, 15.0),
        ("struct-ddqn", 10_000, 0.92, 30.0),
    ):
        policies, cpu_s = _train_policies(algo, slots, note)
        pair_q_policies = pair_q_policies or policies  # keeps the first row's, to run them at larger sizes below
        description = f"score after {slots:,} slots, worst of 5 seeds"
        yield _goal_result(f"2 {algo}", description, _worst_score(policies), "", min_score, at_least=True)
        yield _goal_result(f"2 {algo}", f"training CPU, {slots:,} slots, worst of 5 seeds", cpu_s, "s", max_cpu_s)
    for params, seeds, slots, min_score in ((_MEDIUM, SCORE_SEEDS, 200, 0.94), (_LARGE, SCORE_SEEDS[:4], 10, 0.98)):
        note(f"baas pair-q: the same weights at {params.U} x {params.M}")
        description = f"score of the same weights, {len(seeds)} layouts of {slots} slots, worst of 5 seeds"
        worst = _worst_score(pair_q_policies, params, seeds, slots)
        yield _goal_result(f"2 pair-q {params.U} x {params.M}", description, worst, "", min_score, at_least=True)
    for params, limits_ms in ((_MEDIUM, (0.3, 2.0)), (_LARGE, (8.0, 15.0))):
        for name, policy, max_ms in zip(("exact", "learned"), (exact, pair_q_policies[0]), limits_ms, strict=True):
            took_ms = play(params, policy, range(1), slots=40).decision_ms
            yield _goal_result(
                f"2 {name} decision", f"CPU at {params.U} x {params.M}, mean of 40", took_ms, "ms", max_ms
            )


def _train_policies(algo: str, slots: int, note: Note) -> tuple[list[Policy], float]:
    """Train with five seeds. Return the policies and the longest CPU time."""
    policies: list[Policy] = []
    cpu_times = []
    for seed in range(5):
        with tempfile.TemporaryDirectory() as folder:
            _, cpu_s = cpu_timed(
                LEARNING.train, algo, Path(folder), seed, {"slots": slots}, ignore_progress, never_stop
            )
            cpu_times.append(cpu_s)
            policies.append(load_policy(Path(folder) / "policy.npz"))
        note(f"baas {algo} {slots} slots, seed {seed}: {cpu_s:.1f} s CPU")
    return policies, max(cpu_times)


def _worst_score(
    policies: Sequence[Policy], params: Params = _SMALL, seeds: range = SCORE_SEEDS, slots: int = 200
) -> float:
    """Return the lowest score among the policies."""
    return min(score_scale(params, seeds, slots).score(play(params, policy, seeds, slots)).mean for policy in policies)
