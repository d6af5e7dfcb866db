"""A map of a Python function: one call for each item."""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Any, NamedTuple

from edgora.client.account.session import Session
from edgora.client.functions.calls import Batch, Function, Outcome, size_of
from edgora.client.maps.schedule import Attempt, Ending
from edgora.client.maps.sizing import Declared, Place, Sizer, Unit, needs_of_one, with_timing
from edgora.client.maps.work import Draft, Form, ProgramWork, TaskFailed
from edgora.client.network.steps import Flow, ReadJournal, WriteJournal
from edgora.client.programs.earlier_packs import fuel_to_repeat, pack_name
from edgora.client.programs.environments import Wanted
from edgora.client.programs.history import earlier_packs, needs_fields
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.programs.plans import plan_within
from edgora.client.programs.program import Program
from edgora.client.programs.results import ProgramFailed, result_of
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.losses import may_repeat
from edgora.client.tasks.ticket import Ticket
from edgora.wire.errors import Refused
from edgora.wire.tasks.environments import FUEL_PER_MS

__all__ = ["Call", "CallWork", "FunctionWork", "remember_time"]

_UNSEEN_FUEL = 20 * FUEL_PER_MS
"""The part of a native task's time that its own clock does not show: its server prepares it, and it ends."""


class Call(NamedTuple):
    function: Function
    arguments: bytes
    """As that function has encoded them."""
    steady_arguments: bytes | None = None
    """The same without what differs from run to run and has no bearing on the call's time."""


def _plan_key(function: Function, arguments: bytes | None) -> tuple[Wanted, str] | None:
    """A native function has a plan of its own, because that has what the journal knows of its time."""
    wanted = function.wanted(arguments)
    return wanted and (wanted, function.code)


def remember_time(attempt: Attempt, ticket: Ticket, ending: Ending) -> Flow[Ending]:
    """Note in the journal what one call of a native task has needed, and return the ending with its timing."""
    if not ending.outcomes or ending.needs is None:
        return ending
    needs = with_timing(ending.needs, len(ending.outcomes), ending.outcomes[0].further_ns)
    one = needs_of_one(len(ending.outcomes), needs)
    most = ticket.offer.fuel_limit // 2  # twice this is signed next, which no server's word may raise
    one = one._replace(fuel=min(one.fuel, most), further_fuel=min(one.further_fuel, most))
    cut_off = needs.fuel * ending.outcomes[0].cut_off_ns // (10**6 * max(1, needs.run_ms))
    again = fuel_to_repeat(needs.fuel - cut_off, ticket.offer.fuel_limit, was_repeat=attempt.span.is_earlier)
    name = pack_name(attempt.start, [unit.likeness for unit in attempt.units[: len(ending.outcomes)]])
    yield WriteJournal(ticket.task, "delivered", {**needs_fields(one, ended=True), "repeat": [name, again]})
    return ending._replace(needs=needs)


