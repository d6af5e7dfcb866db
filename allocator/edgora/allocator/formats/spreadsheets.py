"""Instances of allocation problems as CSV or Parquet tables. Each field of an instance's JSON becomes a column.

    price,size,deadline,origin,capacity,freq,...,fee
    9,12,8,0,363,10,...,0.01
    7,13,2,1,330,6
    6,10,18,0

A list fills its column, and a scalar fills only the first row. A field of `params` has the heading `params.NAME`. A
matrix takes several columns: `gain[0]`, `gain[1]` and so on. `edgora draw PROBLEM --out FILE.csv` writes an example.
"""

import csv
import difflib
import io
import logging
import math
import re
from collections.abc import Collection, Mapping, Sequence
from itertools import zip_longest
from typing import Any

import msgspec

from edgora.foundation.extras import install_command
from edgora.reading.names import name_key
from edgora.reading.tables import ARCHIVES, Table
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.numerals import to_float

MAX_FILE_BYTES = 2**29
"""The limit for an instance or a solution. The largest instance has 20 million numbers of 20 characters."""
PACKED = (b"PAR1", *ARCHIVES)
"""How Parquet, gzip and workbooks begin."""
_log = logging.getLogger(__name__)
_REMARKS = re.compile(r"(.*[ _])?(note|remark|comment|description)s?|(task[ _]?)?(name|label|id)|task", re.IGNORECASE)
_IMPLIED_FIELDS = ("problem", "version")  # each has only one allowed value, so it needs no column
_MAX_PARQUET_CELLS = 50_000_000
"""A small file can hold billions of equal cells. The largest instance has 20 million."""


def to_csv(document: Mapping[str, Any]) -> str:
    """An instance's JSON document as CSV."""
    columns: dict[str, Sequence[Any]] = {}
    for name, value in document.items():
        if name in _IMPLIED_FIELDS or value is None:
            continue
        if isinstance(value, Mapping):
            columns |= {f"{name}.{key}": [entry] for key, entry in value.items()}
        elif isinstance(value, list) and value and isinstance(value[0], list):
            columns |= {f"{name}[{index}]": column for index, column in enumerate(zip(*value, strict=True))}
        elif isinstance(value, list) and value and isinstance(value[0], Mapping):
            # One object per time slot. A one-slot instance needs no such list: its fields are at the top level.
            raise Refused(f"{name} has several slots: a table holds one", field="--out", fix="write JSON")
        else:
            columns[name] = value if isinstance(value, list) else [value]
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerow(columns)
    writer.writerows(zip_longest(*columns.values(), fillvalue=""))
    return text.getvalue()


def read_csv(data: bytes, kind: type[Any], what: str) -> dict[str, Any]:
    """Convert a table to a JSON-like document for the Struct `kind`.

    `what` names the file in error messages. Raises Refused naming line, column and fix.
    """
    table = Table(as_csv(data, what), what, "$", MAX_FILE_BYTES)
    field_types = {field.encode_name: msgspec.inspect.type_info(field.type) for field in msgspec.structs.fields(kind)}
    start = next((start for start in table.head() if _is_heading(start.cells, field_types)), None)
    if start is None:
        detail = f"{what} is neither a JSON document nor a table: no line names its columns"
        raise Refused(detail, field="$", fix=f"name them as the fields: {', '.join(field_types)}")
    absent: dict[str, Any] = {"seed": None, "params": {}}  # for a hand-written table, which no seed has drawn
    document = {name: value for name, value in absent.items() if name in field_types}
    # A field with only one allowed value needs no column.
    required = {field.encode_name for field in msgspec.structs.fields(kind) if field.required}
    document |= {
        name: info.values[0]
        for name, info in field_types.items()
        if name in required and isinstance(info, msgspec.inspect.LiteralType)
    }
    table.begin(start)
    headings, where = table.headings, table.where(start.line)
    texts = [name for name, kind in field_types.items() if msgspec.inspect.StrType in _leaves(kind)]
    body = list(table.rows([position for position, heading in enumerate(headings) if _match_name(heading, texts)]))
    seen = set()
    # The columns of a matrix are appended to its rows, so they are taken in the order of their indices.
    for position, heading in sorted(enumerate(headings), key=lambda column: _matrix_column(column[1]) or 0):
        column = [(line, cells[position]) for line, cells in body]
        while column and not column[-1][1]:  # drop the empty cells at the end
            column.pop()
        if not column:
            continue
        if not heading:
            raise Refused(f"{where}: column {position + 1} has values and no name", field="$", fix="name it")
        if _REMARKS.fullmatch(heading) and _match_name(heading, field_types) is None:
            _log.warning("%s: the column %.40r is no field, and is skipped as remarks", where, heading)
            continue
        target = _parse_heading(heading, field_types, where)
        name, param, matrix_column = target
        if target in seen:
            raise Refused(f"{where}: there are two columns {heading}", field=heading, fix="leave one out")
        seen.add(target)
        leaves = _leaves(field_types[name], param)
        values = [_parse_cell(table, cell, line, position, leaves) for line, cell in column]
        if matrix_column is not None:
            matrix = document.setdefault(name, [[] for _ in values])
            if len(values) != len(matrix):
                detail = f"{where}: {heading} has {len(values)} values, the first column of {name} has {len(matrix)}"
                raise Refused(detail, field=heading, fix="give all its columns the same length")
            for row, value in zip(matrix, values, strict=True):
                row.append(value)
        elif param:
            document.setdefault(name, {})[param] = values[0]
        else:
            document[name] = values if _axes(field_types[name]) else values[0]
    return document


