"""Sends a task's requests over request sockets, for each of the two clients. `socket_pool` has the rules."""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress

import httpx2

from edgora.client.network.exchange import FAILURES
from edgora.client.network.link import Transfer
from edgora.client.network.socket_pool import (
    GREETING,
    GREETING_S,
    SocketPool,
    greeting_progress,
    message_of,
    progress_of,
    reply_of,
)
from edgora.client.network.steps import Reply
from edgora.foundation.stopping import cancel_and_wait
from edgora.outbound.websocket import BlockingSocket, Login, Socket
from edgora.wire.errors import Unavailable
from edgora.wire.rest.lean import MAX_MESSAGE_BYTES, SOCKET_PATH

_FAILURES = (*FAILURES, Unavailable, TimeoutError, RuntimeError)
"""The last is that of a client that has just been closed."""
_MARGIN_S = 15
"""The race decides when to give up. This only ends the thread of a request that it has abandoned."""


class AsyncSockets:
    def __init__(self, http: httpx2.AsyncClient, login: Login, now_ms: Callable[[], int]) -> None:
        self._http, self._login, self._now_ms = http, login, now_ms
        self._pool = SocketPool[Socket]()
        self._opening = set[asyncio.Task[None]]()

    async def ask(self, transfer: Transfer) -> Reply | None:
        """Return None if the request is to go over HTTP."""
        pool, server = self._pool, transfer.server
        if (message := message_of(transfer)) is None:
            return None
        if (socket := pool.take(server, self._now_ms())) is None:
            await asyncio.gather(*(stale.close() for stale in pool.take_stale(self._now_ms())))
            if pool.should_open(server, self._now_ms()):
                self._opening.add(task := asyncio.create_task(self._open(server)))
                task.add_done_callback(self._opening.discard)
            return None
        is_kept = has_failed = False
        try:
            await socket.send([message])
            reply = reply_of(await socket.receive(progress_of(transfer, self._now_ms)), transfer)
            is_kept = pool.give_back(server, socket, self._now_ms())
        except Unavailable:
            reply, has_failed = None, not transfer.is_over
            transfer.forget_reply()
        finally:
            if not is_kept:
                pool.lose(server, self._now_ms(), has_failed=has_failed)
                await socket.close()
        return reply

    async def _open(self, server: str) -> None:
        socket, is_kept = None, False
        try:
            with suppress(*_FAILURES):
                socket = await Socket.open(self._http, self._login, server + SOCKET_PATH, max_bytes=MAX_MESSAGE_BYTES)
                async with asyncio.timeout(GREETING_S):
                    await socket.send([GREETING])
                    await socket.receive(greeting_progress())
                is_kept = self._pool.give_back(server, socket, self._now_ms())
        finally:
            if not is_kept:
                self._pool.lose(server, self._now_ms(), has_failed=True)
                if socket is not None:
                    await socket.close()

    async def close(self) -> None:
        idle = self._pool.close()
        await cancel_and_wait(*self._opening)
        for socket in idle:
            await socket.close()


class BlockingSockets:
    def __init__(self, http: httpx2.Client, login: Login, now_ms: Callable[[], int]) -> None:
        self._http, self._login, self._now_ms = http, login, now_ms
        self._pool = SocketPool[BlockingSocket]()

    def ask(self, transfer: Transfer) -> Reply | None:
        """Return None if the request is to go over HTTP."""
        pool, server = self._pool, transfer.server
        if (message := message_of(transfer)) is None:
            return None
        if (socket := pool.take(server, self._now_ms())) is None:
            for stale in pool.take_stale(self._now_ms()):
                stale.close()
            if pool.should_open(server, self._now_ms()):
                threading.Thread(target=self._open, args=(server,), name="edgora request", daemon=True).start()
            return None
        is_kept = has_failed = False
        try:
            silence_s = transfer.request.timeout_ms / 1000 + _MARGIN_S
            reply = reply_of(socket.ask(message, silence_s, progress_of(transfer, self._now_ms)), transfer)
            is_kept = pool.give_back(server, socket, self._now_ms())
        except Unavailable:
            reply, has_failed = None, not transfer.is_over
            transfer.forget_reply()
        finally:
            if not is_kept:
                pool.lose(server, self._now_ms(), has_failed=has_failed)
                socket.close()
        return reply

    def _open(self, server: str) -> None:
        socket, is_kept = None, False
        with suppress(*_FAILURES):
            socket = BlockingSocket.open(self._http, self._login, server + SOCKET_PATH, MAX_MESSAGE_BYTES)
            socket.ask(GREETING, GREETING_S, greeting_progress())
            is_kept = self._pool.give_back(server, socket, self._now_ms())
        if not is_kept:
            self._pool.lose(server, self._now_ms(), has_failed=True)
            if socket is not None:
                socket.close()

    def close(self) -> None:
        for socket in self._pool.close():
            socket.close()
