"""The figures and tables of the BaaS paper (reproductions.md).

trial    trains and plays the paper's schemes under equal conditions
figures  makes each figure and table, with its verdict, from such trials
"""

from edgora.allocator.baas.reproduction.figures import fig4, fig5, fig6, fig7, table2, table3, training

__all__ = ["TRAINED_ITEMS", "fig4", "fig5", "fig6", "fig7", "table2", "table3", "training"]

TRAINED_ITEMS = ("fig4", "fig5", "fig6", "fig7", "table2", "training")
