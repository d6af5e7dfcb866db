"""What a later start makes of an edited scenario or contract."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.adapters.chain.chain_deploy import describe_deployment, write_deployment
from edgora.allocator import papers, registry
from edgora.cli import app
from edgora.contracts import expected_code, released, settlement
from edgora.deploy.scenario import load
from edgora.deploy.setup.edits import with_settings
from edgora.deploy.setup.run_folder import read_genesis
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused

ROOT = Path(__file__).parents[4]
RESET = "docker compose down --volumes"


def start(folder, *settings, status=0):
    """Run compose's first service, and return what it says."""
    options = [f"--folder={folder}", "--scenario=compose", *(f"--set={setting}" for setting in settings)]
    done = CliRunner().invoke(app, ["genesis", "--compose", *options, "--json"])
    assert done.exit_code == status, done.output
    return done.stdout if status else "\n".join(json.loads(done.stdout)["notes"])


@pytest.fixture(scope="module")
def founded(tmp_path_factory):
    folder = tmp_path_factory.mktemp("volumes")
    assert start(folder) == ""
    return folder


@pytest.fixture
def folder(founded, tmp_path):
    return shutil.copytree(founded, tmp_path / "run")


@pytest.mark.parametrize(
    "setting",
    ["policy=random", "policy=default", "work.prefer=baas:exact", "servers.1.ask=0.03", "fleet.ues=24", "seed=3"],
)
def test_an_edit_that_the_ledger_does_not_fix_takes_effect_and_can_be_undone(folder, setting):
    genesis = read_genesis(folder)
    said = start(folder, setting)
    assert setting.partition("=")[0] in said
    assert RESET not in said
    assert (load(folder), read_genesis(folder)) == (load(Path("compose"), [setting]), genesis)
    assert start(folder, setting) == ""
    start(folder)
    assert load(folder) == load(Path("compose"))


@pytest.mark.parametrize(
    "settings",
    [
        ["market.audit_bps=900"],
        ["consensus.timeout_ms=900"],
        ["work.pace_ms=900"],
        [f"servers.{i}.speed=9000" for i in range(4)],
    ],
)
def test_every_start_names_an_edit_of_the_founding_terms_and_the_other_edits_go_on(folder, settings):
    for _ in range(2):
        said = start(folder, "policy=random", *settings)
        assert settings[0].partition("=")[0] in said
        assert RESET in said
        assert load(folder) == load(Path("compose"), ["policy=random"])


@pytest.mark.parametrize("setting", ["market.prefer=exact", "market.floor_bps=5000"])
def test_the_start_names_an_edit_that_the_sole_policy_overrides(folder, setting):
    assert f"{setting.partition('=')[0]} has no effect: `policy` alone decides" in start(folder, setting)
    assert "no effect" not in start(folder, "policy=default", setting)


def test_another_consortium_is_refused_with_the_command_and_nothing_changes(folder):
    assert RESET in start(folder, "name=other", "policy=random", status=2)
    assert load(folder) == load(Path("compose"))
    with pytest.raises(Refused, match="cannot change it for one"):
        load(folder, ["policy=random"])


def test_a_contract_with_other_code_is_named(folder):
    genesis = read_genesis(folder)
    for artifact, is_other in ((settlement(), False), (released("Settlement")[0], True)):
        code = expected_code(genesis.contract_parameters, genesis.chain_id, genesis.deployer, artifact)
        deployed = describe_deployment(genesis.contract_parameters, 31337, genesis.market_address, keccak(code))
        write_deployment(folder / "deployment.json", deployed)
        said = start(folder)
        assert ("contract" in said, RESET in said) == (is_other, is_other)


def test_edited_solidity_is_named_before_it_is_compiled(folder, tmp_path, monkeypatch):
    genesis = read_genesis(folder)
    code = expected_code(genesis.contract_parameters, genesis.chain_id, genesis.deployer)
    deployed = describe_deployment(genesis.contract_parameters, 31337, genesis.market_address, keccak(code))
    write_deployment(folder / "deployment.json", deployed)
    source = shutil.copytree(ROOT / "contracts/src", tmp_path / "src") / "Settlement.sol"
    monkeypatch.setattr("edgora.contracts.sources.ROOT", tmp_path)
    assert start(folder) == ""
    source.write_text(source.read_text() + "// edited\n")
    assert "its sources are edited, and `edgora gas` compiles them" in start(folder)


def test_a_lost_volume_stays_empty_and_stops_nobody(folder):
    shutil.rmtree(folder / "node2")
    (folder / "node2").mkdir()
    assert start(folder) == ""
    assert not any((folder / "node2").iterdir())


