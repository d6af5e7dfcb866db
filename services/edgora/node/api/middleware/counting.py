"""Middleware that counts the bytes of HTTP bodies and WebSocket messages, for /metrics."""

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from edgora.telemetry.costs import Traffic


def _size(message: Message) -> int:
    return len(message.get("body") or message.get("bytes") or message.get("text") or "")


class CountingMiddleware:
    """It must be outside the compression, to see the bodies as they travel."""

    def __init__(self, app: ASGIApp, traffic: Traffic) -> None:
        self._app, self._traffic = app, traffic

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def counted_receive() -> Message:
            message = await receive()
            self._traffic.received += _size(message)
            return message

        async def counted_send(message: Message) -> None:
            self._traffic.sent += _size(message)
            await send(message)

        await self._app(scope, counted_receive, counted_send)
