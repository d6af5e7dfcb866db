"""The port of a local platform's chain, which admits no web page.

anvil looks at neither `Host` nor the `Origin` of a WebSocket, and lets every caller make money or reset the chain. So it
listens where no page finds it, and the door passes on the connections of everybody else. A browser keeps a connection
for one name and opens a new one for each WebSocket, so the first request tells enough.

In containers the door is a service of its own: `python -m edgora.adapters.chain.door PORT CHAINS_HOST`.
"""

import secrets
import signal
import socket
import sys
import threading
from contextlib import suppress

from edgora.own_hosts import OwnHosts, problem_body
from edgora.wire.errors import Forbidden

__all__ = ["Door", "hidden_address"]

_HOSTS = OwnHosts("chain", "call 127.0.0.1")
_CHUNK_BYTES = _MAX_HEAD_BYTES = 64 * 1024


def hidden_address() -> str:
    """Return one of the 16 million addresses of loopback. Other systems than Linux have only one."""
    return (
        "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3)) if sys.platform == "linux" else "127.0.0.1"
    )


class Door:
    """Listens on a port until `close`, with a thread for each direction of a connection."""

    def __init__(self, port: int, target: tuple[str, int], host: str = "127.0.0.1") -> None:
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
            received = b""
            while b"\r\n\r\n" not in received:
                if len(received) > _MAX_HEAD_BYTES or not (more := caller.recv(_CHUNK_BYTES)):
                    return
                received += more
            lines = (line.partition(b":") for line in received.partition(b"\r\n\r\n")[0].split(b"\r\n")[1:])
            try:
                _HOSTS.check([(name.lower(), value.strip()) for name, _, value in lines], only_reads=False)
            except Forbidden as error:
                _refuse(caller, error)
                return
            with socket.create_connection(self._target) as chain:
                chain.sendall(received)
                threading.Thread(target=_copy, args=(caller, chain), daemon=True).start()
                _copy(chain, caller)
                caller.shutdown(socket.SHUT_RD)  # ends the other thread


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
