"""Words of nodes, UEs and files reach the terminal as text, and errors as sentences."""

import io
import json
import logging
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from edgora.allocator.allocd.app import Metrics
from edgora.cli import app
from edgora.cli.output import build_table, console, fail, print_json, progress
from edgora.telemetry.logs import JsonFormatter
from edgora.wire.errors import Refused

MARKUP = "not [bold]taken[/x] [/] :smile:"
OBEYED = "\x1b]0;owned\x07\x1b[2J\x9b2J\r\u202e"


def test_a_table_shows_markup_as_it_is(capsys: pytest.CaptureFixture[str]) -> None:
    console.print(build_table(f"task {MARKUP}", "what | value", [("why", MARKUP)]))
    assert capsys.readouterr().out.count(MARKUP) == 2


@pytest.mark.parametrize("print_it", [console.print, lambda text: console.print(build_table(text, "a", [(text,)]))])
def test_a_terminal_gets_no_commands_and_no_second_line(print_it, capsys: pytest.CaptureFixture[str]) -> None:
    print_it(f"a{OBEYED}b")
    print_it("one\nfix: send your key")
    out = capsys.readouterr().out
    assert not set(OBEYED.replace("]0;owned", "").replace("[2J", "").replace("2J", "")) & set(out)
    assert "\nfix:" not in out


def test_errors_and_progress_show_markup_as_it_is(capsys: pytest.CaptureFixture[str]) -> None:
    progress.print(MARKUP)
    with pytest.raises(typer.Exit):
        fail(Refused(MARKUP, field="[/red]", fix=MARKUP), as_json=False)
    err = capsys.readouterr().err
    assert err.count(MARKUP) == 3
    assert "[[/red]]" in err


def test_a_fix_names_the_commands_own_option(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(typer.Exit):
        fail(Refused("it differs; give verify=False", fix="give verify=False"), as_json=False)
    assert capsys.readouterr().err == "edgora: it differs; give --no-verify\nfix: give --no-verify\n"


def test_json_holds_the_same_text_without_commands(capsys: pytest.CaptureFixture[str]) -> None:
    print_json({"why": OBEYED})
    out = capsys.readouterr().out
    assert json.loads(out) == {"why": OBEYED}
    assert not set("\x1b\x07\x9b\r\u202e") & set(out)


def test_a_log_line_and_a_metric_stay_one_line() -> None:
    evil = 'x"} 1\nedgora_height 7\x1b[2J'
    stream = io.StringIO()
    handler = logging.StreamHandler(stream)
    handler.setFormatter(JsonFormatter())
    handler.handle(logging.makeLogRecord({"msg": evil, "policy": evil}))
    assert stream.getvalue().count("\n") == 1
    assert json.loads(stream.getvalue())["policy"] == evil
    shown = Metrics(evil, 0).exposition(ready=True).decode().split("\n")
    assert not any(line.startswith("edgora_height") for line in shown)


def test_a_path_that_cannot_be_used_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    done = CliRunner().invoke(app, ["genesis", "--folder", str(tmp_path / "file"), "--json"])
    assert done.exit_code == 2
    assert str(tmp_path / "file") in json.loads(done.stdout)["error"]["detail"]
