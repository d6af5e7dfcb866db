"""A user takes the deposit out though no server answers any more: the chain alone has to be there."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest
from typer.testing import CliRunner

from chain.other_chains import OTHER_CHAINS, other_chain
from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.net.loopback import free_port
from edgora.cli import app
from edgora.client.keys.home import Pins
from edgora.deploy.scenario import load
from edgora.deploy.setup.chain import deploy, fitted_to_ganache, fund
from edgora.deploy.setup.run_folder import Endpoint, Setup, generate_setup
from edgora.wire.errors import Refused
from support.platforms.embedded import wallet

ETHER = 10**18


async def begin(url: str, setup: Setup, user: bytes) -> None:
    """The contract, and a deposit of half an ether."""
    chain = RpcChain(url, setup.genesis.market_address)
    await fund(chain, [(setup.deployer.address, 10 * ETHER), (user, ETHER)])
    await deploy(chain, setup.deployer, setup.genesis)
    await chain.deposit_for(setup.deployer, user, ETHER // 2)
    await chain.close()


async def pass_time(url: str, seconds: int) -> None:
    chain = RpcChain(url, bytes(20))
    await chain.rpc("evm_increaseTime", seconds)
    await chain.rpc("evm_mine")
    await chain.close()


@pytest.fixture(params=["anvil", *OTHER_CHAINS])
def url(request: pytest.FixtureRequest) -> Iterator[str]:
    with start_anvil() if request.param == "anvil" else other_chain(request.param) as running:
        yield getattr(running, "url", running)


def test_a_user_leaves_though_all_servers_are_gone(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.setattr("edgora.client.network.nodes._PAUSE_MS", 1)  # before servers that are gone are asked again
    gone, keys = f"http://127.0.0.1:{free_port()}", wallet()
    keys.save(tmp_path / "ue.key")
    setup = generate_setup(asyncio.run(fitted_to_ganache(load(None, []), url)), [Endpoint(gone, gone)] * 4, 1)

    def told(verb: str, code: int = 0, *more: str) -> Any:
        done = CliRunner().invoke(
            app, ["wallet", verb, "--node", gone, "--yes", "--json", *more], catch_exceptions=False
        )
        assert done.exit_code == code, done.output
        return msgspec.json.decode(done.stdout)

    monkeypatch.setenv("ETH_RPC_URL", url)
    asyncio.run(begin(url, setup, keys.address))
    assert told("exit", 1)["error"]["code"] == "unavailable", "nobody has ever named the contract"
    Pins().pin(gone, f"0x{setup.genesis.id.hex()}")
    Pins().save_genesis(setup.genesis)
    other = told("exit", 1, "--genesis-id", f"0x{'ab' * 32}")
    assert other["error"]["code"] == "unavailable", "the known contract is not the one that was asked for"
    left = told("exit", 0, "--genesis-id", f"0x{setup.genesis.id.hex()}")
    balance = CliRunner().invoke(app, ["wallet", "balance", "--node", gone, "--json"], catch_exceptions=False)
    assert msgspec.json.decode(balance.stdout)["deposit_wei"] == str(ETHER // 2)
    assert "is locked for another" in told("withdraw", 2)["error"]["detail"]
    asyncio.run(pass_time(url, setup.genesis.market.exit_delay_s))
    paid = told("withdraw")
    gas = int(left["fee_wei"]) + int(paid["fee_wei"])
    assert paid["gained_wei"] == str(ETHER // 2)
    assert int(paid["after_wei"]) == ETHER + ETHER // 2 - gas


@pytest.mark.parametrize("url", ["anvil"], indirect=True)
def test_a_node_that_refuses_blocks_no_exit(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.setattr("edgora.cli.use.wallet.open_client", Mock(side_effect=Refused("not for you", field="key")))
    node, keys = f"http://127.0.0.1:{free_port()}", wallet()
    keys.save(tmp_path / "ue.key")
    setup = generate_setup(load(None, []), [Endpoint(node, node)] * 4, 1)
    asyncio.run(begin(url, setup, keys.address))
    Pins().pin(node, f"0x{setup.genesis.id.hex()}")
    Pins().save_genesis(setup.genesis)
    done = CliRunner().invoke(app, ["wallet", "exit", "--node", node, "--rpc", url, "--yes", "--json"])
    assert msgspec.json.decode(done.stdout)["exit_at_s"]
