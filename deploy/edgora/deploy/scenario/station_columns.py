"""Reads the columns of a file of stations that describe a server, such as `slots` or `speed (GHz)`."""

import re
import unicodedata
from collections.abc import Collection, Iterator, Sequence
from typing import Any

import msgspec

from edgora.city.tracks.points import PlaceRow
from edgora.city.tracks.reading import PlaceTable
from edgora.deploy.scenario.quantities import plain_numbers
from edgora.deploy.scenario.tables import Server
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused

_TYPES = {field.name: field.type for field in msgspec.structs.fields(Server) if field.name not in {"x_m", "y_m"}}
_KEYS = {key: key for key in _TYPES} | {"delay": "delay_ms"}
_HEADING = re.compile(r"(.*?)\s*(?:[(\[](.*)[)\]])?", re.DOTALL)
_LABEL = re.compile(r"(.*[ _])?(id|index|name|address)", re.IGNORECASE)
_HERTZ = {unit.casefold(): unit for unit in ("Hz", "kHz", "MHz", "GHz")}
"""Headings may be in capitals. Other units keep their case, which tells bits from bytes."""
_TRUTH = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
_MIN_BARE = {"speed": 100_000, "capacity": 100_000, "uplink": 100_000}
"""A smaller number without a unit is surely meant in GHz, MIPS or Mbit/s."""


class StationColumns:
    """The columns of one file. A key that the scenario has `stated` replaces its column. Raises Refused."""

    def __init__(self, file: str, table: PlaceTable, stated: Collection[str]) -> None:
        self._file, self._table = file, table.table
        self._columns: dict[str, tuple[int, str]] = {}
        """Each key's index among the headings, and its unit."""
        self._replaced: list[str] = []
        self._unread: list[str] = []
        for index, heading in table.unread.items():
            parts = _HEADING.fullmatch(unicodedata.normalize("NFKC", heading))
            assert parts is not None  # the pattern fits any text
            key = _KEYS.get(re.sub(r"[\s-]+", "_", parts[1].casefold()))
            if key == "radio" and not any(rows[0].cells[index].casefold() in _TRUTH for rows in table.rows):
                key = None  # OpenCelliD's column of this name says LTE or GSM
            if key is None:
                self._unread += [] if _LABEL.fullmatch(heading) else [heading]
            elif key in stated:
                self._replaced.append(key)
            elif key in self._columns:
                raise Refused(f"{file} has two columns for {key}", fix="remove one")
            else:
                self._columns[key] = index, (parts[2] or "").strip()

    def notes(self) -> Iterator[str]:
        """Yield a line for each kind of column that is not used."""
        if self._replaced:
            yield f"{self._file}: the scenario's keys replace the columns {', '.join(self._replaced)}"
        if self._unread:
            unread = ", ".join(map(repr, self._unread))
            yield f"{self._file}: columns not read: {unread:.200}; to use one, name it as a server's key, such as `speed (GHz)`"

    def terms(self, rows: Sequence[PlaceRow]) -> dict[str, Any]:
        """Return the keys of the server that the rows of one place describe."""
        first, *others = ({key: self._value(row, key) for key in self._columns} for row in rows)
        for row, other in zip(rows[1:], others, strict=True):
            if other != first:
                detail = f"{self._file}: lines {rows[0].line} and {row.line} describe different servers at one place"
                raise Refused(detail, fix="remove one, or move it a little")
        return first

    def _value(self, row: PlaceRow, key: str) -> Any:
        index, unit = self._columns[key]
        cell = " ".join(self._table.plain(word, row.line, index) for word in row.cells[index].split())
        text = f"{cell} {_HERTZ.get(unit.casefold(), unit)}" if unit and cell[-1:].isdigit() else cell
        where = f"{self._file}, line {row.line}: {key} is {text!r:.40}"
        otherwise = f"or state {key} in the scenario, which replaces the column"
        if not cell:
            raise Refused(where, fix=f"fill it in, {otherwise}")
        try:
            given: object = float(text)
        except ValueError:
            given = text
        if isinstance(given, float) and not _MIN_BARE.get(key, 0) <= given < float("inf"):
            fix = "give its unit, as in `speed (GHz)`" if key in _MIN_BARE else "write a number that is not negative"
            raise Refused(where, fix=f"{fix}, {otherwise}")
        try:
            value = _TRUTH.get(text.casefold(), text) if _TYPES[key] is bool else plain_numbers(given, key, key)
            return msgspec.convert(value, prepared(_TYPES[key]))
        except Refused as error:
            raise Refused(f"{where}, which is no quantity of its kind", fix=error.fix) from None
        except msgspec.ValidationError as error:
            raise Refused(f"{where}: {error}", fix=f"correct it, {otherwise}") from None
