"""Draws the tasks of a run from its workloads."""

from collections.abc import Sequence
from itertools import islice, repeat
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.city.arrivals import ARRIVALS, Arrivals, Listed, Trace
from edgora.city.columns import read_numbers
from edgora.city.groups import Profile
from edgora.city.models import make_model
from edgora.city.row_counts import RowCount
from edgora.city.settings import DEFAULT_DEADLINE_MS, MAX_BYTES, MAX_PRICE, MIN_PRICE, Workload, model_name, span
from edgora.city.sizes import SIZES, draw_sizes
from edgora.city.tracks.senders import NOBODY, Recording, recordings_of
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import MAX_DEADLINE_MS
from edgora.wire.units import FINE_PER_WHOLE

MAX_JOBS = 1_000_000
"""The most tasks of a run. Their records take about a gigabyte."""
_STREAM = 17
"""Separates the arrivals' random numbers from the seed's other streams."""
_RANGES = {
    "fuel": (1, 2**48 - 1),
    "input_bytes": (0, MAX_BYTES),
    "output_bytes": (0, MAX_BYTES),
    "deadline_ms": (1, MAX_DEADLINE_MS),
    "price": (1, MAX_PRICE),
}
"""What an offer can state."""


class DecidedTask(NamedTuple):
    """A task as its phone wants it done."""

    number: int
    at_ms: float
    """Its arrival, since the start of the run."""
    ue: int
    workload: str
    fuel: int
    input_bytes: int
    output_bytes: int
    deadline_ms: float
    """Counted from its arrival."""
    desired_ms: int
    price: float
    """In gwei per Mfuel."""
    is_splittable: bool = False
    is_firm: bool = False
    """Whether it is given up once it cannot meet its deadline."""
    is_call: bool = False
    """Whether it goes through a channel."""
    graph: int | None = None
    """The number of the first task of its graph. All tasks of a graph have that one's arrival."""
    after: tuple[int, ...] = ()
    """The numbers of the tasks whose results it waits for."""

    @property
    def fine_price(self) -> int:
        """In wei per fuel."""
        return round(self.price * FINE_PER_WHOLE)

    def __deepcopy__(self, memo: object) -> "DecidedTask":
        return self

    def part(self, share: float) -> "DecidedTask":
        """Return what a server gets of a task that is split."""
        if share == 1:
            return self
        fuel, sent, returned = (max(1, round(n * share)) for n in (self.fuel, self.input_bytes, self.output_bytes))
        return self._replace(fuel=fuel, input_bytes=sent, output_bytes=returned)


class _Times(NamedTuple):
    """The arrivals of one workload, in order of time."""

    at_ms: Floats
    ues: Ints
    rows: Ints
    """The position of each among all that its model gave."""
    counted: RowCount | None = None
    """The rows of the file that lists them, if one does."""


def in_ms(at_s: Floats) -> Floats:
    """Return moments as tasks have them: rounded, so that those which differ only by floating point are equal."""
    return np.round(1000 * at_s, 6)


def has_task_files(workloads: Sequence[Workload]) -> bool:
    """Whether any times or sizes come from a file."""
    return any(model_name(workload.arrivals) == "file" or _size_files(workload) for workload in workloads)


