"""OpenAI's protocols for chat and transcriptions. A field that would not be honoured is refused."""

import asyncio
import secrets
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextvars import Context
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Literal, TypeVar

import msgspec
from fastapi import APIRouter, Query, Request, Response
from fastapi.responses import StreamingResponse
from pydantic import BaseModel, ConfigDict

from edgora.client import ChatReply, Transcription
from edgora.gateway.answers import JOB_HEADERS, answer_when_done
from edgora.gateway.channels import ChannelUse
from edgora.gateway.jobs import GatewayJob, JobPlan, Jobs, Output
from edgora.gateway.models import keep_json
from edgora.gateway.options import Limits
from edgora.gateway.problems import problem_of, problem_response
from edgora.gateway.spool import Folder
from edgora.wire.errors import Conflict, EdgoraError, NoRuntime, NotFound, Refused

__all__ = ["generating_names", "router"]

T = TypeVar("T")
Asked = TypeVar("Asked", bound=BaseModel)

_MAX_CHAT_BYTES, _MAX_AUDIO_BYTES = 2**22, 2**30
_MAX_FIELDS = 32
_LISTING_S = 5
_LOADING_S = 60
"""A gateway with play money starts with its platform, whose servers may still be loading their models for this long."""
_CHAT_AS_IT_IS: Mapping[str, tuple[object, ...]] = {
    "n": (1,),
    "frequency_penalty": (0,),
    "presence_penalty": (0,),
    "logprobs": (False,),
    "logit_bias": ({},),
    "store": (False,),
    "tools": ([],),
    "tool_choice": ("none",),
    "modalities": (["text"],),
    "response_format": ({"type": "text"},),
}
"""Values that ask for what happens anyway. Many clients send them unasked."""
_SPEECH_AS_IT_IS: Mapping[str, tuple[object, ...]] = {
    "temperature": ("0", "0.0"),
    "prompt": ("",),
    "stream": ("false",),
    "chunking_strategy": ("auto",),
    "timestamp_granularities[]": ("segment",),
}
_QUESTION = {"model": "chat", "messages": [{"role": "user", "content": "Why is the sky blue?"}]}
_CHAT_BODY = {"application/json": {"schema": {"type": "object"}, "example": _QUESTION}}
_FORM_BODY = {
    "multipart/form-data": {
        "schema": {"type": "object", "properties": {"file": {"type": "string", "format": "binary"}}}
    }
}


class _GenerationLimits(Limits):
    model_config = ConfigDict(extra="forbid")

    def keywords(self) -> dict[str, Any]:
        if self.channel is False:
            fix = "leave it out; verify=true waits until several servers agree"
            raise Refused("chat and speech always go through a channel", field="channel", fix=fix)
        return self.model_dump(exclude={"channel"}, exclude_defaults=True)


class _StreamOptions(BaseModel, extra="forbid"):
    include_usage: bool | None = None
    include_obfuscation: Literal[False] | None = None


class _ChatRequest(BaseModel):
    """The SDK checks what has no type here."""

    messages: Any
    model: str = "chat"
    max_tokens: Any = None
    max_completion_tokens: Any = None
    temperature: Any = None
    top_p: Any = None
    seed: Any = None
    stop: Any = None
    stream: bool = False
    user: str = ""
    """Tells OpenAI whom to blame for abuse, and has no effect on an answer."""
    stream_options: _StreamOptions = _StreamOptions()

    def keywords(self) -> dict[str, Any]:
        given = {name: getattr(self, name) for name in self.model_fields_set - {"stream", "stream_options", "user"}}
        if (most := given.pop("max_completion_tokens", None)) is not None and given.setdefault(
            "max_tokens", most
        ) != most:
            raise Refused("max_tokens and max_completion_tokens differ", field="max_tokens", fix="give one of them")
        return given


class _SpeechRequest(BaseModel):
    model: str = "transcribe"
    language: str | None = None
    response_format: Literal["json", "text", "verbose_json", "srt", "vtt"] = "json"


