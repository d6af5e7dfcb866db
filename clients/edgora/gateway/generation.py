"""The routes of OpenAI's protocols for chat and speech. `openai_api` translates their requests and answers."""

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextvars import Context
from functools import partial
from pathlib import Path
from typing import Annotated, Any

from fastapi import APIRouter, Query, Request, Response
from pydantic import ConfigDict

from edgora.client import AsyncClient, ChatReply
from edgora.gateway.answers import ACCEPTED, answer
from edgora.gateway.document import EVENTS
from edgora.gateway.fields import IGNORED_HEADER, listed, mended_json
from edgora.gateway.jobs import GatewayJob, JobPlan, JobRequest, Jobs, Output
from edgora.gateway.jobs.channel_use import ChannelUse
from edgora.gateway.jobs.preferences import Preferences, PreferencesFromHeaders
from edgora.gateway.models import keep_json
from edgora.gateway.openai_api.completions import ChatCompletion, TextCompletion
from edgora.gateway.openai_api.requests import ChatProtocol
from edgora.gateway.openai_api.responses import ModelResponse
from edgora.gateway.openai_api.transcriptions import keep_transcription, read_form
from edgora.gateway.options import Limits
from edgora.gateway.problems import openai_error
from edgora.gateway.spool import Folder, Part
from edgora.reading.text import as_utf8, parse_json
from edgora.wire.encoding.large_json import check_count
from edgora.wire.errors import NoRuntime, NotFound, Refused

_MAX_CHAT_BYTES, _MAX_AUDIO_BYTES = 2**22, 2**30
_MAX_FIELDS = 32
_LOADING_S = 60
"""A gateway with play money starts with its platform, whose servers may still be loading their models for this long."""
_QUESTION = "Why is the sky blue?"
_PROTOCOLS: dict[str, Callable[[Any], ChatProtocol]] = {
    "chat": ChatCompletion,
    "responses": ModelResponse,
    "completions": TextCompletion,
}
_ANSWERS: dict[int | str, dict[str, Any]] = {200: {"content": {**EVENTS, "text/*": {"schema": {}}}}, **ACCEPTED}
_FORM_BODY = {
    "multipart/form-data": {
        "schema": {"type": "object", "properties": {"file": {"type": "string", "format": "binary"}}}
    }
}


class _GenerationLimits(Limits):
    model_config = ConfigDict(extra="forbid")

    def keywords(self, *without: str) -> dict[str, Any]:
        if self.channel is False:
            fix = "leave it out; without `stream`, the answer is checked first"
            raise Refused("chat and speech always go through a channel", field="channel", fix=fix)
        return super().keywords(*without)


_LimitsInUrl = Annotated[_GenerationLimits, Query()]


def _example(**fields: object) -> dict[str, Any]:
    content = {"schema": {"type": "object"}, "example": {"model": "chat", **fields}}
    return {"requestBody": {"content": {"application/json": content}}}


async def generating_names(jobs: Jobs) -> list[str]:
    """Return what `model` may be on these routes. Raises EdgoraError, because clients would keep a shorter list."""
    models = await jobs.client.generating_models()
    return list(dict.fromkeys(name for model in models for name in (model.skill, model.name)))


class _Planner:
    """Turns requests for chat and speech into the plans of their jobs."""

    def __init__(self, edge: AsyncClient, *, is_play: bool) -> None:
        self._edge = edge
        self._loaded_s = time.monotonic() + _LOADING_S * is_play

    async def _generated[T](self, use: ChannelUse, ask: Callable[[], Awaitable[T]]) -> T:
        async def once_loaded() -> T:
            while time.monotonic() < self._loaded_s:
                try:
                    return await ask()
                except NoRuntime:
                    await asyncio.sleep(0.5)
            return await ask()

        use.is_generating = True
        with use.sending():  # packs outlive the request that has led to them, and must not get on its bill
            return await asyncio.create_task(once_loaded(), context=Context())

    async def _most_gas(self, use: ChannelUse) -> int:
        trust = self._edge.session.trust
        return await self._edge.max_settling(list(use.costs)) if trust and trust.genesis.market.gas_price else 0

    async def plan_chat(self, request: JobRequest) -> JobPlan:
        protocol = _PROTOCOLS[request.route](await asyncio.to_thread(_read_object, request.parts[0].path))
        options = protocol.asked.keywords() | _GenerationLimits.model_validate(request.options).keywords()

        async def ask(job: GatewayJob) -> ChatReply:
            on_cost = job.output.in_channel.add_cost
            if not protocol.asked.stream:
                return await self._edge.chat(on_cost=on_cost, **options)
            async for text in (stream := self._edge.chat_stream(on_cost=on_cost, **options)):
                job.send(b"".join(protocol.text_events(text)))
            assert stream.reply is not None
            return stream.reply

        async def run(jobs: Jobs, output: Output) -> None:
            try:
                reply = await self._generated(output.in_channel, partial(ask, jobs.current()))
            except Refused as error:
                error.field = protocol.field_names.get((error.field or "").partition("[")[0], error.field)
                raise
            output.in_channel = ChannelUse(reply.channel, Counter({reply.task: reply.cost}))
            protocol.most_gas = await self._most_gas(output.in_channel)
            if ignored := protocol.ignored(reply):
                output.headers[IGNORED_HEADER] = listed(ignored)
            keep_json(output, protocol.document(reply))
            if protocol.asked.stream:
                jobs.current().send(b"".join(protocol.last_events(reply)))

        return JobPlan(run, 0, lambda problem: protocol.error_event(openai_error(problem)))

    async def plan_transcription(self, request: JobRequest) -> JobPlan:
        asked, file = read_form(request.fields), request.parts[0].path
        options = asked.keywords() | _GenerationLimits.model_validate(request.options).keywords()

        async def run(_: Jobs, output: Output) -> None:
            use = output.in_channel
            heard = await self._generated(use, lambda: self._edge.transcribe(file, on_cost=use.add_cost, **options))
            if heard.segments:  # the ledger rounds each task's cost up
                use.add_cost(heard.segments[-1].task, heard.cost - use.costs.total())
            use.channel = heard.channel
            keep_transcription(output, heard, asked.response_format, await self._most_gas(use))

        return JobPlan(run, 0)


