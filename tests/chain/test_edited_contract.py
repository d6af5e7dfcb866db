"""The edit of docs/gas.md, in a copy of the contracts' folder."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from edgora.adapters.chain.anvil_chain import start_anvil

ROOT = Path(__file__).parents[2]
PUBLIC = "    // ---- public\n"
# Their selectors come after that of `depositFor`, so the contract finds it for the gas that the guide shows.
ADDED = """
    function tipNode(uint16 id) external payable { _earned[id].balance += uint96(msg.value); }
    function tipFounder() external payable { _earned[0].balance += uint96(msg.value); }
"""
pytestmark = pytest.mark.timeout(400)


@pytest.mark.slow
@pytest.mark.needs("a minute to compile and measure an edited contract")
def test_an_edit_is_measured_as_the_guide_shows_and_never_deployed_stale(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "contracts", tmp_path / "contracts", ignore=shutil.ignore_patterns("out", "cache"))
    (tmp_path / "node_modules").symlink_to(ROOT / "node_modules")

    def edgora(*arguments: str, code: int = 0) -> str:
        command = [sys.executable, "-c", "from edgora.cli import main; main()", *arguments]
        environment = os.environ | {"PYTHONPATH": str(tmp_path / "contracts")}
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stderr
        return done.stderr + done.stdout

    guide = (ROOT / "docs/gas.md").read_text()
    [(kept, added, shown)] = re.findall(r"```diff\n (.*?\n)\+(.*?\n)```.*?```text\n(.*?)```", guide, re.DOTALL)
    source = tmp_path / "contracts/src/TaskMarket.sol"
    original = source.read_text()
    source.write_text(original.replace(kept, kept + "oops"))
    assert "src/TaskMarket.sol:" in edgora("gas", code=2)
    source.write_text(original.replace(kept, kept + added).replace(PUBLIC, ADDED + PUBLIC))
    (tmp_path / "calls.toml").write_text(re.search(r"```toml\n(.*?)```", guide, re.DOTALL)[1])
    edgora("genesis")
    with start_anvil() as anvil:
        assert "is stale" in edgora("deploy", "--rpc", anvil.url, code=2)
        printed = edgora("gas", "--rpc", anvil.url, "--calls", "calls.toml")
        assert re.search(r"(?m)^tip +2\d,\d{3} +new  tipNode\(uint16\)$", printed), printed
        assert re.findall(r"tip\w+", re.search(r"(?m)^not measured: .*", printed)[0]) == ["tipFounder"]
        assert set(shown.splitlines()) <= set(printed.splitlines()), printed
        edgora("deploy", "--rpc", anvil.url)
