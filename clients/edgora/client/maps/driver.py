"""Runs a map: feeds its schedule, starts the flows that the schedule asks for, and joins the results of each item.

`Driver.steps` is a flow with steps of its own. `blocking` and `asynchronous` perform them, and decide nothing.
"""

from collections import deque
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from edgora.client.account.budget import NamedBill
from edgora.client.account.sellers import advertisers
from edgora.client.account.session import Session, get_listing, require_quorum
from edgora.client.amounts import format_money
from edgora.client.deadlines import Deadline
from edgora.client.files.transfer import in_thread
from edgora.client.keys.trust import hex0x
from edgora.client.maps.attempts import Accepted, Attempts, Checked, Ended, ShortOfMoney, Withdrawn
from edgora.client.maps.progress import Bar, MapProgress
from edgora.client.maps.proof import ProofWriter
from edgora.client.maps.resuming import Interrupted, ResultFolder, claim_interrupted, units_field, with_outgrown
from edgora.client.maps.schedule import Attempt, Schedule
from edgora.client.maps.sizing import Place, Unit
from edgora.client.maps.stopping import until_first_wait
from edgora.client.maps.work import Computation
from edgora.client.network.outages import through_outages
from edgora.client.network.steps import Entropy, Flow, Now, Pause, ReadJournal, Tell, WriteJournal, flow_of
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.raising import add_note
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.records import RELEASE, RETURNED
from edgora.client.tasks.releases import refuse_second_payment
from edgora.client.tasks.stored.database import DiskFull
from edgora.client.tasks.ticket import Ticket
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.units import ceil_div

SLICE_MS = 50
"""How long items are read, or results handed over, before the tasks are looked after again."""
_LEAST_WINDOW, _MOST_WINDOW = 4, 32
"""A round of allocation takes no more of one user's tasks."""
_LOSERS_MS = 2_000
"""How long a finished map waits to learn what its cancelled tasks cost."""
_SHOWN_MS = 1_000
_REMEMBERED_TASKS = 1_024
"""More than a map runs ahead of the results that it has handed over."""


class Pulled(NamedTuple):
    items: Sequence[Any]
    is_end: bool = False
    error: Exception | None = None
    """What the iterable raised, which ends it."""
    is_dry: bool = False
    """Whether it has no more for now. The shell then posts None when it has."""


class Pull(NamedTuple):
    """Read up to `most` items, for about `SLICE_MS` at most. Answer: Pulled."""

    most: int


class Perform(NamedTuple):
    """Run a flow. Answer: its result."""

    flow: Flow[Any]


class Spawn(NamedTuple):
    """Run a flow beside the others, and post its result or its exception."""

    flow: Flow[Any]


class Wait(NamedTuple):
    """Wait until something is posted. Answer: the monotonic time in ms, and all that was posted."""

    ms: int


class Emit(NamedTuple):
    """Hand over pairs of index and value, until they end, something is posted, or `SLICE_MS` have passed."""

    pairs: Iterator[tuple[int, Any]]


type MapFlow[T] = Generator[Pull | Perform | Spawn | Wait | Emit, Any, T]


class Shared(NamedTuple):
    """An attempt has run in a shared task. The ticket's offer has the attempt's own limits."""

    attempt: Attempt
    ticket: Ticket
    delivery: Delivery
    most: int


class Alone(NamedTuple):
    """An attempt is to be a task of its own. It may have paid its part of a shared one that failed as a whole."""

    attempt: Attempt
    task: bytes | None = None
    cost: int = 0
    most: int = 0


