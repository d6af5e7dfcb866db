"""The port of a local platform's chain, which admits wallets and tools, but no web page of a stranger.

A development chain does not look at `Host` or `Origin`, and lets every caller make money or reset it. So it
listens where no page finds it, and the door passes on the connections of everybody else. It reads only a connection's
first request. A browser could send a page's request next, so its connections end after one answer, unless they are the
WebSockets of extensions or of the pages in EDGORA_CORS_ORIGINS.

In containers the door is a service of its own: `python -m edgora.adapters.chain.door PORT CHAINS_HOST`.
"""

import re
import secrets
import signal
import socket
import sys
import threading
from contextlib import suppress

from edgora.web.own_hosts import OwnHosts, named_origins, problem_body
from edgora.wire.errors import Forbidden

_HOSTS = OwnHosts("chain", "call 127.0.0.1")
_CHUNK_BYTES = _MAX_HEAD_BYTES = 64 * 1024
_EXTENSION = re.compile(rb"(chrome|moz|safari-web)-extension://[0-9A-Za-z-]{1,64}")
"""The origin of a browser's extension, which no page can have."""
_PREFLIGHT = (
    b"HTTP/1.1 204 No Content\r\nAccess-Control-Allow-Origin: %b\r\nAccess-Control-Allow-Headers: *\r\n"
    b"Connection: close\r\n\r\n"
)


def hidden_address() -> str:
    """Return one of the 16 million addresses of loopback. Other systems than Linux have only one."""
    return (
        "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3)) if sys.platform == "linux" else "127.0.0.1"
    )


class Door:
    """Listens on a port until `close`, with a thread for each direction of a connection."""

    def __init__(self, port: int, target: tuple[str, int], host: str = "127.0.0.1") -> None:
        self._origins = {origin.encode() for origin in named_origins()}
        self._listener, self._target = socket.create_server((host, port)), target
        self._accepting = threading.Thread(target=self._accept, name="chain's door", daemon=True)
        self._is_closed = False
        self._accepting.start()

    def close(self) -> None:
        """Open connections end with the chain."""
        if not self._is_closed:
            self._is_closed = True
            with suppress(OSError):  # nothing else wakes `accept` on every system
                socket.create_connection(self._listener.getsockname(), 1).close()
            self._accepting.join()
            self._listener.close()

    def _accept(self) -> None:
        while not self._is_closed:
            with suppress(OSError):
                threading.Thread(target=self._serve, args=self._listener.accept()[:1], daemon=True).start()

    def _serve(self, caller: socket.socket) -> None:
        with caller, suppress(OSError):
            request = _Message(caller)
            origin = b",".join(value for name, value in request.headers if name == b"origin")
            admitted = origin if _EXTENSION.fullmatch(origin) or origin in self._origins else b""
            try:
                _HOSTS.check(request.headers, only_reads=bool(admitted))  # of these, only `Host` is checked
            except Forbidden as error:
                _refuse(caller, error)
                return
            if admitted and request.first_line.startswith(b"OPTIONS "):
                caller.sendall(_PREFLIGHT % admitted)
                return
            # Browsers name an origin with every POST, and use a WebSocket's connection for nothing else.
            is_lasting = b"upgrade" in dict(request.headers) or (request.first_line.startswith(b"POST ") and not origin)
            with socket.create_connection(self._target) as chain:
                chain.sendall(request.received if is_lasting else request.as_last())
                threading.Thread(target=_copy, args=(caller, chain), daemon=True).start()
                if not is_lasting:
                    caller.sendall(_Message(chain).as_last(reader=admitted))
                _copy(chain, caller)
                caller.shutdown(socket.SHUT_RD)  # ends the other thread


class _Message:
    """The head of an HTTP request or answer, with what has arrived of its body."""

    def __init__(self, source: socket.socket) -> None:
        self.received = b""
        while b"\r\n\r\n" not in self.received:
            if len(self.received) > _MAX_HEAD_BYTES or not (more := source.recv(_CHUNK_BYTES)):
                raise ConnectionError("no HTTP")
            self.received += more
        head, _, self._body = self.received.partition(b"\r\n\r\n")
        self.first_line, *lines = head.split(b"\r\n")
        self.headers = [(name.lower(), value.strip()) for name, _, value in (line.partition(b":") for line in lines)]

    def as_last(self, reader: bytes = b"") -> bytes:
        """Return the message as the last of its connection. Only the origin `reader` may read it."""
        kept = [
            b"%b: %b" % pair for pair in self.headers if not pair[0].startswith((b"connection", b"access-control-"))
        ]
        allowed = [b"access-control-allow-origin: " + reader] if reader else []
        return b"\r\n".join([self.first_line, *kept, *allowed, b"connection: close", b"", self._body])


def _refuse(caller: socket.socket, error: Forbidden) -> None:
    body = problem_body(error)
    head = b"HTTP/1.1 403 Forbidden\r\nContent-Type: application/problem+json\r\nConnection: close\r\n"
    caller.sendall(head + b"Content-Length: %d\r\n\r\n%b" % (len(body), body))
    caller.shutdown(socket.SHUT_WR)
    caller.settimeout(5)
    while caller.recv(_CHUNK_BYTES):  # to close with an unread body would reset the connection, and lose the answer
        pass


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(_CHUNK_BYTES):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def _serve_in_container(port: int, chain: str) -> None:
    stops = {signal.SIGINT, signal.SIGTERM}
    signal.pthread_sigmask(signal.SIG_BLOCK, stops)  # before there are threads, which inherit it
    Door(port, (chain, port), host="")
    signal.sigwait(stops)


if __name__ == "__main__":
    _serve_in_container(int(sys.argv[1]), sys.argv[2])
