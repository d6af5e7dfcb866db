"""Live phones in a `City`: where they are, which server they hear, and what their radios take in time and energy.

The city is the one that virtual time uses, read at the time of the wall clock. As there, only a task's input and its
result take air time. That time is spent outside the SDK, which would take a slow radio for a server that is down.
"""

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar
from typing import Protocol

import httpx2

from edgora.allocator.fleet.plan_messages import UeShare
from edgora.allocator.outcomes import TaskOutcome
from edgora.allocator.radio import LogDistance, distances
from edgora.city.city import City, Grant
from edgora.city.devices import Devices
from edgora.city.energy import Batteries
from edgora.city.frames import Frames
from edgora.city.prices import Prices
from edgora.ue.records import TaskRecord
from edgora.ue.workload import air_bits

awaited_task: ContextVar[TaskRecord | None] = ContextVar("awaited_task", default=None)
"""The task whose result the current asyncio task is waiting for."""


class Books(Protocol):
    """The phones of a run, and the books of their energy."""

    batteries: Batteries
    devices: Devices
    frames: Frames | None
    prices: Prices

    def sent(self, task: TaskOutcome, air_ms: float, power_w: float | None, end_ms: float) -> str: ...
    def received(self, task: TaskOutcome, air_ms: float, power_w: float | None, end_ms: float) -> str: ...
    def computed_locally(self, task: TaskOutcome, fuel: float, speed: float, end_ms: float) -> str: ...


class Roaming:
    """The city of one run, with its clock and its batteries."""

    def __init__(
        self,
        city: City,
        books: Books,
        row: Callable[[TaskRecord], TaskOutcome],
        powers_w: Sequence[float | None],
        *,
        enforce: bool,
        fuel_scale: int,
    ) -> None:
        """`row` gives a task's row, and `powers_w` each server's stated power. The keywords are the scenario's."""
        self.city, self.books, self.row, self.powers_w = city, books, row, powers_w
        self.enforce, self.fuel_scale = enforce, fuel_scale
        self._batteries = books.batteries
        self._results: dict[int, asyncio.Future[bool]] = {}
        self.ue_of: dict[bytes, int] = {}
        """Each phone's number, by its address."""
        self.is_measured = False
        """Whether nobody watches the run, and its times count. Phones then make no request that a task does not need."""
        self.has_faults = False
        """Whether servers may fail. Phones then leave the choice of a server to the SDK, which knows who answers."""
        self._start: float | None = None
        self.start_unix_ms = 0
        self.begun = asyncio.Event()

    def begin(self) -> None:
        """Start the city's clock. Until now, everybody has stood still."""
        self._start, self.start_unix_ms = time.monotonic(), time.time_ns() // 1_000_000
        self.begun.set()

    def now_ms(self) -> float:
        return 0.0 if self._start is None else 1000 * (time.monotonic() - self._start)

    async def sleep_until(self, at_ms: float) -> None:
        if (left_ms := at_ms - self.now_ms()) > 0:
            await asyncio.sleep(left_ms / 1000)

    def on_air(self, record: TaskRecord, air_ms: float, up: bool, power_w: float | None, end_ms: float) -> str:
        """Book a transmission at the sender's power. Return the reason if the battery does not last for it."""
        return (self.books.sent if up else self.books.received)(self.row(record), air_ms, power_w, end_ms)

    def has_result(self, number: int) -> "asyncio.Future[bool]":
        """Return what tells, once this task of a graph has ended, whether its phone has the result."""
        return self._results.setdefault(number, asyncio.Future())

    def battery(self, ue: int) -> float:
        """Return the share of the phone's charge that is left."""
        return self._batteries.share(ue, self.now_ms())

    def for_planners(self) -> tuple[list[tuple[float, float]], list[dict[int, float]]]:
        """Return where the phones are now, and the factor by which each link's gain differs from a planner's formula."""
        city, now_ms = self.city, self.now_ms()
        positions = [city.position(ue, now_ms) for ue in range(city.ues)]
        assumed = LogDistance().gain(distances(positions, [site[:2] for site in city.sites]))
        return positions, [dict(enumerate(row)) for row in (city.gains(now_ms) / assumed).tolist()]


class CellLink(httpx2.AsyncBaseTransport):
    """One phone's link to the server that serves it now. Its results reach it through that server alone."""

    def __init__(self, inner: httpx2.AsyncBaseTransport, roaming: Roaming, ue: int, urls: Mapping[int, str]) -> None:
        self._inner, self.roaming, self._ue = inner, roaming, ue
        self._urls = {server: httpx2.URL(url) for server, url in urls.items()}
        self._locks = {True: asyncio.Lock(), False: asyncio.Lock()}  # by whether it is the uplink
        self.share: UeShare | None = None
        """What a planner has given this phone. Its server, band and powers replace those of the city."""
        self.fading = 1.0
        """As `RadioTransport.fading`."""

    def serving(self, record: TaskRecord | None = None) -> int:
        """Return the server that the phone is connected to. A planned task stays with the server of its plan."""
        if record is not None and record.followed is not None:
            return record.followed.server
        return self.roaming.city.serving(self._ue, self.roaming.now_ms()) if self.share is None else self.share.server

    async def transmit(self, size: int, record: TaskRecord, *, up: bool) -> float:
        """Wait while an input or a result of `size` bytes is in the air, charge the battery, and return the seconds."""
        city, bits = self.roaming.city, air_bits(size)
        async with self._locks[up]:
            grant = None if self.share is None else Grant.of(self.share, up=up)
            seconds = city.air_ms(self._ue, self.roaming.now_ms(), bits / self.fading, grant=grant) / 1000
            power_w = None if grant is None else grant.power_w
            self.roaming.on_air(record, 1000 * seconds, up, power_w, self.roaming.now_ms() + 1000 * seconds)
            await asyncio.sleep(seconds)
        return seconds

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        record = awaited_task.get()
        if record is None or self.roaming.has_faults or not request.url.path.endswith("/delivery"):
            return await self._inner.handle_async_request(request)
        while True:
            server = self.serving(record)
            cell = self._urls[server]
            url = request.url.copy_with(scheme=cell.scheme, netloc=cell.netloc)
            headers = [(name, value) for name, value in request.headers.raw if name.lower() != b"host"]
            asked = httpx2.Request("GET", url, headers=headers, extensions=request.extensions)
            try:
                response = await self._inner.handle_async_request(asked)
            except httpx2.ConnectError:  # the cell is down, and the SDK knows other servers
                return await self._inner.handle_async_request(request)
            if self.serving(record) == server:
                record.delivered_by = server
                return response
            await response.aclose()  # it has gone to a cell that the phone has left

    async def aclose(self) -> None:
        await self._inner.aclose()
