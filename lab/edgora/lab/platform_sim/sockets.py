"""A WebSocket of the simulated network: frames for the client, and ASGI's messages for the node."""

import asyncio
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any

import httpx2
from websockets.frames import Frame, Opcode
from websockets.protocol import Protocol, Side


class SimulatedSocket(httpx2.AsyncByteStream):
    def __init__(self, delay: Callable[[], Awaitable[None]]) -> None:
        self._delay, self._protocol = delay, Protocol(Side.SERVER, max_size=None)
        self._to_node, self._to_client = (asyncio.Queue[MutableMapping[str, Any]]() for _ in range(2))
        self._to_node.put_nowait({"type": "websocket.connect"})
        self.receive, self.send = self._to_node.get, self._to_client.put

    def end(self, served: asyncio.Future[None]) -> None:
        self._to_client.put_nowait({"type": "websocket.close"})
        if not served.cancelled():
            served.result()

    async def response(self) -> httpx2.Response:
        is_accepted = (await self._to_client.get())["type"] == "websocket.accept"
        return httpx2.Response(101 if is_accepted else 403, stream=self, extensions={"network_stream": self})

    async def read(self, _most: int) -> bytes:
        if "bytes" not in (message := await self._to_client.get()):
            return b""
        self._protocol.send_binary(message["bytes"])
        return b"".join(self._protocol.data_to_send())

    async def write(self, data: bytes) -> None:
        await self._delay()
        self._protocol.receive_data(data)
        for frame in self._protocol.events_received():
            if isinstance(frame, Frame) and frame.opcode is Opcode.BINARY:
                self._to_node.put_nowait({"type": "websocket.receive", "bytes": bytes(frame.data)})

    async def aclose(self) -> None:
        self._to_node.put_nowait({"type": "websocket.disconnect", "code": 1006})
