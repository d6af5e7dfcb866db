"""The limits of each attempt to run a program whose needs nobody knows.

A task's reserve, the room that it takes on a server and the fines for it follow its limits, so the first attempt is
small. An attempt that meets a limit is paid, and the next one gets more. The steps are wide, because every attempt
starts from the beginning.
"""

from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from edgora.wire.market.times import budget_ms, promised_ms, spent_fuel, transfer_ms
from edgora.wire.market.transactions import Offer
from edgora.wire.tasks.runtimes import PAGE

_MIB = 2**20

FASTEST_CODE = 4
"""Tight loops use fuel up to this many times faster than a server advertises. So much is allowed for each second."""
_SHORT_MS = 300
"""The first attempt: enough for most small programs, and little time lost for the others."""
_LONG_MS = 60_000
"""The second attempt. Only a program of more than a minute is started a third time."""
_FUEL_PER_INPUT_BYTE = 100
"""Parsing or hashing takes tens of instructions a byte, so a large input starts higher."""
_LEAST_STEP = 4
"""A limit that was met grows at least this many times."""
_SHORT_MEMORY, _LONG_MEMORY = 64 * _MIB, 512 * _MIB
_SHORT_OUTPUT, LONG_OUTPUT = 2 * _MIB, 16 * _MIB
"""A long attempt is dear to repeat, so it gets more memory and output from the start."""
_ORDERING_MS = 500
"""From making an offer to the end of the round that assigns it."""
_WAITING_SHARE, _MOST_WAITING_MS = 10, 5_000
"""One part in so many of a deadline is left for waiting for a server."""
_SENDING_SHARE = 8
"""Up to one part in so many of the rest is for sending the output."""
NATIVE_MARGIN = 8
"""Native work first gets so many times its last use. With no bound, a server could sit on it and bill that."""
NATIVE_MS = 2_000
"""The least first attempt of native work. With more, it would wait for a core of its own."""
_INPUT_BYTES_PER_MS, _INPUT_COPIES = 100_000, 8
"""What it takes to give a native function its arguments, and to take back as much. The sandbox has half the copies."""

Limit = Literal["fuel", "memory", "output"]


class AttemptLimits(NamedTuple):
    """The limits of one attempt."""

    fuel: int
    memory_pages: int
    output_bytes: int

    @classmethod
    def of(cls, offer: Offer) -> "AttemptLimits":
        return cls(offer.fuel_limit, offer.memory_pages, offer.output_octets)


class Needs(NamedTuple):
    """What a run used, or wanted when it met a limit.

    Only the executor vouches for `memory_bytes`, for `run_ms`, and for output beyond the limit. They are hints, which
    spare attempts if they are true. If they are not, `too_little_bytes` keeps a mistake from being paid for twice.
    """

    fuel: int
    memory_bytes: int
    output_bytes: int
    run_ms: int
    """Processor time, or 0 if the server did not report it."""
    spent: int | None = None
    """What the ledger says that its processor time was worth, in fuel. None for a run that no ledger has."""
    too_little_bytes: int = 0
    """A limit on memory under which a quorum certified that it fails."""

    @property
    def least_memory_bytes(self) -> int:
        """What no hint can go below."""
        return 2 * self.too_little_bytes


