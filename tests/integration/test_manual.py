"""README, docs/first_task.md and the allocators' pages are executed as they stand; only addresses are the test's."""

import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.client import Client, Journal
from edgora.kernels.images import photo
from support.platforms.embedded import Embedded

ROOT = Path(__file__).parents[2]
FIGURE = r"(?<!\w)[-+]?\d[\d,.e+-]*( ± [\d,.e+-]+)?"
PORT = r"(?<=127\.0\.0\.1:)\d+"


def blocks(page: str, kind: str) -> list[str]:
    return re.findall(rf"^```{kind}\n(.*?)^```$", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)


def assert_shown(page: str, printed: str, varying: str | None = None) -> None:
    """Check that the lines of the page's first `text` block were printed, in their order.

    "…" stands for any text. The widths of columns do not count, nor does what matches the pattern `varying`.
    """

    def fixed(text: str) -> list[str]:
        lines = (re.sub(r"[\s━]+", " ", line).strip() for line in text.splitlines())
        return [re.sub(varying, "#", line) if varying else line for line in lines]

    remaining = iter(fixed(printed))
    for shown in fixed(blocks(page, "text")[0]):
        pattern = ".*".join(map(re.escape, shown.split("…")))
        assert any(re.fullmatch(pattern, line) for line in remaining), f"{page} shows {shown!r}, but got:\n{printed}"


def run(line: str, *more: str) -> str:
    program, *arguments = shlex.split(line, comments=True)
    assert program == "edgora"
    done = CliRunner().invoke(app, [*arguments, *more], catch_exceptions=False)
    assert done.exit_code == 0, f"{line}: {done.output}"
    return done.stdout


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """What a reader has: a photo, and no key."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path / "home"))
    (tmp_path / "photo.png").write_bytes(photo())
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    return tmp_path


def test_a_photo_from_a_program(
    platform: Embedded, folder: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    _, program = blocks("docs/first_task.md", "python")
    monkeypatch.setenv("EDGORA_NODE", platform.urls[0])
    exec(program, {})
    ended, paid = capsys.readouterr().out.splitlines()
    assert ended.startswith("OK ")
    assert paid == "SETTLED"
    assert (folder / "edges.png").read_bytes()[:4] == b"\x89PNG"


def test_the_program_pays_once_if_it_is_killed_after_its_result_has_come(
    platform: Embedded, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, program = blocks("docs/first_task.md", "python")
    monkeypatch.setenv("EDGORA_NODE", platform.urls[0])
    journal = Journal(folder / "home/ue.journal")
    killed = program.replace("result.save(", "import os; os.kill(os.getpid(), 9); result.save(")
    assert subprocess.run([sys.executable, "-c", killed], check=False).returncode == -signal.SIGKILL
    paid = set(journal.tasks())
    without_close = program.replace("with Client() as edge:", "for edge in [Client()]:")
    subprocess.run([sys.executable, "-c", without_close], check=True)
    assert (folder / "edges.png").read_bytes()[:4] == b"\x89PNG"
    assert set(journal.tasks()) == paid
    exec(program, {})  # Python's exit has closed that client
    assert set(journal.tasks()) > paid


@pytest.mark.usefixtures("folder")
def test_a_program_that_is_interrupted_goes_on(
    platform: Embedded, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    program = blocks("docs/tasks.md", "python")[1].replace("http://127.0.0.1:8100", platform.urls[0])
    with monkeypatch.context() as ctrl_c:
        ctrl_c.setattr(Client, "deliver", mock.Mock(side_effect=KeyboardInterrupt))
        with pytest.raises(KeyboardInterrupt):
            exec(program, {})
    exec(program, {})
    assert capsys.readouterr().out == "OK SETTLED\n"
    assert len(Journal(Path("ue.journal")).tasks()) == 1


@pytest.mark.usefixtures("folder")
@pytest.mark.parametrize("problem", ["mta", "tcr", "dpe", "baas", "privacy"])
def test_an_instance_is_drawn_solved_and_scored(problem: str) -> None:
    lines = blocks(f"docs/reference/papers/{problem}.md", "sh")[0].splitlines()
    for line in lines[:3]:
        run(line)


@pytest.mark.usefixtures("folder")
def test_an_experiment_is_run_and_read(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.cli.output.console._width", 200)  # restoring `width` would freeze it
    cpu_s = r"[^│]+(?=│ 10 │$)"
    assert_shown("docs/experiments.md", run(blocks("docs/experiments.md", "sh")[0]), varying=cpu_s)
    for program in blocks("docs/experiments.md", "python"):
        exec(program, {})
    command, means, *lines = capsys.readouterr().out.splitlines()
    assert command.startswith("edgora experiment mta ")
    assert "'objective_mean': [" in means
    assert [line.partition(" objective: ")[0] for line in lines] == [
        f"m={m} solver={solver}" for m in (20, 40) for solver in ("greedy", "greedy-global")
    ]
    assert Path("mta.png").exists()
