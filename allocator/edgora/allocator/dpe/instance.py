"""Draw, validate, read and write dpe instances (dpe.md 2). N is the number of users and M the number of servers.

Every instance is validated here, whether drawn, read or built by hand, so models and solvers do not check again.

Each field has its own allowed range. The ranges are wide enough for any radio and processor, and narrow enough that no
product in the model's formulas overflows or underflows.
"""

import math
from collections.abc import Mapping
from typing import Any

import numpy as np
from numpy.typing import ArrayLike

from edgora.allocator.dpe.model import DrawSettings, Instance
from edgora.allocator.formats.arrays import FieldRule, Settings, checked_array
from edgora.allocator.formats.files import InstanceFormat, check_seed, read_settings
from edgora.allocator.neighbourhoods import TracePositions
from edgora.allocator.radio import LogDistance, RayleighFading, distances, uniform_disc
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import Refused

MAX_PAIRS = 1_000_000
"""Limit on N * M. A larger instance is refused, so that it cannot exhaust memory."""


_THERMAL_NOISE = 10.0**-20.4
"""The thermal noise density, -174 dBm/Hz, in W/Hz."""

_FIELDS: Mapping[str, FieldRule] = {
    "gain": FieldRule("NM", 1e-40, 1e15),
    "c_s": FieldRule("NM", 1e-30, 1e15, allow_zero=True, default=1e-6),
    "d": FieldRule("N", 1e-3, 1e18),
    "p_max": FieldRule("N", 1e-15, 1e9, default=0.2),
    "fu_max": FieldRule("N", 1e-3, 1e15, default=1e9),
    "eta_u": FieldRule("N", 1e-9, 1e12, default=279.62),
    "kappa_u": FieldRule("N", 1e-60, 1e3, allow_zero=True, default=1e-29),
    "c_u": FieldRule("N", 1e-30, 1e15, allow_zero=True, default=1e-6),
    "B": FieldRule("M", 1e-3, 1e15, default=10e6),
    "fs_max": FieldRule("M", 1e-3, 1e15, default=20e9),
    "eta_s": FieldRule("M", 1e-9, 1e12, default=279.62),
    "eta_b": FieldRule("M", 1e-9, 1e12, default=737.5),
    "kappa_s": FieldRule("M", 1e-60, 1e3, allow_zero=True, default=1e-29),
    "t_chain": FieldRule("M", 1e-12, 1e12, allow_zero=True, default=0.0),
    "N0": FieldRule("", 1e-40, 1e3, default=_THERMAL_NOISE),
    "omega_b": FieldRule("", 1e-9, 1e9, default=1.0),
    "w_t": FieldRule("", 1e-9, 1e9, default=0.5),
    "w_e": FieldRule("", 1e-12, 1e9, allow_zero=True, default=0.5),
    "phi_min": FieldRule("", 1e-9, 1.0, allow_zero=True, default=0.0),
    "phi_max": FieldRule("", 1e-9, 1.0, default=1.0),
}
"""Each field's axes ("" for a scalar), minimum and maximum. `Instance` explains the fields."""

_FORMAT = InstanceFormat("dpe", DrawSettings, _FIELDS, described_by=Instance)
InstanceFile = _FORMAT.document_type
EXAMPLE: Mapping[str, object] = {
    "gain": [[2e-11, 1e-12], [5e-12, 8e-12], [1e-12, 3e-11]], "c_s": [[1e-6, 1e-6], [1e-6, 1e-6], [1e-6, 1e-6]],
    "d": [4e6, 8e6, 6e6], "p_max": [0.2, 0.2, 0.2], "fu_max": [1e9, 1e9, 1e9], "eta_u": [280, 280, 280],
    "kappa_u": [1e-29, 1e-29, 1e-29], "c_u": [1e-6, 1e-6, 1e-6],
    "B": [1e7, 1e7], "fs_max": [2e10, 1e10], "eta_s": [280, 280], "eta_b": [740, 740], "kappa_s": [1e-29, 1e-29],
    "t_chain": [0.5, 0.5], "N0": 4e-21, "omega_b": 1, "w_t": 0.5, "w_e": 0.5, "phi_min": 0, "phi_max": 1,
}  # fmt: skip
"""Three users and two servers, for /docs."""
DRAW_SETTINGS = (DrawSettings,)
"""The types whose fields are the settings of `draw`."""


