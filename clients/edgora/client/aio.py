"""The asynchronous client. It performs the steps of a flow with asyncio.

A flow is a generator that yields steps, such as "send this request", and is sent their answers (see `steps`).
"""

import asyncio
import os
from collections.abc import AsyncIterable, Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from functools import cached_property
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Literal, ParamSpec, Self, TypeVar, overload

import httpx2
import msgspec

from edgora.client.account import exits, funding, orders, session
from edgora.client.account.orders import Order
from edgora.client.account.session import Session
from edgora.client.functions.calls import fix_shown, single_call
from edgora.client.maps import kernels
from edgora.client.maps.arguments import Mappable, ProofPath, ShowsProgress, kernel_driver, map_driver
from edgora.client.maps.asynchronous import AsyncMap, AsyncMaps
from edgora.client.maps.kernels import KernelInput, KernelResult, KernelWork
from edgora.client.models import require_libraries
from edgora.client.models.results import Box, Found, Label, ModelSource, Photo
from edgora.client.network.exchange import FAILURES, ReplyBody, unreachable
from edgora.client.network.hedging import RaceSchedule
from edgora.client.network.steps import (
    AcquireMutex,
    Flow,
    Http,
    NextEvent,
    Now,
    OpenLock,
    Pause,
    Race,
    ReleaseMutex,
    Reply,
    Together,
    Unreachable,
    Work,
)
from edgora.client.programs import plans, runs
from edgora.client.programs.plans import Plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import Result
from edgora.client.shell import Shell, copy_signature, loop_ms, node_urls, request_arguments
from edgora.client.tasks import flow
from edgora.client.tasks.flow import Delivery
from edgora.client.tasks.locks import unless_open
from edgora.outbound.clients import async_http_client
from edgora.wire import rest
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.client.models.asynchronous import AsyncModel, AsyncModels
    from edgora.client.models.ready import Vectors

__all__ = ["AsyncClient", "node_urls"]

P = ParamSpec("P")
T = TypeVar("T")
_EVENT_TIMEOUT = httpx2.Timeout(10.0, read=60.0)
_MAX_QUEUED_EVENTS = 128


