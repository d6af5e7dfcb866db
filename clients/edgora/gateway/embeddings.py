"""OpenAI's protocol for embeddings."""

import asyncio
import re
from base64 import b64encode
from pathlib import Path
from typing import Annotated, Any, Literal

from fastapi import APIRouter, Query, Request, Response
from pydantic import AliasChoices, Field
from starlette.datastructures import QueryParams

from edgora.gateway.answers import ACCEPTED, answer
from edgora.gateway.catalogue import Catalogue
from edgora.gateway.fields import mended_json, sort_fields
from edgora.gateway.generation import generating_names
from edgora.gateway.jobs import JobPlan, JobRequest, Jobs, Output
from edgora.gateway.jobs.preferences import PreferencesFromHeaders
from edgora.gateway.models import TEXTS_FIX, Models, TextOptions, keep_json
from edgora.gateway.options import Limits
from edgora.gateway.programs import MEMORY_PER_JSON_BYTE
from edgora.gateway.spool import MAX_JSON_BYTES, Folder, Part
from edgora.wire.encoding.large_json import check_count
from edgora.wire.errors import NotFound, Refused

_EXAMPLE = {"schema": {"type": "object"}, "example": {"model": "embed", "input": ["a text", "another"]}}
_ONLY: dict[str, object] = {
    **dict.fromkeys(("instruction", "truncate_prompt_tokens", "truncation_direction", "truncation_side", "pooling")),
    **dict.fromkeys(("output_dtype", "embedding_type"), "float"),
    "embed_dtype": "float32",
    "add_special_tokens": True,
    "late_chunking": False,
}
"""Fields of other servers that ask for other vectors, and the value with which they do not."""
_HAS_TOKENS = re.compile(rb'"input"\s*:\s*\[[\s\[]*\d')
_TOKENS_FIX = (
    "send texts: OpenAI's tokens mean nothing to this model. In LangChain, set check_embedding_ctx_length=False"
)


class _Embedding(TextOptions, extra="allow"):
    model: str = "embed"
    input: Any
    encoding_format: Literal["float", "base64"] | None = None
    dimensions: int | None = Field(None, validation_alias=AliasChoices("dimensions", "output_dimension"))
    normalize: bool | None = Field(None, validation_alias=AliasChoices("normalize", "normalized"))


def router(jobs: Jobs, catalogue: Catalogue, models: Models) -> APIRouter:
    routes = APIRouter(prefix="/v1", tags=["OpenAI"])

    def described(name: str) -> dict[str, Any]:
        return {"id": name, "object": "model", "created": 0, "owned_by": "edgora"}

    @routes.get("/models")
    async def list_models() -> dict[str, Any]:
        """The models for embeddings, chat and speech."""
        names = [*catalogue.of_kinds("embed"), *await generating_names(jobs)]
        return {"object": "list", "data": list(map(described, names))}

    @routes.get("/models/{name:path}")
    async def get_model(name: str) -> dict[str, Any]:
        try:
            return described(catalogue.among("embed", name=name).name)
        except NotFound:
            if name in catalogue.entries or name not in await generating_names(jobs):
                raise
        return described(name)

    async def plan(request: JobRequest) -> JobPlan:
        file, limits = request.parts[0].path, Limits.model_validate(request.options)

        async def run(_: Jobs, output: Output) -> None:
            asked = await asyncio.to_thread(_read_request, file)
            entry, others = catalogue.among("embed", name=asked.model), dict(asked.model_extra or {})
            prompts = (await models.card(entry)).prompts
            for key in ("input_type", "task"):  # what other servers call a prompt's name
                if others.get(key) and any(prompts.values()) and asked.prompt is asked.prompt_name is None:
                    asked.prompt_name = str(others.pop(key))
            if asked.normalize is False:  # a model that normalises does so within its graph
                others["normalize"] = False
            given = sort_fields(limits, QueryParams(request.query), others.items(), output)
            if asked.dimensions is not None:
                _check_dimensions(asked.dimensions, await models.open(entry, Limits()))
            vectors = await models.embed(entry, given, asked.input, output, asked)
            await asyncio.to_thread(_keep_response, output, asked, vectors)

        return JobPlan(run, MEMORY_PER_JSON_BYTE * request.body.size)

    jobs.planners["embeddings"] = plan

    @routes.post(
        "/embeddings", openapi_extra={"requestBody": {"content": {"application/json": _EXAMPLE}}}, responses=ACCEPTED
    )
    async def create_embeddings(
        request: Request, limits: Annotated[Limits, Query()], preferred: PreferencesFromHeaders
    ) -> Response:
        """A vector for each text of `input`."""

        async def receive(body: Folder) -> JobRequest:
            part = Part("", "", await body.receive(request, MAX_JSON_BYTES))
            return JobRequest.of("embeddings", "embeddings", request, limits, body, [part])

        return await answer(request, jobs, receive, preferred)

    return routes


def _read_request(file: Path) -> _Embedding:
    body = file.read_bytes()
    check_count(body, _TOKENS_FIX if _HAS_TOKENS.search(body) else TEXTS_FIX)
    asked = _Embedding.model_validate_json(mended_json(body))
    if isinstance(asked.input, str):
        asked.input = [asked.input]
    if not (isinstance(asked.input, list) and all(isinstance(text, str) for text in asked.input)):
        raise Refused("the input is neither a text nor a list of texts", field="input", fix=_TOKENS_FIX)
    for key, value in (asked.model_extra or {}).items():
        if value is not None and _ONLY.get(key, value) != value:
            fix = "leave it out; there are prompt, prompt_name, truncate and normalize"
            raise Refused(f"{key} = {value!r:.80} asks for vectors that this gateway does not make", field=key, fix=fix)
    return asked


def _check_dimensions(asked: int, model: Any) -> None:
    size = next((info.shape[-1] for info in model.outputs if info.name == "vectors" and info.shape), None)
    if asked != size:
        detail = f"this model's vectors have {size or 'their own number of'} dimensions, and cannot have {asked}"
        raise Refused(detail, field="dimensions", fix="leave `dimensions` out")


def _keep_response(output: Output, asked: _Embedding, vectors: Any) -> None:
    from edgora.gateway.tensors import to_json

    scaled = (row / max(float(row @ row) ** 0.5, 1e-12) for row in vectors) if asked.normalize else vectors
    is_packed = asked.encoding_format == "base64"
    rows = (b64encode(row.astype("<f4").tobytes()).decode() if is_packed else to_json(row) for row in scaled)
    data = [{"object": "embedding", "index": index, "embedding": row} for index, row in enumerate(rows)]
    for index in vectors.truncated:
        data[index]["truncated"] = True
    usage = {"prompt_tokens": vectors.tokens, "total_tokens": vectors.tokens}
    keep_json(output, {"object": "list", "data": data, "model": asked.model, "usage": usage})
