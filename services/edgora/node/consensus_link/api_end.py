"""The API half's end of the socket. It reconnects whenever the consensus process restarts."""

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from itertools import zip_longest
from pathlib import Path
from typing import TypeVar

from edgora.adapters.background import Background
from edgora.node.consensus_link.connection import Connection, socket_address
from edgora.node.consensus_link.frames import AskStatus, Call, Question, Serve, Stored, Submit
from edgora.ports.consensus import Admission, ConsensusStatus, PeerHandler
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.ledger import SignedTx

__all__ = ["SocketConsensus"]

_log = logging.getLogger(__name__)

_FRAME_TXS = 256
"""The maximum number of transactions per frame. A transaction has at most 16 KiB."""
_CONNECT_S = 5.0
"""How long a request waits for the connection to come up."""

T = TypeVar("T")

_Submitted = tuple[tuple[SignedTx, bytes], asyncio.Future[Admission]]
_CLOSED = "the link to the consensus process is closed"


def _answer_all(submitted: Sequence[_Submitted], admissions: Sequence[Admission], why: str) -> None:
    """Resolve each submission's future with its admission. Futures without one fail with Unavailable(why)."""
    for (_, answer), admission in zip_longest(submitted, admissions):
        if answer.done():
            continue
        if admission is None:
            answer.set_exception(Unavailable(why))
        else:
            answer.set_result(admission)


class SocketConsensus:
    """Implements `ports.consensus.Consensus` for a consensus half in another process on this machine."""

    def __init__(self, path: Path) -> None:
        """Create an unconnected instance. Use `open` to create one that connects."""
        self._path = path
        self._connection: Connection | None = None
        self._up = asyncio.Event()
        self._handler: PeerHandler | None = None
        self._height = -1
        self._height_changed = asyncio.Event()
        self._background = Background()
        self._closed = False
        self._submitted: list[_Submitted] = []
        """The transactions queued for the next Submit request."""

    @classmethod
    async def open(cls, path: Path) -> "SocketConsensus":
        """Return an instance that connects to `path` in the background. The socket need not exist yet."""
        link = cls(path)
        link._background.start(link._keep_connected())
        return link

    async def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        answer: asyncio.Future[Admission] = asyncio.get_running_loop().create_future()
        self._submitted.append(((tx, tx_hash), answer))
        if len(self._submitted) == 1:
            self._background.start(self._submit())
        return await answer

    async def _submit(self) -> None:
        """Send up to _FRAME_TXS queued transactions in one request, and schedule another request for the rest."""
        submitted, self._submitted = self._submitted[:_FRAME_TXS], self._submitted[_FRAME_TXS:]
        if self._submitted:
            self._background.start(self._submit())
        admissions: tuple[Admission, ...] = ()
        why = _CLOSED
        try:
            admissions = await self._ask(Submit(tuple(tx for tx, _ in submitted)), tuple[Admission, ...])
        except Unavailable as error:
            why = error.detail
        finally:
            _answer_all(submitted, admissions, why)

    async def status(self) -> ConsensusStatus:
        return await self._ask(AskStatus(), ConsensusStatus)

    async def heights(self) -> AsyncIterator[int]:
        seen = -1
        while True:
            if self._closed:
                raise Unavailable(_CLOSED)
            if self._height > seen:
                seen = self._height
                yield seen
            else:
                self._height_changed.clear()
                await self._height_changed.wait()

    async def call(self, server: int, request: bytes, timeout_ms: int) -> bytes:
        return await self._ask(Call(server, request, timeout_ms), bytes)

    def serve(self, handler: PeerHandler) -> None:
        self._handler = handler
        if self._connection is not None:
            self._connection.send(Serve())

    async def close(self) -> None:
        self._closed = True
        self._height_changed.set()
        await self._background.stop()
        _answer_all(self._submitted, (), _CLOSED)  # the `_submit` task may have been cancelled before it ran

    async def _ask(self, question: Question, kind: type[T]) -> T:
        if not self._up.is_set():
            try:
                await asyncio.wait_for(self._up.wait(), _CONNECT_S)
            except TimeoutError:
                raise Unavailable(f"the consensus process does not answer at {self._path}") from None
        if self._connection is None:
            raise Unavailable("the link to the consensus process just broke")
        return await self._connection.ask(question, kind)

    async def _keep_connected(self) -> None:
        pause = 0.02
        while True:
            try:
                reader, writer = await asyncio.open_unix_connection(socket_address(self._path))
            except OSError:
                await asyncio.sleep(pause)
                pause = min(2 * pause, 1.0)
                continue
            connection = self._connection = Connection(writer, self._answer)
            if self._handler is not None:
                connection.send(Serve())
            self._up.set()
            try:
                async for message in connection.heard(reader):
                    if isinstance(message, Stored):
                        self._height = max(self._height, message.height)
                        self._height_changed.set()
            except (OSError, EOFError):
                pause = 0.02
            except WireError as error:
                _log.error("%s", error.detail)
                pause = 1.0
            finally:
                self._up.clear()
                self._connection = None
                await connection.close("the link to the consensus process broke; the outcome is unknown")

    async def _answer(self, question: Question) -> bytes:
        if self._handler is None or not isinstance(question, Call):
            raise Unavailable("the API half of this node is not up")
        return await self._handler(question.server, question.request)
