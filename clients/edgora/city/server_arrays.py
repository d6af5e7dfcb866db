"""The servers as a device policy sees them: a numpy array for each quantity, with an entry for each server."""

from collections.abc import Sequence
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.city.city import Site


class ServerArrays(NamedTuple):
    """The fields of `Site`, and each server's state when the task was ready."""

    x_m: Floats
    y_m: Floats
    radio: Bools
    delay_ms: Floats
    speed: Ints
    slots: Ints
    uplink: Ints
    backlog_ms: Floats
    lag_ms: Floats
    uplink_queue_ms: Floats


def read_only(values: Any) -> Any:
    """Return an array that many views can share."""
    array = np.array(values)
    array.flags.writeable = False
    return array


class Sites(tuple[Site, ...]):  # noqa: SLOT001 - it caches
    """A run's servers, with what need not be worked out again for each task."""

    @cached_property
    def columns(self) -> dict[str, Any]:
        return {name: read_only(column) for name, column in zip(Site._fields, zip(*self, strict=True), strict=True)}

    @cached_property
    def nearest_cloud(self) -> int | None:
        clouds = [(site.delay_ms, number) for number, site in enumerate(self) if not site.radio]
        return min(clouds)[1] if clouds else None


class PerServer:
    """An attribute that is stored as the array `_NAME`, and becomes a tuple only if somebody reads it."""

    def __init__(self, name: str) -> None:
        self._name, self._array = name, f"_{name}"

    def __set__(self, view: object, values: Sequence[float]) -> None:
        view.__dict__[self._array], view.__dict__[self._name] = np.asarray(values), None

    def __get__(self, view: object, _owner: type) -> Any:
        if view is None:
            return self
        if view.__dict__[self._name] is None:
            view.__dict__[self._name] = tuple(view.__dict__[self._array].tolist())
        return view.__dict__[self._name]
