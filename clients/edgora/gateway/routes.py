"""The gateway's own protocol: run something, upload programs, and see the money."""

import asyncio
from typing import TYPE_CHECKING, Annotated, Any

from fastapi import APIRouter, Query, Request, Response
from pydantic import BaseModel, Field

from edgora import kernels
from edgora.client import Program
from edgora.client.tools import MAX_MODULE_FILE, format_money, largest_file
from edgora.gateway.answers import ACCEPTED, answer
from edgora.gateway.catalogue import Catalogue, Entry, Kind
from edgora.gateway.document import BINARY, RESULT
from edgora.gateway.fields import refuse_repeats
from edgora.gateway.jobs import JobPlan, JobRequest, Jobs
from edgora.gateway.jobs.preferences import PreferencesFromHeaders
from edgora.gateway.options import KernelOption, ListQuery, RunOptions, kernel_options
from edgora.gateway.programs import kernel_work, only_file, program_work
from edgora.gateway.spool import MAX_JSON_BYTES, MAX_READ_WHOLE, Folder
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import RUNTIMES, WASI

if TYPE_CHECKING:
    from edgora.gateway.models import Models


_MAX_MODEL_BYTES = 2**29
"""To check a model takes three times its size in memory. The owner can offer larger ones."""
_FILE_BODY: dict[str, Any] = {"requestBody": {"content": BINARY}}


class ProgramBody(BaseModel):
    name: str
    kind: Kind
    summary: str
    uploaded: bool
    options: list[KernelOption] = Field(default=[], description="What a kernel takes in the URL.")


class ProgramPage(BaseModel):
    items: list[ProgramBody]
    cursor: str | None


class _ProgramQuery(ListQuery):
    kind: Kind | None = None
    uploaded: bool | None = None


class BudgetBody(BaseModel):
    address: str
    summary: str
    limit_wei: str
    spent_wei: str = Field(description="With gas. A task counts with its highest fee until it is settled.")
    held_wei: str = Field(description="The most that unfinished tasks can cost.")
    left_wei: str
    unsettled_wei: str = Field("0", description="The part of `spent_wei` that is such highest fees.")


def router(jobs: Jobs, catalogue: Catalogue, models: "Models") -> APIRouter:
    routes = APIRouter(prefix="/v1")
    checking = asyncio.Lock()  # the check of an upload has the whole file in memory

    async def plan(asked: JobRequest) -> JobPlan:
        entry = catalogue.uploaded(asked.upload) if asked.upload else catalogue.get(asked.name)
        make = {"kernel": kernel_work, "module": program_work, "script": program_work}.get(entry.kind, models.work)
        return await asyncio.to_thread(make, entry, RunOptions.model_validate(asked.options), asked.parts)

    jobs.planners["run"] = plan

    @routes.post(
        "/run/{name:path}", tags=["run"], openapi_extra=_FILE_BODY, response_class=Response, responses=RESULT | ACCEPTED
    )
    async def run(
        name: str, options: Annotated[RunOptions, Query()], request: Request, preferred: PreferencesFromHeaders
    ) -> Response:
        """Run a kernel, program or model on the body, and answer with the result. Try `sobel` on a photo.

        A program gets the body as its standard input. Of a multipart form it gets the part `stdin` so, or else the
        text fields, encoded like a plain form, and the other parts as files. With `Accept: application/json`, an output
        that is JSON gets that type.
        """
        is_deleted = name not in catalogue.entries and jobs.table.has_key(preferred.key)  # its job is still there
        entry = Entry(name, "module") if is_deleted else catalogue.get(name)
        limit = _largest_body(entry)
        refuse_repeats(request.query_params)
        preferred = preferred if options.wait else preferred._replace(wait_s=0)

        async def receive(body: Folder) -> JobRequest:
            read = body.receive_input if entry.kind in {"module", "script"} else body.receive_parts
            parts = list(await read(request, limit))
            return JobRequest.of("run", name, request, options, body, parts, upload=entry.as_upload())

        return await answer(request, jobs, receive, preferred)

    @routes.get("/programs", tags=["programs"], response_model_exclude_unset=True)
    async def list_programs(query: Annotated[_ProgramQuery, Query()]) -> list[ProgramBody] | ProgramPage:
        """All that can be run. With `limit` or `cursor`, a page in the order of the names."""
        found = [
            one
            for one in map(_program_body, catalogue.entries.values())
            if query.admits(kind=one.kind, uploaded=one.uploaded)
        ]
        if not query.is_paged:
            return found
        rest = sorted((one for one in found if one.name > (query.cursor or "")), key=lambda one: one.name)
        items, cursor = query.page(rest, lambda one: one.name)
        return ProgramPage(items=items, cursor=cursor)

    @routes.get("/programs/{name:path}", tags=["programs"], response_model_exclude_unset=True)
    async def get_program(name: str, response: Response) -> ProgramBody:
        entry = catalogue.get(name)
        if entry.upload is not None and name in entry.upload.digests:  # for a PUT with If-Match
            response.headers["ETag"] = f'"{entry.upload.digests[name]}"'
        return _program_body(entry)

    @routes.put(
        "/programs/{name:path}",
        tags=["programs"],
        status_code=201,
        response_model_exclude_unset=True,
        openapi_extra=_FILE_BODY,
    )
    async def upload_program(name: str, request: Request) -> ProgramBody:
        """Keep a module (`.wasm`), script (`.py`, `.pyz`) or model (`.onnx`) under this name, until it is deleted.

        Upload a model's external weights (`.data`, `.onnx_data`) before it.
        """
        kind = catalogue.check_upload(name)
        with jobs.spool.incoming() as folder:
            # It is alone in its folder, so a model can name only uploads as its weights.
            limit = _MAX_MODEL_BYTES if kind in {"model", "weights"} else MAX_MODULE_FILE
            path = folder.rename(only_file("an upload", await folder.receive_parts(request, limit)), name)
            entry = Entry(name, kind, path, folder)
            async with checking:  # all raise Refused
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

    @routes.get("/budget", tags=["money"])
    async def get_budget() -> BudgetBody:
        """The spending limit, and what is left of it."""
        budget = jobs.budget
        return BudgetBody(
            address=f"0x{jobs.client.wallet.address.hex()}",
            summary=f"{format_money(budget.spent)} of {format_money(budget.limit)} spent",
            limit_wei=str(budget.limit),
            spent_wei=str(budget.spent),
            unsettled_wei=str(budget.unsettled),
            held_wei=str(budget.held),
            left_wei=str(max(0, budget.limit - budget.spent - budget.held)),
        )

    return routes


def _largest_body(entry: Entry) -> int:
    if entry.kind == "weights":
        fix = "upload the model that names it, and run that"
        raise Refused(f"{entry.name} holds only weights", field="name", fix=fix)
    if entry.kind == "kernel":
        return min(largest_file(entry.name), MAX_READ_WHOLE)
    if entry.kind in {"module", "script"}:
        return RUNTIMES[WASI].file_bytes
    return MAX_JSON_BYTES if entry.kind in {"model", "embed"} else MAX_READ_WHOLE


def _program_body(entry: Entry) -> ProgramBody:
    body = ProgramBody(name=entry.name, kind=entry.kind, summary="", uploaded=entry.upload is not None)
    if entry.kind == "kernel":
        body.summary, body.options = kernels.load(entry.name).manifest.summary, kernel_options(entry.name)
    return body
