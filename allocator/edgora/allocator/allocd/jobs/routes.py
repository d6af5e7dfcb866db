"""The REST API for jobs.

POST   /jobs                     queue a JobRequest; 201 with the Job, or 400 with the field, its value and a fix
GET    /jobs                     the JobList, or a JobPage with ?limit or ?cursor; filtered by ?state
GET    /jobs/{id}                the Job
GET    /jobs/{id}/events         a text/event-stream of JobEvent; resume with Last-Event-ID or ?after
POST   /jobs/{id}/cancel         stop a running or queued job; a training job saves a checkpoint
POST   /jobs/{id}/resume         queue the job again; a training job continues from its checkpoint
GET    /jobs/{id}/files/{name}   download one of the Job's `files`
DELETE /jobs/{id}                delete the job and its files; 204

An event stream closes when its job ends, and a client that reconnects after the last event gets 204.

A request body must have the Content-Type application/json, which a web page cannot send cross-origin without a CORS
preflight. Errors are problem documents (RFC 9457).
"""

import asyncio
import importlib.metadata
from collections.abc import AsyncIterator
from contextlib import nullcontext
from hashlib import sha256
from typing import Annotated

import msgspec
from fastapi import APIRouter, FastAPI, Header, Query, Request, Response
from starlette.responses import FileResponse, StreamingResponse

from edgora.adapters.net.idempotency_key import KEY_HEADER, REPLAYED_HEADER, read_key
from edgora.allocator.allocd.jobs.keys import KEY_FIELD, RequestKey
from edgora.allocator.allocd.jobs.problem_routes import describe_papers, problems_router
from edgora.allocator.allocd.jobs.queue import Jobs
from edgora.allocator.allocd.jobs.requests import (
    MAX_REQUEST_OCTETS,
    Job,
    JobEvent,
    JobList,
    JobPage,
    JobRequest,
    JobState,
    check_id,
    read_job,
)
from edgora.allocator.allocd.rest.bodies import json_response, read_body
from edgora.allocator.allocd.rest.document import SCHEMAS, build_document, content, request_body, responses
from edgora.web.api_pages import api_pages
from edgora.web.events import SSE_MEDIA_TYPE, event_frame, resume_from
from edgora.web.http_methods import HttpMethodsMiddleware
from edgora.web.known_query import KNOWN_QUERY
from edgora.web.pages import page_if_asked
from edgora.web.parameters import Cursor, OptionalLimit
from edgora.web.problems import PROBLEM_JSON, errors, install, problem
from edgora.wire.encoding.exact_json import exact_json
from edgora.wire.errors import Refused

__all__ = ["base_app", "create_jobs_app", "install_problems", "jobs_router", "read_body"]

_DEFAULT_FIX = "see /openapi.json for what the field may be"
_MAX_ECHO_OCTETS = 100
"""An error response echoes the invalid value only if its JSON has at most this many bytes."""

_MAX_INLINE_BYTES = 256 * 1024
"""A larger request is parsed in a child process, because live rounds would wait for it here."""
_JOB_ID_ERRORS = (400, 404)
_KEY = Header(
    alias=KEY_HEADER,
    description="Up to 255 characters of your own, such as a UUID. The same body with the same key gets the same job.",
)
_ABOUT = "Edgora's allocator decides who computes what. Errors are problem documents (RFC 9457)."
_LINKS = {"problems": "what it solves", "solvers": "with which algorithms", "jobs": "its long runs"}


async def _read_json_body(request: Request) -> bytes:
    """Read the body of a request that must be declared as JSON. Raises Refused, TooLarge."""
    if request.headers.get("content-type", "").partition(";")[0].strip().lower() != "application/json":
        raise Refused("the body must be JSON", field="header.Content-Type", fix="send Content-Type: application/json")
    return await read_body(request, MAX_REQUEST_OCTETS, "a job's request")


