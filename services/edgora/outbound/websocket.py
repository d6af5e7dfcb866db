"""WebSockets that are opened by an HTTP client, and so have its proxies, certificates and logins."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any

import httpcore2
import httpx2
from websockets.frames import DATA_OPCODES, Frame
from websockets.protocol import Protocol, Side, State
from websockets.utils import generate_key

from edgora.outbound.clients import ENDLESS, failure_name
from edgora.wire.errors import Unavailable
from edgora.wire.market.channels import MAX_MESSAGE_BYTES

_HANDSHAKE_S = 5.0
_READ_BYTES = 2**20
_BROKEN = (httpcore2.NetworkError, httpcore2.TimeoutException, OSError)
Login = Callable[[str], Mapping[str, Any]]
"""Returns the arguments with which httpx2 logs in at a URL."""


def _ignore(_count: int) -> None:
    pass


class _Frames:
    """What both kinds of socket do between their reads and writes."""

    def __init__(self, response: httpx2.Response, max_bytes: int) -> None:
        self._response, self._stream = response, response.extensions["network_stream"]
        self._protocol = Protocol(Side.CLIENT, max_size=max_bytes)
        self._frames, self._parts = deque[Any](), list[bytes]()
        self.reads = 0
        """Grows whenever bytes arrive, even in the middle of a long message."""

    @property
    def _is_open(self) -> bool:
        return self._protocol.state is State.OPEN and self._protocol.parser_exc is None

    def _framed(self, messages: Iterable[bytes]) -> bytes:
        """Return what is to be written, with the answers to pings."""
        if not self._is_open:
            raise Unavailable("the connection is closed")
        for message in messages:
            self._protocol.send_binary(message)
        return b"".join(self._protocol.data_to_send())

    def _take(self, data: bytes) -> None:
        if not data:
            raise Unavailable("the connection broke")
        self.reads += 1
        self._protocol.receive_data(data)
        self._frames += self._protocol.events_received()

    def _add_frame(self, frame: Frame) -> bytes | None:
        """Return the message that a frame of data completes, if any."""
        self._parts.append(bytes(frame.data))
        if not frame.fin:
            return None
        parts, self._parts = self._parts, []
        return b"".join(parts)


def _handshake(
    http: httpx2.Client | httpx2.AsyncClient, url: str, more: Mapping[str, str], timeout_s: float | None
) -> httpx2.Request:
    headers = {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": generate_key(),
        **more,
    }
    return http.build_request("GET", url, headers=headers, timeout=timeout_s, extensions=dict(ENDLESS))


def _not_reached(request: httpx2.Request, error: Exception) -> Unavailable:
    return Unavailable(f"{request.url.host} is not reached: {failure_name(error)}")


def _declined(request: httpx2.Request, status: int) -> Unavailable:
    fix = "a proxy on the way must pass WebSockets on: see docs/clusters.md"
    return Unavailable(f"{request.url.host} answers a WebSocket with HTTP {status}", fix=fix)


class Socket(_Frames):
    """One task may read, and one may write. Each method but `close` raises Unavailable."""

    def __init__(self, response: httpx2.Response, max_bytes: int = MAX_MESSAGE_BYTES) -> None:
        super().__init__(response, max_bytes)
        self._writing = asyncio.Lock()

    @classmethod
    async def open(
        cls,
        http: httpx2.AsyncClient,
        login: Login,
        url: str,
        more: Mapping[str, str] | None = None,
        timeout_s: float = _HANDSHAKE_S,
        max_bytes: int = MAX_MESSAGE_BYTES,
    ) -> "Socket":
        request = _handshake(http, url, more or {}, None)
        try:
            response = await asyncio.wait_for(http.send(request, stream=True, **login(url)), timeout_s)
        except (httpx2.HTTPError, TimeoutError) as error:
            raise _not_reached(request, error) from None
        if response.status_code != 101:
            await response.aclose()
            raise _declined(request, response.status_code)
        return cls(response, max_bytes)

    async def send(self, messages: Iterable[bytes]) -> None:
        async with self._writing:
            data = self._framed(messages)
            try:
                await self._stream.write(data)
            except _BROKEN:
                raise Unavailable("the connection broke") from None

    async def receive(self, on_bytes: Callable[[int], None] = _ignore) -> bytes:
        """`on_bytes` is told the size of each read."""
        while True:
            while not self._frames:
                data = b""
                with suppress(*_BROKEN):
                    data = await self._stream.read(_READ_BYTES) if self._is_open else b""
                self._take(data)
                on_bytes(len(data))
            if (frame := self._frames.popleft()).opcode not in DATA_OPCODES:
                if not self._writing.locked():
                    await self.send(())
            elif (message := self._add_frame(frame)) is not None:
                return message

    async def close(self) -> None:
        with suppress(httpx2.HTTPError, *_BROKEN):
            await self._response.aclose()


class BlockingSocket(_Frames):
    """One thread at a time uses it. Each method but `close` raises Unavailable."""

    @classmethod
    def open(cls, http: httpx2.Client, login: Login, url: str, max_bytes: int) -> "BlockingSocket":
        request = _handshake(http, url, {}, _HANDSHAKE_S)
        try:
            response = http.send(request, stream=True, **login(url))
        except httpx2.HTTPError as error:
            raise _not_reached(request, error) from None
        if response.status_code != 101:
            response.close()
            raise _declined(request, response.status_code)
        return cls(response, max_bytes)

    def ask(self, message: bytes, silence_s: float, on_bytes: Callable[[int], None]) -> bytes:
        """Send a message, and return the next one that arrives."""
        try:
            self._stream.write(self._framed([message]), silence_s)
            while True:
                while not self._frames:
                    self._take(data := self._stream.read(_READ_BYTES, silence_s) if self._is_open else b"")
                    on_bytes(len(data))
                if (frame := self._frames.popleft()).opcode not in DATA_OPCODES:
                    self._stream.write(self._framed(()), silence_s)
                elif (answer := self._add_frame(frame)) is not None:
                    return answer
        except _BROKEN:
            raise Unavailable("the connection broke") from None

    def close(self) -> None:
        with suppress(httpx2.HTTPError, *_BROKEN):
            self._response.close()