def _client_method(
    steps: Callable[Concatenate[Session, P], Flow[T]],
) -> Callable[Concatenate["AsyncClient", P], Coroutine[Any, Any, T]]:
    """Turn a flow into a method that runs it on the client's session."""

    async def perform(self: "AsyncClient", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._run(steps(self.session, *args, **kwargs))

    return copy_signature(perform, steps)


class AsyncClient(Shell[httpx2.AsyncClient, asyncio.Lock, Awaitable[None]]):
    __doc__ = Shell.__doc__
    _new_http = staticmethod(async_http_client)
    _mutex_class = asyncio.Lock

    connect = _client_method(session.connect)
    quote = _client_method(orders.quote)
    quote_kernel = _client_method(kernels.quote_kernel)
    plan = _client_method(plans.plan)
    submit = _client_method(flow.submit)
    deliver = _client_method(flow.deliver)
    fetch_result = _client_method(runs.fetch_result)
    finish = _client_method(flow.finish)
    cancel = _client_method(flow.cancel)
    fund = _client_method(flow.fund)
    attested = _client_method(funding.attested)
    leave = _client_method(exits.leave)
    withdraw = _client_method(exits.withdraw)
    resume = _client_method(flow.resume)
    account = _client_method(session.account)
    servers = _client_method(session.servers)
    most_fuel = _client_method(orders.most_fuel)
    task = _client_method(session.task)
    why = _client_method(session.why)
    get = _client_method(session.get)

    async def compute(self, order: Order, patience_ms: int = 600_000) -> Delivery:
        """Submit an order and return its verified result. This is `submit` followed by `deliver`.

        patience_ms: The timeout for each wait in `submit`, and again for the result.
        """
        ticket = await self.submit(order, patience_ms=patience_ms)
        return await self.deliver(ticket, patience_ms)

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
    ) -> Result: ...

    @overload
    async def run(
        self, program: str | KernelWork, agreed: os.PathLike[str] | bytes | KernelInput = b"", **options: Any
    ) -> KernelResult: ...

    async def run(
        self,
        program: Program | str | KernelWork,
        agreed: Plan | os.PathLike[str] | bytes | KernelInput | None = None,
        *,
        patience_ms: int | None = None,
        detach: bool = False,
        remark: Mapping[str, str] | None = None,
        on_result: Callable[[Any], None] | None = None,
        **options: Any,
    ) -> Result | KernelResult:
        """Run your own program to its end, and return what it wrote. A program that fails is a result too: see `check`.

        Limits that you did not set start small. An attempt that meets one is paid, and the next gets more, within the
        plan's `maximum`. With a `Journal`, later runs start with what the module needed, and an equal call takes up a
        run whose client was killed. Cancelling the call cancels the task, for the price of what it has used.

        `run("sobel", Path("photo.jpg"))` runs a bundled kernel on a file of any size, and returns a `KernelResult`.

        agreed: A plan that the user has accepted. None makes one. After a kernel's name: its file, as a Path or bytes.
        patience_ms: The timeout for each wait. None waits as long as an attempt may take.
        detach: Leave the task running when interrupted.
        remark: Your own fields for the journal.
        on_result: Stores the result. Until it has returned, an equal call gets this result and pays nothing.
        options: For a kernel: its own as `options={...}`, and `max_cost`, `max_price`, `verify` and `deadline`.
        """
        if not isinstance(program, Program):
            driver = kernel_driver(
                self.session, self.journal, program, patience_ms=patience_ms, detach=detach, remark=remark, **options
            )
            async with AsyncMap[KernelResult](self._maps, driver, [agreed or b""]) as results:
                async for result in results:
                    if on_result is not None:
                        await asyncio.to_thread(on_result, result)
            return result
        if options or not isinstance(agreed, Plan | None):
            raise Refused("a Program has its input and its options already", field="program", fix="give them to it")
        state = runs.Run()
        try:
            return await self._run(runs.run(self.session, state, program, agreed, remark or {}, patience_ms, on_result))
        except asyncio.CancelledError:
            if not detach:
                await self._run(runs.abandon(self.session, state))
            raise

    async def call(self, function: Callable[..., T], /, *args: Any, **keywords: Any) -> T:
        """Call a Python function on an edge server. Return its value or raise its exception, and print what it printed.

        The helpers, constants, classes and pure-Python packages that it uses go along. Raises Refused, before anything is
        paid, for what cannot run there, and ProgramFailed if the call meets a limit. It can be cancelled.

        Keywords go to the function, except for these:

        packages: Installed packages to send besides those that the function is seen to use.
        files: Files and folders that it may read, as for a `Program`.
        seconds, memory, max_cost, verify: As for a `Program`.
        """
        with fix_shown():
            batch = await asyncio.to_thread(single_call, function, args, keywords)  # it may read packages from disk
            (outcome,) = batch.outcomes(await self.run(batch.program))
        value: T = outcome.unwrap()
        return value

    def map(
        self,
        what: Mappable,
        /,
        *iterables: Iterable[Any] | AsyncIterable[Any],
        ordered: bool = True,
        return_exceptions: bool = False,
        max_cost: int | str | None = None,
        progress: ShowsProgress = None,
        proof: ProofPath = None,
        **options: Any,
    ) -> AsyncMap[Any]:
        """Like `Client.map`, for `async for`. The iterables may be asynchronous too. Cancelling the loop cancels the map."""
        driver, items = map_driver(
            self.session,
            self.journal,
            what,
            iterables,
            ordered=ordered,
            return_exceptions=return_exceptions,
            max_cost=max_cost,
            progress=progress,
            proof=proof,
            options=options,
        )
        return AsyncMap(self._maps, driver, items)

    async def model(
        self,
        source: str | os.PathLike[str],
        *,
        public: bool | None = None,
        runtime: Literal["native", "sandbox"] | None = None,
        progress: bool | None = None,
        **limits: Any,
    ) -> "AsyncModel":
        """Open an ONNX model, to `run` or `map` on the servers. Nothing is sent yet. It needs the extra `models`.

        Raises Refused for a file that is no model, or has operators that the servers' runtime lacks.

        source: A file, a folder, or OWNER/NAME on Hugging Face, which may end in @REVISION and :FILE.
        public: Whether anybody may read the model, so that all users share one copy. None: only the ready models.
        runtime: "native" or "sandbox". None takes the native class where enough servers have the model installed.
        progress: Whether to show a download on stderr. None: on a terminal only.
        limits: For each task: `seconds`, `memory`, `max_cost`, `max_price`, `price`, `verify` and `deadline`, as for a
        `Program`.
        """
        return await self._models.open(source, public=public, runtime=runtime, progress=progress, **limits)

    async def classify(
        self, photo: Photo, top: int = 5, *, model: ModelSource | None = None, **options: Any
    ) -> Found[Label]:
        """Say what a photo shows: the `top` labels with their scores, best first. The list has `runtime`, `cost` and
        `save_proof`, like `Outputs`.

        photo: A path, a file's content, a Pillow image, or an array of uint8.
        model: A folder or a name on Hugging Face. By default it is ResNet-50, which is downloaded at first use.
        options: Those of `model`.
        """
        return await self._models.classify(photo, top, model, options)

    async def detect(
        self, photo: Photo, threshold: float = 0.8, *, model: ModelSource | None = None, **options: Any
    ) -> Found[Box]:
        """Find the objects in a photo whose score is at least `threshold`, best first. See `classify`; the default is DETR."""
        return await self._models.detect(photo, threshold, model, options)

    async def embed(self, texts: str | Iterable[str], *, model: ModelSource | None = None, **options: Any) -> "Vectors":
        """Return a vector for a text, or a row for each of many. See `classify`; the default is all-MiniLM-L6-v2.

        Here `max_cost` and `progress` are for all texts together, and `proof` names a file for their proof.
        """
        return await self._models.embed(texts, model, options)

    @cached_property
    def _models(self) -> "AsyncModels":
        require_libraries()
        from edgora.client.models.asynchronous import AsyncModels

        return AsyncModels(self.session, self._run, self.run, self.map)

    @cached_property
    def _maps(self) -> AsyncMaps:
        return AsyncMaps(self._run)

    async def aclose(self) -> None:
        """Cancel unfinished maps, and close the connections. An HTTP client that you passed as `http` stays open."""
        await self._maps.close()
        self._close_journal()
        if self._owns_http:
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

    async def _run(self, steps: Flow[T]) -> T:
        """Perform each step that the flow yields, send it the answer, and return the flow's result."""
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
                    case Work(call):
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
        finally:
            steps.close()
            if holds_mutex:
                self._signing_mutex.release()
            if events is not None:
                await events.close()

    async def _together(self, flows: Sequence[Flow[T]]) -> list[T]:
        tasks = [asyncio.create_task(self._run(steps)) for steps in flows]
        try:
            return await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _race(self, race: Race) -> Mapping[int, Reply | Unreachable | None]:
        schedule = RaceSchedule(race, loop_ms())
        in_flight: dict[asyncio.Task[Reply | Unreachable], int] = {}  # the index of each task's request
        try:
            while not schedule.is_over():
                for index in schedule.start_due(loop_ms()):
                    in_flight[asyncio.create_task(self._send(race.requests[index]))] = index
                if schedule.is_over():  # `start_due` may have found a deadline passed
                    break
                wait_s = schedule.wait_ms(loop_ms()) / 1000
                done, _ = await asyncio.wait(in_flight, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    schedule.record_answer(in_flight.pop(task), task.result())
        finally:
            for task in in_flight:
                task.cancel()
            await asyncio.gather(*in_flight, return_exceptions=True)
        return schedule.answers()

    async def _send(self, step: Http) -> Reply | Unreachable:
        body = ReplyBody()
        try:
            async with self._http.stream(**request_arguments(step), **self._logins.arguments(step.url)) as response:
                async for part in response.aiter_bytes():
                    body.add(part)
        except FAILURES as error:
            return unreachable(error)
        return body.reply(response.status_code)


class _EventStream:
    """A node's event stream. A background task reads it into a queue, so a timeout in `next` loses no event."""

    def __init__(self, http: httpx2.AsyncClient, url: str, arguments: Mapping[str, Any]) -> None:
        self.url = url
        self._queue: asyncio.Queue[rest.Event | Unreachable] = asyncio.Queue(_MAX_QUEUED_EVENTS)
        self._task = asyncio.create_task(self._read(http, url, arguments))

    async def next(self, wait_ms: int) -> rest.Event | Unreachable | None:
        """Return the next event, or None after `wait_ms` without one. Unreachable is the last item of the stream."""
        try:
            return await asyncio.wait_for(self._queue.get(), wait_ms / 1000)
        except TimeoutError:
            return None

    async def close(self) -> None:
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)

    async def _read(self, http: httpx2.AsyncClient, url: str, arguments: Mapping[str, Any]) -> None:
        reason = "the event stream has ended"
        try:
            async with http.sse(url, timeout=_EVENT_TIMEOUT, **arguments) as source:
                if source.response.status_code != 200:
                    reason = f"HTTP {source.response.status_code}"
                else:
                    async for message in source:
                        if message.data:
                            await self._queue.put(msgspec.json.decode(message.data, type=rest.Event))
        except (*FAILURES, msgspec.DecodeError) as error:
            reason = unreachable(error).reason
        await self._queue.put(Unreachable(reason))
