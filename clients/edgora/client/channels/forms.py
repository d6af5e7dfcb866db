"""What a channel sends for an item of a map's `Computation`, and what it makes of the answer."""

import pickle
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import takewhile
from typing import Any, NoReturn

from edgora.client.files import Uploaded
from edgora.client.functions.calls import Batch, Outcome, stages_of
from edgora.client.functions.capture import PROTOCOL
from edgora.client.maps.calls import FunctionWork
from edgora.client.maps.sizing import Unit
from edgora.client.maps.work import Computation, Draft
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.ticket import Ticket
from edgora.wire.errors import Refused
from edgora.wire.market.channels import CallResult
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.generation import FRAME_HEAD
from edgora.wire.tasks.inputs import RunLog

GROUP_BYTES = 2**16
"""The most input of the calls under one signature, and the most output that is expected of them."""
_GROUP = b"\2"


class _Uncertified(Delivery):
    """An answer at the moment it arrives. It has all of a delivery but the proofs."""

    def __init__(self, ticket: Ticket, server: int, answer: CallResult, log: RunLog, runs: int) -> None:
        run = {"code": ResultCode(answer.code), "output": answer.output, "fuel_used": answer.fuel, "log": log}
        pay = {"cost": runs * answer.fuel * ticket.offer.fine_price, "confirmed_by": (), "was_slow": False}
        doubts = {"has_differed": False, "unconfirmed": None, "doubted_prints": ()}
        for name, value in {"task": ticket.task, "executor": server, **run, **pay, **doubts}.items():
            object.__setattr__(self, name, value)

    def __getattr__(self, name: str) -> NoReturn:
        if name in {"certified", "sealed", "proofs"}:
            raise Refused(
                "an answer of a channel is certified with its pack", field="proof", fix="use the channel's proof()"
            )
        raise AttributeError(name)

    def __repr__(self) -> str:
        return f"<an answer of server {self.executor}>"


@dataclass(slots=True)
class FreshRuns:
    """The calls of one pack, each of which is a run of its own."""

    work: Computation
    draft: Draft
    uploaded: Sequence[Uploaded] = ()
    runs: int = 1
    """How many servers are paid for each call."""

    def start(self) -> bytes:
        """Return the call that starts a resident program, or nothing."""
        return b""

    def encode(self, unit: Unit, rung: AttemptLimits, unix_ms: int) -> bytes | None:  # noqa: ARG002 - the draft has the time
        """Return None if the unit needs what this pack lacks."""
        draft = self.work.draft([unit], rung, "")
        if [file.fingerprint for file in draft.files] != [file.fingerprint for file in self.draft.files]:
            return None
        return draft.order(self.uploaded).plaintext

    def outcome(self, unit: Unit, ticket: Ticket, server: int, answer: CallResult, log: RunLog) -> Any:
        """Raises TaskFailed or Refused."""
        ticket = replace(ticket, fields=dict(self.draft.remark))
        return self.work.outcomes([unit], ticket, _Uncertified(ticket, server, answer, log, self.runs))[0]

    def read(self, frame: bytes) -> Outcome:
        """Return a piece of an answer. Of fresh runs, only those of a generating model have pieces, which are text."""
        return Outcome(frame.decode(errors="replace"))


@dataclass(slots=True, kw_only=True)
class ResidentFunction(FreshRuns):
    """The calls of one pack, which one interpreter answers (`functions.guest.channel`)."""

    batch: Batch
    group: Hashable
    stages: int

    def start(self) -> bytes:
        return self.draft.order(self.uploaded).plaintext

    def encode(self, unit: Unit, rung: AttemptLimits, unix_ms: int) -> bytes | None:  # noqa: ARG002 - they are the pack's
        function, arguments = unit.payload
        head = bytes((function.is_generator,)) + unix_ms.to_bytes(6)
        return head + arguments if self._takes(unit) else None

    def encode_group(self, units: Sequence[Unit], unix_ms: int) -> tuple[int, bytes] | None:
        """Return how many of the first units go into one call, and that call. None if they are fewer than two."""
        items, size = [], 0
        for unit in takewhile(self._takes, units):
            if (size := size + unit.size) > GROUP_BYTES or unit.payload.function.is_generator:
                break
            items.append(unit.payload.arguments)
        return (len(items), _GROUP + unix_ms.to_bytes(6) + pickle.dumps(items, PROTOCOL)) if items[1:] else None

    def _takes(self, unit: Unit) -> bool:
        return unit.group == self.group and stages_of(unit.payload.arguments) <= self.stages

    def outcome(self, unit: Unit, ticket: Ticket, server: int, answer: CallResult, log: RunLog) -> Any:
        if answer.code != ResultCode.OK:
            return FreshRuns.outcome(self, unit, ticket, server, CallResult(answer.code, answer.fuel, b""), log)
        start = max((end for _, end in piece_spans(answer.output, 0)), default=0) + FRAME_HEAD
        return self.batch.given(unit.payload.arguments).read(answer.output[start:])[0]

    def read(self, frame: bytes) -> Outcome:
        return self.batch.read(frame)[0]


def piece_spans(output: bytes | bytearray, position: int) -> Iterator[tuple[int, int]]:
    """Yield where each value lies that a generator has yielded from `position` on, as far as they have arrived."""
    while output[position : position + 1] == b"\1":
        start = position + FRAME_HEAD
        position = start + int.from_bytes(output[position + 1 : start])
        if position > len(output):
            return
        yield start, position


def frames_of(output: bytes | bytearray, *, only_pieces: bool = False) -> list[bytes]:
    """Return each value that a function's call or group has yielded, and the one that it has returned."""
    spans = list(piece_spans(output, 0))
    if not only_pieces and (start := (spans[-1][1] if spans else 0) + FRAME_HEAD) < len(output):
        spans.append((start, len(output)))
    return [bytes(output[start:end]) for start, end in spans]


def form_of(work: Computation, unit: Unit, rung: AttemptLimits) -> FreshRuns:
    """Return the form of a pack for this unit and those like it. This may block."""
    if isinstance(work, FunctionWork):
        batch = work.resident(unit)
        draft = Draft(partial(work.planned_for(unit).order, batch.program, rung), batch.program.files, {"run": ""})
        return ResidentFunction(work, draft, batch=batch, group=unit.group, stages=stages_of(unit.payload.arguments))
    return FreshRuns(work, work.draft([unit], rung, ""))
