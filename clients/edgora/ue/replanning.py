"""Schedules the plans of a fleet that has an allocation policy, and builds the requests for them.

Each plan is called a wave. A wave is made before the first task, and again after `planning.tasks` arrivals or
`planning.every_s` seconds. It looks `planning.tasks` arrivals ahead: each UE is represented by the mean of its next
tasks, and each server by its current advert. While a wave is being planned, tasks follow the previous one. Several
policies take turns, wave by wave, because each plan allocates the whole radio band and all servers.

If the allocator is down or busy, the wave falls back to the nearest server and equal shares, and records the reason. If
the allocator rejects the first request as invalid, the run ends, because it would reject later ones too. If a later
wave fails, a warning is logged and the previous plan stays in force.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

import httpx2
import msgspec

from edgora.allocator.access_token import token_headers
from edgora.allocator.fleet.plan_messages import (
    Costs,
    PlanRequest,
    PlanServer,
    PlanUser,
    RadioLink,
    RadioPlan,
    UeShare,
    split_policies,
)
from edgora.allocator.fleet.radio_plan import fallback_plan
from edgora.city.city import City
from edgora.client.split import splittable
from edgora.foundation.decoding import prepared
from edgora.foundation.stopping import cancel_and_wait
from edgora.foundation.timeouts import shielded
from edgora.outbound.clients import async_http_client, describe
from edgora.ue.plan import Arrival, Fleet
from edgora.ue.workload import DrawnTask, air_bits, draw_task, job_task
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Refused, TooMany, Unavailable
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.units import ceil_div

_log = logging.getLogger("edgora.ue.replanning")

ServerPositions = Mapping[int, tuple[float, float]]
_TIMEOUT_MARGIN_S = 30.0
"""Added to the solver's budget to give the timeout of a request to the allocator service."""
HISTORY = 0.5
"""The highest `PlanServer.score` (`q` in tcr.md 1). A server gets it if its past tasks met their desired time."""


class Planner(Protocol):
    """A source of plans: the allocator's planner in this process, or the allocator service."""

    async def plan(self, request: PlanRequest) -> RadioPlan:
        """Return a plan. Raises Refused for an invalid request, and TooMany or Unavailable if a retry may help."""
        ...


class MovingUes(Protocol):
    """What a planner needs to know of a city: `roaming.Roaming`."""

    powers_w: Sequence[float | None]
    city: City
    enforce: bool

    def for_planners(self) -> tuple[Sequence[tuple[float, float]], Sequence[Mapping[int, float]]]: ...


class PlanService:
    """A `Planner` that calls the allocator service's `POST /plan`."""

    def __init__(self, url: str, transport: httpx2.AsyncBaseTransport | None = None) -> None:
        self._url = url.rstrip("/") + "/plan"
        self._transport = transport

    async def plan(self, request: PlanRequest) -> RadioPlan:
        try:
            async with async_http_client(
                transport=self._transport, timeout=request.budget_s + _TIMEOUT_MARGIN_S
            ) as http:
                reply = await http.post(self._url, content=msgspec.json.encode(request), headers=token_headers())
            if reply.status_code == 200:
                return msgspec.json.decode(reply.content, type=prepared(RadioPlan))
            problem = msgspec.json.decode(reply.content, type=dict[str, object])
        except (httpx2.HTTPError, msgspec.DecodeError, UnicodeDecodeError) as error:
            raise Unavailable(f"the allocator at {self._url} gave no plan: {describe(error, self._url)}") from None
        detail = str(problem.get("detail", reply.status_code))
        bad_field = str(problem.get("field"))
        if reply.status_code in {429, 503}:  # busy or down
            raise Unavailable(f"the allocator at {self._url} gave no plan: {detail}", field=bad_field)
        raise Refused(detail, field=bad_field)


class Wave(msgspec.Struct, kw_only=True, frozen=True):
    """One plan of the run."""

    number: int
    at_ms: int
    """When the plan was requested, counted from the start of the run."""
    first: int
    """The number of the first arrival that the plan covers."""
    plan: RadioPlan
    request: PlanRequest | None = None
    """The request that the plan answers."""


