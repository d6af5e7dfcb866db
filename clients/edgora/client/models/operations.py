"""What a client does with models, written once for both clients (see `client.operations`)."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Any, Protocol

from edgora.client.account.session import Session
from edgora.client.channels.asynchronous import ChannelBase
from edgora.client.deadlines import Deadline
from edgora.client.files.transfer import in_thread
from edgora.client.limits import Limits
from edgora.client.maps.progress import MapProgress
from edgora.client.models.calls import Caller
from edgora.client.models.cards import Purpose
from edgora.client.models.ready import Ready, ReadyModels, Vectors, check_threshold, check_top
from edgora.client.models.results import Box, Found, Label, ModelSource, Outputs, Photo
from edgora.client.models.work import Batching, ModelWork
from edgora.client.network.steps import Flow
from edgora.client.programs.environments import SANDBOX
from edgora.client.raising import fix_shown
from edgora.wire.errors import Refused

_Options = Mapping[str, Any]


class _Operations[MapT_contra](Protocol):
    session: Session
    limits: Limits
    ready_models: dict[str, Ready]
    client: Any
    timeout_s: float | None

    def bound(self, deadline: Deadline | None) -> AbstractAsyncContextManager[None]: ...

    async def perform_patiently[T](self, steps: Flow[T]) -> T: ...

    async def perform[T](self, steps: Flow[T]) -> T: ...

    async def outcome(self, returned: Any) -> Any: ...

    async def drain(self, results: MapT_contra, each: Callable[[Any], Awaitable[None]]) -> MapProgress: ...


class Models[MapT]:
    """Files, photos and texts are read off the event loop."""

    def __init__(self, edge: _Operations[MapT]) -> None:
        self._edge = edge

    async def open(self, source: ModelSource, options: _Options) -> Caller:
        with fix_shown():
            return await self._read(partial(Caller, source, **self._within(_given(options))))

    async def run(self, caller: Caller, inputs: Mapping[str, Any], outputs: Sequence[str] = ()) -> Outputs:
        edge = self._edge
        with fix_shown():
            async with edge.bound(Deadline.after(edge.timeout_s)):
                preparing = caller.prepare(edge.session, *caller.check(inputs, outputs))
                program, agreed = await edge.perform_patiently(preparing)
                result = await edge.outcome(edge.client.run(program, agreed))
            return caller.read(result, edge.session.known()[0])

    def map(
        self, caller: Caller, items: object, outputs: Sequence[str], options: _Options, *, batches: Batching | None
    ) -> MapT:
        options = _given(options)
        with fix_shown():
            limits = options.keys() - {"ordered", "return_exceptions", "max_cost", "progress", "proof"}
            caller = caller.within({name: options.pop(name) for name in limits})
            if isinstance(items, Mapping):
                raise Refused("the items are one dict", field="items", fix="give a list of them, or use `run`")
            work = ModelWork(caller, outputs, batches=True if batches is None else batches)
        if options.get("max_cost") is None:
            options = {**options, "max_cost": caller.max_cost}
        results: MapT = self._edge.client.map(work, items, **options)
        return results

    async def classify(self, photo: Photo, top: int, source: ModelSource | None, options: _Options) -> Found[Label]:
        with fix_shown():
            check_top(top)
            near = options.get("channel")
            ready = await self._ready("classify", source, options)
            inputs, _ = await self._read(partial(ready.pixels, photo))
        return ready.labels(await self._run_in(near, ready.caller, inputs), top)

    async def detect(self, photo: Photo, threshold: float, source: ModelSource | None, options: _Options) -> Found[Box]:
        with fix_shown():
            check_threshold(threshold)
            near = options.get("channel")
            ready = await self._ready("detect", source, options)
            inputs, size = await self._read(partial(ready.pixels, photo))
        return ready.boxes(await self._run_in(near, ready.caller, inputs), threshold, size)

    async def embed(self, texts: str | Iterable[str], source: ModelSource | None, options: _Options) -> Vectors:
        own = dict(options)
        progress, proof = own.get("progress"), own.pop("proof", None)
        reading = {name: own.pop(name, None) for name in ("prompt", "prompt_name", "truncate")}
        with fix_shown():
            ready = await self._ready("embed", source, own | {"progress": False if callable(progress) else progress})
            batches = await self._read(partial(ready.batches, texts, **reading))
        if (near := own.get("channel")) is not None:
            if proof is not None:
                raise Refused("texts that go through a channel have its proof", field="proof", fix="use its proof()")
            answers = [await self._run_in(near, ready.caller, batch) for batch in batches]
            runtime, cost = answers[0].runtime if answers else None, sum(one.cost for one in answers)
            return batches.vectors([one["vectors"] for one in answers], runtime, cost)
        if len(batches) == 1 and proof is None:
            outputs = await self.run(ready.caller, next(iter(batches)))
            return batches.vectors([outputs["vectors"]], outputs.runtime, outputs.cost)
        parts = []

        async def keep(outputs: Outputs) -> None:
            parts.append(outputs["vectors"])

        results = self.map(ready.caller, batches, (), {"progress": progress, "proof": proof}, batches=False)
        ended = await self._edge.drain(results, keep)
        return batches.vectors(parts, ready.caller.used if parts else None, ended.cost)

    async def _run_in(self, near: Any, caller: Caller, inputs: Mapping[str, Any]) -> Outputs:
        if near is None:
            return await self.run(caller, inputs)
        work = near.work if isinstance(near, ChannelBase) else None
        if not callable(near) or (work is not None and not (isinstance(work, ModelWork) and work.runs(caller))):
            fix = "give edge.channel(edge.model(...)) of the same model"
            raise Refused(f"this is no channel to {caller.name}", field="channel", fix=fix)
        outputs: Outputs = await self._edge.outcome(near(inputs))
        return outputs

    async def _ready(self, task: Purpose, source: ModelSource | None, options: _Options) -> Ready:
        options = _given(options)
        if options.pop("channel", None) is not None:
            for name in sorted(options.keys() - {"progress"}):
                raise Refused(
                    f"{name}= has no effect beside channel=", field=name, fix="give it to the channel's model"
                )
        options = self._within(options)
        return await self._read(partial(ReadyModels(self._edge.ready_models).get, task, source, options))

    def _within(self, options: _Options) -> dict[str, Any]:
        """Any other runtime of the client is one of Python. A model runs natively by itself where it can."""
        limits = self._edge.limits
        return ({"runtime": SANDBOX} if limits.runtime == SANDBOX else {}) | limits.keywords(options)

    async def _read[T](self, read: Callable[[], T]) -> T:
        return await self._edge.perform(in_thread(read))


def _given(options: _Options) -> dict[str, Any]:
    return {name: value for name, value in options.items() if value is not None}
