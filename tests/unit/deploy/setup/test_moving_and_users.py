"""A member changes its address, and founders, node and administrator are different Unix users."""

import os
import stat
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from edgora.deploy.setup.founding import copy_when_agreed, read_listen_addresses, read_member
from edgora.node.host.moves import read_moves
from edgora.node.host.owners import as_owner_of
from unit.deploy.setup.test_members import edgora, refusal

NODE = 61_000
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root acts as other users")


def test_a_move_keeps_the_links_port_and_the_earlier_urls(tmp_path: Path) -> None:
    edgora("keys", "new", "--home", tmp_path, "--url", "http://a.example:8100", "--links", "a.example:7001")
    move = ("keys", "move", "--home", tmp_path, "--url")
    assert "not a URL" in refusal(*move, "b.example")
    assert "password" in refusal(*move, "http://me:secret@b.example")
    assert "cannot reach" in refusal(*move, "http://127.0.0.1:8100")
    assert edgora(*move, "http://b.example:8100", "--public-url", "https://shop.example")["links"] == "b.example:7001"
    assert edgora(*move, "http://[fd00::1]:8200")["public_url"] == "https://shop.example"
    assert read_member(tmp_path / "member.json").links == read_moves(tmp_path).links == "[fd00::1]:7001"
    assert read_listen_addresses(tmp_path) == (":8200", ":7001")
    assert [url for url, _ in read_moves(tmp_path).earlier_urls] == ["http://b.example:8100", "http://a.example:8100"]


@pytest.fixture
def shared() -> Iterator[Path]:
    """A folder that all can write, under a umask that shares nothing."""
    umask = os.umask(0o077)
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o1777)
        yield Path(folder)
    os.umask(umask)


def home_of(user: int, home: Path) -> Path:
    home.mkdir()
    os.chown(home, user, user)
    return home


@pytest.mark.slow  # CI runs the quick tests without root
@needs_root
def test_founders_sign_what_an_administrator_has_made_and_keep_their_files(shared: Path) -> None:
    homes = [home_of(NODE + i, shared / f"home{i}") for i in range(4)]
    for home in homes:
        edgora("keys", "new", "--home", home, "--url", f"http://{home.name}.example:8100", "--share", f"{home}.json")
    folder = shared / "genesis"
    edgora("genesis", *sorted(shared.glob("*.json")), "--folder", folder, "--homes", shared / "secret")
    edgora("keys", "sign", "--folder", folder)  # imports what the others might not be allowed to read
    for home in homes:
        with as_owner_of(home):
            signed = edgora("keys", "sign", "--home", home, "--folder", folder)["agreed"]
    assert signed == [True] * 4
    with as_owner_of(homes[0]):
        for others in ("genesis/agreed/1.txt", "genesis/genesis.bin", "secret/deployer/deployer.key"):
            with pytest.raises(PermissionError):
                (shared / others).unlink()
    (folder / "deployment.json").touch()
    copy_when_agreed(folder, shared / "copy")
    assert all(path.stat().st_mode & stat.S_IROTH for path in (shared / "copy").rglob("*"))

    edgora("keys", "rotate", "--home", homes[0])
    edgora("keys", "move", "--home", homes[0], "--url", "http://new.example:8100")
    edgora("node", "export", "--home", homes[0], shared / "backup")
    edgora("node", "import", "--home", restored := home_of(NODE, shared / "restored"), shared / "backup")
    assert {path.stat().st_uid for home in (homes[0], restored) for path in home.rglob("*")} == {NODE}
    assert stat.S_IMODE((restored / "sealing.pem").stat().st_mode) == 0o600
