"""A whole platform on Hardhat's node under Amsterdam's rules, with the contract that earlier releases deployed."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from chain.hardhat import HARDHAT, hardhat_node
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.wire.market.transactions import OfferFlag
from support.platforms.embedded import Embedded, spin

# `make test-slow` installs Hardhat.
pytestmark = pytest.mark.skipif(not HARDHAT.exists(), reason="no Hardhat")
JS = Path(__file__).parents[2] / "clients/edgora/js/index.js"
GAS_WEI = 10**9
"""What users pay for a unit. The chain's price has fallen below it once the contract is deployed."""


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    settings = ("chain.kind=rpc", f"market.gas_price={GAS_WEI // 1_000}", "market.batch_ms=2000")
    every_batch = mock.patch("edgora.node.chain.gas_meter.MEASURE_EVERY_MS", 0)
    with every_batch, hardhat_node() as url, Embedded(*settings, f"chain.rpc_url={url}") as running:
        yield running


@pytest.mark.timeout(300)
def test_users_repay_what_validators_measure_and_both_clients_sign_for_it(platform: Embedded) -> None:
    estimate = RpcChain.settle_gas

    async def dearer(*arguments: Any) -> int:
        """Hardhat lacks Amsterdam's dearer writes (EIP-8038), so its small batches cost about what the model says."""
        return await estimate(*arguments) * 3 // 2

    with platform.client(platform.funded()) as user, mock.patch.object(RpcChain, "settle_gas", dearer):
        assert user.quote(spin()).settling == 103_924 * GAS_WEI
        for _ in range(5):  # until half of the validators have measured a batch
            user.finish(user.compute(spin()).task)
            if platform.get("/v1/info").json()["gas_cost"] > 1_300:
                break
        terms = user.quote(spin())
        ended = user.finish(user.compute(spin()).task)
        assert 103_924 * GAS_WEI < int(ended.settling) <= terms.settling == 2 * 103_924 * GAS_WEI
        program = f"""
            import {{ connect }} from "{JS}";
            const ue = await connect("{platform.urls[0]}");
            await ue.submit("spin", undefined, {{ args: {{ rounds: 20_000 }} }}).settled();
            process.exit();
        """
        subprocess.run(["node", "--input-type=module", "--eval", program], check=True)
    of_the_page = platform.get("/v1/tasks").json()["items"][0]
    assert of_the_page["id"] != ended.id
    assert of_the_page["offer"]["flags"] & OfferFlag.DEAR_GAS


@pytest.mark.timeout(300)
def test_all_are_paid_when_blocks_become_too_small_for_their_batch(platform: Embedded) -> None:
    wallets = platform.funded_all(10)
    platform.run(platform.chain.rpc("evm_setBlockGasLimit", hex(165_000)))  # one user fits, and ten do not
    platform.run(platform.chain.rpc("evm_mine"))
    with ExitStack() as clients:
        users = [clients.enter_context(platform.client(wallet)) for wallet in wallets]
        with platform.runs_held():  # so that they end together
            tickets = [user.submit(spin()) for user in users]
        ends = [user.finish(ticket.task) for user, ticket in zip(users, tickets, strict=True)]
    assert {ended.state for ended in ends} == {"SETTLED"}
    for wallet, ended in zip(wallets, ends, strict=True):
        assert platform.run(platform.chain.account(wallet.address)).spent == int(ended.amount) + int(ended.settling)
