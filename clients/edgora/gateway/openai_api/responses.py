"""OpenAI's Responses, without stored state: each request has the whole conversation."""

import secrets
import time
from collections.abc import Iterator, Mapping
from itertools import count
from typing import Any, Literal

from edgora.client import ChatReply
from edgora.gateway.fields import NullAsAbsent
from edgora.gateway.openai_api.requests import AS_IT_IS, ChatProtocol, TextRequest, honoured, schema_of, server_event
from edgora.wire.errors import Refused

_NO_STATE = "send the whole conversation as input; Vercel's SDK does so with providerOptions: {openai: {store: false}}"


class _Text(NullAsAbsent, extra="forbid"):
    format: dict[str, Any] = {}
    verbosity: Literal["medium"] = "medium"


class _ResponseRequest(TextRequest):
    input: Any
    instructions: str | None = None
    max_output_tokens: Any = None
    text: _Text = _Text()
    tools: Any = []
    tool_choice: Any = "auto"

    def keywords(self) -> dict[str, Any]:
        system = [{"role": "system", "content": self.instructions}] if self.instructions else []
        return super().keywords() | {
            "messages": [*system, *_messages(self.input)],
            "max_tokens": self.max_output_tokens,
            "schema": schema_of(self.text.format, "text.format"),
            "tools": self.tools,
            "tool_choice": self.tool_choice,
        }


def _messages(items: object) -> list[dict[str, Any]]:
    if isinstance(items, str):
        return [{"role": "user", "content": items}]
    if not (isinstance(items, list) and all(isinstance(item, dict) for item in items)):
        raise Refused(f"the input is {items!r:.60}", field="input", fix="give a text, or a list of messages")
    messages: list[dict[str, Any]] = []
    for index, item in enumerate(items):
        match item.get("type") or "message":
            case "message":
                own = {key: value for key, value in item.items() if key not in {"type", "id", "status", "phase"}}
                messages.append(own | {"content": _content(item.get("content"))})
            case "function_call":
                if not messages or messages[-1].get("role") != "assistant":
                    messages.append({"role": "assistant"})
                earlier = messages[-1].get("tool_calls")
                call = {"id": item.get("call_id"), "function": item}
                messages[-1]["tool_calls"] = [*earlier, call] if isinstance(earlier, list) else [call]
            case "function_call_output":
                content = _content(item.get("output"))
                messages.append({"role": "tool", "tool_call_id": item.get("call_id"), "content": content})
            case kind:
                fix = _NO_STATE if kind == "item_reference" else "give message, function_call or function_call_output"
                raise Refused(f"input[{index}] has the type {kind!r:.60}", field=f"input[{index}].type", fix=fix)
    return messages


def _content(content: object) -> object:
    """The SDK refuses the parts that are no text."""
    match content:
        case list():
            return list(map(_content, content))
        case {"type": "input_text" | "output_text", "text": text}:
            return {"type": "text", "text": text}
    return content


class ModelResponse(ChatProtocol):
    """One response. Its output is a message, a call of a function, or both in this order."""

    asked: _ResponseRequest
    field_names = {"schema": "text.format", "messages": "input", "max_tokens": "max_output_tokens"}

    def __init__(self, fields: Mapping[str, Any]) -> None:
        for name in "previous_response_id", "conversation":
            if fields.get(name) is not None:
                raise Refused("the gateway stores no conversation", field=name, fix=_NO_STATE)
        self.asked, key = honoured(_ResponseRequest, fields, AS_IT_IS), secrets.token_hex(12)
        repeated = {"model", "instructions", "max_output_tokens", "temperature", "top_p", "tools", "tool_choice"}
        self._head = {
            "id": f"resp_{key}",
            "object": "response",
            "created_at": int(time.time()),
            **self.asked.model_dump(include=repeated),
            "text": {"format": self.asked.text.format or {"type": "text"}},
            "metadata": fields.get("metadata") or {},
            "parallel_tool_calls": False,
            "store": False,
            "error": None,
        }
        self._message = {"id": f"msg_{key}", "type": "message", "role": "assistant"}
        self._place = {"item_id": self._message["id"], "output_index": 0, "content_index": 0}
        self._numbers, self._has_begun = count(), False

    def text_events(self, text: str) -> Iterator[bytes]:
        yield from self._first_events(has_message=True)
        yield self._event("response.output_text.delta", **self._place, delta=text, logprobs=[])

    def last_events(self, reply: ChatReply) -> Iterator[bytes]:
        document = self.document(reply)
        yield from self._first_events(has_message=not reply.tool_calls)
        for index, item in enumerate(document["output"]):
            if item["type"] == "message":
                yield self._event("response.output_text.done", **self._place, text=reply.text, logprobs=[])
                yield self._event("response.content_part.done", **self._place, part=_part(reply.text))
            else:
                place, arguments = {"item_id": item["id"], "output_index": index}, item["arguments"]
                begun = item | {"arguments": "", "status": "in_progress"}
                yield self._event("response.output_item.added", output_index=index, item=begun)
                yield self._event("response.function_call_arguments.delta", **place, delta=arguments)
                yield self._event(
                    "response.function_call_arguments.done", **place, name=item["name"], arguments=arguments
                )
            yield self._event("response.output_item.done", output_index=index, item=item)
        yield self._event(f"response.{document['status']}", response=document)

    def error_event(self, error: Mapping[str, Any]) -> bytes:
        """The event's type has the error's fields, but clients raise only for those under "error"."""
        return self._event("error", code=error["code"], message=error["message"], param=error["param"], error=error)

    def document(self, reply: ChatReply) -> dict[str, Any]:
        status = "incomplete" if reply.finish_reason == "length" else "completed"
        output: list[dict[str, Any]] = []
        if reply.text or not reply.tool_calls:
            output.append({**self._message, "status": status, "content": [_part(reply.text)]})
        for call in reply.tool_calls:
            ids = {"id": call.id.replace("call_", "fc_"), "call_id": call.id}
            output.append({**call._asdict(), **ids, "type": "function_call", "status": status})
        return self._head | {
            "status": status,
            "incomplete_details": {"reason": "max_output_tokens"} if status == "incomplete" else None,
            "output": output,
            "usage": {
                "input_tokens": reply.prompt_tokens,
                "input_tokens_details": {"cached_tokens": 0, "cache_write_tokens": 0},  # all tokens have one price
                "output_tokens": reply.tokens,
                "output_tokens_details": {"reasoning_tokens": 0},
                "total_tokens": reply.prompt_tokens + reply.tokens,
            },
            "edgora": self.own_fields(reply),
        }

    def _first_events(self, *, has_message: bool) -> Iterator[bytes]:
        if self._has_begun:
            return
        self._has_begun = True
        for kind in "response.created", "response.in_progress":
            yield self._event(kind, response=self._head | {"status": "in_progress", "output": []})
        if has_message:
            item = {**self._message, "status": "in_progress", "content": []}
            yield self._event("response.output_item.added", output_index=0, item=item)
            yield self._event("response.content_part.added", **self._place, part=_part(""))

    def _event(self, kind: str, /, **fields: object) -> bytes:
        return server_event({"type": kind, "sequence_number": next(self._numbers), **fields}, kind)


def _part(text: str) -> dict[str, object]:
    return {"type": "output_text", "text": text, "annotations": [], "logprobs": []}
