"""The one reader of tables. It alone knows gzip, separators, titles, totals, empty rows and decimal marks.

A caller looks through `Table.head` for the line of headings, and names it to `Table.begin`. The rows are streamed, so a
file may be larger than memory. Where a cell depends on others, as `1.200` and a row of totals do, it is read once more.
"""

import csv
import gzip
import io
import logging
import math
import re
import zlib
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing
from functools import cached_property
from inspect import GEN_CLOSED, getgeneratorstate
from itertools import islice, zip_longest
from operator import methodcaller, or_
from pathlib import Path
from typing import BinaryIO, NamedTuple, TextIO, cast

from edgora.foundation.wording import format_bytes
from edgora.reading.times import TIME_FIX, parse_time
from edgora.reading.user_files import open_text
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.numerals import decimal_marks, readings, to_float

Row = tuple[int, list[str]]
"""The number of its line, and a cell for each heading, without the spaces around it."""

ARCHIVES = _GZIP, _ZIP = b"\x1f\x8b", b"PK\x03\x04"
"""How the files begin that are no text as they stand."""
HEAD_LINES = 50
"""The headings must appear within this many lines."""
_log = logging.getLogger(__name__)
_LONGEST_LINE = 2**24
_SAMPLE_ROWS = 4096
_ONE_COLUMN = "\x1f"
"""The separator of a list, whose commas belong to its numbers."""
_TOTALS = re.compile(r"((grand |sub-?)?totals?|sum|summe|gesamt|mean|average):?( \(.*)?", re.IGNORECASE)
_TOTALS_FIX = "remove it if it is a row of totals, or else give it another name"
_COMMENT = re.compile(r"#(?!([A-Z/0]+[!?]|N/A)$)")
"""A formula that failed, such as `#DIV/0!`, is none."""
_PLAIN = re.compile(r"[-+]?(\d+(\.(\d\d?|\d{4,}))?|(0|\d{4,})\.\d+)")
_DOUBTFUL = re.compile(r"[-+]?[1-9]\d{0,2}[.,]\d{3}")


def read_whole(source: Path | bytes, name: str, field: str, limit: int) -> str:
    """Return the text of a file that may have gzip, and may be no table. Raises Refused, also beyond `limit`."""
    return "".join(_read(source, name, field, limit, lambda text: text.read(2**20)))


def _read(source: Path | bytes, name: str, field: str, limit: float, take: Callable[[TextIO], str]) -> Generator[str]:
    try:
        with io.BytesIO(source) if isinstance(source, bytes) else source.open("rb") as file:
            mark, size, count = file.read(4), file.seek(0, io.SEEK_END), 0
            file.seek(0)
            if mark == _ZIP:
                raise Refused(f"{name} is a workbook or a ZIP archive", field=field, fix="save it as CSV, or unpack it")
            text = open_text(cast("BinaryIO", gzip.GzipFile(fileobj=file) if mark[:2] == _GZIP else file), name, field)
            while size <= limit and (part := take(text)) and (count := count + len(part)) <= limit:
                if len(part) == _LONGEST_LINE:
                    raise Refused(
                        f"{name} has a line of over {len(part):,} characters", field=field, fix="name a table"
                    )
                yield part
    except (OSError, ValueError, EOFError, zlib.error) as error:
        detail = f"{name} cannot be read: {getattr(error, 'strerror', None) or error}"
        raise Refused(detail, field=field, fix="check its name, and that it is whole") from None
    if max(size, count) > limit:
        raise TooLarge(
            f"{name} has more than {format_bytes(int(limit))}", field=field, fix="keep the part that you need"
        )


class HeadLine(NamedTuple):
    """One of a file's first lines, split at one of the separators that it may have."""

    line: int
    cells: list[str]
    separator: str


