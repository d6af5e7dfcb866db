"""The plots that most papers have: latency by stage, its distribution, and the convergence of learners.

Each is a `table_plots.Draw`. Every seed weighs the same, as in the tables of means.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.experiment.pieces import Columns
from edgora.allocator.experiment.plots import add_legend, add_title, look, wrapped
from edgora.allocator.learn.intervals import mean
from edgora.allocator.outcomes import STAGES
from edgora.allocator.reproduce import item

_WIDTH_INCHES, _LINE_INCHES, _LABEL_LETTERS = 6.4, 0.15, 36


def stages(title: str, remarks: Sequence[str], runs: Mapping[str, Sequence[Columns]]) -> Any:
    """A bar says what share of the tasks it leaves out: a policy that drops its slow tasks would look quick."""
    labels = [wrapped(label + _without_result(tables), _LABEL_LETTERS) for label, tables in runs.items()]
    lines = 1 + max(len(label.splitlines()) for label in labels)
    drawing, [axis] = item.figure(1, 0.9 + _LINE_INCHES * lines * len(runs), width=_WIDTH_INCHES)
    rows, ends = range(len(runs)), np.zeros(len(runs))
    bars = {}
    for number, stage in enumerate(STAGES):
        widths = [mean(_values(tables, stage) or [0.0]).mean for tables in runs.values()]
        if any(widths):
            bars[stage.removesuffix("_ms")] = axis.barh(rows, widths, 0.7, left=ends, color=f"C{number}")
            ends = ends + widths
    totals = [mean(_values(tables, "latency_mean_ms") or [0.0]) for tables in runs.values()]
    halves = [np.nan if total.high is None else total.high - total.mean for total in totals]
    axis.errorbar(ends, rows, xerr=halves, fmt="none", color="black", lw=1, capsize=2)
    axis.set_yticks(rows, labels, fontsize=8)
    axis.set(xlabel="mean latency (ms)", xlim=(0, None), ylim=(len(runs) - 0.5, -0.5), axisbelow=True)
    axis.grid(visible=False, axis="y")
    add_legend(drawing, list(bars.values()), list(bars))
    add_title(drawing, f"{title}: latency by stage, and the 95 % interval of the sum over seeds", remarks)
    return drawing


def latency(title: str, remarks: Sequence[str], runs: Mapping[str, Sequence[Columns]]) -> Any:
    drawing, [axis] = item.figure(1, width=_WIDTH_INCHES)
    every_ms = [ms for tables in runs.values() for ms in _values(tables, "latency_ms")]
    for number, tables in enumerate(runs.values()):
        steps_ms = np.unique([0.0, *_values(tables, "latency_ms"), max(every_ms, default=1.0)])
        shares = np.mean([_shares_at(steps_ms, table) for table in tables], axis=0)
        axis.step(steps_ms, shares, where="post", lw=1.2, **look(number))
    axis.set(xlabel="latency (ms)", ylabel="share of all tasks", xlim=(0, None), ylim=(-0.02, 1.02))
    add_legend(drawing, axis.lines, [label + _without_result(tables) for label, tables in runs.items()])
    add_title(drawing, f"{title}: tasks that had their result within a time, mean over seeds", remarks)
    return drawing


def convergence(title: str, remarks: Sequence[str], runs: Mapping[str, Sequence[Columns]]) -> Any:
    drawing, [axis] = item.figure(1, width=_WIDTH_INCHES)
    for number, tables in enumerate(runs.values()):
        rewards: dict[float, list[float]] = {}
        for slot, reward in sorted(zip(_values(tables, "slot"), _values(tables, "reward"), strict=True)):
            rewards.setdefault(slot, []).append(reward)
        means, lows, highs = np.array([(m.mean, m.low, m.high) for m in map(mean, rewards.values())], dtype=float).T
        [line] = axis.plot(list(rewards), means, lw=1.2, marker="." if len(rewards) == 1 else "", **look(number))
        axis.fill_between(list(rewards), lows, highs, color=line.get_color(), alpha=0.15, lw=0)
    axis.set(xlabel="steps of training (slots)", ylabel="reward in training, with exploration")
    add_legend(drawing, axis.lines, list(runs))
    add_title(drawing, f"{title}: means and 95 % intervals over seeds", remarks)
    return drawing


def _values(tables: Sequence[Columns], column: str) -> list[float]:
    return [float(cell) for table in tables for cell in table[column] if cell is not None]


def _shares_at(steps_ms: NDArray[np.float64], table: Columns) -> NDArray[np.float64]:
    passed = np.searchsorted(_values([table], "latency_ms"), steps_ms, side="right")
    return np.array([0.0, *_values([table], "share")])[passed]


def _without_result(tables: Sequence[Columns]) -> str:
    share = 1 - mean([max(_values([table], "share"), default=0.0) for table in tables]).mean
    return f" ({100 * share:.3g} % without a result)" if share else ""
