"""Four members found a consortium by the command line, each with keys that nobody else sees."""

import json
import shutil
import tomllib
from pathlib import Path

import httpx2
import pytest
from msgspec.structs import replace
from typer.testing import CliRunner

from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.cli import app
from edgora.crypto.keys import SealingKey
from edgora.deploy.launch.supervise import LaunchConfig, node_children
from edgora.deploy.setup.founding import copy_when_agreed
from edgora.deploy.setup.run_folder import read_genesis, read_scenario, write_genesis
from edgora.node.host.process import retired_key_files
from edgora.node.host.settings import read_settings
from edgora.wire.errors import Refused, Unavailable

MEMBERS = range(4)


def edgora(*arguments: object) -> dict[str, object]:
    """What a verb answers. An exit code other than 0 fails the test."""
    done = CliRunner().invoke(app, [*map(str, arguments), "--json"])
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout)


def refusal(*arguments: object) -> str:
    done = CliRunner().invoke(app, [*map(str, arguments), "--json"])
    assert done.exit_code == 2, done.output
    return json.loads(done.stdout)["error"]["detail"]


def start(machine: Path, index: int) -> dict[str, object]:
    """What the node would be started with."""
    plan = LaunchConfig(
        home=machine / "home",
        genesis=machine / "genesis",
        index=index,
        links=["127.0.0.1:1"] * 4,
        link_bind="127.0.0.1:1",
        listen="127.0.0.1:8100",
        chain_rpc="http://127.0.0.1:8545",
    )
    node_children(plan)
    return tomllib.loads((machine / "home" / "consensus.toml").read_text())


@pytest.fixture
def machines(tmp_path: Path) -> list[Path]:
    """Each member's machine with its keys; member 0 has everybody's document."""
    found = [tmp_path / f"machine{i}" for i in MEMBERS]
    found[0].mkdir()
    for i, machine in enumerate(found):
        edgora(
            "keys", "new", "--home", machine / "home", "--url", f"http://n{i}:8100", "--share", found[0] / f"{i}.json"
        )
    return found


def make_genesis(machines: list[Path]) -> None:
    documents = [machines[0] / f"{i}.json" for i in MEMBERS]
    edgora("genesis", *documents, "--folder", machines[0] / "genesis", "--homes", machines[0] / "secret")
    for machine in machines[1:]:
        shutil.copytree(machines[0] / "genesis", machine / "genesis")


@pytest.mark.parametrize(("last", "generation"), [("alike", 2), ("earlier release", 2), ("other processor", 3)])
def test_founders_take_portable_engines_only_if_their_machines_differ(machines, last, generation) -> None:
    path = machines[0] / "3.json"
    document = json.loads(path.read_text())
    own = document.pop("engine")
    engines = {"alike": {"engine": own}, "other processor": {"engine": own.replace(own.split()[2], "riscv64")}}
    path.write_text(json.dumps(document | engines.get(last, {})))
    make_genesis(machines)
    engine = read_genesis(machines[0] / "genesis").engine
    assert (f"generation {generation}" in engine, own.split()[2] in engine) == (True, generation == 2)


def test_founders_go_on_as_released_when_the_chain_of_their_variable_is_down(machines, monkeypatch) -> None:
    monkeypatch.setenv("ETH_RPC_URL", "http://127.0.0.1:1")
    make_genesis(machines)
    assert edgora("keys", "sign", "--folder", machines[1] / "genesis", "--home", machines[1] / "home")["member"] == 1


def test_no_genesis_document_is_written_for_a_signer_who_is_not_in_it(machines, tmp_path) -> None:
    edgora("keys", "new", "--home", tmp_path / "home", "--url", "http://n4:8100")
    folders = "--folder", tmp_path / "genesis", "--homes", tmp_path / "secret", "--sign", tmp_path / "home"
    assert "none of these" in refusal("genesis", *(machines[0] / f"{i}.json" for i in MEMBERS), *folders)
    assert not (tmp_path / "genesis").exists()


