"""When the tasks of a workload arrive."""

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import count
from pathlib import Path
from typing import NamedTuple, Protocol

import numpy as np

from edgora.allocator.formats.arrays import Count, Floats, Ints, NotNegative, Positive, StrictStruct
from edgora.allocator.formats.traces import read_trace_or_list
from edgora.city.columns import Numbers, read_column, read_names, read_times
from edgora.city.models import Kind
from edgora.city.tracks.senders import Recording, find_senders, on_tracks_clock
from edgora.reading.times import DAY_S
from edgora.wire.errors import Refused

_DRAWN_AT_ONCE = 1_024


class Arrivals(Protocol):
    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterable[tuple[float, int]]:
        """Yield (second, phone) for each task before `seconds`, in any order. Phones are 0 to `ues` - 1."""
        ...


class Poisson(StrictStruct, frozen=True):
    rate_per_s: Positive | None = None
    """Of all the workload's phones together: by default 2."""
    per_s: Positive | None = None
    """Of one phone."""

    def __post_init__(self) -> None:
        if self.rate_per_s and self.per_s:
            raise ValueError("give rate_per_s for all phones together or per_s for each, not both")

    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
        rate_per_s = self.per_s * ues if self.per_s else self.rate_per_s or 2.0
        moments = np.zeros(1)
        while moments[-1] < seconds:
            moments = moments[-1] + rng.exponential(1.0 / rate_per_s, _DRAWN_AT_ONCE).cumsum()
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
    jitter_ms: NotNegative | None = None
    """The most that a frame is late: by default 2, and 0 with `together`."""
    together: bool = False
    """Whether all phones begin at the start of the run instead."""

    def together_s(self, seconds: float) -> Floats:
        """Return the moments that all phones share."""
        return np.arange(math.ceil(seconds * self.per_s) if self.together and not self.jitter_ms else 0) / self.per_s

    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
        jitter_ms = (0.0 if self.together else 2.0) if self.jitter_ms is None else self.jitter_ms
        for ue in range(ues):
            phase = 0.0 if self.together else rng.random()
            for frame in range(math.ceil(seconds * self.per_s - phase)):
                yield (frame + phase) / self.per_s + rng.uniform(0, jitter_ms / 1000), ue


class OnOff(StrictStruct, frozen=True):
    """Each phone sends at random for `on_s`, and then rests for `off_s`, from a moment of its own."""

    per_s: Positive = 1.0
    """Of one phone, while it sends."""
    on_s: Positive = 45.0
    off_s: NotNegative = 15.0

    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
        period_s = self.on_s + self.off_s
        phases = rng.uniform(0, period_s, ues).tolist()
        always = Poisson(per_s=self.per_s).times(seconds, ues, rng)
        return ((at_s, ue) for at_s, ue in always if (at_s + phases[ue]) % period_s < self.on_s)


class Listed(NamedTuple):
    """The times of a file that is played once, in seconds of the run."""

    starts: Numbers
    shift_s: float
    """The file's time at which the run starts, if it has a clock of its own."""
    remarks: tuple[str, ...] = ()
    """How it was joined with the files of positions."""

    @classmethod
    def of(cls, times: Numbers, seconds: float) -> "Listed":
        """A file whose first time lies outside the run starts with the run."""
        first_s = float(times.values.min())
        shift_s = 0.0 if 0 <= first_s < seconds else first_s
        return cls(times._replace(values=times.values - shift_s), shift_s)

    @property
    def whole_s(self) -> int:
        """A length of the run that takes in all times."""
        last_s = float(self.starts.values.max())
        is_unshifted = 0 < self.shift_s < math.floor(last_s) + 1  # so long a run would include the first time
        return math.floor(last_s + self.shift_s * is_unshifted) + 1


