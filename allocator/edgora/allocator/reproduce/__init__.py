"""Reproduces the papers' tables and figures, as `edgora reproduce ITEM --out DIR` does.

An item is one table or figure. Its function takes a `Setting` and returns a `Reproduction`: data rows, a plot, the
paper's numbers next to ours, and a paragraph on which of the paper's claims hold and why.

item      finds and runs items, writes ITEM.csv, .png, .svg and .json, and has helpers for statistics and plots
verdict   decides whether one method is ahead of another, and whether a claim holds
live      the format of ITEM.live.json: the same figure, measured on a running platform
page      generates docs/reproductions.md from the files committed in allocator/experiments/results

This package imports no paper. A new item is a function in its paper's `reproduction` module, listed in `Paper.items`.
"""

from edgora.allocator.reproduce.item import Comparison, Reproducer, Reproduction, Setting, all_items, items, reproduce

__all__ = ["Comparison", "Reproducer", "Reproduction", "Setting", "all_items", "items", "reproduce"]
