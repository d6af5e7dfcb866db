"""Plays the slots of a user's file in place of drawn ones. The file is an instance, or a platform's rounds."""

import hashlib
from dataclasses import dataclass, replace

import msgspec
import numpy as np

from edgora.allocator.baas import instance as instances
from edgora.allocator.baas.instance import Batch, Instance, Layout, Source
from edgora.allocator.baas.model import SLOT_ARRAYS, Params, Slots, read_params, split
from edgora.allocator.baas.round_slots import slot_of, task_slot
from edgora.allocator.formats.arrays import Floats, Settings
from edgora.allocator.formats.files import read_named_instance
from edgora.allocator.live import LiveRound
from edgora.allocator.recorded_rounds import read_rounds
from edgora.wire.errors import Refused

_LIVE = {"profile": "wired", "U": 1, "M": 4, "f_lo": 2, "f_hi": 8, "tau_lo": 2, "tau_hi": 8, "Y_star": 1}
"""The settings with which the shipped learners for live rounds were trained."""


def load(data: bytes) -> Instance:
    """Parse an instance's file, or a file of rounds. Raises Refused."""
    rounds = read_rounds(data)
    return instances.load(data) if rounds is None else _of_rounds(rounds)


def _of_rounds(rounds: list[LiveRound]) -> Instance:
    """Return a slot for each task that a round could place, as a live learner sees it."""
    params = read_params(_LIVE, "live rounds")
    slots: list[Slots] = []
    for live in rounds:
        feasible = live.table.feasible
        whole = slot_of(live, np.arange(live.m), feasible)
        tasks = np.flatnonzero(feasible.any(axis=0)).tolist()
        slots += [task_slot(params, whole, task, np.flatnonzero(feasible[:, task]))[1] for task in tasks]
    if not slots:
        raise Refused("no round of the file could place a task", field="$", fix="take rounds with a free server")
    d, xi, tau, b, f = (np.concatenate([getattr(slot, name) for slot in slots]) for name in SLOT_ARRAYS)
    A, B = np.zeros((2, params.M))
    return Instance(
        None, msgspec.structs.replace(params, horizon=len(slots)), d, xi, tau, b, f, A, B, None, listed=True
    )


@dataclass(frozen=True, slots=True, eq=False)
class Recording:
    instance: Instance
    sha256: str
    """Of the file, so that a training does not resume on other data."""


def read_environment(settings: Settings, what: str) -> tuple[Params, Recording | None, dict[str, object]]:
    """Return the environment's params, the file that `instance` names, and the other settings. Raises Refused."""
    model_settings, others = split(settings)
    if (path := others.pop("instance", None)) is None:
        return read_params(model_settings, what), None, others
    data = read_named_instance(path, model_settings)
    instance = load(data)
    params = msgspec.structs.replace(instance.params, horizon=instance.T)
    return params, Recording(replace(instance, params=params), hashlib.sha256(data).hexdigest()), others


def environment_settings(params: Params, recording: Recording | None) -> dict[str, object]:
    """Return the settings that identify the environment of a training."""
    return msgspec.structs.asdict(params) | ({} if recording is None else {"instance": f"sha256:{recording.sha256}"})


def batch_of(source: Source, recording: Recording | None) -> Batch:
    """Return the copies of the environment. With a recording, `source` only says how many there are."""
    return Batch(source) if recording is None else _RecordedBatch(source, recording.instance)


class _RecordedBatch(Batch):
    """An episode plays all slots of the file, from its history on.

    The copies begin at evenly spaced slots and wrap around, so that a short training meets all parts of a long file.
    """

    def __init__(self, source: Source, instance: Instance) -> None:
        self._instance = instance
        self._first = np.arange(source.copies) * instance.T // source.copies
        super().__init__(source)

    def _draw_slots(self, layout: Layout, A: Floats, B: Floats) -> Slots:  # noqa: ARG002  # each slot has its own
        instance = self._instance
        rows = (self._first + self.clock) % instance.T
        if self.clock == 0:
            A, B = A + instance.A, B + instance.B
        d, xi, tau, b, f = (getattr(instance, name)[rows] for name in SLOT_ARRAYS)
        return Slots(self.params, d, xi, tau, b, f, A, B, None if instance.rate is None else instance.rate[rows])
