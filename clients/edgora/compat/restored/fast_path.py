"""The released module `edgora.node.api.fast_path`. FastAPI's routes give the same answers to its three requests."""

from starlette.types import ASGIApp, Receive, Scope, Send

__all__ = ["FastPath", "FastPathMiddleware"]


class FastPath:
    def __init__(self, uploads: object, submissions: object, deliveries: object, tx_limit: object) -> None:
        del uploads, submissions, deliveries, tx_limit

    def match_request(self, scope: Scope, body: bytes) -> None:
        """None leaves a request to FastAPI."""
        del scope, body


class FastPathMiddleware:
    def __init__(self, app: ASGIApp, *, fast_path: FastPath) -> None:
        del fast_path
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._app(scope, receive, send)
