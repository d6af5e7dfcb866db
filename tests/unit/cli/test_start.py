"""What a command imports, and that none is forgotten."""

import importlib
import pkgutil
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest
import typer
from typer import main
from typer.core import TyperGroup

from edgora import __version__, cli

START = {"edgora", "edgora.cli", "edgora.foundation", "edgora.foundation.lazy_exports"}
MESSAGES = START | {"edgora.wire", "edgora.reading"}
CLIENT = MESSAGES | {f"edgora.{name}" for name in ("client", "kernels", "crypto", "outbound", "ports", "telemetry")}

LIST = """
import atexit, sys
before = set(sys.modules)
atexit.register(lambda: print(*sorted(set(sys.modules) - before)))
from edgora.cli import main
main()
"""


def imported(*arguments: str) -> tuple[list[str], set[str]]:
    """What a command printed, and the modules that it loaded."""
    done = subprocess.run([sys.executable, "-c", LIST, *arguments], capture_output=True, text=True, check=True)
    *said, modules = done.stdout.splitlines()
    return said, set(modules.split())


@pytest.mark.parametrize("argument", ["version", "--version"])
def test_the_version_needs_typer_alone(argument: str) -> None:
    said, modules = imported(argument)
    assert said == [__version__]
    assert {name for name in modules if name.startswith("edgora")} <= START
    others = {name.partition(".")[0] for name in modules} - sys.stdlib_module_names
    assert others <= {"edgora", "typer", "click", "annotated_doc", "shellingham", "typing_extensions"}


def test_the_overview_imports_no_command() -> None:
    _, modules = imported("--help")
    assert not modules & {f"edgora.cli.{module}" for module in ("output", *cli.COMMAND_MODULES.values())}


@pytest.mark.slow
@pytest.mark.parametrize(("verb", "rooms"), [("status", MESSAGES), ("submit", CLIENT), ("tasks", CLIENT)])
def test_a_clients_verb_imports_no_server(verb: str, rooms: set[str]) -> None:
    _, modules = imported(verb, "--help")
    assert {".".join(name.split(".")[:2]) for name in modules if name.startswith("edgora")} <= rooms


@pytest.mark.slow
def test_verify_imports_nothing_of_the_network() -> None:
    _, modules = imported("verify", "--help")
    assert "edgora.client.proofs" in modules
    assert not modules & {"httpx2", "websockets", "edgora.client.sync"}


def test_every_verb_is_listed_with_its_module() -> None:
    found = {}
    for module in pkgutil.walk_packages(cli.__path__, "edgora.cli."):
        register = getattr(importlib.import_module(module.name), "app_commands", None)
        if register is not None:
            room = typer.Typer()
            register(room)
            found |= dict.fromkeys(main.get_group(room).commands, module.name.removeprefix("edgora.cli."))
    assert found == cli.COMMAND_MODULES


def leaves(name: str, command: Any) -> Iterator[tuple[str, Any]]:
    if not isinstance(command, TyperGroup):
        yield name, command
        return
    for verb, below in command.commands.items():
        yield from leaves(f"{name} {verb}", below)


def test_every_verb_speaks_json() -> None:
    options = {
        name: {o for p in verb.params for o in p.opts} for name, verb in leaves("edgora", main.get_command(cli.app))
    }
    assert len(options) > len(cli.COMMAND_MODULES)
    assert [name for name, known in options.items() if "--json" not in known] == []
