"""Turns measurements into a verdict on a paper's claim, by the same rule for every paper."""

from collections.abc import Iterable, Mapping, Sequence

import numpy as np

from edgora.allocator.reproduce.item import Spread, spread

__all__ = ["is_ahead", "judge", "lead", "listed"]


def lead(values: Sequence[float], others: Sequence[float], digits: str = ".1f") -> Spread:
    """Return by how much `values` exceed `others`, paired by seed, in percent of the mean of `others`."""
    percent = 100.0 * np.subtract(values, others) / abs(float(np.mean(others)))
    return spread(percent.tolist(), (f"+{digits}", digits))


def is_ahead(values: Sequence[float], others: Sequence[float]) -> bool:
    """Whether the 95 % interval of the differences, paired by seed, lies above 0. One seed has no interval."""
    difference = spread(np.subtract(values, others).tolist())
    return difference.mean - difference.half > 0.0


def judge(parts: Mapping[str, bool]) -> str:
    """Return "yes" if every part of a claim holds, and "no" if none does. Otherwise say which parts fail.

    Each key says what it means that its part fails, such as "DAUR is not first".
    """
    failures = [failure for failure, holds in parts.items() if not holds]
    if not failures:
        return "yes"
    return f"{'no' if len(failures) == len(parts) else 'in part'}: {'; '.join(failures)}"


def listed(words: Iterable[object]) -> str:
    """Join words as a sentence does: "a, b and c"."""
    *first, last = map(str, words)
    return f"{', '.join(first)} and {last}" if first else last
