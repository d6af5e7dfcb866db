"""Checks what a user asks of a model for chat, before anything is signed."""

import re
import secrets
from collections.abc import Mapping, Sequence
from numbers import Integral, Real
from typing import Any

from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import MAX_SEED, MAX_STOP_LENGTH, MAX_STOPS, ChatCall, Message

__all__ = ["Messages", "chat_call"]

Messages = str | Sequence[Mapping[str, Any]]

_ROLES: Mapping[str, Any] = {"system": "system", "developer": "system", "user": "user", "assistant": "assistant"}
_NO_TEXT = re.compile("[\0\ud800-\udfff]")
_FORM = 'give a text, or a list such as [{"role": "user", "content": "Hello"}]'


def chat_call(
    messages: object, max_tokens: object, temperature: object, top_p: object, seed: object, stop: object
) -> ChatCall:
    """Raises Refused."""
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
    if not is_list or not all(0 < len(_text(one, "stop")) <= MAX_STOP_LENGTH for one in stops):
        raise Refused(f"stop is {stop!r:.60}", field="stop", fix=fix)
    seed = secrets.randbelow(MAX_SEED) if seed is None else seed
    return ChatCall(
        read,
        int(_number(max_tokens, "max_tokens", Integral, 1, 2**31)),
        round(1000 * _number(temperature, "temperature", Real, 0, 2)),
        round(1000 * _number(top_p, "top_p", Real, 0, 1)),
        int(_number(seed, "seed", Integral, -(2**63), 2**64)) % (MAX_SEED + 1),
        tuple(stops),
    )


def _number(value: Any, field: str, kind: type, least: int, most: int) -> Any:
    is_number = isinstance(value, kind) and not isinstance(value, bool)
    if not (is_number and least <= value <= most):
        fix = f"give a {'whole ' * (kind is Integral)}number from {least:,} to {most:,}"
        raise Refused(f"{field} is {value!r:.60}", field=field, fix=fix)
    return value


def _message(message: object, field: str) -> Message:
    if not isinstance(message, Mapping):
        raise Refused(f"{field} is a {type(message).__name__}", field=field, fix=_FORM)
    role, content = message.get("role"), message.get("content")
    if not isinstance(role, str) or role not in _ROLES:
        raise Refused(f"{field} has the role {role!r:.60}", field=f"{field}.role", fix=f"give {', '.join(_ROLES)}")
    for key, value in message.items():
        if key not in {"role", "content"} and value:  # OpenAI's clients send an answer back with its empty fields
            detail = f"{field} has {key!r:.60}, which the model would not see"
            raise Refused(detail, field=f"{field}.{key!s:.60}", fix="give only role and content")
    field += ".content"
    if isinstance(content, list | tuple):
        content = "\n".join(_part(part, field) for part in content)
    return Message(_ROLES[role], _text(content, field))


def _part(part: object, field: str) -> str:
    if not isinstance(part, Mapping) or part.keys() != {"type", "text"} or part["type"] != "text":
        fix = 'the model reads only parts such as {"type": "text", "text": "Hello"}'
        raise Refused(f"{field} has the part {part!r:.60}", field=field, fix=fix)
    return _text(part["text"], field)


def _text(text: object, field: str) -> str:
    if not isinstance(text, str):
        raise Refused(f"{field} is {text!r:.60}", field=field, fix="give a text")
    if odd := _NO_TEXT.search(text):
        fix = "remove it; a file may have been read in the wrong encoding"
        raise Refused(f"{field} has the character {odd[0]!a} at {odd.start():,}", field=field, fix=fix)
    return str(text)
