"""The steps in which Whisper writes down one window of audio (Radford et al. 2022, sections 2.3 and 4.5)."""

import io
import math
import re
import wave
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
        self._task = controls["<|transcribe|>"], controls["<|notimestamps|>"]
        self._no_speech = controls.get("<|nospeech|>") or controls["<|nocaptions|>"]
        self._end = controls["<|endoftext|>"]
        self._never = list(settings.get("suppress_tokens") or ())
        self._not_first = list(settings.get("begin_suppress_tokens") or ())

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
        forced = self._languages[language], *self._task
        for count, token in enumerate(forced, 1):
            yield Step(0, count, logits := _logits(generator))
            _take(generator, token, len(logits))
        may_be_silent = _log_probability(first, self._no_speech) > _NO_SPEECH
        stream, text, sureness = loaded.tokenizer.create_stream(), "", []
        while True:
            count += 1
            logits = _logits(generator)
            logits[self._never + ([] if sureness else self._not_first)] = logits[self._end + 1 :] = -np.inf
            token = int(logits.argmax())
            sureness.append(_log_probability(logits, token) if may_be_silent else 0)
            text += "" if token == self._end else loaded.text_of(stream, token)
            if token == self._end or count == self._context:
                is_silent = math.fsum(sureness) < _UNSURE * len(sureness)
                yield Step(0, count, logits, "" if is_silent else text)
                return Ending("stop" if token == self._end or is_silent else "length", 0, count, language)
            yield Step(0, count, logits)
            _take(generator, token, len(logits))


def _logits(generator: Any) -> Array:
    return np.array(generator.get_logits()).reshape(-1)


def _take(generator: Any, token: int, vocabulary: int) -> None:
    """The library's Whisper takes no appended token, so this one is made the likeliest."""
    only = np.zeros((1, 1, vocabulary), np.float32)
    only[0, 0, token] = 1
    generator.set_logits(only)
    generator.generate_next_token()


def _log_probability(logits: Array, token: int) -> float:
    """Without numpy's sum and exp, whose bits depend on its version. Tokens that are far less likely add nothing."""
    top = float(logits.max())
    return (
        float(logits[token]) - top - math.log(math.fsum(math.exp(x - top) for x in logits[logits > top - 16].tolist()))
    )
