"""Classes: the runtimes in which models that operators have installed run natively (models.md).

A class is one model on the servers that compute the same bits for it. Adverts list it like any runtime:

    runtime   native/DIGEST/MARK       the model's digest, and what the self-test gave
    engine    MARK fuel=5000+31/8*0.0*0.1 memory=... output=...

The engine holds the model's tariff, so 2f + 1 validators agree on it, and a client needs no model to price a task. In a
formula, 0.1 is the length of axis 1 of input 0, with the inputs in the order of their names.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from math import prod
from typing import Final, NamedTuple, Self

from edgora.wire.tasks.runtimes import (
    ENVIRONMENT,
    GENERATING_RUNTIME,
    MARK_BYTES,
    MODEL_PREFIX,
    MODEL_RUNTIME,
    PAGE,
    kind_of,
)
from edgora.wire.units import ceil_div

__all__ = [
    "MARK_BYTES",
    "Axis",
    "Formula",
    "ModelClass",
    "Shapes",
    "Tariff",
    "Term",
    "classes_of",
    "is_class",
    "mark_of",
    "model_digest",
    "short_name",
]

_TERM: Final = r"[0-9]{1,18}(?:/[1-9][0-9]{0,17})?(?:\*[0-9]{1,3}\.[0-9]{1,2})*"
_FORMULA: Final = rf"({_TERM}(?:\+{_TERM})*)"
_TARIFF: Final = re.compile(rf"fuel={_FORMULA} memory={_FORMULA} output={_FORMULA}")

Shapes = Mapping[str, Sequence[int]]
"""The shape of each of a model's inputs, by name. Inputs that have a default value are left out."""


def is_class(runtime: str) -> bool:
    return runtime.startswith(MODEL_PREFIX)


def mark_of(model: bytes, runtime: str) -> bytes | None:
    """Return the mark, if the runtime is a class of this model."""
    name = MODEL_RUNTIME.match(runtime)
    return bytes.fromhex(name[2]) if name and name[1] == model.hex() else None


def short_name(runtime: str) -> str:
    """Return a runtime's name for people. A class has the beginning of its model's digest, as `model list` shows it."""
    if kind_of(runtime) is ENVIRONMENT:
        return re.sub(r"/[0-9a-f]{32}|-[0-9a-f]{16}$", "", runtime)
    name = MODEL_RUNTIME.fullmatch(runtime) or GENERATING_RUNTIME.fullmatch(runtime)
    return f"{MODEL_PREFIX}{name[1][:16]}" if name else runtime or "classic"


def model_digest(graph_sha256: bytes, weights_sha256: Iterable[bytes] = ()) -> bytes:
    """Return what names a model, from the SHA-256 of its ONNX file and those of its files of external weights.

    These come in the order of their locations. For a model in one file, it is what `sha256sum` prints.
    """
    joined = b"".join(weights_sha256)
    return sha256(graph_sha256 + joined).digest() if joined else graph_sha256


class Axis(NamedTuple):
    input: int
    """The index among the model's inputs, in the order of their names."""
    axis: int


class Term(NamedTuple):
    """`factor` times the lengths of `axes`, over `divisor`, rounded up. An axis that stands twice counts squared."""

    factor: int
    axes: tuple[Axis, ...] = ()
    divisor: int = 1

    @classmethod
    def parse(cls, text: str) -> "Term":
        fraction, *axes = text.split("*")
        factor, _, divisor = fraction.partition("/")
        return cls(int(factor), tuple(Axis(*map(int, axis.split("."))) for axis in axes), int(divisor or 1))

    def __str__(self) -> str:
        fraction = str(self.factor) if self.divisor == 1 else f"{self.factor}/{self.divisor}"
        return "*".join([fraction, *(f"{index}.{axis}" for index, axis in self.axes)])


@dataclass(frozen=True, slots=True)
class Formula:
    """A polynomial in the lengths of a model's inputs."""

    terms: tuple[Term, ...]

    @classmethod
    def parse(cls, text: str) -> Self:
        return cls(tuple(map(Term.parse, text.split("+"))))

    def __str__(self) -> str:
        return "+".join(map(str, self.terms))

    def at(self, shapes: Shapes) -> int:
        """Raises IndexError if the shapes lack an input or an axis, so check them against the model first."""
        ordered = [shapes[name] for name in sorted(shapes)]
        return sum(ceil_div(t.factor * prod(ordered[i][axis] for i, axis in t.axes), t.divisor) for t in self.terms)


@dataclass(frozen=True, slots=True)
class Tariff:
    """What a native run of one model takes, by the shapes of its inputs."""

    fuel: Formula
    """Exactly what a run is charged."""
    memory: Formula
    """The bytes that an offer must allow. The weights are not among them, because they stay loaded."""
    output: Formula
    """An estimate of the output's bytes. It is too low if their number depends on the input's values."""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Raises ValueError."""
        if (match := _TARIFF.fullmatch(text)) is None:
            raise ValueError("not a tariff")
        return cls(*map(Formula.parse, match.groups()))

    def memory_pages(self, shapes: Shapes) -> int:
        return ceil_div(self.memory.at(shapes), PAGE)

    def __str__(self) -> str:
        return f"fuel={self.fuel} memory={self.memory} output={self.output}"


@dataclass(frozen=True, slots=True)
class ModelClass:
    model: bytes
    """The model's digest."""
    mark: bytes
    tariff: Tariff

    @classmethod
    def parse(cls, runtime: str, engine: str | None) -> Self | None:
        """Return the class that a pair of an advert names; None if it names none."""
        name, (mark, _, tariff) = MODEL_RUNTIME.fullmatch(runtime), (engine or "").partition(" ")
        if name is None or name[2] != mark or not _TARIFF.fullmatch(tariff):
            return None
        return cls(bytes.fromhex(name[1]), bytes.fromhex(mark), Tariff.parse(tariff))

    @property
    def runtime(self) -> str:
        """What an offer names. It names the empty module, and no file for the model."""
        return f"{MODEL_PREFIX}{self.model.hex()}/{self.mark.hex()}"

    @property
    def engine(self) -> str:
        return f"{self.mark.hex()} {self.tariff}"


def classes_of(model: bytes, engines: Iterable[tuple[str, str | None]]) -> list[ModelClass]:
    """Return the model's classes among pairs of (runtime, engine). Those of `Info.runtimes` are the ones that count."""
    parsed = (ModelClass.parse(runtime, engine) for runtime, engine in engines)
    return [found for found in parsed if found is not None and found.model == model]
