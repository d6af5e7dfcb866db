"""A reverse proxy: forwards a request to another HTTP server and returns the response.

The response is forwarded chunk by chunk, because it may be an event stream.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

import httpx2

from edgora.outbound.clients import async_http_client, failure_name
from edgora.outbound.websocket import Socket
from edgora.wire.errors import Unavailable

_REQUEST_HEADERS = ("content-type", "content-length", "idempotency-key", "last-event-id", "if-none-match", "x-real-ip")
"""The request headers that are forwarded. Others apply to one connection only, or would reveal too much."""
_RESPONSE_HEADERS = ("content-type", "content-length", "cache-control", "etag", "retry-after")
"""The response headers that are forwarded."""
_TIMEOUT_S = 60.0
"""How long the upstream server may be silent. Event streams send something every 15 s."""
_IDLE_S = 2.0
"""Idle connections are closed after this time. Otherwise the server might close one just as a request goes out."""


class NoAnswer(Unavailable):
    """The upstream server did not respond."""

    status = 502


@dataclass(frozen=True, slots=True)
class UpstreamResponse:
    """An upstream response whose body has not been read yet."""

    status: int
    headers: Mapping[str, str]
    body: AsyncIterator[bytes]


class HttpRelay:
    """Forwards requests to any upstream server, over pooled connections."""

    def __init__(self, transport: httpx2.AsyncBaseTransport | None = None) -> None:
        """`transport` replaces the default TCP transport."""
        limits = httpx2.Limits(max_connections=None, keepalive_expiry=_IDLE_S)
        # No reply is kept: each chunk is passed on before the next is read, and its receiver has the limit.
        self._http = async_http_client(transport=transport, timeout=_TIMEOUT_S, limits=limits, max_reply_bytes=None)

    @asynccontextmanager
    async def forward(
        self, method: str, url: str, headers: Mapping[str, str], body: AsyncIterator[bytes] | None
    ) -> AsyncIterator[UpstreamResponse]:
        """Forward a request and yield the response. Raises NoAnswer if the server does not respond."""
        request_headers = {name: headers[name] for name in _REQUEST_HEADERS if name in headers}
        request_headers["accept-encoding"] = "identity"  # the body is passed on raw, without content-encoding
        request = self._http.build_request(method, url, headers=request_headers, content=body)
        try:
            response = await self._http.send(request, stream=True)
        except httpx2.HTTPError as error:
            raise NoAnswer(f"{request.url.host}:{request.url.port} does not answer: {failure_name(error)}") from None
        try:
            response_headers = {name: response.headers[name] for name in _RESPONSE_HEADERS if name in response.headers}
            yield UpstreamResponse(response.status_code, response_headers, _body_chunks(response))
        finally:
            await response.aclose()

    @asynccontextmanager
    async def socket(self, url: str, headers: Mapping[str, str]) -> AsyncIterator[Socket]:
        """Yield a WebSocket to the upstream server. Raises Unavailable."""
        socket = await Socket.open(self._http, lambda _: {}, url, headers)
        try:
            yield socket
        finally:
            await socket.close()

    async def close(self) -> None:
        await self._http.aclose()


async def _body_chunks(response: httpx2.Response) -> AsyncIterator[bytes]:
    with suppress(httpx2.HTTPError):  # a server that shuts down breaks its event streams; clients resume them
        async for chunk in response.aiter_raw():
            yield chunk
