"""Makes a node lose or falsify chunks that it serves, or have a full disk. It is used only where faults are allowed."""

import re
from collections.abc import Callable

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from edgora.ports.faults import Lie
from edgora.web.problems import error_response
from edgora.wire.errors import Conflict, NoSpace

_CHUNK_PATH = re.compile("/v1/files/[^/]+/chunks/([0-9]{1,9})")
_CHUNKS_THAT_FIT = 2
"""A full disk takes the first chunks of a file, so that the refusal comes in mid-upload."""


class FileFaults:
    """Wraps a node's application. Its files stay whole, so the node is sound again when the fault is cleared."""

    def __init__(self, app: ASGIApp, active_lie: Callable[[], Lie | None]) -> None:
        self._app, self._active_lie = app, active_lie

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = _CHUNK_PATH.fullmatch(scope["path"]) if scope["type"] == "http" else None
        if path is None:
            await self._app(scope, receive, send)
            return
        index = int(path[1])
        match self._active_lie(), scope["method"]:
            case Lie.FULL_MID_UPLOAD, "PUT" if index >= _CHUNKS_THAT_FIT:
                while (await receive()).get("more_body"):
                    pass
                await error_response(NoSpace("this server's disk is full", fix="use another node"))(
                    scope, receive, send
                )
            case Lie.LOST_CHUNK, "GET" if index == 0:
                await error_response(Conflict("this node lacks chunk 0 of that file"))(scope, receive, send)
            case Lie.WRONG_CHUNK, "GET" if index == 0:
                await self._app(scope, receive, _falsifying(send))
            case _:
                await self._app(scope, receive, send)


def _falsifying(send: Send) -> Send:
    async def send_false(message: Message) -> None:
        body = message.get("body")
        await send({**message, "body": bytes((body[0] ^ 0xFF,)) + body[1:]} if body else message)

    return send_false
