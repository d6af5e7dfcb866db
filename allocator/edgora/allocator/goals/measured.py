"""The record of a measured goal, and the loop that measures the goals of the requested papers."""

import os
import platform
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Literal

import msgspec

from edgora.allocator import papers

Note = Callable[[str], None]
"""A callback that receives one-line progress messages."""

Measure = Callable[[Note], Iterator["Measured"]]
"""A paper's function that measures its goals and yields them one by one."""


class Measured(msgspec.Struct, frozen=True, kw_only=True):
    """A measured value and the limit that it must meet."""

    problem: str
    """The name of the paper."""
    goal: str
    """A label that groups related measurements, as in "G6 10x2": the goal G6 at the instance size 10x2."""
    what: str
    """A description of the value, for example "mean gap to the proven optimum, 24 instances"."""
    value: float
    unit: str
    """"%", "s", "MiB", "instances" or "" for plain ratios and objectives."""
    sense: Literal["<=", ">="]
    limit: float

    @property
    def holds(self) -> bool:
        return self.value <= self.limit if self.sense == "<=" else self.value >= self.limit


def goal_result(
    problem: str, goal: str, what: str, value: float, unit: str, limit: float, *, at_least: bool = False
) -> Measured:
    """Build a `Measured` whose value must be at most `limit`, or at least `limit` if `at_least` is set."""
    return Measured(
        problem=problem,
        goal=goal,
        what=what,
        value=float(value),
        unit=unit,
        sense=">=" if at_least else "<=",
        limit=limit,
    )


def cpu_timed[T](work: Callable[..., T], *arguments: object) -> tuple[T, float]:
    """Call `work(*arguments)` and return its result and the CPU seconds it took."""
    began = time.process_time()
    return work(*arguments), time.process_time() - began


class GoalsResult(msgspec.Struct, kw_only=True):
    machine: str
    figures: list[Measured]
    reached: int
    """The number of figures that meet their limit."""
    cpu_s: float


def run_goals(problems: Sequence[str], note: Note) -> GoalsResult:
    """Measure the goals of these papers. Raises NotFound for an unknown paper, and Refused for one without goals."""
    # "--only" is the command's option that an error names as its field.
    measures: list[Measure] = [papers.load_part(name, "goals", "--only") for name in problems]
    began = time.process_time()
    rows = []
    for measure in measures:
        for row in measure(note):
            rows.append(row)
            verdict = "reached" if row.holds else "NOT reached"
            note(f"{row.problem} {row.goal}: {row.value:.4g} {row.unit} {row.sense} {row.limit:g}: {verdict}")
    return GoalsResult(
        machine=f"{os.cpu_count()} cores {platform.machine()}, Python {platform.python_version()}",
        figures=rows,
        reached=sum(row.holds for row in rows),
        cpu_s=round(time.process_time() - began, 1),
    )
