"""One end of a connection between a node's consensus process and its API process. Each end sends and answers requests."""

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import msgspec

from edgora.adapters.background import BackgroundTasks, PendingRequests
from edgora.foundation.decoding import prepared
from edgora.node.consensus.link.frames import Answer, Asked, Message, Question, Serve, Stored, read_frame, write_frame
from edgora.wire.errors import EdgoraError, Unavailable

_log = logging.getLogger(__name__)

_MAX_PATH_OCTETS = 100
"""Socket paths longer than this many bytes are made relative. The limit is 107 bytes on Linux and 103 on macOS."""


class Connection:
    def __init__(self, writer: asyncio.StreamWriter, handler: Callable[[Question], Awaitable[object]]) -> None:
        """`handler` handles the requests of the other half."""
        self.writer = writer
        self._handler = handler
        self._pending = PendingRequests[Answer]()
        self._background = BackgroundTasks()

    def send(self, message: Message) -> None:
        write_frame(self.writer, message)

    async def ask[T](self, question: Question, answer_type: type[T]) -> T:
        """Send a request and decode its answer as `answer_type`. Raises Unavailable if refused or disconnected."""
        if self.writer.is_closing():
            raise Unavailable("the other half of this node is not up")
        reply = await self._pending.request(lambda request_id: self.send(Asked(request_id, question)))
        if reply.refusal is not None:
            raise Unavailable(reply.refusal)
        return msgspec.msgpack.decode(reply.answer, type=prepared(answer_type))

    async def read_messages(self, reader: asyncio.StreamReader) -> AsyncIterator[Serve | Stored]:
        """Read until the connection ends. Handle requests and answers, and yield the one-way messages."""
        while True:
            message = await read_frame(reader)
            match message:
                case Asked():
                    self._background.start(self._reply(message))
                case Answer():
                    self._pending.resolve(message.id, message)
                case _:
                    yield message

    async def _reply(self, request: Asked) -> None:
        """Answer a request. Any exception, even an unexpected one, is sent back as a refusal."""
        answer, refusal = None, None
        try:
            answer = await self._handler(request.question)
        except EdgoraError as error:
            refusal = error.detail
        except Exception as error:
            _log.exception("a question of the other process failed")
            refusal = f"the other half of this node failed to handle the request: {type(error).__name__}"
        self.send(Answer(request.id, msgspec.Raw(msgspec.msgpack.encode(answer)), refusal))

    async def close(self, reason: str) -> None:
        self.writer.close()
        self._pending.fail_all(Unavailable(reason))
        await self._background.stop()


def socket_address(path: Path) -> str:
    """Return the address of a socket: its path, made relative to the working directory if it is too long."""
    return str(path) if len(os.fsencode(path)) <= _MAX_PATH_OCTETS else os.path.relpath(path)
