"""Scenarios are strict, run folders are drawn once, backups are whole or refused."""

import hashlib
import io
import json
import os
import random
import shutil
import socket
import tarfile
import tomllib
from contextlib import closing
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.adapters.disk.journal_db import JournalDb
from edgora.adapters.disk.vote_marks import VoteMarks
from edgora.adapters.disk.wal_files import DataDirectory
from edgora.cli import app
from edgora.deploy.launch.processes import ensure_local_setup
from edgora.deploy.launch.supervise import LaunchConfig, node_children
from edgora.deploy.scenario import load, parse
from edgora.deploy.setup.run_folder import (
    Endpoint,
    describe_differences,
    ensure_setup,
    read_deployer_key,
    read_setup,
    write_secret,
)
from edgora.node.host.backup import export_node, import_node
from edgora.wire.errors import Refused


@pytest.mark.parametrize(
    ("setting", "field"),
    [
        ("fleet.ues=0", "fleet.ues"),
        ("fleet.uess=3", "fleet"),
        ("market.batch=3", "market.batch"),
        ("market.batch_ms=soon", "market.batch_ms"),
        ("consortium.nodes=3", "consortium.nodes"),
        ("consensus.window=x", "consensus.window"),
        ("consensus.window=17", "consensus.window"),
        ("consensus.checkpoint_every=0", "consensus.checkpoint_every"),
        ("market.keep_ms=18446744073709551616", "market.keep_ms"),
        ("consortium.id=18446744073709551616", "consortium.id"),
        ("chain.chain_id=18446744073709551616", "chain.chain_id"),
        ("chain.unbond_delay_s=4294967296", "chain.unbond_delay_s"),
        ("servers.0.ask=30", "the scenario has no [[servers]] tables"),
        ("seed=-1", "seed"),
        ("nonsense", "nonsense"),
    ],
)
def test_a_bad_value_is_refused_by_its_path(setting: str, field: str) -> None:
    with pytest.raises(Refused) as refused:
        load(None, [setting])
    assert field in f"{refused.value.field} {refused.value.detail}"


def test_servers_must_be_as_many_as_nodes() -> None:
    with pytest.raises(Refused, match=r"3 servers for consortium\.nodes = 4"):
        parse({"servers": [{}, {}, {}]})


def test_every_shipped_scenario_loads_by_file_and_by_name(request) -> None:
    files = sorted((request.config.rootpath / "deploy" / "scenarios").glob("*.toml"))
    assert files
    for file in files:
        assert load(file) == load(Path(file.stem))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_a_scenario_is_read_as_editors_save_it(tmp_path, encoding) -> None:
    file = tmp_path / "city.toml"
    file.write_bytes("# Zoë's city\r\nName = 'zoë'\r\n[Consortium]\r\nNodes = 5\r\n".encode(encoding))
    scenario = load(file)
    assert (scenario.name, scenario.consortium.nodes) == ("zoë", 5)


@pytest.fixture(scope="module")
def laid_out(tmp_path_factory):
    folder = tmp_path_factory.mktemp("run")
    scenario = load(None)
    endpoints = [Endpoint(f"http://node{i}:8000", f"http://127.0.0.1:81{i}0") for i in range(4)]
    return folder, scenario, endpoints, ensure_setup(scenario, endpoints, folder, 1_700_000_000_000)


def test_laying_out_again_changes_nothing(laid_out) -> None:
    folder, scenario, endpoints, setup = laid_out
    again = ensure_setup(scenario, endpoints, folder, 1_800_000_000_000)
    assert again.genesis == setup.genesis
    assert read_setup(folder).genesis.id == setup.genesis.id


def test_a_folder_keeps_its_scenario_though_a_later_release_ships_other_values(laid_out) -> None:
    folder, scenario, endpoints, setup = laid_out
    later = load(None, ["market.audit_max_ms=77000", "fleet.tasks=5"])
    again = ensure_setup(later, endpoints, folder, 0)
    assert (again.scenario, again.genesis) == (scenario, setup.genesis)
    assert describe_differences(again, scenario) == ""
    assert set(describe_differences(again, later).split(", ")) == {"fleet.tasks = 24", "no market.audit_max_ms"}