def draw_counted_jobs(
    workloads: Sequence[Workload],
    seconds: float,
    phones: Sequence[Profile],
    seed: int,
    slowest: int,
    recordings: Sequence[Recording] = (),
) -> tuple[list[DecidedTask], list[RowCount]]:
    """Draw all tasks of a run, in order of arrival. Also return what became of the rows of the workloads' files.

    A change to one workload leaves the others' tasks as they are. `slowest` is the speed of the slowest server.
    """
    parents, roots = _graphs(workloads)
    counts: list[RowCount] = []
    times: list[_Times] = []
    for index, workload in enumerate(workloads):
        rng = np.random.default_rng([seed, _STREAM, index, 0])
        times.append(
            times[roots[index]] if workload.after else _draw_times(workload, index, seconds, phones, recordings, rng)
        )
        _check_count(sum(len(drawn.rows) for drawn in times), index)
    if not times:
        return [], []
    order = np.argsort(np.concatenate([drawn.at_ms for drawn in times]), kind="stable")
    ends = np.cumsum([len(drawn.rows) for drawn in times])
    numbers = [part.tolist() for part in np.split(np.argsort(order), ends[:-1])]
    jobs: list[DecidedTask] = []
    deadlines: list[tuple[Ints | Floats, bool]] = []
    for index, (workload, root, drawn) in enumerate(zip(workloads, roots, times, strict=True)):
        if drawn.counted is None:
            _refuse_sizes_of_a_rhythm(workload, workloads[root], root)
        fuel, sent, returned, deadline_ms, price = _draw_terms(workload, index, drawn.rows, seed, slowest)
        counts += _count_files(workload, index, drawn)
        is_firm = bool(workload.deadline_ms or workload.laxity_ms)
        if workload.after and not is_firm:
            deadline_ms, is_firm = deadlines[root]
        deadlines.append((deadline_ms, is_firm))
        jobs += map(
            DecidedTask,
            numbers[index],
            drawn.at_ms.tolist(),
            drawn.ues.tolist(),
            repeat(workload.name),
            *(column.tolist() for column in (fuel, sent, returned, deadline_ms)),
            repeat(workload.desired_ms)
            if workload.desired_ms
            else np.maximum(1, deadline_ms // 2).astype(np.int64).tolist(),
            price.tolist(),
            *map(repeat, (workload.splittable, is_firm, workload.channel)),
            numbers[root] if roots.count(root) > 1 else repeat(None),
            zip(*(numbers[parent] for parent in parents[index]), strict=True) if workload.after else repeat(()),
        )
    return [jobs[position] for position in order.tolist()], counts


def _size_files(workload: Workload) -> dict[str, dict[str, Any]]:
    terms = {name: getattr(workload, name) for name in (*_RANGES, "fuel_per_bit")}
    return {name: term for name, term in terms.items() if isinstance(term, dict) and model_name(term) == "file"}


def _refuse_sizes_of_a_rhythm(workload: Workload, first: Workload, root: int) -> None:
    """A rhythm starts at a random row, so the sizes in its file would go to other tasks than their own."""
    field, files = f"workloads.{root}.arrivals", _size_files(workload)
    if not files or not isinstance(trace := make_model(ARRIVALS, first.arrivals, field), Trace):
        return
    for name, term in files.items():
        if Path(make_model(SIZES, term, name).file).resolve() == Path(trace.file).resolve():
            fix = f'name its column of times, as in arrivals = {{ file = "{trace.file}", column = "TIMESTAMP" }}'
            detail = f"{field} takes only the rhythm of {trace.file}, so each task would get another row's {name}"
            raise Refused(detail, field=f"{field}.column", fix=fix)


def _count_files(workload: Workload, index: int, drawn: _Times) -> list[RowCount]:
    """Count the rows of each file of a workload once, however many of its columns are read."""
    counts = [drawn.counted] if drawn.counted else []
    for name, term in _size_files(workload).items():
        field = f"workloads.{index}.{name}"
        column = make_model(SIZES, term, field)
        if all(column.file != count.file for count in counts):
            numbers = read_numbers(column.file, column.column, column.unit)
            used = len(np.unique(drawn.rows % len(numbers.values)))
            left_out = {"because no task arrives for them": len(numbers.values) - used, **numbers.left_out}
            remark = f"They are repeated for {len(drawn.rows):,} tasks" * (len(drawn.rows) > used)
            counts.append(RowCount(field, column.file, numbers.rows, used, left_out, remark))
    return counts[1:] if workload.after and drawn.counted else counts  # its graph's first workload has that count


def _count_times(field: str, file: str, listed: Listed, seconds: float, used: int, absent: int) -> RowCount:
    late = int(np.count_nonzero(listed.starts.values >= seconds))
    early = int(np.count_nonzero(listed.starts.values < 0))
    without_phone = len(listed.starts.values) - early - late - used - absent
    left_out = {
        "because they lie before the tracks' first position, or before from_s": early,
        "because no phone of the workload follows their sender's track (see fleet.ues)": without_phone,
        f"because city.seconds is {seconds:g} (set it to {listed.whole_s} for all)": late,
        "because their phone is absent then (see `sender`, and the groups' count, arrive_s and stay_s)": absent,
        **listed.starts.left_out,
    }
    start = f"Its second {listed.shift_s:.15g} is the start of the run" * bool(listed.shift_s)
    return RowCount(
        f"{field}.arrivals", file, listed.starts.rows, used, left_out, ". ".join(filter(None, (*listed.remarks, start)))
    )


def _graphs(workloads: Sequence[Workload]) -> tuple[list[list[int]], list[int]]:
    """Return the workloads that each waits for, and the one whose arrivals it has."""
    parents: list[list[int]] = []
    roots: list[int] = []
    for index, workload in enumerate(workloads):
        field, earlier = f"workloads.{index}.after", [other.name for other in workloads[:index]]
        for name in workload.after:
            if earlier.count(name) != 1:
                detail = f"{field} has {name!r}, which is the name of {earlier.count(name)} workloads above it"
                raise Refused(detail, field=field, fix="name each workload once, below those that it waits for")
        parents.append(sorted(set(map(earlier.index, workload.after))))
        root, *others = {roots[parent] for parent in parents[-1]} or {index}
        if others:
            fix = "give a graph one first workload, and all others `after`"
            raise Refused(f"{field} joins workloads that arrive independently", field=field, fix=fix)
        roots.append(root)
    return parents, roots


def _check_count(tasks: int, index: int) -> None:
    if tasks > MAX_JOBS:
        detail = f"with workloads.{index} the run has more than {MAX_JOBS:,} tasks"
        raise Refused(detail, field=f"workloads.{index}.arrivals", fix="lower its rate, or city.seconds")


def _draw_times(
    workload: Workload,
    index: int,
    seconds: float,
    phones: Sequence[Profile],
    recordings: Sequence[Recording],
    rng: np.random.Generator,
) -> _Times:
    field = f"workloads.{index}"
    ues = len(phones)
    first, last = workload.ues or (0, ues - 1)
    is_empty = False
    if workload.group:
        own = [ue for ue, phone in enumerate(phones) if phone.group == workload.group]
        is_empty = not own
        if is_empty and model_name(workload.arrivals) != "file":
            return _Times(np.zeros(0), np.zeros(0, np.int64), np.zeros(0, np.int64))
        first, last = (own[0], own[-1]) if own else (first, last)
    if last >= ues:
        detail = f"{field}.ues ends at phone {last}, but fleet.ues is {ues}"
        raise Refused(detail, field=f"{field}.ues", fix=f"phones are numbered 0 to {ues - 1}")
    arrivals: Arrivals = make_model(ARRIVALS, workload.arrivals, f"{field}.arrivals")
    senders = last - first + 1
    played, listed = (
        arrivals.play(seconds, senders, rng, recordings_of(range(first, last + 1), recordings))
        if isinstance(arrivals, Trace)
        else (arrivals.times(seconds, senders, rng), None)
    )
    times = list(islice(played, MAX_JOBS + 1))
    _check_count(len(times), index)
    for arrival in () if listed else times:
        is_pair = hasattr(arrival, "__len__") and len(arrival) == 2
        if not (is_pair and arrival[0] >= 0 and 0 <= arrival[1] < senders):
            fix = f"yield (second, phone), with phones 0 to {senders - 1}"
            raise Refused(f"{field}.arrivals gives {arrival!r:.60}", field=f"{field}.arrivals", fix=fix)
    at_s, sender = np.array(times, dtype=np.float64).reshape(-1, 2).T
    rows = np.lexsort((sender, at_s))[np.count_nonzero(at_s < 0) : np.count_nonzero(at_s < seconds)]
    rows = rows[sender[rows] != NOBODY]
    at_ms, owners = in_ms(at_s[rows]), first + sender[rows].astype(np.int64)
    arrives_ms, leaves_ms = np.array([(phone.arrives_ms, phone.leaves_ms) for phone in phones])[owners].T
    is_there = (arrives_ms <= at_ms) & (at_ms < leaves_ms) & (not is_empty)
    counted = None
    if isinstance(arrivals, Trace) and listed is not None:
        counted = _count_times(field, arrivals.file, listed, seconds, int(is_there.sum()), int((~is_there).sum()))
    return _Times(at_ms[is_there], owners[is_there], rows[is_there], counted)


def _draw_terms(workload: Workload, index: int, rows: Ints, seed: int, slowest: int) -> list[Ints | Floats]:
    """Return a column for each key of `_RANGES`."""

    def rng(stream: int) -> np.random.Generator:
        return np.random.default_rng([seed, _STREAM, index, stream])

    field = f"workloads.{index}"
    shares = rng(1).random((len(rows), len(_RANGES)))
    terms: dict[str, Floats] = {}
    for column, name in enumerate(_RANGES):
        term = getattr(workload, name)
        if isinstance(term, dict):
            terms[name] = _draw_sizes(term, f"{field}.{name}", rows, rng(3 + column))
        else:
            given: float | tuple[float, ...] = DEFAULT_DEADLINE_MS if term is None else term
            least, most = span(given)
            if isinstance(least + most, int):
                terms[name] = np.floor(least + shares[:, column] * (most - least + 1))
            else:
                terms[name] = least + shares[:, column] * (most - least)
    if isinstance(per_bit := workload.fuel_per_bit, dict):
        terms["fuel"] = 8 * terms["input_bytes"] * _draw_sizes(per_bit, f"{field}.fuel_per_bit", rows, rng(2))
    elif per_bit:
        terms["fuel"] = 8 * terms["input_bytes"] * rng(2).uniform(*span(per_bit), len(rows))
    if workload.laxity_ms:
        terms["deadline_ms"] = workload.laxity_ms + 1000 * terms["fuel"] / slowest
    for name, (_, most) in _RANGES.items():
        if (largest := terms[name].max(initial=0)) > most:
            detail = f"{field}.{name} is {largest:,.0f} for one task; the most is {most:,}"
            raise Refused(detail, field=f"{field}.{name}", fix="check its unit, or take a distribution with a bound")
    columns: dict[str, Ints | Floats] = {
        name: np.maximum(least, np.rint(terms[name])).astype(np.int64) for name, (least, _) in _RANGES.items()
    }
    if not isinstance(workload.laxity_ms, int) and (terms["deadline_ms"] % 1).any():
        columns["deadline_ms"] = np.maximum(0.001, terms["deadline_ms"].round(3))
    if (columns["price"] != terms["price"]).any():
        if (median := np.median(terms["price"])) < MIN_PRICE:
            detail = f"{field}.price is {median:.2g} or less for half of the tasks; the least is {MIN_PRICE}"
            raise Refused(detail, field=f"{field}.price", fix="scale all prices and asks up")
        columns["price"] = np.maximum(MIN_PRICE, terms["price"].round(3))
    return list(columns.values())


def _draw_sizes(model: dict[str, Any], field: str, rows: Ints, rng: np.random.Generator) -> Floats:
    return draw_sizes(model, field, int(rows.max(initial=-1)) + 1, rng)[rows]
