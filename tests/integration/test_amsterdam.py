"""A whole platform on Hardhat's node under Amsterdam's rules, with the contract that earlier releases deployed."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from chain.hardhat import HARDHAT, hardhat_node
from embedded import Embedded, spin

# `make test-chains` installs Hardhat.
pytestmark = [pytest.mark.slow, pytest.mark.skipif(not HARDHAT.exists(), reason="no Hardhat")]
GAS_WEI = 10**9
"""What users pay for a unit. The chain's price has fallen below it once the contract is deployed."""


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    settings = ("chain.kind=rpc", f"market.gas_price={GAS_WEI // 1_000}", "market.batch_ms=2000")
    with hardhat_node() as url, Embedded(*settings, f"chain.rpc_url={url}") as running:
        yield running


@pytest.mark.timeout(300)
def test_users_repay_the_dearer_gas(platform: Embedded) -> None:
    with platform.client(platform.funded()) as ue:
        assert ue.quote(spin()).settling == 103_924 * GAS_WEI
        ue.finish(ue.compute(spin()).task)  # validators measure its batch
        while platform.get("/v1/info").json()["gas_cost"] <= 1_050:  # until half of them have reported
            ue.finish(ue.compute(spin()).task)
        terms = ue.quote(spin())
        ended = ue.finish(ue.compute(spin()).task)
    used = [platform.get(f"/v1/batches/{ended.batch}", node).json()["gas_used"] for node in range(4)]
    [gas_used] = filter(None, used)
    assert int(ended.settling) == pytest.approx(gas_used * GAS_WEI, rel=0.1)
    assert gas_used * GAS_WEI <= int(ended.settling) <= terms.settling == 2 * 103_924 * GAS_WEI
    assert int(ended.maximum) == terms.maximum


@pytest.mark.timeout(300)
def test_all_are_paid_when_blocks_become_too_small_for_their_batch(platform: Embedded) -> None:
    wallets = platform.funded_all(4)
    platform.run(platform.chain.rpc("evm_setBlockGasLimit", hex(160_000)))  # one user fits, and four do not
    platform.run(platform.chain.rpc("evm_mine"))
    with ExitStack() as clients:
        ues = [clients.enter_context(platform.client(wallet)) for wallet in wallets]
        with platform.runs_held():  # so that they end together
            tickets = [ue.submit(spin()) for ue in ues]
        ends = [ue.finish(ticket) for ue, ticket in zip(ues, tickets, strict=True)]
    assert {ended.state for ended in ends} == {"SETTLED"}
    for wallet, ended in zip(wallets, ends, strict=True):
        assert platform.run(platform.chain.account(wallet.address)).spent == int(ended.amount) + int(ended.settling)
