"""What tests say to an anvil that makes blocks when they want it to."""

import asyncio
from typing import Any

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.crypto.sign import SigningKey

PAYER = SigningKey.derived("payer on a slow chain")
PAYER_WEI = 10**18


class Hours:
    """Time that passes when somebody sleeps. From `blocks_after` seconds on, a block is made each time."""

    def __init__(self, chain: RpcChain, blocks_after: float) -> None:
        self._chain, self._after, self.now = chain, blocks_after, 0.0

    async def __call__(self, seconds: float) -> None:
        self.now += seconds
        if self.now > self._after:
            await self._chain.rpc("evm_mine")


async def until_sent(chain: RpcChain) -> dict[str, Any]:
    """The payer's first transaction that waits for a block."""
    while True:
        waiting = (await chain.rpc("txpool_content"))["pending"]
        for who, txs in waiting.items():
            if who.lower()[2:] == PAYER.address.hex():
                return next(iter(txs.values()))
        await asyncio.sleep(0.01)


async def gas_costs(chain: RpcChain, wei: int) -> None:
    """In the next block; a transaction that offers less stays out."""
    await chain.rpc("anvil_setNextBlockBaseFeePerGas", hex(wei))
    await chain.rpc("evm_mine")
