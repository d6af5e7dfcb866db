"""What a real chain costs: the requests of an idle node, and the gas that validators lay out."""

import asyncio

import pytest

from api.public_chain import PAYER, public_platform
from edgora.adapters.chain.tx_sender import MINING_TIMEOUT_S
from edgora.deploy.scenario import load
from edgora.deploy.setup.chain_terms import ChainMeasure, fitted_settings
from edgora.node.chain.facts import IDLE_READ_MS
from support.platforms.embedded import spin


@pytest.mark.slow
async def test_an_idle_node_asks_little_and_still_sees_a_deposit_and_a_fee_spike() -> None:
    async with public_platform() as platform:
        provider, user, period_s = platform.provider, platform.user(), IDLE_READ_MS // 1000 + 20
        provider.requests.clear()
        await asyncio.sleep(period_s)
        assert all(provider.requests[node]["eth_getLogs"] for node in range(4)), "the period has all that recurs"
        assert max(provider.requests[node].total() for node in range(4)) * 86_400 / period_s < 20_000
        await platform.contract.deposit_for(PAYER, user.wallet.address, 10**18)
        await platform.within(30, lambda: platform.ledger.market.account(user.wallet.address))

        provider.base_fee = 300 * 10**9
        task = (await user.compute(spin())).task
        settling = [platform.duty(node, "settle") for node in range(4)]
        # One that has signed before its provider showed the spike first waits for that transaction.
        await platform.within(
            MINING_TIMEOUT_S + 30, lambda: all("EDGORA_CHAIN_MOST_FEE_GWEI" in duty.says for duty in settling)
        )
        assert "unreachable" not in settling[0].says
        provider.base_fee = 10**9
        await platform.within(30, lambda: platform.state(task) == "SETTLED")


@pytest.mark.slow
async def test_with_derived_terms_a_default_task_is_taken_and_repays_its_gas() -> None:
    settings = fitted_settings(load(None), ChainMeasure(2 * 10**9, finality_s=768))
    async with public_platform(*settings, "market.batch_ms=2000") as platform:
        contract, user = platform.contract, platform.user()
        await contract.deposit_for(PAYER, user.wallet.address, 10**16)
        await platform.within(30, lambda: platform.ledger.market.account(user.wallet.address))

        async def wealth() -> list[int]:
            keys = enumerate(platform.signing)
            return [await contract.balance(key.address) + (await contract.earned(i)).balance for i, key in keys]

        before, task = await wealth(), (await user.compute(spin())).task
        await platform.within(60, lambda: platform.state(task) == "SETTLED")
        assert all(now >= then for now, then in zip(await wealth(), before, strict=True))
