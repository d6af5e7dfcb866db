"""The route with which clients measure their link, and follow an upload that their own buffers hide from them."""

from collections.abc import Callable
from typing import Annotated

from fastapi import APIRouter, Query, Response

from edgora.node.api.routes.lazy import lazy_router
from edgora.wire.rest.files import LinkProbe

_Path = Annotated[str, Query(max_length=256, description="the path of a PUT that is under way, without its query")]


def router(received_bytes: Callable[[str], int | None]) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["operations"])

    @routes.get("/link")
    async def get_link(response: Response, upload: _Path = "") -> LinkProbe:
        """A small answer at once, with the progress of an upload."""
        response.headers["Cache-Control"] = "no-store"
        return LinkProbe(received=received_bytes(upload))

    return routes
