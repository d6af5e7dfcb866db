"""`edgora bench agreement`: runs scenarios in virtual time and live, with the same seeds, and compares the two."""

import statistics
from collections.abc import Callable, Mapping, Sequence
from itertools import combinations
from pathlib import Path

import msgspec

from edgora.allocator.experiment import Piece, SweepGrid, run_pieces
from edgora.allocator.experiment.pieces import Cell, Detailed, Settings
from edgora.lab.experiments.sweep import ScenarioWork
from edgora.ports.workers import Workers
from edgora.wire.errors import Unavailable

MAX_RELATIVE = 0.15
"""How far virtual time may be from a live run in utility and in median latency, as a share of the live figure."""
MAX_POINTS = 0.05
"""How far it may be in the share of missed deadlines."""


class Means(msgspec.Struct, frozen=True):
    """Means over the seeds."""

    utility: float
    latency_p50_ms: float
    missed_share: float


class Comparison(msgspec.Struct, frozen=True, kw_only=True):
    scenario: str
    policy: str
    virtual: Means
    real: Means
    undecided: int
    """The live rounds that the policy answered too late. More than a few mean that the machine was busy."""

    @property
    def agrees(self) -> bool:
        virtual, real = self.virtual, self.real
        return (
            abs(virtual.utility - real.utility) <= MAX_RELATIVE * real.utility
            and abs(virtual.latency_p50_ms - real.latency_p50_ms) <= MAX_RELATIVE * real.latency_p50_ms
            and abs(virtual.missed_share - real.missed_share) <= MAX_POINTS
        )


class Agreement(msgspec.Struct, frozen=True, kw_only=True):
    rows: list[Comparison]
    problems: list[str]
    """One sentence for each row beyond the limits, and for each pair of policies that the two times rank differently."""


class _BothTimes:
    """A `Work` whose settings `scenario` and `time` say what to run, so that all runs share the workers."""

    name = "agreement"
    default_figures: tuple[str, ...] = ()

    def checked_inputs(self, settings: Settings) -> object:
        return self._work(settings).checked_inputs({"policy": settings["policy"]})

    def run(self, settings: Settings, seed: int) -> Mapping[str, Cell] | Detailed:
        return self._work(settings).run({"policy": settings["policy"]}, seed)

    def _work(self, settings: Settings) -> ScenarioWork:
        return ScenarioWork(str(settings["scenario"]), "virtual" if settings["time"] == "virtual" else "real")


def measure_agreement(
    scenarios: Sequence[str],
    policies: Sequence[str],
    seeds: range,
    out: Path,
    workers: Workers,
    note: Callable[[str], None],
) -> Agreement:
    """Run all combinations, keeping the pieces in `out`. Raises Unavailable if a run fails."""
    grid = SweepGrid({}, {"scenario": scenarios, "policy": policies, "time": ["virtual", "real"]}, seeds)
    outcome = run_pieces(_BothTimes(), grid, out, lambda at: note(f"{at.done} of {at.total} runs"), workers)
    if not outcome.finished:
        raise KeyboardInterrupt
    for settings, seed, why in outcome.failed[:1]:
        raise Unavailable(f"{' '.join(map(str, settings.values()))} with seed {seed} failed: {why}")

    def runs(*values: str) -> list[Piece]:
        return [piece for piece in outcome.pieces if tuple(piece.settings.values()) == values]

    return compare(
        [
            Comparison(
                scenario=scenario,
                policy=policy,
                virtual=_means(runs(scenario, policy, "virtual")),
                real=_means(runs(scenario, policy, "real")),
                undecided=sum(int(piece.figures["rounds_undecided"] or 0) for piece in runs(scenario, policy, "real")),
            )
            for scenario in scenarios
            for policy in policies
        ]
    )


def _means(pieces: Sequence[Piece]) -> Means:
    return Means(*(statistics.fmean(float(p.figures[name] or 0) for p in pieces) for name in Means.__struct_fields__))


def compare(rows: list[Comparison]) -> Agreement:
    """Judge the rows. A tie in one of the two times contradicts no order."""
    problems = [f"{row.scenario} with {row.policy} is beyond the limits" for row in rows if not row.agrees]
    for one, other in combinations(rows, 2):
        for name in ("utility", "missed_share") if one.scenario == other.scenario else ():
            virtual = getattr(one.virtual, name) - getattr(other.virtual, name)
            real = getattr(one.real, name) - getattr(other.real, name)
            if virtual * real < 0:
                problems.append(f"{one.scenario}: by {name}, {one.policy} and {other.policy} change places")
    return Agreement(rows=rows, problems=problems)
