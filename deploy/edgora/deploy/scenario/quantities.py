"""Turns a scenario's quantities, such as "5 GHz", "1.5 MB" or 5e9, into plain numbers in the unit of their key."""

import re
from collections.abc import Mapping
from fractions import Fraction
from typing import Any

from edgora.reading.quantities import BYTES, SECONDS, Units, parse_quantity
from edgora.wire.errors import Refused

_PREFIXES = {"": 1, "k": 10**3, "K": 10**3, "M": 10**6, "G": 10**9, "T": 10**12}
_MILLI = Fraction(1, 1000)


def _prefixed(*names: str) -> dict[str, int]:
    return {prefix + name: factor for name in names for prefix, factor in _PREFIXES.items()}


def _scaled(units: Units, factor: int | Fraction, suffix: str = "") -> Units:
    return {name + suffix: value * factor for name, value in units.items()}


_WORK = {**_prefixed("cycles", "cycle", "fuel"), "MI": 10**6}
_SPEED = {**_prefixed("Hz"), **_scaled(_WORK, 1, "/s"), "MIPS": 10**6, "GIPS": 10**9}
_BYTES_PER_S = {
    **_scaled({name: size for name, size in BYTES.items() if "b" in name.lower()}, 1, "/s"),
    **_scaled(_prefixed("bps", "b/s"), Fraction(1, 8)),
}
_KEYS: tuple[tuple[str, Units, str], ...] = (
    ("fuel|capacity|credit0|probe|fuel_per_bit", _WORK, "1.5 Gcycles"),
    ("speed|clock|processor_speed", _SPEED, "2.4 GHz"),
    (".*_bytes|.*_octets", BYTES, "1.5 MB"),
    ("uplink", _BYTES_PER_S, "100 Mbit/s"),
    (".*_bits_s", _scaled(_BYTES_PER_S, 8), "100 Mbit/s"),
    ("noise_dbm_per_hz", {"dBm/Hz": 1}, "-174 dBm/Hz"),
    (".*_hz|.*per_s", {**_prefixed("Hz"), "/s": 1, "fps": 1, "/min": Fraction(1, 60)}, "60 Hz"),
    (".*_m_s", {"m/s": 1, "km/h": Fraction(5, 18)}, "50 km/h"),
    (".*_ms", _scaled(SECONDS, 1000), "20 ms"),
    (".*_s|seconds|time_unit", SECONDS, "30 s"),
    (".*_w", {**_prefixed("W"), "mW": _MILLI}, "200 mW"),
    (".*_j", {**_prefixed("J"), "mJ": _MILLI, "Wh": 3600}, "15 Wh"),
    (".*_m", {"m": 1, "km": 1000}, "400 m"),
)
"""A pattern of keys, their units, and an example. The first that fits counts."""
_OF_DISTRIBUTIONS = frozenset(("mean", "sd", "least", "values", "loc", "scale", "unit"))
"""These have the unit of the key that their table belongs to."""
_FOREIGN = frozenset(("settings", "columns", "kernels"))
"""Tables whose keys are not ours."""


def plain_numbers(value: Any, key: str = "", path: str = "") -> Any:
    """Return a copy of decoded TOML without units. The settings of a user's own model stay as they are."""
    if isinstance(value, Mapping):
        if key in _FOREIGN or ":" in str(value.get("model")):
            return value
        outer = "seconds" if key == "arrivals" else key
        return {
            name: plain_numbers(inner, outer if name in _OF_DISTRIBUTIONS else name, f"{path}.{name}".lstrip("."))
            for name, inner in value.items()
        }
    if isinstance(value, list | tuple):
        return [plain_numbers(inner, key, f"{path}.{index}") for index, inner in enumerate(value)]
    if isinstance(value, float) and value.is_integer() and abs(value) < 2**63:
        return int(value)
    if isinstance(value, str):
        for pattern, units, example in _KEYS:
            if re.fullmatch(pattern, key):
                return _number(value, units, example, path)
    return value


def _number(text: str, units: Units, example: str, path: str) -> int | float:
    if (
        "W" in units
        and (dbm := parse_quantity(text, {"dBm": 1}, path)) is not None
        and "dBm" in text
        and abs(dbm) < 300
    ):
        if path.endswith((".sd", ".scale", ".unit")):
            raise Refused(f"{path} is {text!r}, but dBm cannot scale a power", field=path, fix="write it in W or mW")
        return float(10 ** (float(dbm) / 10 - 3))
    number = parse_quantity(f"1 {text}" if path.endswith("unit") and text in units else text, units, path)
    if number is None:
        fix = f'write a number, or a quantity such as "{example}"; docs/reference/simulation.md lists the units'
        raise Refused(f"{path} is {text!r:.60}, which is no quantity of its kind", field=path, fix=fix)
    return int(number) if number.denominator == 1 else float(number)
