"""Assignment problems as plain tables of values and weights, without any paper's model (experiments.md).

    task,server,value,weight,room      a row for each pair that is allowed; tasks and servers may have names
    value[0],value[1],weight,room      a row for each task, a column for each server; `weight[0]` .. if weights differ

A field `goal` may say `min` for costs. Names match by `name_key`. In a matrix, `null` forbids a pair.

JSON has the same fields as lists. The third layout is that of OR-Library's generalised assignment problems, numbers
between white space: servers, tasks, all values and then all weights server by server, and each server's room. A file
with several problems begins with their count.
"""

import logging
import math
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Literal

import numpy as np

from edgora.allocator.formats.arrays import LARGEST, Bools, Count, FieldRule, Floats, Ints, StrictStruct, checked_array
from edgora.allocator.formats.files import read_instance
from edgora.allocator.formats.long_lists import LongList
from edgora.allocator.formats.spreadsheets import MAX_FILE_BYTES, PACKED, as_csv
from edgora.allocator.table import REJECTED, Plan, Table, resolution_of
from edgora.allocator.view import RoundView
from edgora.reading.names import check_spellings, name_key
from edgora.reading.tables import read_whole
from edgora.reading.text import decode_text
from edgora.wire.errors import Refused

_log = logging.getLogger(__name__)
_WHAT = "table of values and weights"
_MOST_MAXIMISED_TASKS = 60
"""OR-Library's gap1 to gap12 have up to this many tasks and are maximised. Its larger sets, A to E, are minimised."""
_MAX_PAIRS = 50_000_000
"""A table of rows may name few pairs of very many tasks and servers. This keeps its arrays within 400 MB each."""
_VALUES, _SIZES = (-LARGEST, LARGEST), (0.0, LARGEST)
_ROOM_TOLERANCE = 1e-9
"""Weights that are not whole may exceed a room by this fraction, so that 0.1 and 0.2 fit into 0.3."""
_JUMP = 100.0
"""A regret that is this many times the next smaller one is probably meant to forbid its pair."""


class PlainOptions(StrictStruct, frozen=True):
    """The settings `instance.NAME`."""

    number: Count = 1
    """Which of a file's problems or rounds to read."""
    goal: Literal["max", "min"] | None = None
    """`min` reads values as costs, and every task must then be placed. The default is `max`, or that of OR-Library."""


class _Document(StrictStruct, frozen=True):
    value: list[float | list[float | None]]
    weight: list[float | list[float | None]]
    room: list[float]
    task: list[int | str] | None = None
    server: list[int | str] | None = None
    goal: Literal["max", "min"] = "max"
    seed: None = None  # the reader of spreadsheets adds these two to every table
    params: dict[str, Any] = {}


@dataclass(frozen=True, eq=False)
class PlainInstance(RoundView):
    """Arrays are (n,m), servers by tasks, but `room`. It has no times, so a policy sees no deadline.

    A `Table` lets a plan leave tasks out. If all must be placed, a pair's value in it is therefore a bonus minus the
    pair's regret, which is how much worse it is than its task's best pair. No constant or unit of the file remains in
    that. Leaving a task out then has the bonus as its regret, which only adds choices. So with any bonus, a bound on the
    table is one on the instance, and an optimal plan of the table that places all tasks is optimal for the instance.
    """

    value: Floats
    weight: Floats
    room: Floats
    allowed: Bools
    goal: Literal["max", "min"]
    places_all: bool
    """Whether a plan must place every task."""

    @property
    def sign(self) -> float:
        return 1.0 if self.goal == "max" else -1.0

    @cached_property
    def _gains(self) -> Table:
        """The table of the file's own values, negated if they are costs."""
        gain = self.sign * self.value
        if (self.weight == np.floor(self.weight)).all() and self.weight.sum() < 2**53:  # solvers are quicker with these
            return Table(gain, self.weight.astype(np.int64), self.room.astype(np.int64), self.allowed)
        return Table(gain, self.weight, self.room * (1.0 + _ROOM_TOLERANCE), self.allowed)

    @cached_property
    def _best_gains(self) -> Floats:
        """Of each task (m,); 0 if it fits nowhere."""
        best: Floats = self._gains.value.max(axis=0, where=self._gains.feasible, initial=-np.inf)
        return np.where(np.isfinite(best), best, 0.0)

    def _regrets(self) -> Floats:
        return np.where(self._gains.feasible, self._best_gains - self._gains.value, 0.0)

    @cached_property
    def bonuses(self) -> list[float]:
        """The bonuses to try until a plan places all tasks, ascending. A large one hides the differences between pairs.

        The regrets are cut off at each jump, and at last not at all. Each cut has two bonuses: one that makes all pairs
        below it worth taking, and one that values one more task above all their regrets together.
        """
        regrets = self._regrets()
        steps = np.unique(regrets[regrets > 0.0])
        if not len(steps):
            return [1.0]
        nearest = regrets.min(axis=0, where=regrets > 0.0, initial=np.inf)
        steps = steps[steps >= np.quantile(nearest[np.isfinite(nearest)], 0.25, method="lower")]  # not at near ties
        cuts = steps[np.append(steps[1:] > _JUMP * steps[:-1], True)].tolist()
        sums = (math.fsum(regrets.max(axis=0, where=regrets <= cut, initial=0.0)) for cut in cuts)
        return sorted({cut + more for cut, total in zip(cuts, sums, strict=True) for more in (cut, total)})

    def table_with(self, bonus: float) -> Table:
        regrets = self._regrets()
        resolution = resolution_of(regrets, self._gains.feasible & (regrets < bonus))
        return replace(self._gains, value=bonus - regrets, known_resolution=resolution)

    @cached_property
    def table(self) -> Table:
        return self.table_with(self.bonuses[0]) if self.places_all else self._gains

    def objective(self, plan: Plan) -> float:
        """Return the sum of the file's values over the plan's pairs."""
        tasks = np.flatnonzero(plan != REJECTED)
        return math.fsum(self.value[plan[tasks], tasks])

    def bound(self, on_table: float) -> float:
        """Convert a bound on `table` to one on the objective: an upper one for `max`, a lower one for `min`."""
        if not self.places_all:
            return on_table
        return self.sign * math.fsum([*self._best_gains.tolist(), on_table, -self.bonuses[0] * self.m])

    @property
    def work(self) -> Floats:
        mean: Floats = self.weight.sum(axis=0) / np.maximum(self.allowed.sum(axis=0), 1)
        return mean

    @property
    def size(self) -> Floats:
        return self.work

    @property
    def deadline(self) -> Floats:
        return np.full(self.m, np.inf)

    @property
    def time(self) -> Floats:
        return np.zeros((self.n, self.m))

    @property
    def price(self) -> Floats:
        return np.full(self.m, np.nan)

    @property
    def origin(self) -> Ints:
        return np.full(self.m, REJECTED)

    @property
    def speed(self) -> Floats:
        return np.full(self.n, np.nan)


