"""Takes the first attempts of a client's concurrent calls, sends them off together, and gives each its part back.

Calls that could share a task stand in one line. The first departs at once and alone. Whoever comes before the ledger has
accepted that task would have to wait anyway, because a client signs one task at a time. Those depart together next.
"""

import threading
from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from functools import partial
from itertools import islice
from statistics import median_low
from typing import Any

from edgora.client.account.orders import Order, Quote, module_digest
from edgora.client.account.quoting import compute_quote
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing
from edgora.client.keys.trust import hex0x
from edgora.client.maps.attempts import Attempts
from edgora.client.maps.driver import Alone, Driver, Shared
from edgora.client.maps.resuming import claim_interrupted
from edgora.client.maps.schedule import Attempt
from edgora.client.maps.sizing import PACK_BYTES
from edgora.client.network.steps import Entropy, Flow, ReadJournal, Tell, WriteJournal
from edgora.client.sharing.task import MAP_KEY, Part, Request, SharedTask, is_returned, listed_shares, note_returned
from edgora.client.tasks.records import Entries, newest_with
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.tasks.runtimes import kind_of
from edgora.wire.tasks.shares import MAX_SHARES, SHARE_FUEL

_RECALLED_TASKS = 256
_MOST_MS = 750
"""A first attempt with fuel for longer than this would hold the others up."""
_LEAST_RUN_MS = 1_200
"""A shared task has the least processor time of its calls, so a call with a tighter limit would stop the others."""


class Lines:
    """A line exists while one of its tasks is being submitted. Its methods return the calls that are to depart now."""

    def __init__(self) -> None:
        self._lines: dict[Hashable, deque[Sharer]] = {}
        self._most: dict[Hashable, int] = {}

    def join(self, line: Hashable, calls: Sequence["Sharer"], most: int | None = None) -> Sequence["Sharer"]:
        """`most` is for calls that a task had no time for: it has begun so many, and later ones get no more."""
        is_free = line not in self._lines
        waiting = self._lines.setdefault(line, deque())
        if most is None:
            waiting += calls
        else:
            waiting.extendleft(reversed(calls))
            self._most[line] = most
        return self.advance(line) if is_free else ()

    def advance(self, line: Hashable) -> Sequence["Sharer"]:
        """Note that the line's task is on the ledger, or will never be."""
        waiting, most, size = self._lines[line], self._most.pop(line, MAX_SHARES), 0
        departing: list[Sharer] = []
        while waiting and len(departing) < most and (not departing or size + waiting[0].size <= PACK_BYTES):
            size += waiting[0].size
            departing.append(waiting.popleft())
        if departing:  # one slow call must not keep the tasks of many quick ones small
            self._most[line] = min(2 * most, MAX_SHARES)
        else:
            del self._lines[line]
        return departing

    def leave(self, line: Hashable, call: "Sharer") -> None:
        with suppress(KeyError, ValueError):
            self._lines[line].remove(call)


class _State(Enum):
    NEW = auto()
    WAITING = auto()
    LEADING = auto()
    """It is being submitted alone, and its line waits for that."""
    RIDING = auto()
    DONE = auto()


@dataclass(eq=False)
class _Ride:
    """A shared task, with the calls that wait for it by their places in it."""

    calls: dict[int, "Sharer"]
    line: Hashable | None = None
    """The line that waits until it is submitted."""
    earlier: str | None = None
    task: SharedTask | None = None
    task_id: bytes | None = None
    has_ended: bool = False
    left: set[int] = field(default_factory=set)
    """For an earlier one, the places whose calls have not been made again."""
    entries: Entries = field(default_factory=dict)
    """For an earlier one, the journal, in which other clients may use up its places at any time."""


