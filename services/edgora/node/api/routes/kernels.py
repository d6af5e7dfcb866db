"""Routes for the bundled kernels: their modules, and the layouts of their inputs and outputs."""

import msgspec
from fastapi import APIRouter, Response

from edgora import kernels
from edgora.foundation.decoding import prepared
from edgora.node.api.routes.bulk import WASM_CONTENT, WASM_MEDIA_TYPE
from edgora.node.api.routes.lazy import lazy_router
from edgora.web.pages import page_if_asked
from edgora.web.parameters import Cursor, OptionalLimit
from edgora.web.problems import errors
from edgora.wire import rest


def router() -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["kernels"])

    @routes.get("/kernels")
    async def list_kernels(cursor: Cursor = None, limit: OptionalLimit = None) -> rest.KernelPage:
        """The bundled kernels, by name."""
        names, next_cursor = page_if_asked(kernels.names(), kernels.names().index, cursor, limit)
        return rest.KernelPage(items=[_described(name) for name in names], cursor=next_cursor)

    @routes.get("/kernels/{name}", responses=errors(404))
    async def get_kernel(name: str) -> rest.Kernel:
        """How to build a kernel's input and read its output, and the limits to offer."""
        return _described(name)

    @routes.get(
        "/kernels/{name}/module",
        response_class=Response,
        responses={200: {"description": "the module", "content": WASM_CONTENT}, **errors(404)},
    )
    async def get_kernel_module(name: str) -> Response:
        """Download a kernel's module. Upload it to a task's source like any other."""
        return Response(kernels.load(name).wasm, media_type=WASM_MEDIA_TYPE)

    return routes


def _described(name: str) -> rest.Kernel:
    manifest = kernels.load(name).manifest
    fields = msgspec.to_builtins(manifest) | {
        "digest": f"0x{manifest.digest}",
        "module": f"/v1/kernels/{name}/module",
        "arguments": [msgspec.to_builtins(argument) | {"size": argument.size} for argument in manifest.arguments],
    }
    return msgspec.convert(fields, prepared(rest.Kernel))