class Sharing(Protocol):
    """The way of a map of one item into a task with other calls (`client.sharing`)."""

    def take(self, attempts: Attempts, attempt: Attempt, *, may_sign: bool) -> Flow[bool]:
        """Return whether it takes the attempt, for which it then posts `Shared`, `Alone` or an exception.

        Without `may_sign`, the attempt can only take up its place in an interrupted task.
        """

    def pass_turn(self) -> None:
        """Note that no task of this map is being submitted."""

    def leave(self) -> Flow[None]: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    ordered: bool = True
    return_exceptions: bool = False
    budget: int | None = None
    total: int | None = None
    """The number of items, if it is known."""
    shows_bar: bool = False
    on_progress: Callable[[MapProgress], None] | None = None
    proof: Path | None = None
    name_of: Callable[[int], str] | None = None
    """For the proof: where the result of an item is saved."""
    resumes: bool = True
    patience_ms: int | None = None
    detach: bool = False
    """Whether tasks go on when the map is interrupted."""
    remark: Mapping[str, str] = field(default_factory=dict)
    tells_all: bool = False
    value: Callable[[Sequence[Any]], Any] | None = None
    """In place of the work's own."""
    source: int | None = None
    """The server to upload to, as long as it answers."""
    is_single: bool = False
    """Whether one task does all. It holds up no others, so it gets no copy, and the budget is what it may really need."""


