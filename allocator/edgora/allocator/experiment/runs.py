"""Turns one run of a scenario into a piece's figures and tables, whichever platform it ran on."""

from collections.abc import Mapping

import numpy as np

from edgora.allocator.experiment.pieces import Cell, Columns, Detailed
from edgora.allocator.outcomes import STAGES, RunOutcome, TaskOutcome

_SHARES = np.concatenate([np.arange(100) / 100, [0.995, 0.999, 1.0]])
"""The quantiles that stand for a run's latencies, so that a stored piece does not grow with its tasks."""


def detailed(
    outcome: RunOutcome, time: str, more: Mapping[str, Cell], tables: Mapping[str, Columns] = {}, *, tasks: bool
) -> Detailed:
    """Return the run's figures and usual tables, followed by `more` and `tables`. `tasks` keeps a row for each task."""
    figures = outcome.figures()
    usual: dict[str, Columns] = {}
    if counted := outcome.counted:
        latencies_ms = [task.latency_ms for task in counted if task.latency_ms is not None]
        usual["stages"] = {
            **{name: [figures[name]] for name in (*STAGES, "latency_mean_ms")},
            "share": [len(latencies_ms) / len(counted)],
        }
        usual["latency"] = _distribution(latencies_ms, len(counted))
    columns = (*TaskOutcome.__struct_fields__, "missed") if tasks else ()
    return Detailed(
        {"policy": outcome.policy, "time": time, **figures, "missed_why": outcome.why, **more},
        {name: [getattr(task, name) for task in outcome.tasks] for name in columns},
        {**usual, **tables},
    )


def _distribution(latencies_ms: list[float], tasks: int) -> Columns:
    """Return the share of all `tasks` that had their result within each latency. It ends below 1 if some had none."""
    ordered = np.sort(latencies_ms)
    steps = np.unique(np.quantile(ordered, _SHARES, method="inverted_cdf")) if latencies_ms else ordered
    return {"latency_ms": steps.tolist(), "share": (np.searchsorted(ordered, steps, side="right") / tasks).tolist()}
