"""`chat` and `transcribe`, written once for both clients (see `client.operations`)."""

import secrets
import threading
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, closing
from dataclasses import dataclass, replace
from functools import partial
from importlib.util import find_spec
from typing import Any

from edgora.client.account.session import Session
from edgora.client.channels.asynchronous import AsyncChannel
from edgora.client.channels.dispatch import Dispatcher
from edgora.client.files.transfer import in_thread
from edgora.client.generation.requests import ChatRequest
from edgora.client.generation.results import ChatReply, Phrase, Segment, ToolCall, Transcription
from edgora.client.generation.speech import transcribe_window
from edgora.client.generation.work import Exchange, Generated, GenerationWork, OnCost, choose_model
from edgora.client.limits import Limits, refuse_unknown, require_runtime
from edgora.client.maps.arguments import budget_of
from edgora.client.network.steps import Flow
from edgora.client.programs.environments import NATIVE
from edgora.client.raising import asynccontextmanager, fix_shown
from edgora.foundation.extras import install_command
from edgora.wire.errors import EdgoraError, OverBudget, Refused
from edgora.wire.tasks.generation import LongSpeechCall, Skill
from edgora.wire.units import Wei

_MOST_ALIKE = 4
"""A channel answers one call at a time. So requests that overlap get up to this many, and then wait in them."""
_MOST_KEPT = 16
_MOST_PACKS = 100
"""Then a channel is replaced, so that its proof stays small."""
_CHOOSING = threading.RLock()


