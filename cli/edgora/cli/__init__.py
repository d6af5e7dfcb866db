"""The command line: `edgora COMMAND`.

A command's module is imported only when that command runs. This keeps startup fast, and lets the client commands work
on a device that has only the client installed. For the same reason, a command imports server code and solvers inside
its function.

This is the top layer: it may import every other package, and none imports it. Commands parse options, call those
packages and print the result. A new command goes into the module of its topic, into that module's `app_commands`, and
into COMMAND_MODULES below. Its docstring is its --help text.

The lists below name each module, then its commands or its purpose.

Shared by the commands:

options       common options, and parsers for their values
output        printing, errors and exit codes; the `cli_command` decorator
ue_client     opening a user's key and a connected client
orders        building the client's orders from files and options
payments      sending a transaction to the contract
report        the report of a run, as tables

Using a platform:

submit        submit, quote
tasks         tasks, verify
kernel        kernel check
wallet        wallet: deposits, exits and key files
pins          pins: which consortium is trusted for each node

Running a platform:

demo          demo
operations    genesis, deploy, allocators, up
keys          keys: a node's keys, and signing the genesis document
node          node run, export, import
server        server: stake and earnings
consortium    consortium: validators, upgrades and rewards

Observing a platform:

health        doctor, status
board         board
top           top, why
top_source    polling the nodes, with failover; `status` and `ledger` use it too
top_model     the rows and the JSON document of `top`
top_screen    rendering those rows
ledger        ledger status, why, blocks, work
ledger_model  the diagnosis of a stalled ledger
version       version

Testing and measuring:

fleet         fleet
faults        break, faults, node lie
chaos         chaos
sim           sim
bench         gas, bench; it also registers the commands of `papers`

Allocation research:

allocate      draw, solve, score
learning      train, evaluate, policies
experiment    experiment
jobs          jobs: solving, training and evaluating on an allocator
papers        reproduce, bench allocator, bench env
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

__all__ = ["COMMAND_MODULES", "app", "main"]

COMMAND_MODULES = {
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
"""Maps each command name to the module that defines it, in the order of `edgora --help`."""


class _LazyCommands(Mapping[str, Any]):
    """A lazy mapping from command names to commands: looking up a command imports its module."""

    def __getitem__(self, name: str) -> Any:
        return _load_commands(COMMAND_MODULES[name])[name]

    def __iter__(self) -> Iterator[str]:
        return iter(COMMAND_MODULES)

    def __len__(self) -> int:
        return len(COMMAND_MODULES)


@cache
def _load_commands(module: str) -> Mapping[str, Any]:
    group = typer.Typer()
    importlib.import_module(f"edgora.cli.{module}").app_commands(group)
    return typer.main.get_group(group).commands


class _LazyGroup(TyperGroup):
    def __init__(self, **settings: Any) -> None:
        super().__init__(**{**settings, "commands": _LazyCommands()})


app = typer.Typer(
    name="edgora",
    cls=_LazyGroup,
    callback=lambda: None,  # no command is registered up front, and without a callback typer would build no group
    help="Run computations on edge servers, or operate such servers, without having to trust anyone.",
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
