"""Keeps the pages of other sites away from a server that is meant for one machine.

A page reaches such a server in two ways. Its site can point its own name at 127.0.0.1, and then only `Host` gives it
away. Or it posts a form or opens a WebSocket, for which a browser asks nobody, and then `Origin` names it.
"""

import os
import re
from collections.abc import Awaitable, Callable, Collection, Iterable, MutableMapping
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any

import msgspec

from edgora.wire.errors import Forbidden, Refused
from edgora.wire.problems import problem_from_error
from edgora.wire.urls import is_loopback

NAMES_VARIABLE = "EDGORA_HOST_NAMES"
NAMES_FIX = f"call 127.0.0.1, or start it with that name in {NAMES_VARIABLE}"
ORIGINS_VARIABLE = "EDGORA_CORS_ORIGINS"
_ORIGIN = re.compile(r"(?!file:)[a-z][a-z0-9+.-]*://(\[[0-9a-f:.]+\]|[a-z0-9_.-]+)(:[0-9]{1,5})?")
_LIST_OR_WORD = re.compile(r'\[(?:"[^"]*"|[^"\]])*\]|[^\s,]+')
_ANY_PAGE = ("*", "null")
"""Every page can make its origin "null"."""
_HOST = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9_.-]+))(?::[0-9]{1,5})?")
_READING = frozenset(("GET", "HEAD", "OPTIONS"))
"""A browser hides the answers to these from a page that CORS does not allow."""

_Message = MutableMapping[str, Any]
_Receive = Callable[[], Awaitable[_Message]]
_Send = Callable[[_Message], Awaitable[None]]


def parse_origins(given: str | Iterable[object]) -> tuple[str, ...]:
    """Return origins as browsers write them. Raises Refused, and names the one that is none.

    A text has origins or JSON lists of them, with commas or spaces between. So one value can be appended to another.
    """
    entries = _split_origins(given) if isinstance(given, str) else given
    origins = []
    for entry in entries:
        origin = entry.lower().removesuffix("/") if isinstance(entry, str) else ""
        if origin not in _ANY_PAGE and not _ORIGIN.fullmatch(origin):
            detail = f"{ORIGINS_VARIABLE}: {entry!r} is not the origin of a web page"
            fix = "write it as http://localhost:3000, without a path; several with commas, or as a JSON list"
            raise Refused(detail, field=ORIGINS_VARIABLE, fix=fix)
        origins.append(origin.removesuffix({"http": ":80", "https": ":443"}.get(origin.partition(":")[0], "")))
    return tuple(dict.fromkeys(origins))


def _split_origins(text: str) -> Iterable[object]:
    for part in _LIST_OR_WORD.findall(text):
        try:
            yield from msgspec.json.decode(part, type=list)
        except msgspec.DecodeError, UnicodeError:
            yield part


def stated_origins() -> tuple[str, ...]:
    """Return all of EDGORA_CORS_ORIGINS, as a node takes it. Raises Refused."""
    return parse_origins(os.environ.get(ORIGINS_VARIABLE, ""))


def named_origins() -> tuple[str, ...]:
    """Return the pages that EDGORA_CORS_ORIGINS admits to a gateway, an allocator, a board or a chain. Raises Refused.

    "*" is left out. Only a node can admit every page, because its callers sign and pay for themselves.
    """
    return tuple(origin for origin in stated_origins() if origin not in _ANY_PAGE)


def _is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


@dataclass(frozen=True, slots=True)
class OwnHosts:
    """The names by which a server may be called, and the pages that may use it."""

    server: str
    """What its refusals call it, such as "node"."""
    fix: str
    names: Collection[str] = ()
    has_any_address: bool = False
    """Whether it may be called by any IP address, as a container is. No site can point an address elsewhere."""
    origins: Collection[str] = ()
    """Pages besides its own. "*" stands for all."""
    has_loopback: bool = True

    def check_host(self, given: str) -> None:
        """Raise Forbidden unless this value of the header `Host` names the server."""
        match = _HOST.fullmatch(given.lower())
        host = match[1] or match[2] if match else ""
        is_named = bool(host) and host in map(str.lower, self.names)
        if not (is_named or (self.has_loopback and is_loopback(host)) or (self.has_any_address and _is_address(host))):
            raise Forbidden(f"this {self.server} is not called {given[:80]!r}", field="Host", fix=self.fix)

    def has_origin(self, origin: str, host: str) -> bool:
        return "*" in self.origins or origin in {f"http://{host}", f"https://{host}", *self.origins}

    def check(self, headers: Iterable[tuple[bytes, bytes]], *, only_reads: bool) -> None:
        """Raise Forbidden for a request of a foreign page. One without `Host` is of no browser."""
        found: dict[bytes, list[str]] = {b"host": [], b"origin": []}
        for name, value in headers:
            if name in found:
                found[name].append(value.decode("latin-1"))
        host, origin = map(",".join, found.values())
        if found[b"host"]:
            self.check_host(host)
        if found[b"origin"] and not only_reads and not self.has_origin(origin, host):
            detail = f"pages of {origin[:80]} may not use this {self.server}"
            raise Forbidden(detail, field="Origin", fix="use the platform's own page")


def problem_body(error: Forbidden) -> bytes:
    return msgspec.json.encode(problem_from_error(error))


class OwnHostsMiddleware:
    """ASGI middleware that answers the requests and WebSockets of foreign pages with 403."""

    def __init__(self, app: Callable[[_Message, _Receive, _Send], Awaitable[None]], *, hosts: OwnHosts) -> None:
        self._app, self._hosts = app, hosts

    async def __call__(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        try:
            self._hosts.check(scope.get("headers", ()), only_reads=scope.get("method") in _READING)
        except Forbidden as error:
            if scope["type"] == "websocket":
                await send({"type": "websocket.close"})
                return
            body = problem_body(error)
            headers = [(b"content-type", b"application/problem+json"), (b"content-length", b"%d" % len(body))]
            await send({"type": "http.response.start", "status": error.status, "headers": headers})
            await send({"type": "http.response.body", "body": body})
        else:
            await self._app(scope, receive, send)
