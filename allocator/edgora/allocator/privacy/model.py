"""The exact model of one time slot in a system of miners (privacy.md 1).

A system has N miners and one edge server. Each miner has M streams of data. In every slot the miner either offloads a
stream to the server (x = 1) or processes it on its own device (x = 0). `Model.slot` computes the resulting energy,
latency, privacy and reward, and the data left in the buffers.

It does so for a batch of B independent systems. Arrays are (B,N,M) per stream, (B,N) per miner and (B,) per system.
Data sizes are in kb; results are in joules, seconds and cycles. The module `slot` has `State` and `SlotResult`.

The server processes streams in random order, so on average a stream waits for half of every other stream's work. The
same holds on the device. This waiting is the only coupling between streams.

The server is curious. Usage privacy hides a miner's activity from it, and location privacy hides where the miner is.

Symbols: D1 is a stream's new data, D0 its buffered data, and g the miner's channel (0 bad, 1 good). E, L and P are
energy, latency and privacy. `Constants` explains the rest.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Annotated, Any, Literal

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import (
    Count,
    Floats,
    Ints,
    NotNegative,
    Positive,
    Seed,
    Settings,
    Share,
    StrictStruct,
)
from edgora.allocator.formats.files import check_seed, read_instance, read_settings, write_json
from edgora.allocator.privacy.slot import Bits, SlotResult, State, sum_of_others
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import Refused

__all__ = [
    "LOAD_TRANSITIONS",
    "MAX_STREAMS",
    "Constants",
    "Instance",
    "Model",
    "Params",
    "SlotResult",
    "SystemSettings",
    "draw",
    "dump",
    "is_multiple",
    "load",
    "make",
]


class Constants(StrictStruct, frozen=True, kw_only=True, rename={"lambda_": "lambda"}):
    """The constants of the model (privacy.md 1)."""

    C: Positive
    """The amount of one stream's data that the device processes per slot, kb. Buffer overflow is processed on top."""
    B: NotNegative
    """Buffer capacity of a stream, kb. The B in array shapes is unrelated."""
    D1_lo: NotNegative
    """Minimum new data of a stream per slot, kb."""
    D1_hi: NotNegative
    """Maximum new data of a stream per slot, kb."""
    grid: Positive
    """Step between data sizes, kb. New data are drawn uniformly from D1_lo, D1_lo + grid, ..., D1_hi."""
    usage: Literal["text", "literal"] = "text"
    """The formula for usage privacy, where D1 is the new data and D0 the buffered data.

    `literal` is |D0 - x (D0+D1)|, the paper's eq. 8. `text` is our correction, |D1 - x (D0+D1)|: the difference
    between the data generated and the data sent.
    """
    sigma: Share = 0.8
    """Probability that a channel keeps its state from one slot to the next."""
    lambda_: NotNegative = 0.35
    """Weight of location privacy relative to usage privacy."""
    S: NotNegative = 20.0
    """Scale factor of the cost."""
    gamma: Annotated[float, msgspec.Meta(ge=0, le=0.9999)] = 0.85
    """Discount factor."""
    X: NotNegative = 2250.0
    """Work at the server per bit of data, cycle/bit."""
    F: Positive = 1e10
    """Server speed, cycle/s."""
    cores: Positive = 100.0
    """Number of server cores, which share the speed F."""
    kappa: Share = 1e-26
    """Energy coefficient of a core, whose power is kappa * frequency^3, in J s^2 / cycle^3."""
    P_M: NotNegative = 0.5
    """Transmit power, W."""
    P_C: NotNegative = 0.05
    """Circuit power while queued, W."""
    r_1: Positive = 20e6
    """Uplink rate over a good channel, bit/s."""
    r_0: Positive = 1.5e6
    """Uplink rate over a bad channel, bit/s."""

    # The following are not fields, so no setting changes them.
    t_l = 4.75e-7
    """Processing time on the device, s/bit."""
    e_l = 3.25e-7
    """Processing energy on the device, J/bit."""
    D_ref = 1e5
    """Reference load of a miner, bit."""
    tau = 15.0
    """Deadline, s. Streams with a longer latency are counted as late, but cost nothing extra."""
    Q = (0.0, 0.5e8, 2e8)
    """Background work at the server for each of the three load levels, cycles."""

    @property
    def K(self) -> int:  # noqa: N802  # the paper's symbol
        """Number of possible sizes of new data."""
        return round((self.D1_hi - self.D1_lo) / self.grid) + 1

    @property
    def fill_count(self) -> int:
        """Number of possible buffer fill levels: 0, grid, ..., B."""
        return round(self.B / self.grid) + 1

    def grid_steps(self, kb: Floats) -> Ints:
        """Convert sizes in kb to grid steps, which are the indices into the solvers' tables."""
        return np.rint(kb / self.grid).astype(np.int64)

    @property
    def E_0(self) -> float:  # noqa: N802  # the paper's symbol
        """Energy that the device needs for the reference load, J."""
        return self.e_l * self.D_ref

    @property
    def L_0(self) -> float:  # noqa: N802  # the paper's symbol
        """Time that the device needs for the reference load, s."""
        return self.t_l * self.D_ref

    @property
    def P_srv(self) -> float:  # noqa: N802  # the paper's symbol
        """Power of the server while it computes, W."""
        return self.cores * self.kappa * (self.F / self.cores) ** 3

    @property
    def mean_kb(self) -> float:
        """Mean size of new data, kb. Sizes in observations are divided by it."""
        return 0.5 * (self.D1_lo + self.D1_hi)


