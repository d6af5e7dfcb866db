"""The REST API for the papers' problems. Each request is answered at once, and leaves nothing behind.

GET  /problems                    the problems
GET  /solvers                     the solvers, with their settings
POST /problems/{problem}/draw     a random instance
POST /problems/{problem}/solve    a solution
POST /problems/{problem}/score    a solution's objective, recomputed
POST /decisions/solve             what another solver makes of a live decision's instance

A body is JSON whatever its Content-Type says, so that `curl -d` works. The guards keep foreign pages out.
"""

from collections.abc import Callable
from functools import partial

import msgspec
from fastapi import APIRouter, Request, Response

from edgora.allocator import papers
from edgora.allocator.allocd.jobs import short_work
from edgora.allocator.allocd.jobs.catalogue import Catalogue, ProblemEntry, SolverEntry
from edgora.allocator.allocd.jobs.queue import Jobs
from edgora.allocator.allocd.jobs.redecide import EXAMPLE, RedecideRequest, redecide
from edgora.allocator.allocd.jobs.requests import MAX_REQUEST_OCTETS
from edgora.allocator.allocd.rest.bodies import json_response, read_body
from edgora.allocator.allocd.rest.document import SCHEMAS, Json, content, request_body, responses
from edgora.web.disconnects import unless_disconnected
from edgora.web.known_query import KNOWN_QUERY
from edgora.web.pages import page_if_asked
from edgora.web.parameters import Cursor, OptionalLimit
from edgora.web.problems import errors
from edgora.wire import rest
from edgora.wire.errors import NotFound, Refused


class ProblemPage(msgspec.Struct, frozen=True):
    items: list[ProblemEntry]
    cursor: str | None


class SolverPage(msgspec.Struct, frozen=True):
    items: list[SolverEntry]
    cursor: str | None


def problems_router(jobs: Jobs) -> APIRouter:
    router = APIRouter(tags=["problems"], default_response_class=Response)
    refusals = errors(400, 408, 413, 429, 503)

    @router.get("/problems", responses=responses(200, ProblemPage, 400, 503), dependencies=KNOWN_QUERY)
    async def problems(name: str | None = None, cursor: Cursor = None, limit: OptionalLimit = None) -> Response:
        """List the papers' problems."""
        every = (await jobs.catalogue()).problems
        found = [entry for entry in every if name in {None, entry.name}]
        return json_response(ProblemPage(*page_if_asked(found, every.index, cursor, limit)))

    @router.get("/solvers", responses=responses(200, SolverPage, 400, 503), dependencies=KNOWN_QUERY)
    async def solvers(
        problem: str | None = None, name: str | None = None, cursor: Cursor = None, limit: OptionalLimit = None
    ) -> Response:
        """List the solvers, with their settings."""
        every = (await jobs.catalogue()).solvers
        found = [entry for entry in every if problem in {None, entry.problem} and name in {None, entry.name}]
        return json_response(SolverPage(*page_if_asked(found, every.index, cursor, limit)))

    async def answer(work: Callable[..., bytes], problem: str, request: Request, *more: object) -> Response:
        if problem not in papers.names():
            fix = f"use one of {', '.join(papers.names())}"
            raise NotFound(f"no problem {problem[:60]!r}", field="path.problem", fix=fix)
        return await run(partial(work, problem), request, *more)

    async def run(work: Callable[..., bytes], request: Request, *more: object) -> Response:
        for name in request.query_params:
            raise Refused(f"there is no parameter {name[:60]!r}", field=f"query.{name[:60]}", fix="put it in the body")
        try:
            with jobs.short.admitted():
                body = await read_body(request, MAX_REQUEST_OCTETS, "a request")
                found = await unless_disconnected(jobs.short.call(work, body, *more), request.receive)
                return Response(found, media_type="application/json")
        except Refused as error:
            error.fix = error.fix or "/docs has the fields, and /problems and /solvers have the settings"
            raise

    @router.post("/problems/{problem}/draw", responses=refusals)
    async def draw(problem: str, request: Request) -> Response:
        """Draw a random instance."""
        return await answer(short_work.draw, problem, request)

    @router.post("/problems/{problem}/solve", responses=refusals)
    async def solve(problem: str, request: Request) -> Response:
        """Solve a given or a random instance within 30 s. For more time, submit a job."""
        return await answer(short_work.solve, problem, request, jobs.root)

    @router.post("/problems/{problem}/score", responses=refusals)
    async def score(problem: str, request: Request) -> Response:
        """Recompute a solution's objective, and check its constraints and claims."""
        return await answer(short_work.score, problem, request)

    @router.post(
        "/decisions/solve",
        responses=responses(200, rest.Decision) | refusals,
        openapi_extra=request_body(SCHEMAS.of(RedecideRequest), {"slot": EXAMPLE}),
    )
    async def solve_decision(request: Request) -> Response:
        """Let another solver decide the instance of a live decision. The platform does not follow the answer."""
        return await run(redecide, request)

    return router


def describe_papers(document: Json, catalogue: Catalogue) -> None:
    """Give each paper its own paths in the OpenAPI document, with its own types and examples."""
    paths = document["paths"]
    general = {verb: paths.pop(f"/problems/{{problem}}/{verb}")["post"] for verb in ("draw", "solve", "score")}
    for (name, verb), (body, answer) in catalogue.operations.items():
        operation = {**general[verb], **body, "tags": [name], "operationId": f"{verb}_{name}", "parameters": []}
        operation["responses"] = {**operation["responses"], "200": {"description": "ok", **content(answer)}}
        paths[f"/problems/{name}/{verb}"] = {"post": operation}
    submit = paths["/jobs"]["post"]
    submit |= request_body(submit["requestBody"]["content"]["application/json"]["schema"], catalogue.job_examples)
    document["tags"] = [{"name": "problems"}, *({"name": p.name, "description": p.about} for p in catalogue.problems)]
    document["components"]["schemas"] |= catalogue.components
