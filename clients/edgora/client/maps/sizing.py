"""How many units go into one task, and which limits that task gets."""

# ruff: noqa: ARG002 - each sizer needs other arguments of their protocol

from collections import deque
from collections.abc import Callable, Hashable, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

from edgora.client.network.steps import Flow
from edgora.client.programs.ladder import NATIVE_MARGIN, AttemptLimits, Ladder, Limit, Needs
from edgora.wire.market.times import LONG_MS
from edgora.wire.tasks.packs import MAX_RUNS, START_FUEL
from edgora.wire.tasks.runtimes import PAGE

PACK_BYTES = 2**20
"""The most input of a pack. Tasks are uploaded one at a time, so a larger one would only delay the next."""
_PACK_OUTPUT = 4 * 2**20
PACK_MS = 1_000
"""A pack's work: ten times what the ledger adds to a task, and little to wait for at a map's end."""
_LONGEST_PACK_MS = 20_000
_FIRST_MS, _UNMEASURED_MS = 1_200, 8_000
"""The work that the first unit is allowed, and each that is started before one is measured.

The first is a short task, which waits for no long one. If it takes its time, the others are long, so each gets a core.
"""
_GROWTH = 16
"""A pack has at most this many times the units of the largest one that was measured."""
_MARGIN = 3
"""A task may use this many times what is expected of it."""
_START_SHARE = 4
"""Where starting is dear, as with large imports, a pack works this many times as long as it starts."""
_SAMPLES = 8
_NATIVE_PACK_MS, _SPREAD = 30_000, 128
"""A native task has time for an item that takes so many times as long as the others, up to this long."""
_FRAME_BYTES = 64
"""What a pack's output adds to that of each run."""


class Place(NamedTuple):
    """Which part of which item a unit is. Only a picture has several parts."""

    item: int
    part: int = 0
    parts: int = 1


class Unit(NamedTuple):
    """The smallest piece of work."""

    place: Place
    payload: Any
    """What its `Work` makes a task of, or the exception that its item has raised."""
    size: int
    digest: bytes
    """Equal for equal work, also in another process."""
    group: Hashable = ""
    """Only units of one group share a task. With None, it has a task to itself."""
    kind: str = ""
    """Units of one kind are expected to cost alike."""
    limits: AttemptLimits | None = None
    """What it needs at most, if that is known beforehand."""
    new_sizer: "Callable[[], Sizer] | None" = None
    """For its kind, if that is not its work's own."""
    planning: "Flow[Unit] | None" = None
    """Gives the unit to take in its place, if the servers must first be asked about its kind."""


class Sizer(Protocol):
    @property
    def is_probing(self) -> bool:
        """Whether it has given limits to one task only, and knows nothing until that has ended."""

    def count(self, unit: Unit, *, is_plenty: bool) -> int:
        """Return how many units like this one a task should have. `is_plenty`: more wait than servers could take."""

    def rung(self, units: Sequence[Unit]) -> AttemptLimits:
        """Return the limits of a task with these units."""

    def least_fuel(self, unit: Unit) -> int:
        """Return the fuel below which a task is not expected to finish even this unit."""

    def learn(self, count: int, needs: Needs, *, is_cut_short: bool) -> None:
        """Record what a task needed for so many units; if it was cut short by a limit, they need more."""

    def above(self, rung: AttemptLimits, met: Limit, needs: Needs) -> AttemptLimits | None:
        """Return the limits to try after one was met, or None if there are no higher ones."""


class _Sample(NamedTuple):
    units: int
    fuel: int
    memory_bytes: int
    output_bytes: int