def make_instance(
    gain: ArrayLike, d: ArrayLike, *, seed: int | None = None, params: DrawSettings | None = None, **others: ArrayLike
) -> Instance:
    """Build an instance from gains (N,M), data sizes (N,) and any other fields of `Instance`. Scalars are broadcast.

    Omitted fields get the defaults of dpe.md 2, except `t_chain`, which is 0. Raises Refused with the invalid field.
    """
    for name in others:
        if name not in _FIELDS:
            raise Refused(f"{name} is not a field of a dpe instance: use one of {', '.join(_FIELDS)}", field=name)
    try:
        shape = np.shape(gain)
    except ValueError:  # rows of unequal length
        shape = ()
    if len(shape) != 2 or 0 in shape:
        raise Refused("gain must be a table of numbers (N, M), both at least 1", field="gain")
    if math.prod(shape) > MAX_PAIRS:
        raise Refused(f"gain has {shape[0]} x {shape[1]} entries: must be at most {MAX_PAIRS}", field="gain")
    sizes = dict(zip("NM", shape, strict=True))
    fields: dict[str, Any] = {}
    for name, rule in _FIELDS.items():
        value = {**others, "gain": gain, "d": d}.get(name, rule.default)
        assert value is not None
        fields[name] = checked_array(name, value, rule, sizes, broadcast=True)
        if not rule.shape:
            fields[name] = float(fields[name])
    if fields["phi_min"] > fields["phi_max"]:
        detail = f"phi_min is {fields['phi_min']!r}: must be at most phi_max, {fields['phi_max']!r}"
        raise Refused(detail, field="phi_min")
    return Instance(seed=seed, params=params or DrawSettings(), **fields)


def load(data: bytes) -> Instance:
    """Parse an instance file. Raises Refused if it is invalid. Arrays need their exact shape: scalars are refused."""
    seed, params, values = _FORMAT.read(data)
    return make_instance(seed=seed, params=params, **values)


dump = _FORMAT.write


@takes_numpy
def draw(seed: int, settings: Settings | None = None, places: TracePositions | None = None) -> Instance:
    """Draw a random instance as dpe.md 2 specifies. Raises Refused for a setting that is unknown or out of range.

    With `places`, positions come from real stations and users in a square of side 2 `radius`. The square grows if it
    holds too few of them.
    """
    params = read_settings(settings or {}, DrawSettings, "dpe draw")
    check_seed(seed)
    if params.N * params.M > MAX_PAIRS:
        raise Refused(f"N is {params.N} and M is {params.M}: N * M must be at most {MAX_PAIRS}", field="N")
    rng = np.random.default_rng(seed)
    if places is None:
        servers, users = uniform_disc(rng, params.M, params.radius), uniform_disc(rng, params.N, params.radius)
    else:
        servers, users = places.sample_neighbourhood(rng, params.M, params.N, 2.0 * params.radius)
    fading = RayleighFading().factor(rng, (params.N, params.M))
    loss = LogDistance(params.pl0, params.pl1, params.d_min)
    gain = fading * loss.gain(distances(users, servers))
    d = (params.d_lo + (params.d_hi - params.d_lo) * rng.random(params.N)) * params.kb_bits
    fields: dict[str, ArrayLike] = {name: getattr(params, name) for name in _FIELDS if hasattr(params, name)}
    # c_u and c_s are the preferences of each user and of each user-server pair.
    fields["c_u"] = params.c * rng.random(params.N) if params.c_mixed else params.c
    fields["c_s"] = params.c * rng.random((params.N, params.M)) if params.c_mixed else params.c
    # The seconds to send a block to the other servers and to verify it. All servers are alike.
    chain_s = params.block_bits / params.wire + params.verify_cycles / params.fs_max
    fields["t_chain"] = 0.0 if params.M == 1 else chain_s  # a single server sends its block to nobody
    fields["N0"] = 10.0 ** ((params.n0_dbm_hz - 30.0) / 10.0)  # dBm/Hz to W/Hz
    return make_instance(gain, d, seed=seed, params=params, **fields)
