"""uvicorn's HTTP protocol with size limits, timeouts and a connection limit per client.

Plain uvicorn accepts headers of any length. It also waits for ever for a connection's first request, and for a client
that does not read its response. And it drops the body of a request that offers an upgrade which it does not take.
"""

import asyncio
import os
from collections import Counter
from collections.abc import Mapping
from ipaddress import IPv6Address, IPv6Network
from typing import Any

import httptools
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from edgora.wire.market.channels import MAX_MESSAGE_BYTES

__all__ = ["WEBSOCKETS", "HttpConnection", "client_key"]

HEAD_SECONDS = 15.0
"""The timeout for a request's headers, counted from the connection's opening or the request's first byte."""
MAX_HEADER_OCTETS = 64 * 1024
"""The limit on consecutive bytes outside a body: path, headers and trailers."""
WEBSOCKETS: Mapping[str, Any] = {
    "ws": "websockets-sansio",
    "ws_max_size": MAX_MESSAGE_BYTES,
    "ws_per_message_deflate": False,  # what is sealed does not shrink
}
"""The options of `uvicorn.Config` for a node."""
TAKE_SECONDS = 30.0
"""How long a client may leave a pending response unread before its connection is aborted."""
_MIN_TAKEN_OCTETS = 32 * 1024
"""A client that has read this much in that time is on a slow link, and gets the time again."""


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
    except (AttributeError, ValueError):  # Windows has no such limit
        max_files = -1
    return max_files // 2 if max_files > 0 else 1_000_000  # -1 is "unlimited", as `ulimit -n` may say on macOS


class HttpConnection(HttpToolsProtocol):
    """The protocol class for `uvicorn.Config(http=...)`.

    One client may hold at most half of all possible connections. Loopback clients have no limit, because they may be a
    proxy.
    """

    open_per_client = Counter[str]()
    """The number of open connections per client, shared by all instances."""
    _head_octets = 0
    """Consecutive bytes received outside a body. Body data resets it, as does the end of headers or a request."""
    _plain_head = b""
    """Set while a request offers an upgrade that we decline, such as Java's h2c: its head without the offer."""
    _header_timer: asyncio.TimerHandle | None = None
    _write_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._client_key = client_key(self.client[0]) if self.client else "127.0.0.1"
        self.open_per_client[self._client_key] += 1
        is_loopback = self._client_key.startswith(("127.", "::1"))
        if self.open_per_client[self._client_key] > _most_of_one() and not is_loopback:
            transport.abort()
        else:
            self._start_header_timer()

    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_header_timer()
        self._count_out()
        super().connection_lost(exc)
        self._stop_write_timer()

    def handle_websocket_upgrade(self) -> None:
        """Another protocol takes the connection, and its end is not reported here. It lasts seconds, or one pack."""
        self._count_out()
        super().handle_websocket_upgrade()

    def _count_out(self) -> None:
        self.open_per_client[self._client_key] -= 1
        if not self.open_per_client[self._client_key]:
            del self.open_per_client[self._client_key]

    def data_received(self, data: bytes) -> None:
        self._head_octets += len(data)
        self._unset_keepalive_if_required()
        rest: bytes | memoryview = data
        try:
            while rest:
                rest = self._parse(rest)
        except httptools.HttpParserError:
            self.logger.warning(message := "Invalid HTTP request received.")
            self.send_400_response(message)
        if self._head_octets > MAX_HEADER_OCTETS:
            self.transport.abort()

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
        self._start_header_timer()
        super().on_message_begin()

    def on_headers_complete(self) -> None:
        self._stop_header_timer()
        if self.parser.should_upgrade() and not self._should_upgrade() and self.parser.get_method() != b"CONNECT":
            start = b"%b %b HTTP/%b" % (self.parser.get_method(), self.url, self.parser.get_http_version().encode())
            fields = (b"%b: %b" % field for field in self.headers if field[0] != b"upgrade")
            self._plain_head = b"\r\n".join((start, *fields, b"", b""))
        else:
            super().on_headers_complete()

    def on_body(self, body: bytes) -> None:
        self._head_octets = 0
        super().on_body(body)

    def on_message_complete(self) -> None:
        self._head_octets = 0
        if not self._plain_head:
            super().on_message_complete()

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

    def timeout_keep_alive_handler(self) -> None:
        super().timeout_keep_alive_handler()  # closes the transport, which may still hold an unread response
        self._start_write_timer()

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
