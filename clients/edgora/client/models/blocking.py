"""Models in the blocking client."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from edgora.client.maps.blocking import Map
from edgora.client.maps.work import Computation
from edgora.client.methods import to_its_end
from edgora.client.models.calls import Caller
from edgora.client.models.graphs import TensorInfo
from edgora.client.models.operations import Models
from edgora.client.models.results import Outputs, Where
from edgora.client.models.work import Batching, ModelWork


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

    def has_changed(self) -> bool:
        """Whether its files were saved anew since it was opened. Open it again to run the new ones."""
        return self._caller.has_changed()

    def channel_work(self, options: Mapping[str, Any]) -> tuple[Computation, int | str | None]:
        caller = self._caller.within({name: value for name, value in options.items() if name != "outputs"})
        return ModelWork(caller, options.get("outputs", ()), batches=False), caller.max_cost

    def __repr__(self) -> str:
        inputs, outputs = (", ".join(map(str, infos)) for infos in (self.inputs, self.outputs))
        return f"<model {self._caller.name}: ({inputs}) -> ({outputs})>"


class Model(ModelBase):
    """An ONNX model that the servers run. `Client.model` returns it."""

    def __init__(self, models: Models[Map[Any]], caller: Caller) -> None:
        super().__init__(caller)
        self._models = models

    def run(self, inputs: Mapping[str, Any], outputs: Sequence[str] = (), **limits: Any) -> Outputs:
        """Return the model's outputs for arrays by name. The model is uploaded if no server has it.

        Raises Refused, before anything is paid, for a wrong name, shape or type. Raises ProgramFailed if the model
        fails on these values, or meets a limit.

        outputs: The names of the outputs that you want. By default all.
        limits: Those of `Client.limited`.
        """
        return to_its_end(self._models.run(self._caller.within(limits), inputs, outputs))

    def map(
        self,
        items: Iterable[Mapping[str, Any]],
        outputs: Sequence[str] = (),
        *,
        batches: Batching = True,
        **options: Any,
    ) -> Map[Outputs]:
        """Like `run` for each item, on many servers at once. Items are joined into batches where that changes no result.

        batches: "join" joins items along their first axis even if the graph does not show that this is safe. With False, each item is a task of its own.
        options: `ordered`, `return_exceptions`, `progress`, `proof` and the limits, as for `Client.map`.
        """
        return self._models.map(self._caller, items, outputs, options, batches=batches)