def is_multiple(value: float, grid: float) -> bool:
    """Whether `value` is a multiple of `grid`, up to rounding errors."""
    return abs(value / grid - round(value / grid)) < 1e-9


@dataclass(frozen=True)
class Instance:
    """One system of miners."""

    seed: int | None
    """Seed for the random data, channels and load levels (privacy.md 2). None counts as 0."""
    N: int
    """Number of miners."""
    M: int
    """Number of streams per miner."""
    beta: float
    """Weight of energy in the cost. Latency has the weight 1 - beta."""
    w_P: float  # noqa: N815  # the paper's symbol
    """Weight of privacy in the reward."""
    slots: int
    """Length of a training run and of a trace, in slots."""
    params: Mapping[str, object] = field(hash=False)
    """The constants that were set explicitly. Files record only these."""
    constants: Constants

    @cached_property
    def model(self) -> "Model":
        """The model that computes the slots of this instance."""
        return Model(self)

    @property
    def tabular(self) -> bool:
        """Whether every reachable buffer fill is one of 0, grid, ..., B. Only then are the solvers' tables exact."""
        return all(is_multiple(getattr(self.constants, name), self.constants.grid) for name in ("C", "B", "D1_lo"))


class Model:
    """The formulas of privacy.md 1 for one instance."""

    def __init__(self, instance: Instance) -> None:
        self.constants = c = instance.constants
        self.instance = instance
        self.beta = instance.beta
        self.w_P = instance.w_P
        self.energy_price = c.S * instance.beta / c.E_0
        """Cost per joule that a miner uses."""
        self.latency_price = c.S * (1.0 - instance.beta) / c.L_0 / instance.M
        """Cost per second of one stream's latency. It includes 1 / M, because a miner averages over its streams."""
        self.wait_price = (self.latency_price + self.energy_price * c.P_C) / c.F
        """Cost to a stream of each cycle of work that is queued ahead of it at the server."""
        self._background_work = np.array(c.Q)

    def work(self, kb: Floats) -> Floats:
        """Return the cycles that the server needs for `kb` of data."""
        return 1000.0 * kb * self.constants.X

    def queued_work(self, state: State) -> Floats:
        """Return the work already queued at the server when the slot starts, cycles (B,)."""
        background: Floats = self._background_work[state.level]
        return background + state.backlog

    def buffer_after(self, kb: Floats) -> Floats:
        """Return the data that stay in the buffer if the device processes a stream of `kb` itself, kb."""
        c = self.constants
        return kb - np.maximum(np.minimum(kb, c.C), kb - c.B)

    def slot(self, state: State, x: Bits | Ints) -> SlotResult:
        """Compute the result of offloading the streams where x is 1."""
        c = self.constants
        offloaded = np.asarray(x, dtype=np.bool_)
        kb = state.D0 + state.D1
        bits = 1000.0 * kb
        # Server: upload, wait in random order, processing.
        work = np.where(offloaded, bits * c.X, 0.0)
        wait = (self.queued_work(state)[:, None, None] + 0.5 * sum_of_others(work, 1, 2)) / c.F
        upload = bits / np.where(state.g == 1, c.r_1, c.r_0)[:, :, None]
        processing = bits * (c.X / c.F)
        # Device: data that overflow the buffer are processed at once, so nothing is lost.
        buffered = np.where(offloaded, 0.0, self.buffer_after(kb))
        local_bits = np.where(offloaded, 0.0, bits)
        E = np.where(offloaded, c.P_M * upload + c.P_srv * processing + c.P_C * wait, 1000.0 * (kb - buffered) * c.e_l)
        L = np.where(offloaded, upload + wait + processing, (bits + 0.5 * sum_of_others(local_bits, 2)) * c.t_l)
        P = self.privacy(state, offloaded)
        cost = self.energy_price * E.sum(axis=2) + self.latency_price * L.sum(axis=2)
        reward = self.instance.w_P * P - cost
        backlog = np.maximum(0.0, state.backlog + work.sum(axis=(1, 2)) - c.F)  # a slot is 1 s, so F cycles
        return SlotResult(E, L, P, cost, reward, buffered, backlog, late=(c.tau < L).sum(axis=(1, 2)))

    def privacy(self, state: State, off: Bits) -> Floats:
        """Return each miner's privacy (B,N): usage privacy on a good channel, location privacy on a bad one.

        `off` is true for the offloaded streams.
        """
        c = self.constants
        kb = state.D0 + state.D1
        generated = state.D1 if c.usage == "text" else state.D0
        usage = np.abs(generated - np.where(off, kb, 0.0)).sum(axis=2) * (1000.0 / c.D_ref)
        location = (off & (kb > 0.0)).sum(axis=2) / self.instance.M
        privacy: Floats = np.where(state.g == 1, usage, c.lambda_ * location)
        return privacy


