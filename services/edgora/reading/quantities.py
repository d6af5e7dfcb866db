"""Numbers with units, as options, scenarios and cells have them. Sizes and durations have their units only here."""

import re
from collections.abc import Mapping
from fractions import Fraction

from edgora.foundation.wording import plain
from edgora.wire.errors import Refused
from edgora.wire.numerals import parse_decimal

Units = Mapping[str, int | Fraction]

_POWERS = {"": 1} | {
    prefix + binary: base**power for power, prefix in enumerate("KMGT", 1) for binary, base in (("", 1000), ("i", 1024))
}
_NAMES: Units = {"": 1, "B": 1, "Byte": 1, "Bytes": 1, "Bit": Fraction(1, 8), "Bits": Fraction(1, 8)}
BYTES: Units = {
    spelt_prefix + spelt_name: power * size
    for prefix, power in _POWERS.items()
    for spelt_prefix in (prefix, prefix.lower(), prefix.upper())
    for name, size in _NAMES.items()
    for spelt_name in (name, name.lower(), name.upper())
    if spelt_name != "b"  # people write it for both bits and bytes
}
_MILLI = Fraction(1, 1000)
SECONDS: Units = {"s": 1, "ms": _MILLI, "us": _MILLI**2, "ns": _MILLI**3, "min": 60, "h": 3600, "d": 86_400}
_QUANTITY = re.compile(r"(-?)(.{0,59}?\d\.?) ?([^\d\s]*)")


def parse_quantity(text: str, units: Units, field: str) -> Fraction | None:
    """Return the exact value of a number that may have one of the `units`, or None. Raises Refused if it is ambiguous."""
    if (match := _QUANTITY.fullmatch(plain(text))) is None or (number := parse_decimal(match[2], field)) is None:
        return None
    unit = match[3].replace("µ", "u")
    if unit.endswith("b") and f"{unit[:-1]}B" in units:
        fix = f"write {unit[:-1]}B for bytes, or {unit}it for bits"
        raise Refused(f"{field} is {text!r}, which could mean bits or bytes", field=field, fix=fix)
    if unit and unit not in units:
        return None
    return Fraction(-number if match[1] else number) * units.get(unit, 1)
