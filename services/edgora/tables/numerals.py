"""Numbers as spreadsheets write them, with a decimal point or comma, and with marks between thousands."""

import math
import re
from collections.abc import Iterable

__all__ = ["decimal_marks", "readings", "to_float"]

_FORMS = {
    point: rf"[-+]?(?=[.,]?\d)(?:\d*|[1-9]\d{{0,2}}(?P<{name}>[{group} '\u2019\u00a0\u202f])\d{{3}}(?:(?P={name})\d{{3}})*)"
    rf"(?:[{point}]\d+)?(?:[eE][-+]?\d+)?"
    for point, group, name in ((".", ",", "english"), (",", ".", "german"))
}
_NUMBERS = {point: re.compile(form) for point, form in _FORMS.items()}
_EITHER = r"-?[1-9]\d{0,2}+[.,]\d{3}|\d*+"
"""The usual numbers that show no mark, which are quicker to pass over."""
_ONLY = {
    point: re.compile(rf"\n(?!(?:{_EITHER})\n)(?={_FORMS[point]}\n)(?!{_FORMS[other]}\n)")
    for point, other in (".,", ",.")
}
"""Finds a line that is a number only with this decimal mark."""


def readings(cell: str) -> dict[str, str]:
    """Return the cell as `float` takes it, for each decimal mark with which it is a number.

    `1,200.5` has one reading, `1,200` two that differ, and `1 200` two that agree.
    """
    return {
        point: re.sub(rf"[^-+\deE{point}]", "", cell).replace(",", ".")
        for point, form in _NUMBERS.items()
        if form.fullmatch(cell)
    }


def decimal_marks(cells: Iterable[str]) -> set[str]:
    """Return the decimal marks of those cells that can be read in only one way."""
    lines = "\n".join(("", *cells, ""))
    return {point for point, form in _ONLY.items() if ("." in lines or "," in lines) and form.search(lines)}


def to_float(text: str) -> float:
    """Like `float`, but return NaN for what is no number."""
    try:
        return float(text)
    except ValueError:
        return math.nan