class TimeLeft(NamedTuple):
    """What a deadline leaves for a run and for sending its output. The ledger counts both at their limits."""

    ms: int
    uplink: int
    run_ms: int
    """The most processor time. 0 on paced servers, whose runs it does not bound."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ladder:
    top: AttemptLimits
    """What no attempt exceeds: the user's limits, or else the servers'."""
    speed: int
    """A server's fuel per second on ordinary code."""
    start_pages: int
    """The memory that the module has before it runs."""
    input_bytes: int
    fixed: frozenset[Limit] = frozenset()
    """The limits that every attempt gets in full."""
    start_fuel: int = 0
    """What the program may need before its own work begins. Where that is free, a server still needs the time."""
    time_left: TimeLeft | None = None
    ends_at_deadline: bool = False
    """Whether a later deadline would allow more fuel or processor time."""
    held_bytes: int = 0
    """The input that a run has in its memory. A module may read its files piece by piece."""
    is_native: bool = False
    told_ms: int = 0
    """How long the user has said that a native run takes."""
    ample_output: int = LONG_OUTPUT
    """What every server allows. An attempt that would be dear to repeat gets all of it."""

    def within(self, deadline_ms: int, run_ms: int, uplink: int, *, is_paced: bool) -> tuple["Ladder", int]:
        """Return the ladder whose every attempt a server can finish in this time, and its most processor time.

        The smallest attempt stays as it is. If even that is too long, it is refused before anything is paid.
        """
        ms = deadline_ms - _ORDERING_MS
        if run_ms > ms:  # otherwise the user's own limit says how much is left for waiting
            ms -= min(deadline_ms // _WAITING_SHARE, _MOST_WAITING_MS)
        output = min(LONG_OUTPUT, max(_SHORT_OUTPUT, ms // _SENDING_SHARE * uplink // 1000), self.top.output_bytes)
        most_ms = ms - transfer_ms(self.top.output_bytes if "output" in self.fixed else output, uplink)
        fuel = self.top.fuel
        is_cut = "fuel" not in self.fixed and promised_ms(fuel, run_ms, self.speed, not is_paced) > most_ms
        if is_cut and not is_paced and most_ms >= budget_ms(self._least_fuel, run_ms, self.speed):
            fuel, run_ms = min(fuel, (1 if self.is_native else FASTEST_CODE) * self._fuel_of(most_ms)), most_ms
        elif is_cut:
            fuel = min(fuel, max(self._least_fuel, self._fuel_of(most_ms)))
        time_left = TimeLeft(ms, uplink, 0 if is_paced else run_ms)
        return replace(self, top=self.top._replace(fuel=fuel), time_left=time_left, ends_at_deadline=is_cut), run_ms

    def first(self, known: Needs | None = None, *, same_input: bool = False) -> AttemptLimits:
        """Return the first attempt, given what the module needed last time."""
        output = max(_SHORT_OUTPUT, known.output_bytes if known is not None and same_input else 0)
        return self._in_time(self._first(known, same_input=same_input), self._least_fuel, output)

    def _first(self, known: Needs | None, *, same_input: bool) -> AttemptLimits:
        short_fuel, fuel = self._fuel_of(_SHORT_MS), self._least_fuel
        if self.is_native:
            needs = known or Needs(0, 0, 0, 0)
            used = self._fuel_of(self.told_ms) or needs.fuel
            input_fuel = self._fuel_of(NATIVE_MARGIN * self.input_bytes // _INPUT_BYTES_PER_MS)
            fuel = max(self._fuel_of(NATIVE_MS), NATIVE_MARGIN * used, input_fuel)
            return self._rung(fuel, max(needs.memory_bytes, needs.least_memory_bytes), 2 * needs.output_bytes)
        if known is None:
            return self._rung(fuel)
        # Processor time is limited to a multiple of what the fuel is worth, so a slow program needs spare fuel.
        needed = max(known.fuel, 2 * self.worth_of_time(known))
        if same_input:  # runs repeat exactly
            memory = max(known.memory_bytes, known.least_memory_bytes)
            return self._rung(
                short_fuel + max(needed * 5 // 4, self.start_fuel), memory, known.output_bytes, exact=True
            )
        return self._rung(max(fuel, _LEAST_STEP * needed), 2 * known.memory_bytes, 2 * known.output_bytes)

    def above(self, rung: AttemptLimits, met: Limit, needs: Needs) -> AttemptLimits | None:
        """Return the attempt that follows one which met a limit, or None if that limit is at its top."""
        fuel, memory, output = rung.fuel, rung.memory_pages * PAGE, rung.output_bytes
        if needs.memory_bytes > memory or met == "memory":  # a program that lacks memory may also spin until it ends
            memory = max(_LEAST_STEP * memory, needs.memory_bytes * 5 // 4)
        if met == "fuel":
            if fuel >= self.top.fuel:
                return None
            fuel = self._more_fuel(fuel)
        elif met == "memory":
            if rung.memory_pages >= self.top.memory_pages or needs.memory_bytes > self.top.memory_pages * PAGE:
                return None
        else:
            if output >= self.top.output_bytes or needs.output_bytes > self.top.output_bytes:
                return None
            output = self.top.output_bytes  # it was stopped at its first byte too many, so its need is unknown
        above = self._in_time(self._rung(fuel, memory, output), rung.fuel, rung.output_bytes)
        if met == "output" and above.output_bytes < max(rung.output_bytes + 1, needs.output_bytes):
            return None
        return None if met == "fuel" and above.fuel <= rung.fuel else above

    def with_ample_output(self, rung: AttemptLimits) -> AttemptLimits:
        output = max(rung.output_bytes, min(self.ample_output, self.top.output_bytes))
        return rung if self.time_left else rung._replace(output_bytes=output)

    def fuel_steps(self, first: AttemptLimits) -> list[int]:
        """Return the fuel of each attempt of a program that never ends."""
        steps = [first.fuel]
        while steps[-1] < self.top.fuel:
            steps.append(min(self._more_fuel(steps[-1]), self.top.fuel))
        return steps

    def worth_of_time(self, needs: Needs) -> int:
        """Return the fuel that a run's processor time is worth. A run is stopped once that reaches its limit."""
        return spent_fuel(needs.run_ms, self.speed) if needs.spent is None else needs.spent

    @property
    def _least_fuel(self) -> int:
        if self.is_native:
            return self._fuel_of(_SHORT_MS // 3)
        return self._fuel_of(_SHORT_MS) + self.start_fuel + _FUEL_PER_INPUT_BYTE * self.input_bytes

    def _in_time(self, rung: AttemptLimits, least_fuel: int, least_output: int) -> AttemptLimits:
        """Cut an attempt's output and then its fuel to the deadline, but not below what it is known to need."""
        if self.time_left is None:
            return rung
        (ms, uplink, run_ms), (fuel, pages, output) = self.time_left, rung
        running_ms = promised_ms(fuel, run_ms, self.speed, cores=1)
        if "output" not in self.fixed:
            output = min(output, max(least_output, (ms - running_ms) * uplink // 1000))
        if "fuel" not in self.fixed and running_ms > (rest_ms := ms - transfer_ms(output, uplink)):
            fuel = min(fuel, max(least_fuel, self._fuel_of(rest_ms)))
        return AttemptLimits(fuel, pages, output)

    def _fuel_of(self, ms: int) -> int:
        return ms * self.speed // 1000

    def _more_fuel(self, fuel: int) -> int:
        if self.is_native:
            return self.top.fuel
        long_fuel = self._fuel_of(_LONG_MS)
        return long_fuel if _LEAST_STEP * fuel <= long_fuel <= self.top.fuel // _LEAST_STEP else self.top.fuel

    def _rung(self, fuel: int, memory: int = 0, output: int = 0, *, exact: bool = False) -> AttemptLimits:
        """Return an attempt with at least these limits, as far as the top allows."""
        exact |= self.is_native and fuel > self._fuel_of(NATIVE_MS)
        is_near_top = fuel > self.top.fuel // (1 if exact else _LEAST_STEP)  # not worth a step
        fuel = self.top.fuel if "fuel" in self.fixed or is_near_top else fuel
        is_long = self.is_native or (fuel > _LEAST_STEP * self._fuel_of(_SHORT_MS) and not exact)
        least = max(self.start_pages * PAGE + _SHORT_MEMORY, _LONG_MEMORY if is_long else 0)
        memory = max(memory, least + self.held_bytes * _INPUT_COPIES // (1 if self.is_native else 2))
        ample = LONG_OUTPUT if self.time_left else self.ample_output  # the ledger counts its sending against a deadline
        output = max(output, 2 * self.held_bytes, ample if is_long else _SHORT_OUTPUT)
        return AttemptLimits(
            fuel,
            self.top.memory_pages if "memory" in self.fixed else min(-(-memory // PAGE), self.top.memory_pages),
            self.top.output_bytes if "output" in self.fixed else min(output, self.top.output_bytes),
        )
