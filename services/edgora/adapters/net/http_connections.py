"""uvicorn's HTTP protocol with size limits, timeouts, connection limits and a lingering close.

Plain uvicorn accepts headers of any length. It also waits for ever for a connection's first request, and for a client
that does not read its response. And it drops the body of a request that offers an upgrade which it does not take.
If it closes a connection on which the client is still sending, the system resets it, and the client loses the response.
"""

import asyncio
import os
import re
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from ipaddress import IPv6Address, IPv6Network
from typing import NamedTuple, cast
from weakref import WeakKeyDictionary

import httptools
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

HEAD_SECONDS = 15.0
"""The timeout for a request's headers, counted from the connection's opening or the request's first byte."""
MAX_HEADER_OCTETS = 64 * 1024
"""The limit on consecutive bytes outside a body: path, headers and trailers."""
TAKE_SECONDS = 30.0
"""How long a client may leave a pending response unread before its connection is aborted."""
_MIN_TAKEN_OCTETS = 32 * 1024
"""A client that has read this much in that time is on a slow link, and gets the time again."""
IDLE_SECONDS = 620
"""How long a connection stays open between requests. Its client should close first, or a request may meet the close.

aiohttp keeps one for 15 s, nginx and AWS's load balancers for 60, Go for 90, OkHttp for 300, and Google Cloud's for 600.
"""
MOST_IDLE = 4096
"""The idle connections of one server. Beyond this, or a quarter of the limit on open files, the oldest is closed."""
DRAIN_SECONDS = 30.0
"""How long the rest of a request is read and dropped after its response (RFC 9112, 9.6)."""
_MIN_DRAINED_OCTETS, _DRAIN_ROUNDS = 2**20, 10
"""A client that has sent this much in that time gets the time again, for so many rounds in all."""


def client_key(host: str) -> str:
    """Return the key that identifies a client: its IPv4 address, or its IPv6 /64 network, which one client controls."""
    if ":" not in host:
        return host
    try:
        address = IPv6Address(host.partition("%")[0])  # without a zone, such as %eth0
    except ValueError:
        return host
    if address.ipv4_mapped:
        return str(address.ipv4_mapped)
    return str(address if address.is_loopback else IPv6Network((int(address), 64), strict=False))


def _most_of_one() -> int:
    """Return the connection limit per client: half of this process's limit on open files."""
    try:
        max_files = os.sysconf("SC_OPEN_MAX")
    except AttributeError, ValueError:  # Windows has no such limit
        max_files = -1
    return max_files // 2 if max_files > 0 else 1_000_000  # -1 is "unlimited", as `ulimit -n` may say on macOS


class _UnfinishedRequest(NamedTuple):
    """What uvicorn's cycle has in place of the transport while its request is arriving, so that `close` can linger."""

    write: Callable[[bytes], None]
    is_closing: Callable[[], bool]
    close: Callable[[], None]


