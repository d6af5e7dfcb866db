"""A measured figure beside its goal, and the run over the papers that were asked for."""

import os
import platform
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Literal, TypeVar

import msgspec

from edgora.allocator import papers

__all__ = ["PROBLEMS", "GoalsResult", "Measure", "Measured", "Note", "figure", "run_goals", "timed"]

PROBLEMS = papers.names()  # released name

T = TypeVar("T")
Note = Callable[[str], None]
"""Hears one line about what is being measured."""

Measure = Callable[[Note], Iterator["Measured"]]


class Measured(msgspec.Struct, frozen=True, kw_only=True):
    """A figure, with the goal that it is held against."""

    problem: str
    goal: str
    """Which goal: "15 priced 20x50, 30 ms"."""
    what: str
    """The statistic in words: "mean gap to the proven optimum, 24 instances"."""
    value: float
    unit: str
    """"%", "s", "MiB", "instances" or "" for plain ratios and objectives."""
    sense: Literal["<=", ">="]
    limit: float

    @property
    def holds(self) -> bool:
        return self.value <= self.limit if self.sense == "<=" else self.value >= self.limit


def figure(
    problem: str, goal: str, what: str, value: float, unit: str, limit: float, *, least: bool = False
) -> Measured:
    """A figure that must be at most its limit, or at least."""
    sense: Literal["<=", ">="] = ">=" if least else "<="
    return Measured(problem=problem, goal=goal, what=what, value=float(value), unit=unit, sense=sense, limit=limit)


def timed(work: Callable[..., T], *arguments: object) -> tuple[T, float]:
    """What a call returns, and its CPU seconds."""
    began = time.process_time()
    return work(*arguments), time.process_time() - began


class GoalsResult(msgspec.Struct, kw_only=True):
    machine: str
    figures: list[Measured]
    reached: int
    cpu_s: float


def run_goals(problems: Sequence[str], note: Note) -> GoalsResult:
    """Measure the goals of these papers. Raises NotFound, Refused for a name."""
    measures: list[Measure] = [papers.part(name, "goals", "--only") for name in problems]
    began = time.process_time()
    figures = []
    for measure in measures:
        for one in measure(note):
            figures.append(one)
            verdict = "reached" if one.holds else "NOT reached"
            note(f"{one.problem} {one.goal}: {one.value:.4g} {one.unit} {one.sense} {one.limit:g}: {verdict}")
    return GoalsResult(
        machine=f"{os.cpu_count()} cores {platform.machine()}, Python {platform.python_version()}",
        figures=figures,
        reached=sum(one.holds for one in figures),
        cpu_s=round(time.process_time() - began, 1),
    )
