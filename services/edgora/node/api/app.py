"""The ASGI application of a node: routers, middleware, error handlers and the OpenAPI document."""

import re
from collections.abc import Sequence
from dataclasses import is_dataclass
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Any

from fastapi import APIRouter, FastAPI
from fastapi.openapi.utils import get_openapi
from pydantic import TypeAdapter

from edgora.node.api.field_docs import describe_fields
from edgora.node.api.middleware.compression import CompressionMiddleware
from edgora.node.api.middleware.cors import CorsMiddleware
from edgora.node.api.middleware.ingress import IngressMiddleware
from edgora.node.api.middleware.traffic import BodyRule, TrafficLimits
from edgora.node.api.middleware.uploaders import UploadAuthenticator
from edgora.node.api.routes import link
from edgora.node.host.settings import LimitSettings
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.web.api_pages import api_pages
from edgora.web.http_methods import HttpMethodsMiddleware
from edgora.web.own_hosts import OwnHosts, OwnHostsMiddleware
from edgora.web.problems import errors, install
from edgora.wire import rest
from edgora.wire.tasks.files import MAX_CHUNK_BYTES, MAX_MANIFEST_BYTES, MAX_RUN_CHUNKS
from edgora.wire.tasks.runtimes import RUNTIMES, WASI

_ABOUT = (
    "An edge server of an Edgora consortium. It runs sealed tasks for pay, and keeps the ledger with the other servers. "
    "Tasks must be signed and sealed: use the SDK or `edgora submit`, or `edgora gateway` for plain REST. "
    "To write a client of your own, read /docs/walkthrough.md."
)
_LINKS = {
    "docs": "every request, to try out",
    "docs/walkthrough.md": "one task, request by request, for whoever writes a client",
    "openapi.json": "the same for programs",
    "v1/info": "the consortium, its rules and its limits",
    "v1/status": "how this node is doing",
    "v1/servers": "who sells compute, and at what price",
    "v1/tasks": "the newest tasks",
}
_WALKTHROUGH = files("edgora.node.api") / "walkthrough.md"
"""A copy of docs/protocol/walkthrough.md, because an installation has no manual."""
_HEX = "0x[0-9a-f]*"
# Large bodies beyond `max_in_memory` wait on disk. An input has up to 16 MiB in base64url, plus its keys and offer.
_BODY_RULES = (
    BodyRule(re.compile(f"/v1/inputs/{_HEX}"), 23 * 1024 * 1024, max_in_memory=1, may_be_json=True),
    BodyRule(re.compile(f"/v1/modules/{_HEX}"), RUNTIMES[WASI].module_bytes, max_in_memory=1),
    BodyRule(re.compile(f"/v1/files/{_HEX}"), MAX_MANIFEST_BYTES),
    BodyRule(re.compile(f"/v1/files/{_HEX}/chunks/[0-9]+"), MAX_RUN_CHUNKS * MAX_CHUNK_BYTES),
    BodyRule(re.compile("/v1/tx"), 64 * 1024),
    BodyRule(re.compile("/v1/txs"), 8 * 1024 * 1024, may_be_json=True),
)
_MAX_BODY_OCTETS = 64 * 1024
"""The maximum body size on all other paths."""
_COMMON_ERRORS = (400, 429)
"""The statuses that any route can return: an invalid request, and too many requests."""
_BODY_ERRORS = (408,)
"""The status that any route with a body can return: the body arrived too slowly."""


@cache
def prepare_schemas() -> None:
    """Cache the pydantic schema of each REST resource on its class. Otherwise every route would rebuild it."""
    for resource in (getattr(rest, name) for name in dir(rest)):
        if isinstance(resource, type) and is_dataclass(resource):
            setattr(resource, "__pydantic_core_schema__", TypeAdapter(resource).core_schema)  # noqa: B010 - for mypy


def build_app(
    version: str,
    routers: Sequence[APIRouter],
    request_limit: TokenBuckets,
    origins: Sequence[str],
    *,
    uploaders: UploadAuthenticator,
    limits: LimitSettings,
    upload_folder: Path,
    client_header: str = "",
    hosts: OwnHosts | None = None,
) -> FastAPI:
    """Build a node's API.

    `request_limit` applies to each client address. `origins` are the web origins that CORS allows. `upload_folder`
    holds large uploads until they are complete. `client_header` is the header in which a trusted proxy passes the
    client's address. `uploaders` identifies who sends an upload before its body is read. With `hosts`, the node
    refuses other names and pages.
    """
    app = FastAPI(
        title="Edgora node",
        version=version,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
        description="Edge servers trade compute without trusting each other. Errors are problem documents (RFC 9457).",
        separate_input_output_schemas=False,
    )
    traffic = TrafficLimits(_BODY_RULES, _MAX_BODY_OCTETS, limits.traffic_octets, upload_folder)
    # Routes are tried in their order, and every client probes its links.
    routers = [link.router(traffic.received_bytes), *routers, api_pages(app.title, _ABOUT, _LINKS, _WALKTHROUGH)]
    for router in routers:
        app.router.routes += router.routes  # `include_router` would build each of them, and twice
    install(app)
    # Middleware is added from the inside out: a request passes the last one first.
    app.add_middleware(CompressionMiddleware)
    app.add_middleware(HttpMethodsMiddleware, routes=app.routes)
    app.add_middleware(
        IngressMiddleware,
        traffic=traffic,
        request_limit=request_limit,
        uploaders=uploaders,
        client_header=client_header,
    )
    if origins:
        app.add_middleware(CorsMiddleware, origins=origins)
    if hosts is not None:
        app.add_middleware(OwnHostsMiddleware, hosts=hosts)
    setattr(app, "openapi", lambda: _openapi(app, routers))  # noqa: B010 - FastAPI's own way to extend the document
    return app


def _openapi(app: FastAPI, routers: Sequence[APIRouter]) -> dict[str, Any]:
    """Return FastAPI's OpenAPI document without FastAPI's validation error schemas, which this API never sends."""
    if app.openapi_schema is None:
        whole = APIRouter(responses=errors(*_COMMON_ERRORS))
        for router in routers:
            whole.include_router(router)
        document = get_openapi(title=app.title, version=app.version, description=app.description, routes=whole.routes)
        for operations in document["paths"].values():
            for method, operation in operations.items():
                _correct_statuses(method, operation)
        for unused in ("HTTPValidationError", "ValidationError"):
            document["components"]["schemas"].pop(unused, None)
        describe_fields(document["components"]["schemas"])
        app.openapi_schema = document
    return app.openapi_schema


def _correct_statuses(method: str, operation: dict[str, Any]) -> None:
    """Edit `operation` so that it lists exactly the statuses that can occur."""
    responses = operation["responses"]
    content = responses.get("422", {}).get("content", {})
    if "application/json" in content:  # FastAPI's validation error; this API sends 400 instead
        del responses["422"]
    if method in {"post", "put"}:
        for status, response in errors(*_BODY_ERRORS).items():
            responses[str(status)] = response
