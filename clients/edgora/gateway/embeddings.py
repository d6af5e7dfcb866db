"""OpenAI's protocol for embeddings."""

import asyncio
from base64 import b64encode
from pathlib import Path
from typing import Annotated, Any, Literal

from fastapi import APIRouter, Query, Request, Response
from pydantic import BaseModel

from edgora.gateway.answers import answer_when_done
from edgora.gateway.catalogue import Catalogue
from edgora.gateway.jobs import Jobs, Output, Work
from edgora.gateway.models import Models, keep_json
from edgora.gateway.options import Limits
from edgora.gateway.programs import MEMORY_PER_JSON_BYTE
from edgora.gateway.spool import MAX_JSON_BYTES
from edgora.wire.errors import Refused

__all__ = ["router"]

_EXAMPLE = {"schema": {"type": "object"}, "example": {"model": "embed", "input": ["a text", "another"]}}


class _Embedding(BaseModel):
    model: str = "embed"
    input: Any
    encoding_format: Literal["float", "base64"] | None = None
    dimensions: int | None = None


def router(jobs: Jobs, catalogue: Catalogue, models: Models) -> APIRouter:
    routes = APIRouter(prefix="/v1", tags=["OpenAI"])

    def described(name: str) -> dict[str, Any]:
        return {"id": name, "object": "model", "created": 0, "owned_by": "edgora"}

    @routes.get("/models")
    async def list_models() -> dict[str, Any]:
        """The models for embeddings."""
        names = [entry.name for entry in catalogue.entries.values() if entry.kind == "embed"]
        return {"object": "list", "data": list(map(described, names))}

    @routes.get("/models/{name:path}")
    async def get_model(name: str) -> dict[str, Any]:
        return described(catalogue.among("embed", name=name).name)

    @routes.post("/embeddings", openapi_extra={"requestBody": {"content": {"application/json": _EXAMPLE}}})
    async def create_embeddings(request: Request, limits: Annotated[Limits, Query()]) -> Response:
        """A vector for each text of `input`."""
        jobs.check_room()
        with jobs.spool.incoming() as body:
            file = await body.receive(request, MAX_JSON_BYTES)

            async def run(_: Jobs, output: Output) -> None:
                asked = await asyncio.to_thread(_read_request, file)
                vectors = await models.embed(catalogue.among("embed", name=asked.model), limits, asked.input, output)
                await asyncio.to_thread(_keep_response, output, asked, vectors)

            work = Work(run, MEMORY_PER_JSON_BYTE * body.size)
            return await answer_when_done(request, jobs, "embeddings", work, body)

    return routes


def _read_request(file: Path) -> _Embedding:
    asked = _Embedding.model_validate_json(file.read_bytes().removeprefix(b"\xef\xbb\xbf"))
    if isinstance(asked.input, str):
        asked.input = [asked.input]
    if not (isinstance(asked.input, list) and all(isinstance(text, str) for text in asked.input)):
        fix = (
            "send texts: OpenAI's tokens mean nothing to this model. In LangChain, set check_embedding_ctx_length=False"
        )
        raise Refused("the input is neither a text nor a list of texts", field="input", fix=fix)
    if asked.dimensions is not None:
        raise Refused("this model's vectors cannot be shortened", field="dimensions", fix="leave `dimensions` out")
    return asked


def _keep_response(output: Output, asked: _Embedding, vectors: Any) -> None:
    is_packed = asked.encoding_format == "base64"
    rows = (b64encode(row.astype("<f4").tobytes()).decode() if is_packed else row.tolist() for row in vectors)
    data = [{"object": "embedding", "index": index, "embedding": row} for index, row in enumerate(rows)]
    usage = {"prompt_tokens": vectors.tokens, "total_tokens": vectors.tokens}
    keep_json(output, {"object": "list", "data": data, "model": asked.model, "usage": usage})
