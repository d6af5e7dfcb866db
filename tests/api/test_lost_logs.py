"""A provider that leaves logs out loses no fact, and a ledger that has lost some gets them at a restart."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock, patch

import pytest

from api.public_chain import KEPT_STATES, PAYER, PublicPlatform, public_platform
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.node.chain import review
from support.platforms.embedded import spin

UE, META = b"\x12" * 20, b"\x34" * 32


def balance(platform: PublicPlatform, ue: bytes) -> int:
    account = platform.ledger.market.account(ue)
    return account.balance if account else 0


def reviews_say(platform: PublicPlatform, words: str) -> bool:
    return all(platform.duty(index, "chain_review").says.endswith(words) for index in range(4))


@asynccontextmanager
async def lost_logs(platform: PublicPlatform) -> AsyncIterator[None]:
    """The nodes' cursors pass what happens meanwhile, as in releases that believed an empty list."""
    first, platform.provider.hides = platform.provider.head, lambda _, log: int(log["blockNumber"], 16) > first
    with patch.object(RpcChain, "block_events", AsyncMock(return_value=[])):
        yield
        last, memories = platform.provider.head, [platform.duty(index, "chain_facts").memory for index in range(4)]
        await platform.within(400, lambda: all(memory.last_read_block >= last for memory in memories))
    platform.provider.hides = lambda _, log: first < int(log["blockNumber"], 16) <= last


@pytest.mark.slow
async def test_no_fact_is_lost_though_lists_are_empty_and_final_states_are_pruned() -> None:
    async with public_platform(final_blocks=KEPT_STATES + 2) as platform:
        contract, provider, market = platform.contract, platform.provider, platform.ledger.market
        provider.hides = lambda query, _: "blockHash" not in query
        await contract.transact(PAYER, "requestExit")  # it moves no ether, and nobody knows this account
        await platform.within(90, lambda: market.account(PAYER.address))

        provider.unknown_methods.add("eth_getProof")
        await contract.deposit_for(PAYER, UE, 5)
        await platform.within(90, lambda: balance(platform, UE) == 5)

        provider.hides = lambda *_: True
        await contract.deposit_for(PAYER, UE, 2)
        await platform.within(120, lambda: platform.duty(0, "chain_facts").unseen)
        assert "logs disagree with the contract" in (await platform.clients[0].get("/readyz")).json()["detail"]
        provider.hides = lambda *_: False
        await platform.within(30, lambda: balance(platform, UE) == 7 and not platform.duty(0, "chain_facts").unseen)


@pytest.mark.slow
async def test_a_restart_brings_lost_facts_and_they_overwrite_no_newer_ones() -> None:
    async with public_platform() as platform:
        contract, provider, market = platform.contract, platform.provider, platform.ledger.market
        own_meta = market.server(3).meta_hash
        user = platform.user()
        await contract.deposit_for(PAYER, user.wallet.address, 10**18)
        await platform.within(30, lambda: balance(platform, user.wallet.address))
        async with lost_logs(platform):
            task = (await user.compute(spin())).task
            await platform.within(90, lambda: "is paid" in platform.duty(1, "settle").says)
            await asyncio.gather(
                contract.deposit_for(PAYER, UE, 5),
                contract.deposit_for(PAYER, PAYER.address, 9),
                contract.transact(PAYER, "requestExit"),
                contract.open(PAYER, META, await contract.time_s() + 60, 3),
                contract.register(PAYER, PAYER.address, META, 10**20),
                contract.set_meta(platform.signing[3], 3, META),
            )
        provider.anvil("evm_mine", await contract.time_s() + platform.genesis.market.exit_delay_s)
        await asyncio.gather(
            contract.finish_exit(PAYER, PAYER.address),
            contract.refund(PAYER, PAYER.address, META),
            contract.transact(PAYER, "unbond", 4),
            contract.set_meta(platform.signing[3], 3, own_meta),
        )
        await platform.within(60, lambda: market.account(PAYER.address))
        await platform.reboot(3, 1)
        await platform.within(90, lambda: "registration of server 4" in str(platform.duty(3, "chain_review").trouble))
        assert (balance(platform, UE), market.batch().record.lines) == (0, (task,))
        assert "logs disagree" in (await platform.clients[3].get("/v1/status")).json()["pay_trouble"]

        provider.hides = lambda *_: False
        for index in (2, 1, 0):
            await platform.reboot(index, 5)
        await platform.within(200, lambda: reviews_say(platform, "agree with the contract"))
        account = market.account(PAYER.address)
        assert (balance(platform, UE), account.balance, account.shortfall, account.exit_at_s) == (5, 0, 0, 0)
        assert (market.server(3).meta_hash, market.server(4).leaving, list(market.locks())) == (own_meta, True, [])
        assert (platform.state(task), platform.duty(3, "chain_review").trouble) == ("SETTLED", None)


@pytest.mark.slow
async def test_a_lost_exit_does_not_erase_a_new_one_between_the_restarts() -> None:
    async with public_platform() as platform:
        contract, provider, market = platform.contract, platform.provider, platform.ledger.market
        await asyncio.gather(contract.deposit_for(PAYER, PAYER.address, 9), contract.transact(PAYER, "requestExit"))
        await platform.within(90, lambda: balance(platform, PAYER.address) and market.account(PAYER.address).exit_at_s)
        provider.anvil("evm_mine", await contract.time_s() + platform.genesis.market.exit_delay_s)
        provider.head += 1
        async with lost_logs(platform):
            await contract.finish_exit(PAYER, PAYER.address)
        provider.hides = lambda *_: False
        for index in (0, 1):
            await platform.reboot(index, 1)
        await platform.within(60, lambda: "wait for other validators" in platform.duty(1, "chain_review").says)
        await asyncio.gather(contract.deposit_for(PAYER, PAYER.address, 5), contract.transact(PAYER, "requestExit"))
        exit_at_s = (await contract.account(PAYER.address)).exit_at_s
        await platform.within(90, lambda: market.account(PAYER.address).exit_at_s == exit_at_s)
        for index in (2, 3):
            await platform.reboot(index, 1)
        await platform.within(90, lambda: balance(platform, PAYER.address) == 5)
        await platform.within(90, lambda: market.account(PAYER.address).exit_at_s == exit_at_s)


@pytest.mark.slow
async def test_an_outage_loses_no_deposit_and_forced_ether_is_no_lasting_trouble(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(review, "_SURPLUS_READINGS", 3)
    monkeypatch.setattr("edgora.node.chain.reader.MAX_SINGLE_BLOCKS", 8)
    async with public_platform("chain.regions=new") as platform:
        contract, provider = platform.contract, platform.provider
        provider.hides = lambda query, log: "blockHash" not in query and UE.hex() in log["topics"][-1]
        provider.unknown_methods.add("eth_getBlockByNumber")
        await contract.deposit_for(PAYER, UE, 5)
        provider.anvil(
            "anvil_setBalance", f"0x{contract.market.hex()}", hex(await contract.balance(contract.market) + 1)
        )
        await asyncio.sleep(40)
        provider.unknown_methods.clear()
        await platform.within(60, lambda: "lack deposits" in str(platform.duty(0, "chain_review").trouble))
        assert balance(platform, UE) == 0
        provider.hides = lambda *_: False
        await platform.within(90, lambda: reviews_say(platform, "came without an event"))
        assert balance(platform, UE) == 5
        await platform.reboot(0, 1)
        await platform.within(5, lambda: reviews_say(platform, "came without an event"))
