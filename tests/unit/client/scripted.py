"""A flow against nodes that a test writes, on a clock of its own: no socket, no waiting."""

import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, fields
from typing import Any, NamedTuple

import msgspec

from edgora.client.network.hedging import RaceSchedule
from edgora.client.network.steps import (
    Entropy,
    Flow,
    Http,
    NextEvent,
    Now,
    Pause,
    Race,
    ReadJournal,
    Reply,
    Tell,
    Together,
    UnixTime,
    Unreachable,
    WriteJournal,
)
from edgora.client.tasks.journal import MemoryJournal
from edgora.wire import rest

Nodes = Callable[[Http], Any]
"""What is answered: a resource, a Reply, or Unreachable. Silence lasts as long as the request may."""


class Late(NamedTuple):
    """An answer that takes so long."""

    ms: int
    answer: Any


@dataclass
class Played:
    """What a flow did."""

    clock_ms: int = 0
    asked: list[str] = field(default_factory=list)
    """Method and URL of each request."""
    told: list[str] = field(default_factory=list)
    pauses: list[int] = field(default_factory=list)
    journal: MemoryJournal = field(default_factory=MemoryJournal)
    result: Any = None
    error: Exception | None = None

    def value(self) -> Any:
        if self.error is not None:
            raise self.error
        return self.result


def _race(race: Race, nodes: Nodes, seen: Played) -> Mapping[int, Reply | Unreachable | None]:
    """Whoever answers does so at once, or `Late`; `SILENT` never does."""
    running, under_way = RaceSchedule(race, seen.clock_ms), dict[int, Late]()
    while not running.is_over():
        begun = running.start_due(seen.clock_ms)
        for place in begun:
            request = race.requests[place]
            seen.asked.append(f"{request.method} {request.url}")
            answer = nodes(request)
            if answer != SILENT:
                late = answer if isinstance(answer, Late) else Late(0, answer)
                under_way[place] = Late(seen.clock_ms + late.ms, late.answer)
        for place in [place for place, late in under_way.items() if late.ms <= seen.clock_ms]:
            answer = under_way.pop(place).answer
            known = isinstance(answer, Reply | Unreachable)
            running.record_answer(place, answer if known else Reply(200, msgspec.json.encode(answer)))
        if not begun and not running.is_over():
            due = [late.ms for late in under_way.values()]
            seen.clock_ms = min(seen.clock_ms + running.wait_ms(seen.clock_ms), *due, 2**62)
    return running.answers()


def play(flow: Flow[Any], nodes: Nodes, clock_ms: int = 0, journal: MemoryJournal | None = None) -> Played:
    """Perform a flow to its end."""
    seen, answer = Played(clock_ms, journal=journal or MemoryJournal()), None
    while True:
        try:
            step = flow.send(answer)
        except StopIteration as end:
            seen.result = end.value
            return seen
        except Exception as error:
            seen.error = error
            return seen
        answer = None
        match step:
            case Http():
                answer = _race(Race((step,)), nodes, seen)[0]
            case Race():
                answer = _race(step, nodes, seen)
            case Together(flows):
                parts = [play(each, nodes, seen.clock_ms, seen.journal) for each in flows]
                seen.asked += [request for part in parts for request in part.asked]
                seen.clock_ms, answer = max(part.clock_ms for part in parts), [part.value() for part in parts]
            case Entropy(octets):
                answer = random.Random(f"{seen.clock_ms} {len(seen.asked)}").randbytes(octets)
            case NextEvent():
                seen.clock_ms += step.wait_ms
            case Pause(ms):
                seen.pauses.append(ms)
                seen.clock_ms += ms
            case Now() | UnixTime():
                answer = seen.clock_ms
            case WriteJournal(task, stage, noted):
                seen.journal.note(task, stage, noted)
            case ReadJournal():
                answer = seen.journal.tasks()
            case Tell():
                seen.told.append(step.sentence)


SILENT = Unreachable("timeout")
DEAD = Unreachable("refused")


def status(waiting: str = "IDLE", sentence: str = "nothing to order") -> rest.Status:
    """What a node says of consensus."""
    numbers: dict[str, Any] = {field.name: "" if field.type is str else 0 for field in fields(rest.Status)}
    words = {"committed_hash": "0x" + 64 * "0", "alarm": None, "round": None, "duties": {}, "voters": []}
    words |= {"runtimes": {}, "broken": {}, "round_trips_ms": {}, "troubles": {}}
    flags = {"view_active": True, "chain_seen": True, "selling": True}
    return rest.Status(**{**numbers, **words, **flags, "waiting": waiting, "sentence": sentence})
