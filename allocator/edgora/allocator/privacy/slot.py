"""The arrays of one time slot: the state before it, the offload decisions, and the result. `model` has the formulas.

A batch has B independent systems, each of one edge server and N miners. A miner is a device with M streams of data.
Arrays are (B,N,M) per stream, (B,N) per miner and (B,) per system.
"""

from dataclasses import dataclass
from typing import cast

import numpy as np

from edgora.allocator.formats.arrays import Bools, Floats, Ints

Bits = Bools
"""Offload decisions: true for a stream that goes to the server."""


def actions_to_bits(actions: Ints, M: int) -> Bits:
    """Unpack integer actions into offload decisions (..., M). Bit m of an action is the decision for stream m."""
    return (actions[..., None] >> np.arange(M) & 1).astype(np.bool_)


def sum_of_others(values: Floats | Ints | Bits, *axes: int) -> Floats:
    """For each entry, return the sum of all other entries along `axes`."""
    return cast("Floats", values.sum(axis=axes, keepdims=True) - values)


@dataclass(frozen=True, slots=True)
class State:
    """The state at the start of a slot, before the decision."""

    D1: Floats
    """New data, kb (B,N,M)."""
    D0: Floats
    """Data buffered on the device, kb (B,N,M)."""
    g: Ints
    """Channel state: 0 is bad, 1 is good (B,N)."""
    level: Ints
    """Level 0..2 of the server's background work (B,)."""
    backlog: Floats
    """Offloaded work from earlier slots that the server has not finished, cycles (B,)."""


@dataclass(frozen=True, slots=True)
class SlotResult:
    """The result of one slot's decision."""

    E: Floats
    """Energy of each stream, J (B,N,M)."""
    L: Floats
    """Latency of each stream, s (B,N,M)."""
    P: Floats
    """Privacy score of each miner (B,N)."""
    cost: Floats
    """Cost of each miner: a weighted sum of its energy and latency (B,N)."""
    reward: Floats
    """Reward of each miner: its weighted privacy less its cost (B,N)."""
    D0: Floats
    """Data buffered on the device after the slot, kb (B,N,M)."""
    backlog: Floats
    """Work that the server did not finish in this slot, cycles (B,)."""
    late: Ints
    """Number of streams that missed the deadline (B,)."""

    def means(self) -> dict[str, Floats]:
        """Average over the miners of each system (B,). Energy is summed over a miner's streams; latency is averaged."""
        return {
            "reward": self.reward.mean(axis=1),
            "privacy": self.P.mean(axis=1),
            "cost": self.cost.mean(axis=1),
            "energy": self.E.sum(axis=2).mean(axis=1),
            "latency": self.L.mean(axis=(1, 2)),
        }
