"""Draw, validate, read and write instances of tcr, the trust-cost ratio problem (tcr.md 2).

N is the number of users and M the number of servers.

Every instance is validated here, whether drawn, read or built by hand, so models and solvers do not check again.

Positive quantities must lie within 1e-15 .. 1e15, gains and noise within 1e-40 .. 1e15, and coefficients that may be
zero within 0 .. 1e15. No product in the model's formulas can then overflow, so solvers need no guard against infinity.
"""

from collections.abc import Mapping
from dataclasses import asdict
from typing import Any

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import LARGEST, SMALLEST, FieldRule, Settings, checked_array
from edgora.allocator.formats.files import InstanceFormat, check_seed, checked_number, read_settings
from edgora.allocator.neighbourhoods import TracePositions
from edgora.allocator.radio import LogDistance, distances, uniform_square
from edgora.allocator.tcr.model import PROFILES, DrawSettings, Instance, Params
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import Refused

MAX_PAIRS = 5_000_000
"""Limit on N * M and on M * M. A larger instance is refused, so that it cannot exhaust memory."""

_MIN_GAIN = 1e-40
"""Minimum gain and noise density. It is far below any real link, and keeps the SNR within the range of a double."""


_FIELDS: Mapping[str, FieldRule] = {
    "gain": FieldRule("NM", _MIN_GAIN, LARGEST),
    "d": FieldRule("N", SMALLEST, LARGEST),
    "score": FieldRule("M", 0.0, LARGEST),
    "B": FieldRule("M", SMALLEST, LARGEST),
    "ps_max": FieldRule("M", SMALLEST, LARGEST),
    "fs_max": FieldRule("M", SMALLEST, LARGEST),
    "pu_max": FieldRule("N", SMALLEST, LARGEST),
    "fu_max": FieldRule("N", SMALLEST, LARGEST),
    "eta_u": FieldRule("N", SMALLEST, LARGEST),
    "eta_r": FieldRule("N", SMALLEST, LARGEST),
    "eta_s": FieldRule("M", SMALLEST, LARGEST),
    "eta_b": FieldRule("M", SMALLEST, LARGEST),
    "kappa_u": FieldRule("N", 0.0, LARGEST),
    "kappa_s": FieldRule("M", 0.0, LARGEST),
    "wire": FieldRule("MM", SMALLEST, LARGEST, allow_zero=True),
    "verify": FieldRule("M", 0.0, LARGEST),
    "pos_u": FieldRule("N2", -LARGEST, LARGEST),
    "pos_s": FieldRule("M2", -LARGEST, LARGEST),
}
"""The arrays, in the order of the JSON document (tcr.md 2), with their shapes and ranges. `Instance` explains each."""

_POSITIONS = ("pos_u", "pos_s")


def _given_params(**given: Any) -> Params:
    """A scalar that a file leaves out has the value that `draw` would give it."""
    return msgspec.structs.replace(_params(DrawSettings(**given)), **given)


_FORMAT = InstanceFormat(
    "tcr", Params, _FIELDS, described_by=Instance, make_params=_given_params, optional=_POSITIONS, N="d", M="score"
)
InstanceFile = _FORMAT.document_type
EXAMPLE: Mapping[str, object] = {
    "gain": [[2e-11, 1e-12], [5e-12, 8e-12], [1e-12, 3e-11]], "d": [4e6, 8e6, 6e6], "score": [0.2, 0.4],
    "B": [1e7, 1e7], "ps_max": [10, 10], "fs_max": [2e10, 1e10], "pu_max": [0.2, 0.2, 0.2], "fu_max": [1e9, 1e9, 1e9],
    "eta_u": [280, 280, 280], "eta_r": [280, 280, 280], "eta_s": [280, 280], "eta_b": [740, 740],
    "kappa_u": [1e-28, 1e-28, 1e-28], "kappa_s": [1e-28, 1e-28], "wire": [[0, 1.5e7], [1.5e7, 0]], "verify": [1e9, 1e9],
}  # fmt: skip
"""Three users and two servers, for /docs."""
DRAW_SETTINGS = (DrawSettings,)
"""The types whose fields are the settings of `draw`."""


