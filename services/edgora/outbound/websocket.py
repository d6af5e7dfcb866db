"""A WebSocket that is opened by an HTTP client, and so has its proxies, certificates and logins."""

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
_BROKEN = (httpcore2.NetworkError, httpcore2.TimeoutException, OSError)


class Socket:
    """One task may read, and one may write. Each method but `close` raises Unavailable."""

    def __init__(self, response: httpx2.Response) -> None:
        self._response, self._stream = response, response.extensions["network_stream"]
        self._protocol = Protocol(Side.CLIENT, max_size=MAX_MESSAGE_BYTES)
        self._frames = deque[Any]()
        self._writing = asyncio.Lock()
        self.reads = 0
        """Grows whenever bytes arrive, even in the middle of a long message."""

    @classmethod
    async def open(
        cls,
        http: httpx2.AsyncClient,
        login: Callable[[str], Mapping[str, Any]],
        url: str,
        more: Mapping[str, str] | None = None,
        timeout_s: float = _HANDSHAKE_S,
    ) -> "Socket":
        headers = {
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": generate_key(),
            **(more or {}),
        }
        request = http.build_request("GET", url, headers=headers, timeout=None, extensions=dict(ENDLESS))
        try:
            response = await asyncio.wait_for(http.send(request, stream=True, **login(url)), timeout_s)
        except (httpx2.HTTPError, TimeoutError) as error:
            raise Unavailable(f"{request.url.host} is not reached: {failure_name(error)}") from None
        if response.status_code != 101:
            await response.aclose()
            fix = "a proxy on the way must pass WebSockets on: see docs/clusters.md"
            raise Unavailable(f"{request.url.host} answers a WebSocket with HTTP {response.status_code}", fix=fix)
        return cls(response)

    async def send(self, messages: Iterable[bytes]) -> None:
        async with self._writing:
            if self._protocol.state is not State.OPEN:
                raise Unavailable("the connection is closed")
            for message in messages:
                self._protocol.send_binary(message)
            try:
                await self._stream.write(b"".join(self._protocol.data_to_send()))
            except _BROKEN:
                raise Unavailable("the connection broke") from None

    async def receive(self) -> bytes:
        parts = []
        while True:
            while not self._frames:
                await self._read()
            frame: Frame = self._frames.popleft()
            if frame.opcode in DATA_OPCODES:
                parts.append(frame.data)
                if frame.fin:
                    return b"".join(parts)
            elif not self._writing.locked():
                await self.send(())  # the answer to a ping

    async def _read(self) -> None:
        data = b""
        if self._protocol.state is State.OPEN:
            with suppress(*_BROKEN):
                data = await self._stream.read(2**20)
        if not data:
            raise Unavailable("the connection broke")
        self.reads += 1
        self._protocol.receive_data(data)
        self._frames += self._protocol.events_received()

    async def close(self) -> None:
        with suppress(httpx2.HTTPError, *_BROKEN):
            await self._response.aclose()
