"""Fits a model's tariff to trial runs, which show the shape of each of its values (models.md, Fuel).

Every length that may vary is doubled in turn. A quantity that then doubles is taken as proportional to that length, one
that quadruples to its square. No clock is read, so every machine finds the same tariff.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from fractions import Fraction
from math import log2, prod
from pathlib import Path
from typing import Final, NamedTuple

from edgora.compute.runtimes.own_models.graph import Graph, ValueShapes
from edgora.compute.runtimes.own_models.session import RunFailed, Session, trial_inputs
from edgora.wire.errors import Refused
from edgora.wire.tasks.classes import Axis, Formula, Tariff, Term
from edgora.wire.units import ceil_div

# Chosen so that a second of a native run costs about as much as a second of ordinary code in the sandbox.
_PRODUCTS_PER_FUEL: Final = 8
_WRITTEN_FUEL: Final = 1
"""For each number that an operator writes."""
_OPERATOR_FUEL: Final = 5_000
_RUN_FUEL: Final = 1_000_000
_NUMBER_BYTES: Final = 12
"""Thrice a float: some numbers are wider, and onnxruntime orders operators and pads values in its own way."""
_SCRATCH_BYTES: Final = 64 * 2**20
_OUTPUT_HEAD_BYTES: Final = 512
_GUESSES: Final = ((224, 128), (256, 16), (32, 1))
"""The side of a picture, and any other length but the batch's."""

_Lengths = dict[str, int]
_Powers = tuple[int, ...]
"""The power of each length that the tariff follows."""


class Fit(NamedTuple):
    tariff: Tariff
    shapes: ValueShapes
    """Those of the first trial."""
    trials: tuple[_Lengths, ...]
    """Lengths with which the model runs. Odd ones reach the code for the ends of rows."""


class _Trial(NamedTuple):
    lengths: _Lengths
    shapes: ValueShapes
    sent_bytes: Mapping[str, int]
    """Of each input and output."""


class _Varied(NamedTuple):
    """Lengths that vary together, and a trial in which they do."""

    names: list[str]
    trial: _Trial


