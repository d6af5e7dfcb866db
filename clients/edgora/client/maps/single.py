"""`run` as a map of one item.

The map raises limits, keeps the budget, repeats and resumes. This file makes one `Result` of its attempts, and notes
for the next plan what the program has needed.
"""

# ruff: noqa: ARG002 - with one unit, little of what the protocols pass is needed

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import Any

from edgora.client.account.budget import BudgetHeld, BudgetSpent
from edgora.client.account.session import Session
from edgora.client.account.session import task as task_state
from edgora.client.amounts import format_money
from edgora.client.files.transfer import in_thread
from edgora.client.maps.attempts import Accepted, Attempts, Ended
from edgora.client.maps.driver import Driver, Emit, MapFlow, Perform, Settings
from edgora.client.maps.resuming import Interrupted, adopt_released_run
from edgora.client.maps.schedule import Schedule
from edgora.client.maps.sizing import Place, Sizer, Unit
from edgora.client.maps.work import Draft, Form, ProgramWork, only
from edgora.client.network.steps import Flow, ReadJournal, Tell, WriteJournal, flow_of
from edgora.client.programs.fixes import out_of_money, raised_limit
from edgora.client.programs.history import believed, needs_fields
from edgora.client.programs.ladder import NATIVE_MARGIN, AttemptLimits, Limit, Needs
from edgora.client.programs.plans import Plan, plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import ProgramFailed, Result, require_as_at_home, result_of, watch_remark
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.losses import may_repeat
from edgora.client.tasks.ticket import Ticket
from edgora.client.tasks.watch import PAST_ASSIGNED, watch
from edgora.wire.errors import EdgoraError, Refused, Unknown
from edgora.wire.market.transactions import PAID_CODES, ResultCode
from edgora.wire.units import Wei

_MEASURED_CODES = PAID_CODES | {ResultCode.SLOW}
"""The endings that say something about what a module needs."""
_STOP_WAIT_MS = 15_000
"""How long an interrupted run waits to learn its cost. An executor that is there needs well under a second."""


class PlannedWork(ProgramWork):
    """One program, at the price and with the limits of its plan."""

    form: Form = "module"
    reads_files = False

    def __init__(self, program: Program, agreed: Plan | None) -> None:
        self.program, self._agreed, self.name = program, agreed, program.name
        self._job = program.fingerprint()
        limits = program.run_ms, program.memory_pages, program.output_bytes, program.fuel_limit, program.max_cost
        self.fingerprint = sha256(repr((self._job, limits, program.is_verified)).encode()).hexdigest()
        """Release 0.2.0 stored this as `request`."""
        self.is_fresh = program.is_fresh
        self.may_repeat = may_repeat(program.patience_ms)  # also by lock: one run has few to wait for

    def open(self, session: Session, _first: Any, /) -> Flow[None]:
        self.plan = self._agreed or (yield from plan(session, self.program))
        if (placed := self.plan.placed(self.program)) is not self.program:
            self.program, self._job = placed, placed.fingerprint()

    def new_sizer(self) -> Sizer:
        return _Planned(self.plan)

    def units(self, index: int, item: Any) -> Iterator[Unit]:
        yield Unit(Place(index), self.program, 0, b"", group=None)

    def draft(self, units: Sequence[Unit], rung: AttemptLimits, run: str) -> Draft:
        program = self.program
        remark = {"run": run, "name": program.name, "module": program.lineage, "job": self._job}
        if program.is_script and not program.accept_differences:
            remark |= watch_remark(program.script_path, program.sent_paths)
        return Draft(partial(self.plan.order, program, rung), program.files, remark)

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[Result]:
        if delivery.code is not ResultCode.OK:
            self.checked(self.program, ticket, delivery)
        return [result_of(ticket, delivery)]

    def value(self, outcomes: Sequence[Result | Exception]) -> Result:
        """A program that fails is a result too."""
        return outcomes[0].result if isinstance(outcomes[0], ProgramFailed) else only(outcomes)


