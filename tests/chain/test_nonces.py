"""Transactions that get stuck, and programs that send with one key: on a real anvil that makes blocks when a test says so."""

import asyncio

import pytest

from chain.slow_chain import PAYER, Hours, gas_costs, until_sent
from edgora.adapters.chain.chain_deploy import Deployment, deploy_settlement
from edgora.adapters.chain.json_rpc import NonceLost, NonceTaken, rpc_exception
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.chain.transactions import signed_transaction
from edgora.adapters.chain.tx_sender import TxSender
from edgora.crypto.sign import SigningKey
from edgora.ports.chain import NeverAccepted
from edgora.wire.chain.settlement import market_address
from edgora.wire.errors import Refused, Unavailable, Unknown

UE = SigningKey.derived("nonce ue")
DEAR_WEI = 20 * 10**9


async def test_a_stuck_transaction_is_replaced_by_a_dearer_one_and_counts_once(anvil: RpcChain, anvil_url: str) -> None:
    await anvil.rpc("evm_setAutomine", False)
    patient = RpcChain(anvil_url, anvil.market, sleep=Hours(anvil, 45))
    deposit = asyncio.create_task(patient.deposit_for(PAYER, UE.address, 5))
    first = await until_sent(anvil)
    await gas_costs(anvil, DEAR_WEI)
    mined = await deposit
    replaced = await anvil.rpc("eth_getTransactionByHash", "0x" + mined.tx_hash.hex())
    assert replaced["nonce"] == first["nonce"]
    assert int(replaced["maxFeePerGas"], 16) >= DEAR_WEI > int(first["maxFeePerGas"], 16)
    assert (await anvil.account(UE.address)).balance == 5
    await patient.close()


async def test_after_a_restart_a_stuck_transaction_blocks_nobody(anvil: RpcChain, anvil_url: str) -> None:
    await anvil.rpc("evm_setAutomine", False)
    before = RpcChain(anvil_url, anvil.market)
    lost = asyncio.create_task(before.deposit_for(PAYER, UE.address, 5))
    await until_sent(anvil)
    lost.cancel()
    await before.close()
    await gas_costs(anvil, DEAR_WEI)
    after = RpcChain(anvil_url, anvil.market, sleep=Hours(anvil, 45))
    await after.deposit_for(PAYER, UE.address, 7)
    assert (await anvil.account(UE.address)).balance == 7
    await after.close()


async def test_a_deployment_that_was_interrupted_is_not_paid_for_twice(anvil: RpcChain, anvil_url: str) -> None:
    async def deployed(chain: RpcChain) -> Deployment:
        return await deploy_settlement(
            chain, PAYER, [bytes([i]) * 20 for i in range(1, 5)], 7, bytes(32), 0, 60, 1, 120
        )

    await anvil.rpc("evm_setAutomine", False)
    lost = asyncio.create_task(deployed(anvil))
    await until_sent(anvil)
    lost.cancel()
    again = RpcChain(anvil_url, anvil.market, sleep=Hours(anvil, 0))
    assert (await deployed(again)).market == market_address(PAYER.address)
    assert await again.next_nonce(PAYER.address, "latest") == 1
    await again.close()


async def test_who_loses_the_nonce_to_another_program_says_that_nothing_was_paid(
    anvil: RpcChain, anvil_url: str
) -> None:
    await anvil.rpc("evm_setAutomine", False)
    ours = RpcChain(anvil_url, anvil.market, sleep=Hours(anvil, 30))
    deposit = asyncio.create_task(ours.deposit_for(PAYER, UE.address, 5))
    first = await until_sent(anvil)
    fields = await anvil.build_tx(PAYER.address, PAYER.address, b"", 0)
    dear = {"nonce": int(first["nonce"], 16), "maxFeePerGas": DEAR_WEI, "maxPriorityFeePerGas": 10**9}
    await anvil.broadcast(signed_transaction(PAYER, fields | dear))
    with pytest.raises(Unavailable, match="used the same nonce: nothing was paid"):
        await deposit
    assert (await anvil.account(UE.address)).balance == 0
    await ours.close()


async def test_two_programs_with_one_key_send_at_once(anvil: RpcChain, anvil_url: str) -> None:
    await gas_costs(anvil, 0)  # and stays so: who had seen a higher price would take the other's place, as above
    programs = [RpcChain(anvil_url, anvil.market) for _ in range(2)]
    await asyncio.gather(*(one.deposit_for(PAYER, UE.address, 1) for one in programs for _ in range(5)))
    assert (await anvil.account(UE.address)).balance == 10
    for one in programs:
        await one.close()


async def test_of_two_equal_transactions_only_one_is_told_that_it_was_mined(anvil: RpcChain) -> None:
    fields = await anvil.build_tx(PAYER.address, UE.address, b"", 1)
    first, second = (TxSender(anvil, PAYER, dict(fields)) for _ in range(2))
    await first.send()
    await first.wait_until_mined()
    with pytest.raises(NonceTaken):
        await second.send()
    with pytest.raises(NonceLost):
        await second.wait_until_mined()
    assert await anvil.balance(UE.address) == 1


async def test_gas_above_the_limit_is_waited_for(anvil: RpcChain, anvil_url: str) -> None:
    frugal = RpcChain(anvil_url, anvil.market, max_gas_price_gwei=10)
    await gas_costs(anvil, DEAR_WEI)
    with pytest.raises(Unavailable, match=r"gas costs 17\.5 gwei now, and we pay 10 at most"):
        await frugal.deposit_for(PAYER, UE.address, 1)
    await frugal.close()


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (rpc_exception("eth_sendRawTransaction", {"message": "trop gros"}), NeverAccepted),
        (Unavailable("silent"), Unknown),
    ],
)
async def test_only_a_chain_that_answers_each_sending_with_an_error_has_never_accepted_it(
    anvil, anvil_url, error, kind
):
    chain = RpcChain(anvil_url, anvil.market, sleep=Hours(anvil, 10**6))
    rpc = chain.rpc

    async def refusing(method, *params, **options):
        if method == "eth_sendRawTransaction":
            raise error
        return await rpc(method, *params, **options)

    chain.rpc = refusing
    with pytest.raises(Unknown) as raised:
        await chain.deposit_for(PAYER, UE.address, 5)
    assert raised.type is kind
    await chain.close()


async def test_a_sender_needs_the_price_of_its_gas_and_not_twice_that(anvil: RpcChain) -> None:
    await gas_costs(anvil, DEAR_WEI)
    poor = SigningKey.derived("poor")
    await anvil.set_balance(poor.address, 10**18)
    gas = (await anvil.deposit_for(poor, poor.address, 5)).gas_used
    price = await anvil.gas_price()
    await anvil.set_balance(poor.address, gas * price)
    with pytest.raises(Refused) as refusal:
        await anvil.deposit_for(poor, UE.address, 5)
    assert refusal.value.field == "sender"
    await anvil.set_balance(poor.address, gas * price * 3 // 2)
    await anvil.deposit_for(poor, UE.address, 5)
    assert (await anvil.account(UE.address)).balance == 5