def fit(graph: Graph, scratch_file: Path, given: Mapping[str, int]) -> Fit:
    """`scratch_file` must be beside the external weights. `given` are lengths that the model takes. Raises Refused."""
    trials = _Trials(graph, scratch_file)
    first = trials.first(given)
    varied = trials.vary(first)
    names = [name for group in varied for name in group.names]
    odd = first.lengths | {name: 3 if first.lengths[name] == 1 else first.lengths[name] // 3 | 1 for name in names}
    small = first.lengths | {name: min(first.lengths[name], 5) for name in names}
    others = [lengths for lengths in (odd, small) if lengths != first.lengths and trials.attempt(lengths)]
    others = others or [group.trial.lengths for group in varied[:1]]
    tariff = _Fitting(graph, first, varied, [trials.axes[group.names[0]] for group in varied]).tariff()
    return Fit(tariff, first.shapes, (first.lengths, *others))


class _Trials:
    def __init__(self, graph: Graph, scratch_file: Path) -> None:
        self._graph, self._failure = graph, ""
        self.axes: dict[str, Axis] = {}
        """Where each length that may vary stands first."""
        for index, tensor in enumerate(graph.inputs):
            for axis, length in enumerate(tensor.shape):
                if isinstance(length, str):
                    self.axes.setdefault(length, Axis(index, axis))
        model, self._shape_outputs = graph.with_shapes()
        scratch_file.write_bytes(model)
        try:
            self._session = Session(scratch_file, optimised=False)
        except RunFailed as error:
            raise Refused(f"onnxruntime cannot load the model: {str(error).split('failed:')[-1].strip()}") from None
        finally:
            scratch_file.unlink()

    def attempt(self, lengths: _Lengths) -> _Trial | None:
        graph = self._graph
        try:
            inputs = trial_inputs(graph.inputs, lengths)
            results = self._session.run(inputs, [*graph.outputs, *self._shape_outputs])
        except (RunFailed, MemoryError) as error:
            self._failure = str(error).strip() or "out of memory"
            return None
        sent = inputs | dict(zip(graph.outputs, results, strict=False))
        if odd := [name for name, array in sent.items() if not hasattr(array, "dtype") or array.dtype.kind == "O"]:
            raise Refused(f"the output {odd[0]!r} is no tensor of numbers", fix="export the model with such outputs")
        inner = {
            name: shape.tolist() for name, shape in zip(graph.measured, results[len(graph.outputs) :], strict=True)
        }
        shapes = graph.weights | inner | {name: array.shape for name, array in sent.items()}
        return _Trial(lengths, shapes, {name: array.nbytes for name, array in sent.items()})

    def first(self, given: Mapping[str, int]) -> _Trial:
        if unknown := sorted(given.keys() - self.axes.keys()):
            fix = f"name one of {', '.join(self.axes)}" if self.axes else "leave it out: all its lengths are fixed"
            raise Refused(f"the model has no length {unknown[0]!r}", field="--length", fix=fix)
        for side, other in _GUESSES:
            lengths = {name: given.get(name) or self._guess(axis, side, other) for name, axis in self.axes.items()}
            if trial := self.attempt(lengths):
                return trial
        example = " ".join(f"--length {name}=N" for name in self.axes)
        fix = f"say which lengths it takes: {example}" if self.axes else "leave it to the sandbox"
        raise Refused(f"the model fails on made-up inputs: {self._failure}", field="--length", fix=fix)

    def _guess(self, where: Axis, side: int, other: int) -> int:
        shape = self._graph.inputs[where.input].shape
        if len(shape) > 1 and where.axis == 0:
            return 1
        if len(shape) in {3, 4} and 3 in (shape[-1], shape[-3]):
            return side
        if len(shape) == 4:
            return 3 if where.axis == 1 else side
        return other

    def vary(self, first: _Trial) -> list[_Varied]:
        """Find the lengths that can change. An export may give two names to what must be one length."""
        varied: list[_Varied] = []
        for name, where in self.axes.items():
            done = {name for group in varied for name in group.names}
            if name in done:
                continue
            length = first.lengths[name]
            alike = [o for o, at in self.axes.items() if (at.axis, first.lengths[o]) == (where.axis, length)]
            groups = [[name], [o for o in alike if o not in done]] if len(alike) > 1 else [[name]]
            attempts = (
                _Varied(names, trial)
                for changed in (2 * length, length // 2)
                for names in groups
                if changed and (trial := self.attempt(first.lengths | dict.fromkeys(names, changed)))
            )
            with suppress(StopIteration):
                varied.append(next(attempts))
        return varied


class _Fitting:
    def __init__(self, graph: Graph, first: _Trial, varied: Sequence[_Varied], axes: Sequence[Axis]) -> None:
        self._graph, self._first, self._varied, self._axes = graph, first, varied, axes

    def tariff(self) -> Tariff:
        graph, constant = self._graph, (0,) * len(self._axes)
        eighths: Counter[_Powers] = Counter()
        eighths[constant] = _PRODUCTS_PER_FUEL * (_RUN_FUEL + _OPERATOR_FUEL * len(graph.nodes))
        changes: dict[_Powers, Counter[int]] = defaultdict(Counter)  # of the numbers in memory, at each node
        last_readers = graph.last_readers()
        for index, node in enumerate(graph.nodes):
            powers, products = self._growth(lambda trial, node=node: graph.products(node, trial.shapes))
            eighths[powers] += products
            if products:  # with a batch of one, reading the weights takes longer than multiplying
                eighths[constant] += _PRODUCTS_PER_FUEL * sum(prod(graph.weights.get(v, (0,))) for v in node.input)
            for name in graph.written(node):
                powers, numbers = self._growth(lambda trial, name=name: prod(trial.shapes.get(name, ())))
                eighths[powers] += _PRODUCTS_PER_FUEL * _WRITTEN_FUEL * numbers
                changes[powers][index] += numbers
                changes[powers][last_readers.get(name, index) + 1] -= numbers
        memory = Counter({powers: _NUMBER_BYTES * _peak(change) for powers, change in changes.items()})
        memory[constant] += _SCRATCH_BYTES
        output = Counter({constant: _OUTPUT_HEAD_BYTES * len(graph.outputs)})
        for name in self._first.sent_bytes:
            powers, size = self._growth(lambda trial, name=name: trial.sent_bytes[name])
            memory[powers] += 3 * size  # as it travels, unpacked, and as an array
            if name in graph.outputs:
                output[powers] += size
        return Tariff(self._formula(eighths, _PRODUCTS_PER_FUEL), self._formula(memory), self._formula(output))

    def _growth(self, measure: Callable[..., int]) -> tuple[_Powers, int]:
        """Return the powers with which a quantity of a trial grows, and its amount in the first."""
        amount, powers = measure(self._first), []
        for names, trial in self._varied:
            change = log2(trial.lengths[names[0]] / self._first.lengths[names[0]])
            powers.append(max(0, round(log2(max(1, measure(trial)) / max(1, amount)) / change)))
        return tuple(powers), amount

    def _formula(self, amounts: Mapping[_Powers, int], divisor: int = 1) -> Formula:
        lengths = [self._first.lengths[group.names[0]] for group in self._varied]
        terms = []
        for powers, amount in sorted(amounts.items()):
            axes = tuple(axis for axis, power in zip(self._axes, powers, strict=True) for _ in range(power))
            if amount:
                terms.append(_term(amount, divisor * prod(map(pow, lengths, powers, strict=True)), axes))
        return Formula(tuple(terms))


def _term(amount: int, unit: int, axes: tuple[Axis, ...]) -> Term:
    """Round `amount / unit` up by less than 1 %, to a fraction that is short to write."""
    scale = 1
    while amount * scale < 128 * unit:
        scale *= 2
    fraction = Fraction(ceil_div(amount * scale, unit), scale)
    return Term(fraction.numerator, axes, fraction.denominator)


def _peak(changes: Mapping[int, int]) -> int:
    held = most = 0
    for _, change in sorted(changes.items()):
        held += change
        most = max(most, held)
    return most
