"""Reads positions from XML: GPX, and the floating car data of SUMO."""

import math
import re
from array import array
from xml.parsers import expat

from edgora.city.tracks.points import DEGREES, FIELD, Found, Rows, number, seconds
from edgora.wire.errors import Refused

_POINTS = frozenset(("trkpt", "rtept", "wpt"))
_SUMO_IN_DEGREES = re.compile(r'<fcd-output\.geo value="(true|1)"')
"""SUMO repeats its options in a comment."""


class _Gpx:
    """Takes the tracks and routes; if there are none, the waypoints as people who stand."""

    name = "GPX"

    def __init__(self) -> None:
        self._ways: Rows = {}
        self._places: Rows = {}
        self._names: dict[str, str] = {}
        self._point, self._way_count = [math.nan] * 3, 0

    def begin(self, tag: str, attributes: dict[str, str], where: str) -> None:
        self._way_count += tag in {"trk", "rte"}
        if tag in _POINTS:
            axes = ("lon", "longitude"), ("lat", "latitude")
            self._point = [math.nan, *(number(attributes.get(short, ""), name, where) for short, name in axes)]

    def end(self, tags: list[str], text: str, where: str) -> None:
        if tags[-2:] in (["trkpt", "time"], ["rtept", "time"]):
            self._point[0] = seconds(text.strip(), where)
        elif tags[-2:] in (["trk", "name"], ["rte", "name"]):
            self._names[str(self._way_count)] = text.strip()
        elif tags[-1] in _POINTS:
            rows, name = (self._places, len(self._places)) if tags[-1] == "wpt" else (self._ways, self._way_count)
            rows.setdefault(str(name), array("d")).extend(self._point)

    def found(self, _text: str) -> Found:
        ways = {f"{way} {self._names.get(way, '')}": rows for way, rows in self._ways.items()}
        return Found(ways or self._places, self.name, DEGREES, shares_clock=False)


class _Sumo:
    name = "XML of SUMO"

    def __init__(self) -> None:
        self._rows: Rows = {}
        self._at_s = math.nan

    def begin(self, tag: str, attributes: dict[str, str], where: str) -> None:
        if tag == "timestep":
            self._at_s = seconds(attributes.get("time", ""), where)
        elif tag in {"vehicle", "person", "container"}:
            place = (number(attributes.get(axis, ""), axis, where) for axis in "xy")
            self._rows.setdefault(f"{tag} {attributes.get('id')}", array("d")).extend((self._at_s, *place))

    def end(self, tags: list[str], text: str, where: str) -> None:
        """All is in the attributes."""

    def found(self, text: str) -> Found:
        return Found(self._rows, self.name, DEGREES if _SUMO_IN_DEGREES.search(text) else None, lists_all_present=True)


def read_xml(text: str, file: str) -> Found:
    reader: _Gpx | _Sumo = _Gpx()
    open_tags: list[str] = []
    inner_text: list[str] = []
    parser = expat.ParserCreate("utf-8")
    skipped_lines = text[: len(text) - len(text.lstrip())].count("\n")

    def where() -> str:
        return f"{file}, line {parser.CurrentLineNumber + skipped_lines}"

    def begin(tag: str, attributes: dict[str, str]) -> None:
        nonlocal reader
        open_tags.append(tag := tag.rpartition(":")[2])
        inner_text.clear()
        if open_tags == ["fcd-export"]:
            reader = _Sumo()
        elif len(open_tags) == 1 and tag != "gpx":
            fix = "export it as GPX or CSV, or from SUMO by --fcd-output"
            raise Refused(f"{file} is XML of the kind <{tag[:40]}>", field=FIELD, fix=fix)
        reader.begin(tag, attributes, where())

    def end(_: str) -> None:
        reader.end(open_tags, "".join(inner_text), where())
        inner_text.clear()
        open_tags.pop()

    def refuse_entities(*_: object) -> None:
        raise Refused(f"{where()}: a file of positions declares no entities", field=FIELD, fix="export the file again")

    parser.StartElementHandler, parser.EndElementHandler, parser.CharacterDataHandler = begin, end, inner_text.append
    parser.EntityDeclHandler = refuse_entities
    try:
        parser.Parse(text.lstrip().encode(), True)
    except expat.ExpatError as error:
        detail = f"{where()}: the {reader.name} is damaged or cut off: {expat.ErrorString(error.code)}"
        raise Refused(detail, field=FIELD, fix="export the file again") from None
    return reader.found(text)
