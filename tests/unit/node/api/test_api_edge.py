"""The edge: token buckets and bounded bodies, without a socket."""

import asyncio
import re
from collections.abc import Sequence
from typing import Any

import pytest
from fastapi import FastAPI
from hypothesis import given
from hypothesis import strategies as st

from edgora.adapters.net.loopback import free_port
from edgora.adapters.net.web_server import WebServer
from edgora.node.api.middleware import ingress, traffic
from edgora.node.api.middleware.ingress import BodyRule, IngressMiddleware
from edgora.node.api.middleware.traffic import TrafficLimits
from edgora.node.api.middleware.uploaders import UploadAuthenticator
from edgora.node.api.routes import bulk
from edgora.node.limits.rate_limits import MAX_KEYS, TokenBuckets
from edgora.node.limits.threads import MAX_INLINE_OCTETS
from edgora.web.problems import install
from edgora.wire.errors import TooMany

NOBODY = UploadAuthenticator(None, None)  # type: ignore[arg-type]
"""Nothing here is signed, so it asks nobody."""


class Clock:
    def __init__(self) -> None:
        self.now = 0.0

    def __call__(self) -> float:
        return self.now


def test_a_bucket_gives_its_burst_and_then_its_rate() -> None:
    clock = Clock()
    buckets = TokenBuckets(10, 20, clock, "things")
    buckets.take("a", 20)
    with pytest.raises(TooMany) as refused:
        buckets.take("a", 15)
    assert refused.value.retry_after_s == 2
    clock.now = 1.0
    buckets.take("a", 10)
    with pytest.raises(TooMany):
        buckets.take("a")
    buckets.take("b", 20)


@given(st.lists(st.tuples(st.floats(0, 3), st.integers(1, 5)), max_size=60))
def test_a_bucket_never_gives_more_than_burst_and_rate_allow(calls: Sequence[tuple[float, int]]) -> None:
    clock = Clock()
    buckets = TokenBuckets(2, 6, clock, "things")
    given_ = 0
    for wait, count in calls:
        clock.now += wait
        try:
            buckets.take("a", count)
            given_ += count
        except TooMany:
            pass
        assert given_ <= 6 + 2 * clock.now + 1e-6


def test_the_key_that_was_used_longest_ago_is_forgotten_first() -> None:
    buckets = TokenBuckets(1, 1, Clock(), "things")
    for number in range(MAX_KEYS + 1):
        buckets.take(str(number))
    buckets.take("0")  # forgotten, so it may ask again
    with pytest.raises(TooMany):
        buckets.take("2")


class Echo:
    """An application that reads its body and answers with its length."""

    def __init__(self) -> None:
        self.bodies: list[bytes] = []

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        message = await receive()
        self.bodies.append(message.get("body", b""))
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"ok"})


def behind_edge(app: Any, *rules: BodyRule, octets: int = 10**6) -> IngressMiddleware:
    """octets: on their way at a time."""
    return IngressMiddleware(
        app,
        traffic=TrafficLimits(rules, 10, octets),
        request_limit=TokenBuckets(1000, 1000, Clock(), "requests"),
        uploaders=NOBODY,
    )


async def call(
    app: IngressMiddleware,
    *,
    method: str = "POST",
    path: str = "/small",
    chunks: Sequence[bytes] = (),
    length: str | None = None,
    leaves: bool = False,
) -> int:
    parts = list(chunks) or [b""]
    sent: list[Any] = []

    async def receive() -> Any:
        if parts:
            part = parts.pop(0)
            return {"type": "http.request", "body": part, "more_body": bool(parts) or leaves}
        return {"type": "http.disconnect"}

    async def send(message: Any) -> None:
        sent.append(message)

    headers = [] if length is None else [(b"content-length", length.encode())]
    scope = {
        "type": "http",
        "method": method,
        "path": path,
        "headers": headers,
        "query_string": b"",
        "client": ("1.2.3.4", 1),
    }
    await app(scope, receive, send)
    return int(sent[0]["status"])


@pytest.mark.parametrize(
    ("value", "client"),
    [
        ("192.0.2.7", "192.0.2.7"),
        ("forged, 192.0.2.7:50123", "192.0.2.7"),
        ("2001:db8::7", "2001:db8::7"),
        ("[2001:db8::7]:50123", "2001:db8::7"),
        ("", None),
    ],
)
def test_a_client_is_the_address_that_the_proxy_added_without_its_port(value: str, client: str | None) -> None:
    header = b"x-forwarded-for"
    assert ingress._forwarded_address({"headers": [(header, b"forged"), (header, value.encode())]}, header) == client


async def test_bodies_are_bounded_by_what_is_declared_and_by_what_arrives() -> None:
    echo = Echo()
    app = behind_edge(echo, BodyRule(re.compile("/big/.*"), 100))
    assert await call(app, chunks=[b"12345", b"67890"]) == 200
    assert await call(app, chunks=[b"12345", b"678901"]) == 413
    assert await call(app, length="11") == 413
    assert await call(app, length="-1") == 413
    assert await call(app, length="ten") == 413
    assert await call(app, path="/big/one", chunks=[b"x" * 100], length="100") == 200
    assert await call(app, path="/bigger", chunks=[b"x" * 100]) == 413
    assert await call(app, chunks=[b"123"], leaves=True) == 400
    assert echo.bodies == [b"1234567890", b"x" * 100]


async def test_who_sends_a_whole_body_before_it_reads_sees_why_it_is_refused() -> None:
    server = await WebServer.start(port := free_port(), behind_edge(Echo()))
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(b"PUT /small HTTP/1.1\r\nHost: node\r\nContent-Length: %d\r\n\r\n" % 2**25)
    for _ in range(2**5):
        writer.write(bytes(2**20))
        await writer.drain()
    assert (await reader.read()).startswith(b"HTTP/1.1 413")
    writer.close()
    await server.stop()