class _Planned:
    is_probing = False

    def __init__(self, agreed: Plan) -> None:
        self._plan = agreed
        self._least_fuel = agreed.ladder.first().fuel
        if agreed.environment:  # its first limit is generous
            self._least_fuel = agreed.known.needs.fuel if agreed.known else agreed.first.fuel // NATIVE_MARGIN

    def count(self, unit: Unit, *, is_plenty: bool) -> int:
        return 1

    def rung(self, units: Sequence[Unit]) -> AttemptLimits:
        return self._plan.first

    def least_fuel(self, unit: Unit) -> int:
        return self._least_fuel

    def learn(self, count: int, needs: Needs, *, is_cut_short: bool) -> None:
        self._least_fuel = needs.fuel + 1  # with less, it would get no further

    def above(self, rung: AttemptLimits, met: Limit, needs: Needs) -> AttemptLimits | None:
        return self._plan.ladder.above(rung, met, needs)


class _NothingLeft(Exception):
    """An interrupted run has no task to go on from."""


class RunDriver(Driver):
    """Give it the program as its one item, and read it to its end. See `Client.run`."""

    _work: PlannedWork

    def __init__(
        self,
        session: Session,
        program: Program,
        agreed: Plan | None,
        *,
        patience_ms: int | None = None,
        detach: bool = False,
        remark: Mapping[str, str] | None = None,
        on_result: Callable[[Result], None] | None = None,
    ) -> None:
        settings = Settings(
            total=1, patience_ms=patience_ms, detach=detach, remark=remark or {}, tells_all=True, is_single=True
        )
        super().__init__(session, PlannedWork(program, agreed), settings, None)
        self._on_result = on_result
        self._tasks: list[bytes] = []
        self._outgrown: Result | None = None
        """That of the latest attempt which has asked for a larger one. It stands if there can be none."""
        self._refusal: Refused | None = None
        self._too_little_bytes = 0

    def _drive(self, first: Unit, post: Callable[[Any], None], began_ms: int) -> MapFlow[None]:
        while True:
            try:
                return (yield from super()._drive(first, post, began_ms))
            except _NothingLeft:  # a plan's total has no room for what that run may have cost, so this is another
                yield Perform(self.forget())
            except Exception:  # such as a lost network: the task goes on, and an equal call gets its result
                self._settings = replace(self._settings, detach=True)
                raise

    def _recall(self, key: str, first: Unit) -> Flow[Interrupted]:
        agreed = self._work.plan
        yield from adopt_released_run(self._session, self._work.fingerprint, key, first, agreed.quote.settling)
        while (earlier := (yield from super()._recall(key, first))).entries and not earlier.recalled:
            yield from self._close(list(earlier.entries)[-1])
        # Neither the total that was shown then is exceeded, nor by new attempts the one that is shown now.
        total = earlier.most + sum(task.reserve for task in earlier.recalled) + agreed.maximum
        total = min([total, *(int(fields["total"]) for fields in earlier.entries.values())])
        remark = {**self._settings.remark, "total": str(total)}
        self._settings = replace(self._settings, budget=total, remark=remark, source=agreed.quote.source)
        self._tasks = [task for task, fields in earlier.entries.items() if fields["stage"] not in {"signed", "refused"}]
        self._too_little_bytes = agreed.too_little_bytes
        return earlier

    def _note(self, schedule: Schedule, attempts: Attempts, report: Any, now_ms: int) -> MapFlow[None]:
        yield from super()._note(schedule, attempts, report, now_ms)
        match report:
            case Accepted(attempt) if self._outgrown is not None and not attempt.is_repeat:
                more = raised_limit(self._outgrown, attempt.rung, self._work.plan)
                yield Perform(flow_of(Tell("raised", f"{self._outgrown.reason}; starting again with {more}")))
            case Ended(attempt, _, ending) if ending.is_lost and attempt.recalled and attempt.is_wanted:
                if not schedule.live:
                    raise _NothingLeft

    def _record(self, ended: Ended, count: int) -> Flow[None]:
        yield from super()._record(ended, count)
        attempt, _, ending, ticket, delivery = ended
        if attempt.is_outgrown and isinstance(ending.failure, ProgramFailed):
            self._outgrown = ending.failure.result
        if ticket is None:
            self._refusal = ending.failure if isinstance(ending.failure, Refused) else None
            return
        if ticket.task not in self._tasks:
            self._tasks.append(ticket.task)
        if delivery is not None and ending.needs is not None and delivery.code in _MEASURED_CODES:
            self._too_little_bytes = max(self._too_little_bytes, ending.needs.too_little_bytes)
            needs = ending.needs._replace(too_little_bytes=self._too_little_bytes)
            has_ended = delivery.code in {ResultCode.OK, ResultCode.TRAP}
            if has_ended and self._work.plan.environment:
                needs = believed(needs, ticket.offer)
            yield WriteJournal(ticket.task, "delivered", needs_fields(needs, ended=has_ended))

    def _hand_over(self, schedule: Schedule) -> MapFlow[None]:
        if self._refusal is not None and self._outgrown is not None:
            schedule.take()
            fix = f"a larger attempt is refused: {self._refusal.detail}"
            result = replace(self._outgrown, fix=fix, over_budget=False)
        else:
            try:
                ((_, result),) = self._pairs(schedule)
            except EdgoraError:
                yield Perform(self.forget())
                raise
        yield from self._finish(result)

    def _run_dry(self, error: Exception) -> MapFlow[None]:
        if self._outgrown is None or isinstance(error, BudgetSpent | BudgetHeld):  # an equal call goes on from here
            raise error
        yield from self._finish(out_of_money(self._outgrown, error, self._settings.budget or 0, self._work.program))

    def _finish(self, last: Result) -> MapFlow[None]:
        assert self._attempts is not None
        result = replace(
            last,
            cost=Wei(self.progress.cost),
            attempts=len(self._shared_tasks) + len(self._tasks),
            tasks=(*self._shared_tasks, *self._tasks),
            seconds=self.progress.seconds,
            uploaded=self._attempts.uploaded,
        )
        try:
            require_as_at_home(result, self._work.name, self._work.program.lookups)
        except Refused:
            yield Perform(self.forget())
            raise
        if self._on_result is not None:
            yield Perform(in_thread(partial(self._on_result, result)))
        yield Emit(iter([(0, result)]))

    def _abandon(self, attempts: Attempts, tasks: Sequence[bytes]) -> Flow[bool]:
        """Also say what it costs. A result that has come meanwhile stays for an equal call."""
        if not (yield from super()._abandon(attempts, tasks)):
            return False
        if (yield ReadJournal()).get(tasks[-1], {}).get("stage") == "accepted":
            with suppress(EdgoraError):  # an equal call finds out what has become of it
                yield from self._tell_cost(tasks[-1])
        return True

    def _tell_cost(self, task: bytes) -> Flow[None]:
        state = yield from task_state(self._session, task)
        if state.cancelling:
            with suppress(Unknown):  # the executor is silent
                state = yield from watch(self._session, task, PAST_ASSIGNED, _STOP_WAIT_MS)
        if state.result is None:
            is_cancelled = state.cancelling or state.state in PAST_ASSIGNED
        else:
            is_cancelled = state.result.code == ResultCode.CANCELLED.name
        if not is_cancelled:
            yield Tell("interrupted", "it is too late to cancel the task; run the same again for its result")
            return
        yield from self._close(task)
        cost = format_money(int(state.cost or state.amount)) if state.state in PAST_ASSIGNED else "what it has used"
        yield Tell("interrupted", f"the task is cancelled, and costs {cost}")

    def forget(self) -> Flow[None]:
        if self._tasks:
            yield from self._close(self._tasks[-1])

    def _close(self, task: bytes) -> Flow[None]:
        """Record that the run has ended with this attempt, so that an equal one starts anew."""
        yield WriteJournal(task, (yield ReadJournal())[task]["stage"], self._closing)
