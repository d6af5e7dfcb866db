"""The blocking client. It performs the steps of a flow in the calling thread.

A flow is a generator that yields steps, such as "send this request", and is sent their answers (see
`client.network.steps`).
"""

import os
import threading
import time
from collections.abc import AsyncIterable, Callable, Generator, Iterable, Mapping, Sequence
from concurrent.futures import Future
from functools import cached_property, partial
from itertools import takewhile
from queue import Empty, SimpleQueue
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Literal, ParamSpec, Self, TypeVar, overload

import httpx2
import msgspec

from edgora.client.account import exits, funding, orders, session
from edgora.client.account.orders import Order
from edgora.client.account.session import Session
from edgora.client.functions.calls import fix_shown, single_call
from edgora.client.maps import kernels
from edgora.client.maps.arguments import Mappable, ProofPath, ShowsProgress, budget_of, kernel_driver, map_driver
from edgora.client.maps.blocking import Map, Maps, pull_from
from edgora.client.maps.executor import Executor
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
from edgora.client.programs.program import Files, Program
from edgora.client.programs.results import Result
from edgora.client.shell import Shell, copy_signature, now_ms, request_arguments
from edgora.client.tasks import flow
from edgora.client.tasks.flow import Delivery
from edgora.client.tasks.locks import unless_open
from edgora.outbound.clients import http_client
from edgora.wire import rest
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.client.models.blocking import Model, Models
    from edgora.client.models.ready import Vectors

__all__ = ["Client"]

P = ParamSpec("P")
T = TypeVar("T")
_TURN = threading.RLock()
"""Flows in different threads share a session. They take turns between their steps, as under asyncio."""


