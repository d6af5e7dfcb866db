"""A request that pays, in the form from which its job can run again."""

from hashlib import sha256
from typing import Any, Self

import msgspec
from pydantic import BaseModel
from starlette.datastructures import QueryParams
from starlette.requests import Request

from edgora.gateway.catalogue import Upload
from edgora.gateway.spool import Folder, Part


class JobRequest(msgspec.Struct, frozen=True, kw_only=True):
    route: str
    """The key of its planner in `Jobs.planners`."""
    name: str
    query: str
    options: dict[str, Any]
    """The query as the route has parsed it."""
    body: Folder
    parts: list[Part]
    fields: list[tuple[str, str]] = []
    """The texts of a form, and headers that change the body's meaning."""
    upload: Upload | None = None
    """What `name` meant when the request came. It may be replaced since."""

    @classmethod
    def of(
        cls, route: str, name: str, request: Request, options: BaseModel, body: Folder, parts: list[Part], **more: Any
    ) -> Self:
        query, parsed = str(request.query_params), options.model_dump()
        return cls(route=route, name=name, query=query, options=parsed, body=body, parts=parts, **more)

    def digest(self) -> str:
        """Return what equal requests have in common.

        Clients draw a form's boundary anew for each try, so a form counts by its parts.
        """
        query = [pair for pair in QueryParams(self.query).multi_items() if pair[0] != "wait"]
        parts = [(part.field, part.name, self.body.digests[part.path.name]) for part in self.parts]
        by_name = (sorted(pairs, key=lambda pair: pair[0]) for pairs in (query, self.fields))  # `arg` has an order
        return sha256(msgspec.json.encode([self.route, self.name, *by_name, sorted(parts)])).hexdigest()
