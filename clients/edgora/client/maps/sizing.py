"""How many units go into one task, and which limits that task gets."""

# ruff: noqa: ARG002 - each sizer needs other arguments of their protocol

from collections import deque
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

from edgora.client.network.steps import Flow
from edgora.client.programs.earlier_packs import EarlierPack, EarlierPacks
from edgora.client.programs.history import Known
from edgora.client.programs.ladder import AttemptLimits, Ladder, Limit, Needs
from edgora.wire.tasks.environments import FUEL_PER_MS
from edgora.wire.tasks.packs import MAX_RUNS, START_FUEL
from edgora.wire.units import ceil_div

__all__ = [
    "PACK_BYTES",
    "PACK_MS",
    "Declared",
    "Measured",
    "Place",
    "Sizer",
    "Timed",
    "Unit",
    "needs_of_one",
    "with_timing",
]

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
_NATIVE_PROBE_MS = 5_000
_TRIAL_UNITS, _PAIR_EVERY = 128, 4
_JITTER_MS = 25
"""By so much the start of a native task varies."""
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
    likeness: bytes = b""
    """For a native call: equal for the same function, data, arguments and cores, which should take the same time."""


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

    def __init__(self, ladder: Ladder, surcharge: int = 0) -> None:
        """`surcharge` is the fuel that a unit costs in a pack beyond what it costs alone."""
        self._ladder, self._surcharge = ladder, surcharge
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
        guessed_ms = _FIRST_MS if self.is_probing else _UNMEASURED_MS
        if self._ladder.time_left is not None:  # a task that fills its deadline expires unless a server is free at once
            guessed_ms = min(guessed_ms, max(_FIRST_MS, self._ladder.time_left.ms // _MARGIN))
        needs = Needs(self._fuel_of(guessed_ms), 0, 0, 0)
        if self._recent:
            dearest = max(sample.fuel // sample.units for sample in self._recent)
            fuel = _MARGIN * (self._start() + len(units) * self._per_unit()) + dearest
            memory = max(self._least_memory, *(2 * sample.memory_bytes for sample in self._recent))
            needs = Needs(fuel, memory, _MARGIN * len(units) * self._output_per_unit(), 0)
        return self._ladder.first(needs, same_input=True)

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


class Timed(Measured):
    """Sizes the tasks of an environment, each of which pays for all the time that it signs.

    It begins with what the user has said, or else with what the journal knows, and drops that at its first own sample.
    stops_in_time: Whether a task returns its finished units before its time runs out. Then too many cost nothing.
    earlier: The packs that have run before, by their names.
    """

    def __init__(
        self,
        ladder: Ladder,
        surcharge: int = 0,
        known: Known | None = None,
        *,
        stops_in_time: bool = False,
        earlier: Mapping[str, EarlierPack] | None = None,
    ) -> None:
        super().__init__(replace(ladder, told_ms=0), surcharge)
        self.stops_in_time = stops_in_time
        self._alone, self._further = deque[int](maxlen=_SAMPLES), deque[int](maxlen=_SAMPLES)
        """The fuel of a task with one unit, and of each further unit, where tasks have told them apart."""
        self._told = ladder.first() if ladder.told_ms else None
        self._known = known.needs if known is not None and self._told is None else None
        packs = {} if self._told or "fuel" in ladder.fixed else earlier or {}
        self.earlier = EarlierPacks({name: pack for name, pack in packs.items() if pack.fuel <= ladder.top.fuel})
        self.probe_ms = 0 if self._told else _NATIVE_PROBE_MS // (1 if known is None else 4)
        """How long other tasks wait for the first."""

    def learn(self, count: int, needs: Needs, *, is_cut_short: bool) -> None:
        super().learn(1 if is_cut_short and self.stops_in_time else count, needs, is_cut_short=is_cut_short)
        if self.stops_in_time:
            self._alone.append(needs.fuel if is_cut_short else needs_of_one(count, needs).fuel)
            if needs.further_fuel:
                self._further.append(needs.further_fuel)
            elif self._further and count == 1:  # or one dear pack would keep all later tasks single, and oversized
                self._further.append(min(needs.fuel, self._further[-1]))

    def count(self, unit: Unit, *, is_plenty: bool) -> int:
        if self._told and not self._recent:
            return 1
        if self._is_trial:
            return _TRIAL_UNITS
        if self._recent or self._known is None:
            # Two units in one task tell the start from the units, but its time is signed twice over. So few tasks try.
            tries_two = is_plenty and self._tasks % _PAIR_EVERY == 1
            return super().count(unit, is_plenty=tries_two)
        work = min(self._fuel_of(PACK_MS), self._ladder.top.fuel // _MARGIN)
        by_output = _PACK_OUTPUT // max(1, self._known.output_bytes)
        return max(1, min(work // self._per_unit(), by_output, MAX_RUNS if self.stops_in_time else _GROWTH))

    def rung(self, units: Sequence[Unit]) -> AttemptLimits:
        self._tasks += 1
        if self._recent:
            memory = max(self._least_memory, *(sample.memory_bytes for sample in self._recent))
            output = self._output_per_unit()
        elif self._known is not None:
            memory, output = max(self._known.memory_bytes, self._known.least_memory_bytes), self._known.output_bytes
        else:
            return self._told or self._ladder.first()
        count = 1 if self._is_trial else len(units)
        fuel = max(self._start() + count * self._per_unit(), self._pace()[0]) + self._fuel_of(_JITTER_MS)
        if self.stops_in_time:  # the ladder doubles it, and only the first unit is lost for want of time
            fuel -= (count - 1) * self._per_unit() * 3 // 8
            fuel = max(fuel, max(self._alone, default=0) * 5 // 8)
        return self._ladder.first(Needs(fuel, memory, _MARGIN * count * output, 0), same_input=True)

    @property
    def _is_trial(self) -> bool:
        """Whether a task gets the time of one unit and many units, because that time may be all start."""
        alone, further = self._pace()
        return self.stops_in_time and not further and alone < self._fuel_of(PACK_MS)

    def _pace(self) -> tuple[int, int]:
        """Return the fuel of a task with one unit, and that of each further unit. Either is 0 if it is not known."""
        if not self._recent and self._known is not None:
            return self._known.fuel, self._known.further_fuel
        return _mean(self._alone), _mean(self._further)

    def _start(self) -> int:
        alone, further = self._pace()
        return max(0, alone - further) if further else super()._start()

    def _per_unit(self) -> int:
        alone, further = self._pace()
        return further or (super()._per_unit() if self._recent else max(1, alone))


def _mean(samples: Sequence[int]) -> int:
    return sum(samples) // len(samples) if samples else 0


def with_timing(needs: Needs, count: int, further_ns: int) -> Needs:
    """Add what a native task has said of the time after its first call, as far as its whole time allows that."""
    further = min(needs.fuel, needs.fuel * further_ns // (10**6 * max(1, needs.run_ms)))
    return needs._replace(further_fuel=ceil_div(further, max(1, count - 1)))


def needs_of_one(count: int, needs: Needs) -> Needs:
    """Return what a native task of `count` units would have needed for the first alone."""
    further = needs.further_fuel or (count > 1) * max(1, (needs.fuel - 2 * _JITTER_MS * FUEL_PER_MS) // count)
    fuel = max(1, needs.fuel - max(1, count - 1) * further)  # a lone result may be followed by a call that was cut off
    return needs._replace(
        fuel=fuel,
        run_ms=needs.run_ms * fuel // max(1, needs.fuel),
        output_bytes=needs.output_bytes // count,
        further_fuel=further,
    )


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
