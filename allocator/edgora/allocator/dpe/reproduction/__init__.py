"""Reproduce the table and the figures of the DPE paper (reproductions.md).

methods      the compared methods, timing of runs, means and confidence intervals
table2       times and iterations by size, for both forms of the semidefinite relaxation
relaxation   fig2 and fig3: five roundings from random starts, and the effect of the rank penalty
chain        fig4: the sequence of problem transformations
comparison   fig5 to fig7: convergence, the methods' results, DPE against time, and parameter sweeps

Each item is a function (setting, note) -> Reproduction. A new one is exported here and listed in `dpe.paper`.
"""

from edgora.allocator.dpe.reproduction.chain import fig4
from edgora.allocator.dpe.reproduction.comparison import fig5, fig6, fig7
from edgora.allocator.dpe.reproduction.relaxation import fig2, fig3
from edgora.allocator.dpe.reproduction.table2 import table2

__all__ = ["fig2", "fig3", "fig4", "fig5", "fig6", "fig7", "table2"]
