"""Compresses the answers from which a client learns about the platform: most of what a new client downloads."""

from starlette.middleware.gzip import GZipMiddleware
from starlette.types import ASGIApp, Receive, Scope, Send

_PATHS = ("/v1/info", "/v1/servers", "/v1/state/")
"""They are public, and none is asked for with each task, which would pay for the compression in time."""


class CompressionMiddleware:
    """ASGI middleware that answers these paths in gzip, if the client accepts that."""

    def __init__(self, app: ASGIApp) -> None:
        self._app, self._compressing = app, GZipMiddleware(app, compresslevel=4)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await (self._compressing if scope.get("path", "").startswith(_PATHS) else self._app)(scope, receive, send)
