"""The routes of OpenAI's protocols for chat and speech. `openai_api` translates their requests and answers."""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextvars import Context
from functools import partial
from pathlib import Path
from typing import Annotated, Any, TypeVar

from fastapi import APIRouter, Query, Request, Response
from fastapi.responses import StreamingResponse
from pydantic import ConfigDict

from edgora.client import ChatReply
from edgora.gateway.answers import JOB_HEADERS, answer_when_done
from edgora.gateway.channels import ChannelUse
from edgora.gateway.fields import IGNORED_HEADER, listed, mended_json
from edgora.gateway.jobs import GatewayJob, JobPlan, Jobs, Output
from edgora.gateway.models import keep_json
from edgora.gateway.openai_api.completions import ChatCompletion, TextCompletion
from edgora.gateway.openai_api.requests import ChatProtocol
from edgora.gateway.openai_api.responses import ModelResponse
from edgora.gateway.openai_api.transcriptions import keep_transcription, read_form
from edgora.gateway.options import Limits
from edgora.gateway.problems import openai_error, problem_of, problem_response
from edgora.wire.errors import Conflict, NoRuntime, NotFound, Refused
from edgora.wire.rest import Problem
from edgora.wire.text import parse_json

__all__ = ["generating_names", "router"]

T = TypeVar("T")

_MAX_CHAT_BYTES, _MAX_AUDIO_BYTES = 2**22, 2**30
_MAX_FIELDS = 32
_LOADING_S = 60
"""A gateway with play money starts with its platform, whose servers may still be loading their models for this long."""
_QUESTION = "Why is the sky blue?"
_FORM_BODY = {
    "multipart/form-data": {
        "schema": {"type": "object", "properties": {"file": {"type": "string", "format": "binary"}}}
    }
}


class _GenerationLimits(Limits):
    model_config = ConfigDict(extra="forbid")

    def keywords(self, *without: str) -> dict[str, Any]:
        if self.channel is False:
            fix = "leave it out; verify=true waits until several servers agree"
            raise Refused("chat and speech always go through a channel", field="channel", fix=fix)
        return super().keywords(*without)


def _example(**fields: object) -> dict[str, Any]:
    content = {"schema": {"type": "object"}, "example": {"model": "chat", **fields}}
    return {"requestBody": {"content": {"application/json": content}}}


async def generating_names(jobs: Jobs) -> list[str]:
    """Return what `model` may be on these routes. Raises EdgoraError, because clients would keep a shorter list."""
    models = await jobs.client.generating_models()
    return list(dict.fromkeys(name for model in models for name in (model.skill, model.name)))


