"""Two consortia in one contract: each settles tasks of its own, and users take their deposits from one to the other."""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from typer.testing import CliRunner

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.cli import app
from edgora.client import Wallet
from edgora.client.keys.wallet import write_secret_file
from edgora.deploy.reports.ledger_events import read_events
from edgora.deploy.reports.money import Money, reconcile_money
from edgora.wire.errors import Refused
from support.platforms.embedded import Embedded, spin, wallet

ETHER = 10**18
JS = Path(__file__).parents[2] / "clients/edgora/js/index.js"


@pytest.fixture(scope="module")
def north() -> Iterator[Embedded]:
    """It brings the shared contract."""
    with Embedded("chain.kind=anvil", "chain.regions=new", "consortium.id=1") as running:
        yield running


@pytest.fixture(scope="module")
def south(north: Embedded) -> Iterator[Embedded]:
    place = f"0x{north.genesis.regions.hex()}"
    chain = ("chain.kind=rpc", f"chain.rpc_url={north.cluster.chain.url}", f"chain.regions={place}")
    with Embedded(*chain, "consortium.id=2") as running:
        yield running


def settled(region: Embedded, keys: Wallet) -> int:
    """Have a task computed and paid; its cost."""
    with region.client(keys) as ue:
        done = ue.compute(spin())
        assert ue.finish(done.task).state == "SETTLED"
        return done.cost


def sums(region: Embedded, *users: Wallet) -> Money:
    """By the ledger and on the chain."""
    events = read_events(*(node.consensus.store for node in region.cluster.nodes))
    money = region.run(reconcile_money(region.genesis, events, region.chain, [user.address for user in users]))
    assert {what: pair for what, pair in money.checks.items() if pair[0] != pair[1]} == {}
    return money


def moved_by_a_page(north: Embedded, south: Embedded, file: Path) -> Wallet:
    """A user whose page has announced that the deposit moves."""
    program = f"""
        import {{ connect }} from "{JS}";
        const north = await connect("{north.urls[0]}");
        await north.deposit({ETHER // 10}n);
        const south = await connect("{south.urls[0]}", {{ key: north.key }});
        await north.leave(south);
        console.log(north.key);
        process.exit();
    """
    run = subprocess.run(
        ["node", "--input-type=module", "--eval", program], capture_output=True, text=True, check=False
    )
    assert run.returncode == 0, run.stderr
    write_secret_file(file, run.stdout.encode())
    return Wallet.load(file)


def deposit_in(region: Embedded, keys: Wallet) -> int:
    return int(region.run(region.chain.account(keys.address)).balance)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_deposits_move_between_regions_that_share_nothing_else(
    north: Embedded, south: Embedded, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert north.genesis.regions == south.genesis.regions
    assert north.genesis.market_address != south.genesis.market_address
    person, phone = wallet(), wallet()
    for region in (north, south):
        with region.client(person) as ue:
            ue.fund(ETHER // 10)
    with north.client(phone) as ue:
        ue.fund(ETHER // 10)
    cost = {region.genesis_id: settled(region, person) for region in (north, south)}
    for region in (north, south):
        assert sums(region, person, phone).charged == cost[region.genesis_id]

    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.setenv("ETH_RPC_URL", north.cluster.chain.url or "")
    person.save(tmp_path / "ue.key")
    north.give_ether(person.address)

    def told(*arguments: str) -> Any:
        command = ["wallet", *arguments, "--node", north.urls[0], "--yes", "--json"]
        result = CliRunner().invoke(app, command, catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return msgspec.json.decode(result.stdout)

    told("exit", "--into", south.urls[0])
    page = moved_by_a_page(north, south, tmp_path / "page.key")
    with north.client(phone) as ue:
        with pytest.raises(Refused, match="is not another region"):
            ue.leave(region=north.genesis)
        ue.leave(region=south.genesis)
        north.run(pass_time(north, north.genesis.market.exit_delay_s))
        assert ue.withdraw().deposit == "0"
    with north.client(page) as ue:
        assert ue.withdraw().deposit == "0"
    assert told("withdraw")["gained_wei"] == "0"

    left = ETHER // 10 - cost[north.genesis_id]
    assert [deposit_in(north, user) for user in (person, phone, page)] == [0, 0, 0]
    assert deposit_in(south, person) == ETHER // 10 - cost[south.genesis_id] + left
    assert deposit_in(south, phone) == deposit_in(south, page) == ETHER // 10
    for user, deposited in ((person, ETHER // 10 + left), (phone, ETHER // 10), (page, ETHER // 10)):
        with south.client(user) as ue:
            ue.attested(deposited)
    assert sums(south, person, phone, page).deposited == 3 * ETHER // 10 + left
    sums(north)  # nothing but its servers' money is left


async def pass_time(region: Embedded, seconds: int) -> None:
    chain = RpcChain(region.cluster.chain.url or "", region.genesis.market_address)
    await chain.rpc("evm_increaseTime", hex(seconds))
    await chain.rpc("evm_mine")
    await chain.close()
