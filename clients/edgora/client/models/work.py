"""A map of a model. Items of equal shapes are joined into batches; in the sandbox, others share a task as a pack."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from hashlib import sha256
from itertools import accumulate, pairwise
from typing import Any, Literal

import numpy as np

from edgora.client.account.session import Session
from edgora.client.maps.sizing import PACK_MS, Measured, Place, Sizer, Unit
from edgora.client.maps.work import Draft, Form, ProgramWork, TaskFailed, only, unpacked_results
from edgora.client.models.arrays import Arrays, checked, pack
from edgora.client.models.calls import Caller, ModelProgram
from edgora.client.models.results import Outputs
from edgora.client.network.steps import Flow, ReadJournal
from edgora.client.programs.history import largest_output
from edgora.client.programs.ladder import AttemptLimits, Ladder, Limit, Needs
from edgora.client.programs.results import ProgramFailed
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.losses import may_repeat
from edgora.client.tasks.ticket import Ticket
from edgora.wire.errors import Refused
from edgora.wire.tasks.models import model_pages
from edgora.wire.tasks.packs import MAX_RUNS
from edgora.wire.tasks.runtimes import ONNX
from edgora.wire.units import Wei

Batching = bool | Literal["join"]

_BATCH_MEMORY, _BATCH_OUTPUT = 256 * 2**20, 4 * 2**20
"""Larger batches compute no faster."""


class ModelWork(ProgramWork):
    """Its items are dicts of arrays."""

    form: Form = "model"
    reads_files = False

    def __init__(self, caller: Caller, outputs: Sequence[str] | str = (), *, batches: Batching = True) -> None:
        if batches not in (True, False, "join"):
            raise Refused(f"batches is {batches!r}", field="batches", fix='give True, False or "join"')
        self._caller, self._outputs = caller, caller.check_outputs(outputs)
        self._joins = batches == "join" or (bool(batches) and caller.file.takes_batches)
        self._packs = bool(batches) and not self._joins
        self.name = self.fingerprint = caller.name
        self.may_repeat = True
        self._stays_apart = False

    def open(self, session: Session, first: Any, /) -> Flow[None]:
        self._program = yield from self._caller.choose(session, first)
        self._trust, _ = session.known()
        program = self._program
        self.fingerprint = f"{program.fingerprint()} {self._outputs} {self._joins} {program.is_verified}"
        self.may_repeat = may_repeat(program.patience_ms)
        self._packs &= program.runtime == ONNX
        self._digest = sha256(self.fingerprint.encode()).hexdigest()
        seen = largest_output((yield ReadJournal()), self._digest)
        self._least_output = program.output_limit(0, seen) if seen and program.patience_ms is None else 0
        yield from self.make_plan(session, program)

    def runs(self, caller: Caller) -> bool:
        return self._caller.file.path == caller.file.path

    def new_sizer(self) -> Sizer:
        ladder = self.plan.ladder
        least_output = min(self._least_output, ladder.top.output_bytes)
        if self._program.runtime == ONNX:
            return _Tried(ladder, self._caller.file.size, least_output)
        return _Priced(ladder, self._program, least_output)

    def units(self, index: int, item: Any) -> Iterator[Unit]:
        # A copy, because a loader may fill the same array with the next item.
        arrays = {name: array.copy() for name, array in checked(item, self._caller.file.inputs).items()}
        packed, shapes = pack(arrays), _shapes([arrays])
        refusal = self._caller.native_refusal(arrays)
        if refusal and self._program.runtime != ONNX:
            raise refusal
        group: object = "" if self._packs else None
        rows = {shape[:1] for shape in shapes.values()}
        if self._joins and len(rows) == 1 and all(rows) and not refusal and not self._stays_apart:
            group = tuple(shape[1:] for shape in shapes.values())
        needs = self._program.tariff(shapes)
        ladder = self.plan.ladder
        limits = needs and ladder.first(needs, same_input=True)
        if needs and (deadline_ms := self._program.patience_ms) and 1000 * needs.fuel > ladder.speed * deadline_ms:
            detail = f"these inputs take {needs.fuel:,} fuel, more than a server uses by the deadline"
            raise Refused(detail, field="deadline", fix="set a later one")
        yield Unit(Place(index), arrays, len(packed), sha256(packed).digest(), group, limits=limits)

    def draft(self, units: Sequence[Unit], rung: AttemptLimits, run: str) -> Draft:
        items: list[Arrays] = [unit.payload for unit in units]
        if self._joins and len(items) > 1:
            items = [{name: np.concatenate([item[name] for item in items]) for name in items[0]}]
        programs = [self._program.on(item, self._outputs) for item in items]
        return self.packed(programs, rung, rung.fuel // 2, {"run": run, "name": self.name, "module": self._digest})

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[Any]:
        self.checked(self._program, ticket, delivery)
        results = unpacked_results(len(units), ticket, delivery)
        if not self._joins or len(units) == 1:
            return [self._caller.read(r, self._trust, is_shared=len(units) > 1) if r.ok else r for r in results]
        if not results[0].ok:  # the batch is split until the item at fault is alone
            raise TaskFailed(ProgramFailed(results[0]))
        whole = self._caller.read(results[0], self._trust)
        ends = list(accumulate((len(next(iter(unit.payload.values()))) for unit in units), initial=0))
        for name, array in whole.items():
            if array.shape[:1] != (ends[-1],):
                self._stays_apart = True  # its outputs do not have one row for each row of its inputs
                raise Refused(f"{name!r} has the shape {list(array.shape)} for a batch of {ends[-1]}", field="outputs")

        def share(total: int, start: int, end: int) -> int:
            return total * end // max(1, ends[-1]) - total * start // max(1, ends[-1])

        return [
            Outputs(
                {name: array[start:end] for name, array in whole.items()},
                replace(
                    whole.result,
                    cost=Wei(share(whole.cost, start, end)),
                    fuel_used=share(whole.result.fuel_used, start, end),
                ),
                self._trust,
                is_shared=True,
            )
            for start, end in pairwise(ends)
        ]

    def value(self, outcomes: Sequence[Any]) -> Outputs:
        if not isinstance(outcome := only(outcomes), Outputs):
            raise ProgramFailed(outcome)
        return outcome


def _shapes(items: Sequence[Arrays]) -> dict[str, tuple[int, ...]]:
    """Return the shapes of one item, or of several after they are joined."""
    if len(items) == 1:
        return {name: array.shape for name, array in items[0].items()}
    return {name: (sum(len(item[name]) for item in items), *array.shape[1:]) for name, array in items[0].items()}


class _Tried(Measured):
    """For the sandbox. A model's size says enough that its first task need not be a short one."""

    def __init__(self, ladder: Ladder, model_bytes: int, least_output: int) -> None:
        super().__init__(ladder)
        self._model_bytes, self._least_output = model_bytes, least_output

    def rung(self, units: Sequence[Unit]) -> AttemptLimits:
        rung, top = super().rung(units), self._ladder.top
        fuel = rung.fuel if self._recent else max(rung.fuel, self._ladder.first().fuel)
        pages = max(rung.memory_pages, model_pages(self._model_bytes, sum(unit.size for unit in units)))
        return AttemptLimits(fuel, min(pages, top.memory_pages), max(rung.output_bytes, self._least_output))


