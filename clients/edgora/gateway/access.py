"""Who may use the gateway. This is decided from the headers alone, before any body is read."""

import hmac
import re

from starlette.datastructures import Headers, MutableHeaders
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from edgora.gateway.problems import NoToken, problem_of, problem_response
from edgora.gateway.settings import TOKEN_VARIABLE, GatewaySettings
from edgora.own_hosts import OwnHosts
from edgora.wire.errors import Forbidden, Refused

__all__ = ["AccessMiddleware"]

_PUBLIC_PATHS = re.compile(r"/|/healthz|/openapi\.json|/docs(/[\w.-]+)?")
"""What costs nothing and tells nothing about the owner. A browser cannot send a token for a page."""
_FORWARDING_HEADERS = ("forwarded", "x-forwarded-for", "x-real-ip")
_RESPONSE_HEADERS = {
    "X-Content-Type-Options": "nosniff",
    "Content-Security-Policy": "sandbox; frame-ancestors 'none'",  # what a program wrote never runs as our page
    "Cache-Control": "no-store",
}


class AccessMiddleware:
    def __init__(self, app: ASGIApp, *, settings: GatewaySettings) -> None:
        self._app, self._settings = app, settings
        fix = f"call 127.0.0.1, or start the gateway with --name NAME and {TOKEN_VARIABLE}"
        self._hosts = OwnHosts("gateway", fix, settings.names, bool(settings.token), settings.origins)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                for name, value in _RESPONSE_HEADERS.items():
                    MutableHeaders(scope=message).setdefault(name, value)
            await send(message)

        app, headers = self._app, Headers(scope=scope)
        is_public = scope["method"] in {"GET", "HEAD"} and _PUBLIC_PATHS.fullmatch(scope["path"]) is not None
        try:
            self._hosts.check_host(",".join(headers.getlist("host")))
            self._check_origin(headers, is_public=is_public)
            if not is_public:
                self._check_token(headers)
        except Refused as error:
            app = problem_response(problem_of(error), scope["path"])
        await app(scope, receive, send_with_headers)

    def _check_origin(self, headers: Headers, *, is_public: bool) -> None:
        """Any page may post a form here without asking. Its browser then says which page it was."""
        origin, host = headers.get("origin"), headers["host"]
        if origin is None:  # as for a link or a picture
            is_allowed = is_public or headers.get("sec-fetch-site", "none") in {"none", "same-origin"}
        else:
            is_allowed = self._hosts.has_origin(origin, host)
        if not is_allowed:
            fix = "if the page is yours, start the gateway with --origin and its address"
            raise Forbidden(
                f"pages of {(origin or 'other sites')[:80]} may not use this gateway", field="Origin", fix=fix
            )

    def _check_token(self, headers: Headers) -> None:
        if not self._settings.token:
            if any(name in headers for name in _FORWARDING_HEADERS):
                detail = "a proxy has forwarded this request, and the gateway has no token"
                raise Forbidden(detail, field="Authorization", fix=f"start it with {TOKEN_VARIABLE}")
            return
        scheme, _, token = headers.get("authorization", "").partition(" ")
        if scheme.lower() != "bearer" or not hmac.compare_digest(token.strip().encode(), self._settings.token.encode()):
            fix = "send the header `Authorization: Bearer TOKEN`"
            raise NoToken("the token is missing or wrong", field="Authorization", fix=fix)
