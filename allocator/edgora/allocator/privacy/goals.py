"""Measures the goals of the privacy paper, in which miners learn when to offload their data streams to a server.

All measurements use the privacy weight w_P = 50 and both values of the energy weight beta. A system of N > 1 miners has
M = 2 streams per miner. A learner's result is the worst of five training seeds.

A single miner is evaluated exactly. Several miners are simulated for at least 160,000 miner-slots (a slot is a time
step), with the same random numbers as the policies random, myopic and lookahead. Times are CPU seconds of training
only, without imports. The cheap measurements come first.

A score is the average reward, scaled so that the random policy has 0 and lookahead has 1. Lookahead is optimal for one
miner. `_figure` takes a goal's name, a description, the measured value, its unit and its limit.
"""

from collections.abc import Iterator
from functools import partial
from itertools import product

from edgora.allocator.formats.arrays import Settings
from edgora.allocator.goals.measured import Measured, Note, cpu_timed, goal_result
from edgora.allocator.learn.bench import measure_environments
from edgora.allocator.privacy.evaluation import (
    SimulationResult,
    evaluate_policy,
    exact_averages,
    offload_probabilities,
    play,
    reference_rewards,
)
from edgora.allocator.privacy.exact import best_average, miner_tables
from edgora.allocator.privacy.model import make
from edgora.allocator.privacy.policies import Myopic, lookahead
from edgora.allocator.privacy.problem import solve_policy

_figure = partial(goal_result, "privacy")
SEEDS = range(5)
"""Training seeds."""
BETAS = (0.5, 0.8)
EVALUATION_SEED = 1_000
"""The seed for all evaluations. No training run uses it."""

BEST_AVERAGES = {0.5: 4.246352, 0.8: 6.019745}
"""The exact best average reward of one miner with one stream, by beta (privacy.md 6)."""
DISCOUNTED_VALUES = (-15.405069, 82.316356)
"""The optimal discounted value for a bad and for a good channel, at beta 0.5.

The state has 100 kb of new data, an empty buffer and load level 0.
"""


def measure(note: Note) -> Iterator[Measured]:
    """Measure every goal of this paper."""
    yield from planners()
    yield from best_of_environment(note)
    # The arguments: learner, training slots, goal's name, minimum score, and limit on the training time in seconds.
    yield from one_miner("afterstate", 10_000, "afterstate at 10,000 slots", 0.90, 5.0, note)
    yield from one_miner("ddqn-vec", 50_000, "ddqn-vec at 50,000 slots", 0.98, 20.0, note)
    yield from measure_many_miners(note)
    yield from one_miner("DRLO", 10_000, "DRLO as printed at 10,000 slots", 0.85, None, note)


def planners() -> Iterator[Measured]:
    """Compare value iteration (VI) and relative value iteration (RVI) with the known exact values."""
    errors = []
    for beta, average in BEST_AVERAGES.items():
        instance = make(beta=beta)
        reward = exact_averages(offload_probabilities(solve_policy("RVI", instance), instance), instance).reward
        errors += [best_average(instance) - average, reward - average]
    tables = miner_tables(make())
    # 0.85 is the paper's discount factor.
    values = tables.discounted(0.85)[0].reshape(tables.shape)  # by new data, buffer, channel and load level
    errors += (values[5, 0, :, 0] - DISCOUNTED_VALUES).tolist()  # index 5 is 100 kb of new data
    yield _figure("VI and RVI exact", "greatest error of six exact values", max(map(abs, errors)), "", 1e-6)


def best_of_environment(note: Note) -> Iterator[Measured]:
    """Measure the throughput of the vectorised environment, in slots per CPU second."""
    for speed in measure_environments(note, "edgora/Privacy-v0"):
        if speed.goal is not None:
            label = "slots per CPU second, observations included"
            yield _figure("environment, batch 1024", label, speed.slots_per_s, "slots/s", speed.goal, at_least=True)


def one_miner(
    learner: str,
    slots: int,
    name: str,
    min_score: float,
    limit_s: float | None,
    note: Note,
    options: Settings | None = None,
) -> Iterator[Measured]:
    """Measure a learner on a single miner: its worst score over all seeds and betas, and its longest training.

    The goals are `min_score` and, unless `limit_s` is None, a training of at most `limit_s` seconds.
    """
    worst_score, longest_s = _measure_learner(learner, slots, (1,), streams=1, note=note, options=options)
    yield _figure(
        f"N=1 {name}", f"worst score of {len(SEEDS)} seeds, both beta", worst_score, "", min_score, at_least=True
    )
    if limit_s is not None:
        yield _figure(f"N=1 {name}", "longest training", longest_s, "s", limit_s)


def measure_many_miners(note: Note, sizes: tuple[int, ...] = (5, 10)) -> Iterator[Measured]:
    """Compare ddqn-vec with lookahead, and afterstate with myopic, on systems of several miners."""
    worst_score, longest_s = _measure_learner("ddqn-vec", 40_000, sizes, streams=2, note=note)
    goal = f"N = {', '.join(map(str, sizes))}: ddqn-vec at 40,000 slots"
    yield _figure(goal, "worst score against lookahead", worst_score, "", 0.93, at_least=True)
    yield _figure(goal, "longest training", longest_s, "s", 30.0)
    if 5 not in sizes:
        return
    gains, significances = [], []
    for beta in BETAS:
        instance = make(N=5, M=2, beta=beta)
        myopic, best = (play(policy, instance, EVALUATION_SEED) for policy in (Myopic(instance), lookahead(instance)))
        for seed in SEEDS:
            policy = solve_policy("afterstate", instance, {"slots": 20_000, "copies": 20}, seed)
            result = play(policy, instance, EVALUATION_SEED)
            gain, error = _paired_gain(result, myopic)
            gains.append(gain)
            significances.append(gain / error)
            comparison = f"myopic + {gain:.3f} (error {error:.3f}), lookahead {_paired_gain(result, best)[0]:+.3f}"
            note(f"afterstate, N=5, beta {beta:g}, seed {seed}: {comparison}")
    label = f"least gain in reward, {min(gains):.3f}, in standard errors"
    yield _figure("N=5 afterstate beats myopic", label, min(significances), "", 2.0, at_least=True)


def _measure_learner(
    learner: str, slots: int, miner_counts: tuple[int, ...], streams: int, note: Note, options: Settings | None = None
) -> tuple[float, float]:
    """Return a learner's worst score and longest training time over all miner counts, betas and seeds."""
    scores, cpu_s = [], []
    for miners, beta in product(miner_counts, BETAS):
        instance = make(N=miners, M=streams, beta=beta)
        low, high = reference_rewards(instance, EVALUATION_SEED)
        for seed in SEEDS:
            policy, took_s = cpu_timed(solve_policy, learner, instance, {**(options or {}), "slots": slots}, seed)
            cpu_s.append(took_s)
            scores.append((evaluate_policy(policy, instance, EVALUATION_SEED)[0].reward - low) / (high - low))
            note(f"{learner}, N={miners}, beta {beta:g}, seed {seed}: {scores[-1]:.4f} in {took_s:.1f} s")
    return min(scores), max(cpu_s)


def _paired_gain(result: SimulationResult, baseline: SimulationResult) -> tuple[float, float]:
    """Return the mean and the standard error of the paired reward differences. Both runs must use the same seed."""
    gain = result.copies - baseline.copies  # `copies` holds the mean reward of each simulated system
    return float(gain.mean()), float(gain.std(ddof=1) / len(gain) ** 0.5)
