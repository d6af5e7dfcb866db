"""A platform's recorded round as an instance of mta: a plain table in gwei, with the round's times and prices."""

from dataclasses import dataclass
from operator import attrgetter
from typing import Self

import numpy as np

from edgora.allocator.live import LiveRound
from edgora.allocator.plain_tables import PlainInstance, PlainOptions
from edgora.allocator.recorded_rounds import read_rounds
from edgora.market.model.rules import GWEI
from edgora.wire.errors import Refused


@dataclass(frozen=True, eq=False)
class RecordedRound(PlainInstance):
    live: LiveRound

    @classmethod
    def of(cls, live: LiveRound) -> Self:
        table = live.table
        weight, room = (np.asarray(fuel, np.float64) for fuel in (table.weights(), table.room))
        gwei = live.worth.astype(np.float64) / GWEI
        return cls(gwei, weight, room, table.feasible, "max", places_all=False, live=live)


for _name in (
    "work",
    "size",
    "deadline",
    "time",
    "price",
    "origin",
    "speed",
    "task_ids",
    "server_ids",
    "queue",
    "free_in",
):
    setattr(RecordedRound, _name, property(attrgetter(f"live.{_name}")))


def read_round(data: bytes, options: PlainOptions) -> RecordedRound | None:
    """Return the round that `options` choose, or None if this is no file of rounds. Raises Refused."""
    if (rounds := read_rounds(data)) is None:
        return None
    if options.goal == "min":
        raise Refused("instance.goal is min, and a round has no costs", field="instance.goal", fix="leave it out")
    if options.number > len(rounds):
        detail = f"instance.number is {options.number}, and the file has {len(rounds)} rounds"
        raise Refused(detail, field="instance.number", fix=f"choose one of 1..{len(rounds)}")
    return RecordedRound.of(rounds[options.number - 1])
