"""A shared task as a map of one item, so that it is watched, repeated, cancelled and taken up like any other.

Its entry in the journal has the field `shares`: for each call "KEY:FUEL:PAGES:BYTES", with the `map_key` of its own map.
Once a client has taken up a part of an interrupted task, `left` has the other places, and `job` is `MAP_KEY`.

A call with fresh random bytes must not get a result that another has returned. A closed task's own calls have returned
theirs, unless a later client has closed it (`is_taken_up`). Then "returned N" marks each such place that is used up.
"""

# ruff: noqa: ARG002 - with one unit, little of what the protocols pass is needed

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from hashlib import sha256
from itertools import accumulate, pairwise
from typing import Any, NamedTuple

from msgspec import structs

from edgora.client.account.orders import LOWEST, Order, Quote
from edgora.client.account.quoting import compute_quote
from edgora.client.account.session import CACHE_TTL_MS, Session
from edgora.client.files import Uploaded
from edgora.client.maps.attempts import Accepted, Attempts, Ended
from edgora.client.maps.driver import Driver, MapFlow, Settings
from edgora.client.maps.resuming import Interrupted, recall
from edgora.client.maps.schedule import Schedule
from edgora.client.maps.sizing import PACK_BYTES, Declared, Place, Sizer, Unit
from edgora.client.maps.work import Draft, Form
from edgora.client.network.steps import Entropy, Flow, ReadJournal, WriteJournal
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.tasks.delivery import Delivery, NoResult, ResultExpired, Share
from edgora.client.tasks.records import RETURNED, Entries, all_with, is_closed
from edgora.client.tasks.stored.database import DiskFull
from edgora.client.tasks.ticket import Ticket
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Refused, WireError
from edgora.wire.market.times import LONG_MS
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.shares import SHARE_FUEL, SharedInput, ShareInput, index_of, pieces_of, shares_in
from edgora.wire.units import Wei

_FINGERPRINT = "shared"
MAP_KEY = sha256(_FINGERPRINT.encode()).hexdigest()[:32]
"""That of all shared tasks."""
_ENOUGH_MS = 150
"""No further call begins after so much work, so that others get the other servers."""
_FRAME_BYTES = 128
"""What the output adds to that of each call."""


class Request(NamedTuple):
    """The task that a call would have been by itself."""

    key: str
    draft: Draft
    order: Order
    quote: Quote
    salt: bytes
    speed: int
    is_fresh: bool

    @property
    def limits(self) -> AttemptLimits:
        return AttemptLimits(self.order.fuel_limit, self.order.memory_pages, self.order.output_octets)


class Part(NamedTuple):
    """What one call has of a shared task. It has no ticket and no delivery if it did not run to an end."""

    cost: int = 0
    most: int = 0
    ticket: Ticket | None = None
    delivery: Delivery | None = None


def listed_shares(field: str) -> list[tuple[str, AttemptLimits]]:
    return [(key, AttemptLimits(*map(int, limits))) for key, *limits in (one.split(":") for one in field.split())]


def is_returned(entries: Entries, map_id: str, place: int) -> bool:
    """Return whether a call with fresh random bytes may have returned the result in this place of a shared task."""
    attempts = all_with(entries, "map", map_id)
    noted = {name for _, fields in attempts for name in fields}
    return f"returned {place}" in noted or (is_closed(attempts) and "is_taken_up" not in noted)


def note_returned(task: bytes, place: int) -> Flow[None]:
    yield WriteJournal(task, (yield ReadJournal())[task]["stage"], {f"returned {place}": True, **RETURNED})


