"""Money goes only into known code, and comes out of any. No node runs here."""

import asyncio
import json
import shutil
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from typer.testing import CliRunner
from web3 import HTTPProvider, Web3

from chain.unreliable import Direct
from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.cli import app
from edgora.cli.operate.staking import ensure_registered
from edgora.cli.use.payments import open_contract
from edgora.client import Untrusted
from edgora.client.tools import Pins
from edgora.contracts import (
    constructor_arguments,
    expected_code,
    initcode,
    known_bytecodes,
    regions,
    released,
    settlement,
)
from edgora.contracts.javascript import TABLE, table_text
from edgora.contracts.known import check_code, check_contract
from edgora.deploy.scenario import load
from edgora.deploy.setup.chain import deploy, fund
from edgora.deploy.setup.run_folder import Endpoint, NodeKeys, Setup, generate_setup, write_genesis, write_home
from edgora.node.chain.registration import Registration
from edgora.ports.chain import Creation, HistoryExpired
from edgora.wire.chain.development import marked_for_development, marked_for_sellers
from edgora.wire.chain.region import region_code
from edgora.wire.consortium.genesis import Genesis, RegionGenesis
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused
from support.platforms.embedded import wallet

ETHER = 10**18
NOWHERE = Endpoint("http://127.0.0.1:1", "http://127.0.0.1:1")
Codes = dict[bytes, bytes]
"""A chain's code by address."""


@cache
def founded(*settings: str) -> Setup:
    return generate_setup(load(None, list(settings)), [NOWHERE] * 4, 1)


def as_region(genesis: Genesis, shared: bytes) -> RegionGenesis:
    return RegionGenesis(**msgspec.structs.asdict(genesis), regions=shared)


def verdicts() -> Iterator[tuple[Genesis, Codes, bool]]:
    """Consortia, what a chain has for them, and whether that is known."""
    own = founded().genesis
    terms, address = own.contract_parameters, own.market_address
    for version in (settlement(), *released("Settlement")):
        code = expected_code(terms, own.chain_id, own.deployer, version)
        yield own, {address: code}, True
        yield own, {address: code + b"\0"}, False
        for offsets in version.immutables.values():  # such as an exit that takes longer than the document says
            at = offsets[-1] + 30
            yield own, {address: code[:at] + bytes([code[at] ^ 1]) + code[at + 1 :]}, False
    yield own, {address: bytes.fromhex("60806000f3")}, False
    region = as_region(own, b"\5" * 20)
    clone = {region.market_address: region_code(region.regions, region.contract_parameters)}
    for version in (regions(), *released("Regions")):
        yield region, clone | {region.regions: version.runtime}, True
        yield region, clone | {region.regions: version.runtime + b"\0"}, False
    yield region, clone | {region.regions: b""}, False


def hash_of(codes: Codes) -> str:
    return f"0x{keccak(b''.join(codes.values())).hex()}"


def test_only_releases_with_the_documents_terms_are_known_and_a_hash_accepts_one_code() -> None:
    for genesis, codes, is_known in verdicts():
        eth = SimpleNamespace(get_code=codes.__getitem__)
        check_code(genesis, eth, hash_of(codes))
        for accepted in (None, f"0x{'ab' * 32}"):
            if is_known:
                check_code(genesis, eth, accepted)
            else:
                with pytest.raises(Refused, match=f"unknown code with hash {hash_of(codes)}"):
                    check_code(genesis, eth, accepted)
    with pytest.raises(Refused, match="no code"):
        check_code(founded().genesis, SimpleNamespace(get_code=lambda _: b""), f"0x{keccak(b'').hex()}")


