"""Refuses a query parameter that a route does not take, so that a misspelt filter is noticed."""

from typing import Final

from fastapi import Depends, Request
from fastapi.routing import APIRoute

from edgora.wire.errors import Refused


async def refuse_unknown_query(request: Request) -> None:
    if not request.scope["query_string"]:
        return
    route: APIRoute = request.scope["route"]
    read_by_middleware = (route.openapi_extra or {}).get("parameters", ())
    known = [parameter.alias for parameter in route.dependant.query_params]
    known += [parameter["name"] for parameter in read_by_middleware if parameter["in"] == "query"]
    for name in request.query_params:
        if name not in known:
            fix = f"use {', '.join(known)}" if known else "leave it out"
            raise Refused(f"this path takes no parameter {name[:60]!r}", field=f"query.{name[:60]}", fix=fix)


KNOWN_QUERY: Final = (Depends(refuse_unknown_query),)
"""The same check as a route's `dependencies`."""
