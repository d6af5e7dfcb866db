"""Ether for gas: a development chain gives it, on another one somebody has to send it."""

from collections import defaultdict
from typing import Any

import pytest

from chain.provider import Reply, error, provider, result
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.deploy.scenario import load
from edgora.deploy.setup.chain import fund, open_chain
from edgora.deploy.setup.run_folder import Endpoint, generate_setup
from edgora.wire.errors import Refused

RICH, POOR, EMPTY = (bytes([number]) * 20 for number in (1, 2, 3))
COINS = {RICH: 100, POOR: 1, EMPTY: 0}


def answers(coins: dict[bytes, int], *, development: bool) -> Any:
    def answer(method: str, params: list[Any]) -> Reply:
        if method == "eth_chainId":
            return result("0x5")
        address = bytes.fromhex(params[0][2:])
        if method == "eth_getBalance":
            return result(hex(coins[address]))
        if development and method == "hardhat_setBalance":
            coins[address] = int(params[1], 16)
            return result(True)
        return error(-32601, f"the method {method} does not exist/is not available")

    return answer


async def test_a_development_chain_fills_accounts_up() -> None:
    coins = dict(COINS)
    async with provider(answers(coins, development=True)) as url:
        chain = RpcChain(url, bytes(20))
        await fund(chain, [(address, 50) for address in coins])
        await chain.close()
    assert coins == {RICH: 100, POOR: 50, EMPTY: 50}


async def test_another_chain_names_the_accounts_that_have_nothing() -> None:
    async with provider(answers(dict(COINS), development=False)) as url:
        chain = RpcChain(url, bytes(20))
        await fund(chain, [(RICH, 50), (POOR, 50)])
        with pytest.raises(Refused, match=f"no ether for gas: 0x{EMPTY.hex()}$"):
            await fund(chain, [(address, 50) for address in COINS])
        await chain.close()


async def test_a_chain_that_cannot_be_funded_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    closed, close = [], RpcChain.close

    async def noted(chain: RpcChain) -> None:
        closed.append(chain)
        await close(chain)

    monkeypatch.setattr(RpcChain, "close", noted)
    async with provider(answers(defaultdict(int), development=False)) as url:
        setup = generate_setup(load(None, [f"chain.rpc_url={url}"]), [Endpoint(url, url)] * 4, 1)
        with pytest.raises(Refused, match="no ether for gas"):
            await open_chain("rpc", setup)
    assert len(closed) == 1
