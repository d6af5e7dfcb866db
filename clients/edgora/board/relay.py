"""The reverse proxy through which the page reaches its platform, so that one port is enough.

To nodes it forwards only the requests that `wire.rest.cors` allows. That excludes metrics, health checks, position
reports, and transactions other than those of UEs. To the allocator it forwards one request, which changes nothing.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import suppress

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route, WebSocketRoute
from starlette.types import Receive, Scope, Send
from starlette.websockets import WebSocket, WebSocketDisconnect

from edgora.adapters.net.http_relay import HttpRelay
from edgora.board.nodes import BoardNodes
from edgora.board.settings import CLIENT_HEADER
from edgora.foundation.stopping import until_first_ends
from edgora.outbound.websocket import Socket
from edgora.wire.errors import NotFound, Unavailable
from edgora.wire.rest.cors import is_open_to_browsers

_DATA_TYPES = ("application/json", "application/problem+json", "text/event-stream")


class _Forwarded(Response):
    """The response that another server gives to a request, as a stream."""

    def __init__(self, relay: HttpRelay, request: Request, url: str, headers: Mapping[str, str]) -> None:
        super().__init__()
        self._relay, self._request, self._url, self._asked_with = relay, request, url, headers
        self._is_read = asyncio.Event()

    async def __call__(self, _scope: Scope, receive: Receive, send: Send) -> None:
        # A visitor who leaves ends the request upstream too, be it a solver's run or a wait for a node that hangs.
        async def until_left() -> None:
            await self._is_read.wait()
            while (await receive())["type"] != "http.disconnect":
                pass

        with suppress(ClientDisconnect):  # during its upload
            await until_first_ends(self._pass_on(send), until_left())

    async def _body(self) -> AsyncIterator[bytes]:
        async for chunk in self._request.stream():
            yield chunk
        self._is_read.set()

    async def _pass_on(self, send: Send) -> None:
        body = None if self._request.method in {"GET", "HEAD"} else self._body()
        if body is None:
            self._is_read.set()
        async with self._relay.forward(self._request.method, self._url, self._asked_with, body) as answer:
            # Under the board's origin, a server's page or script could read the visitor's key.
            given = answer.headers.get("content-type", "").partition(";")[0]
            headers = {**answer.headers, "content-type": given if given in _DATA_TYPES else "application/octet-stream"}
            await StreamingResponse(answer.body, answer.status, headers).stream_response(send)


def calls_route(nodes: BoardNodes, relay: HttpRelay) -> WebSocketRoute:
    """Return the route that passes the WebSocket of a channel's pack on."""

    async def to_node(phone: WebSocket, node: Socket) -> None:
        while message := (await phone.receive()).get("bytes"):
            await node.send([message])

    async def to_phone(phone: WebSocket, node: Socket, message: bytes) -> None:
        while True:
            await phone.send_bytes(message)
            message = await node.receive()

    async def calls(phone: WebSocket) -> None:
        url = nodes.relayed.get(phone.path_params["index"])
        path, sender = f"/tasks/{phone.path_params['id']}/calls", phone.client.host if phone.client else ""
        with suppress(Unavailable, WebSocketDisconnect):
            if url is not None and is_open_to_browsers("GET", path):
                async with relay.socket(f"{url}/v1{path}?{phone.url.query}", {CLIENT_HEADER: sender}) as node:
                    greeting = await node.receive()
                    await phone.accept()
                    with suppress(Exception):  # either side may break off in any way
                        await until_first_ends(to_node(phone, node), to_phone(phone, node, greeting))
        with suppress(RuntimeError, WebSocketDisconnect):  # the phone has closed it
            await phone.close()

    return WebSocketRoute("/nodes/{index:int}/v1/tasks/{id}/calls", calls)


def relay_route(nodes: BoardNodes, relay: HttpRelay) -> Route:
    """Return the proxy route, /nodes/<index>/v1/<path>. A node's index is its server id."""

    async def forward(request: Request) -> Response:
        url, path = nodes.relayed.get(request.path_params["index"]), f"/{request.path_params['path']}"
        if url is None or not is_open_to_browsers(request.method, path):
            raise HTTPException(404)
        # Nodes limit each client by the address in this header. Request headers have lower-case names, so this
        # replaces any value that the client sent itself.
        headers = {**request.headers, CLIENT_HEADER.lower(): request.client.host if request.client else ""}
        query = f"?{request.url.query}" if request.url.query else ""
        return _Forwarded(relay, request, f"{url}/v1{path}{query}", headers)

    return Route("/nodes/{index:int}/v1/{path:path}", forward, methods=["GET", "HEAD", "PUT", "POST"])


def solver_route(allocator_url: Callable[[], str], relay: HttpRelay) -> Route:
    """Return the route on which a visitor tries a solver. `allocator_url` returns "" while there is no allocator."""

    async def forward(request: Request) -> Response:
        if not (url := allocator_url().rstrip("/")):
            raise NotFound("this board knows no allocator", field="allocator", fix="start it with --allocator URL")
        return _Forwarded(relay, request, f"{url}/decisions/solve", {})

    return Route("/allocator/decisions/solve", forward, methods=["POST"])
