"""The decisions of a map: what to start when, what to repeat, what it may cost, and what to hand over.

There is no I/O and no clock here. The driver adds units while `wants` them, performs what `actions` returns, reports
what became of each attempt, and calls `take`.

Units are numbered as they are added. Each is at any time in exactly one place: in a recalled span that is not complete
yet, in a waiting span, in a span with live attempts, among the results, or handed over. So each is handed over once.
"""

from bisect import insort
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from statistics import median_low
from typing import Any, Literal, NamedTuple

from edgora.client.account.budget import Spending
from edgora.client.maps.sizing import PACK_BYTES, Place, Sizer, Unit
from edgora.client.programs.ladder import AttemptLimits, Limit, Needs
from edgora.client.tasks.losses import Losses

_HELD_BYTES = 64 * 2**20
"""The most input that waits or runs, and again the most results that wait for an earlier one."""
_HELD_WINDOWS = 4
"""How far a map runs ahead of its oldest missing result, in full windows."""
_COPIES = 3
"""How often a pack is started beside a straggler."""
_SPARE_SHARE = 5
"""Copies of slow tasks add at most one part in so many to a map's fuel."""
_STRANDED_MS = 15_000
"""How long a task waits for a server that is gone. A node's restart takes less."""
_SPLIT = 8
"""A pack that fails as a whole is cut into so many, so that few rounds find the unit at fault."""
_LATE_MS = 5_000
"""No task counts as late before this. A busy server needs some seconds to compile a module."""
_LATE_FACTOR = 4
"""A straggler has taken so many times the usual time, and computes so many times more slowly than is usual."""
_CHECK_MS = 3_000
_PROBE_MS = 300
"""How long the first task is waited for. If its unit is trivial, that saves a window of tasks with one unit each."""
_SAMPLES = 16


class Recalled(NamedTuple):
    """A task that an interrupted run of this map has signed for the units from `start` up to `end`."""

    start: int
    end: int
    rung: AttemptLimits
    reserve: int
    task: bytes


@dataclass(eq=False, slots=True)
class _Span:
    start: int
    end: int
    rung: AttemptLimits | None = None
    """With limits, the span is one pack. Without, it is cut when its turn comes."""
    least_fuel: int = 0
    is_raised: bool = False
    """Whether its one unit has met lower limits."""
    losses: Losses = field(default_factory=Losses)
    copies: int = 0
    avoid: int | None = None
    recalled: list[Recalled] = field(default_factory=list)
    attempts: list["Attempt"] = field(default_factory=list)


@dataclass(eq=False, slots=True)
class Attempt:
    """One task for a pack."""

    span: _Span
    units: Sequence[Unit]
    rung: AttemptLimits
    allowance: int | None = None
    """The most that the task may reserve."""
    least_fuel: int | None = None
    """If set, no money will come free, so the task may have as little as this in place of the rung's fuel."""
    avoid: int | None = None
    """A server that must not get it."""
    is_crowded: bool = False
    """Whether the cheapest servers are busy with this map already."""
    is_repeat: bool = False
    recalled: bytes | None = None
    """The task, if an earlier run has signed it."""
    reserve: int = 0
    accepted_ms: int | None = None
    check_ms: int | None = None
    """When it was last found to be in order. None while it is looked at, and once it has a copy."""
    is_wanted: bool = True
    stranded_ms: int | None = None
    """Since when every check has found it stranded."""
    silent_ms: int | None = None
    """When its server was last found to be silent."""
    is_given_up: bool = False
    """Whether it is cancelled in order to be repeated."""
    cause: str = ""
    """Why it was given up."""
    is_outgrown: bool = False
    """Whether it has met a limit that the next attempt gets more of."""

    @property
    def start(self) -> int:
        return self.span.start


class Action(NamedTuple):
    verb: Literal["start", "check", "cancel"]
    attempt: Attempt


class Ending(NamedTuple):
    """What became of an attempt. It has `outcomes` or a `failure`."""

    outcomes: Sequence[Any] = ()
    """Those of its first units. A task may stop early, but never before the first."""
    failure: Exception | None = None
    met: Limit | None = None
    needs: Needs | None = None
    is_lost: bool = False
    """Whether the failure is not the work's, so that the same task may succeed."""
    server: int | None = None
    cost: int = 0
    most: int = 0
    """The most that it can cost, fees included."""
    errors: Sequence[Exception] = ()
    """The `failure` of each of the first units, if they are not to be tried again."""
    culprit: int | None = None
    """The place of the unit at fault among several, if that is known."""
    repeats: Sequence[Unit] = ()
    """The same work for another runtime, which is to take the place of its units. Its outcomes are then dropped."""