class Driver:
    def __init__(self, session: Session, work: Computation, settings: Settings, journal: Path | None) -> None:
        self._session, self._work, self._settings, self._journal = session, work, settings, journal
        self.progress = MapProgress(total=settings.total)
        self._items = deque[Any]()
        """Read, and not yet made into units."""
        self._units: Iterator[Unit] = iter(())
        """The rest of the latest item, unless `_has_whole_items`."""
        self._has_whole_items = True
        self._count = 0
        self._last = Pulled(())
        self._parts: dict[int, dict[int, Any]] = {}
        self._done = self._done_before = 0.0
        self._cancelling = 0
        self._delivered = deque[tuple[int, int, bytes]](maxlen=_REMEMBERED_TASKS)
        """The first item, the last item and the id of the latest tasks with results."""
        self._raised: int | None = None
        """The item whose exception has ended the map."""
        self._bar: Bar | None = None
        self._proof: ProofWriter | None = None
        self._schedule: Schedule | None = None
        self._attempts: Attempts | None = None
        self._claims: list[str] = []
        self.sharing: Sharing | None = None
        self._shared_tasks: list[bytes] = []
        self._bill: NamedBill | None = None
        self.deadline: Deadline | None = None
        """When the client that performs the steps raises TimeoutError."""
        self._key = ""
        """What equal maps have in common."""

    @property
    def is_single(self) -> bool:
        return self._settings.is_single

    @property
    def is_fresh(self) -> bool:
        """Whether a result that it has returned must never be taken up. Under a named bill, only the same request can."""
        return self._work.is_fresh and self._bill is None

    def steps(self, post: Callable[[Any], None]) -> MapFlow[None]:
        """`post` may be called from any flow."""
        began_ms = yield Perform(flow_of(Now()))
        settings, work = self._settings, self._work
        if settings.proof is not None:
            self._proof = ProofWriter(settings.proof, work.form, work.name, settings.name_of)
        while not self._items and not self._last.is_end:
            yield from self._pull(1)
            if self._last.is_dry and not self._items:
                _, posted = yield Wait(_SHOWN_MS)
                for error in filter(None, posted):  # nothing runs yet, so only the caller can have posted
                    raise error
        if self._items:
            self._bar = Bar(work.name) if settings.shows_bar else None
            self._show(0)
            yield Perform(work.open(self._session, self._items[0]))
            first = yield from self._next_unit()
            assert first is not None
            yield from self._drive(first, post, began_ms)
        if self._last.error is not None:
            raise self._last.error

    def patiently[T](self, flow: Flow[T]) -> Flow[T]:
        """Return a flow of this map that waits while the client is offline, until the map is stopped."""
        return through_outages(self._session, flow, self._settings.patience_ms, self._is_running)

    def _is_running(self) -> bool:
        return self._attempts is None or not self._attempts.is_stopped

    def begin_stop(self, cause: BaseException | None) -> Flow[Flow[None] | None]:
        """Do the part of `stop` that needs no network, and return the rest, if any, for the background.

        After an error, `release` follows both parts. If that is a full disk, the tasks go on for an equal map.
        """
        releases = not isinstance(cause, GeneratorExit | None)
        if isinstance(cause, DiskFull) and self._settings.resumes:  # what they have computed would be paid for nothing
            self._settings = replace(self._settings, detach=True)

        def whole() -> Flow[None]:
            self._session.stopping_maps.append(self._key)
            try:
                yield from through_outages(self._session, self.stop())
            finally:
                if releases:
                    self.release()
                self._session.stopping_maps.remove(self._key)

        return until_first_wait(whole())

    def stop(self) -> Flow[None]:
        """Cancel what still runs, and finish the proof if every result was handed over. This ends every map."""
        if (attempts := self._attempts) is not None:
            attempts.is_stopped = True
        if self.sharing is not None:
            yield from self.sharing.leave()
        if self._bar is not None:
            self._bar.close()
        if self._proof is not None:
            is_whole = self._schedule is not None and self._schedule.is_done and self._last.error is None
            yield from in_thread(partial(self._proof.finish, self._count) if is_whole else self._proof.discard)
        for first, last, task in self._delivered if self._raised is not None else ():
            if self._raised in range(first, last + 1):  # going on must try it again, and not replay its exception
                yield WriteJournal(task, "delivered", {"units": units_field(0, ())})
        if attempts is None or self._settings.detach or self._session.is_detached:
            return
        if tasks := list(attempts.signed.values()):
            yield from self._abandon(attempts, tasks)

    def release(self) -> None:
        """Let an equal map go on from here."""
        while self._claims:
            self._session.open_runs.discard(self._claims.pop())

    def forget(self) -> Flow[None]:
        """Record that the map is over, so that an equal one starts anew."""
        if self._attempts is None:
            return
        if self._delivered:
            yield WriteJournal(self._delivered[-1][-1], "delivered", self._closing)
        if self._attempts.results is not None:
            yield from in_thread(self._attempts.results.remove)

    @property
    def _closing(self) -> Mapping[str, bool]:
        """The fields that mark the map's end on one of its tasks."""
        return {"closed": True, **(RETURNED if self.is_fresh else {})}

    def _abandon(self, attempts: Attempts, tasks: Sequence[bytes]) -> Flow[bool]:
        """Return whether none of the tasks runs on."""
        yield Tell("cancelling", f"stopping {_named(tasks)}")
        if running := (yield from attempts.abandon(tasks)):
            yield Tell("interrupted", f"{_named(tasks[-running:])} could not be cancelled; run the same again to go on")
        return not running

    def _drive(self, first: Unit, post: Callable[[Any], None], began_ms: int) -> MapFlow[None]:
        schedule, attempts = self._schedule, self._attempts = yield Perform(self._begin(first, post))
        schedule.add(first)
        yield from self._run(schedule, attempts, began_ms)

    def _recall(self, key: str, _first: Unit, /) -> Flow[Interrupted]:
        """Claim the interrupted map that has this key, or a new one."""
        session = self._session
        trust, _ = session.known()
        earlier = Interrupted((yield Entropy(8)).hex(), (), {}, 0, 0)
        if self._settings.resumes:
            entries = yield ReadJournal()
            found = claim_interrupted(entries, key, hex0x(trust.id), session.open_runs, is_fresh=self.is_fresh)
            earlier = next(found, earlier)
        session.open_runs.take(earlier.id)  # if it is the new one
        self._claims.append(earlier.id)
        earlier = with_outgrown(earlier)
        return earlier if self.is_single else earlier.without_old_costs()

    def _begin(self, first: Unit, post: Callable[[Any], None]) -> Flow[tuple[Schedule, Attempts]]:
        session, work = self._session, self._work
        platform = session.listing or (yield from get_listing(session))
        if session.budget is not None:  # not earlier: a shared task is made by one of its calls, and runs on no bill
            self._bill = session.budget.named_bill()
        name = work.fingerprint.encode() + first.digest if self._bill is None else f"bill {self._bill.name}".encode()
        key = sha256(name).hexdigest()[:32]
        while key in session.stopping_maps:  # it may leave a paid result for this one
            if session.link.is_offline:  # a request makes this map's own patience count
                yield from require_quorum(session)
            yield Pause(SLICE_MS)
        self._key = key
        earlier = yield from self._recall(key, first)
        if self._bill is not None:
            self._bill.costs |= {task: int(one["cost"]) for task, one in earlier.entries.items() if "cost" in one}
        settings = self._settings
        if settings.resumes and self._bill is None and not earlier.entries:  # a bill has the same key in each release
            yield from refuse_second_payment(
                session, work.name, key, may_share=self.sharing is not None, is_fresh=self.is_fresh
            )
        if tasks := [recalled.task for recalled in earlier.recalled]:
            yield Tell("resumed", f"going on with {_named(tasks)} of an interrupted run; nothing is paid twice")
        if self._proof is not None:
            self._proof.begin(session.known()[0])
        # Twice what the servers compute at once, so that none waits for the client between two tasks.
        sellers = [seller for seller in advertisers(platform.servers) if seller.server.live]
        seats = sum(ceil_div(seller.terms.cores, WHOLE_CORE) or seller.advert.slots for seller in sellers)
        schedule = Schedule(
            work.new_sizer,
            window=min(max(2 * seats, _LEAST_WINDOW), _MOST_WINDOW),
            ordered=settings.ordered,
            budget=settings.budget,
            repeats=work.may_repeat,
            copies=not settings.is_single,
            recalled=earlier.recalled,
            cost=earlier.cost,
            committed=earlier.most,
        )
        attempts = Attempts(
            session=session,
            work=work,
            map_id=earlier.id,
            remark={**settings.remark, **RELEASE, "map": earlier.id, "map_key": key},
            patience_ms=settings.patience_ms,
            budget=settings.budget,
            results=ResultFolder(self._journal, earlier.id) if self._journal and settings.resumes else None,
            earlier=earlier.entries,
            report=post,
            tells_all=settings.tells_all,
            is_single=settings.is_single,
            is_fresh=self.is_fresh,
            source=settings.source,
            is_last=schedule.is_last,
        )
        return schedule, attempts

    def _run(self, schedule: Schedule, attempts: Attempts, began_ms: int) -> MapFlow[None]:
        now_ms, done_ms = began_ms, None
        while True:
            wants_more = yield from self._feed(schedule)
            for verb, attempt in schedule.actions(now_ms):
                if verb == "start":
                    yield from self._start(attempts, attempt)
                elif verb == "check":
                    yield Spawn(attempts.check(attempt, attempts.signed[attempt]))
                else:
                    self._cancelling += 1
                    yield Spawn(attempts.withdraw(attempt))
            wait_ms = schedule.wait_ms(now_ms)
            if schedule.has_result:
                yield from self._hand_over(schedule)
                wait_ms = 0
            elif schedule.error is not None:
                yield from self._run_dry(schedule.error)
                return
            elif schedule.is_done:
                done_ms = done_ms or now_ms
                if not self._cancelling and (not schedule.live or now_ms - done_ms >= _LOSERS_MS):
                    self._show(now_ms - began_ms)
                    return
            now_ms, posted = yield Wait(0 if wants_more else min(_SHOWN_MS, _SHOWN_MS if wait_ms is None else wait_ms))
            for report in posted:
                yield from self._note(schedule, attempts, report, now_ms)
            self._show(now_ms - began_ms)

    def _start(self, attempts: Attempts, attempt: Attempt) -> MapFlow[None]:
        may_sign = self._bill is None or self._bill.may_sign
        if self.sharing is None or not (yield Perform(self.sharing.take(attempts, attempt, may_sign=may_sign))):
            yield Spawn(attempts.perform(attempt))
        elif self._bill is not None:
            self._bill.is_sharing = True

    # ---- items in

    def _pull(self, most: int) -> MapFlow[None]:
        self._last = yield Pull(most)
        self._items += self._last.items

    def _feed(self, schedule: Schedule) -> MapFlow[bool]:
        """Add units. Return whether more are wanted and could be had at once."""
        wanted = schedule.wants()
        if wanted > len(self._items) and not self._last.is_end:
            yield from self._pull(wanted - len(self._items))
        began_ms = yield Perform(flow_of(Now()))
        while wanted > 0 and (unit := (yield from self._next_unit())) is not None:
            schedule.add(unit)
            wanted = schedule.wants() if unit.size > 4096 else wanted - 1
            if self._work.reads_files and (yield Perform(flow_of(Now()))) - began_ms > SLICE_MS:
                break
        if self._last.is_end and not self._items and self._has_whole_items:
            schedule.end()
        return bool(schedule.wants() and (self._items or not self._has_whole_items or not self._last.is_dry))

    def _next_unit(self) -> MapFlow[Unit | None]:
        if self._has_whole_items and not self._items:
            return None
        unit: Unit = (yield Perform(in_thread(self._make_unit))) if self._work.reads_files else self._make_unit()
        if unit.planning is not None:
            unit = yield Perform(unit.planning)
        return unit

    def _make_unit(self) -> Unit:
        if not self._has_whole_items:
            unit = next(self._units)
        else:
            index, self._count = self._count, self._count + 1
            try:
                self._units = self._work.units(index, self._items.popleft())
                unit = next(self._units)
            except Exception as error:  # it is raised when the item's turn has come
                unit = Unit(Place(index), error, 0, bytes(32), group=None)
        self._has_whole_items = unit.place.part + 1 == unit.place.parts
        if self._has_whole_items:
            self._units = iter(())  # it holds the decoded picture
        return unit

    # ---- reports

    def _note(self, schedule: Schedule, attempts: Attempts, report: Any, now_ms: int) -> MapFlow[None]:
        if self.sharing is not None and isinstance(report, Accepted | ShortOfMoney | Ended):
            self.sharing.pass_turn()
        match report:
            case Alone(attempt, task, cost, most):
                self._note_share(task, cost)
                schedule.wasted_on(attempt, cost, most)
                yield Spawn(attempts.perform(attempt))
            case Shared(attempt, ticket, delivery, _):
                self._note_share(ticket.task, delivery.cost)
                schedule.accepted(attempt, now_ms, 0, AttemptLimits.of(ticket.offer))
                ended = Ended(attempt, now_ms, attempts.ending_of_share(*report))  # its task has its own entry
                yield Perform(self._record(ended, schedule.ended(attempt, now_ms, ended.ending)))
            case Tell():
                yield Perform(flow_of(report))
            case Accepted():
                schedule.accepted(*report)
            case ShortOfMoney():
                attempts.signed.pop(report.attempt, None)
                schedule.short_of_money(*report)
            case Checked(attempt, seen):
                was_given_up = attempt.is_given_up
                if schedule.seen(attempt, now_ms, seen) and seen is not None:
                    sentence = f"server {seen.server} is slow; its task is started elsewhere too"
                    yield Perform(flow_of(Tell("repeated", sentence)))
                elif attempt.is_given_up and not was_given_up and seen is not None:
                    sentence = f"{seen.cause}; the task is cancelled, to be run elsewhere"
                    yield Perform(flow_of(Tell("stranded", sentence)))
            case Ended():
                attempts.signed.pop(report.attempt, None)
                count = schedule.ended(report.attempt, report.now_ms, report.ending)
                yield Perform(self._record(report, count))
            case Withdrawn():
                self._cancelling -= 1
            case BaseException():
                raise report

    def _note_share(self, task: bytes | None, cost: int) -> None:
        if self._bill is not None:
            self._bill.is_sharing = False
        if task is not None:
            self._shared_tasks.append(task)
            if self._session.budget is not None:
                self._session.budget.bill_share(task, cost)

    def _record(self, ended: Ended, count: int) -> Flow[None]:
        attempt, _, ending, ticket, delivery = ended
        units = attempt.units[:count]
        done = sum(1 / unit.place.parts for unit in units)
        self._done += done
        self._done_before += 0 if attempt.recalled is None else done
        if ending.is_lost and ending.failure is not None and attempt.recalled is None and attempt.is_wanted:
            loss = f"{ending.failure}; that costs {format_money(ending.cost) if ending.cost else 'nothing'}"
            if not self.is_single:
                yield Tell("lost", loss)
            elif not count:
                yield Tell("repeated", f"{loss}, and it starts again")
        if ticket is not None:
            if self._bill is not None and attempt.recalled is not None:  # the budget has no hold for it
                self._bill.costs[ticket.task] = ending.cost
            finished = units_field(attempt.start, units if delivery is not None else ())
            fields = {"units": finished, "cost": str(ending.cost), "most": str(ending.most)}
            if attempt.is_outgrown or "raised" in ticket.fields:
                fields["raised"] = units_field(attempt.start, attempt.units) if attempt.is_outgrown else ""
            yield WriteJournal(ticket.task, "accepted" if delivery is None else "delivered", fields)
            if delivery is not None and units:
                self._delivered.append((units[0].place.item, units[-1].place.item, ticket.task))
        if self._proof is not None and units:
            if ticket is None or delivery is None or delivery.has_differed:
                self._proof.failed.update(unit.place.item for unit in units)
            else:
                yield from in_thread(partial(self._proof.add, units, ticket, delivery))

    def _show(self, elapsed_ms: int) -> None:
        total = self._count if self._last.is_end and not self._items else self._settings.total
        done, computed = round(self._done, 6), self._done - self._done_before
        schedule = self._schedule
        self.progress = MapProgress(
            done=done,
            total=total,
            seconds=elapsed_ms / 1000,
            seconds_left=max(0, total - done) * elapsed_ms / 1000 / computed if total and computed else None,
            cost=schedule.spending.cost if schedule else 0,
            tasks=schedule.tasks if schedule else 0,
            repeated=schedule.repeated if schedule else 0,
            wasted=schedule.wasted if schedule else 0,
        )
        for show in (self._bar, self._settings.on_progress):
            if show is not None:
                show(self.progress)

    # ---- results out

    def _hand_over(self, schedule: Schedule) -> MapFlow[None]:
        yield Emit(self._pairs(schedule))

    def _run_dry(self, error: Exception) -> MapFlow[None]:
        """End the map, whose next task the budget or the deposit does not cover."""
        raise error

    def _pairs(self, schedule: Schedule) -> Iterator[tuple[int, Any]]:
        while (taken := schedule.take()) is not None:
            (item, part, parts), outcome = taken
            outcomes = [outcome]
            if parts > 1:
                self._parts.setdefault(item, {})[part] = outcome
                if len(self._parts[item]) < parts:
                    continue
                outcomes = [outcome for _, outcome in sorted(self._parts.pop(item).items())]
            try:
                value = (self._settings.value or self._work.value)(outcomes)
            except Exception as error:
                if not self._settings.return_exceptions:
                    self._raised = item
                    if self._settings.total != 1:
                        add_note(error, f"in item {item:,} of the map")
                    raise
                value = error
            yield item, value


def _named(tasks: Sequence[bytes]) -> str:
    return f"task {hex0x(tasks[0])}" if len(tasks) == 1 else f"{len(tasks):,} tasks"
