"""The gateway's own protocol: run something, follow jobs, upload programs, and see the money."""

import asyncio
from pathlib import Path
from typing import Annotated, Any

from fastapi import APIRouter, Header, Query, Request, Response
from fastapi.responses import JSONResponse, StreamingResponse
from pydantic import BaseModel, Field

from edgora import kernels
from edgora.client import Program
from edgora.client.tools import MAX_MODULE_FILE, format_money, largest_file
from edgora.gateway.answers import JobBody, answer_when_done, describe, event_stream, file_response
from edgora.gateway.catalogue import Catalogue, Entry, Kind
from edgora.gateway.fields import refuse_repeats
from edgora.gateway.jobs import GatewayJob, Jobs
from edgora.gateway.models import Models
from edgora.gateway.options import RunOptions
from edgora.gateway.programs import kernel_work, program_work
from edgora.gateway.spool import MAX_JSON_BYTES, MAX_READ_WHOLE
from edgora.wire.errors import Conflict, NotFound, Refused
from edgora.wire.tasks.runtimes import RUNTIMES, WASI

__all__ = ["router"]

_MAX_MODEL_BYTES = 2**29
"""To check a model takes three times its size in memory. The owner can offer larger ones."""
_BINARY = {"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}}
_FILE_BODY: dict[str, Any] = {"requestBody": {"content": _BINARY}}
_FILE_ANSWER: dict[int | str, dict[str, Any]] = {200: {"description": "The file.", "content": _BINARY}}


class ProgramBody(BaseModel):
    name: str
    kind: Kind
    summary: str
    uploaded: bool


class BudgetBody(BaseModel):
    address: str
    summary: str
    limit_wei: str
    spent_wei: str
    held_wei: str = Field(description="The most that unfinished tasks can cost.")
    left_wei: str


def router(jobs: Jobs, catalogue: Catalogue, models: Models) -> APIRouter:
    routes = APIRouter(prefix="/v1")
    checking = asyncio.Lock()  # the check of an upload has the whole file in memory

    @routes.post(
        "/run/{name:path}",
        tags=["run"],
        openapi_extra=_FILE_BODY,
        response_class=Response,
        responses={**_FILE_ANSWER, 202: {"description": "With `wait=false`: the job.", "model": JobBody}},
    )
    async def run(name: str, options: Annotated[RunOptions, Query()], request: Request) -> Response:
        """Run a kernel, program or model on the body, and answer with the result. Try `sobel` on a photo.

        A program gets the body as its standard input. Of a multipart form it gets the part `stdin` so, and the others as
        files.
        """
        entry = catalogue.get(name)
        if entry.kind == "weights":
            raise Refused(
                f"{name} holds only weights", field="name", fix="upload the model that names it, and run that"
            )
        refuse_repeats(request.query_params)
        jobs.check_room()
        with jobs.spool.incoming() as body:
            if entry.kind == "kernel":
                make, limit = kernel_work, min(largest_file(name), MAX_READ_WHOLE)
            elif entry.kind in {"module", "script"}:
                make, limit = program_work, RUNTIMES[WASI].file_bytes
            else:
                make, limit = models.work, MAX_JSON_BYTES if entry.kind in {"model", "embed"} else MAX_READ_WHOLE
            work = await asyncio.to_thread(make, entry, options, await body.receive_parts(request, limit))
            if options.wait:
                return await answer_when_done(request, jobs, name, work, body)
            job = jobs.start(name, work, body, is_awaited=False)
        return JSONResponse(describe(job).model_dump(), 202, {"Location": f"/v1/jobs/{job.id}"})

    @routes.get("/programs", tags=["programs"])
    async def list_programs() -> list[ProgramBody]:
        """All that can be run."""
        return list(map(_program_body, catalogue.entries.values()))

    @routes.put("/programs/{name:path}", tags=["programs"], status_code=201, openapi_extra=_FILE_BODY)
    async def upload_program(name: str, request: Request) -> ProgramBody:
        """Keep a module (`.wasm`), script (`.py`, `.pyz`) or model (`.onnx`) under this name, until the gateway ends.

        Upload a model's external weights (`.data`, `.onnx_data`) before it.
        """
        kind = catalogue.check_upload(name)
        with jobs.spool.incoming() as folder:
            # It is alone in its folder, so a model can name only uploads as its weights.
            path = await folder.receive(
                request, _MAX_MODEL_BYTES if kind in {"model", "weights"} else MAX_MODULE_FILE, name
            )
            entry = Entry(name, kind, path, folder)
            async with checking:  # both raise Refused
                if kind == "model":
                    await models.check_upload(entry, catalogue.of_kinds("weights"))
                elif kind != "weights":
                    await asyncio.to_thread(Program, path)
            catalogue.add(entry)
        return _program_body(entry)

    @routes.delete("/programs/{name:path}", tags=["programs"], status_code=204)
    async def delete_program(name: str) -> None:
        """Forget an uploaded program. Its running jobs go on."""
        catalogue.delete(name)

    @routes.get("/jobs", tags=["jobs"])
    async def list_jobs() -> list[JobBody]:
        """The jobs, newest first."""
        return list(map(describe, reversed(jobs.all.values())))

    @routes.get("/jobs/{id}", tags=["jobs"])
    async def get_job(id: str) -> JobBody:
        return describe(jobs.get(id))

    @routes.delete("/jobs/{id}", tags=["jobs"])
    async def delete_job(id: str) -> JobBody:
        """Cancel an unfinished job, for the price of what it has used. Forget an ended one, with its result."""
        job = jobs.get(id)
        if not job.has_ended:
            await job.cancel()
        elif not job.is_awaited:
            jobs.forget(job)
        return describe(job)

    @routes.get("/jobs/{id}/events", tags=["jobs"], response_class=Response)
    async def get_events(id: str, last_event_id: Annotated[int, Header(ge=0)] = 0) -> Response:
        """Server-sent events with `stage` and `sentence`. The last stage is the job's state, and ends the stream."""
        return StreamingResponse(event_stream(jobs.get(id), last_event_id), media_type="text/event-stream")

    @routes.get("/jobs/{id}/result", tags=["jobs"], response_class=Response, responses=_FILE_ANSWER)
    async def get_result(id: str) -> Response:
        """The result, once the job has ended. For a program that failed, what it has printed."""
        job = await _ended(jobs, id)
        response = file_response(_present(job, job.output.content, "result"), job.output.media_type)
        response.headers.update(job.output.headers)
        return response

    @routes.get("/jobs/{id}/proof", tags=["jobs"], response_class=Response, responses=_FILE_ANSWER)
    async def get_proof(id: str) -> Response:
        """What `edgora verify` checks, once the job has ended."""
        job = await _ended(jobs, id)
        if job.output.proof is None and (near := job.output.in_channel.channel) is not None:
            job.output.proof = await near.proof(job.output.folder.new_path())
        return file_response(_present(job, job.output.proof, "proof"), "application/json")

    @routes.get("/jobs/{id}/files/{name:path}", tags=["jobs"], response_class=Response, responses=_FILE_ANSWER)
    async def get_file(id: str, name: str) -> Response:
        """A file that the program wrote."""
        job = await _ended(jobs, id)
        path = _present(job, job.output.files.get(name), f"file {name[:80]!r}")
        return file_response(path, "application/octet-stream")

    @routes.get("/budget", tags=["money"])
    async def get_budget() -> BudgetBody:
        """The spending limit, and what is left of it."""
        budget = jobs.budget
        return BudgetBody(
            address=f"0x{jobs.client.wallet.address.hex()}",
            summary=f"{format_money(budget.spent)} of {format_money(budget.limit)} spent",
            limit_wei=str(budget.limit),
            spent_wei=str(budget.spent),
            held_wei=str(budget.held),
            left_wei=str(budget.limit - budget.spent - budget.held),
        )

    return routes


def _program_body(entry: Entry) -> ProgramBody:
    summary = kernels.load(entry.name).manifest.summary if entry.kind == "kernel" else ""
    return ProgramBody(name=entry.name, kind=entry.kind, summary=summary, uploaded=entry.upload is not None)


async def _ended(jobs: Jobs, job_id: str) -> GatewayJob:
    await asyncio.wait([jobs.get(job_id).task])
    return jobs.get(job_id)  # it may be forgotten by now


def _present(job: GatewayJob, path: Path | None, what: str) -> Path:
    if path is not None:
        return path
    if job.state == "succeeded":
        raise NotFound(f"the job has no {what}", fix=f"/v1/jobs/{job.id} lists what it has")
    raise Conflict(f"the job has no {what}: {'it was cancelled' if job.problem is None else job.problem.detail}")
