"""The steps in which a model reads a conversation and answers it."""

import json
import re
from collections.abc import Sequence
from hashlib import sha256
from typing import Final

import numpy as np

from edgora.compute.runtimes.own_models.generating.library import LoadedModel, PreparedCall, Step, Steps
from edgora.compute.runtimes.own_models.session import Array
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import MOST_BYTES_PER_TOKEN, ChatCall, Ending, Message

__all__ = ["PROMPT_STEP", "ChatModel"]

PROMPT_STEP: Final = 64
"""So many tokens of a prompt are read at once. That bounds a step's memory, and the time until a run can stop."""
_TOP_K: Final = 50


class ChatModel:
    trials = (encode(ChatCall((Message("user", "Count on: " + "1, 2, " * 12),), 4, 900, 950, 1, ())),)

    def __init__(self, loaded: LoadedModel, context: int) -> None:
        self._loaded, self._context = loaded, context
        self._controls = re.compile("|".join(map(re.escape, loaded.control_tokens())) or "(?!)")

    def prepare(self, plaintext: bytes) -> PreparedCall:
        """Raises Refused or WireError."""
        if len(plaintext) > MOST_BYTES_PER_TOKEN * self._context:
            raise Refused(f"the messages have {len(plaintext):,} bytes; the model takes {self._context:,} tokens")
        call = decode(plaintext, ChatCall)
        prompt = self._tokens(call.messages, sha256(plaintext).hexdigest()[:16])
        if not 0 < len(prompt) < self._context:
            raise Refused(f"the messages have {len(prompt):,} tokens; the model takes {self._context - 1:,}")
        most = min(call.max_tokens, self._context - len(prompt))
        return PreparedCall(len(prompt), most, self._steps(call, prompt, most))

    def _tokens(self, messages: Sequence[Message], seam: str) -> Array:
        """What looks like a control token in a message is encoded in two parts, so that it stays text."""
        if any("\0" in message.content for message in messages):  # the library would end the prompt there
            raise Refused("a message has a NUL character")
        tokenizer = self._loaded.tokenizer
        listed = [
            {"role": one.role, "content": self._controls.sub(lambda m: m[0][0] + seam + m[0][1:], one.content)}
            for one in messages
        ]
        text = tokenizer.apply_chat_template(json.dumps(listed, ensure_ascii=False))
        return np.concatenate([tokenizer.encode(part) for part in text.split(seam) if part])

    def _steps(self, call: ChatCall, prompt: Array, most: int) -> Steps:
        loaded, read = self._loaded, len(prompt)
        sampling = {
            "do_sample": True,
            "top_k": _TOP_K,
            "temperature": call.temperature / 1000,
            "top_p": call.top_p / 1000,
        }
        generator = loaded.generator(
            read + most, random_seed=call.seed, **sampling if call.temperature and call.top_p else {}
        )
        for start in range(0, read, PROMPT_STEP):
            generator.append_tokens(prompt[start : start + PROMPT_STEP])
            if start + PROMPT_STEP < read:
                yield Step(start + PROMPT_STEP, 0, generator.get_logits())
        stream, held = loaded.tokenizer.create_stream(), ""
        for count in range(1, most + 1):
            logits = generator.get_logits().copy()  # sampling overwrites them
            generator.generate_next_token()
            token = int(generator.get_next_tokens()[0])
            has_ended = token in loaded.end_tokens
            held += "" if has_ended else loaded.text_of(stream, token)
            if stops := [at for stop in call.stop if (at := held.find(stop)) >= 0]:
                held, has_ended = held[: min(stops)], True
            free = len(held) if has_ended or count == most else _free_length(held, call.stop)
            yield Step(read, count, logits, held[:free])
            held = held[free:]
            if has_ended:
                return Ending("stop", read, count)
        return Ending("length", read, most)


def _free_length(text: str, stops: Sequence[str]) -> int:
    """Return how much of a text cannot become part of a stop sequence."""
    return next((at for at in range(len(text)) if any(stop.startswith(text[at:]) for stop in stops)), len(text))
