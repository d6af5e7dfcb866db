"""The asynchronous client. It performs the steps of a flow with asyncio.

A flow is a generator that yields steps, such as "send this request", and is sent their answers (see `steps`).
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, ClassVar, Concatenate, Self, overload

import httpx2
import msgspec

from edgora.client.account import exits, funding, holds, quoting, session
from edgora.client.account.session import Session
from edgora.client.channels.asynchronous import AsyncChannel
from edgora.client.channels.dispatch import Dispatcher
from edgora.client.channels.packs import ClientAccess
from edgora.client.deadlines import Deadline, asyncio_bound
from edgora.client.generation.work import generating_models
from edgora.client.maps.asynchronous import AsyncMap, AsyncMaps
from edgora.client.maps.driver import Driver
from edgora.client.maps.kernels import KernelInput, KernelResult, KernelWork
from edgora.client.maps.progress import MapProgress
from edgora.client.methods import at_once, described_as
from edgora.client.network.exchange import FAILURES, ReplyBody, unreachable
from edgora.client.network.hedging import RaceSchedule
from edgora.client.network.link import Transfer
from edgora.client.network.request_sockets import AsyncSockets
from edgora.client.network.steps import (
    AcquireMutex,
    Flow,
    Http,
    InThread,
    NextEvent,
    Now,
    OpenLock,
    Pause,
    Race,
    ReleaseMutex,
    Reply,
    Together,
    UnixTime,
    Unreachable,
)
from edgora.client.network.surveys import survey_if_due
from edgora.client.network.urls import node_urls
from edgora.client.offload.asynchronous import AsyncOffloaded
from edgora.client.offload.settings import OffloadSettings
from edgora.client.operations import Items, Operations
from edgora.client.programs.plans import Plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import Result, fetch_result
from edgora.client.sharing.calls import SharedCalls
from edgora.client.shell import Shell, copy_signature, loop_ms, request_arguments
from edgora.client.tasks import fee_bounds, flow
from edgora.client.tasks.evidence import evidence
from edgora.client.tasks.lies import look_for_lies
from edgora.client.tasks.locks import unless_open
from edgora.client.tasks.stored.database import DiskFull
from edgora.foundation.decoding import prepared
from edgora.foundation.stopping import cancel_and_wait
from edgora.outbound.clients import async_http_client
from edgora.outbound.websocket import Socket
from edgora.wire import rest
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.client.models.asynchronous import AsyncModel
    from edgora.client.models.calls import Caller
    from edgora.client.models.operations import Models

__all__ = ["AsyncClient", "node_urls"]

_EVENT_TIMEOUT = httpx2.Timeout(10.0, read=60.0)
_MAX_QUEUED_EVENTS = 128
_TYPES = {
    "ItemsT": Items,
    "MapT": AsyncMap[Any],
    "ModelT": "AsyncModel",
    "ChannelT": AsyncChannel,
    "OffloadedT": AsyncOffloaded,
}


@dataclass
class _Asynchronous(Operations[Items, AsyncMap[Any], "AsyncModel", AsyncChannel, AsyncOffloaded]):
    maps: AsyncMaps
    is_concurrent: ClassVar[bool] = True

    async def perform[T](self, steps: Flow[T]) -> T:
        result: T = await self.maps.run(steps)
        return result

    def bound(self, deadline: Deadline | None) -> AbstractAsyncContextManager[None]:
        return asyncio_bound(deadline)

    async def outcome(self, returned: Any) -> Any:
        return await returned

    def new_map(self, driver: Driver, items: Items) -> AsyncMap[Any]:
        return AsyncMap(self.maps, driver, items)

    async def drain(self, results: AsyncMap[Any], each: Callable[[Any], Awaitable[None]]) -> MapProgress:
        async with results:
            async for result in results:
                await each(result)
        return results.progress

    def new_channel(self, dispatcher: Callable[[ClientAccess], Dispatcher]) -> AsyncChannel:
        return AsyncChannel(dispatcher(self.client._channel_access()), self.maps.channels)  # noqa: SLF001 - its own client

    def new_offloaded(self, settings: OffloadSettings) -> AsyncOffloaded:
        return AsyncOffloaded(settings, self.client._channel_access(), self.maps.channels)  # noqa: SLF001 - its own client

    def new_model(self, models: "Models[AsyncMap[Any]]", caller: "Caller") -> "AsyncModel":
        from edgora.client.models.asynchronous import AsyncModel

        return AsyncModel(models, caller)


def _operation[**P, T](
    operation: Callable[Concatenate[_Asynchronous, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["AsyncClient", P], Coroutine[Any, Any, T]]:
    async def method(self: "AsyncClient", /, *args: P.args, **kwargs: P.kwargs) -> T:
        self._check_loop()
        async with asyncio_bound(Deadline.after(self._timeout_s)):
            return await operation(self._operations, *args, **kwargs)

    return described_as(method, operation, _TYPES)


def _client_method[**P, T](
    steps: Callable[Concatenate[Session, P], Flow[T]],
) -> Callable[Concatenate["AsyncClient", P], Coroutine[Any, Any, T]]:
    """Turn a flow into a method that runs it on the client's session."""

    async def perform(self: "AsyncClient", /, *args: P.args, **kwargs: P.kwargs) -> T:
        async with asyncio_bound(Deadline.after(self._timeout_s)):
            return await self._run(steps(self.session, *args, **kwargs))

    return copy_signature(perform, steps)