def _client_method(steps: Callable[Concatenate[Session, P], Flow[T]]) -> Callable[Concatenate["Client", P], T]:
    """Turn a flow into a method that runs it on the client's session."""

    def perform(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._run(steps(self.session, *args, **kwargs))

    return copy_signature(perform, steps)


# `Shell` holds what this client shares with the asyncio one. None is the result type of the `open_lock` callback.
class Client(Shell[httpx2.Client, threading.Lock, None]):
    __doc__ = Shell.__doc__
    _new_http = staticmethod(http_client)
    _mutex_class = threading.Lock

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

    def compute(self, order: Order, patience_ms: int = 600_000) -> Delivery:
        """Submit an order and return its verified result. This is `submit` followed by `deliver`.

        patience_ms: The timeout for each wait in `submit`, and again for the result.
        """
        ticket = self.submit(order, patience_ms=patience_ms)
        return self.deliver(ticket, patience_ms)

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
    ) -> Result: ...

    @overload
    def run(
        self, program: str | KernelWork, agreed: os.PathLike[str] | bytes | KernelInput = b"", **options: Any
    ) -> KernelResult: ...

    def run(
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
        run whose client was killed. Ctrl-C cancels the task, for the price of what it has used.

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
            for result in Map[KernelResult](self._maps, driver, partial(pull_from, iter([agreed or b""]))):
                if on_result is not None:
                    on_result(result)
            return result
        if options or not isinstance(agreed, Plan | None):
            raise Refused("a Program has its input and its options already", field="program", fix="give them to it")
        state = runs.Run()
        try:
            return self._run(runs.run(self.session, state, program, agreed, remark or {}, patience_ms, on_result))
        except KeyboardInterrupt:
            if not detach:
                self._run(runs.abandon(self.session, state))
            raise

    def call(self, function: Callable[..., T], /, *args: Any, **keywords: Any) -> T:
        """Call a Python function on an edge server. Return its value or raise its exception, and print what it printed.

        The helpers, constants, classes and pure-Python packages that it uses go along. Raises Refused, before anything is
        paid, for what cannot run there, and ProgramFailed if the call meets a limit. Ctrl-C cancels it.

        Keywords go to the function, except for these:

        packages: Installed packages to send besides those that the function is seen to use.
        files: Files and folders that it may read, as for a `Program`.
        seconds, memory, max_cost, verify: As for a `Program`.
        """
        with fix_shown():
            batch = single_call(function, args, keywords)
            (outcome,) = batch.outcomes(self.run(batch.program))
        value: T = outcome.unwrap()
        return value

    def map(
        self,
        what: Mappable,
        /,
        *iterables: Iterable[Any],
        ordered: bool = True,
        return_exceptions: bool = False,
        max_cost: int | str | None = None,
        progress: ShowsProgress = None,
        proof: ProofPath = None,
        **options: Any,
    ) -> Map[Any]:
        """Apply a function, a program or a kernel to each item, on many servers at once. Return an iterator of results.

        Items are read only a little ahead, and small ones share a task. A task that a server loses or delays is run
        elsewhere. Ctrl-C cancels. With a `Journal`, an equal call goes on where this one was interrupted.

        what: A function; a `Program` or its module's path, whose results are `Result`s; or the name of a bundled
        kernel, whose results are `KernelResult`s.
        iterables: For a function, one for each argument. For a program: bytes or Paths for its standard input, or
        words or lists of words as further arguments. For a kernel: bytes or Paths, or dicts of options.
        ordered: With False, results come as they complete; `indexed()` gives each with its item's index.
        return_exceptions: Yield an item's exception in place of its result, instead of raising it.
        max_cost: The most to pay for the whole map, in wei or as "0.001 ether". Repeated work counts.
        progress: Whether to show a bar on stderr, or a callback for each `MapProgress`. None: on a terminal only.
        proof: The file for the proof of the whole map, which `edgora verify` checks. It holds the results too.
        options: For a function `kwargs`, `packages` and `files`; for a kernel `options`; for a path, what `Program`
        takes. For all: `seconds`, `max_price`, `price` and `verify`, and but for kernels `memory`.
        """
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
        if isinstance(items, AsyncIterable):
            raise Refused("the items are an asynchronous iterable", field="items", fix="use AsyncClient")
        return Map(self._maps, driver, partial(pull_from, iter(items)))

    def executor(
        self, *, packages: str | Iterable[str] = (), files: Files = (), max_cost: int | str | None = None, **limits: Any
    ) -> Executor:
        """Return a `concurrent.futures.Executor` whose calls run on the servers, for asyncio, Dask and the like.

        packages: Packages to send with every function, besides those that it is seen to use.
        files: Files and folders that every function may read.
        max_cost: The most to pay for all its calls, in wei or as "0.001 ether".
        limits: `seconds`, `memory`, `max_price` and `verify`, as for a `Program`.
        """
        return Executor(self.session, self._maps, packages, files, budget_of(max_cost), limits)

    def model(
        self,
        source: str | os.PathLike[str],
        *,
        public: bool | None = None,
        runtime: Literal["native", "sandbox"] | None = None,
        progress: bool | None = None,
        **limits: Any,
    ) -> "Model":
        """Open an ONNX model, to `run` or `map` on the servers. Nothing is sent yet. It needs the extra `models`.

        Raises Refused for a file that is no model, or has operators that the servers' runtime lacks.

        source: A file, a folder, or OWNER/NAME on Hugging Face, which may end in @REVISION and :FILE.
        public: Whether anybody may read the model, so that all users share one copy. None: only the ready models.
        runtime: "native" or "sandbox". None takes the native class where enough servers have the model installed.
        progress: Whether to show a download on stderr. None: on a terminal only.
        limits: For each task: `seconds`, `memory`, `max_cost`, `max_price`, `price`, `verify` and `deadline`, as for a
        `Program`.
        """
        return self._models.open(source, public=public, runtime=runtime, progress=progress, **limits)

    def classify(self, photo: Photo, top: int = 5, *, model: ModelSource | None = None, **options: Any) -> Found[Label]:
        """Say what a photo shows: the `top` labels with their scores, best first. The list has `runtime`, `cost` and
        `save_proof`, like `Outputs`.

        photo: A path, a file's content, a Pillow image, or an array of uint8.
        model: A folder or a name on Hugging Face. By default it is ResNet-50, which is downloaded at first use.
        options: Those of `model`.
        """
        return self._models.classify(photo, top, model, options)

    def detect(
        self, photo: Photo, threshold: float = 0.8, *, model: ModelSource | None = None, **options: Any
    ) -> Found[Box]:
        """Find the objects in a photo whose score is at least `threshold`, best first. See `classify`; the default is DETR."""
        return self._models.detect(photo, threshold, model, options)

    def embed(self, texts: str | Iterable[str], *, model: ModelSource | None = None, **options: Any) -> "Vectors":
        """Return a vector for a text, or a row for each of many. See `classify`; the default is all-MiniLM-L6-v2.

        Here `max_cost` and `progress` are for all texts together, and `proof` names a file for their proof.
        """
        return self._models.embed(texts, model, options)

    @cached_property
    def _models(self) -> "Models":
        require_libraries()
        from edgora.client.models.blocking import Models

        return Models(self.session, self._run, self.run, self.map)

    @cached_property
    def _maps(self) -> Maps:
        return Maps(self._run)

    def close(self) -> None:
        """Cancel unfinished maps, and close the connections. An HTTP client that you passed as `http` stays open."""
        self._maps.close()
        self._close_journal()
        if self._owns_http:
            self._http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            self._maps.close(is_interrupted=kind is not None)
        finally:
            self.close()

    def _run(self, steps: Flow[T]) -> T:
        """Perform each step that the flow yields, send it the answer, and return the flow's result."""
        answer: Any = None
        events: Generator[rest.Event | Unreachable | None, None, None] | None = None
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
                    case NextEvent():
                        events = events or _read_events(self._http, step, self._event_arguments(step.url, step.after))
                        answer = next(events)
                        if not isinstance(answer, rest.Event):
                            events = None
                    case Pause(ms):
                        time.sleep(ms / 1000)
                    case Work(call):
                        answer = call()
                    case Together(flows):
                        answer = self._together(flows)
                    case AcquireMutex():
                        holds_mutex = self._signing_mutex.acquire()
                    case ReleaseMutex() if holds_mutex:
                        self._signing_mutex.release()
                        holds_mutex = False
                    case OpenLock():  # locks money on the contract; unrelated to the mutex
                        with unless_open():
                            self._open_lock(step)
                    case _:
                        answer = self._perform_common(step)
        finally:
            steps.close()
            if holds_mutex:
                self._signing_mutex.release()
            if events is not None:
                events.close()

    def _together(self, flows: Sequence[Flow[T]]) -> list[T]:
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
            threading.Thread(target=run, args=pair, name="edgora flow", daemon=True).start()
        return [result.result() for result in results]

    def _race(self, race: Race) -> Mapping[int, Reply | Unreachable | None]:
        """Send hedged requests, each in its own thread, and return the answers by request index.

        The thread of an abandoned request stops when more bytes arrive.
        """
        schedule = RaceSchedule(race, now_ms())
        race_over = threading.Event()
        answers = SimpleQueue[tuple[int, Reply | Unreachable | Exception]]()

        def send(index: int) -> None:
            try:
                answers.put((index, self._send(race.requests[index], race_over)))
            except Exception as error:  # not a network error, so the calling thread raises it
                answers.put((index, error))

        try:
            while not schedule.is_over():
                for index in schedule.start_due(now_ms()):
                    threading.Thread(target=send, args=(index,), name="edgora request", daemon=True).start()
                if schedule.is_over():  # `start_due` may have found a deadline passed
                    break
                try:
                    index, answer = answers.get(timeout=schedule.wait_ms(now_ms()) / 1000)
                except Empty:
                    continue
                if isinstance(answer, Exception):
                    raise answer
                schedule.record_answer(index, answer)
        finally:
            race_over.set()
        return schedule.answers()

    def _send(self, step: Http, race_over: threading.Event) -> Reply | Unreachable:
        body = ReplyBody()
        try:
            with self._http.stream(**request_arguments(step), **self._logins.arguments(step.url)) as response:
                for part in takewhile(lambda _: not race_over.is_set(), response.iter_bytes()):
                    body.add(part)
        except FAILURES as error:
            return unreachable(error)
        return body.reply(response.status_code)


def _read_events(
    http: httpx2.Client, step: NextEvent, arguments: Mapping[str, Any]
) -> Generator[rest.Event | Unreachable | None, None, None]:
    """Yield a node's events from one open stream. The last item is None after a timeout, or else Unreachable."""
    timeout = httpx2.Timeout(10.0, read=step.wait_ms / 1000)
    try:
        with http.sse(step.url, timeout=timeout, **arguments) as source:
            if source.response.status_code != 200:
                yield Unreachable(f"HTTP {source.response.status_code}")
                return
            for message in source:
                if message.data:
                    yield msgspec.json.decode(message.data, type=rest.Event)
        yield Unreachable("the event stream has ended")
    except httpx2.ReadTimeout:
        yield None
    except (*FAILURES, msgspec.DecodeError) as error:
        yield unreachable(error)