def jobs_router(jobs: Jobs) -> APIRouter:
    """Create the /jobs routes for one job queue."""
    router = APIRouter(tags=["jobs"], default_response_class=Response)

    @router.post(
        "/jobs",
        status_code=201,
        responses=responses(201, Job, 400, 408, 409, 410, 413, 422, 429, 503),
        openapi_extra=request_body(SCHEMAS.of(JobRequest), {}),
    )
    async def submit(request: Request, _key: Annotated[str | None, _KEY] = None) -> Response:
        """Submit a training, evaluation or solver job."""
        key = read_key(request.headers.getlist(KEY_HEADER), KEY_FIELD)
        may_be_large = int(request.headers.get("content-length", MAX_REQUEST_OCTETS)) > _MAX_INLINE_BYTES
        with jobs.short.admitted() if may_be_large else nullcontext():
            body = await _read_json_body(request)
            is_small = len(body) <= _MAX_INLINE_BYTES
            keyed = None if key is None else RequestKey(key, (await asyncio.to_thread(sha256, body)).hexdigest())
            try:
                job, is_repeat = await jobs.submit_once(read_job(body) if is_small else body, keyed)
            except Refused as error:
                return _refusal(error, body if is_small else b"")
        return json_response(
            job, 201, {"Location": f"/jobs/{job.id}"} | ({REPLAYED_HEADER: "true"} if is_repeat else {})
        )

    lists = content({"anyOf": [SCHEMAS.of(JobList), SCHEMAS.of(JobPage)]})

    @router.get("/jobs", responses={200: lists, **errors(400)}, dependencies=KNOWN_QUERY)
    async def listing(
        state: Annotated[JobState | None, Query()] = None, cursor: Cursor = None, limit: OptionalLimit = None
    ) -> Response:
        """List the jobs, newest first: a page with `limit` or `cursor`, and else all, with the queue's counts."""
        found = jobs.listing(state)
        if cursor is None and limit is None:
            return json_response(found)
        page = page_if_asked(found.items[::-1], lambda job: job.submitted_ms, cursor, limit, reverse=True)
        return json_response(JobPage(*page))

    @router.get("/jobs/{id}", responses=responses(200, Job, *_JOB_ID_ERRORS))
    async def job(id: str) -> Response:
        """Get the current state of a job."""
        return json_response(jobs.job(check_id(id)))

    @router.get(
        "/jobs/{id}/events",
        responses={
            204: {"description": "the job has ended, and everything was told"},
            **errors(*_JOB_ID_ERRORS, 429),
            200: {
                "description": "id: event id; event: its type; data: a JobEvent",
                **content({"type": "string", "contentSchema": SCHEMAS.of(JobEvent)}, SSE_MEDIA_TYPE),
            },
        },
    )
    async def events(
        id: str, last_event_id: Annotated[str | None, Header()] = None, after: Annotated[int | None, Query(ge=0)] = None
    ) -> Response:
        """Stream a job's events, starting after the given event id, or from the beginning if none is given."""
        job_id = check_id(id)
        start = resume_from(last_event_id, after) or 0
        if jobs.is_drained(job_id, start):
            return Response(status_code=204)
        jobs.admit_stream(job_id)  # refuses now, while an error status can still be sent
        headers = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}  # proxies must not hold events back
        return StreamingResponse(_sse_frames(jobs.events(job_id, start)), media_type=SSE_MEDIA_TYPE, headers=headers)

    @router.post("/jobs/{id}/cancel", responses=responses(200, Job, *_JOB_ID_ERRORS, 409))
    async def cancel(id: str) -> Response:
        """Cancel a queued or running job. A running training job saves a checkpoint first."""
        return json_response(await jobs.cancel(check_id(id)))

    @router.post("/jobs/{id}/resume", responses=responses(200, Job, *_JOB_ID_ERRORS, 409, 429))
    async def resume(id: str) -> Response:
        """Queue a failed, cancelled or interrupted job again."""
        return json_response(await jobs.resume(check_id(id)))

    @router.get(
        "/jobs/{id}/files/{name}",
        responses={
            200: {
                "description": "the file",
                **content({"type": "string", "format": "binary"}, "application/octet-stream"),
            },
            **errors(*_JOB_ID_ERRORS),
        },
    )
    async def file(id: str, name: str) -> Response:
        """Download an output file of a job."""
        path = jobs.file(check_id(id), name)
        return FileResponse(path, media_type="application/octet-stream", headers={"X-Content-Type-Options": "nosniff"})

    @router.delete(
        "/jobs/{id}", status_code=204, responses={204: {"description": "forgotten"}, **errors(*_JOB_ID_ERRORS, 409)}
    )
    async def remove(id: str) -> Response:
        """Delete a job that has ended, and its files."""
        jobs.remove(check_id(id))
        return Response(status_code=204)

    return router


