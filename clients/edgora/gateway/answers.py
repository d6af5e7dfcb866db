"""How a job reaches its caller: as its result, as its description, or as events."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any
from urllib.parse import quote

import msgspec
from pydantic import BaseModel, Field
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from edgora.adapters.net.idempotency_key import REPLAYED_HEADER
from edgora.client.tools import DiskFull, format_cost, format_money
from edgora.gateway.downloads import Download, result_response, stream_response
from edgora.gateway.jobs import GatewayJob, JobRequest, Jobs, JobState
from edgora.gateway.jobs.job import unix_ms
from edgora.gateway.jobs.preferences import Preferences
from edgora.gateway.problems import cancelled, ending, problem_of, problem_response
from edgora.gateway.spool import Folder
from edgora.web.events import event_frame
from edgora.wire.errors import NoQuorum
from edgora.wire.rest import Problem

JOB_HEADERS = (
    "Edgora-Job",
    "Edgora-Cost-Wei",
    REPLAYED_HEADER,
    "Preference-Applied",
    "Edgora-Task",
    "Edgora-Max-Settling-Wei",
)
_JOB, _COST, _REPLAYED, _APPLIED, _TASK, _GAS = JOB_HEADERS
_KEEP_ALIVE_S = 15


class JobBody(BaseModel):
    id: str
    name: str
    state: JobState
    progress: str = Field(description="The newest event, in words.")
    seconds: float
    submitted_ms: int = Field(description="Unix time, like the next two.")
    started_ms: int | None
    ended_ms: int | None
    idempotency_key: str | None
    cost: str
    cost_wei: str = Field(description="Of all its tasks so far, without settlement fees.")
    settling_wei: str = Field("0", description="What its settled tasks have paid for gas, on top of `cost_wei`.")
    max_settling_wei: str | None = Field(
        None,
        description="The most that `settling_wei` can become with the tasks so far. Null until a node has answered.",
    )
    cost_with_gas: str = Field("", description="These three amounts in words.")
    tasks: list[str] = Field(description="Their ids on the ledger.")
    exit_status: int | None
    stderr: str
    error: Problem | None
    events: str
    result: str | None
    proof: str | None
    files: dict[str, str] = Field(description="The path of each file that a program wrote.")


ACCEPTED: dict[int | str, dict[str, Any]] = {
    202: {"description": "The job, for a caller that does not wait.", "model": JobBody}
}


async def describe_anew(jobs: Jobs, shown: Sequence[GatewayJob]) -> list[JobBody]:
    """Like `describe`, after asking the ledger what the jobs have paid for gas."""
    await jobs.fees.look_up(shown)
    return [await describe(jobs, job) for job in shown]


async def describe(jobs: Jobs, job: GatewayJob) -> JobBody:
    record, gas = job.record, await jobs.fees.gas_of(job)
    path, output, cost = f"/v1/jobs/{job.id}", job.output, sum(job.costs.values())
    return JobBody(
        id=job.id,
        name=record.name,
        state=record.state,
        progress=record.events[-1].sentence,
        seconds=max(0, (record.ended_ms or unix_ms()) - record.submitted_ms) / 1000,
        submitted_ms=record.submitted_ms,
        started_ms=record.started_ms,
        ended_ms=record.ended_ms,
        idempotency_key=record.key,
        cost=format_money(cost),
        cost_with_gas=format_cost(cost, gas.paid, gas.most or 0),
        cost_wei=str(cost),
        settling_wei=str(gas.paid),
        max_settling_wei=None if gas.most is None else str(gas.most),
        tasks=[f"0x{task.hex()}" for task in job.costs],
        exit_status=output.exit_status,
        stderr=output.stderr,
        error=record.problem,
        events=f"{path}/events",
        result=None if output.content is None else f"{path}/result",
        proof=None
        if output.proof is None and not (output.in_channel.channel and output.in_channel.costs)
        else f"{path}/proof",
        files={name: f"{path}/files/{quote(name)}" for name in output.files},
    )


async def answer(
    request: Request, jobs: Jobs, receive: Callable[[Folder], Awaitable[JobRequest]], preferred: Preferences
) -> Response:
    """Answer a request that pays: with its result or error, or with its job. `receive` reads its body into a folder."""
    is_awaited = preferred.wait_s is None
    if preferred.key is None and is_awaited:
        await jobs.quorum.require()
    with jobs.admitted(preferred.key, is_awaited=is_awaited), jobs.spool.incoming() as body:
        job, is_repeat = await jobs.accept(await receive(body), preferred.key, is_awaited=is_awaited)
    headers = {_JOB: job.id} | ({_REPLAYED: "true"} if is_repeat else {})
    trouble = None if preferred.wait_s == 0 else await _await_answer(request, jobs, job, preferred.wait_s)
    if preferred.wait_s != 0 and job.has_answer:
        response = await _outcome(jobs, job, request, has_room=preferred.wait_s is not None or jobs.table.has_room)
    elif trouble is not None:
        if job.record.is_detached:
            trouble, headers["Location"] = goes_on(job, trouble), f"/v1/jobs/{job.id}"
        else:
            trouble = NoQuorum(trouble.detail, field=trouble.field, fix="start the silent nodes; nothing was paid")
        response = problem_response(problem_of(trouble), request.scope["path"])
    else:
        response = JSONResponse((await describe(jobs, job)).model_dump(), 202, {"Location": f"/v1/jobs/{job.id}"})
        headers |= {_APPLIED: preferred.applied} if preferred.applied else {}
    if job.costs:
        headers[_TASK] = f"0x{next(reversed(job.costs)).hex()}"
    if job.has_ended and (most_gas := (await jobs.fees.gas_of(job)).most):
        headers[_GAS] = str(most_gas)
    response.headers.update(headers | ({_COST: str(sum(job.costs.values()))} if job.has_ended else {}))
    return response


def goes_on(job: GatewayJob, cause: NoQuorum | DiskFull) -> NoQuorum | DiskFull:
    """Return the error for a caller whose job waits for a quorum or for space."""
    cure = "start the silent nodes" if isinstance(cause, NoQuorum) else "free some space on the gateway's disk"
    fix = f"{cure}. The job goes on: get /v1/jobs/{job.id}/result later, or DELETE the job"
    return type(cause)(cause.detail, field=cause.field, fix=fix)


async def _await_answer(
    request: Request, jobs: Jobs, job: GatewayJob, wait_s: int | None
) -> NoQuorum | DiskFull | None:
    """Wait for the job's end, or for its first piece, so that a refusal has its status.

    A lost quorum or a full disk ends an unlimited wait, unless the caller has paid and has no way to come back for its
    job. If such a caller hangs up, that cancels the job.
    """
    if not job.is_active:
        return None

    async def begins() -> DiskFull | None:
        earlier = job.full_disk  # there may be space by now
        while not job.has_answer:
            if job.full_disk is not earlier and job.record.is_detached and wait_s is None:
                return job.full_disk
            await job.changed()
        return None

    async def loses_quorum() -> NoQuorum:
        """A caller without a key would ask again, and pay twice: a signed task may run before any cancellation."""
        while True:
            cause = await jobs.quorum.lost()
            if job.record.is_detached:
                return cause
            if not job.may_have_paid:
                job.interrupt()
                return cause

    hung_up = asyncio.ensure_future(request.receive())  # the body is read, so nothing else can come
    hung_up.add_done_callback(lambda _: None if job.record.is_detached else job.interrupt())
    job.task.add_done_callback(lambda _: hung_up.cancel())
    begun = asyncio.create_task(begins())
    lost = asyncio.create_task(loses_quorum()) if wait_s is None else asyncio.Future[NoQuorum]()
    job.callers += 1
    try:
        ends: list[asyncio.Future[Any]] = [begun, hung_up, lost]
        await asyncio.wait(ends, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
        if hung_up.done() and not job.has_answer:
            jobs.note_giving_up()
        return lost.result() if lost.done() else begun.result() if begun.done() else None
    finally:
        job.callers -= 1
        begun.cancel()
        lost.cancel()


async def _outcome(jobs: Jobs, job: GatewayJob, request: Request, *, has_room: bool) -> Response:
    """Return the answer for a caller that has waited. Without room, its job's further files count as fetched with it."""
    output = job.output
    if output.stream is not None:
        response = await stream_response(jobs, job, output.stream)
    elif job.record.state != "succeeded" or output.content is None:
        problem = (job.record.problem or cancelled()) if job.has_ended else problem_of(ending())
        response = problem_response(problem, request.scope["path"], is_repeat_free=job.record.may_run_again)
    else:
        response = await result_response(jobs, job, output.content, request)
    unsent = {path.name for path in output.files.values() if has_room}
    return Download(response, jobs, job, lambda: job.outcomes - unsent)


async def event_stream(job: GatewayJob, last: int) -> AsyncIterator[bytes]:
    """Server-sent events after the id `last`, until the job has ended."""
    while job.is_active or last < job.record.events[-1].id:
        events = await job.events_after(last, _KEEP_ALIVE_S)
        for event in events:
            data = msgspec.json.encode({"stage": event.stage, "sentence": event.sentence})
            yield event_frame(data, id=event.id)
            last = event.id
        if not events:
            yield b":\n\n"
