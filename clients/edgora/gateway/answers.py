"""How a job reaches its caller: as its result, as its description, or as events."""

import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any, BinaryIO
from urllib.parse import quote

import msgspec
from pydantic import BaseModel, Field
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse

from edgora.client.tools import format_money
from edgora.gateway.jobs import GatewayJob, JobPlan, Jobs, JobState
from edgora.gateway.problems import problem_of, problem_response
from edgora.gateway.spool import Folder
from edgora.wire.errors import Conflict
from edgora.wire.rest import Problem

__all__ = ["JOB_HEADERS", "JobBody", "answer_when_done", "describe", "event_stream", "file_response"]

JOB_HEADERS = ("Edgora-Job", "Edgora-Cost-Wei")
_CHUNK_BYTES = 2**18
_KEEP_ALIVE_S = 15


class JobBody(BaseModel):
    id: str
    name: str
    state: JobState
    progress: str = Field(description="The newest event, in words.")
    seconds: float
    cost: str
    cost_wei: str = Field(description="Of all its tasks so far, without settlement fees.")
    tasks: list[str] = Field(description="Their ids on the ledger.")
    exit_status: int | None
    stderr: str
    error: Problem | None
    events: str
    result: str | None
    proof: str | None
    files: dict[str, str] = Field(description="The path of each file that a program wrote.")


def describe(job: GatewayJob) -> JobBody:
    path, output, cost = f"/v1/jobs/{job.id}", job.output, sum(job.costs.values())
    return JobBody(
        id=job.id,
        name=job.name,
        state=job.state,
        progress=job.events[-1].sentence,
        seconds=job.seconds,
        cost=format_money(cost),
        cost_wei=str(cost),
        tasks=[f"0x{task.hex()}" for task in job.costs],
        exit_status=output.exit_status,
        stderr=output.stderr,
        error=job.problem,
        events=f"{path}/events",
        result=None if output.content is None else f"{path}/result",
        proof=None
        if output.proof is None and not (output.in_channel.channel and output.in_channel.costs)
        else f"{path}/proof",
        files={name: f"{path}/files/{quote(name)}" for name in output.files},
    )


async def answer_when_done(request: Request, jobs: Jobs, name: str, work: JobPlan, body: Folder) -> Response:
    """Run a job, and answer with its result or its error. A caller that hangs up cancels it."""
    job = jobs.start(name, work, body, is_awaited=True)
    hung_up = asyncio.ensure_future(request.receive())  # the body is read, so nothing else can come
    ends: list[asyncio.Future[Any]] = [job.task, hung_up]
    try:
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        await job.cancel()
        if job.state == "succeeded" and job.output.content is not None:
            response = file_response(job.output.content, job.output.media_type)
            response.headers.update(job.output.headers)
        else:
            problem = job.problem or problem_of(Conflict("the job was cancelled"))
            response = problem_response(problem, request.scope["path"])
    finally:
        hung_up.cancel()
        job.is_awaited = False
    response.headers.update(dict(zip(JOB_HEADERS, (job.id, str(sum(job.costs.values()))), strict=True)))
    return response


def file_response(path: Path, media_type: str) -> Response:
    """The file is opened at once, so that it is sent whole even if its job is forgotten meanwhile."""
    file = path.open("rb")
    size = os.fstat(file.fileno()).st_size
    if size > _CHUNK_BYTES:
        return StreamingResponse(_chunks(file), headers={"Content-Length": str(size)}, media_type=media_type)
    with file:
        return Response(file.read(), media_type=media_type)


def _chunks(file: BinaryIO) -> Iterator[bytes]:
    with file:
        while chunk := file.read(_CHUNK_BYTES):
            yield chunk


async def event_stream(job: GatewayJob, last: int) -> AsyncIterator[bytes]:
    """Server-sent events after the id `last`, until the job has ended."""
    while not job.has_ended or last < job.events[-1].id:
        events = await job.events_after(last, _KEEP_ALIVE_S)
        for event in events:
            data = msgspec.json.encode({"stage": event.stage, "sentence": event.sentence})
            yield b"id: %d\ndata: %b\n\n" % (event.id, data)
            last = event.id
        if not events:
            yield b":\n\n"
