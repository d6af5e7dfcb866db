"""`edgora submit` and `edgora verify`: what needs no platform."""

import io
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from rich.console import Console
from typer.testing import CliRunner

from edgora.cli import app
from edgora.cli.use import timeline
from edgora.cli.use.maps import _result_names
from edgora.cli.use.programs import write_stdout
from edgora.cli.use.verify import _readings
from edgora.client import Tell
from edgora.client.kernels import from_kernel_output
from edgora.client.proofs import Strip
from edgora.kernels import load


@pytest.mark.parametrize("option", ["--out", "--proof"])
@pytest.mark.parametrize("place", [".", "away/file"])
def test_a_file_that_cannot_be_written_is_refused_before_a_task_is_paid(
    option: str, place: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("edgora.cli.use.submit.open_client", lambda *_, **__: pytest.fail("a platform was asked"))
    refused = CliRunner().invoke(app, ["submit", "--kernel", "spin", "--yes", option, place])
    assert refused.exit_code == 2
    assert "folder" in refused.stderr


def test_a_results_name_loses_only_what_names_a_type() -> None:
    files = [Path(name) for name in ("Apache-2.0", "GPL-3", "a.txt", "in/b.tar.gz", "run.17")]
    assert _result_names(files, ".out") == ["Apache-2.0.out", "GPL-3.out", "a.out", "in/b.tar.out", "run.17.out"]


def test_a_terminal_has_one_line_that_updates(monkeypatch: pytest.MonkeyPatch) -> None:
    screen = io.StringIO()
    monkeypatch.setattr(timeline, "progress", Console(file=screen, force_terminal=True, width=80, color_system=None))
    show = timeline.Timeline(None, verbose=False)
    for stage in ("stored", "ordered", "task", "assigned", "running", "raised", "verified"):
        show(Tell(stage, f"{stage} " * (2 if stage == "raised" else 40)))
    timeline.end_progress()
    states = screen.getvalue().split("\r\x1b[2K")
    assert max(len(line) for state in states for line in state.splitlines()) < 80
    assert [line.rpartition("\x1b[2K")[2] for line in screen.getvalue().split("\n")] == [
        "      raised  raised raised",
        "",
    ]


def proof_of(kernel: str, strip: Strip | None = None) -> Any:
    """As much of a proof document as says what its task computed."""
    return SimpleNamespace(offer=SimpleNamespace(module_digest=f"0x{load(kernel).digest.hex()}"), strip=strip)


def test_a_result_is_known_again_in_the_file_that_submit_made_of_it() -> None:
    output = (7).to_bytes(8, "little")
    shown, _ = from_kernel_output("spin", output)
    assert [output] in _readings([proof_of("spin")], shown)
    assert [output] in _readings([proof_of("spin")], output), "and written with --raw"


def test_a_file_that_is_no_picture_fits_no_tile() -> None:
    tile = proof_of("sobel", Strip(rows=1, above=b"", below=b""))
    assert _readings([tile, tile], b"no picture") == [[b"", b""]]


@pytest.mark.parametrize(
    ("line", "field"),
    [
        ("--kernel spin --file p.wat", "file"),
        ("--kernel spin --out-dir results", "out_dir"),
        ("--kernel spin -- a b", "arg"),
        ("--kernel spin -- nowhere", "FILE"),
        ("--kernel spin --max-price 0,02", "max_price"),
        ("--kernel spin --out -", "out"),
        ("--module p.wat nowhere", "FILE"),
        ("--module p.wat --file nowhere", "file"),
        ("--module p.wat --file name=", "file"),
        ("--module p.wat --env NOBODY_HAS_SET_THIS", "env"),
        ("--module p.wat --memory 64KiB", "memory"),
        ("--module p.wat --arg surprise=1", "surprise"),
        ("--module p.wat --out-dir p.wat/results", "out_dir"),
        ("--module p.wat --max-cost 5", "max_cost"),
        ("--module p.wat --env -- --max-cost 5", "env"),
    ],
)
def test_a_wrong_option_is_refused_before_a_platform_is_asked(
    line: str, field: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("edgora.cli.use.submit.open_client", lambda *_, **__: pytest.fail("a platform was asked"))
    Path("p.wat").write_text('(module (memory (export "memory") 2) (func (export "_start")))')
    refused = CliRunner().invoke(app, ["submit", "--json", *line.split()])
    assert (refused.exit_code, msgspec.json.decode(refused.stdout)["error"]["field"]) == (2, field)


def test_a_programs_output_cannot_command_a_terminal(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert write_stdout(b"one\r\n\x1b[2Jtwo")
    assert not write_stdout(b"\x89PNG")
    assert capsys.readouterr().out == "one\n\ufffd[2Jtwo\n"
