"""The instance of an allocation round: what the market gives the allocators to decide on.

An allocator answers it with a `market.Allocation`. Fuel is the unit of computing, and a UE is a user's device.
"""

import msgspec

from edgora.wire.codec import B20, B32, U16, U32, U40, U48, U64

__all__ = ["LiveServer", "OpenTask", "RoundInstance"]


class OpenTask(msgspec.Struct, frozen=True, array_like=True):
    """An open task in a round's instance."""

    offer_id: B32
    ue: B20
    source: U16
    """The server that the input was uploaded to."""
    fuel_limit: U48
    price: U32
    """Gwei per Mfuel."""
    input_octets: U32
    output_octets: U32
    desired_ms: U32
    """How long the UE wants the task to take."""
    deadline_ms: U48
    """Unix time."""
    excluded: tuple[U16, ...]
    """The servers that must not get this task."""


class LiveServer(msgspec.Struct, frozen=True, array_like=True):
    """A live server in a round's instance. The fields from `speed` to `forward` are those of its `market.Advert`."""

    id: U16
    speed: U48
    capacity: U48
    slots: U16
    ask: U32
    uplink: U40
    forward: U64
    credit: U48
    """The fuel that the server may hold at once, given its record so far."""
    used: U64
    """The fuel that the server's current tasks and audits take up."""


class RoundInstance(msgspec.Struct, frozen=True, array_like=True):
    """The input of an allocation round: the open tasks and the live servers."""

    round: U64
    now_ms: U48
    """When the round closes."""
    slack_ms: U32
    """The safety margin that is added to a task's expected duration (`MarketParams.slack_ms`)."""
    tasks: tuple[OpenTask, ...]
    servers: tuple[LiveServer, ...]