class _Priced:
    """For a native class, whose tariff says what any batch needs."""

    is_probing = False

    def __init__(self, ladder: Ladder, program: ModelProgram, least_output: int) -> None:
        self._ladder, self._program, self._least_output = ladder, program, least_output
        self._output_bytes = 0
        """The most that an item has given. The tariff cannot know an output whose length depends on the values."""

    def count(self, unit: Unit, *, is_plenty: bool) -> int:  # noqa: ARG002 - of the protocol
        if unit.group is None:
            return 1
        one, two = self._needs([unit]), self._needs([unit, unit])
        allowed = min(PACK_MS * self._ladder.speed // 1000, self._ladder.top.fuel), _BATCH_MEMORY, _BATCH_OUTPUT
        further = (
            (most - first) // max(1, second - first)
            for most, first, second in zip(allowed, one[:3], two[:3], strict=True)
        )
        return max(1, min(1 + min(further), MAX_RUNS))

    def rung(self, units: Sequence[Unit]) -> AttemptLimits:
        needs = self._needs(units)
        output = self._program.output_limit(needs.output_bytes, self._output_bytes * len(units))
        return self._ladder.first(needs._replace(output_bytes=max(output, self._least_output)), same_input=True)

    def least_fuel(self, unit: Unit) -> int:
        return self._needs([unit]).fuel

    def learn(self, count: int, needs: Needs, *, is_cut_short: bool) -> None:  # noqa: ARG002 - of the protocol
        self._output_bytes = max(self._output_bytes, needs.output_bytes // count)

    def above(self, rung: AttemptLimits, met: Limit, needs: Needs) -> AttemptLimits | None:
        return self._ladder.above(rung, met, needs)

    def _needs(self, units: Sequence[Unit]) -> Needs:
        is_failed = isinstance(units[0].payload, Exception)
        needs = None if is_failed else self._program.tariff(_shapes([unit.payload for unit in units]))
        return needs or Needs(1, 0, 0, 0)
