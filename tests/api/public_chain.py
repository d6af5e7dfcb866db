"""The simulated platform on the real contract: an anvil with id 1337, whose blocks follow the simulated clock.

Each node has its own `RpcChain`, behind a provider that counts requests, prunes states, and can lag.
"""

import asyncio
import json
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from functools import partial
from typing import Any
from unittest.mock import patch

from api.world import Platform
from chain.provider import Ordinary
from chain.unreliable import Direct
from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.crypto.sign import SigningKey
from edgora.deploy.scenario import load
from edgora.deploy.setup.chain import deploy, fund, starting_balances
from edgora.deploy.setup.run_folder import make_genesis
from edgora.lab.platform_sim.chain import CODE
from edgora.node.api_node import ApiNode

KEPT_STATES = 16
PAYER = SigningKey.derived("pays on a public chain")


class PublicProvider:
    def __init__(self, anvil: Direct, block_s: int) -> None:
        self.anvil, self._block_s = anvil, block_s
        self._ordinary = Ordinary(anvil, kept_states=KEPT_STATES + 1)  # besides the newest
        self.head = 0
        self.requests = defaultdict[object, Counter[str]](Counter)
        self.hides: Callable[[dict[str, Any], dict[str, Any]], bool] = lambda _query, _log: False
        """Whether a log is left out of the answer to a query."""
        self.unknown_methods: set[str] = set()
        """Those that nodes cannot call."""
        self.base_fee = 2 * 10**9
        self.chains: list[RpcChain] = []

    def connect(self, market: bytes, caller: object = None) -> RpcChain:
        chain = RpcChain("http://anvil.invalid", market)
        chain.provider._post = partial(self._post, caller)
        self.chains.append(chain)
        return chain

    def mine(self) -> None:
        self.anvil("anvil_setNextBlockBaseFeePerGas", hex(self.base_fee))
        self.anvil("evm_mine")
        self.head += 1

    async def make_blocks(self) -> None:
        self.anvil("anvil_setBlockTimestampInterval", self._block_s)
        while True:
            await asyncio.sleep(self._block_s)
            self.mine()

    async def _post(self, caller: object, method: str, request: bytes) -> tuple[int, bytes, str]:
        self.requests[caller][method] += 1
        params = json.loads(request)["params"]
        if method in self.unknown_methods and caller is not None:
            reply = {"error": {"code": -32601, "message": "method not found"}}
        else:
            reply = self._ordinary(method, params)[1]
            if method == "eth_getLogs" and "result" in reply:
                reply["result"] = [log for log in reply["result"] if not self.hides(params[0], log)]
        return 200, json.dumps(reply).encode(), ""


class PublicPlatform(Platform):
    provider: PublicProvider
    contract: RpcChain
    """The test's own way to the chain."""

    async def add_node(self, index: int) -> ApiNode:
        async def simulated_code(_address: bytes) -> bytes:
            return CODE

        self.chain = self.provider.connect(self.genesis.market_address, index)
        self.chain.code_hash = simulated_code
        return await super().add_node(index)

    async def within(self, seconds: int, holds: Callable[[], object]) -> None:
        """Like `until`, but it looks only once a second, which long waits need."""
        async with asyncio.timeout(seconds):
            while not holds():
                self.check_nodes()
                await asyncio.sleep(1)


@asynccontextmanager
async def public_platform(
    *settings: str, block_s: int = 2, final_blocks: int = 2, **options: Any
) -> AsyncIterator[PublicPlatform]:
    """`settings` are those of the scenario, and `options` those of `Platform`."""
    scenario = load(None, ["chain.chain_id=1337", *settings])
    with patch("edgora.lab.platform_sim.platform.make_genesis", lambda _, *rest: make_genesis(scenario, *rest)):
        platform = PublicPlatform(live=False, **options)
    arguments = ("--chain-id", "1337", "--no-mining", "--slots-in-an-epoch", str(final_blocks // 2))
    with (
        start_anvil(timestamp_s=platform.clock.now_ms() // 1000, arguments=arguments) as anvil,
        closing(Direct(anvil.url)) as direct,
    ):
        provider = platform.provider = PublicProvider(direct, block_s)
        platform.contract = provider.connect(platform.genesis.market_address)
        mining = asyncio.create_task(provider.make_blocks())
        try:
            await fund(platform.contract, [*starting_balances(platform.genesis), (PAYER.address, 10**21)])
            await deploy(platform.contract, platform.faucet, platform.genesis)
            await asyncio.sleep(block_s * final_blocks)
            async with platform:
                await platform.within(3_600, lambda: len(platform.ledger.market.execution.live()) == 4)
                yield platform
        finally:
            mining.cancel()
            for chain in provider.chains:
                await chain.close()
