"""Checks what a user asks of a model for chat or speech, before anything is signed."""

import re
import secrets
from collections.abc import Mapping, Sequence
from numbers import Integral, Real
from typing import Any, NamedTuple

from edgora.client.generation.tools import checked_text, chosen_tools, earlier_call, present, schema_text
from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import (
    MAX_SEED,
    MAX_STOP_LENGTH,
    MAX_STOPS,
    ChatCall,
    LongChatCall,
    LongMessage,
    LongSpeechCall,
    Message,
)

Messages = str | Sequence[Mapping[str, Any]]

MAX_TOKENS, TEMPERATURE = 512, 0.3
_PROMPT_BYTES = 221
"""Whisper reads 222 tokens of a prompt, to which it adds a space. The client has no tokenizer, and a byte can be a token."""
_ROLES: Mapping[str, Any] = {role: role for role in ("system", "user", "assistant", "tool")} | {"developer": "system"}
_OWN_KEYS = {"assistant": ("tool_calls", "parsed"), "tool": ("tool_call_id",)}
"""Beside role, content and name. OpenAI's client repeats a typed answer's content as `parsed`."""
_FORM = 'give a text, or a list such as [{"role": "user", "content": "Hello"}]'


class ChatRequest(NamedTuple):
    call: ChatCall
    ignored: tuple[str, ...]
    """What was given, and is not part of the call."""


def chat_request(
    messages: object,
    max_tokens: object,
    temperature: object,
    top_p: object,
    seed: object,
    stop: object,
    schema: object,
    tools: object,
    tool_choice: object,
) -> ChatRequest:
    """None stands for an argument's default. Raises Refused."""
    if isinstance(messages, str):
        messages = [{"role": "user", "content": messages}]
    if not isinstance(messages, list | tuple):
        raise Refused(f"the messages are a {type(messages).__name__}", field="messages", fix=_FORM)
    read = tuple(_message(message, f"messages[{index}]") for index, message in enumerate(messages))
    if not any(message.content.strip() for message in read):
        raise Refused("the messages have no text", field="messages", fix=_FORM)
    stops: Any = [stop] if isinstance(stop, str) else () if stop is None else stop
    fix = f"give up to {MAX_STOPS} texts of 1 to {MAX_STOP_LENGTH} characters"
    is_list = isinstance(stops, list | tuple) and len(stops) <= MAX_STOPS
    if not is_list or not all(0 < len(checked_text(one, "stop")) <= MAX_STOP_LENGTH for one in stops):
        raise Refused(f"stop is {stop!r:.60}", field="stop", fix=fix)
    seed = secrets.randbelow(MAX_SEED) if seed is None else seed
    sampling = (
        int(_number(MAX_TOKENS if max_tokens is None else max_tokens, "max_tokens", Integral, 1, 2**31)),
        round(1000 * _number(TEMPERATURE if temperature is None else temperature, "temperature", Real, 0, 2)),
        round(1000 * _number(1 if top_p is None else top_p, "top_p", Real, 0, 1)),
        int(_number(seed, "seed", Integral, -(2**63), 2**64)) % (MAX_SEED + 1),
        tuple(checked_text(one, "stop") for one in stops),
    )
    text = "" if schema is None else schema_text(schema, "schema")
    chosen, is_required = chosen_tools(() if tools is None else tools, "auto" if tool_choice is None else tool_choice)
    continues = len(read) > 1 and read[-1].role == "assistant" and not (read[-1].tool_calls or text or is_required)
    ignored = ("messages.name",) if any(one.get("name") and one["role"] != "tool" for one in messages) else ()
    if text or chosen or continues or any(one.role == "tool" or one.tool_calls for one in read):
        ordered = tuple(read[index] for index in _order(messages))
        call = LongChatCall(ordered, *sampling, text, chosen, is_required, continues)
        call.check_schemas()
        return ChatRequest(call, ignored)
    plain = tuple(Message(_ROLES[one.role], one.content) for one in read)  # which servers of every version take
    return ChatRequest(ChatCall(plain, *sampling), ignored)


def speech_request(language: object, prompt: object, temperature: object) -> LongSpeechCall:
    """Return a call that lacks only its samples. Raises Refused."""
    language = language or ""
    if not (isinstance(language, str) and re.fullmatch("|[a-z]{2,3}", language)):
        raise Refused(f"the language is {language!r:.60}", field="language", fix='give its code, such as "en"')
    text = checked_text(prompt or "", "prompt").strip()
    if (size := len(text.encode())) > _PROMPT_BYTES:
        detail = f"the prompt has {size:,} bytes, and only {_PROMPT_BYTES} are sure to fit the model's 222 tokens"
        raise Refused(detail, field="prompt", fix=f"shorten it to {_PROMPT_BYTES} bytes of UTF-8")
    return LongSpeechCall(b"", language, text, round(1000 * _number(temperature or 0, "temperature", Real, 0, 1)))


def _order(messages: Sequence[Mapping[str, Any]]) -> list[int]:
    """A model sees no ids, so the results of tools are put into the order of their calls."""
    places, turn = [], 0
    ids: dict[str, int] = {}
    for index, message in enumerate(messages):
        if message["role"] == "tool":
            places.append((turn, ids.get(str(message.get("tool_call_id")), len(ids))))
        else:
            turn, ids = index, {str(call.get("id")): n for n, call in enumerate(message.get("tool_calls") or ())}
            places.append((turn, -1))
    return sorted(range(len(messages)), key=places.__getitem__)


def _number(value: Any, field: str, kind: type, least: int, most: int) -> Any:
    is_number = isinstance(value, kind) and not isinstance(value, bool)
    if not (is_number and least <= value <= most):
        fix = f"give a {'whole ' * (kind is Integral)}number from {least:,} to {most:,}"
        raise Refused(f"{field} is {value!r:.60}", field=field, fix=fix)
    return value


def _message(message: object, field: str) -> LongMessage:
    if not isinstance(message, Mapping):
        raise Refused(f"{field} is a {type(message).__name__}", field=field, fix=_FORM)
    role, content = message.get("role"), message.get("content")
    if not isinstance(role, str) or role not in _ROLES:
        raise Refused(f"{field} has the role {role!r:.60}", field=f"{field}.role", fix=f"give {', '.join(_ROLES)}")
    for key, value in message.items():
        is_known = key in {"role", "content", "name", *_OWN_KEYS.get(role, ())}
        if value and not is_known:  # OpenAI's clients send an answer back with its empty fields
            detail = f"{field} has {key!r:.60}, which the model would not see"
            raise Refused(detail, field=f"{field}.{key!s:.60}", fix="give only role and content")
    if not isinstance(listed := message.get("tool_calls") or (), list | tuple):
        raise Refused(f"{field}.tool_calls is {listed!r:.60}", field=f"{field}.tool_calls", fix="give a list")
    calls = tuple(earlier_call(call, f"{field}.tool_calls[{index}]") for index, call in enumerate(listed))
    field += ".content"
    if content is None and role == "assistant":
        content = ""
    if isinstance(content, list | tuple):
        content = "\n".join(_part(part, field) for part in content)
    return LongMessage(_ROLES[role], checked_text(content, field), calls)


def _part(part: object, field: str) -> str:
    if not isinstance(part, Mapping) or present(part).keys() != {"type", "text"} or part["type"] != "text":
        fix = 'the model reads only parts such as {"type": "text", "text": "Hello"}'
        raise Refused(f"{field} has the part {part!r:.60}", field=field, fix=fix)
    return checked_text(part["text"], field)
