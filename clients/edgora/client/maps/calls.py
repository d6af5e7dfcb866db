"""A map of a Python function: one call for each item."""

from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Any, NamedTuple

from edgora.client.account.session import Session
from edgora.client.functions.calls import Batch, Function, Outcome
from edgora.client.maps.sizing import Place, Unit
from edgora.client.maps.work import Draft, Form, ProgramWork, TaskFailed
from edgora.client.network.steps import Flow
from edgora.client.programs.ladder import Rung
from edgora.client.programs.results import ProgramFailed, result_of
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.losses import may_repeat
from edgora.client.tasks.ticket import Ticket

__all__ = ["Call", "CallWork", "FunctionWork"]


class Call(NamedTuple):
    function: Function
    arguments: bytes
    """As that function has encoded them."""


class CallWork(ProgramWork):
    """Its items are `Call`s of any functions. `limits` are keywords of `Program`."""

    form: Form = "function"
    reads_files = False
    name = fingerprint = "calls"

    def __init__(self, limits: Mapping[str, Any]) -> None:
        self._limits = limits
        self.may_repeat = may_repeat(limits.get("deadline"))

    def open(self, session: Session, first: Any, /) -> Flow[None]:
        self._program = self._function_of(first).batch([], **self._limits).program
        yield from self.make_plan(session, self._program)

    def _function_of(self, item: Any, /) -> Function:
        function: Function = item.function
        return function

    def units(self, index: int, item: Any) -> Iterator[Unit]:
        function, arguments = item
        yield Unit(Place(index), item, len(arguments), sha256(arguments).digest(), function, function.name)

    def draft(self, units: Sequence[Unit], rung: Rung, run: str) -> Draft:
        function: Function = units[0].payload.function
        program = function.batch(
            [unit.payload.arguments for unit in units],
            stop_after_fuel=rung.fuel // 2,
            stop_after_bytes=rung.output_bytes // 2,
            **self._limits,
        ).program
        remark = {"run": run, "name": function.name}
        return Draft(lambda uploaded: self.order(program, rung, uploaded), program.files, remark)

    def resident(self, unit: Unit) -> Batch:
        """Return the program that answers a channel's calls, if they need no more classes and packages than this one."""
        function: Function = unit.payload.function
        return function.batch([unit.payload.arguments], is_resident=True, **self._limits)

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[Outcome]:
        self.checked(self._program, ticket, delivery)
        function: Function = units[0].payload.function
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
    """Its items are tuples of arguments."""

    def __init__(self, function: Function, limits: Mapping[str, Any]) -> None:
        super().__init__(limits)
        function.batch([], **limits)  # raises Refused for a wrong limit
        self._function = function
        self.is_generator = function.is_generator
        self.name, self.fingerprint = function.name, f"{function.fingerprint} {limits.get('verify', False)}"

    def _function_of(self, _item: Any, /) -> Function:
        return self._function

    def units(self, index: int, item: Any, kwargs: Mapping[str, Any] | None = None) -> Iterator[Unit]:
        return super().units(index, Call(self._function, self._function.encode(item, kwargs)))
