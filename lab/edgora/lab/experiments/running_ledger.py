"""What an experiment reads from a running platform before and after a run."""

import asyncio
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Self

import httpx2

from edgora.client import AsyncClient
from edgora.client.keys.trust import hex0x
from edgora.deploy.reports.ledger_events import TimedEvent, of_kind
from edgora.lab.experiments.asking import ask, clock_ahead_ms
from edgora.outbound.clients import async_http_client
from edgora.ports.store import EVENTS_PER_BLOCK
from edgora.ue.records import FleetRun
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import EdgoraError, Refused, Unavailable
from edgora.wire.market.events import Event, TaskOpened, TaskSettled
from edgora.wire.urls import shown_url

_POLL_S, _REST_S, _EVENTS_S = 0.5, 60.0, 120.0
_MOST_EVENT_BYTES = 2**30


@dataclass(slots=True)
class RunningLedger:
    genesis: Genesis
    servers: Sequence[rest.Server]
    urls: Mapping[int, str]
    """Those of the validators, by server id. Anybody can register another server, with any URL."""
    _height: int = 0

    @classmethod
    async def found(cls, nodes: Sequence[str], genesis_id: str | None) -> Self:
        """One node names the others. Raises Unavailable unless they all have come up."""
        async with AsyncClient(nodes, genesis_id=genesis_id) as client:
            validators = {validator.server for validator in (await client.connect()).membership.validators}
            servers = await client.servers()
            urls = {s.id: s.keys.public_url.rstrip("/") for s in servers if s.keys and s.advert and s.id in validators}
            if missing := validators - urls.keys():
                raise Unavailable(
                    f"server {min(missing)} has not come up yet", fix="see `edgora status`, and try again"
                )
            genesis = client.trust.genesis
        for url in nodes:  # the published one may be out of this machine's reach
            if (info := await ask(url, "/v1/info", rest.Info)) and info.genesis_id != hex0x(genesis.id):
                raise Refused(f"{shown_url(url)} belongs to another platform", field="--node", fix="leave it out")
            if info and info.server in urls:
                urls[info.server] = url.rstrip("/")
        return cls(genesis, servers, urls)

    @property
    def genesis_id(self) -> str:
        return hex0x(self.genesis.id)

    async def _statuses(self) -> dict[str, rest.Status]:
        """Return the status of each validator that answers, by its URL. The one with most blocks comes first."""
        answers = await asyncio.gather(*(ask(url, "/v1/status", rest.Status) for url in self.urls.values()))
        found = [(url, status) for url, status in zip(self.urls.values(), answers, strict=True) if status]
        return dict(sorted(found, key=lambda pair: -pair[1].follower_height))

    async def until_at_rest(self) -> list[str]:
        """Wait a while for the last run's backlog and faults to pass. Return a sentence on each thing that has not."""
        end_s = time.monotonic() + _REST_S
        while True:
            statuses = await self._statuses()
            if (newest := next(iter(statuses), "")) and (listed := await ask(newest, "/v1/servers", rest.ServerList)):
                self._height = statuses[newest].follower_height
                away = [s for s in listed.items if s.id in self.urls and not (s.live and self.urls[s.id] in statuses)]
                is_busy = any(status.open_tasks or status.running for status in statuses.values())
                if not (is_busy or any(server.bonded for server in away)) or time.monotonic() > end_s:
                    return [
                        *(f"Server {server.id} was not live." for server in away),
                        *(f"Server {s.id} came last for its record." for s in listed.items if s.last and s.live),
                        *["The platform was busy when the run began."] * is_busy,
                    ]
            elif time.monotonic() > end_s:
                raise Unavailable("no node answers; see `edgora status`")
            await asyncio.sleep(_POLL_S)

    async def events_of(self, run: FleetRun) -> tuple[list[TimedEvent], int]:
        """Return the events since `until_at_rest` that concern no other user's task, and the number of such tasks."""
        ours = {bytes.fromhex(record.task[2:]) for record in run.records if record.task is not None}
        paid = {bytes.fromhex(record.task[2:]) for record in run.records if record.task and record.state == "SETTLED"}
        for url in await self._statuses():
            with suppress(httpx2.HTTPError, EdgoraError, TimeoutError, ValueError):
                events = await asyncio.wait_for(self._events_at(url), _EVENTS_S)
                opened = {event.offer_id: event.offer.ue for _, event in of_kind(events, TaskOpened)}
                # A node that has caught up from a snapshot lacks some.
                if ours <= opened.keys() and paid <= {event.offer_id for _, event in of_kind(events, TaskSettled)}:
                    users = set(run.addresses)
                    others = {task for task, user in opened.items() if hex0x(user) not in users}
                    kept = {None, *opened.keys() - others}
                    return [one for one in events if getattr(one.event, "offer_id", None) in kept], len(others)
        raise Unavailable("no node shows all the events of this run; see `edgora status`")

    async def _events_at(self, url: str) -> list[TimedEvent]:
        ahead_ms = await clock_ahead_ms(url)
        query = {"after": (self._height + 1) * EVENTS_PER_BLOCK - 1, "stored": True}
        http = async_http_client(timeout=_EVENTS_S, max_reply_bytes=_MOST_EVENT_BYTES)
        async with http, http.sse(f"{url}/v1/events", params=query) as source:
            source.response.raise_for_status()
            lines = [message.data.split() async for message in source]
        return [TimedEvent(int(ms) - ahead_ms, decode(bytes.fromhex(data), Event)) for ms, data in lines]  # type: ignore[arg-type]  # a union

    async def batch_figures(self, events: Sequence[TimedEvent]) -> dict[str, float | None]:
        """Return the size and the gas of the batches that paid these tasks, as far as the nodes have their receipts."""
        known = []
        for number in {event.batch_id for _, event in of_kind(events, TaskSettled)}:
            answers = await asyncio.gather(
                *(ask(url, f"/v1/batches/{number}", rest.Batch) for url in self.urls.values())
            )
            known += [batch for batch in answers if batch and batch.gas_used][:1]
        tasks = sum(batch.lines for batch in known)
        return {
            "tasks_per_batch": tasks / len(known) if tasks else None,
            "gas_per_settled_task": sum(batch.gas_used or 0 for batch in known) / tasks if tasks else None,
        }
