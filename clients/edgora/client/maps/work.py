"""What a map asks of a kind of work, and what the kinds that run programs have in common."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Literal, NamedTuple, Protocol

from edgora.client.account.orders import Order
from edgora.client.account.session import Session
from edgora.client.files import LocalFile, Uploaded
from edgora.client.maps.sizing import Measured, Sizer, Unit
from edgora.client.network.steps import Flow
from edgora.client.programs.fixes import at_limit
from edgora.client.programs.ladder import AttemptLimits, Limit
from edgora.client.programs.plans import Plan, plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import ProgramFailed, Result, limit_met, result_of
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.ticket import Ticket
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import Refused, WireError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.packs import PackedRun, PackInput, PackOutput
from edgora.wire.units import Wei

Form = Literal["function", "module", "kernel", "model", "channel"]


class Draft(NamedTuple):
    """A task before its files are uploaded."""

    order: Callable[[Sequence[Uploaded] | None], Order]
    """Without the uploads, the order is only good for a quote."""
    files: Sequence[LocalFile] = ()
    remark: Mapping[str, str] = {}
    """For the journal. "packed" marks a `PackInput`, and "run" an output that is a `ProgramOutput`."""


class TaskFailed(Exception):
    """A task ran and has no outcomes."""

    def __init__(self, error: Exception, met: Limit | None = None) -> None:
        """`error` is for the item at fault. `met` is the limit that another attempt should have more of."""
        super().__init__(error)
        self.error, self.met = error, met
        self.culprit: int | None = None
        """The place of the unit in which it ended, by its server's word."""
        self.errors: Sequence[Exception] = ()
        """One for each of its first units, if smaller tasks would only be paid to fail in the same way."""

    @classmethod
    def for_good(cls, errors: Sequence[Exception]) -> TaskFailed:
        failed = cls(errors[0])
        failed.errors = errors
        return failed


class Computation(Protocol):
    name: str
    form: Form
    fingerprint: str
    """Changes with anything but the items that a result depends on."""
    reads_files: bool
    """Whether `units` may block."""
    may_repeat: bool
    is_fresh: bool
    """Whether its runs get the date and new random bytes. A result that it has returned then never serves again."""

    def open(self, session: Session, first: Any, /) -> Flow[None]:
        """Learn what the servers allow, given the first item. Raises Refused if none would take this work."""

    def top_for(self, unit: Unit, /) -> AttemptLimits:
        """Return what no task of such units exceeds, once it is open."""

    def new_sizer(self) -> Sizer: ...

    def units(self, index: int, item: Any) -> Iterator[Unit]:
        """An exception before the first unit is the item's outcome."""

    def draft(self, units: Sequence[Unit], rung: AttemptLimits, run: str) -> Draft:
        """`run` is the id of the map."""

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[Any]:
        """Return the outcomes of the first units, and at least one. None is an exception. Raises TaskFailed."""

    def value(self, outcomes: Sequence[Any]) -> Any:
        """Return an item's value from the outcome or the exception of each of its units, or raise."""


class ProgramWork:
    """Work whose tasks are programs, with limits that are found by trying."""

    plan: Plan
    surcharge = 0
    is_fresh = False

    def top_for(self, _unit: Unit, /) -> AttemptLimits:
        return self.plan.ladder.top

    def make_plan(self, session: Session, program: Program) -> Flow[None]:
        self.plan = yield from plan(session, program)

    def new_sizer(self) -> Sizer:
        return Measured(self.plan.ladder, self.surcharge, self.plan.first)

    def order(self, program: Program, rung: AttemptLimits, uploaded: Sequence[Uploaded] | None) -> Order:
        """The price is left open, because it follows each task's input and the servers that are free."""
        return replace(self.plan.order(program, rung, uploaded), price=program.price)

    def packed(
        self, programs: Sequence[Program], rung: AttemptLimits, enough_fuel: int, remark: Mapping[str, str]
    ) -> Draft:
        """Return one task for several runs. No further run begins after `enough_fuel`."""

        def order(uploaded: Sequence[Uploaded] | None) -> Order:
            first = self.order(programs[0], rung, uploaded)
            if len(programs) == 1:
                return first
            keys = None if uploaded is None else [file.key for file in uploaded]
            inputs = tuple(one.plaintext(keys) for one in programs)
            return replace(first, plaintext=PackInput(inputs, enough_fuel, rung.output_bytes // 2).pack())

        return Draft(order, programs[0].files, {**remark, "packed": "yes"} if len(programs) > 1 else remark)

    def checked(self, program: Program, ticket: Ticket, delivery: Delivery) -> None:
        """Raise TaskFailed if the task has met a limit."""
        if (met := limit_met(delivery)) is not None:
            result = at_limit(result_of(ticket, delivery), met, program, self.plan)
            longest_ms = round(1000 * self.plan.seconds)
            is_out_of_time = delivery.code is ResultCode.SLOW and ticket.offer.run_ms >= longest_ms
            raise TaskFailed(ProgramFailed(result), None if is_out_of_time else met)


def only[T](outcomes: Sequence[T | Exception]) -> T:
    """Return the outcome of an item that has one unit, or raise it."""
    if isinstance(outcome := outcomes[0], Exception):
        raise outcome
    return outcome


def _stderr_of(runs: Sequence[PackedRun], log: RunLog | None) -> Sequence[bytes]:
    """A verified native pack has its runs' standard error in its log, where servers do not compare it."""
    with suppress(WireError):
        if log is not None and log.stderr and len(apart := decode(log.stderr, tuple[bytes, ...])) == len(runs):
            return apart
    return [run.stderr for run in runs]


def unpacked_results(count: int, ticket: Ticket, delivery: Delivery) -> Sequence[Result]:
    """Return the result of each run of a task for `count` units. Each has its share of the cost."""
    if "packed" not in ticket.fields:
        return [result_of(ticket, delivery)]
    if delivery.code is not ResultCode.OK:
        raise TaskFailed(ProgramFailed(result_of(ticket, delivery)))
    runs = PackOutput.unpack(delivery.output).runs
    if not 1 <= len(runs) <= count:
        raise Refused(f"server {delivery.executor} gave {len(runs)} results for {count} items", field="result")
    results, fuel, whole = [], 0, max(1, sum(run.fuel for run in runs))
    for run, stderr in zip(runs, _stderr_of(runs, delivery.log), strict=True):
        cost = delivery.cost * (fuel + run.fuel) // whole - delivery.cost * fuel // whole
        fuel += run.fuel
        own = replace(
            delivery,
            code=ResultCode.OK if run.is_ok else ResultCode.TRAP,
            output=run.output,
            fuel_used=run.fuel,
            cost=Wei(cost),
            log=RunLog("", run.exit_status, stderr),
        )
        results.append(result_of(ticket, own))
    return results
