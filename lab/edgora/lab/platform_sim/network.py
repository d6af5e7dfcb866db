"""HTTP between the parts of a simulated platform. It opens no socket: a URL that names no node is not reached."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, MutableMapping
from functools import partial
from typing import Any

import httpx2

from edgora.foundation.stopping import cancel_and_wait
from edgora.lab.platform_sim.seeds import Delays
from edgora.lab.platform_sim.sockets import SimulatedSocket

PACED = "paced"
"""The extension of a request whose body reaches the node piece by piece, as its stream yields it."""
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Application = Callable[[Message, Receive, Send], Awaitable[None]]
"""As ASGI defines it."""


class OpenRequests:
    """The requests that each node is working on, which end with it."""

    def __init__(self) -> None:
        self._tasks = defaultdict[int, dict[asyncio.Future[Any], None]](dict)

    def start[T](self, node: int, work: Awaitable[T]) -> asyncio.Future[T]:
        task = asyncio.ensure_future(work)
        self._tasks[node][task] = None
        task.add_done_callback(self._tasks[node].pop)
        return task

    async def serve[T](self, node: int, work: Awaitable[T]) -> T:
        """Return the answer. Raises ConnectionError if the node is killed first."""
        task = self.start(node, work)
        try:
            await asyncio.wait([task])
        finally:
            task.cancel()
        if task.cancelled():
            raise ConnectionResetError
        return task.result()

    async def abort(self, node: int) -> None:
        await cancel_and_wait(*self._tasks[node])


class Network:
    """The nodes' applications by host name."""

    def __init__(self, requests: OpenRequests, delays: Delays) -> None:
        self.requests, self.delays = requests, delays
        self.hosts: dict[str, tuple[int, Application]] = {}
        """The number and application of each node that runs."""

    def transport(self, address: str) -> httpx2.AsyncBaseTransport:
        """Return the way to all nodes for whoever has this IP address."""
        return _Transport(self, address)


class _Transport(httpx2.AsyncBaseTransport):
    """Unlike httpx2's own for ASGI, it passes a reply on while that is written, as event streams need."""

    def __init__(self, network: Network, address: str) -> None:
        self._network, self._address = network, address

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        network, url = self._network, request.url
        await network.delays.wait("http", self._address, url.host)
        if url.host not in network.hosts:
            raise httpx2.ConnectError("connection refused", request=request)
        node, application = network.hosts[url.host]
        scope = {
            "type": "http",
            "asgi": {"version": "3.0"},
            "http_version": "1.1",
            "method": request.method,
            "headers": [(name.lower(), value) for name, value in request.headers.raw],
            "scheme": url.scheme,
            "path": url.path,
            "raw_path": url.raw_path.split(b"?")[0],
            "query_string": url.query,
            "server": (url.host, url.port or 80),
            "client": (self._address, 40_000),
            "root_path": "",
        }
        if request.headers.get("upgrade") == "websocket":
            socket = SimulatedSocket(partial(network.delays.wait, "http", self._address, url.host))
            served = application({**scope, "type": "websocket"}, socket.receive, socket.send)
            network.requests.start(node, served).add_done_callback(socket.end)
            return await socket.response()
        exchange = _Exchange(request.stream if request.extensions.get(PACED) else await request.aread())
        network.requests.start(node, application(scope, exchange.receive, exchange.send)).add_done_callback(
            exchange.end
        )
        try:
            start = await exchange.next_message()
        except BaseException:
            await exchange.aclose()
            raise
        return httpx2.Response(start["status"], headers=start.get("headers", []), stream=exchange)


class _Exchange(httpx2.AsyncByteStream):
    """One request as the application sees it, and the body of its reply as the client does."""

    def __init__(self, body: Any) -> None:
        self._body: bytes | AsyncIterator[bytes] | None = body if isinstance(body, bytes) else aiter(body)
        self._sent = asyncio.Queue[Message | None]()
        self._closed = asyncio.Event()

    async def receive(self) -> Message:
        if isinstance(self._body, AsyncIterator):
            try:
                return {"type": "http.request", "body": await anext(self._body), "more_body": True}
            except StopAsyncIteration:
                self._body = b""
            except httpx2.TransportError:
                self._body = None
                return {"type": "http.disconnect"}
        if self._body is not None:
            body, self._body = self._body, None
            return {"type": "http.request", "body": body, "more_body": False}
        await self._closed.wait()
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        self._sent.put_nowait(message)

    def end(self, served: asyncio.Future[None]) -> None:
        self._sent.put_nowait(None)
        if not served.cancelled():
            served.exception()  # the application has logged it, and answered with status 500

    async def next_message(self) -> Message:
        message = await self._sent.get()
        if message is None:
            raise httpx2.ReadError("connection reset")
        return message

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while True:
            message = await self.next_message()
            yield bytes(message.get("body", b""))
            if not message.get("more_body"):
                return

    async def aclose(self) -> None:
        self._closed.set()
