"""Routes that FastAPI builds at their first request. Most are never asked for, and all would slow a node's start."""

from collections.abc import Callable, Collection, Coroutine
from typing import Any

from fastapi import APIRouter, Request, Response
from fastapi.routing import APIRoute
from starlette.routing import compile_path

from edgora.web.known_query import refuse_unknown_query


class LazyRoute(APIRoute):
    """A route that has only what the search for a route reads, until anything else of it is read."""

    def __init__(self, path: str, endpoint: Callable[..., Any], *, methods: Collection[str], **options: Any) -> None:
        self.path, self.endpoint, self.methods = path, endpoint, set(methods)
        self.path_regex, self.path_format, self.param_convertors = compile_path(path)
        self._options = options

    def build(self) -> None:
        if (options := vars(self).pop("_options", None)) is not None:
            super().__init__(self.path, self.endpoint, methods=self.methods, **options)

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """Every route of a node refuses unknown parameters. As a dependency, that check would slow each request."""
        handle = self.handler()

        async def handle_known(request: Request) -> Response:
            await refuse_unknown_query(request)
            return await handle(request)

        return handle_known

    def handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        return super().get_route_handler()

    def __getattr__(self, name: str) -> Any:
        self.build()
        return object.__getattribute__(self, name)


def lazy_router(**options: Any) -> APIRouter:
    return APIRouter(**{"route_class": LazyRoute, **options})
