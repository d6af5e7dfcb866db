"""Reads the movement files of network simulators: ns-2's commands, and BonnMotion's waypoints."""

import math
import re
from array import array
from collections import defaultdict
from collections.abc import Iterator
from itertools import chain, pairwise

from edgora.city.tracks.points import FIELD, Found, Rows, number
from edgora.wire.errors import Refused

_NS2 = re.compile(
    r'(?:\$ns_? at (?P<at>\S+) " ?)?\\?\$node_\((?P<node>\d{1,9})\) '
    r'(?:set (?P<axis>[XYZ])_ (?P<value>[^ ";]+)|setdest (?P<x>\S+) (?P<y>\S+) (?P<speed>[^ ";]+))[ ";]*'
)
_Command = tuple[float, str | None, list[float]]
"""Its time, the axis that it sets, and its numbers. Without an axis they are a destination and a speed."""


def _lines(text: str, file: str) -> Iterator[tuple[str, list[str]]]:
    for index, line in enumerate(text.split("\n"), 1):
        if words := line.partition("#")[0].split():
            yield f"{file}, line {index}", words


def is_ns2(text: str) -> bool:
    return "$node_(" in text


def read_ns2(text: str, file: str) -> Found:
    commands = defaultdict[int, list[_Command]](list)
    for where, words in _lines(text, file):
        if "god_" in (line := " ".join(words)):  # the numbers of hops, for a routing protocol
            continue
        if (found := _NS2.fullmatch(line)) is None:
            raise Refused(f"{where}: {line[:60]!r} is no movement of ns-2", field=FIELD, fix="fix or remove this line")
        values = [number(found[name], name, where) for name in ("value", "x", "y", "speed") if found[name]]
        at_s = -math.inf if found["at"] is None else number(found["at"], "the time", where)
        commands[int(found["node"])].append((at_s, found["axis"], values))
    return Found({f"node {node}": _way(commands[node]) for node in sorted(commands)}, "ns-2", "m")


def _way(commands: list[_Command]) -> "array[float]":
    """A node goes towards its destination until it arrives, or gets its next command."""
    way = [[0.0, 0.0, 0.0]]
    for at_s, axis, values in sorted(commands, key=lambda command: command[0]):
        if len(way) > 1 and way[-1][0] > at_s:
            share = (at_s - way[-2][0]) / (way[-1][0] - way[-2][0])
            way[-1] = [
                at_s,
                *(start + share * (end - start) for start, end in zip(way[-2][1:], way[-1][1:], strict=True)),
            ]
        elif way[-1][0] < at_s:
            way.append([at_s, *way[-1][1:]])
        if axis in {"X", "Y"}:
            if len(way) > 1 and way[-2][0] < at_s:  # a jump
                way.append(way[-1].copy())
            way[-1][1 if axis == "X" else 2] = values[0]
        elif axis is None and values[2] > 0 and (metres := math.dist(way[-1][1:], values[:2])):
            way.append([way[-1][0] + metres / values[2], *values[:2]])
    return array("d", chain.from_iterable(way))


def read_bonnmotion(text: str, file: str) -> Found:
    """Each line is a node's waypoints: time, x, y, and z if the file begins with #3D."""
    width = 4 if text.lstrip().startswith("#3D") else 3
    rows: Rows = {}
    for where, words in _lines(text, file):
        values = [number(word, "a value", where) for word in words]
        if len(values) % width or any(later < earlier for earlier, later in pairwise(values[::width])):
            fix = "if its waypoints have heights, begin the file with a line #3D"
            raise Refused(f"{where} is not waypoints of {width} numbers in order of time", field=FIELD, fix=fix)
        rows[where.replace(" ", "/")] = array("d", (value for index, value in enumerate(values) if index % width < 3))
    return Found(rows, "BonnMotion", "m")