def read_plain(data: bytes, options: PlainOptions) -> PlainInstance | None:
    """Return the instance, or None if the file is in none of these layouts. Raises Refused if it is, and is wrong."""
    if data.startswith(PACKED):
        text = read_whole(as_csv(data, "instance"), "instance", "$", MAX_FILE_BYTES)
    else:
        text = decode_text(data, "instance")
    if re.fullmatch(r"\s*\d+\s+\d+\s[\d\s.eE+-]*", text):
        return _read_or_library(text.split(), options)
    if not _names_our_columns(text):
        return None
    del text  # up to four times as large as the file
    _check_number(options.number, 1)
    document = read_instance(data, _Document, _WHAT, in_pieces=True)
    has_pairs = document.task is not None and not _is_matrix(document.value)
    value, weight, room, allowed = (_by_pairs if has_pairs else _by_tasks)(document)
    goal = options.goal or document.goal
    return PlainInstance(value, weight, room, allowed, goal, places_all=goal == "min")


def _names_our_columns(text: str) -> bool:
    """A table that lacks a column is still ours, so that the refusal names that one, and not the paper's fields."""

    def has(name: str) -> bool:
        return re.search(rf"\b{name}\b", text, re.IGNORECASE) is not None

    return (has("value") and has("weight")) or (has("(value|weight|room)s?") and not has("price"))


def _is_matrix(rows: Sequence[object]) -> bool:
    return bool(rows) and isinstance(rows[0], list | LongList | np.ndarray)


def _array(name: str, values: Any, limits: tuple[float, float], *shape: int) -> Floats:
    axes = "ab"[: len(shape)]
    return checked_array(
        name, values, FieldRule(axes, *limits, allow_null=len(shape) == 2), dict(zip(axes, shape, strict=True))
    )


def _by_tasks(document: _Document) -> tuple[Floats, Floats, Floats, Bools]:
    n, m = len(document.room), len(document.value)
    if not (n and m):
        raise Refused(f"{_WHAT}: it has {m} tasks and {n} servers", field="value", fix="give at least one of each")
    # The numbers come first: names take far more memory, and so does a number for each pair.
    value, weight = (
        _array(name, rows, limits, m, n) if _is_matrix(rows) else _array(name, rows, limits, m)
        for name, rows, limits in (("value", document.value, _VALUES), ("weight", document.weight, _SIZES))
    )
    room = _array("room", document.room, _SIZES, n)
    if document.server is not None and len({name_key(str(name)) for name in document.server}) < len(document.server):
        raise Refused(f"{_WHAT}: it has rows of pairs, and no column task", field="task", fix="call that column task")
    if document.task is not None and not len(document.task) == m == len(set(_numbered(document.task))):
        fix = "give each task one row, with a name of its own"
        raise Refused(f"{_WHAT}: the names in task do not match the {m} rows of values", field="task", fix=fix)
    value, weight = (np.broadcast_to(array.T, (n, m)).copy() for array in (value, weight))
    allowed = ~(np.isnan(value) | np.isnan(weight))
    value[~allowed] = weight[~allowed] = 0.0
    return value, weight, room, allowed