class Table:
    """A table in a file. All methods raise Refused for `field`, naming the file, and the line and column if known."""

    def __init__(
        self, source: Path | bytes, name: str, field: str, limit: float = math.inf, *, has_comments: bool = False
    ) -> None:
        """With `has_comments`, a row that begins with `#` is skipped, and the headings may begin so."""
        self.name, self.field = name, field
        self._source, self._limit, self._has_comments = source, limit, has_comments
        with closing(self._lines()) as lines:
            self.first_lines = list(islice(lines, HEAD_LINES))
        self.headings: Sequence[str] = ()
        self.totals: list[int] = []
        """The lines that `rows` has left out as totals."""
        self._start = HeadLine(1, [], ",")
        self._marks: dict[int, set[str]] = {}
        self._with_points: set[int] = set()
        """The columns in which `1.200` has turned out to be 1.2."""

    def head(self) -> Iterator[HeadLine]:
        """Yield the first lines that are not empty, with the likeliest separator and then with each other."""
        sample = "".join(line[:2000] for line in self.first_lines)
        likeliest = max("\t;,", key=sample.count)
        if likeliest == "," and sample.count(";") * 3 > sample.count(","):
            likeliest = ";"  # that many semicolons separate the cells, so the commas are decimal commas
        declared = re.match(r'"?sep=(.)', sample)
        for separator in declared[1] if declared else dict.fromkeys((likeliest, *",;\t ")):
            lines = (line.lstrip("# ") if self._has_comments else line for line in self.first_lines)
            for line, cells in self._split(lines, separator):
                if not (declared and line == 1):
                    yield HeadLine(line, cells, separator)

    def begin(self, start: HeadLine, *, has_headings: bool = True, is_list: bool = False) -> None:
        """Say which line has the headings, or else the first row. A list has one column, whatever its lines hold."""
        self.headings = start.cells[: 1 if is_list else None] if has_headings else ()
        self._start = HeadLine(start.line + has_headings, start.cells, start.separator)
        if is_list:
            self._start = HeadLine(self._start.line, start.cells[:1], _ONE_COLUMN)

    def rows(self, names: Sequence[int] = (), *, has_free_end: bool = False) -> Iterator[Row]:
        """Yield the rows without the totals at the end. Totals elsewhere, and those that do not add up, are refused.

        `names` are the columns that hold names. With `has_free_end`, the last column is a text that may have separators.
        """
        width = len(self._start.cells)
        totals: list[Row] = []
        for line, cells in self._body():
            if len(cells) != width:
                if not has_free_end and any(cells[width:]):
                    detail = f"{self.where(line)} has {len(cells)} cells, and the first row {width}"
                    fix = "name every column, and quote cells that have the separator"
                    raise Refused(detail, field=self.field, fix=fix)
                cells.extend([""] * (width - len(cells)))
            if _is_labelled(cells) and not self._is_namesake(cells, names):
                totals.append((line, cells))
            elif totals:
                detail = f"{self.where(totals[0][0])} is a row of totals among the others"
                raise Refused(detail, field=self.field, fix=_TOTALS_FIX)
            else:
                yield line, cells
        for line, cells in totals:
            if (matches := self._adds_up(cells)) and 2 * sum(matches) <= len(matches):
                label = next(filter(None, cells))
                detail = f"{self.where(line)} is called {label!r:.40}, but does not add up the other rows"
                raise Refused(detail, field=self.field, fix=_TOTALS_FIX)
            _log.warning("%s is skipped as a row of totals", self.where(line))
        self.totals = [line for line, _ in totals]

    def where(self, line: int) -> str:
        return f"{self.name}, line {line}"

    def refusal(self, cell: str, line: int, column: int, why: str, fix: str) -> Refused:
        """Return the refusal of a cell. `why` continues the sentence after "which"."""
        heading = self.headings[column][:40] if self.headings else f"column {column + 1}"
        return Refused(f"{self.where(line)}: {heading} is {cell[:40]!r}, which {why}", field=self.field, fix=fix)

    def plain(self, cell: str, line: int, column: int, most: float = math.inf) -> str:
        """Return a number with a decimal point and without other marks, and any other cell as it is.

        `1.200` is no thousand if that would exceed `most`. Otherwise the other numbers decide, and last the separator.
        """
        if not _DOUBTFUL.fullmatch(cell):
            return cell if _PLAIN.fullmatch(cell) else next(iter(readings(cell).values()), cell)
        mark, fraction = cell[-4], cell.replace(",", ".")
        if most < 1000:
            return fraction
        marks = self._marks_of(column)
        if mark in (marks if len(marks) == 1 else self._usual_marks):
            if mark == ".":
                self._with_points.add(column)
            return fraction
        if len(marks) == 1:
            return cell.replace(mark, "")
        why = f"may be {cell.replace(mark, '')} or {fraction}"
        raise self.refusal(cell, line, column, why, "write it without thousands marks")

    def number(self, cell: str, line: int, column: int, least: float = -math.inf, most: float = math.inf) -> float:
        """Return a cell's finite number."""
        is_plain = "," not in cell and (column in self._with_points or cell[-4:-3] != ".")
        if not is_plain or math.isnan(value := to_float(cell)):
            value = to_float(self.plain(cell, line, column, most))
        if least <= value <= most and math.isfinite(value):
            return value
        bounds = f" within {least:g}..{most:g}" * math.isfinite(least)
        raise self.refusal(cell, line, column, f"is not a number{bounds}", "write only a number, or remove the row")

    def time(self, cell: str, line: int, column: int) -> float:
        """Return the seconds of a cell's number, time of day or date."""
        try:
            is_plain = ":" in cell or (cell[-4:-3] != "." and cell.replace(".", "", 1).isdecimal())
            return parse_time(cell if is_plain else self.plain(cell, line, column))
        except ValueError:
            raise self.refusal(cell, line, column, "is not a time", TIME_FIX) from None

    def _lines(self) -> Generator[str]:
        return _read(self._source, self.name, self.field, self._limit, methodcaller("readline", _LONGEST_LINE))

    def _split(self, lines: Iterator[str], separator: str, above: int = 0) -> Iterator[Row]:
        reader = csv.reader(lines, delimiter=separator, skipinitialspace=True)
        try:
            for row in reader:
                if any(cells := list(map(str.strip, row))):
                    yield above + reader.line_num, cells
        except csv.Error as error:
            detail = f"{self.where(above + reader.line_num)} is no row of a table: {error}"
            raise Refused(detail, field=self.field, fix="name a CSV file, and close each quote") from None

    def _body(self) -> Iterator[Row]:
        above = self._start.line - 1
        lines, has_checked = self._lines(), False
        for line, cells in self._split(islice(lines, above, None), self._start.separator, above):
            if not has_checked and (getgeneratorstate(lines) == GEN_CLOSED or "\n" in "".join(cells)):
                has_checked = self._check_quotes()  # this row went on beyond its line
            cells[0] = cells[0].removeprefix("\ufeff")  # where files were joined, the headings come again
            if cells != self.headings and not (self._has_comments and _COMMENT.match(cells[0])):
                yield line, cells

    def _check_quotes(self) -> bool:
        """A stray quote makes one cell of all rows up to the next. Strictness would also refuse `"a" ,b`, so it waits for that."""
        above, done = self._start.line - 1, 0
        lines = islice(self._lines(), above, None)
        reader = csv.reader(lines, delimiter=self._start.separator, skipinitialspace=True, strict=True)
        try:
            for _ in reader:
                done = reader.line_num
        except csv.Error:
            detail = f"{self.where(above + done + 1)} has a quote that is never closed where its cell ends"
            raise Refused(detail, field=self.field, fix="close it, or remove it") from None
        return True

    @cached_property
    def _usual_marks(self) -> str:
        """The decimal marks that go with the separator. A list that quotes its commas was saved with that separator."""
        if self._start.separator == _ONE_COLUMN and not any('"' in line for line in self._lines()):
            return ".,"
        return "," if self._start.separator == ";" else "."

    def _marks_of(self, column: int) -> set[str]:
        """Return the decimal marks that a column shows first, or else the other columns' if they suit the separator."""
        if column not in self._marks:
            rows, shown = (cells for _, cells in self._body()), dict[int, set[str]]()
            while not shown.get(column) and (sample := list(islice(rows, _SAMPLE_ROWS))):
                for index, cells in enumerate(zip_longest(*sample, fillvalue="")):
                    shown[index] = shown.get(index) or decimal_marks(cells)
            self._marks |= {index: marks for index, marks in shown.items() if marks}
            if column not in self._marks:  # so the whole table was read
                others = set[str]().union(*shown.values())
                # Another column may hold lists, such as "1,2", or versions.
                suits = self._start.separator not in ",;" or others == {self._usual_marks}
                self._marks |= {index: others if suits else set() for index in (column, *shown) if not shown.get(index)}
        return self._marks[column]

    def _is_namesake(self, cells: Sequence[str], names: Sequence[int]) -> bool:
        """Beside another name, `sum` is a task unless all its numbers add up."""
        others = [index for index in names if cells[index] and not _TOTALS.fullmatch(cells[index])]
        figures = ["" if index in others else cell for index, cell in enumerate(cells)]  # a name may be a count
        return bool(others) and not all(self._adds_up(figures if any(figures) else cells))

    def _adds_up(self, cells: Sequence[str]) -> list[bool]:
        """Tell for each number of a row whether it sums up its column. A spreadsheet shows the sums rounded.

        A row may mix sums and means, as for a capacity that every row repeats. But one must be what its label says.
        """
        sums, means = self._are_totals(cells, as_means=False), self._are_totals(cells, as_means=True)
        named = means if next(filter(None, cells)).casefold().startswith(("mean", "average")) else sums
        return list(map(or_, sums, means, strict=True)) if any(named) else named

    def _are_totals(self, cells: Sequence[str], *, as_means: bool) -> list[bool]:
        return [
            any(
                math.isclose(float(text), total / (count if as_means and count else 1), rel_tol=0.005)
                for text in found.values()
                for total in totals
            )
            for cell, (*totals, count) in zip(cells, self._sums, strict=False)
            if (found := readings(cell))
        ]

    @cached_property
    def _sums(self) -> list[list[float]]:
        """Each column's sum with either decimal mark, and its count of numbers."""
        columns = [[0.0, 0.0, 0] for _ in self._start.cells]
        for _, cells in self._body():
            for sums, cell in zip(() if _is_labelled(cells) else columns, cells, strict=False):
                if found := [cell] if _PLAIN.fullmatch(cell) else list(readings(cell).values()):
                    sums[:] = sums[0] + float(found[0]), sums[1] + float(found[-1]), sums[2] + 1
        return columns


def _is_labelled(cells: Sequence[str]) -> bool:
    return _TOTALS.fullmatch(cells[0] or next(filter(None, cells), "")) is not None