@dataclass
class Generation:
    """One request, with what it needs of its client."""

    session: Session
    perform: Callable[[Flow[Any]], Awaitable[Any]]
    new_channel: Callable[..., Any]
    open_channels: set[Any]
    skill: Skill
    model: str
    limits: Limits
    on_cost: OnCost | None
    is_streamed: bool = False

    def within(self, given: Mapping[str, Any]) -> "Generation":
        """Raises Refused."""
        refuse_unknown(given, self.skill)
        if not (self.on_cost is None or callable(self.on_cost)):
            raise Refused(f"on_cost is {self.on_cost!r:.60}", field="on_cost", fix="give a function of task and wei")
        require_runtime(given.get("runtime"), NATIVE, self.skill)
        limits = self.limits.tightened(given)
        if limits.deadline is not None:
            fix = "limit the processor time with seconds="
            raise Refused(f"{self.skill} cannot keep to a deadline", field="deadline", fix=fix)
        return replace(self, model=str(self.model or self.skill), limits=limits)

    async def chat(self, request: ChatRequest) -> AsyncGenerator[str | ChatReply]:
        """Yield the pieces of the text, and at last the whole reply."""
        exchange = Exchange(request.call, self.on_cost)
        async with self._channel() as near, aclosing(_pieces(near, exchange)) as pieces:
            async for piece in pieces:
                yield piece
        assert exchange.answer is not None
        text, ending, server, task = exchange.answer
        yield ChatReply(
            text=text,
            finish_reason="tool_calls" if ending.tool_calls else ending.reason,
            model=near.work.name,
            prompt_tokens=ending.prompt_tokens,
            tokens=ending.tokens,
            seed=request.call.seed,
            cost=near.cost if self._is_alone else Wei(exchange.cost),
            server=server,
            task=task,
            tool_calls=tuple(
                ToolCall(f"call_{secrets.token_hex(12)}", one.name, one.arguments) for one in ending.tool_calls
            ),
            ignored=("tools",) * ending.ignores_tools + request.ignored,
            channel=near,
        )

    async def transcribe(
        self, audio: object, how: LongSpeechCall, on_segment: Callable[[Segment], object] | None
    ) -> Transcription:
        if not all(map(find_spec, ("av", "numpy"))):
            raise Refused("reading a recording needs av and numpy", field="file", fix=install_command("audio"))
        from edgora.client.generation.recordings import Recording

        recording: Recording = await self.perform(in_thread(partial(Recording, audio)))
        segments: list[Segment] = []
        phrases: list[Phrase] = []
        tell, windows = on_segment or (lambda _: None), recording.windows()
        async with self._channel() as near:
            while window := await self.perform(in_thread(lambda: next(windows, None))):
                parts, timed = await transcribe_window(partial(self._hear, near), window, how)
                phrases += timed
                for segment in parts:
                    segments.append(segment)
                    if not self.limits.verify:
                        tell(segment)
        spoken = Counter[str]()
        for segment in segments:
            spoken[segment.language] += len(segment.text)
            if self.limits.verify:
                tell(segment)
        return Transcription(
            text=" ".join(segment.text for segment in segments if segment.text),
            language=max(+spoken, key=spoken.__getitem__, default=""),
            seconds=recording.seconds,
            segments=segments,
            phrases=phrases,
            model=near.work.name,
            cost=near.cost if self._is_alone else Wei(sum(segment.cost for segment in segments)),
            channel=near,
        )

    async def _hear(self, near: Any, call: LongSpeechCall) -> tuple[Generated, int]:
        """Return the answer and its cost."""
        exchange = Exchange(call, self.on_cost)
        async for _ in _pieces(near, exchange):
            pass
        assert exchange.answer is not None
        return exchange.answer, exchange.cost

    @property
    def _is_alone(self) -> bool:
        """A budget is that of a whole channel, and only its close waits for the verifiers."""
        return (self.limits.is_verified and not self.is_streamed) or self.limits.max_cost is not None

    @asynccontextmanager
    async def _channel(self) -> AsyncIterator[Any]:
        with fix_shown():
            near, is_interrupted = self._kept_channel() or await self._new_channel(), True
            work: GenerationWork = near.work
            try:
                yield near
                is_interrupted = False
            except EdgoraError as error:
                if error.field not in {"messages", "max_tokens", "language", "schema", "tools"}:
                    work.key = None  # the next request looks for the model anew
                if isinstance(error, OverBudget) and self.limits.max_cost is not None:
                    error.fix = "raise max_cost" + ", or lower max_tokens" * (self.skill == "chat")
                raise
            finally:
                with _CHOOSING:
                    work.users -= 1
                    work.key = None if len(near.tasks) > _MOST_PACKS else work.key
                    is_last = work.key is None and not work.users
                if is_last and isinstance(near, AsyncChannel):
                    await near.aclose(is_interrupted=is_interrupted)
                elif is_last:
                    near.close(is_interrupted=is_interrupted)

    def _kept(self) -> list[Any]:
        return [near for near in list(self.open_channels) if isinstance(near.work, GenerationWork) and near.work.key]

    def _kept_channel(self) -> Any:
        if self._is_alone:
            return None
        with _CHOOSING:
            alike = [near for near in self._kept() if near.work.key == (self.skill, self.model, self.limits)]
            near = min(alike, key=lambda one: (one.work.users, -len(one.tasks)), default=None)
            if near is None or (near.work.users and len(alike) < _MOST_ALIKE):
                return None
            near.work.users += 1
            return near

    async def _new_channel(self) -> Any:
        model = await self.perform(choose_model(self.session, self.skill, self.model))
        limits = self.limits.keywords({})
        budget, _ = budget_of(limits.pop("max_cost", None)), limits.pop("verify", None)
        audit = None if self.is_streamed and self.limits.is_verified else self.limits.is_verified
        with _CHOOSING:
            if near := self._kept_channel():  # another request has made it meanwhile
                return near
            is_kept = not self._is_alone and len(self._kept()) < _MOST_KEPT
            work = GenerationWork(model, limits, (self.skill, self.model, self.limits) if is_kept else None)
            work.users = 1
            return self.new_channel(partial(Dispatcher, work=work, budget=budget, audit=audit, on_cost=work.note_cost))


async def _pieces(near: Any, exchange: Exchange) -> AsyncGenerator[str]:
    if isinstance(near, AsyncChannel):
        async with aclosing(near(exchange)) as pieces:
            async for piece in pieces:
                yield piece
    else:
        with closing(near(exchange)) as pieces:
            for piece in pieces:
                yield piece
