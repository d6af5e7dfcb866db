"""The client in JavaScript against a platform: it is packed by npm, computes, is lied to, and is cut off in between."""

import os
import subprocess
from pathlib import Path

import pytest

from edgora import __version__
from edgora.client.proofs import check_document, read_document
from edgora.kernels.images import Raster
from integration.test_manual import assert_shown, blocks
from support.platforms.embedded import Embedded

ROOT = Path(__file__).parents[2]


def node(*arguments: str, folder: Path, **environment: str) -> str:
    ran = subprocess.run(
        ["node", *arguments], cwd=folder, env={**os.environ, **environment}, capture_output=True, text=True, check=False
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def install_package(here: Path) -> Path:
    """Make `here` a project that has the package installed."""
    subprocess.run(["npm", "pack", "--silent", ROOT / "clients/edgora/js"], cwd=here, check=True, capture_output=True)
    (here / "node_modules").mkdir(exist_ok=True)
    subprocess.run(["tar", "-xzf", here / f"edgora-{__version__}.tgz"], cwd=here / "node_modules", check=True)
    (here / "node_modules/package").rename(here / "node_modules/edgora")
    return here


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install_package(tmp_path_factory.mktemp("project"))


def test_the_page_of_the_manual_computes_and_its_proof_holds(platform: Embedded, folder: Path) -> None:
    program = next(block for block in blocks("docs/javascript.md", "js") if "edgora/node" in block)
    (folder / "first.mjs").write_text(program.replace("http://127.0.0.1:8100", platform.urls[0]))
    assert_shown("docs/javascript.md", node("first.mjs", folder=folder), varying=r"0x[0-9a-f]{64}|\d+(?= wei)")
    output = Raster.from_file((folder / "edges.png").read_bytes()).to_octets()
    checks = check_document(read_document((folder / "proof.json").read_bytes()), platform.genesis.id, output)
    assert {check.name for check in checks} >= {"genesis", "offer", "task", "result", "output"}
    assert all(check.ok for check in checks), checks


def test_money_comes_and_lies_and_crashes_cost_none(platform: Embedded, folder: Path) -> None:
    (folder / "tasks.test.mjs").write_text((ROOT / "tests/integration/js/tasks.test.mjs").read_text())
    node(
        "--test",
        "--test-reporter=spec",
        "tasks.test.mjs",
        folder=folder,
        NODES=" ".join(platform.urls),
        CHAIN=platform.cluster.chain.url,
    )
