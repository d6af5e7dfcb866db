"""One simulated UE: an SDK client behind its own radio link.

The UE belongs to a fleet, which draws each task in advance as an `Arrival` with an intended fate: to be paid
("settle"), cancelled, or left to expire. A task that is to be paid offers a price that every server accepts. The others
offer a price that only the cheapest server would accept.

A fleet may follow a plan from an allocator. The plan gives each UE a share: a server, band and power, and the part of each
task to offload. The UE computes the rest of such a split task on its own processor.

The UE retries after a transient refusal, for example when nodes are busy or down, or the chain is behind. Any other
refusal ends the task, and the task's record holds the reason.

The task of a workload has its own price and deadline, and gets one try: a refusal is a missed deadline.
"""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

import httpx2

from edgora.allocator.fleet.plan_messages import UeShare
from edgora.allocator.registry import PolicyError
from edgora.city.jobs import DecidedTask
from edgora.city.settings import MIN_FUEL
from edgora.client import AsyncClient, Delivery, Done, Order, Tell, Ticket, Wallet
from edgora.client.keys.trust import hex0x, unhex
from edgora.client.tasks.offers import upload_module
from edgora.outbound.clients import AsyncTransport, async_http_client
from edgora.ue.calls import Calls
from edgora.ue.jobs import JobRun
from edgora.ue.miner import PUZZLE_KERNEL, Puzzle, SolvedPuzzle
from edgora.ue.offloading import SplitTask, follow, record_measured_times
from edgora.ue.plan import Arrival, Fleet
from edgora.ue.radio import RadioTransport
from edgora.ue.records import TaskRecord
from edgora.ue.replanning import TaskCache
from edgora.ue.roaming import CellLink, Roaming, awaited_task
from edgora.ue.workload import job_task
from edgora.wire import rest
from edgora.wire.errors import Conflict, EdgoraError, NoSource, Refused, RuleRefused, TooMany, Unavailable
from edgora.wire.market.gas import max_settlement_fee
from edgora.wire.market.transactions import ResultCode
from edgora.wire.units import FINE_PER_WHOLE, shown_price

if TYPE_CHECKING:
    from edgora.ue.device import Device


_EXPIRES_AFTER_MS = 4_000
"""The time from offer to deadline for a task that is meant to expire."""
_RETRY_S = 0.5
_TRANSIENT_RULES = frozenset(
    (
        "CHAIN_NOT_SEEN",
        "DEADLINE_TOO_SOON",
        "FUEL_TOO_LARGE",
        "NOT_AUDITABLE",
        "SETTLEMENT_BEHIND",
        "TASKS_FULL",
        "UE_TASKS_FULL",
    )
)
"""Ledger rules whose refusals are transient: the same order may be accepted later."""


@dataclass(slots=True)
class _ActiveTask:
    """The state of a task in progress."""

    record: TaskRecord
    deadline: float
    """The monotonic time after which the UE stops retrying."""
    on_change: Callable[[TaskRecord], None]
    start: float = field(default_factory=time.monotonic)

    def record_stage(self, stage: str, state: str | None = None) -> None:
        """Record when the task first reached `stage`, update its state, and call `on_change`."""
        self.record.seen_ms.setdefault(stage, int(1000 * (time.monotonic() - self.start)))
        if state is not None:
            self.record.state = state
        self.on_change(self.record)


_active_task: ContextVar[_ActiveTask] = ContextVar("playing")
"""The current task, for the client's callbacks. A UE runs each of its tasks in a separate asyncio task."""


