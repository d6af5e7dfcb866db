"""The port on which a local platform's first allocator serves REST."""

import socket
from collections.abc import Callable


def describe_allocator(url: str) -> str:
    return f"allocator: {url}  (API: {url}/docs)"


def listen_for_allocator(port: int, report: Callable[[str], None]) -> socket.socket:
    """Return a socket that listens on loopback, on a free port if `port` is 0 or cannot be had.

    So of two platforms that start together only one gets the port, and a request waits until the allocator has started.
    """
    try:
        listener = socket.create_server(("127.0.0.1", port))
    except OSError:
        listener = socket.create_server(("127.0.0.1", 0))
        report(f"127.0.0.1:{port} is taken; the allocator gets port {listener.getsockname()[1]}")
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # asyncio does this only for sockets that it made
    return listener
