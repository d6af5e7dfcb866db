"""A map of a Python function: one call for each item."""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import Any, NamedTuple

from edgora.client.account.session import Session
from edgora.client.functions.calls import (
    CALL_MARK,
    Batch,
    Function,
    Outcome,
    Seeds,
    runtime_for,
    size_of,
    without_seeds,
)
from edgora.client.functions.late_imports import note_not_repeated
from edgora.client.limits import CHOICES, Limits, refuse_unknown
from edgora.client.maps.sizing import Declared, Place, Sizer, Unit
from edgora.client.maps.work import Draft, Form, ProgramWork, TaskFailed, only
from edgora.client.network.steps import Flow, InThread
from edgora.client.programs.environments import Wanted
from edgora.client.programs.ladder import LONG_OUTPUT, NATIVE_MARGIN, AttemptLimits
from edgora.client.programs.plans import plan_within
from edgora.client.programs.program import Program, checked_acceptance
from edgora.client.programs.results import ProgramFailed, result_of
from edgora.client.raising import add_note
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.losses import may_repeat
from edgora.client.tasks.ticket import Ticket
from edgora.wire.errors import NoLiveRuntime, Refused


class Call(NamedTuple):
    function: Function
    arguments: bytes
    """As that function has encoded them."""


def _plan_key(function: Function, arguments: bytes | None) -> tuple[Wanted, str] | None:
    """A native function has a plan of its own, because that has what the journal knows of its time."""
    wanted = function.wanted(arguments)
    return wanted and (wanted, function.code)


class CallWork:
    """Its items are `Call`s of any functions. `limits` are keywords of `Program`."""

    form: Form = "function"
    reads_files = False
    name = fingerprint = "calls"
    budget: int | None = None
    """What all calls may cost. If that is little, calls that only prefer an environment stay in the sandbox."""
    is_channel = False

    def __init__(self, limits: Mapping[str, Any]) -> None:
        self._limits = limits
        self._plans: dict[Hashable, tuple[ProgramWork, Program]] = {}
        """For the sandbox, and for each native function with the packages that it asks of an environment."""
        self.is_fresh = limits.get("seed") is None
        self.may_repeat = may_repeat(limits.get("deadline"))

    def open(self, session: Session, first: Any, /) -> Flow[None]:
        self._session = session
        if first.function.wanted(first.arguments) is None:  # a missing environment fails only the calls that need it
            yield from self._plan_for(first.function, [])

    def new_sizer(self) -> Sizer:
        """Only for units that have failed before they were sent."""
        return Declared(speed=1)

    def planned_for(self, unit: Unit) -> ProgramWork:
        return self._plans[_plan_key(*unit.payload)][0]

    def top_for(self, unit: Unit, /) -> AttemptLimits:
        return self.planned_for(unit).top_for(unit)

    def _plan_for(self, function: Function, items: Sequence[bytes]) -> Flow[None]:
        work, program = ProgramWork(), function.batch(items, **self._limits).program
        work.plan = yield from plan_within(self._session, program, self.budget)
        self._plans[_plan_key(function, items[0] if items else None)] = work, program

    def _planned(self, unit: Unit) -> Flow[Unit]:
        function, arguments = unit.payload
        try:
            if _plan_key(function, arguments) not in self._plans:
                yield from self._plan_for(function, [arguments] if function.wanted(arguments) else [])
            return self._unit(unit.place.item, unit.payload)
        except Refused as error:
            return Unit(unit.place, error, 0, bytes(32), group=None)

    def _unit(self, index: int, call: Call) -> Unit:
        if call.function.successor is not None:
            call = call._replace(function=call.function.successor)
        function, arguments = call
        wanted, digest = _plan_key(function, arguments), sha256(without_seeds(arguments)).digest()
        kind = function.name if wanted is None else f"{function.name} {hash(wanted)}"
        new_sizer = self._plans[wanted][0].new_sizer if wanted in self._plans else None
        if new_sizer and type(arguments) is not bytes:  # it has large values, for which only this item may fail
            plan = self._plans[wanted][0].plan
            plan.placed(function.batch([arguments], **self._limits).program).require_room(plan.memory)
        unit = Unit(Place(index), call, size_of(arguments), digest, (function, wanted), kind, None, new_sizer)
        return unit if new_sizer else unit._replace(planning=self._planned(unit))

    def units(self, index: int, item: Any) -> Iterator[Unit]:
        yield self._unit(index, item)

    def draft(self, units: Sequence[Unit], rung: AttemptLimits, run: str) -> Draft:
        function, work = units[0].payload.function, self.planned_for(units[0])
        share = NATIVE_MARGIN * (self._limits.get("cores") or 1) if work.plan.environment else 2
        program = function.batch(
            [unit.payload.arguments for unit in units],
            stop_after_fuel=rung.fuel // share,
            stop_after_bytes=min(rung.output_bytes, LONG_OUTPUT) // 2,
            **self._limits,
        ).program
        remark = {"run": run, "name": function.name} | ({"module": program.lineage} if work.plan.environment else {})
        return Draft(lambda uploaded: work.order(program, rung, uploaded), program.files, remark)

    def resident(self, unit: Unit) -> Batch:
        """Return the program that answers a channel's calls, if they need no more classes and packages than this one."""
        function: Function = unit.payload.function
        return function.batch([unit.payload.arguments], is_resident=True, **self._limits)

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[Outcome]:
        work, program = self._plans[_plan_key(*units[0].payload)]
        try:
            work.checked(program, ticket, delivery)
            function: Function = units[0].payload.function
            if not (work.plan.environment or ticket.offer.runtime_kind.is_repeatable):  # an interrupted run's repeat
                function = function.natively(Wanted())
            batch = function.batch([unit.payload.arguments for unit in units], has_run=True)
            if not delivery.has_differed:
                return batch.outcomes(result_of(ticket, delivery))
        except (TaskFailed, ProgramFailed) as error:
            failed = error if isinstance(error, TaskFailed) else TaskFailed(error)
            marks = CALL_MARK.findall(delivery.log.stderr if delivery.log else b"")
            if marks and failed.met in {"fuel", None}:  # memory and output are used up by all calls together
                failed.culprit = min(int(marks[-1]), len(units) - 1)
            raise failed from None
        raise TaskFailed.for_good(batch.failures(result_of(ticket, delivery)))

    def native_repeats(self, units: Sequence[Unit], outcomes: Sequence[Outcome]) -> Flow[Sequence[Unit]]:
        """Return the units to run in place of these, if a library has imported what the sandbox lacks. Else nothing.

        The whole task is repeated, because its files cannot be told apart by call. Later calls go straight there.
        """
        function, arguments = units[0].payload
        errors = [each.error for each in outcomes if isinstance(each.error, ImportError)]
        for error in {str(each): each for each in errors}.values():
            if successor := (yield InThread(partial(function.successor_after, error))):
                try:
                    if function.successor is None:
                        yield from self._plan_for(successor, [arguments])
                        function.successor = successor
                    return [self._unit(unit.place.item, unit.payload) for unit in units]
                except (Refused, NoLiveRuntime) as refusal:
                    for each in errors:
                        note_not_repeated(each, refusal)
                    break
        return ()

    def value(self, outcomes: Sequence[Outcome | Exception]) -> Any:
        return only(outcomes).unwrap()


