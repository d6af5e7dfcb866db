"""The Open Inference Protocol over HTTP, with the binary tensors that Triton's clients send by default."""

import asyncio
import importlib.metadata
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any

import msgspec
from fastapi import APIRouter, Header, Query, Request, Response
from msgspec import Raw, json
from pydantic import Field
from starlette.datastructures import QueryParams

from edgora.gateway.answers import ACCEPTED, answer
from edgora.gateway.catalogue import READY_MODELS, Catalogue, Entry
from edgora.gateway.document import BINARY
from edgora.gateway.fields import HARMLESS, NullAsAbsent, mended_json, sort_fields
from edgora.gateway.jobs import JobPlan, JobRequest, Jobs, Output
from edgora.gateway.jobs.preferences import PreferencesFromHeaders
from edgora.gateway.models import Models, keep_answer, keep_json
from edgora.gateway.options import Limits
from edgora.gateway.programs import MEMORY_PER_JSON_BYTE
from edgora.gateway.spool import MAX_JSON_BYTES, MAX_READ_WHOLE, Folder, Part
from edgora.reading.text import parse_json
from edgora.wire.encoding.large_json import (
    LARGE_BYTES,
    PIECE_BYTES,
    check_count,
    few_items,
    is_array,
    is_object,
    members,
)
from edgora.wire.errors import NotFound, Refused, Unavailable

_DTYPES = {
    **{f"{sign}INT{bits}": f"{sign.lower()}int{bits}" for sign in ("", "U") for bits in (8, 16, 32, 64)},
    **{f"FP{bits}": f"float{bits}" for bits in (16, 32, 64)},
    "BOOL": "bool",
    "BYTES": "str",
}
"""The protocol's names of types, and the SDK's."""
_DATATYPES = {dtype: name for name, dtype in _DTYPES.items()} | {"object": "BYTES"}
_MOST_AXES = 32
_VERSION = "1"
JSON_LENGTH = "Inference-Header-Content-Length"
_MEMORY_PER_BINARY_BYTE = 6
"""Tensors exist as they came, as arrays, packed, and sealed."""
_Count = Annotated[int, Field(ge=0, lt=2**48)]
_JSON_BODY: dict[str, Any] = {"requestBody": {"content": {"application/json": {"schema": {"type": "object"}}}}}


class _Parameters(NullAsAbsent, extra="allow"):
    binary_data_size: _Count | None = None
    binary_data: bool | None = None
    binary_data_output: bool = False
    classification: None = None
    shared_memory_region: None = None
    """These two extensions are refused, because ignoring them would give another answer than was asked for."""


class _Output(NullAsAbsent, extra="allow"):
    name: str
    parameters: _Parameters = _Parameters()


class _Input(_Output):
    shape: Annotated[list[_Count], Field(max_length=_MOST_AXES)]
    datatype: str
    data: Any = None


class _Inference(NullAsAbsent, extra="allow"):
    id: str | None = None
    parameters: _Parameters = _Parameters()
    inputs: Annotated[list[_Input], Field(fail_fast=True)]  # each error takes a kilobyte
    outputs: Annotated[list[_Output], Field(fail_fast=True)] = []

    def others(self) -> Iterator[tuple[str, Any]]:
        """Yield the fields that the protocol does not have."""
        parts: list[_Inference | _Output] = [self, *self.inputs, *self.outputs]
        for part in parts:
            yield from (part.model_extra or {}).items()
            yield from ((f"parameters.{name}", value) for name, value in (part.parameters.model_extra or {}).items())