def test_a_node_starts_once_all_members_have_signed(machines: list[Path]) -> None:
    make_genesis(machines)
    secrets = {path.read_bytes() for machine in machines for path in (machine / "home").glob("*.key")}
    public = [path.read_bytes() for path in (machines[0] / "genesis").rglob("*") if path.is_file()]
    assert len(secrets) == 8
    assert not any(secret in content for secret in secrets for content in public)
    for i, machine in enumerate(machines):
        with pytest.raises(Refused, match="not signed by the members") as refused:
            start(machines[3], 3)
        assert str(i) in refused.value.detail.rpartition("members")[2]
        assert edgora("keys", "sign", "--home", machine / "home", "--folder", machine / "genesis")["member"] == i
        for other in machines:
            (other / "genesis" / "agreed").mkdir(exist_ok=True)
            if other != machine:
                shutil.copy(machine / "genesis" / "agreed" / f"{i}.txt", other / "genesis" / "agreed")
    assert edgora("keys", "sign", "--folder", machines[2] / "genesis")["agreed"] == [True] * 4
    assert start(machines[3], 3)["index"] == 3


def test_what_a_member_did_not_say_is_refused(machines: list[Path]) -> None:
    document = machines[0] / "2.json"
    said = document.read_text()
    for option in ("--network-url", "--public-url"):
        assert f"{option} is in each member's document" in refusal("genesis", document, option, "http://n{i}:1")
    genesis = (
        "genesis",
        *(machines[0] / f"{i}.json" for i in MEMBERS),
        "--folder",
        machines[0] / "genesis",
        "--homes",
        "s",
    )
    document.write_text(said.replace("n2:8100", "n9:8100"))
    assert "not signed by its member" in refusal(*genesis)
    document.write_text("{}")
    assert "is not a member document" in refusal(*genesis)
    document.write_text((machines[0] / "1.json").read_text())
    assert "two members have the same signer" in refusal(*genesis)
    document.write_text(said)
    assert "holds keys already" in refusal(
        "keys", "new", "--home", machines[2] / "home", "--url", "http://n9:8100", "--links", "n9:7000"
    )


def test_documents_are_read_once_so_one_may_come_on_stdin(machines: list[Path]) -> None:
    first, *others = (machines[0] / f"{i}.json" for i in MEMBERS)
    folder = machines[0] / "genesis"
    command = ["genesis", "-", *map(str, others), "--folder", str(folder), "--homes", str(machines[0] / "secret")]
    done = CliRunner().invoke(app, command, input=first.read_bytes())
    assert done.exit_code == 0, done.output
    assert (folder / "members/0.json").read_bytes() == first.read_bytes()


def test_settings_that_are_refused_leave_no_deployers_key_behind(machines: list[Path]) -> None:
    documents = [machines[0] / f"{i}.json" for i in MEMBERS]
    to = ("--folder", machines[0] / "genesis", "--homes", machines[0] / "secret")
    real = ("--set", "chain.kind=rpc", "--set", "chain.chain_id=1")
    assert "no result is checked" in refusal("genesis", *documents, *to, *real, "--set", "market.audit_bps=0")
    edgora("genesis", *documents, *to, *real)


def test_a_member_does_not_sign_a_genesis_document_that_gives_it_another_address(machines: list[Path]) -> None:
    make_genesis(machines)
    folder = machines[1] / "genesis"
    genesis = read_genesis(folder)
    forged = replace(genesis.servers[1], meta_hash=bytes(32))
    write_genesis(
        folder, read_scenario(folder), replace(genesis, servers=(genesis.servers[0], forged, *genesis.servers[2:]))
    )
    assert "other keys or addresses" in refusal("keys", "sign", "--home", machines[1] / "home", "--folder", folder)


def test_a_new_sealing_key_takes_the_place_of_the_old_one_which_stays(machines: list[Path]) -> None:
    path = machines[0] / "home" / "sealing.pem"
    drawn = [path.read_bytes()]
    for _ in range(2):
        told = edgora("keys", "rotate", "--home", path.parent)
        drawn.append(path.read_bytes())
        assert told["sealing_key"] == SealingKey.from_pem(drawn[-1]).public.kid
        assert path.stat().st_mode & 0o777 == 0o600
    assert [old.read_bytes() for old in retired_key_files(path)] == drawn[-2::-1]
    bare = [path.with_name(name) for name in ("sealing key", "sealing key.1", "sealing key.10", "sealing key.old")]
    for file in bare:
        file.touch()
    assert retired_key_files(bare[0]) == [bare[2], bare[1]]
    assert "not a node's home" in refusal("keys", "rotate", "--home", machines[0])


def founding(machines: list[Path]) -> tuple[list[Path], tuple[object, ...]]:
    """The members' documents, and the folders that `genesis` and `deploy` take."""
    first = machines[0]
    return [first / f"{i}.json" for i in MEMBERS], ("--folder", first / "genesis", "--homes", first / "secret")


