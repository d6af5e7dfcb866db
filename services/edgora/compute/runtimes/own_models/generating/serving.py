"""A generating model in its worker. It reports each step, so a run can end after any of them, and an auditor's at the same."""

import signal
from collections.abc import Callable
from contextlib import closing
from functools import partial
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import Final

import msgspec

from edgora.compute.runtimes.children.channel import Channel
from edgora.compute.runtimes.own_models.folder import FILES, GeneratingCard
from edgora.compute.runtimes.own_models.generating.chat import ChatModel
from edgora.compute.runtimes.own_models.generating.library import LoadedModel
from edgora.compute.runtimes.own_models.generating.speech import SpeechModel
from edgora.compute.runtimes.own_models.messages import Answer, GenerationRequest, receive, send
from edgora.compute.runtimes.own_models.session import RunFailed, library_errors, return_free_memory
from edgora.wire.errors import Refused, WireError
from edgora.wire.tasks.classes import MARK_BYTES
from edgora.wire.tasks.generation import BEGIN_FUEL, ending_frame, text_frame

_REVISION: Final = 2
"""Raise it with any change to the steps, output, fuel or trace of a run."""
_TRIAL_STEPS: Final = 6
_MAX_FAILURE_LENGTH: Final = 2_000


class GeneratingModel:
    def __init__(self, home: Path, card: GeneratingCard) -> None:
        """Raises RunFailed."""
        self._card, self._is_halted = card, False
        with library_errors():
            loaded = LoadedModel(home / FILES)
            self._model = (ChatModel if card.skill == "chat" else SpeechModel)(loaded, card.tariff)
        self._version = loaded.library.__version__, self._model.versions
        self._cache = self._model.cache if isinstance(self._model, ChatModel) else None
        signal.signal(signal.SIGUSR1, self._halt)

    def _halt(self, *_: object) -> None:
        self._is_halted = True

    def self_test(self, machine: bytes) -> bytes:
        """Return the mark of this server's class. Raises RunFailed."""
        mark = sha256(msgspec.msgpack.encode((_REVISION, self._version, machine, self._card)))
        with library_errors():
            for trial in self._model.trials:
                steps = list(islice(self._model.prepare(trial).steps, _TRIAL_STEPS))
                mark.update(b"".join(step.logits.tobytes() + step.text.encode() for step in steps))
            if isinstance(self._model, ChatModel):
                self._model.test_cache([step.logits.tobytes() for step in steps])
        return mark.digest()[:MARK_BYTES]

    def serve_next(self, channel: Channel) -> None:
        request, plaintext = receive(channel, GenerationRequest)
        if request.clears_cache and self._cache:
            self._cache.clear()
            return_free_memory()
            return
        self._is_halted = False  # the node halts a run only after its first step, so that was for the last run
        try:
            with library_errors(Refused, WireError, ConnectionError):
                answer, output = self._run(request, plaintext, partial(send, channel))
        except MemoryError:
            answer, output = Answer("no memory"), b""
        except (Refused, WireError, RunFailed) as error:
            cause = str(error) if isinstance(error, RunFailed) else error.detail
            answer, output = Answer("failed", failure=cause[:_MAX_FAILURE_LENGTH]), b""
        if cache := self._cache:
            answer.reused_tokens = cache.reused_tokens
            answer.cache_users, answer.cache_bytes = cache.users, cache.held_bytes
        send(channel, answer, output)

    def _run(
        self, request: GenerationRequest, plaintext: bytes, report: Callable[[Answer, bytes], None]
    ) -> tuple[Answer, bytes]:
        tariff, trace, left_bytes = self._card.tariff, sha256(), request.most_bytes

        def goes_on(fuel: int, piece: bytes) -> bool:
            report(Answer("step", trace.digest(), fuel=fuel), piece)
            return not self._is_halted and (request.stop_fuel is None or fuel < request.stop_fuel)

        if not goes_on(min(BEGIN_FUEL, request.fuel), b""):
            return Answer("halted"), b""
        read, most, steps, grammar_fuel = self._model.prepare(plaintext, request.user, request.memory_bytes)
        if (fuel := grammar_fuel + tariff.fuel(read, most)) > request.fuel:
            return Answer("above fuel", fuel=fuel), b""
        if (size := tariff.memory_bytes(read + most)) > request.memory_bytes:
            return Answer("above memory", size=size), b""
        with closing(steps):
            while True:
                try:
                    step = next(steps)
                except StopIteration as end:
                    piece = ending_frame(end.value)
                    return (Answer("done"), piece) if len(piece) <= left_bytes else (Answer("too long"), b"")
                trace.update(step.logits.tobytes())
                left_bytes -= len(piece := text_frame(step.text))
                fuel = grammar_fuel + tariff.fuel(step.read, step.generated)
                if not goes_on(fuel, piece if left_bytes >= 0 else b""):
                    return Answer("halted"), b""
                if left_bytes < 0:
                    return Answer("too long"), b""
