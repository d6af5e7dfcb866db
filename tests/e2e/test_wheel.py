"""A stranger's first steps: the wheel in an empty environment outside the checkout, without our pins.

Packages come from the index that pip and uv are set to.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import msgspec
import pytest

from e2e.bytecode import lend_bytecode
from edgora.adapters.chain.anvil_chain import find_anvil
from support.runtimes.python_runtime import INSTALL_S

pytestmark = pytest.mark.timeout(400 + INSTALL_S)  # it downloads and installs

ROOT = Path(__file__).parents[2]
DEMO = (
    "chain.kind=evm",
    "fleet.ues=2",
    "fleet.tasks=2",
    "fleet.rate_per_s=10",
    "fleet.mining.slots=2",
    "fleet.mining.slot_ms=100",
    "market.batch_ms=300",
    "fleet.patience_ms=900000",
    "market.file_ms=600000",
    "market.draw_ms=60000",
    "market.audit_bps=0",
    "plan.cancelled=0",
    "plan.expired=0",
)


def test_a_wheel_installs_what_it_needs_and_settles_tasks(tmp_path: Path) -> None:
    path = os.pathsep.join((str(tmp_path / "env/bin"), str(Path(sys.executable).parent), os.environ["PATH"]))
    given = {name: value for name, value in os.environ.items() if name not in {"PYTHONPATH", "VIRTUAL_ENV"}}

    def run(*command: str | Path, status: int = 0) -> str:
        environment = {**given, "PATH": path, "NO_COLOR": "1", "EDGORA_HOME": str(tmp_path / "home")}
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == status, f"{done.stdout[-2000:]}\n{done.stderr[-4000:]}"
        return done.stdout or done.stderr

    run("uv", "build", "--out-dir", "dist", ROOT)  # the wheel from the sdist: what that lacks, a stranger lacks
    [wheel] = (tmp_path / "dist").glob("*.whl")
    run("uv", "venv", "--python", sys.executable, "env")
    run("uv", "pip", "install", "--python", "env", wheel, "pytest")
    lend_bytecode(tmp_path / "env")
    edgora = tmp_path / "env/bin/edgora"
    assert run(edgora, "--version") == run(edgora, "version")

    refused = msgspec.json.decode(run(edgora, "demo", "--json", status=2))
    assert "needs more than the client" in refused["error"]["detail"]
    shutil.copytree(ROOT / "examples/testing", tmp_path / "mine", ignore=shutil.ignore_patterns("__pycache__"))
    assert "'edgora[lab]'" in run(tmp_path / "env/bin/pytest", "mine", "-x", status=1)
    run(*shlex.split(refused["error"]["fix"]))
    lend_bytecode(tmp_path / "env")
    settings = [part for key in DEMO for part in ("--set", key)]
    report = msgspec.json.decode(run(edgora, "demo", "--scenario", "faults", "--json", *settings))
    assert (report["problems"], report["settled"], report["chain"]) == ([], 2, "evm")

    page = re.findall(r"```python\n(.*?)```", (ROOT / "docs/testing.md").read_text(), re.DOTALL)
    (tmp_path / "mine/test_page.py").write_text("\n".join(page))
    # Another version would take a minute to compile this machine's runtime again.
    run("uv", "pip", "install", "--python", "env", f"wasmtime=={version('wasmtime')}")
    given["EDGORA_RUNTIMES"] = "python"
    if anvil := find_anvil():  # spares a download
        given["EDGORA_ANVIL"] = str(anvil)
    assert "4 passed" in run(tmp_path / "env/bin/pytest", "mine")
    assert not (tmp_path / "home/ue.key").exists()
    assert not list(tmp_path.glob("env/lib/*/site-packages/edgora/**/*-pytest-*.pyc")), (
        "pytest has compiled Edgora anew"
    )
