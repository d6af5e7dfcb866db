"""A whole platform on Hardhat's node under Amsterdam's rules, with the contract that earlier releases deployed."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from unittest import mock

import pytest

from chain.hardhat import HARDHAT, hardhat_node
from edgora.client import Client
from edgora.wire import rest
from edgora.wire.market.transactions import OfferFlag
from embedded import Embedded, spin

# `make test-chains` installs Hardhat.
pytestmark = [pytest.mark.slow, pytest.mark.skipif(not HARDHAT.exists(), reason="no Hardhat")]
JS = Path(__file__).parents[2] / "clients/edgora/js/index.js"
GAS_WEI = 10**9
"""What users pay for a unit. The chain's price has fallen below it once the contract is deployed."""


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    settings = ("chain.kind=rpc", f"market.gas_price={GAS_WEI // 1_000}", "market.batch_ms=2000")
    every_batch = mock.patch("edgora.node.chain.gas_meter.MEASURE_EVERY_MS", 0)
    with every_batch, hardhat_node() as url, Embedded(*settings, f"chain.rpc_url={url}") as running:
        yield running


@pytest.fixture(scope="module")
def users(platform: Embedded) -> Iterator[list[Client]]:
    with ExitStack() as clients:
        yield [clients.enter_context(platform.client(wallet)) for wallet in platform.funded_all(4)]


def settle_together(platform: Embedded, users: list[Client]) -> list[rest.Task]:
    with platform.runs_held():  # so that they end together
        tickets = [user.submit(spin()) for user in users]
    return [user.finish(ticket.task) for user, ticket in zip(users, tickets, strict=True)]


@pytest.mark.timeout(300)
def test_users_repay_the_dearer_gas(platform: Embedded, users: list[Client]) -> None:
    assert users[0].quote(spin()).settling == 103_924 * GAS_WEI
    while platform.get("/v1/info").json()["gas_cost"] <= 1_100:  # until half of the validators have measured a batch
        settle_together(platform, users)
    assert users[0].quote(spin()).settling == 2 * 103_924 * GAS_WEI
    ends = settle_together(platform, users)
    shown = (platform.get(f"/v1/batches/{ends[0].batch}", node).json() for node in range(4))
    [batch] = (batch for batch in shown if batch["gas_used"])
    repaid = sum(int(ended.settling) for ended in ends if ended.batch == batch["id"]) // GAS_WEI
    print(repaid, batch["gas_used"], batch["gas"], batch["lines"], platform.get("/v1/info").json()["gas_cost"])
    assert repaid == pytest.approx(batch["gas_used"], rel=0.25)  # the last batch had other servers, maybe fewer users
    assert repaid > 1.1 * batch["gas"], "which is what it would take under Cancun's rules"
    program = f"""
        import {{ connect }} from "{JS}";
        await (await connect("{platform.urls[0]}")).submit("spin", undefined, {{ args: {{ rounds: 20_000 }} }}).settled();
        process.exit();
    """
    subprocess.run(["node", "--input-type=module", "--eval", program], check=True)
    of_the_page = platform.get("/v1/tasks").json()["items"][0]
    assert of_the_page["id"] not in {ended.id for ended in ends}
    assert of_the_page["offer"]["flags"] & OfferFlag.DEAR_GAS


@pytest.mark.timeout(300)
def test_all_are_paid_when_blocks_become_too_small_for_their_batch(platform: Embedded, users: list[Client]) -> None:
    platform.run(platform.chain.rpc("evm_setBlockGasLimit", hex(140_000)))  # one user fits, and four do not
    platform.run(platform.chain.rpc("evm_mine"))
    addresses = [user.session.wallet.address for user in users]
    before = sum(platform.run(platform.chain.account(address)).spent for address in addresses)
    ends = settle_together(platform, users)
    assert {ended.state for ended in ends} == {"SETTLED"}
    after = sum(platform.run(platform.chain.account(address)).spent for address in addresses)
    print([(b["id"], b["lines"], b["reason"]["code"]) for b in platform.get("/v1/batches").json()["items"]])
    assert after - before == sum(int(ended.amount) + int(ended.settling) for ended in ends)