class Seen(NamedTuple):
    """How far a late task is, by its server's word."""

    server: int
    is_silent: bool
    running_ms: int = 0
    fuel: int = 0
    is_stranded: bool = False
    """Whether it would wait until its deadline, and can be cancelled."""
    withholds: bool = False
    """Whether the server is its source, and another could not fetch the input from it."""

    @property
    def cause(self) -> str:
        if self.is_silent:
            return f"server {self.server} is gone"
        return f"server {self.server} did not pass its input on" if self.withholds else "no server may take the task"


class Schedule:
    """The units and attempts of one map. It keeps to `budget`, if no attempt reserves more than its allowance."""

    def __init__(
        self,
        new_sizer: Callable[[], Sizer],
        *,
        window: int,
        ordered: bool = True,
        budget: int | None = None,
        repeats: bool = True,
        copies: bool = True,
        recalled: Sequence[Recalled] = (),
        cost: int = 0,
        committed: int = 0,
    ) -> None:
        """`window` is the most packs under way. `repeats` is for lost tasks; with `copies`, also for stragglers.

        The spans of `recalled` are equal or disjoint. `cost` and `committed` are for an earlier run's other tasks.
        """
        self._new_sizer, self._sizers = new_sizer, dict[str, Sizer]()
        self._window, self._ordered, self._repeats = window, ordered, repeats
        self._copies = _COPIES if repeats and copies else 0
        self._recalled = deque[_Span]()
        for task in sorted(recalled):
            if not self._recalled or self._recalled[-1].start != task.start:
                self._recalled.append(_Span(task.start, task.end, task.rung))
            self._recalled[-1].recalled.append(task)
        self._units: dict[int, Unit] = {}
        self._waiting: list[_Span] = []
        """By start. A span here that has attempts waits for a copy."""
        self._live: list[Attempt] = []
        self._due: list[Action] = []
        self._results: dict[int, tuple[Place, Any, int]] = {}
        self._ready = deque[int]()
        self._added = self._taken = self._input_bytes = self._result_bytes = 0
        self._latest: Unit | None = None
        self._has_all = False
        self._awaits_money = False
        self._probe_until_ms: int | None = None
        self._times = deque[tuple[int, int]](maxlen=_SAMPLES)
        """The milliseconds and the fuel of the latest tasks."""
        self.spending = Spending(budget, cost, committed + sum(task.reserve for task in recalled))
        self.wasted = cost
        self.tasks = self.repeated = self._used_fuel = self._spare_fuel = 0
        self.error: Exception | None = None
        """Why the map cannot go on. What is ready can still be taken."""

    # ---- units in

    def wants(self) -> int:
        """Return how many more units to add now. Ask again after each large one."""
        if self._has_all or self.error is not None:
            return 0
        if self._recalled and self._recalled[0].start < self._added:
            return self._recalled[0].end - self._added
        if self._latest is None:
            return 1
        waiting = sum(span.end - span.start for span in self._waiting)
        if self._input_bytes >= _HELD_BYTES or (
            waiting > self._window and waiting * self._latest.size > 2 * PACK_BYTES
        ):
            return 0
        count = 1 if self._latest.group is None else self._sizer(self._latest).count(self._latest, is_plenty=True)
        count = min(count, PACK_BYTES // max(1, self._latest.size) + 1)
        room = _HELD_WINDOWS * self._window * count - (self._added - self._taken)
        by_size = (_HELD_BYTES - self._input_bytes) // max(1, self._latest.size) + 1
        return max(0, min(max(2 * count, self._window + 1) - waiting, room, by_size))

    def add(self, unit: Unit) -> None:
        index, self._added = self._added, self._added + 1
        self._units[index] = self._latest = unit
        self._input_bytes += unit.size
        if self._recalled and self._recalled[0].start <= index:
            if self._recalled[0].end == self._added:
                self._waiting.append(self._recalled.popleft())
        elif self._waiting and self._waiting[-1].end == index and self._waiting[-1].rung is None:
            self._waiting[-1].end += 1
        else:
            self._waiting.append(_Span(index, index + 1))

    def is_last(self, attempt: Attempt) -> bool:
        """Whether the map needs no further task if this attempt succeeds. A longer pack may be cut short."""
        return self._has_all and not self._waiting and self._live == [attempt] and len(attempt.units) == 1

    def end(self) -> None:
        """Note that there are no more units."""
        self._has_all = True
        if self._recalled and self._recalled[0].start < self._added:
            self._waiting.append(_Span(self._recalled[0].start, self._added))
        self._recalled.clear()

    # ---- attempts

    def actions(self, now_ms: int) -> list[Action]:
        actions, self._due = self._due, []
        for attempt in self._live:
            if (due_ms := self._check_due_ms(attempt)) is not None and now_ms >= due_ms:
                attempt.check_ms = None
                actions.append(Action("check", attempt))
        if self._probe_until_ms is not None and now_ms >= self._probe_until_ms:
            self._probe_until_ms = None
        while self._probe_until_ms is None and self._waiting and self._may_start(self._waiting[0]):
            actions += [Action("start", attempt) for attempt in self._start()]
        return actions

    def wait_ms(self, now_ms: int) -> int | None:
        """Return after how long `actions` has something new, unless a report comes first."""
        due = [due_ms for attempt in self._live if (due_ms := self._check_due_ms(attempt)) is not None]
        due += [] if self._probe_until_ms is None else [self._probe_until_ms]
        return max(0, min(due) - now_ms) if due else None

    def accepted(self, attempt: Attempt, now_ms: int, reserve: int, rung: AttemptLimits) -> None:
        """The attempt's task is on the ledger, with these limits."""
        self.spending.reserve(reserve - attempt.reserve)
        attempt.reserve, attempt.rung = reserve, rung
        attempt.accepted_ms = attempt.check_ms = now_ms
        if attempt.recalled is None and self._sizer(attempt.units[0]).is_probing:
            self._probe_until_ms = now_ms + _PROBE_MS
        self.tasks += 1
        self.repeated += attempt.is_repeat
        if not attempt.is_wanted:
            self._due.append(Action("cancel", attempt))

    def wasted_on(self, attempt: Attempt, cost: int, most: int) -> None:
        """The attempt has paid its part of a shared task that gave it no result, and is still to be submitted."""
        self.spending.settle(0, cost, most)
        self.wasted += cost
        attempt.allowance = self.spending.left

    def short_of_money(self, attempt: Attempt, error: Exception) -> None:
        """The budget or the deposit does not cover the attempt, and nothing was signed."""
        self._forget(attempt)
        span = attempt.span
        for straggler in span.attempts:  # it gets no copy, so it is watched again
            span.copies, straggler.check_ms = self._copies, straggler.accepted_ms
        if attempt.is_wanted and not span.attempts and span not in self._waiting:
            self._requeue(span)
            self._awaits_money = bool(self._live)
            if attempt.least_fuel is not None:
                self.error = error

    def seen(self, attempt: Attempt, now_ms: int, seen: Seen | None) -> bool:
        """Report a check, with None if it showed nothing. Return whether the pack is to be started elsewhere too."""
        if attempt not in self._live or not attempt.is_wanted:
            return False
        span = attempt.span
        if seen is not None and seen.is_silent:
            attempt.silent_ms = now_ms
        if seen is None or span.copies >= self._copies or not self._needs_copy(attempt, now_ms, seen):
            attempt.check_ms = now_ms
            self._give_up_if_stranded(attempt, now_ms, seen)
            return False
        span.copies, span.avoid = span.copies + 1, seen.server
        if span not in self._waiting:
            self._requeue(span)
        return True

    def ended(self, attempt: Attempt, now_ms: int, ending: Ending) -> int:
        """Return for how many units this attempt's ending is the result."""
        self._forget(attempt)
        self._awaits_money, self._probe_until_ms = False, None
        self.spending.settle(attempt.reserve, ending.cost, ending.most)
        if ending.needs is not None:
            self._used_fuel += ending.needs.fuel * attempt.is_wanted
            self._spare_fuel += ending.needs.fuel * (not attempt.is_wanted)
        count = self._decide(attempt, now_ms, ending) if attempt.is_wanted else 0
        if not count:
            self.wasted += ending.cost
        return count

    @property
    def live(self) -> Sequence[Attempt]:
        return tuple(self._live)

    # ---- results out

    def take(self) -> tuple[Place, Any] | None:
        """Return the next unit's outcome or failure, or None if it is not there yet."""
        if not self.has_result:
            return None
        place, outcome, size = self._results.pop(self._taken if self._ordered else self._ready.popleft())
        self._taken += 1
        self._result_bytes -= size
        return place, outcome

    @property
    def has_result(self) -> bool:
        return self._taken in self._results if self._ordered else bool(self._ready)

    @property
    def is_done(self) -> bool:
        return self._has_all and self._taken == self._added

    # ---- starting

    def _sizer(self, unit: Unit) -> Sizer:
        if unit.kind not in self._sizers:
            self._sizers[unit.kind] = (unit.new_sizer or self._new_sizer)()
        return self._sizers[unit.kind]

    def _may_start(self, span: _Span) -> bool:
        """Tasks are signed one at a time anyway. So each is cut only then, by the newest measurements and sums."""
        if self.error is not None or (self._awaits_money and not span.recalled):
            return False
        if not span.recalled and any(a.accepted_ms is None and a.recalled is None for a in self._live):
            return False
        if not span.recalled and any(a.recalled and not a.reserve for a in self._live):  # its cost is yet to be counted
            return False
        packs = {attempt.span for attempt in self._live if attempt.is_wanted}
        if span in packs or not packs:
            return True
        is_oldest = all(span.start < other.start for other in packs)
        return len(packs) < self._window and (is_oldest or self._result_bytes < _HELD_BYTES)

    def _start(self) -> list[Attempt]:
        span = self._waiting.pop(0)
        first = self._units[span.start]
        sizer = self._sizer(first)
        if span.rung is None:
            end = self._cut(span, sizer)
            if end < span.end:
                self._waiting.insert(0, _Span(end, span.end))
            span.end = end
        units = [self._units[index] for index in range(span.start, span.end)]
        span.rung = span.rung or sizer.rung(units)
        attempts = [Attempt(span, units, task.rung, recalled=task.task, reserve=task.reserve) for task in span.recalled]
        span.recalled = []
        if not attempts:
            least_fuel = min(span.rung.fuel, max(span.least_fuel, sizer.least_fuel(first)))
            attempt = Attempt(
                span,
                units,
                span.rung,
                allowance=self.spending.left,
                least_fuel=None if self._live else least_fuel,
                avoid=span.avoid,
                is_crowded=len(self._live) > 1,
                is_repeat=bool(span.losses.count or span.attempts),
            )
            attempts.append(attempt)
        span.attempts += attempts
        self._live += attempts
        return attempts

    def _cut(self, span: _Span, sizer: Sizer) -> int:
        """Return the end of the span's first pack."""
        first, is_plenty = self._units[span.start], span.end - span.start > self._window
        if first.group is None:
            return span.start + 1
        most, size = sizer.count(first, is_plenty=is_plenty), first.size
        for index in range(span.start + 1, span.end):
            unit = self._units[index]
            size += unit.size
            if unit.limits is not None:
                most = min(most, sizer.count(unit, is_plenty=is_plenty))
            if index - span.start >= most or unit.group != first.group or size > PACK_BYTES:
                return index
        return span.end

    def _requeue(self, span: _Span) -> None:
        insort(self._waiting, span, key=lambda waiting: waiting.start)

    # ---- stragglers

    def _late_ms(self) -> int:
        return max(_LATE_MS, _LATE_FACTOR * median_low([ms for ms, _ in self._times] or [0]))

    def _check_due_ms(self, attempt: Attempt) -> int | None:
        if attempt.accepted_ms is None or attempt.check_ms is None:
            return None
        if not (attempt.is_wanted and self._repeats and attempt.span.losses.allows_another):
            return None
        return max(attempt.accepted_ms + self._late_ms(), attempt.check_ms + _CHECK_MS)

    def _needs_copy(self, attempt: Attempt, now_ms: int, seen: Seen) -> bool:
        """A task that is late because its units are dear would be no quicker elsewhere.

        Only the time since its server was last silent counts. One that restarts files its result, and would be paid
        beside the copy. One that stays away gets its task cancelled first, which costs nothing.
        """
        running_ms = seen.running_ms if attempt.silent_ms is None else min(seen.running_ms, now_ms - attempt.silent_ms)
        usual_ms, usual_fuel = sum(ms for ms, _ in self._times), sum(fuel for _, fuel in self._times)
        is_slow = _LATE_FACTOR * seen.fuel * usual_ms < usual_fuel * running_ms
        copied = {other.span: other.rung.fuel for other in self._live}
        spare = self._spare_fuel + attempt.rung.fuel + sum(span.copies * fuel for span, fuel in copied.items())
        is_affordable = _SPARE_SHARE * spare <= self._used_fuel + attempt.rung.fuel
        return is_slow and is_affordable and running_ms >= self._late_ms()

    def _give_up_if_stranded(self, attempt: Attempt, now_ms: int, seen: Seen | None) -> None:
        """The ledger moves a task only if another server can fetch its input, and a dead source may come back."""
        if seen is None or not seen.is_stranded:
            attempt.stranded_ms = None
        elif attempt.stranded_ms is None:
            attempt.stranded_ms = now_ms
        elif now_ms - attempt.stranded_ms >= _STRANDED_MS and attempt.span.losses.allows_another:
            attempt.is_given_up, attempt.cause, attempt.span.avoid = True, seen.cause, seen.server
            self._due.append(Action("cancel", attempt))

    # ---- ending

    def _forget(self, attempt: Attempt) -> None:
        self._live.remove(attempt)
        attempt.span.attempts.remove(attempt)

    def _decide(self, attempt: Attempt, now_ms: int, ending: Ending) -> int:
        span, units = attempt.span, attempt.units
        if ending.is_lost:
            is_repeated = attempt.recalled is not None or (span.losses.add() and self._repeats)
            span.avoid = span.avoid if ending.server is None else ending.server
            if span.attempts or span in self._waiting:
                return 0
            if is_repeated:
                self._requeue(span if attempt.recalled is None else _Span(span.start, span.end))
                return 0
            return self._finish(span.start, [ending.failure] * len(units), 0)
        self._drop_rivals(span)
        if ending.repeats:
            self._units.update(enumerate(ending.repeats, span.start))
            self._requeue(_Span(span.start, span.end))
            return 0
        sizer, outcomes = self._sizer(units[0]), ending.outcomes or ending.errors
        if ending.needs is not None and (outcomes or ending.met):
            # Output beyond the limit is the executor's word. It would make tasks small, and each pays for its start.
            proven = ending.needs._replace(output_bytes=min(ending.needs.output_bytes, attempt.rung.output_bytes))
            sizer.learn(len(outcomes) or len(units), proven, is_cut_short=not outcomes)
        if outcomes:
            if attempt.accepted_ms is not None and attempt.recalled is None and ending.needs is not None:
                self._times.append((now_ms - attempt.accepted_ms, ending.needs.fuel))
            if len(outcomes) < len(units):
                self._requeue(_Span(span.start + len(outcomes), span.end))
            return self._finish(span.start, outcomes, ending.needs.output_bytes if ending.needs else 0)
        above = ending.met and ending.needs and sizer.above(attempt.rung, ending.met, ending.needs)
        if len(units) > 1 and ending.culprit is not None:
            alone = span.start + ending.culprit
            for start, end in pairwise(sorted({span.start, alone, alone + 1, span.end})):
                rung = (above or attempt.rung) if start == alone else None
                self._requeue(_Span(start, end, rung, avoid=ending.server))
            return 0
        if len(units) > 1:
            parts = min(_SPLIT, len(units))
            for start, end in pairwise(span.start + len(units) * part // parts for part in range(parts + 1)):
                own = sizer.rung(units[start - span.start : end - span.start]) if units[0].limits else None
                self._requeue(_Span(start, end, own or above or attempt.rung, avoid=ending.server))
            return 0
        if above:
            least_fuel = attempt.rung.fuel + 1 if ending.met == "fuel" else span.least_fuel
            self._requeue(_Span(span.start, span.end, above, least_fuel, avoid=ending.server, is_raised=True))
            attempt.is_outgrown = True
            return 0
        return self._finish(span.start, [ending.failure], 0)

    def _drop_rivals(self, span: _Span) -> None:
        if span in self._waiting:
            self._waiting.remove(span)
        for rival in span.attempts:
            rival.is_wanted = False
            if rival.accepted_ms is not None:
                self._due.append(Action("cancel", rival))

    def _finish(self, start: int, outcomes: Sequence[Any], size: int) -> int:
        share = size // len(outcomes)
        for index, outcome in enumerate(outcomes, start):
            unit = self._units.pop(index)
            self._input_bytes -= unit.size
            self._results[index] = (unit.place, outcome, share)
            self._result_bytes += share
        if not self._ordered:
            self._ready.extend(range(start, start + len(outcomes)))
        return len(outcomes)
