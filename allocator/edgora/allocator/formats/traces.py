"""Reads public traces in their published layouts: positions of stations and users, and arrival times of requests.

A file's layout is recognised by its column names (`LAYOUTS`). Only the needed columns are kept, at 8 bytes per number,
so a file may be much larger than memory.
"""

import hashlib
import re
from array import array
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import Floats
from edgora.reading.tables import HEAD_LINES, Table
from edgora.reading.times import CLOCK, plain_seconds
from edgora.wire.errors import Refused

TraceKind = Literal["stations", "users", "arrivals"]

MAX_ROWS = 10_000_000
_READERS: dict[str, Callable[[Table, str, int, int], float]] = {
    "latitude": lambda table, cell, line, column: table.number(cell, line, column, -90, 90),
    "longitude": lambda table, cell, line, column: table.number(cell, line, column, -180, 180),
    "duration": Table.number,
    "ms": lambda table, cell, line, column: plain_seconds(table.number(cell, line, column) / 1000),
}
"""All other columns hold times."""


class Layout(NamedTuple):
    """One published layout. The page docs/reference/studies.md names sources and licences."""

    kind: TraceKind
    columns: tuple[str, ...]
    """The columns that are read."""
    marker_column: str = ""
    """A further column that must be present, to distinguish this layout from others."""


_OPENCELLID_HEADING = (
    "radio,mcc,net,area,cell,unit,longitude,latitude,range,samples,changeable,created,updated,averagesignal"
)
_OPENCELLID_COLUMNS = _OPENCELLID_HEADING.split(",")
"""The columns of OpenCelliD. Its per-country files have the same columns, but no heading line."""
_RADIOS = {"GSM", "UMTS", "LTE", "NR", "CDMA"}  # the values of its first column, by which such a file is recognised
LAYOUTS = (
    Layout("stations", ("latitude", "longitude"), "site_id"),  # EUA datasets
    Layout("stations", ("latitude", "longitude"), "radio"),  # OpenCelliD
    Layout("users", ("latitude", "longitude")),  # EUA datasets
    Layout("arrivals", ("timestamp",), "contexttokens"),  # Azure LLM inference traces
    Layout("arrivals", ("end_timestamp", "duration")),  # Azure Functions
)
_TIME_HEADING = re.compile(r"(t|at|(arrival|submit|start|date)?time(stamp)?|arrival|second)(?P<unit>|s|sec|seconds|ms)")
_ONE_TIME = re.compile(r"(?=\D*+\d)[-+\d.:eETZ]++( \d+:\S++)?")
_SYNONYMS = {
    "lat": "latitude",
    "context_tokens": "contexttokens",
    **dict.fromkeys(("lon", "lng", "long"), "longitude"),
    **dict.fromkeys(("siteid", "station_id", "base_station_id", "bs_id", "cell_id"), "site_id"),
}


def _column_name(heading: str) -> str:
    name = "_".join(heading.casefold().split())
    return _SYNONYMS.get(name, name)


def _is_named_for_stations(file_name: str) -> bool:
    """Lists of stations and of users may have the same columns, as those of Shanghai Telecom do."""
    words = {word.removesuffix("s") for word in re.findall("[a-z]+", Path(file_name).name.casefold())}
    return bool(words & {"station", "basestation", "site", "tower", "server"}) and not words & {"user", "device"}


class TraceSource(msgspec.Struct, frozen=True, kw_only=True):
    """Identifies a trace file in the results that were computed from it."""

    file: str
    sha256: str
    """The digest of the file as stored, before any decompression."""
    kind: TraceKind
    rows: int


class Trace(NamedTuple):
    source: TraceSource
    values: Floats
    """Latitude and longitude of each place in degrees (k,2), or the sorted arrival times in seconds (k,)."""


def read_trace(path: Path, field: str = "--data") -> Trace:
    """Read a trace file. Raises Refused naming file, line, column and value. `field` is the option that gave `path`."""
    return read_trace_or_list(path, field)[0]


def read_trace_or_list(path: Path, field: str) -> tuple[Trace, bool]:
    """Like `read_trace`. Also return whether the file is a plain list of times, and in no published layout."""
    table = Table(path, str(path), field)
    layout, indices = _find_layout(table)
    values = _read_values(table, layout, indices)
    with path.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    if layout.kind == "arrivals":
        # A layout with two columns gives the end and the duration.
        starts = values[:, 0] - values[:, 1] if values.shape[1] == 2 else values[:, 0]
        values = np.sort(starts)
    source = TraceSource(file=str(path), sha256=digest, kind=layout.kind, rows=len(values))
    return Trace(source, values), layout not in LAYOUTS


def _read_values(table: Table, layout: Layout, indices: Sequence[int]) -> Floats:
    """Return the values of the layout's columns, with shape (rows, columns)."""
    columns = [(_READERS.get(name, _time), index) for name, index in zip(layout.columns, indices, strict=True)]
    values = array("d")
    unread = [index for index in range(len(table.headings)) if index not in indices]
    for line, cells in table.rows(unread, has_free_end=len(table.headings) - 1 not in indices):
        if cells[indices[0]] or cells[indices[-1]]:
            if len(values) == MAX_ROWS * len(columns):
                detail = f"{table.name} has more than {MAX_ROWS:,} rows"
                raise Refused(detail, field=table.field, fix=f"cut it: head -n {MAX_ROWS} FILE")
            for read, index in columns:
                values.append(read(table, cells[index], line, index))
    if not values:
        raise Refused(f"{table.name} has names of columns and no row", field=table.field, fix="download it again")
    return np.frombuffer(values, dtype=np.float64).reshape(-1, len(columns))


def _time(table: Table, cell: str, line: int, column: int) -> float:
    """Arrivals may come in any order, so a time of day does not tell whether a midnight has passed."""
    if CLOCK.fullmatch(cell):
        raise table.refusal(cell, line, column, "has no date", "write seconds, or 2024-05-17 14:30:05")
    return table.time(cell, line, column)


def _find_layout(table: Table) -> tuple[Layout, list[int]]:
    """Begin the table, and return its layout with the indices of that layout's columns."""
    if not (head := list(table.head())):
        raise Refused(f"{table.name} is empty", field=table.field, fix="download it again")
    for start in head:
        is_headless = len(start.cells) == len(_OPENCELLID_COLUMNS) and start.cells[0] in _RADIOS
        names = _OPENCELLID_COLUMNS if is_headless else [_column_name(cell) for cell in start.cells]
        for layout in LAYOUTS:
            if {*layout.columns, layout.marker_column} <= {*names, ""}:
                table.begin(start, has_headings=not is_headless)
                are_stations = layout.kind == "users" and _is_named_for_stations(table.name)
                return LAYOUTS[0] if are_stations else layout, [names.index(name) for name in layout.columns]
    for start in (start for start in head if start.separator == head[0].separator):
        if heading := _TIME_HEADING.fullmatch(re.sub(r"[ _()\[\]]", "", ",".join(start.cells).casefold())):
            table.begin(start, is_list=True)
            return Layout("arrivals", ("ms" if heading["unit"] == "ms" else "time",)), [0]
    if _ONE_TIME.fullmatch(",".join(head[0].cells)):
        table.begin(head[0], has_headings=False, is_list=True)
        return Layout("arrivals", ("time",)), [0]
    layouts = "; ".join(", ".join(filter(None, (layout.marker_column, *layout.columns))) for layout in LAYOUTS)
    fix = f"name them in one of the first {HEAD_LINES} lines, as published: {layouts}; or keep one column, `time`"
    raise Refused(f"{table.name} matches no known trace layout", field=table.field, fix=fix)
