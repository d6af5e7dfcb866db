"""The work of `run`: one program, at the price and with the limits of its plan."""

# ruff: noqa: ARG002 - with one unit, little of what the protocols pass is needed

from collections.abc import Iterator, Sequence
from functools import partial
from hashlib import sha256
from typing import Any

from edgora.client.account.session import Session
from edgora.client.maps.sizing import Place, Sizer, Unit
from edgora.client.maps.work import Draft, Form, ProgramWork
from edgora.client.network.steps import Flow
from edgora.client.programs.ladder import AttemptLimits, Limit, Needs
from edgora.client.programs.plans import Plan, plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import ProgramFailed, Result, result_of
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.losses import may_repeat
from edgora.client.tasks.ticket import Ticket

__all__ = ["PlannedWork"]


class PlannedWork(ProgramWork):
    form: Form = "module"
    reads_files = False

    def __init__(self, program: Program, agreed: Plan | None) -> None:
        self.program, self._agreed, self.name = program, agreed, program.name
        self._job = program.fingerprint()
        limits = program.run_ms, program.memory_pages, program.output_bytes, program.fuel_limit, program.max_cost
        self.fingerprint = sha256(repr((self._job, limits, program.verify)).encode()).hexdigest()
        """Release 8239cc09 stored this as `request`."""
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
        if self.plan.seconds is None:  # before version 3 of the rules, all input is in the order
            return Draft(lambda _: self.plan.order(program, rung), (), remark)
        return Draft(partial(self.plan.order, program, rung), program.files, remark)

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[Result]:
        self.checked(self.program, ticket, delivery)
        return [result_of(ticket, delivery)]

    def value(self, outcomes: Sequence[Result | Exception]) -> Result:
        """A program that fails is a result too."""
        (outcome,) = outcomes
        if isinstance(outcome, ProgramFailed):
            return outcome.result
        if isinstance(outcome, Exception):
            raise outcome
        return outcome


class _Planned:
    is_probing = False

    def __init__(self, agreed: Plan) -> None:
        self._plan = agreed
        self._least_fuel = agreed.first.fuel if agreed.seconds is None else agreed.ladder.first().fuel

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
