"""What `chat` and `transcribe` return."""

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, nullcontext
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from edgora.client.methods import to_its_end
from edgora.wire.units import Wei


class ToolCall(NamedTuple):
    """A model's request that you call one of your tools."""

    id: str
    """Give it as `tool_call_id` in the message with the result."""
    name: str
    arguments: str
    """A JSON object that fits the tool's parameters."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChatReply:
    """A model's answer. It prints as its text."""

    text: str
    finish_reason: Literal["stop", "length", "tool_calls"]
    """With "length", `max_tokens` or the model's context has cut it."""
    model: str
    prompt_tokens: int
    tokens: int
    seed: int
    """With this seed, the same request gets the same answer."""
    cost: Wei
    """In wei, without settlement fees."""
    server: int
    task: bytes
    """The task in which it is filed."""
    channel: Any = field(repr=False, compare=False)
    """The channel that it came through, which has `proof()` and `audit()`."""
    tool_calls: Sequence[ToolCall] = ()
    ignored: Sequence[str] = ()
    """What the model has not seen: "tools" if its template knows none, and "messages.name"."""

    @property
    def message(self) -> dict[str, Any]:
        """The answer as a message, to add to the conversation."""
        if not self.tool_calls:
            return {"role": "assistant", "content": self.text}
        calls = [
            {"id": call.id, "type": "function", "function": {"name": call.name, "arguments": call.arguments}}
            for call in self.tool_calls
        ]
        return {"role": "assistant", "content": self.text or None, "tool_calls": calls}

    def __str__(self) -> str:
        return self.text


class ChatStream:
    """An answer in pieces of text, for one `for` or `async for`. Leaving the loop stops the model."""

    def __init__(
        self,
        pieces: AsyncGenerator[str | ChatReply],
        *,
        blocks: bool,
        bound: Callable[[], AbstractAsyncContextManager[None]] = nullcontext,
    ) -> None:
        self._pieces, self._blocks, self._bound = pieces, blocks, bound
        self._reply: ChatReply | None = None

    @property
    def reply(self) -> ChatReply | None:
        """The whole answer with its cost, once it has been read to its end."""
        return self._reply

    async def _next(self) -> str | None:
        async with self._bound():
            async for piece in self._pieces:
                if isinstance(piece, str):
                    return piece
                self._reply = piece
        return None

    async def __aiter__(self) -> AsyncIterator[str]:
        async with aclosing(self._pieces):
            while (piece := await self._next()) is not None:
                yield piece

    def __iter__(self) -> Iterator[str]:
        if not self._blocks:
            raise TypeError("a stream of AsyncClient is for `async for`")
        try:
            while (piece := to_its_end(self._next())) is not None:
                yield piece
        finally:
            to_its_end(self._pieces.aclose())


class Phrase(NamedTuple):
    """A sentence or a part of one, with the times that Whisper gives it, in seconds. The fields have Whisper's names."""

    start: float
    end: float
    text: str
    tokens: Sequence[int]
    seek: int
    """Where its `Segment` begins, in hundredths of a second. The further fields describe that whole segment."""
    temperature: float
    avg_logprob: float
    """Below -1, the model was unsure."""
    compression_ratio: float
    """Above 2.4, the text repeats itself."""
    no_speech_prob: float


class Segment(NamedTuple):
    """The text of up to 30 s of a recording. `start` and `end` are in seconds."""

    start: float
    end: float
    text: str
    language: str
    is_cut: bool
    """Whether the model came to no end, as when it repeats itself over music."""
    cost: Wei
    task: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Transcription:
    """What was said in a recording. It prints as its text."""

    text: str
    language: str
    """The code of the language in which most of it is, such as "en". Empty if nothing was said."""
    seconds: float
    segments: Sequence[Segment]
    model: str
    cost: Wei
    """In wei, without settlement fees."""
    channel: Any = field(repr=False, compare=False)
    """As in `ChatReply`."""
    phrases: Sequence[Phrase] = ()
    """The text in pieces that suit subtitles."""

    def __str__(self) -> str:
        return self.text
