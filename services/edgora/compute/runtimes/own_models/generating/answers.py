"""Writes one answer token by token: free text, JSON of a schema, or a call of a tool."""

import re
from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from edgora.compute.runtimes.own_models.generating.grammars import GrammarCompiler
from edgora.compute.runtimes.own_models.generating.library import LoadedModel
from edgora.compute.runtimes.own_models.generating.prompts import CALL_OPENING, PromptEncoder
from edgora.compute.runtimes.own_models.generating.sampling import Sampler
from edgora.compute.runtimes.own_models.session import Array
from edgora.wire.tasks.generation import FunctionCall, LongChatCall

_CALL: Final = re.compile(r'\{"name": "([^"]+)", "arguments": (.*)\}', re.DOTALL)


class AnswerWriter:
    """Chooses the tokens of one answer, and collects its text and its call of a tool. Its methods raise Refused."""

    def __init__(
        self, loaded: LoadedModel, encoder: PromptEncoder, compiler: GrammarCompiler, call: LongChatCall, most: int
    ) -> None:
        self._loaded, self._stream = loaded, loaded.tokenizer.create_stream()
        self._sampler = Sampler(call.temperature, call.top_p, call.seed, most)
        self._grammar = compiler.for_schema(call.schema) if call.schema else None
        self._call_grammar = compiler.for_tools(call.tools) if call.tools else None
        self._opening: list[int] = []
        if call.tools and encoder.knows_tools:
            self._opening = encoder.encode_parts([CALL_OPENING]).tolist()
        self._stops = call.stop
        self._triggers = (CALL_OPENING,) if self._opening and not call.schema else ()
        self._forced: list[int] = []
        self._held = self._call_text = ""
        self._has_begun = self._is_calling = self.has_ended = False
        if call.tools and call.requires_tool:
            self._begin_call(self._opening)
        if call.continues:  # some decoders drop the space before a text's first word
            loaded.text_of(self._stream, int(encoder.encode_parts(["a"])[-1]))

    @property
    def tool_calls(self) -> tuple[FunctionCall, ...]:
        """A call that was cut short is none."""
        found = _CALL.search(self._call_text) if self.has_ended else None
        return (FunctionCall(found[1], found[2]),) if found else ()

    def write(self, logits: Array, earlier: Array) -> int:
        """Choose the token that follows the `earlier` ones, and return it."""
        scores = logits.flatten()
        if (penalty := np.float32(self._loaded.repetition_penalty)) != 1:
            scores[earlier] = np.where(scores[earlier] < 0, scores[earlier] * penalty, scores[earlier] / penalty)
        # A schema leaves no room for the opening of a call, so the model decides between the two at its first token.
        if self._grammar and not self._has_begun and self._opening[:1] == [scores.argmax()]:
            self._begin_call(self._opening)
        self._has_begun = True
        if self._forced:
            return self._forced.pop(0)
        if self._grammar:
            self._grammar.restrict(scores)
        elif 0 < (size := self._loaded.no_repeat_ngram_size) <= len(earlier):  # a grammar may demand a repeat
            ngrams = sliding_window_view(earlier, size)
            scores[ngrams[(ngrams[:, :-1] == ngrams[-1, 1:]).all(axis=1), -1]] = -np.inf
        token = self._sampler.choose(scores)
        if token in self._loaded.end_tokens:
            self.has_ended = True
        else:
            self.has_ended = self._grammar is not None and self._grammar.advance(token)
            self._add(CALL_OPENING if self._opening == [token] else self._loaded.text_of(self._stream, token))
        return token

    def take_text(self, *, is_last: bool) -> str:
        """Return the new text, without an end that may still become a stop sequence or the opening of a call."""
        held, marks = self._held, () if is_last or self._is_calling else (*self._stops, *self._triggers)
        free = next((at for at in range(len(held)) if any(mark.startswith(held[at:]) for mark in marks)), len(held))
        self._held = held[free:]
        return held[:free]

    def _add(self, text: str) -> None:
        if self._is_calling:
            self._call_text += text
            return
        self._held += text
        if found := [(at, mark) for mark in (*self._stops, *self._triggers) if (at := self._held.find(mark)) >= 0]:
            at, mark = min(found)
            self._held, self.has_ended = self._held[:at], mark in self._stops
            if not self.has_ended:
                self._begin_call(())

    def _begin_call(self, forced: Sequence[int]) -> None:
        self._grammar, self._forced, self._is_calling = self._call_grammar, list(forced), True