def test_a_folder_of_another_scenario_is_refused(laid_out) -> None:
    folder, _, endpoints, _ = laid_out
    with pytest.raises(Refused, match="another scenario"):
        ensure_setup(load(None, ["name=other"]), endpoints, folder, 0)


def test_nodes_at_other_urls_are_refused_with_those_that_the_folder_has(laid_out) -> None:
    folder, scenario, endpoints, _ = laid_out
    moved = [*endpoints[:3], Endpoint("http://node3:8000", "http://127.0.0.1:9000")]
    with pytest.raises(Refused, match=r"other URLs: .*http://127\.0\.0\.1:8130") as refused:
        ensure_setup(scenario, moved, folder, 0)
    assert "laid out with" in refused.value.fix


@pytest.mark.parametrize("kept", ["deployer/deployer.key", "node2/signer.key"])
def test_homes_of_another_consortium_keep_their_keys(tmp_path, kept) -> None:
    key = tmp_path / "homes" / kept
    write_secret(key, b"it holds money")
    endpoints = [Endpoint(f"http://node{i}:8000", f"http://127.0.0.1:81{i}0") for i in range(4)]
    with pytest.raises(Refused) as refused:
        ensure_setup(load(None), endpoints, tmp_path / "run", 0, tmp_path / "homes")
    assert refused.value.field == "homes"
    assert key.read_bytes() == b"it holds money"
    assert not (tmp_path / "run").exists()


def test_secrets_are_private_and_no_two_nodes_share_any(laid_out) -> None:
    folder, *_ = laid_out
    seen: set[bytes] = set()
    for i in range(4):
        for name in ("signer.key", "sealing.pem", "link.key"):
            path = folder / f"node{i}" / name
            assert path.stat().st_mode & 0o777 == 0o600
            assert path.read_bytes() not in seen
            seen.add(path.read_bytes())


@pytest.fixture
def home(laid_out, tmp_path):
    source = laid_out[0] / "node0"
    home = tmp_path / "node0"
    home.mkdir()
    for file in source.iterdir():
        (home / file.name).write_bytes(file.read_bytes())
    (home / "consensus" / "wal").mkdir(parents=True)
    (home / "consensus" / "wal" / "0001").write_bytes(bytes(range(256)) * 40)
    return home


def test_a_backup_restores_every_octet(home, tmp_path) -> None:
    archive = tmp_path / "backup.tar.gz"
    count = export_node(home, archive)
    assert archive.stat().st_mode & 0o777 == 0o600
    assert import_node(archive, tmp_path / "restored") == count
    for file in ("signer.key", "sealing.pem", "link.key", "consensus/wal/0001"):
        assert (tmp_path / "restored" / file).read_bytes() == (home / file).read_bytes()


def test_a_backup_may_lie_in_the_home_itself(home, tmp_path) -> None:
    (home / "consensus" / "blocks.sqlite").write_bytes(random.Random(1).randbytes(2**20))
    count = export_node(home, home / "node0.tar.gz")
    assert import_node(home / "node0.tar.gz", tmp_path / "restored") == count
    assert not (tmp_path / "restored" / "node0.tar.gz").exists()


def test_a_backup_has_what_lies_on_another_disk(home, tmp_path) -> None:
    (home / "consensus").rename(tmp_path / "disk")
    (home / "consensus").symlink_to(tmp_path / "disk")
    (home / "signer.key").rename(tmp_path / "secret")
    (home / "signer.key").symlink_to(tmp_path / "secret")
    export_node(home, tmp_path / "backup.tar.gz")
    import_node(tmp_path / "backup.tar.gz", tmp_path / "restored")
    for file in ("signer.key", "consensus/wal/0001"):
        assert (tmp_path / "restored" / file).read_bytes() == (home / file).read_bytes()


