"""Downloads from the REST API of other servers.

Anybody can register a server and choose its URL. So a request is always a GET of one of our own paths, no redirect is
followed, a reply is neither decompressed nor read beyond its limit, and no error message repeats any of it.
"""

import asyncio
from collections.abc import Callable, Mapping
from http import HTTPStatus

import httpx2

from edgora.adapters.net.dial import url_origin
from edgora.foundation.timeouts import postpone
from edgora.outbound.clients import async_http_client, failure_name
from edgora.ports.files import NotThere
from edgora.wire.errors import Conflict, Unavailable
from edgora.wire.problems import proxy_refusal

_CONNECT_S = 4.0
_BUSY_TRIES = 4
_BUSY_PAUSE_S = 0.5


class PeerHttp:
    """A `ports.files.PeerApi`."""

    def __init__(self, transport: httpx2.AsyncBaseTransport | None = None) -> None:
        self.received_bytes = 0
        timeout = httpx2.Timeout(None, connect=_CONNECT_S)
        # `_read_body` counts each reply against the limit of its request.
        self._http = async_http_client(
            max_reply_bytes=None, transport=transport, headers={"Accept-Encoding": "identity"}, timeout=timeout
        )

    async def get(
        self, base_url: str, path: str, limit: int, timeout_s: float, headers: Mapping[str, str] | None = None
    ) -> bytes:
        if not url_origin(base_url) or any(mark in base_url for mark in "?#@"):  # they would cut our path off
            raise Unavailable("its key document has no usable URL")

        def on_bytes(count: int) -> None:
            self.received_bytes += count
            postpone(timeout, count, timeout_s)

        try:
            async with asyncio.timeout(timeout_s) as timeout:
                for _ in range(_BUSY_TRIES):
                    async with self._http.stream("GET", base_url.rstrip("/") + path, headers=headers) as response:
                        if response.status_code != HTTPStatus.TOO_MANY_REQUESTS:
                            return await _read_body(response, limit, on_bytes)
                    await asyncio.sleep(_BUSY_PAUSE_S)
        except TimeoutError:
            raise Unavailable(f"its answer stands still for {timeout_s:.0f} s, or only trickles") from None
        except (httpx2.HTTPError, httpx2.StreamError, httpx2.InvalidURL, UnicodeError) as error:
            raise Unavailable(f"it cannot be reached ({failure_name(error)})") from None
        raise Unavailable("it is busy")

    async def close(self) -> None:
        await self._http.aclose()


async def _read_body(response: httpx2.Response, limit: int, on_bytes: Callable[[int], None]) -> bytes:
    if response.status_code == HTTPStatus.CONFLICT:
        raise Conflict("it lacks that part")
    if "json" not in response.headers.get("content-type", "") and (refusal := proxy_refusal(response.status_code)):
        raise Unavailable(f"it refuses (HTTP {response.status_code}): {refusal[0]}", fix=refusal[1])
    if not response.is_success:
        raise (
            NotThere("it does not have it")
            if response.status_code == HTTPStatus.NOT_FOUND
            else Unavailable("it refuses")
        )
    parts, length = [], 0
    async for part in response.aiter_raw():
        length += len(part)
        if length > limit:
            raise Unavailable(f"it sends more than {limit} bytes")
        parts.append(part)
        on_bytes(len(part))
    return b"".join(parts)
