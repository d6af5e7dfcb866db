"""Helpers to reach another server: the origin of a URL, and TCP connections with readable errors."""

import asyncio
import socket
from urllib.parse import urlsplit

from edgora.wire.urls import HIDDEN, shown_url

_TIMEOUT_S = 4.0
"""The connect timeout. It is long enough to survive the loss of the first two packets."""


def url_origin(url: str) -> str:
    """Return the scheme, host and port of an HTTP URL, without password, path or query. Empty if the URL is invalid."""
    try:
        parts = urlsplit(url.strip())
        valid = parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0
    except ValueError:  # a port above 65535, say
        return ""
    origin = shown_url(url).removesuffix(f"/{HIDDEN}")
    return origin if valid and origin.lower().startswith(f"{parts.scheme}://") else ""  # it has no host if in doubt


async def connect(host: str, port: int, attempt: int = 0) -> socket.socket:
    """Open a TCP connection and return its socket. Raises ConnectionError.

    `attempt` selects one of the host's addresses. Increase it with each retry, because IPv6 may fail where IPv4 works.
    """
    loop = asyncio.get_running_loop()
    endpoint = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    try:
        addresses = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise ConnectionError(
            f"the name {host} has no address here ({getattr(error, 'strerror', None) or error})"
        ) from None
    family, kind, protocol, _, address = addresses[attempt % len(addresses)]
    sock = socket.socket(family, kind, protocol)
    try:
        sock.setblocking(False)
        async with asyncio.timeout(_TIMEOUT_S):
            await loop.sock_connect(sock, address)
    except BaseException as error:
        sock.close()
        if isinstance(error, TimeoutError):
            raise ConnectionError(f"{endpoint} does not answer: do firewalls let TCP port {port} through?") from None
        if isinstance(error, ConnectionRefusedError):
            raise ConnectionError(f"nothing listens at {endpoint}") from None
        if isinstance(error, OSError):
            raise ConnectionError(f"{endpoint} cannot be reached: {error.strerror or error}") from None
        raise
    return sock
