"""Short texts as people copy and read them: a pasted value, a size, a duration."""

import unicodedata


def plain(text: str) -> str:
    """Return a value that was copied from a page without its invisible characters, and with plain spaces."""
    visible = "".join(char for char in text if unicodedata.category(char) != "Cf")
    return " ".join(visible.replace("\u2019", "'").split())


def format_bytes(count: int) -> str:
    """Format a size. Limits are mostly whole binary units, and are shown as such."""
    for unit, size in (("GiB", 2**30), ("MiB", 2**20)):
        if count and not count % size:
            return f"{count // size:,} {unit}"
    for unit, size in (("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if count >= size:
            return f"{three_digits(count / size)} {unit}"
    return f"{count} bytes"


def format_ms(ms: int) -> str:
    """Format a duration, such as 250 ms, 1.5 s, 3.12 min or 2.08 h."""
    for unit, size, least in (("h", 3_600_000, 2), ("min", 60_000, 2), ("s", 1000, 1)):
        if ms >= least * size:
            return f"{three_digits(ms / size)} {unit}"
    return f"{max(0, ms)} ms"


def three_digits(number: float) -> str:
    """Round to a whole number from 100 on, and else to three digits, with an exponent below 0.0001."""
    return f"{number:,.0f}" if abs(number) >= 100 else f"{number:.3g}"
