"""The steps in which a model reads a conversation and answers it."""

import sys
from typing import Final

import numpy as np
import tokenizers
from msgspec import structs

from edgora.compute.runtimes.own_models.generating.answers import AnswerWriter
from edgora.compute.runtimes.own_models.generating.conversations import ConversationCache
from edgora.compute.runtimes.own_models.generating.grammars import GrammarCompiler
from edgora.compute.runtimes.own_models.generating.library import LoadedModel, PreparedCall, Step, Steps, take
from edgora.compute.runtimes.own_models.generating.prompts import PromptEncoder
from edgora.compute.runtimes.own_models.session import Array
from edgora.wire.encoding.codec import decode, either, encode
from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import (
    BEYOND_CONTEXT,
    MOST_BYTES_PER_TOKEN,
    ChatCall,
    Ending,
    LongChatCall,
    LongEnding,
    LongMessage,
    Message,
    TokenTariff,
)

_ANY_CALL: Final = either(ChatCall, LongChatCall)


class ChatModel:
    """A language model, with its template, its grammars and the conversations that it keeps."""

    trials = (encode(ChatCall((Message("user", "Count on: " + "1, 2, " * 12),), 4, 900, 950, 1, ())),)

    def __init__(self, loaded: LoadedModel, tariff: TokenTariff) -> None:
        self._loaded, self._context = loaded, tariff.context
        self._encoder, self._compiler = PromptEncoder(loaded), GrammarCompiler(loaded)
        self.cache = ConversationCache(loaded, tariff)
        self.versions = tokenizers.__version__, self._compiler.version
        self._trial_bytes = tariff.memory_bytes(255)

    def test_cache(self, expected: list[bytes]) -> None:
        """Turn the cache off unless the trial has these logits with it. Not every architecture can be rewound."""
        try:
            for _ in "fill", "reuse":
                steps = self.prepare(self.trials[0], b"trial", self._trial_bytes).steps
                self.cache.is_enabled &= [step.logits.tobytes() for step in steps][: len(expected)] == expected
            self.cache.is_enabled &= self.cache.reused_tokens > 0
        except RuntimeError:
            self.cache.is_enabled = False
        self.cache.clear()

    def prepare(self, plaintext: bytes, user: bytes = b"", memory_bytes: int = sys.maxsize) -> PreparedCall:
        """The conversation is kept for `user`, if there is one. Raises Refused or WireError."""
        if len(plaintext) > MOST_BYTES_PER_TOKEN * self._context:
            raise Refused(f"{BEYOND_CONTEXT}{len(plaintext):,} bytes; the model takes {self._context:,} tokens")
        given: ChatCall = decode(plaintext, _ANY_CALL)
        call = _lengthened(given)
        call.check_schemas()
        ignores_tools = bool(call.tools) and not (call.requires_tool or self._encoder.knows_tools)
        call = structs.replace(call, tools=()) if ignores_tools else call
        prompt = self._encoder.encode(call)
        if not 0 < len(prompt) < self._context:
            raise Refused(f"{BEYOND_CONTEXT}{len(prompt):,} tokens; the model takes {self._context - 1:,}")
        most = min(call.max_tokens, self._context - len(prompt))

        def steps() -> Steps:
            ending = yield from self._steps(call, prompt, most, user, memory_bytes)
            if isinstance(given, LongChatCall):
                return structs.replace(ending, ignores_tools=ignores_tools)
            return Ending(ending.reason, ending.prompt_tokens, ending.tokens)

        return PreparedCall(len(prompt), most, steps(), call.grammar_fuel)

    def _steps(self, call: LongChatCall, prompt: Array, most: int, user: bytes, memory_bytes: int) -> Steps:
        if call.grammar_fuel:  # first, so that a schema is paid even if it does not compile
            yield Step(0, 0, np.empty(0))
        writer = AnswerWriter(self._loaded, self._encoder, self._compiler, call, most)
        with self.cache.open(user, prompt, most, memory_bytes) as conversation:
            for read, logits in conversation.read(prompt):
                yield Step(read, 0, logits)
            generator = conversation.generator
            for count in range(1, most + 1):
                logits = generator.get_logits().copy()
                token = writer.write(logits, generator.get_sequence(0))
                is_last = writer.has_ended or count == most
                yield Step(len(prompt), count, logits, writer.take_text(is_last=is_last))
                if is_last:
                    break
                take(generator, token, logits.size)
        return LongEnding("stop" if writer.has_ended else "length", len(prompt), count, tool_calls=writer.tool_calls)


def _lengthened(call: ChatCall) -> LongChatCall:
    if isinstance(call, LongChatCall):
        return call
    messages = tuple(LongMessage(one.role, one.content) for one in call.messages)
    return LongChatCall(messages, *structs.astuple(call)[1:])