def _honoured(kind: type[Asked], fields: Mapping[str, Any], as_it_is: Mapping[str, tuple[object, ...]]) -> Asked:
    given = {name: value for name, value in fields.items() if value is not None}
    for name, value in given.items():
        if name not in kind.model_fields and value not in as_it_is.get(name, ()):
            fix = f"leave it out; there are {', '.join(kind.model_fields)}"
            fix = f"put it into the URL, as ?{name}=..." if name in Limits.model_fields else fix
            raise Refused(f"{name[:80]}={value!r:.60} would not be honoured", field=name[:80], fix=fix)
    return kind.model_validate(given)


async def generating_names(jobs: Jobs) -> list[str]:
    """Return what `model` may be on these routes. There are none while no node answers."""
    try:
        models = await asyncio.wait_for(jobs.client.generating_models(), _LISTING_S)
    except (EdgoraError, TimeoutError):
        return []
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

    @routes.post("/chat/completions", openapi_extra={"requestBody": {"content": _CHAT_BODY}})
    async def create_chat_completion(request: Request, limits: Annotated[_GenerationLimits, Query()]) -> Response:
        """A language model's answer to `messages`. With `stream`, it comes as it is made."""
        jobs.check_room()
        with jobs.spool.incoming() as body:
            asked = await asyncio.to_thread(_read_chat, await body.receive(request, _MAX_CHAT_BYTES))
            options, completion = asked.keywords() | limits.keywords(), _Completion(asked)

            async def ask(use: ChannelUse) -> ChatReply:
                if not asked.stream:
                    return await edge.chat(on_cost=use.add_cost, **options)
                async for text in (stream := edge.chat_stream(on_cost=use.add_cost, **options)):
                    completion.add({"content": text})
                assert stream.reply is not None
                return stream.reply

            async def run(_: Jobs, output: Output) -> None:
                reply = await generated(partial(ask, output.in_channel))
                output.in_channel = ChannelUse(reply.channel, Counter({reply.task: reply.cost}))
                keep_json(output, completion.end(reply))

            if asked.stream:
                return await _streamed(request, jobs, JobPlan(run, 0), body, completion.events)
            return await answer_when_done(request, jobs, "chat", JobPlan(run, 0), body)

    @routes.post("/responses", include_in_schema=False)
    @routes.post("/completions", include_in_schema=False)
    async def refuse_other_protocol(request: Request) -> Response:
        fix = "use /v1/chat/completions, which is client.chat.completions.create"
        raise NotFound(f"the gateway has no {request.scope['path']}", fix=fix)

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
            if twice := [name for name, count in Counter(name for name, _ in fields).items() if count > 1]:
                raise Refused(f"{twice[0][:80]} is given twice", field=twice[0][:80], fix="give it once")
            asked = _honoured(_SpeechRequest, dict(fields), _SPEECH_AS_IT_IS)
            model = "transcribe" if asked.model == "whisper-1" else asked.model  # many clients can name no other
            options = {"model": model, "language": asked.language, **limits.keywords()}

            async def run(_: Jobs, output: Output) -> None:
                file = parts[0].path.rename(body.path / "file")  # errors name it
                heard = await generated(lambda: edge.transcribe(file, on_cost=output.in_channel.add_cost, **options))
                if heard.segments:  # the ledger rounds each task's cost up
                    output.in_channel.add_cost(heard.segments[-1].task, heard.cost - output.in_channel.costs.total())
                output.in_channel.channel = heard.channel
                _keep_transcription(output, heard, asked.response_format)

            return await answer_when_done(request, jobs, "transcribe", JobPlan(run, 0), body)

    return routes


def _read_chat(file: Path) -> _ChatRequest:
    try:
        fields = msgspec.json.decode(file.read_bytes().removeprefix(b"\xef\xbb\xbf"), type=dict[str, Any])
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise Refused(f"the body is not a JSON object: {error}", field="body", fix="/docs has an example") from None
    return _honoured(_ChatRequest, fields, _CHAT_AS_IT_IS)


