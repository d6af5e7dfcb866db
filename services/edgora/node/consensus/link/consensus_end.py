"""The consensus process's end of the Unix socket that connects it to the node's API process, which is another process.

The consensus process orders and stores blocks; the API process follows them and serves clients.
"""

import asyncio
import contextlib
import logging
from functools import partial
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
from edgora.ports.consensus import Consensus, Restartable
from edgora.wire.errors import Refused, Unavailable, WireError

_log = logging.getLogger(__name__)

_API_TIMEOUT_MS = 60_000
"""How long the API process may take to answer another node."""


class ConsensusSocket:
    """Serves this process's consensus process to the API processes of the node."""

    def __init__(self, consensus: Consensus, path: Path) -> None:
        self._consensus, self._path = consensus, path
        self._server: asyncio.Server | None = None
        self._connections: set[Connection] = set()
        self._background = BackgroundTasks()

    async def start(self) -> None:
        # This process has locked the data directory, so an existing socket file is left over from an earlier run.
        self._path.unlink(missing_ok=True)
        try:
            self._server = await asyncio.start_unix_server(self._serve_connection, socket_address(self._path))
        except OSError as error:
            fix = "choose a folder with a shorter path, or start from nearer to it"
            raise Refused(f"no socket can be made at {self._path}: {error}", field="socket", fix=fix) from None
        self._path.chmod(0o600)

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        for connection in list(self._connections):
            await connection.close("consensus is stopping")
        await self._background.stop()
        self._path.unlink(missing_ok=True)

    async def _serve_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = Connection(writer, self._answer)
        self._connections.add(connection)
        height_sender = self._background.start(self._send_heights(connection))
        try:
            async for message in connection.read_messages(reader):
                if isinstance(message, Serve):  # this API process will answer the requests of other nodes
                    self._consensus.serve(partial(_forward_to_api, connection))
        except OSError, EOFError:
            pass
        except WireError as error:
            _log.error("an API process was disconnected: %s", error.detail)
        finally:
            height_sender.cancel()
            self._connections.discard(connection)
            await connection.close("the API process of this node just went away")

    async def _send_heights(self, connection: Connection) -> None:
        with contextlib.suppress(Unavailable, OSError):
            async for height in self._consensus.heights():
                connection.send(Stored(height))
                await connection.writer.drain()

    async def _answer(self, question: Question) -> object:
        match question:
            case Submit():
                return await asyncio.gather(*(self._consensus.submit(tx, tx_hash) for tx, tx_hash in question.txs))
            case AskStatus():
                return await self._consensus.status()
            case AskPhases():
                return await self._consensus.phases(question.first, question.last)
            case AskHandover():
                handover = await self._consensus.handover(question.epoch)
                return () if handover is None else (handover,)
            case StoreHistory():
                await self._consensus.store_history(question.blocks)
                return None
            case TakeTicket():
                if not isinstance(self._consensus, Restartable):
                    raise Unavailable("this ledger cannot restart")
                return await self._consensus.restart(question.ticket)
            case Call():
                return await self._consensus.call(question.server, question.request, question.timeout_ms)


async def _forward_to_api(connection: Connection, server: int, request: bytes) -> bytes:
    """Forward another node's request to the API process, and return the answer."""
    try:
        async with asyncio.timeout(_API_TIMEOUT_MS / 1000):
            return await connection.ask(Call(server, request, _API_TIMEOUT_MS), bytes)
    except TimeoutError:
        raise Unavailable("the API process of this node does not answer") from None
