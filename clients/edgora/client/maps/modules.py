"""A map of your own program: one run for each item."""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from typing import Any, NamedTuple

from edgora.client.account.session import Session
from edgora.client.maps.sizing import Place, Unit
from edgora.client.maps.work import Draft, Form, ProgramWork, TaskFailed, only, unpacked_results
from edgora.client.network.steps import Flow
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.programs.program import Program
from edgora.client.programs.results import ProgramFailed, Result, differences, require_as_at_home, result_of
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.losses import may_repeat
from edgora.client.tasks.ticket import Ticket
from edgora.wire.errors import Refused, WireError
from edgora.wire.tasks.packs import START_FUEL, PackOutput


class _Run(NamedTuple):
    result: Result
    program: Program


def _differences(count: int, ticket: Ticket, delivery: Delivery) -> Sequence[ProgramFailed]:
    """Return the error of each run of a task whose servers differ, with the executor's result of that run if any."""
    outputs: Sequence[bytes | None] = [None if "packed" in ticket.fields else delivery.unconfirmed] * count
    if "packed" in ticket.fields and delivery.unconfirmed:
        with suppress(WireError):
            outputs = [run.output for run in PackOutput.unpack(delivery.unconfirmed).runs[:count]] or outputs
    whole = differences(result_of(ticket, delivery), count)[0].result
    return [ProgramFailed(replace(whole, delivery=replace(delivery, unconfirmed=output))) for output in outputs]


class ModuleWork(ProgramWork):
    form: Form = "module"
    reads_files = True
    surcharge = START_FUEL

    def __init__(self, program: Program, *, inline: bool = False) -> None:
        program = program.current() if program.may_change else program
        self.program, self._inline = program, inline
        self.name, self.fingerprint = program.name, f"{program.fingerprint()} {program.is_verified}"
        self.is_fresh = program.is_fresh
        self.may_repeat = may_repeat(program.patience_ms, lock=program.lock)

    def open(self, session: Session, _first: Any, /) -> Flow[None]:
        yield from self.make_plan(session, self.program)

    def units(self, index: int, item: Any) -> Iterator[Unit]:
        program = self._given(item)
        size, digest = len(program.plaintext()), sha256(program.identity()).digest()
        may_share = program.files == self.program.files
        yield Unit(Place(index), program, size, digest, "" if may_share else None)

    def draft(self, units: Sequence[Unit], rung: AttemptLimits, run: str) -> Draft:
        enough_fuel = rung.fuel * 3 // 4 if self.plan.environment else rung.fuel // 2
        if self.plan.environment and self.program.is_verified:
            enough_fuel = 2**63  # servers that verify a native pack would not stop at the same run
        return self.packed([unit.payload for unit in units], rung, enough_fuel, {"run": run, "name": self.name})

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[_Run]:
        self.checked(self.program, ticket, delivery)
        if delivery.has_differed:
            raise TaskFailed.for_good(_differences(len(units), ticket, delivery))
        results = unpacked_results(len(units), ticket, delivery)
        return [_Run(result, unit.payload) for result, unit in zip(results, units, strict=False)]

    def value(self, outcomes: Sequence[_Run | Exception]) -> Result:
        if isinstance(outcomes[0], ProgramFailed):  # one that was refused memory may have done without
            return outcomes[0].result.check()
        result, program = only(outcomes)
        return require_as_at_home(result, self.name, program.lookups).check()

    def _given(self, item: Any) -> Program:
        if isinstance(item, bytes | bytearray | memoryview):
            return self.program.given(stdin=bytes(item), inline=self._inline)
        if isinstance(item, os.PathLike):
            return self.program.given(stdin=item, inline=self._inline)
        words = item if isinstance(item, list | tuple) else [item]
        if not all(isinstance(word, str | int | float | os.PathLike) for word in words):
            raise Refused(
                f"a program cannot be given the {type(item).__name__} {item!r:.60}",
                field="items",
                fix="give bytes or a Path as its standard input, or a word or a list of words as further arguments",
            )
        return self.program.given(args=words)
