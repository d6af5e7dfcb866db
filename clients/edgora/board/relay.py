"""A reverse proxy under /nodes, through which phones reach the nodes. The board, the platform's web page, serves it.

Phones cannot connect directly: nodes listen on loopback, and a phone accepts the board's certificate for one origin
only. The proxy forwards only the requests that `wire.rest.cors` allows. That excludes metrics, health checks, position
reports, and transactions other than those of UEs.
"""

import asyncio
from contextlib import suppress

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import StreamingResponse
from starlette.routing import Route, WebSocketRoute
from starlette.types import Receive, Scope, Send
from starlette.websockets import WebSocket, WebSocketDisconnect

from edgora.adapters.net.http_relay import HttpRelay
from edgora.board.nodes import BoardNodes
from edgora.board.settings import CLIENT_HEADER
from edgora.outbound.websocket import Socket
from edgora.wire.errors import Unavailable
from edgora.wire.rest.cors import is_open_to_browsers

__all__ = ["calls_route", "relay_route"]


class _ProxyApp:
    """The ASGI application that forwards one request to a node and streams the answer back."""

    def __init__(self, nodes: BoardNodes, relay: HttpRelay) -> None:
        self._nodes = nodes
        self._relay = relay

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        index = request.path_params["index"]
        path = f"/{request.path_params['path']}"
        url = next((node.url for node in self._nodes.nodes if node.index == index), None)
        if url is None or not is_open_to_browsers(request.method, path):
            raise HTTPException(404)
        client_address = request.client.host if request.client else ""
        # Nodes limit each client by the address in this header. Request headers have lower-case names, so this
        # replaces any value that the client sent itself.
        headers = {**request.headers, CLIENT_HEADER.lower(): client_address}
        query = f"?{request.url.query}" if request.url.query else ""
        body = None if request.method in {"GET", "HEAD"} else request.stream()
        try:
            async with self._relay.forward(request.method, f"{url}/v1{path}{query}", headers, body) as answer:
                await StreamingResponse(answer.body, answer.status, answer.headers)(scope, receive, send)
        except ClientDisconnect:
            return  # the client disconnected during its upload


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
        url = next((node.url for node in nodes.nodes if node.index == phone.path_params["index"]), None)
        path, sender = f"/tasks/{phone.path_params['id']}/calls", phone.client.host if phone.client else ""
        with suppress(Unavailable, WebSocketDisconnect):
            if url is not None and is_open_to_browsers("GET", path):
                async with relay.socket(f"{url}/v1{path}?{phone.url.query}", {CLIENT_HEADER: sender}) as node:
                    greeting = await node.receive()
                    await phone.accept()
                    ways = [
                        asyncio.ensure_future(way) for way in (to_node(phone, node), to_phone(phone, node, greeting))
                    ]
                    try:
                        await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
                    finally:
                        for way in ways:
                            way.cancel()
                        await asyncio.gather(*ways, return_exceptions=True)
        with suppress(RuntimeError, WebSocketDisconnect):  # the phone has closed it
            await phone.close()

    return WebSocketRoute("/nodes/{index:int}/v1/tasks/{id}/calls", calls)


def relay_route(nodes: BoardNodes, relay: HttpRelay) -> Route:
    """Return the proxy route, /nodes/<index>/v1/<path>. A node's index is its server id."""
    return Route("/nodes/{index:int}/v1/{path:path}", _ProxyApp(nodes, relay), methods=["GET", "HEAD", "PUT", "POST"])
