"""Measures a plain implementation of the BaaS paper's two functions on anvil (contracts.md 10, reproductions.md).

"BaaS" is the source paper on blockchain as a service. CreationTrade records a trade's terms, and Trading pays for it.
"""

import asyncio
from contextlib import AsyncExitStack

from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.contracts import paper_trading
from edgora.contracts.sources import require_fresh
from edgora.wire.encoding.hashing import keccak

# The terms of the measured trade.
_DATA_SIZE = 24_000_000
_WORK_SIZE = 26_400_000_000
_PRICE_WEI = 10**15
_DEADLINE_S = 2_000_000_000

_RECEIPT_TIMEOUT_S = 10.0
_POLL_S = 0.01


def measure_paper_trading(url: str = "") -> tuple[int, int]:
    """Return the gas of CreationTrade and of Trading. Raises Unavailable if anvil is not installed.

    The user's second trade is measured, so that no counter is written for the first time. The paid server's account
    already exists. `url` names a development chain to use in place of a new anvil. Its state is restored afterwards.
    """
    require_fresh("PaperTrading")
    if url:
        return asyncio.run(_measure(url))
    with start_anvil() as anvil:
        return asyncio.run(_measure(anvil.url))


async def _measure(url: str) -> tuple[int, int]:
    chain = RpcChain(url, bytes(20))  # raw RPC calls need no market address
    async with AsyncExitStack() as cleanup:
        cleanup.push_async_callback(chain.close)
        cleanup.push_async_callback(chain.rpc, "evm_revert", await chain.rpc("evm_snapshot"))
        user, server = (await chain.rpc("eth_accounts"))[:2]
        deployed = await _transact(chain, {"from": user, "data": "0x" + paper_trading().bytecode.hex()})
        contract = deployed["contractAddress"]
        trade_terms = (int(server, 16), _DATA_SIZE, _WORK_SIZE, _PRICE_WEI, _DEADLINE_S)
        creation = {
            "from": user,
            "to": contract,
            "data": _calldata("creationTrade(address,uint256,uint256,uint256,uint256)", *trade_terms),
        }
        costs = []
        for trade in (1, 2):
            created = await _transact(chain, creation)
            paid = await _transact(
                chain,
                {"from": user, "to": contract, "value": hex(_PRICE_WEI), "data": _calldata("trading(uint256)", trade)},
            )
            costs.append((int(created["gasUsed"], 16), int(paid["gasUsed"], 16)))
    return costs[-1]


async def _transact(chain: RpcChain, transaction: dict[str, str]) -> dict[str, str]:
    """Send a transaction from one of anvil's accounts and poll for its receipt, because anvil replies before mining."""
    gas = await chain.rpc("eth_estimateGas", transaction)  # ganache would allow only 90,000
    tx_hash = await chain.rpc("eth_sendTransaction", transaction | {"gas": gas})
    receipt: dict[str, str] | None = None
    async with asyncio.timeout(_RECEIPT_TIMEOUT_S):
        while receipt is None:
            await asyncio.sleep(_POLL_S)
            receipt = await chain.rpc("eth_getTransactionReceipt", tx_hash)
    if receipt["status"] != "0x1":
        raise RuntimeError(f"PaperTrading reverted: {transaction}")
    return receipt


def _calldata(signature: str, *words: int) -> str:
    """Return the calldata, in hex, of a function whose arguments take one word each."""
    return "0x" + keccak(signature.encode())[:4].hex() + b"".join(word.to_bytes(32, "big") for word in words).hex()
