"""An experiment's results: one row for each piece, means with confidence intervals, and differences paired by seed.

A piece is one combination of settings with one seed. Its settings, result values ("figures"), version and machine are
columns, so that rows of several files can be combined. The Parquet metadata describes the experiment as JSON, under the
key `edgora`.
"""

import csv
import io
import json
import math
from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any, TypeGuard

import msgspec

from edgora.allocator.experiment import plots
from edgora.allocator.experiment.pieces import Columns, Piece, SettingValue, SweepGrid
from edgora.allocator.experiment.table_plots import TABLE_PLOTS
from edgora.allocator.experiment.tables import TextTable, label_of, latex, markdown, with_interval
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.formats.files import atomic_file, write_atomically
from edgora.allocator.learn.intervals import mean
from edgora.allocator.learn.problem import Statistic
from edgora.allocator.solvers import STOPPED_BY
from edgora.foundation.extras import install_command
from edgora.wire.errors import Refused

RESULTS_FILE = "results.parquet"
_METHODS = ("policy", "device.policy", "solver", "algo")
"""The settings that name a method. If one is swept, its values are what is compared."""
_AT_MOST_ONE = ("_share", "fairness", "utilisation")
"""The ends of the names of figures that cannot exceed 1."""


def require_pyarrow() -> Any:
    """Import and return pyarrow. Raises Refused if it is not installed, so call this before long work begins."""
    try:
        import pyarrow.parquet
    except ImportError:
        detail = "results are a Parquet file, which needs a library that is not installed"
        raise Refused(detail, field="--out", fix=install_command("parquet")) from None
    return pyarrow


class FigureMean(msgspec.Struct, frozen=True, kw_only=True):
    """A figure's mean over the seeds of one combination of swept settings."""

    settings: Settings
    """The swept settings only."""
    figure: str
    value: Statistic
    seeds: int
    """The number of seeds that produced this figure. Some may not: an infeasible plan has no objective."""

    def __str__(self) -> str:
        settings = " ".join(f"{name}={value}" for name, value in self.settings.items())
        return f"{settings} {self.figure}: {self.value}"


