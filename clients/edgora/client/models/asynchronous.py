"""Models in the asynchronous client."""

from collections.abc import AsyncIterable, Iterable, Mapping, Sequence
from typing import Any

from edgora.client.maps.asynchronous import AsyncMap
from edgora.client.models.blocking import ModelBase
from edgora.client.models.calls import Caller
from edgora.client.models.operations import Models
from edgora.client.models.results import Outputs
from edgora.client.models.work import Batching


class AsyncModel(ModelBase):
    """Like `Model`. `AsyncClient.model` returns it."""

    def __init__(self, models: Models[AsyncMap[Any]], caller: Caller) -> None:
        super().__init__(caller)
        self._models = models

    async def run(self, inputs: Mapping[str, Any], outputs: Sequence[str] = (), **limits: Any) -> Outputs:
        """Like `Model.run`. Cancelling the call cancels the task."""
        return await self._models.run(self._caller.within(limits), inputs, outputs)

    def map(
        self,
        items: Iterable[Mapping[str, Any]] | AsyncIterable[Mapping[str, Any]],
        outputs: Sequence[str] = (),
        *,
        batches: Batching = True,
        **options: Any,
    ) -> AsyncMap[Outputs]:
        """Like `Model.map`, for `async for`."""
        return self._models.map(self._caller, items, outputs, options, batches=batches)
