"""Sizes, times and money as people write and read them."""

import math
import re
from decimal import Decimal

from edgora.wire.chain.coins import format_ether
from edgora.wire.errors import Refused
from edgora.wire.units import ceil_div

__all__ = ["format_bytes", "format_money", "format_ms", "parse_bytes", "parse_seconds"]

_PREFIXES = "kmgt"


def parse_bytes(size: int | str, field: str) -> int:
    """Parse a number of bytes, or a size such as "1.5GB" or "512 MiB". Raises Refused, naming `field`."""
    match = re.fullmatch(r"(\d{1,20}(?:\.\d{1,9})?) ?(?:([kmgt])(i?))?b?", str(size).strip().lower(), re.ASCII)
    if match is None:
        raise Refused(f"{size!r} is not a size", field=field, fix="write it as 1GB, 512MiB or a number of bytes")
    number, prefix, binary = match.groups()
    power = _PREFIXES.index(prefix) + 1 if prefix else 0
    return int(Decimal(number) * (1024 if binary else 1000) ** power)


def parse_seconds(seconds: float, field: str) -> int:
    """Return a time in milliseconds. Raises Refused, naming `field`, unless it is at least one."""
    if not (math.isfinite(seconds) and seconds >= 0.001):
        raise Refused(f"{seconds} seconds are no time to run in", field=field, fix="give a number above 0")
    return round(1000 * Decimal(str(seconds)))


def format_bytes(count: int) -> str:
    """Format a size. Limits are mostly whole binary units, and are shown as such."""
    for unit, size in (("GiB", 2**30), ("MiB", 2**20)):
        if count and not count % size:
            return f"{count // size:,} {unit}"
    for unit, size in (("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if count >= size:
            return f"{_three_digits(count / size)} {unit}"
    return f"{count} bytes"


def format_ms(ms: int) -> str:
    return f"{_three_digits(ms / 1000)} s" if ms < 120_000 else f"{_three_digits(ms / 60_000)} min"


def format_money(wei: int) -> str:
    """Format an amount in the unit that keeps it short. It is rounded up to four digits, so a maximum stays one."""
    step = 10 ** max(0, len(str(wei)) - 4)
    wei = step * ceil_div(wei, step)
    if wei >= 10**14:
        return format_ether(wei)
    return f"{Decimal(wei) / 10**9:,f} gwei" if wei >= 10**6 else f"{wei:,} wei"


def _three_digits(number: float) -> str:
    return f"{number:,.0f}" if number >= 100 else f"{number:.3g}"
