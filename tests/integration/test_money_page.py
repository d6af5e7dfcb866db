"""docs/money.md is executed as it stands: what users and operators take out is in an ordinary wallet.

On anvil. `make test-full` repeats it under Amsterdam's rules on Hardhat's node, where test_amsterdam.py always runs.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from importlib import import_module
from pathlib import Path
from unittest import mock

import pytest

from chain.hardhat import HARDHAT, hardhat_node
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.client import Wallet
from edgora.client.keys.keystore import export_wallet
from edgora.crypto.sign import SigningKey
from edgora.deploy.setup.run_folder import NodeKeys, write_genesis, write_home
from edgora.kernels.images import photo
from integration.test_manual import assert_shown
from support.platforms import web
from support.platforms.embedded import Embedded, sealing_key

PAGE = Path(__file__).parents[2] / "docs/money.md"
OWNER = SigningKey.derived("an operator's own wallet")
ON_HARDHAT = [
    pytest.mark.skipif(not HARDHAT.exists(), reason="no Hardhat"),
    pytest.mark.needs("a minute to repeat the page on a second chain"),
]


@pytest.fixture(params=["anvil", pytest.param("hardhat", marks=ON_HARDHAT)])
def platform(request: pytest.FixtureRequest) -> Iterator[Embedded]:
    if request.param == "anvil":
        with Embedded() as running:
            yield running
        return
    with hardhat_node() as url:
        call = {"jsonrpc": "2.0", "id": 1, "method": "evm_setIntervalMining", "params": [2_000]}
        web.post(str(url), json=call).raise_for_status()  # as anvil's, its time passes while nobody sends
        with Embedded("chain.kind=rpc", f"chain.rpc_url={url}") as running:
            yield running


@pytest.fixture
def folder(platform: Embedded, tmp_path: Path) -> Path:
    """What the page's readers have: a photo, a running node, and a new one whose owner's key is elsewhere."""
    setup, new = platform.cluster.setup, NodeKeys.generate()
    (tmp_path / "photo.png").write_bytes(photo())
    write_home(tmp_path / "run/node0", setup.nodes[0], setup.endpoints[0])
    write_home(tmp_path / "home", new, setup.endpoints[0])
    write_genesis(tmp_path / "genesis", setup.scenario, setup.genesis)
    keyfile = import_module("eth_keyfile.keyfile")
    weak = partial(keyfile.create_keyfile_json, iterations=1_024)  # the page's own export makes a strong one
    with mock.patch.object(keyfile, "create_keyfile_json", weak):
        export_wallet(Wallet(OWNER, sealing_key()), tmp_path / "owner.json", "correct horse")
    for address in (new.signing.address, OWNER.address):
        platform.give_ether(address)
    (tmp_path / "password").write_text("correct horse\n")
    (tmp_path / "password").chmod(0o600)
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / "edgora").symlink_to(Path(sys.executable).with_name("edgora"))
    cast = shutil.which("cast") or next(
        root / found for root in Path(str(find_anvil())).parents for found in root.glob("cast-*/bin/cast")
    )
    (programs / "cast").symlink_to(cast)
    return tmp_path


@pytest.mark.timeout(300)  # each of its commands is a process
def test_every_command_of_the_page_works(platform: Embedded, folder: Path) -> None:
    script = "\n".join(re.findall(r"^```sh\n(.*?)^```$", PAGE.read_text(), re.DOTALL | re.MULTILINE))
    url = platform.cluster.chain.url or ""
    environment = {
        "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
        "HOME": str(folder),
        "EDGORA_NODE": " ".join(platform.urls),
        "EDGORA_PASSWORD_FILE": str(folder / "password"),
    }
    (folder / "page.sh").write_text(script.replace("http://127.0.0.1:8545", url))
    done = subprocess.run(
        ["bash", "-c", "yes | bash -eux page.sh"],  # each command asks before it sends
        cwd=folder,
        env=environment,
        text=True,
        capture_output=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert_shown("docs/money.md", done.stdout, varying=r"0\.(9(?= )|899\d+)|(?<=\.\d\d)\d+")  # fees differ by chain
    shown = [float(line) for line in done.stdout.splitlines() if re.fullmatch(r"\d+\.\d+", line)]
    user, owner = shown
    assert 0.99 < user < 1, "all but what the task and the gas cost"
    assert owner > 1, "with what the server has earned"
