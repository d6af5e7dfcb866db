"""The one set-up of uvicorn, with which every service serves HTTP.

`WebServer` serves in an event loop that is already running, and `run_web_server` is a whole process. Only this file and
the two `*_connections` use uvicorn's internals, for which pyproject.toml bounds its version.
"""

import asyncio
import contextlib
import errno
import logging
import socket
from collections.abc import Awaitable, Callable, Iterator, Mapping, MutableMapping
from pathlib import Path
from typing import Any, Literal, Self

import uvicorn

from edgora.adapters.net.http_conditions import ConditionsMiddleware
from edgora.adapters.net.http_connections import IDLE_SECONDS, HttpConnection
from edgora.adapters.net.websocket_connections import WEBSOCKETS
from edgora.foundation.systems import allow_many_files
from edgora.wire.errors import Refused, Unavailable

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
        from edgora.adapters.net.loopback import describe_listener  # the extra `gateway` has no psutil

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


def _config(
    app: App, grace_s: int, lifespan: Literal["on", "off"], certificate: Path | None, *, has_websockets: bool
) -> uvicorn.Config:
    allow_many_files()  # each caller takes one, and since Docker 29 a container begins with 1,024
    websockets: Mapping[str, Any] = WEBSOCKETS if has_websockets else {"ws": "none"}
    return uvicorn.Config(
        ConditionsMiddleware(app),
        http=HttpConnection,
        timeout_keep_alive=IDLE_SECONDS,
        log_config=None,  # uvicorn's own would close the host program's log handlers
        log_level="warning",
        access_log=False,
        lifespan=lifespan,
        timeout_graceful_shutdown=grace_s,
        ssl_certfile=certificate,
        server_header=False,
        proxy_headers=False,  # otherwise any local client could spoof its address
        **websockets,
    )


def run_web_server(app: App, address: tuple[str, int], *, grace_s: int, certificate: Path | None = None) -> None:
    """Serve `app`, with its lifespan, in an event loop of its own until SIGINT or SIGTERM.

    It believes a proxy on loopback, so that a page behind one knows its own scheme.
    """
    config = _config(app, grace_s, "on", certificate, has_websockets=True)
    config.host, config.port = address
    config.proxy_headers = True
    with contextlib.suppress(KeyboardInterrupt):
        uvicorn.Server(config).run()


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
        return await cls.serve(app, bind_socket(port, host=host), lifespan=lifespan, certificate=certificate)

    @classmethod
    async def serve(
        cls,
        app: App,
        where: socket.socket | tuple[str, int],
        *,
        grace_s: int = _GRACE_S,
        has_websockets: bool = True,
        lifespan: Literal["on", "off"] = "off",
        certificate: Path | None = None,
    ) -> Self:
        """Start serving `app` on a bound or listening socket, or at a host and port. Wait until the server is ready.

        `stop` gives open requests `grace_s` seconds, and closes the socket. Raises Unavailable if it cannot start.
        """
        config = _config(app, grace_s, lifespan, certificate, has_websockets=has_websockets)
        config.host, config.port = where if isinstance(where, tuple) else where.getsockname()[:2]
        server = Uvicorn(config)

        async def run() -> None:
            try:
                await server.serve(None if isinstance(where, tuple) else [where])
            except SystemExit:  # uvicorn has logged the details
                raise Unavailable(f"cannot listen on {config.host}:{config.port}") from None

        serving = asyncio.create_task(run())
        try:
            while not server.started and not serving.done():  # noqa: ASYNC110 - uvicorn sets a flag, no event
                await asyncio.sleep(0.005)
        except asyncio.CancelledError:
            server.should_exit = True
            raise
        if serving.done():
            serving.result()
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
