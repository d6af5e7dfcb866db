"""The command line: `edgora COMMAND`. A command's module is imported when the command runs, so each starts fast, and a
device that installs the client alone can use what the client can do.
"""

import importlib
import io
import signal
import sys
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

import typer
from typer.core import TyperGroup

from edgora import __version__

__all__ = ["VERBS", "app", "main"]

VERBS = {
    "submit": "submit",
    "quote": "submit",
    "verify": "tasks",
    "tasks": "tasks",
    "kernel": "kernel",
    "wallet": "wallet",
    "pins": "pins",
    "top": "top",
    "why": "top",
    "demo": "demo",
    "keys": "keys",
    "genesis": "operations",
    "deploy": "operations",
    "allocators": "operations",
    "up": "operations",
    "node": "node",
    "server": "server",
    "consortium": "consortium",
    "fleet": "fleet",
    "doctor": "health",
    "status": "health",
    "ledger": "ledger",
    "board": "board",
    "break": "faults",
    "faults": "faults",
    "chaos": "chaos",
    "draw": "allocate",
    "solve": "allocate",
    "score": "allocate",
    "train": "learning",
    "evaluate": "learning",
    "policies": "learning",
    "experiment": "experiment",
    "jobs": "jobs",
    "sim": "sim",
    "gas": "bench",
    "reproduce": "bench",
    "bench": "bench",
    "version": "version",
}
"""Each verb's module, in the order of `edgora --help`."""


class _Commands(Mapping[str, Any]):
    """The commands of VERBS. Looking one up imports its module."""

    def __getitem__(self, verb: str) -> Any:
        return _commands_of(VERBS[verb])[verb]

    def __iter__(self) -> Iterator[str]:
        return iter(VERBS)

    def __len__(self) -> int:
        return len(VERBS)


@cache
def _commands_of(module: str) -> Mapping[str, Any]:
    group = typer.Typer()
    importlib.import_module(f"edgora.cli.{module}").app_commands(group)
    return typer.main.get_group(group).commands


class _Verbs(TyperGroup):
    def __init__(self, **settings: Any) -> None:
        super().__init__(**{**settings, "commands": _Commands()})


app = typer.Typer(
    name="edgora",
    cls=_Verbs,
    callback=lambda: None,
    help="Have edge servers compute for you, or run such servers. Nobody has to be trusted.",
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


def _terminated(*_: object) -> None:
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # in the background of a script; SIGTERM still ends it
        raise KeyboardInterrupt
    signal.raise_signal(signal.SIGINT)  # with whatever handler an event loop has set


def main() -> None:
    """Entry point. Typed errors exit in their verb; what arrives here is a bug or Ctrl-C.

    SIGTERM is taken as Ctrl-C, so that a verb that started processes stops them; verbs that serve have their own handlers.
    """
    if sys.argv[1:] in (["version"], ["--version"]):  # typer's parser alone takes longer than this answer
        sys.stdout.write(f"{__version__}\n")
        return
    signal.signal(signal.SIGTERM, _terminated)
    for stream in (sys.stdout, sys.stderr):  # a terminal that lacks a letter shows a question mark
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="replace")
    try:
        app()
    except KeyboardInterrupt:
        from edgora.cli.output import progress

        progress.print("edgora: interrupted", style="red")
        sys.exit(1)