def make_instance(seed: int | None, params: Params, arrays: Mapping[str, object]) -> Instance:
    """Validate the values and build an instance. `arrays` holds every array by name. Raises Refused with the field."""
    N, M = _checked_sizes(params)
    read_settings(msgspec.to_builtins(params), Params, "tcr params")  # building a Params does not check its ranges
    checked_number("params.N0", params.N0, _MIN_GAIN, LARGEST)
    if params.w_t + params.w_e < SMALLEST:
        raise Refused("params.w_t and params.w_e are both 0: one weight must be positive", field="params.w_t")
    if not 0.0 <= params.phi_min < params.phi_max:
        detail = f"params.phi_min is {params.phi_min!r}: must be at least 0 and below phi_max, {params.phi_max!r}"
        raise Refused(detail, field="params.phi_min")
    sizes = {"N": N, "M": M, "2": 2}
    valid = {name: checked_array(name, arrays[name], rule, sizes) for name, rule in _FIELDS.items()}  # type: ignore[arg-type]  # `checked_array` finds out
    miswired = (valid["wire"] == 0.0) != np.eye(M, dtype=bool)
    if miswired.any():
        m, other = np.argwhere(miswired)[0]
        path = f"wire[{m}][{other}]"
        raise Refused(
            f"{path} is {valid['wire'][m, other].item()!r}: must be 0 on the diagonal, and only there", field=path
        )
    if params.omega_r * valid["eta_r"].max() > valid["eta_u"].min():
        detail = (
            f"params.omega_r times the greatest eta_r is {params.omega_r * valid['eta_r'].max():g}: must be at most the "
            f"least eta_u, {valid['eta_u'].min():g}, or returned results cost users more than computing"
        )
        raise Refused(detail, field="params.omega_r")
    return Instance(seed=seed, params=params, **valid)


def load(data: bytes) -> Instance:
    """Parse an instance file. Raises Refused if it is invalid."""
    seed, params, arrays = _FORMAT.read(data)
    nowhere = {name: np.zeros((count, 2)) for name, count in zip(_POSITIONS, _checked_sizes(params), strict=True)}
    return make_instance(seed, params, nowhere | arrays)


dump = _FORMAT.write


@takes_numpy
def draw(seed: int, settings: Settings | None = None, places: TracePositions | None = None) -> Instance:
    """Draw a random instance as tcr.md 2 specifies. Raises Refused for a setting that is unknown or out of range.

    With `places`, positions come from real stations and users in a square of side `side`. The square grows if it holds
    too few of them.
    """
    config = read_settings(settings or {}, DrawSettings, "tcr draw")
    check_seed(seed)
    N, M = _checked_sizes(config)
    rng = np.random.default_rng(seed)
    if places is None:
        pos_s, pos_u = (uniform_square(rng, count, config.side) for count in (M, N))
    else:
        pos_s, pos_u = places.sample_neighbourhood(rng, M, N, config.side)
    fading = rng.exponential(size=(N, M))
    size_fractions = rng.random(N)
    score_fractions = rng.random(M)
    loss = LogDistance(config.pl0, config.pl1, nearest_m=config.d_min)
    arrays: dict[str, object] = {
        "gain": loss.gain(distances(pos_u, pos_s)) * fading,
        "d": (config.d_lo + (config.d_hi - config.d_lo) * size_fractions) * config.kb_bits,
        "score": config.score_hi * score_fractions,
        "wire": np.where(np.eye(M, dtype=bool), 0.0, config.wire),
        "pos_u": pos_u,
        "pos_s": pos_s,
    }
    for name, rule in _FIELDS.items():
        if name not in arrays:  # one setting gives the value of all users, or of all servers
            arrays[name] = np.full(N if rule.shape == "N" else M, getattr(config, name))
    return make_instance(seed, _params(config), arrays)


def _checked_sizes(params: Params | DrawSettings) -> tuple[int, int]:
    if max(params.N, params.M) * params.M > MAX_PAIRS:
        raise Refused(f"N x M is {params.N} x {params.M}: at most {MAX_PAIRS} pairs", field="N")
    return params.N, params.M


def _params(config: DrawSettings) -> Params:
    """Return the scalars. The profile, a variant of the model, fills in what is unset.

    It becomes `custom` if a setting departs from it. `custom` itself starts from the default profile, `delegate`.
    """
    profile = PROFILES["delegate" if config.profile == "custom" else config.profile]
    values = {name: getattr(config, name) for name in Params.__struct_fields__}
    for name, default in asdict(profile).items():
        if values[name] is None:
            values[name] = default
        elif values[name] != default:
            values["profile"] = "custom"
    if config.N0 is None:
        values["N0"] = 10.0 ** ((config.n0_dbm_hz - 30.0) / 10.0)  # dBm to watts
    return Params(**values)
