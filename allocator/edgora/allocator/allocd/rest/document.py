"""The allocator's OpenAPI document. FastAPI knows the routes, and `Schemas` describes their msgspec bodies."""

from collections.abc import Mapping
from typing import Any

import msgspec
from fastapi import FastAPI
from fastapi.openapi.utils import get_openapi

from edgora.web.problems import PROBLEM_JSON, errors
from edgora.wire.encoding.exact_json import MAX_EXACT
from edgora.wire.rest import Problem

Json = dict[str, Any]


class Schemas:
    """A set of named JSON schemas, in the forms that generators of clients read."""

    def __init__(self, prefix: str = "") -> None:
        """`prefix` goes before each name, because papers call their types alike."""
        self._prefix = prefix
        self.components: dict[str, Json] = {}

    def of(self, kind: Any) -> Json:
        """Return the schema of a type, and keep the named schemas to which it refers."""
        template = f"#/components/schemas/{self._prefix}{{name}}"
        (schema,), named = msgspec.json.schema_components(
            [kind], ref_template=template, schema_hook=lambda _: {"description": "Any JSON."}
        )
        for name, component in named.items():
            self.components[self._prefix + name] = {**_plain(component), "title": self._prefix + name}
        return _plain(schema)


SCHEMAS = Schemas()
"""The schemas of the routes that are the same for all papers."""


def _plain(given: Json) -> Json:
    """Return a schema without tuples and structured defaults, and with large integers as `exact_json` writes them."""
    schema = dict(given)
    if parts := schema.pop("prefixItems", None):
        kinds = [part for i, part in enumerate(parts) if part not in parts[:i]]
        schema["items"] = kinds[0] if len(kinds) == 1 else {"anyOf": kinds}
    if not isinstance(schema.get("default"), str | int | float):
        schema.pop("default", None)
    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            schema[key] = _plain(schema[key])
    if "properties" in schema:
        schema["properties"] = {name: _plain(part) for name, part in schema["properties"].items()}
    if "anyOf" in schema:
        schema["anyOf"] = [each for part in map(_plain, schema["anyOf"]) for each in part.get("anyOf", [part])]
    if schema.get("type") == "integer" and schema.get("maximum", 0) > MAX_EXACT:
        number = {key: schema.pop(key) for key in ("type", "minimum") if key in schema}
        del schema["maximum"]  # JavaScript would round it
        text = {
            "type": "string",
            "pattern": "^(9[0-9]{15}|[1-9][0-9]{16,18})$",
            "description": "An integer from 2^53 on.",
        }
        schema["anyOf"] = [number, text]
    return schema


def content(schema: Json, media: str = "application/json") -> Json:
    return {"content": {media: {"schema": schema}}}


def request_body(schema: Json, examples: Mapping[str, object]) -> Json:
    """Return the part of an operation that describes its body. /docs offers the `examples` by name."""
    described = {"schema": schema, "examples": {name: {"value": value} for name, value in examples.items()}}
    return {"requestBody": {"required": True, "content": {"application/json": described}}}


def responses(status: int, kind: Any, *refusals: int) -> dict[int | str, Json]:
    """Return the responses of a route: `kind` on success, and a problem document for each status in `refusals`."""
    return {status: {"description": "ok", **content(SCHEMAS.of(kind))}, **errors(*refusals)}


def build_document(app: FastAPI) -> Json:
    """Return a new document of the application's routes."""
    document = get_openapi(title=app.title, version=app.version, description=app.description, routes=app.routes)
    SCHEMAS.of(Problem)
    document["components"] = {"schemas": dict(SCHEMAS.components)}
    for operations in document["paths"].values():
        for operation in operations.values():
            if PROBLEM_JSON not in operation["responses"].get("422", {}).get("content", ()):
                operation["responses"].pop("422", None)  # FastAPI's validation error; we send 400
            operation["responses"] |= {str(status): answer for status, answer in errors(401, 403).items()}
            for parameter in operation.get("parameters", ()):
                parameter["schema"].pop("title", None)  # generators would make one type of all with that title
    if hasattr(app.state, "access") and app.state.access.token:  # so that /docs has a field for it
        document["components"]["securitySchemes"] = {"token": {"type": "http", "scheme": "bearer"}}
        document["security"] = [{"token": []}]
    return document
