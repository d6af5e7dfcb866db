"""What happens to a request before its route: it is counted for a client, and its body is read (ledger.md 16)."""

import asyncio
from collections.abc import Callable
from contextlib import ExitStack, suppress

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from edgora.adapters.http_connections import network_of
from edgora.node.api.problems import problem, problem_response
from edgora.node.api.traffic import BodyRule, Traffic
from edgora.node.api.uploaders import Uploaders
from edgora.node.rates import Buckets
from edgora.node.settings import LimitSettings
from edgora.wire.errors import EdgoraError

__all__ = ["BodyRule", "Buckets", "Edge", "RateLimits", "source_of"]

LINGER_S = 10.0
"""How long a refused client may go on sending."""


class RateLimits:
    """How often a client may send requests, and a client or a sender transactions."""

    def __init__(self, limits: LimitSettings, clock_s: Callable[[], float]) -> None:
        self.requests = Buckets(limits.requests_per_s, limits.request_burst, clock_s, "requests")
        self.txs = Buckets(limits.tx_per_s, limits.tx_burst, clock_s, "transactions")


def source_of(scope: Scope) -> str:
    """The client that a request is counted for. It has proven nothing yet."""
    client = scope.get("client")
    return network_of(client[0]) if client else "local"


def _named_client(scope: Scope, header: bytes) -> str | None:
    """The client's address as our proxy names it; some proxies name its port, too.

    The proxy adds it at the end. The client may have written all that stands before.
    """
    named = [value for name, value in scope["headers"] if name == header]
    if not named:
        return None
    address = named[-1].decode("latin-1").rpartition(",")[2].strip()
    if address.startswith("["):
        address = address[1:].partition("]")[0]
    elif address.count(":") == 1:
        address = address.partition(":")[0]
    return address or None


class Edge:
    """ASGI middleware: limits requests by address, then reads the whole body and hands it on in one piece.

    A client may read its answer slowly. So the answer to a body is sent when the body is gone from memory.
    """

    def __init__(
        self, app: ASGIApp, *, traffic: Traffic, requests: Buckets, uploaders: Uploaders, client_header: str = ""
    ) -> None:
        """client_header: where a trusted proxy names the client; "" if there is none."""
        self._app, self._traffic, self._requests, self._uploaders = app, traffic, requests, uploaders
        self._client_header = client_header.lower().encode()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        if self._client_header and (named := _named_client(scope, self._client_header)):
            scope["client"] = (named, 0)
        source = source_of(scope)
        app = self._app
        with ExitStack() as held:
            try:
                self._requests.take(source)
                held.enter_context(self._traffic.request(source))
                uploader = self._uploaders.tell(scope, source)
                if scope["method"] not in ("GET", "HEAD", "OPTIONS"):
                    async with self._traffic.body(scope, receive, uploader) as body:
                        whole = _replayed(body, receive)
                        del body
                        app = await _answered(app, scope, whole)
            except EdgoraError as error:
                await _refuse(error, receive, send)
                return
            await self._traffic.answer(app, scope, receive, send, source)


async def _refuse(error: EdgoraError, receive: Receive, send: Send) -> None:
    """Answer, and then read on for a while. If we closed at once, a client that still sends would not see the answer."""
    answer = problem_response(problem(error), {"Connection": "close"})
    await send({"type": "http.response.start", "status": answer.status_code, "headers": answer.raw_headers})
    await send({"type": "http.response.body", "body": answer.body, "more_body": True})
    with suppress(TimeoutError):
        async with asyncio.timeout(LINGER_S):
            while (await receive()).get("more_body"):
                pass
    await send({"type": "http.response.body"})


async def _answered(app: ASGIApp, scope: Scope, receive: Receive) -> ASGIApp:
    """Have the application answer now. Returns an application that sends this answer."""
    answer: list[Message] = []

    async def keep(message: Message) -> None:
        answer.append(message)

    async def tell(_: Scope, __: Receive, send: Send) -> None:
        for message in answer:
            await send(message)

    try:
        await app(scope, receive, keep)
    except Exception:  # after its answer, Starlette raises for the server's log what `problems` has logged
        if not answer:
            raise
    return tell


def _replayed(body: bytes, receive: Receive) -> Receive:
    pending = [body]

    async def replay() -> Message:
        if pending:
            return {"type": "http.request", "body": pending.pop(), "more_body": False}
        return await receive()

    return replay
