"""httpx2 clients and transports that follow the rule. All HTTP that Edgora sends goes through one of these.

Whatever goes wrong is raised as an `httpx2.HTTPError`, and `describe` makes it a sentence without secrets. None of them
proves that the request did not arrive.
"""

import logging
import re
import ssl
from collections.abc import AsyncIterator, Iterator
from typing import Any, Final

import httpcore2
import httpx2

from edgora.outbound.blocked_requests import BlockedRequests
from edgora.outbound.environment import Proxy, proxy_for, tls_context
from edgora.wire.errors import Refused
from edgora.wire.urls import ESCAPE_FIX, redact

# In httpcore's own pieces of 64 KiB, one chunk of a file takes 16 trips through all its layers.
httpcore2.HTTP11Connection.READ_NUM_BYTES = httpcore2.AsyncHTTP11Connection.READ_NUM_BYTES = 2**20

MAX_REPLY_BYTES: Final = 32 * 2**20
"""The default limit of a reply, after decompression. The largest that a node sends is a sealed result in base64."""
ENDLESS: Final = {"max_reply_bytes": None}
"""The `extensions` of a request whose reply is not kept whole: a download to a file, or a stream of limited events."""
_DEFAULT_LIMITS: Final = httpx2.Limits(max_connections=100, max_keepalive_connections=20)
_LONGEST_CONNECT_S: Final = 86_400
"""People set a timeout of years to have none, and httpcore2 gives it to epoll, which takes at most 24 days."""
_MAX_ORIGINS: Final = 1024
"""How many origins a transport remembers the way to. Servers choose their own URLs, so there may be any number."""
_PROXY_STATUSES: Final = frozenset({403, 407, 502, 503, 504})
"""What forward proxies answer in a server's stead."""


class ReplyTooLarge(httpx2.TransportError):
    """A reply is longer than its limit. The rest of it is not read."""

    def __init__(self, limit: int) -> None:
        super().__init__(f"the reply is longer than the limit of {limit:,} bytes")


class UntrustedCertificate(httpx2.ConnectError):
    """A server's certificate cannot be verified, or the authorities to verify it with cannot be loaded."""


_EXPLAINED: Final = (httpx2.ProxyError, ReplyTooLarge, UntrustedCertificate)
"""The errors whose text is written here, with cause and cure."""


def http_client(
    *,
    max_reply_bytes: int | None = MAX_REPLY_BYTES,
    limits: httpx2.Limits = _DEFAULT_LIMITS,
    transport: httpx2.BaseTransport | None = None,
    **options: Any,
) -> httpx2.Client:
    """Return a blocking client. `options` are those of `httpx2.Client`, such as `timeout` and `follow_redirects`.

    max_reply_bytes: None only if the caller streams every reply and counts for itself. A request may set its own, as
    `extensions={"max_reply_bytes": ...}`.
    transport: Stands in for the network, or wraps a `Transport`.
    """
    return httpx2.Client(transport=transport or Transport(max_reply_bytes, limits), trust_env=False, **options)


def async_http_client(
    *,
    max_reply_bytes: int | None = MAX_REPLY_BYTES,
    limits: httpx2.Limits = _DEFAULT_LIMITS,
    transport: httpx2.AsyncBaseTransport | None = None,
    **options: Any,
) -> httpx2.AsyncClient:
    """Return an asynchronous client. The arguments are those of `http_client`."""
    transport = transport or AsyncTransport(max_reply_bytes, limits)
    return httpx2.AsyncClient(transport=transport, trust_env=False, **options)


def failure_name(error: BaseException) -> str:
    """Like `describe`, but without anything that the server wrote: for servers whose URL a stranger chose."""
    return str(error) if isinstance(error, _EXPLAINED) else type(error).__name__


def describe(error: BaseException, *urls: str) -> str:
    """Say why a request failed, without any password or key of `urls`."""
    if isinstance(error, httpx2.InvalidURL):
        cause = re.split("[:,'\"]", str(error))[0]  # the rest quotes the part that it stumbled over, often a password
        has_login = not urls or any("@" in url for url in urls)
        return f"the URL is malformed ({cause})" + (f"; {ESCAPE_FIX}" if has_login else "")
    text = redact(str(error), *urls)
    return text if isinstance(error, _EXPLAINED) else f"{type(error).__name__}: {text}".removesuffix(": ")


