"""The embedded bus: one `MemoryBus` that the processes of a machine share over a Unix socket.

`edgora up` uses it where Redis is not installed. `python -m edgora.adapters.bus.socket_bus PATH` serves it, and
`SocketBus` is its client. As with Redis, a restart loses all entries, a failed connection raises `Unavailable`, and the
next call connects again.

A connection carries one call at a time. A message is its length in four bytes, and then MessagePack.
"""

import asyncio
import contextlib
import struct
import sys
from collections.abc import Sequence
from functools import partial

import msgspec

from edgora.adapters.bus.memory_bus import MemoryBus
from edgora.foundation.decoding import prepared
from edgora.ports.bus import Bus, Delivery
from edgora.wire.errors import Unavailable

SCHEME = "embedded://"
"""The URL of an embedded bus is this, and then the path of its socket."""
_LENGTH = struct.Struct(">I")
_TIMEOUT_S = 15.0
"""How long an answer may take, beyond the wait that the caller has asked for."""
_BROKEN = (OSError, asyncio.IncompleteReadError, msgspec.DecodeError)


class _Publish(msgspec.Struct, tag=True):
    topic: str
    data: bytes


class _Take(msgspec.Struct, tag=True):
    topic: str
    group: str
    consumer: str
    limit: int
    wait_ms: int


class _Ack(msgspec.Struct, tag=True):
    topic: str
    group: str
    ids: list[str]


_Call = _Publish | _Take | _Ack
_CALLS: msgspec.msgpack.Decoder[_Call] = msgspec.msgpack.Decoder(prepared(_Call))
_ANSWERS = msgspec.msgpack.Decoder(list[tuple[str, bytes]])
"""Each call is answered by the ids and data of its deliveries. Only `take` has any."""


async def _send(writer: asyncio.StreamWriter, message: object) -> None:
    data = msgspec.msgpack.encode(message)
    writer.write(_LENGTH.pack(len(data)) + data)
    await writer.drain()


async def _receive[T](reader: asyncio.StreamReader, decoder: msgspec.msgpack.Decoder[T]) -> T:
    (length,) = _LENGTH.unpack(await reader.readexactly(_LENGTH.size))
    return decoder.decode(await reader.readexactly(length))


class SocketBus:
    """The client of an embedded bus. It keeps as many connections as it has had calls at once."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
        self._busy: set[asyncio.StreamWriter] = set()
        self._closed = False

    async def publish(self, topic: str, data: bytes) -> None:
        await self._call(_Publish(topic, data))

    async def take(self, topic: str, group: str, consumer: str, *, limit: int, wait_ms: int) -> Sequence[Delivery]:
        return await self._call(_Take(topic, group, consumer, limit, wait_ms), wait_ms / 1000)

    async def ack(self, topic: str, group: str, ids: Sequence[str]) -> None:
        await self._call(_Ack(topic, group, list(ids)))

    async def close(self) -> None:
        self._closed = True
        for writer in (*self._busy, *(writer for _, writer in self._idle)):
            writer.close()
        self._idle.clear()

    async def _call(self, call: _Call, wait_s: float = 0.0) -> list[Delivery]:
        if self._closed:
            raise Unavailable("the bus is closed")
        try:
            async with asyncio.timeout(wait_s + _TIMEOUT_S):
                reader, writer = await self._connection()
                self._busy.add(writer)
                try:
                    await _send(writer, call)
                    answer = await _receive(reader, _ANSWERS)
                except BaseException:  # also a cancellation: the next call would read this one's answer
                    writer.close()
                    raise
                finally:
                    self._busy.discard(writer)
        except _BROKEN as error:
            raise Unavailable(f"the embedded bus at {self._path} cannot be reached: {error!r}") from error
        self._idle.append((reader, writer))
        return [Delivery(id_, data) for id_, data in answer]

    async def _connection(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        while self._idle:
            reader, writer = self._idle.pop()
            if not reader.at_eof():
                return reader, writer
            writer.close()  # the server has ended since
        return await asyncio.open_unix_connection(self._path)


async def serve_bus(path: str, bus: Bus) -> asyncio.Server:
    """Serve `bus` on a Unix socket. Whoever may open `path` can read and write every topic."""
    return await asyncio.start_unix_server(partial(_serve_client, bus), path)


async def _serve_client(bus: Bus, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answer calls until the client hangs up. A `take` then ends at once, or it would take entries for nobody."""
    answering: asyncio.Task[None] | None = None
    try:
        with contextlib.suppress(*_BROKEN):
            while True:
                call = await _receive(reader, _CALLS)
                answering = asyncio.create_task(_answer(bus, call, writer))
    finally:
        if answering is not None:
            answering.cancel()
        writer.close()


async def _answer(bus: Bus, call: _Call, writer: asyncio.StreamWriter) -> None:
    deliveries: Sequence[Delivery] = ()
    try:
        if isinstance(call, _Publish):
            await bus.publish(call.topic, call.data)
        elif isinstance(call, _Take):
            deliveries = await bus.take(call.topic, call.group, call.consumer, limit=call.limit, wait_ms=call.wait_ms)
        else:
            await bus.ack(call.topic, call.group, call.ids)
        await _send(writer, [(delivery.id, delivery.data) for delivery in deliveries])
    except Unavailable, OSError:
        writer.close()


async def _serve_forever(path: str) -> None:
    await (await serve_bus(path, MemoryBus())).serve_forever()


if __name__ == "__main__":
    asyncio.run(_serve_forever(sys.argv[1]))