class Results:
    """The finished pieces of one experiment, as a table, as means, or as a plot."""

    def __init__(self, grid: SweepGrid, pieces: Sequence[Piece]) -> None:
        self._grid, self._pieces = grid, pieces
        self._by_point: dict[str, list[Piece]] = {}  # a point of the grid is one combination of settings
        for piece in pieces:
            self._by_point.setdefault(json.dumps([piece.settings[name] for name in grid.axes]), []).append(piece)

    def numeric_figures(self) -> list[str]:
        """Names of all figures that are numbers."""
        names = (name for piece in self._pieces for name, value in piece.figures.items() if _is_number(value))
        return list(dict.fromkeys(names))

    def lines(self, shown: Sequence[str]) -> list[FigureMean]:
        """Return the means of the `shown` figures with 95 % confidence intervals, in the grid's order.

        Raises Refused for a figure that no piece has.
        """
        available = self.numeric_figures()
        for name in shown:
            if self._pieces and name not in available:
                raise Refused(f"no piece has a figure {name}", field="--show", fix=f"there are {', '.join(available)}")
        lines = []
        for point_pieces in self._by_point.values():
            swept = {name: point_pieces[0].settings[name] for name in self._grid.swept}
            for name in shown:
                values = [value for piece in point_pieces if _is_number(value := piece.figures.get(name))]
                if values:
                    lines.append(FigureMean(settings=swept, figure=name, value=mean(values), seeds=len(values)))
        return lines

    @property
    def compared(self) -> str | None:
        """The swept setting whose values are compared: a method's name, else the last that is no number, else the last."""
        swept = [name for name, steps in self._grid.axes.items() if len(steps) > 1]
        names = [name for name in swept if not all(map(_is_number, self._grid.swept[name]))]
        return next(iter([*(name for name in swept if name in _METHODS), *names[-1:], *swept[-1:]]), None)

    def without_effect(self) -> list[str]:
        """Return the swept settings of which all values gave the same figures, apart from the machine's own times."""
        figures = [name for name in self.numeric_figures() if not name.endswith(("cpu_s", "wall_s"))]
        found = []
        for name in self._grid.axes:
            rows: dict[str, list[object]] = {}
            for piece in self._pieces:
                others = json.dumps([piece.seed, *(piece.settings[key] for key in self._grid.axes if key != name)])
                rows.setdefault(others, []).append([piece.figures.get(figure) for figure in figures])
            is_whole = any(len(alike) == len(self._grid.swept[name]) > 1 for alike in rows.values())
            if is_whole and all(row == alike[0] for alike in rows.values() for row in alike):
                found.append(",".join(self._grid.axes[name][0]))
        return found

    def remarks(self) -> list[str]:
        """Return a sentence for each reason why figures are not, or not wholly, those of the method that is named."""
        rounds, by_greedy, replaced = Counter[str](), Counter[str](), 0
        runs, stopped = Counter[str](), Counter[tuple[str, str]]()
        said: dict[str, Counter[str]] = {}
        for piece in self._pieces:
            if remark := piece.figures.get("remark"):
                said.setdefault(str(remark), Counter())[self._label(piece)] += 1
            figures, solver = piece.figures, _text(piece.settings.get("solver"))
            if figures.get("rounds_undecided") is not None:
                rounds[str(figures["policy"])] += (count := int(figures["rounds"] or 0))
                by_greedy[str(figures["policy"])] += count - int(figures["rounds_decided"] or 0)
            replaced += int(figures.get("plans_failed") or 0)
            runs[solver] += 1
            if how := STOPPED_BY.get(str(figures.get("status"))):
                stopped[solver, how] += 1
        missing = len(self._grid) - len(self._pieces)
        return [
            *(f"{remark} That holds for {_runs(counts)}." for remark, counts in said.items()),
            *(
                f"Greedy decided {n:,} of {rounds[name]:,} rounds in place of {name}."
                for name, n in by_greedy.items()
                if n
            ),
            *(f"The solver {name} {how} in {n:,} of {runs[name]:,} runs." for (name, how), n in stopped.items()),
            *([f"A fallback replaced {replaced:,} of the fleet's plans."] if replaced else []),
            *([f"{missing:,} of {len(self._grid):,} runs have failed or are unfinished."] if missing else []),
        ]

    def differences(self, shown: Sequence[str]) -> list[FigureMean]:
        """Return how each value of the `compared` setting differs from its first value, paired by seed.

        Both sides of a pair met the same tasks, so these intervals are much narrower than those of the means.
        """
        if (compared := self.compared) is None:
            return []
        first = self._grid.swept[compared][0]
        found = (
            self._difference(line.settings, {**line.settings, compared: first}, line.figure)
            for line in self.lines(shown)
            if line.settings[compared] != first
        )
        return [difference for difference in found if difference is not None]

    def _difference(self, settings: Settings, other: Settings, figure: str) -> FigureMean | None:
        ours, theirs = (self._by_seed(side, figure) for side in (settings, other))
        pairs = [_minus(ours[seed], theirs[seed]) for seed in ours if seed in theirs]
        return FigureMean(settings=settings, figure=figure, value=mean(pairs), seeds=len(pairs)) if pairs else None

    def _by_seed(self, swept: Settings, figure: str) -> dict[int, float]:
        pieces = self._by_point.get(json.dumps([swept[name] for name in self._grid.axes]), ())
        return {piece.seed: value for piece in pieces if _is_number(value := piece.figures.get(figure))}

    def order(self, figure: str) -> str:
        """Return the values of the only swept setting by falling `figure`, as "a > b ~ c"; "" if there is no such setting.

        `>` says that the paired interval of two neighbours' difference excludes 0, and `~` that it does not. One seed
        gives no interval, and so no order.
        """
        compared = self.compared
        lines = sorted(self.lines([figure]), key=lambda line: -line.value.mean)
        if compared is None or len(lines) < 2 or sum(len(values) > 1 for values in self._grid.axes.values()) > 1:
            return ""
        words = [_text(lines[0].settings[compared])]
        for higher, lower in pairwise(lines):
            difference = self._difference(higher.settings, lower.settings, figure)
            if difference is None or difference.value.low is None:
                return ""
            words += [">" if difference.value.low > 0.0 else "~", _text(lower.settings[compared])]
        return " ".join(words)

    def tables(self, name: str, shown: Sequence[str]) -> list[TextTable]:
        """Return the table of means and that of paired differences, if they have rows."""
        tables = [_text_table(f"{name}: means ± 95 % intervals over seeds", self.lines(shown), "")]
        if (compared := self.compared) is not None:
            first = f"{compared} = {_text(self._grid.swept[compared][0])}"
            caption = f"{name}: differences from {first}, paired by seed, ± 95 % intervals"
            tables.append(_text_table(caption, self.differences(shown), "+"))
        if "time" in self._grid.groups and len(self._grid.groups) > 1:
            tables[:1] = [self._by_time(name, figure) for figure in shown]
        return [table for table in tables if table.rows]

    def _by_time(self, name: str, figure: str) -> TextTable:
        """Return the means of one figure, with a column for each kind of time."""
        lines = [
            msgspec.structs.replace(
                line,
                settings={key: value for key, value in line.settings.items() if key != "time"},
                figure=line.settings["time"],
            )
            for line in self.lines([figure])
        ]
        return _text_table(f"{name}: {figure}, means ± 95 % intervals over seeds", lines, "")

    def save_tables(self, out: Path, name: str, shown: Sequence[str]) -> list[str]:
        """Write the tables as Markdown and as LaTeX, and return the file names. Nothing is written without a row."""
        remarks = " ".join(self.remarks())
        tables = [
            table._replace(
                caption=f"{table.caption}. {remarks}" if remarks else table.caption,
                headings=list(map(label_of, table.headings)),
            )
            for table in self.tables(name, shown)
        ]
        files = {f"results.{kind}": as_text for kind, as_text in (("md", markdown), ("tex", latex)) if tables}
        for file, as_text in files.items():
            write_atomically(out / file, "\n".join(map(as_text, tables)).encode())
        return list(files)

    def write(self, out: Path, metadata: Mapping[str, object]) -> str:
        """Write `results.parquet` into `out` and return its name. `metadata` is stored in the file as JSON."""
        _write_parquet(out / RESULTS_FILE, self._columns(), metadata)
        return RESULTS_FILE

    def write_csv(self, out: Path) -> str:
        """Write the same rows as `results.csv`, and return that name."""
        _write_csv(out / "results.csv", self._columns())
        return "results.csv"

    def _columns(self) -> dict[str, list[object]]:
        figure_names = dict.fromkeys(name for piece in self._pieces for name in piece.figures)
        setting_names = [*self._grid.swept, *self._grid.fixed]
        columns = {name: [piece.settings[name] for piece in self._pieces] for name in setting_names}
        columns["seed"] = [piece.seed for piece in self._pieces]
        for name in figure_names:
            values: list[object] = [piece.figures.get(name) for piece in self._pieces]
            if columns.get(name) != values:  # a run's `policy` only repeats the setting
                columns[f"result.{name}" if name in columns else name] = values
        for name in ("took_s", "ended", "version", "commit", "machine"):
            columns[name] = [getattr(piece, name) for piece in self._pieces]
        return columns

    def write_tasks(self, out: Path, metadata: Mapping[str, object] | None) -> list[str]:
        """Write a row for each task as `tasks.csv`, and with `metadata` as `tasks.parquet` too. Return the names."""
        columns = _joined([(piece, piece.tasks) for piece in self._pieces])
        _write_csv(out / "tasks.csv", columns)
        if metadata is None:
            return ["tasks.csv"]
        _write_parquet(out / "tasks.parquet", columns, metadata)
        return ["tasks.parquet", "tasks.csv"]

    def write_rounds(self, out: Path) -> list[str]:
        """Write each piece's rounds as `rounds-N.jsonl`, where N is its row of the results. Return the names."""
        pieces = {f"rounds-{row}.jsonl": piece for row, piece in enumerate(self._pieces, 1) if piece.rounds}
        for name, piece in pieces.items():
            write_atomically(out / name, "".join(f"{line}\n" for line in piece.rounds).encode())
        return list(pieces)

    def save_further_tables(self, out: Path, name: str) -> list[str]:
        """Write each further table of the pieces, such as `stages`, as CSV and as its plot. Return the file names."""
        files = []
        for table in dict.fromkeys(table for piece in self._pieces for table in piece.tables):
            parts = [(piece, piece.tables[table]) for piece in self._pieces if table in piece.tables]
            _write_csv(out / f"{table}.csv", _joined(parts))
            files.append(f"{table}.csv")
            if draw := TABLE_PLOTS.get(table):
                by_label: dict[str, list[Columns]] = {}
                for piece, columns in parts:
                    by_label.setdefault(self._label(piece) or name, []).append(columns)
                files += plots.save(out, table, draw(name, self.remarks(), by_label))
        return files

    def _label(self, piece: Piece) -> str:
        return ", ".join(f"{name}={_text(piece.settings[name])}" for name in self._grid.axes)

    def save_plot(self, out: Path, name: str, lines: Sequence[FigureMean]) -> list[str]:
        """Write the plot as PNG, SVG and PDF and return the file names. Nothing is written if `lines` is empty."""
        return plots.save(out, "results", self.drawing(name, lines)) if lines else []

    def drawing(self, name: str, lines: Sequence[FigureMean]) -> Any:
        """Return a matplotlib Figure with one panel per result figure.

        The x axis is the first swept setting that has several values, all of them numbers. Without one, it lists the
        combinations of settings. An interval ends at 0 if no piece has less, and that of a share at 1.
        """
        x_setting = self._x_setting()
        ranges = {figure: self._range(figure) for figure in {line.figure for line in lines}}
        panels: dict[str, list[plots.Point]] = {}
        for line in lines:
            value, (least, most) = line.value, ranges[line.figure]
            low = value.mean if value.low is None else max(least, value.low)
            high = value.mean if value.high is None else min(most, value.high)
            label = _legend_label({key: line.settings[key] for key in self._grid.axes if key != x_setting})
            x, curve = (label or "all", "") if x_setting is None else (line.settings[x_setting], label)
            panels.setdefault(line.figure, []).append(plots.Point(curve, x, value.mean, low, high))
        only = next(iter(self._grid.axes)) if len(self._grid.axes) == 1 else ""
        return plots.draw(name, panels, x_setting or only, is_numeric=x_setting is not None, remarks=self.remarks())

    def _range(self, figure: str) -> tuple[float, float]:
        values = [value for piece in self._pieces if _is_number(value := piece.figures.get(figure))]
        is_share = figure.endswith(_AT_MOST_ONE) and max(values, default=0) <= 1
        return 0.0 if min(values, default=0) >= 0 else -math.inf, 1.0 if is_share else math.inf

    def _x_setting(self) -> str | None:
        for name, steps in self._grid.axes.items():
            if len(steps) > 1 and all(map(_is_number, self._grid.swept[name])):
                return name
        return None


