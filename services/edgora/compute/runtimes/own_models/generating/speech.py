"""The steps in which Whisper writes down one window of audio (Radford et al. 2022, sections 2.3 and 4.5)."""

import io
import math
import re
import wave
from collections.abc import Sequence
from hashlib import shake_128
from typing import Any, Final

import numpy as np

from edgora.compute.runtimes.own_models.generating.library import LoadedModel, PreparedCall, Step, Steps
from edgora.compute.runtimes.own_models.session import Array
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import SAMPLE_RATE, WINDOW_SAMPLES, Ending, SpeechCall

__all__ = ["SpeechModel", "as_wav"]

_NO_SPEECH, _UNSURE = math.log(0.6), -1.0
"""A window is silent if the model says so with this log probability, and those of its text are below that on average."""
_TICK_MS, _LATEST_START_TICKS = 20, 50
_START: Final = "<|startoftranscript|>"


def as_wav(samples: bytes) -> bytes:
    """Return a whole window, filled with silence as in Whisper's training."""
    file = io.BytesIO()
    with wave.open(file, "wb") as writer:
        writer.setparams((1, 2, SAMPLE_RATE, 0, "NONE", ""))
        writer.writeframes(samples.ljust(2 * WINDOW_SAMPLES, b"\0"))
    return file.getvalue()


class SpeechModel:
    trials = (encode(SpeechCall(shake_128().digest(2 * SAMPLE_RATE), "")),)

    def __init__(self, loaded: LoadedModel, context: int) -> None:
        self._loaded, self._context = loaded, context
        self._processor = loaded.model.create_multimodal_processor()
        controls, settings = loaded.control_tokens(), loaded.settings("generation_config.json")
        self._languages = {name[2:-2]: id for name, id in controls.items() if re.fullmatch(r"<\|[a-z]{2,3}\|>", name)}
        self._task, self._time = controls["<|transcribe|>"], controls["<|notimestamps|>"] + 1
        self._no_speech = controls.get("<|nospeech|>") or controls["<|nocaptions|>"]
        self._end = controls["<|endoftext|>"]
        self._never = list(settings.get("suppress_tokens") or ())

    def prepare(self, plaintext: bytes) -> PreparedCall:
        """Raises Refused or WireError."""
        call = decode(plaintext, SpeechCall)
        if call.language and call.language not in self._languages:
            raise Refused(f"the model has no language {call.language!r}; it has {' '.join(sorted(self._languages))}")
        return PreparedCall(0, self._context, self._steps(call))

    def _steps(self, call: SpeechCall) -> Steps:
        loaded = self._loaded
        generator = loaded.generator(self._context + 1)
        inputs = self._processor([_START], audios=loaded.library.Audios.open_bytes(as_wav(call.samples)))
        generator.set_inputs(inputs)
        first = _logits(generator)
        language = call.language or max(self._languages, key=lambda name: first[self._languages[name]])
        # Left to itself, the model may choose to translate.
        forced = self._languages[language], self._task
        for count, token in enumerate(forced, 1):
            yield Step(0, count, logits := _logits(generator))
            _take(generator, token, len(logits))
        may_be_silent = float(first[self._no_speech]) - _log_sum(first) > _NO_SPEECH
        tokens: list[int] = []
        sureness = 0.0
        while True:
            count += 1
            self._forbid(logits := _logits(generator), tokens)
            tokens.append(token := int(logits.argmax()))
            sureness += float(logits[token]) - _log_sum(logits) if may_be_silent else 0
            if token == self._end or count == self._context:
                break
            yield Step(0, count, logits)
            _take(generator, token, len(logits))
        if may_be_silent and (token != self._end or sureness < _UNSURE * len(tokens)):
            tokens = [self._end]
        text, is_whole, heard_ms = self._written(tokens)
        yield Step(0, count, logits, text)
        return Ending("stop" if is_whole else "length", 0, count, language, heard_ms)

    def _forbid(self, logits: Array, tokens: Sequence[int]) -> None:
        """Each phrase stands between two times. Without them, nobody would see that the model has ended early."""
        time = self._time
        times = [token for token in tokens if token >= time]
        logits[self._never] = logits[self._end + 1 : time] = -np.inf
        if not tokens:
            logits[:time] = logits[time + _LATEST_START_TICKS + 1 :] = -np.inf
        elif len(times) % 2 == 0:  # between two phrases
            logits[: self._end] = logits[time : times[-1]] = -np.inf
        elif tokens[-1] >= time:
            logits[time:] = -np.inf
        else:
            logits[time : times[-1] + 1] = -np.inf
        if _log_sum(logits[time:]) > float(logits[:time].max()):
            logits[:time] = -np.inf

    def _written(self, tokens: Sequence[int]) -> tuple[str, bool, int]:
        """Return the text, whether the model takes that for all, and the time at which it ends, or 0."""
        times = [at for at, token in enumerate(tokens) if token >= self._time]
        closings, has_ended, heard_ms = times[1::2], tokens[-1] == self._end, 0
        if closings and (not has_ended or tokens[-2] >= self._time):
            has_ended &= len(times) % 2 == 0  # or else it has seen another phrase begin
            tokens, heard_ms = tokens[: closings[-1]], _TICK_MS * (tokens[closings[-1]] - self._time)
        stream = self._loaded.tokenizer.create_stream()
        return (
            "".join(self._loaded.text_of(stream, token) for token in tokens if token < self._end),
            has_ended,
            heard_ms,
        )


def _logits(generator: Any) -> Array:
    return np.array(generator.get_logits()).reshape(-1)


def _take(generator: Any, token: int, vocabulary: int) -> None:
    """The library's Whisper takes no appended token, so this one is made the likeliest."""
    only = np.zeros((1, 1, vocabulary), np.float32)
    only[0, 0, token] = 1
    generator.set_logits(only)
    generator.generate_next_token()


def _log_sum(logits: Array) -> float:
    """Without numpy's sum and exp, whose bits depend on its version. Tokens that are far less likely add nothing."""
    if (top := float(logits.max())) == -math.inf:
        return top
    return top + math.log(math.fsum(math.exp(x - top) for x in logits[logits > top - 16].tolist()))