JAVASCRIPT = """
import { readFileSync } from "node:fs";
import { deposit } from "./account/funding.js";
import { Trust } from "./keys/trust.js";

async function pays(document, codes, creation, acceptCode, isKeyKept = true) {
  const trust = new Trust(document, null);
  let isSent = false;
  const request = async ({ method, params }) => {
    isSent ||= method === "eth_sendTransaction";
    if (method === "eth_blockNumber") return "0x64";
    if (method === "eth_getCode" && Number(params[1]) < 37) return "0x";
    if (method === "eth_getBlockByNumber") return creation && { transactions: Number(params[0]) === 37 ? [creation] : [] };
    return { eth_requestAccounts: ["0x01"], eth_chainId: trust.genesis.chainId, eth_getCode: codes[params?.[0]] }[method];
  };
  const session = { trust, isKeyKept, wallet: { address: new Uint8Array(20) }, retryUnavailable: async () => {}, get: async () => ({}) };
  await deposit(session, 1n, () => true, { request }, 0, () => {}, acceptCode).catch((error) => {
    if (error.field !== (isKeyKept ? "acceptCode" : "storage")) throw error;
  });
  return isSent;
}
const found = [];
for (const [hash, ...chain] of JSON.parse(readFileSync(0))) found.push([await pays(...chain), await pays(...chain, hash), await pays(...chain, hash, false)]);
console.log(JSON.stringify(found));
"""


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("node") is None, reason="no Node")
def test_a_browsers_wallet_pays_into_the_same_code() -> None:
    assert TABLE.read_text() == table_text(), "run python -m edgora.contracts.build"
    rows = [(genesis, codes, None, is_known) for genesis, codes, is_known in verdicts()]
    real = founded("chain.chain_id=1337").genesis
    on_ganache = msgspec.structs.replace(real, consortium_id=marked_for_development(1))
    approved = msgspec.structs.replace(real, consortium_id=marked_for_sellers(on_ganache.consortium_id, approved=True))
    for own in (founded().genesis, real, on_ganache, approved):
        terms = own.contract_parameters
        codes = {own.market_address: expected_code(terms, own.chain_id, own.deployer)}
        rows.append((own, codes, None, own is not real))
        for data, is_known in ((initcode(terms), True), (initcode(terms) + b"\0", False), (planting(own), False)):
            creation = {"from": f"0x{own.deployer.hex()}", "nonce": "0x0", "to": None, "input": f"0x{data.hex()}"}
            rows.append((own, codes, creation, is_known))
    region = as_region(real, b"\5" * 20)
    clone = region_code(region.regions, region.contract_parameters)
    rows.append((region, {region.market_address: clone, region.regions: regions().runtime}, None, False))
    cases = [
        (
            hash_of(codes),
            f"0x{encode(genesis).hex()}",
            {f"0x{at.hex()}": f"0x{code.hex()}" for at, code in codes.items()},
            creation,
        )
        for genesis, codes, creation, _ in rows
    ]
    command = ["node", "--input-type=module", "--eval", JAVASCRIPT]
    done = subprocess.run(
        command, input=json.dumps(cases), cwd=TABLE.parents[1], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == [[is_known, True, genesis.is_development] for genesis, *_, is_known in rows]


def edgora(*words: str, code: int = 0) -> Any:
    done = CliRunner().invoke(app, [*words, "--json"], catch_exceptions=False)
    assert done.exit_code == code, done.output
    return json.loads(done.stdout)


class Edited:
    """A consortium whose contract works, but has a byte more than any release's. A user has a deposit in it."""

    def __init__(self, anvil: Direct, url: str, setup: Setup) -> None:
        self.anvil, self.url, self.setup, self.genesis, self.user = anvil, url, setup, setup.genesis, wallet()
        self.address = f"0x{self.genesis.market_address.hex()}"
        self.run(lambda chain: fund(chain, [(setup.deployer.address, 10 * ETHER), (self.user.address, ETHER)]))
        self.run(lambda chain: deploy(chain, setup.deployer, setup.genesis))
        self.run(lambda chain: chain.deposit_for(setup.deployer, self.user.address, ETHER // 2))

    def edit(self) -> None:
        is_region = isinstance(self.genesis, RegionGenesis)
        place = f"0x{self.genesis.regions.hex()}" if is_region else self.address
        self.anvil("anvil_setCode", place, self.anvil("eth_getCode", place, "latest") + "00")

    def run(self, step: Any) -> Any:
        async def connected() -> Any:
            chain = RpcChain(self.url, self.genesis.market_address)
            try:
                return await step(chain)
            finally:
                await chain.close()

        return asyncio.run(connected())

    def code_hash(self, genesis: Genesis | None = None) -> str:
        return f"0x{self.run(lambda chain: chain.code_hash((genesis or self.genesis).market_address)).hex()}"

    def held_wei(self) -> int:
        return int(self.anvil("eth_getBalance", self.address, "latest"), 16)

    def wait(self, seconds: int) -> None:
        self.anvil("evm_increaseTime", seconds)
        self.anvil("evm_mine")


@pytest.fixture
def edited(
    request: pytest.FixtureRequest, anvil_url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Edited]:
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.setenv("ETH_RPC_URL", anvil_url)
    monkeypatch.setattr("edgora.cli.use.wallet.open_client", lambda *_: pytest.fail("a node was asked"))
    with closing(Direct(anvil_url)) as anvil:
        before = anvil("evm_snapshot")
        try:
            consortium = Edited(anvil, anvil_url, founded(*getattr(request, "param", ())))
            consortium.user.save(tmp_path / "ue.key")
            consortium.edit()
            yield consortium
        finally:
            anvil("evm_revert", before)


@pytest.mark.slow
@pytest.mark.parametrize("edited", [(), ("chain.regions=new",)], ids=["own", "region"], indirect=True)
def test_deposit_and_locks_leave_unknown_code_with_only_key_chain_and_address(edited: Edited) -> None:
    def told(*words: str, code: int = 0) -> Any:
        return edgora("wallet", *words, "--contract", edited.address, code=code)

    now_s, delay_s = edited.run(RpcChain.time_s), edited.genesis.market.exit_delay_s
    for number, seconds in ((1, 600), (2, 600), (3, 2 * delay_s)):
        edited.run(lambda chain: chain.open(edited.user.signing, bytes([number]) * 32, now_s + seconds, number))  # noqa: B023
    assert told("balance")["deposit_wei"] == str(ETHER // 2)
    told("exit", "--yes")
    for verb in ("withdraw", "refund"):
        assert "is locked for another" in told(verb, "--yes", code=2)["error"]["detail"]
    edited.wait(delay_s)
    assert told("withdraw", "--yes")["gained_wei"] == str(ETHER // 2)
    assert told("refund", "01" * 32, "--yes")["gained_wei"] == "1"
    found = told("refund", "--yes")
    assert (found["tasks"], len(found["locked_until_s"])) == ([f"0x{'02' * 32}"], 1)
    edited.wait(delay_s + 1)
    told("refund", "--yes")
    assert edited.held_wei() == 0
    assert "has no lock" in told("refund", code=2)["error"]["detail"]


def test_a_saved_document_needs_no_node_and_a_forgotten_pin_names_its_contract(edited: Edited) -> None:
    genesis_id = f"0x{edited.genesis.id.hex()}"
    Pins().pin(NOWHERE.public_url, genesis_id)
    Pins().save_genesis(edited.genesis)
    assert f"edgora wallet exit --contract {edited.address}" in " ".join(
        CliRunner().invoke(app, ["pins", "forget", "--all"]).stdout.split()
    )
    assert edgora("wallet", "exit", "--yes", "--genesis-id", genesis_id)["exit_at_s"]


def test_a_new_consortium_at_the_pinned_url_blocks_no_exit(edited: Edited, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.cli.use.wallet.open_client", Mock(side_effect=Untrusted("another genesis id")))
    leave = ("wallet", "exit", "--yes", "--node", NOWHERE.public_url)
    assert "--contract" in json.loads(CliRunner().invoke(app, [*leave, "--json"]).stdout)["error"]["fix"]
    Pins().pin(NOWHERE.public_url, f"0x{edited.genesis.id.hex()}")
    Pins().save_genesis(edited.genesis)
    assert edgora(*leave)["exit_at_s"]


@pytest.mark.slow
@pytest.mark.parametrize("edited", [("chain.regions=new",)], indirect=True)
def test_a_deposit_moves_into_unknown_code_only_by_its_hash(edited: Edited, monkeypatch: pytest.MonkeyPatch) -> None:
    there = msgspec.structs.replace(edited.genesis, consortium_id=edited.genesis.consortium_id + 1)
    edited.run(lambda chain: chain.create_region(edited.setup.deployer, there.regions, there.contract_parameters))
    monkeypatch.setattr("edgora.cli.use.wallet._fetch_region", lambda *_: (there, 0))
    move = ("wallet", "exit", "--yes", "--contract", edited.address, "--into", NOWHERE.public_url)
    assert edited.code_hash(there) in edgora(*move, code=2)["error"]["detail"]
    assert edgora(*move, "--accept-code", edited.code_hash(there))["exit_at_s"]


@pytest.mark.slow
def test_a_stake_enters_unknown_code_only_by_its_hash_and_leaves_without(edited: Edited, tmp_path: Path) -> None:
    def server(*words: str, code: int = 0) -> Any:
        return edgora("server", *words, "--home", str(tmp_path / "node"), "--folder", str(tmp_path), "--yes", code=code)

    keys, before = NodeKeys.generate(), edited.held_wei()
    write_home(tmp_path / "node", keys, NOWHERE)
    write_genesis(tmp_path, edited.setup.scenario, edited.genesis)
    edited.run(lambda chain: fund(chain, [(keys.signing.address, 10 * ETHER)]))
    assert server("register", code=2)["error"]["field"] == "accept_code"
    assert edited.held_wei() == before
    server("register", "--accept-code", edited.code_hash())
    assert edited.held_wei() > before
    assert "has no earnings" in server("withdraw", code=2)["error"]["detail"]
    server("unbond")
    edited.wait(edited.genesis.unbond_delay_s)
    server("stake")
    assert edited.held_wei() == before


def test_a_joining_sellers_wallet_sends_nothing_for_unknown_code(edited: Edited, tmp_path: Path) -> None:
    def join(accept_code: str | None) -> int:
        arguments = tmp_path / "seller", edited.genesis, tmp_path / "ue.key", edited.url, lambda: asyncio.sleep(0)
        return ensure_registered(*arguments, yes=True, accept_code=accept_code)

    write_home(tmp_path / "seller", NodeKeys.generate(), NOWHERE)
    with pytest.raises(Refused, match="unknown code"):
        join(None)
    assert edited.run(lambda chain: chain.balance(edited.user.address)) == ETHER
    assert join(edited.code_hash()) == 4


def test_a_node_takes_no_deployment_file_for_an_acceptance(edited: Edited) -> None:
    signer, code_hash = edited.setup.nodes[0].signing, edited.code_hash()
    member = SimpleNamespace(
        index=0, genesis=edited.genesis, signer=signer, market=SimpleNamespace(server=lambda _: None)
    )

    async def register(chain: RpcChain) -> None:
        await fund(chain, [(signer.address, 10 * ETHER)])
        for accepted, number in (("", None), (code_hash, 0)):
            duty = Registration(member, chain, bytes(32), bytes.fromhex(code_hash[2:]), accepted)
            await duty._try()
            assert await chain.server_of(signer.address) == number
            assert (code_hash in duty.says) == (number is None)

    edited.run(register)


def planting(genesis: Genesis) -> bytes:
    """Init code that gives server 999 an ether of earnings, and then returns exactly the expected code."""
    code = expected_code(genesis.contract_parameters, genesis.chain_id, genesis.deployer)
    [earnings] = (row["slot"] for row in settlement().storage if row.get("name") == "_earned")
    slot = keccak((999).to_bytes(32) + int(earnings).to_bytes(32))
    store = b"\x7f" + ETHER.to_bytes(32) + b"\x7f" + slot + b"\x55"
    copy_and_return = bytes.fromhex(f"61{len(code):04x}8061{len(store) + 11:04x}5f395ff3")
    return store + copy_and_return + code + constructor_arguments(genesis.contract_parameters)


@pytest.mark.slow
@pytest.mark.parametrize("chain_id", [31337, 1337], ids=["development", "real"])
def test_known_code_from_a_constructor_that_planted_earnings_gets_no_money(
    chain_id: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    setup = founded(f"chain.chain_id={chain_id}")
    genesis, signer = setup.genesis, setup.nodes[0].signing
    code_hash = keccak(expected_code(genesis.contract_parameters, chain_id, genesis.deployer))
    member = SimpleNamespace(index=0, genesis=genesis, signer=signer, market=SimpleNamespace(server=lambda _: None))

    async def plant_and_register(url: str) -> None:
        async with connected_to(url, genesis) as chain:
            await fund(chain, [(genesis.deployer, ETHER), (signer.address, 10 * ETHER)])
            await chain.deploy(setup.deployer, planting(genesis))
            assert await chain.code_hash(chain.market) == code_hash
            assert (await chain.earned(999)).balance == ETHER
            duty = Registration(member, chain, bytes(32), code_hash)
            await duty._try()
            assert "unknown constructor" in duty.says

    with start_anvil(arguments=("--chain-id", str(chain_id))) as anvil:
        asyncio.run(plant_and_register(anvil.url))
        eth = Web3(HTTPProvider(anvil.url)).eth
        with pytest.raises(Refused, match="unknown constructor"):
            check_code(genesis, eth)
        deposit = ("deposit", "depositFor", signer.address)
        with open_contract(anvil.url, genesis, signer) as contract, pytest.raises(Refused, match=code_hash.hex()):
            contract.transact(*deposit, wei=1, yes=True)
        assert eth.get_balance(genesis.market_address) == 0
        with open_contract(anvil.url, genesis, signer, code_hash.hex()) as contract:
            contract.transact(*deposit, wei=1, yes=True)
        assert eth.get_balance(genesis.market_address) == 1


@asynccontextmanager
async def connected_to(url: str, genesis: Genesis) -> AsyncIterator[RpcChain]:
    chain = RpcChain(url, genesis.market_address)
    try:
        yield chain
    finally:
        await chain.close()


@pytest.mark.slow
async def test_an_honest_creation_is_found_without_old_states_and_refused_without_old_blocks() -> None:
    setup = founded("chain.chain_id=1337")
    genesis, dropped = setup.genesis, set[str]()
    with start_anvil(arguments=("--chain-id", "1337")) as anvil:
        async with connected_to(anvil.url, genesis) as chain:
            post = chain.provider._post

            async def pruned(method: str, request: bytes) -> tuple[int, bytes, str]:
                if method in dropped and b"latest" not in request:
                    raise HistoryExpired("pruned history unavailable")
                return await post(method, request)

            chain.provider._post = pruned
            await fund(chain, [(genesis.deployer, ETHER)])
            created = (await chain.deploy(setup.deployer, initcode(genesis.contract_parameters))).block_number
            await chain.rpc("anvil_mine", 3)
            await chain.deposit_for(setup.deployer, genesis.deployer, 1)
            await check_contract(genesis, chain)
            await asyncio.to_thread(check_code, genesis, Web3(HTTPProvider(anvil.url)).eth)
            dropped.add("eth_getCode")
            for hint in (0, 1, 10**6):
                await check_contract(genesis, chain, block_hint=hint)
            dropped.add("eth_getLogs")
            await check_contract(genesis, chain, block_hint=created)
            dropped.add("eth_getBlockByNumber")
            with pytest.raises(Refused, match="does not show the transaction"):
                await check_contract(genesis, chain, block_hint=created)
            await check_contract(genesis, chain, (await chain.code_hash(chain.market)).hex())


async def test_a_creation_has_exactly_the_documents_arguments_and_only_play_money_needs_none() -> None:
    genesis = founded().genesis
    terms = genesis.contract_parameters
    chain = AsyncMock()
    chain.code_hash.return_value = keccak(expected_code(terms, genesis.chain_id, genesis.deployer))
    for data in (initcode(terms), None):
        chain.creation.return_value = data and Creation(1, data)
        await check_contract(genesis, chain)
    for data in (initcode(terms) + b"\0", initcode(terms._replace(validators=terms.validators[::-1])), b""):
        chain.creation.return_value = Creation(1, data)  # the validators are in no immutable, so the code is the same
        with pytest.raises(Refused, match="unknown constructor"):
            await check_contract(genesis, chain)
    assert len(known_bytecodes()) == 1 + len(released("Settlement"))


async def test_a_region_whose_creation_is_not_shown_needs_its_hash() -> None:
    region = as_region(founded("chain.chain_id=1").genesis, b"\5" * 20)
    chain = AsyncMock()
    chain.code_hash.return_value = keccak(region_code(region.regions, region.contract_parameters) + regions().runtime)
    chain.creation.return_value = None
    with pytest.raises(Refused, match="does not show the transaction that created the shared contract"):
        await check_contract(region, chain)
    await check_contract(region, chain, chain.code_hash.return_value.hex())