def _minus(ours: float, theirs: float) -> float:
    """Equal sums that were added in another order differ in their last bits, which is no difference."""
    return 0.0 if math.isclose(ours, theirs, rel_tol=1e-12) else ours - theirs


def _runs(counts: Mapping[str, int]) -> str:
    return "; ".join(
        f"{count:,} run{'s' * (count > 1)}" + (f" with {label}" if label else "") for label, count in counts.items()
    )


def _joined(parts: Sequence[tuple[Piece, Columns]]) -> dict[str, list[object]]:
    """Return the rows of all parts, after their pieces' settings and seeds. A column that a part lacks is empty there."""
    names = dict.fromkeys(name for piece, part in parts for name in (*piece.settings, "seed", *part))
    columns: dict[str, list[object]] = {name: [] for name in names}
    for piece, part in parts:
        count, run = len(next(iter(part.values()), ())), {**piece.settings, "seed": piece.seed}
        for name, column in columns.items():
            column.extend(part[name] if name in part else [run.get(name)] * count)
    return columns


def _is_number(value: object) -> TypeGuard[int | float]:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _column(arrow: Any, values: Sequence[SettingValue]) -> Any:
    """Build an Arrow column of the inferred type, else of floats (sums of wei exceed 64 bits), else of JSON text."""
    if all(value is None for value in values):
        return arrow.array(values, arrow.float64())
    if not any(isinstance(value, list | dict) for value in values):
        try:
            return arrow.array(values)
        except arrow.ArrowException, OverflowError:
            if all(value is None or _is_number(value) for value in values):
                return arrow.array([None if value is None else float(value) for value in values])  # type: ignore[arg-type]  # all are numbers
    return arrow.array([json.dumps(value) for value in values])