class TaskCache:
    """A cache of the arrivals' tasks. Each task is drawn once, when a plan or a UE first needs it."""

    def __init__(self, arrivals: Sequence[Arrival]) -> None:
        self._arrivals = arrivals
        self._drawn: dict[int, asyncio.Future[DrawnTask]] = {}

    async def get(self, number: int) -> DrawnTask:
        """Return the task of the arrival with this number."""
        if number not in self._drawn:
            arrival = self._arrivals[number]
            if arrival.job is None:
                drawing = asyncio.to_thread(
                    draw_task, arrival.kernel, arrival.seed, is_long=arrival.is_long, path=arrival.path
                )
            else:
                drawing = asyncio.to_thread(job_task, arrival.job)
            self._drawn[number] = asyncio.ensure_future(drawing)
        return await shielded(self._drawn[number])

    def forget(self, number: int) -> None:
        """Drop a finished task from the cache."""
        self._drawn.pop(number, None)


@dataclass
class Waves:
    """Requests a new plan whenever one is due, and holds the plans made so far."""

    fleet: Fleet
    seed: int
    arrivals: Sequence[Arrival]
    works: TaskCache
    """The tasks of the arrivals."""
    ues: Sequence[str]
    """The UEs' addresses, as 0x-prefixed hex."""
    positions: Sequence[tuple[float, float]]
    """The UEs' positions, in metres."""
    places: ServerPositions
    """The servers' positions, in metres, by id."""
    planner: Planner
    servers: Callable[[], Awaitable[Sequence[rest.Server]]]
    """Returns the servers with their current adverts."""
    tuned: Callable[[int, UeShare], None]
    """Called with each UE's index and its share in a new plan."""
    fading: Sequence[Mapping[int, float]] = ()
    """The fading factor on each link's power, by UE and server id. Empty without fading."""
    made: list[Wave] = field(default_factory=list)
    """The waves planned so far, oldest first."""
    roaming: MovingUes | None = None
    """The city in which the UEs move. It replaces `positions` and `fading` before each wave."""
    _start: float = field(default_factory=time.monotonic)
    _attempted_at_s: float = 0.0
    """The monotonic time of the latest attempt at a wave."""
    _first_arrival: int = 0
    """The number of the first arrival that the latest attempt covers."""
    _attempts: int = 0
    """The number of waves attempted. It selects the next policy, so a refused policy does not block the others."""
    _making: asyncio.Task[None] | None = None
    """The planning that is in progress, if any."""

    async def begin(self) -> None:
        """Plan the first wave. Raises Refused if the request is invalid."""
        self._start = time.monotonic()
        await self._plan_wave(0)

    def replan_if_due(self, number: int) -> None:
        """Start planning a new wave from this arrival if one is due. Earlier tasks keep their plan."""
        planning = self.fleet.planning
        expired = time.monotonic() - self._attempted_at_s >= planning.every_s
        arrived_since = number - self._first_arrival
        due = arrived_since >= planning.tasks or (expired and arrived_since > 0)
        if due and self._making is None:
            self._making = asyncio.ensure_future(self._replan(number))

    async def finish(self, enough: asyncio.Event) -> None:
        """Wait for the plan in progress, or until `enough` is set. Else a slow planner would be missing from the report."""
        if self._making is None:
            return
        stopped = asyncio.ensure_future(enough.wait())
        try:
            await asyncio.wait([self._making, stopped], return_when=asyncio.FIRST_COMPLETED)
        finally:
            stopped.cancel()

    async def end(self) -> None:
        """Cancel any planning in progress."""
        await cancel_and_wait(self._making)

    def latest_share(self, ue: int) -> tuple[int, UeShare] | None:
        """Return the number of the newest wave that includes this UE, and the UE's share in it; None if none does."""
        for wave in reversed(self.made):
            share = wave.plan.of(self.ues[ue])
            if share is not None:
                return wave.number, share
        return None

    async def _replan(self, number: int) -> None:
        try:
            await self._plan_wave(number)
        except EdgoraError as error:
            _log.warning("a wave was not planned", extra={"detail": error.detail})
        finally:
            self._making = None

    async def _plan_wave(self, number: int) -> None:
        self._first_arrival = number
        self._attempted_at_s = time.monotonic()
        at_ms = int(1000 * (self._attempted_at_s - self._start))
        request = await self.build_request(number)
        self._attempts += 1
        if request is None:
            return
        try:
            plan = await self.planner.plan(request)
        except (TooMany, Unavailable) as error:
            plan = await asyncio.to_thread(fallback_plan, request, error.detail)
        self.made.append(Wave(number=len(self.made), at_ms=at_ms, first=number, plan=plan, request=request))
        for ue, address in enumerate(self.ues):
            share = plan.of(address)
            if share is not None:
                self.tuned(ue, share)

    async def build_request(self, number: int) -> PlanRequest | None:
        """Build the request for a plan from arrival `number` on. Return None if `_upcoming` finds no arrivals."""
        fleet, planning = self.fleet, self.fleet.planning
        radio = RadioLink()
        powers_w: dict[int, float | None] = {}
        if self.roaming is not None:
            self.positions, self.fading = self.roaming.for_planners()
            radio = RadioLink(noise_w_per_hz=self.roaming.city.settings.noise_w_per_hz)
            powers_w = dict(enumerate(self.roaming.powers_w))
        servers = tuple(
            PlanServer(
                id=s.id,
                position_m=self.places[s.id],
                speed=_slot_speed(s.advert),
                slots=_parallel_runs(s.advert),
                uplink=s.advert.uplink,
                bandwidth_hz=fleet.bandwidth_hz,
                power_w=planning.server_power_w,
                compute_w=powers_w.get(s.id) or planning.server_compute_w,
                score=HISTORY * min(1.0, _punctuality(s)),
            )
            for s in await self.servers()
            if s.live and s.advert is not None and s.id in self.places
        )
        ids = [server.id for server in servers]
        users = [await self._describe_ue(ue, tasks, ids) for ue, tasks in sorted(self._upcoming(number).items())]
        if not users:
            return None
        if not servers:
            raise Unavailable("no server is live", field="servers")
        policies = split_policies(fleet.allocation)
        min_offload, max_offload = planning.offload
        return PlanRequest(
            policy=policies[self._attempts % len(policies)],
            users=tuple(users),
            servers=servers,
            radio=radio,
            costs=Costs(w_t=planning.w_t, w_e=planning.w_e, omega_b=planning.block_fuel_per_bit),
            phi_min=min_offload,
            phi_max=max_offload,
            seed=self.seed,
            budget_s=planning.budget_s,
            valid_s=planning.every_s + fleet.patience_ms / 1000,
            settings=planning.settings,
            enforce=planning.binds or (self.roaming is not None and self.roaming.enforce),
        )

    def _upcoming(self, number: int) -> dict[int, list[int]]:
        """Return each UE's arrivals within the look-ahead from `number`, except those meant to be cancelled or expire.

        A UE with no arrival left in the look-ahead gets its first later one that is meant to be paid.
        """
        by_ue: dict[int, list[int]] = {}
        for i in range(number, len(self.arrivals)):
            arrival = self.arrivals[i]
            in_look_ahead = i < number + self.fleet.planning.tasks
            is_planned = arrival.fate == "settle" and self.fleet.planning.covers(arrival.ue)
            if is_planned and (in_look_ahead or arrival.ue not in by_ue):
                by_ue.setdefault(arrival.ue, []).append(i)
        return by_ue

    async def _describe_ue(self, ue: int, tasks: Sequence[int], servers: Sequence[int]) -> PlanUser:
        """Describe a UE to the planner by the mean of its `tasks`, which are arrival numbers."""
        drawn = [await self.works.get(i) for i in tasks]
        count, jobs = len(drawn), [self.arrivals[i].job for i in tasks]
        own = None if self.roaming is None else self.roaming.city.profiles[ue]
        return PlanUser(
            ue=self.ues[ue],
            position_m=self.positions[ue],
            bits=sum(air_bits(len(task.order.plaintext)) for task in drawn) / count,
            fuel=sum(task.order.fuel_limit for task in drawn) / count,
            output_bits=sum(air_bits(task.order.output_octets) for task in drawn) / count,
            splittable=any(splittable(task.kernel) for task in drawn) or any(job and job.is_splittable for job in jobs),
            clock=self.fleet.planning.clock if own is None else own.speed,
            compute_w=self.fleet.planning.compute_w if own is None else own.compute_w,
            power_w=self.fleet.power_w if own is None else own.power_w,
            fading=tuple(self.fading[ue][server] for server in servers) if self.fading else (),
        )


def _parallel_runs(advert: rest.Advert) -> int:
    """Return how many tasks a server computes at once: one in each slot if it is paced, else one on each core."""
    return ceil_div(advert.terms.cores, WHOLE_CORE) if advert.terms and advert.terms.cores else advert.slots


def _slot_speed(advert: rest.Advert) -> int:
    """Return the speed of each of those tasks, in fuel/s."""
    if advert.terms and advert.terms.cores:
        return advert.speed * advert.terms.cores // (WHOLE_CORE * _parallel_runs(advert))
    return advert.speed


def _punctuality(server: rest.Server) -> float:
    """Return the ratio of desired to actual time over the server's tasks, or 0.5 before its first task."""
    score = server.reputation.score
    return 0.5 if score is None else score
