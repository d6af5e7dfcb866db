"""Reads the contract's epoch and last batch for a starting consensus process (ledger.md 12).

That process may wait only a second for the answer, and importing web3 takes longer. So these calls are made by hand.
"""

import asyncio
from collections.abc import Callable
from typing import Any

import httpx2

from edgora.ledger.effects import ContractSeen
from edgora.outbound.clients import async_http_client
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import EdgoraError
from edgora.wire.urls import split_urls

_TIMEOUT_S = 20.0
_FIRST_PAUSE_S, _MAX_PAUSE_S = 0.25, 10.0
_WORD = 32


async def report_contract(urls: str, genesis: Genesis, report: Callable[[ContractSeen], None]) -> None:
    """Ask all providers until one has answered, and report each answer, and each round without one."""
    pause_s = _FIRST_PAUSE_S
    found: list[ContractSeen] = []
    async with async_http_client(timeout=_TIMEOUT_S, max_reply_bytes=2**16) as http:

        async def ask(url: str) -> bool:
            try:
                if (contract := await _read(http, url, genesis)) is not None:
                    found.append(contract)
                    report(contract)
            except httpx2.HTTPError, httpx2.InvalidURL, EdgoraError, ValueError, LookupError, TypeError, AttributeError:
                return False  # the API process says what is wrong with the chain
            return True

        while not any(await asyncio.gather(*map(ask, split_urls(urls)))):
            report(ContractSeen(is_known=False))
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, _MAX_PAUSE_S)
    if not found:
        report(ContractSeen())  # only now, because a provider that has the contract may be the slowest


async def _read(http: httpx2.AsyncClient, url: str, genesis: Genesis) -> ContractSeen | None:
    """Return None if the chain has no such contract. Raises LookupError if this provider cannot know."""

    async def rpc(method: str, *params: object) -> Any:
        reply = await http.post(url, json={"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        return reply.json()["result"]

    async def call(function: str) -> list[bytes]:
        request = {"to": f"0x{genesis.market_address.hex()}", "data": f"0x{keccak(function.encode())[:4].hex()}"}
        data = bytes.fromhex((await rpc("eth_call", request, "latest")).removeprefix("0x"))
        return [data[start : start + _WORD] for start in range(0, len(data), _WORD)]

    head, params = await asyncio.gather(call("head()"), call("params()"))
    if params[1:2] != [genesis.id]:  # no contract yet, or another consortium's
        if int(await rpc("eth_chainId"), 16) != genesis.chain_id or await rpc("eth_syncing"):
            raise LookupError(url)
        return None
    _, epoch, batch_id = map(int.from_bytes, head)
    return ContractSeen(epoch, batch_id)
