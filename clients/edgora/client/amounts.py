"""Sizes, times and money as people write and read them."""

import math
import re
from decimal import Decimal

from edgora.wire.chain.coins import format_money
from edgora.wire.errors import Refused
from edgora.wire.text import format_bytes, parse_decimal, plain, three_digits

__all__ = ["format_bytes", "format_cost", "format_money", "format_ms", "parse_bytes", "parse_seconds"]

_PREFIXES = "kmgt"


def parse_bytes(size: int | str, field: str) -> int:
    """Parse a number of bytes, or a size such as "1.5GB" or "512 MiB". Raises Refused, naming `field`."""
    match = re.fullmatch(r"(.{1,40}?) ?(?:([kmgt])(i?))?(?:b|bytes?)?", plain(str(size)).lower())
    number = None if match is None else parse_decimal(match[1], field)
    if match is None or number is None:
        raise Refused(f"{size!r} is not a size", field=field, fix="write it as 1GB, 512MiB or a number of bytes")
    _, prefix, binary = match.groups()
    power = _PREFIXES.index(prefix) + 1 if prefix else 0
    return int(number * (1024 if binary else 1000) ** power)


def parse_seconds(seconds: float, field: str) -> int:
    """Return a time in milliseconds. Raises Refused, naming `field`, unless it is at least one."""
    if not (math.isfinite(seconds) and seconds >= 0.001):
        raise Refused(f"{seconds} seconds are no time to run in", field=field, fix="give a number above 0")
    return round(1000 * Decimal(str(seconds)))


def format_cost(cost: int, gas: int, most_gas: int) -> str:
    """Word a cost with the `gas` that is paid on top of it, which can still grow to `most_gas`. All are in wei."""
    if most_gas > gas:
        return f"{format_money(cost)}, plus up to {format_money(most_gas)} for gas"
    parts = f", of which {format_money(cost)} for computing and {format_money(gas)} for gas" if gas else ""
    return format_money(cost + gas) + parts


def format_ms(ms: int) -> str:
    return f"{three_digits(ms / 1000)} s" if ms < 120_000 else f"{three_digits(ms / 60_000)} min"