class HttpConnection(HttpToolsProtocol):
    """The protocol class for `uvicorn.Config(http=...)`.

    One client may hold at most half of all possible connections. Loopback clients have no limit, because they may be a
    proxy.
    """

    open_per_client = Counter[str]()
    """The number of open connections per client, shared by all instances."""
    _idle_per_server = WeakKeyDictionary[object, dict["HttpConnection", None]]()
    """The idle connections, oldest first."""
    _is_in_body = False
    """Whether the newest request's head has arrived, and its end has not."""
    _is_lingering = False
    """Whether the last response is written, and all that arrives is dropped."""
    _keeps_alive_after_body = False
    _drained_octets = 0
    _drain_timer: asyncio.TimerHandle | None = None
    _head_octets = 0
    """Consecutive bytes received outside a body. Body data resets it, as does the end of headers or a request."""
    _plain_head = b""
    """Set while a request offers an upgrade that we decline, such as Java's h2c: its head without the offer."""
    _header_timer: asyncio.TimerHandle | None = None
    _write_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._idle = self._idle_per_server.setdefault(self.server_state, {})
        self._client_key = client_key(self.client[0]) if self.client else "127.0.0.1"
        self.open_per_client[self._client_key] += 1
        is_loopback = self._client_key.startswith(("127.", "::1"))
        if self.open_per_client[self._client_key] > _most_of_one() and not is_loopback:
            transport.abort()
        else:
            self._start_header_timer()

    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_header_timer()
        self._stop_drain_timer()
        self._end_idling()
        self._count_out()
        if self.cycle is not None:
            self.cycle.transport = self.transport  # or the two would keep each other alive
        super().connection_lost(exc)
        self._stop_write_timer()

    def handle_websocket_upgrade(self) -> None:
        """Another protocol takes the connection, and its end is not reported here. Its route limits how many last."""
        self._count_out()
        super().handle_websocket_upgrade()

    def _count_out(self) -> None:
        self.open_per_client[self._client_key] -= 1
        if not self.open_per_client[self._client_key]:
            del self.open_per_client[self._client_key]

    def data_received(self, data: bytes | memoryview) -> None:
        self._drained_octets += len(data)
        if self._is_lingering:
            return
        self._head_octets += len(data)
        rest: bytes | memoryview = data
        try:
            while rest:
                rest = self._parse(rest)
        except httptools.HttpParserError as error:
            self.logger.warning(message := "Invalid HTTP request received.")
            if isinstance(error, httptools.HttpParserInvalidMethodError) and re.match(rb"[A-Z]+ /", data):
                self._refuse(HTTPStatus.NOT_IMPLEMENTED, "This method is not known; /docs lists the requests.")
            elif self._is_between_requests():
                self._refuse(HTTPStatus.BAD_REQUEST, message)
            else:
                self.send_400_response(message)
            return
        if self._head_octets > MAX_HEADER_OCTETS:
            is_url = len(getattr(self, "url", b"")) > MAX_HEADER_OCTETS
            status = HTTPStatus(414) if is_url else HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE
            self._refuse(status, f"URL and headers have more than {MAX_HEADER_OCTETS:,} bytes; send data in the body.")

    def _is_between_requests(self) -> bool:
        return not self._is_in_body and bool(getattr(self.cycle, "response_complete", True))  # at first it is None

    def _refuse(self, status: HTTPStatus, text: str) -> None:
        """Answer a request that no application will see, unless the client would take that for another's response."""
        if not self._is_between_requests():
            self.transport.abort()
            return
        head = f"HTTP/1.1 {status.value} {status.phrase}\r\ncontent-type: text/plain; charset=utf-8\r\n"
        self.transport.write(f"{head}content-length: {len(text)}\r\nconnection: close\r\n\r\n{text}".encode())
        self._linger()

    def _close_early(self) -> None:
        if self.cycle.response_complete:
            self._linger()
        else:  # the application has broken off, so there is no response to save
            self.transport.close()

    def _linger(self) -> None:
        """Close only our direction. The connection ends when the client closes its own, or has had its time."""
        self._is_lingering = True
        self._stop_header_timer()
        self._start_drain_timer()
        self.flow.resume_reading()
        if self.transport.can_write_eof():  # TLS cannot
            with suppress(OSError):  # the client has gone
                self.transport.write_eof()

    def _parse(self, data: bytes | memoryview) -> bytes | memoryview:
        """Return what is left to parse. The parser takes all that follows an offer for the other protocol."""
        try:
            self.parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            if self._plain_head:
                head, self._plain_head = self._plain_head, b""
                self.parser = httptools.HttpRequestParser(self)
                self.parser.set_dangerous_leniencies(lenient_data_after_close=True)  # as uvicorn's own
                self.parser.feed_data(head)
                return memoryview(data)[upgrade.args[0] :]
            if self._should_upgrade():
                self.handle_websocket_upgrade()
        return b""

    def on_message_begin(self) -> None:
        self._end_idling()
        self._start_header_timer()
        super().on_message_begin()

    def on_headers_complete(self) -> None:
        self._stop_header_timer()
        self._end_idling()  # the last response may have ended since this head began
        if self.parser.should_upgrade() and not self._should_upgrade() and self.parser.get_method() != b"CONNECT":
            start = b"%b %b HTTP/%b" % (self.parser.get_method(), self.url, self.parser.get_http_version().encode())
            fields = (b"%b: %b" % field for field in self.headers if field[0] != b"upgrade")
            self._plain_head = b"\r\n".join((start, *fields, b"", b""))
            return
        earlier = self.cycle
        super().on_headers_complete()
        if (cycle := self.cycle) is not earlier:
            self._is_in_body = True
            stand_in = _UnfinishedRequest(self.transport.write, self.transport.is_closing, self._close_early)
            cycle.transport = cast("asyncio.Transport", stand_in)
            if self.expect_100_continue:  # if it is refused, its client may send the body, or else the next request
                self._keeps_alive_after_body, cycle.keep_alive = cycle.keep_alive, False

    def on_body(self, body: bytes) -> None:
        self._head_octets = 0
        super().on_body(body)

    def on_message_complete(self) -> None:
        self._head_octets = 0
        if self._plain_head:
            return
        super().on_message_complete()
        if self._is_in_body:
            self._is_in_body, self.cycle.transport = False, self.transport
            if self._keeps_alive_after_body and not self.cycle.response_started:
                self.cycle.keep_alive = True
            self._keeps_alive_after_body = False
            if self.cycle.response_complete:
                self._stop_drain_timer()
                self._begin_idling()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._start_write_timer()

    def resume_writing(self) -> None:
        super().resume_writing()
        if not self.transport.is_closing():
            self._stop_write_timer()

    def on_response_complete(self) -> None:
        super().on_response_complete()
        if self.transport.is_closing():  # the transport stays open until the client has read everything
            self._start_write_timer()
        elif self.cycle.response_complete and self._is_in_body:
            self._start_drain_timer()
        elif self.cycle.response_complete:
            self._begin_idling()

    def timeout_keep_alive_handler(self) -> None:
        self._end_idling()
        super().timeout_keep_alive_handler()  # closes the transport, which may still hold an unread response
        self._start_write_timer()

    def _begin_idling(self) -> None:
        """uvicorn has started the timer with the response's end."""
        self._idle[self] = None
        if len(self._idle) > min(MOST_IDLE, _most_of_one() // 2):
            next(iter(self._idle)).timeout_keep_alive_handler()

    def _end_idling(self) -> None:
        self._idle.pop(self, None)
        self._unset_keepalive_if_required()

    def _start_drain_timer(self, rounds: int = _DRAIN_ROUNDS) -> None:
        if self._drain_timer is None:
            self._drained_octets = 0
            self._drain_timer = self.loop.call_later(DRAIN_SECONDS, self._close_unless_sending, rounds - 1)

    def _close_unless_sending(self, rounds: int) -> None:
        self._drain_timer = None
        if rounds and self._drained_octets >= _MIN_DRAINED_OCTETS:
            self._start_drain_timer(rounds)
        else:
            self.timeout_keep_alive_handler()

    def _stop_drain_timer(self) -> None:
        if self._drain_timer is not None:
            self._drain_timer.cancel()
            self._drain_timer = None

    def _start_header_timer(self) -> None:
        if self._header_timer is None:
            self._header_timer = self.loop.call_later(HEAD_SECONDS, self.transport.abort)

    def _stop_header_timer(self) -> None:
        self._head_octets = 0
        if self._header_timer is not None:
            self._header_timer.cancel()
            self._header_timer = None

    def _start_write_timer(self) -> None:
        if self._write_timer is None:
            unread = self.transport.get_write_buffer_size()
            self._write_timer = self.loop.call_later(TAKE_SECONDS, self._abort_unless_read, unread)

    def _abort_unless_read(self, unread_before: int) -> None:
        self._write_timer = None
        if unread_before - self.transport.get_write_buffer_size() < _MIN_TAKEN_OCTETS:
            self.transport.abort()
        else:
            self._start_write_timer()

    def _stop_write_timer(self) -> None:
        if self._write_timer is not None:
            self._write_timer.cancel()
            self._write_timer = None
