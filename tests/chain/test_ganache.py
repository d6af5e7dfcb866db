"""Ganache is a development chain, and another chain with its id is not."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import httpx2
import pytest
from typer.testing import CliRunner

from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.chain.ganache_chain import start_ganache
from edgora.adapters.net.loopback import free_port
from edgora.cli import app
from edgora.deploy.launch.processes import ensure_local_setup, start_services
from edgora.deploy.scenario import load
from edgora.deploy.setup.run_folder import read_genesis
from edgora.gas.paper_trading import measure_paper_trading
from edgora.gas.testbed import EXIT_DELAY_S, check_usable, open_testbed
from edgora.wire.errors import Refused

pytestmark = pytest.mark.tools("ganache")


@pytest.fixture(scope="module")
def ganache() -> Iterator[str]:
    with start_ganache() as running:
        yield running.url


def edgora(*arguments: object, code: int = 0) -> Any:
    done = CliRunner().invoke(app, [*map(str, arguments), "--json"], catch_exceptions=False)
    assert done.exit_code == code, done.output
    return json.loads(done.stdout)


def call(url: str, method: str, *params: object, **headers: str) -> httpx2.Response:
    return httpx2.post(
        url, json={"jsonrpc": "2.0", "id": 1, "method": method, "params": params}, headers=headers, timeout=60
    )


def test_founders_decide_once_whether_the_id_1337_means_play_money(ganache: str, tmp_path: Path) -> None:
    play, real = tmp_path / "play", tmp_path / "real"
    founded = edgora("genesis", "--folder", play, "--rpc", ganache)
    assert (founded["chain_id"], founded["needs"], founded["terms"]["gas_price"]) == (1337, [], 0)
    assert edgora("genesis", "--folder", play, "--rpc", ganache) == founded
    assert edgora("deploy", "--folder", play, "--rpc", ganache)["address"] == founded["market_address"]
    with start_anvil(arguments=("--chain-id", "1337")) as private:
        assert edgora("genesis", "--folder", real, "--rpc", private.url)["needs"]
        assert "is no ganache" in edgora("deploy", "--folder", play, "--rpc", private.url, code=2)["error"]["detail"]
    # The real consortium's provider now answers as ganache.
    edgora("genesis", "--folder", real, "--rpc", ganache, code=2)
    assert edgora("keys", "sign", "--folder", real, "--rpc", ganache)["needs"]
    assert (read_genesis(play).is_development, read_genesis(real).is_development) == (True, False)


async def test_a_delay_passes_though_no_block_is_mined_and_measuring_leaves_no_trace(ganache: str) -> None:
    before = call(ganache, "eth_blockNumber").json()
    async with open_testbed(ganache, validators=4) as testbed:
        chain, user = testbed.chain, testbed.relayer
        await chain.deposit_for(user, user.address, 5)
        await chain.transact(user, "requestExit")
        await chain.rpc("evm_increaseTime", EXIT_DELAY_S + 1)
        await chain.transact(user, "finishExit", user.address)
        assert (await chain.account(user.address)).balance == 0
        with pytest.raises(Refused, match="measurements begin at"):
            await check_usable(ganache)
        await chain.rpc("evm_mine", 1_900_000_000)
        with pytest.raises(Refused, match=f"serves the platform at 0x{chain.market.hex()}"):
            await check_usable(ganache)
    assert await asyncio.to_thread(measure_paper_trading, ganache) == pytest.approx(
        await asyncio.to_thread(measure_paper_trading), abs=100
    )
    assert call(ganache, "eth_blockNumber").json() == before


def test_the_ganache_of_a_local_platform_keeps_its_blocks_and_admits_no_page(tmp_path: Path) -> None:
    setup = ensure_local_setup(load(None, ["chain.kind=ganache", "ports.api=0"]), tmp_path)
    heads = []
    for _ in range(2):
        with ExitStack() as stack:
            url = start_services(setup, tmp_path, stack, chain_port=free_port(), with_allocators=False).chain_url
            assert call(url, "web3_clientVersion").json()["result"].startswith("Ganache/")
            assert call(url, "evm_mine", origin="https://page.example").status_code == 403
            heads.append(
                call(
                    url,
                    "eth_getBlockByNumber",
                    hex(json.loads((tmp_path / "deployment.json").read_text())["block"]),
                    False,
                ).json()["result"]["hash"]
            )
    assert heads[0] == heads[1]
    assert "was made for ganache" in edgora("up", "--folder", tmp_path, "--chain", "anvil", code=2)["error"]["detail"]
