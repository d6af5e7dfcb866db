"""The blocking client. It performs the steps of a flow in the calling thread.

A flow is a generator that yields steps, such as "send this request", and is sent their answers (see
`client.network.steps`).
"""

import os
import threading
import time
from collections.abc import (
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Generator,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from concurrent.futures import Future
from contextvars import copy_context
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from queue import Empty, SimpleQueue
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Self, overload

import httpx2
import msgspec

from edgora.client.account import exits, funding, holds, quoting, session
from edgora.client.account.session import Session
from edgora.client.channels.blocking import Channel, in_own_thread
from edgora.client.channels.dispatch import Dispatcher
from edgora.client.channels.packs import ClientAccess
from edgora.client.deadlines import Deadline, blocking_bound, is_bounded, wait_s
from edgora.client.files.places import OutputPaths
from edgora.client.generation.work import generating_models
from edgora.client.limits import CHOICES, refuse_unknown
from edgora.client.maps.arguments import budget_of
from edgora.client.maps.blocking import Map, Maps, pull_from
from edgora.client.maps.driver import Driver
from edgora.client.maps.executor import Executor, open_clients
from edgora.client.maps.kernels import KernelInput, KernelResult, KernelWork
from edgora.client.maps.progress import MapProgress
from edgora.client.methods import at_once, described_as, to_its_end
from edgora.client.network.exchange import FAILURES, ReplyBody, unreachable
from edgora.client.network.hedging import RaceSchedule
from edgora.client.network.link import Transfer
from edgora.client.network.request_sockets import BlockingSockets
from edgora.client.network.steps import (
    AcquireMutex,
    Flow,
    Http,
    InThread,
    NextEvent,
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
from edgora.client.offload.blocking import Offloaded
from edgora.client.offload.settings import OffloadSettings
from edgora.client.operations import Items, Operations
from edgora.client.programs.plans import Plan
from edgora.client.programs.program import Files, Program
from edgora.client.programs.results import Result, fetch_result
from edgora.client.raising import asynccontextmanager
from edgora.client.sharing.calls import SharedCalls
from edgora.client.shell import KEEPALIVE_S, MAX_IDLE, Shell, copy_signature, now_ms, request_arguments
from edgora.client.tasks import fee_bounds, flow
from edgora.client.tasks.evidence import evidence
from edgora.client.tasks.lies import look_for_lies
from edgora.client.tasks.locks import unless_open
from edgora.client.tasks.stored.database import DiskFull
from edgora.foundation.decoding import prepared
from edgora.outbound.clients import async_http_client, http_client
from edgora.outbound.websocket import Socket
from edgora.wire import rest
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.client.models.blocking import Model
    from edgora.client.models.calls import Caller
    from edgora.client.models.operations import Models


_PIECE_BYTES = 2**18
_TURN = threading.RLock()
"""Flows in different threads share a session. They take turns between their steps, as under asyncio."""
_TYPES = {"ItemsT": Iterable[Any], "MapT": Map[Any], "ModelT": "Model", "ChannelT": Channel, "OffloadedT": Offloaded}


@dataclass
class _Blocking(Operations[Iterable[Any], Map[Any], "Model", Channel, Offloaded]):
    maps: Maps

    async def perform[T](self, steps: Flow[T]) -> T:
        result: T = self.maps.run(steps)
        return result

    @asynccontextmanager
    async def bound(self, deadline: Deadline | None) -> AsyncIterator[None]:
        with blocking_bound(deadline):
            yield

    async def outcome(self, returned: Any) -> Any:
        return returned

    def new_map(self, driver: Driver, items: Items) -> Map[Any]:
        if isinstance(items, AsyncIterable):
            raise Refused("the items are an asynchronous iterable", field="items", fix="use AsyncClient")
        return Map(self.maps, driver, partial(pull_from, iter(items)))

    async def drain(self, results: Map[Any], each: Callable[[Any], Awaitable[None]]) -> MapProgress:
        with results:
            for result in results:
                await each(result)
        return results.progress

    def new_channel(self, dispatcher: Callable[[ClientAccess], Dispatcher]) -> Channel:
        http = async_http_client()
        return Channel(dispatcher(self.client._channel_access(http)), http.aclose, self.maps.channels)  # noqa: SLF001 - its own client

    def new_offloaded(self, settings: OffloadSettings) -> Offloaded:
        http = async_http_client()
        return Offloaded(settings, self.client._channel_access(http), self.maps.channels, http.aclose)  # noqa: SLF001 - its own client

    def new_model(self, models: "Models[Map[Any]]", caller: "Caller") -> "Model":
        from edgora.client.models.blocking import Model

        return Model(models, caller)


def _operation[**P, T](
    operation: Callable[Concatenate[_Blocking, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Client", P], T]:
    def method(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        with blocking_bound(Deadline.after(self._timeout_s)):
            return to_its_end(operation(self._operations, *args, **kwargs))

    return described_as(method, operation, _TYPES)


def _client_method[**P, T](steps: Callable[Concatenate[Session, P], Flow[T]]) -> Callable[Concatenate["Client", P], T]:
    """Turn a flow into a method that runs it on the client's session."""

    def perform(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        with blocking_bound(Deadline.after(self._timeout_s)):
            return self._run(steps(self.session, *args, **kwargs))

    return copy_signature(perform, steps)


# `Shell` holds what this client shares with the asyncio one. None is the result type of the `open_lock` callback.
class Client(Shell[httpx2.Client, threading.Lock, None, Maps, BlockingSockets]):
    __doc__ = Shell.__doc__
    _new_http = staticmethod(http_client)
    _mutex_class = threading.Lock
    # An abandoned request keeps its connection, so those to one node that hangs could fill a limited pool.
    _pool_limits = httpx2.Limits(max_connections=None, max_keepalive_connections=MAX_IDLE, keepalive_expiry=KEEPALIVE_S)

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
    quote = _operation(_Blocking.quote)
    quote_kernel = _operation(_Blocking.quote_kernel)
    plan = _operation(_Blocking.plan)
    submit = _operation(_Blocking.submit)
    compute = _operation(_Blocking.compute)
    call = _operation(_Blocking.call)
    model = _operation(_Blocking.model)
    classify = _operation(_Blocking.classify)
    detect = _operation(_Blocking.detect)
    embed = _operation(_Blocking.embed)
    chat = _operation(_Blocking.chat)
    chat_stream = at_once(_Blocking.chat_stream, _TYPES)
    transcribe = _operation(_Blocking.transcribe)
    generating_models = _client_method(generating_models)
    map = at_once(_Blocking.map, _TYPES)
    channel = at_once(_Blocking.channel, _TYPES)
    offload = at_once(_Blocking.offload, _TYPES)

    if TYPE_CHECKING:  # a wrapper would lose the overloads

        @overload
        def run(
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
        def run(
            self, program: str | KernelWork, agreed: os.PathLike[str] | bytes | KernelInput = b"", **options: Any
        ) -> KernelResult: ...

        def run(self, *args: Any, **options: Any) -> Result | KernelResult: ...

    else:
        run = _operation(_Blocking.run)

    def executor(
        self,
        *,
        packages: str | Iterable[str] = (),
        files: Files = (),
        max_cost: int | str | None = None,
        outputs: OutputPaths = (),
        **limits: Any,
    ) -> Executor:
        """Return a `concurrent.futures.Executor` whose calls run on the servers, for asyncio, Dask and the like.

        packages: Packages to send with every function, besides those that it is seen to use.
        files: Files and folders that every function may read.
        max_cost: The most to pay for all its calls, in wei or as "0.001 ether".
        outputs: Files and folders that the functions write, to be saved here.
        limits: The others of `limited`.
        """
        refuse_unknown(
            limits, "an executor", ("fuel_limit", "output_bytes", "lock", "source", "public_files", *CHOICES)
        )
        runtime = self._limits.choosing(limits.pop("runtime", None)).runtime
        limits = self._limits.keywords({**self._limits.choices, **limits, "max_cost": max_cost})
        budget = budget_of(limits.pop("max_cost"))
        results = {
            "outputs": list(outputs) if isinstance(outputs, Iterator) else outputs,
            "unpickle": self._limits.unpickle,
            "accepts_differences": bool(limits.get("accept_differences")),
        }
        deadline = Deadline.after(self._timeout_s)
        return Executor(self.session, self._maps, packages, files, budget, limits, runtime, deadline, **results)

    @property
    def _operations(self) -> _Blocking:
        return _Blocking(
            self.session,
            self.journal,
            self._limits,
            self._ready_models,
            self._shared_calls,
            self,
            self._timeout_s,
            self._maps,
        )

    def _channel_access(self, http: httpx2.AsyncClient) -> ClientAccess:
        if not self._owns_http:
            fix = "use AsyncClient with an httpx2.AsyncClient, or leave http= out"
            raise Refused("a channel cannot connect through a blocking HTTP client", field="http", fix=fix)
        connect = partial(Socket.open, http, self._logins.arguments)
        unix_ms = partial(self._perform_common, UnixTime())
        return ClientAccess(self.session, partial(in_own_thread, self._run), connect, unix_ms, self._survey)

    def _new_sockets(self) -> BlockingSockets:
        return BlockingSockets(self._http, self._logins.arguments, now_ms)

    def _new_maps(self) -> Maps:
        maps = Maps(self._run, self.session, lambda: self._http.is_closed)
        self._shared_calls = SharedCalls(self.session, maps.run_beside)
        return maps

    def close(self) -> None:
        """Cancel unfinished maps, and close the connections. An HTTP client that you passed as `http` stays open.

        It waits up to two seconds for cancellations, and logs a warning with the tasks that are left.
        Raises Untrusted if a result that it has returned unchecked is proven false by now.
        """
        try:
            self._maps.close()
            self._run(look_for_lies(self.session, at_once=True))
        finally:
            self.session.unchecked.delivered_ms.clear()
            self._close_journal()
            if self._owns_http:
                self._sockets.close()
                self._http.close()

    def __enter__(self) -> Self:
        open_clients.append(self)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self in open_clients:
            open_clients.remove(self)
        try:
            self._maps.close(is_interrupted=kind is not None)
        finally:
            self.close()

    def _run[T](self, steps: Flow[T]) -> T:
        """Perform each step that the flow yields, send it the answer, and return the flow's result."""
        answer: Any = None
        events: Generator[rest.Event | Unreachable | None] | None = None
        holds_mutex = False
        try:
            while True:
                try:
                    with _TURN:
                        step = steps.send(answer)
                except StopIteration as end:
                    result: T = end.value
                    return result
                answer = None
                match step:
                    case Http():  # a race of one request, which enforces its timeout
                        answer = self._race(Race((step,)))[0]
                    case Race():
                        answer = self._race(step)
                    case NextEvent() if is_bounded():  # reading a stream cannot be interrupted, so poll instead
                        time.sleep(wait_s(step.wait_ms / 4000))
                    case NextEvent():
                        events = events or _read_events(self._http, step, self._event_arguments(step.url, step.after))
                        answer = next(events)
                        if not isinstance(answer, rest.Event):
                            events = None
                    case Pause(ms):
                        time.sleep(wait_s(ms / 1000))
                    case InThread(call):
                        answer = call()
                    case Together(flows):
                        answer = self._together(flows)
                    case AcquireMutex():
                        while not (holds_mutex := self._signing_mutex.acquire(timeout=wait_s())):
                            pass
                    case ReleaseMutex() if holds_mutex:
                        self._signing_mutex.release()
                        holds_mutex = False
                    case OpenLock():  # locks money on the contract; unrelated to the mutex
                        with unless_open():
                            self._open_lock(step)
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
                events.close()

    def _together[T](self, flows: Sequence[Flow[T]]) -> list[T]:
        """The threads are daemons, unlike those of a pool, so that Ctrl-C does not wait for a slow request."""
        if len(flows) == 1:
            return [self._run(flows[0])]
        results = [Future[T]() for _ in flows]

        def run(steps: Flow[T], result: Future[T]) -> None:
            try:
                result.set_result(self._run(steps))
            except Exception as error:
                result.set_exception(error)

        for pair in zip(flows, results, strict=True):
            threading.Thread(target=copy_context().run, args=(run, *pair), name="edgora flow", daemon=True).start()
        return [result.result() for result in results]

    def _survey(self) -> None:
        if not self.session.is_closing and (survey := survey_if_due(self.session, now_ms())):
            self._maps.start_beside(survey)

    def _race(self, race: Race) -> Mapping[int, Reply | Unreachable | None]:
        """Send hedged requests, each in its own thread, and return the answers by request index.

        The thread of an abandoned request stops when more bytes arrive.
        """
        self._survey()
        schedule = RaceSchedule(race, now_ms(), self.session.link, self.session.witnesses())
        answers = SimpleQueue[tuple[int, Reply | Unreachable | Exception]]()

        def send(index: int) -> None:
            try:
                answers.put((index, self._send(schedule.transfers[index])))
            except Exception as error:  # not a network error, so the calling thread raises it
                answers.put((index, error))

        try:
            while not schedule.is_over():
                for index in schedule.start_due(now_ms()):
                    threading.Thread(target=send, args=(index,), name="edgora request", daemon=True).start()
                if schedule.is_over():  # `start_due` may have found a deadline passed
                    break
                try:
                    index, answer = answers.get(timeout=wait_s(schedule.wait_ms(now_ms()) / 1000))
                except Empty:
                    continue
                if isinstance(answer, Exception):
                    raise answer
                schedule.record_answer(index, answer, now_ms())
        finally:
            schedule.close()
        return schedule.answers()

    def _send(self, transfer: Transfer) -> Reply | Unreachable:
        if self.session.has_lean_transfers and (reply := self._sockets.ask(transfer)) is not None:
            return reply
        if transfer.is_over:
            return Unreachable("the request was abandoned")
        step, arguments = transfer.request, request_arguments(transfer.request)
        if self._owns_http and transfer.size > _PIECE_BYTES:  # a user's transport may need the body as a whole
            arguments["content"], arguments["headers"]["Content-Length"] = _pieces_of(transfer), str(transfer.size)
        try:
            with self._http.stream(**arguments, **self._logins.arguments(step.url)) as response:
                body = ReplyBody(response, transfer, now_ms)
                for part in takewhile(lambda _: not transfer.is_over, response.iter_bytes()):
                    body.add(part)
        except FAILURES as error:
            return unreachable(error)
        return body.reply()


def _pieces_of(transfer: Transfer) -> Iterator[bytes]:
    """Yield a request's body, and break off once the request is abandoned."""
    for start in range(0, transfer.size, _PIECE_BYTES):
        if transfer.is_over:
            raise httpx2.WriteError("the request was abandoned")
        yield (transfer.request.body or b"")[start : start + _PIECE_BYTES]


def _read_events(
    http: httpx2.Client, step: NextEvent, arguments: Mapping[str, Any]
) -> Generator[rest.Event | Unreachable | None]:
    """Yield a node's events from one open stream. The last item is None after a timeout, or else Unreachable."""
    timeout = httpx2.Timeout(10.0, read=step.wait_ms / 1000)
    try:
        with http.sse(step.url, timeout=timeout, **arguments) as source:
            if source.response.status_code != 200:
                yield Unreachable(f"HTTP {source.response.status_code}")
                return
            for message in source:
                if message.data:
                    yield msgspec.json.decode(message.data, type=prepared(rest.Event))
        yield Unreachable("the event stream has ended")
    except httpx2.ReadTimeout:
        yield None
    except (*FAILURES, msgspec.DecodeError) as error:
        yield unreachable(error)
