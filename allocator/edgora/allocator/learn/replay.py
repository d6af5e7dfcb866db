"""A replay buffer that keeps the newest `capacity` transitions and samples them uniformly with replacement."""

from collections.abc import Mapping
from typing import Any

import numpy as np
from numpy.typing import DTypeLike, NDArray

Rows = dict[str, NDArray[Any]]
"""Transitions by field name. Each array has one row per transition."""


class Replay:
    """A ring buffer of transitions. Each field is stored as one array whose first axis is the position in the ring."""

    def __init__(self, capacity: int, fields: Mapping[str, tuple[tuple[int, ...], DTypeLike]]) -> None:
        """`fields` gives each field's shape for one transition, and its dtype."""
        self.capacity = capacity
        self._rows: Rows = {name: np.zeros((capacity, *shape), dtype) for name, (shape, dtype) in fields.items()}
        self._added = np.zeros((), np.int64)  # a 0-d array, so that a checkpoint can restore it in place

    def __len__(self) -> int:
        """Return the number of stored transitions."""
        return min(int(self._added), self.capacity)

    def add(self, **batch: NDArray[Any]) -> None:
        """Add a batch of transitions. All fields must have the same number of rows, at most `capacity`."""
        count = len(next(iter(batch.values())))
        positions = (self._added + np.arange(count)) % self.capacity
        for name, field in self._rows.items():
            field[positions] = batch[name]
        self._added += count

    def sample(self, rng: np.random.Generator, size: int) -> Rows:
        positions = rng.integers(0, len(self), size)
        return {name: field[positions] for name, field in self._rows.items()}

    def arrays(self) -> Rows:
        """Return the state for a checkpoint."""
        return {"added": self._added, **self._rows}
