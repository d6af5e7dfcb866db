"""The work of models. Their libraries are imported at the first request for one, and need not be installed."""

import asyncio
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
from pydantic import AliasChoices, BaseModel, ConfigDict, Field, field_validator

from edgora.client import AsyncClient
from edgora.client.tools import read_card, require_libraries
from edgora.gateway.catalogue import Entry
from edgora.gateway.fields import TRUNCATED_HEADER, NullAsAbsent, listed, mended_json
from edgora.gateway.jobs import JobPlan, Jobs, Output
from edgora.gateway.jobs.channel_use import JobChannels
from edgora.gateway.options import Limits, RunOptions
from edgora.gateway.programs import MEMORY_PER_JSON_BYTE, only_file, picture_plan
from edgora.gateway.spool import Part
from edgora.reading.text import as_utf8, decode_text, parse_json
from edgora.wire.encoding.large_json import LARGE_BYTES, MOST_VALUES, check_count, is_object, members
from edgora.wire.errors import Conflict, Refused, TooLarge

if TYPE_CHECKING:
    from edgora.client.model_tools import AsyncModel, Vectors


RUNTIME_HEADER = "Edgora-Runtime"
MAX_TEXTS = 2_048
"""As at OpenAI. Their vectors are megabytes of JSON."""
TEXTS_FIX = f"send at most {MAX_TEXTS:,} texts at once"
_TRUNCATE_FIX = (
    'split long texts, or have them cut: add "truncate": true to the body of /v1/embeddings '
    "(extra_body in OpenAI's client), or ?truncate=true to /v1/run"
)
_KEPT_LIMITS = 4
_LIKE_JSON = re.compile(r'\s*(\[\s*["{\[]|\{\s*"|\[\s*\]\s*$)')


class _Classify(BaseModel):
    model_config = ConfigDict(extra="forbid")
    top: int | None = None


class _Detect(BaseModel):
    model_config = ConfigDict(extra="forbid")
    threshold: float | None = None


class TextOptions(NullAsAbsent, extra="forbid"):
    """Those of the SDK's `embed`."""

    prompt: str | None = None
    prompt_name: str | None = None
    truncate: bool = Field(default=False, validation_alias=AliasChoices("truncate", "truncation"))

    @field_validator("truncate", mode="before")
    @classmethod
    def _in_words(cls, value: object) -> object:
        """As Cohere's and NVIDIA's clients say it."""
        return {"NONE": False, "END": True}.get(str(value), value)