class Measured:
    """For work of unknown cost. A task is taken to cost a fixed start, and the same for each of its units."""

    def __init__(self, ladder: Ladder, surcharge: int = 0, first: AttemptLimits | None = None) -> None:
        """`surcharge` is the fuel that a unit costs in a pack beyond what it costs alone. `first` is a lone unit's."""
        self._ladder, self._surcharge, self.is_native = ladder, surcharge, ladder.is_native
        self._first = first or ladder.first()
        self._max_fuel = max(self._first.fuel, self._fuel_of(_NATIVE_PACK_MS))
        """For a native task. Only one that runs out of time raises it, and not the time that a server claims."""
        self._recent = deque[_Sample](maxlen=_SAMPLES)
        self._packs = deque[_Sample](maxlen=_SAMPLES)
        """The latest samples with several units. Only they tell the start from the units."""
        self._cheapest = self._largest = self._tasks = self._least_memory = 0

    @property
    def is_probing(self) -> bool:
        return self._tasks == 1 and not self._recent

    def learn(self, count: int, needs: Needs, *, is_cut_short: bool) -> None:
        fuel = max(1, needs.fuel, self._ladder.worth_of_time(needs))
        self._least_memory = max(self._least_memory, needs.least_memory_bytes)
        sample = _Sample(count, fuel + self._surcharge * (count == 1), needs.memory_bytes, needs.output_bytes)
        self._recent.append(sample)
        if is_cut_short:
            self._max_fuel = max(self._max_fuel, NATIVE_MARGIN * fuel)
            return
        if count > 1:
            self._packs.append(sample)
        self._cheapest = min(sample.fuel, self._cheapest or sample.fuel)
        self._largest = max(count, self._largest)

    def count(self, unit: Unit, *, is_plenty: bool) -> int:
        if not self._recent:
            return 1
        work = min(max(self._fuel_of(PACK_MS), _START_SHARE * self._start()), self._fuel_of(_LONGEST_PACK_MS))
        if self._ladder.time_left is not None:
            work = min(work, self._fuel_of(self._ladder.time_left.ms) // _MARGIN**2)
        by_fuel = min(work, self._ladder.top.fuel // _MARGIN) // self._per_unit()
        if is_plenty and not self._packs:  # the cost of a single unit may be all start
            by_fuel = max(by_fuel, 2)
        by_output = min(_PACK_OUTPUT, self._ladder.top.output_bytes // _MARGIN) // self._output_per_unit()
        return max(1, min(by_fuel, by_output, _GROWTH * self._largest, MAX_RUNS))

    def rung(self, units: Sequence[Unit]) -> AttemptLimits:
        self._tasks += 1
        ladder = self._ladder
        if ladder.held_bytes and (size := sum(unit.size for unit in units)) > PACK_BYTES:
            ladder = replace(ladder, held_bytes=ladder.held_bytes + size)
        if self.is_native:
            return self._native_rung(ladder, len(units))
        guessed_ms = _FIRST_MS if self.is_probing else _UNMEASURED_MS
        if self._ladder.time_left is not None:  # a task that fills its deadline expires unless a server is free at once
            guessed_ms = min(guessed_ms, max(_FIRST_MS, self._ladder.time_left.ms // _MARGIN))
        needs = Needs(self._fuel_of(guessed_ms), 0, 0, 0)
        if self._recent:
            dearest = max(sample.fuel // sample.units for sample in self._recent)
            fuel = _MARGIN * (self._start() + len(units) * self._per_unit()) + dearest
            memory = max(self._least_memory, *(2 * sample.memory_bytes for sample in self._recent))
            needs = Needs(fuel, memory, _MARGIN * len(units) * self._output_per_unit(), 0)
        if needs.fuel > self._fuel_of(LONG_MS):  # it would be dear to repeat
            return ladder.with_ample_output(ladder.first(needs, same_input=True))
        return ladder.first(needs, same_input=True)

    def _native_rung(self, ladder: Ladder, count: int) -> AttemptLimits:
        fuel, for_outlier = self._first.fuel, self._fuel_of(_NATIVE_PACK_MS)
        if self._recent:
            dearest = max(sample.fuel // sample.units for sample in self._recent)
            fuel = NATIVE_MARGIN * max(dearest, self._start() + count * self._per_unit())
            for_outlier = min(for_outlier, _SPREAD * dearest)
        if not (ladder.time_left or self.is_probing):
            fuel = max(fuel, for_outlier)
        memory = max(self._least_memory, self._first.memory_pages * PAGE, *(s.memory_bytes for s in self._recent))
        output = count * self._output_per_unit() if self._recent else 0
        return replace(ladder, told_ms=0).first(Needs(min(fuel, self._max_fuel) // NATIVE_MARGIN, memory, output, 0))

    def least_fuel(self, unit: Unit) -> int:
        return self._cheapest or 1

    def above(self, rung: AttemptLimits, met: Limit, needs: Needs) -> AttemptLimits | None:
        return self._ladder.above(rung, met, needs)

    def _fuel_of(self, ms: int) -> int:
        return ms * self._ladder.speed // 1000

    def _start(self) -> int:
        """The cheapest task is the start and at least one unit."""
        if not self._packs:
            return 0
        further = sum(s.fuel - self._cheapest for s in self._packs) // sum(s.units - 1 for s in self._packs)
        return max(0, self._cheapest - further)

    def _per_unit(self) -> int:
        """The mean, or the latest if that is more: items often get dearer as a map goes on."""
        start, latest = self._start(), self._recent[-1]
        mean = sum(s.fuel - start for s in self._recent) // sum(s.units for s in self._recent)
        return max(1, mean, (latest.fuel - start) // latest.units)

    def _output_per_unit(self) -> int:
        latest = self._recent[-1]
        mean = sum(s.output_bytes for s in self._recent) // sum(s.units for s in self._recent)
        return max(1, mean, latest.output_bytes // latest.units)


class Declared:
    """For units that come with their limits, as the calls of a bundled kernel do."""

    is_probing = False

    def __init__(self, speed: int) -> None:
        self._pack_fuel = PACK_MS * speed // 1000

    def count(self, unit: Unit, *, is_plenty: bool) -> int:
        if unit.limits is None:
            return 1
        by_output = _PACK_OUTPUT // (unit.limits.output_bytes + _FRAME_BYTES)
        return max(1, min(self._pack_fuel // self.least_fuel(unit), by_output, MAX_RUNS))

    def rung(self, units: Sequence[Unit]) -> AttemptLimits:
        limits = [unit.limits or AttemptLimits(1, 0, 0) for unit in units]
        if len(limits) == 1:
            return limits[0]
        return AttemptLimits(
            sum(map(self.least_fuel, units)),
            max(limit.memory_pages for limit in limits),
            sum(limit.output_bytes + _FRAME_BYTES for limit in limits),
        )

    def least_fuel(self, unit: Unit) -> int:
        """A run in a pack pays for its start, and a little for growing its memory."""
        return (unit.limits.fuel if unit.limits else 0) + 2 * START_FUEL

    def learn(self, count: int, needs: Needs, *, is_cut_short: bool) -> None:
        pass

    def above(self, rung: AttemptLimits, met: Limit, needs: Needs) -> AttemptLimits | None:
        return None
