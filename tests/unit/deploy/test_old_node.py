"""What the README's apt line installs on Debian 12 will do: Node 18, here conda-forge's, and its npm."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from edgora.adapters.chain import local_chain
from edgora.adapters.chain.anvil_chain import find_anvil, install_anvil
from support.runtimes.node import client_node
from unit.client.test_js_client import run_own_tests

ROOT = Path(__file__).parents[3]
pytestmark = [
    pytest.mark.tools("micromamba"),
    pytest.mark.skipif(shutil.which("micromamba") is None, reason="no micromamba"),
    pytest.mark.timeout(600),  # downloads
]


@pytest.fixture(scope="module", autouse=True)
def _node_18(tmp_path_factory):
    prefix = tmp_path_factory.mktemp("node") / "18"
    channel = "--override-channels", "--channel", "conda-forge"
    subprocess.run(["micromamba", "create", "--yes", "--quiet", "--prefix", prefix, *channel, "nodejs=18"], check=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(prefix / "bin"), prepend=os.pathsep)
        assert subprocess.check_output(["node", "--version"]).startswith(b"v18.")
        yield


@pytest.fixture
def clone(tmp_path):
    (tmp_path / "deploy").mkdir()
    for name in ("Makefile", "package.json", "package-lock.json", "deploy/find_python.sh"):
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def test_make_installs_foundrys_programs_and_leaves_the_lock_alone(clone):
    subprocess.run(["make", "node_modules/.ready"], cwd=clone, check=True)
    for name in ("anvil", "cast", "forge"):
        (program,) = clone.glob(f"node_modules/@foundry-rs/{name}-*/bin/{name}")
        subprocess.run([program, "--version"], check=True)
    assert (clone / "package-lock.json").read_bytes() == (ROOT / "package-lock.json").read_bytes()


def test_make_refuses_a_program_with_another_hash_than_the_locks(clone):
    lock = json.loads((clone / "package-lock.json").read_bytes())
    for place, package in lock["packages"].items():
        if "@foundry-rs/anvil-" in place:
            package["integrity"] = lock["packages"]["node_modules/solc"]["integrity"]
    (clone / "package-lock.json").write_text(json.dumps(lock))
    made = subprocess.run(["make", "node_modules/.ready"], cwd=clone, capture_output=True, text=True, check=False)
    assert re.search(r"@foundry-rs/anvil-\S+ is not what package-lock.json pins", made.stderr), made.stderr
    assert not (clone / "node_modules/.ready").exists()


def test_a_platform_fetches_its_chain(tmp_path, monkeypatch):
    monkeypatch.delenv("EDGORA_ANVIL", raising=False)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(
        "edgora.adapters.chain.anvil_chain.package_roots", lambda name: local_chain.package_roots(name)[-1:]
    )
    install_anvil(print)
    subprocess.run([find_anvil(), "--version"], check=True)


def test_the_javascript_clients_own_tests_pass(tmp_path):
    assert run_own_tests(client_node.__wrapped__(), tmp_path)["address"]