MAX_STREAMS = 100_000
"""Upper limit on N * M. Larger sizes are refused so that they cannot exhaust memory."""

MAX_GRID = 10_000
"""Upper limit on the number of possible sizes of new data."""

LOAD_TRANSITIONS = ((0.9, 0.1, 0.0), (0.2, 0.6, 0.2), (0.0, 0.3, 0.7))
"""Transition matrix of the Markov chain for the server's background load level (privacy.md 2)."""

_DEFAULT_SIZES_KB = {"C": 100.0, "B": 300.0, "D1_lo": 50.0, "D1_hi": 150.0, "grid": 10.0}
"""Default sizes in kb for a miner with one stream. With several streams, all sizes are halved."""

_StreamCount = Annotated[int, msgspec.Meta(ge=1, le=MAX_STREAMS)]


class SystemSettings(StrictStruct, frozen=True):
    """The settings of `--set` other than the constants."""

    N: _StreamCount = 1
    """Number of devices, which are the miners."""
    M: _StreamCount = 1
    """Number of data streams per device."""
    beta: Share = 0.5
    """Weight of energy in the cost, 0..1. Latency has the weight 1 - beta."""
    w_P: NotNegative = 50.0  # noqa: N815  # the paper's symbol
    """Weight of privacy in the reward, without a unit."""
    slots: Count = 10_000
    """Length of a training run and of a trace, in slots."""


