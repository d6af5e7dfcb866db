"""The best rate of a service under small writes, and how fast it answers at half of that rate.

What is compared is measured in turns (A B A B …), so that a disturbance of the machine meets all of it alike.
"""

import statistics
import time
from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol

import msgspec
from rich.console import Console

from edgora.deploy.benchmarks.load_generator import Expected, drive
from edgora.deploy.benchmarks.machine import Machine
from edgora.deploy.reports.run import percentile

__all__ = ["Rates", "Run", "Writes", "closed_loop", "measure_rates"]

_WARM_UP = 4_000
"""Writes before anything is measured."""
_MORE = 1.5
"""So many times the requests that the last run needed are prepared: the next one may be faster."""


class Writes(Protocol):
    """One kind of writes to one service."""

    what: str
    connections: int
    urls: Sequence[str]
    expected: Expected
    """Of the answer to a POST; `times` is how many writes it has."""
    goal_per_s: float | None

    def requests(self, each: int) -> Sequence[Sequence[bytes]]:
        """So many new POSTs for each connection. Those of the call before that were not sent are void."""
        ...

    def answered(self, used: Sequence[int]) -> None:
        """How many of them were answered, by connection."""
        ...

    def cpu_ms(self) -> Mapping[str, float]:
        """Processor time of the service so far, by part."""
        ...


class Rates(msgspec.Struct, kw_only=True):
    """Medians of the runs."""

    what: str
    connections: int
    per_s: float
    """Answered writes a second in a closed loop: each connection sends as soon as it has its last answer."""
    goal_per_s: float | None
    half_p50_ms: float
    half_p99_ms: float
    """In an open loop at half of that rate: from when a POST was due to its answer."""
    goal_p99_ms: float | None
    cpu_ms: dict[str, float]
    """Processor time of a write in the closed loop, by part of the service; `generator` is that of this process."""
    checks: float
    """The service's time for a write, in checks of a signed transaction (`machine`): the same on a slow machine."""
    repeated: int
    """POSTs that were sent again, because the answer was not the expected one."""


class Run(NamedTuple):
    per_s: float
    """Writes, not POSTs."""
    times_ms: Sequence[float]
    cpu_ms: Mapping[str, float]
    repeated: int


async def measure_rates(
    subjects: Sequence[Writes], machine: Machine, seconds: float, runs: int, goal_p99_ms: float, progress: Console
) -> list[Rates]:
    """Of each subject: a warm-up, so many closed loops of so many seconds, and as many open ones."""
    closed: list[list[Run]] = [[] for _ in subjects]
    half: list[list[Run]] = [[] for _ in subjects]
    warm = []
    for subject in subjects:
        progress.print(f"{subject.what}: warming up", highlight=False)
        warm.append(await _run(subject, seconds, _enough(subject, _WARM_UP)))
    for number in range(runs):
        progress.print(f"closed loop {number + 1} of {runs}", highlight=False)
        for subject, before, runs_of in zip(subjects, warm, closed, strict=True):
            last = (runs_of or [before])[-1]
            runs_of.append(await closed_loop(subject, seconds, last.per_s))
    best = [statistics.median(run.per_s for run in runs_of) for runs_of in closed]
    for number in range(runs):
        progress.print(f"open loop at half the rate {number + 1} of {runs}", highlight=False)
        for subject, rate, runs_of in zip(subjects, best, half, strict=True):
            runs_of.append(await _run(subject, seconds, _enough(subject, _MORE * rate / 2 * seconds), rate / 2))
    return [_rates(*each, machine, goal_p99_ms) for each in zip(subjects, closed, half, strict=True)]


async def closed_loop(subject: Writes, seconds: float, expected_per_s: float) -> Run:
    """Each connection sends as soon as it has its last answer. It ends early if the rate is far above the expected one."""
    return await _run(subject, seconds, _enough(subject, _MORE * expected_per_s * seconds))


def _enough(subject: Writes, writes: float) -> int:
    """How many POSTs each connection needs for them."""
    return 2 + int(writes / subject.expected.times / subject.connections)


async def _run(subject: Writes, seconds: float, each: int, per_s: float | None = None) -> Run:
    writes, requests = subject.expected.times, subject.requests(each)
    before, own = subject.cpu_ms(), time.process_time()
    driven = await drive(subject.urls, requests, subject.expected, seconds, None if per_s is None else per_s / writes)
    own = time.process_time() - own
    spent = {part: ms - before[part] for part, ms in subject.cpu_ms().items()} | {"generator": 1000 * own}
    subject.answered(driven.used)
    answered = writes * len(driven.answers)
    return Run(
        per_s=writes * driven.per_s,
        times_ms=[1000 * took for _, took in driven.answers],
        cpu_ms={part: ms / answered for part, ms in spent.items()},
        repeated=driven.repeated,
    )


def _rates(subject: Writes, closed: Sequence[Run], half: Sequence[Run], machine: Machine, goal_p99_ms: float) -> Rates:
    cpu_ms = {part: round(statistics.median(run.cpu_ms[part] for run in closed), 3) for part in closed[0].cpu_ms}
    return Rates(
        what=subject.what,
        connections=subject.connections,
        per_s=round(statistics.median(run.per_s for run in closed), 1),
        goal_per_s=subject.goal_per_s,
        half_p50_ms=statistics.median(percentile(run.times_ms, 0.5) for run in half),
        half_p99_ms=statistics.median(percentile(run.times_ms, 0.99) for run in half),
        goal_p99_ms=None if subject.goal_per_s is None else goal_p99_ms,
        cpu_ms=cpu_ms,
        checks=machine.checks(cpu_ms, own="generator"),
        repeated=sum(run.repeated for run in (*closed, *half)),
    )
