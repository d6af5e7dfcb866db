"""What the gateway's OpenAPI document has beyond what FastAPI derives: each protocol's errors, and a path for each kernel."""

from typing import Any

from edgora import kernels
from edgora.gateway.options import KernelOption, kernel_options
from edgora.gateway.problems import OPENAI_PATHS

_FILE = {"schema": {"type": "string", "format": "binary"}}
BINARY = {"application/octet-stream": _FILE}
EVENTS: dict[str, Any] = {"text/event-stream": {"schema": {}}}
RESULT: dict[int | str, dict[str, Any]] = {
    200: {"description": "The file.", "content": {**BINARY, "application/json": {"schema": {}}, "*/*": _FILE}}
}
DOWNLOAD = RESULT | {206: RESULT[200] | {"description": "The part of the file that the header `Range` asks for."}}
_NOT_FOR_KERNELS = ("name", "arg", "env", "output")
_TEXT = {"type": "string"}


def _object(**properties: object) -> dict[str, Any]:
    return {"type": "object", "properties": properties, "required": list(properties)}


_ERRORS = {
    "InferenceError": _object(error=_TEXT),
    "OpenAIError": _object(error=_object(message=_TEXT, type=_TEXT, param={"type": ["string", "null"]}, code=_TEXT)),
}


def completed(document: dict[str, Any]) -> dict[str, Any]:
    """Add them to FastAPI's document. Doing so again changes nothing."""
    paths = document["paths"]
    document["components"]["schemas"] |= _ERRORS
    for path, operations in paths.items():
        name = "InferenceError" if path.startswith("/v2") else "OpenAIError" if path.startswith(OPENAI_PATHS) else ""
        media_type = "application/json" if name else "application/problem+json"
        content = {media_type: {"schema": {"$ref": f"#/components/schemas/{name or 'Problem'}"}}}
        for operation in operations.values():
            for status in ("4XX", "5XX"):
                operation["responses"][status] = {"description": "What is wrong, and what to do.", "content": content}
    for kernel in kernels.names():
        paths[f"/v1/run/{kernel}"] = {"post": _kernel_operation(kernel, paths["/v1/run/{name}"]["post"])}
    return document


def _kernel_operation(kernel: str, run: dict[str, Any]) -> dict[str, Any]:
    manifest = kernels.load(kernel).manifest
    common = [parameter for parameter in run["parameters"] if parameter["name"] not in _NOT_FOR_KERNELS]
    return run | {
        "tags": ["kernels"],
        "operationId": f"run_{kernel}",
        "summary": manifest.title,
        "description": manifest.summary,
        "parameters": [*map(_parameter, kernel_options(kernel)), *common],
    }


def _parameter(option: KernelOption) -> dict[str, Any]:
    # Generated clients would always send a schema's default, and hashpuzzle's `max_tries` follows its `bits`.
    schema = {"type": "integer", **option.model_dump(include={"minimum", "maximum"}, exclude_none=True)}
    description = f"{option.description}; {option.default} if no option is given"
    return {"name": option.name, "in": "query", "description": description, "schema": schema}
