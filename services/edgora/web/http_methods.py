"""Middleware that answers HEAD on every GET path, and lists all methods of a path in the `Allow` header of a 405.

FastAPI alone does not answer HEAD, and its `Allow` header names only one method.
"""

import asyncio
from collections.abc import Sequence

from starlette.routing import BaseRoute, Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send


class HttpMethodsMiddleware:
    """The innermost ASGI middleware, directly in front of the routes."""

    def __init__(self, app: ASGIApp, *, routes: Sequence[BaseRoute]) -> None:
        self._app = app
        self._routes = [route for route in routes if isinstance(route, Route)]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        if scope["method"] == "HEAD":
            methods = self._methods(scope["path"])
            if "GET" in methods and "HEAD" not in methods:
                await self._answer_head(scope, send)
                return

        async def send_with_allow(message: Message) -> None:
            if message["type"] == "http.response.start" and message["status"] == 405:
                methods = self._methods(scope["path"])
                if "GET" in methods:
                    methods.add("HEAD")
                allowed = ", ".join(sorted(methods)).encode()
                other_headers = [(name, value) for name, value in message["headers"] if name != b"allow"]
                message = {**message, "headers": [*other_headers, (b"allow", allowed)]}
            await send(message)

        await self._app(scope, receive, send_with_allow)

    def _methods(self, path: str) -> set[str]:
        """Return the HTTP methods that the routes accept for `path`."""
        return {method for route in self._routes if route.path_regex.match(path) for method in route.methods or ()}

    async def _answer_head(self, scope: Scope, send: Send) -> None:
        """Run the GET route and send only its headers. Then simulate a disconnect, which ends an event stream."""
        headers_sent = asyncio.Event()

        async def receive() -> Message:
            await headers_sent.wait()
            return {"type": "http.disconnect"}

        async def send_head(message: Message) -> None:
            if message["type"] == "http.response.start":
                await send(message)
                await send({"type": "http.response.body"})
                headers_sent.set()

        await self._app({**scope, "method": "GET"}, receive, send_head)
