"""Reproduce the table and the figures of the TCR paper (reproductions.md).

methods       the compared methods, timing of runs, means and confidence intervals
table2        CPU and wall time by size, for both forms of the semidefinite relaxation
convergence   fig4 and fig5: convergence of part 1, part 2 and the outer loop of DASHF
comparison    fig3 and fig6 to fig9: a map of associations, the methods' results, and parameter sweeps

Each item is a function of the same name, exported here and listed in `tcr.paper`. Solvers and models live in `tcr`.
"""

from edgora.allocator.tcr.reproduction.comparison import fig3, fig6, fig7, fig8, fig9
from edgora.allocator.tcr.reproduction.convergence import fig4, fig5
from edgora.allocator.tcr.reproduction.table2 import table2

__all__ = ["fig3", "fig4", "fig5", "fig6", "fig7", "fig8", "fig9", "table2"]
