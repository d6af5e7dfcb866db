"""One end of a connection between the halves of a node: it asks, and answers what the other end asks."""

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import TypeVar

import msgspec

from edgora.adapters.background import Background, Questions
from edgora.node.consensus_link.frames import Answer, Asked, Message, Question, Serve, Stored, read_frame, write_frame
from edgora.wire.errors import EdgoraError, Unavailable

__all__ = ["Connection", "socket_address"]

_log = logging.getLogger(__name__)

_LONG_PATH = 100
"""Unix sockets take 107 octets on Linux, 103 on macOS."""

T = TypeVar("T")


class Connection:
    def __init__(self, writer: asyncio.StreamWriter, answer: Callable[[Question], Awaitable[object]]) -> None:
        """answer: answers questions of the other half."""
        self.writer, self._answer = writer, answer
        self._questions, self._background = Questions[Answer](), Background()

    def send(self, message: Message) -> None:
        write_frame(self.writer, message)

    async def ask(self, question: Question, kind: type[T]) -> T:
        """Raises Unavailable if there is no answer."""
        if self.writer.is_closing():
            raise Unavailable("the other half of this node is not up")
        said = await self._questions.ask(lambda number: self.send(Asked(number, question)))
        if said.refusal is not None:
            raise Unavailable(said.refusal)
        return msgspec.msgpack.decode(said.answer, type=kind)

    async def heard(self, reader: asyncio.StreamReader) -> AsyncIterator[Serve | Stored]:
        """Answer questions, take answers, and yield all other messages, until the connection ends."""
        while True:
            message = await read_frame(reader)
            match message:
                case Asked():
                    self._background.start(self._reply(message))
                case Answer():
                    self._questions.answered(message.id, message)
                case _:
                    yield message

    async def _reply(self, asked: Asked) -> None:
        """Answer a question, also if something fails that nobody foresaw."""
        answer, refusal = None, None
        try:
            answer = await self._answer(asked.question)
        except EdgoraError as error:
            refusal = error.detail
        except Exception as error:
            _log.exception("a question of the other half failed")
            refusal = f"the other half of this node failed on it: {type(error).__name__}"
        self.send(Answer(asked.id, msgspec.Raw(msgspec.msgpack.encode(answer)), refusal))

    async def close(self, why: str) -> None:
        self.writer.close()
        self._questions.fail(Unavailable(why))
        await self._background.stop()


def socket_address(path: Path) -> str:
    """The path as the system takes it: relative to the working folder if it is long."""
    return str(path) if len(os.fsencode(path)) <= _LONG_PATH else os.path.relpath(path)
