"""Tables of results as a paper prints them: with units and sensible digits, in Markdown and in LaTeX."""

import math
from collections.abc import Sequence
from typing import NamedTuple

from edgora.allocator.learn.problem import Statistic

_LABELS = {
    "missed_share": "missed deadlines (share)",
    "latency_mean_ms": "mean latency (ms)",
    "latency_p50_ms": "median latency (ms)",
    "latency_p95_ms": "95th percentile of latency (ms)",
    "throughput_per_s": "results a second",
    "cpu_s_per_task": "nodes' processor time for each task (s)",
    "gas_per_settled_task": "gas for each paid task",
    "utility": "utility (gwei)",
    "fairness": "fairness (Jain's index)",
}
_UNITS = {
    "_per_s": "1/s",
    ".per_s": "1/s for each phone",
    "_bits_s": "bit/s",
    "_ms": "ms",
    "_s": "s",
    "_j": "J",
    "_mj": "mJ",
    "_w": "W",
    "_m": "m",
    "_hz": "Hz",
    "_wei": "wei",
    "_gwei": "gwei",
    "_bytes": "bytes",
    "_share": "share",
}
"""By the end of a name. The first that fits counts."""
_DIGITS = 4
"""The significant digits of a mean that has no interval to go by."""
_LATEX = {
    **{char: f"\\{char}" for char in "&%$#_{}"},
    "\\": r"\textbackslash{}",
    "~": r"\textasciitilde{}",
    "^": r"\textasciicircum{}",
    "<": r"\textless{}",
    ">": r"\textgreater{}",
    "|": r"\textbar{}",
    "[": "{[}",  # after the end of a row it would begin an argument
    "*": "{*}",
    "±": r"$\pm$",
    "\ufffd": "?",
}
_MARKDOWN = {char: f"\\{char}" for char in "\\`*_[]<>|$&~"}


class TextTable(NamedTuple):
    caption: str
    headings: Sequence[str]
    rows: Sequence[Sequence[str]]
    keys: int
    """How many columns name the row. The others hold numbers."""


def label_of(name: str) -> str:
    """Return the name of a figure or a setting with its unit: `energy_j` is "energy (J)"."""
    if name in _LABELS:
        return _LABELS[name]
    suffix = next((suffix for suffix in _UNITS if name.endswith(suffix)), None)
    return name if suffix is None else f"{name.removesuffix(suffix)} ({_UNITS[suffix]})"


def with_interval(value: Statistic, sign: str = "") -> str:
    """Return "mean ± half of the interval". The half has two significant digits, and the mean ends where it does."""
    half = 0.0 if value.high is None else value.high - value.mean
    if not math.isfinite(value.mean + half):
        return str(value.mean)
    if half <= 1e-9 * abs(value.mean):  # one seed, or all alike but for rounding errors
        return _rounded(value.mean, 0 if value.mean == round(value.mean) else _decimals(value.mean, _DIGITS), sign)
    decimals = _decimals(half, 2)
    return f"{_rounded(value.mean, decimals, sign)} ± {_rounded(half, decimals, '')}"


def _decimals(number: float, digits: int) -> int:
    return digits - 1 - int(f"{number:.{digits - 1}e}".partition("e")[2])


def _rounded(number: float, decimals: int, sign: str) -> str:
    rounded = round(number, decimals)
    return f"{rounded:{sign if rounded else ''}z,.{max(decimals, 0)}f}"


def printable(text: str) -> str:
    return "".join(char if char.isprintable() else "\ufffd" for char in text)


def markdown(table: TextTable) -> str:
    def escaped(text: str) -> str:
        return "".join(_MARKDOWN.get(char, char) for char in printable(text))

    rule = ["---"] * table.keys + ["---:"] * (len(table.headings) - table.keys)
    rows = [map(escaped, table.headings), rule, *(map(escaped, row) for row in table.rows)]
    return f"{escaped(table.caption)}\n\n" + "".join(f"| {' | '.join(row)} |\n" for row in rows)


def latex(table: TextTable) -> str:
    """Return a float with a tabular. It needs the package booktabs."""

    def escaped(text: str) -> str:
        return "".join(_LATEX.get(char, char) for char in printable(text))

    def line(cells: Sequence[str]) -> str:
        numbers = (escaped(cell).replace("-", "$-$", cell.startswith("-")) for cell in cells[table.keys :])
        return "    " + " & ".join([*map(escaped, cells[: table.keys]), *numbers]) + r" \\"

    columns = "l" * table.keys + "r" * (len(table.headings) - table.keys)
    lines = [
        r"\begin{table*}",
        r"  \centering\small",
        rf"  \caption{{{escaped(table.caption)}}}",
        rf"  \begin{{tabular}}{{{columns}}}",
        r"    \toprule",
        line(table.headings),
        r"    \midrule",
        *map(line, table.rows),
        r"    \bottomrule",
        r"  \end{tabular}",
        r"\end{table*}",
    ]
    return "\n".join(lines) + "\n"
