"""Output and error handling for commands.

Results go to stdout, as text or, with --json, as one JSON document. Progress and errors go to stderr.

Much of the text comes from nodes, devices and files, and is untrusted. Terminals interpret control characters and rich
interprets [markup], so both must be neutralised. The consoles `console` (stdout) and `progress` (stderr) do that for
every string that they print. `sanitise` replaces the control characters of a single line.

Exit codes: 0 success, 1 failure, 2 bad usage or bad input.
"""

import codecs
import errno
import functools
import inspect
import json
import os
import re
import sys
import textwrap
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any, NoReturn

import msgspec
import typer
from rich.console import Console
from rich.table import Table
from rich.text import Text

from edgora.cli.options import Json
from edgora.foundation import extras
from edgora.foundation.container_advice import adapted
from edgora.foundation.systems import IS_WINDOWS
from edgora.wire.encoding.exact_json import exact_json
from edgora.wire.errors import EdgoraError, Refused, RuleRefused, TooLarge

_NEVER_STREAMS = ("out_dir", "keep", "folder", "home", "homes", "key", "trace")
"""Options of any command that name a folder, or a file that is opened again."""
_SERVERS_EXTRAS = frozenset(("node", "lab", "dev"))
NOT_ON_WINDOWS = "servers do not run on Windows: use WSL 2, or `docker compose up`"
_EXACT_JSON = "EDGORA_EXACT_JSON"
_UNSAFE_IN_JSON = re.compile("[\x7f-\x9f\u200e\u200f\u2028-\u202e\u2066-\u2069]")
"""Characters that JSON does not escape but terminals interpret: DEL, C1 controls, line separators and bidi marks."""


def sanitise(text: str) -> str:
    """Replace every non-printable character, including newlines, with U+FFFD."""
    return "".join(char if char.isprintable() else "\ufffd" for char in text)


class _PlainConsole(Console):
    """A console that prints strings literally, without markup. Pass styles as arguments or in a rich.text.Text."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(markup=False, emoji=False, **settings)

    def render_str(self, text: str, **settings: Any) -> Text:
        return super().render_str(sanitise(text.replace("\n", " ")), **settings)


COLUMNS = 80
"""The width that text for people is laid out for."""
_PIPE_COLUMNS = 150
"""The width of the output where no terminal and no COLUMNS variable sets one."""

console = _PlainConsole(width=None if sys.stdout.isatty() or "COLUMNS" in os.environ else _PIPE_COLUMNS)
progress = _PlainConsole(stderr=True)


def print_wrapped(to: Console, text: str, label: str = "", style: str | None = None) -> None:
    """Print a sentence after `label`, within the screen's width. No path and no `command` is broken: people copy them."""
    glued = re.sub("`[^`]*`", lambda command: command[0].replace(" ", "\0"), text.replace("\0", "\ufffd"))
    width = to.width if to.is_terminal else COLUMNS
    wrapper = textwrap.TextWrapper(
        width, label, " " * max(len(label), 2), break_long_words=False, break_on_hyphens=False
    )
    for line in wrapper.wrap(glued):
        shown = line.replace("\0", " ")
        to.print(shown.strip() if len(shown) > width else shown, style=style, highlight=False, soft_wrap=True)


def _check_exact_json() -> None:
    """Refuse an unclear value before a command has paid for anything."""
    if (value := os.environ.get(_EXACT_JSON, "")) not in {"", "0", "1"}:
        raise Refused(f"{_EXACT_JSON} is {value[:60]!r}", field=_EXACT_JSON, fix="give 1 or 0")


def print_json(document: object) -> None:
    """Print the command's JSON document to stdout."""
    encode = exact_json if os.environ.get(_EXACT_JSON) == "1" else msgspec.json.encode
    text = msgspec.json.format(encode(document)).decode()
    is_utf8 = codecs.lookup(sys.stdout.encoding or "utf-8").name == "utf-8"  # a pipe on Windows has a code page
    escaped = _UNSAFE_IN_JSON if is_utf8 else "[^\0-~]"
    sys.stdout.write(re.sub(escaped, lambda match: json.dumps(match[0])[1:-1], text) + "\n")


