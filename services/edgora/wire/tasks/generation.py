"""Models that generate text from a conversation or from speech: their classes, calls and outputs (generation.md)."""

import re
from dataclasses import asdict, dataclass, fields
from typing import Annotated, Any, Final, Literal, Self

import msgspec
from msgspec import Meta

from edgora.foundation.decoding import prepared
from edgora.wire.encoding.codec import U32, WireStruct, encode
from edgora.wire.encoding.large_json import check_json_depth
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import GENERATING_RUNTIME

Skill = Literal["chat", "transcribe"]

BEGIN_FUEL: Final = 1_000_000
"""For reading a call. It is all that a refused one costs."""
SAMPLE_RATE: Final = 16_000
WINDOW_SAMPLES: Final = 30 * SAMPLE_RATE
MAX_SEED: Final = 2**31 - 1
MAX_STOPS, MAX_STOP_LENGTH = 16, 256
MOST_BYTES_PER_TOKEN: Final = 16
"""A call with more for each token of the context is refused before it is split into tokens."""
FRAME_HEAD: Final = 5
NAME_LETTERS: Final = "A-Za-z0-9_./-"
MAX_TOOLS: Final = 128
TOOL_NAME: Final = r"\A[A-Za-z0-9_.:-]{1,128}\Z"
MAX_PROMPT_LENGTH: Final = 4_096
BEYOND_CONTEXT, BAD_GRAMMAR = "the messages have ", "the {} cannot be followed: "
"""A server's refusal is only text. A client knows its kind by how it begins."""
_MAX_SCHEMA_BYTES, _MAX_JSON_DEPTH, _MAX_REFERENCE_LEVELS = 2**16, 32, 768
"""The levels at which each $ref stands add up to a bound on the depth of a schema whose references are followed."""
_GRAMMAR_FUEL, _FUEL_PER_SCHEMA_BYTE = 50_000_000, 10_000


class Message(WireStruct, frozen=True):
    role: Literal["system", "user", "assistant"]
    content: str


class ChatCall(WireStruct, frozen=True):
    messages: Annotated[tuple[Message, ...], Meta(min_length=1)]
    max_tokens: Annotated[int, Meta(ge=1, le=2**31)]
    temperature: Annotated[int, Meta(ge=0, le=2_000)]
    """In thousandths, as `top_p`. If either is 0, the likeliest token is taken."""
    top_p: Annotated[int, Meta(ge=0, le=1_000)]
    seed: Annotated[int, Meta(ge=0, le=MAX_SEED)]
    stop: Annotated[
        tuple[Annotated[str, Meta(min_length=1, max_length=MAX_STOP_LENGTH)], ...], Meta(max_length=MAX_STOPS)
    ]

    def __repr__(self) -> str:
        return "ChatCall(hidden)"


class Tool(WireStruct, frozen=True):
    name: Annotated[str, Meta(pattern=TOOL_NAME)]
    description: str
    parameters: str
    """A JSON schema."""


class FunctionCall(WireStruct, frozen=True):
    name: str
    arguments: str
    """A JSON object."""


class LongMessage(Message, frozen=True):
    role: Literal["system", "user", "assistant", "tool"]  # type: ignore[assignment]
    tool_calls: tuple[FunctionCall, ...] = ()


class LongChatCall(ChatCall, frozen=True):
    """A call that needs more than a `ChatCall` can say. Its output ends with a `LongEnding`."""

    messages: Annotated[tuple[LongMessage, ...], Meta(min_length=1)]
    schema: str = ""
    """The JSON schema of the answer's text, if it has one."""
    tools: Annotated[tuple[Tool, ...], Meta(max_length=MAX_TOOLS)] = ()
    requires_tool: bool = False
    continues: bool = False
    """Whether the last message is the beginning of the answer."""

    @property
    def _schema_bytes(self) -> int:
        return len("".join((self.schema, *(tool.name + tool.parameters for tool in self.tools))).encode())

    @property
    def grammar_fuel(self) -> int:
        """The price of compiling its schemas."""
        return self._schema_bytes and _GRAMMAR_FUEL + _FUEL_PER_SCHEMA_BYTE * self._schema_bytes

    def check_schemas(self) -> None:
        """Raise Refused for a schema that is no JSON object, or is beyond a limit."""
        if (size := self._schema_bytes) > _MAX_SCHEMA_BYTES:
            detail = f"the schemas have {size:,} bytes together, and {_MAX_SCHEMA_BYTES:,} are allowed"
            field = "schema" if 2 * len(self.schema.encode()) > size else "tools"
            raise Refused(detail, field=field, fix="leave out descriptions, or send fewer")
        parse_object(self.schema or "{}", "schema")
        for tool in self.tools:
            parse_object(tool.parameters, "tools")