def _leaves(kind: msgspec.inspect.Type, param: str = "") -> set[type]:
    """Return the kinds of the single values that a field takes, or its entry `param`."""
    if isinstance(kind, msgspec.inspect.UnionType):
        return {leaf for each in kind.types for leaf in _leaves(each)}
    if isinstance(kind, msgspec.inspect.CollectionType):
        return _leaves(kind.item_type)
    if isinstance(kind, msgspec.inspect.StructType):
        return next((_leaves(field.type) for field in kind.fields if field.encode_name == param), {type(kind)})
    return {type(kind)}


def _parse_heading(
    heading: str, field_types: Mapping[str, msgspec.inspect.Type], where: str
) -> tuple[str, str, int | None]:
    """Parse a heading into (field, name within `params` or "", matrix column index or None). Raises Refused."""
    prefix = _field_name(heading)
    param = heading.partition(".")[2]
    matrix_column = _matrix_column(heading)
    name = _match_name(prefix, field_types)
    if name is not None:
        kind = field_types[name]
        if isinstance(kind, msgspec.inspect.StructType):
            if param:
                return name, _match_name(param, [field.encode_name for field in kind.fields]) or param, None
        elif not param and (matrix_column is None or _axes(kind) == 2):
            return name, "", matrix_column
    # A field's exact name can be wrong too, such as `params` without `.NAME`. Do not suggest it as its own fix.
    similar = difflib.get_close_matches(prefix.casefold(), set(field_types) - {heading}, 1)
    fix = f"perhaps {similar[0]}" if similar else f"fields are {', '.join(field_types)}"
    fix += "; if it does not change the problem, call it `note`"
    raise Refused(f"{where}: {heading} is not a field", field=heading, fix=fix)


def as_csv(data: bytes, what: str) -> bytes:
    """Convert a Parquet file to CSV, and return any other file as it is."""
    if not data.startswith(b"PAR1"):
        return data
    try:
        from pyarrow import ArrowException, parquet
    except ImportError:
        raise Refused(
            f"{what}: Parquet files need a library that is not installed",
            field="$",
            fix=f"save the table as CSV, or: {install_command('parquet')}",
        ) from None
    try:
        file = parquet.ParquetFile(io.BytesIO(data))
        if (cells := file.metadata.num_rows * file.metadata.num_columns) > _MAX_PARQUET_CELLS:
            raise TooLarge(f"{what} has {cells:,} cells; at most {_MAX_PARQUET_CELLS:,} are read", field="$")
        columns = file.read().to_pydict()
    except (ArrowException, OSError) as error:
        raise Refused(f"{what} is not a complete Parquet file: {error}", field="$") from None
    text = io.StringIO()
    csv.writer(text).writerows([columns, *zip(*columns.values(), strict=True)])
    return text.getvalue().encode()


def _match_name(heading: str, names: Collection[str]) -> str | None:
    """Return the name that matches the heading exactly, else the only other spelling of it, else None."""
    if heading in names:
        return heading
    matches = [name for name in names if name_key(name) == name_key(heading)]
    return matches[0] if len(matches) == 1 else None


def _is_heading(cells: Sequence[str], names: Collection[str]) -> bool:
    """Whether more than half of the row's non-empty cells name a field."""
    filled = [cell for cell in cells if cell]
    return 2 * sum(_match_name(_field_name(cell), names) is not None for cell in filled) > len(filled)


def _field_name(heading: str) -> str:
    return re.split(r"[.\[]", heading)[0]


def _matrix_column(heading: str) -> int | None:
    """Return the index in a matrix heading such as `gain[2]`, or None."""
    match = re.search(r"\[(\d+)\]$", heading)
    return None if match is None else int(match[1])


def _parse_cell(table: Table, cell: str, line: int, column: int, leaves: set[type]) -> int | float | str | None:
    may_be_null = msgspec.inspect.NoneType in leaves
    if may_be_null and cell.casefold() == "null":
        return None
    if not cell:
        heading = table.headings[column]
        fix = "write a number, or null" if may_be_null else None
        raise Refused(f"{table.where(line)}: {heading} has an empty cell between values", field=heading, fix=fix)
    if msgspec.inspect.StrType in leaves:
        # A whole number stays one, because tasks and servers are then taken in ascending order.
        whole = re.fullmatch(r"([-+]?\d{1,19})([.,]0+)?", cell)
        return cell if whole is None else int(whole[1])
    text = table.plain(cell, line, column)
    if math.isnan(number := to_float(text)):
        if leaves <= {msgspec.inspect.IntType, msgspec.inspect.FloatType, msgspec.inspect.NoneType}:
            raise table.refusal(cell, line, column, "is not a number", "write only a number, without a unit")
        return cell
    if text.lstrip("+-").isdecimal() and abs(number) <= 2**63:
        return int(text)  # exact: a long seed has more digits than a float
    return int(number) if number.is_integer() and abs(number) < 2**53 else number  # floats are exact below 2^53


def _axes(kind: msgspec.inspect.Type) -> int:
    """Return the number of axes: 0 for a scalar, 1 for a list, 2 for a matrix."""
    union = kind.types if isinstance(kind, msgspec.inspect.UnionType) else (kind,)
    return max((1 + _axes(t.item_type) for t in union if isinstance(t, msgspec.inspect.CollectionType)), default=0)
