"""The screens of `--help`: the overview of all commands, and the help of one.

Typer's own screens show Python's types and keep the line breaks of docstrings. These use only what all supported
versions of typer offer, and import no command.
"""

import inspect
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import typer
from rich.console import Console
from rich.padding import Padding
from rich.panel import Panel
from rich.table import Table
from rich.text import Text

_Rows = Iterable[tuple[str, str]]

_VALUE_OF_TYPE = {"str": "TEXT", "int": "N", "float": "NUMBER", "path": "PATH"}
_TYPE = re.compile(r"<(?:list\[)?(.+?)(?: range)?\]?>")
"""As typer writes it: `<path>`, `<list[str]>`, `<int range>`, or the choices `<a|b>`."""
_BREAK_IN_PROSE = re.compile(r"(?<=\S)\n(?!\s|[-*] |\d+\. |edgora )")
"""A line break, unless a paragraph, an indented line, an item of a list or an example follows."""
_MAX_NAME_COLUMNS = 26
"""A longer name is wrapped, so that one long list of choices does not squeeze all descriptions."""


def print_overview(context: typer.Context, described: Mapping[str, str], groups: Mapping[str, Sequence[str]]) -> None:
    """Print the commands that are `described` with their summaries, and all others by name under their `groups`."""
    others = ((group, ", ".join(name for name in names if name not in described)) for group, names in groups.items())
    console = _print_head(context)
    console.print(_panel("Start here", described.items()), _panel("More commands", others))
    console.print(Text(f" `{context.command_path} COMMAND --help`, or -h, explains a command."))


def print_command(context: typer.Context) -> None:
    """Print a command's description, its arguments and options, and the commands below it."""
    panels: dict[str, list[tuple[str, str]]] = defaultdict(list, Arguments=[], Options=[])
    for parameter in context.command.get_params(context):
        if record := parameter.get_help_record(context):  # a hidden one has none
            is_argument = parameter.param_type_name == "argument"
            title = getattr(parameter, "rich_help_panel", None) or ("Arguments" if is_argument else "Options")
            name = _argument_name(parameter) if is_argument else _option_name(parameter, record[0])
            panels[title].append((name, _flowed(record[1])))
    for name, command in getattr(context.command, "commands", {}).items():
        panels["Commands"].append((name, _flowed(command.help).partition("\n\n")[0]))
    _print_head(context).print(*(_panel(title, rows) for title, rows in panels.items() if rows))


def usage(context: typer.Context) -> str:
    """Return the line with which a command's help and its usage errors begin."""
    arguments = [_argument_name(one) for one in context.command.params if one.param_type_name == "argument"]
    rest = ["COMMAND [ARGS]..."] if hasattr(context.command, "commands") else arguments
    return " ".join(["Usage:", context.command_path, "[OPTIONS]", *rest])


def _print_head(context: typer.Context) -> Console:
    console = Console()
    console.print(Padding(Text(usage(context), "bold"), (0, 1, 1, 1)))
    console.print(Padding(Text(_flowed(context.command.help)), (0, 1, 1, 1)))
    return console


def _flowed(text: str | None) -> str:
    return _BREAK_IN_PROSE.sub(" ", inspect.cleandoc(text or "")).replace("  [", " [")


def _argument_name(argument: Any) -> str:
    name: str = argument.metavar or argument.name.upper()
    if argument.nargs != 1 and not name.endswith(("...", "]")):
        name += "..."
    return name if argument.required or name.startswith("[") else f"[{name}]"


def _option_name(option: Any, by_typer: str) -> str:
    """Return an option's flags, and a plain word or the choices for its value."""
    flags = ", ".join([*sorted(option.opts, key=len, reverse=True), *option.secondary_opts])
    if option.is_flag or option.count:
        return flags
    kind = found[1] if (found := _TYPE.search(by_typer)) else "str"
    return f"{flags} {option.metavar or _VALUE_OF_TYPE.get(kind, kind)}"


def _panel(title: str, rows: _Rows) -> Panel:
    table = Table.grid(padding=(0, 2), expand=True)
    table.add_column(style="bold cyan", max_width=_MAX_NAME_COLUMNS, overflow="fold")
    table.add_column(ratio=1, overflow="fold")
    for name, description in rows:
        is_long = len(name) > _MAX_NAME_COLUMNS
        table.add_row(Text(name.replace("|", " | ") if is_long else name), Text(description))
    return Panel(table, title=title, title_align="left", border_style="dim")
