"""What OpenAI's protocols share. A field is honoured, or changes nothing, or is refused by its name."""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from typing import Any, ClassVar

import msgspec
from pydantic import BaseModel

from edgora.client import ChatReply
from edgora.gateway.fields import NullAsAbsent
from edgora.gateway.options import Limits
from edgora.web.events import event_frame
from edgora.wire.errors import Refused

_HARMLESS = frozenset(
    (
        *("user", "safety_identifier", "metadata", "service_tier", "prediction"),
        *("prompt_cache_key", "prompt_cache_retention", "prompt_cache_options"),
        "parallel_tool_calls",  # it allows several calls in one answer, and demands none
    )
)
"""No value of these asks for another answer."""
AS_IT_IS: Mapping[str, tuple[object, ...]] = {
    **dict.fromkeys(("n", "best_of", "repetition_penalty"), (1,)),
    **dict.fromkeys(("frequency_penalty", "presence_penalty", "top_logprobs"), (0,)),
    **dict.fromkeys(("logprobs", "echo", "background"), (False,)),
    "logit_bias": ({},),
    "suffix": ("",),
    "functions": ([],),
    "function_call": ("none", "auto"),
    "modalities": (["text"],),
    "verbosity": ("medium",),
    "reasoning_effort": ("none",),
    "reasoning": ({}, {"effort": "none"}),
    "truncation": ("disabled",),
    "include": ([], ["reasoning.encrypted_content"]),
}
"""Values that ask for what happens anyway. Many clients send them unasked."""


class _StreamOptions(NullAsAbsent, extra="forbid"):
    include_usage: bool = False
    include_obfuscation: bool = False


class TextRequest(BaseModel):
    """The fields of every request for text. The SDK checks those that have no type here."""

    model: str = "chat"
    temperature: Any = None
    top_p: Any = None
    seed: Any = None
    stop: Any = None
    stream: bool = False
    stream_options: _StreamOptions = _StreamOptions()
    store: bool = False

    def keywords(self) -> dict[str, Any]:
        """Return the arguments of the SDK's `chat`. Raises Refused."""
        return {name: getattr(self, name) for name in ("model", "temperature", "top_p", "seed", "stop")}


class ChatProtocol(ABC):
    """One request in one protocol, which writes its answer as a document and as server-sent events."""

    asked: TextRequest
    field_names: ClassVar[Mapping[str, str]]
    """What the protocol calls the SDK's arguments."""
    most_gas = 0
    """The most wei that gas may add to the answer's cost. It is set once the answer is whole."""

    @abstractmethod
    def text_events(self, text: str) -> Iterator[bytes]: ...

    @abstractmethod
    def last_events(self, reply: ChatReply) -> Iterator[bytes]: ...

    @abstractmethod
    def error_event(self, error: Mapping[str, Any]) -> bytes: ...

    @abstractmethod
    def document(self, reply: ChatReply) -> dict[str, Any]: ...

    def ignored(self, reply: ChatReply) -> list[str]:
        own = {"store": self.asked.store, "include_obfuscation": self.asked.stream_options.include_obfuscation}
        return [*reply.ignored, *(name for name, is_asked in own.items() if is_asked)]

    def own_fields(self, reply: ChatReply) -> dict[str, Any]:
        """Return the answer's field `edgora`."""
        own = {"model": reply.model, **cost_fields(reply.cost, self.most_gas), "task": f"0x{reply.task.hex()}"}
        return {**own, "seed": reply.seed, "ignored": self.ignored(reply)}


def cost_fields(cost: int, most_gas: int) -> dict[str, str]:
    """Return what the field `edgora` says about money. Where gas is free, that is only the cost."""
    return {"cost_wei": str(cost), **({"max_settling_wei": str(most_gas)} if most_gas else {})}


def honoured[Asked: BaseModel](
    kind: type[Asked], fields: Mapping[str, Any], as_it_is: Mapping[str, tuple[object, ...]]
) -> Asked:
    """Raises Refused or ValidationError."""
    given = {name: value for name, value in fields.items() if value is not None and name not in _HARMLESS}
    for name, value in given.items():
        stated = {key: one for key, one in value.items() if one is not None} if isinstance(value, dict) else value
        if name not in kind.model_fields and stated not in as_it_is.get(name, ()):
            fix = f"leave it out; there are {', '.join(kind.model_fields)}"
            fix = f"put it into the URL, as ?{name}=..." if name in Limits.model_fields else fix
            raise Refused(f"{name[:80]}={value!r:.60} would not be honoured", field=name[:80], fix=fix)
    return kind.model_validate(given)


def schema_of(form: Mapping[str, Any], field: str) -> object:
    """Return the JSON schema that a format asks for, or None for free text. Raises Refused."""
    kind, inner = form.get("type"), form.get("json_schema") or form
    schema = inner.get("schema") if isinstance(inner, Mapping) else None
    if kind in ("json_schema", "json_object") and schema is not None:
        return schema
    if kind == "json_object":
        return {"type": "object"}
    if kind != "text" and any(form.values()):
        fix = "give the type text, json_object, or json_schema with a schema"
        raise Refused(f"{field} is {form!r:.80}", field=field, fix=fix)
    return None


def server_event(data: object, name: str = "") -> bytes:
    return event_frame(msgspec.json.encode(data), name)
