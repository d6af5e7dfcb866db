"""The chart's init container: a changed Secret counts, a stale one undoes nothing, and a foreign volume stops the pod."""

import json
import runpy
import shutil
import socket
from pathlib import Path
from unittest import mock

import pytest

from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.deploy.setup.founding import move_member
from edgora.deploy.setup.run_folder import Endpoint, NodeKeys, read_endpoint, write_home
from edgora.node.host.moves import read_moves

PROGRAM = runpy.run_path(str(Path(__file__).parents[3] / "deploy/helm/edgora/prepare_home.py"))
URL = "http://edgora-node0:8000"


@pytest.fixture(scope="module")
def keys() -> NodeKeys:
    return NodeKeys.generate()


@pytest.fixture
def secret(tmp_path: Path, keys: NodeKeys) -> Path:
    write_home(tmp_path / "secret", keys, Endpoint(URL, "https://first.example"))
    return tmp_path / "secret"


@pytest.fixture
def home(secret: Path) -> Path:
    home = secret.with_name("home")
    home.mkdir()
    start(home)
    return home


def start(home: Path, name: str = "edgora-node0") -> None:
    PROGRAM["main"](home.with_name("secret"), home, home.parent, name)


def rotate(folder: Path, key: str) -> None:
    shutil.move(folder / "sealing.pem", folder / "sealing.1.pem")
    (folder / "sealing.pem").write_text(key)


def test_the_later_move_counts_and_no_earlier_url_is_forgotten(secret: Path, home: Path) -> None:
    move_member(home, URL, "https://second.example", "", 1)
    start(home)
    assert read_endpoint(home).public_url == "https://second.example"
    move_member(secret, URL, "https://third.example", "", 2)
    start(home)
    assert read_endpoint(home).public_url == "https://third.example"
    assert read_moves(home).earlier_urls == ((URL, "https://second.example"), (URL, "https://first.example"))


@pytest.mark.parametrize("has_record", [True, False])
def test_a_new_sealing_key_counts_and_a_retired_one_stays_away(secret: Path, home: Path, has_record: bool) -> None:
    def keys_after_start() -> list[str]:
        if not has_record:  # as on a volume of an earlier chart
            (home / "sealing.seen").unlink()
        start(home)
        return [file.read_text() for file in sorted(home.glob("sealing*.pem"))]

    first = (home / "sealing.pem").read_text()
    rotate(secret, "second")
    assert keys_after_start() == [first, "second"]
    rotate(home, "third")
    (home / "sealing.1.pem").unlink()
    assert keys_after_start() == ["third"]


@pytest.mark.parametrize(
    ("file", "text", "says"),
    [
        ("signer.key", "11" * 32, "home-edgora-node0-0 has another signer.key"),
        ("endpoint.json", json.dumps({"network_url": URL, "public_url": URL}), "edgora keys move"),
        ("moves.json", "{", "moves.json is damaged"),
    ],
)
def test_a_secret_that_does_not_fit_changes_nothing(secret: Path, home: Path, file: str, text: str, says: str) -> None:
    before = {path: path.read_bytes() for path in home.iterdir()}
    (secret / file).write_text(text)
    with pytest.raises(SystemExit, match=says):
        start(home)
    assert {path: path.read_bytes() for path in home.iterdir()} == before


def test_blocks_of_another_consortium_stop_the_pod(home: Path) -> None:
    (home / "consensus").mkdir()
    SqliteStore(home / "consensus/blocks.sqlite", b"\x11" * 32).close()
    home.with_name("genesis.json").write_text(json.dumps({"genesis_id": "0x" + "11" * 32}))
    start(home)
    home.with_name("genesis.json").write_text(json.dumps({"genesis_id": "0x" + "22" * 32}))
    with pytest.raises(SystemExit, match="home-edgora-node0-0 is of the consortium 0x1111"):
        start(home)


def test_another_release_name_stops_the_pod_unless_the_url_resolves(home: Path) -> None:
    with mock.patch("socket.getaddrinfo", side_effect=[[], socket.gaierror()]):
        start(home, "prod-node0")
        with pytest.raises(SystemExit, match="its Service is prod-node0"):
            start(home, "prod-node0")
