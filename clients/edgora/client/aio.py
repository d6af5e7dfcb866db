"""The asynchronous client. It performs the steps of a flow with asyncio."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from functools import cached_property
from types import TracebackType
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

import httpx2
import msgspec

from edgora.client import exits, flow, funding, orders, session
from edgora.client.connections import Connections
from edgora.client.flow import Delivery
from edgora.client.orders import Order
from edgora.client.race import Running
from edgora.client.session import Session
from edgora.client.shell import Shell, documented, node_urls, now_ms, reply_of, request_of
from edgora.client.steps import Flow, Follow, Http, OpenLock, Pause, Race, Reply, Turn, Unreachable
from edgora.wire import rest

__all__ = ["AsyncClient", "node_urls"]

P = ParamSpec("P")
T = TypeVar("T")
_EVENT_TIMEOUT = httpx2.Timeout(10.0, read=60.0)


def _method(
    steps: Callable[Concatenate[Session, P], Flow[T]],
) -> Callable[Concatenate["AsyncClient", P], Coroutine[Any, Any, T]]:
    async def perform(self: "AsyncClient", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._run(steps(self.session, *args, **kwargs))

    return documented(perform, steps)


class AsyncClient(Shell[httpx2.AsyncClient, asyncio.Lock, Awaitable[None]]):
    __doc__ = Shell.__doc__
    _http_class, _turn_class = httpx2.AsyncClient, asyncio.Lock

    connect = _method(session.connect)
    quote = _method(orders.quote)
    submit = _method(flow.submit)
    deliver = _method(flow.deliver)
    finish = _method(flow.finish)
    cancel = _method(flow.cancel)
    fund = _method(flow.fund)
    attested = _method(funding.attested)
    leave = _method(exits.leave)
    withdraw = _method(exits.withdraw)
    resume = _method(flow.resume)
    account = _method(session.account)
    servers = _method(session.servers)
    most_fuel = _method(orders.most_fuel)
    task = _method(session.task)
    why = _method(session.why)
    get = _method(session.get)

    async def compute(self, order: Order, patience_ms: int = 600_000) -> Delivery:
        """Submit an order and return its verified result. This is `submit` followed by `deliver`.

        patience_ms: The timeout for each wait in `submit`, and again for the result.
        """
        ticket = await self.submit(order, patience_ms=patience_ms)
        return await self.deliver(ticket, patience_ms)

    @cached_property
    def _connections(self) -> Connections:
        return Connections()

    async def aclose(self) -> None:
        """Close the connections. An HTTP client that you passed as `http` stays open."""
        if self._owns_http:
            await self._connections.aclose()
            await self._http.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.aclose()

    async def _run(self, steps: Flow[T]) -> T:
        answer: Any = None
        events: _Events | None = None
        signs = False
        try:
            while True:
                try:
                    step = steps.send(answer)
                except StopIteration as end:
                    result: T = end.value
                    return result
                answer = None
                match step:
                    case Http():
                        answer = (await self._race(Race((step,))))[0]
                    case Race():
                        answer = await self._race(step)
                    case Follow(url, after, wait_ms):
                        if events is not None and events.url != url:
                            await events.close()
                            events = None
                        events = events or _Events(self._http, url, after)
                        answer = await events.next(wait_ms)
                        if isinstance(answer, Unreachable):
                            events = None
                    case Pause(ms):
                        await asyncio.sleep(ms / 1000)
                    case Turn():
                        signs = await self._turn.acquire()
                    case OpenLock():
                        await self._open_lock(step)
                    case _:
                        answer = self._answer(step)
        finally:
            steps.close()
            if signs:
                self._turn.release()
            if events is not None:
                await events.close()

    async def _race(self, race: Race) -> Mapping[int, Reply | Unreachable | None]:
        running, sent = Running(race, now_ms()), dict[asyncio.Task[Reply | Unreachable], int]()
        try:
            while not running.over():
                sent |= {asyncio.create_task(self._send(race.requests[i])): i for i in running.begin(now_ms())}
                if running.over():
                    break
                wait_s = running.wait_ms(now_ms()) / 1000
                done, _ = await asyncio.wait(sent, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    running.answered(sent.pop(task), task.result())
        finally:
            for task in sent:
                task.cancel()
            await asyncio.gather(*sent, return_exceptions=True)
        return running.answers()

    async def _send(self, step: Http) -> Reply | Unreachable:
        if self._owns_http and self._connections.serves(step):
            return await self._connections.send(step)
        try:
            return reply_of(await self._http.request(**request_of(step)))
        except (httpx2.HTTPError, httpx2.StreamError) as error:
            return Unreachable(f"{type(error).__name__}: {error}")


class _Events:
    """A node's event stream. A background task reads it into a queue, so a timeout in `next` loses no event."""

    def __init__(self, http: httpx2.AsyncClient, url: str, after: int) -> None:
        self.url = url
        self._queue: asyncio.Queue[rest.Event | Unreachable] = asyncio.Queue(1024)
        self._task = asyncio.create_task(self._read(http, url, after))

    async def next(self, wait_ms: int) -> rest.Event | Unreachable | None:
        """Return the next event, or None after `wait_ms` without one. Unreachable is the last item of the stream."""
        try:
            return await asyncio.wait_for(self._queue.get(), wait_ms / 1000)
        except TimeoutError:
            return None

    async def close(self) -> None:
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)

    async def _read(self, http: httpx2.AsyncClient, url: str, after: int) -> None:
        reason = "the event stream has ended"
        try:
            async with http.sse(url, headers={"Last-Event-ID": str(after)}, timeout=_EVENT_TIMEOUT) as source:
                if source.response.status_code != 200:
                    reason = f"HTTP {source.response.status_code}"
                else:
                    async for sent in source:
                        if sent.data:
                            await self._queue.put(msgspec.json.decode(sent.data, type=rest.Event))
        except (httpx2.HTTPError, httpx2.StreamError, msgspec.DecodeError, UnicodeDecodeError) as error:
            reason = f"{type(error).__name__}: {error}"
        await self._queue.put(Unreachable(reason))
