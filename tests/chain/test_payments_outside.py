"""Payments and deployments through providers and on chains that behave as their documentation says."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from chain.provider import Reply, error, provider, result
from chain.slow_chain import PAYER, PAYER_WEI, gas_costs
from chain.unreliable import SEND, Direct
from edgora.adapters.chain.chain_deploy import deploy_settlement
from edgora.adapters.chain.payments import MinedPayment, Payer
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.cli.use.payments import open_contract
from edgora.node.serving.development import Faucet
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Refused, Unavailable, Unknown

RECEIPT = "eth_getTransactionReceipt"
Change = Callable[[str, list[Any], Callable[[], Any]], Reply | None]
"""Gets a call, and a function that passes it on and returns its result. Returns None to leave the call alone."""


@asynccontextmanager
async def relayed(anvil: RpcChain, change: Change, **options: Any) -> AsyncIterator[RpcChain]:
    async def no_wait(_seconds: float) -> None:
        await asyncio.sleep(0)

    def answer(method: str, params: list[Any]) -> Reply:
        def ask() -> dict[str, Any]:
            reply = direct.reply(method, params)
            if method == SEND:
                direct("evm_mine")
            return reply

        return change(method, params, lambda: ask().get("result")) or (200, ask())

    await anvil.rpc("evm_setAutomine", False)
    with closing(Direct(anvil.provider.url)) as direct:
        async with provider(answer) as url:
            chain = RpcChain(url, anvil.market, sleep=no_wait, **options)
            yield chain
            await chain.close()


async def deposit(chain: RpcChain, folder: Path, wei: int) -> MinedPayment:
    payer = Payer(chain, PAYER, folder)
    return await payer.pay(await payer.prepare_bill("depositFor", PAYER.address, wei=wei))


async def deposited(anvil: RpcChain) -> int:
    return (await anvil.account(PAYER.address)).balance


@pytest.mark.parametrize("victim", [SEND, RECEIPT])
@pytest.mark.parametrize("reply", [error(-32603, "Internal error"), error(-32002, "request timed out")], ids=str)
async def test_a_passing_error_ends_no_wait(anvil: RpcChain, tmp_path: Path, victim: str, reply: Reply) -> None:
    left = [reply]

    def change(method: str, _: list[Any], ask: Callable[[], Any]) -> Reply | None:
        if method == victim and left:
            ask()
            return left.pop()
        return None

    async with relayed(anvil, change) as chain:
        await deposit(chain, tmp_path, 10**17)
    assert not left
    assert await deposited(anvil) == 10**17


def forgetful(method: str, *_: object) -> Reply | None:
    return result(None) if method in {RECEIPT, "eth_getTransactionByHash"} else None


async def test_a_used_nonce_without_a_receipt_proves_nothing(anvil: RpcChain, tmp_path: Path) -> None:
    async with relayed(anvil, forgetful, block_timeout_s=6) as chain:
        for _ in range(2):
            with pytest.raises(Unknown, match="is used, but") as unknown:
                await deposit(chain, tmp_path, 5)
    assert str(tmp_path) in unknown.value.fix
    await deposit(anvil, tmp_path, 5)
    assert await deposited(anvil) == 5


async def test_another_command_between_does_not_make_a_deposit_forgotten(anvil: RpcChain, tmp_path: Path) -> None:
    async with relayed(anvil, forgetful, block_timeout_s=0) as chain:
        with pytest.raises(Unknown):
            await deposit(chain, tmp_path, 5)
    await anvil.rpc("evm_setAutomine", True)
    for wei, total in ((70, 75), (5, 75), (5, 80)):
        await deposit(anvil, tmp_path, wei)
        assert await deposited(anvil) == total


def pruned(method: str, params: list[Any], _: object) -> Reply | None:
    is_old = method in {"eth_getCode", "eth_getTransactionCount"} and params[1].startswith("0x")
    return error(-32000, "historical state 7c1f is not available") if is_old else None


@pytest.mark.parametrize("change", [lambda *_: None, pruned], ids=["archive", "pruned"])
async def test_a_payment_whose_nonce_another_wallet_used_is_made_anew(
    anvil: RpcChain, tmp_path: Path, change: Change
) -> None:
    async with relayed(anvil, lambda method, *_: result("0x") if method == SEND else None, block_timeout_s=0) as deaf:
        with pytest.raises(Unknown):
            await deposit(deaf, tmp_path, 5)
    async with relayed(anvil, change) as chain:
        await chain.deposit_for(PAYER, PAYER.address, 70)
        await anvil.rpc("anvil_mine", 5)
        await deposit(chain, tmp_path, 5)
    assert await deposited(anvil) == 75


async def test_a_transaction_that_an_earlier_release_saved_is_resumed(anvil: RpcChain, tmp_path: Path) -> None:
    payer = Payer(anvil, PAYER, tmp_path)
    paid = await payer.pay(await payer.prepare_bill("depositFor", PAYER.address, wei=5), keep_saved=True)
    file = tmp_path / f"0x{PAYER.address.hex()}.31337.json"
    saved = json.loads(file.read_text())
    file.write_text(
        json.dumps(
            {name: saved[name] for name in ["contract", "data", "wei", "fee", "before", "nonce", "raw", "earlier"]}
        )
    )
    assert await deposit(anvil, tmp_path, 5) == paid


@pytest.mark.parametrize("change", [lambda *_: None, pruned], ids=["archive", "pruned"])
async def test_a_resumed_deployment_records_where_its_events_begin(anvil: RpcChain, change: Change) -> None:
    terms = [bytes([i]) * 20 for i in range(1, 5)], 7, bytes(32), 0, 60, 1, 120
    await anvil.rpc("anvil_mine", 7)
    first = await deploy_settlement(anvil, PAYER, *terms)
    anvil.market = first.market
    event = await anvil.deposit_for(PAYER, PAYER.address, 5)
    await anvil.rpc("anvil_mine", 11)
    async with relayed(anvil, change) as chain:
        again = await deploy_settlement(chain, PAYER, *terms)
    assert again.block == (event.block_number if change is pruned else first.block) > 7


async def test_a_person_leaves_whatever_gas_costs_unless_they_set_a_cap(
    anvil: RpcChain, anvil_url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def leave() -> None:
        with open_contract(anvil_url, SimpleNamespace(market_address=anvil.market, chain_id=31337), PAYER) as contract:
            contract.transact("exit", "requestExit", yes=True)

    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    await anvil.deposit_for(PAYER, PAYER.address, 5)
    await gas_costs(anvil, 280 * 10**9)
    for cap, kind, words in (("220", Unavailable, "we pay 220 at most"), ("much", Refused, "is 'much'")):
        monkeypatch.setenv("EDGORA_CHAIN_MOST_FEE_GWEI", cap)
        with pytest.raises(kind, match=words):
            await asyncio.to_thread(leave)
    monkeypatch.delenv("EDGORA_CHAIN_MOST_FEE_GWEI")
    await asyncio.to_thread(leave)
    assert (await anvil.account(PAYER.address)).exit_at_s


async def test_a_rollups_fees_beside_gas_are_priced_and_reported(anvil: RpcChain, tmp_path: Path) -> None:
    fee = 10**16
    answers_fee = f"0x67{fee:016x}5f5260205ff3"  # for the data, and for the operator
    await anvil.rpc("anvil_setCode", "0x420000000000000000000000000000000000000F", answers_fee)

    def change(method: str, _: list[Any], ask: Callable[[], Any]) -> Reply | None:
        if method != RECEIPT:
            return None
        return result(ask() | {"l1Fee": hex(fee // 2), "operatorFeeScalar": "0x0", "operatorFeeConstant": hex(fee)})

    async with relayed(anvil, change) as chain:
        payer = Payer(chain, PAYER, tmp_path)
        with pytest.raises(Refused, match="in fees are needed"):
            await payer.prepare_bill("depositFor", PAYER.address, wei=PAYER_WEI - fee)
        bill = await payer.prepare_bill("depositFor", PAYER.address, wei=5)
        paid = await payer.pay(bill)
    for_gas = paid.balance_before - paid.balance_after - 5  # anvil itself charges nothing else
    assert paid.fee == for_gas + fee // 2 + fee <= bill.max_fee


async def test_the_faucet_pays_an_order_once_that_is_repeated_while_it_waits(anvil: RpcChain) -> None:
    faucet = Faucet(anvil, PAYER, 10, lambda: 0)
    order = rest.FaucetOrder(address="0x" + PAYER.address.hex(), wei="5")
    first, repeated, other = await asyncio.gather(*(faucet.give(order, name) for name in ("a", "a", "b")))
    assert first == repeated == await faucet.give(order, "a") != other
    assert await deposited(anvil) == 10


async def test_a_call_that_is_cancelled_at_any_step_ends_no_other(anvil: RpcChain, anvil_url: str) -> None:
    """With web3's own provider, such a call can leave a lock held that all chains of the process share."""
    for steps in range(24):
        chain = RpcChain(anvil_url, anvil.market)
        kept, cancelled = (asyncio.create_task(chain.balance(PAYER.address)) for _ in range(2))
        for _ in range(steps):
            await asyncio.sleep(0)
        cancelled.cancel()
        with suppress(asyncio.CancelledError):
            await cancelled
        assert await kept == await chain.balance(PAYER.address) == PAYER_WEI
        await chain.close()


async def test_a_key_that_a_provider_quotes_is_not_told() -> None:
    async with provider(lambda *_: error(-32000, "no project 0123456789abcdef")) as url:
        chain = RpcChain(f"{url}/v3/0123456789abcdef", bytes(20))
        with pytest.raises(EdgoraError, match=r"no project \*\*\*$"):
            await chain.latest()
        await chain.close()
