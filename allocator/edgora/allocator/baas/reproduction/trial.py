"""Trains and plays the schemes of the BaaS paper under equal conditions, and compares them (baas.md 10).

A scheme is a solver's name. A step of training plays `COPIES` slots and makes one update. Results are kept for the life
of the process, so that figures share their trainings.
"""

import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgspec
import numpy as np

from edgora.allocator.baas.learning import LEARNING, SCORE_SEEDS, play, score_scale
from edgora.allocator.baas.model import Params, mining_value
from edgora.allocator.baas.policies import LEARNERS, SOLVERS, GaSolver, Policy, load_policy
from edgora.allocator.learn.libraries import Library
from edgora.allocator.learn.problem import Progress, never_stop
from edgora.allocator.reproduce.item import Setting, Spread, spread

COPIES = 50
PAPER_STEPS = 2_000
"""The steps that give the paper's 100,000 samples."""
READINGS: Mapping[str, Mapping[str, str]] = {
    "sorted": {"users": "sorted", "reward": "total"},
    "as they come": {"users": "drawn", "reward": "total"},
    "reward by server": {"users": "sorted", "reward": "server"},
    "shared weights": {"users": "sorted", "reward": "total", "weights": "shared"},
}
"""The settings that all learners get under each reading of the paper."""
SMALL_GA = "ga-20"
"""The genetic algorithm with 20 evaluations in a slot."""

_NETWORK_RATES = (0.01, 0.003, 0.001)
_TABLE_RATES = (0.3, 0.1, 0.03)
_EXPLORING_STEPS = 100
_LOG_POINTS = 80
_LAYOUTS = 4
"""The number of evaluation seeds for each training seed."""
_TUNING_SEED = 15
"""No result uses this seed or its layouts."""
_TUNING_PARAMS = Params(profile="paper", idle=False, k_T=1.0)


class Outcome(NamedTuple):
    """What one scheme achieved with one seed. Utilities and `ecl` are means per slot."""

    utility: float
    utility_if_all_pay: float
    """The utility of the same decisions if unserved users pay too."""
    utility_without_fees: float
    """The utility of the same decisions if a block pays only the fixed reward."""
    score: float
    ecl: float
    """The sum of the latencies, s."""
    cpu_s: float
    """CPU seconds of the training. For a scheme that does not train, of deciding as many slots, by extrapolation."""
    curve: tuple[tuple[int, float], ...]
    """The utility during training, by step."""


@dataclass(frozen=True, slots=True)
class Protocol:
    """The size of a trial, and the library that trains its networks."""

    steps: int
    seeds: int
    slots: int
    """The slots that are played on each layout."""
    tunes: bool
    library: Library
    first_seed: int = 0

    @classmethod
    def of(cls, setting: Setting, *, long: bool = False) -> "Protocol":
        """Return the protocol of a sweep, or with `long` the one with the paper's 100,000 samples."""
        steps = setting.steps(PAPER_STEPS, full=PAPER_STEPS if long else 300, quick=9)
        return cls(
            steps,
            len(setting.seeds(5)),
            slots=2 if setting.quick else 40,
            tunes=not setting.quick,
            library=setting.deep_library(),
        )

    def outcomes(self, scheme: str, params: Params, reading: str = "sorted") -> list[Outcome]:
        """Return the scheme's outcome for each seed."""
        rate = self.rate(scheme) if scheme in LEARNERS else 0.0
        if scheme == "qlearning" and reading == "shared weights":  # the table is always shared
            reading = "sorted"
        seeds = [seed for seed in range(self.first_seed, self.first_seed + self.seeds + 1) if seed != _TUNING_SEED][
            : self.seeds
        ]
        return [run(self, scheme, params, reading, rate, seed) for seed in seeds]

    def rate(self, scheme: str) -> float:
        """Return the learning rate that tuning chooses. An ablation takes that of its full scheme."""
        full = scheme.partition("-no-")[0]
        rates = _TABLE_RATES if full == "qlearning" else _NETWORK_RATES
        if not self.tunes:
            return rates[0]
        return max(rates, key=lambda rate: run(self, full, _TUNING_PARAMS, "sorted", rate, _TUNING_SEED).utility)

    def describe(self, schemes: Mapping[str, str]) -> str:
        """Say what is particular to this trial. `schemes` maps the learners to their printed names."""
        rates = ", ".join(f"{self.rate(scheme):g} for {name}" for scheme, name in schemes.items())
        return (
            f"Training takes {self.steps:,} steps with {self.seeds} seeds, at rates of {rates}"
            f"{'' if self.tunes else ', which are not tuned'}. The networks are trained with {self.library}."
        )

    def method(self) -> str:
        """Say what all trials have in common."""
        return (
            f"In all figures of baas, a step of training plays {COPIES} slots. With each seed, all schemes then play the "
            f"same {_LAYOUTS * self.slots} new slots. {'Each learning rate is the best of three. ' if self.tunes else ''}"
            "Figures share trainings, and the first that needs one counts its time. "
            "[The method](reference/papers/baas.md#10-how-the-schemes-are-compared) has the rest."
        )


