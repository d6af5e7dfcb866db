"""The command line: `edgora COMMAND`.

A command's module is imported only when that command runs. This keeps startup fast, and lets the client commands work
on a device that has only the client installed. For the same reason, a command imports server code and solvers inside
its function.

This is the top layer: it may import every other package, and none imports it. Commands parse options, call those
packages and print the result. A new command goes into the module of its topic, into that module's `app_commands`, and
into COMMAND_MODULES below. Its docstring is its --help text, which `help_screens.py` lays out.
"""

import importlib
import io
import os
import re
import signal
import sys
from collections.abc import Iterator, Mapping
from functools import cache
from itertools import chain
from typing import Any

import typer
from typer.core import TyperGroup

from edgora import __version__

__all__ = ["COMMAND_MODULES", "app", "main"]

COMMAND_MODULES = {
    "submit": "use.submit",
    "quote": "use.submit",
    "map": "use.maps",
    "gateway": "use.gateway",
    "classify": "use.inference",
    "detect": "use.inference",
    "embed": "use.inference",
    "chat": "use.generation",
    "transcribe": "use.generation",
    "model": "operate.own_models",  # which adds the operators' verbs to those of use.models
    "verify": "use.verify",
    "tasks": "use.tasks",
    "kernel": "use.kernel",
    "wallet": "use.wallet",
    "pins": "use.pins",
    "top": "observe.top",
    "why": "observe.top",
    "demo": "operate.demo",
    "keys": "operate.keys",
    "genesis": "operate.operations",
    "deploy": "operate.operations",
    "allocators": "operate.operations",
    "up": "operate.operations",
    "compose": "operate.compose",
    "node": "operate.node",
    "runtime": "operate.runtime",
    "server": "operate.server",
    "consortium": "operate.consortium",
    "fleet": "operate.fleet",
    "doctor": "observe.health",
    "status": "observe.health",
    "ledger": "observe.ledger",
    "board": "observe.board",
    "break": "operate.faults",
    "faults": "operate.faults",
    "chaos": "measure.chaos",
    "draw": "research.allocate",
    "solve": "research.allocate",
    "score": "research.allocate",
    "train": "research.learning",
    "evaluate": "research.learning",
    "policies": "research.learning",
    "experiment": "measure.experiment",
    "jobs": "research.jobs",
    "sim": "measure.sim",
    "gas": "measure.bench",
    "reproduce": "measure.bench",
    "bench": "measure.bench",
    "version": "version",
}
"""Maps each command name to the module that defines it, in the order of `edgora --help` within a group."""

_GROUP_OF_ROOM = {
    "use": "Have work done",
    "observe": "Watch a platform",
    "operate": "Run servers",
    "research": "Allocate and learn",
    "measure": "Test and measure",
}
"""`edgora --help` lists a command under the heading of its module's room."""
_GROUP_OF_COMMAND = {
    **dict.fromkeys(("reproduce", "fleet"), _GROUP_OF_ROOM["research"]),
    **dict.fromkeys(("break", "faults"), _GROUP_OF_ROOM["measure"]),
    **dict.fromkeys(("doctor", "version"), _GROUP_OF_ROOM["operate"]),
    "model": _GROUP_OF_ROOM["use"],
}
"""Commands that other people need than those of their room."""
_FIRST_IN_REFERENCE = ("demo", "up", "version")


def _group_of(name: str) -> str:
    return _GROUP_OF_COMMAND.get(name) or _GROUP_OF_ROOM[COMMAND_MODULES[name].partition(".")[0]]


def _groups() -> dict[str, list[str]]:
    return {group: [name for name in COMMAND_MODULES if _group_of(name) == group] for group in _GROUP_OF_ROOM.values()}


class _Context(typer.Context):
    """What all commands below `edgora` share: the layout of their help, and the note on default ports."""

    def get_help(self) -> str:
        from edgora.cli.help_screens import print_command

        print_command(self)
        return ""

    def get_usage(self) -> str:
        from edgora.cli.help_screens import usage

        return usage(self)

    def invoke(self, callback: Any, /, *args: Any, **kwargs: Any) -> Any:
        if not os.environ.get("EDGORA_NODE"):  # saves the imports
            return super().invoke(callback, *args, **kwargs)
        from edgora.cli.local_defaults import noting_defaults

        with noting_defaults(self):
            return super().invoke(callback, *args, **kwargs)


class _LazyCommands(Mapping[str, Any]):
    """A lazy mapping from command names to commands: looking up a command imports its module."""

    def __getitem__(self, name: str) -> Any:
        return _load_commands(COMMAND_MODULES[name])[name]

    def __iter__(self) -> Iterator[str]:
        return iter(dict.fromkeys(chain(_FIRST_IN_REFERENCE, *_groups().values())))

    def __len__(self) -> int:
        return len(COMMAND_MODULES)


@cache
def _load_commands(module: str) -> Mapping[str, Any]:
    group = typer.Typer()
    importlib.import_module(f"edgora.cli.{module}").app_commands(group)
    return _with_context(typer.main.get_group(group).commands)


def _with_context(commands: Mapping[str, Any]) -> Mapping[str, Any]:
    for command in commands.values():
        command.context_class = _Context
        _with_context(getattr(command, "commands", {}))
    return commands


class _LazyGroup(TyperGroup):
    def __init__(self, **settings: Any) -> None:
        super().__init__(**{**settings, "commands": _LazyCommands()})

    def get_help(self, ctx: Any) -> str:
        from edgora.cli.help_screens import print_overview
        from edgora.cli.summaries import SUMMARIES

        print_overview(ctx, SUMMARIES, _groups())
        return ""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        return super().parse_args(ctx, _with_amounts_joined(args))


def _with_amounts_joined(words: list[str]) -> list[str]:
    """Make one word of `0.01 ETH`, which people paste without quotes. What follows `--` is a program's."""
    end = words.index("--") if "--" in words else len(words)
    joined: list[str] = []
    for word in words[:end]:
        is_unit = word.lower() in {"eth", "ether", "gwei", "wei"} and not os.path.lexists(word)
        if is_unit and re.search(r"(deposit|reward|--max-cost|--limit)( --?[\w-]+)*[ =][\d.,]+$", " ".join(joined)):
            joined[-1] += word
        else:
            joined.append(word)
    return [*joined, *words[end:]]


app = typer.Typer(
    name="edgora",
    cls=_LazyGroup,
    callback=lambda: None,  # no command is registered up front, and without a callback typer would build no group
    help="Run computations on edge servers that audit each other, or operate such servers.",
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


def _on_sigterm(*_: object) -> None:
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # a script's background job ignores SIGINT
        raise KeyboardInterrupt
    signal.raise_signal(signal.SIGINT)  # runs the current SIGINT handler, which may be an event loop's


def main() -> None:
    """Run the command line. Commands handle their own typed errors, so only bugs and Ctrl-C reach this function.

    SIGTERM is treated as Ctrl-C, so that a command stops the processes that it started. Commands that run a server
    install their own signal handlers.
    """
    if sys.argv[1:] in (["version"], ["--version"]):  # fast path that skips typer's slow parser
        sys.stdout.write(f"{__version__}\n")
        return
    from edgora.foundation.gc_at_start import collect_seldom

    collect_seldom()
    signal.signal(signal.SIGTERM, _on_sigterm)
    for stream in (sys.stdout, sys.stderr):  # print "?" for characters that the terminal cannot encode
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="replace")
    try:
        app()
    except KeyboardInterrupt:
        from edgora.cli.output import progress

        progress.print("edgora: interrupted", style="red")
        sys.exit(1)
