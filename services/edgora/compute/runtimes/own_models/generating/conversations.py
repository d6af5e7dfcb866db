"""Keeps what a model has read of recent conversations, so that a next turn reads only what is new.

Only whole steps of a prompt are reused. An answer is made token by token, which gives other bits than reading it, so the
next turn reads it again. A run therefore has the same steps and logits with and without the cache.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final

from edgora.compute.runtimes.own_models.generating.library import CONFIG_FILE, LoadedModel
from edgora.compute.runtimes.own_models.messages import CACHE_S
from edgora.compute.runtimes.own_models.session import Array
from edgora.wire.tasks.generation import TokenTariff

PROMPT_STEP: Final = 64
"""So many tokens of a prompt are read at once. That bounds a step's memory, and the time until a run can stop."""
_MIN_CAPACITY: Final = 2_048
_MAX_OTHERS, _MAX_OTHER_BYTES = 3, 2**29
"""What is kept beside the newest conversation."""


@dataclass(slots=True, eq=False)
class Conversation:
    """A generator of the library, with the tokens and the logits of each whole step that it has read."""

    user: bytes
    generator: Any
    capacity: int
    """The most tokens. The library takes their memory at once, and cannot add to it."""
    steps: list[tuple[bytes, Array]] = field(default_factory=list)
    used_s: float = 0

    def shared_steps(self, prompt: Array) -> int:
        """The prompt's last step is never among them, because the first token of the answer needs its pass."""
        count = 0
        for (tokens, _), end in zip(self.steps, range(PROMPT_STEP, len(prompt), PROMPT_STEP), strict=False):
            if tokens != prompt[end - PROMPT_STEP : end].tobytes():
                break
            count += 1
        return count

    def read(self, prompt: Array) -> Iterator[tuple[int, Array]]:
        """Yield the number of tokens read, and the logits, after each step but the last."""
        for index, end in enumerate(range(PROMPT_STEP, len(prompt), PROMPT_STEP)):
            if index == len(self.steps):
                self.generator.append_tokens(tokens := prompt[end - PROMPT_STEP : end])
                logits = self.generator.get_logits().copy()
                self.steps.append((tokens.tobytes(), logits if self.user else logits[:0].copy()))
            else:
                logits = self.steps[index][1]
            yield end, logits
        self.generator.append_tokens(prompt[PROMPT_STEP * len(self.steps) :])


class ConversationCache:
    """The conversations that one worker keeps. Each serves only the user who began it."""

    def __init__(self, loaded: LoadedModel, tariff: TokenTariff) -> None:
        self._loaded, self._tariff = loaded, tariff
        self._kept: list[Conversation] = []
        """The newest is last."""
        model = loaded.settings(CONFIG_FILE)["model"]
        # These rewrite what they have read once a text is long, which no short self-test would show.
        self.is_enabled = not model["type"].startswith("phi") and "sliding_window" not in model["decoder"]
        self.reused_tokens = 0
        """Of the latest prompt."""

    @property
    def users(self) -> tuple[bytes, ...]:
        return tuple(one.user for one in self._kept)

    @property
    def held_bytes(self) -> int:
        """An estimate. The tariff allows for a copy of each token's keys and values."""
        return sum(one.capacity for one in self._kept) * self._tariff.cache // 2

    def clear(self) -> None:
        self._kept.clear()

    @contextmanager
    def open(self, user: bytes, prompt: Array, max_tokens: int, memory_bytes: int) -> Iterator[Conversation]:
        """Lend a conversation with room for the prompt and its answer. Without a user, nothing is reused or kept."""
        self._kept = [one for one in self._kept if time.monotonic() < one.used_s + CACHE_S]
        needed, self.reused_tokens = len(prompt) + max_tokens, 0
        if not (user and self.is_enabled and len(prompt) > PROMPT_STEP):
            yield Conversation(b"", self._loaded.generator(needed), needed)
            return
        conversation = self._resume(user, prompt, needed)
        while len(self._kept) > _MAX_OTHERS or self.held_bytes > _MAX_OTHER_BYTES:
            del self._kept[0]
        if conversation is None:
            reserved = (memory_bytes - self._tariff.memory) // self._tariff.cache
            capacity = max(needed, min(max(_MIN_CAPACITY, 2 * needed), reserved, self._tariff.context))
            conversation = Conversation(user, self._loaded.generator(capacity), capacity)
        self._kept.append(conversation)
        try:
            yield conversation
        except Exception:  # the generator may be in the middle of a step
            self._kept.remove(conversation)
            raise
        finally:
            conversation.used_s = time.monotonic()

    def _resume(self, user: bytes, prompt: Array, needed: int) -> Conversation | None:
        """A prompt that shares less than half of a conversation begins another one, and leaves that one alone."""
        shared = {one: one.shared_steps(prompt) for one in self._kept if one.user == user}
        continued = (one for one, count in shared.items() if count and 2 * count >= len(one.steps))
        if (best := max(continued, key=shared.__getitem__, default=None)) is None:
            return None
        self._kept.remove(best)
        if best.capacity < needed:
            return None
        del best.steps[shared[best] :]
        self.reused_tokens = PROMPT_STEP * shared[best]
        best.generator.rewind_to(self.reused_tokens)
        return best