@cache
def run(protocol: Protocol, scheme: str, params: Params, reading: str, rate: float, seed: int) -> Outcome:
    """Train the scheme if it is a learner, and play it on the seed's own layouts."""
    curve: list[tuple[int, float]] = []
    began = time.process_time()
    if scheme in LEARNERS:
        policy = _train(protocol, scheme, params, reading, rate, seed, curve)
    else:
        policy = (GaSolver(population=4, generations=4) if scheme == SMALL_GA else SOLVERS[scheme]()).policy(seed)
    training_s = time.process_time() - began
    layouts = range(SCORE_SEEDS.start + _LAYOUTS * seed, SCORE_SEEDS.start + _LAYOUTS * (seed + 1))
    rollout = play(params, policy, layouts, protocol.slots, trace=True)
    trace = rollout.trace or {}
    utility, revenue, mining, ecl = (
        float(rollout.metrics[name].mean()) for name in ("utility", "revenue", "mining", "ecl")
    )
    block_value = mining_value(msgspec.structs.replace(params, rho=0.0), trace["b"])
    return Outcome(
        utility=utility,
        utility_if_all_pay=utility - revenue + params.mu * float((trace["d"] * trace["xi"]).sum(axis=1).mean()),
        utility_without_fees=utility - mining + float((block_value * trace["hash"]).sum(axis=1).mean()) / params.H,
        score=score_scale(params, layouts, protocol.slots).score(rollout).mean,
        ecl=ecl,
        cpu_s=training_s if scheme in LEARNERS else rollout.decision_ms / 1000.0 * protocol.steps * COPIES,
        curve=tuple(curve),
    )


def _train(
    protocol: Protocol,
    scheme: str,
    params: Params,
    reading: str,
    rate: float,
    seed: int,
    curve: list[tuple[int, float]],
) -> Policy:
    """Train a learner, and append its utility during training to `curve`."""
    settings = {
        **msgspec.structs.asdict(params),
        **READINGS[reading],
        "slots": protocol.steps * COPIES,
        "copies": COPIES,
        "epsilon_share": min(_EXPLORING_STEPS / protocol.steps, 1.0),
        "log_slots": max(protocol.steps // _LOG_POINTS, 1) * COPIES,
    }
    if scheme == "qlearning":
        settings["alpha"] = rate
    else:
        settings |= {"rate": rate, "updates_per_slot": 1.0 / COPIES, **protocol.library.settings()}

    def record(progress: Progress) -> None:
        curve.append((progress.done // COPIES, progress.figures["reward"]))

    with tempfile.TemporaryDirectory() as folder:
        return load_policy(
            Path(str(LEARNING.train(scheme, Path(folder), seed, settings, record, never_stop).policy)), seed
        )


def difference(first: Sequence[float], second: Sequence[float], digits: int = 2) -> Spread:
    """Return `first` minus `second`, paired by seed."""
    return spread(np.subtract(first, second).tolist(), (f"+.{digits}f", f".{digits}f"))


def sign(gap: Spread) -> int:
    """Return 1 or -1 if the interval lies above or below 0, and otherwise 0."""
    return int(np.sign(gap.mean)) if abs(gap.mean) > gap.half + 1e-9 else 0  # 1e-9: equal sums differ by rounding