class Equipment:
    """One UE: its keys, radio and client, and a processor (`device`) if the fleet splits tasks or mines.

    This class also implements `miner.MiningUe`.
    """

    def __init__(
        self,
        fleet: Fleet,
        index: int,
        wallet: Wallet,
        servers: Mapping[int, str],
        rate_bits_s: float,
        works: TaskCache,
        device: "Device | None",
        *,
        genesis_id: str | None,
        inside: bool,
        on_done: Callable[[Done], None] | None,
        roaming: Roaming | None = None,
        follows_events: bool = True,
        client: AsyncClient | None = None,
    ) -> None:
        """`servers` maps server ids to URLs, nearest server first. `works` holds the tasks of all arrivals.

        The keyword arguments go to the `AsyncClient`; `inside` makes it use the servers' internal addresses.
        `roaming` is the city that the UE lives in, if any. Without `follows_events`, it asks only for results.
        A `client` replaces its own.
        """
        self._fleet = fleet
        self.index = index
        self.near = list(servers)
        """The server ids, nearest first."""
        self._task_cache = works
        self.device = device
        self.on_puzzle: Callable[[str], None] = lambda _: None
        """Called with the id of each task that the UE sends as a miner."""
        self._channels: dict[tuple[str, int], Calls] = {}
        """By workload and server."""
        transport = AsyncTransport()
        self.radio = RadioTransport(transport, rate_bits_s, aired=self._on_transmission)
        self._cell = None if roaming is None else CellLink(transport, roaming, index, servers)
        self._http = async_http_client(transport=self._cell or self.radio, event_hooks={"response": [self._on_reply]})
        self.put_off = 0
        """How many of its requests a busy node has told to come again later."""
        self._checks: dict[int, Callable[[], bool]] = {}
        self._submitting = asyncio.Lock()
        self._owns_client = client is None
        self.client = client or AsyncClient(
            list(servers.values()),
            wallet,
            genesis_id=genesis_id,
            http=self._http,
            inside=inside,
            on_progress=self._on_progress if follows_events else None,
            on_done=on_done,
            verify=False,  # as the papers assume
            servers="any",
        )
        self.client.session.unchecked.is_kept = False
        self.client.session.follows_nearest = False

    def _calls(self, roaming: Roaming, workload: str, server: int) -> Calls:
        if (workload, server) not in self._channels:
            self._channels[workload, server] = Calls(self.client, roaming, workload, server)
        return self._channels[workload, server]

    async def open_channel(self, roaming: Roaming, job: DecidedTask) -> None:
        """Open the channel for such tasks to the phone's own server, as an application does when it starts."""
        order = job_task(job._replace(fuel=MIN_FUEL)).order
        with contextlib.suppress(Refused):  # the tasks will meet this refusal, and record it
            await self._calls(roaming, job.workload, roaming.city.serving(self.index, 0)).open(order, job.price)

    async def close_channels(self) -> None:
        """Wait until all packs are certified and paid. Raises Untrusted if an answer is not what was certified."""
        channels = [calls.channel for calls in self._channels.values()]
        await asyncio.gather(*(channel.aclose() for channel in channels))
        self._channels.clear()
        self._begin(TaskRecord(number=-1, ue=self.index, kernel="", fate="settle", at_ms=0))
        for channel in channels:
            for task in channel.tasks:
                await self._retry(partial(self.client.finish, task))

    async def close(self) -> None:
        await asyncio.gather(*(calls.channel.aclose(is_interrupted=True) for calls in self._channels.values()))
        if self._owns_client:
            await self.client.aclose()
        await self._http.aclose()
        if self.device is not None:
            await self.device.close()

    def tune(self, share: UeShare) -> None:
        """Set the radio rates from a new plan."""
        self.radio.tune(share.rate_up, share.rate_down)
        if self._cell is not None:
            self._cell.share = share

    def _on_transmission(self, request: httpx2.Request, up: bool, seconds: float) -> None:
        """Record the transmission time of a task's input and result."""
        active, path = _active_task.get(None), request.url.path
        if active is not None and (path.startswith("/v1/inputs/") if up else path.endswith("/delivery")):
            _record_air_time(active.record, seconds, up=up)

    async def _on_reply(self, reply: httpx2.Response) -> None:
        self.put_off += reply.status_code == httpx2.codes.TOO_MANY_REQUESTS

    def _on_progress(self, progress: Tell) -> None:
        active = _active_task.get(None)
        if active is None:
            return
        if progress.stage == "stored":
            active.record_stage("stored")
        if progress.event is not None:
            active.record.ledger_ms.setdefault(progress.event.type, progress.event.time_ms)
            active.record_stage(progress.event.type)

    async def play(
        self,
        arrival: Arrival,
        record: TaskRecord,
        planned: tuple[int, UeShare] | None,
        changed: Callable[[TaskRecord], None],
        *,
        awaits_end: bool = True,
    ) -> None:
        """Send one task and follow it to its end. An EdgoraError is written into `record` instead of being raised.

        `planned` is the number of the current plan and this UE's share in that plan, or None without a plan. `changed`
        is called whenever the record changes. Without `awaits_end`, the record is whole only after `complete`.
        """
        active = self._begin(record, changed)
        if arrival.job is not None:
            await self._play_job(arrival.job, active, planned, awaits_end=awaits_end)
            return
        split_task: SplitTask | None = None
        try:
            drawn = await self._task_cache.get(record.number)
            order = drawn.order
            if self._cell is not None and not self._cell.roaming.battery(self.index):
                record.state, record.reason = "DROPPED", "the battery is empty"
                self._cell.roaming.row(record).reason = "BATTERY_EMPTY"
                return
            if planned is not None and arrival.fate == "settle":
                plan_number, share = planned
                split_task = follow(drawn, record, plan_number, share, self.device)
                order = split_task.order
            active.record_stage("sealing", "SEALING")
            ticket = await self._submit(arrival, order)
            self._record_ticket(record, ticket)
            active.record_stage("ordered", "OPEN")
            if arrival.fate == "cancel":
                await self._retry(partial(self.client.cancel, ticket.task))
                active.record_stage("cancelled", "CANCELLED")
            if arrival.fate == "settle":
                delivery = await self._receive(ticket)
                record.executor, record.fuel_used = delivery.executor, delivery.fuel_used
                record.code = delivery.code.name
                output = delivery.output
                if split_task is not None and delivery.code is ResultCode.OK:
                    active.record_stage("received")
                    output = await split_task.merge(output)
                active.record_stage("delivered", "DONE")
                record.verified = await asyncio.to_thread(drawn.check, output)
            if awaits_end:
                await self._await_end(active, ticket.task)
                active.record_stage("ended")
        except EdgoraError as error:
            record.note_error(error)
            if awaits_end:  # if the ledger has accepted the task, follow it to its end anyway
                await self._learn_end(record)
        finally:
            if split_task is not None:
                await split_task.cancel_local()
                record_measured_times(record)
            self._task_cache.forget(record.number)
            record.done = True
            changed(record)

    async def _play_job(
        self, job: DecidedTask, active: _ActiveTask, planned: tuple[int, UeShare] | None, *, awaits_end: bool
    ) -> None:
        """Play the task of a workload. Raises PolicyError if the device policy fails."""
        record, cell = active.record, self._cell
        assert cell is not None
        try:
            if await JobRun(job, record, cell, planned).play(partial(self._compute_part, cell.roaming)):
                active.record_stage("delivered", "DONE" if record.task else "ANSWERED" if record.code else "LOCAL")
            elif record.task is None:
                record.state = "DROPPED"
        except PolicyError:
            raise
        except EdgoraError as error:
            record.note_error(error)
            if record.task is None:
                cell.roaming.row(record).reason = _reason_of(error)
                if isinstance(error, Refused):
                    record.state = "DROPPED"
        if awaits_end:
            await self.complete(record)
            active.record_stage("ended")
        record_measured_times(record)
        self._task_cache.forget(record.number)
        record.done = True
        active.on_change(record)

    async def _compute_part(self, roaming: Roaming, part: DecidedTask, source: int, at_source: bool) -> None:
        active, drawn = _active_task.get(), job_task(part, roaming.fuel_scale)
        record = active.record
        active.record_stage("sealing", "SEALING")
        prices, changes = roaming.books.prices, roaming.books.prices.changes
        at_source = at_source or self._binds(source)
        # The client remembers asks for a minute, and would offer a task that nobody takes any more.
        if prices.deciders and not prices.affordable(part, part.fine_price, source, at_source=at_source).any():
            detail = (
                f"the bid is {part.price:g} gwei/Mfuel; its server asks {prices.asks[source]:g}, and it buys no other"
            )
            raise RuleRefused(detail, rule="PRICE_TOO_LOW")
        if part.is_call:
            record.source = source
            delivery = await self._calls(roaming, part.workload, source).call(drawn.order, part, roaming.row(record))
        else:
            is_bound = at_source or not roaming.has_faults
            async with self._submitting:  # the client has a queue too, in which the deadline would not run
                left_ms = max(1, int(part.at_ms + part.deadline_ms - roaming.now_ms()))
                bid = replace(drawn.order, price=part.price, desired_ms=part.desired_ms, patience_ms=left_ms)
                ticket = await self.client.submit(
                    replace(bid, source=source if is_bound else None, at_source=at_source)
                )
            if not is_bound:
                roaming.row(record).source = ticket.offer.source
            self._record_ticket(record, ticket)
            active.record_stage("ordered", "OPEN")
            awaited_task.set(record)
            try:
                delivery = await self._retry(partial(self.client.deliver, ticket))
            except EdgoraError:
                prices.unsold(part, part.fine_price, source, changes)
                raise
        record.executor, record.fuel_used, record.code = delivery.executor, delivery.fuel_used, delivery.code.name
        self._checks[record.number] = partial(drawn.check, delivery.output)

    async def complete(self, record: TaskRecord) -> None:
        """Check a workload's result and learn how its task has ended. Both would slow the tasks that are measured."""
        if (check := self._checks.pop(record.number, None)) is not None:
            record.verified = check() if record.task is None else await asyncio.to_thread(check)
        await self._learn_end(record)

    async def _learn_end(self, record: TaskRecord) -> None:
        """Wait until the task is paid or refunded, if it is on the ledger. An EdgoraError is written into `record`."""
        if record.task is None:
            return
        active = _active_task.get(None)
        try:
            await self._await_end(self._begin(record) if active is None else active, unhex(record.task))
        except EdgoraError as error:
            record.note_error(error)

    async def get_ready(self) -> None:
        """Call this once the UE has funds. Its first task then takes no longer than a later one."""
        order = replace(
            (await self._task_cache.get(0)).order, source=None if self._cell is None else self._cell.serving()
        )
        with contextlib.suppress(Refused, Unavailable):  # the task itself will record a refusal, or find another server
            upload = upload_module(self.client.session, order, await self.client.quote(order), is_retry=True)
            await self.client._run(upload)  # noqa: SLF001 - a user's client uploads a module only with a task
        self.client.session.last_accepted_ms = time.time_ns() // 1_000_000  # the deposit has shown a quorum and funds

    async def _receive(self, ticket: Ticket) -> Delivery:
        """Wait until the task's result has reached this UE."""
        record = _active_task.get().record
        awaited_task.set(record)
        delivery = await self._retry(partial(self.client.deliver, ticket))
        if self._cell is not None:
            _record_air_time(record, await self._cell.transmit(len(delivery.output), record, up=False), up=False)
        return delivery

    def _record_ticket(self, record: TaskRecord, ticket: Ticket) -> None:
        """Write an accepted task's source, id and maximum cost into its record."""
        record.source = ticket.offer.source
        record.task = hex0x(ticket.task)
        trust, _ = self.client.session.known()
        genesis = trust.genesis
        settling = max_settlement_fee(genesis.market, len(genesis.validators), ticket.offer.flags)
        record.maximum = ticket.offer.max_cost + settling

    def _begin(self, record: TaskRecord, on_change: Callable[[TaskRecord], None] = lambda _: None) -> _ActiveTask:
        """Make this the current task. The UE retries its calls for three times the fleet's `patience_ms`."""
        deadline = time.monotonic() + 3 * self._fleet.patience_ms / 1000
        active = _ActiveTask(record, deadline, on_change)
        _active_task.set(active)
        return active

    async def _await_end(self, active: _ActiveTask, task: bytes) -> None:
        """Wait until the task has ended on the ledger, and record how it ended."""
        final = await self._retry(partial(self.client.finish, task))
        record = active.record
        record.state, record.amount, record.reason = final.state, int(final.amount), final.why

    async def _submit(self, arrival: Arrival, order: Order) -> Ticket:
        """Submit an order, priced from the servers' current asks. Retry transient refusals until the deadline."""
        active = _active_task.get()
        if self._cell is not None:
            source = self._cell.serving()
            self.near.sort(key=lambda server: server != source)
            seconds = await self._cell.transmit(len(order.plaintext), active.record, up=True)
            _record_air_time(active.record, seconds, up=True)

        async def priced() -> Order:
            return self._price_order(arrival, order, await self._retry(self.client.servers))

        while True:
            try:
                bid = await priced()
                try:
                    return await self._retry(partial(self.client.submit, bid))
                except Refused as error:
                    # The server whose ask set the price may have dropped out since; then another price follows.
                    if error.field != "price" or (await priced()).price == bid.price:
                        raise
            except EdgoraError as error:
                if not _is_transient(error) or time.monotonic() > _active_task.get().deadline:
                    raise
            await asyncio.sleep(_RETRY_S)

    def _price_order(self, arrival: Arrival, order: Order, listed: Sequence[rest.Server]) -> Order:
        """Return the order with a source (the server to upload to), price and deadline that lead to the task's fate."""
        fleet = self._fleet
        asks = {s.id: _fine_ask(s.advert) for s in listed if s.live and s.advert is not None and s.keys is not None}
        if not asks:
            raise Unavailable("no server is live", field="servers")
        candidates = [s for s in self.near if s in asks]
        followed = _active_task.get().record.followed
        if followed is not None and followed.server in asks:  # the plan's server comes before the nearest
            candidates.insert(0, followed.server)
        if arrival.fate == "settle":
            dearest = max(asks.values())
            price = shown_price(dearest + arrival.margin * (1 if dearest < FINE_PER_WHOLE else FINE_PER_WHOLE))
            order = replace(order, source=candidates[0], at_source=self._binds(candidates[0]))
            return replace(order, price=price, desired_ms=fleet.desired_ms, patience_ms=fleet.patience_ms)
        # Only the cheapest server would accept this price, but the source is a dearer server. Forwarding the input
        # costs more than the task earns, so no server computes the task.
        cheapest = min(asks.values())
        sources = [s for s in candidates if asks[s] > cheapest]
        if not sources:
            raise Refused("every server asks the same: the plan's refunds need a dearer source", field="plan")
        patience_ms = _EXPIRES_AFTER_MS if arrival.fate == "expire" else fleet.patience_ms
        price = shown_price(cheapest)
        return replace(order, source=sources[0], price=price, desired_ms=fleet.desired_ms, patience_ms=patience_ms)

    def _binds(self, source: int) -> bool:
        """Return whether a plan binds the current task to this server."""
        followed = _active_task.get().record.followed
        return self._fleet.planning.binds and followed is not None and followed.server == source

    async def _retry[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Retry a client call on Unavailable until the deadline. This is safe: the client resends the same bytes."""
        while True:
            try:
                return await call()
            except Unavailable:
                if time.monotonic() > _active_task.get().deadline:
                    raise
                await asyncio.sleep(_RETRY_S)

    # ---- mining: the methods of `miner.MiningUe`

    def fade(self, share: float) -> None:
        (self._cell or self.radio).fading = share

    async def load(self) -> float:
        """Return the load of the nearest live server, from 0 to 1. Return 1 if the load cannot be read."""
        if self._cell is not None:
            serving = self._cell.serving()
            self.near.sort(key=lambda server: server != serving)
        with contextlib.suppress(EdgoraError):
            live = {s.id: s for s in await self.client.servers() if s.live and s.advert is not None}
            nearest = next((live[server] for server in self.near if server in live), None)
            if nearest is not None and nearest.advert is not None:
                return min(1.0, nearest.used / max(1, nearest.advert.capacity))
        return 1.0

    async def send(self, puzzle: Puzzle) -> SolvedPuzzle:
        min_margin, _ = self._fleet.margin
        arrival = Arrival(at_ms=0, ue=self.index, kernel=PUZZLE_KERNEL, seed=0, margin=min_margin, fate="settle")
        return await self.run_order(self._fleet, arrival, puzzle.order)

    async def run_order(self, fleet: Fleet, bids: Arrival, order: Order) -> SolvedPuzzle:
        """Send a mining puzzle as a task, outside the run's task records, and await its end. Raises EdgoraError.

        The arrival `bids` supplies only the kernel and the margin from which the offer's price is computed.
        """
        self._fleet = fleet
        self._begin(TaskRecord(number=-1, ue=self.index, kernel=bids.kernel, fate="settle", at_ms=0))
        ticket = await self._submit(bids, order)
        self.on_puzzle(hex0x(ticket.task))
        delivery = await self._receive(ticket)
        final = await self._retry(partial(self.client.finish, ticket.task))
        if delivery.code is not ResultCode.OK:
            raise Unavailable(f"the puzzle ended {delivery.code.name}: {final.why}", field="mining")
        return SolvedPuzzle(hex0x(ticket.task), int(final.amount), delivery.output)

    async def compute(self, puzzle: Puzzle) -> bytes:
        assert self.device is not None
        return (await self.device.run(PUZZLE_KERNEL, puzzle.plaintext, self._fleet.mining.clock)).output


def _record_air_time(record: TaskRecord, seconds: float, *, up: bool) -> None:
    """An input may be sent more than once. Of the answers to a delivery's polls, the last one carries the result."""
    name = "upload" if up else "download"
    record.air_ms[name] = 1000.0 * seconds + (record.air_ms.get(name, 0.0) if up else 0.0)
    if record.followed is not None:
        record.followed.met_ms[name] = record.air_ms[name]


def _reason_of(error: EdgoraError) -> str:
    if error.field == "offer.deadline_ms":  # it had passed before the upload, so no rule of the ledger was asked
        return "DEADLINE_TOO_SOON"
    return error.rule if isinstance(error, RuleRefused) else error.code.upper()


def _fine_ask(advert: rest.Advert) -> int:
    return FINE_PER_WHOLE * advert.ask if advert.terms is None else advert.terms.fine_ask


def _is_transient(error: EdgoraError) -> bool:
    """Return whether an error is transient, so that the same order may be accepted soon."""
    if isinstance(error, RuleRefused):
        return error.rule in _TRANSIENT_RULES
    # Conflict means that an earlier order, whose response was lost, is still pending.
    # NoSource concerns the chosen server, and each try chooses again among the live ones.
    return isinstance(error, Unavailable | TooMany | Conflict | NoSource)
