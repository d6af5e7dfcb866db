"""Reproduces the papers' tables and figures.

An item is one table or figure. Its function takes a `Setting` and returns a `Reproduction`: data rows, a plot, the
paper's numbers next to ours, and a paragraph on which of the paper's claims hold and why. `edgora reproduce ITEM --out
DIR` writes ITEM.csv, .png, .svg and .json. `python -m edgora.allocator.reproduce.page` generates docs/reproductions.md
from the files committed in allocator/experiments/results.
"""

from typing import TYPE_CHECKING

from edgora.allocator.reproduce.item import Make, Printed, Reproduction, Setting, all_items, items, reproduce

__all__ = ["Make", "Printed", "Reproduction", "Setting", "all_items", "items", "reproduce"]

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        if name == "ITEMS":  # backward compatibility
            from edgora.allocator.reproduce import item

            return item.ITEMS
        raise AttributeError(name)
