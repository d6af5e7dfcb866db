"""The REST API for jobs.

POST   /jobs                     queue a JobRequest; 201 with the Job, or 400 with the field, its value and a fix
GET    /jobs                     the JobList, optionally filtered by ?state=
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

from collections.abc import AsyncIterator, Mapping
from typing import Annotated, Any

import msgspec
from fastapi import APIRouter, FastAPI, Header, Query, Request, Response
from fastapi.openapi.utils import get_openapi
from starlette.responses import FileResponse, StreamingResponse

from edgora.allocator.allocd.jobs.queue import Jobs
from edgora.allocator.allocd.jobs.requests import (
    MAX_REQUEST_OCTETS,
    Job,
    JobEvent,
    JobList,
    JobRequest,
    JobState,
    check_id,
    read_job,
)
from edgora.node.api.middleware.problems import PROBLEM_JSON, errors, install, problem
from edgora.node.api.routes.events import SSE_MEDIA_TYPE, resume_from
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.rest import Problem

__all__ = ["base_app", "create_jobs_app", "install_problems", "jobs_router", "read_body"]

_DEFAULT_FIX = "see /openapi.json for what the field may be"
_MAX_ECHO_OCTETS = 100
"""An error response echoes the invalid value only if its JSON has at most this many bytes."""

_REF = "#/components/schemas/{name}"
_SCHEMAS, _COMPONENTS = msgspec.json.schema_components([JobRequest, Job, JobList, JobEvent, Problem], ref_template=_REF)
_REQUEST_SCHEMA, _JOB_SCHEMA, _LIST_SCHEMA, _EVENT_SCHEMA, _ = _SCHEMAS
_JOB_ID_ERRORS = (400, 404)


def _content(media: str, schema: Mapping[str, Any]) -> dict[str, Any]:
    return {"content": {media: {"schema": dict(schema)}}}


def _responses(status: int, schema: Mapping[str, Any], *refusals: int) -> dict[int | str, dict[str, Any]]:
    """Build the OpenAPI responses of a route: the success response and the given error statuses."""
    return {status: {"description": "ok", **_content("application/json", schema)}, **errors(*refusals)}


def _json(value: object, status: int = 200, headers: Mapping[str, str] | None = None) -> Response:
    return Response(msgspec.json.encode(value), status, headers, "application/json")


async def read_body(request: Request, max_octets: int, what: str) -> bytes:
    """Read the request body. Raises TooLarge as soon as it exceeds `max_octets`; `what` names it in the error."""
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > max_octets:
            raise TooLarge(f"{what} has at most {max_octets} bytes", field="body")
    return bytes(body)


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
        responses=_responses(201, _JOB_SCHEMA, 400, 409, 413, 429, 503),
        openapi_extra={"requestBody": {"required": True, **_content("application/json", _REQUEST_SCHEMA)}},
    )
    async def submit(request: Request) -> Response:
        """Submit a training, evaluation or solver job."""
        body = await _read_json_body(request)
        try:
            job = await jobs.submit(read_job(body))
        except Refused as error:
            return _refusal(error, body)
        return _json(job, 201, {"Location": f"/jobs/{job.id}"})

    @router.get("/jobs", responses=_responses(200, _LIST_SCHEMA, 400))
    async def listing(state: Annotated[JobState | None, Query()] = None) -> Response:
        """List the jobs, newest first."""
        return _json(jobs.listing(state))

    @router.get("/jobs/{id}", responses=_responses(200, _JOB_SCHEMA, *_JOB_ID_ERRORS))
    async def job(id: str) -> Response:
        """Get the current state of a job."""
        return _json(jobs.job(check_id(id)))

    @router.get(
        "/jobs/{id}/events",
        responses={
            204: {"description": "the job has ended, and everything was told"},
            **errors(*_JOB_ID_ERRORS, 429),
            200: {
                "description": "id: event id; event: its type; data: a JobEvent",
                **_content(SSE_MEDIA_TYPE, _EVENT_SCHEMA),
            },
        },
    )
    async def events(
        id: str,
        last_event_id: Annotated[str | None, Header()] = None,
        after: Annotated[int | None, Query(ge=0, le=2**62)] = None,
    ) -> Response:
        """Stream a job's events, starting after the given event id, or from the beginning if none is given."""
        job_id = check_id(id)
        start = resume_from(last_event_id, after) or 0
        if jobs.is_drained(job_id, start):
            return Response(status_code=204)
        jobs.admit_stream(job_id)  # refuses now, while an error status can still be sent
        headers = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}  # proxies must not hold events back
        return StreamingResponse(_sse_frames(jobs.events(job_id, start)), media_type=SSE_MEDIA_TYPE, headers=headers)

    @router.post("/jobs/{id}/cancel", responses=_responses(200, _JOB_SCHEMA, *_JOB_ID_ERRORS, 409))
    async def cancel(id: str) -> Response:
        """Cancel a queued or running job. A running training job saves a checkpoint first."""
        return _json(await jobs.cancel(check_id(id)))

    @router.post("/jobs/{id}/resume", responses=_responses(200, _JOB_SCHEMA, *_JOB_ID_ERRORS, 409, 429))
    async def resume(id: str) -> Response:
        """Queue a failed, cancelled or interrupted job again."""
        return _json(await jobs.resume(check_id(id)))

    @router.get(
        "/jobs/{id}/files/{name}",
        responses={
            200: {"description": "the file", **_content("application/octet-stream", {"type": "string"})},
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


def base_app(title: str, jobs: Jobs | None) -> FastAPI:
    """Create an application with /healthz, problem documents, and the routes of `jobs` if there are any."""
    app = FastAPI(title=title, docs_url=None, redoc_url=None)
    install_problems(app)
    if jobs is not None:
        app.include_router(jobs_router(jobs))

    @app.get("/healthz")
    async def healthz() -> dict[str, str]:
        return {"status": "alive"}

    return app


def install_problems(app: FastAPI) -> None:
    """Make the application report every error as a problem document, and add the job types to /openapi.json."""
    install(app)

    def openapi() -> dict[str, Any]:
        if app.openapi_schema is None:
            schema = get_openapi(title=app.title, version=app.version, routes=app.routes)
            schema.setdefault("components", {}).setdefault("schemas", {}).update(_COMPONENTS)
            app.openapi_schema = schema
        return app.openapi_schema

    app.openapi = openapi  # type: ignore[method-assign]  # FastAPI's way to extend it


async def _sse_frames(events: AsyncIterator[JobEvent | None]) -> AsyncIterator[bytes]:
    async for event in events:
        if event is None:
            yield b": still here\n\n"  # an SSE comment, as a keepalive
        else:
            yield b"id: %d\nevent: %s\ndata: %s\n\n" % (event.id, event.type.encode(), msgspec.json.encode(event))


def _refusal(error: Refused, body: bytes) -> Response:
    """Build the problem document for a refused request, including the invalid value if it can be shown."""
    content = msgspec.to_builtins(problem(error))
    content["fix"] = content["fix"] or _DEFAULT_FIX
    value = _value_at(body, error.field)
    if value is not msgspec.UNSET:
        content["value"] = value
    return Response(msgspec.json.encode(content), error.status, media_type=PROBLEM_JSON)


def _value_at(body: bytes, field: str | None) -> object:
    """Return the value at the dotted path `field` of the JSON body, or UNSET if it is missing or too long to show."""
    try:
        value = msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return msgspec.UNSET
    for part in (field or "").split("."):
        if not isinstance(value, dict) or part not in value:
            return msgspec.UNSET
        value = value[part]
    return value if len(msgspec.json.encode(value)) <= _MAX_ECHO_OCTETS else msgspec.UNSET