def format_gwei(wei: str | int) -> str:
    """Format wei as a number of gwei: whole from 100 on, and with three significant digits below."""
    gwei = int(wei) / 1e9
    return f"{gwei:,.0f}" if abs(gwei) >= 100 else f"{Decimal(f'{gwei:.3g}'):f}"


def announce_server(message: str, document: object, *, as_json: bool) -> None:
    """Announce that a server is starting: print `message` to stderr or, with --json, `document` to stdout."""
    if as_json:
        print_json(document)
        sys.stdout.flush()
    else:
        progress.print(message, highlight=False)


def build_table(title: str, columns: str | Sequence[str], rows: Iterable[Sequence[object]]) -> Table:
    """Build a table, with numeric columns aligned right.

    `columns` gives the column names, as a sequence or as one string with " | " between the names.
    """
    columns = columns.split(" | ") if isinstance(columns, str) else columns
    built = Table(title=title, title_justify="left", header_style="bold")
    cells = [[str(cell) for cell in row] for row in rows]
    for column, name in enumerate(columns):
        numeric = bool(cells) and all(_is_number(row[column]) for row in cells)
        built.add_column(name, justify="right" if numeric else "left", overflow="fold")
    for row in cells:
        built.add_row(*row)
    return built


def _is_number(cell: str) -> bool:
    return cell.replace(".", "").replace("-", "").replace(",", "").isdigit()


class CommandResult:
    """The result of a command: a document for --json, and lines and tables for the terminal."""

    def __init__(self, document: object, *parts: str | Table, success: bool = True) -> None:
        """`parts` are the lines and tables. The command exits with 0 if `success` is true, and with 1 otherwise."""
        self._document = document
        self._parts = parts
        self._success = success

    def emit(self, *, as_json: bool) -> None:
        if as_json:
            print_json(self._document)
        else:
            for part in self._parts:
                console.print(part, highlight=False, soft_wrap=isinstance(part, str))
        if not self._success:
            raise typer.Exit(1)


def cli_command[**P](
    needs_extra: str = "", *, on_windows: bool = False
) -> Callable[[Callable[P, CommandResult | None]], Callable[P, None]]:
    """Return a decorator that turns a function into a command: it adds --json, prints the result and reports errors.

    A function that has its own `as_json` parameter may print its output itself. `needs_extra` names the pip extras that
    the command needs, separated by commas. If a dependency is missing, the user is told to install them. Windows refuses
    a command that needs a server's extra, unless it works `on_windows`.
    """

    def decorate(command: Callable[P, CommandResult | None]) -> Callable[P, None]:
        signature = inspect.signature(command)
        has_json_option = "as_json" in signature.parameters
        is_research = command.__module__.startswith(("edgora.cli.research", "edgora.cli.measure"))  # --out is a place
        never_streams = (*_NEVER_STREAMS, "out") if is_research else _NEVER_STREAMS

        @functools.wraps(command)
        def run(*args: P.args, **kwargs: P.kwargs) -> None:
            as_json = bool(kwargs.get("as_json"))
            if not has_json_option:
                kwargs.pop("as_json", None)
            if IS_WINDOWS and not on_windows and _SERVERS_EXTRAS.intersection(needs_extra.split(",")):
                fail(Refused(NOT_ON_WINDOWS), as_json=as_json)
            if needs_extra:  # only such commands run servers in this process
                from edgora.telemetry.logs import explain_warnings

                explain_warnings()
            try:
                _refuse_dashes(kwargs, never_streams)
                _check_exact_json()
                result = command(*args, **kwargs)
            except EdgoraError as error:
                fail(error, as_json=as_json)
            except MemoryError:
                fail(TooLarge("this takes more memory than there is", fix="give it a smaller input"), as_json=as_json)
            except ModuleNotFoundError as error:
                if IS_WINDOWS and error.name in sys.stdlib_module_names:  # it has come upon a server's code
                    fail(Refused(NOT_ON_WINDOWS), as_json=as_json)
                is_dependency = error.name and not error.name.startswith("edgora")
                if not (needs_extra and is_dependency):  # a bug: no extra would install the module
                    raise
                missing_extra(command.__name__.replace("_", " ").strip(), needs_extra, error, as_json=as_json)
            except OSError as error:
                if error.filename is None and error.errno != errno.ENOSPC:  # neither a bad path nor a full disk
                    raise
                fail(_bad_path(error, kwargs), as_json=as_json)
            if result is not None:
                result.emit(as_json=as_json)

        if not has_json_option:  # typer reads a command's options from its signature
            json_option = inspect.Parameter("as_json", inspect.Parameter.KEYWORD_ONLY, default=False, annotation=Json)
            vars(run)["__signature__"] = signature.replace(parameters=[*signature.parameters.values(), json_option])
        return run

    return decorate


