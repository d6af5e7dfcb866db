"""The plots of an experiment's further tables, by the table's name. A table without an entry gets only its CSV."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from edgora.allocator.experiment.live_plots import nodes, seconds
from edgora.allocator.experiment.pieces import Columns
from edgora.allocator.experiment.usual_plots import convergence, latency, stages

Draw = Callable[[str, Sequence[str], Mapping[str, Sequence[Columns]]], Any]
"""Takes the experiment's name, its remarks, and by the label of each combination of settings the table of each of its
pieces. Returns a matplotlib Figure. The texts are raw: `plots.add_title`, `add_legend` and `escape` prepare them."""

TABLE_PLOTS: Mapping[str, Draw] = {
    "stages": stages,
    "latency": latency,
    "convergence": convergence,
    "seconds": seconds,
    "nodes": nodes,
}