DRAW_SETTINGS = (SystemSettings, Constants)
"""The types whose fields are the settings of `draw`."""
_Given = msgspec.defstruct(
    "_Given",
    [(field.encode_name, Any, msgspec.UNSET) for field in msgspec.structs.fields(Constants)],
    namespace={"described_by": (Constants,)},
    forbid_unknown_fields=True,
)
"""The constants that a file sets. `make` validates their values together with the defaults."""


class InstanceFile(SystemSettings, frozen=True, kw_only=True):
    """The JSON document of privacy.md 2."""

    problem: Literal["privacy"] = "privacy"
    """The problem's name. It may be left out."""
    version: Literal[1] = 1
    """The version of this format. It may be left out."""
    seed: Seed | None = None
    """The seed of the simulated data and channels. It may be left out."""
    params: _Given = msgspec.field(default_factory=_Given)  # type: ignore[valid-type]
    """The model's constants, where they differ from the defaults."""


EXAMPLE: Mapping[str, object] = {"N": 1, "M": 1, "beta": 0.3, "w_P": 50, "slots": 500, "params": {"sigma": 0.9}}
"""One device with one stream, for /docs."""


class Params(dict[str, Any]):
    """The constants that were set explicitly, readable as keys or as attributes.

    The attribute `lambda_` is the key `lambda`. The attribute of a constant that was not set is None.
    """

    def __init__(self, **values: object) -> None:
        super().__init__({name.rstrip("_"): value for name, value in values.items() if value is not None})

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return self.get(name.rstrip("_"))


def make(seed: int | None = None, *, params: Mapping[str, object] | None = None, **fields: object) -> Instance:
    """Build an instance from `fields`, which are those of `SystemSettings`. Raises Refused, naming the field."""
    system = read_settings(fields, SystemSettings, "privacy instance")
    overrides = params or {}
    if system.N * system.M > MAX_STREAMS:
        raise Refused(f"N x M is {system.N} x {system.M}: at most {MAX_STREAMS} streams", field="N")
    sizes = {name: kb / min(system.M, 2) for name, kb in _DEFAULT_SIZES_KB.items()}
    c = read_settings({**sizes, **overrides}, Constants, "privacy instance")
    if c.D1_hi < c.D1_lo:
        raise Refused(f"D1_hi is {c.D1_hi:g}: must be at least D1_lo, {c.D1_lo:g}", field="D1_hi")
    if c.K > MAX_GRID or not is_multiple(c.D1_hi - c.D1_lo, c.grid):
        detail = f"grid is {c.grid:g}: D1_hi - D1_lo must be a whole number of steps, at most {MAX_GRID}"
        raise Refused(detail, field="grid")
    explicit = Params(**{name: value for name, value in msgspec.to_builtins(c).items() if name in overrides})
    return Instance(seed, system.N, system.M, system.beta, system.w_P, system.slots, explicit, c)


@takes_numpy
def draw(seed: int, settings: Settings | None = None) -> Instance:
    """Build the instance that the settings describe, with `seed` for its data. Raises Refused, naming the setting."""
    check_seed(seed)
    params = dict(settings or {})
    system = {name: params.pop(name) for name in SystemSettings.__struct_fields__ if name in params}
    return make(seed, params=params, **system)


def load(data: bytes) -> Instance:
    """Parse and validate an instance file. Raises Refused."""
    file = read_instance(data, InstanceFile, "privacy instance")
    system = {name: getattr(file, name) for name in SystemSettings.__struct_fields__}
    return make(file.seed, params=msgspec.to_builtins(file.params), **system)


def dump(instance: Instance) -> bytes:
    """Serialise the instance to JSON. `load` restores bit-identical values."""
    system = {name: getattr(instance, name) for name in ("seed", "params", *SystemSettings.__struct_fields__)}
    return write_json({"problem": "privacy", "version": 1, **system})
