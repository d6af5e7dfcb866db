"""The check of a contract's creation, behind a provider that has 128 states and no blocks before the Merge."""

import asyncio
import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import rlp
from web3 import HTTPProvider, Web3

from chain.provider import Ordinary, in_thread
from chain.test_known_code import ETHER, as_region, connected_to, founded
from chain.unreliable import Direct
from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.disk.journal_db import JournalDb
from edgora.cli.use.payments import open_contract
from edgora.cli.use.refunds import refund_locks
from edgora.contracts import regions
from edgora.contracts.javascript import TABLE
from edgora.contracts.known import check_code
from edgora.crypto.sign import SigningKey
from edgora.deploy.setup.chain import deploy, deploy_once
from edgora.node.chain.creation import CreationSearch
from edgora.wire.chain.settlement import created_address
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused, Unavailable

MERGE = 23_000_000
USER = SigningKey.derived("user of an ordinary provider")
MAKER = b"\x77" * 20
JAVASCRIPT = """
import { deposit } from "./account/funding.js";
import { Trust } from "./keys/trust.js";

const [url, document, from, block] = process.argv.slice(1);
async function request({ method, params = [] }) {
  if (method === "eth_requestAccounts") return [from];
  const { result, error } = await (await fetch(url, { method: "POST", body: JSON.stringify({ jsonrpc: "2.0", id: 1, method, params }) })).json();
  if (error) throw new Error(error.message);
  return result;
}
const get = async () => ({ creation_block: JSON.parse(block) });
const session = { trust: new Trust(document, null), isKeyKept: true, wallet: { address: new Uint8Array(20).fill(1) }, retryUnavailable: async () => {}, get };
await deposit(session, 1n, () => true, { request }, 0, () => {}).catch((error) => console.error(error.message));
process.exit();
"""


def returning(runtime: bytes) -> bytes:
    """A constructor that is not Solidity's."""
    return b"\x61" + len(runtime).to_bytes(2) + bytes.fromhex("80600a5f395ff3") + runtime


class World(NamedTuple):
    """Contracts whose states are gone, and whose first event came 300 blocks after their creation."""

    url: str
    provider: Ordinary
    consortia: dict[str, tuple[Genesis, int]]
    """Each with the block of its contract's creation, or its shared contract's."""

    def run(self, genesis: Genesis, step: Any) -> Any:
        async def connected() -> Any:
            async with connected_to(self.url, genesis) as chain:
                return await step(chain)

        return asyncio.run(connected())

    @contextmanager
    def gaining(self, genesis: Genesis, wei: int) -> Iterator[None]:
        def held() -> int:
            with closing(Direct(self.url)) as direct:
                return int(direct("eth_getBalance", f"0x{genesis.market_address.hex()}", "latest"), 16)

        before = held()
        self.provider.requests.clear()
        yield
        assert held() - before == wei


@pytest.fixture(scope="module")
def world() -> Iterator[World]:
    setup = founded("chain.chain_id=4242")
    arguments = ("--chain-id", "4242", "--number", str(MERGE), "--auto-impersonate")
    with start_anvil(arguments=arguments) as running, closing(Direct(running.url)) as anvil:
        for address in (setup.deployer.address, USER.address, MAKER):
            anvil("anvil_setBalance", f"0x{address.hex()}", hex(100 * ETHER))

        def create(code: bytes) -> tuple[bytes, int]:
            eth = Web3(HTTPProvider(running.url)).eth
            sent = anvil(
                "eth_sendTransaction", {"from": f"0x{MAKER.hex()}", "gas": hex(10**7), "data": f"0x{code.hex()}"}
            )
            receipt = eth.wait_for_transaction_receipt(sent, poll_latency=0.01)
            return bytes.fromhex(receipt["contractAddress"][2:]), receipt["blockNumber"]

        anvil("anvil_setNonce", f"0x{MAKER.hex()}", hex(127))  # from 128 on, a nonce is encoded otherwise
        honest = regions().bytecode
        size = len(honest).to_bytes(2)
        factory, by_factory = create(b"\x61" + size + bytes.fromhex("80600c5f395f5ff000") + honest)
        shared = {
            "region": create(honest),
            "unknown constructor": create(returning(regions().runtime)),
            "factory": (created_address(factory, 1), by_factory),
        }
        consortia = {name: (as_region(setup.genesis, address), block) for name, (address, block) in shared.items()}
        provider = Ordinary(anvil, merge=MERGE)

        async def found() -> None:
            async with connected_to(running.url, setup.genesis) as chain:
                consortia["own"] = setup.genesis, (await deploy(chain, setup.deployer, setup.genesis)).block
                anvil("anvil_mine", 300, 0)
                await chain.open(USER, bytes(32), await chain.time_s() + 60, 5)
                for name in shared:
                    await deploy(chain, setup.deployer, consortia[name][0])
            anvil("evm_increaseTime", 3_600)
            anvil("anvil_mine", 130, 0)

        asyncio.run(found())
        with in_thread(provider) as url:
            yield World(url, provider, consortia)


@pytest.fixture(autouse=True)
def _own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))


def command_deposits(world: World, genesis: Genesis, block: Any, capsys: pytest.CaptureFixture[str]) -> str:
    """Return what the user is told."""
    try:
        with open_contract(world.url, genesis, USER, block_hint=block or 0) as contract:
            contract.transact("deposit", "depositFor", USER.address, wei=1, yes=True)
    except Refused as refusal:
        return refusal.detail
    return " ".join(capsys.readouterr().err.split())


