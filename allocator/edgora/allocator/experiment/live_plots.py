"""The plots that only live runs have: what happened in each second, and what each node spent.

Each is a `table_plots.Draw`. Every seed weighs the same, as in the tables of means.
"""

from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import Any

import numpy as np

from edgora.allocator.experiment.pieces import Columns
from edgora.allocator.experiment.plots import add_legend, add_title, escape, look
from edgora.allocator.learn.intervals import mean
from edgora.allocator.reproduce import item

_MARKS = {"view_changes": ("view change", "black", "--"), "fines": ("fine", "darkred", ":")}
_COSTS = {
    "cpu_s": ("processor time for each result (ms)", 1e3),
    "sent_bytes": ("sent for each result (kB)", 1e-3),
    "messages": ("consensus messages for each result", 1.0),
    "memory_bytes": ("most memory (MiB)", 2.0**-20),
}


def seconds(title: str, remarks: Sequence[str], runs: Mapping[str, Sequence[Columns]]) -> Any:
    """Curves are means over seeds. Faults are those of each combination's first seed, and marks are those of all."""
    drawing, (rates, times) = item.figure(1, 2.2, rows_count=2, width=7.2)
    times.sharex(rates)
    handles: dict[str, Any] = {}
    for number, (label, tables) in enumerate(runs.items()):
        style = {"lw": 1.2, "drawstyle": "steps-post", **look(number)}
        [handles[label if len(runs) > 1 else "right results"]] = rates.plot(_by_second(tables, "results"), **style)
        times.plot(np.arange(len(p50 := _by_second(tables, "latency_p50_ms"))) + 0.5, p50, ".", color=style["color"])
        if len(runs) == 1:
            for column, name, colour in (("failed", "no result", "C1"), ("wrong", "wrong results", "C3")):
                if (counts := _by_second(tables, column)).any():
                    [handles[name]] = rates.plot(counts, **{**style, "color": colour})
        _shade_faults(tables[0], rates, times, is_named=not number)
    for column, (name, colour, dashes) in _MARKS.items():
        for at_s in {s for tables in runs.values() for table in tables for s, n in enumerate(table[column]) if n}:
            for axis in (rates, times):
                handles[name] = axis.axvline(at_s + 0.5, color=colour, linestyle=dashes, lw=1)
    rates.set(ylabel="tasks a second", xlim=(0, None), ylim=(0, 1.15 * rates.get_ylim()[1]))
    times.set(xlabel="time (s)", ylabel="median latency (ms)", ylim=(0, None))
    add_legend(drawing, list(handles.values()), list(handles))
    add_title(drawing, f"{title}: each second, mean over seeds", remarks)
    return drawing


def _by_second(tables: Sequence[Columns], column: str) -> Any:
    """Return the mean over the runs that have a value in that second."""
    values = np.full((len(tables), max(len(table[column]) for table in tables)), np.nan)
    for row, table in zip(values, tables, strict=True):
        row[: len(table[column])] = np.array(table[column], dtype=float)
    return np.ma.masked_invalid(values).mean(axis=0).filled(np.nan)


def _shade_faults(table: Columns, upper: Any, lower: Any, *, is_named: bool) -> None:
    start_s = 0
    for text, same in groupby(table["faults"]):
        end_s = start_s + len(list(same))
        if text:
            for axis in (upper, lower):
                axis.axvspan(start_s, end_s, color="0.9", zorder=0)
        if text and is_named:
            where = {"ha": "center", "va": "top", "transform": upper.get_xaxis_transform()}
            upper.text((start_s + end_s) / 2, 0.98, escape(str(text)), fontsize=8, **where)
        start_s = end_s


def nodes(title: str, remarks: Sequence[str], runs: Mapping[str, Sequence[Columns]]) -> Any:
    """Nodes that share a process have no processor time or memory of their own, and get no such panel."""
    every = [table for tables in runs.values() for table in tables]
    columns = [name for name in _COSTS if any(cell is not None for table in every for cell in table[name])]
    rows = 1 + (len(columns) > 2)
    drawing, axes = item.figure(2, 2.6, rows_count=rows, width=3.8)
    numbers, width = every[0]["node"], 0.8 / len(runs)
    handles = {}
    for column, axis in zip([*columns, "", "", ""], axes, strict=False):
        if not column:
            axis.remove()
            continue
        for number, (label, tables) in enumerate(runs.items()):
            means = [mean(_costs(tables, column, node) or [np.nan]) for node in numbers]
            halves = [np.nan if one.high is None else one.high - one.mean for one in means]
            places = np.arange(len(numbers)) - 0.4 + (number + 0.5) * width
            handles[label] = axis.bar(places, [m.mean for m in means], width, yerr=halves, color=look(number)["color"])
        axis.set_xticks(range(len(numbers)), list(map(str, numbers)))
        axis.set(xlabel="node", ylim=(0, None), axisbelow=True)
        axis.set_ylabel(_COSTS[column][0], fontsize=8)
    if len(handles) > 1:
        add_legend(drawing, list(handles.values()), list(handles))
    add_title(drawing, f"{title}: the cost of each node, means and 95 % intervals over seeds", remarks)
    return drawing


def _costs(tables: Sequence[Columns], column: str, node: object) -> list[float]:
    return [
        _COSTS[column][1] * float(cost) / (1 if column == "memory_bytes" else float(results))
        for table in tables
        for own, cost, results in zip(table["node"], table[column], table["results"], strict=True)
        if own == node and cost is not None and results
    ]
