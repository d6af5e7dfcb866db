"""Links over TLS 1.3 and TCP, the carrier between processes and containers (ledger.md 17).

Both sides present a certificate and trust only certificates for the validators' link keys (`crypto.links`), so OpenSSL
rejects any other certificate. Host names are not checked: the key alone identifies the peer. A client without a
certificate can only introduce a follower (`followers`).
"""

import asyncio
import contextlib
import os
import ssl
import tempfile
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from edgora.adapters.links.address_book import AddressBook
from edgora.adapters.links.handshake import Stream
from edgora.adapters.links.transport import Identity, LinkLimits, Links
from edgora.adapters.net.dial import connect
from edgora.crypto.links import LinkKey, anchor_pem, certified_key
from edgora.ports.clock import Clock
from edgora.wire.consortium.genesis import LinkEndpoint

_WRITE_BUFFER_OCTETS = 256 * 1024
_HANDSHAKE_TIMEOUT_S = 5.0
_SHUTDOWN_TIMEOUT_S = 1.0


def link_context(key: LinkKey | None, peers: Sequence[bytes], *, server: bool) -> ssl.SSLContext:
    """Return a TLS 1.3 context that presents the certificate of `key` and trusts the link keys `peers` (SPKI DER)."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_OPTIONAL if server else ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=b"".join(map(anchor_pem, peers)).decode())
    if server:
        # Disable session resumption, which skips the certificates. Every connection must prove its key.
        context.num_tickets = 0
    if key is None:
        return context
    # The ssl module reads keys only from files. This folder is private to the user and is deleted at once.
    with tempfile.TemporaryDirectory(prefix="edgora-link-") as folder:
        path = Path(folder, "link.pem")
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(key.private_pem() + key.certificate_pem())
        context.load_cert_chain(path)
    return context


class _TlsStream:
    """`links.Stream` over asyncio's TLS."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.transport.set_write_buffer_limits(high=_WRITE_BUFFER_OCTETS)
        certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        self.peer_key = certified_key(certificate) if certificate else b""
        self.readexactly = reader.readexactly
        self.write, self.drain, self.close = writer.write, writer.drain, writer.close
        self.abort = writer.transport.abort


class TlsCarrier:
    """Listens at `bind` (on all addresses if its host is empty) and dials the other validators at their endpoints."""

    def __init__(
        self, key: LinkKey, index: int, peers: Sequence[bytes], endpoints: Sequence[LinkEndpoint], bind: LinkEndpoint
    ) -> None:
        """`peers` and `endpoints` are the link keys and the addresses of all validators, by index."""
        peer_keys = [spki for i, spki in enumerate(peers) if i != index]
        self._server_context = link_context(key, peer_keys, server=True)
        self._client_context = link_context(key, peer_keys, server=False)
        self._anonymous_context = link_context(None, peer_keys, server=False)
        self._trusted = set(peer_keys)
        self._endpoints = dict(enumerate(endpoints))
        self._bind = bind
        self._dial_counts = Counter[int]()
        """How often each peer was dialled. The count selects the next of the peer's addresses."""
        self._server: asyncio.Server | None = None
        self._streams: set[_TlsStream] = set()

    async def listen(self, accept: Callable[[Stream], Awaitable[None]]) -> None:
        async def on_connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            stream = _TlsStream(reader, writer)
            self._streams.add(stream)
            try:
                await accept(stream)
            finally:
                self._streams.discard(stream)

        self._server = await asyncio.start_server(
            on_connect,
            self._bind.host or None,
            self._bind.port,
            ssl=self._server_context,
            ssl_handshake_timeout=_HANDSHAKE_TIMEOUT_S,
            ssl_shutdown_timeout=_SHUTDOWN_TIMEOUT_S,
        )

    @property
    def port(self) -> int:
        """The port that the server listens on. Useful if `bind` let the system choose it."""
        if self._server is None:
            raise RuntimeError("not listening")
        port: int = self._server.sockets[0].getsockname()[1]
        return port

    def admit(self, peer: int, link_key: bytes, endpoint: str) -> None:
        """Trust `link_key` from now on. Dial `peer` at `endpoint` (host:port), unless that is empty."""
        if link_key not in self._trusted:
            anchor = anchor_pem(link_key).decode()
            for context in (self._server_context, self._client_context, self._anonymous_context):
                context.load_verify_locations(cadata=anchor)
            self._trusted.add(link_key)
        if endpoint:
            self._endpoints[peer] = LinkEndpoint.parse(endpoint, "endpoint")

    def endpoints(self) -> dict[int, str]:
        return {
            peer: f"[{at.host}]:{at.port}" if ":" in at.host else f"{at.host}:{at.port}"
            for peer, at in self._endpoints.items()
        }

    async def dial(self, peer: int, *, anonymous: bool = False) -> Stream:
        if (endpoint := self._endpoints.get(peer)) is None:
            raise ConnectionError(f"the address of validator {peer} is not known")
        attempt = self._dial_counts[peer]
        self._dial_counts[peer] += 1
        reader, writer = await asyncio.open_connection(
            sock=await connect(endpoint.host, endpoint.port, attempt),
            ssl=self._anonymous_context if anonymous else self._client_context,
            server_hostname="",  # asyncio requires it with `sock`; empty means no name to check
            ssl_handshake_timeout=_HANDSHAKE_TIMEOUT_S,
            ssl_shutdown_timeout=_SHUTDOWN_TIMEOUT_S,
        )
        return _TlsStream(reader, writer)

    async def close(self) -> None:
        if self._server is not None:
            self._server.close()
            for stream in list(self._streams):
                stream.abort()
            with contextlib.suppress(OSError):
                await self._server.wait_closed()


def tls_links(
    identity: Identity,
    endpoints: Sequence[LinkEndpoint],
    clock: Clock,
    bind: LinkEndpoint | None = None,
    limits: LinkLimits | None = None,
    book: AddressBook | None = None,
) -> Links:
    """Return a validator's transport over TLS.

    `endpoints` holds the address at which each validator is dialled. This validator listens at `bind`, by default at
    its own endpoint. The addresses in `book` replace those in `endpoints`.
    """
    keys = [validator.link_key for validator in identity.genesis.validators]
    carrier = TlsCarrier(identity.link_key, identity.index, keys, endpoints, bind or endpoints[identity.index])
    return Links(identity, carrier, clock, limits, book)
