"""The scenario's tables `[city]`, `[device]`, `[[groups]]` and `[[workloads]]`. Nodes read them, so without numpy."""

from collections.abc import Sequence
from itertools import accumulate
from typing import Annotated, Any, Literal

import msgspec

from edgora.wire.market.transactions import MAX_DEADLINE_MS, MAX_FUEL

Model = str | dict[str, Any]
"""A model's name or `module:object`; or a table with that under `model`, and the model's settings."""

LEAST_STEP_MS = 10
DEFAULT_DEADLINE_MS = 10_000
MIN_FUEL = 1_000
"""The least that is ordered from a market. A live task needs some of it to start."""
MAX_BYTES = 2**32 - 1
"""What an offer can state. The market takes less, and refuses a larger task by name; an ideal platform takes all."""
MIN_PRICE, MAX_PRICE = 0.001, 1_000_000
"""In gwei per Mfuel."""

_Fuel = Annotated[int, msgspec.Meta(ge=MIN_FUEL, le=MAX_FUEL)]
_Bytes = Annotated[int, msgspec.Meta(ge=0, le=MAX_BYTES)]
_Positive = Annotated[float, msgspec.Meta(gt=0, le=1e18)]
_Weight = Annotated[float, msgspec.Meta(ge=0, le=1e18)]
_Millis = Annotated[int, msgspec.Meta(ge=1, le=MAX_DEADLINE_MS)]
_FineMillis = _Millis | Annotated[float, msgspec.Meta(ge=0.001, le=MAX_DEADLINE_MS)]
Kappa = Annotated[float, msgspec.Meta(gt=0, le=1)]
"""A chip's energy constant: one cycle at f Hz takes kappa f^2 joules."""
Degrees = tuple[Annotated[float, msgspec.Meta(ge=-90, le=90)], Annotated[float, msgspec.Meta(ge=-180, le=180)]]
"""A latitude and a longitude."""
_NOISE_DBM_PER_HZ = -174.0
_Price = Annotated[int, msgspec.Meta(ge=1, le=MAX_PRICE)] | Annotated[float, msgspec.Meta(ge=MIN_PRICE, le=MAX_PRICE)]
_Index = Annotated[int, msgspec.Meta(ge=0)]


