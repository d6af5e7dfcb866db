"""The routes under /v1/jobs: list, follow, cancel and delete jobs, and fetch what they have left."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from itertools import batched
from pathlib import Path
from typing import Annotated

from fastapi import APIRouter, Header, Query, Request, Response
from fastapi.responses import StreamingResponse
from pydantic import AfterValidator, BaseModel, Field

from edgora.adapters.net.idempotency_key import unquoted
from edgora.gateway.answers import JobBody, describe, describe_anew, event_stream, goes_on
from edgora.gateway.document import DOWNLOAD, EVENTS
from edgora.gateway.downloads import file_response, result_response
from edgora.gateway.jobs import GatewayJob, Jobs, JobState
from edgora.gateway.options import ListQuery
from edgora.gateway.problems import ending
from edgora.wire.errors import Conflict, NotFound

_CANCEL_WAIT_S = 20
_JOBS_PER_PIECE = 100


class JobPage(BaseModel):
    items: list[JobBody]
    cursor: str | None


class _JobQuery(ListQuery):
    cursor: str | None = Field(default=None, pattern="^[0-9]{1,18}$", description="`cursor` of the previous page.")
    state: JobState | None = None
    name: str | None = None
    idempotency_key: Annotated[str, AfterValidator(unquoted)] | None = None
    fetched: bool | None = Field(default=None, description="Whether a job has ended, and has nothing left to fetch.")


def router(jobs: Jobs) -> APIRouter:
    routes = APIRouter(prefix="/v1", tags=["jobs"])

    @routes.get("/jobs", response_model=list[JobBody] | JobPage)
    async def list_jobs(query: Annotated[_JobQuery, Query()]) -> Response | JobPage:
        """The jobs, newest first. With `limit` or `cursor`, a page of them."""
        table = jobs.table
        found = [
            job
            for job in table.summaries()
            if query.cursor is None or job.number < int(query.cursor)
            if query.admits(state=job.state, name=job.name, idempotency_key=job.key, fetched=table.is_fetched(job.id))
        ]
        if not query.is_paged:
            return StreamingResponse(_json_list(jobs, [job.id for job in found]), media_type="application/json")
        items, cursor = query.page(found, lambda job: str(job.number))
        return JobPage(items=await describe_anew(jobs, [table.peek(job.id) for job in items]), cursor=cursor)

    @routes.get("/jobs/{id}")
    async def get_job(id: str) -> JobBody:
        jobs.table.mark_error_seen(job := jobs.table.get(id))
        return (await describe_anew(jobs, [job]))[0]

    @routes.head("/jobs/{id}", include_in_schema=False)
    async def head_of_job(id: str) -> JobBody:
        """Unlike GET, this shows no error to the caller, so the job stays unfetched."""
        return await describe(jobs, jobs.table.get(id))

    @routes.post("/jobs/{id}/cancel")
    async def cancel_job(id: str) -> JobBody:
        """Cancel a job, for the price of what it has used. If its result is paid already, it succeeds and keeps it.

        The answer waits up to 20 seconds for the job's end. A job that shares its task with others runs to that task's end.
        """
        jobs.cancel(job := jobs.table.get(id))
        await job.wait(_CANCEL_WAIT_S)
        return await describe(jobs, job)

    @routes.delete("/jobs/{id}")
    async def delete_job(id: str) -> JobBody:
        """Give up a job's result, even if it is paid. An unfinished job is cancelled, and an ended one is forgotten."""
        job = jobs.table.get(id)
        if not job.has_ended:
            if not job.is_resumed:  # that has first to find its tasks
                job.interrupt()
            jobs.cancel(job)
            await job.wait(_CANCEL_WAIT_S if job.is_resumed else None)
        elif not job.callers:
            jobs.table.forget(job.id)
        return await describe(jobs, job)

    @routes.get("/jobs/{id}/events", response_class=Response, responses={200: {"content": EVENTS}})
    async def get_events(id: str, last_event_id: Annotated[int, Header(ge=0)] = 0) -> Response:
        """Server-sent events with `stage` and `sentence`. The last stage is the job's state, and ends the stream."""
        return StreamingResponse(event_stream(jobs.table.get(id), last_event_id), media_type="text/event-stream")

    @routes.head("/jobs/{id}/result", include_in_schema=False)
    @routes.get("/jobs/{id}/result", response_class=Response, responses=DOWNLOAD)
    async def get_result(id: str, request: Request) -> Response:
        """The result, once the job has ended. For a program that failed, what it has printed."""
        job = await _ended(jobs, id)
        if request.method == "GET":
            jobs.table.mark_error_seen(job)
        return await result_response(jobs, job, _present(job, job.output.content, "result"), request)

    @routes.head("/jobs/{id}/proof", include_in_schema=False)
    @routes.get("/jobs/{id}/proof", response_class=Response, responses=DOWNLOAD)
    async def get_proof(id: str, request: Request) -> Response:
        """What `edgora verify` checks, once the job has ended."""
        job = await _ended(jobs, id)
        if job.output.proof is None and (near := job.output.in_channel.channel) is not None:
            job.output.proof = await near.proof(job.output.folder.new_path())
            jobs.table.update(jobs.table.get(id))
        return await file_response(jobs, job, _present(job, job.output.proof, "proof"), "application/json", request)

    @routes.head("/jobs/{id}/files/{name:path}", include_in_schema=False)
    @routes.get("/jobs/{id}/files/{name:path}", response_class=Response, responses=DOWNLOAD)
    async def get_file(id: str, name: str, request: Request) -> Response:
        """A file that the program wrote."""
        job = await _ended(jobs, id)
        path = _present(job, job.output.files.get(name), f"file {name[:80]!r}")
        return await file_response(jobs, job, path, "application/octet-stream", request)

    return routes


async def _json_list(jobs: Jobs, ids: Sequence[str]) -> AsyncIterator[str]:
    """Yield the jobs that still exist, a few at a time, so that thousands neither fill the memory nor hold others up."""
    yield "["
    comma = ""
    for piece in batched(ids, _JOBS_PER_PIECE, strict=False):
        existing = [one for one in piece if one in jobs.table]
        if existing:
            bodies = await describe_anew(jobs, [jobs.table.peek(one) for one in existing])
            yield comma + ",".join(body.model_dump_json() for body in bodies)
            comma = ","
        await asyncio.sleep(0)
    yield "]"


async def _ended(jobs: Jobs, job_id: str) -> GatewayJob:
    while (job := jobs.table.get(job_id)).is_active:  # it may be forgotten meanwhile, or run again
        lost = asyncio.create_task(jobs.quorum.lost())
        try:
            with job.being_read():
                await asyncio.wait([job.task, lost], return_when=asyncio.FIRST_COMPLETED)
            if lost.done() and job.is_active:
                raise goes_on(job, lost.result())
        finally:
            lost.cancel()
    if not job.has_ended:
        raise ending()
    return job


def _present(job: GatewayJob, path: Path | None, what: str) -> Path:
    if path is not None:
        return path
    if job.record.state == "succeeded":
        raise NotFound(f"the job has no {what}", fix=f"/v1/jobs/{job.id} lists what it has")
    problem = job.record.problem
    raise Conflict(f"the job has no {what}: {'it was cancelled' if problem is None else problem.detail}")