def test_without_a_file_only_the_given_settings_are_edits():
    stored = load(None, ["fleet.ues=3", "fleet.tasks=9", "market.batch_ms=700"])
    assert with_settings(stored, []) == stored
    wanted = load(None, ["fleet.ues=8", "fleet.tasks=9", "market.batch_ms=700", "policy=random"])
    assert with_settings(stored, ["fleet.ues=8", "policy=random"]) == wanted


@pytest.mark.skipif(shutil.which("docker") is None, reason="docker is not installed")
@pytest.mark.slow
def test_compose_reads_the_project_for_ten_validators(tmp_path, monkeypatch):
    monkeypatch.chdir(ROOT)
    command = ["compose", "--validators=10", f"--out={tmp_path}"]
    assert [CliRunner().invoke(app, command).exit_code for _ in range(2)] == [0, 2], "it overwrites nothing"
    read = subprocess.run(
        ["docker", "compose", "config", "--format=json"], cwd=tmp_path, capture_output=True, check=True
    )
    services = json.loads(read.stdout)["services"]
    ports = [port["published"] for service in services.values() for port in service.get("ports", ())]
    assert len(ports) == len(set(ports)) == 14
    for node in range(10):
        service = services[f"node{node}"]
        assert [mount["source"] for mount in service["volumes"] if not mount.get("read_only")] == [f"node{node}"]
        assert f"--public-url=http://127.0.0.1:{service['ports'][0]['published']}" in services["genesis"]["command"]
        assert f"http://node{node}:8000" in services["gateway"]["environment"]["EDGORA_NODE"]
    assert len({(server.x_m, server.y_m) for server in load(tmp_path / "scenario.toml").servers}) == 10


@pytest.mark.parametrize(
    ("setting", "meant"),
    [
        ("policy=q-learning", "qlearning"),
        ("policy=dedline", "deadline"),
        ("policy=ddqn", "baas:ddqn"),
        ("work.prefer=bas:ddqn", "baas:ddqn"),
        ("servers.1.policy=baas:pairq", "baas:pair-q"),
        ("fleet.allocation=tcr:dashf, dpe:dauer", "dpe:daur"),
        ("fleet.mining.policy=drlo", "DRLO"),
    ],
)
def test_a_mistyped_policy_is_refused_before_anything_is_stored(folder, tmp_path, setting, meant):
    for volumes in (folder, tmp_path / "new"):
        error = json.loads(start(volumes, setting, status=2))["error"]
        assert (error["field"], error["fix"]) == (setting.partition("=")[0], f"did you mean {meant}?")
    assert load(folder) == load(Path("compose"))
    assert not list(tmp_path.glob("new/**/*.*"))


def test_nobody_votes_for_a_mistyped_policy(folder):
    done = CliRunner().invoke(app, ["consortium", "prefer", "exakt", f"--home={folder}/node0", "--json"])
    assert json.loads(done.stdout)["error"]["fix"] == "did you mean exact?"


@pytest.mark.parametrize("policy", ["mta:exact", "mine:qlearning", "regret:regret", "baas:mine.npz", "baas:job:01ab"])
def test_a_policy_of_ones_own_is_stored(folder, policy):
    start(folder, f"policy={policy}")
    assert load(folder).policy == policy


@pytest.mark.parametrize("name", papers.bundled())
def test_the_check_of_names_knows_every_solver(name):
    assert set(papers.paper(name).solvers) == set(registry.problem(name).solvers)


def test_a_project_for_more_validators_has_the_checkouts_ports(tmp_path, monkeypatch):
    for name in ("deploy", "docker-compose.yml"):
        (tmp_path / name).symlink_to(ROOT / name)
    (tmp_path / ".env").write_text("EDGORA_BOARD_PORT=9000\nEDGORA_NODE2_INDEX=4\nCOMPOSE_PROJECT_NAME=four\n")
    monkeypatch.chdir(tmp_path)
    assert CliRunner().invoke(app, ["compose", "--validators=7"]).exit_code == 0
    assert (tmp_path / "compose-7/.env").read_text() == "EDGORA_BOARD_PORT=9000\n"


def test_the_start_says_what_a_first_policy_or_a_higher_ask_cannot_change(tmp_path):
    start(tmp_path, "policy=default", "market.solve_ms=20")
    said = start(tmp_path, "servers.0.ask=0.1")
    assert "market.solve_ms" in said
    assert f"stake stays {read_genesis(tmp_path).min_stake_gwei:,} gwei" in said
