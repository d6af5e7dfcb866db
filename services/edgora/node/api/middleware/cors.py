"""CORS (WHATWG Fetch) for the origin of the board (the platform's web page) and those that the operator configures.

Web pages from these origins may read all of /v1, and may write to the paths that a UE writes to (`wire.rest.cors`).
Other origins get no CORS headers, so browsers hide the response from their pages.
"""

from collections.abc import Sequence

from starlette.middleware.cors import CORSMiddleware
from starlette.types import ASGIApp, Receive, Scope, Send

from edgora.wire.rest.cors import is_ue_write_path

_PREFLIGHT_MAX_AGE_S = 600
"""Seconds for which a browser may cache a preflight response."""


class CorsMiddleware:
    """ASGI middleware that adds CORS headers to responses under /v1 for the allowed `origins`."""

    def __init__(self, app: ASGIApp, *, origins: Sequence[str]) -> None:
        self._app = app
        self._read_only = _cors(app, origins, ["GET"], ["Last-Event-ID"])
        self._read_write = _cors(app, origins, ["GET", "HEAD", "PUT", "POST"], ["Content-Type", "Idempotency-Key"])

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = scope["path"] if scope["type"] == "http" else ""
        app = self._app
        if path.startswith("/v1/"):
            app = self._read_write if is_ue_write_path(path.removeprefix("/v1")) else self._read_only
        await app(scope, receive, send)


def _cors(app: ASGIApp, origins: Sequence[str], methods: Sequence[str], headers: Sequence[str]) -> ASGIApp:
    return CORSMiddleware(
        app,
        allow_origins=list(origins),
        allow_methods=methods,
        allow_headers=headers,
        expose_headers=["Retry-After"],
        max_age=_PREFLIGHT_MAX_AGE_S,
    )
