"""Numbers as people and spreadsheets write them, with a decimal point or comma, and with marks between thousands."""

import math
import re
from collections.abc import Iterable
from decimal import Decimal

from edgora.wire.errors import Refused

_FORMS = {
    point: rf"[-+]?(?=[.,]?\d)(?:\d*|[1-9]\d{{0,2}}(?P<{name}>[{group} _'\u2019\u00a0\u202f])\d{{3}}(?:(?P={name})\d{{3}})*)"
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
_TYPED = re.compile(r"[\d.,][^e]{0,60}(e[+-]?\d\d?)?", re.IGNORECASE)
"""Without a sign, and small enough for exact arithmetic."""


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


def parse_decimal(text: str, field: str) -> Decimal | None:
    """Parse a number such as 1.5, 0,25, 1,000.5, 1 000 or 1e-3, exactly. Return None if it is none, or negative.

    Raises Refused for one such as 1,500, which is 1500 in some countries and 1.5 in others.
    """
    found = list(readings(text.removesuffix(".")).values()) if text.isascii() and _TYPED.fullmatch(text) else []
    if "," in text and len(set(found)) > 1:
        fix = f"write {' or '.join(found)}"
        raise Refused(f"the comma in {text} may mark thousands or decimals", field=field, fix=fix)
    return Decimal(found[0]) if found else None


def to_float(text: str) -> float:
    """Like `float`, but return NaN for what is no number."""
    try:
        return float(text)
    except ValueError:
        return math.nan
