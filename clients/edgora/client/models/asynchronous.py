"""Models in the asynchronous client. Files, photos and texts are read in a thread."""

from asyncio import to_thread
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any

from edgora.client.account.session import Session
from edgora.client.functions.calls import fix_shown
from edgora.client.maps.asynchronous import AsyncMap
from edgora.client.models.blocking import ModelBase, split_options
from edgora.client.models.calls import Caller
from edgora.client.models.ready import Shelf, Vectors, check_threshold, check_top
from edgora.client.models.results import Box, Found, Label, ModelSource, Outputs, Photo
from edgora.client.network.steps import Flow
from edgora.client.programs.plans import Plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import Result

__all__ = ["AsyncModel", "AsyncModels"]


class AsyncModel(ModelBase):
    """Like `Model`. `AsyncClient.model` returns it."""

    def __init__(self, models: "AsyncModels", caller: Caller) -> None:
        super().__init__(caller)
        self._models = models

    async def run(self, inputs: Mapping[str, Any], outputs: Sequence[str] = ()) -> Outputs:
        """Like `Model.run`. Cancelling the call cancels the task."""
        models, caller = self._models, self._caller
        with fix_shown():
            program, agreed = await models.perform(caller.prepare(models.session, *caller.check(inputs, outputs)))
            return caller.read(await models.run(program, agreed), models.session.known()[0])

    def map(
        self,
        items: Iterable[Mapping[str, Any]] | AsyncIterable[Mapping[str, Any]],
        outputs: Sequence[str] = (),
        *,
        batches: bool = True,
        **options: Any,
    ) -> AsyncMap[Outputs]:
        """Like `Model.map`, for `async for`."""
        with fix_shown():
            work, options = self._map_arguments(items, outputs, batches, options)
        return self._models.map(work, items, **options)


class AsyncModels:
    """The models of one client."""

    def __init__(
        self,
        session: Session,
        perform: Callable[[Flow[Any]], Awaitable[Any]],
        run: Callable[[Program, Plan], Awaitable[Result]],
        map: Callable[..., AsyncMap[Any]],
    ) -> None:
        self.session, self.perform, self.run, self.map = session, perform, run, map
        self._shelf = Shelf()

    async def open(self, source: ModelSource, **options: Any) -> AsyncModel:
        with fix_shown():
            return AsyncModel(self, await to_thread(Caller, source, **options))

    async def classify(
        self, photo: Photo, top: int, source: ModelSource | None, options: Mapping[str, Any]
    ) -> Found[Label]:
        with fix_shown():
            check_top(top)
            ready = await to_thread(self._shelf.get, "classify", source, options)
            inputs, _ = await to_thread(ready.pixels, photo)
        return ready.labels(await AsyncModel(self, ready.caller).run(inputs), top)

    async def detect(
        self, photo: Photo, threshold: float, source: ModelSource | None, options: Mapping[str, Any]
    ) -> Found[Box]:
        with fix_shown():
            check_threshold(threshold)
            ready = await to_thread(self._shelf.get, "detect", source, options)
            inputs, size = await to_thread(ready.pixels, photo)
        return ready.boxes(await AsyncModel(self, ready.caller).run(inputs), threshold, size)

    async def embed(
        self, texts: str | Iterable[str], source: ModelSource | None, options: Mapping[str, Any]
    ) -> Vectors:
        options, progress, proof = split_options(options)
        with fix_shown():
            ready = await to_thread(self._shelf.get, "embed", source, options)
            batches = await to_thread(ready.batches, texts)
        model = AsyncModel(self, ready.caller)
        if len(batches) == 1 and proof is None:
            outputs = await model.run(next(iter(batches)))
            return batches.vectors([outputs["vectors"]], outputs.runtime, outputs.cost)
        async with model.map(batches, batches=False, progress=progress, proof=proof) as results:
            parts = [outputs["vectors"] async for outputs in results]
        return batches.vectors(parts, model.runtime if parts else None, results.progress.cost)