def _bad_path(error: OSError, arguments: Mapping[str, object]) -> Refused:
    """Name the path that cannot be used, and the option or variable that moves it."""
    from edgora.reading.user_files import denial_fix

    if error.filename is None:
        return Refused(f"{error.strerror}", fix="free some disk space, or name another path")
    path = Path(str(error.filename)).absolute()
    places = {f"--{name.replace('_', '-')}": arguments.get(name) for name in (*_NEVER_STREAMS, "out", "proof")}
    places |= {
        "EDGORA_HOME": Path(os.environ.get("EDGORA_HOME", "~/.edgora")).expanduser(),
        "XDG_CACHE_HOME": Path(os.environ.get("XDG_CACHE_HOME") or "~/.cache").expanduser(),
    }
    settings = (
        f" with {setting}"
        for setting, place in places.items()
        if isinstance(place, Path) and (path.is_relative_to(place.absolute()) or place.absolute().is_relative_to(path))
    )
    fix = f"name another path{next(settings, '')}" + (
        ", or free some disk space" if error.errno == errno.ENOSPC else ""
    )
    if isinstance(error, PermissionError) and (denial := denial_fix(path, os.R_OK | os.W_OK)):
        fix += f"; {denial}"
    return Refused(f"{error.filename}: {error.strerror}", fix=fix)


def _refuse_dashes(arguments: Mapping[str, object], names: Sequence[str]) -> None:
    for name in names:
        if arguments.get(name) == Path("-"):
            refuse_dash(name)


def refuse_dash(option: str) -> NoReturn:
    """For an option that cannot mean standard output. A file named - would surprise, and is hard to remove."""
    flag = f"--{option.replace('_', '-')}"
    raise Refused(f"{flag} cannot be standard output here", field=option, fix=f"give {flag} a name")


def for_commands(fix: str) -> str:
    """Return a fix of the SDK as a user of the command line can follow it."""
    return adapted(fix.replace("verify=False", "--no-verify"))


def fail(error: EdgoraError, *, as_json: bool) -> NoReturn:
    """Print the error with its field and fix, and exit: with 2 if the input was refused, with 1 otherwise."""
    fix = error.fix and for_commands(error.fix)
    if as_json:
        print_json(
            {
                "error": {
                    "code": error.code,
                    "detail": error.detail,
                    "field": error.field,
                    "fix": fix,
                    "rule": error.rule if isinstance(error, RuleRefused) else None,
                }
            }
        )
    detail = error.detail.replace(error.fix, fix) if error.fix and fix else error.detail
    where = f" [{error.field}]" if error.field else ""
    if error.code == "policy_failed":  # its traceback keeps its lines
        for line in f"edgora: {detail}".split("\n"):
            progress.print(line, soft_wrap=True, highlight=False)
    elif progress.is_terminal:
        print_wrapped(progress, f"{detail}{where}", "edgora: ", style="red")
    else:  # one line, for grep
        progress.print(f"edgora: {detail}{where}", soft_wrap=True)
    if fix:
        progress.print(f"fix: {fix}", soft_wrap=True)
    bad_input = isinstance(error, Refused) and not isinstance(error, RuleRefused)
    raise typer.Exit(2 if bad_input else 1)


def missing_extra(verb: str, extra: str, error: ImportError, *, as_json: bool = False) -> NoReturn:
    """Exit with an error that names the package extra to install."""
    detail = f"edgora {verb} needs more than the client: {error.name} is not installed"
    fail(Refused(detail, fix=extras.install_command(extra)), as_json=as_json)