class Models:
    def __init__(self, client: AsyncClient, channels: JobChannels) -> None:
        self._client, self._channels = client, channels
        self._opening = asyncio.Lock()  # that has the whole model in memory
        self._converting = defaultdict[str, asyncio.Lock](asyncio.Lock)
        self._has_libraries = False
        self._folders: dict[str, Path] = {}
        """Of the ready models that are downloaded and converted."""

    async def open(self, entry: Entry, limits: Limits) -> "AsyncModel":
        """Raises Refused."""
        if entry.is_outdated:
            raise Conflict(f"{entry.name} has got new weights", field="model", fix=f"upload {entry.name} again too")
        given, source = limits.keywords(), await self._source(entry)
        key = repr((source, given))
        if key in entry.opened and entry.path and not entry.upload and entry.opened[key].has_changed():
            entry.opened.clear()
        if key not in entry.opened:
            async with self._opening:
                opened = entry.opened.get(key) or await self._client.model(source, progress=False, **given)
                if len(entry.opened) >= _KEPT_LIMITS:
                    entry.opened.clear()
                entry.opened[key] = opened
        model: AsyncModel = entry.opened[key]
        return model

    async def check_upload(self, entry: Entry, weights: Mapping[str, Entry]) -> None:
        """Put the uploaded weights that a model names beside it, and open it. Raises Refused."""
        assert entry.upload is not None
        path = await self._source(entry)
        from edgora.client.model_tools import external_files, without_zipmap

        entry.weights = tuple(await asyncio.to_thread(external_files, path))
        for name in entry.weights:
            if name not in weights or (file := weights[name].path) is None:
                fix = "upload that first, or export the model with its weights inside (torch: external_data=False)"
                raise Refused(f"{entry.name} keeps its weights in {name[:100]}", field="model", fix=fix)
            await asyncio.to_thread(entry.upload.copy, file)
        if graph := await asyncio.to_thread(without_zipmap, path):  # the SDK would keep a copy in the owner's cache
            await asyncio.to_thread(path.write_bytes, graph)
            await asyncio.to_thread(entry.upload.record_digest, path)
        await self.open(entry, Limits())

    async def card(self, entry: Entry) -> Any:
        return read_card(await self._source(entry))

    async def run(
        self, model: "AsyncModel", limits: Limits, output: Output, inputs: Mapping[str, Any], wanted: Sequence[str] = ()
    ) -> Any:
        if self._channels.are_for(output.in_channel, limits):
            return await self._channels.call(output.in_channel, (model, *wanted), model, inputs, outputs=wanted)
        return await model.run(inputs, wanted)

    async def _way(self, entry: Entry, limits: Limits, output: Output, **of_a_task: Any) -> Mapping[str, Any]:
        """Return the options of `classify`, `detect` and `embed`."""
        if self._channels.are_for(output.in_channel, limits):
            return {"channel": partial(self.run, await self.open(entry, limits), limits, output)}
        return {**limits.keywords(), **of_a_task}

    async def embed(
        self, entry: Entry, limits: Limits, texts: Sequence[str], output: Output, how: TextOptions
    ) -> "Vectors":
        if not 0 < len(texts) <= MAX_TEXTS:
            raise Refused(f"there are {len(texts):,} texts; 1 to {MAX_TEXTS:,} are allowed", field="input")
        source, way = await self._source(entry), await self._way(entry, limits, output, proof=output.folder.new_path())
        reading = how.model_dump(include=set(TextOptions.model_fields))
        try:
            vectors = await self._client.embed(texts, model=source, progress=False, **reading, **way)
        except Refused as error:
            if error.field == "truncate":
                error.fix = _TRUNCATE_FIX
            raise
        if vectors.truncated:
            output.headers[TRUNCATED_HEADER] = listed(vectors.truncated)
        output.proof, output.headers[RUNTIME_HEADER] = way.get("proof"), str(vectors.runtime)
        return vectors

    def work(self, entry: Entry, options: RunOptions, parts: Sequence[Part]) -> JobPlan:
        """The work of POST /v1/run."""
        options.refuse(entry.name, "arg", "env", "output")
        file, extra = only_file(entry.name, parts), options.model_extra or {}
        if entry.ready is not None and not _is_json_object(file):
            entry = entry.ready
        if entry.kind in {"classify", "detect"}:
            own = (_Classify if entry.kind == "classify" else _Detect)(**extra).model_dump(exclude_none=True)

            async def look(_: Jobs, output: Output) -> None:
                ask: Any = self._client.classify if entry.kind == "classify" else self._client.detect
                source, photo = await self._source(entry), await asyncio.to_thread(file.read_bytes)
                found = await ask(photo, model=source, progress=False, **own, **await self._way(entry, options, output))
                await asyncio.to_thread(keep_json, output, [item._asdict() for item in found])
                await asyncio.to_thread(keep_answer, output, found)

            return picture_plan(look, file)
        options.refuse(
            entry.name, *(name for name in extra if entry.kind != "embed" or name not in TextOptions.model_fields)
        )
        how = TextOptions(**extra)

        async def embed(_: Jobs, output: Output) -> None:
            vectors = await self.embed(entry, options, await asyncio.to_thread(_read_texts, file), output, how)
            await asyncio.to_thread(_keep_arrays, output, vectors)

        async def run(_: Jobs, output: Output) -> None:
            model = await self.open(entry, options)
            outputs = await self.run(model, options, output, await asyncio.to_thread(_read_arrays, file, model))
            await asyncio.to_thread(_keep_arrays, output, outputs)
            await asyncio.to_thread(keep_answer, output, outputs)

        return JobPlan(embed if entry.kind == "embed" else run, MEMORY_PER_JSON_BYTE * file.stat().st_size)

    async def _source(self, entry: Entry) -> Path:
        """Return the model's file or folder. The first request for a default model downloads it."""
        if not self._has_libraries:
            require_libraries(for_file=True)
            await asyncio.to_thread(import_module, "edgora.client.model_tools")  # it takes a second
            self._has_libraries = True
        if entry.kind == "model":
            assert entry.path is not None
            return entry.path
        from edgora.client.tools import ready_folder

        if entry.path is not None or entry.name not in self._folders:  # the owner may have saved a folder anew
            async with self._converting[entry.name]:
                self._folders[entry.name] = await asyncio.to_thread(
                    ready_folder, entry.path or entry.kind, progress=False
                )
        return self._folders[entry.name]


