"""The guards of a service that works for its owner alone, as a gateway or an allocator does.

Who may use it is decided from the headers, before any body is read.
"""

import hmac
import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from edgora.adapters.net.web_server import App, Message, Receive, Send
from edgora.web.own_hosts import OwnHosts
from edgora.wire.errors import Forbidden, Refused

_PUBLIC_PATHS = re.compile(r"/|/healthz|/openapi\.json|/docs(/[\w.-]+)?")
"""What costs nothing and tells nothing about the owner. A browser cannot send a token for a page."""
_FORWARDING_HEADERS = ("forwarded", "x-forwarded-for", "x-real-ip")
_RESPONSE_HEADERS = {
    b"x-content-type-options": b"nosniff",
    b"content-security-policy": b"sandbox; frame-ancestors 'none'",  # what a program wrote never runs as our page
    b"cache-control": b"no-store",
}


class NoToken(Refused):
    code = "no_token"
    status = 401


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """Who may use a service: by which names, from which pages, and with which token."""

    hosts: OwnHosts
    origin_fix: str
    token_variable: str
    token: str = field(default="", repr=False)
    public_paths: Collection[str] = ()
    """What anybody may read, besides the service's own pages."""
    has_any_name: bool = False
    """Whether the service is on a private network, whose names and proxies it does not know."""

    def check(self, method: str, path: str, headers: Mapping[str, str]) -> None:
        """Raise Forbidden or NoToken unless the request may pass. The headers' names are in lower case."""
        is_public = method in {"GET", "HEAD"} and (path in self.public_paths or bool(_PUBLIC_PATHS.fullmatch(path)))
        if not self.has_any_name:
            self.hosts.check_host(headers.get("host", ""))
        self._check_origin(headers, is_public=is_public)
        if is_public:
            return
        if self.token:
            self._check_token(headers.get("authorization", ""))
        elif not self.has_any_name:
            self._check_proxy(headers)

    def _check_origin(self, headers: Mapping[str, str], *, is_public: bool) -> None:
        """Any page may post a form here without asking. Its browser then says which page it was."""
        origin = headers.get("origin")
        if origin is None:  # as for a link or a picture
            is_allowed = is_public or headers.get("sec-fetch-site", "none") in {"none", "same-origin"}
        else:
            is_allowed = self.hosts.has_origin(origin, headers.get("host", ""))
        if not is_allowed:
            detail = f"pages of {(origin or 'other sites')[:80]} may not use this {self.hosts.server}"
            raise Forbidden(detail, field="Origin", fix=self.origin_fix)
        if origin is not None and origin not in self.hosts.origins:
            self.hosts.check_host(headers.get("host", ""))  # only a known name shows that the page is our own

    def _check_proxy(self, headers: Mapping[str, str]) -> None:
        """A proxy brings strangers to loopback. The owner knows of it only if it calls by a name that they gave."""
        is_known = headers["host"].partition(":")[0].lower() in map(str.lower, self.hosts.names)
        if not is_known and any(name in headers for name in _FORWARDING_HEADERS):
            detail = f"a proxy has forwarded this request, and the {self.hosts.server} has no token"
            raise Forbidden(detail, field="Authorization", fix=f"start it with {self.token_variable}")

    def _check_token(self, authorization: str) -> None:
        scheme, _, token = authorization.partition(" ")
        if scheme.lower() != "bearer" or not hmac.compare_digest(token.strip().encode(), self.token.encode()):
            fix = "send the header `Authorization: Bearer TOKEN`"
            raise NoToken("the token is missing or wrong", field="Authorization", fix=fix)


class GuardMiddleware:
    """ASGI middleware that enforces an `Access`. `refusal` makes the answer from an error and the request's path."""

    def __init__(self, app: App, *, access: Access, refusal: Callable[[Refused, str], App]) -> None:
        self._app, self._access, self._refusal = app, access, refusal

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                given = list(message.get("headers", ()))
                names = {name.lower() for name, _ in given}
                message["headers"] = given + [pair for pair in _RESPONSE_HEADERS.items() if pair[0] not in names]
            await send(message)

        values: dict[str, list[str]] = {}
        for name, value in scope["headers"]:
            values.setdefault(name.decode("latin-1"), []).append(value.decode("latin-1"))
        app = self._app
        try:
            self._access.check(scope["method"], scope["path"], {name: ",".join(each) for name, each in values.items()})
        except Refused as error:
            app = self._refusal(error, scope["path"])
        await app(scope, receive, send_with_headers)