def router(jobs: Jobs, catalogue: Catalogue, models: Models) -> APIRouter:
    routes = APIRouter(prefix="/v2", tags=["Open Inference Protocol"])

    def entry_of(request: Request, name: str) -> Entry:
        if (version := request.path_params.get("version", _VERSION)) != _VERSION:
            raise NotFound(f"there is no version {version[:20]!r}", fix=f"every model has only version {_VERSION}")
        return catalogue.among("model", *READY_MODELS, name=name)

    @routes.get("")
    async def server_metadata() -> dict[str, Any]:
        version = importlib.metadata.version("edgora")
        return {"name": "edgora", "version": version, "extensions": ["binary_tensor_data", "model_configuration"]}

    @routes.get("/health/live")
    async def server_live() -> dict[str, bool]:
        return {"live": True}

    @routes.get("/health/ready")
    async def server_ready() -> dict[str, bool]:
        """Whether a server of the platform is live, and the models that the owner offers can be opened."""
        if not any(server.live for server in await jobs.client.servers()):
            raise Unavailable("no server is live", fix="see `edgora doctor`")
        for entry in list(catalogue.entries.values()):
            if entry.kind == "model" and entry.upload is None:
                await models.open(entry, Limits())
        return {"ready": True, "live": True}  # the protocol's text has the second

    @routes.post("/repository/index")
    async def repository_index() -> list[dict[str, str]]:
        """The models. Each is loaded at its first request."""
        entries = (entry for entry in catalogue.entries.values() if entry.kind in {"model", *READY_MODELS})
        return [
            {"name": entry.name, "version": _VERSION, "state": "UNAVAILABLE" if entry.is_outdated else "READY"}
            for entry in entries
        ]

    @routes.post("/repository/models/{name}/{action}", include_in_schema=False)
    async def load_or_unload(name: str, action: str) -> None:
        raise Refused(
            f"{name[:100]} needs no {action[:20]}: a model is loaded by its first request",
            fix="add or remove one by PUT or DELETE /v1/programs/NAME",
        )

    @routes.get("/models/{name}/stats", include_in_schema=False)
    async def statistics(name: str) -> None:
        raise NotFound(f"there are no statistics of {name[:100]}", fix="GET /v1/jobs has each request's time and cost")

    @routes.get("/models/{name}/config")
    @routes.get("/models/{name}/versions/{version}/config", include_in_schema=False)
    async def model_config(name: str, request: Request) -> dict[str, Any]:
        """As Triton has it. `max_batch_size` is 0, which means that `dims` are the whole shape."""
        model = await models.open(entry_of(request, name), Limits())
        inputs = [_configured(info) | {"optional": info.is_optional, "format": "FORMAT_NONE"} for info in model.inputs]
        tensors = {"input": inputs, "output": list(map(_configured, model.outputs))}
        return {"name": name, "platform": "onnxruntime_onnx", "backend": "onnxruntime", "max_batch_size": 0, **tensors}

    @routes.get("/models/{name}")
    @routes.get("/models/{name}/versions/{version}", include_in_schema=False)
    async def model_metadata(name: str, request: Request) -> dict[str, Any]:
        model = await models.open(entry_of(request, name), Limits())
        tensors = {"inputs": list(map(_metadata, model.inputs)), "outputs": list(map(_metadata, model.outputs))}
        return {"name": name, "versions": [_VERSION], "platform": "onnx_onnxv1", **tensors}

    @routes.get("/models/{name}/ready")
    @routes.get("/models/{name}/versions/{version}/ready", include_in_schema=False)
    async def model_ready(name: str, request: Request) -> dict[str, Any]:
        await models.open(entry_of(request, name), Limits())
        return {"name": name, "ready": True}

    async def plan(request: JobRequest) -> JobPlan:
        name, upload, file = request.name, request.upload, request.parts[0].path
        entry = catalogue.uploaded(upload) if upload else catalogue.among("model", *READY_MODELS, name=name)
        limits, head = Limits.model_validate(request.options), int(dict(request.fields)[JSON_LENGTH])

        async def run(_: Jobs, output: Output) -> None:
            asked = await asyncio.to_thread(_read_request, file, head)
            given = sort_fields(limits, QueryParams(request.query), asked.others(), output)
            model = await models.open(entry, given)
            arrays = await asyncio.to_thread(_read_arrays, file, head, asked, model.inputs)
            outputs = await models.run(model, given, output, arrays, [wanted.name for wanted in asked.outputs])
            await asyncio.to_thread(_keep_response, output, name, asked, outputs)
            await asyncio.to_thread(keep_answer, output, outputs)

        return JobPlan(run, MEMORY_PER_JSON_BYTE * head + _MEMORY_PER_BINARY_BYTE * request.body.size)

    jobs.planners["infer"] = plan

    @routes.post("/models/{name}/infer", openapi_extra=_JSON_BODY, responses={200: {"content": BINARY}, **ACCEPTED})
    @routes.post("/models/{name}/versions/{version}/infer", include_in_schema=False)
    async def infer(
        name: str,
        request: Request,
        limits: Annotated[Limits, Query()],
        preferred: PreferencesFromHeaders,
        json_bytes: Annotated[int | None, Header(alias=JSON_LENGTH, ge=0, le=MAX_JSON_BYTES)] = None,
    ) -> Response:
        """Run a model on `inputs`, each with `name`, `shape`, `datatype` and `data`."""
        is_deleted = name not in catalogue.entries and jobs.table.has_key(preferred.key)  # its job is still there
        upload = None if is_deleted else entry_of(request, name).as_upload()

        async def receive(body: Folder) -> JobRequest:
            part = Part("", "", await body.receive(request, MAX_JSON_BYTES if json_bytes is None else MAX_READ_WHOLE))
            fields = [(JSON_LENGTH, str(body.size if json_bytes is None else json_bytes))]
            return JobRequest.of("infer", name, request, limits, body, [part], fields=fields, upload=upload)

        return await answer(request, jobs, receive, preferred)

    return routes


