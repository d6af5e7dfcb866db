"""Joins the tables of two runs of a benchmark, so that each figure becomes the range of all runs."""

import re
from collections import defaultdict

NUMBER = r"\d[\d,]*(?:\.\d+)?(?:e-\d+)?"
FIGURE = re.compile(rf"{NUMBER}(?:–{NUMBER})?")


def _cells(line: str) -> list[str]:
    return [cell.strip() for cell in line.split("|")[1:-1]]


def _shape(line: str) -> str:
    """A row without its numbers. Its label may have a measured one, as in `numpy of 3.1 s`."""
    return FIGURE.sub("", line).replace(" ", "")


def _range(old: str, new: str) -> str:
    if not (FIGURE.fullmatch(old) and FIGURE.fullmatch(new)):
        return new
    low, *_, high = sorted(f"{old}–{new}".split("–"), key=lambda number: float(number.replace(",", "")))
    return low if low == high else f"{low}–{high}"


def widened(old: str, new: str) -> str:
    """Return the Markdown `new`, with each figure widened by the one that `old` has in the same place."""
    earlier = defaultdict[str, list[str]](list)
    for line in old.splitlines():
        earlier[_shape(line)].append(line)
    lines = new.splitlines()
    for number, line in enumerate(lines):
        if line.startswith("|") and (alike := earlier[_shape(line)]):
            lines[number] = f"| {' | '.join(map(_range, _cells(alike.pop(0)), _cells(line), strict=True))} |"
    return "\n".join(lines)
