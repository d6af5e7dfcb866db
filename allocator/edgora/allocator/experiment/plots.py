"""The plot of an experiment: a panel for each figure, with its means and their intervals."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from edgora.allocator.experiment.tables import label_of, printable
from edgora.allocator.reproduce import item

__all__ = ["Point", "draw", "save"]

_PANELS_IN_A_ROW = 3
_MAX_CURVES = 12
"""More are not legible."""


class Point(NamedTuple):
    curve: str
    x: Any
    mean: float
    low: float
    high: float


def draw(title: str, panels: Mapping[str, Sequence[Point]], x_name: str, *, is_numeric: bool) -> Any:
    """Return a matplotlib Figure. Lines join the points only if x is a number: nothing lies between two categories."""
    rows = -(-len(panels) // _PANELS_IN_A_ROW)
    drawing, grid = item.figure(-(-len(panels) // rows), rows_count=rows)
    axes = list(grid)
    for unused in axes[len(panels) :]:
        unused.remove()
    for axis, (name, points) in zip(axes, panels.items(), strict=False):
        if is_numeric:
            _draw_curves(axis, points)
        else:
            _draw_categories(axis, points)
        axis.set(xlabel=_escape(label_of(x_name)), ylabel=_escape(label_of(name)))
        if min(point.low for point in points) >= 0 > axis.get_ylim()[0]:
            axis.set_ylim(bottom=0)
    drawing.suptitle(f"{_escape(title)}: means and 95 % intervals over seeds", fontsize=9)
    return drawing


def _draw_curves(axis: Any, points: Sequence[Point]) -> None:
    curves = list(dict.fromkeys(point.curve for point in points))
    for curve in curves[:_MAX_CURVES]:
        own = sorted((point for point in points if point.curve == curve), key=lambda point: point.x)
        style = {"marker": ".", "lw": 1, "color": item.COLORS.get(curve), "label": _escape(curve)}
        axis.errorbar([point.x for point in own], *_bars(own), capsize=2, **style)
    if curves != [""]:
        axis.legend(fontsize=7, frameon=False)


def _draw_categories(axis: Any, points: Sequence[Point]) -> None:
    axis.errorbar(range(len(points)), *_bars(points), linestyle="none", marker="o", capsize=4, clip_on=False)
    names = [_escape(point.x) for point in points]
    slanted = {"rotation": 25, "ha": "right"} if len(names) * max(map(len, names)) > 36 else {}
    axis.set_xticks(range(len(points)), names, **slanted)
    axis.set_xlim(-0.5, len(points) - 0.5)


def _bars(points: Sequence[Point]) -> tuple[list[float], list[list[float]]]:
    below, above = [max(0.0, p.mean - p.low) for p in points], [max(0.0, p.high - p.mean) for p in points]
    return [point.mean for point in points], [below, above]


def save(out: Path, name: str, drawing: Any) -> list[str]:
    """Write NAME.png, NAME.svg and NAME.pdf, and return these names."""
    from matplotlib import rc_context

    files = item.save_figure(out, name, drawing)
    with rc_context({"pdf.fonttype": 42}):  # publishers refuse the default, fonts of Type 3
        drawing.savefig(out / f"{name}.pdf", metadata={"CreationDate": None})
    return [*files, f"{name}.pdf"]


def _escape(text: str) -> str:
    """Escape text for matplotlib, which treats `$` as math and hides legend labels that start with `_`."""
    escaped = printable(text).replace("$", r"\$")
    return f" {escaped}" if escaped.startswith("_") else escaped
