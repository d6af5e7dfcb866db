"""The allocator's routes for its live decisions. A node answers them, because only the ledger says which took effect.

GET /papers                      the papers at work, each with its newest decision
GET /papers/{paper}/decisions    a paper's recent decisions
GET /tasks/{id}/why              a task's state, and who chose its server, share and clock
"""

from collections.abc import Mapping, Sequence

import httpx2
import msgspec
from fastapi import APIRouter, Response

from edgora.allocator.allocd.rest.bodies import json_response
from edgora.allocator.allocd.rest.document import responses
from edgora.foundation.decoding import prepared
from edgora.outbound.clients import async_http_client, describe
from edgora.web.known_query import KNOWN_QUERY
from edgora.web.parameters import Cursor, Hash, OptionalLimit, PaperName
from edgora.wire import rest
from edgora.wire.errors import NotFound, Unavailable

_TIMEOUT_S = 5.0
_MAX_TEXT = 300


def node_router(nodes: Sequence[str]) -> APIRouter:
    """Build the routes. `nodes` are URLs, which are tried in turn."""
    router = APIRouter(tags=["decisions"], default_response_class=Response)

    async def ask(path: str, kind: type[object], query: Mapping[str, str | int | None]) -> Response:
        if not nodes:
            fix = f"ask a node for /v1{path}, or start `edgora allocators` with --node URL"
            raise NotFound("this allocator knows no node", field="path", fix=fix)
        given = {name: value for name, value in query.items() if value is not None}
        unknown: NotFound | None = None
        async with async_http_client(timeout=_TIMEOUT_S) as http:
            for url in nodes:
                try:
                    reply = await http.get(f"{url.rstrip('/')}/v1{path}", params=given)
                    if reply.status_code == 200:  # decoded, so that nothing but this type is passed on
                        return json_response(msgspec.json.decode(reply.content, type=prepared(kind)))
                    problem = msgspec.json.decode(reply.content, type=prepared(rest.Problem))
                except (httpx2.HTTPError, msgspec.DecodeError, UnicodeDecodeError) as error:
                    cause = describe(error, url)
                    continue
                cause = problem.detail[:_MAX_TEXT]
                if reply.status_code == 404:  # this node may have restarted, or lag behind
                    unknown = NotFound(cause, field="path", fix=problem.fix and problem.fix[:_MAX_TEXT])
        raise unknown or Unavailable(f"no node answers: {cause}")

    @router.get("/papers", responses=responses(200, rest.PaperPage, 400, 404, 503), dependencies=KNOWN_QUERY)
    async def papers(cursor: Cursor = None, limit: OptionalLimit = None) -> Response:
        """List the papers whose algorithms have decided something on this platform, each with its newest decision."""
        return await ask("/papers", rest.PaperPage, {"cursor": cursor, "limit": limit})

    @router.get(
        "/papers/{paper}/decisions",
        responses=responses(200, rest.DecisionPage, 400, 404, 503),
        dependencies=KNOWN_QUERY,
    )
    async def decisions(paper: PaperName, cursor: Cursor = None, limit: OptionalLimit = None) -> Response:
        """List a paper's recent decisions, each with its measure beside that of the paper's baseline."""
        return await ask(f"/papers/{paper}/decisions", rest.DecisionPage, {"cursor": cursor, "limit": limit})

    @router.get("/tasks/{id}/why", responses=responses(200, rest.Why, 400, 404, 503))
    async def why(id: Hash) -> Response:
        """Say what a task waits for or how it ended, and who chose its server, share and clock."""
        return await ask(f"/tasks/{id}/why", rest.Why, {})

    return router