class FunctionWork(CallWork):
    """Its items are tuples of arguments, or what `read` has made of them."""

    def __init__(self, function: Function, limits: Mapping[str, Any], *, is_map: bool = False) -> None:
        super().__init__(limits)
        program = function.batch([], **limits).program  # raises Refused for a wrong limit
        self.function = function
        self._seeds = Seeds(program.seed).draw(function.drawn_from) if is_map or program.seed is not None else None
        """A map reads its items at no certain time. Each call of a channel draws for itself."""
        self.is_generator = function.is_generator
        self.name, self.fingerprint = function.name, f"{function.fingerprint} {program.is_verified}"
        if program.names_members:
            self.fingerprint += " members"

    def open(self, session: Session, _first: Any, /) -> Flow[None]:
        self._session = session
        yield from self._plan_for(self.function, [])

    def value(self, outcomes: Sequence[Outcome | Exception]) -> Any:
        error = only(outcomes).error
        if self.is_channel and error is not None and self.function.successor_after(error):
            add_note(error, 'fix: the sandbox lacks this module; open the channel with runtime="native"')
        return super().value(outcomes)

    def read(self, args: tuple[Any, ...], kwargs: Mapping[str, Any] | None = None) -> Call | Exception:
        """Return an item with the arguments as they are now. If they cannot be sent, `units` raises why."""
        try:
            return Call(*self.function.route(args, kwargs, self._seeds or Seeds()))
        except Exception as error:
            return error

    def units(self, index: int, item: Any, kwargs: Mapping[str, Any] | None = None) -> Iterator[Unit]:
        call = self.read(item, kwargs) if type(item) is tuple else item
        if isinstance(call, Exception):
            raise call
        return super().units(index, call)


def function_work(
    what: Callable[..., Any], options: dict[str, Any], limits: Limits, *, for_channel: bool = False
) -> FunctionWork:
    """Return the work of a function with the options of `map`. The driver keeps to `max_cost`, over all tasks."""
    kwargs = options.pop("kwargs", None)
    with_kwargs = partial(what, **kwargs) if kwargs else what
    packages, files, outputs = (options.pop(name, ()) for name in ("packages", "files", "outputs"))
    options = limits.choices | options
    runtime = runtime_for(limits.choosing(options.pop("runtime", None)).runtime, options.get("cores"))
    accepts = bool(checked_acceptance(options.get("accept_differences")))
    manner: dict[str, Any] = {"runtime": runtime, "unpickle": limits.unpickle, "accepts_differences": accepts}
    function = Function(with_kwargs, packages, files, may_yield=for_channel, outputs=outputs, **manner)
    refuse_unknown(options, "a function", CHOICES, fix="its own keywords go into kwargs={...}")
    return FunctionWork(function, replace(limits, max_cost=None).keywords(options), is_map=not for_channel)
