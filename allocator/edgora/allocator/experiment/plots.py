"""The plot of an experiment: a panel for each figure, with its means and their intervals."""

import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from edgora.allocator.experiment.tables import label_of, printable
from edgora.allocator.reproduce import item

_PANELS_IN_A_ROW = 3
_COLOURS, _DASHES, _MARKERS = 10, ("-", "--", ":", "-."), ".xs^+vd"
"""Matplotlib has ten colours. Each further ten curves get other dashes and markers."""
_LEGEND_ROW_INCHES, _LEGEND_LETTER_INCHES, _TITLE_LETTER_INCHES = 0.16, 0.062, 0.075
_PANEL_INCHES, _CATEGORY_INCHES, _HANDLE_INCHES, _TICK_LETTERS = 4.2, 0.4, 0.6, 32


class Point(NamedTuple):
    curve: str
    x: Any
    mean: float
    low: float
    high: float


def draw(
    title: str, panels: Mapping[str, Sequence[Point]], x_name: str, *, is_numeric: bool, remarks: Sequence[str] = ()
) -> Any:
    """Return a matplotlib Figure. Lines join the points only if x is a number: nothing lies between two categories."""
    rows = -(-len(panels) // _PANELS_IN_A_ROW)
    names = [] if is_numeric else list(dict.fromkeys(point.x for points in panels.values() for point in points))
    width = max(_PANEL_INCHES, _CATEGORY_INCHES * len(names))
    drawing, grid = item.figure(-(-len(panels) // rows), rows_count=rows, width=width)
    ticks = _ticks(drawing, names) if names else {}
    axes = list(grid)
    for unused in axes[len(panels) :]:
        unused.remove()
    curves = list(dict.fromkeys(point.curve for points in panels.values() for point in points))
    handles: dict[str, Any] = {}
    for axis, (name, points) in zip(axes, panels.items(), strict=False):
        if is_numeric:
            handles |= _draw_curves(axis, points, curves)
        else:
            _draw_categories(axis, points, ticks)
        axis.set(xlabel=escape(label_of(x_name)), ylabel=escape(label_of(name)))
        if min(point.low for point in points) >= 0 > axis.get_ylim()[0]:
            axis.set_ylim(bottom=0)
    if is_numeric and curves != [""]:
        add_legend(drawing, [handles[curve] for curve in curves], curves)
    add_title(drawing, f"{title}: means and 95 % intervals over seeds", remarks)
    return drawing


def add_title(drawing: Any, title: str, remarks: Sequence[str]) -> None:
    """Put the title and the remarks above the panels, wrapped to the drawing's width, and make room for them."""
    letters = int(drawing.get_figwidth() / _TITLE_LETTER_INCHES)
    text = "\n".join(wrapped(sentence, letters) for sentence in (title, *remarks))
    drawing.set_figheight(drawing.get_figheight() + _LEGEND_ROW_INCHES * text.count("\n"))
    drawing.suptitle(text, fontsize=9)


def look(number: int, curve: str = "") -> dict[str, str]:
    """Return the colour and dashes of a plot's curve with this number and name."""
    tens, colour = divmod(number, _COLOURS)
    return {"color": item.COLORS.get(curve, f"C{colour}"), "linestyle": _DASHES[tens % len(_DASHES)]}


def _draw_curves(axis: Any, points: Sequence[Point], curves: Sequence[str]) -> dict[str, Any]:
    """Return the handle of each curve that has points here. A curve looks the same in all panels."""
    handles = {}
    for number, curve in enumerate(curves):
        if own := sorted((point for point in points if point.curve == curve), key=lambda point: point.x):
            handles[curve] = axis.errorbar(
                [point.x for point in own],
                *_bars(own),
                capsize=2,
                lw=1,
                **look(number, curve),
                marker=_MARKERS[number // _COLOURS % len(_MARKERS)],
                label=escape(curve),
            )
    return handles


def add_legend(drawing: Any, handles: Sequence[Any], labels: Sequence[str]) -> None:
    """Put it below the panels, with its raw labels wrapped, and enlarge the drawing so that they keep their size."""
    if not labels:
        return
    width, height = drawing.get_size_inches()
    texts = [wrapped(label, int((width - _HANDLE_INCHES) / _LEGEND_LETTER_INCHES)) for label in labels]
    longest = max(len(line) for text in texts for line in text.split("\n"))
    columns = max(1, min(len(texts), int(width / (_HANDLE_INCHES + _LEGEND_LETTER_INCHES * longest))))
    lines = sum(text.count("\n") + 1 for text in texts)
    drawing.set_figheight(height + _LEGEND_ROW_INCHES * -(-lines // columns))
    drawing.legend(handles, texts, loc="outside lower center", ncols=columns, fontsize=7, frameon=False)


def _draw_categories(axis: Any, points: Sequence[Point], ticks: Mapping[str, str]) -> None:
    axis.errorbar(range(len(points)), *_bars(points), linestyle="none", marker="o", capsize=4, clip_on=False)
    names = [ticks[point.x] for point in points]
    slanted = {"rotation": 35, "ha": "right", "rotation_mode": "anchor"}
    axis.set_xticks(range(len(points)), names, **(slanted if len(names) * max(map(len, names)) > 36 else {}))
    axis.set_xlim(-0.5, len(points) - 0.5)


def _ticks(drawing: Any, names: Sequence[str]) -> dict[str, str]:
    """Return each category's tick. Long names, such as whole tables, get numbers, which a legend explains."""
    from matplotlib.lines import Line2D

    if max(map(len, names)) <= _TICK_LETTERS:
        return {name: escape(name) for name in names}
    ticks = {name: f"#{number}" for number, name in enumerate(names, 1)}
    add_legend(drawing, [Line2D([], [], lw=0)] * len(names), [f"{tick}: {name}" for name, tick in ticks.items()])
    return ticks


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


def wrapped(text: str, letters: int) -> str:
    """Return the text escaped, in lines of at most `letters`."""
    return "\n".join(map(escape, textwrap.wrap(text, letters, break_on_hyphens=False)))


def escape(text: str) -> str:
    """Escape text for matplotlib, which treats `$` as math and hides legend labels that start with `_`."""
    escaped = printable(text).replace("$", r"\$")
    return f" {escaped}" if escaped.startswith("_") else escaped
