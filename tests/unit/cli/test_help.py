"""What `--help` shows in a terminal of 80 columns, for every command."""

import re
from collections.abc import Iterator
from typing import Any

import pytest
from typer.main import get_command
from typer.testing import CliRunner

from edgora.cli import COMMAND_MODULES, app
from edgora.cli.summaries import SUMMARIES

PYTHON_TYPE = r"<[\w|\[\] ]{2,}>|\b(?:list|dict|tuple)\[|\b(?:bool|str|int|Path)\b|\| None|PosixPath"


def screen(*words: str, columns: int = 80) -> str:
    return CliRunner().invoke(app, words, env={"COLUMNS": str(columns)}, prog_name="edgora").stdout


def tree(command: Any, *path: str) -> Iterator[tuple[tuple[str, ...], Any]]:
    yield path, command
    for name, below in getattr(command, "commands", {}).items():
        yield from tree(below, *path, name)


@pytest.mark.parametrize("words", [(), ("--help",), ("-h",)])
def test_the_overview_fits_one_screen_and_names_every_command_once(words: tuple[str, ...]) -> None:
    text = screen(*words)
    assert len(text.splitlines()) < 40, "the prompt needs a line too"
    assert max(map(len, text.splitlines())) <= 80
    _, first, more = text.split("╭")
    described = re.findall(r"^│ (\w+)", first, re.MULTILINE)
    named = re.findall(r"\w+", " ".join(re.findall(r"^│.*?  +(\w.*)", more, re.MULTILINE)))
    assert {"demo", "compose", "gateway", "gas"} <= set(described)
    assert sorted(described + named) == sorted(COMMAND_MODULES)


def test_the_overview_says_what_a_commands_own_help_begins_with() -> None:
    commands = dict(tree(get_command(app)))
    assert {name: " ".join(commands[name,].help.split("\n\n")[0].split()) for name in SUMMARIES} == SUMMARIES


@pytest.mark.slow
def test_no_help_shows_a_python_type_or_leaves_out_a_flag() -> None:
    for path, command in tree(get_command(app)):
        text = screen(*path, "--help")
        assert " ".join(("Usage: edgora", *path)) in text
        assert re.findall(PYTHON_TYPE, text) == [], path
        assert "…" not in text, path
        options = [one for one in command.params if one.param_type_name == "option" and not one.hidden]
        assert {flag for one in options for flag in one.opts} <= set(re.findall(r"-[\w-]+", text)), path


@pytest.mark.slow
def test_on_a_wide_screen_every_paragraph_is_one_line() -> None:
    for path, command in tree(get_command(app)):
        text = screen(*path, "--help", columns=1000)
        helps = [command.help, *(one.help for one in command.params if one.help and not one.hidden)]
        paragraphs = [paragraph for one in helps for paragraph in one.split("\n\n")]
        if path:
            paragraphs += [below.help.split("\n\n")[0] for below in getattr(command, "commands", {}).values()]
        assert [one for one in paragraphs if " ".join(one.split()) not in text] == [], path


def test_a_flag_shows_no_value_and_an_option_a_word_or_its_choices() -> None:
    names = set(re.findall(r"^│ (\S.*?)  ", screen("submit", "--help"), re.MULTILINE))
    assert {"--json", "--yes, -y", "--out PATH", "--arg TEXT", "--fuel-limit N", "--pay voucher|lock"} <= names


def test_a_usage_error_begins_as_the_help_does() -> None:
    assert (
        CliRunner()
        .invoke(app, ["verify"], prog_name="edgora")
        .stderr.startswith("Usage: edgora verify [OPTIONS] PROOF\n")
    )


def test_every_argument_and_option_is_described() -> None:
    commands = tree(get_command(app))
    assert [
        (path, one.name) for path, command in commands for one in command.params if not (one.help or one.hidden)
    ] == []


def test_examples_and_lists_keep_their_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    kept = ["- one", "- two", "1. first", "edgora up", "edgora demo", "    indented"]
    monkeypatch.setattr(dict(tree(get_command(app)))["up",], "help", "\n".join(["Some\nprose:", *kept]))
    lines = [line[1:].rstrip() for line in screen("up", "--help").splitlines()]
    assert lines[2:9] == ["Some prose:", *kept]
