"""The journal's tables, and a record as a row: a column for each field of `Record`, and JSON for the caller's remarks."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, cast, get_args, get_origin, get_type_hints

import msgspec

from edgora.client.tasks.records import Key, Record, stage_after, unfinished_until_ms
from edgora.client.tasks.stored.database import Database
from edgora.wire.errors import Refused

_FORMAT = 2
"""A change of `Record` or of `_SCHEMA` is a new format, and needs a step in `prepare`."""
_KINDS: Mapping[str, type] = {name: get_origin(hint) or hint for name, hint in get_type_hints(Record).items()}
_SQL_TYPES: Mapping[type, str] = {str: "TEXT", int: "INTEGER", bool: "INTEGER", list: "TEXT"}
_COLUMNS = ", ".join(f"[{name}]" for name in _KINDS)
_SCHEMA = (
    f"""CREATE TABLE tasks (
        number INTEGER PRIMARY KEY, task BLOB NOT NULL UNIQUE, touched_ms INTEGER NOT NULL, unfinished_until_ms INTEGER,
        remarks TEXT, {", ".join(f"[{name}] {_SQL_TYPES[kind]}" for name, kind in _KINDS.items())}
    )""",
    *(
        f"CREATE INDEX tasks_by_{name} ON tasks ({name}) WHERE {name} IS NOT NULL"
        for name in (*get_args(Key), "unfinished_until_ms")
    ),
    "CREATE INDEX tasks_by_touched_ms ON tasks (touched_ms)",
    "CREATE TABLE lines_read (bytes INTEGER NOT NULL, lines INTEGER NOT NULL, digest BLOB NOT NULL)",
    "INSERT INTO lines_read VALUES (0, 0, x'')",
    """CREATE TABLE handed (
        number INTEGER PRIMARY KEY, map TEXT NOT NULL UNIQUE, map_key TEXT NOT NULL, client TEXT NOT NULL,
        until_ms INTEGER NOT NULL
    )""",
    "CREATE INDEX handed_by_client ON handed (client, map_key)",
    "CREATE INDEX handed_by_until_ms ON handed (until_ms)",
)
_SINCE_FORMAT_2 = (
    "CREATE TABLE open_maps (number INTEGER PRIMARY KEY, map TEXT NOT NULL UNIQUE, map_key TEXT NOT NULL)",
    "CREATE INDEX open_maps_by_map_key ON open_maps (map_key)",
    """INSERT INTO open_maps (map, map_key) SELECT map, map_key FROM tasks WHERE map NOTNULL AND map_key NOTNULL
        GROUP BY map HAVING total(closed) = 0 ORDER BY min(number)""",
    f"PRAGMA user_version = {_FORMAT}",
)
_MOST_ROWS = 1_024


def prepare(database: Database) -> None:
    """Make the tables of a new journal. Raises Refused for one of a later release."""
    ((found,),) = database.run("PRAGMA user_version")
    if found > _FORMAT:
        detail = f"journal {database.path} has format {found}, and this release reads {_FORMAT}"
        raise Refused(detail, field="journal", fix="upgrade Edgora")
    if found < _FORMAT:
        with database.transaction():
            for statement in _SINCE_FORMAT_2 if found else (*_SCHEMA, *_SINCE_FORMAT_2):
                database.run(statement)


def select(database: Database, clause: str, values: Sequence[object] = ()) -> list[tuple[bytes, Record]]:
    rows = database.run(f"SELECT task, remarks, {_COLUMNS} FROM tasks {clause}", values)
    return [(row[0], _record_of(row[1], row[2:])) for row in rows]


def read(database: Database, task: bytes) -> Record | None:
    return dict(select(database, "WHERE task = ?", (task,))).get(task)


def newest_first(
    database: Database, condition: str = "1", values: Sequence[object] = ()
) -> Iterator[tuple[bytes, Record]]:
    """Rows are read in growing pages: most callers want only the first, and an open cursor would hold a lock."""
    query = f"SELECT number, task, remarks, {_COLUMNS} FROM tasks WHERE {condition} AND number < ?"
    before, count = 2**63 - 1, 2
    while True:
        rows = database.run(f"{query} ORDER BY number DESC LIMIT ?", (*values, before, count))
        yield from ((row[1], _record_of(row[2], row[3:])) for row in rows)
        if len(rows) < count:
            return
        before, count = rows[-1][0], min(8 * count, _MOST_ROWS)


def write(database: Database, task: bytes, fields: Mapping[str, Any], now_ms: int) -> None:
    """Add fields to a task's record, inside a transaction. They include the stage."""
    earlier = read(database, task)
    fields = {**fields, "stage": stage_after(earlier, fields["stage"])}
    record = {**(earlier or {}), **fields}
    if _has_column("map", map_id := record.get("map")):
        if fields.get("closed"):
            database.run("DELETE FROM open_maps WHERE map = ?", (map_id,))
        elif _has_column("map_key", key := fields.get("map_key")):
            _note_open(database, map_id, key)
    remarks = {name: value for name, value in record.items() if not _has_column(name, value)}
    cells = {name: None if name in remarks else _cell(value) for name, value in fields.items() if name in _KINDS}
    cells["remarks"] = _cell(remarks or None)
    cells["touched_ms"], cells["unfinished_until_ms"] = now_ms, unfinished_until_ms(cast("Record", record))
    names, marks = ", ".join(f"[{name}]" for name in cells), ", ".join("?" * len(cells))
    if earlier is None:
        database.run(f"INSERT INTO tasks ({names}, task) VALUES ({marks}, ?)", (*cells.values(), task))
    else:
        database.run(f"UPDATE tasks SET ({names}) = ({marks}) WHERE task = ?", (*cells.values(), task))


def _note_open(database: Database, map_id: object, key: object) -> None:
    known = "SELECT 1 FROM open_maps WHERE map = ?", "SELECT 1 FROM tasks WHERE map = ? AND closed LIMIT 1"
    if not any(database.run(query, (map_id,)) for query in known):
        database.run("INSERT INTO open_maps (map, map_key) VALUES (?, ?)", (map_id, key))


def _has_column(name: str, value: object) -> bool:
    """A remark may have a column's name and another type. It must come back as it was given."""
    return type(value) is _KINDS.get(name) and not (isinstance(value, int) and value.bit_length() > 63)


def _cell(value: object) -> object:
    return msgspec.json.encode(value).decode() if isinstance(value, list | dict) else value


def _record_of(remarks: str | None, cells: Sequence[Any]) -> Record:
    record = {
        name: msgspec.json.decode(cell) if kind is list else kind(cell)
        for (name, kind), cell in zip(_KINDS.items(), cells, strict=True)
        if cell is not None
    }
    return cast("Record", record if remarks is None else record | msgspec.json.decode(remarks))