def test_an_export_that_fails_leaves_no_archive(home, tmp_path, monkeypatch) -> None:
    def full(*_: object, **__: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(tarfile.TarFile, "add", full)
    with pytest.raises(Refused, match="No space left"):
        export_node(home, tmp_path / "backup.tar.gz")
    assert not (tmp_path / "backup.tar.gz").exists()


def manifest_of(archive: Path) -> dict[str, object]:
    with tarfile.open(archive) as tar:
        return json.load(tar.extractfile("edgora-backup.json"))


def test_the_archive_of_a_running_node_says_so(home, tmp_path) -> None:
    (home / "signer.key").chmod(0o600)
    (home / "api" / "inputs").mkdir(parents=True)
    for name in ("aa", "bb.new"):
        (home / "api" / "inputs" / name).write_bytes(b"bulk")
    (home / "exporting" / "home").mkdir(parents=True)
    (home / "exporting" / "home" / "left by a killed export").touch()
    with closing(DataDirectory(home / "consensus")), closing(JournalDb(home / "api" / "journal.sqlite")) as journal:
        journal.put("key", b"only in SQLite's WAL")
        export_node(home, home / "running.tar.gz")
    assert not (home / "exporting" / "home").exists()
    assert manifest_of(home / "running.tar.gz")["running"] is True
    restored = tmp_path / "restored"
    with pytest.raises(Refused, match="went on voting"):
        import_node(home / "running.tar.gz", restored, votes=True)
    import_node(home / "running.tar.gz", restored)
    assert {path.name for path in (restored / "api").rglob("*")} == {"inputs", "aa", "journal.sqlite"}
    assert not list(restored.rglob("left*"))
    assert (restored / "signer.key").stat().st_mode & 0o777 == 0o600
    with closing(JournalDb(restored / "api" / "journal.sqlite")) as journal:
        assert journal.get("key") == b"only in SQLite's WAL"
    export_node(home, tmp_path / "stopped.tar.gz")
    assert not manifest_of(tmp_path / "stopped.tar.gz").get("running")


def test_a_backup_never_fills_the_disk_of_a_running_node(home, tmp_path, monkeypatch) -> None:
    nearly_full = shutil.disk_usage(home)._replace(free=2**20)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: nearly_full)
    with closing(DataDirectory(home / "consensus")), pytest.raises(Refused, match="1 MiB are free"):
        export_node(home, tmp_path / "backup.tar.gz")
    assert not (tmp_path / "backup.tar.gz").exists()


def test_an_import_goes_into_an_empty_home_only(home, tmp_path) -> None:
    archive = tmp_path / "backup.tar.gz"
    export_node(home, archive)
    for taken in (home, home / "signer.key"):
        with pytest.raises(Refused, match="not an empty folder"):
            import_node(archive, taken)
    (tmp_path / "volume/lost+found").mkdir(parents=True)
    assert import_node(archive, tmp_path / "volume")


def test_a_damaged_backup_is_refused(home, tmp_path) -> None:
    archive = tmp_path / "backup.tar.gz"
    export_node(home, archive)
    broken = tmp_path / "broken.tar.gz"
    with tarfile.open(archive) as old, tarfile.open(broken, "w:gz") as new:
        for member in old:
            data = old.extractfile(member)
            assert data is not None
            content = data.read()
            if member.name.endswith("0001"):
                content = b"\xff" + content[1:]
            new.addfile(member, io.BytesIO(content))
    with pytest.raises(Refused, match="damaged"):
        import_node(broken, tmp_path / "restored", votes=True)
    assert list((tmp_path / "restored").iterdir()) == []
    archive.write_bytes(archive.read_bytes()[:200])
    with pytest.raises(Refused, match="cannot be read"):
        import_node(archive, tmp_path / "other")


def test_an_archive_writes_nothing_outside_the_home(tmp_path) -> None:
    archive, content = io.BytesIO(), b"x"
    listing = json.dumps({"version": 1, "files": {"../outside": hashlib.sha256(content).hexdigest()}}).encode()
    with tarfile.open(fileobj=archive, mode="w:gz") as tar:
        for name, data in (("edgora-backup.json", listing), ("../outside", content)):
            member = tarfile.TarInfo(name)
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))
    archive.seek(0)
    with pytest.raises(Refused, match="outside"):
        import_node(archive, tmp_path / "home")
    assert not (tmp_path / "outside").exists()