class CitySettings(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """How the phones of `[fleet]` move, hear and drain. [The city](../city.md) lists the models and their settings."""

    seconds: Annotated[float, msgspec.Meta(gt=0, le=86_400)] = 20.0
    """How long the tasks of `[[workloads]]` arrive."""
    step_ms: Annotated[int, msgspec.Meta(ge=LEAST_STEP_MS, le=60_000)] = 500
    """How often positions, gains and handovers are updated."""
    mobility: Model = "stand"
    """`stand`, `walk`, `drive`, `nomadic`, or a file of positions."""
    path_loss: Model = "log-distance"
    """`log-distance` or `power-law`."""
    shadowing: Model = "none"
    """`none` or `log-normal`."""
    fading: Model = "none"
    """`none`, `rayleigh` or `rician`, drawn anew in each step."""
    handover: Model = "strongest"
    """`strongest` or `never`."""
    handover_ms: Annotated[float, msgspec.Meta(ge=0, le=60_000)] = 50
    """How long a phone's radio is silent when it changes its server."""
    energy: Model = "cubic"
    """The formulas of energy."""
    battery_j: Annotated[float, msgspec.Meta(gt=0)] = 40_000.0
    """The charge of each phone at the start, in joules. A task that needs more than is left is missed."""
    warmup_s: _Weight = 0.0
    """Tasks that arrive in so many of the first `seconds` run, but count in no figure."""
    sharing: Literal["even", "none"] = "even"
    """`even`: the phones of a server divide its band, whether they send or not. `none`: each has all of it."""
    rate_bits_s: _Positive | None = None
    """The rate of a whole band, wherever a phone is. If unset, Shannon's formula gives it."""
    noise_dbm_per_hz: Annotated[float, msgspec.Meta(ge=-270, le=-30)] = _NOISE_DBM_PER_HZ
    """The density of the noise in that formula. The default is thermal noise; add a receiver's noise figure to it."""
    noise_w: _Positive | None = None
    """In place of `noise_dbm_per_hz`: the power of the noise on a link, however wide its band, such as "-100 dBm"."""
    origin: Degrees | None = None
    """The latitude and longitude of the point (0, 0), for all files in degrees. A file of stations sets it."""
    pricing_ms: Annotated[int, msgspec.Meta(ge=100, le=86_400_000)] = 1_000
    """How often a server with a `pricing` policy sets its ask."""

    def __post_init__(self) -> None:
        if self.warmup_s >= self.seconds:
            raise ValueError(f"warmup_s is {self.warmup_s:g}; it must be less than seconds, {self.seconds:g}")
        if self.noise_w and self.noise_dbm_per_hz != _NOISE_DBM_PER_HZ:
            raise ValueError("noise_w replaces noise_dbm_per_hz; leave one of them out")

    @property
    def noise_w_per_hz(self) -> float:
        return float(10.0 ** ((self.noise_dbm_per_hz - 30) / 10))


class DeviceSettings(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """Each phone's processor, and [where it has its tasks computed](../city.md)."""

    policy: Model = "any"
    """`any` leaves the server to the platform. The others are `here`, `edge`, `cloud`, `random` and `greedy`."""
    speed: Annotated[int, msgspec.Meta(ge=1, le=2**48 - 1)] | None = None
    """In fuel per second. If unset, `fleet.planning.clock`."""
    compute_w: _Positive | None = None
    """The power at that speed. If unset, `fleet.planning.compute_w`."""
    miss_cost: _Weight = 3.0
    """What a missed task adds to the figure `cost`. One in time adds its latency as a share of its deadline."""
    joule_cost: _Weight = 0.0
    """What each joule from the battery adds to it."""
    kappa: Kappa | None = None
    """In place of `compute_w`: the chip's energy constant, such as 1e-27. A cycle takes kappa x speed^2 joules."""

    def __post_init__(self) -> None:
        if self.kappa and self.compute_w:
            raise ValueError("kappa replaces compute_w; leave one of them out")


class Group(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """Phones of one kind. A pair [least, most] or a distribution's table is drawn once for each of them."""

    name: Annotated[str, msgspec.Meta(pattern=r"^[\w-]{1,64}$")]
    """By this a workload, a policy and the figures know it."""
    count: Annotated[int, msgspec.Meta(ge=0, le=1_000_000)]
    """Its phones. They are numbered after those of the groups above it."""
    speed: _Positive | tuple[_Positive, ...] | dict[str, Any] | None = None
    """If unset, `device.speed`."""
    compute_w: _Positive | tuple[_Positive, ...] | dict[str, Any] | None = None
    """The power at that speed. If unset, it follows from `kappa` or `device.kappa`, or is `device.compute_w`."""
    kappa: Kappa | None = None
    """In place of `compute_w`: the chip's energy constant."""
    power_w: _Positive | tuple[_Positive, ...] | dict[str, Any] | None = None
    """The transmit power. If unset, `fleet.power_w`."""
    battery_j: _Positive | tuple[_Positive, ...] | dict[str, Any] | None = None
    """If unset, `city.battery_j`."""
    arrive_s: _Weight | tuple[_Weight, ...] | dict[str, Any] | None = None
    """When a phone enters the city. If unset, it is there from the start."""
    stay_s: _Weight | tuple[_Weight, ...] | dict[str, Any] | None = None
    """How long it stays. If unset, it never leaves."""
    mobility: Model | None = None
    """If unset, `city.mobility`."""
    policy: Model | None = None
    """If unset, `device.policy`."""

    def __post_init__(self) -> None:
        for name in self.__struct_fields__:
            check_span(name, getattr(self, name))
        if self.kappa and self.compute_w:
            raise ValueError("kappa replaces compute_w; leave one of them out")


def members(groups: Sequence[Group]) -> dict[str, range]:
    """Return the numbers of each group's phones, by its name."""
    ends = accumulate(group.count for group in groups)
    return {group.name: range(end - group.count, end) for group, end in zip(groups, ends, strict=True)}


class Workload(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """A kind of task. A size is a number, a pair [least, most] to draw from uniformly, or a distribution's table."""

    name: Annotated[str, msgspec.Meta(min_length=1, max_length=64)] = "tasks"
    arrivals: Model = "poisson"
    """`poisson`, `bursts`, `frames`, `on-off`, or a file of times."""
    ues: tuple[_Index, _Index] | None = None
    """The first and the last phone that send these tasks, counted from 0. If unset, all do."""
    fuel: _Fuel | tuple[_Fuel, ...] | dict[str, Any] = 1_000_000
    """The work of a task. One fuel stands for one cycle."""
    input_bytes: _Bytes | tuple[_Bytes, ...] | dict[str, Any] = 10_000
    output_bytes: _Bytes | tuple[_Bytes, ...] | dict[str, Any] = 8
    deadline_ms: _FineMillis | tuple[_FineMillis, ...] | dict[str, Any] | None = None
    """The time from a task's arrival by which its phone needs the result. If unset, 10,000, but only a market or a
    `policy` then gives a task up. A phone always stops a transfer 30 s after the deadline.
    """
    desired_ms: _Millis | None = None
    """How long a server should take; it affects the server's reputation. If unset, half the deadline."""
    price: _Price | tuple[_Price, ...] | dict[str, Any] = 40
    """What a task is worth, in gwei per Mfuel with up to three decimals. It bids that, unless its device policy bids."""
    fuel_per_bit: _Positive | tuple[_Positive, ...] | dict[str, Any] | None = None
    """In place of `fuel`: the work for each bit of the input."""
    laxity_ms: _FineMillis | None = None
    """In place of `deadline_ms`: the time that a task has beyond its run on the slowest server."""
    splittable: bool = True
    """Whether a phone can compute one part of a task while a server computes the rest."""
    after: tuple[str, ...] = ()
    """In place of `arrivals`: the earlier workloads whose results each of these tasks waits for."""
    channel: bool = False
    """Whether the tasks are calls in a channel, which go straight to their server."""
    group: str = ""
    """In place of `ues`: the group whose phones send these tasks."""

    def __post_init__(self) -> None:
        for name in ("ues", "fuel", "input_bytes", "output_bytes", "deadline_ms", "price", "fuel_per_bit"):
            check_span(name, getattr(self, name))
        for name, other, is_set in (
            ("fuel_per_bit", "fuel", self.fuel != 1_000_000),
            ("laxity_ms", "deadline_ms", self.deadline_ms is not None),
            ("after", "arrivals", self.arrivals != "poisson"),
            ("group", "ues", self.ues is not None),
            ("after", "group", bool(self.group)),
            ("after", "ues", self.ues is not None),
        ):
            if getattr(self, name) and is_set:
                raise ValueError(f"{name} replaces {other}; leave one of them out")

    @property
    def most_fuel(self) -> int:
        """Of one task on the ledger, which may be a pack."""
        return MAX_FUEL if self.channel or self.fuel_per_bit or isinstance(self.fuel, dict) else span(self.fuel)[1]

    @property
    def least_deadline_ms(self) -> int:
        """The shortest possible deadline. A distribution may give any, unless it states its `least`."""
        if isinstance(self.deadline_ms, dict):
            least = self.deadline_ms.get("least")
            return int(least) if isinstance(least, int | float) and 1 <= least <= MAX_DEADLINE_MS else 1
        return int(span(self.deadline_ms or self.laxity_ms or DEFAULT_DEADLINE_MS)[0])


def model_name(model: Model) -> str:
    """Return a model's name or `module:object`; `file` for a file, and "" for a table that names none."""
    name = model if isinstance(model, str) else str(model.get("model", "file" * ("file" in model)))
    return "file" if "/" in name or ("." in name and ":" not in name) else name


def check_span(name: str, value: object) -> None:
    """Raise ValueError for a list that is not a pair [least, most].

    Such a setting cannot be typed as a pair: msgspec crashes on the union of a bounded number and a fixed tuple.
    """
    if isinstance(value, tuple) and not (len(value) == 2 and value[0] <= value[1]):
        raise ValueError(f"{name} is {list(value)}; write a pair [least, most]")


def span[Number: (int, float)](value: Number | tuple[Number, ...]) -> tuple[Number, Number]:
    """Return the least and the most of a setting that is a number or a pair."""
    return (value[0], value[1]) if isinstance(value, tuple) else (value, value)
