"""Server-sent events (WHATWG HTML 9.2). Event ids come from the ledger, so a client can resume at any node."""

from collections.abc import AsyncIterator
from typing import Annotated, Any

from fastapi import APIRouter, Header, Query, Response
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from edgora.node.api.middleware.ingress import client_address
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.serving.stream import EventStreams
from edgora.web.events import MAX_EVENT_ID, SSE_MEDIA_TYPE, resume_from

EVENT_STREAM: dict[int | str, dict[str, Any]] = {
    200: {
        "description": "id: event id; event: its type; data: an Event in JSON",
        "content": {SSE_MEDIA_TYPE: {"schema": {"type": "string"}}},
    }
}
"""The `responses=` entry that declares an event stream in OpenAPI."""


class _CountedStream(StreamingResponse):
    """An event stream that counts against its client's limit of open streams until it ends."""

    def __init__(self, streams: EventStreams, frames: AsyncIterator[bytes]) -> None:
        headers = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}  # no proxy may hold events back
        super().__init__(frames, media_type=SSE_MEDIA_TYPE, headers=headers)
        self._streams = streams

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with self._streams.stream_limit.hold(client_address(scope)):
            await super().__call__(scope, receive, send)


def event_stream(streams: EventStreams, frames: AsyncIterator[bytes]) -> Response:
    """Return a response that streams `frames`. Sending it raises TooMany if the client has too many open streams."""
    return _CountedStream(streams, frames)


def router(streams: EventStreams) -> APIRouter:
    """Build the route that streams all events."""
    routes = lazy_router(prefix="/v1", tags=["events"])

    @routes.get("/events", responses=EVENT_STREAM, response_class=Response)
    async def get_events(
        last_event_id: Annotated[str | None, Header()] = None,
        after: Annotated[int | None, Query(ge=0, le=MAX_EVENT_ID)] = None,
        stored: Annotated[bool, Query(description="send the time in ms and the hex encoding of each, and end")] = False,
    ) -> Response:
        """Stream all ledger events after the given event id. Without an id, stream only new events."""
        start = resume_from(last_event_id, after)
        frames = streams.stored if stored else streams.all
        return event_stream(streams, frames(streams.newest() if start is None else start))

    return routes
