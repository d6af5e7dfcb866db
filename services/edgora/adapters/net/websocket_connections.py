"""uvicorn's WebSocket protocol, with tighter limits for request sockets, which any stranger can open."""

from collections.abc import Mapping
from typing import Any

from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

from edgora.wire.market.channels import MAX_MESSAGE_BYTES
from edgora.wire.rest import lean


class _WebSocketConnection(WebSocketsSansIOProtocol):
    _carries_requests = False

    async def run_asgi(self) -> None:
        self._carries_requests = self.scope["path"] == lean.SOCKET_PATH
        if self._carries_requests:
            self.conn.max_message_size = lean.MAX_MESSAGE_BYTES
            self.transport.set_write_buffer_limits(high=2 * lean.MAX_MESSAGE_BYTES)
        await super().run_asgi()
        if self._carries_requests and self.close_timer is not None:  # it no longer counts against any limit
            self.transport.abort()

    def pause_writing(self) -> None:
        """A client that has left more than one answer unread does not read."""
        super().pause_writing()
        if self._carries_requests:
            self.transport.abort()


WEBSOCKETS: Mapping[str, Any] = {
    "ws": _WebSocketConnection,
    "ws_max_size": MAX_MESSAGE_BYTES,
    "ws_per_message_deflate": False,  # what is sealed does not shrink
}
"""The options of `uvicorn.Config` for a node."""