class _Router[Pool: (httpx2.HTTPTransport, httpx2.AsyncHTTPTransport)]:
    """Chooses a pool of connections for each origin. Pools are built at first use, so plain HTTP loads no certificate."""

    _pool_class: type[Pool]

    def __init__(
        self,
        max_reply_bytes: int | None = MAX_REPLY_BYTES,
        limits: httpx2.Limits = _DEFAULT_LIMITS,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        """`tls` replaces the authorities of the environment, for a destination that has settings of its own."""
        self._tls = tls
        self._max_reply_bytes = max_reply_bytes
        self._limits = limits
        self._pools: dict[tuple[Proxy | None, bool], Pool] = {}
        self._routes: dict[tuple[str, bytes], tuple[Pool, Proxy | None]] = {}

    def _route(self, url: httpx2.URL) -> tuple[Pool, Proxy | None]:
        origin = url.scheme, url.netloc
        if (route := self._routes.get(origin)) is None:
            if not 0 <= (url.port or 0) <= 65_535:  # httpx2 lets it through to the socket
                raise httpx2.ConnectError(f"there is no port {url.port}")
            proxy, secure = proxy_for(f"{url.scheme}://{url.netloc.decode()}"), url.scheme == "https"
            pool = self._pools.get((proxy, secure))
            if pool is None:  # of two threads that both build one, the first wins
                pool = self._pools.setdefault((proxy, secure), self._build_pool(proxy, secure))
            if len(self._routes) >= _MAX_ORIGINS:
                self._routes.clear()
            route = self._routes[origin] = pool, proxy
        return route

    def _build_pool(self, proxy: Proxy | None, secure: bool) -> Pool:
        try:
            context = (self._tls or tls_context()) if secure else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            if proxy is None:
                return self._pool_class(verify=context, limits=self._limits)
            via = httpx2.Proxy(proxy.url, ssl_context=tls_context() if proxy.url.startswith("https:") else None)
            if not via.url.host or not 0 <= (via.url.port or 0) <= 65_535:
                raise ValueError
            return self._pool_class(verify=context, limits=self._limits, proxy=via)
        except Refused as error:
            raise UntrustedCertificate(f"{error.detail}; {error.fix}") from None
        except ValueError, httpx2.InvalidURL:
            fix = "give it as http://HOST:PORT, https://HOST:PORT or socks5://HOST:PORT"
            raise httpx2.ProxyError(f"{proxy} cannot be used; {fix}") from None

    def _limit_for(self, request: httpx2.Request, response: httpx2.Response, proxy: Proxy | None) -> int | None:
        """Return the limit to count the body against, or None if it needs no counting. Raises if it is not to be read."""
        headers = response.headers
        if proxy is not None and response.status_code in _PROXY_STATUSES and _is_from_proxy(request, response, proxy):
            raise _proxy_error(proxy, request, f"answers HTTP {response.status_code}")
        limit: int | None = request.extensions.get("max_reply_bytes", self._max_reply_bytes)
        if limit is None or request.method == "HEAD":
            return None
        length = headers.get("content-length", "")
        if not length.isdecimal() or "transfer-encoding" in headers:
            return limit
        if int(length) > limit:
            raise ReplyTooLarge(limit)
        return limit if "content-encoding" in headers else None  # the connection ends a body at its stated length


class Transport(_Router[httpx2.HTTPTransport], httpx2.BaseTransport):
    """The rule as a blocking transport."""

    _pool_class = httpx2.HTTPTransport

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._blocked = BlockedRequests()

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        pool, proxy = self._route(request.url)
        timeouts = request.extensions.get("timeout", {})
        if (timeouts.get("connect") or 0) > _LONGEST_CONNECT_S:
            timeouts["connect"] = _LONGEST_CONNECT_S
        try:
            with self._blocked.watching(request):
                response = pool.handle_request(request)
        except Exception as error:
            if (explained := _explain(error, request, proxy)) is None:
                raise
            raise explained from error
        try:
            limit = self._limit_for(request, response, proxy)
        except httpx2.HTTPError:
            response.close()
            raise
        return response if limit is None else _limited(request, response, limit)

    def close(self) -> None:
        self._blocked.end()
        for pool in list(self._pools.values()):
            pool.close()


class AsyncTransport(_Router[httpx2.AsyncHTTPTransport], httpx2.AsyncBaseTransport):
    """The rule as an asynchronous transport."""

    _pool_class = httpx2.AsyncHTTPTransport

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        pool, proxy = self._route(request.url)
        try:
            response = await pool.handle_async_request(request)
        except Exception as error:
            if (explained := _explain(error, request, proxy)) is None:
                raise
            raise explained from error
        try:
            limit = self._limit_for(request, response, proxy)
        except httpx2.HTTPError:
            await response.aclose()
            raise
        return response if limit is None else _limited(request, response, limit)

    async def aclose(self) -> None:
        for pool in list(self._pools.values()):
            await pool.aclose()


class _LimitedBody(httpx2.SyncByteStream, httpx2.AsyncByteStream):
    """The body of a response, counted as it is read. httpx2 decompresses in pieces of 1 MiB at most."""

    def __init__(self, response: httpx2.Response, limit: int, decode: bool) -> None:
        self._response, self._limit, self._decode = response, limit, decode
        self._length = 0

    def _count(self, part: bytes) -> bytes:
        self._length += len(part)
        if self._length > self._limit:
            raise ReplyTooLarge(self._limit)
        return part

    def __iter__(self) -> Iterator[bytes]:
        return map(self._count, self._response.iter_bytes() if self._decode else self._response.iter_raw())

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for part in self._response.aiter_bytes() if self._decode else self._response.aiter_raw():
            yield self._count(part)

    def close(self) -> None:
        self._response.close()

    async def aclose(self) -> None:
        await self._response.aclose()


def _limited(request: httpx2.Request, response: httpx2.Response, limit: int) -> httpx2.Response:
    """Return the response with a counted body. It is decompressed here, so that the limit holds for what it becomes."""
    headers = response.headers.copy()
    decode = headers.pop("content-encoding", None) is not None and request.headers.get("accept-encoding") != "identity"
    if decode:
        headers.pop("content-length", None)
    body = _LimitedBody(response, limit, decode)
    return httpx2.Response(response.status_code, headers=headers, stream=body, extensions=response.extensions)


def _is_from_proxy(request: httpx2.Request, response: httpx2.Response, proxy: Proxy) -> bool:
    """A proxy cannot answer inside a tunnel. Outside one, our servers and the chain answer in JSON, and proxies do not."""
    tunnelled = request.url.scheme == "https" or proxy.url.startswith("socks")
    return not tunnelled and (response.status_code == 407 or "json" not in response.headers.get("content-type", ""))


def _explain(error: Exception, request: httpx2.Request, proxy: Proxy | None) -> httpx2.HTTPError | None:
    """Return the error with its cause and cure, or None if the rule knows neither."""
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, ssl.SSLCertVerificationError):
        cause = cause.__cause__ or cause.__context__
    if cause is not None:
        path = "" if proxy is None else f", reached through {proxy},"
        return UntrustedCertificate(
            f"the certificate of {request.url.host}{path} is not trusted ({getattr(cause, 'verify_message', cause)}); "
            "if a private authority signed it, put that authority's certificate in SSL_CERT_FILE"
        )
    if proxy is None:
        return None
    if isinstance(error, httpx2.ProxyError):
        if str(error) == "Malformed reply":  # socksio's words
            return _proxy_error(proxy, request, "does not speak SOCKS 5")
        status = str(error)[:3]  # the words after it are the proxy's own
        return _proxy_error(proxy, request, f"answers HTTP {status}" if status.isdecimal() else f"refuses ({error})")
    if isinstance(error, httpx2.ConnectError | httpx2.ConnectTimeout):
        return _proxy_error(proxy, request, f"gives no connection ({describe(error)})")
    if isinstance(error, httpx2.RemoteProtocolError | httpx2.NetworkError):
        return _proxy_error(proxy, request, f"or the server behind it broke off ({type(error).__name__})")
    return None


def _proxy_error(proxy: Proxy, request: httpx2.Request, event: str) -> httpx2.ProxyError:
    if "HTTP 407" in event or "password" in event.lower() or "AUTHENTICATION" in event:
        fix = f"it wants a user and password: write USER:PASSWORD@ before the host in {proxy.variable}"
    else:
        fix = f"check {proxy.variable}, or add {request.url.host} to NO_PROXY to connect directly"
    return httpx2.ProxyError(f"{proxy} {event}; {fix}")


def _hide_secrets(record: logging.LogRecord) -> bool:
    """At INFO, httpx2 logs each request with its whole URL, also in a program of a user's that imports the SDK."""
    if isinstance(record.args, tuple):
        record.args = tuple(redact(str(arg)) if isinstance(arg, httpx2.URL) else arg for arg in record.args)
    return True


logging.getLogger("httpx2").addFilter(_hide_secrets)
