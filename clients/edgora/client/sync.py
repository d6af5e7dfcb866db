"""The blocking client. It performs the steps of a flow in the calling thread."""

import threading
import time
from collections.abc import Callable, Generator, Mapping
from itertools import takewhile
from queue import Empty, SimpleQueue
from types import TracebackType
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

import httpx2
import msgspec

from edgora.client import exits, flow, funding, orders, session
from edgora.client.flow import Delivery
from edgora.client.orders import Order
from edgora.client.race import Running
from edgora.client.session import Session
from edgora.client.shell import Shell, documented, now_ms, request_of
from edgora.client.steps import Flow, Follow, Http, OpenLock, Pause, Race, Reply, Turn, Unreachable
from edgora.wire import rest

__all__ = ["Client"]

P = ParamSpec("P")
T = TypeVar("T")


def _method(steps: Callable[Concatenate[Session, P], Flow[T]]) -> Callable[Concatenate["Client", P], T]:
    def perform(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._run(steps(self.session, *args, **kwargs))

    return documented(perform, steps)


class Client(Shell[httpx2.Client, threading.Lock, None]):
    __doc__ = Shell.__doc__
    _http_class, _turn_class = httpx2.Client, threading.Lock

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

    def compute(self, order: Order, patience_ms: int = 600_000) -> Delivery:
        """Submit an order and return its verified result. This is `submit` followed by `deliver`.

        patience_ms: The timeout for each wait in `submit`, and again for the result.
        """
        ticket = self.submit(order, patience_ms=patience_ms)
        return self.deliver(ticket, patience_ms)

    def close(self) -> None:
        """Close the connections. An HTTP client that you passed as `http` stays open."""
        if self._owns_http:
            self._http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _run(self, steps: Flow[T]) -> T:
        answer: Any = None
        events: Generator[rest.Event | Unreachable | None, None, None] | None = None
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
                        answer = self._race(Race((step,)))[0]
                    case Race():
                        answer = self._race(step)
                    case Follow():
                        events = events or _events(self._http, step)
                        answer = next(events)
                        if not isinstance(answer, rest.Event):
                            events = None
                    case Pause(ms):
                        time.sleep(ms / 1000)
                    case Turn():
                        signs = self._turn.acquire()
                    case OpenLock():
                        self._open_lock(step)
                    case _:
                        answer = self._answer(step)
        finally:
            steps.close()
            if signs:
                self._turn.release()
            if events is not None:
                events.close()

    def _race(self, race: Race) -> Mapping[int, Reply | Unreachable | None]:
        """Send each request in its own thread. The thread of an abandoned request stops when more bytes arrive."""
        running, over = Running(race, now_ms()), threading.Event()
        answers = SimpleQueue[tuple[int, Reply | Unreachable | Exception]]()

        def send(place: int) -> None:
            try:
                answers.put((place, self._send(race.requests[place], over)))
            except Exception as error:  # not a network error, so the calling thread raises it
                answers.put((place, error))

        try:
            while not running.over():
                for place in running.begin(now_ms()):
                    threading.Thread(target=send, args=(place,), name="edgora request", daemon=True).start()
                if running.over():
                    break
                try:
                    place, answer = answers.get(timeout=running.wait_ms(now_ms()) / 1000)
                except Empty:
                    continue
                if isinstance(answer, Exception):
                    raise answer
                running.answered(place, answer)
        finally:
            over.set()
        return running.answers()

    def _send(self, step: Http, over: threading.Event) -> Reply | Unreachable:
        try:
            with self._http.stream(**request_of(step)) as response:
                body = b"".join(takewhile(lambda _: not over.is_set(), response.iter_bytes()))
            return Reply(response.status_code, body)
        except (httpx2.HTTPError, httpx2.StreamError) as error:
            return Unreachable(f"{type(error).__name__}: {error}")


def _events(http: httpx2.Client, step: Follow) -> Generator[rest.Event | Unreachable | None, None, None]:
    """Yield a node's events from one open stream. The last item is None after a timeout, or else Unreachable."""
    seconds = httpx2.Timeout(10.0, read=step.wait_ms / 1000)
    try:
        with http.sse(step.url, headers={"Last-Event-ID": str(step.after)}, timeout=seconds) as source:
            if source.response.status_code != 200:
                yield Unreachable(f"HTTP {source.response.status_code}")
                return
            for sent in source:
                if sent.data:
                    yield msgspec.json.decode(sent.data, type=rest.Event)
        yield Unreachable("the event stream has ended")
    except httpx2.ReadTimeout:
        yield None
    except (httpx2.HTTPError, httpx2.StreamError, msgspec.DecodeError, UnicodeDecodeError) as error:
        yield Unreachable(f"{type(error).__name__}: {error}")
