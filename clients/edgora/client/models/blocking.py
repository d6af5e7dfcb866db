"""Models in the blocking client."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from edgora.client.account.session import Session
from edgora.client.functions.calls import fix_shown
from edgora.client.maps.arguments import ProofPath, ShowsProgress
from edgora.client.maps.blocking import Map
from edgora.client.models.calls import Caller
from edgora.client.models.graphs import TensorInfo
from edgora.client.models.ready import Shelf, Vectors, check_threshold, check_top
from edgora.client.models.results import Box, Found, Label, ModelSource, Outputs, Photo, Where
from edgora.client.models.work import ModelWork
from edgora.client.network.steps import Flow
from edgora.client.programs.plans import Plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import Result
from edgora.wire.errors import Refused

__all__ = ["Model", "ModelBase", "Models", "split_options"]


class ModelBase:
    """What the models of both clients share."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    @property
    def inputs(self) -> Sequence[TensorInfo]:
        """Each has a `name`, a `dtype` and a `shape`."""
        return self._caller.file.inputs

    @property
    def outputs(self) -> Sequence[TensorInfo]:
        """Like `inputs`."""
        return self._caller.file.outputs

    @property
    def runtime(self) -> Where | None:
        """Where its latest task went: "native" or "sandbox". None before the first."""
        return self._caller.used

    def __repr__(self) -> str:
        inputs, outputs = (", ".join(map(str, infos)) for infos in (self.inputs, self.outputs))
        return f"<model {self._caller.name}: ({inputs}) -> ({outputs})>"

    def _map_arguments(
        self, items: object, outputs: Sequence[str], batches: bool, options: Mapping[str, Any]
    ) -> tuple[ModelWork, dict[str, Any]]:
        for name in sorted(options.keys() - {"ordered", "return_exceptions", "max_cost", "progress", "proof"}):
            raise Refused(f"{name}= is not an option of a model's map", field=name, fix="give limits to `edge.model`")
        if isinstance(items, Mapping):
            raise Refused("the items are one dict", field="items", fix="give a list of them, or use `run`")
        if options.get("max_cost") is None:
            options = {**options, "max_cost": self._caller.max_cost}
        return ModelWork(self._caller, outputs, batches=batches), dict(options)


class Model(ModelBase):
    """An ONNX model that the servers run. `Client.model` returns it."""

    def __init__(self, models: "Models", caller: Caller) -> None:
        super().__init__(caller)
        self._models = models

    def run(self, inputs: Mapping[str, Any], outputs: Sequence[str] = ()) -> Outputs:
        """Return the model's outputs for arrays by name. The model is uploaded if no server has it.

        Raises Refused, before anything is paid, for a wrong name, shape or type. Raises ProgramFailed if the model
        fails on these values, or meets a limit.

        outputs: The names of the outputs that you want. By default all.
        """
        models, caller = self._models, self._caller
        with fix_shown():
            program, agreed = models.perform(caller.prepare(models.session, *caller.check(inputs, outputs)))
            return caller.read(models.run(program, agreed), models.session.known()[0])

    def map(
        self, items: Iterable[Mapping[str, Any]], outputs: Sequence[str] = (), *, batches: bool = True, **options: Any
    ) -> Map[Outputs]:
        """Like `run` for each item, in batches and on many servers at once.

        batches: With False, each item is a task of its own.
        options: `ordered`, `return_exceptions`, `max_cost`, `progress` and `proof`, as for `Client.map`.
        """
        with fix_shown():
            work, options = self._map_arguments(items, outputs, batches, options)
        return self._models.map(work, items, **options)


class Models:
    """The models of one client."""

    def __init__(
        self,
        session: Session,
        perform: Callable[[Flow[Any]], Any],
        run: Callable[[Program, Plan], Result],
        map: Callable[..., Map[Any]],
    ) -> None:
        self.session, self.perform, self.run, self.map = session, perform, run, map
        self._shelf = Shelf()

    def open(self, source: ModelSource, **options: Any) -> Model:
        with fix_shown():
            return Model(self, Caller(source, **options))

    def classify(self, photo: Photo, top: int, source: ModelSource | None, options: Mapping[str, Any]) -> Found[Label]:
        with fix_shown():
            check_top(top)
            ready = self._shelf.get("classify", source, options)
            inputs, _ = ready.pixels(photo)
        return ready.labels(Model(self, ready.caller).run(inputs), top)

    def detect(
        self, photo: Photo, threshold: float, source: ModelSource | None, options: Mapping[str, Any]
    ) -> Found[Box]:
        with fix_shown():
            check_threshold(threshold)
            ready = self._shelf.get("detect", source, options)
            inputs, size = ready.pixels(photo)
        return ready.boxes(Model(self, ready.caller).run(inputs), threshold, size)

    def embed(self, texts: str | Iterable[str], source: ModelSource | None, options: Mapping[str, Any]) -> Vectors:
        options, progress, proof = split_options(options)
        with fix_shown():
            ready = self._shelf.get("embed", source, options)
            batches = ready.batches(texts)
        model = Model(self, ready.caller)
        if len(batches) == 1 and proof is None:
            outputs = model.run(next(iter(batches)))
            return batches.vectors([outputs["vectors"]], outputs.runtime, outputs.cost)
        with model.map(batches, batches=False, progress=progress, proof=proof) as results:
            parts = [outputs["vectors"] for outputs in results]
        return batches.vectors(parts, model.runtime if parts else None, results.progress.cost)


def split_options(options: Mapping[str, Any]) -> tuple[Mapping[str, Any], ShowsProgress, ProofPath]:
    """Return the options of `embed` that are the model's, and the two that are its map's."""
    progress = options.get("progress")
    own = {name: value for name, value in options.items() if name != "proof"}
    return own | {"progress": False if callable(progress) else progress}, progress, options.get("proof")
