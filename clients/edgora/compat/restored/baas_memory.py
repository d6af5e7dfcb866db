"""The released modules `edgora.allocator.baas.memory` and `edgora.allocator.baas.checkpointing`."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import numpy as np

from edgora.allocator.baas import training
from edgora.allocator.baas.instance import Batch, Stream
from edgora.allocator.baas.model import Params, SlotResult, Slots
from edgora.allocator.baas.training import Transitions
from edgora.allocator.formats.arrays import Floats
from edgora.allocator.learn.network import Arrays, with_prefix

__all__ = ["Memory", "Transitions", "batch_arrays", "batch_state", "restore_batch"]


class Memory:
    """A ring of transitions."""

    def __init__(self, params: Params, capacity: int) -> None:
        self._ring: Any = training.Memory(params, capacity)  # `restore` is an old name

    def __len__(self) -> int:
        return len(self._ring)

    def add(self, episode: int, slots: Slots, outcome: SlotResult, power: Floats, after: Slots) -> None:
        del episode  # each transition has its own speeds and rates
        self._ring.remember(slots, outcome, power, after)

    def sample(self, rng: np.random.Generator, size: int) -> Transitions:
        batch: Transitions = self._ring.transitions(rng, size)
        return batch._replace(slots=_as_float64(batch.slots), after=_as_float64(batch.after))

    def arrays(self) -> Arrays:
        held = {name: rows[: len(self)] if rows.ndim else rows for name, rows in self._ring.arrays().items()}
        return with_prefix("memory", held)

    def restore(self, arrays: Arrays) -> None:
        held = {name.removeprefix("memory."): rows for name, rows in arrays.items() if name.startswith("memory.")}
        if "layout" in held:  # the release stored speeds and rates once for each episode and copy
            for name in ("f", "rate"):
                if (layouts := arrays.get(f"memory-{name}")) is not None:
                    held[name] = layouts.reshape(-1, *layouts.shape[2:])[held["layout"]]
        self._ring.restore(held)


def _arrays_of(slots: Slots) -> dict[str, Any]:
    names = ("d", "xi", "tau", "b", "f", "A", "B", "rate")
    return {name: array for name in names if (array := getattr(slots, name)) is not None}


def _as_float64(slots: Slots) -> Slots:
    return replace(slots, **{name: array.astype(np.float64) for name, array in _arrays_of(slots).items()})


def batch_arrays(batch: Batch) -> Arrays:
    """Return the slot that awaits a decision."""
    return with_prefix("batch", _arrays_of(batch.slots))


def batch_state(batch: Any, stream: Stream) -> dict[str, object]:
    """Return the counters and the state of the random generator, as JSON data."""
    return {"clock": int(batch.clock), "episode": batch.episode, "stream": stream.rng.bit_generator.state}


def restore_batch(batch: Any, stream: Stream, arrays: Arrays, state: Mapping[str, Any]) -> None:
    held = {name: np.array(arrays[f"batch.{name}"]) for name in _arrays_of(batch.slots)}
    batch.restore(replace(batch.slots, **held), state["clock"], state["episode"])
    stream.rng.bit_generator.state = state["stream"]