def told(home, folder) -> dict[str, object]:
    """What the consensus process of this home would be started with."""
    node_children(
        LaunchConfig(
            home=home,
            genesis=folder,
            index=0,
            links=["127.0.0.1:1"] * 4,
            link_bind="127.0.0.1:1",
            listen="127.0.0.1:8100",
            chain_rpc="http://127.0.0.1:8545",
        )
    )
    return tomllib.loads((home / "consensus.toml").read_text())


def test_a_restored_node_observes_unless_the_backup_is_vouched_for(home, laid_out, tmp_path) -> None:
    (home / "api").mkdir()
    (home / "api" / "journal.sqlite").write_bytes(b"journal")

    def why_observing(folder):
        config = told(folder, laid_out[0])
        return VoteMarks(folder / config["home"], folder / config["data_dir"], bytes(32)).why_observing()

    assert not why_observing(home)
    archive = io.BytesIO()
    export_node(home, archive)
    observer, voter = tmp_path / "observer", tmp_path / "voter"
    for votes, restored in ((False, observer), (True, voter)):
        archive.seek(0)
        import_node(archive, restored, votes=votes)
        assert why_observing(restored) == ("" if votes else "it was restored from a backup")


def test_what_only_observed_never_comes_back_as_a_voter(home, tmp_path) -> None:
    archive = io.BytesIO()
    export_node(home, archive)
    archive.seek(0)
    import_node(archive, tmp_path / "observer")
    again = io.BytesIO()
    export_node(tmp_path / "observer", again)
    again.seek(0)
    with pytest.raises(Refused, match="only observed"):
        import_node(again, tmp_path / "voter", votes=True)
    assert list((tmp_path / "voter").iterdir()) == []


def test_a_key_that_genesis_does_not_name_deploys_nothing(laid_out, tmp_path) -> None:
    folder, *_, setup = laid_out
    assert read_deployer_key(folder, setup.genesis).address == setup.genesis.deployer
    (tmp_path / "deployer").mkdir()
    shutil.copy(folder / "node0" / "signer.key", tmp_path / "deployer" / "deployer.key")
    with pytest.raises(Refused, match="genesis names"):
        read_deployer_key(tmp_path, setup.genesis)


def test_free_ports_are_chosen_once(tmp_path) -> None:
    scenario = load(None, ["ports.api=0"])
    first = ensure_local_setup(scenario, tmp_path)
    assert len({e.public_url for e in first.endpoints}) == 4
    assert ensure_local_setup(scenario, tmp_path).endpoints == first.endpoints


def test_genesis_takes_a_pattern_or_a_url_for_each_node(tmp_path) -> None:
    def genesis(folder, *urls: str):
        options = [word for url in urls for word in ("--public-url", url)]
        arguments = ["genesis", "--folder", str(folder), "--network-url", "http://n{i}:8000", *options, "--json"]
        return CliRunner().invoke(app, arguments)

    own = [f"http://127.0.0.1:9{i}00" for i in range(4)]
    assert genesis(tmp_path / "own", *own).exit_code == 0
    endpoints = [json.loads((tmp_path / "own" / f"node{i}" / "endpoint.json").read_bytes()) for i in range(4)]
    assert [e["public_url"] for e in endpoints] == own
    assert [e["network_url"] for e in endpoints] == [f"http://n{i}:8000" for i in range(4)]
    for bad in (own[:2], ["http://x:{what}"]):
        refused = genesis(tmp_path / "bad", *bad)
        assert refused.exit_code == 2
        assert json.loads(refused.stdout)["error"]["field"] == "public-url"
    assert not (tmp_path / "bad").exists()


def test_a_taken_port_is_refused_before_anything_is_laid_out(tmp_path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        with pytest.raises(Refused, match=rf"127\.0\.0\.1:{port} is taken by process {os.getpid()}") as refused:
            ensure_local_setup(load(None, [f"ports.api={port}"]), tmp_path)
    assert refused.value.field == "ports.api"
    assert not list(tmp_path.iterdir())
