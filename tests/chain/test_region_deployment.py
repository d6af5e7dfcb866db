"""How a consortium comes into a shared contract, and how its nodes tell it from any other (contracts.md 15)."""

import json
import re
import shlex
from pathlib import Path

import pytest
from typer.testing import CliRunner

from chain.certify import quorum_of
from chain.slow_chain import PAYER, PAYER_WEI
from edgora.adapters.chain.chain_deploy import check_deployment
from edgora.adapters.chain.chain_region import ensure_region
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.cli import app
from edgora.crypto.sign import SigningKey
from edgora.wire.chain.region import ContractParameters, region_address
from edgora.wire.chain.settlement import market_address
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Conflict, NotFound, RuleRefused

PAGE = (Path(__file__).parents[2] / "docs/operating.md").read_text().partition("## Regions")[2]
BRINGER = SigningKey.derived("brings the shared contract")
SHARED = market_address(BRINGER.address)


def parameters(label: str) -> ContractParameters:
    genesis = keccak(label.encode())
    return ContractParameters(quorum_of(4, Domain.ledger(1, genesis)).addresses, 1, genesis, 1_000, 60, 10**18, 120)


@pytest.fixture
async def chain(anvil: RpcChain) -> RpcChain:
    await anvil.rpc("anvil_setBalance", "0x" + BRINGER.address.hex(), hex(PAYER_WEI))
    return anvil


async def test_first_consortium_brings_the_contract_and_others_begin_in_it(chain: RpcChain) -> None:
    first = await ensure_region(chain, BRINGER, SHARED, parameters("first"))
    again = await ensure_region(chain, BRINGER, SHARED, parameters("first"))
    assert first.block > 0
    assert again == first
    second = await ensure_region(chain, PAYER, SHARED, parameters("second"))
    assert second.market == region_address(SHARED, parameters("second")) != first.market
    assert second.code_hash != first.code_hash
    for region in (first, second):
        await check_deployment(chain, region)
        chain.market = region.market
        assert await chain.validators() == parameters("first").validators
        assert (await chain.head()).batch_id == 0
    with pytest.raises(RuleRefused, match="TaskMarketBadDeadline"):
        await ensure_region(chain, PAYER, SHARED, parameters("third")._replace(exit_delay_s=1))


async def test_without_the_contract_it_is_said_how_to_get_it(chain: RpcChain) -> None:
    with pytest.raises(NotFound, match=f"no shared contract at 0x{SHARED.hex()}") as refused:
        await ensure_region(chain, PAYER, SHARED, parameters("first"))
    assert "deploy the consortium that brings it first" in refused.value.fix


async def test_other_code_is_refused(chain: RpcChain) -> None:
    """In place of the shared contract, and behind a region that nodes know already."""
    with pytest.raises(Conflict, match="another contract, or that of another release"):
        await ensure_region(chain, PAYER, chain.market, parameters("first"))
    region = await ensure_region(chain, BRINGER, SHARED, parameters("first"))
    await chain.rpc("anvil_setCode", "0x" + SHARED.hex(), "0x6001600055")
    with pytest.raises(Conflict, match="code hash"):
        await check_deployment(chain, region)


def run(line: str, code: int = 0) -> str:
    """A command as a page has it."""
    program, *arguments = shlex.split(line)
    assert program == "edgora"
    files = [str(path) for word in arguments for path in (sorted(Path().glob(word)) if "*" in word else [word])]
    done = CliRunner().invoke(app, files, catch_exceptions=False)
    assert done.exit_code == code, done.output
    return done.output.replace("\n", " ")


def test_the_manuals_steps(anvil_url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first consortium brings the contract, the second one names it; without it there is none to begin in."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ETH_RPC_URL", anvil_url)
    Path("shared").mkdir()
    for name in ("north", "east", "south", "west"):
        run(f"edgora keys new --home {name} --url http://{name}.example:8100")
        Path(name, "member.json").rename(f"shared/{name}.json")
    first, second, *_ = re.findall(r"^```sh\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
    begin, deploy = first.splitlines()
    run(begin)
    told = run(deploy)
    shared = json.loads(Path("shared/genesis/genesis.json").read_bytes())["regions"]
    assert f"a region of the shared contract {shared}" in told

    own = second.replace("shared/genesis", "second").replace("secret", "other")
    begin, deploy = re.sub("0x[0-9a-fA-F]{40}", shared, own).splitlines()
    run(begin)
    assert shared in run(deploy)
    begin, deploy = own.replace("second", "third").replace("other", "third").splitlines()
    run(begin)
    assert "deploy the consortium that brings it first" in run(deploy, 2)
