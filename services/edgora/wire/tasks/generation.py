"""Models that generate text from a conversation or from speech: their classes, calls and outputs (generation.md)."""

import re
from dataclasses import asdict, dataclass, fields
from typing import Annotated, Final, Literal, Self

import msgspec
from msgspec import Meta

from edgora.wire.encoding.codec import U32, WireStruct, encode
from edgora.wire.tasks.runtimes import GENERATING_RUNTIME

__all__ = [
    "BEGIN_FUEL",
    "FRAME_HEAD",
    "MAX_SEED",
    "MAX_STOPS",
    "MAX_STOP_LENGTH",
    "MOST_BYTES_PER_TOKEN",
    "NAME_LETTERS",
    "SAMPLE_RATE",
    "WINDOW_SAMPLES",
    "ChatCall",
    "Ending",
    "GeneratingClass",
    "Message",
    "Skill",
    "SpeechCall",
    "TokenTariff",
    "ending_frame",
    "text_frame",
]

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


class SpeechCall(WireStruct, frozen=True):
    samples: Annotated[bytes, Meta(min_length=2, max_length=2 * WINDOW_SAMPLES)]
    """One channel of 16 bits, little-endian. No server parses a stranger's audio file."""
    language: Annotated[str, Meta(max_length=3)]
    """Empty lets the model choose."""

    def __repr__(self) -> str:
        return "SpeechCall(hidden)"


class Ending(WireStruct, frozen=True):
    reason: Literal["stop", "length"]
    prompt_tokens: U32
    tokens: U32
    language: str = ""
    heard_ms: U32 = 0
    """Where in its window the text of speech ends. 0 if the model has not said."""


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
        skill, tariff = msgspec.convert(named[3], Skill), TokenTariff(*map(int, terms.groups()[2:]))
        return cls(bytes.fromhex(named[1]), bytes.fromhex(named[2]), skill, terms[2], tariff)

    @property
    def runtime(self) -> str:
        return f"native/{self.model.hex()}/{self.mark.hex()}/{self.skill}"

    @property
    def engine(self) -> str:
        figures = " ".join(f"{name}={value}" for name, value in asdict(self.tariff).items())
        return f"{self.mark.hex()} name={self.name} {figures}"