async def test_nothing_more_is_done_for_a_delivery_whose_client_has_left() -> None:
    asked, given_up = asyncio.Event(), asyncio.Event()

    class Deliveries:
        async def wait_for_delivery(self, _task: bytes, _timeout_ms: int, **_how: bool) -> None:
            asked.set()
            try:
                await asyncio.Event().wait()
            finally:
                given_up.set()

    nothing: Any = None
    deliveries: Any = Deliveries()
    app = FastAPI()
    install(app)
    app.include_router(bulk.results_router(nothing, deliveries, nothing))
    messages = [{"type": "http.request", "body": b"", "more_body": False}]

    async def receive() -> Any:
        if messages:
            return messages.pop()
        await asked.wait()
        return {"type": "http.disconnect"}

    async def send(_message: Any) -> None:
        pass

    scope = {
        "type": "http",
        "method": "GET",
        "path": f"/v1/tasks/0x{bytes(32).hex()}/delivery",
        "query_string": b"",
        "headers": [],
    }
    await app(scope, receive, send)
    await given_up.wait()


async def test_a_body_that_drips_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(traffic, "BASE_TIMEOUT_S", 0.01)
    monkeypatch.setattr(ingress, "LINGER_S", 0.01)
    app = behind_edge(Echo())
    sent: list[Any] = []

    async def receive() -> Any:
        await asyncio.Event().wait()

    async def send(message: Any) -> None:
        sent.append(message)

    await app(
        {"type": "http", "method": "PUT", "path": "/", "query_string": b"", "headers": [], "client": None},
        receive,
        send,
    )
    assert sent[0]["status"] == 408


class Client:
    """Sends a body or takes an answer when it is told to."""

    def __init__(self, app: IngressMiddleware, address: str, path: str, body: bytes = b"") -> None:
        self.status, self.octets, self.going_on = 0, 0, asyncio.Event()
        self.taking = asyncio.Event()
        self.taking.set()
        self._parts = [body[:-1], body[-1:]]
        headers = [(b"content-length", str(len(body)).encode())]
        scope = {
            "type": "http",
            "method": "PUT" if body else "GET",
            "path": path,
            "query_string": b"",
            "headers": headers,
        }
        self.done = asyncio.ensure_future(app(scope | {"client": (address, 1)}, self._receive, self._send))

    async def _receive(self) -> Any:
        part = self._parts.pop(0)
        if not self._parts:
            await self.going_on.wait()
        return {"type": "http.request", "body": part, "more_body": bool(self._parts)}

    async def _send(self, message: Any) -> None:
        await self.taking.wait()
        if message["type"] == "http.response.start":
            self.status = message["status"]
        elif self.status == 200:
            self.octets += len(message["body"])
            await self.going_on.wait()

    async def halfway(self) -> int:
        """Let it come as far as it does. Returns the status of its answer; 0 for none."""
        for _ in range(20):
            await asyncio.sleep(0)
        return self.status


async def test_uploads_that_are_not_complete_leave_room_for_others() -> None:
    rule = BodyRule(re.compile("/up"), 3 * MAX_INLINE_OCTETS, max_in_memory=1)
    app = behind_edge(Echo(), rule, octets=8 * 5 * MAX_INLINE_OCTETS)
    slow = [Client(app, "192.0.2.1", "/up", b"x" * 2 * MAX_INLINE_OCTETS) for _ in range(2)]
    assert [await client.halfway() for client in slow] == [0, 429], "it has 2 of 5 parts, and 3 are left"
    other = Client(app, "192.0.2.2", "/up", b"y" * 2 * MAX_INLINE_OCTETS)
    assert await other.halfway() == 0
    for client in (slow[0], other):
        client.going_on.set()
        await client.done
        assert client.status == 200
    again = Client(app, "192.0.2.1", "/up", b"x" * 2 * MAX_INLINE_OCTETS)
    again.going_on.set()
    await again.done
    assert again.status == 200


async def test_who_does_not_read_its_answer_holds_up_no_other_upload() -> None:
    """Its connection may be full of an earlier answer, so that not even the first octet of this one goes out."""
    app = behind_edge(
        Echo(), BodyRule(re.compile("/up"), 3 * MAX_INLINE_OCTETS, max_in_memory=1), octets=8 * 5 * MAX_INLINE_OCTETS
    )
    idle, other = (Client(app, address, "/up", b"x" * 2 * MAX_INLINE_OCTETS) for address in ("192.0.2.1", "192.0.2.2"))
    idle.taking.clear()
    for client in (idle, other):
        client.going_on.set()
    async with asyncio.timeout(200):
        await other.done
    assert (other.status, idle.status) == (200, 0)
    idle.taking.set()
    await idle.done
    assert idle.status == 200


async def test_large_answers_count_until_they_are_taken() -> None:
    async def large(scope: Any, receive: Any, send: Any) -> None:
        headers = [(b"content-length", str(2 * MAX_INLINE_OCTETS).encode())]
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": bytes(2 * MAX_INLINE_OCTETS)})

    app = behind_edge(large, octets=4 * 5 * MAX_INLINE_OCTETS)
    idle = [Client(app, "192.0.2.1", "/") for _ in range(2)]
    assert [await client.halfway() for client in idle] == [200, 429]
    assert idle[0].octets == MAX_INLINE_OCTETS, "no more than a piece is handed over before it is taken"
    idle[0].going_on.set()
    await idle[0].done
    assert idle[0].octets == 2 * MAX_INLINE_OCTETS