@dataclass
class _SharedWork:
    """A `Computation` whose one unit is all the calls. Without requests, it only takes up an earlier task."""

    requests: Sequence[Request]
    form: Form = "module"
    name = fingerprint = _FINGERPRINT
    reads_files = False
    may_repeat = True
    is_fresh: bool = False

    def open(self, session: Session, first: Any, /) -> Flow[None]:
        if self.requests:  # the price must also pay for forwarding the input, or no server would ever take the task
            order = self._order(self._limits, None)
            cheapest = yield from compute_quote(session, replace(order, price=None, max_price=LOWEST), CACHE_TTL_MS)
            if cheapest.price > float(order.usual_price or self._price):
                raise Refused("no server takes these calls together at their price", field="price")

    @property
    def _price(self) -> float:
        return self.requests[0].quote.price  # that of all, since they stood in one line

    @property
    def _limits(self) -> AttemptLimits:
        fuel, pages, sizes = zip(
            *[request.limits for request in self.requests] or [AttemptLimits(1, 0, 0)], strict=True
        )
        size = min(sum(sizes), PACK_BYTES + max(sizes)) + _FRAME_BYTES * len(sizes)
        return AttemptLimits(sum(fuel) + SHARE_FUEL * len(fuel), max(pages), size)

    def _order(self, limits: AttemptLimits, uploaded: Sequence[Uploaded] | None) -> Order:
        orders = [one.order if uploaded is None else one.draft.order(uploaded) for one in self.requests]
        common, enough_fuel = orders[0].plaintext, _ENOUGH_MS * self.requests[0].speed // 1000
        inputs = tuple(
            ShareInput(pieces_of(order.plaintext, common), *request.limits, request.salt)
            for order, request in zip(orders, self.requests, strict=True)
        )
        return replace(
            orders[0],
            plaintext=encode(SharedInput(inputs, enough_fuel, PACK_BYTES, common)),
            fuel_limit=limits.fuel,
            memory_pages=limits.memory_pages,
            output_octets=limits.output_bytes,
            # So no call gets more time than its own, and the task waits for no seat of a long run.
            run_ms=min(LONG_MS, orders[0].run_ms or LONG_MS),
            price=self._price,
            usual_price=self.requests[0].order.usual_price,
            label="",
            shared=True,
        )

    def top_for(self, unit: Unit, /) -> AttemptLimits:
        return self._limits

    def new_sizer(self) -> Sizer:
        return Declared(speed=1)

    def units(self, index: int, item: Any) -> Iterator[Unit]:
        yield Unit(Place(index), None, 0, b"", group=None, limits=self._limits)

    def draft(self, units: Sequence[Unit], rung: AttemptLimits, run: str) -> Draft:
        shares = " ".join(":".join(map(str, (request.key, *request.limits))) for request in self.requests)
        remark = {"name": f"{len(self.requests)} calls", "shares": shares}
        return Draft(lambda uploaded: self._order(rung, uploaded), self.requests[0].draft.files, remark)

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[None]:
        return [None]

    def value(self, outcomes: Sequence[Any]) -> None:
        return None


class _Over(Exception):
    """Ends the map of a task that nobody waits for, or that was lost while its client was away."""


class SharedTask(Driver):
    """Give it None as its one item, and read it to its end. It raises nothing: `on_end` finds `parts` or `failure`."""

    def __init__(
        self,
        session: Session,
        requests: Sequence[Request],
        on_accepted: Callable[[bytes], None],
        on_end: Callable[[], None],
        earlier: str | None = None,
    ) -> None:
        """`earlier` is the id of an interrupted map to take up, which the caller has claimed."""
        budget = sum(request.quote.maximum for request in requests) or None
        source = requests[0].quote.source if requests else None
        settings = Settings(total=1, is_single=True, budget=budget, source=source)
        super().__init__(session, _SharedWork(requests, is_fresh=any(one.is_fresh for one in requests)), settings, None)
        self._on_accepted, self._on_end, self._earlier = on_accepted, on_end, earlier
        self._claims += [earlier] if earlier else []
        self._post: Callable[[Any], None] | None = None
        self._last_task: bytes | None = None
        self._call_keys = [request.key for request in requests]
        self._takes_up_open = False
        self.is_unwanted = False
        self.has_noted_return = False
        """Whether the journal says that all its calls have their results."""
        self.parts: Sequence[Part] = ()
        """One for each call, unless no task has ended."""
        self.failure: Exception | None = None
        """Set if a task may still be paid, or was cancelled by its id, so that its calls must not be sent again."""

    def steps(self, post: Callable[[Any], None]) -> MapFlow[None]:
        self._post = post
        if not self.is_unwanted:
            yield from super().steps(post)

    def cancel(self) -> Flow[None]:
        """Stop it from outside, when the last of its calls has left."""
        self.is_unwanted = True
        self._session.stopping_maps += self._call_keys
        try:
            yield from super().stop()
        finally:
            if self._post is not None:
                self._post(_Over())
            self.release()  # at once, so that calls which are made again find a result that came too early to cancel
            for key in self._call_keys:
                self._session.stopping_maps.remove(key)

    def begin_stop(self, cause: BaseException | None) -> Flow[Flow[None] | None]:
        if isinstance(cause, DiskFull):  # its task may be paid, and the calls must not go on to tasks of their own
            self.failure = cause
        return super().begin_stop(cause)

    def stop(self) -> Flow[None]:
        if self._attempts is not None and (self.is_unwanted or self.failure):
            self._attempts.is_stopped = True
        else:
            yield from super().stop()

    def forget(self) -> Flow[None]:
        if self._last_task is not None and not (self.failure or self.is_unwanted):
            fields = {**self._closing, **({"is_taken_up": True} if self._takes_up_open else {})}
            yield WriteJournal(self._last_task, (yield ReadJournal())[self._last_task]["stage"], fields)
            self.has_noted_return = self._earlier is None

    def release(self) -> None:
        """This is the last step of every map, so the journal is complete before any caller can close its client."""
        super().release()
        self._on_end()

    def _recall(self, _key: str, _first: Unit, /) -> Flow[Interrupted]:
        if self._earlier is not None:
            entries = dict(all_with((yield ReadJournal()), "map", self._earlier))
            self._last_task, self._takes_up_open = next(reversed(entries), None), not is_closed(entries.items())
            return recall(self._earlier, entries)
        self._claims.append((yield Entropy(8)).hex())
        self._session.open_runs.add(self._claims[0])
        return Interrupted(self._claims[0], (), {}, 0, 0)

    def _start(self, attempts: Attempts, attempt: Any) -> MapFlow[None]:
        if self.is_unwanted or (self._earlier is not None and attempt.recalled is None):
            raise _Over
        yield from super()._start(attempts, attempt)

    def _run(self, schedule: Schedule, attempts: Attempts, began_ms: int) -> MapFlow[None]:
        try:
            yield from super()._run(schedule, attempts, began_ms)
        except _Over:
            return
        except Exception as error:  # such as a lost network: the task goes on, and equal calls get its results
            self.failure = error if attempts.signed or self._earlier else None

    def _note(self, schedule: Schedule, attempts: Attempts, report: Any, now_ms: int) -> MapFlow[None]:
        yield from super()._note(schedule, attempts, report, now_ms)
        match report:
            case Accepted(attempt):
                self._on_accepted(attempts.signed[attempt])
            case Ended(attempt, _, ending, Ticket() as ticket, delivery):
                self._last_task = ticket.task
                self.parts = _parts(ticket, delivery, schedule.spending.cost, schedule.spending.committed)
                if isinstance(ending.failure, NoResult | ResultExpired) and ending.most and not ending.is_lost:
                    self.failure = ending.failure
                elif self._earlier is None and attempt.is_wanted and _was_cancelled(delivery, ending.failure):
                    self.failure = Refused(f"the shared task 0x{ticket.task.hex()} was cancelled", field="task")


