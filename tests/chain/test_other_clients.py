"""The quirks of @ethereumjs/client 0.10.5, played by a relay before anvil."""

from collections.abc import Callable
from typing import Any

import pytest

from chain.provider import Reply, error, result
from chain.slow_chain import PAYER
from chain.test_payments_outside import deposited, relayed
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.gas.testbed import open_testbed
from edgora.wire.chain.settlement import Batch, Payload, ServerRow, encode_payload, payload_hash
from edgora.wire.errors import RuleRefused

NOT_PENDING = error(-32602, '"pending" is not yet supported')


def no_pending_state(method: str, params: list[Any], _ask: Callable[[], Any]) -> Reply | None:
    return NOT_PENDING if method in {"eth_estimateGas", "eth_call"} and params[1] == "pending" else None


def hiding_reverts(method: str, _params: list[Any], ask: Callable[[], Any]) -> Reply | None:
    return result(ask() or hex(100_000)) if method == "eth_estimateGas" else None


async def sent_by(chain: RpcChain, sender: bytes) -> int:
    return await chain.next_nonce(sender, "latest")


async def test_a_client_without_a_pending_state_is_paid_through(anvil: RpcChain) -> None:
    def net_of_refunds(method: str, params: list[Any], ask: Callable[[], Any]) -> Reply | None:
        refusal = no_pending_state(method, params, ask)
        return refusal or (result(hex(int(ask(), 16) * 4 // 5)) if method == "eth_estimateGas" else None)

    async with relayed(anvil, net_of_refunds) as chain:
        await chain.deposit_for(PAYER, PAYER.address, 5)
    assert await deposited(anvil) == 5


async def test_a_call_that_would_revert_costs_nothing_though_its_estimate_hides_that(anvil: RpcChain) -> None:
    async with relayed(anvil, hiding_reverts) as chain:
        for call, rule in (
            (chain.refund(PAYER, PAYER.address, bytes(32)), "TaskMarketOfferUnknown"),
            (chain.finish_exit(PAYER, PAYER.address), "TaskMarketTooEarly"),
            (chain.request_exit_for(PAYER, PAYER.address, 2**39, bytes(65)), "TaskMarketBadSignature"),
            (chain.register(PAYER, PAYER.address, bytes(32), 1), "ConsortiumBadStake"),
        ):
            with pytest.raises(RuleRefused, match=rule):
                await call
    assert await sent_by(anvil, PAYER.address) == 0


@pytest.mark.slow
async def test_a_settled_batch_is_neither_paid_for_again_nor_measured(anvil_url: str) -> None:
    async with open_testbed(anvil_url, validators=4) as testbed:
        payload = encode_payload(Payload((ServerRow(0, 1, 1),), (), ()))
        batch = Batch(testbed.chain_id, testbed.chain.market, 1, bytes(32), payload_hash(payload))
        arguments = 1, batch.task_root, payload, testbed.quorum.settlement(batch)
        await testbed.chain.settle(testbed.relayer, *arguments)
        try:
            async with relayed(testbed.chain, hiding_reverts) as chain:
                for call in (chain.settle(testbed.relayer, *arguments), chain.settle_gas(*arguments)):
                    with pytest.raises(RuleRefused, match="SettlementOutOfOrder"):
                        await call
        finally:
            await testbed.chain.rpc("evm_setAutomine", True)
        assert await sent_by(testbed.chain, testbed.relayer.address) == 1


async def test_a_revert_that_no_dry_run_shows_is_paid_for_ever_more_seldom(
    anvil: RpcChain, monkeypatch: pytest.MonkeyPatch
) -> None:
    def hiding_all(method: str, params: list[Any], ask: Callable[[], Any]) -> Reply | None:
        return result("0x") if method == "eth_call" else hiding_reverts(method, params, ask)

    class Clock:
        now_s = 0

        def monotonic(self) -> int:
            return self.now_s

    monkeypatch.setattr("edgora.adapters.chain.tx_sender.time", clock := Clock())
    paid = []
    async with relayed(anvil, hiding_all) as chain:
        for clock.now_s in (0, 10, 20, 30, 40, 100, 130, 330):
            with pytest.raises(RuleRefused):
                await chain.transact(PAYER, "finishExit", PAYER.address)
            paid.append(await sent_by(anvil, PAYER.address))
    assert paid == [1, 2, 2, 2, 3, 3, 4, 4]
