"""The API process's end of the Unix socket to the node's other half, the consensus process.

It reconnects when that process restarts. The socket also carries calls to and from other nodes: `Serve` asks the
consensus process to forward their calls to us.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from itertools import zip_longest
from pathlib import Path

from edgora.adapters.background import BackgroundTasks
from edgora.node.consensus.link.connection import Connection, socket_address
from edgora.node.consensus.link.frames import (
    AskHandover,
    AskPhases,
    AskStatus,
    Call,
    Question,
    Serve,
    Stored,
    StoreHistory,
    Submit,
    TakeTicket,
)
from edgora.ports.consensus import Admission, ConsensusStatus, PeerHandler, PhaseMark
from edgora.ports.store import PastBlock
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.ledger.blocks import SignedTx
from edgora.wire.ledger.members import Handover
from edgora.wire.ledger.restarts import Ticket

_log = logging.getLogger(__name__)

_MAX_FRAME_TXS = 256
"""The maximum number of transactions per frame. A transaction has at most 16 KiB."""
_CONNECT_S = 5.0
"""How long a request waits for the connection to come up."""
_MIN_BACKOFF_S = 0.02
_MAX_BACKOFF_S = 1.0


_Submission = tuple[tuple[SignedTx, bytes], asyncio.Future[Admission]]
"""((transaction, its hash), the future of its admission)."""
_CLOSED_MESSAGE = "the link to the consensus process is closed"


def _resolve_all(submitted: Sequence[_Submission], admissions: Sequence[Admission], reason: str) -> None:
    """Resolve each submission's future with its admission. Futures without one fail with Unavailable(reason)."""
    for (_, future), admission in zip_longest(submitted, admissions):
        if future.done():
            continue
        if admission is None:
            future.set_exception(Unavailable(reason))
        else:
            future.set_result(admission)


class SocketConsensus:
    """Implements `ports.consensus.Consensus` for a consensus process in another process on this machine."""

    def __init__(self, path: Path) -> None:
        """Create an unconnected instance. Use `open` to create one that connects."""
        self._path = path
        self._connection: Connection | None = None
        self._connected = asyncio.Event()
        self._handler: PeerHandler | None = None
        self._height = -1
        """The newest stored height that the consensus process has announced; -1 before the first announcement."""
        self._height_changed = asyncio.Event()
        self._background = BackgroundTasks()
        self._closed = False
        self._queued: list[_Submission] = []
        """The transactions queued for the next Submit request."""

    @classmethod
    async def open(cls, path: Path) -> "SocketConsensus":
        """Return an instance that connects to `path` in the background. The socket need not exist yet."""
        link = cls(path)
        link._background.start(link._keep_connected())
        return link

    async def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        future: asyncio.Future[Admission] = asyncio.get_running_loop().create_future()
        self._queued.append(((tx, tx_hash), future))
        if len(self._queued) == 1:  # the first one starts a batch, and later ones join it
            self._background.start(self._submit_batch())
        return await future

    async def _submit_batch(self) -> None:
        """Send up to _MAX_FRAME_TXS queued transactions in one request, and schedule another request for the rest."""
        batch, self._queued = self._queued[:_MAX_FRAME_TXS], self._queued[_MAX_FRAME_TXS:]
        if self._queued:
            self._background.start(self._submit_batch())
        txs_with_hashes = tuple(pair for pair, _ in batch)
        admissions: tuple[Admission, ...] = ()
        reason = _CLOSED_MESSAGE
        try:
            admissions = await self._request(Submit(txs_with_hashes), tuple[Admission, ...])
        except Unavailable as error:
            reason = error.detail
        finally:
            _resolve_all(batch, admissions, reason)

    async def status(self) -> ConsensusStatus:
        return await self._request(AskStatus(), ConsensusStatus)

    async def restart(self, ticket: Ticket) -> str:
        return await self._request(TakeTicket(ticket), str)

    async def phases(self, first: int, last: int) -> Sequence[PhaseMark]:
        return await self._request(AskPhases(first, last), tuple[PhaseMark, ...])

    async def handover(self, epoch: int) -> Handover | None:
        return next(iter(await self._request(AskHandover(epoch), tuple[Handover, ...])), None)

    async def store_history(self, blocks: Sequence[PastBlock]) -> None:
        await self._request(StoreHistory(tuple(blocks)), type(None))

    async def heights(self) -> AsyncIterator[int]:
        seen = -1
        while True:
            if self._closed:
                raise Unavailable(_CLOSED_MESSAGE)
            if self._height > seen:
                seen = self._height
                yield seen
            else:
                self._height_changed.clear()
                await self._height_changed.wait()

    async def call(self, server: int, request: bytes, timeout_ms: int) -> bytes:
        return await self._request(Call(server, request, timeout_ms), bytes)

    def serve(self, handler: PeerHandler) -> None:
        self._handler = handler
        if self._connection is not None:
            self._connection.send(Serve())

    async def close(self) -> None:
        self._closed = True
        self._height_changed.set()
        await self._background.stop()
        _resolve_all(self._queued, (), _CLOSED_MESSAGE)  # `_submit_batch` may have been cancelled before it ran

    async def _request[T](self, request: Question, answer_type: type[T]) -> T:
        if not self._connected.is_set():
            try:
                await asyncio.wait_for(self._connected.wait(), _CONNECT_S)
            except TimeoutError:
                raise Unavailable(f"the consensus process does not answer at {self._path}") from None
        if self._connection is None:
            raise Unavailable("the link to the consensus process just broke")
        return await self._connection.ask(request, answer_type)

    async def _keep_connected(self) -> None:
        backoff_s = _MIN_BACKOFF_S
        while True:
            try:
                reader, writer = await asyncio.open_unix_connection(socket_address(self._path))
            except OSError:
                await asyncio.sleep(backoff_s)
                backoff_s = min(2 * backoff_s, _MAX_BACKOFF_S)
                continue
            connection = self._connection = Connection(writer, self._answer)
            if self._handler is not None:
                connection.send(Serve())
            self._connected.set()
            try:
                async for message in connection.read_messages(reader):
                    if isinstance(message, Stored):
                        self._height = max(self._height, message.height)
                        self._height_changed.set()
            except OSError, EOFError:
                backoff_s = _MIN_BACKOFF_S
            except WireError as error:
                _log.error("%s", error.detail)
                backoff_s = _MAX_BACKOFF_S
            finally:
                self._connected.clear()
                self._connection = None
                await connection.close("the link to the consensus process broke; the outcome is unknown")

    async def _answer(self, question: Question) -> bytes:
        if self._handler is None or not isinstance(question, Call):
            raise Unavailable("the API process of this node is not up")
        return await self._handler(question.server, question.request)
