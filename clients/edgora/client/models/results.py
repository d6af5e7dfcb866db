"""What a model answers, and what that has cost."""

import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Literal, NamedTuple

import msgspec

from edgora.client.keys.trust import Trust
from edgora.client.programs.results import Result
from edgora.client.proofs import document_of
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import kind_of
from edgora.wire.units import Wei

ModelSource = str | os.PathLike[str]
Photo = Any
"""A path, a file's content, a Pillow image, or an array of uint8."""
Where = Literal["native", "sandbox"]


def where_of(runtime: str) -> Where:
    return "sandbox" if kind_of(runtime).is_sandboxed else "native"


class Label(NamedTuple):
    """What a photo may show. The scores of all labels add up to 1."""

    label: str
    score: float


class Box(NamedTuple):
    """An object in a photo. Its edges are in pixels of the upright photo, from the top left."""

    label: str
    score: float
    left: int
    top: int
    right: int
    bottom: int


class Answer:
    result: Result
    """The task that computed it."""
    trust: Trust
    is_shared: bool
    """Whether other items of a map were in the same task."""

    @property
    def runtime(self) -> Where:
        """Where it was computed: "native" or "sandbox"."""
        return where_of(self.result.ticket.offer.runtime)

    @property
    def cost(self) -> Wei:
        """In wei, without settlement fees. In a map, the item's share."""
        return self.result.cost

    def save_proof(self, path: str | os.PathLike[str]) -> None:
        """Write the proof that `edgora verify` checks. In a map, use its `proof` instead."""
        if self.is_shared:
            raise Refused("this result shares its task with others", field="proof", fix="give the map proof=PATH")
        document = document_of(self.trust, self.result.ticket, self.result.delivery, with_salt=True)
        Path(path).write_bytes(msgspec.json.format(msgspec.json.encode(document)))


class Outputs(Answer, dict[str, Any]):
    """A model's outputs: numpy arrays by name. A number gives them by position, as onnxruntime does."""

    def __init__(self, arrays: Mapping[str, Any], result: Result, trust: Trust, *, is_shared: bool = False) -> None:
        super().__init__(arrays)
        self.result, self.trust, self.is_shared = result, trust, is_shared

    def __getitem__(self, key: str | int) -> Any:
        return list(self.values())[key] if isinstance(key, int) else super().__getitem__(key)

    def __missing__(self, key: str) -> Any:
        raise KeyError(f"{key}: the outputs are {', '.join(self)}")


class Found[T](Answer, list[T]):
    """A list of labels or boxes, best first, with `runtime`, `cost` and `save_proof`."""

    def __init__(self, items: Iterable[T], outputs: Outputs) -> None:
        super().__init__(items)
        self.result, self.trust, self.is_shared = outputs.result, outputs.trust, outputs.is_shared
