"""Ethereum providers over HTTP on 127.0.0.1: one that says what a test tells it to, and an ordinary one.

To put the ordinary one in front of an anvil by hand, run this in `tests`:

    python -m chain.provider http://127.0.0.1:8545 --port 8546 --merge 1000
"""

import argparse
import asyncio
import json
import signal
import threading
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from typing import Any

from chain.unreliable import Direct

Reply = tuple[int, Any] | tuple[int, Any, str]
"""HTTP status, body, and perhaps a line of the header; a body that is no mapping is sent as plain text."""
Answer = Callable[[str, list[Any]], Reply | None]
"""Gets the method and parameters of each call. With None, the call is never answered."""


def result(value: object) -> Reply:
    return 200, {"jsonrpc": "2.0", "id": 1, "result": value}


def error(code: int, message: str, data: object = None, *, status: int = 200) -> Reply:
    told = {"code": code, "message": message} | ({} if data is None else {"data": data})
    return status, {"jsonrpc": "2.0", "id": 1, "error": told}


class Ordinary:
    """An `Answer` that passes calls on to an anvil, but keeps only what a pruned geth does, and limits ranges of logs.

    It has the last `kept_states` states, and of the blocks before `merge` only block 0.
    """

    _PLACE_OF_STATE = dict.fromkeys(("eth_getCode", "eth_getBalance", "eth_getTransactionCount"), 1)
    _PLACE_OF_STATE |= {"eth_call": 1, "eth_estimateGas": 1, "eth_getStorageAt": 2, "eth_getProof": 2}

    def __init__(self, anvil: Direct, *, merge: int = 0, kept_states: int = 128, log_range: int = 1_000) -> None:
        self.anvil, self.merge, self.kept_states, self.log_range = anvil, merge, kept_states, log_range
        self.requests = Counter[str]()

    def __call__(self, method: str, params: list[Any]) -> Reply:
        self.requests[method] += 1
        place = self._PLACE_OF_STATE.get(method, len(params))
        if place < len(params) and self._is_pruned(params[place]):
            return self.without_state(method)
        if method == "eth_getBlockByNumber" and params[0].startswith("0x") and 0 < int(params[0], 16) < self.merge:
            return error(4444, "pruned history unavailable")
        if method == "eth_getLogs" and "blockHash" not in params[0]:
            first, last = (self._number(params[0].get(end, "latest")) for end in ("fromBlock", "toBlock"))
            if first < self.merge:
                return error(4444, "pruned history unavailable")
            if last - first >= self.log_range:
                return error(-32602, f"range {last - first} exceeds limit of {self.log_range}")  # as Infura says it
        return 200, self.anvil.reply(method, params)

    def without_state(self, _method: str) -> Reply:
        return error(-32000, f"historical state {'ab' * 32} is not available")

    def _number(self, block: str) -> int:
        return int(block if block.startswith("0x") else self.anvil("eth_blockNumber"), 16)

    def _is_pruned(self, block: Any) -> bool:
        if isinstance(block, dict):
            block = block.get("blockNumber") or block["blockHash"]
        if len(block) == 66:
            block = (self.anvil("eth_getBlockByHash", block, False) or {}).get("number", "latest")
        return block.startswith("0x") and int(block, 16) <= self._number("latest") - self.kept_states


@asynccontextmanager
async def provider(answer: Answer, port: int = 0) -> AsyncIterator[str]:
    """Its URL."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError):
            while head := await reader.readline():
                length = 0
                while head.strip():
                    name, _, value = head.partition(b":")
                    length = int(value) if name.lower() == b"content-length" else length
                    head = await reader.readline()
                call = json.loads(await reader.readexactly(length))
                if (reply := answer(call["method"], call.get("params") or [])) is None:
                    continue
                status, body, *lines = reply
                data = (json.dumps(body | {"id": call.get("id")}) if isinstance(body, dict) else body).encode()
                header = "".join(f"{line}\r\n" for line in (f"HTTP/1.1 {status} Told", *lines)).encode()
                writer.write(b"%sContent-Length: %d\r\n\r\n%s" % (header, len(data), data))

    server = await asyncio.start_server(serve, "127.0.0.1", port)
    try:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()


@contextmanager
def in_thread(answer: Answer, port: int = 0) -> Iterator[str]:
    """The URL of a `provider` that has a thread of its own, for callers that block."""
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        serving, stop = provider(answer, port), asyncio.Event()
        url = runner.run(serving.__aenter__())
        thread = threading.Thread(target=runner.run, args=(stop.wait(),), name="provider")
        thread.start()
        try:
            yield url
        finally:
            runner.get_loop().call_soon_threadsafe(stop.set)
            thread.join()
            runner.run(serving.__aexit__(None, None, None))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="An ordinary provider in front of an anvil on 127.0.0.1.")
    parser.add_argument("anvil", help="its URL")
    parser.add_argument("--port", type=int, default=8546)
    parser.add_argument("--merge", type=int, default=0, help="the oldest block that it has")
    given = parser.parse_args()
    ordinary = Ordinary(Direct(given.anvil), merge=given.merge)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt), in_thread(ordinary, given.port) as address:
        print(address, flush=True)
        signal.pause()
    print(dict(ordinary.requests))
