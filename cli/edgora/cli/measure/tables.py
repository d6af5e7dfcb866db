"""Prints the rows of benchmarks as Markdown tables, which docs/benchmarks.py copies into the manual.

A row is a Struct, and a field's annotation has its heading: `median_ms: Annotated[float, "median ms"]`. A field without
a heading is only in the JSON output. A dictionary gives a column for each key, which fills the `{}` of its heading.
"""

from collections.abc import Iterable, Sequence
from typing import get_type_hints

from msgspec import Struct
from rich import box
from rich.table import Table

from edgora.cli.output import build_table

DETAILS = "In detail:"
"""The line that stands before the tables which the manual leaves out."""


def table(rows: Sequence[Struct], fields: str = "", *, first: str = "", title: str = "") -> Table:
    """Show the `fields` of the rows, or else all that have a heading. `first` replaces the first heading."""
    columns = _columns(rows, fields)
    head = [first, *list(columns)[1:]] if first else list(columns)
    return plain_table(head, zip(*columns.values(), strict=True), title=title)


def turned_table(rows: Sequence[Struct], head: str | Sequence[str], fields: str = "") -> Table:
    """Like `table`, with a line for each field and a column for each row."""
    return plain_table(head, ((heading, *values) for heading, values in _columns(rows, fields).items()))


def plain_table(head: str | Sequence[str], rows: Iterable[Iterable[object]], *, title: str = "") -> Table:
    """Show figures that are computed from several rows."""
    built = build_table(title, head, [list(map(cell, row)) for row in rows])
    built.box = box.MARKDOWN
    return built


def cell(value: object) -> str:
    """Write a number with three digits, or with all those before its point."""
    match value:
        case None:
            return ""
        case int() | float():
            return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
    return str(value)


def _columns(rows: Sequence[Struct], fields: str) -> dict[str, list[object]]:
    """Return the values under each heading. What was not measured, such as a peer that is missing, gets no column."""
    hints = get_type_hints(type(rows[0]), include_extras=True) if rows else {}
    headings = {name: hint.__metadata__[0] for name, hint in hints.items() if hasattr(hint, "__metadata__")}
    columns: dict[str, list[object]] = {}
    for name in fields.split() or headings:
        for number, row in enumerate(rows):
            value = getattr(row, name)
            for key, figure in value.items() if isinstance(value, dict) else [("", value)]:
                columns.setdefault(headings[name].format(key), [None] * len(rows))[number] = figure
    return {heading: values for heading, values in columns.items() if any(value is not None for value in values)}