class _Completion:
    """One answer, as chunks and as a whole."""

    def __init__(self, asked: _ChatRequest) -> None:
        self._head = {"id": f"chatcmpl-{secrets.token_hex(12)}", "created": int(time.time()), "model": asked.model}
        self._role, self._has_usage = {"role": "assistant"}, asked.stream_options.include_usage
        self.events = asyncio.Queue[bytes]()

    def _put(self, **fields: object) -> None:
        self.events.put_nowait(msgspec.json.encode({**self._head, "object": "chat.completion.chunk", **fields}))

    def add(self, delta: dict[str, str], reason: str | None = None, **fields: object) -> None:
        self._put(choices=[{"index": 0, "delta": self._role | delta, "finish_reason": reason}], **fields)
        self._role = {}

    def end(self, reply: ChatReply) -> dict[str, object]:
        read, made = reply.prompt_tokens, reply.tokens
        usage = {"prompt_tokens": read, "completion_tokens": made, "total_tokens": read + made}
        own = {"model": reply.model, "cost_wei": str(reply.cost), "task": f"0x{reply.task.hex()}", "seed": reply.seed}
        self.add({"content": ""}, reply.finish_reason, edgora=own)
        if self._has_usage:
            self._put(choices=[], usage=usage)
        message = {"role": "assistant", "content": reply.text, "refusal": None}
        choice = {"index": 0, "message": message, "logprobs": None, "finish_reason": reply.finish_reason}
        return {**self._head, "object": "chat.completion", "choices": [choice], "usage": usage, "edgora": own}


async def _streamed(
    request: Request, jobs: Jobs, work: JobPlan, body: Folder, events: asyncio.Queue[bytes]
) -> Response:
    """The head waits for the first event, so that a refusal has its status. A caller that hangs up cancels the job."""
    job = jobs.start("chat", work, body, is_awaited=False)
    hung_up = asyncio.ensure_future(request.receive())  # the body is read, so nothing else can come
    hung_up.add_done_callback(lambda _: job.task.cancelling() or job.task.cancel())
    job.task.add_done_callback(lambda _: events.put_nowait(b""))
    job.task.add_done_callback(lambda _: hung_up.cancel())

    async def lines(event: bytes) -> AsyncIterator[bytes]:
        while event:
            yield b"data: %b\n\n" % event
            event = await events.get()
        yield b"data: %b\n\n" % (b"[DONE]" if job.state == "succeeded" else bytes(_failure(request, job).body))

    if not (first := await events.get()):
        return _failure(request, job)
    headers = {JOB_HEADERS[0]: job.id, "X-Accel-Buffering": "no"}  # or nginx holds the pieces back
    return StreamingResponse(lines(first), headers=headers, media_type="text/event-stream")


def _failure(request: Request, job: GatewayJob) -> Response:
    return problem_response(job.problem or problem_of(Conflict("the job was cancelled")), request.scope["path"])


def _keep_transcription(output: Output, heard: Transcription, form: str) -> None:
    spoken = [segment for segment in heard.segments if segment.text]
    if cut := [f"{segment.start:.0f}-{segment.end:.0f}" for segment in spoken if segment.is_cut]:
        output.headers["Edgora-Cut-Seconds"] = ",".join(cut[:100])
    if form in {"json", "verbose_json"}:
        segments = [{"id": index, "start": s.start, "end": s.end, "text": s.text} for index, s in enumerate(spoken)]
        more = {"task": "transcribe", "language": heard.language, "duration": heard.seconds, "segments": segments}
        own = {"model": heard.model, "cost_wei": str(heard.cost)}
        keep_json(output, {"text": heard.text, **(more if form == "verbose_json" else {}), "edgora": own})
        return
    point = "," if form == "srt" else "."
    cues = (f"{n}\n{_clock(s.start, point)} --> {_clock(s.end, point)}\n{s.text}\n\n" for n, s in enumerate(spoken, 1))
    text = f"{heard.text}\n" if form == "text" else "WEBVTT\n\n" * (form == "vtt") + "".join(cues)
    output.content, output.media_type = output.folder.write(text.encode()), "text/plain; charset=utf-8"


def _clock(seconds: float, point: str) -> str:
    whole, ms = divmod(round(1000 * seconds), 1000)
    return f"{whole // 3600:02}:{whole // 60 % 60:02}:{whole % 60:02}{point}{ms:03}"