def parse_object(text: str, field: str) -> dict[str, Any]:
    """Read a schema, or the arguments of a call. Its limits protect native code that recurses. Raises Refused."""
    check_json_depth(text, field, field)
    try:
        value = msgspec.json.decode(text, type=dict[str, Any])
    except msgspec.DecodeError as error:
        raise Refused(f"{field}: {text!r:.60} is no JSON object: {error}", field=field) from None
    level: list[Any] = [value]
    references = 0
    for depth in range(1, _MAX_JSON_DEPTH + 1):
        references += depth * sum(isinstance(part, dict) and "$ref" in part for part in level)
        items = (item for part in level for item in (part.values() if isinstance(part, dict) else part))
        level = [item for item in items if isinstance(item, dict | list)]
    if level:
        raise Refused(f"{field}: the JSON has more than {_MAX_JSON_DEPTH} levels", field=field, fix="flatten it")
    if references > _MAX_REFERENCE_LEVELS:
        detail = f"{field}: the levels of its $refs add up to {references:,}, and {_MAX_REFERENCE_LEVELS} are allowed"
        raise Refused(detail, field=field, fix="ask for its parts one by one")
    return value


class SpeechCall(WireStruct, frozen=True):
    samples: Annotated[bytes, Meta(min_length=2, max_length=2 * WINDOW_SAMPLES)]
    """One channel of 16 bits, little-endian. No server parses a stranger's audio file."""
    language: Annotated[str, Meta(max_length=3)]
    """Empty lets the model choose."""

    def __repr__(self) -> str:
        return "SpeechCall(hidden)"


class LongSpeechCall(SpeechCall, frozen=True):
    """A call whose output ends with a `LongEnding`, which has the times of its phrases."""

    prompt: Annotated[str, Meta(max_length=MAX_PROMPT_LENGTH)] = ""
    """The model takes it for what was said before."""
    temperature: Annotated[int, Meta(ge=0, le=1_000)] = 0


class Ending(WireStruct, frozen=True):
    reason: Literal["stop", "length"]
    prompt_tokens: U32
    tokens: U32
    language: str = ""
    heard_ms: U32 = 0
    """Where in its window the text of speech ends. 0 if the model has not said."""


class TimedText(WireStruct, frozen=True):
    start_ms: U32
    end_ms: U32
    text: str
    tokens: tuple[U32, ...]


class Hearing(WireStruct, frozen=True):
    """The phrases of a window of speech, and how sure the model is of them, in millionths."""

    phrases: tuple[TimedText, ...]
    mean_log_probability: int
    no_speech_probability: U32


class LongEnding(Ending, frozen=True):
    tool_calls: tuple[FunctionCall, ...] = ()
    ignores_tools: bool = False
    """Whether the model has not seen the call's optional tools, because its template knows none."""
    hearing: Hearing | None = None


def text_frame(text: str) -> bytes:
    """Frames are those in which a function's generator sends its values."""
    encoded = text.encode()
    return b"\1" + len(encoded).to_bytes(4) + encoded if text else b""


def ending_frame(ending: Ending) -> bytes:
    encoded = encode(ending)
    return b"\0" + len(encoded).to_bytes(4) + encoded


@dataclass(frozen=True, slots=True)
class TokenTariff:
    context: int
    """The most tokens of a prompt and its answer together."""
    window: int
    """The fuel for a window of audio."""
    prompt: int
    """The fuel for a token that is read."""
    token: int
    """The fuel for a token that is generated."""
    pair: int
    """The fuel for each pair of tokens, of which the later attends to the earlier."""
    memory: int
    """The bytes that any run needs beside the weights."""
    cache: int
    """The further bytes for each token."""

    def fuel(self, read: int, generated: int) -> int:
        pairs = (read + generated) * (read + generated - 1) // 2
        return BEGIN_FUEL + self.window + read * self.prompt + generated * self.token + pairs * self.pair

    def memory_bytes(self, tokens: int) -> int:
        return self.memory + tokens * self.cache


_ENGINE: Final = re.compile(
    rf"(\w+) name=([{NAME_LETTERS}]+)" + "".join(rf" {field.name}=([0-9]{{1,15}})" for field in fields(TokenTariff))
)


@dataclass(frozen=True, slots=True)
class GeneratingClass:
    """Like `classes.ModelClass`. Its users have no copy of the model, so the validators agree on its name too."""

    model: bytes
    mark: bytes
    skill: Skill
    name: str
    tariff: TokenTariff

    @classmethod
    def parse(cls, runtime: str, engine: str | None) -> Self | None:
        named, terms = GENERATING_RUNTIME.fullmatch(runtime), _ENGINE.fullmatch(engine or "")
        if named is None or terms is None or named[2] != terms[1]:
            return None
        skill, tariff = msgspec.convert(named[3], prepared(Skill)), TokenTariff(*map(int, terms.groups()[2:]))
        return cls(bytes.fromhex(named[1]), bytes.fromhex(named[2]), skill, terms[2], tariff)

    @property
    def runtime(self) -> str:
        return f"native/{self.model.hex()}/{self.mark.hex()}/{self.skill}"

    @property
    def engine(self) -> str:
        figures = " ".join(f"{name}={value}" for name, value in asdict(self.tariff).items())
        return f"{self.mark.hex()} name={self.name} {figures}"
