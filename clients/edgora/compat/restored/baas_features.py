"""The released module `edgora.allocator.baas.features`: the inputs of learners, as float32 numbers near 1.

Shapes use B for copies, U for UEs and M for servers. Today's learners read `baas.policies.pair_features`.
"""

import numpy as np

from edgora.allocator.baas.model import Slots
from edgora.allocator.baas.policies import block_features as blocks
from edgora.allocator.baas.policies import flat_features as flat
from edgora.allocator.baas.policies import flat_input_size as flat_size
from edgora.allocator.baas.policies import pair_features
from edgora.allocator.formats.arrays import Floats32, Ints

__all__ = [
    "BLOCK",
    "PAIR",
    "SERVED",
    "SERVER",
    "TOTALS",
    "UE",
    "Floats32",
    "blocks",
    "flat",
    "flat_size",
    "pairs",
    "served",
    "servers",
    "totals",
    "ues",
]

UE, SERVER, PAIR, BLOCK, TOTALS = 3, 2, 2, 2, 8
"""The number of features of each kind."""
SERVED = UE + SERVER + PAIR


def ues(slots: Slots) -> Floats32:
    """Return work, data size and desired time (B,U,3)."""
    return np.stack((slots.d * slots.xi / 25.0, slots.d / 25.0, slots.tau / 10.0), axis=-1, dtype=np.float32)


def servers(slots: Slots) -> Floats32:
    """Return speed and reputation (B,M,2)."""
    return np.stack((slots.f / 5.0, slots.Y), axis=-1, dtype=np.float32)


def pairs(slots: Slots) -> tuple[Floats32, Floats32 | None]:
    """Return the computing time and the upload time, each (B,U,M). The latter is None in a profile without radio."""
    features = pair_features(slots)
    return features[..., -2], None if slots.rate is None else features[..., -1]


def served(slots: Slots, assign: Ints) -> Floats32:
    """Return the features of the pair that each server serves (B,M,7). They mean nothing for an idle server."""
    return pair_features(slots)[np.arange(slots.copies)[:, None], np.maximum(assign, 0), np.arange(assign.shape[1])]


def totals(slots: Slots) -> Floats32:
    """Return the mean and the standard deviation of `ues`, and the mean of `servers` (B,8)."""
    by_ue = ues(slots)
    return np.concatenate((by_ue.mean(1), by_ue.std(1), servers(slots).mean(1)), axis=1, dtype=np.float32)