class AsyncClient(Shell[httpx2.AsyncClient, asyncio.Lock, Awaitable[None], AsyncMaps, AsyncSockets]):
    __doc__ = Shell.__doc__
    _new_http = staticmethod(async_http_client)
    _mutex_class = asyncio.Lock

    connect = _client_method(session.connect)
    deliver = _client_method(flow.deliver)
    fetch_result = _client_method(fetch_result)
    finish = _client_method(flow.finish)
    evidence = _client_method(evidence)
    cancel = _client_method(flow.cancel)
    fund = _client_method(flow.fund)
    attested = _client_method(funding.attested)
    leave = _client_method(exits.leave)
    withdraw = _client_method(exits.withdraw)
    resume = _client_method(flow.resume)
    account = _client_method(session.account)
    update_budget = _client_method(holds.update_budget)
    max_settling = _client_method(fee_bounds.max_settling)
    servers = _client_method(session.servers)
    most_fuel = _client_method(quoting.most_fuel)
    task = _client_method(session.task)
    why = _client_method(session.why)
    get = _client_method(session.get)
    quote = _operation(_Asynchronous.quote)
    quote_kernel = _operation(_Asynchronous.quote_kernel)
    plan = _operation(_Asynchronous.plan)
    submit = _operation(_Asynchronous.submit)
    compute = _operation(_Asynchronous.compute)
    call = _operation(_Asynchronous.call)
    model = _operation(_Asynchronous.model)
    classify = _operation(_Asynchronous.classify)
    detect = _operation(_Asynchronous.detect)
    embed = _operation(_Asynchronous.embed)
    chat = _operation(_Asynchronous.chat)
    chat_stream = at_once(_Asynchronous.chat_stream, _TYPES)
    transcribe = _operation(_Asynchronous.transcribe)
    generating_models = _client_method(generating_models)
    map = at_once(_Asynchronous.map, _TYPES)
    channel = at_once(_Asynchronous.channel, _TYPES)
    offload = at_once(_Asynchronous.offload, _TYPES)

    if TYPE_CHECKING:  # a wrapper would lose the overloads

        @overload
        async def run(
            self,
            program: Program,
            agreed: Plan | None = None,
            *,
            patience_ms: int | None = None,
            detach: bool = False,
            remark: Mapping[str, str] | None = None,
            on_result: Callable[[Result], None] | None = None,
            share: bool = False,
        ) -> Result: ...

        @overload
        async def run(
            self, program: str | KernelWork, agreed: os.PathLike[str] | bytes | KernelInput = b"", **options: Any
        ) -> KernelResult: ...

        async def run(self, *args: Any, **options: Any) -> Result | KernelResult: ...

    else:
        run = _operation(_Asynchronous.run)

    @property
    def _operations(self) -> _Asynchronous:
        return _Asynchronous(
            self.session,
            self.journal,
            self._limits,
            self._ready_models,
            self._shared_calls,
            self,
            self._timeout_s,
            self._maps,
        )

    def _channel_access(self) -> ClientAccess:
        return ClientAccess(
            self.session,
            self._run,
            partial(Socket.open, self._http, self._logins.arguments),
            partial(self._perform_common, UnixTime()),
            self._survey,
        )

    def _new_sockets(self) -> AsyncSockets:
        return AsyncSockets(self._http, self._logins.arguments, loop_ms)

    def _new_maps(self) -> AsyncMaps:
        maps = AsyncMaps(self._run, self.session, lambda: self._http.is_closed)
        self._shared_calls = SharedCalls(self.session, maps.run_beside)
        maps.before_close = self._shared_calls.close
        return maps

    async def aclose(self) -> None:
        """Cancel unfinished maps, and close the connections. An HTTP client that you passed as `http` stays open.

        It waits up to two seconds for cancellations, and logs a warning with the tasks that are left.
        Raises Untrusted if a result that it has returned unchecked is proven false by now.
        """
        try:
            await self._maps.close()
            if self.session.unchecked.delivered_ms and not self._is_in_another_loop():
                await self._run(look_for_lies(self.session, at_once=True))
        finally:
            self.session.unchecked.delivered_ms.clear()
            self._close_journal()
            if self._owns_http:
                # Connections of an event loop that has ended can only be left to the garbage collector.
                with suppress(RuntimeError) if self._is_in_another_loop() else nullcontext():
                    await self._sockets.close()
                    await self._http.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            await self._maps.close(is_interrupted=kind is not None)
        finally:
            await self.aclose()

    def _is_in_another_loop(self) -> bool:
        return self._maps.loop not in {None, asyncio.get_running_loop()}

    def _check_loop(self) -> None:
        """Connections belong to the event loop that has opened them. A user's own HTTP client may keep none."""
        if self._owns_http and self._is_in_another_loop():
            raise _another_loop()

    async def _run[T](self, steps: Flow[T]) -> T:
        """Perform each step that the flow yields, send it the answer, and return the flow's result."""
        self._check_loop()
        self._maps.loop = self._maps.loop or asyncio.get_running_loop()
        answer: Any = None
        events: _EventStream | None = None
        holds_mutex = False
        try:
            while True:
                try:
                    step = steps.send(answer)
                except StopIteration as end:
                    result: T = end.value
                    return result
                answer = None
                match step:
                    case Http():  # a race of one request, which enforces its timeout
                        answer = (await self._race(Race((step,))))[0]
                    case Race():  # several requests, with staggered starts
                        answer = await self._race(step)
                    case NextEvent(url, after, wait_ms):
                        if events is not None and events.url != url:
                            await events.close()
                            events = None
                        events = events or _EventStream(self._http, url, self._event_arguments(url, after))
                        answer = await events.next(wait_ms)
                        if isinstance(answer, Unreachable):
                            events = None
                    case Now():
                        answer = loop_ms()
                    case Pause(ms):
                        await asyncio.sleep(ms / 1000)
                    case InThread(call):
                        answer = await asyncio.to_thread(call)
                    case Together(flows):
                        answer = await self._together(flows)
                    case AcquireMutex():
                        holds_mutex = await self._signing_mutex.acquire()
                    case ReleaseMutex() if holds_mutex:
                        self._signing_mutex.release()
                        holds_mutex = False
                    case OpenLock():  # locks money on the chain for one task
                        with unless_open():
                            await self._open_lock(step)
                    case _:
                        answer = self._perform_common(step)
        except DiskFull:
            self._leave_results()  # the program can hardly have saved them
            raise
        finally:
            steps.close()
            if holds_mutex:
                self._signing_mutex.release()
            if events is not None:
                await events.close()

    async def _together[T](self, flows: Sequence[Flow[T]]) -> list[T]:
        tasks = [asyncio.create_task(self._run(steps)) for steps in flows]
        try:
            return await asyncio.gather(*tasks)
        finally:
            await cancel_and_wait(*tasks)

    def _survey(self) -> None:
        if not self.session.is_closing and (survey := survey_if_due(self.session, loop_ms())):
            self._maps.start_beside(survey)

    async def _race(self, race: Race) -> Mapping[int, Reply | Unreachable | None]:
        """Send hedged requests, and return the answers by request index."""
        self._survey()
        schedule = RaceSchedule(race, loop_ms(), self.session.link, self.session.witnesses())
        in_flight: dict[asyncio.Task[Reply | Unreachable], int] = {}  # the index of each task's request
        try:
            while not schedule.is_over():
                for index in schedule.start_due(loop_ms()):
                    in_flight[asyncio.create_task(self._send(schedule.transfers[index]))] = index
                for task, index in in_flight.items():
                    if schedule.transfers[index].is_over and not task.cancelling():
                        task.cancel()
                if schedule.is_over():  # `start_due` may have found a deadline passed
                    break
                wait_s = schedule.wait_ms(loop_ms()) / 1000
                done, _ = await asyncio.wait(in_flight, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    if not schedule.transfers[index := in_flight.pop(task)].is_over:
                        schedule.record_answer(index, task.result(), loop_ms())
        finally:
            schedule.close()
            await cancel_and_wait(*in_flight)
        return schedule.answers()

    async def _send(self, transfer: Transfer) -> Reply | Unreachable:
        step = transfer.request
        try:
            if self.session.has_lean_transfers and (reply := await self._sockets.ask(transfer)) is not None:
                return reply
            async with self._http.stream(**request_arguments(step), **self._logins.arguments(step.url)) as response:
                body = ReplyBody(response, transfer, loop_ms)
                async for part in response.aiter_bytes():
                    body.add(part)
        except FAILURES as error:
            return unreachable(error)
        except RuntimeError as error:
            if self._is_in_another_loop():
                raise _another_loop() from error
            raise
        return body.reply()


def _another_loop() -> Refused:
    return Refused(
        "this AsyncClient belongs to another event loop, such as that of an earlier asyncio.run",
        field="client",
        fix="open one in each loop, by `async with AsyncClient() as edge`; or use Client, which any thread may call",
    )


class _EventStream:
    """A node's event stream. A background task reads it into a queue, so a timeout in `next` loses no event."""

    def __init__(self, http: httpx2.AsyncClient, url: str, arguments: Mapping[str, Any]) -> None:
        self.url = url
        self._queue: asyncio.Queue[rest.Event | Unreachable] = asyncio.Queue(_MAX_QUEUED_EVENTS)
        self._task = asyncio.create_task(self._read(http, url, arguments))

    async def next(self, wait_ms: int) -> rest.Event | Unreachable | None:
        """Return the next event, or None after `wait_ms` without one. Unreachable is the last item of the stream."""
        try:
            async with asyncio.timeout(wait_ms / 1000):
                return await self._queue.get()
        except TimeoutError:
            return None

    async def close(self) -> None:
        await cancel_and_wait(self._task)

    async def _read(self, http: httpx2.AsyncClient, url: str, arguments: Mapping[str, Any]) -> None:
        reason = "the event stream has ended"
        try:
            async with http.sse(url, timeout=_EVENT_TIMEOUT, **arguments) as source:
                if source.response.status_code != 200:
                    reason = f"HTTP {source.response.status_code}"
                else:
                    async for message in source:
                        if message.data:
                            await self._queue.put(msgspec.json.decode(message.data, type=prepared(rest.Event)))
        except (*FAILURES, msgspec.DecodeError) as error:
            reason = unreachable(error).reason
        await self._queue.put(Unreachable(reason))