def call(url: str, method: str, *params: object) -> object:
    request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
    return httpx2.post(url, json=request, timeout=None, trust_env=False).json()["result"]


needs_anvil = pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")


@needs_anvil
def test_the_chain_gives_its_id_and_the_listed_ether_is_enough(machines: list[Path]) -> None:
    documents, folders = founding(machines)
    shared, own = machines[0] / "genesis", machines[1] / "genesis"
    with start_anvil(arguments=("--chain-id", "1337")) as chain:
        rpc = ("--rpc", chain.url)
        genesis = ("genesis", *documents, *folders, *rpc, "--sign", machines[0] / "home")
        assert "is 31337, and the chain has id 1337" in refusal(*genesis, "--set", "chain.chain_id=31337")
        assert "no result is checked" in refusal(*genesis, "--set", "market.audit_bps=0")
        needs = edgora(*genesis)["needs"]
        founded = read_genesis(shared)
        assert founded.chain_id == 1337
        assert [need["address"] for need in needs] == [f"0x{a.hex()}" for a in (founded.deployer, *founded.addresses)]
        assert all(int(need["wei"]) > founded.min_stake_gwei * 10**9 for need in needs[1:])

        unpaid = CliRunner().invoke(app, [*map(str, ("deploy", *folders, *rpc, "--json"))])
        assert f" ether to 0x{founded.deployer.hex()}" in json.loads(unpaid.stdout)["error"]["fix"]
        for need in needs[:-1]:
            call(chain.url, "anvil_setBalance", need["address"], hex(int(need["wei"])))
        with pytest.raises(Unavailable, match="members 1, 2, 3 have yet"):
            copy_when_agreed(shared, own)
        for machine in machines[1:]:
            assert edgora("keys", "sign", "--home", machine / "home", "--folder", shared, *rpc)["needs"] == needs[-1:]
        with pytest.raises(Unavailable, match="edgora deploy"):
            copy_when_agreed(shared, own)
        assert edgora("deploy", *folders, *rpc)["chain_id"] == 1337
    copy_when_agreed(shared, own)
    assert start(machines[1], 1)["index"] == 1


@needs_anvil
def test_nothing_is_written_signed_or_sent_for_a_chain_that_does_not_fit(machines: list[Path]) -> None:
    documents, folders = founding(machines)
    with start_anvil(arguments=("--chain-id", "1337", "--hardfork", "paris")) as chain:
        assert "older than Shanghai" in refusal("genesis", *documents, *folders, "--rpc", chain.url)
        make_genesis(machines)
        for verb in (("deploy", *folders), ("keys", "sign", "--home", machines[0] / "home", *folders[:2])):
            assert "has id 1337, and the genesis document names 31337" in refusal(*verb, "--rpc", chain.url)
        assert call(chain.url, "eth_blockNumber") == "0x0"
    assert not any(edgora("keys", "sign", *folders[:2])["agreed"])


def test_an_ask_is_the_operators_own(machines: list[Path], monkeypatch: pytest.MonkeyPatch) -> None:
    make_genesis(machines)
    folder, file, asks = machines[0] / "genesis", machines[0] / "node.toml", []

    async def note_ask(children) -> int:
        _, api = children
        with monkeypatch.context() as patch:
            for name, value in api.environment.items():
                patch.setenv(name, value)
            asks.append(str(read_settings(*map(Path, api.arguments[2:])).advert.ask))
        return 0

    monkeypatch.setattr("edgora.deploy.launch.supervise.run_children", note_ask)
    for verb in (("keys", "sign"), ("node", "run")):
        for machine in machines:
            edgora(*verb, "--home", machine / "home", "--folder", folder)
    run = ("node", "run", "--home", machines[0] / "home", "--folder", folder)
    edgora(*run, "--index", 4)  # one that joins later is left to the node's default
    file.write_text('[advert]\nask = 0.015\n[limits]\nhistory_bytes = "1GiB"')
    edgora(*run, "--settings", file)
    assert tomllib.loads((machines[0] / "home/consensus.toml").read_text())["history_bytes"] == 2**30
    monkeypatch.setenv("EDGORA_ADVERT__ASK", "0.011")
    edgora(*run, "--settings", file)
    assert asks == [*4 * ["0.02"], "None", "0.015", "0.011"]
    for text, said in (("listen_port = 1", "sets listen_port"), ("[advert]\naks = 1", "advert.aks")):
        file.write_text(text)
        assert said in refusal(*run, "--settings", file)
