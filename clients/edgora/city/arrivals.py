"""When the tasks of a workload arrive, and the jobs that they are."""

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import count, islice
from pathlib import Path
from typing import NamedTuple, Protocol

import numpy as np

from edgora.allocator.formats.arrays import Count, NotNegative, Positive, StrictStruct
from edgora.allocator.formats.traces import read_trace_or_list
from edgora.city.models import Kind, make_model
from edgora.city.settings import Workload, span
from edgora.wire.errors import Refused

__all__ = ["ARRIVALS", "MAX_JOBS", "Arrivals", "Job", "draw_jobs"]

MAX_JOBS = 1_000_000
"""The most tasks of a run. Their records take about a gigabyte."""
_DRAWN_AT_ONCE = 1_024


class Job(NamedTuple):
    """A task as its phone wants it done."""

    number: int
    at_ms: int
    """Its arrival, since the start of the run."""
    ue: int
    workload: str
    fuel: int
    input_bytes: int
    output_bytes: int
    deadline_ms: int
    """Counted from its arrival."""
    desired_ms: int
    price: int
    """In gwei per Mfuel."""


class Arrivals(Protocol):
    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterable[tuple[float, int]]:
        """Yield (second, phone) for each task before `seconds`, in any order. Phones are 0 to `ues` - 1."""
        ...


class Poisson(StrictStruct, frozen=True):
    rate_per_s: Positive = 2.0
    """Of all the workload's phones together."""

    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
        moments = np.zeros(1)
        while moments[-1] < seconds:
            moments = moments[-1] + rng.exponential(1.0 / self.rate_per_s, _DRAWN_AT_ONCE).cumsum()
            senders = rng.integers(ues, size=_DRAWN_AT_ONCE)[moments < seconds]
            yield from zip(moments.tolist(), senders.tolist(), strict=False)


class Bursts(StrictStruct, frozen=True):
    """Every `every_s` seconds, `size` tasks arrive within `within_s`."""

    size: Count = 10
    every_s: Positive = 5.0
    within_s: NotNegative = 0.5
    first_s: NotNegative = 0.0

    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
        for burst in range(math.ceil((seconds - self.first_s) / self.every_s)):
            for _ in range(self.size):
                yield self.first_s + burst * self.every_s + rng.uniform(0, self.within_s), int(rng.integers(ues))


class Frames(StrictStruct, frozen=True):
    """Each phone is a headset that sends frames at a fixed rate, from a moment of its own."""

    per_s: Positive = 2.0
    jitter_ms: NotNegative = 2.0
    """The most that a frame is late."""

    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
        for ue in range(ues):
            phase = rng.random()
            for frame in range(math.ceil(seconds * self.per_s - phase)):
                yield (frame + phase) / self.per_s + rng.uniform(0, self.jitter_ms / 1000), ue


class Trace(StrictStruct, frozen=True):
    """A list of times, played once; or the rhythm of a public trace, which starts where the seed says and wraps around."""

    file: str
    rate_per_s: Positive | None = None
    """The mean rate to which the trace is scaled. If unset, it keeps its own."""

    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
        (source, moments), is_plain_list = read_trace_or_list(Path(self.file), "workloads.arrivals")
        if source.kind != "arrivals" or moments[-1] <= moments[0]:
            fix = "name a trace of arrivals: docs/experiments.md"
            raise Refused(f"{self.file} has no arrivals at different times", field="workloads.arrivals", fix=fix)
        gaps = np.diff(moments)
        if self.rate_per_s is not None:
            gaps /= self.rate_per_s * gaps.mean()
        if is_plain_list:
            starts = np.concatenate(([0.0], gaps.cumsum()))
            starts += moments[0] * (self.rate_per_s is None and 0 <= moments[0] < seconds)
            yield from ((at_s, int(rng.integers(ues))) for at_s in starts[starts < seconds].tolist())
            return
        at_s = 0.0
        for index in count(int(rng.integers(len(gaps)))):
            if (at_s := at_s + float(gaps[index % len(gaps)])) >= seconds:
                return
            yield at_s, int(rng.integers(ues))


ARRIVALS = Kind({"poisson": Poisson, "bursts": Bursts, "frames": Frames, "file": Trace}, ("times",))
_STREAM = 17
"""Separates the arrivals' random numbers from the seed's other streams."""


def draw_jobs(workloads: Sequence[Workload], seconds: float, ues: int, seed: int) -> list[Job]:
    """Draw all tasks of a run, in order of arrival. A change to one workload leaves the others' tasks as they are."""
    jobs: list[Job] = []
    for index, workload in enumerate(workloads):
        field = f"workloads.{index}"
        first, last = workload.ues or (0, ues - 1)
        if last >= ues:
            detail = f"{field}.ues ends at phone {last}, but fleet.ues is {ues}"
            raise Refused(detail, field=f"{field}.ues", fix=f"phones are numbered 0 to {ues - 1}")
        arrivals: Arrivals = make_model(ARRIVALS, workload.arrivals, f"{field}.arrivals")
        senders = last - first + 1
        rng = np.random.default_rng([seed, _STREAM, index, 0])
        times = list(islice(arrivals.times(seconds, senders, rng), MAX_JOBS - len(jobs) + 1))
        if len(jobs) + len(times) > MAX_JOBS:
            detail = f"with {field} the run has more than {MAX_JOBS:,} tasks"
            raise Refused(detail, field=f"{field}.arrivals", fix="lower its rate, or city.seconds")
        for arrival in times:
            is_pair = hasattr(arrival, "__len__") and len(arrival) == 2
            if not (is_pair and arrival[0] >= 0 and 0 <= arrival[1] < senders):
                fix = f"yield (second, phone), with phones 0 to {senders - 1}"
                raise Refused(f"{field}.arrivals gives {arrival!r:.60}", field=f"{field}.arrivals", fix=fix)
        times = sorted(arrival for arrival in times if arrival[0] < seconds)
        terms = (workload.fuel, workload.input_bytes, workload.output_bytes, workload.deadline_ms, workload.price)
        least, most = np.array([span(term) for term in terms]).T
        shares = np.random.default_rng([seed, _STREAM, index, 1]).random((len(times), len(terms)))
        drawn = (least + shares * (most - least + 1)).astype(np.int64).tolist()
        for (at_s, sender), (fuel, sent, returned, deadline_ms, price) in zip(times, drawn, strict=True):
            desired_ms = workload.desired_ms or max(1, deadline_ms // 2)
            at_ms, ue = int(1000 * at_s), first + int(sender)
            jobs.append(Job(0, at_ms, ue, workload.name, fuel, sent, returned, deadline_ms, desired_ms, price))
    jobs.sort(key=lambda job: job.at_ms)
    return [job._replace(number=number) for number, job in enumerate(jobs)]
