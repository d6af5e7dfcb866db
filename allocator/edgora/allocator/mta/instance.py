"""Random generation, loading and validation of mta instances (mta.md 2).

Every instance is validated here, whether it is drawn, loaded or built by hand. Models and solvers do not check again.
An instance has n servers and m tasks. A task's origin is the server that submitted it. `model.Instance` explains
the other fields.
"""

from collections.abc import Mapping
from typing import Any

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import LARGEST, SMALLEST, FieldRule, Ints, Settings, checked_array
from edgora.allocator.formats.files import InstanceFormat, check_seed, checked_indices, checked_number, read_settings
from edgora.allocator.mta.model import DrawSettings, Instance, Params
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import Refused

MAX_PAIRS = 50_000_000
"""Limit on n * m. It keeps each (n,m) array within 400 MB, so that an absurd size cannot exhaust memory."""

_DRAW_RANGES = {
    "price": (1, 10),
    "size": (10, 20),
    "deadline": (1, 100),
    "capacity": (200, 400),
    "freq": (1, 10),
    "theta": (1, 10),
    "bandwidth": (5, 10),
    "power": (5, 10),
    "gain": (5, 10),
}
"""Inclusive range of each random field, in the order of drawing. Another order would change every seed's instance."""

_FIELDS: Mapping[str, FieldRule] = {
    "price": FieldRule("m", 0.0, LARGEST),
    "size": FieldRule("m", SMALLEST, LARGEST),
    "deadline": FieldRule("m", SMALLEST, LARGEST),
    "origin": FieldRule("m", 0, MAX_PAIRS, is_integer=True),
    "capacity": FieldRule("n", 0.0, LARGEST),
    "freq": FieldRule("n", SMALLEST, LARGEST),
    "arch": FieldRule("n", 0.0, LARGEST),
    "theta": FieldRule("n", SMALLEST, LARGEST),
    "bandwidth": FieldRule("n", SMALLEST, LARGEST),
    "power": FieldRule("n", SMALLEST, LARGEST),
    "gain": FieldRule("n", SMALLEST, LARGEST),
    "fee": FieldRule("", 0.0, 1.0),
    "noise": FieldRule("", SMALLEST, 1.0),
}
"""Shape ("" for a scalar), minimum and maximum of each field, in the order of the JSON document (mta.md 2)."""
_FORMAT = InstanceFormat("mta", Params, _FIELDS, described_by=Instance, n="capacity", m="price")
InstanceFile = _FORMAT.document_type
EXAMPLE: Mapping[str, object] = {
    "price": [5, 6, 9], "size": [18, 20, 10], "deadline": [40, 15, 9], "origin": [1, 0, 0],
    "capacity": [100, 250], "freq": [4, 9], "arch": [1e-5, 1e-5], "theta": [3, 6],
    "bandwidth": [7, 8], "power": [5, 5], "gain": [9, 10], "fee": 0.01, "noise": 0.01,
}  # fmt: skip
"""Three tasks and two servers, for /docs."""
DRAW_SETTINGS = (DrawSettings,)
"""The types whose fields are the settings of `draw`."""


def checked_instance(seed: int | None, params: Params, values: Mapping[str, Any]) -> Instance:
    """Validate `values`, which holds every field by name, and build the instance. Raises Refused naming the field."""
    n, m = params.n, params.m
    _check_size(n, m)
    fields: dict[str, Any] = {
        name: checked_array(name, values[name], rule, {"n": n, "m": m}) for name, rule in _FIELDS.items()
    }
    fields["origin"] = checked_indices("origin", values["origin"], m, 0, n - 1)  # its rule cannot depend on n
    fields |= {name: float(fields[name]) for name in ("fee", "noise")}
    return Instance(seed=seed, params=params, **fields)


def load(data: bytes) -> Instance:
    """Parse an instance file. Raises Refused if it is invalid."""
    return checked_instance(*_FORMAT.read(data))


dump = _FORMAT.write


@takes_numpy
def draw(seed: int, settings: Settings | None = None) -> Instance:
    """Draw the instance of a seed (mta.md 1, 2). Raises Refused for an unknown or out-of-range setting."""
    params = read_settings(settings or {}, DrawSettings, "mta draw")
    check_seed(seed)
    _check_size(params.n, params.m)
    rng = np.random.default_rng(seed)
    values: dict[str, Any] = {"fee": params.fee, "noise": params.noise, "arch": np.full(params.n, params.arch)}
    integers = params.draw == "integer"
    for name, (low, high) in _DRAW_RANGES.items():
        count = params.m if _FIELDS[name].shape == "m" else params.n
        values[name] = 1.0 * rng.integers(low, high + 1, count) if integers else rng.uniform(low, high, count)
    with np.errstate(over="ignore"):  # an absurd scale becomes inf here and is refused with the field's name below
        values["capacity"] *= params.cap_scale
        values["price"] *= params.price_scale
        values["size"] *= params.size_scale
    values["origin"] = _deal_origins(rng.permutation(params.m), params.n)
    return checked_instance(seed, Params(**{name: getattr(params, name) for name in Params.__struct_fields__}), values)


def nested(largest: Instance, n: int, m: int) -> Instance:
    """Return the first n servers and m tasks of `largest`, with new random origins (mta.md 2).

    A sweep over n or m cuts all its instances from one `largest`, so that its curve shows only the effect of size.
    """
    checked_number("n", n, 1, largest.n)
    checked_number("m", m, 0, largest.m)
    rng = np.random.default_rng([largest.seed or 0, n, m])
    # By the field's shape; "" is a scalar, which stays whole.
    slices: dict[str, Any] = {"m": slice(m), "n": slice(n), "": ...}
    values = {name: np.asarray(getattr(largest, name))[slices[rule.shape]] for name, rule in _FIELDS.items()}
    values["origin"] = _deal_origins(rng.permutation(m), n)
    return checked_instance(largest.seed, msgspec.structs.replace(largest.params, n=n, m=m), values)


def _deal_origins(order: Ints, n: int) -> Ints:
    """Return each task's origin: split `order` into n groups as numpy.array_split does; group i goes to server i."""
    origin = np.empty(len(order), dtype=np.int64)
    sizes = np.full(n, len(order) // n)
    sizes[: len(order) % n] += 1
    origin[order] = np.repeat(np.arange(n), sizes)
    return origin


def _check_size(n: int, m: int) -> None:
    if max(n, m, n * m) > MAX_PAIRS:
        raise Refused(f"params.n is {n} and params.m is {m}: n * m must be at most {MAX_PAIRS}", field="params.m")
