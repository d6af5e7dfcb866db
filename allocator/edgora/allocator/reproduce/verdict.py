"""Turns measurements into a verdict on a paper's claim, by the same rule for every paper."""

from collections.abc import Iterable, Mapping, Sequence

import numpy as np

from edgora.allocator.reproduce.item import Spread, spread

__all__ = ["grade", "is_ahead", "judge", "large_matrix_growth", "lead", "listed"]


def lead(values: Sequence[float], others: Sequence[float], digits: str = ".1f") -> Spread:
    """Return by how much `values` exceed `others`, paired by seed, in percent of the mean of `others`."""
    percent = 100.0 * np.subtract(values, others) / abs(float(np.mean(others)))
    return spread(percent.tolist(), (f"+{digits}", digits))


def is_ahead(values: Sequence[float], others: Sequence[float]) -> bool:
    """Whether the 95 % interval of the differences, paired by seed, lies above 0. One seed has no interval."""
    difference = spread(np.subtract(values, others).tolist())
    return difference.mean - difference.half > 0.0


def grade(parts: Iterable[Iterable[bool]], reason: str = "") -> str:
    """Return "yes" if every part of a claim holds, "no" if none does, and otherwise "in part". Append the reason.

    Each part is given by its outcome under every reading, and holds only if all of these do.
    """
    holds = [all(readings) for readings in parts]
    word = "yes" if all(holds) else "in part" if any(holds) else "no"
    return f"{word}: {reason}" if reason else word


def judge(parts: Mapping[str, bool]) -> str:
    """Like `grade`, with the parts that fail as the reason.

    Each key says what it means that its part fails, such as "DAUR is not first". Its value covers all readings.
    """
    return grade(([holds] for holds in parts.values()), "; ".join(text for text, holds in parts.items() if not holds))


def large_matrix_growth(seconds: Mapping[int, float]) -> tuple[bool, str]:
    """Return whether the time of one relaxation, by the number of users, grows steeply, and a sentence that says so.

    Only 10 and 20 users have the same solver. Steeply means faster than the square of the users.
    """
    if 20 not in seconds:
        return False, "With one large matrix, no second size was timed."
    return seconds[20] > 4.0 * seconds[10], (
        f"With the same solver, one such relaxation takes {seconds[10]:.2f} s for 10 users and {seconds[20]:.1f} s for "
        "20, on one network of each size. The time for 30 users is that of another solver, and does not compare."
    )


def listed(words: Iterable[object]) -> str:
    """Join words as a sentence does: "a, b and c"."""
    *first, last = map(str, words)
    return f"{', '.join(first)} and {last}" if first else last
