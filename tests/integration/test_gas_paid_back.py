"""Users pay for gas, on a chain where it has a price: who settles loses nothing (market.md 6)."""

import asyncio
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from edgora.adapters.chain.rpc_chain import RpcChain
from support.platforms.embedded import Embedded, spin
from support.runtimes.node import client_node

JS = Path(__file__).parents[2] / "clients/edgora/js/index.js"
GAS_WEI = 10**7
"""For a unit."""
PAID = 20_000
"""Twice as much, in gwei for a million units."""
ROUNDS = 1_000_000
"""Of `spin`: worth settling at usual prices."""


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    with Embedded(f"market.gas_price={PAID}", "market.batch_ms=1000") as running:
        hold = asyncio.run_coroutine_threadsafe(_hold_price(running), running.loop)
        yield running
        hold.cancel()


async def _hold_price(platform: Embedded) -> None:
    """Each block with room makes gas cheaper, so its price is set again and again."""
    chain = RpcChain(platform.cluster.chain.url or "", platform.genesis.market_address)
    while True:
        await chain.rpc("anvil_setNextBlockBaseFeePerGas", hex(GAS_WEI))
        await asyncio.sleep(0.05)


def coins(platform: Embedded) -> list[int]:
    """What each validator has for gas."""
    return [platform.run(platform.chain.balance(node.signing.address)) for node in platform.cluster.setup.nodes]


def test_the_one_that_settles_gets_more_than_it_pays_for_gas(platform: Embedded) -> None:
    with platform.client(platform.funded()) as ue:
        small = ue.quote(spin())  # its computing is worth less than its gas, and the quote shows both
        assert small.maximum > small.settling == 103_924 * PAID * 1000
        terms, before = ue.quote(spin(ROUNDS)), coins(platform)
        ended = ue.finish(ue.compute(spin(ROUNDS)).task)
    spent = {
        number: had - has for number, (had, has) in enumerate(zip(before, coins(platform), strict=True)) if had > has
    }
    [(settler, gas)] = spent.items()
    paid = int(ended.settling)
    assert 50_000 * GAS_WEI < gas <= paid <= terms.settling
    assert platform.run(platform.chain.earned(settler)).balance >= paid
    assert int(ended.maximum) == terms.maximum


def test_the_page_pays_for_gas_too(platform: Embedded) -> None:
    program = f"""
        import {{ connect }} from "{JS}";
        const ue = await connect("{platform.urls[0]}");
        const options = {{ args: {{ rounds: {ROUNDS} }} }};
        const {{ settling }} = await ue.quote("spin", undefined, options);
        const task = ue.submit("spin", undefined, options);
        await task.settled();
        console.log(settling);
        process.exit();
    """
    ran = subprocess.run(
        [client_node(), "--input-type=module", "--eval", program], capture_output=True, text=True, check=False
    )
    assert ran.returncode == 0, ran.stderr
    assert int(ran.stdout.strip("n\n")) == 103_924 * PAID * 1000
