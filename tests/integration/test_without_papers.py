"""The platform without any paper: it starts, allocates greedily, and says what is missing where a paper is asked for."""

import os
import site
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

ROOT = Path(__file__).parents[2]
PAPERS = {"mta", "tcr", "dpe", "baas", "privacy"}


@pytest.fixture(scope="module")
def sources(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The source tree as links, without the papers' folders."""
    made = tmp_path_factory.mktemp("sources")
    allocator = made / "edgora" / "allocator"
    allocator.mkdir(parents=True)
    for room in ("contracts", "services", "clients", "deploy", "lab", "cli"):
        for path in (ROOT / room / "edgora").iterdir():
            if path.name not in {"__pycache__", "__init__.pyi"}:
                (made / "edgora" / path.name).symlink_to(path)
    for path in (ROOT / "allocator" / "edgora" / "allocator").iterdir():
        if path.name not in PAPERS:
            (allocator / path.name).symlink_to(path)
    return made


def edgora(sources: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the command on these sources. -S: an editable installation would add the whole tree to the path."""
    path = os.pathsep.join((str(sources), *site.getsitepackages()))
    return subprocess.run(
        [sys.executable, "-S", "-c", "from edgora.cli import main; main()", *arguments],
        capture_output=True,
        text=True,
        check=False,
        cwd=sources,
        env={**os.environ, "PYTHONPATH": path, "NO_COLOR": "1"},
    )


@pytest.mark.slow
def test_the_platform_allocates_greedily(sources: Path) -> None:
    settings = ["fleet.ues=2", "fleet.tasks=2", "fleet.rate_per_s=10", "plan.cancelled=0", "plan.expired=0"]
    settings += ["market.batch_ms=300"]
    done = edgora(sources, "demo", "--json", *(part for setting in settings for part in ("--set", setting)))
    assert done.returncode == 0, done.stderr[-3000:]
    report = msgspec.json.decode(done.stdout)
    assert (report["good"], report["settled"]) == (True, 2)
    assert {row["winner"] for row in report["rounds"]} == {"greedy"}


def test_a_paper_that_is_asked_for_is_named(sources: Path) -> None:
    refused = edgora(sources, "solve", "mta", "--solver", "greedy", "--instance", "a.json", "--out", "b.json")
    assert refused.returncode == 2
    assert "the code of mta is not installed: there is no module edgora.allocator.mta" in refused.stderr