class Trace(StrictStruct, frozen=True):
    """A list of times, played once; or the rhythm of a public trace, which starts where the seed says and wraps around."""

    file: str
    rate_per_s: Positive | None = None
    """The mean rate to which the trace is scaled. If unset, it keeps its own."""
    column: str | int | None = None
    """The column of times in a table of tasks."""
    unit: Positive | None = None
    """The seconds that 1 in that column stands for."""
    sender: str | int | None = None
    """The column with each task's track, or its phone counted from 0 among the workload's. If unset, phones are drawn."""

    def __post_init__(self) -> None:
        if self.unit if self.column is None else self.rate_per_s:
            raise ValueError("unit scales a column, and rate_per_s a file without one")
        if self.sender is not None and self.column is None:
            raise ValueError("sender needs column, the column of times")

    def times(self, seconds: float, ues: int, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
        yield from self.play(seconds, ues, rng)[0]

    def play(
        self, seconds: float, ues: int, rng: np.random.Generator, recordings: Sequence[Recording] = ()
    ) -> tuple[Iterable[tuple[float, int]], Listed | None]:
        """Return the arrivals, and all of the file's times unless it only gives a rhythm.

        `recordings` are the files that the phones follow. With them, a task may lie before the run, or have no phone.
        """
        if self.column is not None:  # all rows, in the file's order, so that each meets its sizes
            names = [] if self.sender is None else read_names(self.file, self.sender)
            first_s = min(
                (each.span_s[0] for each in recordings if each.span_s and each.span_s[0] < DAY_S), default=math.nan
            )
            times = read_times(self.file, self.column, self.unit, names, first_s)
            senders, by_name = self._senders(names, ues, recordings)
            joined, by_clock = on_tracks_clock(times.values, senders, seconds, recordings, self.file)
            listed = Listed.of(times, seconds) if joined is None else Listed(times._replace(values=joined), 0.0)
            phones = rng.integers(ues, size=len(times.values)) if senders is None else senders
            return zip(listed.starts.values.tolist(), phones.tolist(), strict=True), listed._replace(
                remarks=(by_name, by_clock)
            )
        (source, moments), is_plain_list = read_trace_or_list(Path(self.file), "workloads.arrivals")
        if source.kind != "arrivals" or moments[-1] <= moments[0]:
            fix = "name a trace of arrivals: docs/reference/studies.md"
            raise Refused(f"{self.file} has no arrivals at different times", field="workloads.arrivals", fix=fix)
        gaps = np.diff(moments)
        if self.rate_per_s is not None:
            gaps /= self.rate_per_s * gaps.mean()
        if not is_plain_list:
            return _rhythm(gaps, seconds, ues, rng), None
        listed = Listed.of(Numbers(moments if self.rate_per_s is None else np.append(0.0, gaps.cumsum()), {}), seconds)
        starts = listed.starts.values
        return ((at_s, int(rng.integers(ues))) for at_s in starts[starts < seconds].tolist()), listed

    def _senders(self, names: Sequence[str], ues: int, recordings: Sequence[Recording]) -> tuple[Ints | None, str]:
        """Return each task's phone if the file says it, and a sentence on how they were found."""
        if self.sender is None:
            return None, ""
        if (named := find_senders(names, ues, recordings, self.file)) is not None:
            return named, "Its senders are the tracks of the same names"
        try:
            senders = read_column(self.file, self.sender, 1.0)
        except Refused as error:
            fix = f"name the senders as the file of positions does, or number them 0 to {ues - 1}"
            raise Refused(f"{error.detail}, and no track's name", field="workloads.arrivals.sender", fix=fix) from None
        if len(wrong := senders[(senders >= ues) | (senders % 1 > 0)]):
            fix = f"number the workload's phones 0 to {ues - 1}, or raise fleet.ues"
            raise Refused(
                f"{self.file} has {wrong[0]:g} in column {self.sender!r}", field="workloads.arrivals.sender", fix=fix
            )
        return senders.astype(
            np.int64
        ), "No sender is a track's name, so they count the phones from 0, in the order of the tracks" * bool(recordings)


def _rhythm(gaps: Floats, seconds: float, ues: int, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
    at_s = 0.0
    for index in count(int(rng.integers(len(gaps)))):
        if (at_s := at_s + float(gaps[index % len(gaps)])) >= seconds:
            return
        yield at_s, int(rng.integers(ues))


ARRIVALS = Kind({"poisson": Poisson, "bursts": Bursts, "frames": Frames, "on-off": OnOff, "file": Trace}, ("times",))
