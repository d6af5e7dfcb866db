"""Users pay for gas, on a chain where it has a price: who settles loses nothing (market.md 6).

The consortium runs behind an ordinary provider, which has 128 states and no blocks before the Merge.
"""

import asyncio
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from chain.provider import Ordinary, Reply, in_thread
from chain.unreliable import Direct
from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.cli import app
from support.platforms.embedded import Embedded, spin, wallet

JS = Path(__file__).parents[2] / "clients/edgora/js/index.js"
GAS_WEI = 10**7
"""For a unit."""
PAID = 20_000
"""Twice as much, in gwei for a million units."""
ROUNDS = 1_000_000
"""Of `spin`: worth settling at usual prices."""
MERGE = 23_000_000


@pytest.fixture(scope="module")
def anvil_url() -> Iterator[str]:
    with start_anvil(arguments=("--number", str(MERGE))) as anvil:
        yield anvil.url


@pytest.fixture(scope="module")
def platform(anvil_url: str) -> Iterator[Embedded]:
    settings = f"market.gas_price={PAID}", "market.batch_ms=1000", "chain.kind=rpc"
    with (
        closing(Direct(anvil_url)) as anvil,
        in_thread(Ordinary(anvil, merge=MERGE)) as url,
        Embedded(*settings, f"chain.rpc_url={url}") as running,
    ):
        running.run(running.chain.rpc("anvil_mine", 130, 0))  # the contract's first states are gone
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


def test_a_deposit_is_checked_in_the_block_that_the_nodes_publish(
    platform: Embedded, anvil_url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    created, user, whole_blocks = platform.cluster.chain.deployment.block, wallet(), []
    platform.until(lambda: platform.get("/v1/contract").json()["creation_block"] == created)
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    user.save(tmp_path / "ue.key")
    platform.give_ether(user.address)
    with closing(Direct(anvil_url)) as anvil:
        provider = Ordinary(anvil, merge=MERGE)

        def answer(method: str, params: list[Any]) -> Reply:
            if method == "eth_getBlockByNumber" and params[1]:
                whole_blocks.append(int(params[0], 16))
            return provider(method, params)

        with in_thread(answer) as url:
            words = ["wallet", "deposit", "5 gwei", "--yes", "--node", platform.urls[0], "--rpc", url]
            done = CliRunner().invoke(app, words, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    assert whole_blocks == [created]
    assert provider.requests.total() <= 50


def test_the_page_pays_for_gas_too(platform: Embedded) -> None:
    program = f"""
        import {{ connect }} from "{JS}";
        const ue = await connect("{platform.urls[0]}");
        const options = {{ args: {{ rounds: {ROUNDS} }} }};
        const {{ settling }} = await ue.quote("spin", undefined, options);
        const task = ue.submit("spin", undefined, options);
        const [{{ maxSettling }}, paid] = [await task.result(), await task.settled()];
        const {{ offer }} = await (await fetch(`{platform.urls[0]}/v1/tasks/${{task.tasks[0]}}`)).json();
        console.log(offer.ue, `${{settling}} ${{maxSettling}} ${{paid.amount + paid.settling}}`);
        process.exit();
    """
    ran = subprocess.run(
        ["node", "--input-type=module", "--eval", program], capture_output=True, text=True, check=False
    )
    assert ran.returncode == 0, ran.stderr
    user, quoted, most, paid = ran.stdout.split()
    assert int(quoted) == int(most) == 103_924 * PAID * 1000
    assert int(paid) == platform.run(platform.chain.account(bytes.fromhex(user[2:]))).spent
