"""A long search has a quick size, and with TEST_SIZE=full, which `make test-full` sets, its whole size.

The quick size may have fewer seeds, smaller sizes and fewer combinations. It has every named kind at least once.
"""

import os
from collections.abc import Iterable, Sequence
from itertools import product
from typing import Any


def sized[T](quick: T, full: T) -> T:
    return full if os.environ.get("TEST_SIZE") == "full" else quick


def sampled[Number: float](numbers: Iterable[Number], every: int = 2) -> list[Number]:
    """Seeds or sizes for one check. The quick size has one of every few, and always the last."""
    whole = list(numbers)
    for each in whole:
        if type(each) not in {int, float}:  # a bool or a member of an IntEnum is a kind
            raise TypeError(f"sampled takes only numbers, not {each!r}: run every kind, or combine them with covering")
    return sized(whole[::-every][::-1], whole)


def covering(*dimensions: Sequence[Any]) -> list[tuple[Any, ...]]:
    """Combinations. The quick size has as few as show each value of each dimension, and the whole size has all."""
    turns = range(max(map(len, dimensions)))
    few = [tuple(values[turn % len(values)] for values in dimensions) for turn in turns]
    return sized(few, list(product(*dimensions)))
