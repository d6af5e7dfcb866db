"""Strangers flood a node whose memory is capped. Meanwhile a user's task is computed, and the disk stays as it was."""

import asyncio
import json
import os
import sys
from collections import Counter
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

from api.test_api_storage import module
from edgora.wire.encoding.hashing import keccak

MIB = 2**20
TESTS = Path(__file__).parent.parent


class Flood:
    """Requests of strangers, each from an address of its own, one after the other and many at a time."""

    def __init__(self, port: int) -> None:
        self._port, self._addresses = port, count(256)
        self.statuses: dict[str, Counter[int]] = {}

    async def send(self, name: str, requests: Iterator[tuple[str, bytes]], *, stay: bool = False) -> None:
        """stay: keep the connection and take nothing more from it."""
        seen = self.statuses.setdefault(name, Counter())
        for line, body in requests:
            reader, writer = await asyncio.open_connection("127.0.0.1", self._port)
            number = next(self._addresses)
            head = f"{line} HTTP/1.1\r\nHost: node\r\nX-Real-IP: 10.0.{number >> 8 & 255}.{number & 255}\r\n"
            head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
            try:
                writer.write(head.encode())
                writer.write(body)
                status = await reader.readline()
                seen[int(status.split()[1]) if status else 0] += 1
                if stay:
                    await asyncio.Event().wait()
            except ConnectionError:  # it refuses before it has read all
                seen[0] += 1
            finally:
                writer.transport.abort()
            await asyncio.sleep(0.05)  # all of them still send hundreds a second, and leave the node a core


def uploads() -> Iterator[tuple[str, bytes]]:
    body = b'{"envelope": {"ciphertext": "' + b"A" * 20 * MIB + b'"}}'
    while True:
        yield f"PUT /v1/inputs/0x{'00' * 32}", body


def modules() -> Iterator[tuple[str, bytes]]:
    for number in count():
        wasm = module(number, MIB)
        yield f"PUT /v1/modules/0x{keccak(wasm).hex()}", wasm


def transactions(sender: str) -> Iterator[tuple[str, bytes]]:
    tx = {"kind": 9, "sender": sender, "lane": 0, "seq": 0, "valid_until_height": 9, "payload": "0x"}
    while True:
        yield "POST /v1/tx", json.dumps(tx | {"signature": "0x" + "11" * 65}).encode()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="the cap on memory is Linux's")
async def test_a_user_is_served_while_strangers_flood_a_node_of_little_memory() -> None:
    node = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "api.flooded_node",
        env={**os.environ, "PYTHONPATH": os.pathsep.join((str(TESTS), *sys.path))},
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    assert node.stdin is not None
    assert node.stdout is not None
    try:
        port, user = (await node.stdout.readline()).decode().split()
        flood = Flood(int(port))
        streams = iter([("GET /v1/events", b"")] * 8)
        requests = [("uploads", uploads())] * 20 + [("modules", modules())] + [("transactions", transactions(user))] * 4
        strangers = [asyncio.ensure_future(flood.send(*request)) for request in requests]
        strangers += [asyncio.ensure_future(flood.send("streams", streams, stay=True)) for _ in range(8)]
        while len(flood.statuses) < 4 or not all(flood.statuses.values()):
            await asyncio.sleep(0.01)
        node.stdin.write(b"now\n")
        told = json.loads(await node.stdout.readline() or "null")
        for stranger in strangers:
            stranger.cancel()
        await asyncio.gather(*strangers, return_exceptions=True)
        assert told is not None, f"the node ended: {flood.statuses}"
        assert told["octets"] == MIB
        assert told["stored"]["modules"] <= 7 * MIB
    finally:
        node.stdin.close()
        await node.wait()