def router(jobs: Jobs, *, is_play: bool) -> APIRouter:
    routes, edge = APIRouter(prefix="/v1", tags=["OpenAI"]), jobs.client
    loaded_s = time.monotonic() + _LOADING_S * is_play

    async def generated(ask: Callable[[], Awaitable[T]]) -> T:
        async def once_loaded() -> T:
            while time.monotonic() < loaded_s:
                try:
                    return await ask()
                except NoRuntime:
                    await asyncio.sleep(0.5)
            return await ask()

        # Packs outlive the request that has led to them, and must not get on its bill.
        return await asyncio.create_task(once_loaded(), context=Context())

    async def answer(request: Request, limits: _GenerationLimits, kind: Callable[[Any], ChatProtocol]) -> Response:
        jobs.check_room()
        with jobs.spool.incoming() as body:
            protocol = kind(await asyncio.to_thread(_read_object, await body.receive(request, _MAX_CHAT_BYTES)))
            options, events = protocol.asked.keywords() | limits.keywords(), asyncio.Queue[bytes]()

            async def ask(use: ChannelUse) -> ChatReply:
                if not protocol.asked.stream:
                    return await edge.chat(on_cost=use.add_cost, **options)
                async for text in (stream := edge.chat_stream(on_cost=use.add_cost, **options)):
                    events.put_nowait(b"".join(protocol.text_events(text)))
                assert stream.reply is not None
                return stream.reply

            async def run(_: Jobs, output: Output) -> None:
                try:
                    reply = await generated(partial(ask, output.in_channel))
                except Refused as error:
                    error.field = protocol.field_names.get((error.field or "").partition("[")[0], error.field)
                    raise
                output.in_channel = ChannelUse(reply.channel, Counter({reply.task: reply.cost}))
                if ignored := protocol.ignored(reply):
                    output.headers[IGNORED_HEADER] = listed(ignored)
                keep_json(output, protocol.document(reply))
                if protocol.asked.stream:
                    events.put_nowait(b"".join(protocol.last_events(reply)))

            if protocol.asked.stream:
                job = jobs.start("chat", JobPlan(run, 0), body, is_awaited=False)
                return await _streamed(request, job, protocol, events)
            return await answer_when_done(request, jobs, "chat", JobPlan(run, 0), body)

    @routes.post("/chat/completions", openapi_extra=_example(messages=[{"role": "user", "content": _QUESTION}]))
    async def create_chat_completion(request: Request, limits: Annotated[_GenerationLimits, Query()]) -> Response:
        """A language model's answer to `messages`. With `stream`, it comes as it is made."""
        return await answer(request, limits, ChatCompletion)

    @routes.post("/responses", openapi_extra=_example(input=_QUESTION))
    async def create_response(request: Request, limits: Annotated[_GenerationLimits, Query()]) -> Response:
        """A language model's answer to `input`, which has the whole conversation."""
        return await answer(request, limits, ModelResponse)

    @routes.post("/completions", openapi_extra=_example(prompt=_QUESTION))
    async def create_completion(request: Request, limits: Annotated[_GenerationLimits, Query()]) -> Response:
        """A language model's answer to `prompt`, which it reads as a user's message."""
        return await answer(request, limits, TextCompletion)

    @routes.post("/audio/translations", include_in_schema=False)
    async def refuse_translation() -> Response:
        raise NotFound(
            "the gateway does not translate", fix="/v1/audio/transcriptions gives the text in its own language"
        )

    @routes.post("/audio/transcriptions", openapi_extra={"requestBody": {"content": _FORM_BODY}})
    async def create_transcription(request: Request, limits: Annotated[_GenerationLimits, Query()]) -> Response:
        """What is said in the form's `file`, a recording of any length."""
        jobs.check_room()
        with jobs.spool.incoming() as body:
            parts, fields = await body.receive_form(request, _MAX_AUDIO_BYTES, _MAX_FIELDS)
            if [part.field for part in parts] != ["file"]:
                raise Refused(
                    "the body is not a form with one file", field="file", fix="send it as curl -F file=@talk.mp3 does"
                )
            asked = read_form(fields)
            options = asked.keywords() | limits.keywords()

            async def run(_: Jobs, output: Output) -> None:
                file = parts[0].path.rename(body.path / "file")  # errors name it
                heard = await generated(lambda: edge.transcribe(file, on_cost=output.in_channel.add_cost, **options))
                if heard.segments:  # the ledger rounds each task's cost up
                    output.in_channel.add_cost(heard.segments[-1].task, heard.cost - output.in_channel.costs.total())
                output.in_channel.channel = heard.channel
                keep_transcription(output, heard, asked.response_format)

            return await answer_when_done(request, jobs, "transcribe", JobPlan(run, 0), body)

    return routes


def _read_object(file: Path) -> dict[str, Any]:
    return parse_json(mended_json(file.read_bytes()), dict[str, Any], "the body", "body", "a JSON object")


async def _streamed(
    request: Request, job: GatewayJob, protocol: ChatProtocol, events: asyncio.Queue[bytes]
) -> Response:
    """The head waits for the first event, so that a refusal has its status. A caller that hangs up cancels the job."""
    hung_up = asyncio.ensure_future(request.receive())  # the body is read, so nothing else can come
    hung_up.add_done_callback(lambda _: job.task.cancelling() or job.task.cancel())
    job.task.add_done_callback(lambda _: events.put_nowait(b""))
    job.task.add_done_callback(lambda _: hung_up.cancel())

    async def lines(event: bytes) -> AsyncIterator[bytes]:
        while event:
            yield event
            event = await events.get()
        if job.state != "succeeded":
            yield protocol.error_event(openai_error(_problem(job)))

    if not (first := await events.get()):
        return problem_response(_problem(job), request.scope["path"])
    headers = {JOB_HEADERS[0]: job.id, "X-Accel-Buffering": "no"}  # or nginx holds the pieces back
    return StreamingResponse(lines(first), headers=headers, media_type="text/event-stream")


def _problem(job: GatewayJob) -> Problem:
    return job.problem or problem_of(Conflict("the job was cancelled"))
