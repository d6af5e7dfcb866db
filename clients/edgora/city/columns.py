"""Reads one column of numbers, times or names from a table with a row for each task."""

import math
import re
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Floats
from edgora.city.tracks.headings import SECONDS, name_and_unit
from edgora.reading.names import name_key
from edgora.reading.tables import Row, Table
from edgora.reading.times import CLOCK, after_midnights, plain_seconds
from edgora.reading.user_files import read_file
from edgora.wire.errors import Refused
from edgora.wire.numerals import readings

_MAX_FILE_BYTES = 128 * 2**20
_FIELD = "workloads"
_LIKE_A_MOMENT = re.compile(r"\d:\d\d|^\d+[-/]\d+[-/]\d|^\d\d?\.\d\d?\.\d{4}|^\d{8}T")
_UNIT_IN_HEADING = re.compile(
    r"[(\[].+[)\]]|[ _]([kmg]i?(b|bits?|bytes|cycles)|bits|mi|[mun]?s|sec|seconds|min)$", re.IGNORECASE
)


class Numbers(NamedTuple):
    """A column's value for each task."""

    values: Floats
    left_out: dict[str, int]
    """The number of skipped rows at the table's end, for each reason."""

    @property
    def rows(self) -> int:
        return len(self.values) + sum(self.left_out.values())


def read_column(file: str, column: str | int, unit: float | None) -> Floats:
    """Return the values of `read_numbers`."""
    return read_numbers(file, column, unit).values


def read_numbers(file: str, column: str | int, unit: float | None) -> Numbers:
    """Return a column, named by its heading or counted from 1, times `unit`. Raises Refused.

    No row is skipped for a bad cell, because the columns of a task would then come from different rows.
    """
    return _numbers(*_read(file, column), unit)


def read_names(file: str, column: str | int) -> list[str]:
    """Return a column's texts. Raises Refused."""
    _, rows, index = _read(file, column)
    return [cells[index] for _, cells in rows]


def read_times(file: str, column: str | int, unit: float | None, senders: Sequence[str], first_s: float) -> Numbers:
    """Return a column of numbers, dates or times of day in seconds, as a file of positions would. Raises Refused.

    A time of day takes its day from a column `date`. Otherwise it follows its sender's last, or else `first_s`.
    """
    table, rows, index = _read(file, column)
    if unit is not None or not _LIKE_A_MOMENT.search(rows[0][1][index]):
        numbers = _numbers(table, rows, index, unit)
        return numbers if unit else numbers._replace(values=np.array(list(map(plain_seconds, numbers.values.tolist()))))
    names = [name_and_unit(heading)[0] for heading in table.headings]
    date = names.index("date") if "date" in names else index
    values: list[float] = []
    previous: dict[str, float] = {}
    for row, (line, cells) in enumerate(rows):
        text, sender = cells[index], senders[row] if senders else ""
        if not _LIKE_A_MOMENT.search(text):
            fix = "write it as in the first row, or remove the row"
            raise table.refusal(text, line, index, "is no date or time of day", fix)
        if date != index and CLOCK.fullmatch(text):
            text = f"{cells[date]} {text}"
        at_s = table.time(text, line, index)
        first_s = at_s if math.isnan(first_s) else first_s
        previous[sender] = after_midnights(at_s, previous.get(sender, first_s)) if CLOCK.fullmatch(text) else at_s
        values.append(previous[sender])
    return Numbers(np.array(values), _left_out(table))


def _read(file: str, column: str | int) -> tuple[Table, list[Row], int]:
    """Return the table, its rows, and the column's index."""
    table = Table(read_file(file, _MAX_FILE_BYTES, _FIELD), file, _FIELD, _MAX_FILE_BYTES)
    index = _find(table, column)
    if not (rows := list(table.rows())):
        raise Refused(f"{file} has no row of numbers", field=_FIELD, fix="give it a row for each task")
    return table, rows, index


def _numbers(table: Table, rows: Sequence[Row], index: int, unit: float | None) -> Numbers:
    if table.headings and unit is None and _has_unit(table.headings[index]):
        fix = 'say what 1 in it is, as unit = "1 kB" or "1 ms"'
        raise Refused(f"{table.name}: the column {table.headings[index]!r} seems to have a unit", field=_FIELD, fix=fix)
    values = [table.number(cells[index], line, index, least=0) for line, cells in rows]
    return Numbers(np.array(values) * (unit or 1.0), _left_out(table))


def _left_out(table: Table) -> dict[str, int]:
    return {f"as a row of totals (line {line})": 1 for line in table.totals}


def _has_unit(heading: str) -> bool:
    return bool(_UNIT_IN_HEADING.search(heading)) or name_and_unit(heading)[1] in SECONDS


def _find(table: Table, column: str | int) -> int:
    """Begin the table, and return the column's index."""
    head = [start for start in table.head() if start.separator != " "]  # a title has spaces too
    if isinstance(column, str):
        for start in head:
            if (headings := list(map(name_key, start.cells))).count(name_key(column)) == 1:
                table.begin(start)
                return headings.index(name_key(column))
    elif head and 1 <= column <= len(head[0].cells):
        has_values = any(readings(cell) or _LIKE_A_MOMENT.search(cell) for cell in head[0].cells)
        table.begin(head[0], has_headings=not has_values)
        return column - 1
    fix = f"name one of {max((start.cells for start in head), key=len, default=[])!r:.200}, or count from 1"
    raise Refused(f"{table.name} has no single column {column!r}", field=_FIELD, fix=fix)