@dataclass(eq=False)
class Sharer:
    """One call that may share a task. It is its driver's `Sharing`."""

    calls: "SharedCalls"
    state: _State = _State.NEW
    line: Hashable = None
    size: int = 0
    request: Request | None = None
    """None if it cannot share a new task."""
    ride: _Ride | None = None
    taken_up: list[_Ride] = field(default_factory=list)
    claims: list[str] = field(default_factory=list)
    """On the places that it has taken up, if it `is_fresh`."""
    unnoted: tuple[bytes, int] | None = None
    """The task and the place of its result, if it must itself note that it returns it."""
    attempts: Attempts = field(init=False)
    attempt: Attempt = field(init=False)

    def take(self, attempts: Attempts, attempt: Attempt, *, may_sign: bool) -> Flow[bool]:
        is_first, unit = self.state is _State.NEW, attempt.units[0]
        self.pass_turn()
        self.state = _State.DONE
        if not is_first or attempts.earlier or unit.place.parts > 1 or isinstance(unit.payload, Exception):
            return False
        self.attempts, self.attempt = attempts, attempt
        if may_sign:
            yield from self._prepare()
        yield from self.calls.read_journal()
        self.calls.place([self])
        return True

    def pass_turn(self) -> None:
        self.calls.pass_turn(self)

    def leave(self) -> Flow[None]:
        try:
            if (task := self.calls.leave(self)) is not None:
                yield from task.cancel()
            for ride in self.taken_up:  # this client closes that task's map, though its other calls may come in another
                if ride.task_id is not None:
                    stage = (yield ReadJournal())[ride.task_id]["stage"]
                    yield WriteJournal(ride.task_id, stage, {"job": MAP_KEY, "left": sorted(ride.left)})
            if self.unnoted is not None:
                yield from note_returned(*self.unnoted)
        finally:
            while self.claims:
                self.attempts.session.open_runs.discard(self.claims.pop())

    def claim(self, ride: _Ride, place: int) -> bool:
        """Return whether it may have the result in a place of an earlier task."""
        if not self.is_fresh:
            return True
        assert ride.earlier is not None
        if not self.attempts.session.open_runs.take(name := f"place {place} of {ride.earlier}"):
            return False
        self.claims.append(name)
        return not is_returned(ride.entries, ride.earlier, place)

    @property
    def is_fresh(self) -> bool:
        return self.attempts.is_fresh

    @property
    def key(self) -> str:
        return self.attempts.remark["map_key"]

    def _prepare(self) -> Flow[None]:
        session, attempt = self.attempts.session, self.attempt
        draft = self.attempts.work.draft(attempt.units, attempt.rung, self.attempts.map_id)
        order = draft.order(None)
        order = replace(order, is_resent=self.attempts.work.may_repeat and order.source is None)
        try:
            platform = yield from get_listing(session, CACHE_TTL_MS)
            speed = median_low([server.advert.speed for server in platform.servers if server.advert] or [0])
            is_small = 1000 * order.fuel_limit <= _MOST_MS * speed and len(order.plaintext) <= PACK_BYTES // 2
            has_time = order.patience_ms is None and (order.run_ms or _LEAST_RUN_MS) >= _LEAST_RUN_MS
            if not (is_small and has_time and kind_of(order.runtime).is_sandboxed) or order.lock:
                return
            source = self.attempts.source if order.source is None else order.source
            with_start = replace(order, fuel_limit=order.fuel_limit + SHARE_FUEL, source=source)
            quote = yield from compute_quote(session, with_start, CACHE_TTL_MS)
        except EdgoraError:  # its own attempt waits for servers, or says what is wrong
            return
        if quote.usual is not None:
            if self.attempts.may_pay_for_nearness(attempt, quote, attempt.allowance):
                order = replace(order, usual_price=quote.usual.price)
            else:
                quote = quote.usual
        if attempt.allowance is None or quote.maximum <= attempt.allowance:
            self.request, self.size = (
                Request(self.key, draft, order, quote, (yield Entropy(32)), speed, self.is_fresh),
                len(order.plaintext),
            )
            self.line = _common_terms(order, quote), self.is_fresh, *(file.fingerprint for file in draft.files)


def _common_terms(order: Order, quote: Quote) -> Order:
    """Return what must be equal among the calls of one task: all of an order but what each call keeps for itself.

    The exceptions are listed, and not the terms, so that no limit which an order gains is lost by sharing.
    """
    return replace(
        order,
        module=module_digest(order),
        price=quote.price,
        max_price=None,  # the price keeps to it
        plaintext=b"",
        label="",
        fuel_limit=0,
        memory_pages=0,
        output_octets=0,
        run_ms=None,
    )


