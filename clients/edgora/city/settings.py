"""The scenario's tables `[city]` and `[[workloads]]`. Every node reads a scenario, so this module imports no numpy."""

from typing import Annotated, Any, TypeVar

import msgspec

from edgora.wire.market.transactions import MAX_DEADLINE_MS, MAX_FUEL, MAX_INPUT, MAX_OUTPUT

__all__ = ["CitySettings", "Model", "Workload", "check_span", "span"]

Model = str | dict[str, Any]
"""A model's name or `module:object`; or a table with that under `model`, and the model's settings."""

_Number = TypeVar("_Number", int, float)
_Fuel = Annotated[int, msgspec.Meta(ge=1_000, le=MAX_FUEL)]
_InputBytes = Annotated[int, msgspec.Meta(ge=0, le=MAX_INPUT - 1_024)]  # sealing and arguments add some
_OutputBytes = Annotated[int, msgspec.Meta(ge=0, le=MAX_OUTPUT)]
_Millis = Annotated[int, msgspec.Meta(ge=1, le=MAX_DEADLINE_MS)]
_Price = Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]
_Index = Annotated[int, msgspec.Meta(ge=0)]


class CitySettings(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """How the phones of `[fleet]` move, hear and drain. [The city](../city.md) lists the models and their settings."""

    seconds: Annotated[float, msgspec.Meta(gt=0, le=86_400)] = 20.0
    """How long the tasks of `[[workloads]]` arrive."""
    step_ms: Annotated[int, msgspec.Meta(ge=10, le=60_000)] = 500
    """How often positions, gains and handovers are updated."""
    mobility: Model = "stand"
    """`stand`, `walk`, `drive`, or a CSV or GPX file of positions."""
    path_loss: Model = "log-distance"
    """`log-distance` or `power-law`."""
    shadowing: Model = "none"
    """`none` or `log-normal`."""
    fading: Model = "none"
    """`none`, `rayleigh` or `rician`, drawn anew in each step."""
    handover: Model = "strongest"
    """`strongest` or `never`."""
    handover_ms: Annotated[int, msgspec.Meta(ge=0, le=60_000)] = 50
    """How long a phone's radio is silent when it changes its server."""
    energy: Model = "cubic"
    """The formulas of energy."""
    battery_j: Annotated[float, msgspec.Meta(gt=0)] = 40_000.0
    """The charge of each phone at the start, in joules. A phone with an empty battery sends nothing."""


class Workload(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """A class of tasks. Where a pair [least, most] is given, each task draws its value uniformly."""

    name: Annotated[str, msgspec.Meta(min_length=1, max_length=64)] = "tasks"
    arrivals: Model = "poisson"
    """`poisson`, `bursts`, `frames`, or a file with a public trace."""
    ues: tuple[_Index, _Index] | None = None
    """The first and the last phone that send these tasks, counted from 0. If unset, all do."""
    fuel: _Fuel | tuple[_Fuel, ...] = 1_000_000
    """The work of a task."""
    input_bytes: _InputBytes | tuple[_InputBytes, ...] = 10_000
    output_bytes: _OutputBytes | tuple[_OutputBytes, ...] = 8
    deadline_ms: _Millis | tuple[_Millis, ...] = 10_000
    """The time from a task's arrival by which its phone needs the result."""
    desired_ms: _Millis | None = None
    """How long a server should take; it affects the server's reputation. If unset, half the deadline."""
    price: _Price | tuple[_Price, ...] = 40
    """The bid, in gwei per Mfuel."""

    def __post_init__(self) -> None:
        for name in ("ues", "fuel", "input_bytes", "output_bytes", "deadline_ms", "price"):
            check_span(name, getattr(self, name))


def check_span(name: str, value: object) -> None:
    """Raise ValueError for a list that is not a pair [least, most].

    Such a setting cannot be typed as a pair: msgspec crashes on the union of a bounded number and a fixed tuple.
    """
    if isinstance(value, tuple) and not (len(value) == 2 and value[0] <= value[1]):
        raise ValueError(f"{name} is {list(value)}; write a pair [least, most]")


def span(value: _Number | tuple[_Number, ...]) -> tuple[_Number, _Number]:
    """Return the least and the most of a setting that is a number or a pair."""
    return (value[0], value[1]) if isinstance(value, tuple) else (value, value)
