"""Middleware that rate-limits each request and reads its body before the request reaches a route (ledger.md 16)."""

import asyncio
import re
from collections.abc import Callable
from contextlib import ExitStack, suppress

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from edgora.adapters.net.http_connections import client_key
from edgora.node.api.middleware.traffic import BodyRule, TrafficLimits
from edgora.node.api.middleware.uploaders import UploadAuthenticator
from edgora.node.host.settings import LimitSettings
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.web.problems import problem, problem_response
from edgora.wire.errors import EdgoraError

__all__ = ["BodyRule", "IngressMiddleware", "RateLimits", "TokenBuckets", "client_address"]

_CHUNK_PATH = re.compile("/v1/files/[^/]+/chunks/")
LINGER_S = 10.0
"""Seconds for which the body of a refused request is still read and discarded."""


class RateLimits:
    """Token buckets: `requests` for each client address, `txs` for each client address and each transaction sender."""

    def __init__(self, limits: LimitSettings, clock_s: Callable[[], float]) -> None:
        self.requests = TokenBuckets(limits.requests_per_s, limits.request_burst, clock_s, "requests")
        self.txs = TokenBuckets(limits.tx_per_s, limits.tx_burst, clock_s, "transactions")


def client_address(scope: Scope) -> str:
    """Return the rate-limit key of a request: the client's network address. The client is not authenticated."""
    client = scope.get("client")
    return client_key(client[0]) if client else "local"


def _forwarded_address(scope: Scope, header: bytes) -> str | None:
    """Return the client address that the trusted proxy put in `header`, without a port. None if there is none.

    Only the last entry counts, because the proxy appends it. The client may have forged the earlier entries.
    """
    values = [value for name, value in scope["headers"] if name == header]
    if not values:
        return None
    address = values[-1].decode("latin-1").rpartition(",")[2].strip()
    if address.startswith("["):  # [IPv6]:port
        address = address[1:].partition("]")[0]
    elif address.count(":") == 1:  # IPv4:port
        address = address.partition(":")[0]
    return address or None


class IngressMiddleware:
    """ASGI middleware that rate-limits by client address, reads the whole body, and passes it on in one message.

    The response to a request with a body is sent only after the body is freed. Otherwise a client that reads slowly
    would keep the body in memory.
    """

    def __init__(
        self,
        app: ASGIApp,
        *,
        traffic: TrafficLimits,
        request_limit: TokenBuckets,
        uploaders: UploadAuthenticator,
        client_header: str = "",
    ) -> None:
        """`client_header` is the header in which a trusted proxy passes the client's address; "" without a proxy.

        `traffic` limits the bytes of requests and responses in memory. `uploaders` identifies who sends an upload.
        """
        self._app, self._traffic, self._request_limit, self._uploaders = app, traffic, request_limit, uploaders
        self._client_header = client_header.lower().encode()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            await self._app(scope, receive, send)
            return
        if self._client_header and (forwarded := _forwarded_address(scope, self._client_header)):
            scope["client"] = (forwarded, 0)
        source = client_address(scope)
        if scope["type"] == "websocket":
            try:
                self._request_limit.take(source)
            except EdgoraError:
                await send({"type": "websocket.close"})
            else:
                await self._app(scope, receive, send)
            return
        app = self._app
        with ExitStack() as stack:
            try:
                # Chunks are counted apart, or a gigabyte would use up the requests of its sender's small tasks.
                self._request_limit.take(f"{source} chunks" if _CHUNK_PATH.match(scope["path"]) else source)
                stack.enter_context(self._traffic.charge_request(source))
                uploader = self._uploaders.identify(scope, source)
                if scope["method"] not in ("GET", "HEAD", "OPTIONS"):
                    async with self._traffic.read_body(scope, receive, uploader) as body:
                        replay = _replay_body(body, receive)
                        del body  # otherwise this name would keep the body in memory while the response is sent
                        app = await _buffer_response(app, scope, replay)  # `app` now only sends the response
            except EdgoraError as error:
                await _refuse(error, receive, send)
                return
            await self._traffic.send_response(app, scope, receive, send, source)


async def _refuse(error: EdgoraError, receive: Receive, send: Send) -> None:
    """Send an error response, then discard the request body for up to LINGER_S.

    If the connection closed at once, a client that is still sending would not see the response.
    """
    response = problem_response(problem(error), {"Connection": "close"})
    await send({"type": "http.response.start", "status": response.status_code, "headers": response.raw_headers})
    await send({"type": "http.response.body", "body": response.body, "more_body": True})
    with suppress(TimeoutError):
        async with asyncio.timeout(LINGER_S):
            while (await receive()).get("more_body"):
                pass
    await send({"type": "http.response.body"})


async def _buffer_response(app: ASGIApp, scope: Scope, receive: Receive) -> ASGIApp:
    """Run `app` and buffer its response. Return an ASGI application that sends the buffered response."""
    messages: list[Message] = []

    async def collect(message: Message) -> None:
        messages.append(message)

    async def send_buffered(_: Scope, __: Receive, send: Send) -> None:
        for message in messages:
            await send(message)

    try:
        await app(scope, receive, collect)
    except Exception:  # Starlette re-raises an error after responding to it; `problems` has already logged it
        if not messages:
            raise
    return send_buffered


def _replay_body(body: bytes, receive: Receive) -> Receive:
    """Return a `receive` that delivers `body` in one message and drops its reference, then defers to `receive`."""
    pending = [body]

    async def replay() -> Message:
        if pending:
            return {"type": "http.request", "body": pending.pop(), "more_body": False}
        return await receive()

    return replay