def _is_json_object(file: Path) -> bool:
    with file.open("rb") as content:
        return content.read(4096).lstrip(b"\xef\xbb\xbf\xff\xfe\0 \t\r\n").startswith(b"{")  # in UTF-8 or UTF-16


def _read_texts(file: Path) -> list[str]:
    """The body itself shows whether it is JSON, because curl and fetch each send that under another Content-Type."""
    text = decode_text(file.read_bytes(), "the body", "body")
    if not _LIKE_JSON.match(text):
        if text.count("\n") > MOST_VALUES:
            raise TooLarge(f"the body has more than {MOST_VALUES:,} lines", field="body", fix=TEXTS_FIX)
        return text.removesuffix("\n").split("\n") if text else []
    check_count(body := text.encode(), TEXTS_FIX)
    try:
        return msgspec.json.decode(mended_json(body), type=list[str])
    except msgspec.DecodeError as error:
        fix = 'send ["a text", "another"], or a text on each line; /v1/embeddings takes {"input": ...}'
        raise Refused(f"the body looks like JSON, and is no list of texts: {error}", field="body", fix=fix) from None


def _keep_arrays(output: Output, arrays: Any) -> None:
    from edgora.gateway.tensors import to_json

    keep_json(
        output, {name: to_json(one) for name, one in arrays.items()} if isinstance(arrays, dict) else to_json(arrays)
    )


def _read_arrays(file: Path, model: "AsyncModel") -> Mapping[str, Any]:
    from edgora.gateway.tensors import from_json

    expected = f"a JSON object with an array for each of {'; '.join(map(str, model.inputs))}"
    body = mended_json(as_utf8(file.read_bytes(), "the body", "body"))
    if len(body) > LARGE_BYTES and is_object(document := parse_json(body, msgspec.Raw, "the body", "body", expected)):
        given: dict[str, Any] = {
            name: None if bytes(data) == b"null" else data for name, data in members(document).items()
        }
    else:
        given = parse_json(body, dict[str, Any], "the body", "body", expected)
    infos = {info.name: info for info in model.inputs}
    if not given.keys() <= infos.keys():
        return dict.fromkeys(given)  # the SDK refuses the other names
    return {
        name: None if data is None else from_json(name, data, infos[name].dtype, wanted_by=infos[name])
        for name, data in given.items()
    }


def keep_json(output: Output, document: object) -> None:
    output.content, output.media_type = output.folder.write(msgspec.json.encode(document)), "application/json"


def keep_answer(output: Output, answer: Any) -> None:
    """Keep the proof of what the SDK has returned, and where it was computed."""
    output.headers[RUNTIME_HEADER] = answer.runtime
    if output.in_channel.channel is None:
        output.proof = output.folder.write_with(answer.save_proof)
