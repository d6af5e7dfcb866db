"""The WebSocket that carries a task's three requests, one at a time (`wire.rest.lean`).

Each request counts against the limits of its client as it would over HTTP. One that is not in the usual form is sent
back to HTTP, whose routes say what is wrong with it.
"""

import asyncio
import re
from contextlib import suppress

import msgspec
from fastapi import APIRouter, WebSocket, WebSocketDisconnect
from pydantic import TypeAdapter, ValidationError

from edgora.node.api.middleware.ingress import RateLimits, client_address
from edgora.node.api.middleware.uploaders import UploadAuthenticator
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.data.uploads import read_raw
from edgora.node.limits.fair_share import FairShare
from edgora.node.serving.parts import Services
from edgora.web.problems import error_response
from edgora.wire import rest
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import TooMany, WireError
from edgora.wire.rest import lean
from edgora.wire.rest.lean import SocketAnswer, SocketRequest

MOST_SOCKETS = 512
"""Of all clients together; one gets at most half. A client that finds no room uses HTTP."""
IDLE_S = lean.MAX_WAIT_MS / 1000 + 10
"""A socket is closed so long after its last request began."""
_USE_HTTP = SocketAnswer(lean.USE_HTTP, b"")


class _Requests:
    def __init__(self, services: Services, limits: RateLimits, uploaders: UploadAuthenticator) -> None:
        self._services, self._limits, self._uploaders = services, limits, uploaders
        self._submission = TypeAdapter(rest.TaskSubmission)

    async def answer(self, request: SocketRequest, address: str) -> bytes:
        try:
            self._limits.requests.take(address)
            answer = await self._perform(request, address)
        except ValidationError:
            answer = _USE_HTTP
        except Exception as error:
            response = error_response(error)
            answer = SocketAnswer(response.status_code, bytes(response.body))
        message = encode(answer)
        return message if len(message) <= lean.MAX_MESSAGE_BYTES else encode(_USE_HTTP)

    async def _perform(self, request: SocketRequest, address: str) -> SocketAnswer:
        services, line = self._services, request.line
        if found := lean.UPLOAD.fullmatch(line):
            path, _, query = line.removeprefix("PUT ").partition("?")
            scope = {"method": "PUT", "path": path, "query_string": query.encode()}
            owner_of, upload = self._uploaders.identify(scope, address).owner_of, read_raw(request.body)
            stored, is_new = await services.uploads.put(found[1], upload, owner_of, request.snippets, found[2])
            return SocketAnswer(201 if is_new else 200, msgspec.json.encode(stored))
        if found := _within_wait(lean.SUBMISSION.fullmatch(line)):
            submission = self._submission.validate_json(request.body)
            self._limits.txs.take(address)
            accepted = await services.submissions.open_task(submission, int(found[1]))
            return SocketAnswer(202, msgspec.json.encode(accepted))
        if found := _within_wait(lean.DELIVERY.fullmatch(line)):
            task = bytes.fromhex(found[1][2:])
            delivery = await services.deliveries.wait_for_delivery(task, int(found[2]), attested=True)
            return SocketAnswer(200, msgspec.json.encode(delivery))
        return _USE_HTTP


def _within_wait(found: re.Match[str] | None) -> re.Match[str] | None:
    return found if found and int(found.groups()[-1]) <= lean.MAX_WAIT_MS else None


def router(services: Services, limits: RateLimits, uploaders: UploadAuthenticator) -> APIRouter:
    routes, requests = lazy_router(), _Requests(services, limits, uploaders)
    places = FairShare(MOST_SOCKETS, "request sockets")

    async def request_socket(socket: WebSocket) -> None:
        address = client_address(socket.scope)
        with suppress(WebSocketDisconnect, RuntimeError):  # the latter for a socket that the client has closed
            if "origin" not in socket.headers:  # a browser would open it for any page, without regard to CORS
                with suppress(TooMany), places.hold(address):
                    await socket.accept()
                    await _serve(socket, requests, address)
            await socket.close()

    routes.add_websocket_route(lean.SOCKET_PATH, request_socket)
    return routes


async def _serve(socket: WebSocket, requests: _Requests, address: str) -> None:
    """Return when the client leaves, is idle, sends what is no request, or sends one before it has its last answer."""

    async def answer(request: SocketRequest) -> None:
        message = await requests.answer(request, address)
        with suppress(WebSocketDisconnect, RuntimeError):
            await socket.send_bytes(message)

    answering: asyncio.Task[None] | None = None
    is_poll = False
    try:
        with suppress(TimeoutError, WireError):
            async with asyncio.timeout(IDLE_S) as idle:
                while (message := (await socket.receive()).get("bytes")) and (answering is None or answering.done()):
                    request = decode(message, SocketRequest)
                    answering, is_poll = asyncio.create_task(answer(request)), request.line.startswith("GET")
                    idle.reschedule(asyncio.get_running_loop().time() + IDLE_S)
    finally:
        if answering is not None:
            if is_poll:  # as over HTTP, the other two go on without their client
                answering.cancel()
            await asyncio.wait([answering])