def _write_parquet(path: Path, columns: Mapping[str, Sequence[object]], metadata: Mapping[str, object]) -> None:
    arrow = require_pyarrow()
    table = arrow.table({name: _column(arrow, values) for name, values in columns.items()})
    table = table.replace_schema_metadata({b"edgora": msgspec.json.encode(metadata)})
    with atomic_file(path) as file:
        arrow.parquet.write_table(table, file)


def _write_csv(path: Path, columns: Mapping[str, Sequence[object]]) -> None:
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerow(columns)
    writer.writerows(
        ["" if cell is None else _text(cell) for cell in row] for row in zip(*columns.values(), strict=True)
    )
    write_atomically(path, text.getvalue().encode())


def _text_table(caption: str, lines: Sequence[FigureMean], sign: str) -> TextTable:
    """Return a row for each combination of settings, and a column for each figure."""
    figures = list(dict.fromkeys(line.figure for line in lines))
    by_settings: dict[str, list[FigureMean]] = {}
    for line in lines:
        by_settings.setdefault(json.dumps(line.settings), []).append(line)
    rows = []
    for row in by_settings.values():
        cells = {line.figure: with_interval(line.value, sign) for line in row}
        seeds = " or ".join(map(str, sorted({line.seeds for line in row})))
        rows.append([*map(_text, row[0].settings.values()), *(cells.get(figure, "n/a") for figure in figures), seeds])
    keys = list(lines[0].settings) if lines else []
    return TextTable(caption, [*keys, *figures, "seeds"], rows, len(keys))


def _text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def _legend_label(settings: Settings) -> str:
    if len(settings) == 1:
        return _text(*settings.values())
    return ", ".join(f"{name}={_text(value)}" for name, value in settings.items())
