"""OpenAI's chat completions, and its older completions, whose prompt is taken as a user's message."""

import secrets
import time
from collections.abc import Iterator, Mapping
from typing import Any

from edgora.client import ChatReply
from edgora.gateway.openai_api.requests import AS_IT_IS, ChatProtocol, TextRequest, honoured, schema_of, server_event
from edgora.web.events import event_frame
from edgora.wire.errors import Refused


class _CompletionRequest(TextRequest):
    max_tokens: Any = None
    max_completion_tokens: Any = None
    response_format: dict[str, Any] = {}

    def keywords(self) -> dict[str, Any]:
        most = self.max_completion_tokens if self.max_tokens is None else self.max_tokens
        if self.max_completion_tokens not in (None, most):
            raise Refused("max_tokens and max_completion_tokens differ", field="max_tokens", fix="give one of them")
        return super().keywords() | {"max_tokens": most, "schema": schema_of(self.response_format, "response_format")}


class _ChatRequest(_CompletionRequest):
    messages: Any
    tools: Any = None
    tool_choice: Any = None

    def keywords(self) -> dict[str, Any]:
        return super().keywords() | {"messages": self.messages, "tools": self.tools, "tool_choice": self.tool_choice}


class _PromptRequest(_CompletionRequest):
    prompt: Any

    def keywords(self) -> dict[str, Any]:
        match self.prompt:
            case str(text) | [str(text)]:
                return super().keywords() | {"messages": text}
        raise Refused(f"the prompt is {self.prompt!r:.60}", field="prompt", fix="send one text in each request")


class _Completion(ChatProtocol):
    """What both protocols share: an answer has one choice, and a stream ends with its usage."""

    def __init__(self, asked: TextRequest, prefix: str, chunk_kind: str) -> None:
        self.asked = asked
        self._head = {"id": f"{prefix}-{secrets.token_hex(12)}", "created": int(time.time()), "model": asked.model}
        self._head["object"] = chunk_kind

    def error_event(self, error: Mapping[str, Any]) -> bytes:
        return server_event({"error": error})

    def _with_choice(self, reply: ChatReply | None, **fields: object) -> dict[str, Any]:
        choice = {"index": 0, **fields, "logprobs": None, "finish_reason": reply and reply.finish_reason}
        return {**self._head, "choices": [choice], **({"edgora": self.own_fields(reply)} if reply else {})}

    def _closing(self, reply: ChatReply, **fields: object) -> Iterator[bytes]:
        yield server_event(self._with_choice(reply, **fields))
        if self.asked.stream_options.include_usage:
            yield server_event({**self._head, "choices": [], "usage": _usage(reply)})
        yield event_frame(b"[DONE]")


class ChatCompletion(_Completion):
    field_names = {"schema": "response_format"}

    def __init__(self, fields: Mapping[str, Any]) -> None:
        super().__init__(honoured(_ChatRequest, fields, AS_IT_IS), "chatcmpl", "chat.completion.chunk")
        self._role = {"role": "assistant"}

    def _delta(self, **fields: object) -> dict[str, object]:
        """Only the first has the role, because clients join the texts of all."""
        role, self._role = self._role, {}
        return {**role, **fields}

    def text_events(self, text: str) -> Iterator[bytes]:
        yield server_event(self._with_choice(None, delta=self._delta(content=text)))

    def last_events(self, reply: ChatReply) -> Iterator[bytes]:
        for index, call in enumerate(reply.message.get("tool_calls", ())):
            yield server_event(self._with_choice(None, delta=self._delta(tool_calls=[{"index": index, **call}])))
        yield from self._closing(reply, delta=self._delta(content=""))

    def document(self, reply: ChatReply) -> dict[str, Any]:
        whole = self._with_choice(reply, message=reply.message | {"refusal": None})
        return whole | {"object": "chat.completion", "usage": _usage(reply)}


class TextCompletion(_Completion):
    field_names = {"schema": "response_format", "messages": "prompt"}

    def __init__(self, fields: Mapping[str, Any]) -> None:
        super().__init__(honoured(_PromptRequest, fields, AS_IT_IS), "cmpl", "text_completion")

    def text_events(self, text: str) -> Iterator[bytes]:
        yield server_event(self._with_choice(None, text=text))

    def last_events(self, reply: ChatReply) -> Iterator[bytes]:
        return self._closing(reply, text="")

    def document(self, reply: ChatReply) -> dict[str, Any]:
        return self._with_choice(reply, text=reply.text) | {"usage": _usage(reply)}


def _usage(reply: ChatReply) -> dict[str, int]:
    read, made = reply.prompt_tokens, reply.tokens
    return {"prompt_tokens": read, "completion_tokens": made, "total_tokens": read + made}
