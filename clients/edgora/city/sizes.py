"""The distributions of a workload's fuel, bytes, deadlines and prices."""

import math
from typing import Any, Protocol

import numpy as np
from numpy.typing import ArrayLike

from edgora.allocator.formats.arrays import Floats, NotNegative, Positive, StrictStruct
from edgora.city.columns import read_column
from edgora.city.models import Kind, make_model
from edgora.wire.errors import Refused


class Sizes(Protocol):
    def draw(self, count: int, rng: np.random.Generator) -> ArrayLike:
        """Return a value for each of `count` tasks."""
        ...


class Exponential(StrictStruct, frozen=True):
    mean: Positive

    def draw(self, count: int, rng: np.random.Generator) -> Floats:
        return rng.exponential(self.mean, count)


class Normal(StrictStruct, frozen=True):
    """Truncated: a value below `least` is drawn again."""

    mean: Positive
    sd: NotNegative
    least: NotNegative = 0.0

    def __post_init__(self) -> None:
        if self.least > self.mean:
            raise ValueError(f"least is {self.least:g}; it must not be above the mean, {self.mean:g}")

    def draw(self, count: int, rng: np.random.Generator) -> Floats:
        values = rng.normal(self.mean, self.sd, count)
        while (low := values < self.least).any():
            values[low] = rng.normal(self.mean, self.sd, int(low.sum()))
        return values


class LogNormal(StrictStruct, frozen=True):
    """`mean` and `sd` are those of the values, not of their logarithms."""

    mean: Positive
    sd: NotNegative

    def draw(self, count: int, rng: np.random.Generator) -> Floats:
        variance = math.log1p((self.sd / self.mean) ** 2)
        return rng.lognormal(math.log(self.mean) - variance / 2, math.sqrt(variance), count)


class Choice(StrictStruct, frozen=True):
    values: tuple[NotNegative, ...]
    weights: tuple[Positive, ...] = ()

    def __post_init__(self) -> None:
        if not self.values or len(self.weights) not in {0, len(self.values)}:
            raise ValueError("it needs values, and a weight for each or for none")

    def draw(self, count: int, rng: np.random.Generator) -> Floats:
        return rng.choice(self.values, count, p=np.divide(self.weights, sum(self.weights)) if self.weights else None)


class SciPy(StrictStruct, frozen=True):
    """Any distribution of `scipy.stats`, times `scale`, plus `loc`."""

    name: str
    shapes: tuple[float, ...] = ()
    loc: float = 0.0
    scale: Positive = 1.0

    def __post_init__(self) -> None:
        from scipy import stats

        family = getattr(stats, self.name, None)
        if not isinstance(family, stats.rv_continuous | stats.rv_discrete):
            raise TypeError(f"scipy.stats has no distribution {self.name!r}")
        names = family.shapes.split(",") if family.shapes else []
        if len(self.shapes) != len(names) or np.isnan(family.support(*self.shapes)).any():
            raise ValueError(f"shapes is {list(self.shapes)}; {self.name} needs valid [{family.shapes or ''}]")

    def draw(self, count: int, rng: np.random.Generator) -> Floats:
        from scipy import stats

        shapes = [int(shape) if shape.is_integer() else shape for shape in self.shapes]  # some are counts
        values: Floats = getattr(stats, self.name).rvs(*shapes, size=count, random_state=rng)
        return self.loc + self.scale * values


class Column(StrictStruct, frozen=True):
    """The rows of a table in turn, so that columns of one file stay together. After the last comes the first."""

    file: str
    column: str | int
    unit: Positive | None = None

    def draw(self, count: int, rng: np.random.Generator) -> Floats:  # noqa: ARG002 - the Protocol's signature
        return np.resize(read_column(self.file, self.column, self.unit), count)


SIZES = Kind(
    {
        "exponential": Exponential,
        "normal": Normal,
        "log-normal": LogNormal,
        "choice": Choice,
        "scipy": SciPy,
        "file": Column,
    },
    ("draw",),
)


def draw_sizes(model: dict[str, Any], field: str, count: int, rng: np.random.Generator) -> Floats:
    """Return `count` values of the distribution that the key `field` describes. Raises Refused."""
    if not {"model", "file"} & model.keys():
        raise Refused(f"{field} names no distribution", field=field, fix='add model = "exponential", or another')
    sizes: Sizes = make_model(SIZES, model, field)
    values = np.asarray(sizes.draw(count, rng))
    if values.shape != (count,) or values.dtype.kind not in "iuf" or not (values >= 0).all():
        raise Refused(f"{field} gives {values!r:.80}", field=field, fix=f"draw {count:,} numbers, none negative")
    return values.astype(np.float64)
