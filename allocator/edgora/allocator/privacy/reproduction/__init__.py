"""The figures and tables of the privacy paper (reproductions.md).

trial    trains and measures the paper's learners under equal conditions
figures  makes each figure and table, with its verdict, from such trials
hiding   our own figure of what an observer guesses
"""

from edgora.allocator.privacy.reproduction.figures import fig4, fig5, fig6, fig7, table2, table3
from edgora.allocator.privacy.reproduction.hiding import observer

__all__ = ["TRAINED_ITEMS", "fig4", "fig5", "fig6", "fig7", "observer", "table2", "table3"]

TRAINED_ITEMS = ("fig4", "fig5", "fig6", "fig7", "table2", "table3")
