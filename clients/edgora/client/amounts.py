"""Sizes, times and money as people write and read them."""

import math
from decimal import Decimal

from edgora.foundation.wording import format_bytes, format_ms
from edgora.reading.quantities import BYTES, parse_quantity
from edgora.wire.chain.coins import format_money
from edgora.wire.errors import Refused

__all__ = ["format_bytes", "format_cost", "format_money", "format_ms", "parse_bytes", "parse_seconds"]


def parse_bytes(size: int | str, field: str) -> int:
    """Parse a number of bytes, or a size such as "1.5GB" or "512 MiB". Raises Refused, naming `field`."""
    number = parse_quantity(str(size), BYTES, field)
    if number is None or number < 0:
        raise Refused(f"{size!r} is not a size", field=field, fix="write it as 1GB, 512MiB or a number of bytes")
    return int(number)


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
