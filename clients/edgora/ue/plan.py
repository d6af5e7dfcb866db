"""A fleet's settings, and its task arrivals and device positions, which are drawn from a seed before the run.

The settings are the scenario's tables `[fleet]`, `[fleet.planning]`, `[fleet.mining]` and, for `Refunds`, `[plan]`.
"""

import math
import random
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal, NamedTuple

import msgspec

from edgora.kernels import names as bundled_kernels
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.city.jobs import DecidedTask


PositiveInt = Annotated[int, msgspec.Meta(ge=1)]
Weight = Annotated[float, msgspec.Meta(ge=0)]
PositiveFloat = Annotated[float, msgspec.Meta(gt=0)]
UnitInterval = Annotated[float, msgspec.Meta(ge=0, le=1)]
Fate = Literal["settle", "cancel", "expire"]
"""How a task is meant to end: paid, cancelled by its device, or expired."""

_POLICY_PATTERN = "[^:,]{1,100}:[^,]{1,190}"
"""Matches `PAPER:SOLVER`: the names of a paper's problem and of one of its solvers."""
MAX_PER_MINUTE = 600
MAX_MINUTES = 1_440
"""The longest run is one day, so that a fleet always ends by itself."""
MAX_SLOTS = 100_000
"""The most time slots in which a device mines."""
_DEFAULT_KERNELS = {"sobel": 2.0, "blur": 1.0, "hashpuzzle": 2.0, "matmul": 2.0, "nftcheck": 1.0}