class CallWork:
    """Its items are `Call`s of any functions. `limits` are keywords of `Program`."""

    form: Form = "function"
    reads_files = False
    name = fingerprint = "calls"
    budget: int | None = None
    """What all calls may cost. If that is little, calls that only prefer an environment stay in the sandbox."""
    is_channel = is_audited = False
    """A native channel can have neither audits nor spot checks, so these keep such calls in the sandbox too."""

    def __init__(self, limits: Mapping[str, Any]) -> None:
        self._limits = limits
        self._plans: dict[Hashable, tuple[ProgramWork, Program]] = {}
        """For the sandbox, and for each native function with the packages that it asks of an environment."""
        self.may_repeat = may_repeat(limits.get("deadline"))

    def open(self, session: Session, first: Any, /) -> Flow[None]:
        self._session = session
        if first.function.wanted(first.arguments) is None:  # a missing environment fails only the calls that need it
            yield from self._plan_for(first.function, [])

    def new_sizer(self) -> Sizer:
        """Only for units that have failed before they were sent."""
        return Declared(speed=1)

    def planned_for(self, unit: Unit) -> ProgramWork:
        return self._plans[_plan_key(*unit.payload[:2])][0]

    def top_for(self, unit: Unit, /) -> AttemptLimits:
        return self.planned_for(unit).top_for(unit)

    def _plan_for(self, function: Function, items: Sequence[bytes]) -> Flow[None]:
        work, program = ProgramWork(), function.batch(items, **self._limits).program
        needs_checks = self.is_channel and (self.is_audited or self._session.spot_checks)
        work.plan = yield from plan_within(self._session, program, 0 if needs_checks else self.budget)
        work.stops_in_time = not (program.verify or work.plan.may_be_verified)  # these have no real clock
        if work.plan.environment and not self.is_channel:
            work.earlier = earlier_packs((yield ReadJournal()), program.lineage)
        self._plans[_plan_key(function, items[0] if items else None)] = work, program

    def _planned(self, unit: Unit) -> Flow[Unit]:
        function, arguments, _ = unit.payload
        try:
            if _plan_key(function, arguments) not in self._plans:
                yield from self._plan_for(function, [arguments] if function.wanted(arguments) else [])
        except Refused as error:
            return Unit(unit.place, error, 0, bytes(32), group=None)
        return self._unit(unit.place.item, unit.payload)

    def _unit(self, index: int, call: Call) -> Unit:
        function, arguments, steady = call
        wanted, digest = _plan_key(function, arguments), sha256(arguments).digest()
        kind = function.name if wanted is None else f"{function.name} {hash(wanted)}"
        new_sizer = self._plans[wanted][0].new_sizer if wanted in self._plans else None
        unit = Unit(Place(index), call, size_of(arguments), digest, (function, wanted), kind, None, new_sizer)
        if wanted is not None and not self.is_channel:
            setting = f"{function.fingerprint} {self._limits.get('cores') or 1}".encode()
            unit = unit._replace(likeness=sha256(setting + (steady or digest)).digest())
        return unit if new_sizer else unit._replace(planning=self._planned(unit))

    def units(self, index: int, item: Any) -> Iterator[Unit]:
        yield self._unit(index, item)

    def draft(self, units: Sequence[Unit], rung: AttemptLimits, run: str) -> Draft:
        function, work = units[0].payload.function, self.planned_for(units[0])
        time_fuel = rung.fuel // (self._limits.get("cores") or 1)
        native_fuel = max(time_fuel // 4, time_fuel * 3 // 4 - _UNSEEN_FUEL)
        program = function.batch(
            [unit.payload.arguments for unit in units],
            stop_after_fuel=native_fuel if work.plan.environment else rung.fuel // 2,
            stop_after_bytes=rung.output_bytes // 2,
            **self._limits,
        ).program
        remark = {"run": run, "name": function.name} | ({"module": program.lineage} if work.plan.environment else {})
        return Draft(lambda uploaded: work.order(program, rung, uploaded), program.files, remark)

    def resident(self, unit: Unit) -> Batch:
        """Return the program that answers a channel's calls, if they need no more classes and packages than this one."""
        function: Function = unit.payload.function
        return function.batch([unit.payload.arguments], is_resident=True, **self._limits)

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[Outcome]:
        function: Function = units[0].payload.function
        work, program = self._plans[_plan_key(*units[0].payload[:2])]
        work.checked(program, ticket, delivery)
        batch = function.batch([unit.payload.arguments for unit in units])
        try:
            return batch.outcomes(result_of(ticket, delivery))
        except ProgramFailed as failed:
            raise TaskFailed(failed) from None

    def value(self, outcomes: Sequence[Outcome | Exception]) -> Any:
        (outcome,) = outcomes
        if isinstance(outcome, Exception):
            raise outcome
        return outcome.unwrap()


class FunctionWork(CallWork):
    """Its items are tuples of arguments, or what `read` has made of them."""

    def __init__(self, function: Function, limits: Mapping[str, Any]) -> None:
        super().__init__(limits)
        function.batch([], **limits)  # raises Refused for a wrong limit
        self._function = function
        self.is_generator = function.is_generator
        self.name, self.fingerprint = function.name, f"{function.fingerprint} {limits.get('verify', False)}"

    def open(self, session: Session, _first: Any, /) -> Flow[None]:
        self._session = session
        yield from self._plan_for(self._function, [])

    def read(self, args: tuple[Any, ...], kwargs: Mapping[str, Any] | None = None) -> Call | Exception:
        """Return an item with the arguments as they are now. If they cannot be sent, `units` raises why."""
        try:
            return Call(*self._function.route(args, kwargs))
        except Exception as error:
            return error

    def units(self, index: int, item: Any, kwargs: Mapping[str, Any] | None = None) -> Iterator[Unit]:
        call = self.read(item, kwargs) if type(item) is tuple else item
        if isinstance(call, Exception):
            raise call
        return super().units(index, call)