def page_deposits(world: World, genesis: Genesis, block: Any, _capsys: object) -> str:
    words = world.url, f"0x{encode(genesis).hex()}", f"0x{USER.address.hex()}", json.dumps(block)
    command = ["node", "--input-type=module", "--eval", JAVASCRIPT, *words]
    return subprocess.run(command, cwd=TABLE.parents[1], capture_output=True, text=True, check=True).stderr


both_clients = pytest.mark.parametrize(
    "deposits",
    [
        command_deposits,
        pytest.param(page_deposits, marks=pytest.mark.skipif(not shutil.which("node"), reason="no Node")),
    ],
)


@pytest.mark.slow
@both_clients
@pytest.mark.parametrize("kind", ["own", "region"])
def test_with_the_block_a_deposit_takes_at_most_50_requests(
    world: World, deposits: Any, kind: str, capsys: Any
) -> None:
    genesis, block = world.consortia[kind]
    with world.gaining(genesis, 1):
        assert "constructor" not in deposits(world, genesis, block, capsys)
        assert world.provider.requests.total() <= 50


@pytest.mark.slow
@both_clients
@pytest.mark.parametrize(
    ("kind", "offset", "told"),
    [
        ("unknown constructor", 0, "an unknown constructor created the shared contract"),
        ("factory", 0, "does not show the transaction that created the shared contract"),
        ("own", -1, "does not show the transaction that created the contract"),
    ],
)
def test_no_contract_whose_creation_is_unknown_gets_money(
    world: World, deposits: Any, kind: str, offset: int, told: str, capsys: Any
) -> None:
    genesis, block = world.consortia[kind]
    with world.gaining(genesis, 0):
        assert told in deposits(world, genesis, block + offset, capsys)


@pytest.mark.slow
def test_a_program_with_its_own_connection_checks_a_region_too(world: World) -> None:
    def check(kind: str) -> None:
        genesis, block = world.consortia[kind]
        check_code(genesis, Web3(HTTPProvider(world.url)).eth, block_hint=block)

    check("own")
    check("region")
    with pytest.raises(Refused, match="cannot be checked"):
        check("factory")
    with pytest.raises(Refused, match="unknown constructor"):
        check("unknown constructor")


@pytest.mark.slow
def test_a_provider_that_fails_during_the_search_lets_no_money_into_a_region(world: World, capsys: Any) -> None:
    genesis, block = world.consortia["region"]

    def answer(method: str, params: list[Any]) -> Any:
        return (502, "Bad Gateway") if params == [hex(block), True] else world.provider(method, params)

    with world.gaining(genesis, 0), in_thread(answer) as url, pytest.raises(Unavailable, match="HTTP 502"):
        command_deposits(world._replace(url=url), genesis, block, capsys)


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "recorded"), [("own", 0), ("own", MERGE + 400), ("region", MERGE + 400)])
def test_a_node_finds_the_block_whatever_was_recorded_and_remembers_it(world: World, kind: str, recorded: int) -> None:
    (genesis, block), journal = world.consortia[kind], JournalDb(None)

    async def start(chain: Any) -> int | None:
        world.provider.requests.clear()
        duty = CreationSearch(genesis, chain, journal, recorded)
        await duty.search()
        return duty.block

    assert [world.run(genesis, start), world.run(genesis, start)] == [block, block]
    assert world.provider.requests.total() == 1


@pytest.mark.slow
def test_deploy_and_refund_find_the_contracts_beginning_after_the_merge(world: World) -> None:
    genesis, block = world.consortia["own"]
    deployer = founded("chain.chain_id=4242").deployer
    assert world.run(genesis, lambda chain: deploy(chain, deployer, genesis)).block == block
    with world.gaining(genesis, -5), open_contract(world.url, genesis, USER, block_hint=block) as contract:
        refund_locks(contract, None, yes=True)
        assert world.provider.requests.total() < 100


@pytest.mark.slow
def test_deploy_refuses_a_region_of_an_unknown_constructor(world: World, tmp_path: Path) -> None:
    setup, runtime = founded("chain.chain_id=4242"), regions().runtime

    async def found(chain: Any) -> None:
        shared = created_address(USER.address, await chain.wait_for_pending(USER.address))
        await chain.deploy(USER, returning(runtime))
        await deploy_once(chain, setup.deployer, as_region(setup.genesis, shared), tmp_path)

    with pytest.raises(Refused, match="unknown constructor"):
        world.run(setup.genesis, found)
    assert not (tmp_path / "deployment.json").exists()


@pytest.mark.slow
def test_a_contract_that_is_older_than_the_history_is_not_taken_to_begin_later(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    genesis, block = world.consortia["own"]
    monkeypatch.setattr(world.provider, "merge", block + 290)
    assert world.run(genesis, lambda chain: chain.creation_block(chain.market)) == 0


@pytest.mark.parametrize("nonce", [0, 1, 127, 128, 256, 2**64 - 1])
def test_a_created_address_is_the_hash_of_sender_and_nonce(nonce: int) -> None:
    assert created_address(MAKER, nonce) == keccak(rlp.encode([MAKER, nonce]))[12:]
