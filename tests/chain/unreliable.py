"""The way to an anvil, on which one call goes wrong. Blocks are made by this, and nobody waits for the clock."""

import asyncio
import json
import socket
from collections.abc import Callable
from random import Random
from typing import Any
from urllib.parse import urlsplit

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.wire.errors import Unavailable

SEND = "eth_sendRawTransaction"


class Direct:
    """Blocking calls over one connection, at a tenth of the cost of an HTTP library."""

    def __init__(self, url: str) -> None:
        self._socket = socket.create_connection(("127.0.0.1", urlsplit(url).port))
        self._replies = self._socket.makefile("rb")

    def post(self, request: bytes) -> bytes:
        head = b"POST / HTTP/1.1\r\nHost: anvil\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n"
        self._socket.sendall(head % len(request) + request)
        length = 0
        while line := self._replies.readline().strip():
            length = int(line.partition(b":")[2]) if line.lower().startswith(b"content-length") else length
        return self._replies.read(length)

    def reply(self, method: str, params: list[Any]) -> dict[str, Any]:
        return json.loads(
            self.post(json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode())
        )

    def __call__(self, method: str, *params: object) -> Any:
        return self.reply(method, list(params))["result"]

    def close(self) -> None:
        self._replies.close()
        self._socket.close()


def _says(**fields: object) -> Callable[[bytes], tuple[int, bytes]]:
    return lambda _: (200, json.dumps({"jsonrpc": "2.0", "id": 1, **fields}).encode())


GARBLES: dict[str, Callable[[bytes], tuple[int, bytes]]] = {
    "infura's internal error": _says(error={"code": -32603, "message": "Internal error"}),
    "geth's timeout": _says(error={"code": -32002, "message": "request timed out"}),
    "a gateway's error": _says(error={"code": -32600, "message": "upstream failed"}),
    "an error as text": _says(error="oops"),
    "another node's old nonce": _says(error={"code": -32000, "message": "nonce too low"}),
    "another node's empty purse": _says(error={"code": -32000, "message": "insufficient funds for gas"}),
    "null": _says(result=None),
    "another shape": _says(result={"status": "0x0"}),
    "half": lambda reply: (200, reply[: len(reply) // 2]),
    "a proxy's page": lambda _: (502, b"<html>Bad Gateway</html>"),
}
"""What is answered, after the call has taken effect."""
FAULTS = ("lost", "answer lost", "delayed", "repeated", "garbled", "killed", "killed while delayed")


class Unreliable:
    """`fault`, one of FAULTS or GARBLES, befalls call number `at`. With `slow`, blocks come only while somebody waits."""

    def __init__(self, anvil: Direct, market: bytes, fault: str, at: int, rng: Random, *, slow: bool) -> None:
        self._anvil, self._market, self._at, self._rng, self._slow = anvil, market, at, rng, slow
        self.fault = rng.choice(sorted(GARBLES)) if fault == "garbled" else fault
        self.calls: list[str] = []
        self.killed = asyncio.Event()
        self._delayed: tuple[int, bytes] | None = None
        self._is_pending = False

    def connect(self) -> RpcChain:
        """Return the chain as a process sees it that has just started."""
        self.killed.clear()
        chain = RpcChain("http://anvil.invalid", self._market, sleep=self._sleep)
        chain.provider._post = self._post
        return chain

    def settle(self) -> None:
        """Deliver what is still under way, and mine it."""
        if self._delayed:
            self._deliver(self._delayed[1])
        self._mine()

    def _mine(self) -> None:
        if self._is_pending:
            self._anvil("evm_mine")
        self._is_pending = False

    async def _sleep(self, _seconds: float) -> None:
        self._mine()

    def _deliver(self, request: bytes) -> bytes:
        reply = self._anvil.post(request)
        self._is_pending |= SEND.encode() in request and b"error" not in reply
        if not self._slow:
            self._mine()
        return reply

    async def _post(self, method: str, request: bytes) -> tuple[int, bytes, str]:
        return *await self._reply(method, request), ""

    async def _reply(self, method: str, request: bytes) -> tuple[int, bytes]:
        number = len(self.calls)
        self.calls.append(method)
        if self._delayed and self._delayed[0] == number:
            self._deliver(self._delayed[1])
            self._delayed = None
        if number != self._at:
            return 200, self._deliver(request)
        if "delayed" in self.fault:
            self._delayed = number + self._rng.randint(1, 12), request
        elif self.fault != "lost":
            reply = self._deliver(request)
            if self.fault == "repeated":
                return 200, self._deliver(request)
            if self.fault in GARBLES:
                return GARBLES[self.fault](reply)
        if "killed" in self.fault:
            self.killed.set()
            await asyncio.Event().wait()
        raise Unavailable(f"no answer to {method}")
