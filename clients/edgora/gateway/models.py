"""The work of models. Their libraries are imported at the first request for one, and need not be installed."""

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
from pydantic import BaseModel, ConfigDict

from edgora.client import AsyncClient
from edgora.client.tools import require_libraries
from edgora.gateway.catalogue import Entry
from edgora.gateway.channels import Channels
from edgora.gateway.jobs import Jobs, Output, Work
from edgora.gateway.options import Limits, RunOptions
from edgora.gateway.programs import MEMORY_PER_JSON_BYTE, only_file, picture_memory
from edgora.gateway.spool import Part
from edgora.wire.errors import Refused
from edgora.wire.text import decode_text, parse_json

if TYPE_CHECKING:
    from edgora.client.model_tools import AsyncModel, Vectors

__all__ = ["MAX_TEXTS", "RUNTIME_HEADER", "Models", "keep_answer", "keep_json"]

RUNTIME_HEADER = "Edgora-Runtime"
MAX_TEXTS = 2_048
"""As at OpenAI. Their vectors are megabytes of JSON."""
_KEPT_LIMITS = 4


class _Classify(BaseModel):
    model_config = ConfigDict(extra="forbid")
    top: int | None = None


class _Detect(BaseModel):
    model_config = ConfigDict(extra="forbid")
    threshold: float | None = None


class Models:
    def __init__(self, client: AsyncClient, channels: Channels) -> None:
        self._client, self._channels = client, channels
        self._opening = asyncio.Lock()  # that has the whole model in memory
        self._has_libraries = False
        self._folders: dict[str, Path] = {}
        """Of the ready models that are downloaded and converted."""

    async def open(self, entry: Entry, limits: Limits) -> "AsyncModel":
        """Raises Refused."""
        given = _given(limits)
        if (key := repr(given)) not in entry.opened:
            source = await self._source(entry)
            async with self._opening:
                opened = entry.opened.get(key) or await self._client.model(source, progress=False, **given)
                if len(entry.opened) >= _KEPT_LIMITS:
                    entry.opened.clear()
                entry.opened[key] = opened
        model: AsyncModel = entry.opened[key]
        return model

    async def run(
        self, model: "AsyncModel", limits: Limits, output: Output, inputs: Mapping[str, Any], wanted: Sequence[str] = ()
    ) -> Any:
        if self._channels.are_for(limits):
            return await self._channels.call(output.in_channel, (model, *wanted), model, inputs, outputs=wanted)
        return await model.run(inputs, wanted)

    async def _way(self, entry: Entry, limits: Limits, output: Output, **of_a_task: Any) -> Mapping[str, Any]:
        """Return the options of `classify`, `detect` and `embed`."""
        if self._channels.are_for(limits):
            return {"channel": partial(self.run, await self.open(entry, limits), limits, output)}
        return {**_given(limits), **of_a_task}

    async def embed(self, entry: Entry, limits: Limits, texts: Sequence[str], output: Output) -> "Vectors":
        if not 0 < len(texts) <= MAX_TEXTS:
            raise Refused(f"there are {len(texts):,} texts; 1 to {MAX_TEXTS:,} are allowed", field="input")
        source, way = await self._source(entry), await self._way(entry, limits, output, proof=output.folder.new_path())
        vectors = await self._client.embed(texts, model=source, progress=False, **way)
        output.proof, output.headers[RUNTIME_HEADER] = way.get("proof"), str(vectors.runtime)
        return vectors

    def work(self, entry: Entry, options: RunOptions, parts: Sequence[Part]) -> Work:
        """The work of POST /v1/run."""
        options.refuse(entry.name, "arg", "env", "output")
        file, extra = only_file(entry.name, parts), options.model_extra or {}
        if entry.kind in {"classify", "detect"}:
            own = (_Classify if entry.kind == "classify" else _Detect)(**extra).model_dump(exclude_none=True)

            async def look(_: Jobs, output: Output) -> None:
                ask: Any = self._client.classify if entry.kind == "classify" else self._client.detect
                source, photo = await self._source(entry), await asyncio.to_thread(file.read_bytes)
                found = await ask(photo, model=source, progress=False, **own, **await self._way(entry, options, output))
                await asyncio.to_thread(keep_json, output, [item._asdict() for item in found])
                await asyncio.to_thread(keep_answer, output, found)

            return Work(look, picture_memory(file))
        options.refuse(entry.name, *extra)

        async def embed(_: Jobs, output: Output) -> None:
            text = await asyncio.to_thread(lambda: decode_text(file.read_bytes(), "the body", "body"))
            lines = text.replace("\r\n", "\n").replace("\r", "\n").removesuffix("\n").split("\n") if text else []
            vectors = await self.embed(entry, options, lines, output)
            await asyncio.to_thread(lambda: keep_json(output, vectors.tolist()))

        async def run(_: Jobs, output: Output) -> None:
            model = await self.open(entry, options)
            outputs = await self.run(model, options, output, await asyncio.to_thread(_read_arrays, file, model))
            await asyncio.to_thread(lambda: keep_json(output, {name: one.tolist() for name, one in outputs.items()}))
            await asyncio.to_thread(keep_answer, output, outputs)

        return Work(embed if entry.kind == "embed" else run, MEMORY_PER_JSON_BYTE * file.stat().st_size)

    async def _source(self, entry: Entry) -> Path:
        """Return the model's file or folder. The first request for a default model downloads it."""
        if not self._has_libraries:
            require_libraries()
            await asyncio.to_thread(import_module, "edgora.client.model_tools")  # it takes a second
            self._has_libraries = True
        if entry.kind == "model":
            assert entry.path is not None
            return entry.path
        if entry.name not in self._folders:
            from edgora.client.tools import ready_folder

            async with self._opening:
                source = entry.path or entry.kind
                self._folders[entry.name] = await asyncio.to_thread(ready_folder, source, progress=False)
        return self._folders[entry.name]


def _given(limits: Limits) -> Mapping[str, Any]:
    return limits.model_dump(include=set(Limits.model_fields) - {"channel"}, exclude_defaults=True)


def _read_arrays(file: Path, model: "AsyncModel") -> Mapping[str, Any]:
    from edgora.gateway.tensors import from_json

    expected = f"a JSON object with an array for each of {'; '.join(map(str, model.inputs))}"
    given = parse_json(file.read_bytes(), dict[str, Any], "the body", "body", expected)
    dtypes = {info.name: info.dtype for info in model.inputs}  # the SDK refuses other names
    return {name: from_json(name, data, dtypes[name]) if name in dtypes else None for name, data in given.items()}


def keep_json(output: Output, document: object) -> None:
    output.content, output.media_type = output.folder.write(msgspec.json.encode(document)), "application/json"


def keep_answer(output: Output, answer: Any) -> None:
    """Keep the proof of what the SDK has returned, and where it was computed."""
    output.headers[RUNTIME_HEADER] = answer.runtime
    if output.in_channel.channel is None:
        answer.save_proof(proof := output.folder.new_path())
        output.proof = proof