def _by_pairs(document: _Document) -> tuple[Floats, Floats, Floats, Bools]:
    task_names, server_names = document.task or [], document.server or []
    rows = len(task_names)
    if not rows or any(
        len(column) != rows for column in (server_names, document.value, document.weight, document.room)
    ):
        fix = "give task, server, value, weight and room in every row"
        raise Refused(f"{_WHAT}: its columns are empty or differ in length", field="task", fix=fix)
    values, weights = _array("value", document.value, _VALUES, rows), _array("weight", document.weight, _SIZES, rows)
    rooms = _array("room", document.room, _SIZES, rows)
    tasks, servers = _numbered(task_names), _numbered(server_names)
    n, m = int(servers.max()) + 1, int(tasks.max()) + 1
    if n * m > _MAX_PAIRS:
        raise Refused(f"{_WHAT}: {n:,} servers by {m:,} tasks are more than {_MAX_PAIRS:,} pairs", field="task")
    value, weight, room, row_of = np.zeros((n, m)), np.zeros((n, m)), np.zeros(n), np.full((n, m), -1)
    value[servers, tasks], weight[servers, tasks], room[servers] = values, weights, rooms
    row_of[servers, tasks] = np.arange(rows)
    for row in np.flatnonzero(row_of[servers, tasks] != np.arange(rows))[:1]:
        detail = f"{_WHAT}: task {task_names[row]!r} on server {server_names[row]!r} has two rows"
        raise Refused(detail, field="task", fix="leave one out")
    for row in np.flatnonzero(room[servers] != rooms)[:1]:
        detail = f"{_WHAT}: server {server_names[row]!r} has the rooms {rooms[row]:g} and {room[servers[row]]:g}"
        raise Refused(detail, field="room", fix="give the same in all its rows")
    return value, weight, room, row_of >= 0


def _numbered(names: Sequence[int | str]) -> Ints:
    """Number the names from 0: whole numbers in ascending order, others in the order of their first rows."""
    distinct = list(dict.fromkeys(names))
    if all(isinstance(name, int) for name in distinct):
        distinct.sort()
    first: dict[str, tuple[int, int | str]] = {}
    index = {}
    for name in distinct:
        index[name], spelling = first.setdefault(name_key(str(name)), (len(first), name))
        if spelling != name:
            check_spellings(str(spelling), str(name), _WHAT, "$")
            _log.warning("%s: %.40r is read as %.40r", _WHAT, name, spelling)
    return np.array([index[name] for name in names], dtype=np.int64)


def _read_or_library(words: Sequence[str], options: PlainOptions) -> PlainInstance:
    try:
        numbers = np.array(words, dtype=np.float64)
    except ValueError as error:
        raise Refused(f"instance in OR-Library's layout: {error}", field="$") from None
    starts = _problem_starts(numbers, 0, 1) or _problem_starts(numbers, 1, numbers[0])
    if not starts:
        n, m = numbers[:2]
        detail = (
            f"instance in OR-Library's layout: it has {len(numbers):,} numbers, but {n:g} servers and {m:g} tasks "
            f"need {2 + 2 * n * m + n:,.0f}, and neither is it a file of {n:g} problems"
        )
        raise Refused(detail, field="$", fix="check that the file is whole")
    _check_number(options.number, len(starts))
    start = starts[options.number - 1]
    n, m = int(numbers[start]), int(numbers[start + 1])
    value, weight, room = np.split(numbers[start + 2 : start + 2 + 2 * n * m + n], [n * m, 2 * n * m])
    return PlainInstance(
        _array("value", value.reshape(n, m), _VALUES, n, m),
        _array("weight", weight.reshape(n, m), _SIZES, n, m),
        _array("room", room, _SIZES, n),
        np.ones((n, m), np.bool_),
        options.goal or ("max" if m <= _MOST_MAXIMISED_TASKS else "min"),
        places_all=True,
    )


def _problem_starts(numbers: Floats, at: int, count: float) -> list[int]:
    """Return where each of `count` problems begins, or [] if they do not fill the rest of the file exactly."""
    starts: list[int] = []
    while len(starts) < count and at + 1 < len(numbers) and all(1 <= x < len(numbers) for x in numbers[at : at + 2]):
        starts.append(at)
        n, m = int(numbers[at]), int(numbers[at + 1])
        at += 2 + 2 * n * m + n
    return starts if len(starts) == count and at == len(numbers) else []


def _check_number(number: int, count: int) -> None:
    if number > count:
        raise Refused(f"instance.number is {number}, and the file has {count}", field="instance.number")
