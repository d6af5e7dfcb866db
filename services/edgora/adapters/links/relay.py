"""A TCP relay between two validators that simulates a bad network by holding back or delaying data.

The relay does not inspect the data, which is encrypted. Data that is held back arrives when the cut ends, just as TCP
retransmits after a partition. A cut connection therefore stays open until one of its ends times out.
"""

import asyncio
import contextlib
import socket

from edgora.adapters.background import BackgroundTasks
from edgora.adapters.net.loopback import free_port

_CHUNK_OCTETS = 64 * 1024
_BUFFERED_CHUNKS = 64
"""The number of chunks that are buffered for each direction of a connection."""


class Direction:
    """The faults of one direction of a relay: a delay, and whether it is cut."""

    def __init__(self) -> None:
        self.delay_s = 0.0
        self._uncut = asyncio.Event()
        self._uncut.set()

    def set_faults(self, *, cut: bool, delay_s: float = 0.0) -> None:
        self.delay_s = delay_s
        if cut:
            self._uncut.clear()
        else:
            self._uncut.set()

    async def wait_until_uncut(self) -> None:
        """Wait until this direction is not cut."""
        await self._uncut.wait()

    async def read(self, reader: asyncio.StreamReader) -> bytes:
        """Return the next chunk to forward. A subclass may limit the rate here."""
        return await reader.read(_CHUNK_OCTETS)


class LinkRelay:
    """Listens on a port of 127.0.0.1 and forwards each connection to a target address."""

    def __init__(self, host: str, port: int) -> None:
        """`host` and `port` are the target address."""
        self.port = free_port()
        self.to_target, self.from_target = Direction(), Direction()
        self._target = (host, port)
        self._background = BackgroundTasks()
        self._server: asyncio.Server | None = None

    async def start(self, listener: socket.socket | None = None) -> None:
        """Begin to accept connections, on `listener` if one is given."""
        if listener is not None:
            self._server = await asyncio.start_server(self._on_accept, sock=listener)
        else:
            self._server = await asyncio.start_server(self._on_accept, "127.0.0.1", self.port)

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        await self._background.stop()

    def _on_accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._background.start(self._relay(reader, writer))

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            await self.to_target.wait_until_uncut()
            await self.from_target.wait_until_uncut()
            try:
                target_reader, target_writer = await asyncio.open_connection(*self._target)
            except OSError:
                return
            with contextlib.closing(target_writer):
                async with asyncio.TaskGroup() as group:
                    group.create_task(_forward(reader, target_writer, self.to_target))
                    group.create_task(_forward(target_reader, writer, self.from_target))


async def _forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, direction: Direction) -> None:
    """Copy `reader` to `writer`, delaying each chunk as `direction` says. EOF is delayed and held back like data."""
    chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(_BUFFERED_CHUNKS)
    now = asyncio.get_running_loop().time

    async def read() -> None:
        while True:
            try:
                data = await direction.read(reader)
            except OSError:
                data = b""
            await chunks.put((now(), data))
            if not data:  # EOF, which the empty chunk passes on
                return

    read_task = asyncio.create_task(read())
    try:
        while True:
            arrived_s, data = await chunks.get()
            await asyncio.sleep(arrived_s + direction.delay_s - now())
            await direction.wait_until_uncut()
            if not data:
                break
            writer.write(data)
            await writer.drain()
    except OSError:
        pass  # the destination is gone; the task of the opposite direction closes the source
    finally:
        read_task.cancel()
        writer.close()
