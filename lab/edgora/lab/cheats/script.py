"""The deviations of one trial, and the record of which steps were reached and who deviated."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, NamedTuple

from edgora.compute.limits import RunResult
from edgora.lab.platform_sim.idle_time import ForkableLoop
from edgora.lab.platform_sim.platform import SimulatedPlatform

USER = -1
"""In the place of a server's number."""


class Actor(Enum):
    FAULTY_SERVER = "a faulty server"
    FAULTY_USER = "a faulty user"
    ANY_USER = "any user"
    """Its choice is no fault, so a gain is measured against honest work under the same choice."""
    ACCIDENT = "an accident"


class Deviation(NamedTuple):
    step: str
    way: str

    def __str__(self) -> str:
        return f"{self.step}:{self.way}"


@dataclass(frozen=True)
class Turn[M, R]:
    """A step that somebody is about to take. Rightly, that is `await send(message)`."""

    script: "Script"
    server: int
    message: M
    send: Callable[[M], Awaitable[R]]
    first_s: float
    """When anybody first came to this step, by the loop's clock."""
    receiver: int | None = None
    """The server that has asked, if the step is an answer to one."""


type Way[M, R] = Callable[[Turn[M, R]], Awaitable[R]]


@dataclass(frozen=True)
class Step[M, R]:
    name: str
    actor: Actor
    ways: Mapping[str, Way[M, R]]


class ServedPack(NamedTuple):
    """A pack in which an honest server has computed."""

    server: int
    answers: int


@dataclass
class Script:
    platform: SimulatedPlatform
    loop: ForkableLoop
    chosen: dict[str, str] = field(default_factory=dict)
    """The way for each step that is not taken rightly."""
    reached: dict[str, float] = field(default_factory=dict)
    """When each step was first reached."""
    rounds: dict[str, int] = field(default_factory=dict)
    """The same in rounds of the loop."""
    deviants: set[int] = field(default_factory=set)
    """The servers that have deviated. The other faulty ones were as good as honest."""
    crashed: set[int] = field(default_factory=set)
    away: set[int] = field(default_factory=set)
    """Those of them that are down, or still starting."""
    user: bytes = b""
    """The address of the scene's user. Other users' tasks are not steered, and lead to no steps."""
    position: int = 0
    """Which of the scene's tasks the user is at, from 0."""
    positions: dict[bytes, int] = field(default_factory=dict)
    """The same for each of the user's offers. One that repeats a lost task has that task's position."""
    sources: dict[bytes, int] = field(default_factory=dict)
    """Where sources work ahead, that of each offer which the user has sent, even if the ledger does not have it."""
    served: dict[bytes, ServedPack] = field(default_factory=dict)
    shared_result: RunResult | None = None
    """What a faulty executor has filed. Its accomplices know it."""
    favoured: int | None = None
    """The one auditor that is served, where the others are not."""
    has_cores: asyncio.Event = field(default_factory=asyncio.Event)
    """While it is not set, no run begins on any server."""
    alarms: list[float] = field(default_factory=list)
    """The ends of all waits in `sleep`."""
    story: list[str] = field(default_factory=list)
    accidents: list[asyncio.Task[Any]] = field(default_factory=list)
    _others: list[asyncio.Task[Any]] = field(default_factory=list)
    _told: set[tuple[str, int]] = field(default_factory=set)
    began_s: float = 0
    last_news_s: float = 0
    excludes_strangers: bool = False
    """Whether the user's limit does, under rules that can keep it."""
    readers: set[int] = field(default_factory=set)
    """The servers that were sent the key of one of the user's inputs, sealed for them."""

    def begin(self, deviations: Iterable[Deviation]) -> None:
        self.chosen, self.reached, self.rounds = dict(deviations), {}, {}
        self.has_cores.set()
        self.began_s = self.last_news_s = self.loop.time()

    def is_about_user(self, event: object) -> bool:
        task = self.platform.ledger.market.task(getattr(event, "offer_id", b""))
        return task is not None and task.offer.ue == self.user

    def tell(self, news: str) -> None:
        self.last_news_s = self.loop.time()
        self.story.append(f"{self.last_news_s - self.began_s:8.2f} s  {news}")

    def mark_reached(self, step: Step[Any, Any]) -> float:
        self.rounds.setdefault(step.name, self.loop.round)
        return self.reached.setdefault(step.name, self.loop.time())

    async def take[M, R](
        self, step: Step[M, R], server: int, message: M, send: Callable[[M], Awaitable[R]], receiver: int | None = None
    ) -> R:
        """Take a step, in the chosen way or else rightly."""
        first_s = self.mark_reached(step)
        way = self.chosen.get(step.name)
        if way is None:
            return await send(message)
        if (step.name, server) not in self._told:
            self._told.add((step.name, server))
            self.tell(f"{step.name}:{way} by server {server}" if server != USER else f"{step.name}:{way}")
        if step.actor is Actor.FAULTY_SERVER:
            self.deviants.add(server)
        return await step.ways[way](Turn(self, server, message, send, first_s, receiver))

    def take_at_once[M](self, step: Step[M, M], server: int, message: M) -> M:
        """Take a step that only changes a value, where nothing can be awaited."""
        try:
            self.take(step, server, message, _unchanged).send(None)
        except StopIteration as end:
            changed: M = end.value
            return changed
        raise AssertionError(f"a way of {step.name} waits")

    def offer[M](self, step: Step[M, None], server: int, message: M) -> None:
        """Give the one chance for a step at which doing nothing is right."""
        if step.name not in self.reached:
            self.mark_reached(step)
            self.start(self.take(step, server, message, do_nothing), is_accident=step.actor is Actor.ACCIDENT)

    def start(self, work: Coroutine[Any, Any, Any], *, is_accident: bool = False) -> None:
        (self.accidents if is_accident else self._others).append(asyncio.create_task(work))

    def check(self) -> None:
        """Raise the error with which a step has failed, if there is one."""
        for task in (*self.accidents, *self._others):
            if task.done():
                task.result()

    async def sleep(self, seconds: float) -> None:
        """Wait exactly so long, whatever `pauses` skips."""
        alarm_s = self.loop.time() + seconds
        self.alarms.append(alarm_s)
        try:
            await asyncio.sleep(seconds)
        finally:
            self.alarms.remove(alarm_s)


async def _unchanged[M](message: M) -> M:
    return message


async def do_nothing(_: object) -> None:
    pass