async def _answer_chat(
    jobs: Jobs, route: str, request: Request, limits: _GenerationLimits, preferred: Preferences
) -> Response:
    async def receive(body: Folder) -> JobRequest:
        part = Part("", "", await body.receive(request, _MAX_CHAT_BYTES))
        return JobRequest.of(route, "chat", request, limits, body, [part])

    return await answer(request, jobs, receive, preferred)


def router(jobs: Jobs, *, is_play: bool) -> APIRouter:
    routes = APIRouter(prefix="/v1", tags=["OpenAI"], responses=_ANSWERS)
    planner = _Planner(jobs.client, is_play=is_play)
    jobs.planners |= {**dict.fromkeys(_PROTOCOLS, planner.plan_chat), "transcriptions": planner.plan_transcription}

    @routes.post("/chat/completions", openapi_extra=_example(messages=[{"role": "user", "content": _QUESTION}]))
    async def create_chat_completion(
        request: Request, limits: _LimitsInUrl, preferred: PreferencesFromHeaders
    ) -> Response:
        """A language model's answer to `messages`. With `stream`, it comes as it is made."""
        return await _answer_chat(jobs, "chat", request, limits, preferred)

    @routes.post("/responses", openapi_extra=_example(input=_QUESTION))
    async def create_response(request: Request, limits: _LimitsInUrl, preferred: PreferencesFromHeaders) -> Response:
        """A language model's answer to `input`, which has the whole conversation."""
        return await _answer_chat(jobs, "responses", request, limits, preferred)

    @routes.post("/completions", openapi_extra=_example(prompt=_QUESTION))
    async def create_completion(request: Request, limits: _LimitsInUrl, preferred: PreferencesFromHeaders) -> Response:
        """A language model's answer to `prompt`, which it reads as a user's message."""
        return await _answer_chat(jobs, "completions", request, limits, preferred)

    @routes.post("/audio/translations", include_in_schema=False)
    async def refuse_translation() -> Response:
        raise NotFound(
            "the gateway does not translate", fix="/v1/audio/transcriptions gives the text in its own language"
        )

    @routes.post("/audio/transcriptions", openapi_extra={"requestBody": {"content": _FORM_BODY}})
    async def create_transcription(
        request: Request, limits: _LimitsInUrl, preferred: PreferencesFromHeaders
    ) -> Response:
        """What is said in the form's `file`, a recording of any length."""

        async def receive(body: Folder) -> JobRequest:
            parts, fields = await body.receive_form(request, _MAX_AUDIO_BYTES, _MAX_FIELDS)
            if [part.field for part in parts] != ["file"]:
                raise Refused(
                    "the body is not a form with one file", field="file", fix="send it as curl -F file=@talk.mp3 does"
                )
            part = parts[0]._replace(path=body.rename(parts[0].path, "file"))  # errors name it
            return JobRequest.of("transcriptions", "transcribe", request, limits, body, [part], fields=fields)

        return await answer(request, jobs, receive, preferred)

    return routes


def _read_object(file: Path) -> dict[str, Any]:
    body = as_utf8(file.read_bytes(), "the body", "body")
    check_count(body, "send a shorter conversation, or fewer tools")
    return parse_json(mended_json(body), dict[str, Any], "the body", "body", "a JSON object")