def _metadata(info: Any) -> Mapping[str, Any]:
    axes: Sequence[object] = [-1] if info.shape is None else info.shape
    shape = [axis if isinstance(axis, int) else -1 for axis in axes]
    unknown = {"parameters": {"rank": "unknown"}} if info.shape is None else {}  # the protocol has no shape for it
    return {"name": info.name, "datatype": _DATATYPES.get(info.dtype, info.dtype), "shape": shape, **unknown}


def _configured(info: Any) -> dict[str, Any]:
    tensor = _metadata(info)
    return {
        "name": info.name,
        "data_type": f"TYPE_{tensor['datatype']}".replace("BYTES", "STRING"),
        "dims": tensor["shape"],
    }


def _read_request(path: Path, json_bytes: int) -> _Inference:
    with path.open("rb") as file:
        body = mended_json(file.read(json_bytes))
    if len(body) <= LARGE_BYTES:
        return _Inference.model_validate_json(body)
    document = parse_json(body, Raw, "the body", "body")
    check_count(outline := bytes(_outline(document)), "send the numbers of each input as its `data`")
    asked = _Inference.model_validate_json(outline)
    for given, unparsed in zip(asked.inputs, few_items(members(document)["inputs"]) or (), strict=False):
        if given.data is not None:
            given.data = members(unparsed)["data"]
    return asked


def _outline(value: Raw, name: str = "") -> Raw:
    """Return a value without the long arrays that are read later, or never. `sort_fields` searches unknown objects."""
    if is_array(value) and name in {"inputs", "outputs"}:
        return Raw(json.encode(list(map(_outline, parts)))) if (parts := few_items(value)) else value
    if name in HARMLESS or is_array(value):
        return Raw(b'["a long array"]') if bytes(value).count(b",") >= _MOST_AXES else value
    if is_object(value) and (not name or len(value) > PIECE_BYTES):
        return Raw(json.encode({key: _outline(member, key) for key, member in members(value).items()}))
    return value


def _read_arrays(path: Path, json_bytes: int, asked: _Inference, inputs: Sequence[Any]) -> Mapping[str, Any]:
    from edgora.gateway.tensors import from_bytes, from_json

    arrays, infos = {}, {info.name: info for info in inputs}
    with path.open("rb") as file:
        left = path.stat().st_size - file.seek(min(json_bytes, path.stat().st_size))
        for given in asked.inputs:
            name, size = given.name, given.parameters.binary_data_size
            if given.datatype not in _DTYPES:
                fix = f"there are {', '.join(_DTYPES)}"
                raise Refused(f"{name!r} has the datatype {given.datatype[:20]!r}", field="inputs", fix=fix)
            if name in arrays:
                raise Refused(f"{name!r} is given twice", field="inputs")
            if size is not None and given.data:
                raise Refused(f"{name!r} has both data and binary_data_size", field="inputs", fix="leave one out")
            if given.datatype == "BYTES" and (
                name not in infos or infos[name].dtype != "str"
            ):  # texts are costly to read
                fix = f"the model takes {'; '.join(map(str, inputs))}"
                raise Refused(f"the model has no input {name[:100]!r} of BYTES", field="inputs", fix=fix)
            if size is None:
                arrays[name] = from_json(name, given.data, _DTYPES[given.datatype], given.shape, infos.get(name))
            elif size > left:
                raise Refused(f"{name!r} has {size:,} bytes, and {left:,} are left of the body", field="inputs")
            else:
                arrays[name] = from_bytes(name, file.read(size), _DTYPES[given.datatype], given.shape)
                left -= size
    if left:
        raise Refused(f"the last {left:,} bytes of the body belong to no input", field="inputs")
    return arrays


def _keep_response(output: Output, model: str, asked: _Inference, arrays: Mapping[str, Any]) -> None:
    from edgora.gateway.tensors import to_bytes, to_json

    chosen = {wanted.name: wanted.parameters.binary_data for wanted in asked.outputs}
    tensors, raw = [], []
    for name, array in arrays.items():
        tensor = {"name": name, "datatype": _DATATYPES[array.dtype.name], "shape": array.shape}
        if asked.parameters.binary_data_output if chosen.get(name) is None else chosen[name]:
            raw.append(to_bytes(array))
            tensors.append({**tensor, "parameters": {"binary_data_size": len(raw[-1])}})
        else:
            tensors.append({**tensor, "data": to_json(array.reshape(-1))})
    document = {"model_name": model, "model_version": _VERSION, "outputs": tensors}
    document |= asked.model_dump(include={"id"}, exclude_none=True)
    if raw:
        head = msgspec.json.encode(document)
        output.content, output.headers[JSON_LENGTH] = output.folder.write(b"".join((head, *raw))), str(len(head))
    else:
        keep_json(output, document)
