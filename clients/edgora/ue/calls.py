"""A live phone's channel to one server, for one workload. It sends one call at a time, and none that would be late."""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, cast

from edgora.allocator.outcomes import TaskOutcome
from edgora.city.jobs import DecidedTask
from edgora.client import AsyncClient, Delivery, Order, Ticket
from edgora.client.account.quoting import most_fuel
from edgora.client.account.session import Session
from edgora.client.maps.sizing import Declared, Place, Sizer, Unit
from edgora.client.maps.work import Draft, ProgramWork
from edgora.client.network.steps import Flow
from edgora.client.programs.ladder import AttemptLimits
from edgora.ue.roaming import Roaming
from edgora.wire.errors import RuleRefused
from edgora.wire.market.channels import CORE_MS
from edgora.wire.market.times import OPEN_MS
from edgora.wire.market.transactions import MAX_PACK_BYTES, MAX_PAGES

_LEAST_PAGES = 64
"""A larger call than its pack expects would have to wait for another."""


class _Orders(ProgramWork):
    """The `Work` whose items are finished orders. A kernel's own would not take a workload's padding."""

    form, fingerprint, reads_files, may_repeat = "kernel", "", False, True

    def __init__(self, name: str, speed: int) -> None:
        self.name, self._least_fuel = name, CORE_MS * speed // 2000
        """A pack gets twice that. The SDK would go by the median server, which may be slower or sell nothing."""

    def open(self, session: Session, _first: Order, /) -> Flow[None]:
        self._most_fuel = yield from most_fuel(session)

    def top_for(self, _unit: Unit, /) -> AttemptLimits:
        return AttemptLimits(self._most_fuel, MAX_PAGES, MAX_PACK_BYTES)

    def new_sizer(self) -> Sizer:
        return Declared(self._most_fuel)

    def units(self, index: int, item: Order) -> Iterator[Unit]:
        limits = AttemptLimits(
            max(self._least_fuel, item.fuel_limit), max(_LEAST_PAGES, item.memory_pages), item.output_octets
        )
        yield Unit(Place(index, 0, 1), item, len(item.plaintext), b"", limits=limits)

    def draft(self, units: Sequence[Unit], _rung: AttemptLimits, _run: str, /) -> Draft:
        return Draft(lambda _: units[0].payload)

    def outcomes(self, _units: Sequence[Unit], _ticket: Ticket, delivery: Delivery, /) -> Sequence[Delivery]:
        return [delivery]

    def value(self, outcomes: Sequence[Delivery]) -> Delivery:
        return outcomes[0]


class Calls:
    def __init__(self, client: AsyncClient, roaming: Roaming, workload: str, server: int) -> None:
        self._roaming, self._server = roaming, server
        self.channel = client.channel(cast(Any, _Orders(workload, roaming.city.sites[server].speed)))
        self.channel.move(server)
        self._turn = asyncio.Lock()

    async def open(self, order: Order, price: float) -> None:
        """Make a call that counts for nothing, so that the next finds the channel open. Raises EdgoraError."""
        async with self._turn:
            await self._answer(order, price)

    async def call(self, order: Order, part: DecidedTask, row: TaskOutcome) -> Delivery:
        """Return the answer, and enter the wait for it into `row`. Raises EdgoraError."""
        roaming, was_open = self._roaming, self.channel.server is not None
        began_ms, compute_ms = roaming.now_ms(), 1000 * part.fuel / roaming.city.sites[self._server].speed
        last_start_ms = part.at_ms + part.deadline_ms - compute_ms
        try:
            async with asyncio.timeout((last_start_ms - began_ms) / 1000):
                await self._turn.acquire()
        except TimeoutError:
            raise RuleRefused(
                "the call could not begin in time", rule="CHANNEL_BUSY" if was_open else "NO_CHANNEL"
            ) from None
        finally:
            setattr(row, "queue_ms" if was_open else "order_ms", roaming.now_ms() - began_ms)
        roaming.books.prices.computes(self._server, part.fuel, roaming.now_ms(), compute_ms)
        try:
            return await self._answer(order, part.price, compute_ms)
        finally:
            self._turn.release()

    async def _answer(self, order: Order, price: float, compute_ms: float = 0.0) -> Delivery:
        try:
            async with asyncio.timeout((OPEN_MS + compute_ms) / 1000):
                return cast(
                    Delivery,
                    await self.channel(replace(order, price=price, at_source=True, verify=False, servers="any")),
                )
        except TimeoutError:
            raise RuleRefused(f"server {self._server} has opened no channel", rule="NO_CHANNEL") from None
