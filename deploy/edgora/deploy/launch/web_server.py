"""Runs uvicorn web servers inside an event loop that is already running."""

import asyncio
import contextlib
import errno
import logging
import socket
from collections.abc import Awaitable, Callable, Iterator, MutableMapping
from pathlib import Path
from typing import Any, Literal, Self

import uvicorn

from edgora.adapters.net.http_connections import WEBSOCKETS, HttpConnection
from edgora.adapters.net.loopback import describe_listener
from edgora.wire.errors import Refused

__all__ = ["App", "Message", "Receive", "Send", "Uvicorn", "WebServer", "bind_socket"]

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Message, Receive, Send], Awaitable[None]]
"""An ASGI 3 application."""

_GRACE_S = 5
"""How long a server waits for open requests when it shuts down."""


def bind_socket(
    port: int, field: str = "ports", fix: str = "stop what uses it, or give another port", host: str = "127.0.0.1"
) -> socket.socket:
    """Return a socket bound to `host` and `port`. Raises Refused, with `field` and `fix`, if binding fails."""
    sock = socket.socket(proto=socket.IPPROTO_TCP)  # asyncio sets TCP_NODELAY only if the protocol is named
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((host, port))
    except OSError as error:
        sock.close()
        reason = (
            f"is taken by {describe_listener(port)}"
            if error.errno == errno.EADDRINUSE
            else f"cannot be used: {error.strerror}"
        )
        raise Refused(f"{host}:{port} {reason}", field=field, fix=fix) from None
    return sock


def _is_no_abort(record: logging.LogRecord) -> bool:
    """uvicorn logs a request that we abort as an error of the application, with a traceback."""
    return not (record.exc_info and isinstance(record.exc_info[1], asyncio.CancelledError))


class Uvicorn(uvicorn.Server):
    """A uvicorn server that installs no signal handlers. The owner of the event loop handles signals."""

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


class WebServer:
    """A running server for one ASGI application, by default on 127.0.0.1."""

    def __init__(self, server: Uvicorn, serving: "asyncio.Task[None]") -> None:
        self.server, self.serving = server, serving

    @classmethod
    async def start(
        cls,
        port: int,
        app: App,
        lifespan: Literal["on", "off"] = "off",
        host: str = "127.0.0.1",
        certificate: Path | None = None,
    ) -> Self:
        """Start serving `app`, and wait until the server is ready. Raises Refused if the port is in use.

        `certificate` enables TLS. It is a PEM file with both the key and the certificate.
        """
        sock = bind_socket(port, host=host)
        # log_config=None: uvicorn's default configuration would close the host program's log handlers.
        config = uvicorn.Config(
            app,
            http=HttpConnection,
            log_config=None,
            log_level="warning",
            lifespan=lifespan,
            timeout_graceful_shutdown=_GRACE_S,
            ssl_certfile=certificate,
            proxy_headers=False,  # otherwise any local client could spoof its address
            **WEBSOCKETS,
        )
        server = Uvicorn(config)
        serving = asyncio.create_task(server.serve(sockets=[sock]))
        while not server.started and not serving.done():  # noqa: ASYNC110 - uvicorn sets a flag, no event
            await asyncio.sleep(0.005)
        return cls(server, serving)

    async def stop(self, *, at_once: bool = False) -> None:
        """Wait for open requests, then close every connection. With `at_once`, abort the requests instead."""
        self.server.should_exit = True
        if at_once:
            self._abort_connections()
        await self.serving
        # uvicorn misses connections accepted during shutdown. With keep-alive they would still be served.
        self._abort_connections()

    def kill(self) -> None:
        """Abort all connections immediately. Open requests get no response. The server listens until `stop`."""
        self.server.force_exit = True
        self._abort_connections()

    def _abort_connections(self) -> None:
        logging.getLogger("uvicorn.error").addFilter(_is_no_abort)
        for connection in list(self.server.server_state.connections):
            connection.transport.abort()
        for task in list(self.server.server_state.tasks):
            task.cancel()