def create_jobs_app(jobs: Jobs) -> FastAPI:
    """Create an application that serves only jobs, for a machine that does not serve a node."""
    return base_app("Edgora jobs", jobs)


def base_app(title: str, jobs: Jobs | None, *more: APIRouter) -> FastAPI:
    """Create an application with /docs, /healthz and `more`. With `jobs`, it also serves them and the problems."""
    app = FastAPI(title=title, version=importlib.metadata.version("edgora"), description=_ABOUT, openapi_url=None)
    install_problems(app)
    own = APIRouter(tags=["service"])
    document = b""

    @own.get("/healthz")
    async def healthz() -> dict[str, str]:
        return {"status": "alive"}

    @own.get("/openapi.json", include_in_schema=False)
    async def openapi() -> Response:
        nonlocal document
        if not document:
            described = await asyncio.to_thread(app.openapi)
            if jobs is not None:
                describe_papers(described, await jobs.catalogue())
            document = exact_json(described)
        return Response(document, media_type="application/json")

    pages = api_pages(title, _ABOUT, {"docs": "every request, to try out", **({} if jobs is None else _LINKS)})
    routers = [*(() if jobs is None else (problems_router(jobs), jobs_router(jobs))), *more, own, pages]
    for router in routers:
        app.include_router(router)
    app.add_middleware(HttpMethodsMiddleware, routes=[route for router in routers for route in router.routes])
    return app


def install_problems(app: FastAPI) -> None:
    """Make the application report every error as a problem document, and add the job types to /openapi.json."""
    install(app)
    app.openapi = lambda: build_document(app)  # type: ignore[method-assign]  # FastAPI's way to extend it


async def _sse_frames(events: AsyncIterator[JobEvent | None]) -> AsyncIterator[bytes]:
    async for event in events:
        if event is None:
            yield b": still here\n\n"  # an SSE comment, as a keepalive
        else:
            yield event_frame(msgspec.json.encode(event), event.type, event.id)


def _refusal(error: Refused, body: bytes) -> Response:
    """Build the problem document for a refused request, including the invalid value if it can be shown."""
    document = msgspec.to_builtins(problem(error))
    document["fix"] = document["fix"] or _DEFAULT_FIX
    value = _value_at(body, error.field)
    if value is not msgspec.UNSET:
        document["value"] = value
    headers = {"Retry-After": str(document["retry_after_s"])} if document.get("retry_after_s") else None
    return Response(msgspec.json.encode(document), error.status, headers, PROBLEM_JSON)


def _value_at(body: bytes, field: str | None) -> object:
    """Return the value at the dotted path `field` of the JSON body, or UNSET if it is missing or too long to show."""
    try:
        value = msgspec.json.decode(body)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return msgspec.UNSET
    for part in (field or "").split("."):
        if not isinstance(value, dict) or part not in value:
            return msgspec.UNSET
        value = value[part]
    return value if len(msgspec.json.encode(value)) <= _MAX_ECHO_OCTETS else msgspec.UNSET
