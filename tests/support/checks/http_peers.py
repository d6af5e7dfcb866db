"""Servers, proxies and a private certificate authority on this machine, for tests of the HTTP that we send."""

import datetime as dt
import ipaddress
import os
import select
import socket
import ssl
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import BaseRequestHandler
from typing import NamedTuple

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

FAR = "north.test"
"""A name that only our proxies know."""


class Answer(NamedTuple):
    status: int = 200
    body: Iterable[bytes] = (b"{}",)
    headers: Mapping[str, str] = {"Content-Type": "application/json"}


class Peer(ThreadingHTTPServer):
    """A server, or a proxy that answers by itself. With `tunnel`, it connects any CONNECT to that peer."""

    answer: Callable[[str], Answer]
    tunnel: "Peer | None"
    asked: list[tuple[str, Mapping[str, str]]]
    """The target and the headers of each request."""
    url: str

    def handle_error(self, *_: object) -> None:
        """Clients hang up on purpose."""


class _Http(BaseHTTPRequestHandler):
    server: Peer

    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.asked.append((self.path, self.headers))
        if self.command == "CONNECT" and self.server.tunnel is not None:
            self.connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            _pipe(self.connection, self.server.tunnel)
            return
        status, body, headers = self.server.answer(self.path)
        self.send_response(status)
        for header in headers.items():
            self.send_header(*header)
        self.end_headers()
        for part in body:
            self.wfile.write(part)

    do_POST = do_PUT = do_CONNECT = do_GET  # noqa: N815 - http.server's names

    def log_message(self, *_: object) -> None:
        pass


class Socks5(BaseRequestHandler):
    """RFC 1928, without a login and for names only."""

    server: Peer

    def handle(self) -> None:
        self.request.recv(256)
        self.request.sendall(b"\5\0")
        self.server.asked.append((self.request.recv(256)[5:-2].decode(), {}))
        self.request.sendall(b"\5\0\0\1" + bytes(6))
        _pipe(self.request, self.server.tunnel)


def _pipe(near: socket.socket, to: Peer) -> None:
    with socket.create_connection(to.server_address) as far, suppress(OSError):
        while data := (ready := select.select([near, far], [], [])[0][0]).recv(65_536):
            (far if ready is near else near).sendall(data)


@contextmanager
def peer(
    answer: Answer | Callable[[str], Answer] = Answer(),  # noqa: B008 - a tuple
    *,
    tls: "Certificates | None" = None,
    tunnel: Peer | None = None,
    speaks: type[BaseRequestHandler] = _Http,
) -> Iterator[Peer]:
    with Peer(("127.0.0.1", 0), speaks) as server:
        server.answer = answer if callable(answer) else lambda _: answer
        server.tunnel, server.asked = tunnel, []
        server.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(tls.certificate, tls.key)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.005,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


@contextmanager
def closed_port() -> Iterator[int]:
    """A port of ours on which nothing listens."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield held.getsockname()[1]


def forget_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove the proxies and authorities of whoever runs the tests."""
    for name in list(os.environ):
        if name.lower().endswith(("_proxy", "_ca_bundle")) or name.startswith("SSL_CERT_"):
            monkeypatch.delenv(name)


class Certificates(NamedTuple):
    authority: Path
    """It names no usage of its key, like one that `openssl req -x509` makes."""
    certificate: Path
    """For `FAR` and 127.0.0.1."""
    key: Path

    @classmethod
    def make(cls, folder: Path) -> "Certificates":
        made = cls(folder / "ca.pem", folder / "server.pem", folder / "server.key")
        signer, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
        now, day = dt.datetime.now(dt.UTC), dt.timedelta(days=1)
        issuer, subject = (x509.Name.from_rfc4514_string(f"CN={name}") for name in ("private", FAR))
        names = x509.SubjectAlternativeName([x509.DNSName(FAR), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
        for path, name, holder, extensions in (
            (made.authority, issuer, signer, [x509.BasicConstraints(ca=True, path_length=None)]),
            (made.certificate, subject, key, [names]),
        ):
            builder = x509.CertificateBuilder(
                issuer, name, holder.public_key(), x509.random_serial_number(), now - day, now + day
            )
            for extension in (
                *extensions,
                x509.SubjectKeyIdentifier.from_public_key(holder.public_key()),
                x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()),
            ):
                builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
            path.write_bytes(builder.sign(signer, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))
        made.key.write_bytes(
            key.private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
            )
        )
        return made