class Planning(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """Settings for the plans of a fleet that has an allocation policy (`fleet.allocation`)."""

    tasks: PositiveInt = 16
    """Number of upcoming tasks that one plan covers. After that many tasks, a new plan is made."""
    every_s: Annotated[float, msgspec.Meta(gt=0, le=3600)] = 20.0
    """Maximum age of a plan, in seconds. An older plan is replaced when the next task arrives."""
    offload: tuple[UnitInterval, UnitInterval] = (0.5, 1.0)
    """Smallest and largest share of a task that a server may get."""
    clock: PositiveInt = 1_000_000
    """Computing speed of a device, in fuel/s."""
    compute_w: PositiveFloat = 0.1
    """Power that a device draws when it computes at full speed, in watts."""
    server_compute_w: PositiveFloat = 40.0
    """Power that a server draws with all slots at full speed, in watts."""
    server_power_w: PositiveFloat = 10.0
    """Transmit power of a server, in watts. The server's devices share it."""
    w_t: PositiveFloat = 0.5
    """Weight of delay in a plan's cost, in 1/s."""
    w_e: PositiveFloat = 0.5
    """Weight of energy in a plan's cost, in 1/J."""
    budget_s: Annotated[float, msgspec.Meta(gt=0, le=60)] = 5.0
    """Time limit of the solver for one plan, in seconds."""
    settings: dict[str, bool | int | float | str] = {}
    """Settings of the solver, as for `edgora solve --set`."""
    block_fuel_per_bit: PositiveFloat = 0.01
    """A server's work on blocks for each bit of a task. With `enforce` or `binds`, tasks wait for it."""
    binds: bool = False
    """Whether a task runs only on the server that its plan chose, and waits for capacity there. Otherwise the device just
    uploads it there, and the platform may run it elsewhere. A `device.policy` that names a server comes first.
    """
    ues: PositiveInt | None = None
    """If set, plans cover only so many devices, counted from the first. The others send their tasks whole."""

    def covers(self, ue: int) -> bool:
        return self.ues is None or ue < self.ues


class Mining(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """Settings for devices that mine in addition to sending tasks, under a privacy policy (privacy.md; `ue.miner`)."""

    policy: Annotated[str, msgspec.Meta(max_length=190)] = ""
    """The mining policy: a solver of the privacy paper, `PAPER:SOLVER` or `module:object`. If empty, no device mines.

    `DRLO learn=true` [goes on learning](papers/privacy.md#8-on-a-device).
    """
    ues: PositiveInt = 1
    """Number of devices that mine. They are the first devices that send a hash puzzle."""
    slots: Annotated[int, msgspec.Meta(ge=1, le=MAX_SLOTS)] = 10  # time slots in which a UE mines
    slot_ms: Annotated[int, msgspec.Meta(ge=10, le=3_600_000)] = 1_000
    beta: UnitInterval = 0.5
    """Weight of energy against latency."""
    bits: Annotated[int, msgspec.Meta(ge=0, le=20)] = 4
    """Difficulty of a puzzle, in leading zero bits."""
    clock: PositiveInt = 10_000_000
    """Computing speed of a device's own processor, in fuel/s."""


class Fleet(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """The simulated devices of a scenario."""

    ues: PositiveInt = 8
    tasks: PositiveInt = 24
    long_tasks: Annotated[int, msgspec.Meta(ge=0)] = 0
    """Number of the fleet's first hash puzzles that take seconds of a core. No paced server takes them."""
    rate_per_s: PositiveFloat = 2.0
    """Mean arrivals per second of the whole fleet (Poisson)."""
    arrivals: Annotated[str, msgspec.Meta(max_length=4096)] = ""
    """File with a public arrival trace, in its published format (experiments.md).

    Tasks then arrive at the trace's intervals, scaled to a mean of `rate_per_s`.
    """
    area_m: PositiveFloat = 400.0
    """Side length of the square that contains the devices and servers, in metres."""
    kernels: dict[str, Weight] = msgspec.field(default_factory=lambda: dict(_DEFAULT_KERNELS))
    """Relative share of the tasks for each kernel. Given enough tasks, each kernel with a share runs at least once.
    A key is a bundled kernel's name, or the path of your own kernel or WASI program (city.md).
    """
    margin: tuple[PositiveInt, PositiveInt] = (2, 40)
    """Range of the margin that a device bids above the highest ask of a live server, drawn uniformly. It is in gwei/Mfuel,
    or in thousandths of that where all asks are below 1.
    """
    desired_ms: PositiveInt = 8_000  # how long a UE wants a task to take; it affects the server's reputation
    patience_ms: PositiveInt = 90_000
    """Time from an offer to its deadline, in milliseconds."""
    deposit_gwei: PositiveInt = 300_000_000  # of each UE
    bandwidth_hz: PositiveFloat = 20e6
    power_w: PositiveFloat = 0.2  # a UE's transmit power
    fading: Literal["none", "rayleigh"] = "none"
    """Random variation of a link's received power, on top of path loss. It is drawn once for each device and server."""
    allocation: Annotated[str, msgspec.Meta(pattern=f"^({_POLICY_PATTERN}(, *{_POLICY_PATTERN})*)?$")] = ""
    """The allocation policy, as `PAPER:SOLVER`, for example `tcr:priced`.

    The policy chooses each device's server, task split, bandwidth, transmit powers and computing speeds. Several policies,
    separated by commas, take turns. If empty, each device sends whole tasks to its nearest server, bandwidth is shared
    evenly, and servers run as fast as they can, or at their advertised speeds with `enforce`.
    """
    planning: Planning = Planning()
    mining: Mining = Mining()
    burst: PositiveInt = 1
    """Number of tasks that arrive at the same moment, from devices in turn. The mean rate stays."""
    ongoing_per_minute: Annotated[float, msgspec.Meta(ge=0, le=MAX_PER_MINUTE)] = 0.0
    """Tasks a minute that `edgora fleet --ongoing` sends after the scenario's own, without end. With 0 it sends none."""


def with_duration(fleet: Fleet, per_minute: float, minutes: float | None) -> Fleet:
    """Return a copy of `fleet` that sends `per_minute` tasks a minute on average, for `minutes`.

    If `minutes` is None, the number of tasks stays the same. Mining devices mine for the same duration.
    """
    if not (math.isfinite(per_minute) and 0 < per_minute <= MAX_PER_MINUTE):
        raise Refused(f"{per_minute} tasks a minute is not within (0, {MAX_PER_MINUTE}]", field="rate")
    if minutes is None:
        minutes = fleet.tasks / per_minute
    if not (math.isfinite(minutes) and 0 < minutes <= MAX_MINUTES):
        raise Refused(f"{minutes} minutes is not within (0, {MAX_MINUTES}]", field="minutes")
    tasks = max(1, round(per_minute * minutes))
    slots = min(MAX_SLOTS, max(1, round(60_000 * minutes / fleet.mining.slot_ms)))
    mining = msgspec.structs.replace(fleet.mining, slots=slots)
    return msgspec.structs.replace(fleet, tasks=tasks, rate_per_s=per_minute / 60, mining=mining)


class Refunds(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """Tasks that are meant to end in a refund. They pay by voucher, because a lock would outlast a demo."""

    cancelled: Annotated[int, msgspec.Meta(ge=0)] = 1
    """Number of tasks that their device cancels.

    Their price suits only the cheapest server and does not cover forwarding the input to it, so no server takes them.
    """
    expired: Annotated[int, msgspec.Meta(ge=0)] = 1
    """Number of tasks that are priced the same way but not cancelled. They expire once no server can meet the deadline.
    """


class Arrival(NamedTuple):
    at_ms: int
    """The time since the start of the run."""
    ue: int
    kernel: str
    seed: int
    """The seed of the task's input."""
    margin: int
    """What the device bids above the highest ask, in the unit of `Fleet.margin`."""
    fate: Fate
    is_long: bool = False
    job: "DecidedTask | None" = None
    """The task of a workload. It has its own sizes, price and deadline."""
    path: Path | None = None
    """The folder or module of a task type that is not bundled."""

    @classmethod
    def of(cls, job: "DecidedTask") -> "Arrival":
        return cls(int(job.at_ms), job.ue, job.workload, job.number, margin=0, fate="settle", job=job)


def own_paths(fleet: Fleet) -> dict[str, Path]:
    """Return the paths of the user's own task types that have a share, by their names in reports. Raises Refused."""
    paths: dict[str, Path] = {}
    for key, share in fleet.kernels.items():
        if share > 0 and key not in bundled_kernels():
            name = Path(key).stem
            if name in paths or name in bundled_kernels():
                detail = f"{key} has the same name as {paths.get(name, 'a bundled kernel')}"
                raise Refused(detail, field="fleet.kernels", fix="rename it")
            paths[name] = Path(key)
    return paths


def draw_arrivals(fleet: Fleet, refunds: Refunds, seed: int) -> list[Arrival]:
    """Draw the run's arrivals, in order of time.

    The times follow a Poisson process or a trace. Devices take turns, and kernels are drawn by their shares. The tasks that
    are meant to be refunded come early in the run.
    """
    paths = own_paths(fleet)
    shares = {Path(key).stem: share for key, share in fleet.kernels.items() if share > 0}
    names = sorted(shares)
    if not names:
        raise Refused("fleet.kernels: at least one kernel needs a share above 0", field="fleet.kernels")
    refund_count = refunds.cancelled + refunds.expired
    if refund_count > fleet.tasks:
        raise Refused(f"plan: {refund_count} refunds planned among {fleet.tasks} tasks", field="plan")
    rng = random.Random(f"arrivals {seed}")  # noqa: S311 - a scenario must repeat
    kernels = names[: fleet.tasks]  # each kernel once; the rest are drawn
    kernels += rng.choices(names, [shares[n] for n in names], k=fleet.tasks - len(kernels))
    rng.shuffle(kernels)
    fates: list[Fate] = []
    fates.extend("cancel" for _ in range(refunds.cancelled))
    fates.extend("expire" for _ in range(refunds.expired))
    fates.extend("settle" for _ in range(fleet.tasks - refund_count))
    # Spread the refunds over the first tasks, so that about every third of them is one.
    early_fates = fates[: max(refund_count * 3, 1)]
    rng.shuffle(early_fates)
    fates = early_fates + fates[len(early_fates) :]
    at_s = next_s = 0.0
    arrivals = []
    intervals = _draw_intervals(fleet, rng)
    for number, (kernel, fate) in enumerate(zip(kernels, fates, strict=True)):
        next_s += next(intervals)
        if number % fleet.burst == 0:
            at_s = next_s
        margin = rng.randint(*fleet.margin)
        input_seed = seed * 1_000_003 + number  # the large prime keeps the inputs of different runs apart
        arrivals.append(
            Arrival(int(1000 * at_s), number % fleet.ues, kernel, input_seed, margin, fate, path=paths.get(kernel))
        )
    puzzles = [i for i, arrival in enumerate(arrivals) if (arrival.kernel, arrival.fate) == ("hashpuzzle", "settle")]
    for number in puzzles[: fleet.long_tasks]:
        arrivals[number] = arrivals[number]._replace(is_long=True)
    return arrivals


def planning_pause_ms(fleet: Fleet, last_ms: float, next_ms: float) -> float | None:
    """Return when to plan between two arrivals, or None if a plan that is due begins with the second.

    A plan that began with a burst would be too late for all of its tasks.
    """
    return (last_ms + next_ms) / 2 if fleet.burst > 1 and next_ms > last_ms else None


def _draw_intervals(fleet: Fleet, rng: random.Random) -> Iterator[float]:
    """Yield the seconds between arrivals. A trace starts at a random arrival and wraps around at its end."""
    if not fleet.arrivals:
        while True:
            yield rng.expovariate(fleet.rate_per_s)
    from edgora.allocator.formats.traces import read_trace

    source, times = read_trace(Path(fleet.arrivals), "fleet.arrivals")
    if source.kind != "arrivals" or times[-1] <= times[0]:
        detail = f"{fleet.arrivals} has no arrivals at different times"
        raise Refused(detail, field="fleet.arrivals", fix="name a trace of arrivals: docs/reference/studies.md")
    intervals = times[1:] - times[:-1]
    intervals *= 1.0 / (fleet.rate_per_s * intervals.mean())
    index = rng.randrange(len(intervals))
    while True:
        yield float(intervals[index])
        index = (index + 1) % len(intervals)


def draw_positions(fleet: Fleet, seed: int) -> list[tuple[float, float]]:
    """Draw each device's position, in metres."""
    rng = random.Random(f"positions {seed}")  # noqa: S311 - a scenario must repeat
    return [(rng.uniform(0, fleet.area_m), rng.uniform(0, fleet.area_m)) for _ in range(fleet.ues)]


def servers_by_distance(place: tuple[float, float], servers: Mapping[int, tuple[float, float]]) -> list[int]:
    """Return the server ids, nearest to `place` first. Ties go to the lower id."""
    return sorted(servers, key=lambda s: (math.dist(place, servers[s]), s))
