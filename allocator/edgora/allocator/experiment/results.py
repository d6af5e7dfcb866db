"""An experiment's results: `results.parquet` with one row per piece, and a plot of means with confidence intervals.

A piece is one combination of settings with one seed. Its settings, result values ("figures"), version and machine are
columns, so that rows of several files can be combined. The Parquet metadata describes the experiment as JSON, under the
key `edgora`.
"""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, TypeGuard

import msgspec

from edgora.allocator.experiment.pieces import Piece, SettingValue, SweepGrid
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.formats.files import atomic_file
from edgora.allocator.learn.intervals import mean
from edgora.allocator.learn.problem import Statistic
from edgora.allocator.reproduce import item
from edgora.wire.errors import Refused
from edgora.wire.extras import install_command

__all__ = ["FigureMean", "Results", "require_pyarrow"]

RESULTS_FILE = "results.parquet"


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
        by_point: dict[str, list[Piece]] = {}  # a point of the grid is one combination of settings
        for piece in self._pieces:
            by_point.setdefault(json.dumps(piece.settings), []).append(piece)
        lines = []
        for point_pieces in by_point.values():
            swept = {name: point_pieces[0].settings[name] for name in self._grid.swept}
            for name in shown:
                values = [value for piece in point_pieces if _is_number(value := piece.figures.get(name))]
                if values:
                    lines.append(FigureMean(settings=swept, figure=name, value=mean(values), seeds=len(values)))
        return lines

    def write(self, out: Path, metadata: Mapping[str, object]) -> str:
        """Write `results.parquet` into `out` and return its name. `metadata` is stored in the file as JSON."""
        arrow = require_pyarrow()
        figure_names = dict.fromkeys(name for piece in self._pieces for name in piece.figures)
        setting_names = [*self._grid.swept, *self._grid.fixed]
        columns = {name: [piece.settings[name] for piece in self._pieces] for name in setting_names}
        columns["seed"] = [piece.seed for piece in self._pieces]
        for name in figure_names:
            column = f"result.{name}" if name in columns else name
            columns[column] = [piece.figures.get(name) for piece in self._pieces]
        for name in ("took_s", "ended", "version", "commit", "machine"):
            columns[name] = [getattr(piece, name) for piece in self._pieces]
        table = arrow.table({name: _column(arrow, values) for name, values in columns.items()})
        table = table.replace_schema_metadata({b"edgora": msgspec.json.encode(metadata)})
        with atomic_file(out / RESULTS_FILE) as file:
            arrow.parquet.write_table(table, file)
        return RESULTS_FILE

    def save_plot(self, out: Path, name: str, lines: Sequence[FigureMean]) -> list[str]:
        """Write the plot as PNG and SVG and return the file names. Nothing is written if `lines` is empty."""
        return item.save_figure(out, "results", self.drawing(name, lines)) if lines else []

    def drawing(self, name: str, lines: Sequence[FigureMean]) -> Any:
        """Return a matplotlib Figure with one panel per result figure.

        The x axis is the first swept setting that has several values, all of them numbers.
        """
        x_setting = self._x_setting()
        points = []
        for line in lines:  # each mean becomes (panel, curve, (x, y, half-width of the interval))
            low = line.value.mean if line.value.low is None else line.value.low
            label = _legend_label({key: value for key, value in line.settings.items() if key != x_setting})
            # Without a numeric setting, the labels go on the x axis and there is one curve.
            x, curve = (label, "mean") if x_setting is None else (line.settings[x_setting], label)
            points.append((_escape(line.figure), curve, (x, line.value.mean, line.value.mean - low)))
        drawing = item.plot_lines(points, _escape(x_setting or ""), "")
        drawing.suptitle(f"{_escape(name)}: means and 95 % intervals over seeds", fontsize=9)
        return drawing

    def _x_setting(self) -> str | None:
        for name, values in self._grid.swept.items():
            if len(values) > 1 and all(map(_is_number, values)):
                return name
        return None


def _is_number(value: object) -> TypeGuard[int | float]:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _column(arrow: Any, values: Sequence[SettingValue]) -> Any:
    """Build an Arrow column of the inferred type, else of floats (sums of wei exceed 64 bits), else of JSON text."""
    if all(value is None for value in values):
        return arrow.array(values, arrow.float64())
    if not any(isinstance(value, list | dict) for value in values):
        try:
            return arrow.array(values)
        except (arrow.ArrowException, OverflowError):
            if all(value is None or _is_number(value) for value in values):
                return arrow.array([None if value is None else float(value) for value in values])  # type: ignore[arg-type]  # all are numbers
    return arrow.array([json.dumps(value) for value in values])


def _legend_label(settings: Settings) -> str:
    """Return the legend label for a curve with these settings."""
    if len(settings) == 1:
        return _escape(str(*settings.values()))
    return _escape(", ".join(f"{name}={value}" for name, value in settings.items())) or "all"


def _escape(text: str) -> str:
    """Escape text for matplotlib, which treats `$` as math and hides legend labels that start with `_`.

    Unprintable characters are replaced.
    """
    escaped = "".join(char if char.isprintable() else "\ufffd" for char in text).replace("$", r"\$")
    return f" {escaped}" if escaped.startswith("_") else escaped