class SharedCalls:
    """The calls of one client that wait for, or ride in, shared tasks. Any thread may use it."""

    def __init__(self, session: Session, run_beside: Callable[[Driver], None]) -> None:
        self._session, self._run_beside = session, run_beside
        self._lock = threading.RLock()
        self._lines = Lines()
        self._placed: set[Sharer] = set()
        self._interrupted = defaultdict[str, deque[tuple[_Ride, int]]](deque)
        """The places in the tasks of an interrupted client, by the key of the call that had each."""
        self._known_maps: set[str] = set()
        self._must_read = True

    def read_journal(self) -> Flow[None]:
        """Learn which calls have been sent before. That changes only with a crash, so it is not read for each call."""
        if not self._must_read:
            return
        entries, session = (yield ReadJournal()), self._session
        with self._lock:
            genesis_id = hex0x(session.known()[0].id)
            for earlier in claim_interrupted(entries, MAP_KEY, genesis_id, session.open_runs):
                session.open_runs.discard(earlier.id)  # until a call needs it
                self._list_places(entries, next(iter(earlier.entries.values())), is_closed=False)
            for _, fields in islice(newest_with(entries, "job", MAP_KEY), _RECALLED_TASKS):
                if fields["genesis_id"] == genesis_id:
                    self._list_places(entries, fields, is_closed=True)
            self._must_read = False

    def _list_places(self, entries: Entries, fields: Mapping[str, Any], *, is_closed: bool) -> None:
        if fields["map"] not in self._known_maps:
            self._known_maps.add(fields["map"])
            ride = _Ride({}, earlier=fields["map"], entries=entries)
            for place, (key, _) in enumerate(listed_shares(fields["shares"])):
                if not is_closed or place in fields["left"]:
                    ride.left.add(place)
                    self._interrupted[key].append((ride, place))

    def place(self, calls: Sequence[Sharer], most: int | None = None) -> None:
        """Give each call the place that an equal one had before an interruption, or else one in its line."""
        with self._lock:
            self._placed.update(calls)
            joining = defaultdict[Hashable, list[Sharer]](list)
            for call in calls:
                if self._take_up(call):
                    continue
                if call.request is None:
                    self._report(call, Alone(call.attempt))
                else:
                    call.state = _State.WAITING
                    joining[call.line].append(call)
            for line, waiting in joining.items():
                self._depart(self._lines.join(line, waiting, most))

    def pass_turn(self, call: Sharer) -> None:
        with self._lock:
            if call.state is _State.LEADING:
                call.state = _State.DONE
                self._depart(self._lines.advance(call.line))

    def leave(self, call: Sharer) -> SharedTask | None:
        """Take out a call that has ended or was cancelled. Return its task if that has no other."""
        with self._lock:
            self._placed.discard(call)
            self.pass_turn(call)
            state, call.state, ride = call.state, _State.DONE, call.ride
            if state is _State.WAITING:
                self._lines.leave(call.line, call)
            if state is not _State.RIDING or ride is None:
                return None
            ride.calls = {place: other for place, other in ride.calls.items() if other is not call}
            return None if ride.calls or ride.earlier else ride.task  # more calls may come for an earlier one

    def close(self) -> None:
        """Fail the calls that wait or ride. They would take the end of their task for a reason to go alone."""
        with self._lock:
            for call in [call for call in self._placed if call.state in {_State.WAITING, _State.RIDING}]:
                self.leave(call)
                self._report(call, Refused("the client was closed before the result came", field="client"))

    def _take_up(self, call: Sharer) -> bool:
        while self._interrupted.get(call.key):
            ride, place = self._interrupted[call.key].popleft()
            assert ride.earlier is not None
            if ride.task is not None and ride.has_ended and ride.task.failure:  # the journal lists it anew
                continue
            if not call.claim(ride, place):
                continue
            if ride.task is None and not self._session.open_runs.take(ride.earlier):  # another client has taken it up
                continue
            ride.calls[place], call.ride, call.state = call, ride, _State.RIDING
            call.taken_up.append(ride)
            if ride.task is None:
                self._start(ride, ())
            elif ride.has_ended:
                self._hand_out(ride)
            return True
        return False

    def _depart(self, calls: Sequence[Sharer]) -> None:
        if len(calls) == 1:
            self._report(calls[0], Alone(calls[0].attempt))
            calls[0].state = _State.LEADING
        elif calls:
            ride = _Ride(dict(enumerate(calls)), calls[0].line)
            for call in calls:
                call.ride, call.state = ride, _State.RIDING
            self._start(ride, [call.request for call in calls if call.request is not None])

    def _start(self, ride: _Ride, requests: Sequence[Request]) -> None:
        callbacks = partial(self._accepted, ride), partial(self._ended, ride)
        ride.task = SharedTask(self._session, requests, *callbacks, ride.earlier)
        self._run_beside(ride.task)

    def _accepted(self, ride: _Ride, task: bytes) -> None:
        with self._lock:
            ride.task_id = task
            for call in ride.calls.values():
                call.attempts.report(Tell("task", hex0x(task)))
            self._free_line(ride)

    def _ended(self, ride: _Ride) -> None:
        with self._lock:
            ride.has_ended = True
            if ride.task is not None and (ride.task.failure or ride.task.is_unwanted):
                self._must_read = True
                self._known_maps.discard(ride.earlier or "")
            self._hand_out(ride)
            self._free_line(ride)

    def _free_line(self, ride: _Ride) -> None:
        if (line := ride.line) is not None:
            ride.line = None
            self._depart(self._lines.advance(line))

    def _hand_out(self, ride: _Ride) -> None:
        assert ride.task is not None
        calls, ride.calls, parts, left_out = ride.calls, {}, ride.task.parts, []
        begun = sum(part.delivery is not None for part in parts)
        for place, call in calls.items():
            ride.left.discard(place)
            cost, most, ticket, delivery = parts[place] if parts else Part()
            if ticket is not None and delivery is not None:
                if call.is_fresh and not ride.task.has_noted_return:
                    call.unnoted = ticket.task, place
                self._report(call, Shared(call.attempt, ticket, delivery, most))
            elif ride.task.failure is not None:
                self._report(call, ride.task.failure)
            elif ride.earlier or (begun and not cost):
                left_out.append(call)
            else:  # by itself, it gets its own result or its own refusal
                self._report(call, Alone(call.attempt, ride.task_id, cost, most))
        self.place(left_out, max(2, begun) if begun else None)

    def _report(self, call: Sharer, report: object) -> None:
        call.state, call.ride = _State.DONE, None
        call.attempts.report(report)