def _was_cancelled(delivery: Delivery | None, failure: Exception | None) -> bool:
    if delivery is not None:
        return delivery.code is ResultCode.CANCELLED
    return isinstance(failure, NoResult) and failure.reason == "CANCELLED"


def _parts(ticket: Ticket, delivery: Delivery | None, cost: int, most: int) -> list[Part]:
    """Each call pays for its own fuel. What else the task has cost is divided by what each has reserved beyond that.

    Servers let no later call make a task slow. So the first pays for that, as it would alone.
    """
    offer, limits = ticket.offer, [own for _, own in listed_shares(ticket.fields["shares"])]
    shares = shares_in(delivery.output)[: len(limits)] if delivery is not None else ()
    is_slow = delivery is not None and delivery.was_slow
    copies = min(offer.runs, 1 + len(delivery.confirmed_by)) if delivery is not None else 1
    fuel = [min(share.fuel, own.fuel) + SHARE_FUEL for share, own in zip(shares, limits, strict=False)]
    fuel += [0] * (len(limits) - len(shares))
    spare = [offer.runs * (own.fuel + SHARE_FUEL) - copies * used + 1 for own, used in zip(limits, fuel, strict=True)]
    for_fuel = min(cost, copies * offer.cost(sum(fuel)))
    for_time = spare
    if is_slow:
        # Its cost is only a bound until auditors have judged, and the first call's time is worth its limit at most.
        for_time = [1] + [0] * (len(limits) - 1)
        cost = max(for_fuel, min(cost, offer.runs * offer.cost(limits[0].fuel)))
    amounts = _divided(for_fuel, fuel), _divided(cost - for_fuel, for_time), _divided(max(0, most - cost), spare)
    parts = [Part(own + rest, own + rest + unsure) for own, rest, unsure in zip(*amounts, strict=True)]
    if delivery is None:
        return parts
    offers = [
        structs.replace(offer, fuel_limit=fuel, memory_pages=pages, output_octets=size) for fuel, pages, size in limits
    ]
    if is_slow and delivery.code is ResultCode.SLOW and offer.run_ms < LONG_MS:  # it has had its own limit
        stopped = replace(delivery, cost=Wei(parts[0].cost))
        parts[0] = parts[0]._replace(ticket=replace(ticket, offer=offers[0]), delivery=stopped)
    logs: Sequence[RunLog] = ()
    with suppress(WireError):
        logs = decode((delivery.log or RunLog()).stderr, tuple[RunLog, ...])
    for place, (share, own_offer) in enumerate(zip(shares, offers, strict=False)):
        own_delivery = replace(
            delivery,
            code=ResultCode(share.code),
            output=share.output,
            fuel_used=share.fuel,
            cost=Wei(parts[place].cost),
            log=logs[place] if place < len(logs) else None,
            share=Share(index_of(delivery.output), share.salt),
        )
        parts[place] = parts[place]._replace(ticket=replace(ticket, offer=own_offer), delivery=own_delivery)
    return parts


def _divided(wei: int, weights: Sequence[int]) -> list[int]:
    """The parts add up exactly."""
    marks = (wei * reached // max(1, sum(weights)) for reached in accumulate(weights, initial=0))
    return [end - start for start, end in pairwise(marks)]
